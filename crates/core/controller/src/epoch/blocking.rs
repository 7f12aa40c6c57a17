//! Names the probe replies that hold up a failover, and lets `hearth node confirm-off` overrule them (R-TAKE-18).

use crate::Severity;
use crate::cluster::Cluster;
use crate::context::Context;
use crate::epoch::EpochState;
use hearth_cib::ResourceState;
use hearth_types::{GroupSpec, NodeName, ResourceId};

/// Returns the other member on which the cluster state shows an address as started. That node's replies are expected.
fn serving_peer<'a>(cluster: &'a Cluster, resource: &'a ResourceId) -> Option<&'a NodeName> {
    let state = cluster.cluster_state()?;
    state.active_nodes(resource).find(|node| {
        *node != cluster.local()
            && state.is_admitted(node)
            && state.states.get(&(resource.clone(), (*node).clone())) == Some(&ResourceState::Started)
    })
}

/// Returns what an operator can do if the reply for a virtual IP does not come from a host that is serving it.
pub(super) fn address_conflict_remedy(cluster: &Cluster) -> String {
    let mut offline = cluster.members().peers().filter(|(_, peer)| !peer.is_alive()).map(|(name, _)| name);
    let is_witness = |name: &NodeName| cluster.config().resources.is_witness(name);
    match offline.clone().find(|name| !is_witness(name)).or_else(|| offline.next()) {
        Some(node) => format!(
            "remove the address there, or, if {node} is off and the network answers in its place, run `hearth node \
             confirm-off {node}`"
        ),
        None => "remove the address there, or, if the network answers in its place, set `wire_check no`".to_owned(),
    }
}

impl EpochState {
    /// Ignores the hosts that answer probes for virtual IPs that no member is serving, until `node` is alive again.
    /// Returns the affected virtual IPs.
    pub(crate) fn overrule_replies(
        &mut self,
        cx: &mut Context<'_>,
        node: &NodeName,
        requester: &str,
    ) -> Vec<ResourceId> {
        if cx.cluster.members().is_alive(node) {
            return Vec::new();
        }

        let mut resources = Vec::new();
        let is_unserved = |resource: &ResourceId| serving_peer(cx.cluster, resource).is_none_or(|peer| peer == node);
        for (resource, probe) in self.address_probes.iter_mut().filter(|(resource, _)| is_unserved(resource)) {
            let responders = probe.take_responders();
            if responders.is_empty() {
                continue;
            }

            let names = Vec::from_iter(responders.iter().map(String::as_str)).join(", ");
            let text = format!(
                "Ignoring the replies of {names} for {resource}: {requester} has confirmed that {node} is off."
            );
            cx.fx.events.record_cause(cx.now, Severity::Warning, "wire-overruled", resource, text);
            let overruled = self.ignored_responders.entry(node.clone()).or_default();
            overruled.entry(resource.clone()).or_default().extend(responders);
            resources.push(resource.clone());
        }

        resources
    }

    /// Returns true if an operator has overruled the replies of `hardware` for an address.
    pub(crate) fn is_overruled(&self, resource: &ResourceId, hardware: &str) -> bool {
        self.ignored_responders
            .values()
            .any(|overruled| overruled.get(resource).is_some_and(|responders| responders.contains(hardware)))
    }

    /// Returns a sentence about the reply that keeps a group from starting, as far as this node's own probes show it.
    pub(crate) fn describe_blocking_reply(&self, cluster: &Cluster, group: &GroupSpec) -> Option<String> {
        let (state, now) = (cluster.cluster_state()?, cluster.last_wake_at());
        let mut members = group.resources.iter();
        let held_by_peer = cluster.pair_peer().filter(|peer| {
            !cluster.members().is_alive(peer)
                && members.clone().any(|member| state.active_flag(&member.id, peer).is_some())
        });
        if let Some(peer) = held_by_peer {
            let lease = cluster.config().cluster.timing.lease();
            let evidence = cluster.connectivity().probes.host_evidence(now, &peer, lease)?;
            return Some(format!("The machine {peer} is alive: {evidence}"));
        }

        members.find_map(|member| {
            let evidence = self.address_probes.get(&member.id)?.reply_description(now, cluster.quiet_period())?;
            (member.probe_before_add && serving_peer(cluster, &member.id).is_none()).then(|| {
                format!("Another machine uses {}: {evidence}; {}", member.id, address_conflict_remedy(cluster))
            })
        })
    }
}
