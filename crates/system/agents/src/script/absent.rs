//! Operations on resources whose script is not installed on this node.

use super::record::{ServiceRecord, record_path};
use super::{NOT_INSTALLED, Scripts};
use crate::process::ProcessTracker;
use crate::process::procfs::format_list;
use hearth_types::{OpAction, OpOutcome, OpRequest, ResourceId};
use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Returns the resources whose last start found no script. Such a start did nothing, so there is nothing to stop. A
/// restarted daemon probes these resources instead.
fn never_started_resources() -> MutexGuard<'static, BTreeSet<(PathBuf, ResourceId)>> {
    static NEVER_STARTED: Mutex<BTreeSet<(PathBuf, ResourceId)>> = Mutex::new(BTreeSet::new());
    NEVER_STARTED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Records a start attempt. `has_agent` is true if a script or unit exists to perform it.
pub(super) fn record_start(scripts: &Scripts, resource: &ResourceId, has_agent: bool) {
    let key = (scripts.ha_dir.clone(), resource.clone());
    if has_agent {
        never_started_resources().remove(&key);
    } else {
        never_started_resources().insert(key);
    }
}

/// Runs an operation without a script. The resource counts as stopped, unless it has left processes behind or the
/// script was removed after its start. A monitor then sets `remark`, as for a broken script.
pub(super) async fn run(
    scripts: &Scripts,
    processes: &ProcessTracker,
    request: &OpRequest,
    record: &ServiceRecord,
    message: String,
    remark: &mut Option<String>,
) -> io::Result<OpOutcome> {
    let is_monitored =
        record.is_started && request.action == OpAction::Monitor && !request.resource.agent.starts_with("ocf:");
    if is_monitored && (record.is_untraceable() || !processes.service_processes().await?.is_empty()) {
        *remark = Some(message);
        return Ok(OpOutcome::Ok);
    }
    if record.is_started {
        let path = record_path(scripts, &request.resource.id);
        let remedy = format!("restore the script, or stop the service by hand and remove {}", path.display());
        return Ok(OpOutcome::Failed {
            code: None,
            message: format!("{message}; the service was started here: {remedy}"),
        });
    }

    let remaining = processes.live_processes().await?;
    if remaining.is_empty() {
        match request.action {
            OpAction::Probe => return Ok(OpOutcome::NotRunning),
            OpAction::Stop
                if never_started_resources().contains(&(scripts.ha_dir.clone(), request.resource.id.clone())) =>
            {
                return Ok(OpOutcome::Ok);
            }
            _ => {}
        }
    }

    Ok(match remaining.is_empty() {
        true => OpOutcome::Failed { code: Some(NOT_INSTALLED), message },
        // Omit the exit code, because a probe that reports "not installed" counts as stopped.
        false => OpOutcome::Failed {
            code: None,
            message: format!("{message}; processes that it started are still running: {}", format_list(&remaining)),
        },
    })
}
