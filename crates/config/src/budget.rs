//! Whether the times leave room: the arithmetic that the checks use and that `hearth check` shows.

use crate::{ClusterConfig, Config, Medium, Timing};
use core::time::Duration;
use hearth_types::by_any_clock;

/// What a loaded machine may add between two steps of the heartbeat thread, three round trips included (R-LEASE-10).
pub const ALLOWANCE: Duration = Duration::from_millis(100);

/// The shortest deadtime: less leaves a kernel that counts in steps of 10 ms no time to shut the gate (R-LEASE-8).
pub(crate) const DEADTIME_MIN: Duration = Duration::from_millis(50);

/// For how long nobody may have answered for an address before it is taken, where deadtime leaves the time (R-TAKE-6).
const SILENCE: Duration = Duration::from_millis(60);
/// How often it is asked for meanwhile.
const QUESTIONS: u32 = 3;

/// What decides and announces a takeover once it may be decided.
pub const REACTION: Duration = Duration::from_millis(100);

/// Bytes of one heartbeat of two nodes on a serial line: a sealed packet of 261 bytes (HMAC-SHA-256, short names, one
/// peer, a few epochs of lineage) in five frames of at most 58 bytes of it, each with five bytes of its own.
pub const SERIAL_HEARTBEAT: u32 = 261 + 5 * 5;

/// A shared disk carries about as much as a fast serial line: what fits into a sector, until all have read it.
pub const DISK_BAUD: u32 = 115_200;

/// Start bit, eight bits, stop bit.
const BITS_PER_BYTE: u64 = 10;

/// Bytes that go over the line, one after the other, between the stop of an address on one node and its start on the
/// other: the report, its agreement, the order that follows, and what goes along with them.
const SERIAL_MOVE: u64 = 2500;

/// Speeds that `baud` knows, slowest first.
pub(crate) const SPEEDS: [u32; 7] = [9600, 19200, 38400, 57600, 115_200, 230_400, 460_800];

/// How a lease is spent at worst (R-LEASE-10).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget {
    /// What there is: 4/5 of deadtime.
    pub lease: Duration,
    /// Two keepalives: one heartbeat may be lost.
    pub keepalives: Duration,
    /// Round trips and scheduling.
    pub allowance: Duration,
}

impl Budget {
    /// What is left for bad days; none: the times do not fit.
    pub fn spare(&self) -> Option<Duration> {
        self.lease.checked_sub(self.keepalives + self.allowance).filter(|spare| !spare.is_zero())
    }

    /// How long a machine may stand still and neither lose its lease nor fall silent: the gate's holds come in sixteenths
    /// of a lease, and end one before it (R-LEASE-8). None: not at all.
    pub fn pause(&self) -> Option<Duration> {
        self.spare()?.checked_sub(self.lease / 8)
    }
}

/// The budget of those times. A short deadtime is for machines that never stand still for long: half of its lease is allowed
/// for.
pub fn budget(timing: &Timing) -> Budget {
    let (lease, keepalives) = (timing.lease(), timing.keepalive * 2);
    let allowance = if lease > keepalives + ALLOWANCE { ALLOWANCE } else { lease / 2 };
    Budget { lease, keepalives, allowance }
}

impl Timing {
    /// For how long nobody may have answered for an address before it is taken without its old owner's word, and how old an
    /// answer is that says nothing any more (R-TAKE-6).
    pub fn silence(&self) -> Duration {
        (self.deadtime * 3 / 10).min(SILENCE)
    }

    /// The shortest deadtime, with a keepalive of an eighth of it, that a machine bears which stands still for so long: it
    /// bears twice that without any effect, in whole 10 ms.
    pub fn shortest_for(stall: Duration) -> Duration {
        // The lease (4/5), less two keepalives (2/8) and an eighth of itself (1/10), is 9/20 of deadtime.
        let tens = (stall * 2 * 20 / 9).as_micros().div_ceil(10_000);
        Duration::from_millis(u64::try_from(tens * 10).unwrap_or(u64::MAX)).max(DEADTIME_MIN)
    }

    /// Between two questions who has an address.
    pub fn question_period(&self) -> Duration {
        self.silence() / QUESTIONS
    }
}

/// How long one heartbeat takes on a line of `baud` bits per second (R-WIRE-8), in whole milliseconds, rounded up.
pub fn serial_heartbeat(baud: u32) -> Duration {
    let bits = u64::from(SERIAL_HEARTBEAT) * BITS_PER_BYTE;
    Duration::from_millis((bits * 1000).div_ceil(u64::from(baud.max(1))))
}

/// About how long nobody serves an address that is moved as planned where no network is among the media, the heartbeats
/// in between counted in; none: there is a network, which takes milliseconds.
pub fn serial_move(media: &[Medium], timing: &Timing) -> Option<Duration> {
    let mut fastest = None;
    for medium in media {
        fastest = fastest.max(Some(medium.baud()?));
    }
    let baud = fastest?;
    let keepalive = timing.keepalive.as_micros().max(2);
    // Heartbeats never take more than every other frame.
    let left = keepalive - serial_heartbeat(baud).as_micros().min(keepalive / 2);
    let bare = u128::from(SERIAL_MOVE * BITS_PER_BYTE * 1_000_000 / u64::from(baud.max(1)));
    Some(Duration::from_micros(u64::try_from(bare * keepalive / left).unwrap_or(u64::MAX)))
}

/// The slowest speed of a serial line at which heartbeats take no more than half of it; none: this keepalive is too short
/// for every speed.
pub fn speed_for(keepalive: Duration) -> Option<u32> {
    SPEEDS.into_iter().find(|baud| serial_heartbeat(*baud) * 2 <= keepalive)
}

/// What fencing adds to a takeover: the time of all fence devices that may be tried one after the other, the other one's
/// turn included (R-PAIR-2), and the number of deadtimes that pass, at least one.
pub fn fence_share(cluster: &ClusterConfig) -> (Duration, u32) {
    // An order goes on until its pill proves something.
    share(cluster, slot_proof(cluster).map_or(Duration::ZERO, |proof| proof + SLOT_IO))
}

/// The same by `timeout fence` alone, whatever a pill needs.
pub(crate) fn share_without_proof(cluster: &ClusterConfig) -> (Duration, u32) {
    share(cluster, Duration::ZERO)
}

fn share(cluster: &ClusterConfig, pill: Duration) -> (Duration, u32) {
    let fencing = &cluster.fencing;
    let pairs = || cluster.nodes.iter().flat_map(|user| cluster.nodes.iter().map(move |target| (user, target)));
    let fence = pairs().map(|(user, target)| fencing.longest(user, target, pill)).max().unwrap_or_default();
    if !fencing.is_configured() || cluster.nodes.len() != 2 {
        return (fence, 1);
    }
    let turn = pairs().map(|(user, target)| fencing.turn(user, target, pill)).max().unwrap_or_default();
    (turn.saturating_add(fence), 2)
}

/// How long a lost owner's groups wait at most: until it is silent long enough, for the other one's turn, and for every
/// device to take its time.
pub fn fenced_within(cluster: &ClusterConfig) -> Duration {
    let (fences, deadtimes) = fence_share(cluster);
    (cluster.timing.deadtime * deadtimes).saturating_add(fences).saturating_add(REACTION)
}

/// How long an address of a lost owner waits at most under `tiebreaker disk`, besides what the disk takes to answer: until
/// the owner is silent long enough, and until the claim has been complete for more than a lease.
pub fn claimed_within(timing: &Timing) -> Duration {
    timing.deadtime + by_any_clock(timing.lease()) + REACTION
}

/// Most pets within a watchdog's timeout, and so the part of it that an owner may lose before its lease has ended.
const PETS: u32 = 10;

/// How often a watchdog of that timeout is petted while nothing forbids it.
pub fn pet_period(timeout: Duration, keepalive: Duration) -> Duration {
    (timeout / PETS).max(keepalive)
}

/// What a node has to stop in when it has lost the right to what it holds, before its watchdog resets the machine
/// (R-LEASE-6); none: it has no watchdog.
pub fn stop_budget(cluster: &ClusterConfig) -> Option<Duration> {
    let watchdog = cluster.watchdog.as_ref()?;
    Some(watchdog.timeout.saturating_sub(pet_period(watchdog.timeout, cluster.timing.keepalive)))
}

/// What a stop may take beyond its timeout: the end of a script that hangs, TERM, KILL, and the last look.
pub const STOP_AFTERMATH: Duration = Duration::from_secs(27);
/// The least that `self_fence` leaves to stop in where no time is written: addresses alone take milliseconds.
const SELF_FENCE_MIN: Duration = Duration::from_secs(10);

/// How long after the end of its right `self_fence` resets a machine that has not stopped everything (R-LEASE-6); none: it
/// does not. Where nothing is written, every stop has its own time: only one that fails is ended.
pub fn self_fence_budget(config: &Config) -> Option<Duration> {
    let written = config.cluster.self_fence.as_ref()?.within;
    Some(written.unwrap_or_else(|| {
        let longest = config.model.graph.longest_stop(&config.resources);
        if longest.is_zero() { SELF_FENCE_MIN } else { longest + STOP_AFTERMATH }
    }))
}

/// Nodes that a shared disk has room for.
pub(crate) const SLOTS: usize = 32;

/// Between two looks of a machine at its slot on a shared disk.
pub const SLOT_EVERY: Duration = Duration::from_secs(1);
/// The shortest time without a good look that a machine bears: one look may fail, and one be slow.
pub const SLOT_PATIENCE_MIN: Duration = Duration::from_secs(3);
/// What an order may take to read, write and read again.
pub const SLOT_IO: Duration = Duration::from_secs(2);
/// Margin of a pill besides the drift of two clocks.
pub const SLOT_MARGIN: Duration = Duration::from_secs(1);
/// Longest name of a node that has a slot.
pub const SLOT_NAME: usize = 64;

/// The shortest lease within half of which a disk, by what is usual, answers so often as a claim needs.
pub const TIEBREAKER_LEASE_MIN: Duration = Duration::from_millis(400);
/// Between two tries whether the disk of a tiebreaker works, while nothing is claimed.
pub const TIEBREAKER_TRY: Duration = Duration::from_secs(5);

/// Returns the interval at which a wanted disk lock is read. Each result is valid for `lease`, and a read may be slow.
pub fn tiebreaker_every(lease: Duration) -> Duration {
    lease / 4
}

/// The least `timeout fence` with which a pill proves anything of a machine with that watchdog.
pub(crate) fn slot_needs(watchdog: Duration) -> Duration {
    proven_after(SLOT_PATIENCE_MIN, watchdog) + SLOT_IO
}

/// How long a machine bears to be without a good look at its slot while it holds anything: all that `timeout fence` leaves
/// beside its watchdog, in whole milliseconds. None: it has no slot, or no watchdog, or the times do not fit.
pub fn slot_patience(cluster: &ClusterConfig) -> Option<Duration> {
    let (watchdog, _) = (cluster.watchdog.as_ref()?, cluster.fencing.disk()?);
    let left = cluster.fencing.timeout.checked_sub(SLOT_MARGIN + SLOT_IO)?;
    let patience = (left * 20 / 21).checked_sub(watchdog.timeout)?;
    let millis = u64::try_from(patience.as_millis()).unwrap_or(u64::MAX);
    Some(Duration::from_millis(millis)).filter(|patience| *patience >= SLOT_PATIENCE_MIN)
}

/// How long a pill takes to prove that a machine with that watchdog runs nothing any more, by those times. The driver is not
/// known here: with one whose time may pass twice it takes longer.
pub fn slot_proof(cluster: &ClusterConfig) -> Option<Duration> {
    let watchdog = cluster.watchdog.as_ref()?;
    Some(proven_after(slot_patience(cluster)?, watchdog.timeout * hearth_types::fence::reset::TIMES))
}

/// The same of a machine that bears so long without a look, and is reset so long after its last pet.
pub fn proven_after(patience: Duration, reset: Duration) -> Duration {
    by_any_clock(patience + reset) + SLOT_MARGIN
}

#[cfg(test)]
mod tests {
    use super::*;

    /// R-LEASE-10
    #[test]
    fn a_deadtime_that_a_machine_is_said_to_bear_is_shorter_than_its_stalls() {
        let ms = Duration::from_millis;
        for (stall, shortest) in [(0, 50), (11, 50), (12, 60), (45, 200), (100, 450)] {
            let shortest = ms(shortest);
            assert_eq!(Timing::shortest_for(ms(stall)), shortest);
            let lease = shortest * 4 / 5;
            assert!(lease - shortest / 8 * 2 - lease / 8 >= ms(stall) * 2);
        }
    }
}
