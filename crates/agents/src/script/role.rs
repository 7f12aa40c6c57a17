//! The right to be the promoted copy of an OCF agent (R-TAKE-3): `promote` takes it, `demote` gives it back, and the monitor
//! says who has it.

use super::{Call, reload, stop, unknown};
use crate::cancel::Cancel;
use crate::process::Ending;
use hearth_types::{Instance, NodeName, OpAction, OpOutcome, OpRequest, ResourceSpec};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How soon a monitor is asked again that does not say yet what was done.
const PAUSE: Duration = Duration::from_millis(200);

/// What a monitor says of a copy.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Promoted,
    /// It runs.
    Unpromoted,
    /// It does not run.
    Stopped,
}

/// The copy on this node that a right is about; none: the request is for no right.
pub(super) fn copy_of(request: &OpRequest, node: &NodeName) -> Option<OpRequest> {
    if !request.resource.is_promoted_role() {
        return None;
    }
    let mut copy: ResourceSpec = (*request.resource).clone();
    copy.id = Instance::OnNode(node.as_str()).id(copy.primitive());
    Some(OpRequest { resource: Arc::new(copy), ..request.clone() })
}

/// Does one operation on the right. `call` is for the copy.
pub(super) async fn run(call: &Call<'_>, cancel: &Cancel, remark: &mut Option<String>) -> OpOutcome {
    let changed = &call.request.options.changed;
    match call.request.action {
        OpAction::Probe => match role(call, call.request.timeout, cancel).await {
            Ok(Role::Promoted) => OpOutcome::Ok,
            Ok(_) => OpOutcome::NotRunning,
            Err(outcome) => outcome,
        },
        OpAction::Monitor => match role(call, call.request.timeout, cancel).await {
            Ok(Role::Promoted) => OpOutcome::Ok,
            Ok(Role::Unpromoted) => failed("the instance is running, but is no longer promoted"),
            Ok(Role::Stopped) => OpOutcome::NotRunning,
            Err(outcome) => outcome,
        },
        OpAction::Start => promote(call, cancel).await,
        OpAction::Stop => demote(call, cancel, remark).await,
        // The instance's own reload calls the agent.
        OpAction::Reload => match reload::reload_action(call.scripts, &call.request.resource, changed).await {
            Some(_) => OpOutcome::Ok,
            None => reload::cannot_reload(&call.request.resource),
        },
        _ => OpOutcome::Ok,
    }
}

fn failed(message: &str) -> OpOutcome {
    OpOutcome::Failed { code: None, message: message.to_owned() }
}

async fn role(call: &Call<'_>, timeout: Duration, cancel: &Cancel) -> Result<Role, OpOutcome> {
    let finished = call.call("status", timeout, cancel).await?;
    match finished.ending {
        // Impaired is promoted all the same.
        Ending::Exited(8 | 191) => Ok(Role::Promoted),
        Ending::Exited(0 | 190) => Ok(Role::Unpromoted),
        Ending::Exited(7) => Ok(Role::Stopped),
        ending => Err(call.refused("status", ending, &finished)),
    }
}

async fn promote(call: &Call<'_>, cancel: &Cancel) -> OpOutcome {
    let deadline = Instant::now() + call.request.timeout;
    let finished = match call.call("promote", call.request.timeout, cancel).await {
        Ok(finished) => finished,
        Err(outcome) => return outcome,
    };
    if finished.ending != Ending::Exited(0) {
        return call.refused("promote", finished.ending, &finished);
    }
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        match role(call, left.max(PAUSE), cancel).await {
            Ok(Role::Promoted) => return OpOutcome::Ok,
            Ok(Role::Stopped) => return failed("promote reported success, but the instance is not running"),
            Err(OpOutcome::Cancelled) => return OpOutcome::Cancelled,
            _ if left <= PAUSE => return failed("promote reported success, but the instance is not promoted"),
            _ => tokio::time::sleep(PAUSE).await,
        }
    }
}

/// A copy that cannot be demoted is stopped, by all means: else nobody else may be promoted.
async fn demote(call: &Call<'_>, cancel: &Cancel, remark: &mut Option<String>) -> OpOutcome {
    let timeout = call.request.timeout;
    let why = match call.call("demote", timeout, cancel).await {
        Ok(finished) => match role(call, timeout, cancel).await {
            Ok(Role::Unpromoted | Role::Stopped) => return OpOutcome::Ok,
            Ok(Role::Promoted) if finished.ending == Ending::Exited(0) => {
                "demote reported success, but the instance is still promoted".to_owned()
            }
            Err(OpOutcome::Cancelled) => return OpOutcome::Cancelled,
            Err(outcome) if finished.ending == Ending::Exited(0) => {
                format!("demote reported success, but the check after it failed: {}", said(outcome))
            }
            _ => said(call.refused("demote", finished.ending, &finished)),
        },
        Err(OpOutcome::Cancelled) => return OpOutcome::Cancelled,
        Err(outcome) => said(outcome),
    };
    let outcome = stop::run(call, cancel, remark).await.unwrap_or_else(|error| unknown(&error, cancel));
    if outcome == OpOutcome::Ok {
        let more = remark.take().map(|more| format!("; {more}")).unwrap_or_default();
        *remark = Some(format!("{why}; the instance was stopped instead{more}"));
    }
    outcome
}

fn said(outcome: OpOutcome) -> String {
    match outcome {
        OpOutcome::Failed { message, .. } | OpOutcome::TimedOut { message } => message,
        _ => String::new(),
    }
}
