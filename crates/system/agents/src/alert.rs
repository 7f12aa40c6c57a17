//! Runs alert scripts. Like Pacemaker's alert agents, they receive all their input through the environment.

use crate::process::run_program;
use anyhow::Result;
use hearth_types::output::to_single_line;
use std::ffi::OsString;
use std::path::Path;
use std::time::Duration;

/// Runs a script without arguments through [`run_program`].
///
/// Each variable that describes the alert is reduced to one line without control characters, because it may quote an
/// agent.
///
/// # Errors
/// Returns a one-line reason if the script cannot be run, exits with a non-zero code, or is killed.
pub async fn run(program: &Path, mut env: Vec<(OsString, OsString)>, timeout: Duration) -> Result<String> {
    for (name, value) in &mut env {
        if ["CRM_alert_", "HEARTH_alert_"].iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            *value = to_single_line(&value.to_string_lossy()).into();
        }
    }
    run_program(program, Vec::new(), env, timeout, &mut drop).await
}
