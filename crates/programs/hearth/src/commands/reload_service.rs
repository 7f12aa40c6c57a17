//! `hearth resource reload`: makes services read their files again, on whichever node they are running.

use crate::connection::{RESPONSE_TIMEOUT, run_on_node};
use crate::error::{CliError, Exit};
use crate::output::{quote_argument, write_stdout};
use crate::status::{fetch_status, find_group};
use hearth_api::{FileOperation, FileResult, ResourceView, RunState};
use hearth_display::sanitize;
use hearth_types::Instance;
use std::path::Path;
use std::time::Duration;

/// The time limit for one reload. It is longer than the time for which the daemon waits for a peer.
const TIMEOUT: Duration = Duration::from_secs(70);

/// Reloads the resource, the instances of the clone, or the members of the group with this name.
pub(super) fn run(socket: &Path, name: &str) -> Result<Exit, CliError> {
    let status = fetch_status(socket, RESPONSE_TIMEOUT)?;
    let is_named = |view: &&ResourceView| {
        let id = Instance::split(&view.id).0;
        view.id == name
            || id == name
            || id.strip_prefix("systemd:").is_some_and(|unit| unit.strip_suffix(".service").unwrap_or(unit) == name)
    };
    let is_clone = |view: &&ResourceView| Instance::split(&view.group).0 == name;
    let mut resources = Vec::from_iter(status.resources.iter().filter(is_clone));
    if resources.is_empty() {
        resources.extend(status.resources.iter().filter(is_named));
    }
    if resources.is_empty() {
        resources.extend(status.group_members(find_group(&status, name)?));
    }

    // A service that is starting may already have read the old files.
    if let Some(view) = resources.iter().find(|view| !matches!(view.state, RunState::Started | RunState::Stopped)) {
        let error = CliError::new(Exit::Error, format!("nothing was reloaded, because {} is {}", view.id, view.state));
        return Err(error.help("see `hearth status`, and repeat the command when it is running"));
    }
    let running = resources.iter().filter(|view| view.state == RunState::Started);
    let running = Vec::from_iter(running.filter_map(|view| Some((&view.id, view.node.as_ref()?))));
    if running.is_empty() {
        write_stdout(&format!("{} is not running, and will read its files when it starts.\n", sanitize(name)))?;
        return Ok(Exit::Success);
    }

    let mut has_reloaded = false;
    for (id, node) in running {
        let result = run_on_node(socket, node, FileOperation::ReloadService(id.clone()), TIMEOUT)?;
        let failed = |reason| CliError::new(Exit::Error, format!("{id} was not reloaded on {node}: {reason}"));
        if result.map_err(failed)? == FileResult::Reloaded(true) {
            write_stdout(&format!("{} was reloaded on {node}.\n", sanitize(id)))?;
            has_reloaded = true;
        }
    }
    let unsupported = CliError::new(Exit::Error, format!("{name} has no service that can be reloaded"));
    has_reloaded
        .then_some(Exit::Success)
        .ok_or_else(|| unsupported.help(format!("run `hearth resource restart {}`", quote_argument(name))))
}
