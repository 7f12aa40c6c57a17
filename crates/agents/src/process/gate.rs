//! How a script is started that leaves a service running: it waits in a shell until this daemon has put it where it belongs.
//!
//! Whatever it starts inherits control group, limits, OOM score and scheduling class, so they must be right before its first
//! line. A child cannot do that for itself here: that would take a fork of the daemon, with all of its locked memory.

use super::{Invocation, Kin, reaper, surround};
use crate::sys;
use nix::unistd::Pid;
use std::fs;
use std::io::{self, Write};
use std::os::fd::OwnedFd;
use tokio::process::{Child, Command};

/// Waits for a line, then becomes the script. Without one, the daemon has died: nothing is started.
const WAIT: &str = r#"read -r begin || exit 1; exec "$0" "$@" </dev/null"#;

/// Starts it as a child that is known to the reaper.
pub(super) fn spawn(
    invocation: &Invocation,
    kin: &Kin,
    stdout: OwnedFd,
    stderr: OwnedFd,
) -> io::Result<(Child, reaper::Known)> {
    let (reader, mut begin) = io::pipe()?;
    let mut command = Command::new("/bin/sh");
    command.args(["-c", WAIT]).arg(&invocation.program).args(&invocation.args);
    command.stdin(reader).stdout(stdout).stderr(stderr);
    surround(&mut command, invocation);
    let (child, known) = reaper::spawn_known(&mut command)?;
    let pid = Pid::from_raw(child.id().unwrap_or_default() as i32);
    if let Some(Err(error)) = kin.group().map(|group| group.take(pid)) {
        tracing::warn!("{}: cannot move the process into its control group: {error}", invocation.program.display());
    }
    // As any service has it: this daemon asks to be spared, and for what it starts that would be a wrong promise.
    if let Err(error) = fs::write(format!("/proc/{pid}/oom_score_adj"), "0") {
        tracing::warn!("{}: cannot reset the OOM score inherited from hearthd: {error}", invocation.program.display());
    }
    sys::as_a_service(pid);
    begin.write_all(b"\n")?;
    Ok((child, known))
}
