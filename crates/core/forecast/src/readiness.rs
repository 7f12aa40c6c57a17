//! The faults that keep a node from taking over, and that only the node itself can see.
//!
//! Each node publishes these faults as attributes, so that every node computes the same forecast. Their names and values are a
//! stored format.

use crate::Risk;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_api::{START_FAILED_PREFIX, UNREADY_PREFIX};
use hearth_cib::{ClusterState, MAX_ATTRIBUTE_BYTES};
use hearth_types::{GroupSpec, NodeName};

/// The attribute of a node whose fence devices fail. Its value is the affected nodes or `*`, a colon, and one failing device.
pub const CANNOT_FENCE_ATTRIBUTE: &str = "cannot-fence";
/// The attribute of a node that cannot use the disk of `tiebreaker disk`.
pub const CANNOT_LOCK_ATTRIBUTE: &str = "cannot-lock-disk";
/// The attribute of a node that has no link on any network, and reaches its peer only over a serial line or a disk.
pub const NO_CARRIER_ATTRIBUTE: &str = "no-carrier";
/// The attribute of a node that has joined, and has not finished its first round of readiness tests.
pub const UNTESTED_ATTRIBUTE: &str = "readiness-unknown";

/// The kind of an armed watchdog.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Watchdog {
    /// A hardware watchdog, whose timeout proves that the node has been reset.
    Hardware,
    /// softdog, which proves nothing (R-LEASE-7).
    Software,
}

/// Returns the value of [`CANNOT_FENCE_ATTRIBUTE`]. It omits the device's error, which may contain a password.
pub fn cannot_fence_value(targets: &[&NodeName], device: &str) -> String {
    let names: Vec<&str> = targets.iter().map(|node| node.as_str()).collect();
    let value = format!("{}: {device}", names.join(" "));
    if value.len() <= MAX_ATTRIBUTE_BYTES { value } else { format!("*: {device}") }
}

/// Returns the failing device that keeps the node `fencer` from fencing `target`.
pub(crate) fn failing_device<'a>(state: &'a ClusterState, fencer: &NodeName, target: &NodeName) -> Option<&'a str> {
    let (targets, device) = state.attribute(fencer, CANNOT_FENCE_ATTRIBUTE)?.split_once(": ")?;
    targets.split(' ').any(|name| name == "*" || name == target.as_str()).then_some(device)
}

/// Returns why a group might not start on a node, although the planner would try.
pub fn readiness_risk(state: &ClusterState, group: &GroupSpec, node: &NodeName) -> Option<Risk> {
    if state.attributes.is_empty() {
        return None;
    }
    if let Some(reason) = state.attribute(node, &format!("{UNREADY_PREFIX}{}", group.id)) {
        return Some(Risk::Unready { node: node.clone(), reason: reason.into() });
    }
    let failed_start = state.overrides.enabled_members(group).iter().find_map(|member| {
        let reason = state.attribute(node, &format!("{START_FAILED_PREFIX}{}", member.id))?;
        Some(Risk::LastStartFailed { node: node.clone(), resource: member.id.clone(), reason: reason.into() })
    });
    // Clones have no readiness tests.
    let is_untested = || group.clone_role().is_none() && state.attribute(node, UNTESTED_ATTRIBUTE).is_some();
    failed_start.or_else(|| is_untested().then(|| Risk::Untested { node: node.clone() }))
}
