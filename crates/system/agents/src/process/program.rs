//! Runs a program whose only result is success or failure, such as an alert script or a hook.

use super::reason::{extract_reason, reason_suffix};
use super::{Invocation, OnSpawn, run_action};
use crate::cancel::Cancel;
use anyhow::{Result, bail};
use std::ffi::OsString;
use std::path::Path;
use std::time::Duration;

/// The time that a program has to exit after SIGTERM.
const GRACE: Duration = Duration::from_secs(1);

/// Runs a program in its own process group, and returns the most relevant line of its output. `on_spawn` is called with
/// the new process. The group is terminated at the timeout, and killed a second later. Requires the tokio runtime.
///
/// # Errors
/// Returns a one-line reason if the program cannot be run, exits with a non-zero code, or is killed.
pub async fn run_program(
    program: &Path,
    args: Vec<OsString>,
    env: Vec<(OsString, OsString)>,
    timeout: Duration,
    on_spawn: OnSpawn<'_>,
) -> Result<String> {
    let invocation = Invocation { program: program.to_owned(), args, env, stdin: None, timeout, grace: GRACE };
    let finished = run_action(&invocation, None, Cancel::never(), on_spawn).await?;
    match finished.exit_code("the program", timeout)? {
        0 => Ok(extract_reason(&finished.output)),
        code => bail!("the program exited with {code}{}", reason_suffix(&finished)),
    }
}
