//! Membership and epochs: which nodes are members, which are lost, and which may-be-active flags each kind of evidence
//! clears.

use alloc::collections::BTreeSet;
use alloc::string::ToString;
use alloc::vec::Vec;
use hearth_types::{
    AssignmentId, EpochName, Incarnation, Index, MembershipGeneration, NodeIdentity, NodeName, PermitKind, ResourceId,
    ResourceKind,
};

use crate::state::{MAX_ANCESTORS, MemberState, UncleanMark, Voter};
use crate::{ChangeKind, ClusterState, NodeState, Rejection, RequestId};

/// The maximum number of voters in an epoch (R-LEDGER-2).
pub const MAX_VOTERS: usize = 7;

impl MemberState {
    /// Returns a description of the state for messages.
    pub fn as_str(self) -> &'static str {
        match self {
            MemberState::NeverJoined => "not admitted yet",
            MemberState::Admitted => "admitted",
            MemberState::Lost => "lost",
            MemberState::Left => "shut down cleanly",
        }
    }
}

impl ClusterState {
    /// Makes a node a member with its next generation (R-JOIN-3). Its identity must match the one that is bound to its
    /// name (R-JOIN-5).
    pub(crate) fn admit_node(
        &mut self,
        name: &NodeName,
        identity: NodeIdentity,
        incarnation: Incarnation,
    ) -> Result<(), Rejection> {
        let may_rebind = self.may_rebind_identity(name);
        let node = self.node_mut(name)?;
        if let Some(known) = node.identity.filter(|known| *known != identity && !may_rebind) {
            return Err(Rejection::Identity { node: name.clone(), known, offered: identity });
        }

        if node.incarnation != incarnation {
            node.last_report_number = 0;
        }
        if node.identity != Some(identity) {
            // A different identity means another host, or one that has lost its state. The previous identity's promise
            // to obey a lease does not apply to it.
            node.uses_lease = false;
        }

        // Each incarnation must report its watchdog again.
        node.watchdog_ms = None;
        node.identity = Some(identity);
        node.generation = node.generation.next();
        if node.member != MemberState::Admitted {
            // Reset the ping counts only if the node was not a member. After a mere daemon restart they are kept,
            // because the new daemon has not pinged yet and a count of zero would look like a network fault.
            node.ping_counts = (0, 0);
        }

        node.member = MemberState::Admitted;
        node.incarnation = incarnation;
        node.has_probed = false;
        node.unservable_resources = BTreeSet::new();

        // Failures from before the node rejoined are obsolete, so the resources may be tried there again.
        self.failures.retain(|(_, failed_on, _), _| failed_on != name);
        self.abort_migrations_of(name);
        self.expect_stamps(name);
        self.record_change(ChangeKind::Joined, &[&name]);
        Ok(())
    }

    /// Returns true if a name may be bound to a new identity.
    ///
    /// A node that has lost its disk rejoins as a new member (R-LEDGER-3). It must not replace an identity that is
    /// still a member, votes or may be running resources.
    fn may_rebind_identity(&self, name: &NodeName) -> bool {
        let is_member = self.nodes.get(name).is_none_or(|node| node.member == MemberState::Admitted);
        let is_voter = self.voters.iter().any(|voter| &voter.name == name);
        !is_member && !is_voter && self.resources_active_on(name).next().is_none()
    }

    pub(crate) fn mark_probed(&mut self, name: &NodeName, incarnation: Incarnation) -> Result<(), Rejection> {
        let node = self.node_mut(name)?;
        if node.member != MemberState::Admitted {
            return Err(Rejection::NotAdmitted { node: name.clone(), state: node.member.as_str() });
        }
        if node.incarnation != incarnation {
            return Err(Rejection::Incarnation { node: name.clone(), known: node.incarnation, named: incarnation });
        }
        node.has_probed = true;
        Ok(())
    }

    /// Declares a peer lost, and clears the may-be-active flags that the permit covers (protocol section 5, column
    /// "resources cleared"). With more than two nodes, this needs a sole voter, or a peer that a majority has declared
    /// lost (R-PAIR-7, R-PAIR-8).
    pub(crate) fn continue_without_peer(
        &mut self,
        name: &NodeName,
        permit: PermitKind,
        node_silent: bool,
        kept: &BTreeSet<ResourceId>,
    ) -> Result<(), Rejection> {
        let is_lost = self.node_mut(name)?.member == MemberState::Lost;
        let count = self.node_order.len();
        let is_by_majority = count > 2 && is_lost && permit == PermitKind::Unfenced;
        if count != 2 && self.voters.len() != 1 && !is_by_majority {
            return Err(Rejection::NotAPair { count });
        }
        if !is_by_majority && self.voters.iter().any(|voter| &voter.name == name) {
            return Err(Rejection::StillVoter { node: name.clone() });
        }

        self.set_lost(name);
        let has_resigned = permit == PermitKind::Resigned;
        // A node that is off has nothing mounted.
        let stopped = has_resigned || permit == PermitKind::Fenced;
        for resource in self.resources_active_on(name).cloned().collect::<Vec<_>>() {
            let cleared = match self.spec(&resource).map(|spec| &spec.kind) {
                Some(ResourceKind::Address(_)) => true,
                Some(ResourceKind::Script) => permit != PermitKind::Watchdog || node_silent,
                // A file system is destroyed if two nodes mount it. Take it over only if the peer has stopped, or if at
                // least its own IP addresses no longer answer.
                Some(ResourceKind::Filesystem { .. }) | None => stopped || node_silent,
            };
            if cleared && !kept.contains(&resource) {
                self.clear_active_flag(&resource, name);
                self.states.remove(&(resource, name.clone()));
            }
        }

        if !has_resigned {
            self.require_address_probes();
        }
        self.record_change(ChangeKind::PeerLost, &[&name, &permit]);
        Ok(())
    }

    /// Requires an address probe before the next start of every virtual IP that is not flagged as possibly active on
    /// any node (R-TAKE-6).
    fn require_address_probes(&mut self) {
        let free: Vec<ResourceId> = self
            .model
            .resources()
            .filter(|(_, spec)| spec.address().is_some() && self.active_nodes(&spec.id).next().is_none())
            .map(|(_, spec)| spec.id.clone())
            .collect();
        self.needs_address_probe.extend(free);
    }

    /// Declares a member lost, and withdraws its assignments. Its resources stay flagged as possibly active there
    /// (R-LEASE-2).
    pub(crate) fn declare_lost(&mut self, name: &NodeName, generation: MembershipGeneration) -> Result<(), Rejection> {
        let node = self.node_mut(name)?;
        if node.member != MemberState::Admitted {
            return Err(Rejection::NotAdmitted { node: name.clone(), state: node.member.as_str() });
        }
        if node.generation != generation {
            return Err(Rejection::WrongGeneration { node: name.clone(), known: node.generation, named: generation });
        }

        self.set_lost(name);
        self.record_change(ChangeKind::Lost, &[&name]);
        Ok(())
    }

    /// Moves a member to its next generation. Entries that name the old one are then rejected, and nothing else changes
    /// (R-LEASE-3).
    pub(crate) fn renew_generation(
        &mut self,
        name: &NodeName,
        generation: MembershipGeneration,
    ) -> Result<(), Rejection> {
        let node = self.node_mut(name)?;
        if node.member != MemberState::Admitted {
            return Err(Rejection::NotAdmitted { node: name.clone(), state: node.member.as_str() });
        }
        if node.generation != generation {
            return Err(Rejection::WrongGeneration { node: name.clone(), known: node.generation, named: generation });
        }

        node.generation = generation.next();
        self.record_change(ChangeKind::Renewed, &[&name]);
        Ok(())
    }

    /// Records a node's promise to keep its resources only while it has a lease. If the node is lost later, the expiry
    /// of its lease then proves that its virtual IPs have stopped (R-LEASE-4).
    pub(crate) fn mark_leased(
        &mut self,
        name: &NodeName,
        incarnation: Incarnation,
        epoch: &EpochName,
    ) -> Result<(), Rejection> {
        if !self.has_leases() {
            return Err(Rejection::NoLeases { count: self.voters.len() });
        }
        if *epoch != self.epoch {
            return Err(Rejection::AnotherEpoch { named: epoch.clone(), current: self.epoch.clone() });
        }

        let node = self.node_mut(name)?;
        if node.incarnation != incarnation {
            return Err(Rejection::Incarnation { node: name.clone(), known: node.incarnation, named: incarnation });
        }
        node.uses_lease = true;
        Ok(())
    }

    /// Clears the may-be-active flags of native virtual IPs on a node whose lease has expired. Flags that were set
    /// after the node was declared lost remain (R-TAKE-2).
    pub(crate) fn clear_after_lease_expiry(
        &mut self,
        name: &NodeName,
        generation: MembershipGeneration,
        addresses: &BTreeSet<ResourceId>,
    ) -> Result<(), Rejection> {
        let node = self.check_lost_with_lease(name, generation)?;
        let lost_at = AssignmentId(node.lost_at_index.0);
        let is_cleared = |id: &&ResourceId| {
            self.spec(id).is_some_and(|spec| spec.address().is_some())
                && self.active_flag(id, name).is_some_and(|flag| flag <= lost_at)
        };

        for resource in addresses.iter().filter(is_cleared).cloned().collect::<Vec<_>>() {
            self.clear_active_flag(&resource, name);
            self.states.remove(&(resource.clone(), name.clone()));
            if self.model.resource(&resource).is_some() {
                self.needs_address_probe.insert(resource);
            }
        }

        self.record_change(ChangeKind::LeaseExpired, &[&name]);
        Ok(())
    }

    /// Returns the state of a node, after checking that it was lost in `generation` and had promised to obey a lease.
    /// Only then does the expiry of its lease prove anything (R-LEASE-4).
    fn check_lost_with_lease(
        &mut self,
        name: &NodeName,
        generation: MembershipGeneration,
    ) -> Result<&NodeState, Rejection> {
        if !self.has_leases() {
            return Err(Rejection::NoLeases { count: self.voters.len() });
        }

        let node = self.node_mut(name)?;
        if node.member != MemberState::Lost {
            return Err(Rejection::NotLost { node: name.clone(), state: node.member.as_str() });
        }
        if node.generation != generation {
            return Err(Rejection::WrongGeneration { node: name.clone(), known: node.generation, named: generation });
        }
        if !node.uses_lease {
            return Err(Rejection::NotLeased { node: name.clone() });
        }
        Ok(node)
    }

    /// Records a node's watchdog. Only a member may report one, but any node may retract its report (R-LEASE-7).
    pub(crate) fn set_watchdog(
        &mut self,
        name: &NodeName,
        incarnation: Incarnation,
        timeout_ms: Option<u32>,
    ) -> Result<(), Rejection> {
        let node = self.node_mut(name)?;
        if timeout_ms.is_some() && node.member != MemberState::Admitted {
            return Err(Rejection::NotAdmitted { node: name.clone(), state: node.member.as_str() });
        }
        if node.incarnation != incarnation {
            return Err(Rejection::Incarnation { node: name.clone(), known: node.incarnation, named: incarnation });
        }

        node.watchdog_ms = timeout_ms;
        Ok(())
    }

    /// Clears the may-be-active flags of a node that its watchdog has reset. Flags that were set after the node was
    /// declared lost remain (R-TAKE-2). Virtual IPs still need an address probe.
    pub(crate) fn clear_after_watchdog_reset(
        &mut self,
        name: &NodeName,
        generation: MembershipGeneration,
    ) -> Result<(), Rejection> {
        let node = self.check_lost_with_lease(name, generation)?;
        if node.watchdog_ms.is_none() {
            return Err(Rejection::NoWatchdog { node: name.clone() });
        }

        let lost_at = AssignmentId(node.lost_at_index.0);
        self.clear_active_flags(name, lost_at);
        self.record_change(ChangeKind::Reset, &[&name]);
        Ok(())
    }

    /// Clears the may-be-active flags of a node that has been powered off or reset, if they were set by assignment
    /// `last` or earlier. Each cleared virtual IP must be probed before its next start, in case a host still answers
    /// for it (R-TAKE-6).
    fn clear_active_flags(&mut self, name: &NodeName, last: AssignmentId) {
        let is_covered = |id: &&ResourceId| self.active_flag(id, name).is_some_and(|flag| flag <= last);
        for resource in self.resources_active_on(name).filter(is_covered).cloned().collect::<Vec<_>>() {
            self.clear_active_flag(&resource, name);
            self.states.remove(&(resource.clone(), name.clone()));
            if self.model.resource(&resource).is_some_and(|(_, spec)| spec.address().is_some()) {
                self.needs_address_probe.insert(resource);
            }
        }
    }

    /// Clears all may-be-active flags and the identity of a node. The node has reported that it lost its state and is
    /// running no resources.
    pub(crate) fn clear_after_resignation(
        &mut self,
        name: &NodeName,
        generation: MembershipGeneration,
    ) -> Result<(), Rejection> {
        let node = self.node_mut(name)?;
        if !matches!(node.member, MemberState::Lost | MemberState::Left) {
            return Err(Rejection::NotLost { node: name.clone(), state: node.member.as_str() });
        }
        if node.generation != generation {
            return Err(Rejection::WrongGeneration { node: name.clone(), known: node.generation, named: generation });
        }

        node.identity = None;
        node.uses_lease = false;
        for resource in self.resources_active_on(name).cloned().collect::<Vec<_>>() {
            self.clear_active_flag(&resource, name);
            self.states.remove(&(resource, name.clone()));
        }

        self.record_change(ChangeKind::Resigned, &[&name]);
        Ok(())
    }

    /// Clears the may-be-active flags of a fenced node. This covers the flags that were set up to the entry that
    /// declared the node lost, or up to `upto` if that is later (R-TAKE-1).
    pub(crate) fn clear_after_fence(
        &mut self,
        name: &NodeName,
        generation: MembershipGeneration,
        confirmation: &str,
        upto: Index,
    ) -> Result<(), Rejection> {
        let fence_makes_clean = self.has_rules_of(5);
        let node = self.node_mut(name)?;
        if node.member != MemberState::Lost && !(fence_makes_clean && node.is_unclean_before_joining()) {
            return Err(Rejection::FencedNodeNotLost { node: name.clone(), state: node.member.as_str() });
        }
        if node.generation != generation {
            return Err(Rejection::WrongGeneration { node: name.clone(), known: node.generation, named: generation });
        }

        let last = AssignmentId(node.lost_at_index.max(upto).0);
        self.clear_active_flags(name, last);
        // An operator who relies on the fence may start the node's groups elsewhere by hand.
        self.maintenance.interrupted_groups.retain(|_, (owner, _)| owner != name);
        if fence_makes_clean && self.resources_active_on(name).next().is_none() {
            self.node_mut(name)?.unclean = None;
        }

        self.record_change(ChangeKind::Fenced, &[&name, &confirmation]);
        Ok(())
    }

    fn set_lost(&mut self, name: &NodeName) {
        let index = self.applied;
        if let Some(node) = self.nodes.get_mut(name) {
            node.member = MemberState::Lost;
            node.lost_at_index = index;
            node.has_probed = false;
        }
        self.withdraw_node_assignments(name);
        self.complete_abandoned_restarts();
    }

    /// Withdraws a node's assignments, and ends the placements and migrations that involve it.
    fn withdraw_node_assignments(&mut self, name: &NodeName) {
        self.clear_transient_attributes(name);
        let assignments = &self.assignments;
        self.placements.retain(|group, placement| {
            placement.to.as_ref() != Some(name)
                && placement.away_from.as_ref() != Some(name)
                && assignments.get(group).is_none_or(|assignment| &assignment.node != name)
        });

        let unassigned = self.assignments.iter().filter(|(_, assignment)| &assignment.node == name);
        let unassigned = unassigned.map(|(group, _)| group.clone()).collect();
        self.assignments.retain(|_, assignment| &assignment.node != name);
        self.mark_interrupted(unassigned, name);
        self.abort_migrations_of(name);
    }

    pub(crate) fn mark_left(&mut self, name: &NodeName) -> Result<(), Rejection> {
        self.node_mut(name)?;
        if let Some(resource) = self.resources_active_on(name).next().cloned() {
            return Err(Rejection::StillActive { resource, node: name.clone() });
        }

        let node = self.node_mut(name)?;
        node.member = MemberState::Left;
        node.has_probed = false;
        node.unclean = None;
        self.withdraw_node_assignments(name);
        self.states.retain(|(_, node), _| node != name);
        self.record_change(ChangeKind::Left, &[&name]);
        Ok(())
    }

    /// Marks a node as unclean, withdraws its assignments, and flags the resources in `running` as possibly active
    /// there (R-LEDGER-6).
    pub(crate) fn mark_unclean(
        &mut self,
        name: &NodeName,
        reason: &str,
        running: &[ResourceId],
        identity: Option<NodeIdentity>,
    ) -> Result<(), Rejection> {
        let index = self.applied;
        let may_rebind = self.may_rebind_identity(name);
        let node = self.node_mut(name)?;
        if may_rebind {
            // Bind the new identity now. The may-be-active flags that are set below belong to the new host, and would
            // otherwise prevent it from joining (R-LEDGER-3).
            node.identity = identity.or(node.identity);
        }

        node.unclean = Some(UncleanMark { reason: reason.to_string(), index });
        self.withdraw_node_assignments(name);

        // Skip resources that this cluster state does not know, because no report could ever clear their flags. The
        // node stops them according to its own cluster state.
        let known_resources: Vec<&ResourceId> =
            running.iter().filter(|resource| self.spec(resource).is_some()).collect();
        for resource in known_resources {
            let flag = self.may_be_active.entry((resource.clone(), name.clone())).or_default();
            *flag = (*flag).max(AssignmentId(index.0));
        }

        self.record_change(ChangeKind::Unclean, &[&name, &reason]);
        Ok(())
    }

    pub(crate) fn mark_clean(&mut self, name: &NodeName) -> Result<(), Rejection> {
        if self.node_mut(name)?.unclean.is_none() {
            return Err(Rejection::NotUnclean { node: name.clone() });
        }
        if let Some(resource) = self.resources_active_on(name).next().cloned() {
            return Err(Rejection::StillActive { resource, node: name.clone() });
        }
        self.node_mut(name)?.unclean = None;
        self.record_change(ChangeKind::Clean, &[&name]);
        Ok(())
    }

    pub(crate) fn set_connectivity(
        &mut self,
        name: &NodeName,
        unservable: &BTreeSet<ResourceId>,
        pings: (u16, u16),
    ) -> Result<(), Rejection> {
        let configured: BTreeSet<ResourceId> =
            unservable.iter().filter(|id| self.model.resource(id).is_some()).cloned().collect();
        let node = self.node_mut(name)?;
        if node.member != MemberState::Admitted {
            return Err(Rejection::NotAdmitted { node: name.clone(), state: node.member.as_str() });
        }

        node.unservable_resources = configured;
        node.ping_counts = pings;
        Ok(())
    }

    pub(crate) fn begin_epoch(
        &mut self,
        name: &EpochName,
        voters: &[Voter],
        permit: Option<PermitKind>,
    ) -> Result<(), Rejection> {
        if name.number <= self.epoch.number {
            return Err(Rejection::EpochNumber { name: name.clone(), current: self.epoch.clone() });
        }

        let names: BTreeSet<&NodeName> = voters.iter().map(|voter| &voter.name).collect();
        if names.len() != voters.len() || voters.is_empty() || voters.len() > MAX_VOTERS {
            return Err(Rejection::Voters { count: voters.len() });
        }
        for voter in voters {
            let known = self.nodes.get(&voter.name).and_then(|node| node.identity);
            if let Some(known) = known.filter(|known| *known != voter.identity) {
                return Err(Rejection::Identity { node: voter.name.clone(), known, offered: voter.identity });
            }
        }

        self.upgrade();
        let before = core::mem::replace(&mut self.epoch, name.clone());
        self.ancestors.insert(0, before);
        self.ancestors.truncate(MAX_ANCESTORS);
        self.voters = voters.to_vec();
        self.permit = permit;
        if !self.has_leases() {
            // Leases do not apply in a smaller epoch, so no node is bound by one any more (R-LEASE-4).
            self.nodes.values_mut().for_each(|node| node.uses_lease = false);
        }

        self.record_epoch_change();
        Ok(())
    }

    /// Records a request, and rejects it if it has already been applied (R-LEDGER-9).
    ///
    /// Only the requests of a node's admitted incarnation are accepted, so one number per node is enough to detect
    /// duplicates.
    pub(crate) fn record_request(&mut self, request: &RequestId) -> Result<(), Rejection> {
        let node = self.node_mut(&request.origin)?;
        let (incarnation, number) = (node.incarnation, request.number);
        let newest = self.requests.get(&request.origin).filter(|(stored, _)| *stored == incarnation);
        let last_applied = newest.map_or(0, |(_, last_applied)| *last_applied);
        if request.incarnation != incarnation || number <= last_applied {
            return Err(Rejection::DuplicateRequest { request: request.clone() });
        }

        self.requests.insert(request.origin.clone(), (incarnation, number));
        Ok(())
    }

    /// Clears the may-be-active flag of a resource on a node, regardless of its assignment id. If that was the last
    /// flag of an orphaned resource, the orphan is removed (R-TAKE-9).
    pub(crate) fn clear_active_flag(&mut self, resource: &ResourceId, node: &NodeName) {
        self.may_be_active.remove(&(resource.clone(), node.clone()));
        self.set_action_forecast(resource, node, None);
        self.advance_migration_cleanup(resource);
        self.complete_restart(resource);

        if self.active_nodes(resource).next().is_none() {
            self.orphaned_resources.remove(resource);
            if self.model.resource(resource).is_none() {
                self.states.retain(|(id, _), _| id != resource);
                self.failures.retain(|(id, _, _), _| id != resource);
            }
        }
    }
}
