//! Examines a script outside the operations of its resource, without side effects.

use super::find::find_script;
use super::record::ServiceRecord;
use super::status::{StatusResponse, StatusVerdict};
use super::{ActionSupport, CallingConvention, ScriptFile, ScriptOperation, ScriptSource, Scripts};
use crate::cancel::Cancel;
use crate::check::run_command;
use crate::process::{ProcessResult, Termination};
use crate::queue::OperationQueue;
use crate::readiness::{ReadinessContext, TEST_TIMEOUT};
use hearth_types::{OpAction, OpId, OpRequest, ReadinessError, ResourceSpec};
use std::path::Path;
use std::time::Duration;

/// Calls a script with the action `name`, in turn with the operations of its resource. Returns `None` if it did not finish.
pub(super) async fn call_action(
    scripts: &Scripts,
    spec: &ResourceSpec,
    script: &ScriptFile,
    name: &str,
    timeout: Duration,
) -> Option<ProcessResult> {
    let action = OpAction::Probe;
    let (resource, options) = (spec.clone().into(), Default::default());
    let request = &OpRequest { id: OpId(0), action, resource, timeout, lifetime: None, not_after: None, options };
    let operation = &ScriptOperation {
        scripts,
        request,
        time_limit: timeout,
        script: script.clone(),
        source: ScriptSource::read(&script.path, script.convention, 0),
        processes: scripts.process_tracker(&spec.id),
        record: ServiceRecord::default(),
        service: None,
    };
    let call = |cancel: Cancel| async move { operation.invoke(name, timeout, &cancel).await };
    OperationQueue::for_request(scripts, request).run(action, &Cancel::never(), call).await?.ok()
}

/// Returns whether the script of a resource reports it as running, or else the quoted output. Returns `None` if the script has no
/// `status` action that is safe to call.
pub async fn query_status(scripts: &Scripts, spec: &ResourceSpec, timeout: Duration) -> Option<Result<bool, String>> {
    let script = find_script(scripts, spec).ok()?;
    if ScriptSource::read(&script.path, script.convention, spec.args.len()).actions != ActionSupport::Status {
        return None;
    }
    let name = if script.convention == CallingConvention::Ocf { "monitor" } else { "status" };
    let response = StatusResponse::new(script.convention, &call_action(scripts, spec, &script, name, timeout).await?);
    Some(match response.verdict {
        StatusVerdict::Running => Ok(true),
        StatusVerdict::Stopped => Ok(false),
        _ => Err(response.quoted_output()),
    })
}

/// Returns why a program cannot run at all: its interpreter is missing, or it is a shell script with invalid syntax.
pub async fn find_syntax_error(scripts: &Scripts, path: &Path) -> Option<String> {
    let network = &Default::default();
    let context = ReadinessContext {
        scripts,
        network,
        absent_mounts: &[],
        virtual_ips: &[],
        follows_script: true,
        may_call_agents: false,
    };
    if let Err(ReadinessError::Failed(reason)) = context.test_program(path) {
        return Some(reason);
    }

    let text = String::from_utf8_lossy(&std::fs::read(path).ok()?).into_owned();
    let mut words = text.lines().next()?.strip_prefix("#!")?.split_whitespace();
    let shell = words.find(|word| matches!(word.rsplit('/').next(), Some("sh" | "bash" | "dash")))?;
    // `shopt` changes the syntax of bash, and is not executed here.
    let options: &[&str] = if text.contains("extglob") { &["-O", "extglob", "-n"] } else { &["-n"] };
    let args: Vec<String> = options.iter().map(ToString::to_string).chain([path.display().to_string()]).collect();
    let (finished, _) = run_command(scripts, shell, &args, TEST_TIMEOUT).await.ok()?;
    let error = finished.output.lines().find(|line| line.contains(&*path.to_string_lossy()))?;
    matches!(finished.termination, Termination::Exited(1..)).then(|| error.to_owned())
}
