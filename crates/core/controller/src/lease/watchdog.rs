//! The watchdog, which resets a node that cannot stop its resources after its lease has ended (R-LEASE-6, R-LEASE-7).
//!
//! The watchdog is pinged while the lease is valid, and while the node holds nothing that needs a lease. A node that
//! holds a resource without a lease has the watchdog's timeout to stop it.

use crate::cluster::Cluster;
use crate::context::Context;
use crate::effects::Effects;
use crate::lease::Lease;
use crate::lease::rules::LeaseTerm;
use crate::resources::Resources;
use crate::{Output, Severity};
use hearth_config::WatchdogDevice;
use hearth_executor::LocalState;
use hearth_types::fence::reset::{decode_timeout, encode_reset_time};
use hearth_types::{ResourceId, Timestamp};
use hearth_wire::{NodeStatus, Watchdog as Armed};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;

/// The state of this node's watchdog.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Watchdog {
    /// The watchdog device. If the previous daemon armed a device, that device is used for the rest of this boot
    /// regardless of the configuration, because it would fire unless it is pinged.
    pub device: Option<WatchdogDevice>,
    /// True if a ping has been issued in this boot, which arms the device.
    ping_issued: bool,
    /// The ticket of the durable write that must complete before the boot note is written and the first ping is issued.
    /// The order matters, because the next daemon pings only a device that the boot note names.
    boot_note_ticket: u64,
    /// The device's properties, as its driver reported them.
    armed_properties: Option<Armed>,
    error: Option<String>,
    next_ping_at: Timestamp,
    /// The time at which the pings stopped.
    unpinged_since: Option<Timestamp>,
    /// The resources that this node was running when it abandoned its epoch, and has not stopped since. Other nodes may
    /// be running them, even if this daemon or the next one of this boot regains a lease.
    lost_resources: BTreeSet<ResourceId>,
}

impl Watchdog {
    /// Creates the state from the previous daemon's `inherited` device, its `armed` properties and its `lost`
    /// resources.
    ///
    /// An inherited device counts as armed even before this daemon has opened it, because the peers rely on that from
    /// its first heartbeat.
    pub(crate) fn new(
        configured: Option<WatchdogDevice>,
        inherited: Option<WatchdogDevice>,
        armed: Option<Armed>,
        lost_resources: BTreeSet<ResourceId>,
    ) -> Watchdog {
        let armed_properties = armed.filter(|_| inherited.is_some());
        Watchdog {
            ping_issued: inherited.is_some(),
            device: inherited.or(configured),
            armed_properties,
            lost_resources,
            ..Watchdog::default()
        }
    }

    /// Records that this node may no longer run the `held` resources.
    pub(crate) fn mark_resources_lost(&mut self, held: impl IntoIterator<Item = ResourceId>) {
        self.lost_resources.extend(held);
    }

    /// Returns the resources marked as lost that are not known to have stopped.
    pub(crate) fn lost_resources(&self) -> &BTreeSet<ResourceId> {
        &self.lost_resources
    }

    /// Returns the device's properties, as its driver reported them.
    pub(crate) fn armed_properties(&self) -> Option<&Armed> {
        self.armed_properties.as_ref()
    }

    /// Returns the watchdog as heartbeats report it (R-MEM-1), with the time within which it resets this node even if
    /// the daemon dies (R-TAKE-2).
    pub(crate) fn heartbeat_report(&self) -> Option<Armed> {
        let armed = self.armed_properties.as_ref()?;
        Some(Armed { timeout_ms: encode_reset_time(&armed.driver, armed.timeout_ms), ..armed.clone() })
    }

    /// Returns the milliseconds within which the watchdog resets this node even if the kernel has crashed. Returns
    /// `None` for `softdog`, which cannot (R-LEASE-7).
    pub(crate) fn hardware_reset_ms(&self) -> Option<u32> {
        self.heartbeat_report().filter(|armed| !is_software_watchdog(armed)).map(|armed| armed.timeout_ms)
    }

    /// Returns the device if it has been armed, for the next daemon of this boot.
    pub(crate) fn armed_device(&self) -> Option<WatchdogDevice> {
        self.device.clone().filter(|_| self.ping_issued)
    }

    fn timeout(&self) -> Duration {
        let configured = self.device.as_ref().map_or(Duration::ZERO, |device| device.timeout);
        self.armed_properties.as_ref().map_or(configured, |armed| Duration::from_millis(u64::from(armed.timeout_ms)))
    }

    /// Describes the armed watchdog for the operator. Returns `None` if none is armed.
    pub(crate) fn describe_watchdog(&self) -> Option<String> {
        self.armed_properties.as_ref().map(describe_properties)
    }

    pub(crate) fn warning(&self) -> Option<String> {
        let device = &self.device.as_ref()?.device;
        if self.unpinged_since.is_some() {
            return Some(format!(
                "{device} is no longer being pinged: it will reset this node unless the resources stop."
            ));
        }
        self.error.as_ref().map(|error| format!("The watchdog {device} is not armed: {error}."))
    }
}

pub(crate) fn is_software_watchdog(watchdog: &Armed) -> bool {
    watchdog.driver.starts_with("Software")
}

pub(crate) fn describe_properties(watchdog: &Armed) -> String {
    let suffix = if watchdog.nowayout { ", never closed" } else { "" };
    format!("{}, {:?}{suffix}", watchdog.driver, decode_timeout(&watchdog.driver, watchdog.timeout_ms))
}

/// Returns the latest time at which a ping issued at `now` may reach the device, or `None` if the watchdog must not be
/// pinged (R-LEASE-6). `holding` is true if a local resource is not confirmed stopped.
fn ping_deadline(now: Timestamp, term: LeaseTerm, holding: bool, lease: Duration) -> Option<Timestamp> {
    if term.is_valid_at(now) {
        return Some(now + term.gate_duration(now, lease));
    }
    (!holding).then(|| now + lease)
}

impl Lease {
    /// Issues a ping if one is due and allowed.
    ///
    /// The first ping arms the device, so it waits until this node is active. A node with a faulty configuration would
    /// otherwise reboot in a loop.
    pub(crate) fn ping_watchdog(&mut self, cx: &mut Context<'_>, resources: &Resources) {
        let (cluster, now) = (cx.cluster, cx.now);
        let Some(device) = self.watchdog.device.clone() else { return };
        let halted = cluster.shutdown().is_some_and(|shutdown| shutdown.halted);
        let active =
            self.confirmed && cluster.local_status() == NodeStatus::Active && !cluster.adoptions().is_joining();
        if halted || !(self.watchdog.ping_issued || active) {
            return;
        }

        let timing = cluster.config().cluster.timing;
        let deadline = self
            .ping_deadline(cx, resources)
            .or_else(|| self.unconfirmed_ping_deadline(cluster, now))
            .filter(|_| !self.fence_slot.is_poisoned());
        if deadline.is_none() && !self.watchdog.ping_issued {
            // It is not known yet what may be running on this node, and no armed device needs a ping.
            return;
        }

        if !std::mem::replace(&mut self.watchdog.ping_issued, true) {
            cx.fx.boot_note_dirty = true;
            self.watchdog.boot_note_ticket = cluster.ticket();
        }
        if cluster.durable_ticket() < self.watchdog.boot_note_ticket && cluster.disk_error().is_none() {
            return;
        }

        self.report_ping_change(cx, resources, deadline.is_some());
        let Some(not_after) = deadline.filter(|_| now >= self.watchdog.next_ping_at) else { return };
        self.watchdog.next_ping_at =
            now + hearth_config::watchdog_feed_interval(self.watchdog.timeout(), timing.keepalive);
        cx.fx.out.push(Output::PetWatchdog { device, not_after });
    }

    /// Returns the latest time at which a ping may reach the device, or `None` if this node holds a resource that it
    /// may no longer run (R-LEASE-6).
    pub(crate) fn ping_deadline(&mut self, cx: &mut Context<'_>, resources: &Resources) -> Option<Timestamp> {
        self.prune_lost_resources(resources, cx.fx);
        // A restored lease covers only new assignments. It does not cover the resources of the abandoned epoch, which
        // the peer is running by now. If the pings resumed, both nodes could write to one disk until the agent's stop
        // times out.
        let has_lost_resources = !self.watchdog.lost_resources.is_empty();
        // A node that is still adopting running resources has never had a lease, so no other node relies on its reset.
        let holding = has_lost_resources
            || (resources.executor().may_have_active_resources() && !cx.cluster.adoptions().is_joining());
        let term = if has_lost_resources { LeaseTerm::No } else { self.term };
        ping_deadline(cx.now, term, holding, cx.cluster.lease())
    }

    /// Returns the ping deadline of a restarted daemon that does not know yet whether it still owns its resources. If
    /// no peer relies on the reset, a reset would only interrupt the services that this node rightly runs.
    fn unconfirmed_ping_deadline(&self, cluster: &Cluster, now: Timestamp) -> Option<Timestamp> {
        let term =
            if self.watchdog.lost_resources.is_empty() { self.provisional_term(cluster, now) } else { LeaseTerm::No };
        ping_deadline(now, term, true, cluster.lease())
    }

    /// Removes the lost resources that have stopped.
    ///
    /// A restarted daemon does not know what its predecessor left running until it has probed. Single probe results
    /// count too, because a node that is never admitted never reports that all its probes are complete.
    fn prune_lost_resources(&mut self, resources: &Resources, fx: &mut Effects) {
        if self.watchdog.lost_resources.is_empty() {
            return;
        }

        let (held, before) = (resources.executor().possibly_active_resources(), self.watchdog.lost_resources.len());
        let stopped =
            |id: &ResourceId| resources.probes_done() || resources.executor().local_state(id) == LocalState::Stopped;
        self.watchdog.lost_resources.retain(|id| held.contains(id) || !stopped(id));
        fx.boot_note_dirty |= self.watchdog.lost_resources.len() != before;
    }

    /// Closes the watchdog at the end of a clean shutdown. If a resource could not be stopped, the watchdog stays armed
    /// and resets the node.
    pub(crate) fn close_watchdog(&mut self, resources: &Resources, fx: &mut Effects) {
        if self.watchdog.ping_issued && !resources.executor().may_have_active_resources() {
            self.watchdog.ping_issued = false;
            fx.boot_note_dirty = true;
            fx.out.push(Output::CloseWatchdog);
        }
    }

    /// Emits an event when the pings stop or resume.
    fn report_ping_change(&mut self, cx: &mut Context<'_>, resources: &Resources, pinging: bool) {
        let now = cx.now;
        if pinging == self.watchdog.unpinged_since.is_none() {
            return;
        }

        let timeout = self.watchdog.timeout();
        let (severity, name, text) = match self.watchdog.unpinged_since.take() {
            Some(since) => {
                let text = format!(
                    "The watchdog will not reset this node: hearthd resumed pinging it after {} ms.",
                    now.since(since).as_millis()
                );
                (Severity::Info, "watchdog-petted", text)
            }
            None => {
                self.watchdog.unpinged_since = Some(now);
                let held = &resources.executor().possibly_active_resources() | &self.watchdog.lost_resources;
                let held: Vec<String> = held.iter().map(ToString::to_string).collect();
                let text = if self.fence_slot.is_poisoned() {
                    format!("hearthd has stopped pinging the watchdog, which will reset this node within {timeout:?}.")
                } else {
                    format!(
                        "This node must stop {}, and has not done so yet: the watchdog will reset this node \
                         within {timeout:?} unless the stop succeeds.",
                        held.join(", ")
                    )
                };
                (Severity::Error, "watchdog-left", text)
            }
        };
        cx.fx.events.record_cause(now, severity, name, cx.cluster.local().clone(), text);
    }

    /// Handles the driver's report that the watchdog is armed, or has failed.
    pub(crate) fn handle_watchdog_status(&mut self, cx: &mut Context<'_>, result: Result<Armed, String>) {
        let changed = self.watchdog.armed_properties.as_ref() != result.as_ref().ok();
        cx.fx.boot_note_dirty |= changed;
        // The peer of a pair relies on the watchdog in the last heartbeat.
        cx.fx.heartbeat_now |= changed;

        match result {
            Ok(armed) => {
                let mut text = format!("The watchdog is armed: {}.", describe_properties(&armed));
                if is_software_watchdog(&armed) {
                    // A software watchdog depends on a working kernel (R-LEASE-7).
                    text.push_str(" It does not help if the kernel itself crashes.");
                }
                cx.note(Severity::Info, "watchdog-armed", cx.cluster.local().clone(), text);
                self.watchdog.error = None;
                self.watchdog.armed_properties = Some(armed);
            }
            Err(error) => {
                self.watchdog.armed_properties = None;
                if self.watchdog.error.as_ref() != Some(&error) {
                    let text = format!("The watchdog is not armed: {error}. Nothing will reset this node if it hangs.");
                    cx.note(Severity::Error, "watchdog-failed", cx.cluster.local().clone(), text);
                    self.watchdog.error = Some(error);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE_DURATION: Duration = Duration::from_millis(400);

    fn at(ms: u64) -> Timestamp {
        Timestamp(ms * 1_000_000)
    }

    #[test]
    fn watchdog_is_not_pinged_after_the_lease_ends_until_everything_has_stopped() {
        // A node that holds a resource without a lease must let its watchdog fire (R-LEASE-6).
        for holding in [false, true] {
            assert_eq!(ping_deadline(at(1000), LeaseTerm::Until(at(1100)), holding, LEASE_DURATION), Some(at(1100)));
            assert_eq!(ping_deadline(at(1000), LeaseTerm::Unbound, holding, LEASE_DURATION), Some(at(1400)));
        }
        for term in [LeaseTerm::No, LeaseTerm::Until(at(1000)), LeaseTerm::Until(at(900))] {
            assert_eq!(ping_deadline(at(1000), term, true, LEASE_DURATION), None);
            assert_eq!(ping_deadline(at(1000), term, false, LEASE_DURATION), Some(at(1400)));
        }
    }

    #[test]
    fn watchdog_armed_by_the_previous_daemon_overrides_the_configuration() {
        let device = |name: &str| Some(WatchdogDevice { device: name.into(), timeout: Duration::from_secs(10) });
        let none = BTreeSet::new;
        assert_eq!(
            Watchdog::new(None, device("/dev/watchdog0"), None, none()).armed_device(),
            device("/dev/watchdog0")
        );
        let both = Watchdog::new(device("/dev/watchdog1"), device("/dev/watchdog0"), None, none());
        assert_eq!(both.armed_device(), device("/dev/watchdog0"));
        // Configuring a device does not arm it.
        assert_eq!(Watchdog::new(device("/dev/watchdog1"), None, None, none()).armed_device(), None);
    }
}
