//! Applies a changed definition to a running resource: by a restart, by a reload, or not at all.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_types::{OpAction, OpOutcome, OpResult, ResourceId, ResourceSpec, Timestamp};

use crate::evaluation::{ResourceEvaluation, ResourceIntent};
use crate::executor::emit_event;
use crate::local::{LocalResource, ResourcePhase, RunningOp};
use crate::outcome::failure_of;
use crate::{Executor, ExecutorOutput, ResourceEventKind};

/// The exit code of a reload that was not attempted because the agent does not support it for these parameters.
const EXIT_UNIMPLEMENTED: i32 = 3;

/// Returns true if two definitions are equivalent, so that a resource started with `old` needs no restart or reload for
/// `new`.
///
/// Meta attributes, timeouts and the order of parameters make no difference. The positional arguments of a haresources
/// script are part of its id, so they are never compared here.
pub(crate) fn is_same_definition(old: &ResourceSpec, new: &ResourceSpec) -> bool {
    is_same_agent(old, new) && (old.args == new.args || changed_parameters(old, new).is_empty())
}

fn is_same_agent(old: &ResourceSpec, new: &ResourceSpec) -> bool {
    old.class == new.class && old.agent == new.agent && old.kind == new.kind
}

/// Returns the names of the parameters that were changed, added or removed.
pub(crate) fn changed_parameters(old: &ResourceSpec, new: &ResourceSpec) -> Vec<String> {
    let (old, new): (BTreeSet<&String>, BTreeSet<&String>) =
        (old.configured_args().collect(), new.configured_args().collect());
    let names = old.symmetric_difference(&new).map(|arg| arg.split_once('=').map_or(arg.as_str(), |(name, _)| name));
    names.collect::<BTreeSet<&str>>().into_iter().map(String::from).collect()
}

impl LocalResource {
    /// Returns true if the resource is running with an outdated definition. Always false for a promoted role, because
    /// changes are applied to its clone instance.
    pub(crate) fn has_outdated_definition(&self) -> bool {
        self.started_spec.as_ref().is_some_and(|running| !is_same_definition(running, &self.spec))
            && !self.spec.is_promoted_role()
    }

    /// Returns true if only a restart can apply the new definition.
    pub(crate) fn needs_restart(&self) -> bool {
        self.has_outdated_definition() && !self.may_reload()
    }

    /// Returns true if the new definition may be applied by a reload. Whether the reload succeeds depends on the
    /// agent's meta-data.
    fn may_reload(&self) -> bool {
        let differs_in_parameters =
            self.started_spec.as_ref().is_some_and(|running| is_same_agent(running, &self.spec));
        self.spec.is_ocf() && differs_in_parameters && self.state == ResourcePhase::Running && !self.reload_failed
    }
}

impl Executor {
    /// Returns true if a managed resource is running with outdated parameters that a reload may still apply.
    pub fn is_reloading(&self) -> bool {
        self.resources.iter().any(|(id, resource)| {
            let is_left_alone =
                || self.intent_of(resource) == ResourceIntent::HandsOff || self.is_blocked_by_failure(id);
            resource.has_outdated_definition() && resource.may_reload() && !resource.is_stalled && !is_left_alone()
        })
    }

    pub(crate) fn reload_if_due(
        &mut self,
        id: &ResourceId,
        evaluation: &ResourceEvaluation,
        out: &mut Vec<ExecutorOutput>,
    ) {
        let Some(resource) =
            self.resources.get(id).filter(|resource| resource.op.is_none() && resource.has_outdated_definition())
        else {
            return;
        };
        if evaluation.intent(id) == ResourceIntent::Run
            && self.can_apply_changes()
            && !resource.needs_restart()
            && !evaluation.must_stop(id)
            && !self.promoted_roles_of(resource).any(LocalResource::is_changing_state)
            && !evaluation.probing
        {
            let spec = resource.spec.clone();
            self.issue_operation(id, OpAction::Reload, spec, out);
        }
    }

    pub(crate) fn on_reload_finished(
        &mut self,
        now: Timestamp,
        id: &ResourceId,
        op: &RunningOp,
        result: &OpResult,
        out: &mut Vec<ExecutorOutput>,
    ) {
        let Some(resource) = self.resources.get_mut(id) else { return };
        resource.monitors_due.clear();
        resource.monitor_at = resource.first_monitor_at(id, now);

        if let Some((code, message)) = failure_of(&result.outcome) {
            resource.reload_failed = true;
            if code != Some(EXIT_UNIMPLEMENTED) && result.outcome != OpOutcome::Cancelled {
                emit_event(
                    out,
                    ResourceEventKind::ReloadFailed,
                    Some(id),
                    &format!("reload failed, so it will be restarted: {message}"),
                );
            }
            return;
        }

        resource.started_spec =
            Some(if is_same_definition(&op.spec, &resource.spec) { resource.spec.clone() } else { op.spec.clone() });
        emit_event(
            out,
            ResourceEventKind::Reloaded,
            Some(id),
            &format!("reloaded in {} ms", result.duration.as_millis()),
        );

        let roles: Vec<ResourceId> =
            self.promoted_roles_of(&self.resources[id]).map(|role| role.spec.id.clone()).collect();
        for role in roles {
            if let Some(resource) = self.resources.get_mut(&role).filter(|resource| resource.started_spec.is_some()) {
                resource.started_spec = Some(resource.spec.clone());
                resource.monitor_at = resource.first_monitor_at(&role, now);
            }
        }
    }
}
