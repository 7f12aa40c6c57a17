//! What a daemon leaves to the next one of the same boot (R-TAKE-4).

use crate::Output;
use crate::cluster::Cluster;
use crate::effects::Effects;
use crate::lease::Lease;
use crate::lease::self_reset::Left;
use crate::resources::Resources;
use hearth_config::WatchdogDevice;
use hearth_executor::{OpenFailure, StartedList};
use hearth_ledger::Draft;
use hearth_types::{NodeIdentity, NodeName, ResourceId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// What the next daemon of this boot may read (R-TAKE-4).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct BootNote {
    /// Resources that run, with the parameters they were started with and their places.
    pub started: StartedList,
    /// What has failed here and waits for people.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub failures: BTreeMap<ResourceId, OpenFailure>,
    /// Whether this node may fence its peer (R-PAIR-3).
    #[serde(default)]
    pub may_fence: bool,
    /// Whom it was fencing.
    #[serde(default)]
    pub fencing: Option<NodeName>,
    /// The watchdog that is armed (R-LEASE-7).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub watchdog: Option<WatchdogDevice>,
    /// What its driver said.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub armed: Option<hearth_wire::Watchdog>,
    /// What others may have by now and has not stopped here (R-LEASE-6).
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub lost: BTreeSet<ResourceId>,
    /// Since when this machine counts until it resets itself (R-LEASE-6).
    #[serde(default, skip_serializing_if = "is_default")]
    pub self_fence: Left,
    /// The tiebreaker by which the other one of two goes on alone: ha.cf may name none by now, or more machines.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tiebreaker: Option<hearth_wire::Tiebreaker>,
    /// Whose the disk was, and how far it had come: what is put back while the daemon is off is seen by it (R-LEDGER-3).
    #[serde(default)]
    pub disk: Option<(NodeIdentity, u64)>,
}

fn is_default(left: &Left) -> bool {
    *left == Left::default()
}

impl BootNote {
    /// Whether it was left by a daemon that knew no more than a disk of this identity with this mark does.
    pub(crate) fn is_of(&self, identity: NodeIdentity, mark: u64) -> bool {
        self.disk.is_some_and(|(known, reached)| known == identity && reached <= mark)
    }

    /// How far the disk of this identity had come in this boot, if it has forgotten part of that.
    pub(crate) fn rolled_back_from(&self, identity: NodeIdentity, mark: u64) -> Option<u64> {
        self.disk.filter(|(known, reached)| *known == identity && *reached > mark).map(|(_, reached)| reached)
    }
}

impl Lease {
    /// Keeps the note for the next daemon true.
    pub(crate) fn write_volatile(
        &mut self,
        cluster: &Cluster,
        resources: &Resources,
        fx: &mut Effects,
        (may_fence, fencing): (bool, Option<NodeName>),
    ) {
        if !std::mem::take(&mut fx.volatile_dirty) {
            return;
        }
        // A daemon that replaces an adopting one must adopt too, and must not take what was found for its own.
        let mut started = if cluster.adoptions().is_joining() { StartedList::default() } else { self.started.clone() };
        if !resources.probes_done() {
            started.add_unknown(&self.inherited);
        }
        let note = BootNote {
            started,
            failures: self.failures.clone(),
            may_fence,
            fencing,
            watchdog: self.watchdog.left(),
            armed: self.watchdog.armed().cloned(),
            lost: self.watchdog.lost().clone(),
            self_fence: self.self_reset.left(),
            tiebreaker: cluster.own_tiebreaker().or_else(|| cluster.counted_on()),
            disk: Some((cluster.ledger().identity(), cluster.rollback().reached())),
        };
        if self.noted.as_ref() != Some(&note) {
            self.noted = Some(note.clone());
            let text = Draft::new(move || serde_json::to_string(&note).unwrap_or_default());
            fx.out.push(Output::Volatile { text });
        }
    }

    /// What the run before has left of that: if the other one has gone on since, there were never two owners.
    pub(crate) fn recall_stop(&mut self, cluster: &mut Cluster, written_ago: Option<Duration>) {
        if cluster.ledger().has_stopped_cleanly() {
            self.idle_before = written_ago.filter(|_| self.inherited.is_empty());
            cluster.ledger_mut().set_stopped_cleanly(false);
        }
    }

    /// Records what is running, for the next daemon.
    pub(crate) fn note_started(&mut self, started: StartedList) {
        self.started = started;
    }

    /// Records the failures that need an operator, for the next daemon.
    pub(crate) fn note_failures(&mut self, failures: BTreeMap<ResourceId, OpenFailure>) {
        self.failures = failures;
    }
}
