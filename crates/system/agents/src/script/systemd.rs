//! Queries and commands to systemd: over the system bus, and with `systemctl` where the bus is missing or does not respond.
//!
//! A query returns a state for every unit that it names, or an error. An error means that the units may be active.

use super::Scripts;
use super::bus::{self, UnitJob};
use super::state::{UNIT_PROPERTIES, UnitState};
use crate::cancel::Cancel;
use crate::operation::format_duration;
use crate::process::reason::reason_suffix;
use crate::process::{self, Invocation, ProcessResult, SpawnError, Termination};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;

/// The time that `systemctl` has for a query, even after the operation's deadline.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest time for one query, which is also how long `systemctl` waits for systemd.
const MAX_QUERY_TIMEOUT: Duration = Duration::from_secs(25);
/// Limits the concurrent queries by `systemctl`: systemd responds to one at a time, and the last of hundreds would time out.
static QUERY_PERMITS: Semaphore = Semaphore::const_new(4);

/// Access to this node's systemd for the duration of one operation.
#[derive(Clone, Debug)]
pub(super) struct SystemdClient {
    program: PathBuf,
    /// The socket of the system bus.
    pub bus_socket: PathBuf,
    /// The runtime directory, normally `/run`.
    pub runtime_dir: PathBuf,
    /// The directory of runtime units, normally `/run/systemd/system`.
    pub unit_dir: PathBuf,
    timeout: Duration,
    /// Failed queries are repeated until this time.
    deadline: Arc<Mutex<Instant>>,
    /// True if only the units' own timeouts limit their jobs.
    pub has_unit_limits: bool,
    cancel: Cancel,
}

/// Returns true if systemd is shutting this node down.
pub async fn is_system_stopping(scripts: &Scripts) -> bool {
    match SystemdClient::new(scripts, Duration::ZERO, &Cancel::never()) {
        Some(control) => control.is_shutting_down().await,
        None => false,
    }
}

impl SystemdClient {
    /// Creates a client that retries failed queries for `timeout` from now. Returns `None` if this node was not booted
    /// with systemd.
    pub(super) fn new(scripts: &Scripts, timeout: Duration, cancel: &Cancel) -> Option<SystemdClient> {
        if !scripts.systemd_dir.is_dir() {
            return None;
        }

        let env = scripts.base_environment();
        let mut programs = std::env::split_paths(env.get("PATH")?).map(|path| path.join("systemctl"));
        let runtime_dir = scripts.systemd_dir.ancestors().nth(2)?.to_owned();
        Some(SystemdClient {
            program: programs.find(|path| path.is_file()).unwrap_or_else(|| "/bin/systemctl".into()),
            bus_socket: runtime_dir.join("dbus/system_bus_socket"),
            runtime_dir,
            unit_dir: scripts.systemd_dir.clone(),
            timeout,
            deadline: Arc::new(Mutex::new(Instant::now() + timeout)),
            has_unit_limits: false,
            cancel: cancel.clone(),
        })
    }

    /// Returns the time until the operation's deadline.
    pub(super) fn time_left(&self) -> Duration {
        self.deadline.lock().unwrap_or_else(PoisonError::into_inner).saturating_duration_since(Instant::now())
    }

    /// Restarts the operation's timeout, so that the time of a job with its own limit does not count.
    pub(super) fn restart_timeout(&self) {
        if self.has_unit_limits {
            *self.deadline.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now() + self.timeout;
        }
    }

    /// Starts or stops the units of a resource, and waits for that within the operation's timeout or the units' own.
    pub(super) async fn run_resource_job(&self, job: UnitJob, units: &[&str]) -> io::Result<ProcessResult> {
        let limit = if self.has_unit_limits { crate::script::time_limit::NO_LIMIT } else { self.time_left() };
        let finished = self.run_job(job, units, limit).await;
        self.restart_timeout();
        finished
    }

    /// Returns the backoff for a polling loop that ends when the operation is cancelled.
    pub(super) fn backoff(&self) -> Backoff {
        Backoff { delay: Duration::from_millis(20), cancel: self.cancel.clone() }
    }

    /// Runs a job for each unit and waits for them, at most for `timeout`. If systemd refuses a job on the bus, `systemctl`
    /// repeats it, because `systemctl` explains the refusal.
    pub(super) async fn run_job(&self, job: UnitJob, units: &[&str], timeout: Duration) -> io::Result<ProcessResult> {
        let (deadline, mut cancel) = (Instant::now() + timeout, self.cancel.clone());
        let (termination, message) = tokio::select! {
            result = Box::pin(bus::run(&self.bus_socket, job, units)) => match result {
                Ok(None) => (Termination::Exited(0), String::new()),
                Ok(Some(message)) => (Termination::Exited(1), message),
                Err(error) => {
                    tracing::debug!("calling systemctl: {error}");
                    let remaining = deadline.saturating_duration_since(Instant::now());
                    let finished = self.spawn(&self.program, &[job.arguments(), units].concat(), remaining).await;
                    return finished.map_err(io::Error::other);
                }
            },
            () = tokio::time::sleep(timeout) => (Termination::TimedOut { all_exited: true }, String::new()),
            () = cancel.cancelled() => (Termination::Cancelled, String::new()),
        };
        Ok(ProcessResult { termination, stdout: String::new(), output: message })
    }

    /// Runs `systemctl` and returns its output. Any result other than exit code 0 is an error.
    pub(super) async fn systemctl(&self, arguments: &[&str], timeout: Duration) -> io::Result<String> {
        let finished = self.spawn(&self.program, arguments, timeout).await.map_err(io::Error::other)?;
        let command = arguments.first().unwrap_or(&"");
        match finished.termination {
            Termination::Exited(0) => Ok(finished.stdout),
            Termination::TimedOut { .. } => Err(io::Error::other(format!(
                "`systemctl {command}` did not finish within {}",
                format_duration(timeout)
            ))),
            _ => Err(io::Error::other(format!("`systemctl {command}` failed{}", reason_suffix(&finished)))),
        }
    }

    /// Returns true if systemd reports that the node is shutting down.
    pub(super) async fn is_shutting_down(&self) -> bool {
        if let Ok(state) = Box::pin(bus::system_state(&self.bus_socket)).await {
            return state == "stopping";
        }
        let finished = self.spawn(&self.program, &["is-system-running"], QUERY_TIMEOUT).await;
        finished.is_ok_and(|finished| finished.stdout.trim() == "stopping")
    }

    /// Returns the output of `journalctl`; empty if it fails.
    pub(super) async fn read_journal(&self, arguments: &[&str]) -> String {
        let finished = self.spawn(&self.program.with_file_name("journalctl"), arguments, QUERY_TIMEOUT).await;
        finished
            .ok()
            .filter(|finished| finished.termination == Termination::Exited(0))
            .map(|finished| finished.stdout)
            .unwrap_or_default()
    }

    /// Returns the state of each unit, in the order of `names`.
    ///
    /// # Errors
    /// systemd gave no complete response before the deadline, or the operation was cancelled.
    pub(super) async fn query_units(&self, names: &[impl AsRef<str>]) -> io::Result<Vec<UnitState>> {
        let names: Vec<&str> = names.iter().map(AsRef::as_ref).collect();
        let (mut backoff, mut cancel) = (self.backoff(), self.cancel.clone());
        loop {
            let error = tokio::select! {
                units = Box::pin(self.query_without_retry(&names)) => match units {
                    Ok(units) => return Ok(units),
                    Err(error) => error,
                },
                () = cancel.cancelled() => return Err(io::ErrorKind::Interrupted.into()),
            };
            if self.time_left() <= backoff.delay {
                let names = names.join(", ");
                return Err(io::Error::other(format!("systemd did not report the state of {names}: {error}")));
            }
            backoff.wait().await?;
        }
    }

    /// Returns the state of one unit. Fails if systemd gives no response before the deadline, or if the operation is
    /// cancelled.
    pub(super) async fn query_unit(&self, name: &str) -> io::Result<UnitState> {
        self.query_units(&[name]).await?.pop().ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }

    async fn query_without_retry(&self, names: &[&str]) -> io::Result<Vec<UnitState>> {
        let mut units = Vec::new();
        for name in names {
            match bus::query_unit(&self.bus_socket, name).await {
                Ok(unit) => units.push(unit),
                Err(error) => {
                    tracing::debug!("querying systemctl: {error}");
                    return self.query_with_systemctl(names).await;
                }
            }
        }
        Ok(units)
    }

    async fn query_with_systemctl(&self, names: &[&str]) -> io::Result<Vec<UnitState>> {
        let properties = format!("--property={}", UNIT_PROPERTIES.join(","));
        let mut units = Vec::new();
        // Query in chunks, because only the last 64 KiB of a program's output are kept.
        for names in names.chunks(16) {
            let _permit = QUERY_PERMITS.acquire().await;
            let timeout = Duration::from_secs(self.time_left().as_secs()).clamp(QUERY_TIMEOUT, MAX_QUERY_TIMEOUT);
            let output = self.systemctl(&[&["show", properties.as_str()], names].concat(), timeout).await?;
            let found = output.split("\n\n").map(UnitState::parse).collect::<io::Result<Vec<UnitState>>>()?;
            if found.len() != names.len() {
                return Err(io::Error::other("the response is incomplete"));
            }
            units.extend(found);
        }
        Ok(units)
    }

    async fn spawn(&self, program: &Path, arguments: &[&str], timeout: Duration) -> Result<ProcessResult, SpawnError> {
        let invocation = Invocation {
            program: program.to_owned(),
            args: arguments.iter().map(Into::into).collect(),
            env: vec![("LC_ALL".into(), "C".into())],
            stdin: None,
            timeout,
            grace: Duration::ZERO,
        };
        process::run(&invocation, self.cancel.clone()).await
    }
}

/// The exponential backoff of a polling loop. The delay doubles up to 250 ms.
pub(super) struct Backoff {
    /// The delay before the next poll.
    pub delay: Duration,
    cancel: Cancel,
}

impl Backoff {
    /// Sleeps for the current delay, and doubles it. Fails if the operation is cancelled.
    pub(super) async fn wait(&mut self) -> io::Result<()> {
        tokio::select! {
            () = tokio::time::sleep(self.delay) => {}
            () = self.cancel.cancelled() => return Err(io::ErrorKind::Interrupted.into()),
        }
        self.delay = (self.delay * 2).min(Duration::from_millis(250));
        Ok(())
    }
}
