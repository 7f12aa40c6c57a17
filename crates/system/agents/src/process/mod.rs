//! Runs a child in its own process group, with limits on its time and output.
//!
//! Processes that remain after the child exits by itself are left alone, because they are the service (R-LEAVE-2). If
//! the child times out, its whole process group is killed (R-TAKE-8). A test leaves no process behind: see the module `confinement`.

mod call;
mod capture;
pub mod cgroup;
mod confinement;
mod launcher;
mod leader;
pub mod procfs;
mod program;
pub(crate) mod progress;
mod reaper;
pub(crate) mod reason;
mod tracker;
mod watch;

pub(crate) use call::Call;
pub(crate) use confinement::confine;
pub use leader::GroupLeader;
pub use program::run_program;
pub(crate) use reaper::spawn_registered;
pub use reaper::{Reaper, become_subreaper};
pub use tracker::ProcessTracker;
pub use watch::ProcessWatch;

use crate::cancel::Cancel;
use crate::operation::format_duration;
use anyhow::bail;
use capture::OutputCapture;
use confinement::Confinement;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use reason::reason_suffix;
use std::ffi::OsString;
use std::io::Write;
use std::os::fd::OwnedFd;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::pin::Pin;
use std::process::{ExitStatus, Stdio};
use std::time::{Duration, Instant};
use thiserror::Error;
use tokio::process::{Child, Command};

/// The number of bytes that are kept from the end of standard output.
const MAX_STDOUT_BYTES: usize = 64 * 1024;
/// The number of bytes that are kept for messages from the end of the combined standard output and standard error.
const MAX_OUTPUT_BYTES: usize = 4 * 1024;
/// The maximum size of a child's standard input: half the capacity of a pipe.
const MAX_STDIN_BYTES: usize = 32 * 1024;
/// The time that killed processes may take to disappear. Only a process that is blocked in the kernel takes longer.
const SIGKILL_TIMEOUT: Duration = Duration::from_secs(2);
/// The interval at which a signalled process group is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Gives this process the limits, scheduling class and session of an ordinary service instead of those inherited from
/// the daemon. Call it before any thread is started.
pub fn reset_to_service_defaults() {
    crate::sys::reset_to_service_defaults(nix::unistd::getpid());
    // This fails for a session leader, which keeps its session.
    let _ = nix::unistd::setsid();
    // If the kernel refuses, the inherited score stays.
    let _ = std::fs::write("/proc/self/oom_score_adj", "0");
}

/// A program to run. Its environment is exactly `env`, and its working directory is `/`.
#[derive(Clone, Debug)]
pub struct Invocation {
    /// The absolute path of the program.
    pub program: PathBuf,
    /// The arguments, without the program name.
    pub args: Vec<OsString>,
    /// The complete environment.
    pub env: Vec<(OsString, OsString)>,
    /// The contents of standard input, at most 32 KiB. `None` connects it to /dev/null.
    pub stdin: Option<String>,
    /// The longest time that the program may run.
    pub timeout: Duration,
    /// The time that the process group has to exit after SIGTERM before it is sent SIGKILL.
    pub grace: Duration,
}

/// The way in which a child process terminated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Termination {
    /// The child exited with this code.
    Exited(i32),
    /// The child was killed by a signal that this process did not send.
    Signalled(i32),
    /// The child timed out, and its process group was killed.
    TimedOut {
        /// True if no process of the group is left alive, and false if one is still stuck in the kernel.
        all_exited: bool,
    },
    /// The child was cancelled, and its process group was killed.
    Cancelled,
}

/// The exit status and output of a child process that has terminated.
#[derive(Clone, Debug)]
pub struct ProcessResult {
    /// The exit code, signal, timeout or cancellation.
    pub termination: Termination,
    /// The end of standard output, at most 64 KiB.
    pub stdout: String,
    /// The end of standard output and standard error, interleaved in order of arrival, at most 4 KiB.
    pub output: String,
}

impl ProcessResult {
    /// Returns the exit code, or an error that describes how `action` ended without one.
    pub(crate) fn exit_code(&self, action: &str, timeout: Duration) -> anyhow::Result<i32> {
        match self.termination {
            Termination::Exited(code) => Ok(code),
            Termination::TimedOut { .. } => {
                bail!("{action} did not finish within {}{}", format_duration(timeout), reason_suffix(self))
            }
            Termination::Signalled(signal) => bail!("{action} was killed by signal {signal}{}", reason_suffix(self)),
            Termination::Cancelled => bail!("{action} was cancelled"),
        }
    }
}

/// The error for a child that could not be started.
#[derive(Debug, Error)]
#[error("cannot run {program}: {cause}")]
pub struct SpawnError {
    /// The path of the program.
    pub program: String,
    /// The underlying error.
    pub cause: std::io::Error,
}

/// Runs a child until it exits, times out or is cancelled.
///
/// Returns at most `timeout + grace + 2 s` after the call. Dropping the future kills the child's group.
/// A process that the child leaves running may keep the output open and write to it indefinitely. It is not waited for.
pub async fn run(invocation: &Invocation, cancel: Cancel) -> Result<ProcessResult, SpawnError> {
    run_boxed(invocation, None, cancel, None).await
}

/// A callback that receives a child as soon as it is running.
pub type OnSpawn<'a> = &'a mut (dyn FnMut(GroupLeader) + Send);

/// Runs a child like [`run`], and passes it to `on_spawn` first.
///
/// `processes` is given for an action that leaves a service running. The child then starts in the service's control
/// group, without the limits of this process. On a timeout or cancellation, every process that it started is killed, in
/// any session. That may take twice the grace period.
pub(crate) async fn run_action(
    invocation: &Invocation,
    processes: Option<&ProcessTracker>,
    cancel: Cancel,
    on_spawn: OnSpawn<'_>,
) -> Result<ProcessResult, SpawnError> {
    run_boxed(invocation, processes, cancel, Some(on_spawn)).await
}

type RunFuture<'a> = Pin<Box<dyn Future<Output = Result<ProcessResult, SpawnError>> + Send + 'a>>;

/// Runs a child through a boxed future. Without the box, the process handling would be compiled again for every caller.
fn run_boxed<'a>(
    invocation: &'a Invocation,
    processes: Option<&'a ProcessTracker>,
    cancel: Cancel,
    on_spawn: Option<OnSpawn<'a>>,
) -> RunFuture<'a> {
    Box::pin(run_to_completion(invocation, processes, cancel, on_spawn))
}

async fn run_to_completion(
    invocation: &Invocation,
    processes: Option<&ProcessTracker>,
    cancel: Cancel,
    on_spawn: Option<OnSpawn<'_>>,
) -> Result<ProcessResult, SpawnError> {
    let failed = |cause: std::io::Error| SpawnError { program: invocation.program.display().to_string(), cause };
    let confinement = Confinement::for_current_task(invocation);
    let invocation = confinement.as_ref().map_or(invocation, |confined| &confined.invocation);
    let processes = confinement.as_ref().map(|confined| &confined.processes).or(processes);
    let (mut stdout, stdout_end) = OutputCapture::open(MAX_STDOUT_BYTES).map_err(failed)?;
    let (mut stderr, stderr_end) = OutputCapture::open(0).map_err(failed)?;
    let (mut child, _registration) = match processes {
        None => spawn(invocation, stdout_end, stderr_end).map_err(failed)?,
        // Use one pipe for both outputs, so that a service that keeps writing needs only one reader.
        Some(processes) => {
            let both = stdout_end.try_clone().map_err(failed)?;
            launcher::spawn(invocation, processes, stdout_end, both, confinement.is_some()).map_err(failed)?
        }
    };

    // A child has an id until it has been waited for.
    let pid = Pid::from_raw(child.id().unwrap_or_default() as i32);
    let mut group = GroupGuard { pid, armed: true };
    if let Some(on_spawn) = on_spawn {
        GroupLeader::from_pid(pid).into_iter().for_each(on_spawn);
    }

    let mut output = TailBuffer::new(MAX_OUTPUT_BYTES);
    let deadline = Instant::now() + invocation.timeout;
    let termination = tokio::select! {
        status = wait_and_capture(&mut child, &mut stdout, &mut stderr, &mut output) => termination_of(status.map_err(failed)?),
        _ = tokio::time::sleep_until(deadline.into()) => {
            Termination::TimedOut { all_exited: terminate_all(pid, processes, invocation.grace).await }
        }
        _ = cancelled(cancel) => {
            terminate_all(pid, processes, invocation.grace).await;
            Termination::Cancelled
        }
    };

    group.armed = confinement.is_some();
    drop((group, confinement));
    if !matches!(termination, Termination::Exited(_) | Termination::Signalled(_)) {
        // By now the leader is dead, a zombie, or stuck. In the last case, the reaper collects it later.
        let _ = child.try_wait();
    }

    let stdout = stdout.finish(&mut output);
    stderr.finish(&mut output);
    Ok(ProcessResult { termination, stdout, output: output.text() })
}

async fn cancelled(mut cancel: Cancel) {
    cancel.cancelled().await;
}

fn spawn(
    invocation: &Invocation,
    stdout: OwnedFd,
    stderr: OwnedFd,
) -> std::io::Result<(Child, reaper::ChildRegistration)> {
    let launch = |mut command: Command, stdout: OwnedFd, stderr: OwnedFd| {
        command
            .args(&invocation.args)
            .stdin(prefilled_stdin(invocation.stdin.as_deref())?)
            .stdout(stdout)
            .stderr(stderr);
        configure_command(&mut command, invocation);
        reaper::spawn_registered(&mut command)
    };
    match launch(Command::new(&invocation.program), stdout.try_clone()?, stderr.try_clone()?) {
        // Leave a file without `#!` to the shell, as the launcher of a service does. The shell still refuses a binary file.
        Err(error) if error.raw_os_error() == Some(libc::ENOEXEC) => {
            let mut shell = Command::new("/bin/sh");
            shell.args(["-c", r#"exec "$0" "$@""#]).arg(&invocation.program);
            launch(shell, stdout, stderr)
        }
        result => result,
    }
}

/// Sets the environment, working directory and process group of a child.
fn configure_command(command: &mut Command, invocation: &Invocation) {
    command
        .env_clear()
        .envs(invocation.env.iter().map(|(name, value)| (name, value)))
        .current_dir("/")
        // Avoid `pre_exec`, which would copy the page tables of the memory-locked daemon on each spawn.
        .process_group(0);
}

/// Returns a standard input that already contains `text`, so that a child that does not read it blocks nothing.
fn prefilled_stdin(text: Option<&str>) -> std::io::Result<Stdio> {
    let Some(text) = text else { return Ok(Stdio::null()) };
    if text.len() > MAX_STDIN_BYTES {
        return Err(std::io::Error::other("the program's input exceeds the pipe buffer"));
    }
    let (reader, mut writer) = std::io::pipe()?;
    writer.write_all(text.as_bytes())?;
    Ok(reader.into())
}

/// Reads both outputs until the child exits.
async fn wait_and_capture(
    child: &mut Child,
    stdout: &mut OutputCapture,
    stderr: &mut OutputCapture,
    output: &mut TailBuffer,
) -> std::io::Result<ExitStatus> {
    loop {
        tokio::select! {
            biased;
            status = child.wait() => return status,
            ready = stdout.readable() => { ready?; stdout.read_available(output); }
            ready = stderr.readable() => { ready?; stderr.read_available(output); }
        }
    }
}

fn termination_of(status: ExitStatus) -> Termination {
    match status.code() {
        Some(code) => Termination::Exited(code),
        None => Termination::Signalled(status.signal().unwrap_or_default()),
    }
}

/// Kills the child's process group and, for a service, its processes in other groups too. Returns true if all of them
/// are dead or zombies.
async fn terminate_all(leader: Pid, processes: Option<&ProcessTracker>, grace: Duration) -> bool {
    let Some(processes) = processes else { return terminate_group(leader, grace).await };
    // List the descendants before killing anything, because an orphan no longer shows its original parent.
    let descendants = procfs::scan_in_background(move || procfs::descendants(leader.as_raw())).await;
    let all_exited = terminate_group(leader, grace).await;
    processes.terminate(descendants.as_deref().unwrap_or_default(), grace).await && all_exited && descendants.is_ok()
}

/// Sends SIGTERM to a process group, and SIGKILL after `grace`. Returns true if every member is dead or a zombie.
async fn terminate_group(group: Pid, grace: Duration) -> bool {
    for (signal, wait) in [(Signal::SIGTERM, grace), (Signal::SIGKILL, SIGKILL_TIMEOUT)] {
        if killpg(group, signal) == Err(nix::errno::Errno::ESRCH) {
            return true;
        }

        let deadline = Instant::now() + wait;
        let mut backoff = Duration::from_millis(1);
        loop {
            if !procfs::is_group_alive(group) {
                return true;
            }
            if Instant::now() >= deadline {
                break;
            }
            tokio::time::sleep(backoff).await;
            backoff = (backoff * 2).min(POLL_INTERVAL);
        }
    }
    false
}

/// A guard that kills the process group if the future is dropped before the child has ended, or if the child is confined.
struct GroupGuard {
    pid: Pid,
    armed: bool,
}

impl Drop for GroupGuard {
    fn drop(&mut self) {
        if self.armed {
            let _ = killpg(self.pid, Signal::SIGKILL);
        }
    }
}

/// A buffer that keeps the last bytes of a stream.
struct TailBuffer {
    bytes: Vec<u8>,
    capacity: usize,
}

impl TailBuffer {
    fn new(capacity: usize) -> TailBuffer {
        TailBuffer { bytes: Vec::new(), capacity }
    }

    fn push(&mut self, data: &[u8]) {
        if self.capacity == 0 {
            return;
        }
        self.bytes.extend_from_slice(&data[data.len().saturating_sub(self.capacity)..]);
        // Trim only at twice the capacity, so that a flood of output does not move the whole buffer for every write.
        if self.bytes.len() > self.capacity * 2 {
            self.bytes.drain(..self.bytes.len() - self.capacity);
        }
    }

    fn text(&self) -> String {
        let start = self.bytes.len().saturating_sub(self.capacity);
        encoding_rs::UTF_8.decode(&self.bytes[start..]).0.trim_end().to_string()
    }
}
