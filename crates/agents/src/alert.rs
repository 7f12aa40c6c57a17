//! Runs alert scripts. Like Pacemaker's alert agents, they receive all their input through the environment.

use crate::fence::exit_code;
use crate::process::{self, Invocation, OnSpawn};
use crate::reason::{extract_reason, reason_suffix};
use anyhow::{Result, bail};
use hearth_types::output::one_line;
use std::ffi::OsString;
use std::path::Path;
use std::time::Duration;

/// The time that a script has to exit after SIGTERM.
const GRACE: Duration = Duration::from_secs(1);

/// Runs a script without arguments in its own process group, which is killed at the timeout. Always returns, at the
/// latest about `GRACE` after `timeout`. `Ok` holds the last line of the script's output. Requires the tokio runtime.
///
/// Each variable that describes the alert is reduced to one line without control characters, because it may quote an
/// agent.
///
/// # Errors
/// Returns a one-line reason if the script cannot be run, exits with a non-zero code, or is killed.
pub async fn run(program: &Path, mut env: Vec<(OsString, OsString)>, timeout: Duration) -> Result<String> {
    for (name, value) in &mut env {
        if ["CRM_alert_", "HEARTH_alert_"].iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            *value = one_line(&value.to_string_lossy()).into();
        }
    }
    call(program, Vec::new(), env, timeout, &mut drop).await
}

/// Runs a program as [`run`] does, with arguments and an unchanged environment. `on_spawn` is called with the new
/// process.
///
/// # Errors
/// Fails if the program cannot be run, exits with a non-zero code, or is killed.
pub async fn call(
    program: &Path,
    args: Vec<OsString>,
    env: Vec<(OsString, OsString)>,
    timeout: Duration,
    on_spawn: OnSpawn<'_>,
) -> Result<String> {
    let invocation = Invocation { program: program.to_owned(), args, env, stdin: None, timeout, grace: GRACE };
    let finished = process::run_recorded(&invocation, on_spawn).await?;
    match exit_code(&finished, "the program", timeout)? {
        0 => Ok(extract_reason(&finished.output)),
        code => bail!("the program exited with {code}{}", reason_suffix(&finished)),
    }
}
