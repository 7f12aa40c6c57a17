//! Reads the reports on the providers of `assigned::`, as far as they affect the placement (R-TAKE-19).

use crate::LiveView;
use alloc::format;
use alloc::string::String;
use core::net::IpAddr;
use hearth_cib::ClusterState;
use hearth_types::NodeName;

const PREFIX: &str = "assigned::";

/// Returns the name of the node attribute for a provider. Its value is one of these tokens, which may be followed by a
/// colon and an error:
///
/// * on the owner: `here`, `unknown`, `yielded`, `waiting` or `overdue`;
/// * on a standby: `standby` (its queries fail), `missed` (it was overdue as the owner), or `ready` (a query has succeeded
///   while the owner is overdue).
pub fn provider_attribute(ip: IpAddr) -> String {
    format!("{PREFIX}{ip}")
}

/// Returns true if any node has an attribute for a provider.
pub(crate) fn has_reports(state: &ClusterState) -> bool {
    state.attributes.iter().any(|(_, name, _)| name.starts_with(PREFIX))
}

/// Returns true if any node's attribute for a provider differs between two cluster states.
pub(crate) fn has_changed(state: &ClusterState, before: &ClusterState) -> bool {
    let [now, before] =
        [state, before].map(|snapshot| snapshot.attributes.iter().filter(|(_, name, _)| name.starts_with(PREFIX)));
    !now.eq(before)
}

/// Returns the status token of a node's attribute for a provider.
fn provider_status<'a>(state: &'a ClusterState, node: &NodeName, attribute: &str) -> Option<&'a str> {
    state.attribute(node, attribute)?.split(':').next()
}

/// Returns true if `node` owns the address and has been waiting too long for the provider.
pub fn is_overdue(state: &ClusterState, node: &NodeName, ip: IpAddr) -> bool {
    provider_status(state, node, &provider_attribute(ip)) == Some("overdue")
}

/// Returns why another node is a better owner of the address, phrased to follow the name of `node`.
pub(crate) fn drawback(state: &ClusterState, view: &LiveView, node: &NodeName, ip: IpAddr) -> Option<String> {
    let attribute = provider_attribute(ip);
    let is_overdue = |other: &NodeName| provider_status(state, other, &attribute) == Some("overdue");
    match provider_status(state, node, &attribute) {
        Some("overdue" | "missed") => Some(format!("did not get {ip} from the provider")),
        Some("standby") => Some(format!("gets no response from the provider of {ip}")),
        // During an outage of the provider, a move would only take the service away from where the address still points.
        None if view.alive.iter().any(is_overdue) => Some(format!("has not reached the provider of {ip} yet")),
        _ => None,
    }
}
