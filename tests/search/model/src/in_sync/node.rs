//! One node of the in-sync model: its view of the cluster state, its data and its database server.

use hearth_cib::InSyncSet;
use hearth_types::NodeName;
use hearth_types::replication::DataStamp;
use std::sync::{Arc, LazyLock};

pub(super) static NAMES: LazyLock<[NodeName; 3]> = LazyLock::new(|| ["0", "1", "2"].map(NodeName::new));

fn find_node(name: Option<&NodeName>) -> Option<usize> {
    NAMES.iter().position(|other| name == Some(other))
}

/// The settings that a primary derives from one revision of the set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Settings {
    pub stamp: DataStamp,
    pub waits_for: [bool; 3],
    pub joining: Option<usize>,
}

/// The part of the set on which a node acts. Storing views in this form merges states that behave alike.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Duty {
    Hold,
    Lead(Settings),
    Follow { primary: usize, may_rewind: bool },
}

impl Duty {
    pub fn derive(set: &InSyncSet, node: usize, holds_during_recovery: bool) -> Duty {
        if set.is_led_by(&NAMES[node]) {
            let synchronous = set.synchronous();
            let waits_for = NAMES.each_ref().map(|name| synchronous.contains(name));
            return Duty::Lead(Settings { stamp: set.stamp(), waits_for, joining: find_node(set.joining.as_ref()) });
        }
        match find_node(set.primary.as_ref()) {
            Some(primary) if primary != node && !(set.is_recovering && holds_during_recovery) => {
                Duty::Follow { primary, may_rewind: !set.includes(&NAMES[node]) }
            }
            _ => Duty::Hold,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Node {
    /// The duty in the node's view, followed by those of the decided entries that it has not seen yet. The list is
    /// empty while the node is down, which means that it is off, or has booted and has not joined yet.
    pub duties: Vec<Duty>,
    /// The set of the epoch that this node has forced.
    pub forced_set: Option<Arc<InSyncSet>>,
    /// The revision and the replica of an undecided `Admit`.
    pub proposed_admission: Option<(u64, usize)>,
    /// The stamp of an undecided report.
    pub proposed_report: Option<Option<DataStamp>>,
    /// The durable stamp, or `None` if the data is lost.
    pub stamp: Option<DataStamp>,
    pub has_write: bool,
    /// The last settings that the driver has received in this run.
    pub requested: Option<Settings>,
    pub is_store_due: bool,
    pub configured: Option<Settings>,
    pub applied: Option<Settings>,
    /// True if the position that the joining replica must reach includes the write.
    pub catch_up_needs_write: bool,
    pub is_primary: bool,
    /// The node from which the server replicates.
    pub upstream: Option<usize>,
}

impl Node {
    pub fn is_up(&self) -> bool {
        !self.duties.is_empty()
    }

    pub fn duty(&self) -> Duty {
        self.duties.first().copied().unwrap_or(Duty::Hold)
    }

    pub fn advance_view(&mut self) {
        self.duties.remove(0);
        if let Duty::Lead(settings) = self.duty() {
            (self.requested, self.is_store_due) = (Some(settings), true);
        }
    }

    pub fn record_catch_up_position(&mut self) {
        self.catch_up_needs_write = self.has_write && self.applied.is_some_and(|settings| settings.joining.is_some());
    }

    /// Returns the stamp to report. A store that is still under way counts, because it may complete at any time.
    pub fn highest_stamp(&self) -> Option<DataStamp> {
        self.stamp.into_iter().chain(self.requested.map(|settings| settings.stamp)).max_by_key(|stamp| stamp.revision)
    }

    /// Makes a server that is not running as a primary forget obsolete settings, and follow the primary of the view.
    pub fn reconcile_standby(&mut self) {
        if self.is_primary || matches!(self.duty(), Duty::Lead(_)) {
            return;
        }
        (self.configured, self.applied, self.catch_up_needs_write) = (None, None, false);
        if let Duty::Follow { primary, .. } = self.duty() {
            self.upstream = self.stamp.map(|_| primary);
        }
    }

    /// Keeps only the durable state, and the proposals that have already left the node.
    pub fn power_off(&mut self) {
        let Node { forced_set, proposed_admission, proposed_report, stamp, has_write, .. } = std::mem::take(self);
        *self = Node { forced_set, proposed_admission, proposed_report, stamp, has_write, ..Node::default() };
    }
}
