//! Applies changed parameters without a restart.

use super::file::CallingConvention;
use super::{ScriptOperation, Scripts, find, ocf};
use crate::cancel::Cancel;
use hearth_types::{OpOutcome, ResourceKind, ResourceSpec, ScriptName};

/// The OCF exit code for an action that the agent does not implement.
const UNIMPLEMENTED: i32 = 3;

/// Returns the agent action that applies the `changed` parameters to a running resource, or `None` if they need a restart.
///
/// Queries the agent's metadata on this node, so it requires the tokio runtime. Without metadata, the result is `None`.
pub async fn reload_action(scripts: &Scripts, resource: &ResourceSpec, changed: &[String]) -> Option<&'static str> {
    let script = find::find_script(scripts, resource).ok().filter(|script| script.convention == CallingConvention::Ocf);
    let script = script.filter(|_| is_run_by_ocf_agent(resource))?;
    ocf::cached_metadata(scripts, &script.path).await?.reload_action(changed)
}

/// Returns true if an OCF agent runs the resource. Returns false for other scripts, for units, and for OCF agents that
/// Hearth replaces with native code.
pub(crate) fn is_run_by_ocf_agent(resource: &ResourceSpec) -> bool {
    resource.kind == ResourceKind::Script
        && matches!(ScriptName::parse(&resource.agent), ScriptName::Ocf { .. })
        && crate::balance::backend_for(resource).is_none()
}

/// Returns the outcome of a reload for which the agent was not called.
pub(crate) fn reload_unsupported_outcome(resource: &ResourceSpec) -> OpOutcome {
    let message = format!("{} cannot apply this change without a restart", resource.agent);
    OpOutcome::Failed { code: Some(UNIMPLEMENTED), message }
}

pub(super) async fn run(operation: &ScriptOperation<'_>, cancel: &Cancel) -> OpOutcome {
    match reload_action(operation.scripts, &operation.request.resource, &operation.request.options.changed_parameters)
        .await
    {
        Some(action) => operation.run_action(action, cancel).await,
        None => reload_unsupported_outcome(&operation.request.resource),
    }
}
