//! Triggers: the sockets, timers and paths that start a unit. They are stopped on a node where the unit should not run;
//! otherwise the first client that connects there would start a second instance.

use super::bus::UnitJob;
use super::state::UnitState;
use super::systemd::SystemdClient;
use crate::process::Termination;
use crate::process::reason::reason_suffix;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

/// Time that systemd has to start or stop triggers.
const TRIGGER_JOB_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the file that lists the stopped triggers of a unit until the next boot.
fn stopped_list_path(control: &SystemdClient, unit: &UnitState) -> PathBuf {
    control.unit_dir.join(format!("{}.d/hearth-rests", unit.name))
}

/// Stops the triggers of a unit until the cluster starts the unit on this node.
///
/// # Errors
/// systemd did not respond, so a trigger may still be active.
pub(super) async fn stop(control: &SystemdClient, unit: &UnitState) -> io::Result<()> {
    let found = control.query_units(&unit.triggers).await?;
    let active: Vec<&str> =
        found.iter().filter(|trigger| trigger.is_active()).map(|trigger| trigger.name.as_str()).collect();
    if active.is_empty() {
        return Ok(());
    }

    // Record the triggers before stopping them. A trigger that is stopped but not recorded would not be started again
    // with the unit.
    if let Err(error) = add_to_list(&stopped_list_path(control, unit), &active) {
        tracing::warn!("{} will not be started again with {}: {error}", active.join(", "), unit.name);
    }
    // Ignore dependencies: at shutdown, a normal stop job would wait for the unit's stop, which waits for hearthd.
    run_trigger_job(control, UnitJob::StopNow, &active).await
}

/// Starts the triggers again. This precedes the start of the unit, which gets its listening sockets from them.
pub(super) async fn start(control: &SystemdClient, unit: &UnitState) {
    let path = stopped_list_path(control, unit);
    let Ok(text) = fs::read_to_string(&path) else { return };
    match run_trigger_job(control, UnitJob::Start, &text.lines().collect::<Vec<&str>>()).await {
        // A failure to remove the list is harmless: the triggers are then started once more, which has no effect.
        Ok(()) => drop(fs::remove_file(path)),
        Err(error) => tracing::warn!("{error}"),
    }
}

fn add_to_list(path: &Path, names: &[&str]) -> io::Result<()> {
    let listed = fs::read_to_string(path).unwrap_or_default();
    let all: BTreeSet<&str> = listed.lines().chain(names.iter().copied()).collect();
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    fs::write(path, all.into_iter().collect::<Vec<&str>>().join("\n"))
}

/// Runs a job. A refusal is only logged, because repeating the job would not help.
async fn run_trigger_job(control: &SystemdClient, job: UnitJob, names: &[&str]) -> io::Result<()> {
    let finished = control.run_job(job, names, TRIGGER_JOB_TIMEOUT).await?;
    let command = [job.arguments(), names].concat().join(" ");
    match finished.termination {
        Termination::Exited(0) => {}
        Termination::Exited(_) => tracing::warn!("`systemctl {command}` failed{}", reason_suffix(&finished)),
        _ => return Err(io::Error::other(format!("`systemctl {command}` did not finish"))),
    }
    Ok(())
}
