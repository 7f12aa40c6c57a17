//! Starts a script that leaves a service running. The script waits in a shell until this daemon has set up its process.
//!
//! The service inherits the control group, limits, OOM score and scheduling class, so they must be correct before the
//! script's first line runs. The child cannot set them itself, because that would require a fork of the daemon with all
//! of its locked memory.

use super::{Invocation, ProcessTracker, configure_command, reaper};
use crate::sys;
use nix::unistd::Pid;
use std::fs;
use std::io::{self, Write};
use std::os::fd::OwnedFd;
use tokio::process::{Child, Command};

/// The wrapper that waits for a line and then executes the script. If no line arrives, the daemon has died and nothing
/// is started.
const WRAPPER_SCRIPT: &str = r#"read -r begin || exit 1; exec "$0" "$@" </dev/null"#;

/// Starts the script as a child that is registered with the reaper. `is_quiet` suppresses warnings, for a call that repeats.
pub(super) fn spawn(
    invocation: &Invocation,
    processes: &ProcessTracker,
    stdout: OwnedFd,
    stderr: OwnedFd,
    is_quiet: bool,
) -> io::Result<(Child, reaper::ChildRegistration)> {
    let (reader, mut release) = io::pipe()?;
    let mut command = Command::new("/bin/sh");
    command.args(["-c", WRAPPER_SCRIPT]).arg(&invocation.program).args(&invocation.args);
    command.stdin(reader).stdout(stdout).stderr(stderr);
    configure_command(&mut command, invocation);

    let (child, registration) = reaper::spawn_registered(&mut command)?;
    let pid = Pid::from_raw(child.id().unwrap_or_default() as i32);

    if let Some(Err(error)) = processes.cgroup().map(|group| group.add_process(pid))
        && !is_quiet
    {
        tracing::warn!("{}: cannot move the process into its control group: {error}", invocation.program.display());
    }
    // Reset the OOM score to that of an ordinary service. The daemon's protection from the OOM killer must not extend
    // to what it starts.
    if let Err(error) = fs::write(format!("/proc/{pid}/oom_score_adj"), "0")
        && !is_quiet
    {
        tracing::warn!("{}: cannot reset the OOM score inherited from hearthd: {error}", invocation.program.display());
    }
    sys::reset_to_service_defaults(pid);

    release.write_all(b"\n")?;
    Ok((child, registration))
}
