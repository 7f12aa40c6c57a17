//! Applies changed parameters or files without a restart.

use super::file::CallingConvention;
use super::service::SystemdService;
use super::{Agent, ScriptOperation, Scripts, find, find_agent, ocf};
use crate::cancel::Cancel;
use crate::driver::Driver;
use crate::queue::OperationQueue;
use anyhow::{Context, Result, bail, ensure};
use futures_util::future::BoxFuture;
use hearth_types::{OpAction, OpId, OpOutcome, OpRequest, ResourceKind, ResourceSpec, ScriptName};
use std::time::{Duration, SystemTime};

/// The time limit for a reload that an operator has requested. A stop of the resource waits for it.
const SERVICE_RELOAD_TIMEOUT: Duration = Duration::from_secs(30);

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

/// Makes a running service read its files again. Returns false if it has no such action.
///
/// # Errors
/// The service is not running on this node, or its reload has failed.
pub async fn reload_service(scripts: &Scripts, resource: &ResourceSpec) -> Result<bool> {
    if !matches!(Driver::for_resource(resource), Driver::Script) || resource.is_promoted_role() {
        return Ok(false);
    }
    let (timeout, resource, options) = (SERVICE_RELOAD_TIMEOUT, resource.clone().into(), Default::default());
    let request = OpRequest {
        id: OpId(0),
        action: OpAction::Reload,
        resource,
        timeout,
        lifetime: None,
        not_after: None,
        options,
    };
    let (queue, cancel) = (OperationQueue::for_request(scripts, &request), Cancel::never());
    queue
        .run(OpAction::Reload, &cancel, |cancel| reload_boxed(scripts, &request, cancel))
        .await
        .context("it was cancelled")?
}

/// Boxes the future, so that callers need not compile the code of all agents again.
fn reload_boxed<'a>(scripts: &'a Scripts, request: &'a OpRequest, cancel: Cancel) -> BoxFuture<'a, Result<bool>> {
    Box::pin(reload_in_turn(scripts, request, cancel))
}

async fn reload_in_turn(scripts: &Scripts, request: &OpRequest, mut cancel: Cancel) -> Result<bool> {
    let service = match find_agent(scripts, &request.resource, request.timeout, &cancel).await? {
        Agent::Unit(service) => Some(service),
        Agent::Script(script) if !String::from_utf8_lossy(&std::fs::read(&script.path)?).contains("reload") => {
            return Ok(false);
        }
        Agent::Script(script) => SystemdService::for_init_script(scripts, &script, request.timeout, &cancel),
        Agent::NoUnit(error) | Agent::NoScript(error) => return Err(error),
    };
    if let Some(service @ SystemdService { control, name }) = &service {
        if !control.systemctl(&["show", "--property=CanReload", name], request.timeout).await?.contains("CanReload=yes")
        {
            return Ok(false);
        }
        let began_at = SystemTime::now();
        let Err(error) = control.systemctl(&["reload", name], request.timeout).await else { return Ok(true) };
        bail!(service.logged_reason(began_at).await.unwrap_or_else(|| error.to_string()));
    }

    // The reload of some scripts starts a stopped service, which another node may be running by now.
    let monitor = OpRequest { action: OpAction::Monitor, ..request.clone() };
    ensure!(super::run(scripts, &monitor, &mut cancel, &mut None).await == OpOutcome::Ok, "it is not running there");
    match super::run(scripts, request, &mut cancel, &mut None).await {
        OpOutcome::Failed { code: Some(UNIMPLEMENTED), .. } => Ok(false),
        OpOutcome::Failed { message, .. } | OpOutcome::TimedOut { message } => bail!(message),
        outcome => Ok(outcome == OpOutcome::Ok),
    }
}

/// Runs a reload. One that changes no parameter is that of the service itself.
pub(super) async fn run(operation: &ScriptOperation<'_>, cancel: &Cancel) -> OpOutcome {
    if operation.request.options.changed_parameters.is_empty() {
        return operation.run_action("reload", cancel).await;
    }
    match reload_action(operation.scripts, &operation.request.resource, &operation.request.options.changed_parameters)
        .await
    {
        Some(action) => operation.run_action(action, cancel).await,
        None => reload_unsupported_outcome(&operation.request.resource),
    }
}
