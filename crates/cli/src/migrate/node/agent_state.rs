//! Carries the state that agents have stored under Hearth back into Pacemaker's CIB.
//!
//! The CIB still has the promotion scores and the name of the primary from the time of the migration. After a failover
//! under Hearth, they would make Pacemaker promote the former primary.

use super::{files, hearthd, system};
use hearth_control::{AttributeScope, AttributeView};
use std::path::Path;

/// The file that keeps the attributes while no cluster manager is running, so that an interrupted undo finds them.
const SAVED_ATTRIBUTES: &str = "/run/hearth-migration-attributes.json";

/// Saves the attributes, if hearthd is running and has a cluster state.
pub(super) fn save(socket: &Path) -> anyhow::Result<()> {
    match hearthd::daemon_status(socket) {
        Ok(status) if status.epoch.is_some() => {
            files::write_file(Path::new(SAVED_ATTRIBUTES), &serde_json::to_string(&status.attributes)?, 0o600)
        }
        _ => Ok(()),
    }
}

/// Writes the saved attributes into the CIB. Pacemaker must be running, in maintenance mode.
pub(super) fn restore() -> anyhow::Result<()> {
    let Some(text) = hearth_runtime::files::read_text(Path::new(SAVED_ATTRIBUTES))? else { return Ok(()) };
    for attribute in serde_json::from_str::<Vec<AttributeView>>(&text)? {
        let place = match &attribute.of {
            // An operator's changes are not carried over.
            AttributeScope::Node { .. } if ["standby", "maintenance"].contains(&attribute.name.as_str()) => continue,
            AttributeScope::Node { node } => ["--type", "nodes", "--node", node],
            // Hearth stores its statistics and the utilization of resources in sets of its own.
            AttributeScope::Set { set } if set.starts_with("hearth") || set.ends_with("-utilization") => continue,
            AttributeScope::Set { set } => ["--type", "crm_config", "--set-name", set],
            _ => continue,
        };
        let change: &[&str] = if attribute.value.is_empty() { &["--delete"] } else { &["--update", &attribute.value] };
        system::run_program(&[&["crm_attribute", "--name", &attribute.name], &place[..], change].concat())?;
    }
    Ok(())
}

pub(super) fn discard() -> anyhow::Result<()> {
    files::remove_if_exists(Path::new(SAVED_ATTRIBUTES))
}
