//! Applying changed parameters without a restart.

use super::find::{self, Manner};
use super::{Call, Scripts, ocf};
use crate::cancel::Cancel;
use hearth_types::{OpOutcome, ResourceKind, ResourceSpec, ScriptName};

/// The OCF exit code for an action that the agent does not implement.
const UNIMPLEMENTED: i32 = 3;

/// Returns the agent action that applies the `changed` parameters to a running resource, or `None` if they need a restart.
///
/// It queries the agent's meta-data on this node, so it needs the tokio runtime. Without meta-data the result is `None`.
pub async fn reload_action(scripts: &Scripts, resource: &ResourceSpec, changed: &[String]) -> Option<&'static str> {
    let found = find::find(scripts, resource).ok().filter(|found| found.manner == Manner::Ocf);
    let found = found.filter(|_| is_run_by_ocf_agent(resource))?;
    ocf::known(scripts, &found.path).await?.reload_action(changed)
}

/// Returns false for scripts and units, and for OCF agents that Hearth replaces with native code.
pub(crate) fn is_run_by_ocf_agent(resource: &ResourceSpec) -> bool {
    resource.kind == ResourceKind::Script
        && matches!(ScriptName::of(&resource.agent), ScriptName::Ocf { .. })
        && crate::runner::balancer(resource).is_none()
}

/// Returns the outcome of a reload for which the agent was not called.
pub(crate) fn cannot_reload(resource: &ResourceSpec) -> OpOutcome {
    let message = format!("{} cannot apply this change without a restart", resource.agent);
    OpOutcome::Failed { code: Some(UNIMPLEMENTED), message }
}

pub(super) async fn run(call: &Call<'_>, cancel: &Cancel) -> OpOutcome {
    match reload_action(call.scripts, &call.request.resource, &call.request.options.changed).await {
        Some(action) => call.ask(action, cancel).await,
        None => cannot_reload(&call.request.resource),
    }
}
