//! The requests and responses of the director, the process that manages virtual servers. Each is one line of JSON.

use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// The set of cluster properties that holds the weights of `hearth lvs`. Each property is named after a real server.
pub const WEIGHT_SET: &str = "hearth-weights";
/// The value in [`WEIGHT_SET`] that restores the configured weight. Deleting the property would not reach the directors
/// of a node that is down, because they store their weights.
pub const CONFIGURED_WEIGHT: &str = "configured";

/// A query or command for a director.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "request")]
pub enum BalanceRequest {
    /// Fills the kernel's IPVS table, because this node is acquiring the virtual IPs. The reply is sent once the table
    /// is filled.
    #[serde(rename = "own")]
    Activate,
    /// Empties the table, because this node is releasing the virtual IPs. The health checks continue.
    #[serde(rename = "watch")]
    Deactivate,
    /// Queries the director's whole state. Answered by [`BalanceReply::View`].
    View,
    /// Loads the configuration files again.
    Reload,
    /// Overrides the configured weight of a real server; 0 drains the server.
    Weight {
        /// The real server, written as `ADDRESS` or `ADDRESS:PORT`.
        server: String,
        /// The new weight; `None` restores the configured weight.
        weight: Option<u16>,
    },
    /// Releases the real servers that are held out of service because they failed too often.
    Clear,
}

/// The response of a director.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "reply")]
pub enum BalanceReply {
    /// The command succeeded.
    Done {
        /// A one-sentence description of the result.
        text: String,
    },
    /// The command was not carried out.
    Refused {
        /// The reason and the remedy.
        reason: String,
    },
    /// The response to [`BalanceRequest::View`].
    View {
        /// The director's whole state.
        view: BalanceView,
    },
}

/// The state of a director and its virtual servers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct BalanceView {
    /// The director's configuration file.
    pub file: String,
    /// True if this node has the virtual IPs.
    ///
    /// Otherwise the director only runs health checks.
    #[serde(rename = "owns")]
    pub is_owner: bool,
    /// The director's errors.
    ///
    /// Such errors affect the director as a whole.
    #[serde(rename = "trouble")]
    pub errors: Vec<String>,
    /// The virtual servers in the file's order.
    pub virtual_servers: Vec<VirtualServerView>,
    /// Recent events.
    ///
    /// The oldest comes first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub events: Vec<crate::TimelineEvent>,
}

/// The state of a virtual server.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct VirtualServerView {
    /// The address of the service.
    ///
    /// Examples are `10.0.0.50:80`, `10.0.0.50:53/udp` and `mark 1`.
    pub service: String,
    /// The IPVS scheduler that distributes the connections.
    pub scheduler: String,
    /// The real servers of this service.
    pub real_servers: Vec<RealServerView>,
    /// The fallback server.
    ///
    /// The fallback receives the connections while no real server is available.
    pub fallback: Option<String>,
}

impl VirtualServerView {
    /// Returns the number of real servers that receive connections.
    pub fn count_up(&self) -> usize {
        self.real_servers.iter().filter(|server| server.state == RealServerState::Up).count()
    }
}

/// The state of a real server.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RealServerView {
    /// The server's address and port.
    pub address: String,
    /// The forwarding method.
    ///
    /// The values are `dr`, `tunnel`, `nat` and `fullnat`.
    pub method: String,
    /// The current weight.
    ///
    /// The weight comes from the configuration file, or an operator has set it.
    pub weight: u16,
    /// The state of the server.
    pub state: RealServerState,
    /// The time spent in that state, in milliseconds.
    pub since_ms: u64,
    /// The reason for being out of service.
    ///
    /// This is the latest error.
    pub reason: Option<String>,
    /// A description of the health check.
    pub check: String,
    /// True if its checks pass.
    ///
    /// A drained server can be healthy.
    #[serde(default)]
    #[serde(rename = "answers")]
    pub is_healthy: bool,
}

/// Whether a real server gets connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RealServerState {
    /// The server receives connections.
    Up,
    /// The server has not been checked yet.
    Unchecked,
    /// The server is failing its health check.
    Down,
    /// The server is healthy, but is held out of service because it has recently failed too often.
    Held,
    /// An operator has drained the server. Existing connections are kept.
    Drained,
}

/// The real servers that a virtual server lacks.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct VirtualServerFault {
    /// The virtual server.
    pub service: String,
    /// True if no real server is in service.
    pub is_down: bool,
    /// The fallback that is serving the clients.
    pub fallback: Option<String>,
    /// The real servers that have failed their checks, or are held back.
    pub out_of_service: Vec<String>,
}

impl RealServerView {
    /// Returns true if the real server gets new connections.
    pub fn is_in_service(&self) -> bool {
        matches!(self.state, RealServerState::Up | RealServerState::Unchecked)
    }
}

impl VirtualServerView {
    /// Returns `None` if the virtual server is healthy. A real server that an operator has drained is not a fault, unless it was the last.
    pub fn fault(&self) -> Option<VirtualServerFault> {
        let failed =
            self.real_servers.iter().filter(|it| matches!(it.state, RealServerState::Down | RealServerState::Held));
        let out_of_service: Vec<String> = failed.map(|real_server| real_server.address.clone()).collect();
        let is_down = !self.real_servers.iter().any(RealServerView::is_in_service);
        let (service, fallback) = (self.service.clone(), self.fallback.clone());
        (is_down || !out_of_service.is_empty()).then_some(VirtualServerFault {
            service,
            is_down,
            fallback,
            out_of_service,
        })
    }
}
