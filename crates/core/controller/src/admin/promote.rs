//! `hearth promote`.

use crate::cluster::Cluster;
use crate::effects::refused;
use crate::requests::{CommandGoal, CommandProposal, Requests};
use hearth_api::Reply;
use hearth_cib::{ClusterState, Entry};
use hearth_types::NodeFact;
use hearth_types::ResourceId;
use hearth_types::replication::ServerState;

/// Validates a forced promotion. It is refused while any node that has every acknowledged write is available (R-SYNC-5).
pub(crate) fn promote_request(
    requests: &mut Requests,
    cluster: &Cluster,
    state: &ClusterState,
    (resource, node): (ResourceId, &str),
    by: &str,
) -> Result<CommandProposal, Reply> {
    let node = super::resolve_node_name(state, node)?;
    let refusal = |reason: String, help: &str| Err(refused(reason, Some(help), false));
    let Some(((group, _), set)) = state.model.resource(&resource).zip(state.in_sync.get(&resource)) else {
        return refusal(format!("{resource} has no in-sync set"), "wait until all nodes have joined with this release");
    };
    if !state.data_nodes(group).any(|other| *other == node) {
        return refusal(format!("{node} keeps no copy of the data"), "name a node that may run the group");
    }

    let is_usable = |other: &&_| {
        let has_failed = state.failures.keys().any(|(id, failed_on, _)| *id == resource && failed_on == *other);
        state.is_admitted(other) && set.may_promote(other) && (!has_failed || state.is_started(&resource, other))
    };
    if let Some(member) = set.members.iter().find(is_usable) {
        let reason = format!("{member} is online and has every acknowledged write, so no promotion has to be forced");
        return refusal(reason, "use `hearth move` to choose among the nodes that are in sync");
    }
    let server = state.fact(&node, NodeFact::Server(resource.as_str())).unwrap_or_default();
    if ServerState::parse(server) == ServerState::Copying {
        return refusal(format!("{node} is copying the data"), "wait until `hearth rebuild` has ended");
    }

    let (request, groups) = (requests.next_request(cluster), vec![group.id.clone()]);
    let entry = Entry::Promote { request: request.clone(), resource, node: node.clone(), by: by.to_owned() };
    if let Err(rejection) = state.clone().apply(state.applied.next(), &entry) {
        return refusal(rejection.without_rule_id(), "see `hearth status`");
    }
    let proposal = CommandProposal { groups, ..CommandProposal::new(request, entry, CommandGoal::To(node.clone())) };
    Ok(proposal.with_event(&group.id, format!("promote {node}"), by))
}
