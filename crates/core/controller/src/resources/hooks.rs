//! Derives the state of each group on this node, and reports it to the `notify::` hooks.

use super::Resources;
use crate::Output;
use crate::cluster::Cluster;
use crate::context::Context;
use hearth_executor::LocalState;
use hearth_types::{GroupId, GroupSpec, ResourceId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The keepalived-style priority of a group's most preferred node. Each later node has a priority that is one lower.
const HIGHEST_HOOK_PRIORITY: usize = 100;

/// The states that keepalived reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HookState {
    /// The whole group is running here.
    Master,
    /// No member is running here, and this node could run it.
    Backup,
    /// No member is running here, and a required check fails or a link is missing.
    Fault,
    /// No member is running here, and the daemon is shutting down or the hook has been removed.
    Stop,
}

impl HookState {
    /// Returns keepalived's name for the state.
    pub fn as_str(self) -> &'static str {
        match self {
            HookState::Master => "MASTER",
            HookState::Backup => "BACKUP",
            HookState::Fault => "FAULT",
            HookState::Stop => "STOP",
        }
    }
}

/// A change that must be reported to the hooks of a group, unless an earlier daemon has reported the same state since
/// the boot.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HookNotification {
    /// The group whose state has changed.
    pub group: GroupId,
    /// The alias of the group, or else its id.
    pub name: String,
    /// The programs, in the order in which they are called.
    pub hooks: Vec<hearth_config::Hook>,
    /// The new state.
    pub state: HookState,
    /// This node's priority for the group. Without `priority::`, it follows from the group's list of nodes.
    pub priority: usize,
    /// True if the state was adopted from another cluster manager, which has already called the hooks.
    pub is_adopted: bool,
}

impl Resources {
    /// Handles [`crate::Input::WatchMembers`].
    pub(crate) fn watch_members(&mut self, members: BTreeSet<ResourceId>) {
        self.watched_members.insert(members);
    }

    /// Notifies the driver of each group whose state has changed.
    pub(crate) fn notify_hooks(&mut self, cx: &mut Context<'_>, is_confirmed: bool) {
        let (cluster, now) = (cx.cluster, cx.now);
        let config = cluster.config();
        let stopped: Vec<_> =
            self.watched_members.iter().filter(|members| self.are_members_stopped(members)).cloned().collect();
        for members in stopped {
            self.watched_members.remove(&members);
            // Another group may now contain these members. Report its state again, because the last call of the removed
            // hook may undo the effect of that state.
            let successors = config.resources.resources().filter(|(_, member)| members.contains(&member.id));
            successors.for_each(|(group, _)| _ = self.hook_states.remove(&group.id));
            cx.fx.out.push(Output::MembersStopped(members));
        }

        self.hook_states.retain(|group, _| config.hooks.contains_key(group));
        for (id, hooks) in config.hooks.iter().filter(|_| !config.resources.is_witness(cluster.local())) {
            let group = cluster
                .cluster_state()
                .and_then(|cluster_state| cluster_state.model.group(id))
                .or_else(|| config.resources.group(id));
            let Some(group) = group else { continue };
            let state = match is_group_removed(cluster, group) {
                true => self.removed_group_hook_state(group),
                false => self.hook_state(cluster, group, now),
            };
            // A stored assignment may be outdated, and another node may be MASTER by now.
            let Some(state) = state.filter(|state| is_confirmed || *state != HookState::Master) else { continue };

            let previous = self.hook_states.insert(id.clone(), state);
            if previous == Some(state) {
                continue;
            }

            let rank = group
                .preferred_nodes
                .iter()
                .position(|node| node == cluster.local())
                .unwrap_or(group.preferred_nodes.len());
            cx.fx.out.push(Output::Notify(Box::new(HookNotification {
                group: id.clone(),
                name: config.names.get(id).cloned().unwrap_or_else(|| id.to_string()),
                hooks: hooks.clone(),
                state,
                priority: self
                    .node_checks
                    .local_priority(cluster, id)
                    .map_or(HIGHEST_HOOK_PRIORITY.saturating_sub(rank), usize::from),
                is_adopted: previous.is_none() && cluster.adoptions().local.is_some(),
            })));
        }
    }

    /// Returns true if none of these resources can be running here. The executor forgets a removed resource once it has stopped.
    fn are_members_stopped(&self, members: &BTreeSet<ResourceId>) -> bool {
        let is_stopped = |id| match self.executor.local_state(id) {
            LocalState::Stopped => true,
            LocalState::Unknown => self.probes_done,
            _ => false,
        };
        members.iter().all(is_stopped) && self.executor.possibly_active_resources().is_disjoint(members)
    }

    /// Returns `STOP` once a removed group has stopped, unless no state has ever been reported to its hooks.
    fn removed_group_hook_state(&self, group: &GroupSpec) -> Option<HookState> {
        let members = group.resources.iter().map(|member| member.id.clone()).collect();
        (self.hook_states.contains_key(&group.id) && self.are_members_stopped(&members)).then_some(HookState::Stop)
    }

    /// Returns the state to report for a group, or `None` while the group is partly running or its state is not known
    /// yet.
    fn hook_state(&self, cluster: &Cluster, group: &GroupSpec, now: Timestamp) -> Option<HookState> {
        let states = || group.resources.iter().map(|member| self.executor.local_state(&member.id));
        let enabled = cluster
            .cluster_state()
            .map_or(group.resources.len(), |cluster_state| cluster_state.overrides.enabled_members(group).len());
        if enabled > 0 && states().take(enabled).all(|state| state == LocalState::Started) {
            // A resource that a probe has found on the wrong node is about to be stopped.
            let is_assigned = cluster.cluster_state()?.assignments.get(&group.id)?.node == *cluster.local();
            return is_assigned.then_some(HookState::Master);
        }

        if states().any(|state| state != LocalState::Stopped) {
            return None;
        }
        if cluster.shutdown().is_some() {
            return Some(HookState::Stop);
        }

        let unservable =
            cluster.connectivity().unservable_resources(now, cluster.config().cluster.timing.carrier_grace);
        // A former owner counts as able to serve until it learns that the group has moved, which must not end a fault early.
        let was_faulty = self.hook_states.get(&group.id) == Some(&HookState::Fault);
        let lacks_link = |id| unservable.contains(id) || (was_faulty && cluster.connectivity().is_unsettled(now, id));
        let has_link = !group.resources.iter().any(|member| lacks_link(&member.id));
        Some(if has_link && self.node_checks.passes_required_checks(cluster, &group.id)? {
            HookState::Backup
        } else {
            HookState::Fault
        })
    }
}

/// Returns true if the local files define a group, but the cluster state has none of its members. This happens when
/// another node's files have changed first.
fn is_group_removed(cluster: &Cluster, group: &GroupSpec) -> bool {
    let configured = cluster.cluster_state().filter(|cluster_state| !cluster_state.node_order.is_empty());
    configured.is_some_and(|cluster_state| {
        group.resources.iter().all(|member| cluster_state.model.resource(&member.id).is_none())
    })
}
