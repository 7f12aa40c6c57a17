//! Virtual IPs that an operator or another program has added on a node.

use crate::Alive;
use alloc::format;
use alloc::string::String;
use core::net::IpAddr;
use hearth_cib::{Record, ResourceState};
use hearth_types::{NodeName, ResourceId};
use serde::{Deserialize, Serialize};

/// A virtual IP that a node has although Hearth did not add it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForeignAddress {
    /// The address.
    pub ip: IpAddr,
    /// Its prefix length on that node.
    pub prefix: u8,
    /// The interface that has it.
    pub interface: String,
}

impl ForeignAddress {
    /// Describes the conflict and its remedy, in words that continue the name of `node`.
    pub fn describe(&self, node: &NodeName) -> String {
        let ForeignAddress { ip, prefix, interface } = self;
        format!(
            "already has {ip} on {interface}, and Hearth did not add it (run `ip addr del {ip}/{prefix} dev {interface}` on \
             {node}, or configure another virtual IP if {node} needs this address)"
        )
    }
}

/// Returns why `node` must not add the address `id`, in words that continue its name. A node that serves the address keeps it.
pub(crate) fn conflict(record: &Record, view: &Alive, id: &ResourceId, node: &NodeName) -> Option<String> {
    let holders = view.foreign.get(id)?;
    let is_started = record.states.get(&(id.clone(), node.clone())) == Some(&ResourceState::Started);
    if is_started && record.wants(id, node).is_some() {
        return None;
    }
    match holders.get(node) {
        Some(address) => Some(address.describe(node)),
        None => holders.iter().next().map(|(holder, it)| format!("must not add {} while {holder} has it", it.ip)),
    }
}
