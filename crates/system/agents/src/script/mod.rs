//! Script agents (heartbeat-class scripts in resource.d, LSB scripts in init.d, and OCF agents) and systemd units.

mod absent;
mod bus;
mod conditions;
mod containers;
mod drop_ins;
mod earlier_call;
mod environment;
mod file;
mod find;
mod ocf;
mod prerequisites;
mod query;
mod readiness;
mod record;
mod reload;
mod role;
mod service;
mod source;
mod start;
mod state;
mod status;
mod stop;
mod systemd;
pub(crate) mod time_limit;
mod trial;
mod triggers;
mod unit;
mod upgrade;
mod validation;

pub use bus::Inhibitor;
pub use containers::ENGINE_UNITS;
pub(crate) use drop_ins::install_mount_drop_in;
pub use drop_ins::{RELEASED_UNITS, mount_unit};
pub use environment::Scripts;
pub use file::{CallingConvention, ScriptFile};
pub use ocf::query_metadata;
pub(crate) use readiness::test_agent;
pub(crate) use reload::{is_run_by_ocf_agent, reload_unsupported_outcome};
pub use reload::{reload_action, reload_service};
pub use source::{ActionSupport, ScriptSource};
pub use stop::MAX_STOP_OVERRUN;
pub use systemd::is_system_stopping;
pub use trial::{find_syntax_error, query_status};
pub use upgrade::PackageManager;

use crate::cancel::Cancel;
use crate::operation::format_duration;
use crate::process::{self, Invocation, ProcessResult, ProcessTracker, ProcessWatch, Termination, procfs};
use hearth_types::output::{OUTPUT_SEPARATOR, REPEATED_REASON_PREFIX, extract_failure_reason};
use hearth_types::{OpAction, OpOutcome, OpRequest, ResourceSpec, ScriptName};
use record::{ServiceRecord, StatusQuality};
use service::SystemdService;
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;
use time_limit::{LONG_LIMIT, NO_LIMIT, timeout_advice};

/// The time that a script's process group has to exit after SIGTERM.
const SIGTERM_GRACE: Duration = Duration::from_secs(3);
/// The OCF exit code for "not installed", which is the closest match for a missing script.
const NOT_INSTALLED: i32 = 5;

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
        ScriptName::Plain(name) => (resource.args.is_empty() || is_primitive(resource)).then_some(name),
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
        let reason = match state.load_state.as_str() {
            "not-found" => format!("there is no systemd unit {}", service.name),
            other => format!("systemd cannot load {} ({other})", service.name),
        };
        return Ok(Agent::NoScript(anyhow::anyhow!("{reason}, and {error:#}")));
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
    /// The time after which a start or stop is killed. It is at least the request's timeout.
    time_limit: Duration,
    script: ScriptFile,
    source: ScriptSource,
    processes: ProcessTracker,
    /// The record of the service when the operation began.
    record: ServiceRecord,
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
    let mut agent = find_agent(scripts, resource, request.timeout, cancel).await?;
    if let Some(path) = ServiceRecord::load(scripts, &resource.id)?.script
        && is_substitute(&agent, &path)
    {
        // The substitute may not know the service, and would then confirm a stop that has not happened.
        let probe = OpRequest { action: OpAction::Probe, ..request.clone() };
        if Box::pin(run_agent(scripts, agent, &probe, cancel, &mut None)).await? == OpOutcome::Ok {
            agent = find_agent(scripts, resource, request.timeout, cancel).await?;
        } else {
            agent = Agent::NoScript(anyhow::anyhow!("{} is missing or not executable", path.display()));
        }
    }
    if matches!(request.action, OpAction::Start | OpAction::MigrateFrom) {
        absent::record_start(scripts, &resource.id, !matches!(agent, Agent::NoScript(_)));
    }
    if matches!(agent, Agent::Script(_)) && matches!(request.action, OpAction::Probe | OpAction::Start) {
        // Any script may call an engine.
        Box::pin(drop_ins::install_guard(scripts, &[], cancel)).await;
    }
    let containers = containers::ForeignContainers::find(scripts, &agent, resource);
    let outcome = run_agent(scripts, agent, request, cancel, remark).await?;
    Ok(match containers {
        Some(containers) => Box::pin(containers.follow(scripts, request, outcome, cancel)).await,
        None if containers::has_found_sick_copy(request, &outcome) => OpOutcome::Ok,
        None => outcome,
    })
}

/// Returns true if the agent has only the name in common with the script at `path`, which started the service.
fn is_substitute(agent: &Agent, path: &std::path::Path) -> bool {
    match agent {
        Agent::Script(script) => script.path != path,
        Agent::Unit(_) => true,
        Agent::NoUnit(_) | Agent::NoScript(_) => false,
    }
}

async fn run_agent(
    scripts: &Scripts,
    agent: Agent,
    request: &OpRequest,
    cancel: &Cancel,
    remark: &mut Option<String>,
) -> io::Result<OpOutcome> {
    let instance = role::instance_request(request, &scripts.node);
    let id = &instance.as_ref().unwrap_or(request).resource.id;
    let (processes, mut record) = (scripts.process_tracker(id), ServiceRecord::load(scripts, id)?);
    let script = match agent {
        Agent::Script(script) => script,
        Agent::Unit(service) => {
            return unit::run(scripts, &service.with_own_limits(scripts, request), request, &record, remark).await;
        }
        Agent::NoUnit(error) => return Ok(unit::not_installed_outcome(format!("{error:#}"))),
        Agent::NoScript(error) => {
            return absent::run(scripts, &processes, request, &record, format!("{error:#}"), remark).await;
        }
    };

    let argument_count = script_arguments(&request.resource, script.convention).len();
    let source = ScriptSource::read(&script.path, script.convention, argument_count);
    if record.is_started && record.is_status_usable() {
        // The script had a status when it started the service. An emptied script would report a successful stop.
        if source.actions == ActionSupport::None {
            let message = format!("{} no longer has a stop action", script.path.display());
            return absent::run(scripts, &processes, request, &record, message, remark).await;
        }
    } else if source.actions != ActionSupport::Status && record.is_status_usable() {
        record.status = StatusQuality::Silent;
    }

    let extended = ocf::extend_timeout(scripts, request, &script).await;
    let timeout = extended.as_ref().unwrap_or(request).timeout;
    let service = SystemdService::for_init_script(scripts, &script, timeout, cancel);
    let service = service.map(|service| service.with_own_limits(scripts, request));
    let time_limit = match script.convention {
        CallingConvention::Ocf => timeout,
        _ if service.is_some() && source.redirects_to_systemd => scripts.time_limit(request, NO_LIMIT),
        _ => scripts.time_limit(request, LONG_LIMIT),
    };
    let request = &OpRequest { timeout, ..instance.as_ref().unwrap_or(request).clone() };
    let operation = ScriptOperation { scripts, request, time_limit, script, source, processes, record, service };
    if let Some(outcome) = operation.settle_earlier_call(cancel).await {
        return Ok(outcome);
    }
    if instance.is_some() {
        return operation.mask_probe_failure(role::run(&operation, cancel, remark).await).await;
    }

    let outcome = match request.action {
        OpAction::Probe => operation.probe(cancel, remark).await?,
        OpAction::Monitor => operation.monitor(cancel, remark).await?,
        OpAction::Start => start::run(&operation, cancel, remark).await?,
        OpAction::Stop => stop::run(&operation, cancel, remark).await?,
        OpAction::Notify => operation.notify(cancel).await,
        OpAction::MigrateTo => operation.run_action("migrate_to", cancel).await,
        OpAction::MigrateFrom => operation.run_action("migrate_from", cancel).await,
        OpAction::Reload => reload::run(&operation, cancel).await,
    };
    operation.record_outcome(&outcome).await?;
    Ok(outcome)
}

/// Returns a watch on the main processes of a running service, or `None` if no process is known.
pub(crate) async fn watch_processes(scripts: &Scripts, resource: &ResourceSpec) -> Option<ProcessWatch> {
    ProcessWatch::new(&main_processes(scripts, resource).await?)
}

/// Returns the main processes of a running service, or `None` if they cannot be determined.
pub(crate) async fn main_processes(scripts: &Scripts, resource: &ResourceSpec) -> Option<Vec<procfs::ProcessStat>> {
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
    Some(leaders)
}

/// Returns true if an action may leave processes of the service running. Some agents restart the service to change its role.
fn may_start_service(action: &str) -> bool {
    matches!(action, "start" | "promote" | "demote" | "notify" | "migrate_from" | "reload" | "reload-agent")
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
        let finished = if action == "status" {
            process::run(&invocation, cancel.clone()).await
        } else {
            let processes = may_start_service(action).then_some(&self.processes);
            let mut on_spawn = |leader| process::Call::note(&self.call_path(), action, leader);
            let finished = process::run_action(&invocation, processes, cancel.clone(), &mut on_spawn).await;
            process::Call::forget(&self.call_path());
            finished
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

    /// Runs the part of a start or stop that may outlast the timeout. Returns a message instead if it hangs.
    async fn unless_hung<T>(&self, work: impl Future<Output = T>) -> Result<T, String> {
        let tasks = || async {
            // An OCF agent is killed at its timeout, which its metadata may have raised.
            if self.script.convention == CallingConvention::Ocf {
                return None;
            }
            let processes = self.processes.live_processes().await.unwrap_or_default();
            let awaited = unit::awaited_services(self.scripts, &processes, self.request.timeout);
            let mut tasks = process::progress::task_paths(processes);
            for service in self.service.iter().chain(&awaited) {
                tasks.extend(service.unlimited_tasks().await?);
            }
            Some(tasks)
        };
        let result = self.scripts.unless_hung(self.request, tasks, Box::pin(work)).await;
        result.map_err(|message| format!("{} {message}", self.script.path.display()))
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
            "{path} {action} did not finish within {}{}; {cleanup}{}",
            format_duration(timeout),
            timeout_advice(self.request),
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
        Some(libc::ENOENT) => (Some(NOT_INSTALLED), "; the interpreter that its first line names is not installed"),
        Some(libc::EACCES) => (Some(NOT_INSTALLED), ""),
        _ => (None, ""),
    };
    OpOutcome::Failed { code, message: format!("{error}{hint}") }
}
