//! Timing arithmetic: the budgets that the configuration checks enforce and that `hearth check` prints.
//!
//! Rule R-LEASE-10: A lease must outlast two keepalive intervals and an allowance for round trips and scheduling.
//! Settings that cannot be met together are rejected.
//!
//! With deadtime D and lease L, a virtual IP is down for about D if its owner fails, and for D + 1.05 L if the owner only
//! receives no heartbeats. If an owner without an address gate freezes, it is down for L, the address lifetime and 1 s.
//! A restart of the daemon costs nothing if it takes less than 7/8 L minus the interval between two renewals of the gate.

use crate::{ClusterConfig, Config, HeartbeatPath, Timing};
use core::time::Duration;
use hearth_types::with_clock_drift;

/// The delay that a loaded node may add between two steps of the heartbeat thread, including three round trips
/// (R-LEASE-10).
pub const SCHEDULING_ALLOWANCE: Duration = Duration::from_millis(100);

/// The shortest deadtime. With less, a kernel that counts time in 10 ms ticks cannot close the address gate in time
/// (R-LEASE-8).
pub(crate) const DEADTIME_MIN: Duration = Duration::from_millis(50);

/// The deadtime that applies unless ha.cf sets one, or other settings need a longer one.
pub(crate) const DEFAULT_DEADTIME: Duration = Duration::from_secs(2);

/// The shortest deadtime, in keepalives (R-LEASE-10).
pub(crate) const MIN_DEADTIME_KEEPALIVES: u32 = 8;

/// The time for which an address must go unanswered before it is taken over, if the deadtime is long enough (R-TAKE-6).
const MAX_ADDRESS_SILENCE: Duration = Duration::from_millis(60);
/// The number of probes that are sent for a virtual IP while a node waits to see whether the address is silent.
const PROBES_PER_SILENCE: u32 = 3;

/// The time needed to decide and announce a takeover once it is allowed.
pub const TAKEOVER_REACTION_TIME: Duration = Duration::from_millis(100);

/// The size in bytes of a pair's heartbeat on a serial line.
///
/// The authenticated packet has 261 bytes (HMAC-SHA-256, short names, one peer, a few epochs of lineage). It is sent in
/// five frames, each with at most 58 bytes of payload and five bytes of overhead.
pub const SERIAL_HEARTBEAT_BYTES: u32 = 261 + 5 * 5;

/// The baud rate that is assumed for heartbeats over a shared disk. A disk is about as slow as a fast serial line,
/// because each sector must stay in place until all nodes have read it.
pub const DISK_BAUD: u32 = 115_200;

/// The bits that a serial line sends for each byte: one start bit, eight data bits and one stop bit.
const BITS_PER_BYTE: u64 = 10;

/// The bytes sent in sequence between the stop of an address on one node and its start on the other: the report of the
/// stop, its replication, the next command, and the accompanying traffic.
const SERIAL_MOVE_BYTES: u64 = 2500;

/// The speeds that `baud` accepts, slowest first.
pub(crate) const BAUD_RATES: [u32; 7] = [9600, 19200, 38400, 57600, 115_200, 230_400, 460_800];

/// The worst-case breakdown of a lease (R-LEASE-10).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseBudget {
    /// The total time available: 4/5 of deadtime.
    pub lease: Duration,
    /// Two keepalive intervals, because one heartbeat may be lost.
    pub keepalives: Duration,
    /// The time allowed for round trips and scheduling delays.
    pub allowance: Duration,
}

impl LeaseBudget {
    /// Returns the remaining safety margin, or `None` if the timing settings leave none.
    pub fn safety_margin(&self) -> Option<Duration> {
        self.lease.checked_sub(self.keepalives + self.allowance).filter(|spare| !spare.is_zero())
    }

    /// Returns how long a node may stall without losing its lease or falling silent, or `None` if it must not stall at
    /// all.
    ///
    /// The address gate is opened in sixteenths of a lease, and closes one sixteenth before the lease ends (R-LEASE-8).
    pub fn max_stall(&self) -> Option<Duration> {
        self.safety_margin()?.checked_sub(self.lease / 8)
    }
}

/// Returns the lease budget for `timing`.
///
/// A very short deadtime is meant for nodes that never stall for long, so half of its lease is used as the allowance.
pub fn lease_budget(timing: &Timing) -> LeaseBudget {
    let (lease, keepalives) = (timing.lease(), timing.keepalive * 2);
    let allowance = if lease > keepalives + SCHEDULING_ALLOWANCE { SCHEDULING_ALLOWANCE } else { lease / 2 };
    LeaseBudget { lease, keepalives, allowance }
}

impl Timing {
    /// Returns how long an address must go unanswered before it is taken over without confirmation from its old owner.
    /// Older answers are ignored (R-TAKE-6).
    pub fn address_silence(&self) -> Duration {
        (self.deadtime * 3 / 10).min(MAX_ADDRESS_SILENCE)
    }

    /// Returns the shortest deadtime at which a node tolerates twice `stall` without any effect.
    ///
    /// The result is rounded up to 10 ms, and assumes a keepalive of one eighth of the deadtime.
    pub fn min_deadtime_for(stall: Duration) -> Duration {
        // The lease (4/5), less two keepalives (2/8) and an eighth of itself (1/10), is 9/20 of deadtime.
        let tens = (stall * 2 * 20 / 9).as_micros().div_ceil(10_000);
        Duration::from_millis(u64::try_from(tens * 10).unwrap_or(u64::MAX)).max(DEADTIME_MIN)
    }

    /// Returns the interval between two probes for the owner of an address.
    pub fn address_probe_interval(&self) -> Duration {
        self.address_silence() / PROBES_PER_SILENCE
    }
}

/// Returns the time to send one heartbeat at `baud` bits per second, rounded up to whole milliseconds (R-WIRE-8).
pub fn serial_heartbeat_time(baud: u32) -> Duration {
    let bits = u64::from(SERIAL_HEARTBEAT_BYTES) * BITS_PER_BYTE;
    Duration::from_millis((bits * 1000).div_ceil(u64::from(baud.max(1))))
}

/// Estimates how long an address is unavailable during a planned move if no heartbeat path is a network.
///
/// The estimate includes the heartbeats sent meanwhile. Returns `None` if there is a network path, over which a move
/// takes milliseconds.
pub fn serial_move_time(paths: &[HeartbeatPath], timing: &Timing) -> Option<Duration> {
    let mut fastest = None;
    for path in paths {
        fastest = fastest.max(Some(path.baud()?));
    }
    let baud = fastest?;

    let keepalive = timing.keepalive.as_micros().max(2);
    // When other data is queued, a serial line alternates between heartbeat frames and data frames. Heartbeats
    // therefore use at most half of its time.
    let free_micros = keepalive - serial_heartbeat_time(baud).as_micros().min(keepalive / 2);
    let transfer_micros = u128::from(SERIAL_MOVE_BYTES * BITS_PER_BYTE * 1_000_000 / u64::from(baud.max(1)));
    Some(Duration::from_micros(u64::try_from(transfer_micros * keepalive / free_micros).unwrap_or(u64::MAX)))
}

/// Returns the lowest baud rate at which heartbeats use at most half of a serial line, or `None` if `keepalive` is too
/// short for every rate.
pub fn min_baud_for(keepalive: Duration) -> Option<u32> {
    BAUD_RATES.into_iter().find(|baud| serial_heartbeat_time(*baud) * 2 <= keepalive)
}

/// The duration covers all fence devices that may be tried in sequence, and the time slot in which the peer may fence
/// first (R-PAIR-2).
pub fn fencing_delay(cluster: &ClusterConfig) -> (Duration, u32) {
    // A fence command continues until its poison pill proves that the target is down.
    fencing_delay_with(cluster, pill_proof_time(cluster).map_or(Duration::ZERO, |proof| proof + SLOT_IO_TIMEOUT))
}

/// Like [`fencing_delay`], but counts only `timeout fence`, even if a poison pill needs longer.
pub(crate) fn fencing_delay_without_proof(cluster: &ClusterConfig) -> (Duration, u32) {
    fencing_delay_with(cluster, Duration::ZERO)
}

fn fencing_delay_with(cluster: &ClusterConfig, pill_time: Duration) -> (Duration, u32) {
    let fencing = &cluster.fencing;
    let pairs =
        || cluster.nodes.iter().flat_map(|fencing_node| cluster.nodes.iter().map(move |target| (fencing_node, target)));
    let fence = pairs()
        .map(|(fencing_node, target)| fencing.worst_case_time(fencing_node, target, pill_time))
        .max()
        .unwrap_or_default();
    if !fencing.is_configured() || cluster.nodes.len() != 2 {
        return (fence, 1);
    }
    // The peer's turn is as long as its own attempt (R-PAIR-2).
    (fence.saturating_mul(2), 2)
}

/// Returns the longest failover time with fencing. It is the sum of the deadtime, the time slot in which the peer may
/// fence first, and the timeouts of all fence devices.
pub fn max_fenced_failover_time(cluster: &ClusterConfig) -> Duration {
    let (fence_time, deadtimes) = fencing_delay(cluster);
    (cluster.timing.deadtime * deadtimes).saturating_add(fence_time).saturating_add(TAKEOVER_REACTION_TIME)
}

/// Returns the longest failover time of a virtual IP with `tiebreaker disk`, excluding disk latency.
///
/// The owner must be silent for the deadtime, and the disk lock must then be held for more than a lease.
pub fn max_disk_lock_failover_time(timing: &Timing) -> Duration {
    timing.deadtime + with_clock_drift(timing.lease()) + TAKEOVER_REACTION_TIME
}

/// The maximum number of watchdog feeds per watchdog timeout. When a lease expires, up to one feed interval of the
/// timeout may therefore have passed already.
const FEEDS_PER_TIMEOUT: u32 = 10;

/// Returns the interval at which a watchdog with this timeout is fed, as long as feeding is allowed.
pub fn watchdog_feed_interval(timeout: Duration, keepalive: Duration) -> Duration {
    (timeout / FEEDS_PER_TIMEOUT).max(keepalive)
}

/// Returns the time that a node has to stop its resources after losing its lease, before the watchdog resets it
/// (R-LEASE-6). Returns `None` if there is no watchdog.
pub fn stop_budget(cluster: &ClusterConfig) -> Option<Duration> {
    let watchdog = cluster.watchdog.as_ref()?;
    Some(watchdog.timeout.saturating_sub(watchdog_feed_interval(watchdog.timeout, cluster.timing.keepalive)))
}

/// The time that a stop may take beyond its timeout: to end a hung script with TERM and KILL, and to run the final
/// check.
pub const STOP_OVERRUN: Duration = Duration::from_secs(27);
/// The stop budget of `self_fence` if none is configured and there are only addresses, which stop within milliseconds.
const SELF_FENCE_MIN: Duration = Duration::from_secs(10);

/// Returns the time after the loss of the lease at which `self_fence` resets a node that has not stopped all resources
/// (R-LEASE-6), or `None` if `self_fence` is off.
///
/// By default, every stop gets its full timeout, so that only a failed stop leads to a reset.
pub fn self_fence_budget(config: &Config) -> Option<Duration> {
    let configured = config.cluster.self_fence.as_ref()?.within;
    Some(configured.unwrap_or_else(|| {
        let longest = config.model.graph.longest_stop_time(&config.resources);
        if longest.is_zero() { SELF_FENCE_MIN } else { longest + STOP_OVERRUN }
    }))
}

/// The number of nodes that a shared disk has slots for.
pub(crate) const MAX_SLOTS: usize = 32;

/// The interval at which a node reads its slot on a shared disk.
pub const SLOT_READ_INTERVAL: Duration = Duration::from_secs(1);
/// The shortest time that a node tolerates without a successful read of its slot. It allows for one failed and one slow
/// read.
pub const MIN_SLOT_READ_TIMEOUT: Duration = Duration::from_secs(3);
/// The time that a fence command may take to read, write and reread a slot.
pub const SLOT_IO_TIMEOUT: Duration = Duration::from_secs(2);
/// The safety margin of a poison pill, in addition to the drift between two clocks.
pub const SLOT_MARGIN: Duration = Duration::from_secs(1);
/// The maximum length in bytes of a node name in a slot.
pub const MAX_SLOT_NAME_LEN: usize = 64;

/// The shortest lease for `tiebreaker disk`. A typical disk completes all accesses for the disk lock within half of it.
pub const TIEBREAKER_LEASE_MIN: Duration = Duration::from_millis(400);
/// The interval at which the tiebreaker disk is tested while this node does not need the disk lock.
pub const TIEBREAKER_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Returns the interval at which a node that needs the disk lock reads it. The interval is a quarter of `lease`,
/// because each result is valid for only one lease and a read may be slow.
pub fn disk_lock_read_interval(lease: Duration) -> Duration {
    lease / 4
}

/// Returns the smallest `timeout fence` with which a poison pill can prove that a node with this watchdog timeout is
/// down.
pub(crate) fn min_disk_fence_timeout(watchdog: Duration) -> Duration {
    pill_proof_time_for(MIN_SLOT_READ_TIMEOUT, watchdog) + SLOT_IO_TIMEOUT
}

/// Returns how long a node with resources tolerates having no successful read of its slot.
///
/// This is the part of `timeout fence` that the watchdog timeout leaves, in whole milliseconds. Returns `None` if the
/// node has no slot or no watchdog, or if the timeouts are inconsistent.
pub fn slot_read_timeout(cluster: &ClusterConfig) -> Option<Duration> {
    let (watchdog, _) = (cluster.watchdog.as_ref()?, cluster.fencing.disk()?);
    let remaining = cluster.fencing.timeout.checked_sub(SLOT_MARGIN + SLOT_IO_TIMEOUT)?;
    let read_timeout = (remaining * 20 / 21).checked_sub(watchdog.timeout)?;
    let millis = u64::try_from(read_timeout.as_millis()).unwrap_or(u64::MAX);
    Some(Duration::from_millis(millis)).filter(|read_timeout| *read_timeout >= MIN_SLOT_READ_TIMEOUT)
}

/// Returns how long a poison pill takes to prove that a node with this configuration is running no resources.
///
/// The watchdog driver is not known here. With a driver whose timeout may elapse twice, the proof takes longer.
pub fn pill_proof_time(cluster: &ClusterConfig) -> Option<Duration> {
    let watchdog = cluster.watchdog.as_ref()?;
    Some(pill_proof_time_for(
        slot_read_timeout(cluster)?,
        watchdog.timeout * hearth_types::fence::reset::TIMEOUTS_UNTIL_RESET,
    ))
}

/// Returns the proof time of a poison pill for a node with the given slot read timeout and the given delay from its
/// last watchdog feed to the reset.
pub fn pill_proof_time_for(read_timeout: Duration, reset_delay: Duration) -> Duration {
    with_clock_drift(read_timeout + reset_delay) + SLOT_MARGIN
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks that the recommended deadtime leaves a lease long enough for twice the measured stall (R-LEASE-10).
    #[test]
    fn recommended_deadtime_tolerates_twice_the_stall() {
        let ms = Duration::from_millis;
        for (stall, shortest) in [(0, 50), (11, 50), (12, 60), (45, 200), (100, 450)] {
            let shortest = ms(shortest);
            assert_eq!(Timing::min_deadtime_for(ms(stall)), shortest);
            let lease = shortest * 4 / 5;
            assert!(lease - shortest / 8 * 2 - lease / 8 >= ms(stall) * 2);
        }
    }
}
