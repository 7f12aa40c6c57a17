//! The entries of the kernel's IPVS table, and changes to them.

use super::{ForwardingMethod, Service, VirtualServer};
use alloc::collections::BTreeMap;
use alloc::string::String;
use core::net::SocketAddr;

/// The kernel flag that schedules each UDP packet separately.
const ONE_PACKET_FLAG: u32 = 0x04;

/// The real servers of one virtual server, by address.
pub type Destinations = BTreeMap<SocketAddr, Destination>;

/// The settings of a virtual server in the kernel's table, without its real servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceSettings {
    /// The name of the scheduler.
    pub scheduler: String,
    /// The kernel flags for the scheduler's options and for one-packet scheduling.
    pub flags: u32,
    /// The time in seconds for which a client keeps being sent to the same real server.
    pub persistence: Option<u32>,
    /// The prefix length of the addresses that count as one client for persistence.
    pub client_prefix: u8,
}

impl From<&VirtualServer> for ServiceSettings {
    fn from(server: &VirtualServer) -> ServiceSettings {
        ServiceSettings {
            scheduler: server.scheduler.clone(),
            flags: server.scheduler_flags | if server.one_packet { ONE_PACKET_FLAG } else { 0 },
            persistence: server.persistence,
            client_prefix: server.client_prefix,
        }
    }
}

/// The settings of a real server in the kernel's table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Destination {
    /// The way in which packets are forwarded to the real server.
    pub method: ForwardingMethod,
    /// The weight of the real server. With weight 0, the server receives no new connections.
    pub weight: u32,
    /// The number of connections above which the server receives no new ones; 0 for no limit.
    pub upper_threshold: u32,
    /// The number of connections below which an overloaded server receives new ones again.
    pub lower_threshold: u32,
}

/// A change to the kernel's table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TableChange {
    /// Adds a virtual server.
    Add(Service, ServiceSettings),
    /// Changes the settings of a virtual server.
    Edit(Service, ServiceSettings),
    /// Removes a virtual server with all of its real servers.
    Remove(Service),
    /// Adds a real server.
    AddServer(Service, SocketAddr, Destination),
    /// Changes the settings of a real server.
    EditServer(Service, SocketAddr, Destination),
    /// Removes a real server.
    RemoveServer(Service, SocketAddr),
}

impl TableChange {
    /// Returns the virtual server that the change applies to.
    pub fn service(&self) -> Service {
        match self {
            TableChange::Add(service, _) | TableChange::Edit(service, _) | TableChange::Remove(service) => *service,
            TableChange::AddServer(service, ..)
            | TableChange::EditServer(service, ..)
            | TableChange::RemoveServer(service, _) => *service,
        }
    }
}
