//! Conditions for adding a virtual IP: its interface exists, and no node has the address already.

use crate::cluster::Cluster;
use crate::cluster::connectivity::PredecessorState;
use crate::context::Context;
use crate::resources::Resources;
use crate::{ForeignAddress, Severity};
use hearth_executor::{ExecutorInput, LocalState};
use hearth_types::{NodeName, ResourceId, ResourceKind, Timestamp};
use std::collections::BTreeMap;

impl Resources {
    /// Handles a change of the interface on which this node would serve an address. Returns the input for the executor.
    pub(crate) fn handle_address_interface(
        &self,
        cluster: &mut Cluster,
        resource: ResourceId,
        interface: Option<String>,
    ) -> Option<ExecutorInput<'static>> {
        let (exists, existed) = (interface.is_some(), cluster.connectivity().address_interface(&resource).is_some());
        if !cluster.connectivity_mut().set_address_interface(resource.clone(), interface) {
            return None;
        }

        if existed
            && !exists
            && let Some(predecessors) = self.predecessor_state(cluster, &resource)
        {
            let is_served = self.executor.running_addresses().contains(&resource);
            cluster.connectivity_mut().awaited.on_interface_lost(&resource, predecessors, is_served);
        }

        let present = exists && !cluster.connectivity().awaited.is_expected(&resource);
        Some(ExecutorInput::InterfaceChanged { resource, present })
    }

    /// Returns the state of the scripts that precede an address in its group, or `None` if there are none.
    fn predecessor_state(&self, cluster: &Cluster, address: &ResourceId) -> Option<PredecessorState> {
        let (group, _) = cluster.cluster_state().or(self.shadow_state.as_ref())?.model.resource(address)?;
        let before = group.resources.iter().take_while(|member| member.id != *address);
        // A virtual MAC resource is excluded, because the relevant interface is its parent, which the resource does not
        // create.
        let scripts = before.filter(|member| {
            member.kind == ResourceKind::Script && !member.is_check() && member.virtual_mac().is_none()
        });

        let state_of = |id| match self.executor.local_state(id) {
            LocalState::Stopped => PredecessorState::Stopped,
            LocalState::Started => PredecessorState::Started,
            _ => PredecessorState::Changing,
        };
        scripts
            .map(|member| state_of(&member.id))
            .reduce(|combined, state| if combined == state { combined } else { PredecessorState::Changing })
    }

    /// Updates the state of the interfaces that groups are expected to create, and returns the resulting inputs for the
    /// executor.
    pub(crate) fn update_awaited_interfaces(
        &self,
        cluster: &mut Cluster,
        now: Timestamp,
        is_last_resort: impl Fn(&Cluster, &ResourceId) -> bool,
    ) -> Vec<ExecutorInput<'static>> {
        let mut inputs = Vec::new();
        for resource in cluster.connectivity().addresses_without_interface() {
            let predecessors = self.predecessor_state(cluster, &resource);
            let is_last = predecessors.is_some() && is_last_resort(cluster, &resource);
            let connectivity = cluster.connectivity_mut();
            connectivity.update_awaited_interface(now, &resource, predecessors, is_last);
            let present =
                connectivity.address_interface(&resource).is_some() && !connectivity.awaited.is_expected(&resource);
            // The executor assumes an interface for each address that enters the cluster state.
            if self.executor.has_interface(&resource).is_some_and(|current| current != present) {
                inputs.push(ExecutorInput::InterfaceChanged { resource, present });
            }
        }
        inputs
    }

    /// Logs address conflicts that have begun or ended. Returns the input for the executor if there are any.
    pub(crate) fn update_foreign_addresses(&self, cx: &mut Context<'_>) -> Option<ExecutorInput<'static>> {
        let reason = |(id, holders): (ResourceId, BTreeMap<NodeName, ForeignAddress>)| {
            let (node, address) = holders.first_key_value()?;
            Some((id, format!("{node} {}", address.describe_conflict(node))))
        };
        let reasons: BTreeMap<_, _> = cx.cluster.foreign_addresses().into_iter().filter_map(reason).collect();

        let current = self.executor.conflicting_addresses();
        for (id, reason) in reasons.iter().filter(|(id, reason)| current.get(*id) != Some(reason)) {
            cx.note(Severity::Warning, "address-conflict", id, format!("{reason}."));
        }
        for id in current.keys().filter(|id| !reasons.contains_key(*id)) {
            let text = format!("No online node has a conflicting copy of {id} any more.");
            cx.note(Severity::Info, "address-conflict-ended", id, text);
        }
        (*current != reasons).then_some(ExecutorInput::ConflictingAddresses(reasons))
    }
}
