//! The orderly shutdown of this node. `admin/shutdown.rs` carries it out.

use crate::cluster::{Cluster, Shutdown};
use crate::effects::Effects;
use crate::effects::event::{STOPPING, Severity};
use hearth_types::{Incarnation, NodeName, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The progress of a shutdown of all nodes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Together {
    /// The daemons that should also stop. One that is started again meanwhile keeps running.
    pub runs: BTreeMap<NodeName, Incarnation>,
    /// Those that have reported that all their resources are stopped.
    pub idle: BTreeSet<NodeName>,
    /// When they were last told, and whether this node was idle then.
    pub told: Option<(Timestamp, bool)>,
}

impl Cluster {
    pub(crate) fn begin_shutdown(&mut self, fx: &mut Effects, now: Timestamp, by: String, token: Option<u64>) {
        if let Some(shutdown) = self.shutdown.as_mut() {
            shutdown.tokens.extend(token);
            return;
        }
        let text = format!("{} is shutting down ({by}).", self.local);
        fx.events.record_cause(now, Severity::Info, STOPPING, self.local.clone(), text);
        self.leaving.insert(self.local.clone());
        self.shutdown = Some(Shutdown {
            by,
            since: now,
            tokens: token.into_iter().collect(),
            finished: false,
            leave_at: None,
            said_at: Timestamp::ZERO,
            halted: false,
            together: None,
        });
    }

    /// Shuts this node down together with all others. No node is left to take over, so every resource stops in place.
    pub(crate) fn begin_cluster_shutdown(&mut self, fx: &mut Effects, now: Timestamp, by: String, token: Option<u64>) {
        self.begin_shutdown(fx, now, by, token);
        let Some(shutdown) = self.shutdown.as_mut().filter(|shutdown| shutdown.together.is_none()) else { return };
        let alive = self.members.peers().filter(|(_, peer)| peer.is_alive());
        let runs: BTreeMap<_, _> = alive.filter_map(|(name, peer)| Some((name.clone(), peer.incarnation?))).collect();
        self.leaving.extend(runs.keys().cloned());
        shutdown.together = Some(Together { runs, idle: BTreeSet::new(), told: None });
    }

    /// Records that `peer`, which stops together with this node, has stopped all its resources.
    pub(crate) fn on_peer_idle(&mut self, peer: &NodeName) {
        if let Some(together) = self.shutdown.as_mut().and_then(|shutdown| shutdown.together.as_mut()) {
            together.idle.insert(peer.clone());
        }
    }

    /// Stores the progress of the shutdown.
    pub(crate) fn update_shutdown(&mut self, shutdown: Shutdown) {
        self.shutdown = Some(shutdown);
    }

    /// Lets a shutdown that has stopped everything end now. Returns false if there is none.
    pub(crate) fn allow_exit(&mut self, now: Timestamp) -> bool {
        let Some(shutdown) = self.shutdown.as_mut().filter(|shutdown| shutdown.finished) else { return false };
        shutdown.leave_at = Some(now);
        true
    }

    /// Records whether a node is shutting down. Returns true if that is a change.
    pub(crate) fn set_leaving(&mut self, node: &NodeName, is_leaving: bool) -> bool {
        if is_leaving { self.leaving.insert(node.clone()) } else { self.leaving.remove(node) }
    }
}
