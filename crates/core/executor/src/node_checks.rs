//! Enforces `needs::` checks locally. The node cannot leave this to the DC, because the DC may be unreachable, and the
//! cluster state may hold check results from before a reboot.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use hearth_types::{GroupId, ResourceId, Timestamp};

use crate::local::{LocalResource, ResourcePhase};
use crate::{Executor, UnmetCheck};

impl Executor {
    pub(crate) fn set_unmet_checks(&mut self, unmet: BTreeMap<GroupId, UnmetCheck>) {
        let before = core::mem::replace(&mut self.unmet_checks, unmet);
        let groups = before.keys().chain(self.unmet_checks.keys());
        groups
            .filter(|id| before.get(*id) != self.unmet_checks.get(*id))
            .for_each(|id| self.index.mark_group_dirty(id));
    }

    /// Returns the groups whose `needs::` checks do not all pass on this node.
    pub fn unmet_checks(&self) -> &BTreeMap<GroupId, UnmetCheck> {
        &self.unmet_checks
    }

    /// Returns true if a resource may have been running here since before `at`.
    pub fn may_have_run_since(&self, id: &ResourceId, at: Timestamp) -> bool {
        let has_run = |resource: &LocalResource| {
            resource.is_active() && resource.started_at.is_none_or(|started_at| started_at < at)
        };
        self.resources.get(id).is_none_or(|resource| resource.state == ResourcePhase::Unknown || has_run(resource))
    }

    /// Returns true if a resource must not run here because a check of its group fails. In maintenance, checks stop nothing.
    pub(crate) fn is_banned_by_check(&self, resource: &LocalResource) -> bool {
        matches!(self.unmet_checks.get(&resource.group), Some(UnmetCheck::Failed(_)))
            && !self.is_in_maintenance(&resource.spec.id)
    }

    /// Returns the reason why a `needs::` check of its group keeps a resource from starting. The checks never block the
    /// repair of an address that another program has removed.
    pub(crate) fn node_check_blocker(&self, resource: &LocalResource) -> Option<String> {
        match self.unmet_checks.get(&resource.group).filter(|_| resource.state != ResourcePhase::Missing)? {
            UnmetCheck::Failed(check) => Some(format!("{} fails the check {check}", self.local)),
            UnmetCheck::Pending(check) => Some(format!("{} has no result of the check {check} yet", self.local)),
        }
    }
}
