//! The promoted role of an OCF clone (R-TAKE-3). `promote` acquires it, `demote` releases it, and the monitor reports
//! which instance has it.

use super::{ScriptOperation, reload, stop, unknown_state_outcome};
use crate::cancel::Cancel;
use crate::process::Termination;
use hearth_types::{Instance, NodeName, OpAction, OpOutcome, OpRequest, ResourceSpec};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The interval between monitors while waiting for an instance to report that it is promoted.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The role of a clone instance, as its monitor reports it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Promoted,
    /// The instance is running, but is not promoted.
    Unpromoted,
    /// The instance is not running.
    Stopped,
}

/// Converts a request for a promoted role into one for this node's clone instance. Returns `None` for any other
/// request.
pub(super) fn instance_request(request: &OpRequest, node: &NodeName) -> Option<OpRequest> {
    if !request.resource.is_promoted_role() {
        return None;
    }
    let mut instance: ResourceSpec = (*request.resource).clone();
    instance.id = Instance::OnNode(node.as_str()).id(instance.primitive());
    Some(OpRequest { resource: Arc::new(instance), ..request.clone() })
}

/// Runs one operation on the promoted role. `operation` refers to the local clone instance.
pub(super) async fn run(operation: &ScriptOperation<'_>, cancel: &Cancel, remark: &mut Option<String>) -> OpOutcome {
    let changed = &operation.request.options.changed_parameters;
    match operation.request.action {
        OpAction::Probe => match query_role(operation, operation.request.timeout, cancel).await {
            Ok(Role::Promoted) => OpOutcome::Ok,
            Ok(_) => OpOutcome::NotRunning,
            Err(outcome) => outcome,
        },
        OpAction::Monitor => match query_role(operation, operation.request.timeout, cancel).await {
            Ok(Role::Promoted) => OpOutcome::Ok,
            Ok(Role::Unpromoted) => failure_outcome("the instance is running, but is no longer promoted"),
            Ok(Role::Stopped) => OpOutcome::NotRunning,
            Err(outcome) => outcome,
        },
        OpAction::Start => promote(operation, cancel).await,
        OpAction::Stop => demote(operation, cancel, remark).await,
        // The agent is called by the reload of the clone instance, so the promoted role only checks that a reload is
        // possible.
        OpAction::Reload => {
            match reload::reload_action(operation.scripts, &operation.request.resource, changed).await {
                Some(_) => OpOutcome::Ok,
                None => reload::reload_unsupported_outcome(&operation.request.resource),
            }
        }
        _ => OpOutcome::Ok,
    }
}

fn failure_outcome(message: &str) -> OpOutcome {
    OpOutcome::Failed { code: None, message: message.to_owned() }
}

async fn query_role(operation: &ScriptOperation<'_>, timeout: Duration, cancel: &Cancel) -> Result<Role, OpOutcome> {
    let finished = operation.invoke("status", timeout, cancel).await?;
    match finished.termination {
        // A degraded instance (191, 190) still has its role.
        Termination::Exited(8 | 191) => Ok(Role::Promoted),
        Termination::Exited(0 | 190) => Ok(Role::Unpromoted),
        Termination::Exited(7) => Ok(Role::Stopped),
        ending => Err(operation.failure_outcome("status", ending, &finished)),
    }
}

async fn promote(operation: &ScriptOperation<'_>, cancel: &Cancel) -> OpOutcome {
    let deadline = Instant::now() + operation.request.timeout;
    let finished = match operation.invoke("promote", operation.request.timeout, cancel).await {
        Ok(finished) => finished,
        Err(outcome) => return outcome,
    };
    if finished.termination != Termination::Exited(0) {
        return operation.failure_outcome("promote", finished.termination, &finished);
    }

    loop {
        let remaining = deadline.saturating_duration_since(Instant::now());
        match query_role(operation, remaining.max(POLL_INTERVAL), cancel).await {
            Ok(Role::Promoted) => return OpOutcome::Ok,
            Ok(Role::Stopped) => return failure_outcome("promote reported success, but the instance is not running"),
            Err(OpOutcome::Cancelled) => return OpOutcome::Cancelled,
            _ if remaining <= POLL_INTERVAL => {
                return failure_outcome("promote reported success, but the instance is not promoted");
            }
            _ => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}

/// Demotes the instance. If that fails, stops it with full escalation, because no other instance could be promoted
/// otherwise.
async fn demote(operation: &ScriptOperation<'_>, cancel: &Cancel, remark: &mut Option<String>) -> OpOutcome {
    let timeout = operation.request.timeout;
    let reason = match operation.invoke("demote", timeout, cancel).await {
        Ok(finished) => match query_role(operation, timeout, cancel).await {
            Ok(Role::Unpromoted | Role::Stopped) => return OpOutcome::Ok,
            Ok(Role::Promoted) if finished.termination == Termination::Exited(0) => {
                "demote reported success, but the instance is still promoted".to_owned()
            }
            Err(OpOutcome::Cancelled) => return OpOutcome::Cancelled,
            Err(outcome) if finished.termination == Termination::Exited(0) => {
                format!("demote reported success, but the check after it failed: {}", error_message(outcome))
            }
            _ => error_message(operation.failure_outcome("demote", finished.termination, &finished)),
        },
        Err(OpOutcome::Cancelled) => return OpOutcome::Cancelled,
        Err(outcome) => error_message(outcome),
    };

    let outcome =
        stop::run(operation, cancel, remark).await.unwrap_or_else(|error| unknown_state_outcome(&error, cancel));
    if outcome == OpOutcome::Ok {
        let details = remark.take().map(|details| format!("; {details}")).unwrap_or_default();
        *remark = Some(format!("{reason}; the instance was stopped instead{details}"));
    }
    outcome
}

fn error_message(outcome: OpOutcome) -> String {
    match outcome {
        OpOutcome::Failed { message, .. } | OpOutcome::TimedOut { message } => message,
        _ => String::new(),
    }
}
