//! Applies a changed definition to a running resource: by a restart, by a reload, or not at all.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_types::{OpAction, OpOutcome, OpResult, ResourceId, ResourceSpec, Timestamp};

use crate::executor::note;
use crate::finish::failure_of;
use crate::local::{Local, Running, State};
use crate::survey::{Intent, Survey};
use crate::{Executor, ExecutorOutput, NoteKind};

/// The exit code of a reload that was not attempted because the agent does not support it for these parameters.
const UNIMPLEMENTED: i32 = 3;

/// Returns true if a resource that was started as `one` needs no action to run as `other`.
///
/// Meta attributes, timeouts and the order of parameters make no difference. The positional arguments of a haresources script are
/// part of its id, so they are never compared here.
pub(crate) fn same_thing(one: &ResourceSpec, other: &ResourceSpec) -> bool {
    is_same_agent(one, other) && (one.args == other.args || changed_parameters(one, other).is_empty())
}

fn is_same_agent(one: &ResourceSpec, other: &ResourceSpec) -> bool {
    one.class == other.class && one.agent == other.agent && one.kind == other.kind
}

/// Returns the names of the parameters that were changed, added or removed.
pub(crate) fn changed_parameters(one: &ResourceSpec, other: &ResourceSpec) -> Vec<String> {
    let (one, other): (BTreeSet<&String>, BTreeSet<&String>) = (one.own_args().collect(), other.own_args().collect());
    let names = one.symmetric_difference(&other).map(|arg| arg.split_once('=').map_or(arg.as_str(), |(name, _)| name));
    names.collect::<BTreeSet<&str>>().into_iter().map(String::from).collect()
}

impl Local {
    /// Returns true if the resource is running with an outdated definition. A promoted role follows its clone instance instead.
    pub(crate) fn changed(&self) -> bool {
        self.running.as_ref().is_some_and(|running| !same_thing(running, &self.spec)) && !self.spec.is_promoted_role()
    }

    /// Returns true if only a restart can apply the new definition.
    pub(crate) fn needs_restart(&self) -> bool {
        self.changed() && !self.may_reload()
    }

    /// Returns true if a reload is worth trying. The agent's meta-data decides whether it succeeds.
    fn may_reload(&self) -> bool {
        let differs_in_parameters = self.running.as_ref().is_some_and(|running| is_same_agent(running, &self.spec));
        self.spec.is_ocf() && differs_in_parameters && self.state == State::Running && !self.reload_failed
    }
}

impl Executor {
    /// Returns true if a managed resource is running with outdated parameters that a reload may still apply.
    pub fn is_reloading(&self) -> bool {
        self.resources.iter().any(|(id, it)| it.changed() && it.may_reload() && !self.is_left_alone(id))
    }

    pub(crate) fn reload(&mut self, id: &ResourceId, survey: &Survey, out: &mut Vec<ExecutorOutput>) {
        let Some(it) = self.resources.get(id).filter(|it| it.op.is_none() && it.changed()) else { return };
        if survey.intent(id) == Intent::Run && self.applies_changes() && !survey.must_stop(id) && !survey.probing {
            let spec = it.spec.clone();
            self.order(id, OpAction::Reload, spec, out);
        }
    }

    pub(crate) fn reload_ended(
        &mut self,
        now: Timestamp,
        id: &ResourceId,
        op: &Running,
        result: &OpResult,
        out: &mut Vec<ExecutorOutput>,
    ) {
        let Some(it) = self.resources.get_mut(id) else { return };
        it.monitors_due.clear();
        it.monitor_at = it.first_monitor(id, now);
        if let Some((code, message)) = failure_of(&result.outcome) {
            it.reload_failed = true;
            if code != Some(UNIMPLEMENTED) && result.outcome != OpOutcome::Cancelled {
                note(
                    out,
                    NoteKind::ReloadFailed,
                    Some(id),
                    &format!("reload failed, so it will be restarted: {message}"),
                );
            }
            return;
        }
        it.running = Some(if same_thing(&op.spec, &it.spec) { it.spec.clone() } else { op.spec.clone() });
        note(out, NoteKind::Reloaded, Some(id), &format!("reloaded in {} ms", result.took.as_millis()));
        let roles: Vec<ResourceId> = self.roles_of(&self.resources[id]).map(|role| role.spec.id.clone()).collect();
        for role in roles {
            if let Some(it) = self.resources.get_mut(&role).filter(|it| it.running.is_some()) {
                it.running = Some(it.spec.clone());
                it.monitor_at = it.first_monitor(&role, now);
            }
        }
    }
}
