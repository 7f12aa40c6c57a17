//! Tracks which configured scripts are missing on this node, and the digest that nodes report while any of them lacks a
//! script.

use hearth_config::Config;
use hearth_types::{AgentClass, ResourceId, ResourceKind};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The scripts in this node's configuration.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct InstalledScripts {
    configured_scripts: BTreeSet<ResourceId>,
    missing_scripts: BTreeSet<ResourceId>,
    /// The digest of the resources that ignores where their scripts are installed.
    pub portable_digest: u64,
    /// True if this node reports the portable digest instead of the ordinary one (R-JOIN-4).
    pub uses_portable_digest: bool,
}

/// Returns the digest of the resources regardless of where their scripts are installed. `digest` is the ordinary one.
pub(crate) fn portable_resource_digest(config: &Config, digest: u64) -> u64 {
    if config.resources.resources().all(|(_, spec)| spec.class != AgentClass::Lsb) {
        return digest;
    }
    let mut config = config.clone();
    let specs = config.resources.groups.iter_mut().flat_map(|group| &mut group.resources);
    specs.filter(|spec| spec.class == AgentClass::Lsb).for_each(|spec| spec.class = AgentClass::Heartbeat);
    hearth_config::config_digests(&config).1
}

impl InstalledScripts {
    /// Applies a new configuration. `digest` is the digest of its resources.
    pub(super) fn reconfigure(&mut self, config: &Config, digest: u64) {
        let scripts = config.resources.resources().filter(|(_, spec)| matches!(spec.kind, ResourceKind::Script));
        self.configured_scripts = scripts.map(|(_, spec)| spec.id.clone()).collect();
        self.missing_scripts.retain(|id| self.configured_scripts.contains(id));
        self.portable_digest = portable_resource_digest(config, digest);
    }

    /// Records whether a script is installed. Returns false if `resource` is not a configured script.
    pub(super) fn set_installed(&mut self, resource: &ResourceId, is_installed: bool) -> bool {
        if !self.configured_scripts.contains(resource) {
            return false;
        }
        match is_installed {
            true => self.missing_scripts.remove(resource),
            false => self.missing_scripts.insert(resource.clone()),
        };
        true
    }

    /// Returns the configured scripts that are not installed on this node.
    pub(crate) fn missing_scripts(&self) -> &BTreeSet<ResourceId> {
        &self.missing_scripts
    }
}
