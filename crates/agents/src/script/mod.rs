//! Agents that are scripts: heartbeat-class ones of resource.d, LSB ones of init.d, OCF agents; and units of systemd.

mod absent;
mod bus;
mod doubt;
mod environment;
mod find;
mod hold;
mod ocf;
mod reload;
mod role;
mod service;
mod start;
mod state;
mod status;
mod stop;
mod systemd;
mod unit;
mod wakers;

pub use bus::SuspendInhibitor;
pub use environment::Scripts;
pub use find::{Found, Manner};
pub use hold::RELEASED_UNITS;
pub(crate) use hold::hold_mount;
pub use ocf::manual;
pub use reload::reload_action;
pub(crate) use reload::{cannot_reload, is_run_by_ocf_agent};
pub use stop::LONGEST_AFTERMATH;

use crate::cancel::Cancel;
use crate::operation::span;
use crate::process::census::{self, names};
use crate::process::{self, Ending, Finished, Invocation, Kin, Life};
use doubt::Doubt;
use hearth_types::output::{OUTPUT_SEPARATOR, REPEATED_REASON, reason_line};
use hearth_types::{OpAction, OpOutcome, OpRequest, ResourceSpec, ScriptName};
use service::{Service, Snapshot};
use state::Unit;
use status::{Answer, Says};
use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, Instant};

/// How long a script's group may take to end after TERM.
const GRACE: Duration = Duration::from_secs(3);
/// Exit code that OCF gives to "not installed"; the nearest for a script that is not there.
const NOT_INSTALLED: i32 = 5;
/// The OCF exit code for parameters that are invalid on this node.
const INVALID_PARAMETERS: i32 = 2;

/// How often a status is repeated because systemd changed the unit while the script was running.
const STATUS_ATTEMPTS: u32 = 3;

/// The program or unit that runs a resource on this node.
enum Agent {
    Script(Found),
    Unit(Service),
    /// A unit that cannot exist here, with the reason.
    NoUnit(String),
    /// Neither a script nor a unit, with the reason.
    NoScript(String),
}

/// Finds the agent of a resource. A plain name is a script, else the unit of that name.
async fn find_agent(
    scripts: &Scripts,
    resource: &ResourceSpec,
    timeout: Duration,
    cancel: &Cancel,
) -> io::Result<Agent> {
    let unit = |name| unit::named(scripts, name, timeout, cancel);
    let name = match ScriptName::of(&resource.agent) {
        ScriptName::Unit(name) => return Ok(unit(name).map_or_else(Agent::NoUnit, Agent::Unit)),
        ScriptName::Plain(name) => Some(name).filter(|_| resource.args.is_empty() || is_primitive(resource)),
        ScriptName::Ocf { .. } => None,
    };
    let message = match find::find(scripts, resource) {
        Ok(found) => return Ok(Agent::Script(found)),
        Err(message) => message,
    };
    if let Some(Ok(service)) = name.map(unit) {
        let state = service.unit().await?;
        // A unit keeps running when its file is removed or masked.
        if state.load == "loaded" || !state.is_down() {
            return Ok(Agent::Unit(service));
        }
    }
    Ok(Agent::NoScript(message))
}

/// Returns true if a resource that has arguments comes from crm syntax. In haresources they are part of the id, after `::`.
fn is_primitive(resource: &ResourceSpec) -> bool {
    !resource.id.as_str().contains("::")
}

/// Returns the arguments of a script that precede the action. Of a primitive's parameters, an init script gets none, and a
/// script of resource.d gets the values of those that are named 1, 2 and so on.
fn arguments(resource: &ResourceSpec, manner: Manner) -> Vec<&str> {
    if !is_primitive(resource) {
        return resource.args.iter().map(String::as_str).collect();
    }
    let params = resource.args.iter().filter_map(|arg| arg.split_once('=')).filter(|_| manner == Manner::Heartbeat);
    let numbered: BTreeMap<u32, &str> = params.filter_map(|(name, value)| Some((name.parse().ok()?, value))).collect();
    numbered.into_values().collect()
}

/// One script of one resource, ready to be called.
struct Call<'a> {
    scripts: &'a Scripts,
    request: &'a OpRequest,
    found: Found,
    kin: Kin,
    doubt: Option<Doubt>,
    /// The systemd unit of an init script.
    service: Option<Service>,
}

/// Does one operation by the resource's script. `remark`: what people should know of one that ended well.
pub(crate) async fn run(
    scripts: &Scripts,
    request: &OpRequest,
    cancel: &mut Cancel,
    remark: &mut Option<String>,
) -> OpOutcome {
    let outcome = dispatch(scripts, request, cancel, remark).await;
    outcome.unwrap_or_else(|error| unknown(&error, cancel))
}

/// Returns the outcome of an operation that could not find out the state of the resource. It keeps the resource "may be active".
fn unknown(error: &io::Error, cancel: &Cancel) -> OpOutcome {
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
    let kin = scripts.kin(&resource.id);
    let agent = find_agent(scripts, resource, request.timeout, cancel).await?;
    if matches!(request.action, OpAction::Start | OpAction::MigrateFrom) {
        absent::note_start(scripts, &resource.id, !matches!(agent, Agent::NoScript(_)));
    }
    let found = match agent {
        Agent::Script(found) => found,
        Agent::Unit(service) => return unit::run(&service, request, remark).await,
        Agent::NoUnit(message) => return Ok(unit::missing(message)),
        Agent::NoScript(message) => return absent::run(scripts, &kin, request, message).await,
    };
    let longer = ocf::patient(scripts, request, &found).await;
    let request = longer.as_ref().unwrap_or(request);
    if let Some(copy) = role::copy_of(request, &scripts.node) {
        let kin = scripts.kin(&copy.resource.id);
        let call = Call { scripts, request: &copy, found, kin, doubt: None, service: None };
        return call.mask_probe_failure(role::run(&call, cancel, remark).await).await;
    }
    let service = Service::of_script(scripts, &found, request.timeout, cancel);
    let mut call = Call { scripts, request, found, kin, doubt: None, service };
    call.doubt = Doubt::of(&call)?;
    match request.action {
        OpAction::Probe => call.probe(cancel).await,
        OpAction::Monitor => call.monitor(cancel).await,
        OpAction::Start => start::run(&call, cancel, remark).await,
        OpAction::Stop => stop::run(&call, cancel, remark).await,
        OpAction::Notify => Ok(call.notify(cancel).await),
        OpAction::MigrateTo => Ok(call.ask("migrate_to", cancel).await),
        OpAction::MigrateFrom => Ok(call.ask("migrate_from", cancel).await),
        OpAction::Reload => Ok(reload::run(&call, cancel).await),
    }
}

/// Returns a watch on the leading processes of a running service; none if no process is known.
pub(crate) async fn life(scripts: &Scripts, resource: &ResourceSpec) -> Option<Life> {
    let (timeout, cancel) = (Duration::ZERO, Cancel::never());
    let leaders = match find_agent(scripts, resource, timeout, &cancel).await.ok()? {
        Agent::Unit(service) => service.leaders().await.ok()?,
        Agent::Script(found) => {
            let own = census::leaders(scripts.kin(&resource.id).started().await.ok()?);
            match Service::of_script(scripts, &found, timeout, &cancel).filter(|_| own.is_empty()) {
                Some(service) => service.leaders().await.ok()?,
                None => own,
            }
        }
        Agent::NoUnit(_) | Agent::NoScript(_) => return None,
    };
    Life::of(&leaders)
}

impl Call<'_> {
    /// Calls the script once with `action` as its last argument.
    async fn call(&self, action: &str, timeout: Duration, cancel: &Cancel) -> Result<Finished, OpOutcome> {
        let resource = &self.request.resource;
        let mut env = self.scripts.environment(&resource.id, &self.found);
        let args = match self.found.manner {
            Manner::Ocf => {
                env.extend(ocf::told(self, action, timeout));
                vec![self.word_for(action).into()]
            }
            Manner::Heartbeat | Manner::Lsb => {
                arguments(resource, self.found.manner).into_iter().chain([action]).map(Into::into).collect()
            }
        };
        let invocation = Invocation { program: self.found.path.clone(), args, env, stdin: None, timeout, grace: GRACE };
        let finished = match action {
            // Some agents start the service anew to change its role.
            "start" | "promote" | "demote" | "notify" | "migrate_from" | "reload" | "reload-agent" => {
                process::run_service(&invocation, &self.kin, cancel.clone()).await
            }
            _ => process::run(&invocation, cancel.clone()).await,
        };
        let finished = finished.map_err(|error| cannot_run(&error))?;
        match finished.ending {
            Ending::Cancelled => Err(OpOutcome::Cancelled),
            Ending::TimedOut { gone } => {
                Err(OpOutcome::TimedOut { message: self.overdue(action, timeout, gone, &finished) })
            }
            Ending::Exited(_) | Ending::Signalled(_) => Ok(finished),
        }
    }

    /// Only OCF agents know that action.
    async fn notify(&self, cancel: &Cancel) -> OpOutcome {
        if self.found.manner != Manner::Ocf {
            return OpOutcome::Ok;
        }
        self.ask("notify", cancel).await
    }

    /// Something that is done when the agent says so.
    async fn ask(&self, action: &str, cancel: &Cancel) -> OpOutcome {
        match self.call(action, self.request.timeout, cancel).await {
            Ok(finished) if finished.ending == Ending::Exited(0) => OpOutcome::Ok,
            Ok(finished) => self.refused(action, finished.ending, &finished),
            Err(outcome) => outcome,
        }
    }

    /// What the script calls an action.
    fn word_for<'a>(&self, action: &'a str) -> &'a str {
        match (self.found.manner, action) {
            (Manner::Ocf, "status") => "monitor",
            _ => action,
        }
    }

    /// Whether it runs, by what is there and by what was done last.
    async fn seen(&self, doubt: Doubt) -> io::Result<OpOutcome> {
        let runs = (doubt.started && !doubt.by_processes) || self.is_there().await?;
        Ok(if runs { OpOutcome::Ok } else { OpOutcome::NotRunning })
    }

    /// Returns whether the resource is running, by its status and by what systemd reports about its unit.
    async fn probe(&self, cancel: &Cancel) -> io::Result<OpOutcome> {
        let outcome = match self.doubt {
            Some(doubt) => self.seen(doubt).await?,
            None => self.mask_probe_failure(self.probe_status(cancel).await?).await?,
        };
        let is_answer = matches!(outcome, OpOutcome::Ok | OpOutcome::NotRunning);
        let Some(service) = self.service.as_ref().filter(|_| is_answer) else { return Ok(outcome) };
        let snapshot = match service.snapshot().await {
            Err(_) if outcome == OpOutcome::Ok => return Ok(outcome),
            snapshot => snapshot?,
        };
        // A status that calls systemctl says "stopped" during a restart, and when systemctl fails.
        let is_running = |unit: &Unit| unit.is_running_service() || (unit.has_job && unit.has_run);
        let is_running = outcome == OpOutcome::Ok || snapshot.all().any(is_running);
        service.adopt(&snapshot.unit, is_running).await?;
        if is_running {
            return Ok(OpOutcome::Ok);
        }
        let leftovers = snapshot.all().map(Unit::leftovers).collect::<io::Result<Vec<_>>>()?.concat();
        Ok(self.stopped_with(&leftovers))
    }

    /// Whether it runs, by the word of its script and by what is there.
    async fn probe_status(&self, cancel: &Cancel) -> io::Result<OpOutcome> {
        let answer = match self.answer(self.request.timeout, cancel).await {
            Ok((answer, _)) if answer.says == Says::Running => answer,
            Ok((answer, finished)) if answer.says == Says::Nothing => {
                return Ok(self.refused("status", finished.ending, &finished));
            }
            Ok(_) => return Ok(self.stopped_with(&self.kin.seen().await?)),
            Err(outcome) => return Ok(outcome),
        };
        if self.found.manner == Manner::Ocf || self.is_there().await.unwrap_or(true) {
            return Ok(OpOutcome::Ok);
        }
        // An exit code of 0 without a word may be all that this script ever says. Nobody here has started it, and a stop for
        // the sake of that could take it from whoever has it.
        let unproven = self.found.manner == Manner::Lsb && answer.is_silent() && !self.is_hinted().await?;
        Ok(if unproven || self.is_masked().await? { OpOutcome::NotRunning } else { OpOutcome::Ok })
    }

    /// Turns a probe that failed because the resource cannot run on this node into "stopped", unless the resource has processes.
    async fn mask_probe_failure(&self, outcome: OpOutcome) -> io::Result<OpOutcome> {
        let is_probe = self.request.action == OpAction::Probe;
        let cannot_run_here =
            |code| code == NOT_INSTALLED || (code == INVALID_PARAMETERS && self.found.manner == Manner::Ocf);
        Ok(match outcome {
            OpOutcome::Failed { code: Some(code), message } if is_probe && cannot_run_here(code) => {
                if self.is_there().await? {
                    OpOutcome::Failed { code: None, message: format!("{message}; the service is still running") }
                } else {
                    tracing::debug!(resource = %self.request.resource.id, "counts as stopped: {message}");
                    OpOutcome::NotRunning
                }
            }
            outcome => outcome,
        })
    }

    /// Returns the outcome of a probe whose status did not say "running", given the processes that remain.
    fn stopped_with(&self, left: &[census::Stat]) -> OpOutcome {
        if left.is_empty() {
            return OpOutcome::NotRunning;
        }
        let message = format!(
            "{} does not report the service as running, but its processes still exist: {}",
            self.status_of(),
            names(left)
        );
        OpOutcome::Failed { code: None, message }
    }

    /// Whether processes of it, or units that its script left to systemd, are there.
    async fn is_there(&self) -> io::Result<bool> {
        if !self.kin.seen().await?.is_empty() || !self.kin.alive().await?.is_empty() {
            return Ok(true);
        }
        match &self.service {
            Some(service) => Ok(!service.unit().await?.is_down()),
            None => Ok(false),
        }
    }

    /// Whether somebody else may have started it: a process of its name, or one that a pid file of that name tells.
    async fn is_hinted(&self) -> io::Result<bool> {
        let agent = self.request.resource.agent.clone();
        census::in_background(move || census::named(&agent)).await
    }

    /// Whether systemd starts nothing of it, and its init script says that all is well.
    async fn is_masked(&self) -> io::Result<bool> {
        let Some(service) = &self.service else { return Ok(false) };
        let unit = service.unit().await?;
        Ok(unit.load == "masked" && unit.is_down())
    }

    fn status_of(&self) -> String {
        format!("`{} {}`", self.found.path.display(), self.word_for("status"))
    }

    /// Returns whether the resource is still running. For an init script, systemd's view of its unit and parts counts too.
    async fn monitor(&self, cancel: &Cancel) -> io::Result<OpOutcome> {
        let deadline = Instant::now() + self.request.timeout;
        let (mut timeout, mut attempts) = (self.request.timeout, 1);
        loop {
            let began = state::monotonic_now();
            let outcome = match self.doubt {
                Some(doubt) => self.seen(doubt).await?,
                None => self.status(timeout, cancel).await,
            };
            let Some(service) = &self.service else { return Ok(outcome) };
            let snapshot = match service.snapshot_after_restart(self.request).await {
                Ok(Some(snapshot)) => snapshot,
                Ok(None) => return Ok(OpOutcome::Ok),
                // The script has answered, and a silent systemd is no reason to restart a service.
                Err(_) if outcome == OpOutcome::Ok && !cancel.is_cancelled() => return Ok(outcome),
                Err(error) => return Err(error),
            };
            timeout = deadline.saturating_duration_since(Instant::now());
            let is_stale = snapshot.all().any(|unit| unit.changed_at >= began);
            if !is_stale || attempts == STATUS_ATTEMPTS || timeout.is_zero() {
                let failure = self.dead_part(&snapshot).filter(|_| outcome == OpOutcome::Ok);
                return Ok(failure.map_or(outcome, |message| OpOutcome::Failed { code: None, message }));
            }
            attempts += 1;
        }
    }

    /// Describes a failed part of the script's unit, if no other part is active. A unit that only starts others, as Debian's
    /// postgresql.service, stays active when they fail.
    fn dead_part(&self, Snapshot { unit, parts }: &Snapshot) -> Option<String> {
        let is_empty_shell = unit.is_active() && !parts.iter().any(Unit::is_active);
        let part = parts.iter().find(|part| is_empty_shell && part.state == "failed" && !part.has_job)?;
        Some(format!("{}, which {} starts, {}", part.name, self.request.resource.agent, part.fate()))
    }

    /// Whether it runs, by the word of its script alone.
    async fn status(&self, timeout: Duration, cancel: &Cancel) -> OpOutcome {
        match self.answer(timeout, cancel).await {
            Ok((answer, finished)) => match answer.says {
                Says::Running => OpOutcome::Ok,
                Says::Stopped | Says::Neither => self.not_running(&finished),
                // Output that says nothing because the script was killed says nothing about the resource either.
                Says::Nothing => self.refused("status", finished.ending, &finished),
            },
            Err(outcome) => outcome,
        }
    }

    /// An OCF agent may say why, which people want to know of what ran before.
    fn not_running(&self, finished: &Finished) -> OpOutcome {
        let why = ocf::reason(&finished.said).filter(|_| self.request.action == OpAction::Monitor);
        match why {
            Some(why) => OpOutcome::Failed {
                code: Some(status::OCF_NOT_RUNNING),
                message: format!("the service is not running: {why}"),
            },
            None => OpOutcome::NotRunning,
        }
    }

    async fn answer(&self, timeout: Duration, cancel: &Cancel) -> Result<(Answer, Finished), OpOutcome> {
        let finished = self.call("status", timeout, cancel).await?;
        Ok((Answer::new(self.found.manner, &finished), finished))
    }

    /// What a stop that ended by itself means.
    fn stopped(&self, finished: &Finished) -> OpOutcome {
        match finished.ending {
            Ending::Exited(0) => OpOutcome::Ok,
            ending => self.refused("stop", ending, finished),
        }
    }

    fn refused(&self, action: &str, ending: Ending, finished: &Finished) -> OpOutcome {
        let (code, how) = match ending {
            Ending::Exited(code) => (Some(code), format!("exited with {code}")),
            Ending::Signalled(signal) => (None, format!("was killed by signal {signal}")),
            Ending::TimedOut { .. } | Ending::Cancelled => (None, "did not finish".to_string()),
        };
        let message = match self.found.manner {
            Manner::Ocf => {
                ocf::refusal(&self.request.resource.agent, self.word_for(action), code, &how, &finished.said)
            }
            _ => format!("{} {action} {how}{}", self.found.path.display(), quoted(&finished.said)),
        };
        OpOutcome::Failed { code, message }
    }

    fn overdue(&self, action: &str, timeout: Duration, gone: bool, finished: &Finished) -> String {
        let end = match gone {
            true => "its process group was killed",
            false => "its process group was sent SIGKILL, but one process is stuck in the kernel",
        };
        let (path, action) = (self.found.path.display(), self.word_for(action));
        format!("{path} {action} did not finish within {}; {end}{}", span(timeout), quoted(&finished.said))
    }
}

/// Returns a script's output as the end of a message. The cluster state keeps only the end of a long message, so a reason that
/// is further up is repeated there.
fn quoted(output: &str) -> String {
    const ALWAYS_KEPT: usize = 400;
    if output.is_empty() {
        return "; it printed no output".to_string();
    }
    let reason = reason_line(output);
    let is_kept = output.rfind(&reason).map_or(output.len(), |at| output.len() - at) <= ALWAYS_KEPT;
    if is_kept {
        format!("{OUTPUT_SEPARATOR}{output}")
    } else {
        format!("{OUTPUT_SEPARATOR}{output}\n{REPEATED_REASON}{reason}")
    }
}

/// Returns the outcome for a script that could not be started. A lack of memory, processes or descriptors is not "not installed".
fn cannot_run(error: &process::SpawnError) -> OpOutcome {
    let (code, hint) = match error.cause.raw_os_error() {
        Some(libc::ENOEXEC) => (Some(NOT_INSTALLED), "; its first line must name its interpreter, as #!/bin/sh does"),
        Some(libc::ENOENT) => (Some(NOT_INSTALLED), "; the interpreter that its first line names is not installed"),
        Some(libc::EACCES) => (Some(NOT_INSTALLED), ""),
        _ => (None, ""),
    };
    OpOutcome::Failed { code, message: format!("{error}{hint}") }
}
