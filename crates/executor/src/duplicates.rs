//! Reports instances that Hearth did not start, so that the cluster can apply `multiple-active`.

use core::time::Duration;
use hearth_cib::{OVERRIDES_FROM, ReportKind};
use hearth_types::{MultipleActive, ResourceId, Timestamp};
use serde::{Deserialize, Serialize};

use crate::Executor;
use crate::local::{Local, State};
use crate::outbox::admitted;

/// How long an instance that has been stopped is still reported. Later, the other instance may have started after that stop.
const REPORTED_WITHIN: Duration = Duration::from_secs(60);

/// The progress of the report on such an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Sighting {
    /// It was found at this time, and the report waits until this node is a member.
    Found(Timestamp),
    /// It has been reported.
    Reported,
}

impl Executor {
    fn multiple_active(&self, id: &ResourceId) -> MultipleActive {
        self.failing.of(id).multiple_active.unwrap_or_default()
    }

    /// Notes that a probe has found a resource running. In maintenance, an operator may start resources anywhere.
    pub(crate) fn note_sighting(&mut self, now: Timestamp, id: &ResourceId) {
        let is_explained = self.adoptable.contains_key(id)
            || self.is_in_maintenance(id)
            || self.is_only_monitored(id)
            || self.record.as_ref().is_some_and(|record| record.migrations.contains_key(id));
        if self.multiple_active(id) != MultipleActive::StopUnexpected
            && !is_explained
            && let Some(it) = self.resources.get_mut(id)
        {
            it.sighting = Some(Sighting::Found(now));
        }
    }

    /// Returns true if an instance must be left running because `multiple-active=block` may turn out to apply.
    pub(crate) fn may_be_blocked(&self, it: &Local) -> bool {
        let (Some(sighting), Some(record)) = (it.sighting, &self.record) else { return false };
        let id = &it.spec.id;
        let is_undecided = matches!(sighting, Sighting::Found(_))
            || self.outbox.newest(id).is_some()
            || record.nodes.iter().any(|(name, node)| record.is_admitted(name) && !node.probed && self.responds(name));
        is_undecided
            && self.multiple_active(id) == MultipleActive::Block
            && record.wire_version >= OVERRIDES_FROM
            && it.state == State::Running
            && it.can_rest()
            && !self.stop_everything
            && !self.context.is_releasing
    }

    /// Reports a sighting as soon as the cluster state is current and can express it.
    pub(crate) fn report_sighting(&mut self, now: Timestamp, id: &ResourceId) {
        let Some((it, record)) = self.resources.get(id).zip(self.record.as_ref()) else { return };
        let Some(sighting) = it.sighting else { return };
        let is_member = admitted(record, &self.local, self.incarnation).is_some();
        // After a common boot, the state of the other node may be that of its previous run.
        let is_outdated = || record.holders(id).any(|node| *node != self.local && !self.is_current(record, node));
        let next = match sighting {
            Sighting::Reported => self.may_be_blocked(it).then_some(sighting),
            Sighting::Found(at) if !it.holds() && now.since(at) > REPORTED_WITHIN => None,
            Sighting::Found(_) if !is_member => Some(sighting),
            Sighting::Found(_) if self.wanted(id) || (!it.holds() && is_outdated()) => None,
            Sighting::Found(_) if record.wire_version < OVERRIDES_FROM => it.holds().then_some(sighting),
            Sighting::Found(_) => {
                let report = ReportKind::Unexpected { response: self.multiple_active(id) };
                self.outbox.push(id, self.applied(), report);
                Some(Sighting::Reported)
            }
        };
        if let Some(it) = self.resources.get_mut(id) {
            it.sighting = next;
            next.iter().for_each(|_| self.index.await_any_change(&it.group));
        }
    }
}
