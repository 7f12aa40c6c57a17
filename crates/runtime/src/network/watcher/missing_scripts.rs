//! Detects scripts that the configuration names and this node lacks. They are reported at once, so that no group is
//! started here in vain, and again when they have been installed.

use crate::config::files::LocalEnvironment;
use crate::messages::LoopSender;
use hearth_config::{Config, is_built_in};
use hearth_controller::Input;
use hearth_types::{GroupSpec, NodeName, ResourceId, ResourceKind, ResourceSpec};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::task::JoinHandle;

/// The interval between checks while a script is missing.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The task that checks for missing scripts, and the resources that it has reported.
#[derive(Default)]
pub(super) struct MissingScripts {
    reported: Arc<Mutex<BTreeSet<ResourceId>>>,
    task: Option<JoinHandle<()>>,
}

impl MissingScripts {
    /// Checks all scripts that this node may have to run, and repeats the check while any is missing.
    pub(super) fn reconfigure(&mut self, config: &Config, system: LocalEnvironment, to_loop: LoopSender) {
        if let Some(task) = self.task.take() {
            task.abort();
        }

        let (needed, reported) = (needed_scripts(config), self.reported.clone());
        self.task = Some(tokio::spawn(async move {
            loop {
                let (needed, system) = (needed.clone(), system.clone());
                // The disk that holds the scripts may hang.
                let result = tokio::task::spawn_blocking(move || find_missing_scripts(&needed, &system)).await;
                if result.map_or(true, |missing| report_changes(&reported, missing, &to_loop)) {
                    return;
                }
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        }));
    }
}

/// Returns the id and agent name of each script resource in the groups that this node may run.
fn needed_scripts(config: &Config) -> Vec<(ResourceId, String)> {
    let (local, model) = (&config.cluster.local, &config.resources);
    let is_keyword = |name: &NodeName| name.is_nobody() && !config.cluster.nodes.contains(name);
    let may_run =
        |group: &GroupSpec| group.preferred_nodes.contains(local) || !group.preferred_nodes.iter().any(is_keyword);
    let is_native = |resource: &ResourceSpec| {
        resource.is_check() || is_built_in(&resource.agent) || resource.virtual_mac().is_some()
    };
    let is_script = |resource: &ResourceSpec| matches!(resource.kind, ResourceKind::Script) && !is_native(resource);

    let scripts = model.resources().filter(|(group, resource)| is_script(resource) && may_run(group));
    scripts
        .filter(|_| !model.is_witness(local))
        .map(|(_, resource)| (resource.id.clone(), resource.agent.clone()))
        .collect()
}

fn find_missing_scripts(needed: &[(ResourceId, String)], system: &LocalEnvironment) -> BTreeSet<ResourceId> {
    needed.iter().filter(|(_, agent)| system.is_script_missing(agent)).map(|(id, _)| id.clone()).collect()
}

/// Returns the resources that this node may have to run, and whose agent is not installed.
pub(crate) fn missing_agents(config: &Config, system: &LocalEnvironment) -> BTreeSet<ResourceId> {
    find_missing_scripts(&needed_scripts(config), system)
}

/// Reports the changes since the last check. Returns true if nothing is missing.
fn report_changes(reported: &Mutex<BTreeSet<ResourceId>>, missing: BTreeSet<ResourceId>, to_loop: &LoopSender) -> bool {
    let mut reported = reported.lock().unwrap_or_else(PoisonError::into_inner);
    for resource in missing.difference(&reported).cloned() {
        tracing::warn!("{resource} cannot run on this node: its script is not installed here");
        to_loop.send_input(Input::AddressInterface { resource, interface: None });
    }
    for resource in reported.difference(&missing).cloned() {
        tracing::info!("the script of {resource} is now installed");
        to_loop.send_input(Input::AddressInterface { resource, interface: Some(String::new()) });
    }
    *reported = missing;
    reported.is_empty()
}
