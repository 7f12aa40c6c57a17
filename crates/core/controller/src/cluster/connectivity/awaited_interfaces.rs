//! Tracks the network interfaces that an earlier resource in a virtual IP's group may create (R-MEM-7).
//!
//! Such an interface is missing on every standby, and that must not prevent the group from moving there. Only a start
//! shows whether the group really creates the interface. If the interface does not appear, the node counts as unable to
//! serve the address.

use super::Connectivity;
use crate::Carrier;
use hearth_types::{ResourceId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long an interface may take to come up after the scripts before the address have started.
const INTERFACE_CREATION_TIMEOUT: Duration = Duration::from_secs(10);

/// The state on this node of all scripts that precede an address in its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PredecessorState {
    Stopped,
    Changing,
    Started,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum InterfaceState {
    /// The group may create the interface. The deadline is set while its scripts are running.
    Expected { deadline: Option<Timestamp> },
    /// The interface was lost, or did not appear in time.
    Missing,
}

/// The addresses whose interface is missing and whose group has a script before them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct AwaitedInterfaces {
    states: BTreeMap<ResourceId, InterfaceState>,
    /// Addresses whose interface appeared during the last start of their group.
    created: BTreeSet<ResourceId>,
}

impl AwaitedInterfaces {
    pub(crate) fn is_expected(&self, address: &ResourceId) -> bool {
        matches!(self.states.get(address), Some(InterfaceState::Expected { .. }))
    }

    /// Handles an interface that has disappeared. `is_served` is true if the address was running on it.
    pub(crate) fn on_interface_lost(&mut self, address: &ResourceId, predecessors: PredecessorState, is_served: bool) {
        let is_removed_by_group = self.created.contains(address) || predecessors == PredecessorState::Changing;
        let state = if is_removed_by_group && !is_served {
            InterfaceState::Expected { deadline: None }
        } else {
            InterfaceState::Missing
        };
        self.states.entry(address.clone()).or_insert(state);
    }

    pub(super) fn deadlines(&self) -> impl Iterator<Item = Option<Timestamp>> {
        self.states
            .values()
            .map(|state| if let InterfaceState::Expected { deadline } = state { *deadline } else { None })
    }
}

impl Connectivity {
    /// Returns the addresses whose interface is missing or still awaited.
    pub(crate) fn addresses_without_interface(&self) -> BTreeSet<ResourceId> {
        let missing = self
            .address_interfaces
            .interfaces()
            .filter(|(name, _)| name.is_none())
            .flat_map(|(_, addresses)| addresses);
        missing.chain(self.awaited.states.keys()).cloned().collect()
    }

    /// Updates whether the interface of a virtual IP is expected to be created, has appeared, or is missing.
    pub(crate) fn update_awaited_interface(
        &mut self,
        now: Timestamp,
        address: &ResourceId,
        predecessors: Option<PredecessorState>,
        is_last_resort: bool,
    ) {
        let exists = self.address_interface(address).is_some();
        let is_up = self.port(self.address_interface(address)).is_some_and(|port| port.carrier != Carrier::Down);
        let AwaitedInterfaces { states, created } = &mut self.awaited;

        let state = states.remove(address).unwrap_or(InterfaceState::Expected { deadline: None });
        let next = match (state, predecessors) {
            (_, None) => return,
            (InterfaceState::Missing, _) | (_, Some(PredecessorState::Stopped)) if exists => return,
            (InterfaceState::Expected { .. }, _) if is_up => {
                created.insert(address.clone());
                // The group creates this interface at every start, so its appearance is not a flap and it need not
                // settle.
                self.kept_addresses.insert(address.clone());
                return;
            }
            (InterfaceState::Expected { deadline: Some(deadline) }, Some(PredecessorState::Started))
                if now >= deadline =>
            {
                created.remove(address);
                InterfaceState::Missing
            }
            (InterfaceState::Expected { deadline }, Some(PredecessorState::Started)) => {
                InterfaceState::Expected { deadline: deadline.or(Some(now + INTERFACE_CREATION_TIMEOUT)) }
            }
            (InterfaceState::Expected { .. }, _) => InterfaceState::Expected { deadline: None },
            (InterfaceState::Missing, Some(PredecessorState::Stopped))
                if is_last_resort || created.contains(address) =>
            {
                InterfaceState::Expected { deadline: None }
            }
            (InterfaceState::Missing, _) => InterfaceState::Missing,
        };
        states.insert(address.clone(), next);
    }
}
