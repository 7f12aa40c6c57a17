//! One child in its own process group, bounded in time and output.
//!
//! What the child leaves behind when it ends by itself is left alone: that is the service (R-LEAVE-2). What is there when
//! its time is over is ended, the whole group of it (R-TAKE-8).

mod capture;
pub mod census;
mod gate;
pub mod group;
mod kin;
mod leader;
mod life;
mod reaper;

pub(crate) use group::hash;
pub use kin::Kin;
pub use leader::Leader;
pub use life::Life;
pub use reaper::{Reaper, become_subreaper};

use crate::cancel::Cancel;
use capture::Capture;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use std::ffi::OsString;
use std::io::Write;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::pin::Pin;
use std::process::{ExitStatus, Stdio};
use std::time::{Duration, Instant};
use thiserror::Error;
use tokio::process::{Child, Command};

/// Most of standard output that is kept, from its end.
const STDOUT_KEPT: usize = 64 * 1024;
/// Most of both outputs together that is kept for people, from the end.
const SAID_KEPT: usize = 4 * 1024;
/// Most that a child is told: half of what a pipe holds.
const STDIN_MAX: usize = 32 * 1024;
/// How long killed processes may take to be gone; only a wait inside the kernel takes longer.
const KILL_WAIT: Duration = Duration::from_secs(2);
/// Period at which a signalled group is looked at again.
const LOOK_AGAIN: Duration = Duration::from_millis(10);

/// Gives this process the limits, the scheduling class and the session of an ordinary service, where it has inherited those of
/// the daemon. To be called before any thread is started.
pub fn become_ordinary() {
    crate::sys::as_a_service(nix::unistd::getpid());
    // A leader of a session keeps its own.
    let _ = nix::unistd::setsid();
    // What the machine refuses stays as it is.
    let _ = std::fs::write("/proc/self/oom_score_adj", "0");
}

/// What to run. The environment is exactly `env`, the working directory `/`.
#[derive(Clone, Debug)]
pub struct Invocation {
    /// The program, by its full path.
    pub program: PathBuf,
    /// Its arguments.
    pub args: Vec<OsString>,
    /// Its whole environment.
    pub env: Vec<(OsString, OsString)>,
    /// What it reads from standard input, at most 32 KiB; none: /dev/null.
    pub stdin: Option<String>,
    /// How long it may run.
    pub timeout: Duration,
    /// How long its group may take to end after TERM before it gets KILL.
    pub grace: Duration,
}

/// How a child ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// By itself, with this code.
    Exited(i32),
    /// By a signal that was not ours.
    Signalled(i32),
    /// Its time was over and its group was ended. `gone` is false if a member is still stuck inside the kernel.
    TimedOut {
        /// Whether no member is left alive.
        gone: bool,
    },
    /// It was cancelled and its group was ended.
    Cancelled,
}

/// What is known of a child that ended.
#[derive(Clone, Debug)]
pub struct Finished {
    /// How it ended.
    pub ending: Ending,
    /// The end of its standard output, at most 64 KiB.
    pub stdout: String,
    /// The last lines of both outputs in the order they came, at most 4 KiB.
    pub said: String,
}

/// The child could not be started.
#[derive(Debug, Error)]
#[error("cannot run {program}: {cause}")]
pub struct SpawnError {
    /// Which program.
    pub program: String,
    /// Why.
    pub cause: std::io::Error,
}

/// Runs a child to its end, its timeout, or its cancellation, whichever comes first.
///
/// Returns at most `timeout + grace + 2 s` after the call. Dropping the future kills the child's group.
/// A process that the child leaves running may keep the output open: it is not waited for, and may write to it for ever.
pub async fn run(invocation: &Invocation, cancel: Cancel) -> Result<Finished, SpawnError> {
    follow(invocation, None, cancel, None).await
}

/// A function that is given a child as soon as it is running.
pub type OnSpawn<'a> = &'a mut (dyn FnMut(Leader) + Send);

/// Runs a child like [`run`], and passes it to `on_spawn` first.
pub(crate) async fn run_recorded(invocation: &Invocation, on_spawn: OnSpawn<'_>) -> Result<Finished, SpawnError> {
    follow(invocation, None, Cancel::never(), Some(on_spawn)).await
}

/// The same for a child that leaves a service running. It begins in the service's control group, with limits of its own and
/// not those of this process; and when its time is over, or it is cancelled, all that it started is ended, whatever session
/// that is in. This may take twice the grace.
pub async fn run_service(invocation: &Invocation, kin: &Kin, cancel: Cancel) -> Result<Finished, SpawnError> {
    follow(invocation, Some(kin), cancel, None).await
}

type Following<'a> = Pin<Box<dyn Future<Output = Result<Finished, SpawnError>> + Send + 'a>>;

/// Boxed, or everybody who runs a program would compile all of this anew.
fn follow<'a>(
    invocation: &'a Invocation,
    kin: Option<&'a Kin>,
    cancel: Cancel,
    on_spawn: Option<OnSpawn<'a>>,
) -> Following<'a> {
    Box::pin(to_its_end(invocation, kin, cancel, on_spawn))
}

async fn to_its_end(
    invocation: &Invocation,
    kin: Option<&Kin>,
    cancel: Cancel,
    on_spawn: Option<OnSpawn<'_>>,
) -> Result<Finished, SpawnError> {
    let failed = |cause: std::io::Error| SpawnError { program: invocation.program.display().to_string(), cause };
    let (mut stdout, stdout_end) = Capture::open(STDOUT_KEPT).map_err(failed)?;
    let (mut stderr, stderr_end) = Capture::open(0).map_err(failed)?;
    let (mut child, _known) = match kin {
        None => spawn(invocation, stdout_end, stderr_end).map_err(failed)?,
        // One pipe for both: whoever goes on writing needs one reader.
        Some(kin) => {
            let both = stdout_end.try_clone().map_err(failed)?;
            gate::spawn(invocation, kin, stdout_end, both).map_err(failed)?
        }
    };
    // A child that was not waited for has an id.
    let pid = Pid::from_raw(child.id().unwrap_or_default() as i32);
    let mut group = GroupGuard { pid, armed: true };
    if let Some(on_spawn) = on_spawn {
        Leader::of(pid).into_iter().for_each(on_spawn);
    }
    let mut said = Tail::new(SAID_KEPT);
    let deadline = Instant::now() + invocation.timeout;
    let ending = tokio::select! {
        status = listen(&mut child, &mut stdout, &mut stderr, &mut said) => ended(status.map_err(failed)?),
        _ = tokio::time::sleep_until(deadline.into()) => {
            Ending::TimedOut { gone: end_all(pid, kin, invocation.grace).await }
        }
        _ = cancelled(cancel) => {
            end_all(pid, kin, invocation.grace).await;
            Ending::Cancelled
        }
    };
    group.armed = false;
    if !matches!(ending, Ending::Exited(_) | Ending::Signalled(_)) {
        // The leader is dead or a zombie by now, or stuck: then the reaper gets it later.
        let _ = child.try_wait();
    }
    let stdout = stdout.finish(&mut said);
    stderr.finish(&mut said);
    Ok(Finished { ending, stdout, said: said.text() })
}

async fn cancelled(mut cancel: Cancel) {
    cancel.cancelled().await;
}

fn spawn(
    invocation: &Invocation,
    stdout: std::os::fd::OwnedFd,
    stderr: std::os::fd::OwnedFd,
) -> std::io::Result<(Child, reaper::Known)> {
    let mut command = Command::new(&invocation.program);
    command.args(&invocation.args).stdin(input(invocation.stdin.as_deref())?).stdout(stdout).stderr(stderr);
    surround(&mut command, invocation);
    reaper::spawn_known(&mut command)
}

/// Environment, directory and process group of a child.
fn surround(command: &mut Command, invocation: &Invocation) {
    command
        .env_clear()
        .envs(invocation.env.iter().map(|(name, value)| (name, value)))
        .current_dir("/")
        // Not pre_exec: that would copy the page tables of a locked daemon on each spawn.
        .process_group(0);
}

/// Standard input that holds `text` already, so that nothing waits for a child that does not read.
fn input(text: Option<&str>) -> std::io::Result<Stdio> {
    let Some(text) = text else { return Ok(Stdio::null()) };
    if text.len() > STDIN_MAX {
        return Err(std::io::Error::other("the program's input exceeds the pipe buffer"));
    }
    let (reader, mut writer) = std::io::pipe()?;
    writer.write_all(text.as_bytes())?;
    Ok(reader.into())
}

/// Reads both outputs until the leader ends.
async fn listen(
    child: &mut Child,
    stdout: &mut Capture,
    stderr: &mut Capture,
    said: &mut Tail,
) -> std::io::Result<ExitStatus> {
    loop {
        tokio::select! {
            biased;
            status = child.wait() => return status,
            ready = stdout.readable() => { ready?; stdout.read_some(said); }
            ready = stderr.readable() => { ready?; stderr.read_some(said); }
        }
    }
}

fn ended(status: ExitStatus) -> Ending {
    match status.code() {
        Some(code) => Ending::Exited(code),
        None => Ending::Signalled(status.signal().unwrap_or_default()),
    }
}

/// Ends the child's group, and of a service also what it has in other ones. True when every member is dead or a zombie.
async fn end_all(leader: Pid, kin: Option<&Kin>, grace: Duration) -> bool {
    let Some(kin) = kin else { return end_group(leader, grace).await };
    // Before anybody is ended: an orphan does not say any more whose it was.
    let family = census::in_background(move || census::family(leader.as_raw())).await;
    let gone = end_group(leader, grace).await;
    kin.end(family.as_deref().unwrap_or_default(), grace).await && gone && family.is_ok()
}

/// TERM, grace, KILL to a whole group. True when every member is dead or a zombie.
async fn end_group(group: Pid, grace: Duration) -> bool {
    for (signal, span) in [(Signal::SIGTERM, grace), (Signal::SIGKILL, KILL_WAIT)] {
        if killpg(group, signal) == Err(nix::errno::Errno::ESRCH) {
            return true;
        }
        let until = Instant::now() + span;
        let mut pause = Duration::from_millis(1);
        loop {
            if !census::group_alive(group) {
                return true;
            }
            if Instant::now() >= until {
                break;
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(LOOK_AGAIN);
        }
    }
    false
}

/// Kills the group if its future is dropped before the child ended.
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

/// The last bytes of something long.
struct Tail {
    bytes: Vec<u8>,
    keep: usize,
}

impl Tail {
    fn new(keep: usize) -> Tail {
        Tail { bytes: Vec::new(), keep }
    }

    fn push(&mut self, more: &[u8]) {
        if self.keep == 0 {
            return;
        }
        self.bytes.extend_from_slice(&more[more.len().saturating_sub(self.keep)..]);
        // Twice the bound, so that not every byte of a flood moves all the others.
        if self.bytes.len() > self.keep * 2 {
            self.bytes.drain(..self.bytes.len() - self.keep);
        }
    }

    fn text(&self) -> String {
        let from = self.bytes.len().saturating_sub(self.keep);
        String::from_utf8_lossy(&self.bytes[from..]).trim_end().to_string()
    }
}
