//! Peers that cannot speak the wire version in use: what they say still runs there (R-WIRE-6).

use crate::cluster::Cluster;
use crate::epoch::EpochState;
use hearth_cib::Entry;
use hearth_ledger::Join;
use hearth_types::{NodeName, PermitKind};

impl EpochState {
    /// The request of a peer that is refused, in its present run: its word on what still runs there.
    fn word_of_refused(&self, cluster: &Cluster, name: &NodeName) -> Option<&Join> {
        let join = self.joins.get(name)?;
        let current =
            cluster.members().peer(name).filter(|peer| peer.is_alive() && cluster.is_refused(name))?.incarnation;
        (current == Some(join.incarnation)).then_some(join)
    }

    /// Once the record says that a node runs nothing, its older request must not bring resources back into it. A node that
    /// still runs something repeats its request.
    pub(crate) fn forget_older_word(&mut self, entry: &Entry) {
        if let Entry::Resigned { node, .. } = entry {
            self.joins.retain(|name, join| name != node || join.may_run.is_empty());
        }
    }

    /// Whether a refused peer has said what runs there, and the record knows it.
    pub(crate) fn refused_has_spoken(&self, cluster: &Cluster, name: &NodeName) -> bool {
        let Some((record, join)) = cluster.record().zip(self.word_of_refused(cluster, name)) else { return false };
        record.is_unclean_with(name, &join.may_run)
            || (join.may_run.is_empty() && record.active_on(name).next().is_none())
    }
}

/// The DC: who is refused is not let in, but what it says of what runs there counts as that of anybody who comes
/// back (section 5, `resigned`): nothing is started beside it, and it does not block what it has stopped.
pub(crate) fn propose_refused(cluster: &mut Cluster, epoch: &EpochState) {
    let Some(record) = cluster.record_with_pending() else { return };
    let mut words = Vec::new();
    for (name, node) in &record.nodes {
        let Some(join) = epoch.word_of_refused(cluster, name) else { continue };
        if !join.may_run.is_empty() && !record.is_unclean_with(name, &join.may_run) {
            let reason = "it does not support the protocol version in use, and has not stopped everything".to_owned();
            // Who was never let in is bound to nothing: it may come as another one once it speaks the version.
            let (running, identity) = (join.may_run.clone(), node.identity.map(|_| join.identity));
            words.push(Entry::Unclean { node: name.clone(), reason, running, identity });
        } else if join.may_run.is_empty() && record.active_on(name).next().is_some() {
            words.push(Entry::Forced { node: name.clone(), permit: PermitKind::Resigned, node_silent: false });
        }
    }
    for word in words {
        // A voter's word is the permit's matter, and among more than two time proves.
        if cluster.would_apply(&word).is_some() {
            cluster.propose(word);
        }
    }
}
