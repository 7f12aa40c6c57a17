//! Scripts of alerts: told by their environment alone, as Pacemaker's alert agents are.

use crate::fence::exit;
use crate::process::{self, Invocation, OnSpawn};
use crate::reason::{reason, said};
use hearth_types::output::one_line;
use std::ffi::OsString;
use std::path::Path;
use std::time::Duration;

/// How long a script may take to end after TERM.
const GRACE: Duration = Duration::from_secs(1);

/// Runs a script without arguments in a process group of its own, which is ended when its time is over. Always returns,
/// about `GRACE` after `timeout` at the latest. `Ok` is the last line of what it said. Needs the tokio runtime.
///
/// Each variable that describes the alert is reduced to one line without control characters, because it may quote an agent.
///
/// # Errors
/// Why it told nobody, in one line: it cannot be run, exited with another code than 0, or was ended.
pub async fn run(program: &Path, mut env: Vec<(OsString, OsString)>, timeout: Duration) -> Result<String, String> {
    for (name, value) in &mut env {
        if ["CRM_alert_", "HEARTH_alert_"].iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            *value = one_line(&value.to_string_lossy()).into();
        }
    }
    call(program, Vec::new(), env, timeout, &mut drop).await
}

/// Runs a program as [`run`] does, with arguments and an unchanged environment. `on_spawn` is given the process.
///
/// # Errors
/// It cannot be run, exited with another code than 0, or was ended.
pub async fn call(
    program: &Path,
    args: Vec<OsString>,
    env: Vec<(OsString, OsString)>,
    timeout: Duration,
    on_spawn: OnSpawn<'_>,
) -> Result<String, String> {
    let invocation = Invocation { program: program.to_owned(), args, env, stdin: None, timeout, grace: GRACE };
    let done = process::run_recorded(&invocation, on_spawn).await.map_err(|error| error.to_string())?;
    match exit(&done, "the program", timeout)? {
        0 => Ok(reason(&done.said)),
        code => Err(format!("the program exited with {code}{}", said(&done))),
    }
}
