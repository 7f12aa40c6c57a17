//! The rule that status and health match what is really running.

use super::{InstancePhase, JournalChecker, Violation, ViolationKind};
use crate::crm::design::{Constraint, OrderKind, Role, Score, TopLevelResource};
use crate::layout::name as node_name;
use hearth_api::{GroupView, Status};
use hearth_types::Timestamp;

impl JournalChecker {
    pub(super) fn check_status(&self, status: &Status, now: Timestamp) -> Vec<Violation> {
        let violation = |kind, text: String| Violation::new(now, kind, format!("{} reports {text}", status.local));
        let mut violations: Vec<Violation> =
            self.status_errors(status).map(|error| violation(ViolationKind::WrongStatus, error)).collect();
        if self.has_unmanaged() {
            return violations;
        }

        let reasons = status.groups.iter().filter_map(|group| self.reason_error(group));
        violations.extend(reasons.map(|text| violation(ViolationKind::WrongReason, text)));

        let is_failed = status.health == "failed";
        let text = |fact: &str| format!("health `{}` although {fact}: {}", status.health, status.summary);
        let down: Vec<&TopLevelResource> = self.design.units.iter().filter(|unit| self.lacks_instances(unit)).collect();
        if down.is_empty() && is_failed {
            violations.push(violation(ViolationKind::WrongHealth, text("every wanted resource is running")));
        }

        // Disabling a resource also disables what depends on it.
        let has_disabled_member =
            |unit: &&TopLevelResource| unit.members.iter().any(|member| !self.design.is_enabled(&member.name));
        let disabled = self.design.units.iter().filter(has_disabled_member);
        let excused = self.design.connected_resources(disabled.map(|unit| unit.name.as_str()).collect());
        if let Some(unit) = down.iter().find(|unit| !excused.contains(&unit.name.as_str()) && status.health == "ok") {
            violations.push(violation(ViolationKind::WrongHealth, text(&format!("{} is down", unit.name))));
        }
        violations
    }

    /// Describes the managed instances that the status shows as started although they are not, and the reverse.
    fn status_errors(&self, status: &Status) -> impl Iterator<Item = String> {
        let mut shown = Vec::new();
        for view in status.resources.iter().filter(|view| view.state == "started") {
            let (name, instance) = hearth_types::Instance::split(&view.id);
            let is_promoted = instance.is_promoted();
            let node = (0..self.design.nodes).find(|node| view.node.as_deref() == Some(node_name(*node).as_str()));
            shown.extend(node.map(|node| (name, if is_promoted { Role::Promoted } else { Role::Started }, node)));
        }

        let mut errors = Vec::new();
        for (name, role, node) in &shown {
            if !self.is_up(name, *role, *node) && !self.design.is_in_maintenance(name, *node) {
                errors.push(format!("{name} as {role:?} on {}, but it is not", node_name(*node)));
            }
        }
        for (instance, _) in self.states.iter().filter(|(_, state)| state.phase == InstancePhase::Up) {
            if !shown.contains(&(instance.name.as_str(), instance.role, instance.node))
                && !self.is_linked_to_unmanaged(&instance.name)
            {
                errors.push(format!("nothing about the running {instance}"));
            }
        }
        errors.into_iter()
    }

    /// Returns an error for a group that is not started, unless its reason names an obstacle that really exists.
    fn reason_error(&self, group: &GroupView) -> Option<String> {
        let GroupView { id, state, reason, .. } = group;
        let awaited = reason.split_once(" must run before it").and_then(|(text, _)| text.rsplit(' ').next());
        let is_wrong = match state.as_str() {
            "started" => false,
            "starting" | "stopping" => true,
            _ => reason.is_empty() || awaited.is_some_and(|group| self.runs_group(group)),
        };
        is_wrong.then(|| format!("{id} as {state}: `{reason}`"))
    }

    /// Returns true if every member of the group with this id in the status is running.
    fn runs_group(&self, id: &str) -> bool {
        let (name, instance) = hearth_types::Instance::split(id);
        let is_promoted = instance.is_promoted();
        let Some(unit) = self.design.unit(name) else { return false };
        let role = if is_promoted { Role::Promoted } else { Role::Started };

        let is_addressed =
            |node: &usize| id.split_once('@').is_none_or(|(_, suffix)| suffix == node_name(*node).as_str());
        let runs_all = |node: &usize| unit.members.iter().all(|member| self.is_up(&member.name, role, *node));
        let required = if is_promoted { unit.promoted_max() } else { 1 };
        (0..self.design.nodes).filter(is_addressed).filter(runs_all).count() >= required
    }

    /// Returns how many instances of a resource should be running. A clone should have one on each permitted online
    /// node, up to `clone-max`. A node does not count if the instance depends on another clone that is not running
    /// there.
    fn desired_instance_count(&self, unit: &TopLevelResource) -> usize {
        let head = &unit.members[0].name;
        let connected = self.design.connected_resources(vec![&unit.name]);
        let may_block = |name: &str| {
            self.design.primitive(name).is_some_and(|(other, _)| {
                connected.contains(&other.name.as_str()) && !self.design.is_ordered_before(&unit.name, &other.name)
            })
        };
        let is_permitted = |node: &usize| {
            let is_unstartable = self.unstartable.iter().any(|(name, other)| other == node && may_block(name));
            let fits = self.is_up(head, Role::Started, *node)
                || (is_unstartable && self.is_allowed_on(unit, *node))
                || self.could_run(unit, head, Role::Started, *node);
            self.design.permits_on_node(head, *node) && !self.down_nodes.contains(node) && fits
        };
        (0..self.design.nodes).filter(is_permitted).count().min(self.instance_limit(unit)).max(1)
    }

    /// Returns the resources that a resource needs on its node.
    fn local_requirements(&self, unit: &TopLevelResource) -> Vec<&TopLevelResource> {
        let interleaves = unit.clone.is_some_and(|clone| clone.interleave);
        let needed = self.design.constraints.iter().filter_map(|constraint| match constraint {
            Constraint::Colocation(name, Score::Always, with) if *name == unit.name => self.design.unit(&with.unit),
            Constraint::Order(first, kind, then)
                if interleaves && then.unit == unit.name && *kind != OrderKind::Optional =>
            {
                self.design.unit(&first.unit).filter(|first| first.clone.is_some())
            }
            _ => None,
        });
        needed.collect()
    }

    /// Returns true if the configuration allows a resource on a node, and also those that it needs there.
    fn is_allowed_on(&self, unit: &TopLevelResource, node: usize) -> bool {
        self.design.permits_on_node(&unit.members[0].name, node)
            && self.local_requirements(unit).into_iter().all(|other| self.is_allowed_on(other, node))
    }

    /// Returns the lowest `clone-max` of a resource and of those that it needs on its node.
    fn instance_limit(&self, unit: &TopLevelResource) -> usize {
        let limits = self.local_requirements(unit).into_iter().map(|other| self.instance_limit(other));
        limits.fold(unit.clone.map_or(1, |clone| clone.max.unwrap_or(usize::MAX)), usize::min)
    }

    /// Returns true if an enabled member has fewer instances, or fewer promoted ones, than are wanted.
    fn lacks_instances(&self, unit: &TopLevelResource) -> bool {
        let wanted = [
            (Role::Started, self.desired_instance_count(unit)),
            (Role::Promoted, self.desired_instance_count(unit).min(unit.promoted_max())),
        ];
        let mut enabled = unit.members.iter().filter(|member| self.design.is_enabled(&member.name));
        enabled.any(|member| {
            let is_below = |(role, count): &(Role, usize)| self.nodes_running(&member.name, *role).len() < *count;
            wanted.iter().any(is_below)
        })
    }
}
