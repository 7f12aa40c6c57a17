//! A move is not such a command, because it ends when its node leaves the cluster.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use hearth_types::NodeName;
use serde::{Deserialize, Serialize};

use crate::{ClusterState, Entry, MaintenanceRequest, MaintenanceSubject, Override, RequestId};

/// An operator command that stays in force until it is withdrawn.
///
/// The maintenance of the whole cluster sorts first, because ending it also ends the maintenance of nodes and groups.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PersistentCommand {
    /// Puts the cluster, a node or a group into maintenance mode (`hearth maintenance on`).
    Maintenance(MaintenanceSubject),
    /// Puts a node into standby (`hearth node drain`).
    Standby(NodeName),
    /// Keeps the resource with this [`hearth_types::ResourceSpec::primitive`] name stopped (`hearth resource stop`).
    Stop(String),
}

/// The user who issued a command. Only maintenance records a time.
pub type Author = MaintenanceRequest;

impl Author {
    /// Returns an author without a time.
    pub fn without_time(by: &str) -> Author {
        Author { by: by.into(), since: String::new(), since_ms: 0 }
    }
}

impl PersistentCommand {
    /// Returns the entry that issues this command, or withdraws it if `is_issued` is false.
    pub fn to_entry(&self, request: RequestId, is_issued: bool, author: Author) -> Entry {
        let change = match (self.clone(), is_issued) {
            (PersistentCommand::Maintenance(subject), is_enabled) => {
                return Entry::Maintain { request, subject, is_enabled, author };
            }
            (PersistentCommand::Standby(node), true) => Override::Standby(node),
            (PersistentCommand::Standby(node), false) => Override::Online(node),
            (PersistentCommand::Stop(name), true) => Override::Disable(vec![name]),
            (PersistentCommand::Stop(name), false) => Override::Enable(vec![name]),
        };
        Entry::Override { request, change, by: author.by, guard: None }
    }

    /// Returns the command line that issues or withdraws the command, such as `node online web1`.
    pub fn command_line(&self, is_issued: bool) -> String {
        let pick = |issued, withdrawn| if is_issued { issued } else { withdrawn };
        match self {
            PersistentCommand::Maintenance(MaintenanceSubject::All) => {
                alloc::format!("maintenance {}", pick("on", "off"))
            }
            PersistentCommand::Maintenance(subject) => alloc::format!("maintenance {} {subject}", pick("on", "off")),
            PersistentCommand::Standby(node) => alloc::format!("node {} {node}", pick("drain", "online")),
            PersistentCommand::Stop(name) => alloc::format!("resource {} {name}", pick("stop", "start")),
        }
    }
}

impl ClusterState {
    /// Returns the commands that are in force.
    pub fn persistent_commands(&self) -> BTreeMap<PersistentCommand, Author> {
        let (maintenance, overrides) = (&self.maintenance, &self.overrides);
        let all = maintenance.whole_cluster.iter().map(|author| (MaintenanceSubject::All, author));
        let nodes = maintenance.nodes.iter().map(|(node, author)| (MaintenanceSubject::Node(node.clone()), author));
        let groups = maintenance.groups.iter().map(|(id, author)| (MaintenanceSubject::Group(id.clone()), author));
        let maintained = all
            .chain(nodes)
            .chain(groups)
            .map(|(subject, author)| (PersistentCommand::Maintenance(subject), author.clone()));

        let standby = overrides
            .standby
            .iter()
            .map(|(node, by)| (PersistentCommand::Standby(node.clone()), Author::without_time(by)));
        let stopped = overrides
            .disabled
            .iter()
            .map(|(name, by)| (PersistentCommand::Stop(name.clone()), Author::without_time(by)));
        maintained.chain(standby).chain(stopped).collect()
    }

    /// Returns a function that tests whether the node, group or resource of a command is configured.
    pub fn configured_command_filter(&self) -> impl Fn(&PersistentCommand) -> bool {
        let mut primitives: Vec<&str> = self.model.resources().map(|(_, spec)| spec.primitive()).collect();
        primitives.sort_unstable();
        move |command| match command {
            PersistentCommand::Maintenance(MaintenanceSubject::All) => true,
            PersistentCommand::Maintenance(MaintenanceSubject::Group(id)) => self.model.group(id).is_some(),
            PersistentCommand::Maintenance(MaintenanceSubject::Node(node)) | PersistentCommand::Standby(node) => {
                self.nodes.contains_key(node)
            }
            PersistentCommand::Stop(name) => primitives.binary_search(&name.as_str()).is_ok(),
        }
    }
}
