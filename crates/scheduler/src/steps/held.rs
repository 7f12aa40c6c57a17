//! Groups of which something has failed that people want to look at first (`on_fail stop`, `on_fail block`): a node that stops in
//! order gives them to nobody, and has them back when it returns.

use super::{Choice, General, Planner};
use crate::Cause;
use crate::targets::{Target, permitted_members};
use alloc::format;
use alloc::string::String;
use hearth_cib::{Entry, MemberState};
use hearth_types::{GroupSpec, NodeName};

/// Such a failure.
pub(super) struct Held {
    node: NodeName,
    /// In words that continue the node's name.
    why: String,
}

impl Planner<'_> {
    /// The failure for which a group stays down while its node stops, has stopped, or is back. One that was lost is another
    /// matter: whoever takes over starts anew.
    pub(super) fn held(&self, group: &GroupSpec, current: Option<&NodeName>) -> Option<Held> {
        if self.view.model.failing.is_empty() || self.record.failures.is_empty() {
            return None;
        }
        let counts = |name: &NodeName, member: MemberState| match current {
            Some(current) => current == name && self.view.leaving.contains(name),
            None => {
                let asked = self.record.placements.get(&group.id);
                matches!(member, MemberState::Left | MemberState::Admitted) && asked.is_none_or(|it| it.allows(name))
            }
        };
        let mut nodes = self.record.nodes.iter().filter(|(name, node)| counts(name, node.member));
        nodes.find_map(|(name, _)| {
            let why = General::held(&self.record, self.view, group, name)?;
            Some(Held { node: name.clone(), why })
        })
    }

    /// Nobody starts it elsewhere.
    pub(super) fn hold(
        &mut self,
        group: &GroupSpec,
        current: Option<&NodeName>,
        held: Held,
    ) -> (String, Option<String>) {
        let Held { node, why } = held;
        if current.is_some() {
            return self.give_to_nobody(group, &node, &why);
        }
        let reason = format!("{node} {why}");
        if self.nodes.iter().any(|it| it.name == node && it.general.lets_run()) {
            if let Some(target) = self.targets.get(&group.id).cloned() {
                let at = self.record.node_order.iter().position(|name| *name == node);
                let members = permitted_members(&self.record, group);
                return self.begin(group, &Target { node: Some(node), at, members, ..target });
            }
            let choice = Choice { node, cause: Cause::Placed, reason: reason.clone() };
            let refused = self.assign(group, choice).err();
            return (reason.clone(), Some(refused.unwrap_or(reason)));
        }
        let waits = format!("no other node will start it: {reason}");
        (waits.clone(), Some(waits))
    }

    /// Only a node that goes gives up what it has.
    pub(super) fn give_to_nobody(&mut self, group: &GroupSpec, node: &NodeName, why: &str) -> (String, Option<String>) {
        if let Some(later) = self.targets.get(&group.id).and_then(|target| self.stopping_dependent(target)) {
            return (self.reason_of(group), Some(format!("{later} must stop first")));
        }
        if let Some(why) = self.pending_demotion(group, 0) {
            return (self.reason_of(group), Some(why));
        }
        let reason = format!("{node} is shutting down, and it {why}, so no other node will start it");
        let entry = Entry::Unassign { group: group.id.clone(), reason: reason.clone() };
        let refused = self.act(entry, Cause::Leaving, &reason).err();
        (reason.clone(), Some(refused.unwrap_or(reason)))
    }

    /// Whoever has just joined may have to tell of such a failure again, which the record has forgotten. Nobody waits for that
    /// where a node is lost: then it may be a takeover.
    pub(super) fn may_tell(&self, group: &GroupSpec) -> Option<NodeName> {
        let failing = &self.view.model.failing;
        let is_told = !failing.is_empty() && group.resources.iter().any(|it| failing.holding(&it.id).next().is_some());
        let mut nodes = self.record.nodes.iter();
        if !is_told || nodes.clone().any(|(_, node)| node.member == MemberState::Lost) {
            return None;
        }
        let looks = |name: &NodeName| self.view.alive.contains(name) && !self.view.leaving.contains(name);
        let joins = nodes.find(|(name, node)| node.member == MemberState::Admitted && !node.probed && looks(name));
        joins.map(|(name, _)| name.clone())
    }
}
