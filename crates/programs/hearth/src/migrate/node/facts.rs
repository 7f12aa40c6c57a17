//! Collects what the planner of a migration must know about a node.

use super::system::{host_name, is_unit_active};
use super::{files, old_manager};
use crate::migrate::protocol::{NodeFacts, OldManager};
use anyhow::{Context, bail};
use std::path::Path;

pub(super) fn collect_node_facts() -> anyhow::Result<NodeFacts> {
    if !Path::new("/run/systemd/system").exists() {
        bail!("this node does not run systemd");
    }

    Ok(NodeFacts {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        name: host_name(),
        progress: files::read_progress()?,
        running_managers: OldManager::ALL.into_iter().filter(|manager| old_manager::is_running(*manager)).collect(),
        runs_hearthd: is_unit_active(super::hearthd::HEARTHD_UNIT),
        runs_dlm: is_unit_active("dlm.service"),
        has_ha_cf: Path::new(files::CONFIG_DIR).join("ha.cf").exists(),
        has_state: std::fs::read_dir(files::STATE_DIR).is_ok_and(|mut entries| entries.next().is_some()),
        keepalived_conf: old_manager::keepalived_conf()?,
        addresses: crate::import::local_addresses().context("the addresses cannot be listed")?,
    })
}
