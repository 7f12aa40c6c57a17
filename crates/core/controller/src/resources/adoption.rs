//! This node's adoption, which is how another cluster manager hands its services over (R-TAKE-14).
//!
//! A node without state normally stops what it finds, because it may be a wiped member whose resources run elsewhere. An
//! adopting node leaves them running until the DC has assigned those that it can.

use crate::agreement::Agreement;
use crate::cluster::Cluster;
use crate::cluster::adoption::AdoptionPhase;
use crate::effects::Effects;
use hearth_cib::ClusterState;
use hearth_types::ResourceSpec;

/// Returns true if the DC has nothing more to assign to this node.
fn is_adoption_decided(cluster: &Cluster, state: &ClusterState) -> bool {
    let local_node = state.nodes.get(cluster.local());
    local_node.is_some_and(|node| node.has_probed && node.incarnation == cluster.incarnation())
        && cluster.node_blocking_adoption(state).is_none()
        && state.model.groups.iter().all(|group| cluster.adoption_step(state, group, cluster.local()).is_none())
}

/// Returns true if a permanent address that has just entered the configuration may be taken over.
pub(crate) fn may_adopt_address(cluster: &Cluster, address: &ResourceSpec, is_reconfigured: bool) -> bool {
    let is_added_in_maintenance = |state: &ClusterState| {
        state.model.resource(&address.id).is_some_and(|(group, _)| {
            (state.maintenance_of(&group.id).is_some() || cluster.graph().is_in_maintenance())
                && state.assignments.get(&group.id).is_none_or(|assignment| assignment.node == *cluster.local())
        })
    };
    cluster.adoptions().is_in_progress()
        || (is_reconfigured && cluster.cluster_state().is_some_and(is_added_in_maintenance))
}

/// Advances this node's adoption. The executor must have the current cluster state, or it would stop what was just
/// assigned.
pub(crate) fn advance_adoption(agreement: &mut Agreement, cluster: &mut Cluster, fx: &mut Effects, has_lease: bool) {
    if !cluster.adoptions().is_in_progress() {
        return;
    }

    let state = cluster.cluster_state();
    let local_node = state.and_then(|state| state.nodes.get(cluster.local()));
    let is_unclean = local_node.is_some_and(|node| node.unclean.is_some());
    let has_ended = match has_lease {
        true => state.is_some_and(|state| is_adoption_decided(cluster, state)),
        false => !cluster.adoptions().is_joining(),
    };

    if has_ended || is_unclean || cluster.adoptions().is_former_member || cluster.shutdown().is_some() {
        cluster.enter_adoption_phase(AdoptionPhase::Ended);
        fx.boot_note_dirty = true;
        for peer in agreement.channels().keys().cloned().collect::<Vec<_>>() {
            agreement.send_adoption_report(cluster, &peer);
        }
    } else if has_lease && cluster.adoptions().is_joining() {
        fx.boot_note_dirty = true;
        cluster.enter_adoption_phase(AdoptionPhase::Deciding);
    }
}
