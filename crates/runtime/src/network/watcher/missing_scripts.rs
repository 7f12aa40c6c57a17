//! Detects scripts that the configuration names and this node lacks, including masked systemd units. They are
//! reported so that no group is started here in vain, and so that the forecast does not count on this node.

use crate::config::files::LocalEnvironment;
use crate::messages::LoopSender;
use hearth_config::{Config, is_built_in};
use hearth_controller::Input;
use hearth_types::{ResourceId, ResourceKind, ResourceSpec};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::task::JoinHandle;

/// The interval between checks. A package can be installed or removed at any time.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The task that checks for missing scripts, and the resources that it has reported.
#[derive(Default)]
pub(super) struct MissingScripts {
    reported: Arc<Mutex<BTreeSet<ResourceId>>>,
    task: Option<JoinHandle<()>>,
}

impl MissingScripts {
    /// Checks all scripts that this node may have to run, now and periodically.
    pub(super) fn reconfigure(&mut self, config: &Config, system: LocalEnvironment, to_loop: LoopSender) {
        if let Some(task) = self.task.take() {
            task.abort();
        }

        let (needed, reported) = (Arc::new(needed_scripts(config)), self.reported.clone());
        self.task = Some(tokio::spawn(async move {
            loop {
                let (resources, system) = (needed.clone(), system.clone());
                // The disk that holds the scripts may hang.
                let result = tokio::task::spawn_blocking(move || find_missing_scripts(&resources, &system)).await;
                let Ok(missing) = result else { return };
                report_changes(&reported, missing, &to_loop);
                if needed.is_empty() {
                    return;
                }
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        }));
    }
}

/// Returns the script resources of the groups that this node may run.
fn needed_scripts(config: &Config) -> Vec<ResourceSpec> {
    let is_native = |resource: &ResourceSpec| {
        resource.is_check() || is_built_in(&resource.agent) || resource.virtual_mac().is_some()
    };
    let is_script = |resource: &ResourceSpec| matches!(resource.kind, ResourceKind::Script) && !is_native(resource);

    let scripts =
        config.resources.resources().filter(|(group, resource)| is_script(resource) && config.may_run_locally(group));
    scripts.map(|(_, resource)| resource.clone()).collect()
}

fn find_missing_scripts(needed: &[ResourceSpec], system: &LocalEnvironment) -> BTreeSet<ResourceId> {
    // Hundreds of resources may share one agent.
    let mut results_by_agent = BTreeMap::new();
    let missing = needed.iter().filter(|&resource| {
        let is_missing = || system.is_script_missing(&resource.agent) || system.is_blocked_by_mask(resource);
        *results_by_agent.entry(&resource.agent).or_insert_with(is_missing)
    });
    missing.map(|resource| resource.id.clone()).collect()
}

/// Returns the resources that this node may have to run, and whose agent is not installed or is masked.
pub(crate) fn missing_agents(config: &Config, system: &LocalEnvironment) -> BTreeSet<ResourceId> {
    find_missing_scripts(&needed_scripts(config), system)
}

/// Reports the changes since the last check.
fn report_changes(reported: &Mutex<BTreeSet<ResourceId>>, missing: BTreeSet<ResourceId>, to_loop: &LoopSender) {
    let mut reported = reported.lock().unwrap_or_else(PoisonError::into_inner);
    for resource in missing.difference(&reported).cloned() {
        tracing::warn!("{resource} cannot start on this node: its script is not installed here, or its unit is masked");
        to_loop.send_input(Input::AddressInterface { resource, interface: None });
    }
    for resource in reported.difference(&missing).cloned() {
        tracing::info!("the script of {resource} is now available");
        to_loop.send_input(Input::AddressInterface { resource, interface: Some(String::new()) });
    }
    *reported = missing;
}
