//! The rules that must hold when an agent action begins: limits, orders and management.

use super::edges::OrderEdge;
use super::{InstancePhase, InstanceState, JournalChecker, Violation, ViolationKind};
use crate::crm::design::{OrderKind, Role};
use crate::crm::event::Outage;
use crate::crm::journal::{AgentAction, Instance};
use crate::layout::ms;
use hearth_types::Timestamp;
use std::time::Duration;

/// The longest time from a daemon's decision to its action. The action may wait for a write to disk.
pub(super) const LOCAL_ACTION_DELAY: Duration = ms(50);
/// The longest time from a failed monitor until the other nodes know about it.
const FAILURE_PROPAGATION_DELAY: Duration = ms(250);
/// The longest time from an edit until every node uses it.
const EDIT_PROPAGATION_DELAY: Duration = ms(1000);

impl JournalChecker {
    pub(super) fn check_action(&mut self, instance: &Instance, action: AgentAction) {
        let description = format!("{} of {instance}", action.ocf_name(instance.role));
        if let Some(other) = self.running_actions.get(&(instance.name.clone(), instance.node)) {
            self.add_violation(
                ViolationKind::OverlappingActions,
                format!("{description} begins while its {other} is running"),
            );
        }

        let must_vacate = self.down_nodes.contains(&instance.node) || self.isolated_nodes.contains(&instance.node);
        let is_managed = self.design.is_managed(&instance.name, instance.node);
        if !(is_managed || (action == AgentAction::Stop && must_vacate)) {
            self.add_violation(
                ViolationKind::UnmanagedTouched,
                format!("{description} begins although it is not managed"),
            );
        }

        let violations = match action {
            AgentAction::Start => [self.check_limits(instance, &description), self.check_start(instance, &description)],
            AgentAction::Stop => {
                [self.check_stop(instance, &description), self.check_optional_stop(instance, &description)]
            }
            AgentAction::Reload => [None, None],
        };
        let sequence = self.check_sequences(instance, action, &description);
        self.violations.extend(violations.into_iter().chain([sequence]).flatten());
    }

    pub(super) fn check_monitor(&mut self, instance: &Instance) {
        let (name, node) = (&instance.name, instance.node);
        let is_applied = self.previous_design.is_in_maintenance(name, node)
            || self.now.since(self.activity.last_event_at) > EDIT_PROPAGATION_DELAY;
        if self.design.is_in_maintenance(name, node) && is_applied {
            self.add_violation(
                ViolationKind::UnmanagedTouched,
                format!("{instance} is monitored although it is in maintenance"),
            );
        }
    }

    fn check_limits(&self, instance: &Instance, description: &str) -> Option<Violation> {
        let is_other_instance = |other: &Instance| {
            other.name == instance.name && other.role == instance.role && other.node != instance.node
        };
        let (unit, _) = self.design.primitive(&instance.name)?;
        // A stateless service does not wait for a node that is cut off.
        let may_overlap = |other: &Instance| unit.meta.stateless && self.isolated_nodes.contains(&other.node);
        let others = self
            .states
            .iter()
            .filter(|(other, state)| is_other_instance(other) && state.is_active() && !may_overlap(other));
        let others: Vec<String> = others.map(|(other, _)| other.to_string()).collect();

        let (kind, limit) = match instance.role {
            // An instance may restart in place before a lower limit has taken effect.
            Role::Started if unit.clone.is_some() => {
                let previous = self.previous_design.unit(&unit.name).unwrap_or(unit);
                (ViolationKind::RunsTwice, unit.clone?.max?.max(previous.clone?.max?))
            }
            Role::Started => (ViolationKind::RunsTwice, 1),
            Role::Promoted => (ViolationKind::TooManyPromoted, unit.promoted_max()),
        };
        let text = || format!("{description} begins beside {}", others.join(" and "));
        (others.len() >= limit).then(|| Violation::new(self.now, kind, text()))
    }

    /// Returns true if the daemon on `node` may believe that the predecessor is running.
    fn may_seem_up(&self, predecessor: &Instance, state: &InstanceState, node: usize) -> bool {
        let delay = if predecessor.node == node { LOCAL_ACTION_DELAY } else { FAILURE_PROPAGATION_DELAY };
        match state.phase {
            InstancePhase::Up | InstancePhase::Uncertain | InstancePhase::Lost(None) => true,
            // A failed start was never up.
            InstancePhase::Lost(Some(known_at)) => state.params.is_some() && self.now < known_at + delay,
            InstancePhase::Starting | InstancePhase::Stopping => false,
        }
    }

    /// Returns true if an action on another node has become possible only a moment ago, because a start has ended.
    /// The daemon on `node` may have released its own action before it learnt of that.
    pub(super) fn is_unforeseen_action(&self, other: &Instance, state: &InstanceState, node: usize) -> bool {
        let has_enabled_it = |(at, completed): &(Timestamp, Instance)| {
            let unit = |instance: &Instance| self.design.primitive(&instance.name).map(|(unit, _)| unit.name.as_str());
            let connected = self.design.connected_resources(Vec::from_iter(unit(other)));
            (*at..=*at + LOCAL_ACTION_DELAY).contains(&state.since)
                && unit(completed).is_some_and(|unit| connected.contains(&unit))
        };
        other.node != node
            && self.now.since(state.since) < LOCAL_ACTION_DELAY
            && self.activity.completed_starts.iter().any(has_enabled_it)
    }

    fn check_start(&self, instance: &Instance, description: &str) -> Option<Violation> {
        let node = instance.node;
        let is_violated = |edge: &&OrderEdge| {
            let seems_up =
                self.predecessors(edge, node).any(|(predecessor, state)| self.may_seem_up(predecessor, state, node));
            let is_starting = self.predecessors(edge, node).any(|(predecessor, state)| {
                state.phase == InstancePhase::Starting && !self.is_unforeseen_action(predecessor, state, node)
            });
            instance.is_instance_of(&edge.then) && !seems_up && (edge.kind != OrderKind::Optional || is_starting)
        };

        let edge = self.binding_edges.iter().find(is_violated)?;
        let text =
            format!("{description} begins before {} is {:?} ({:?} order)", edge.first.0, edge.first.1, edge.kind);
        Some(Violation::new(self.now, ViolationKind::EarlyStart, text))
    }

    /// Returns the mandatory edges of a starting instance whose predecessor is not really running.
    pub(super) fn edges_without_predecessor(&self, instance: &Instance) -> Vec<OrderEdge> {
        let node = instance.node;
        let is_broken = |edge: &&OrderEdge| {
            let runs = self
                .predecessors(edge, node)
                .any(|(_, state)| matches!(state.phase, InstancePhase::Up | InstancePhase::Uncertain));
            edge.kind == OrderKind::Mandatory && instance.is_instance_of(&edge.then) && !runs
        };
        self.binding_edges.iter().filter(is_broken).cloned().collect()
    }

    /// Returns false if the instance's group has an unmanaged member, or if that holds for one of its dependents.
    pub(super) fn can_stop(&self, instance: &Instance) -> bool {
        let is_needed = |edge: &&OrderEdge| edge.kind == OrderKind::Mandatory && instance.is_instance_of(&edge.first);
        let edges = self.binding_edges.iter().filter(is_needed);
        let mut dependents = edges.flat_map(|edge| {
            let is_served = |other: &&Instance| {
                other.is_instance_of(&edge.then) && (!edge.same_node || other.node == instance.node)
            };
            self.states.keys().filter(is_served)
        });
        let mut members = self.design.primitive(&instance.name).into_iter().flat_map(|(unit, _)| &unit.members);
        members.all(|member| self.design.is_managed(&member.name, instance.node))
            && dependents.all(|dependent| self.can_stop(dependent))
    }

    fn check_stop(&self, instance: &Instance, description: &str) -> Option<Violation> {
        // Stopping an instance that is already stopped, or has never come up, cannot harm a dependent.
        self.states.get(instance).filter(|state| !state.has_never_run())?;

        let is_isolated = |node: usize| self.isolated_nodes.contains(&node);
        let loses_lease = self.outage.is_some() && is_isolated(instance.node) && self.design.nodes > 2;
        let has_no_majority =
            matches!(self.outage, Some(Outage::Shutdown(..))) && self.exited_nodes.len() * 2 >= self.design.nodes;
        let is_isolated = |node: usize| is_isolated(node) || has_no_majority;
        let mut stranded = Vec::new();
        let edges = self.binding_edges.iter().chain(&self.former_edges);
        for edge in edges.filter(|edge| instance.is_instance_of(&edge.first)) {
            // No daemon can know that another instance has died before a monitor has found out.
            let seems_served = |dependent: &Instance| {
                self.predecessors(edge, dependent.node).any(|(other, state)| {
                    other != instance && !state.is_active() && self.may_seem_up(other, state, instance.node)
                })
            };
            let dependents =
                self.stranded_dependents(edge, instance).into_iter().filter(|dependent| !seems_served(dependent));
            stranded.extend(dependents.filter(|dependent| match edge.kind {
                // A node without a lease cannot wait for other nodes, nor can they wait for it.
                _ if dependent.node != instance.node && (is_isolated(instance.node) || is_isolated(dependent.node)) => {
                    false
                }
                // A node that shuts down does not wait for a resource that cannot stop on a node that stays.
                OrderKind::Mandatory => {
                    !self.down_nodes.contains(&instance.node)
                        || dependent.node == instance.node
                        || self.can_stop(dependent)
                }
                OrderKind::Optional => loses_lease || self.states[dependent].phase == InstancePhase::Stopping,
                OrderKind::StartOnly => false,
            }));
        }

        let dependent = stranded.first()?;
        let text = format!("{description} begins while {dependent} is active");
        Some(Violation::new(self.now, ViolationKind::EarlyStop, text))
    }

    /// Returns a violation if the daemon stops an instance and its optional predecessor at the same moment.
    fn check_optional_stop(&self, instance: &Instance, description: &str) -> Option<Violation> {
        let state = self.states.get(instance).filter(|state| state.is_active())?;
        let optional = |edge: &&OrderEdge| edge.kind == OrderKind::Optional && instance.is_instance_of(&edge.then);
        let edges: Vec<&OrderEdge> = self.binding_edges.iter().filter(optional).collect();
        let stop = self.activity.stops.iter().find(|stop| {
            let is_last = |edge: &&OrderEdge| {
                stop.instance.is_instance_of(&edge.first) && !self.stranded_dependents(edge, &stop.instance).is_empty()
            };
            // The planner moves a resource away from a failed predecessor only after the failure is known. The
            // dependent's stop was therefore not pending yet when the predecessor was cleaned up.
            let is_consequence = stop.is_cleanup && state.broken_edges.is_empty();
            stop.at == self.now && stop.instance.node == instance.node && !is_consequence && edges.iter().any(is_last)
        })?;

        Some(Violation::new(
            self.now,
            ViolationKind::EarlyStop,
            format!("{description} begins together with the stop of {}", stop.instance),
        ))
    }
}
