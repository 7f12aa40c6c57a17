//! Machines that a first epoch has never seen. Its voters may have lost their state, and such a machine may still run what an
//! epoch before gave it: where a device can turn it off, that comes first (R-JOIN-1, R-TAKE-3).

use crate::Severity;
use crate::cluster::Cluster;
use crate::effects::Effects;
use crate::fencing::Fencing;
use hearth_cib::{MemberState, NodeRecord, Record};
use hearth_types::NodeName;
use std::collections::BTreeMap;
use std::time::Duration;

impl Fencing {
    /// Machines that may still run what an epoch before this one gave them: nobody has heard them since this first one began,
    /// and nothing has been given to anybody yet.
    fn never_joined<'a>(&'a self, cluster: &'a Cluster) -> impl Iterator<Item = &'a NodeName> {
        let first = |record: &&Record| cluster.is_many() && has_decided_nothing(record);
        let record = cluster.record_with_pending().filter(first);
        let waited_for = move |(name, node): &(&NodeName, &NodeRecord)| {
            node.member == MemberState::Out
                && !record.is_some_and(|record| record.model.is_witness(name))
                && self.fencing_confirmation(cluster, name).is_none()
        };
        record.into_iter().flat_map(|record| &record.nodes).filter(waited_for).map(|(name, _)| name)
    }

    /// Those of them that a device can turn off.
    fn unseen(&self, cluster: &Cluster) -> Vec<NodeName> {
        self.never_joined(cluster).filter(|name| !cluster.fence_levels(name).is_empty()).cloned().collect()
    }

    /// Those of them that live, in words, though no heartbeat of theirs counts here (R-MEM-6).
    pub(crate) fn lives_unread<'a>(&'a self, cluster: &'a Cluster) -> impl Iterator<Item = (NodeName, String)> + 'a {
        let sign = |name: &NodeName| Some((name.clone(), cluster.sign_of_life(cluster.last_wake_at(), name)?.text));
        self.never_joined(cluster).filter_map(sign)
    }

    /// Whether the first plan waits for such a machine.
    pub(crate) fn is_unseen(&self, cluster: &Cluster, node: &NodeName) -> bool {
        self.unseen(cluster).contains(node)
    }

    /// Whether the first plan waits: until all have joined, until a device has turned off who has been silent for initdead, or
    /// until a person says that it is off. Without a device only who is seen to live is waited for.
    pub(crate) fn waits_for_unseen(&mut self, cluster: &Cluster, fx: &mut Effects) -> bool {
        let unread: BTreeMap<NodeName, String> = self.lives_unread(cluster).collect();
        let mut unseen = self.unseen(cluster);
        unseen.retain(|name| !unread.contains_key(name));
        let (now, initdead) = (cluster.last_wake_at(), cluster.config().cluster.timing.initdead);
        let listens = now < cluster.members().started_at() + initdead;
        for name in &unseen {
            let text = format!(
                "Nothing is started yet: {name} has not joined, and may still be running services from before. It will \
                 be fenced when it has been silent for initdead ({initdead:?}); if it is off, run `hearth node \
                 confirm-off {name}`."
            );
            fx.problem(now, Severity::Warning, "unseen", name.as_str(), text);
            // Only what is decided names whom to fence: another list may have been proposed before.
            let decided = cluster.ledger().record().is_some_and(|record| record.nodes.contains_key(name));
            let is_off = cluster.members().peer(name).is_some_and(|peer| peer.is_called_off);
            if decided
                && (is_off || !listens)
                && !cluster.members().is_alive(name)
                && !cluster.is_alive_for_majority(name)
            {
                self.want(cluster, now, name, Duration::ZERO, None);
            }
        }
        for (name, why) in &unread {
            fx.problem(now, Severity::Warning, "unread", name.as_str(), format!("Nothing is started yet: {why}."));
        }
        !unseen.is_empty() || !unread.is_empty()
    }
}

/// The record of an epoch that came from nothing and has given nothing to anybody.
fn has_decided_nothing(record: &Record) -> bool {
    record.lineage.is_empty() && record.permit.is_none() && record.assignments.is_empty()
}
