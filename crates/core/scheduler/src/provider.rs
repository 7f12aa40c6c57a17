//! Reads the nodes' reports on the providers that assign virtual IPs (`assigned::`), as far as these reports affect the
//! placement.
//!
//! Rule R-TAKE-19: A node is used only as a last resort if its queries fail, or if the address was overdue there. While
//! an online owner is overdue, the same applies to each backup node until one of its queries has succeeded.

use crate::LiveView;
use alloc::format;
use alloc::string::String;
use core::net::IpAddr;
use hearth_cib::ClusterState;
use hearth_types::NodeFact;
use hearth_types::NodeName;

/// The state of an address at its provider, as one node reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProviderStatus {
    /// The address points to this node, which owns it.
    Here,
    /// The address pointed to this node, and the latest query has failed.
    Unknown,
    /// The peer keeps taking the address back, so this node has stopped requesting it.
    Yielded,
    /// This node owns the address, but the provider has not confirmed that.
    Waiting,
    /// As `Waiting`, but for so long that another node should try.
    Overdue,
    /// This node is a standby, and its queries fail.
    Standby,
    /// This node is a standby, and was overdue as the owner.
    Missed,
    /// This node is a standby, and a query has succeeded while the owner is overdue.
    Ready,
}

impl ProviderStatus {
    const ALL: [ProviderStatus; 8] = [
        Self::Here,
        Self::Unknown,
        Self::Yielded,
        Self::Waiting,
        Self::Overdue,
        Self::Standby,
        Self::Missed,
        Self::Ready,
    ];

    /// Decodes the value of a [`NodeFact::Provider`] into its status and error. Returns `None` for an unknown status.
    pub fn decode(value: &str) -> Option<(ProviderStatus, Option<&str>)> {
        let (token, error) = match value.split_once(':') {
            Some((token, error)) => (token, Some(error.strip_prefix(' ').unwrap_or(error))),
            None => (value, None),
        };
        Some((Self::ALL.into_iter().find(|status| status.token() == token)?, error))
    }

    /// Returns the value of a [`NodeFact::Provider`] with this status and an optional error. It is a stored format.
    pub fn encode(self, error: Option<&str>) -> String {
        match error {
            Some(error) => format!("{}: {error}", self.token()),
            None => self.token().into(),
        }
    }

    fn token(self) -> &'static str {
        match self {
            Self::Here => "here",
            Self::Unknown => "unknown",
            Self::Yielded => "yielded",
            Self::Waiting => "waiting",
            Self::Overdue => "overdue",
            Self::Standby => "standby",
            Self::Missed => "missed",
            Self::Ready => "ready",
        }
    }
}

/// Returns true if any node has an attribute for a provider.
pub(crate) fn has_provider_reports(state: &ClusterState) -> bool {
    state.attributes.iter().any(|(_, name, _)| matches!(NodeFact::parse(name), Some(NodeFact::Provider(_))))
}

/// Returns true if any node's attribute for a provider differs between two cluster states.
pub(crate) fn have_provider_reports_changed(state: &ClusterState, before: &ClusterState) -> bool {
    let [now, before] = [state, before].map(|snapshot| {
        snapshot.attributes.iter().filter(|(_, name, _)| matches!(NodeFact::parse(name), Some(NodeFact::Provider(_))))
    });
    !now.eq(before)
}

/// Returns true if `node` owns the address and has been waiting too long for the provider.
pub fn is_provider_overdue(state: &ClusterState, node: &NodeName, ip: IpAddr) -> bool {
    let report = state.fact(node, NodeFact::Provider(ip)).and_then(ProviderStatus::decode);
    matches!(report, Some((ProviderStatus::Overdue, _)))
}

/// Returns why another node is a better owner of the address, phrased to follow the name of `node`.
pub(crate) fn provider_drawback(state: &ClusterState, view: &LiveView, node: &NodeName, ip: IpAddr) -> Option<String> {
    let Some(value) = state.fact(node, NodeFact::Provider(ip)) else {
        // The provider itself may be down. Do not move to a node that has not reached it, because the address would
        // still be routed to the old node.
        let is_owner_overdue = view.alive.iter().any(|other| is_provider_overdue(state, other, ip));
        return is_owner_overdue.then(|| format!("has not reached the provider of {ip} yet"));
    };
    match ProviderStatus::decode(value)?.0 {
        ProviderStatus::Overdue | ProviderStatus::Missed => Some(format!("did not get {ip} from the provider")),
        ProviderStatus::Standby => Some(format!("gets no response from the provider of {ip}")),
        _ => None,
    }
}
