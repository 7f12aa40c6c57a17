//! Scripts that the files name and this machine lacks: told at once, so that a group is not started here in vain, and again
//! when they are there.

use crate::files::System;
use crate::messages::Post;
use hearth_config::{Config, is_built_in};
use hearth_controller::Input;
use hearth_types::{GroupSpec, NodeName, ResourceId, ResourceKind, ResourceSpec};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::task::JoinHandle;

/// How soon a script is found that somebody has installed.
const LOOK_EVERY: Duration = Duration::from_secs(10);

/// The looks, and what came of them.
#[derive(Default)]
pub(super) struct Lacking {
    told: Arc<Mutex<BTreeSet<ResourceId>>>,
    looks: Option<JoinHandle<()>>,
}

impl Lacking {
    /// Looks for all scripts that this machine may have to run, and again as long as one is missing.
    pub(super) fn follow(&mut self, config: &Config, system: System, post: Post) {
        if let Some(looks) = self.looks.take() {
            looks.abort();
        }
        let (needed, told) = (needed(config), self.told.clone());
        self.looks = Some(tokio::spawn(async move {
            loop {
                let (needed, system) = (needed.clone(), system.clone());
                // The disk that they lie on may not answer.
                let looked = tokio::task::spawn_blocking(move || missing(&needed, &system)).await;
                if looked.map_or(true, |missing| tell(&told, missing, &post)) {
                    return;
                }
                tokio::time::sleep(LOOK_EVERY).await;
            }
        }));
    }
}

/// Scripts of groups that this node may run, by the names of their agents.
fn needed(config: &Config) -> Vec<(ResourceId, String)> {
    let (local, model) = (&config.cluster.local, &config.resources);
    let is_word = |name: &NodeName| name.is_nobody() && !config.cluster.nodes.contains(name);
    let may_run = |group: &GroupSpec| group.preferred.contains(local) || !group.preferred.iter().any(is_word);
    let is_native = |it: &ResourceSpec| it.is_check() || is_built_in(&it.agent) || it.virtual_mac().is_some();
    let is_script = |it: &ResourceSpec| matches!(it.kind, ResourceKind::Script) && !is_native(it);
    let all = model.resources().filter(|(group, it)| is_script(it) && may_run(group));
    all.filter(|_| !model.is_witness(local)).map(|(_, it)| (it.id.clone(), it.agent.clone())).collect()
}

fn missing(needed: &[(ResourceId, String)], system: &System) -> BTreeSet<ResourceId> {
    needed.iter().filter(|(_, agent)| system.lacks(agent)).map(|(id, _)| id.clone()).collect()
}

/// Returns the resources that this node may have to run, and whose agent is not installed.
pub(crate) fn missing_agents(config: &Config, system: &System) -> BTreeSet<ResourceId> {
    missing(&needed(config), system)
}

/// Tells what has changed; true: nothing is missing.
fn tell(told: &Mutex<BTreeSet<ResourceId>>, missing: BTreeSet<ResourceId>, post: &Post) -> bool {
    let mut told = told.lock().unwrap_or_else(PoisonError::into_inner);
    for resource in missing.difference(&told).cloned() {
        tracing::warn!("{resource} cannot run on this node: its script is not installed here");
        post.input(Input::AddressHome { resource, interface: None });
    }
    for resource in told.difference(&missing).cloned() {
        tracing::info!("the script of {resource} is now installed");
        post.input(Input::AddressHome { resource, interface: Some(String::new()) });
    }
    *told = missing;
    told.is_empty()
}
