//! `hearth clear NODE`: ends the quarantine of a flapping node.

use crate::cluster::Cluster;
use crate::dc::flap_damping::FlapDamping;
use crate::effects::refused;
use crate::requests::{CommandGoal, CommandProposal, Requests};
use hearth_api::Reply;
use hearth_cib::{Entry, RequestKind, RequestLabel};
use hearth_types::{NodeName, Timestamp};

/// Builds the request that ends the quarantine of `node`.
pub(crate) fn release_request(
    requests: &mut Requests,
    cluster: &Cluster,
    flaps: &FlapDamping,
    now: Timestamp,
    node: NodeName,
    requester: &str,
) -> Result<CommandProposal, Reply> {
    // Each node counts losses separately, and forgets them when it restarts. Only the DC's count decides about a
    // quarantine, so only the DC refuses the command.
    if node != *cluster.local() && cluster.is_dc() && flaps.active_quarantine(now, &node).is_none() {
        let reason = format!("{node} is not quarantined");
        return Err(refused(reason, Some("see `hearth status`"), false));
    }

    let request = requests.next_request(cluster);
    let label = RequestLabel { kind: RequestKind::Release { node: node.as_str() }, requester };
    let entry = Entry::Failback { request: request.clone(), groups: Vec::new(), by: label.encode() };
    Ok(CommandProposal::new(request, entry, CommandGoal::Released(node.clone())).with_event(
        &node,
        format!("end the quarantine of {node}"),
        requester,
    ))
}
