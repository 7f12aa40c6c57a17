//! The faults that keep a node from taking over, and that only the node itself can see.
//!
//! Each node publishes these faults as attributes, so that every node computes the same forecast. Their names and values are a
//! stored format.

use crate::Risk;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_cib::{ClusterState, MAX_ATTRIBUTE_BYTES};
use hearth_types::NodeFact;
use hearth_types::{GroupSpec, NodeName};

/// The kind of an armed watchdog.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Watchdog {
    /// A hardware watchdog, whose timeout proves that the node has been reset.
    Hardware,
    /// softdog, which proves nothing (R-LEASE-7).
    Software,
}

/// Returns the value of [`NodeFact::CannotFence`]. It omits the device's error, which may contain a password.
pub fn cannot_fence_value(targets: &[&NodeName], device: &str) -> String {
    let names: Vec<&str> = targets.iter().map(|node| node.as_str()).collect();
    let value = format!("{}: {device}", names.join(" "));
    if value.len() <= MAX_ATTRIBUTE_BYTES { value } else { format!("*: {device}") }
}

/// Returns the failing device that keeps the node `fencer` from fencing `target`.
pub(crate) fn failing_device<'a>(state: &'a ClusterState, fencer: &NodeName, target: &NodeName) -> Option<&'a str> {
    let (targets, device) = state.fact(fencer, NodeFact::CannotFence)?.split_once(": ")?;
    targets.split(' ').any(|name| name == "*" || name == target.as_str()).then_some(device)
}

/// Returns why a planned move should not send a group from its `owner` to `node`. A test counts only if it blames `node` alone, and
/// never while the group may be serving no client, because the move may end that outage.
pub fn move_objection(state: &ClusterState, group: &GroupSpec, owner: &NodeName, node: &NodeName) -> Option<Risk> {
    let id = group.id.as_str();
    let unready = state
        .fact(node, NodeFact::Unready(id))
        .map(|reason| Risk::Unready { node: node.clone(), reason: reason.into() });
    let risk = unready.or_else(|| state.fact(node, NodeFact::OlderFiles(id)).and(files_risk(state, group, node)))?;
    let is_served = state.overrides.enabled_members(group).iter().all(|member| state.is_started(&member.id, owner))
        && state.node_order.iter().all(|other| state.fact(other, NodeFact::Unreachable(id)).is_none());
    is_served.then_some(risk)
}

fn files_risk(state: &ClusterState, group: &GroupSpec, node: &NodeName) -> Option<Risk> {
    Some(Risk::FilesDiffer { node: node.clone(), reason: state.differing_files(node, group)?.into() })
}

/// Returns why a group might not start on a node, although the planner would try.
pub fn readiness_risk(state: &ClusterState, group: &GroupSpec, node: &NodeName) -> Option<Risk> {
    if state.attributes.is_empty() {
        return None;
    }
    if state.fact(node, NodeFact::NoReserve).is_some() {
        return Some(Risk::NoReserve { node: node.clone() });
    }
    if let Some(reason) = state.failed_test(node, group) {
        return Some(Risk::Unready { node: node.clone(), reason: reason.into() });
    }
    let failed_start = state.overrides.enabled_members(group).iter().find_map(|member| {
        let id = member.id.as_str();
        let unrepaired = || state.fact(node, NodeFact::Unrepaired(id)).map(|_| "it did not pass after a restart");
        let reason = state.fact(node, NodeFact::StartFailed(id)).or_else(unrepaired)?;
        Some(Risk::LastStartFailed { node: node.clone(), resource: member.id.clone(), reason: reason.into() })
    });
    // Clones have no readiness tests.
    let is_untested = || group.clone_role().is_none() && state.fact(node, NodeFact::Untested).is_some();
    failed_start
        .or_else(|| files_risk(state, group, node))
        .or_else(|| is_untested().then(|| Risk::Untested { node: node.clone() }))
}
