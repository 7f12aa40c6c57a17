//! The kernel's table of virtual servers, and what changes in it.

use super::{Method, Service, VirtualServer};
use alloc::collections::BTreeMap;
use alloc::string::String;
use core::net::SocketAddr;

/// Flag of the kernel: each packet of UDP is scheduled for itself.
const ONE_PACKET: u32 = 0x04;

/// Real servers by their addresses.
pub type Shares = BTreeMap<SocketAddr, Share>;

/// A virtual server as the kernel holds it, without its real servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Held {
    /// Its scheduler.
    pub scheduler: String,
    /// What the scheduler is told, and whether packets are scheduled one by one, as bits of the kernel.
    pub flags: u32,
    /// How long a client returns to its server, in seconds.
    pub persistence: Option<u32>,
    /// How much of a client's address counts.
    pub client_prefix: u8,
}

impl From<&VirtualServer> for Held {
    fn from(server: &VirtualServer) -> Held {
        Held {
            scheduler: server.scheduler.clone(),
            flags: server.scheduler_flags | if server.one_packet { ONE_PACKET } else { 0 },
            persistence: server.persistence,
            client_prefix: server.client_prefix,
        }
    }
}

/// What a real server gets of a virtual one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Share {
    /// How packets reach it.
    pub method: Method,
    /// Its share; 0: no new connections.
    pub weight: u32,
    /// Above so many connections it gets no new ones; 0: no bound.
    pub upper: u32,
    /// Below so many it gets them again.
    pub lower: u32,
}

/// One change of the table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// A virtual server that was not there.
    Add(Service, Held),
    /// One that goes on with other settings.
    Edit(Service, Held),
    /// One that goes, with all of its real servers.
    Remove(Service),
    /// A real server that was not there.
    AddServer(Service, SocketAddr, Share),
    /// One that goes on with another share.
    EditServer(Service, SocketAddr, Share),
    /// One that goes.
    RemoveServer(Service, SocketAddr),
}

impl Change {
    /// Which virtual server it is about.
    pub fn service(&self) -> Service {
        match self {
            Change::Add(service, _) | Change::Edit(service, _) | Change::Remove(service) => *service,
            Change::AddServer(service, ..) | Change::EditServer(service, ..) | Change::RemoveServer(service, _) => {
                *service
            }
        }
    }
}
