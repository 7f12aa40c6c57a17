//! Triggers: the sockets, timers and paths that start a unit. They are stopped on a node where the unit should not run;
//! otherwise the first client that connects there would start a second instance.

use super::bus::Job;
use super::state::Unit;
use super::systemd::Control;
use crate::process::Ending;
use crate::process::reason::reason_suffix;
use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Time that systemd has to start or stop triggers.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the file that lists the stopped triggers of a unit until the next boot.
fn list_path(control: &Control, unit: &Unit) -> PathBuf {
    control.unit_dir.join(format!("{}.d/hearth-rests", unit.name))
}

/// Stops the triggers of a unit until the cluster starts the unit on this node.
///
/// # Errors
/// systemd did not respond, so a trigger may still be active.
pub(super) async fn stop(control: &Control, unit: &Unit) -> io::Result<()> {
    let found = control.show(&unit.triggers).await?;
    let active: Vec<&str> =
        found.iter().filter(|trigger| trigger.is_active()).map(|trigger| trigger.name.as_str()).collect();
    if active.is_empty() {
        return Ok(());
    }

    // Listed first: a trigger that is stopped but not listed would be missing after the next start.
    if let Err(error) = add(&list_path(control, unit), &active) {
        tracing::warn!("{} will not be started again with {}: {error}", active.join(", "), unit.name);
    }
    // At shutdown a normal stop would wait for the unit's stop, which waits for hearthd.
    run(control, Job::StopNow, &active).await
}

/// Starts the triggers again. This precedes the start of the unit, which gets its listening sockets from them.
pub(super) async fn start(control: &Control, unit: &Unit) {
    let path = list_path(control, unit);
    let Ok(text) = fs::read_to_string(&path) else { return };
    match run(control, Job::Start, &text.lines().collect::<Vec<&str>>()).await {
        // If the list stays, the triggers are started once more, which does nothing.
        Ok(()) => drop(fs::remove_file(path)),
        Err(error) => tracing::warn!("{error}"),
    }
}

fn add(path: &Path, names: &[&str]) -> io::Result<()> {
    let listed = fs::read_to_string(path).unwrap_or_default();
    let all: BTreeSet<&str> = listed.lines().chain(names.iter().copied()).collect();
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    fs::write(path, all.into_iter().collect::<Vec<&str>>().join("\n"))
}

/// Runs a job. A refusal is only logged, because repeating the job would not help.
async fn run(control: &Control, job: Job, names: &[&str]) -> io::Result<()> {
    let finished = control.run_job(job, names, TIMEOUT).await?;
    let command = [job.arguments(), names].concat().join(" ");
    match finished.ending {
        Ending::Exited(0) => {}
        Ending::Exited(_) => tracing::warn!("`systemctl {command}` failed{}", reason_suffix(&finished)),
        _ => return Err(io::Error::other(format!("`systemctl {command}` did not finish"))),
    }
    Ok(())
}
