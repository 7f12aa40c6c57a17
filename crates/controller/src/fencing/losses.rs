//! Of three and more: what is lost and may still run something is fenced, and the record told once it is off (R-TAKE-1).

use crate::cluster::Cluster;
use crate::fencing::Fencing;
use crate::fencing::failed_stop::waits_for_fence;
use crate::lease::Lease;
use crate::requests::Requests;
use hearth_cib::{Entry, FENCED_FROM, MemberState, NodeRecord, Record, RequestId};
use hearth_types::{Admission, NodeName, ResourceId, Timestamp};
use std::collections::BTreeSet;
use std::time::Duration;

impl Fencing {
    /// Of three and more: the DC fences what is lost and may still run something that no span of time clears, and tells
    /// the record once it is off (R-TAKE-1).
    pub(crate) fn fence_losses(&mut self, cluster: &mut Cluster, requests: &Requests, lease: &Lease, now: Timestamp) {
        if !cluster.config().cluster.fencing.is_configured() || lease.is_isolated() || requests.fences_rest(cluster) {
            return;
        }
        let Some(record) = cluster.ledger().record() else { return };
        let coming = cluster.record_with_pending().unwrap_or(record);
        let owes = |(name, node): &(&NodeName, &NodeRecord)| {
            node.member == MemberState::Lost && needs_fence(record, name) && needs_fence(coming, name)
        };
        let lost: Vec<(NodeName, Admission)> =
            record.nodes.iter().filter(owes).map(|(name, node)| (name.clone(), node.admission)).collect();
        for (node, admission) in lost {
            if cluster.ledger().record().is_some_and(|record| waits_for_fence(cluster, record, &node)) {
                self.want_unstopped(cluster, now, &node, Some(admission));
            } else if cluster.members().is_alive(&node) || cluster.is_alive_for_majority(&node) {
                // Whoever is heard says itself what runs there.
                continue;
            }
            self.want(cluster, now, &node, Duration::ZERO, Some(admission));
            let same = self.fences.get(&node).is_some_and(|wanted| wanted.admission == Some(admission));
            let entry = self
                .fencing_confirmation(cluster, &node)
                .filter(|_| same)
                .and_then(|how| self.off(cluster, &node, how, None));
            let Some((entry, coming)) = entry.zip(cluster.record_with_pending()) else { continue };
            let left = |record: &Record| record.active_on(&node).count();
            if cluster.would_apply(&entry).is_some_and(|next| left(&next) < left(coming)) {
                cluster.propose(entry);
            } else if self.stated_since_order(coming, &node) {
                // That word does not cover it, however often it is said: the word on a new order does, when none to
                // switch on again is under way.
                self.fences.remove(&node);
            }
        }
    }

    /// Of three and more: the entry that a lost node is off, in words that every daemon of the record can read; none while
    /// there are none. Before `Fenced` there were: what time proves of addresses, so that the wire is asked for them
    /// (R-TAKE-6), and what a machine without its state says of itself. In one entry these clear the same, and no more:
    /// whoever was off has nothing left of what it was. (The failback of nothing carries the order of a person.)
    pub(crate) fn off(
        &self,
        cluster: &Cluster,
        node: &NodeName,
        how: String,
        request: Option<RequestId>,
    ) -> Option<Entry> {
        let record = cluster.ledger().record()?;
        let known = record.nodes.get(node)?;
        let (node, admission) = (node.clone(), known.admission);
        if cluster.may_say_fenced() {
            // A person says it now, a device of when it was ordered.
            let upto = if request.is_some() { record.applied } else { self.known_at_order(&node) };
            return Some(Entry::Fenced { node, admission, how, upto, request });
        }
        let is_address = |id: &&ResourceId| record.spec(id).is_some_and(|spec| spec.address().is_some());
        let addresses: BTreeSet<ResourceId> = record.active_on(&node).filter(is_address).cloned().collect();
        let since_then = |id: &ResourceId| record.flag(id, &node).is_some_and(|flag| flag.0 > known.lost.0);
        if !record.has_leases() || record.active_on(&node).any(since_then) {
            return None;
        }
        let (incarnation, epoch) = (known.incarnation, record.epoch.clone());
        let ordered = request.map(|request| Entry::Failback { request, groups: Vec::new(), by: how });
        let proof = [
            Entry::Leased { node: node.clone(), incarnation, epoch },
            Entry::Proven { node: node.clone(), admission, addresses },
            Entry::Resigned { node, admission },
        ];
        Some(Entry::Batch(ordered.into_iter().chain(proof).collect()))
    }

    /// Of three and more: machines that were fenced, which the record cannot say yet. For status.
    pub(crate) fn unsaid_fences(&self, cluster: &Cluster) -> Vec<String> {
        let Some(record) = cluster.record().filter(|_| cluster.is_many() && !cluster.may_say_fenced()) else {
            return Vec::new();
        };
        let wire = record.wire_version;
        let unsaid = |how: String, node: &NodeName| self.off(cluster, node, how, None).is_none();
        let waits = |node: &&NodeName| {
            self.fencing_confirmation(cluster, node).is_some_and(|how| unsaid(how, node)) && needs_fence(record, node)
        };
        let text = |node: &NodeName| {
            let why = format!("protocol version {wire} is in use, and failover after fencing needs {FENCED_FROM}");
            format!("{node} was fenced, but its groups cannot fail over: {why}. Start {node}.")
        };
        self.fences.keys().filter(waits).map(text).collect()
    }
}

/// The node that a batch calls off in the words of before `Fenced`, and who says so.
pub(crate) fn called_off(entries: &[Entry]) -> Option<(&NodeName, &str)> {
    let (how, proof) = match entries {
        [Entry::Failback { by, .. }, proof @ ..] => (by.as_str(), proof),
        proof => ("its fence device has switched it off", proof),
    };
    match proof {
        [Entry::Leased { .. }, Entry::Proven { .. }, Entry::Resigned { node, .. }] => Some((node, how)),
        _ => None,
    }
}

/// Whether something may run on a lost node that no span of time clears (R-TAKE-2).
fn needs_fence(record: &Record, name: &NodeName) -> bool {
    let leased = record.nodes.get(name).is_some_and(|node| node.leased);
    record.active_on(name).any(|id| !leased || record.spec(id).is_none_or(|spec| spec.address().is_none()))
}
