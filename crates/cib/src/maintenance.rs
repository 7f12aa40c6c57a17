//! Maintenance: people work on something, and nothing is started, stopped or moved there by itself until they say so.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use hearth_types::{GroupId, NodeName, OpAction};
use serde::{Deserialize, Serialize};

use crate::{ChangeKind, Model, Record, Rejection};

/// The wire version from which on the record knows maintenance: a daemon of before would go on recovering, and could not read
/// its own log (R-WIRE-6).
pub const MAINTENANCE_FROM: u8 = 5;

/// What is in maintenance.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MaintenanceSubject {
    /// Everything.
    All,
    /// What runs on one machine, for as long as it is there; nothing else is started there.
    Node(NodeName),
    /// One group.
    Group(GroupId),
}

/// Who said so, and when.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Maintenance {
    /// A user.
    pub by: String,
    /// As the clock of that person showed it.
    pub since: String,
    /// Wall time, milliseconds since 1970; for display only.
    pub since_ms: u64,
}

/// Everything that is in maintenance.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resting {
    /// All of it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub all: Option<Maintenance>,
    /// Machines.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub nodes: BTreeMap<NodeName, Maintenance>,
    /// Groups.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub groups: BTreeMap<GroupId, Maintenance>,
    /// Groups that had no node when it began, or have lost theirs since: they get none before it ends.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    left: BTreeSet<GroupId>,
}

impl Resting {
    /// Whether nothing is.
    pub fn is_empty(&self) -> bool {
        self.all.is_none() && self.nodes.is_empty() && self.groups.is_empty()
    }

    /// What a group is in by itself, wherever it is.
    fn of_group(&self, group: &GroupId) -> Option<&Maintenance> {
        self.all.as_ref().or_else(|| self.groups.get(group))
    }
}

impl Record {
    /// The maintenance that keeps a group as it is; none: it is looked after.
    pub fn maintenance_of(&self, group: &GroupId) -> Option<&Maintenance> {
        if self.maintenance.is_empty() {
            return None;
        }
        match self.assignments.get(group) {
            Some(assignment) => {
                let of_node = || self.maintenance.nodes.get(&assignment.node);
                self.maintenance.of_group(group).or_else(of_node)
            }
            // What was on its way somewhere when it began arrives.
            None => self.maintenance.of_group(group).filter(|_| self.maintenance.left.contains(group)),
        }
    }

    /// Whether there is nothing that is looked after.
    pub fn is_all_in_maintenance(&self) -> bool {
        let rests = |group: &hearth_types::GroupSpec| self.maintenance_of(&group.id).is_some();
        self.maintenance.all.is_some() || (!self.model.groups.is_empty() && self.model.groups.iter().all(rests))
    }

    pub(crate) fn maintain(
        &mut self,
        subject: &MaintenanceSubject,
        begins: bool,
        order: &Maintenance,
    ) -> Result<(), Rejection> {
        self.spoken_from(MAINTENANCE_FROM)?;
        match subject {
            MaintenanceSubject::Node(node) => drop(self.node_mut(node)?),
            MaintenanceSubject::Group(group) if self.model.group(group).is_none() => {
                return Err(Rejection::UnknownGroup { group: group.clone() });
            }
            _ => {}
        }
        let (resting, by) = (&mut self.maintenance, &order.by);
        if !begins {
            match subject {
                // Who ends it for all means what was named one by one, too.
                MaintenanceSubject::All => *resting = Resting::default(),
                MaintenanceSubject::Node(node) => drop(resting.nodes.remove(node)),
                MaintenanceSubject::Group(group) => drop(resting.groups.remove(group)),
            }
            self.forget_left();
            self.note(ChangeKind::MaintenanceEnded, &[&subject, &by]);
            return Ok(());
        }
        // Since when: the first order counts.
        match subject {
            MaintenanceSubject::All => drop(resting.all.get_or_insert_with(|| order.clone())),
            MaintenanceSubject::Node(node) => drop(resting.nodes.entry(node.clone()).or_insert_with(|| order.clone())),
            MaintenanceSubject::Group(id) => drop(resting.groups.entry(id.clone()).or_insert_with(|| order.clone())),
        }
        let ended = self.model.groups.iter().map(|group| &group.id).filter(|id| self.is_nowhere(id));
        let ended: BTreeSet<GroupId> = ended.cloned().collect();
        self.leave(ended);
        self.note(ChangeKind::MaintenanceBegan, &[&subject, &by]);
        Ok(())
    }

    /// Whether a group has left one node and is not on another one yet: it moves live, or is being stopped, and no stop of it
    /// has failed.
    pub fn is_on_its_way(&self, id: &GroupId) -> bool {
        if self.migration_of(id).is_some_and(crate::Migration::is_under_way) {
            return true;
        }
        let members = self.model.group(id).into_iter().flat_map(|group| &group.resources);
        let failed = |member: &hearth_types::ResourceSpec| {
            self.active_nodes(&member.id).any(|node| self.failure_count(&member.id, node, OpAction::Stop) > 0)
        };
        !self.assignments.contains_key(id) && !self.is_nowhere(id) && !members.into_iter().any(failed)
    }

    /// Whether a group has no node, and is not on its way from one to another.
    fn is_nowhere(&self, id: &GroupId) -> bool {
        let held = |group: &hearth_types::GroupSpec| {
            group.resources.iter().any(|member| self.active_nodes(&member.id).any(|node| self.is_admitted(node)))
        };
        !self.assignments.contains_key(id) && !self.model.group(id).is_some_and(held)
    }

    /// These have lost their node: what of them is in maintenance gets none before that ends.
    pub(crate) fn leave(&mut self, groups: BTreeSet<GroupId>) {
        let resting = groups.into_iter().filter(|group| self.maintenance.of_group(group).is_some());
        let resting: BTreeSet<GroupId> = resting.collect();
        self.maintenance.left.extend(resting);
    }

    fn forget_left(&mut self) {
        let Resting { all, groups, left, .. } = &mut self.maintenance;
        left.retain(|group| all.is_some() || groups.contains_key(group));
    }

    /// Another model: a group goes by its first resource, and is the same one to everybody but us where only that differs.
    /// What is new is not started while everything rests.
    pub(crate) fn carry_maintenance(&mut self, before: &Model) {
        if self.maintenance.is_empty() {
            return;
        }
        let named = core::mem::take(&mut self.maintenance.groups);
        for (id, order) in named {
            let old = before.group(&id);
            let members = old.into_iter().flat_map(|group| &group.resources);
            let heir = members.filter_map(|member| self.model.resource(&member.id)).map(|(group, _)| &group.id).next();
            let edited = || {
                let mut members =
                    old.filter(|_| self.wire_version >= crate::edits::EDITS_KEEP_ORDERS_FROM)?.resources.iter();
                Some(&self.model.resource(&members.find_map(|it| self.model.edited(before, it))?.id)?.0.id)
            };
            let heir = self.model.group(&id).map(|group| &group.id).or(heir).or_else(edited).cloned();
            if let Some(heir) = heir {
                self.maintenance.groups.entry(heir).or_insert(order);
            }
        }
        let (nodes, known) = (&self.nodes, &self.model);
        self.maintenance.nodes.retain(|node, _| nodes.contains_key(node));
        self.maintenance.left.retain(|group| known.group(group).is_some());
        let new = self.model.groups.iter().map(|group| &group.id).filter(|id| self.is_nowhere(id));
        let new = new.cloned().collect();
        self.leave(new);
    }
}

impl core::fmt::Display for MaintenanceSubject {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            MaintenanceSubject::All => f.write_str("everything"),
            MaintenanceSubject::Node(node) => node.fmt(f),
            MaintenanceSubject::Group(group) => group.fmt(f),
        }
    }
}
