//! Reports instances that Hearth did not start, so that the cluster can apply `multiple-active`.

use core::time::Duration;
use hearth_cib::ReportKind;
use hearth_types::{MultipleActive, ResourceId, Timestamp};

use crate::Executor;
use crate::local::{LocalResource, ResourcePhase, UnexpectedInstance};
use crate::outbox::local_member;

/// How long after its discovery an unexpected instance is still reported if it has since been stopped. A later report
/// could be wrong, because the instance on the other node may have started only after that stop.
const UNEXPECTED_INSTANCE_REPORT_WINDOW: Duration = Duration::from_secs(60);

impl Executor {
    fn multiple_active_policy(&self, id: &ResourceId) -> MultipleActive {
        self.failure_policy.options_for(id).multiple_active.unwrap_or_default()
    }

    /// Records that a probe has found a resource running that Hearth did not start. Resources in maintenance are
    /// exempt, because an operator may start them anywhere.
    pub(crate) fn record_unexpected_instance(&mut self, now: Timestamp, id: &ResourceId) {
        let is_expected = self.adoptable_resources.contains_key(id)
            || self.is_in_maintenance(id)
            || self.is_only_monitored(id)
            || self.cluster_state.as_ref().is_some_and(|state| state.migrations.contains_key(id));
        if self.multiple_active_policy(id) != MultipleActive::StopUnexpected
            && !is_expected
            && let Some(resource) = self.resources.get_mut(id)
        {
            resource.unexpected_instance = Some(UnexpectedInstance::Found(now));
        }
    }

    /// Returns true if an unexpected instance must be left running for now, because the cluster has not yet decided
    /// whether `multiple-active=block` applies to it.
    pub(crate) fn may_be_blocked_as_duplicate(&self, resource: &LocalResource) -> bool {
        let (Some(sighting), Some(state)) = (resource.unexpected_instance, &self.cluster_state) else { return false };
        let id = &resource.spec.id;
        let is_undecided = matches!(sighting, UnexpectedInstance::Found(_))
            || self.outbox.newest_state_report(id).is_some()
            || state
                .nodes
                .iter()
                .any(|(name, node)| state.is_admitted(name) && !node.has_probed && self.is_peer_responsive(name));

        is_undecided
            && self.multiple_active_policy(id) == MultipleActive::Block
            && resource.state == ResourcePhase::Running
            && resource.can_be_left_untouched()
            && !self.stop_everything
            && !self.context.is_releasing
    }

    /// Reports an unexpected instance, as soon as this node is a member.
    pub(crate) fn report_unexpected_instance(&mut self, now: Timestamp, id: &ResourceId) {
        let Some((resource, state)) = self.resources.get(id).zip(self.cluster_state.as_ref()) else { return };
        let Some(sighting) = resource.unexpected_instance else { return };
        let is_member = local_member(state, &self.local, self.incarnation).is_some();
        // If both nodes have just booted, the cluster state may still show what the other node ran before its reboot.
        let is_outdated =
            || state.nodes_awaiting_stop(id).any(|node| *node != self.local && !self.has_current_reports(state, node));

        let next = match sighting {
            UnexpectedInstance::Reported => self.may_be_blocked_as_duplicate(resource).then_some(sighting),
            UnexpectedInstance::Found(at)
                if !resource.is_active() && now.since(at) > UNEXPECTED_INSTANCE_REPORT_WINDOW =>
            {
                None
            }
            UnexpectedInstance::Found(_) if !is_member => Some(sighting),
            UnexpectedInstance::Found(_) if self.is_assigned_here(id) || (!resource.is_active() && is_outdated()) => {
                None
            }
            UnexpectedInstance::Found(_) => {
                let report = ReportKind::Unexpected { response: self.multiple_active_policy(id) };
                self.outbox.push(id, self.applied_index(), report);
                Some(UnexpectedInstance::Reported)
            }
        };

        if let Some(resource) = self.resources.get_mut(id) {
            resource.unexpected_instance = next;
            next.iter().for_each(|_| self.index.reevaluate_on_next_input(id));
        }
    }
}
