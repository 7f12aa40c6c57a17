//! The rules for an idle cluster: everything that can run is running, and nothing else is.

use super::{InstancePhase, JournalChecker, Violation, ViolationKind};
use crate::crm::design::{OrderKind, Primitive, Role, Score, TopLevelResource};
use crate::crm::event::Outage;
use crate::crm::journal::Instance;
use crate::layout::name as node_name;
use hearth_api::Status;
use hearth_types::Timestamp;

impl JournalChecker {
    /// Returns the violations in the current state, assuming that no more actions follow.
    pub fn check_idle(&self, now: Timestamp, statuses: &[Status]) -> Vec<Violation> {
        let mut violations = Vec::new();
        for (instance, _) in self.states.iter().filter(|(_, state)| state.is_active()) {
            let has_no_majority = matches!(self.outage, Some(Outage::LostMajority(_)));
            if has_no_majority || self.down_nodes.contains(&instance.node) {
                violations.push(Violation::new(
                    now,
                    ViolationKind::Misplaced,
                    format!("{instance} is active outside of a cluster"),
                ));
            }
        }

        if self.outage.is_some() {
            return violations;
        }

        for (instance, _) in self
            .states
            .iter()
            .filter(|(instance, state)| state.is_active() && !self.is_linked_to_unmanaged(&instance.name))
        {
            violations.extend(self.check_instance(instance, now));
        }
        for (unit, member) in self.design.primitives().filter(|(_, member)| !self.is_linked_to_unmanaged(&member.name))
        {
            violations.extend(self.check_instance_count(unit, member, Role::Started, now));
            violations.extend(self.check_instance_count(unit, member, Role::Promoted, now));
        }
        violations.extend(statuses.iter().flat_map(|status| self.check_status(status, now)));
        violations
    }

    /// Returns true if a resource that constraints connect with the primitive is unmanaged. Such a resource can block
    /// its dependents and its predecessors, so their placement is checked only when management resumes.
    pub(super) fn is_linked_to_unmanaged(&self, name: &str) -> bool {
        let design = &self.design;
        let Some((unit, _)) = design.primitive(name) else {
            return self.has_unmanaged();
        };

        let connected = design.connected_resources(vec![&unit.name]);
        let is_unmanaged = |member: &Primitive| {
            let mut nodes = (0..design.nodes).filter(|node| design.node_in_maintenance != Some(*node));
            self.in_node_maintenance.contains(&member.name) || nodes.any(|node| !design.is_managed(&member.name, node))
        };
        design.primitives().any(|(unit, member)| connected.contains(&unit.name.as_str()) && is_unmanaged(member))
    }

    /// Returns true if the design suspends the management of anything.
    pub(super) fn has_unmanaged(&self) -> bool {
        let design = &self.design;
        design.primitives().any(|(_, member)| (0..design.nodes).any(|node| !design.is_managed(&member.name, node)))
    }

    /// Forgets the broken edges that [`JournalChecker::check_idle`] has reported, so that each is reported once. An
    /// unmanaged instance needs no later restart for a predecessor that has already recovered.
    pub(super) fn forget_reported_edges(&mut self) {
        let has_outlasted = |instance: &Instance| {
            let is_up =
                |edge| self.predecessors(edge, instance.node).any(|(_, state)| state.phase == InstancePhase::Up);
            !self.design.is_managed(&instance.name, instance.node)
                && self.states[instance].broken_edges.iter().all(is_up)
        };
        let checked = self.states.keys().filter(|instance| {
            self.outage.is_none() && (!self.is_linked_to_unmanaged(&instance.name) || has_outlasted(instance))
        });
        for instance in checked.cloned().collect::<Vec<_>>() {
            self.states.entry(instance).and_modify(|state| state.broken_edges.clear());
        }
    }

    fn check_instance(&self, instance: &Instance, now: Timestamp) -> Option<Violation> {
        let (state, node) = (&self.states[instance], instance.node);
        let violation = |kind, text: &str| Some(Violation::new(now, kind, format!("{instance} {text}")));
        let Some((unit, member)) = self.design.primitive(&instance.name) else {
            return violation(ViolationKind::Misplaced, "is active although it was removed");
        };

        if !self.design.permits_on_node(&instance.name, node) {
            return violation(ViolationKind::Misplaced, "is active although it is disabled or banned there");
        }
        if state.phase != InstancePhase::Up {
            return violation(ViolationKind::Restless, "was left in an unknown state");
        }
        if instance.role == Role::Started && state.params != Some(member.params) {
            return violation(ViolationKind::StaleParameters, "is running with outdated parameters");
        }

        for (score, with) in self.design.colocations(unit) {
            let head = &self.design.unit(&with.unit)?.members[0].name;
            let nodes = self.nodes_running(head, with.role);
            // A colocation follows the planned placement of the other resource, even if an order keeps that resource
            // from starting.
            let is_placed = !nodes.is_empty() || !self.design.is_enabled(head);
            let is_there = nodes.contains(&node) || self.is_held_by_interleaving(head, with.role, node);
            let is_apart = score == Score::Always && is_placed && !is_there;
            let is_together = score == Score::Never && nodes.contains(&node);
            if is_apart || is_together {
                return violation(ViolationKind::Misplaced, &format!("violates its colocation with {}", with.unit));
            }
        }

        let mandatory =
            self.edges.iter().filter(|edge| edge.kind == OrderKind::Mandatory && instance.is_instance_of(&edge.then));
        for edge in mandatory {
            if !self.predecessors(edge, node).any(|(_, state)| state.phase == InstancePhase::Up) {
                return violation(ViolationKind::NotRestarted, &format!("keeps running without {}", edge.first.0));
            }
        }

        if state.must_restart {
            return violation(ViolationKind::NotRestarted, "was not restarted by `hearth resource restart`");
        }
        let edge = state.broken_edges.iter().find(|edge| self.edges.contains(edge))?;
        violation(ViolationKind::NotRestarted, &format!("was not restarted after {}", edge.first.0))
    }

    /// Returns true if an instance of a clone may be placed on the node, but lacks its predecessor there.
    fn is_held_by_interleaving(&self, name: &str, role: Role, node: usize) -> bool {
        let vertex = (name.to_owned(), role);
        let is_local_order =
            |edge: &&super::OrderEdge| edge.then == vertex && edge.kind == OrderKind::Mandatory && edge.same_node;
        let is_unmet = |edge| !self.predecessors(edge, node).any(|(_, state)| state.phase == InstancePhase::Up);
        let is_clone = self.design.primitive(name).is_some_and(|(unit, _)| unit.clone.is_some());
        role == Role::Started
            && is_clone
            && self.design.permits_on_node(name, node)
            && self.edges.iter().filter(is_local_order).any(is_unmet)
    }

    /// Returns true if the primitive may be started on the node, apart from its orders and colocations.
    pub(super) fn is_available(&self, name: &str, node: usize) -> bool {
        let is_broken = self.unstartable.contains(&(name.to_owned(), node)) && !self.is_up(name, Role::Started, node);
        self.design.permits_on_node(name, node)
            && self.design.is_managed(name, node)
            && !self.down_nodes.contains(&node)
            && !is_broken
    }

    /// Returns true if the primitive could take the role on the node while everything else stays where it is.
    pub(super) fn could_run(&self, unit: &TopLevelResource, name: &str, role: Role, node: usize) -> bool {
        let vertex = (name.to_owned(), role);
        let mut needed = self.edges.iter().filter(|edge| edge.then == vertex && edge.kind != OrderKind::Optional);
        let has_predecessors = needed.all(|edge| {
            // Whether a group with a disabled tail satisfies an order is not specified.
            let is_fully_enabled = |(first, _): (&TopLevelResource, _)| {
                first == unit || first.enabled_members().len() == first.members.len()
            };
            let is_running = self.predecessors(edge, node).any(|(_, state)| state.phase == InstancePhase::Up);
            is_running && self.design.primitive(&edge.first.0).is_some_and(is_fully_enabled)
        });

        let fits = self.design.colocations(unit).all(|(score, with)| {
            let members = self.design.unit(&with.unit).map_or(&[][..], |other| &other.members);
            match score {
                Score::Always => members.iter().all(|member| self.is_up(&member.name, with.role, node)),
                // The other resource may be placed on this node while it still waits for a predecessor.
                Score::Never => {
                    let nodes = self.nodes_running(&members[0].name, with.role);
                    !nodes.contains(&node) && !nodes.is_empty()
                }
                Score::Finite(_) => true,
            }
        });

        self.is_available(name, node) && has_predecessors && fits
    }

    /// Checks that the primitive has neither too many nor too few instances in the role.
    fn check_instance_count(
        &self,
        unit: &TopLevelResource,
        member: &Primitive,
        role: Role,
        now: Timestamp,
    ) -> Option<Violation> {
        let name = &member.name;
        let limit = match role {
            Role::Started => unit.clone.map_or(1, |clone| clone.max.unwrap_or(self.design.nodes)),
            Role::Promoted => unit.promoted_max(),
        };

        let running = self.nodes_running(name, role);
        if running.len() > limit {
            let text = format!("{name} is {role:?} on {} nodes, but the limit is {limit}", running.len());
            return Some(Violation::new(now, ViolationKind::Misplaced, text));
        }

        let mut idle = (0..self.design.nodes).filter(|node| running.len() < limit && !running.contains(node));
        // As in Pacemaker, the failure of any member bans the whole instance of a cloned group. A failed promotion bans the role.
        let is_banned = |node: usize| {
            let is_whole = unit.enabled_members().iter().all(|member| self.is_available(&member.name, node));
            (unit.clone.is_some() && !is_whole)
                || (role == Role::Promoted
                    && self
                        .failed_promotions
                        .iter()
                        .any(|(failed, at)| *at == node && unit.members.iter().any(|member| member.name == *failed)))
        };
        let node = idle.find(|node| self.could_run(unit, name, role, *node) && !is_banned(*node))?;
        let text = format!("{name} could be {role:?} on {}, but is not", node_name(node));
        Some(Violation::new(now, ViolationKind::NotRunning, text))
    }
}
