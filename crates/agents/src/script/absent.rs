//! Resources whose script is not on this machine.

use super::{NOT_INSTALLED, Scripts};
use crate::process::Kin;
use crate::process::census::names;
use hearth_types::{OpAction, OpOutcome, OpRequest, ResourceId};
use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Resources whose last start found no script: it did nothing, so nothing has to be stopped. A daemon that is started anew
/// probes instead.
fn never_begun() -> MutexGuard<'static, BTreeSet<(PathBuf, ResourceId)>> {
    static ALL: Mutex<BTreeSet<(PathBuf, ResourceId)>> = Mutex::new(BTreeSet::new());
    ALL.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Takes note of a start: `begins` if there is something that can do it.
pub(super) fn note_start(scripts: &Scripts, resource: &ResourceId, begins: bool) {
    let key = (scripts.ha_dir.clone(), resource.clone());
    if begins {
        never_begun().remove(&key);
    } else {
        never_begun().insert(key);
    }
}

/// A machine without the script does not run the resource, unless something of it is left, or it was taken away since.
pub(super) async fn run(scripts: &Scripts, kin: &Kin, request: &OpRequest, message: String) -> io::Result<OpOutcome> {
    let left = kin.alive().await?;
    if left.is_empty() {
        match request.action {
            OpAction::Probe => return Ok(OpOutcome::NotRunning),
            OpAction::Stop if never_begun().contains(&(scripts.ha_dir.clone(), request.resource.id.clone())) => {
                return Ok(OpOutcome::Ok);
            }
            _ => {}
        }
    }
    Ok(match left.is_empty() {
        true => OpOutcome::Failed { code: Some(NOT_INSTALLED), message },
        // Without that code: after a probe, "not installed" counts as stopped.
        false => OpOutcome::Failed {
            code: None,
            message: format!("{message}; processes that it started are still running: {}", names(&left)),
        },
    })
}
