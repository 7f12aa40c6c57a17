//! Reports instances that Hearth did not start, so that the cluster can apply `multiple-active`.

use core::time::Duration;
use hearth_cib::{OVERRIDES_WIRE_VERSION, ReportKind};
use hearth_types::{MultipleActive, ResourceId, Timestamp};

use crate::Executor;
use crate::local::{LocalResource, ResourcePhase, Sighting};
use crate::outbox::local_member;

/// How long an instance that has been stopped is still reported. Later, the other instance may have started after that stop.
const REPORTED_WITHIN: Duration = Duration::from_secs(60);

impl Executor {
    fn multiple_active(&self, id: &ResourceId) -> MultipleActive {
        self.failure_policy.options_for(id).multiple_active.unwrap_or_default()
    }

    /// Notes that a probe has found a resource running. In maintenance, an operator may start resources anywhere.
    pub(crate) fn record_sighting(&mut self, now: Timestamp, id: &ResourceId) {
        let is_explained = self.adoptable.contains_key(id)
            || self.is_in_maintenance(id)
            || self.is_only_monitored(id)
            || self.cluster_state.as_ref().is_some_and(|state| state.migrations.contains_key(id));
        if self.multiple_active(id) != MultipleActive::StopUnexpected
            && !is_explained
            && let Some(resource) = self.resources.get_mut(id)
        {
            resource.sighting = Some(Sighting::Found(now));
        }
    }

    /// Returns true if an instance must be left running because `multiple-active=block` may turn out to apply.
    pub(crate) fn may_be_blocked(&self, resource: &LocalResource) -> bool {
        let (Some(sighting), Some(state)) = (resource.sighting, &self.cluster_state) else { return false };
        let id = &resource.spec.id;
        let is_undecided = matches!(sighting, Sighting::Found(_))
            || self.outbox.newest(id).is_some()
            || state.nodes.iter().any(|(name, node)| state.is_admitted(name) && !node.probed && self.responds(name));

        is_undecided
            && self.multiple_active(id) == MultipleActive::Block
            && state.wire_version >= OVERRIDES_WIRE_VERSION
            && resource.state == ResourcePhase::Running
            && resource.can_be_left_untouched()
            && !self.stop_everything
            && !self.context.is_releasing
    }

    /// Reports a sighting as soon as the cluster state is current and can express it.
    pub(crate) fn report_sighting(&mut self, now: Timestamp, id: &ResourceId) {
        let Some((resource, state)) = self.resources.get(id).zip(self.cluster_state.as_ref()) else { return };
        let Some(sighting) = resource.sighting else { return };
        let is_member = local_member(state, &self.local, self.incarnation).is_some();
        // After a common boot, the state of the other node may be that of its previous run.
        let is_outdated = || state.holders(id).any(|node| *node != self.local && !self.is_current(state, node));

        let next = match sighting {
            Sighting::Reported => self.may_be_blocked(resource).then_some(sighting),
            Sighting::Found(at) if !resource.is_active() && now.since(at) > REPORTED_WITHIN => None,
            Sighting::Found(_) if !is_member => Some(sighting),
            Sighting::Found(_) if self.is_wanted(id) || (!resource.is_active() && is_outdated()) => None,
            Sighting::Found(_) if state.wire_version < OVERRIDES_WIRE_VERSION => {
                resource.is_active().then_some(sighting)
            }
            Sighting::Found(_) => {
                let report = ReportKind::Unexpected { response: self.multiple_active(id) };
                self.outbox.push(id, self.applied_index(), report);
                Some(Sighting::Reported)
            }
        };

        if let Some(resource) = self.resources.get_mut(id) {
            resource.sighting = next;
            next.iter().for_each(|_| self.index.await_any_change(&resource.group));
        }
    }
}
