//! Queries and commands to systemd: over the system bus, and with `systemctl` where the bus is missing or does not respond.
//!
//! A query returns a state for every unit that it names, or an error. An error means that the units may be active.

use super::Scripts;
use super::bus::{self, Job};
use super::state::{PROPERTIES, Unit};
use crate::cancel::Cancel;
use crate::operation::format_duration;
use crate::process::reason::reason_suffix;
use crate::process::{self, Ending, Finished, Invocation, SpawnError};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;

/// Time that `systemctl` has for a query.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Limits the concurrent queries by `systemctl`: systemd responds to one at a time, and the last of hundreds would time out.
static QUERIES: Semaphore = Semaphore::const_new(4);

/// Access to this node's systemd for the duration of one operation.
#[derive(Clone, Debug)]
pub(super) struct Control {
    program: PathBuf,
    bus: PathBuf,
    /// `/run`.
    pub runtime_dir: PathBuf,
    /// `/run/systemd/system`.
    pub unit_dir: PathBuf,
    /// Failed queries are repeated until this time.
    deadline: Instant,
    cancel: Cancel,
}

impl Control {
    /// Returns `None` if this node was not booted with systemd. Failed queries are repeated for `timeout` from now.
    pub(super) fn new(scripts: &Scripts, timeout: Duration, cancel: &Cancel) -> Option<Control> {
        if !scripts.systemd.is_dir() {
            return None;
        }

        let env = scripts.base_environment();
        let mut programs = std::env::split_paths(env.get("PATH")?).map(|path| path.join("systemctl"));
        let runtime_dir = scripts.systemd.ancestors().nth(2)?.to_owned();
        Some(Control {
            program: programs.find(|path| path.is_file()).unwrap_or_else(|| "/bin/systemctl".into()),
            bus: runtime_dir.join("dbus/system_bus_socket"),
            runtime_dir,
            unit_dir: scripts.systemd.clone(),
            deadline: Instant::now() + timeout,
            cancel: cancel.clone(),
        })
    }

    /// Returns the time until the operation's deadline.
    pub(super) fn time_left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Returns the pauses of a polling loop that ends when the operation is cancelled.
    pub(super) fn backoff(&self) -> Backoff {
        Backoff { pause: Duration::from_millis(20), cancel: self.cancel.clone() }
    }

    /// Runs a job for each unit and waits for them, at most for `timeout`. If systemd refuses a job on the bus, `systemctl`
    /// repeats it, because `systemctl` explains the refusal.
    pub(super) async fn run_job(&self, job: Job, units: &[&str], timeout: Duration) -> io::Result<Finished> {
        let (deadline, mut cancel) = (Instant::now() + timeout, self.cancel.clone());
        let (ending, message) = tokio::select! {
            result = Box::pin(bus::run(&self.bus, job, units)) => match result {
                Ok(None) => (Ending::Exited(0), String::new()),
                Ok(Some(message)) => (Ending::Exited(1), message),
                Err(error) => {
                    tracing::debug!("calling systemctl: {error}");
                    let remaining = deadline.saturating_duration_since(Instant::now());
                    let finished = self.spawn(&self.program, &[job.arguments(), units].concat(), remaining).await;
                    return finished.map_err(io::Error::other);
                }
            },
            () = tokio::time::sleep(timeout) => (Ending::TimedOut { gone: true }, String::new()),
            () = cancel.cancelled() => (Ending::Cancelled, String::new()),
        };
        Ok(Finished { ending, stdout: String::new(), output: message })
    }

    /// Runs `systemctl` and returns its output. Any ending but exit code 0 is an error.
    pub(super) async fn systemctl(&self, arguments: &[&str], timeout: Duration) -> io::Result<String> {
        let finished = self.spawn(&self.program, arguments, timeout).await.map_err(io::Error::other)?;
        let command = arguments.first().unwrap_or(&"");
        match finished.ending {
            Ending::Exited(0) => Ok(finished.stdout),
            Ending::TimedOut { .. } => Err(io::Error::other(format!(
                "`systemctl {command}` did not finish within {}",
                format_duration(timeout)
            ))),
            _ => Err(io::Error::other(format!("`systemctl {command}` failed{}", reason_suffix(&finished)))),
        }
    }

    /// Returns true if systemd reports that the node is shutting down.
    pub(super) async fn is_shutting_down(&self) -> bool {
        if let Ok(state) = Box::pin(bus::system_state(&self.bus)).await {
            return state == "stopping";
        }
        let finished = self.spawn(&self.program, &["is-system-running"], TIMEOUT).await;
        finished.is_ok_and(|finished| finished.stdout.trim() == "stopping")
    }

    /// Returns the output of `journalctl`; empty if it fails.
    pub(super) async fn journal(&self, arguments: &[&str]) -> String {
        let finished = self.spawn(&self.program.with_file_name("journalctl"), arguments, TIMEOUT).await;
        finished
            .ok()
            .filter(|finished| finished.ending == Ending::Exited(0))
            .map(|finished| finished.stdout)
            .unwrap_or_default()
    }

    /// Returns the state of each unit, in the order of `names`.
    ///
    /// # Errors
    /// systemd gave no complete response before the deadline, or the operation was cancelled.
    pub(super) async fn show(&self, names: &[impl AsRef<str>]) -> io::Result<Vec<Unit>> {
        let names: Vec<&str> = names.iter().map(AsRef::as_ref).collect();
        let (mut backoff, mut cancel) = (self.backoff(), self.cancel.clone());
        loop {
            let error = tokio::select! {
                units = Box::pin(self.show_once(&names)) => match units {
                    Ok(units) => return Ok(units),
                    Err(error) => error,
                },
                () = cancel.cancelled() => return Err(io::ErrorKind::Interrupted.into()),
            };
            if self.time_left() <= backoff.pause {
                let names = names.join(", ");
                return Err(io::Error::other(format!("systemd did not report the state of {names}: {error}")));
            }
            backoff.wait().await?;
        }
    }

    /// Returns the state of one unit. Fails like [`Control::show`].
    pub(super) async fn show_one(&self, name: &str) -> io::Result<Unit> {
        self.show(&[name]).await?.pop().ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }

    async fn show_once(&self, names: &[&str]) -> io::Result<Vec<Unit>> {
        let mut units = Vec::new();
        for name in names {
            match bus::show(&self.bus, name).await {
                Ok(unit) => units.push(unit),
                Err(error) => {
                    tracing::debug!("querying systemctl: {error}");
                    return self.show_by_systemctl(names).await;
                }
            }
        }
        Ok(units)
    }

    async fn show_by_systemctl(&self, names: &[&str]) -> io::Result<Vec<Unit>> {
        let properties = format!("--property={}", PROPERTIES.join(","));
        let mut units = Vec::new();
        // Only the last 64 KiB of a program's output are kept.
        for names in names.chunks(16) {
            let _permit = QUERIES.acquire().await;
            let output = self.systemctl(&[&["show", properties.as_str()], names].concat(), TIMEOUT).await?;
            let found = output.split("\n\n").map(Unit::parse).collect::<io::Result<Vec<Unit>>>()?;
            if found.len() != names.len() {
                return Err(io::Error::other("the response is incomplete"));
            }
            units.extend(found);
        }
        Ok(units)
    }

    async fn spawn(&self, program: &Path, arguments: &[&str], timeout: Duration) -> Result<Finished, SpawnError> {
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

/// The pauses of a polling loop, which double up to 250 ms.
pub(super) struct Backoff {
    /// The next pause.
    pub pause: Duration,
    cancel: Cancel,
}

impl Backoff {
    /// Sleeps for the next pause. Fails if the operation is cancelled.
    pub(super) async fn wait(&mut self) -> io::Result<()> {
        tokio::select! {
            () = tokio::time::sleep(self.pause) => {}
            () = self.cancel.cancelled() => return Err(io::ErrorKind::Interrupted.into()),
        }
        self.pause = (self.pause * 2).min(Duration::from_millis(250));
        Ok(())
    }
}
