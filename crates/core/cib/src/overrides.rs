//! Operator overrides: nodes in standby, and resources that are disabled or being restarted.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use hearth_types::{GroupId, GroupSpec, MultipleActive, NodeName, ResourceId, ResourceSpec};
use serde::{Deserialize, Serialize};

use crate::{ChangeKind, ClusterState, DuplicateInstances, IndexedModel, Rejection};

/// A change of the overrides.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Override {
    /// Bans all resources from a node.
    Standby(NodeName),
    /// Ends the standby of a node.
    Online(NodeName),
    /// Stops the resources with these [`ResourceSpec::primitive`] names.
    Disable(Vec<String>),
    /// Allows the resources with these primitive names to run again.
    Enable(Vec<String>),
    /// Restarts these instances. Instances that are not active are ignored.
    Restart(Vec<ResourceId>),
}

/// The watch over a drain in progress, which lasts until its groups have settled (R-TAKE-22).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrainGuard {
    /// The groups that should be running when the drain is complete. A guard without groups ends the watch.
    pub groups: Vec<GroupId>,
    /// True if the drain is undone when one of the groups cannot start elsewhere.
    pub may_undo: bool,
    /// The reason for which the drain has been undone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undo_reason: Option<String>,
}

/// The overrides in force. They survive reloads and reboots, and end when their node or resource is removed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overrides {
    /// The nodes in standby, each with the user who asked for it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub standby: BTreeMap<NodeName, String>,
    /// The drains whose groups have not settled yet.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub drains: BTreeMap<NodeName, DrainGuard>,
    /// The disabled resources by [`ResourceSpec::primitive`] name, each with the user who stopped it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub disabled: BTreeMap<String, String>,
    /// The instances that have yet to stop for a restart. With `multiple-active=stop_only` the restart waits for `hearth clear`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub restarting: BTreeSet<ResourceId>,
    /// The resources that were found running on several nodes. Their `multiple-active` response keeps them stopped or
    /// unmanaged until an operator clears them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub duplicates: BTreeMap<ResourceId, DuplicateInstances>,
}

impl Overrides {
    /// Returns the duplicate instances of a resource, if it was found on several nodes and `response` is the configured
    /// response.
    pub fn duplicates_of(&self, id: &ResourceId, response: MultipleActive) -> Option<&DuplicateInstances> {
        self.duplicates.get(id).filter(|duplicates| duplicates.nodes.len() > 1 && duplicates.response == response)
    }

    /// Returns true if there is no override.
    pub fn is_empty(&self) -> bool {
        self.standby.is_empty()
            && self.drains.is_empty()
            && self.disabled.is_empty()
            && self.restarting.is_empty()
            && self.duplicates.is_empty()
    }

    /// Returns the user who disabled a resource, or `None` if it is enabled.
    pub fn disabled_by(&self, spec: &ResourceSpec) -> Option<&str> {
        if self.disabled.is_empty() { None } else { self.disabled.get(spec.primitive()).map(String::as_str) }
    }

    /// Returns the members of a group that precede its first disabled member.
    pub fn enabled_members<'a>(&self, group: &'a GroupSpec) -> &'a [ResourceSpec] {
        let first_disabled = group.resources.iter().position(|member| self.disabled_by(member).is_some());
        &group.resources[..first_disabled.unwrap_or(group.resources.len())]
    }
}

impl ClusterState {
    pub(crate) fn apply_override(
        &mut self,
        change: &Override,
        by: &str,
        guard: Option<&DrainGuard>,
    ) -> Result<(), Rejection> {
        if let (Override::Standby(node) | Override::Online(node), Some(guard)) = (change, guard) {
            self.node_mut(node)?;
            if guard.groups.is_empty() {
                self.overrides.drains.remove(node);
                return Ok(());
            }
            self.overrides.drains.insert(node.clone(), guard.clone());
        }

        match change {
            Override::Standby(node) => {
                self.node_mut(node)?;
                self.overrides.standby.insert(node.clone(), by.into());
            }
            Override::Online(node) => drop(self.overrides.standby.remove(node)),
            Override::Disable(names) => {
                self.overrides.disabled.extend(names.iter().map(|name| (name.clone(), by.into())));
            }
            Override::Enable(names) => self.overrides.disabled.retain(|name, _| !names.contains(name)),
            Override::Restart(ids) => {
                let active: Vec<&ResourceId> = ids.iter().filter(|id| !self.has_stopped(id)).collect();
                self.overrides.restarting.extend(active.into_iter().cloned());
            }
        }

        // A change of the configuration may have made the command obsolete.
        self.drop_obsolete_overrides();
        self.record_change(ChangeKind::Overridden, &[&change, &by]);
        Ok(())
    }

    /// Adapts the overrides to a new model. An edited resource stays disabled, and a member that is added to a group that was
    /// disabled as a whole is disabled too.
    pub(crate) fn carry_over_overrides(&mut self, before: &IndexedModel) {
        if self.overrides.is_empty() {
            return;
        }

        for group in &self.model.groups {
            let Some((old, _)) = group.resources.iter().find_map(|member| before.resource(&member.id)) else {
                continue;
            };
            let users: Option<Vec<&str>> =
                old.resources.iter().map(|member| self.overrides.disabled_by(member)).collect();
            let Some(by) = users.and_then(|users| users.first().copied()).map(String::from) else { continue };

            let added = group.resources.iter().filter(|member| before.resource(&member.id).is_none());
            self.overrides.disabled.extend(added.map(|member| (member.primitive().into(), by.clone())));
        }

        if self.has_rules_of(7) {
            let disabled_successor = |(_, old): (_, &ResourceSpec)| {
                let by = self.overrides.disabled_by(old)?;
                Some((self.model.find_edited_resource(before, old)?.primitive().into(), by.into()))
            };
            let inherited: Vec<(String, String)> = before.resources().filter_map(disabled_successor).collect();
            self.overrides.disabled.extend(inherited);
        }

        self.drop_obsolete_overrides();
    }

    /// Removes the overrides of nodes and resources that are not in the configuration.
    fn drop_obsolete_overrides(&mut self) {
        if self.overrides.is_empty() {
            return;
        }

        let (nodes, model) = (&self.nodes, &self.model);
        let names: BTreeSet<&str> = model.resources().map(|(_, spec)| spec.primitive()).collect();
        self.overrides.standby.retain(|node, _| nodes.contains_key(node));
        self.overrides.drains.retain(|node, _| nodes.contains_key(node));
        self.overrides.disabled.retain(|name, _| names.contains(name.as_str()));
        self.overrides.restarting.retain(|id| model.resource(id).is_some());
        self.overrides.duplicates.retain(|id, _| model.resource(id).is_some());
    }
}

/// Formats the change as its command line, such as `node drain web1`.
impl fmt::Display for Override {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Override::Standby(node) => write!(f, "node drain {node}"),
            Override::Online(node) => write!(f, "node online {node}"),
            Override::Disable(names) => write!(f, "resource stop {}", names.join(", ")),
            Override::Enable(names) => write!(f, "resource start {}", names.join(", ")),
            Override::Restart(ids) => {
                write!(f, "resource restart {}", ids.iter().map(ResourceId::as_str).collect::<Vec<_>>().join(", "))
            }
        }
    }
}
