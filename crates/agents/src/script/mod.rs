//! Script agents (heartbeat-class scripts in resource.d, LSB scripts in init.d, and OCF agents) and systemd units.

mod absent;
mod bus;
mod distrust;
mod drop_ins;
mod environment;
mod file;
mod find;
mod ocf;
mod reload;
mod role;
mod service;
mod start;
mod state;
mod status;
mod stop;
mod systemd;
mod triggers;
mod unit;

pub use bus::SuspendInhibitor;
pub use drop_ins::RELEASED_UNITS;
pub(crate) use drop_ins::install_mount_drop_in;
pub use environment::Scripts;
pub use file::{CallingConvention, ScriptFile};
pub use ocf::query_metadata;
pub use reload::reload_action;
pub(crate) use reload::{is_run_by_ocf_agent, reload_unsupported_outcome};
pub use stop::MAX_STOP_OVERRUN;

use crate::cancel::Cancel;
use crate::operation::format_duration;
use crate::process::procfs::{self, format_list};
use crate::process::{self, Invocation, ProcessResult, ProcessTracker, ProcessWatch, Termination};
use distrust::UnreliableStatus;
use hearth_types::output::{OUTPUT_SEPARATOR, REPEATED_REASON_PREFIX, extract_failure_reason};
use hearth_types::{OpAction, OpOutcome, OpRequest, ResourceSpec, ScriptName};
use service::{SystemdService, UnitSnapshot};
use state::UnitState;
use status::{StatusResponse, StatusVerdict};
use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, Instant};

/// The time that a script's process group has to exit after SIGTERM.
const SIGTERM_GRACE: Duration = Duration::from_secs(3);
/// The OCF exit code for "not installed", which is the closest match for a missing script.
const NOT_INSTALLED: i32 = 5;
/// The OCF exit code for parameters that are invalid on this node.
const INVALID_PARAMETERS: i32 = 2;

/// The maximum number of status calls in one monitor, if systemd changes the unit while the script is running.
const STATUS_ATTEMPTS: u32 = 3;

/// The program or unit that runs a resource on this node.
enum Agent {
    Script(ScriptFile),
    Unit(SystemdService),
    /// A unit that cannot exist here, with the reason.
    NoUnit(anyhow::Error),
    /// Neither a script nor a unit, with the reason.
    NoScript(anyhow::Error),
}

/// Finds the agent of a resource. A plain name refers to a script, or else to the unit of that name.
async fn find_agent(
    scripts: &Scripts,
    resource: &ResourceSpec,
    timeout: Duration,
    cancel: &Cancel,
) -> io::Result<Agent> {
    let unit = |name| unit::service_by_name(scripts, name, timeout, cancel);
    let name = match ScriptName::parse(&resource.agent) {
        ScriptName::Unit(name) => return Ok(unit(name).map_or_else(Agent::NoUnit, Agent::Unit)),
        ScriptName::Plain(name) => Some(name).filter(|_| resource.args.is_empty() || is_primitive(resource)),
        ScriptName::Ocf { .. } => None,
    };

    let error = match find::find_script(scripts, resource) {
        Ok(script) => return Ok(Agent::Script(script)),
        Err(error) => error,
    };

    if let Some(Ok(service)) = name.map(unit) {
        let state = service.query_unit().await?;
        // A unit keeps running when its file is removed or masked.
        if state.load_state == "loaded" || !state.is_down() {
            return Ok(Agent::Unit(service));
        }
    }
    Ok(Agent::NoScript(error))
}

/// Returns true if a resource that has arguments comes from crm syntax. In haresources they are part of the id, after `::`.
fn is_primitive(resource: &ResourceSpec) -> bool {
    !resource.id.as_str().contains("::")
}

/// Returns the arguments of a script that precede the action. For a crm primitive, an init script gets no arguments,
/// and a script in resource.d gets the values of the parameters that are named 1, 2 and so on.
fn script_arguments(resource: &ResourceSpec, convention: CallingConvention) -> Vec<&str> {
    if !is_primitive(resource) {
        return resource.args.iter().map(String::as_str).collect();
    }
    let params = resource
        .args
        .iter()
        .filter_map(|arg| arg.split_once('='))
        .filter(|_| convention == CallingConvention::Heartbeat);
    let numbered: BTreeMap<u32, &str> = params.filter_map(|(name, value)| Some((name.parse().ok()?, value))).collect();
    numbered.into_values().collect()
}

/// One operation on a resource, together with the script that performs it.
struct ScriptOperation<'a> {
    scripts: &'a Scripts,
    request: &'a OpRequest,
    script: ScriptFile,
    processes: ProcessTracker,
    distrust: Option<UnreliableStatus>,
    /// The systemd unit of an init script.
    service: Option<SystemdService>,
}

/// Runs one operation through the resource's script or unit. `remark` receives a note for the operator about an
/// operation that succeeded.
pub(crate) async fn run(
    scripts: &Scripts,
    request: &OpRequest,
    cancel: &mut Cancel,
    remark: &mut Option<String>,
) -> OpOutcome {
    let outcome = dispatch(scripts, request, cancel, remark).await;
    outcome.unwrap_or_else(|error| unknown_state_outcome(&error, cancel))
}

/// Returns the outcome of an operation that could not determine the state of the resource. The resource remains "may be
/// active".
fn unknown_state_outcome(error: &io::Error, cancel: &Cancel) -> OpOutcome {
    match cancel.is_cancelled() {
        true => OpOutcome::Cancelled,
        false => OpOutcome::Failed { code: None, message: format!("may still be active: {error}") },
    }
}

async fn dispatch(
    scripts: &Scripts,
    request: &OpRequest,
    cancel: &mut Cancel,
    remark: &mut Option<String>,
) -> io::Result<OpOutcome> {
    let resource = &request.resource;
    let processes = scripts.process_tracker(&resource.id);
    let agent = find_agent(scripts, resource, request.timeout, cancel).await?;
    if matches!(request.action, OpAction::Start | OpAction::MigrateFrom) {
        absent::record_start(scripts, &resource.id, !matches!(agent, Agent::NoScript(_)));
    }

    let script = match agent {
        Agent::Script(script) => script,
        Agent::Unit(service) => return unit::run(&service, request, remark).await,
        Agent::NoUnit(error) => return Ok(unit::not_installed_outcome(format!("{error:#}"))),
        Agent::NoScript(error) => return absent::run(scripts, &processes, request, format!("{error:#}")).await,
    };

    let extended = ocf::extend_timeout(scripts, request, &script).await;
    let request = extended.as_ref().unwrap_or(request);
    if let Some(instance) = role::instance_request(request, &scripts.node) {
        let processes = scripts.process_tracker(&instance.resource.id);
        let operation =
            ScriptOperation { scripts, request: &instance, script, processes, distrust: None, service: None };
        return operation.mask_probe_failure(role::run(&operation, cancel, remark).await).await;
    }

    let service = SystemdService::for_init_script(scripts, &script, request.timeout, cancel);
    let mut operation = ScriptOperation { scripts, request, script, processes, distrust: None, service };
    operation.distrust = UnreliableStatus::load(&operation)?;
    match request.action {
        OpAction::Probe => operation.probe(cancel).await,
        OpAction::Monitor => operation.monitor(cancel).await,
        OpAction::Start => start::run(&operation, cancel, remark).await,
        OpAction::Stop => stop::run(&operation, cancel, remark).await,
        OpAction::Notify => Ok(operation.notify(cancel).await),
        OpAction::MigrateTo => Ok(operation.run_action("migrate_to", cancel).await),
        OpAction::MigrateFrom => Ok(operation.run_action("migrate_from", cancel).await),
        OpAction::Reload => Ok(reload::run(&operation, cancel).await),
    }
}

/// Returns a watch on the main processes of a running service, or `None` if no process is known.
pub(crate) async fn watch_processes(scripts: &Scripts, resource: &ResourceSpec) -> Option<ProcessWatch> {
    let (timeout, cancel) = (Duration::ZERO, Cancel::never());
    let leaders = match find_agent(scripts, resource, timeout, &cancel).await.ok()? {
        Agent::Unit(service) => service.main_processes().await.ok()?,
        Agent::Script(script) => {
            let main_processes =
                procfs::top_level_processes(scripts.process_tracker(&resource.id).service_processes().await.ok()?);
            match SystemdService::for_init_script(scripts, &script, timeout, &cancel)
                .filter(|_| main_processes.is_empty())
            {
                Some(service) => service.main_processes().await.ok()?,
                None => main_processes,
            }
        }
        Agent::NoUnit(_) | Agent::NoScript(_) => return None,
    };
    ProcessWatch::new(&leaders)
}

impl ScriptOperation<'_> {
    /// Calls the script once with `action` as its last argument.
    async fn invoke(&self, action: &str, timeout: Duration, cancel: &Cancel) -> Result<ProcessResult, OpOutcome> {
        let resource = &self.request.resource;
        let mut env = self.scripts.environment(&resource.id, &self.script);
        let args = match self.script.convention {
            CallingConvention::Ocf => {
                env.extend(ocf::action_environment(self, action, timeout));
                vec![self.action_name(action).into()]
            }
            CallingConvention::Heartbeat | CallingConvention::Lsb => {
                script_arguments(resource, self.script.convention).into_iter().chain([action]).map(Into::into).collect()
            }
        };

        let invocation =
            Invocation { program: self.script.path.clone(), args, env, stdin: None, timeout, grace: SIGTERM_GRACE };
        let finished = match action {
            // Some agents restart the service to change its role.
            "start" | "promote" | "demote" | "notify" | "migrate_from" | "reload" | "reload-agent" => {
                process::run_service(&invocation, &self.processes, cancel.clone()).await
            }
            _ => process::run(&invocation, cancel.clone()).await,
        };

        let finished = finished.map_err(|error| spawn_failure_outcome(&error))?;
        match finished.termination {
            Termination::Cancelled => Err(OpOutcome::Cancelled),
            Termination::TimedOut { all_exited } => {
                Err(OpOutcome::TimedOut { message: self.timeout_message(action, timeout, all_exited, &finished) })
            }
            Termination::Exited(_) | Termination::Signalled(_) => Ok(finished),
        }
    }

    /// Sends a notification. Only OCF agents support this action.
    async fn notify(&self, cancel: &Cancel) -> OpOutcome {
        if self.script.convention != CallingConvention::Ocf {
            return OpOutcome::Ok;
        }
        self.run_action("notify", cancel).await
    }

    /// Runs an action whose success is determined by the exit code alone.
    async fn run_action(&self, action: &str, cancel: &Cancel) -> OpOutcome {
        match self.invoke(action, self.request.timeout, cancel).await {
            Ok(finished) if finished.termination == Termination::Exited(0) => OpOutcome::Ok,
            Ok(finished) => self.failure_outcome(action, finished.termination, &finished),
            Err(outcome) => outcome,
        }
    }

    /// Returns the script's name for an action.
    fn action_name<'a>(&self, action: &'a str) -> &'a str {
        match (self.script.convention, action) {
            (CallingConvention::Ocf, "status") => "monitor",
            _ => action,
        }
    }

    /// Infers whether the resource is running from its processes or its last operation, because its status action is
    /// unreliable.
    async fn infer_state(&self, distrust: UnreliableStatus) -> io::Result<OpOutcome> {
        let is_running = (distrust.started && !distrust.has_processes) || self.has_processes().await?;
        Ok(if is_running { OpOutcome::Ok } else { OpOutcome::NotRunning })
    }

    /// Returns whether the resource is running, by its status and by what systemd reports about its unit.
    async fn probe(&self, cancel: &Cancel) -> io::Result<OpOutcome> {
        let outcome = match self.distrust {
            Some(distrust) => self.infer_state(distrust).await?,
            None => self.mask_probe_failure(self.probe_status(cancel).await?).await?,
        };

        let is_conclusive = matches!(outcome, OpOutcome::Ok | OpOutcome::NotRunning);
        let Some(service) = self.service.as_ref().filter(|_| is_conclusive) else { return Ok(outcome) };
        let snapshot = match service.snapshot().await {
            Err(_) if outcome == OpOutcome::Ok => return Ok(outcome),
            snapshot => snapshot?,
        };

        // A status that calls systemctl reports "stopped" during a restart, and when systemctl fails.
        let is_running = |unit: &UnitState| unit.is_running_service() || (unit.has_job && unit.has_been_active);
        let is_running = outcome == OpOutcome::Ok || snapshot.all().any(is_running);
        service.adopt(&snapshot.unit, is_running).await?;
        if is_running {
            return Ok(OpOutcome::Ok);
        }

        let leftovers = snapshot.all().map(UnitState::leftover_processes).collect::<io::Result<Vec<_>>>()?.concat();
        Ok(self.stopped_outcome(&leftovers))
    }

    /// Returns whether the resource is running, by the script's status and by the processes that exist.
    async fn probe_status(&self, cancel: &Cancel) -> io::Result<OpOutcome> {
        let response = match self.query_status(self.request.timeout, cancel).await {
            Ok((response, _)) if response.verdict == StatusVerdict::Running => response,
            Ok((response, finished)) if response.verdict == StatusVerdict::Unknown => {
                return Ok(self.failure_outcome("status", finished.termination, &finished));
            }
            Ok(_) => return Ok(self.stopped_outcome(&self.processes.cgroup_members().await?)),
            Err(outcome) => return Ok(outcome),
        };

        if self.script.convention == CallingConvention::Ocf || self.has_processes().await.unwrap_or(true) {
            return Ok(OpOutcome::Ok);
        }
        // Some scripts always exit with 0 and print nothing, so such a status alone does not prove that the service is
        // running. This node has not started the service, and a needless stop could disrupt it on its real owner.
        let unproven = self.script.convention == CallingConvention::Lsb
            && response.is_silent()
            && !self.has_similar_process().await?;
        Ok(if unproven || self.is_masked().await? { OpOutcome::NotRunning } else { OpOutcome::Ok })
    }

    /// Turns a probe that failed because the resource cannot run on this node into "stopped", unless the resource has processes.
    async fn mask_probe_failure(&self, outcome: OpOutcome) -> io::Result<OpOutcome> {
        let is_probe = self.request.action == OpAction::Probe;
        let cannot_run_here = |code| {
            code == NOT_INSTALLED || (code == INVALID_PARAMETERS && self.script.convention == CallingConvention::Ocf)
        };
        Ok(match outcome {
            OpOutcome::Failed { code: Some(code), message } if is_probe && cannot_run_here(code) => {
                if self.has_processes().await? {
                    OpOutcome::Failed { code: None, message: format!("{message}; the service is still running") }
                } else {
                    tracing::debug!(resource = %self.request.resource.id, "counts as stopped: {message}");
                    OpOutcome::NotRunning
                }
            }
            outcome => outcome,
        })
    }

    /// Returns the outcome of a probe whose status did not report "running", given the processes that remain.
    fn stopped_outcome(&self, remaining: &[procfs::ProcessStat]) -> OpOutcome {
        if remaining.is_empty() {
            return OpOutcome::NotRunning;
        }
        let message = format!(
            "{} does not report the service as running, but its processes still exist: {}",
            self.status_command(),
            format_list(remaining)
        );
        OpOutcome::Failed { code: None, message }
    }

    /// Returns true if the resource has processes, or its systemd unit is not down.
    async fn has_processes(&self) -> io::Result<bool> {
        if !self.processes.cgroup_members().await?.is_empty() || !self.processes.live_processes().await?.is_empty() {
            return Ok(true);
        }
        match &self.service {
            Some(service) => Ok(!service.query_unit().await?.is_down()),
            None => Ok(false),
        }
    }

    /// Returns true if the service may have been started outside the cluster: a process has its name, or is listed in a
    /// pid file of that name.
    async fn has_similar_process(&self) -> io::Result<bool> {
        let agent = self.request.resource.agent.clone();
        procfs::scan_in_background(move || procfs::is_running_by_name(&agent)).await
    }

    /// Returns true if the unit is masked and down. systemd then starts nothing, although the init script reports
    /// success.
    async fn is_masked(&self) -> io::Result<bool> {
        let Some(service) = &self.service else { return Ok(false) };
        let unit = service.query_unit().await?;
        Ok(unit.load_state == "masked" && unit.is_down())
    }

    fn status_command(&self) -> String {
        format!("`{} {}`", self.script.path.display(), self.action_name("status"))
    }

    /// Returns whether the resource is still running. For an init script, systemd's view of its unit and parts counts too.
    async fn monitor(&self, cancel: &Cancel) -> io::Result<OpOutcome> {
        let deadline = Instant::now() + self.request.timeout;
        let (mut timeout, mut attempts) = (self.request.timeout, 1);
        loop {
            let started_at = state::monotonic_now();
            let outcome = match self.distrust {
                Some(distrust) => self.infer_state(distrust).await?,
                None => self.status_outcome(timeout, cancel).await,
            };

            let Some(service) = &self.service else { return Ok(outcome) };
            let snapshot = match service.snapshot_after_restart(self.request).await {
                Ok(Some(snapshot)) => snapshot,
                Ok(None) => return Ok(OpOutcome::Ok),
                // The script has responded, and an unresponsive systemd is no reason to restart a service.
                Err(_) if outcome == OpOutcome::Ok && !cancel.is_cancelled() => return Ok(outcome),
                Err(error) => return Err(error),
            };

            timeout = deadline.saturating_duration_since(Instant::now());
            let is_stale = snapshot.all().any(|unit| unit.changed_at >= started_at);
            if !is_stale || attempts == STATUS_ATTEMPTS || timeout.is_zero() {
                let failure = self.describe_failed_part(&snapshot).filter(|_| outcome == OpOutcome::Ok);
                return Ok(failure.map_or(outcome, |message| OpOutcome::Failed { code: None, message }));
            }
            attempts += 1;
        }
    }

    /// Describes a failed part of the script's unit, if no other part is active. A unit that only starts others, as Debian's
    /// postgresql.service, stays active when they fail.
    fn describe_failed_part(&self, UnitSnapshot { unit, parts }: &UnitSnapshot) -> Option<String> {
        let has_no_active_part = unit.is_active() && !parts.iter().any(UnitState::is_active);
        let part = parts.iter().find(|part| has_no_active_part && part.state == "failed" && !part.has_job)?;
        Some(format!("{}, which {} starts, {}", part.name, self.request.resource.agent, part.describe_exit()))
    }

    /// Returns whether the resource is running, by the script's status alone.
    async fn status_outcome(&self, timeout: Duration, cancel: &Cancel) -> OpOutcome {
        match self.query_status(timeout, cancel).await {
            Ok((response, finished)) => match response.verdict {
                StatusVerdict::Running => OpOutcome::Ok,
                StatusVerdict::Stopped | StatusVerdict::Unclear => self.not_running_outcome(&finished),
                // A status call that was killed or could not check proves nothing about the resource.
                StatusVerdict::Unknown => self.failure_outcome("status", finished.termination, &finished),
            },
            Err(outcome) => outcome,
        }
    }

    /// Returns the outcome for a stopped resource. A monitor includes the OCF agent's exit reason, which tells the
    /// operator why the service died.
    fn not_running_outcome(&self, finished: &ProcessResult) -> OpOutcome {
        let reason = ocf::exit_reason(&finished.output).filter(|_| self.request.action == OpAction::Monitor);
        match reason {
            Some(reason) => OpOutcome::Failed {
                code: Some(status::OCF_NOT_RUNNING),
                message: format!("the service is not running: {reason}"),
            },
            None => OpOutcome::NotRunning,
        }
    }

    async fn query_status(
        &self,
        timeout: Duration,
        cancel: &Cancel,
    ) -> Result<(StatusResponse, ProcessResult), OpOutcome> {
        let finished = self.invoke("status", timeout, cancel).await?;
        Ok((StatusResponse::new(self.script.convention, &finished), finished))
    }

    /// Returns the outcome of a stop action that ran to completion.
    fn stop_outcome(&self, finished: &ProcessResult) -> OpOutcome {
        match finished.termination {
            Termination::Exited(0) => OpOutcome::Ok,
            ending => self.failure_outcome("stop", ending, finished),
        }
    }

    fn failure_outcome(&self, action: &str, ending: Termination, finished: &ProcessResult) -> OpOutcome {
        let (code, termination) = match ending {
            Termination::Exited(code) => (Some(code), format!("exited with {code}")),
            Termination::Signalled(signal) => (None, format!("was killed by signal {signal}")),
            Termination::TimedOut { .. } | Termination::Cancelled => (None, "did not finish".to_string()),
        };

        let message = match self.script.convention {
            CallingConvention::Ocf => ocf::failure_message(
                &self.request.resource.agent,
                self.action_name(action),
                code,
                &termination,
                &finished.output,
            ),
            _ => format!("{} {action} {termination}{}", self.script.path.display(), output_suffix(&finished.output)),
        };
        OpOutcome::Failed { code, message }
    }

    fn timeout_message(&self, action: &str, timeout: Duration, gone: bool, finished: &ProcessResult) -> String {
        let cleanup = match gone {
            true => "its process group was killed",
            false => "its process group was sent SIGKILL, but one process is stuck in the kernel",
        };
        let (path, action) = (self.script.path.display(), self.action_name(action));
        format!(
            "{path} {action} did not finish within {}; {cleanup}{}",
            format_duration(timeout),
            output_suffix(&finished.output)
        )
    }
}

/// Formats a script's output as the suffix of a message. The cluster state keeps only the end of a long message. If the
/// failure reason appears earlier in the output, it is therefore repeated at the end.
fn output_suffix(output: &str) -> String {
    const KEPT_TAIL_BYTES: usize = 400;
    if output.is_empty() {
        return "; it printed no output".to_string();
    }
    let reason = extract_failure_reason(output);
    let is_kept = output.rfind(&reason).map_or(output.len(), |index| output.len() - index) <= KEPT_TAIL_BYTES;
    if is_kept {
        format!("{OUTPUT_SEPARATOR}{output}")
    } else {
        format!("{OUTPUT_SEPARATOR}{output}\n{REPEATED_REASON_PREFIX}{reason}")
    }
}

/// Returns the outcome for a script that could not be spawned. A lack of memory, processes or file descriptors is
/// reported as a generic failure, not as "not installed".
fn spawn_failure_outcome(error: &process::SpawnError) -> OpOutcome {
    let (code, hint) = match error.cause.raw_os_error() {
        Some(libc::ENOEXEC) => (Some(NOT_INSTALLED), "; its first line must name its interpreter, as #!/bin/sh does"),
        Some(libc::ENOENT) => (Some(NOT_INSTALLED), "; the interpreter that its first line names is not installed"),
        Some(libc::EACCES) => (Some(NOT_INSTALLED), ""),
        _ => (None, ""),
    };
    OpOutcome::Failed { code, message: format!("{error}{hint}") }
}
