//! Virtual IPs that an operator or another program has added on a node.

use crate::LiveView;
use alloc::format;
use alloc::string::String;
use core::net::IpAddr;
use hearth_cib::{ClusterState, ResourceState};
use hearth_types::{NodeName, ResourceId};
use serde::{Deserialize, Serialize};

/// A virtual IP that a node has although Hearth did not add it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForeignAddress {
    /// The virtual IP that the node has.
    pub ip: IpAddr,
    /// The prefix length on that node.
    pub prefix: u8,
    /// The interface on which the address is configured.
    pub interface: String,
}

impl ForeignAddress {
    /// Describes the conflict and its remedy, phrased to follow the name of `node`.
    pub fn describe_conflict(&self, node: &NodeName) -> String {
        let ForeignAddress { ip, prefix, interface } = self;
        format!(
            "already has {ip} on {interface}, and Hearth did not add it (run `ip addr del {ip}/{prefix} dev {interface}` on \
             {node}, or configure another virtual IP if {node} needs this address)"
        )
    }
}

/// Returns why `node` must not add the address `id`, phrased to follow the node's name. A node that is serving the
/// address keeps it.
pub(crate) fn address_conflict(
    state: &ClusterState,
    view: &LiveView,
    id: &ResourceId,
    node: &NodeName,
) -> Option<String> {
    let holders = view.foreign_addresses.get(id)?;
    let is_started = state.states.get(&(id.clone(), node.clone())) == Some(&ResourceState::Started);
    if is_started && state.assignment_for(id, node).is_some() {
        return None;
    }

    match holders.get(node) {
        Some(address) => Some(address.describe_conflict(node)),
        None => {
            holders.iter().next().map(|(holder, address)| format!("must not add {} while {holder} has it", address.ip))
        }
    }
}
