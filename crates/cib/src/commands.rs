//! A uniform view of the operator commands that stay in force until they are withdrawn: maintenance, standby and resource stops.
//!
//! A move is not among them, because it ends when its node leaves the cluster.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use hearth_types::NodeName;
use serde::{Deserialize, Serialize};

use crate::{ClusterState, Entry, Maintenance, MaintenanceSubject, Override, RequestId};

/// A lasting command. The maintenance of the whole cluster sorts first, because its end also ends that of nodes and groups.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Command {
    /// `hearth maintenance on`.
    Maintenance(MaintenanceSubject),
    /// `hearth node standby`.
    Standby(NodeName),
    /// `hearth resource stop`, for one [`hearth_types::ResourceSpec::primitive`] name.
    Stop(String),
}

/// The user who issued a command. Only maintenance records a time.
pub type Author = Maintenance;

impl Author {
    /// Returns an author without a time.
    pub fn named(by: &str) -> Author {
        Author { by: by.into(), since: String::new(), since_ms: 0 }
    }
}

impl Command {
    /// Returns the entry that issues this command, or withdraws it if `is_issued` is false.
    pub fn entry(&self, request: RequestId, is_issued: bool, author: Author) -> Entry {
        let change = match (self.clone(), is_issued) {
            (Command::Maintenance(subject), begins) => {
                return Entry::Maintain { request, subject, begins, author };
            }
            (Command::Standby(node), true) => Override::Standby(node),
            (Command::Standby(node), false) => Override::Online(node),
            (Command::Stop(name), true) => Override::Disable(vec![name]),
            (Command::Stop(name), false) => Override::Enable(vec![name]),
        };
        Entry::Override { request, change, by: author.by }
    }

    /// Returns the command line that issues or withdraws the command, such as `node online web1`.
    pub fn describe(&self, is_issued: bool) -> String {
        let pick = |issued, withdrawn| if is_issued { issued } else { withdrawn };
        match self {
            Command::Maintenance(MaintenanceSubject::All) => alloc::format!("maintenance {}", pick("on", "off")),
            Command::Maintenance(subject) => alloc::format!("maintenance {} {subject}", pick("on", "off")),
            Command::Standby(node) => alloc::format!("node {} {node}", pick("standby", "online")),
            Command::Stop(name) => alloc::format!("resource {} {name}", pick("stop", "start")),
        }
    }
}

impl ClusterState {
    /// Returns the commands that are in force.
    pub fn commands(&self) -> BTreeMap<Command, Author> {
        let (maintenance, overrides) = (&self.maintenance, &self.overrides);
        let all = maintenance.all.iter().map(|author| (MaintenanceSubject::All, author));
        let nodes = maintenance.nodes.iter().map(|(node, author)| (MaintenanceSubject::Node(node.clone()), author));
        let groups = maintenance.groups.iter().map(|(id, author)| (MaintenanceSubject::Group(id.clone()), author));
        let maintained =
            all.chain(nodes).chain(groups).map(|(subject, author)| (Command::Maintenance(subject), author.clone()));

        let standby = overrides.standby.iter().map(|(node, by)| (Command::Standby(node.clone()), Author::named(by)));
        let stopped = overrides.disabled.iter().map(|(name, by)| (Command::Stop(name.clone()), Author::named(by)));
        maintained.chain(standby).chain(stopped).collect()
    }

    /// Returns a function that tests whether the node, group or resource of a command is configured.
    pub fn command_filter(&self) -> impl Fn(&Command) -> bool {
        let mut primitives: Vec<&str> = self.model.resources().map(|(_, spec)| spec.primitive()).collect();
        primitives.sort_unstable();
        move |command| match command {
            Command::Maintenance(MaintenanceSubject::All) => true,
            Command::Maintenance(MaintenanceSubject::Group(id)) => self.model.group(id).is_some(),
            Command::Maintenance(MaintenanceSubject::Node(node)) | Command::Standby(node) => {
                self.nodes.contains_key(node)
            }
            Command::Stop(name) => primitives.binary_search(&name.as_str()).is_ok(),
        }
    }
}
