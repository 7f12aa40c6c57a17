//! Scripts that the files name and this machine lacks, and what it says of its files while somebody lacks one.

use hearth_config::Config;
use hearth_types::{AgentClass, ResourceId, ResourceKind, ResourceModel};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The scripts of this machine's files.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Scripts {
    named: BTreeSet<ResourceId>,
    lacking: BTreeSet<ResourceId>,
    /// The digest of the resources wherever their scripts lie.
    pub anywhere: u64,
    /// This machine states that one (R-JOIN-4).
    pub says_anywhere: bool,
}

/// Returns the digest of the resources regardless of where their scripts are installed. `digest` is the ordinary one.
pub(crate) fn digest_anywhere(config: &Config, digest: u64) -> u64 {
    if config.resources.resources().all(|(_, it)| it.class != AgentClass::Lsb) {
        return digest;
    }
    let mut config = config.clone();
    let all = config.resources.groups.iter_mut().flat_map(|group| &mut group.resources);
    all.filter(|it| it.class == AgentClass::Lsb).for_each(|it| it.class = AgentClass::Heartbeat);
    hearth_config::digest(&config).1
}

impl Scripts {
    /// Other files; `digest` is that of their resources.
    pub(super) fn reconfigure(&mut self, config: &Config, digest: u64) {
        let scripts = config.resources.resources().filter(|(_, it)| matches!(it.kind, ResourceKind::Script));
        self.named = scripts.map(|(_, it)| it.id.clone()).collect();
        self.lacking.retain(|id| self.named.contains(id));
        self.anywhere = digest_anywhere(config, digest);
    }

    /// Takes it that a script is there or not; false: it is none of these.
    pub(super) fn told(&mut self, resource: &ResourceId, is_there: bool) -> bool {
        if !self.named.contains(resource) {
            return false;
        }
        match is_there {
            true => self.lacking.remove(resource),
            false => self.lacking.insert(resource.clone()),
        };
        true
    }

    /// Those that this machine lacks.
    pub(crate) fn lacking(&self) -> &BTreeSet<ResourceId> {
        &self.lacking
    }

    /// Resources for the record: how a script is called that this machine lacks others know, and nothing is restarted for it.
    pub(crate) fn called_as_before(&self, model: &mut ResourceModel, known: &hearth_cib::Model) {
        let all = model.groups.iter_mut().flat_map(|group| &mut group.resources);
        for spec in all.filter(|spec| self.named.contains(&spec.id)) {
            let before = known.resource(&spec.id).map(|(_, before)| before).filter(|before| before.agent == spec.agent);
            let Some(before) = before else { continue };
            // One that is looked for everywhere is found wherever it lies.
            if self.lacking.contains(&spec.id) || before.class == AgentClass::Heartbeat {
                spec.class = before.class;
            }
        }
    }
}
