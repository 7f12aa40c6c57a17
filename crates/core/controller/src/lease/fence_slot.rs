//! This node's slot on a shared disk (`stonith disk`). The lease depends on successful reads of the slot, and a poison
//! pill in the slot ends it.
//!
//! A node that fences this one writes a poison pill to the slot. It then waits until this node has either read the
//! pill, or been reset by its watchdog because it could not read the slot. This node may therefore keep its resources,
//! and ping its watchdog, for at most `timeout` after the start of a successful read. A peer that acknowledges this
//! node's heartbeats writes no pill. An acknowledgement therefore counts as a read, and a disk failure is harmless
//! while acknowledgements arrive.

use crate::cluster::Cluster;
use crate::context::Context;
use crate::lease::Lease;
use crate::lease::watchdog::Watchdog;
use crate::{Output, Severity};
use hearth_types::Timestamp;
use hearth_types::fence::reset::decode_reset_time;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A command to the slot's driver: the disk to use, and the values to publish in the slot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlotCommand {
    /// Path of the disk.
    pub device: String,
    /// The time for which this node keeps running without a successful read.
    pub timeout: Duration,
    /// The time within which the armed watchdog resets this node, as [`hearth_types::fence::reset::encode_reset_time`]
    /// encodes it, and whether the watchdog fires even if the kernel crashes. `None` if no watchdog is armed.
    pub watchdog: Option<(Duration, bool)>,
}

/// A successful read of this node's disk slot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlotRead {
    /// The time at which the read began. The read may have missed a poison pill that was written later.
    pub began_at: Timestamp,
    /// The read timeout that this node had already published in the slot when the read began.
    pub timeout: Duration,
    /// The node that has written a poison pill to the slot. `None` if there is no pill, or it is left over from an
    /// earlier boot.
    pub pill_sender: Option<String>,
}

/// This node's view of its disk slot.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct FenceSlot {
    /// The last command that was sent to the driver of the disk slot.
    command: Option<SlotCommand>,
    /// The start of the newest successful read, and the time for which it is valid.
    last_read: Option<(Timestamp, Duration)>,
    /// The node that has sent this node a poison pill. Only a reboot clears it.
    pill_sender: Option<String>,
    error: Option<String>,
}

impl FenceSlot {
    /// Returns true if this node has received a poison pill. Its watchdog is then no longer pinged, whatever is
    /// running.
    pub(crate) fn is_poisoned(&self) -> bool {
        self.pill_sender.is_some()
    }

    /// Returns a warning for the operator if this node has received a poison pill or cannot use its disk slot.
    pub(crate) fn warning(&self) -> Option<String> {
        if let Some(sender) = &self.pill_sender {
            return Some(format!(
                "{sender} has fenced this node through the shared disk: this node will run no resources until it has \
                 rebooted."
            ));
        }
        let device = &self.command.as_ref()?.device;
        let error = self.error.as_ref()?;
        Some(format!("This node's fencing slot on the shared disk {device} cannot be used: {error}."))
    }
}

/// Returns the time until which the disk slot lets this node keep its resources. That is the read timeout after the
/// last successful read or acknowledgement, either of which shows that the slot held no poison pill.
fn slot_lease_end(
    last_read: Option<(Timestamp, Duration)>,
    poisoned: bool,
    acknowledged_at: Option<Timestamp>,
) -> Timestamp {
    let Some((read_at, timeout)) = last_read.filter(|_| !poisoned) else { return Timestamp::ZERO };
    acknowledged_at.map_or(read_at, |at| at.max(read_at)) + timeout
}

impl FenceSlot {
    /// Handles the result of a read of the slot.
    pub(crate) fn handle_read(&mut self, cx: &mut Context<'_>, result: Result<SlotRead, String>) {
        let (cluster, now) = (cx.cluster, cx.now);
        let Some(device) = self.command.as_ref().map(|command| command.device.clone()) else { return };
        match result {
            Ok(read) => {
                if self.error.take().is_some() {
                    let text = format!("This node's fencing slot on the shared disk {device} can be used again.");
                    cx.note(Severity::Info, "slot-works", cluster.local().clone(), text);
                }
                self.last_read = Some((read.began_at, read.timeout));

                if let Some(sender) = read.pill_sender.filter(|_| self.pill_sender.is_none()) {
                    let text = format!(
                        "{sender} has fenced this node through the shared disk (poison pill): this node is stopping \
                         everything, and its watchdog will reset it."
                    );
                    cx.fx.events.record_cause(now, Severity::Error, "poisoned", cluster.local().clone(), text);
                    self.pill_sender = Some(sender);
                }
            }
            Err(error) => {
                if self.error.is_none() {
                    let text = format!(
                        "This node's fencing slot on the shared disk {device} cannot be used: {error}. If \
                         this node also loses its peer, it will stop everything."
                    );
                    cx.note(Severity::Error, "slot-fails", cluster.local().clone(), text);
                }
                self.error = Some(error);
            }
        }
    }
}

impl Watchdog {
    /// Returns the command for the slot's driver, or `None` if this node needs no slot. A witness needs none, because
    /// it runs nothing that would have to be fenced.
    fn slot_command(&self, cluster: &Cluster) -> Option<SlotCommand> {
        let settings = &cluster.config().cluster;
        let device = settings.fencing.disk()?.program.clone();
        let timeout = hearth_config::slot_read_timeout(settings)?;
        let watchdog = self.heartbeat_report().map(|armed| {
            let reset_time = Duration::from_millis(u64::from(armed.timeout_ms));
            (reset_time, self.hardware_reset_ms().is_some())
        });
        (!cluster.config().resources.is_witness(cluster.local())).then_some(SlotCommand { device, timeout, watchdog })
    }

    /// Returns the longest time that a peer must wait after writing a poison pill before it may assume that this node
    /// is off (R-PAIR-2). The time follows from the timeouts that this node publishes in its slot.
    pub(crate) fn pill_proof_delay(&self, cluster: &Cluster) -> Duration {
        let Some(command) = self.slot_command(cluster) else { return Duration::ZERO };
        let from_watchdog = command.watchdog.map(|(timeout, _)| {
            let millis = u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX);
            hearth_config::pill_proof_time_for(command.timeout, decode_reset_time(millis))
        });
        let configured = hearth_config::pill_proof_time(&cluster.config().cluster).unwrap_or_default();
        from_watchdog.unwrap_or_default().max(configured) + hearth_config::SLOT_IO_TIMEOUT
    }
}

impl Lease {
    /// Returns the time until which the slot lets this node keep its resources, or `None` if the node has no slot.
    pub(crate) fn slot_lease_end(&self, cluster: &Cluster, now: Timestamp) -> Option<Timestamp> {
        self.watchdog.slot_command(cluster)?;
        // A peer that acknowledges this node is receiving its heartbeats, and will not fence it. With three or more
        // nodes, a majority never acknowledges a node that it has accepted as lost (R-LEASE-3).
        let acknowledged_at = match cluster.pair_peer() {
            Some(peer) => cluster.members().acked_heartbeat_sent_at(&peer),
            None => cluster
                .majority_lease_end(now)
                .map(|until| until.saturating_sub(cluster.config().cluster.timing.lease())),
        };
        Some(slot_lease_end(self.fence_slot.last_read, self.fence_slot.is_poisoned(), acknowledged_at))
    }

    /// Sends a new command to the slot's driver if the values to publish have changed.
    pub(crate) fn update_slot(&mut self, cx: &mut Context<'_>) {
        let stale_read = self.fence_slot.last_read.filter(|(at, timeout)| cx.now.since(*at) > *timeout / 2);
        if let Some((at, _)) = stale_read.filter(|_| self.fence_slot.error.is_none()) {
            // A disk that hangs reports no error, so the age of the newest read has to reveal it.
            self.fence_slot
                .handle_read(cx, Err(format!("it has not responded for {} ms", cx.now.since(at).as_millis())));
        }

        let new_command = self.watchdog.slot_command(cx.cluster);
        if new_command != self.fence_slot.command {
            if new_command.as_ref().map(|new_command| &new_command.device)
                != self.fence_slot.command.as_ref().map(|command| &command.device)
            {
                (self.fence_slot.last_read, self.fence_slot.error) = (None, None);
            }
            self.fence_slot.command.clone_from(&new_command);
            cx.fx.out.push(Output::Slot { command: new_command });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(6);

    fn at(seconds: u64) -> Timestamp {
        Timestamp(seconds * 1_000_000_000)
    }

    #[test]
    fn lease_needs_a_slot_read_and_ends_after_the_timeout() {
        assert_eq!(slot_lease_end(None, false, Some(at(100))), Timestamp::ZERO);
        assert_eq!(slot_lease_end(Some((at(10), TIMEOUT)), false, None), at(16));
    }

    #[test]
    fn disk_failure_does_not_end_the_lease_of_an_acknowledged_node() {
        assert_eq!(slot_lease_end(Some((at(10), TIMEOUT)), false, Some(at(100))), at(106));
        assert_eq!(slot_lease_end(Some((at(10), TIMEOUT)), false, Some(at(3))), at(16));
    }

    #[test]
    fn poison_pill_ends_the_lease_despite_acknowledgements() {
        assert_eq!(slot_lease_end(Some((at(10), TIMEOUT)), true, Some(at(100))), Timestamp::ZERO);
    }
}
