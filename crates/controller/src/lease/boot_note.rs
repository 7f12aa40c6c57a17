//! The boot note, which a daemon leaves in `/run` for the next daemon of the same boot (R-TAKE-4).

use crate::Output;
use crate::cluster::Cluster;
use crate::effects::Effects;
use crate::lease::Lease;
use crate::lease::self_reset::ResetCountdown;
use crate::resources::Resources;
use hearth_config::WatchdogDevice;
use hearth_executor::{OpenFailure, StartedList};
use hearth_ledger::{LazyText, Note};
use hearth_types::{NodeIdentity, NodeName, ResourceId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The state that a daemon passes to the next daemon of the same boot (R-TAKE-4).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct BootNote {
    /// The running resources, with the parameters that they were started with and their positions.
    pub started: StartedList,
    /// The local failures that need an operator.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub failures: BTreeMap<ResourceId, OpenFailure>,
    /// Whether this node may fence its peer (R-PAIR-3).
    #[serde(default)]
    pub may_fence: bool,
    /// The node that the daemon was fencing.
    #[serde(default)]
    pub fencing: Option<NodeName>,
    /// The watchdog that is armed (R-LEASE-7).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub watchdog: Option<WatchdogDevice>,
    /// The watchdog's properties, as its driver reported them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub armed: Option<hearth_wire::Watchdog>,
    /// The resources that have not stopped on this node, although other nodes may be running them by now (R-LEASE-6).
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub lost: BTreeSet<ResourceId>,
    /// The countdown until this node resets itself (R-LEASE-6).
    #[serde(default, skip_serializing_if = "is_default")]
    pub self_fence: ResetCountdown,
    /// The tiebreaker with which the peer of a pair may continue without this node. `ha.cf` may have been changed since
    /// to name no tiebreaker, or more nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tiebreaker: Option<hearth_wire::Tiebreaker>,
    /// The identity and write counter of the stored state. They reveal a rollback that happens while the daemon is
    /// stopped (R-LEDGER-3).
    #[serde(default)]
    pub disk: Option<(NodeIdentity, u64)>,
}

fn is_default(timer: &ResetCountdown) -> bool {
    *timer == ResetCountdown::default()
}

impl BootNote {
    /// Returns true if the note was written under this identity, with a write counter no higher than `write_counter`.
    pub(crate) fn matches_storage(&self, identity: NodeIdentity, write_counter: u64) -> bool {
        self.disk
            .is_some_and(|(noted_identity, noted_counter)| noted_identity == identity && noted_counter <= write_counter)
    }

    /// Returns the write counter that this identity had reached in this boot, if the stored state has been rolled back
    /// to a lower one.
    pub(crate) fn rolled_back_from(&self, identity: NodeIdentity, write_counter: u64) -> Option<u64> {
        self.disk
            .filter(|(noted_identity, noted_counter)| *noted_identity == identity && *noted_counter > write_counter)
            .map(|(_, noted_counter)| noted_counter)
    }
}

impl Lease {
    /// Writes the boot note if its contents have changed.
    pub(crate) fn write_boot_note(
        &mut self,
        cluster: &Cluster,
        resources: &Resources,
        fx: &mut Effects,
        (may_fence, fencing): (bool, Option<NodeName>),
    ) {
        if !std::mem::take(&mut fx.boot_note_dirty) {
            return;
        }

        // A daemon that replaces an adopting one must adopt too, and must not treat the resources that were found as
        // started by Hearth.
        let mut started = if cluster.adoptions().is_joining() { StartedList::default() } else { self.started.clone() };
        if !resources.probes_done() {
            started.add_missing(&self.inherited);
        }

        let note = BootNote {
            started,
            failures: self.failures.clone(),
            may_fence,
            fencing,
            watchdog: self.watchdog.armed_device(),
            armed: self.watchdog.armed().cloned(),
            lost: self.watchdog.lost().clone(),
            self_fence: self.self_reset.countdown(),
            tiebreaker: cluster.local_tiebreaker().or_else(|| cluster.peer_only_tiebreaker()),
            disk: Some((cluster.replica().identity(), cluster.rollback().durable_counter())),
        };

        if self.last_boot_note.as_ref() != Some(&note) {
            self.last_boot_note = Some(note.clone());
            let text = LazyText::new(move || serde_json::to_string(&note).unwrap_or_default());
            fx.out.push(Output::WriteBootNote { text });
        }
    }

    /// Records for how long this node has been idle, if the previous daemon stopped cleanly. If the peer began to run
    /// alone within that time, there were never two owners.
    pub(crate) fn restore_clean_stop(&mut self, cluster: &mut Cluster, written_ago: Option<Duration>) {
        if cluster.replica().has_stopped_cleanly() {
            self.idle_before = written_ago.filter(|_| self.inherited.is_empty());
            cluster.replica_mut().store_note(Note::StoppedCleanly(false));
        }
    }

    /// Records what is running, for the next daemon.
    pub(crate) fn set_started(&mut self, started: StartedList) {
        self.started = started;
    }

    /// Records the failures that need an operator, for the next daemon.
    pub(crate) fn set_failures(&mut self, failures: BTreeMap<ResourceId, OpenFailure>) {
        self.failures = failures;
    }
}
