//! The state of a node's kernel: addresses with their lifetimes, the address gate, and the resources that agents have
//! started.

use crate::crm::parameters::ServiceParams;
use hearth_types::{ResourceId, ResourceSpec, Timestamp};
use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};

/// A running resource, or a configured address.
#[derive(Clone, Debug)]
pub struct ActiveResource {
    /// The definition of the resource.
    pub spec: ResourceSpec,
    /// The real time at which the kernel lifetime of an address ends.
    pub expires: Option<Timestamp>,
}

/// The active resources of a node. Mutable accesses are counted, so that results derived from the keys can be cached.
#[derive(Clone, Debug, Default)]
pub struct RunningResources {
    active: BTreeMap<ResourceId, ActiveResource>,
    change_count: u64,
}

impl RunningResources {
    /// Returns the number of mutable accesses so far. The keys are unchanged while this number is unchanged.
    pub fn change_count(&self) -> u64 {
        self.change_count
    }

    /// Renews the lifetime of an address, if it is configured. This does not count as a change.
    pub fn set_expiry(&mut self, address: &ResourceId, expires: Timestamp) {
        if let Some(active) = self.active.get_mut(address) {
            active.expires = Some(expires);
        }
    }
}

impl Deref for RunningResources {
    type Target = BTreeMap<ResourceId, ActiveResource>;

    fn deref(&self) -> &Self::Target {
        &self.active
    }
}

impl DerefMut for RunningResources {
    fn deref_mut(&mut self) -> &mut Self::Target {
        self.change_count += 1;
        &mut self.active
    }
}

/// The real state of one node's resources.
#[derive(Clone, Debug, Default)]
pub struct Kernel {
    /// The running resources and configured addresses.
    pub running: RunningResources,
    /// The real time until which the address gate lets each address answer.
    pub gate: BTreeMap<ResourceId, Timestamp>,
    /// The real time at which each resource last stopped or disappeared.
    pub stopped_at: BTreeMap<ResourceId, Timestamp>,
    /// The anycast addresses, each with the end of its lifetime.
    pub anycast: BTreeMap<std::net::IpAddr, Timestamp>,
    /// The services of the simulated OCF agents, by primitive. These services are not in `running`.
    pub services: BTreeMap<String, Service>,
}

impl Kernel {
    /// Returns true if the resource is running, or the address is configured.
    pub fn is_running(&self, resource: &ResourceId) -> bool {
        self.running.contains_key(resource)
    }

    /// Stops a resource. Does nothing if it is not running.
    pub fn remove(&mut self, now: Timestamp, resource: &ResourceId) {
        if self.running.remove(resource).is_some() {
            self.stopped_at.insert(resource.clone(), now);
        }
    }

    /// Returns the time until which the address gate lets an address answer. The result is zero if the address is not
    /// configured, and the maximum time if the node has no gate.
    pub fn gate_open_until(&self, resource: &ResourceId, has_gate: bool) -> Timestamp {
        if !self.is_running(resource) {
            Timestamp::ZERO
        } else if has_gate {
            self.gate.get(resource).copied().unwrap_or(Timestamp::ZERO)
        } else {
            Timestamp(u64::MAX)
        }
    }

    /// Clears everything that a power loss destroys.
    pub fn lose_power(&mut self, now: Timestamp) {
        for resource in std::mem::take(&mut *self.running).into_keys() {
            self.stopped_at.insert(resource, now);
        }
        self.gate.clear();
        self.anycast.clear();
        self.services.clear();
    }
}

/// A running service.
#[derive(Clone, Copy, Debug)]
pub struct Service {
    pub(crate) params: ServiceParams,
    pub(super) promoted: bool,
}
