//! The journal of what really happened on the simulated nodes.

use super::design::Role;
use super::service::Params;
use crate::layout::name as node_name;
use hearth_types::Timestamp;
use std::fmt;

/// One role of one primitive on one node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Instance {
    /// The primitive's id.
    pub name: String,
    /// The role.
    pub role: Role,
    /// The index of the node.
    pub node: usize,
}

impl Instance {
    /// Returns the same primitive on the same node in another role.
    pub fn in_role(&self, role: Role) -> Instance {
        Instance { role, ..self.clone() }
    }
}

impl fmt::Display for Instance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let role = if self.role == Role::Promoted { " (promoted)" } else { "" };
        write!(f, "{}{role} on {}", self.name, node_name(self.node))
    }
}

/// An agent action. For [`Role::Promoted`], a start is a promotion and a stop is a demotion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// `start` or `promote`.
    Start,
    /// `stop` or `demote`.
    Stop,
    /// `reload-agent`.
    Reload,
}

impl Action {
    /// Returns the name of the OCF action.
    pub fn word(self, role: Role) -> &'static str {
        match (self, role) {
            (Action::Start, Role::Started) => "start",
            (Action::Start, Role::Promoted) => "promote",
            (Action::Stop, Role::Started) => "stop",
            (Action::Stop, Role::Promoted) => "demote",
            (Action::Reload, _) => "reload",
        }
    }
}

/// How an action ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// It succeeded, and the service has these parameters.
    Succeeded(Params),
    /// The agent reported an error.
    Failed,
    /// The daemon killed the agent.
    Cancelled,
}

/// Something that happened.
#[derive(Clone, Debug, PartialEq)]
pub enum Fact {
    /// An action began.
    Began(Instance, Action),
    /// An action ended.
    Ended(Instance, Action, Ending),
    /// A recurring monitor ran.
    Monitored(Instance),
    /// A monitor or probe told the daemon that the instance is not running.
    FoundStopped(Instance),
    /// The service died.
    Crashed(Instance),
    /// The daemon of this node was started.
    DaemonStarted(usize),
    /// The daemon of this node was killed.
    DaemonKilled(usize),
    /// This node lost power.
    PowerLost(usize),
    /// A daemon told a fence device to turn this node off.
    Fenced(usize),
}

/// A fact and its time.
#[derive(Clone, Debug, PartialEq)]
pub struct Entry {
    /// When it happened.
    pub at: Timestamp,
    /// What happened.
    pub fact: Fact,
}

impl Fact {
    /// Returns a line for a failure report, or `None` for a fact that would only clutter it.
    pub fn text(&self) -> Option<String> {
        let action = |instance: &Instance, action: &Action| {
            format!("{}: {} {}", node_name(instance.node), action.word(instance.role), instance.name)
        };
        Some(match self {
            Fact::Began(instance, it) => action(instance, it),
            Fact::Ended(instance, it, Ending::Succeeded(_)) => format!("{} done", action(instance, it)),
            Fact::Ended(instance, it, ending) => format!("{} {ending:?}", action(instance, it)),
            Fact::Crashed(instance) => format!("{instance} dies"),
            Fact::PowerLost(node) => format!("{} is off", node_name(*node)),
            Fact::DaemonStarted(node) => format!("{}: hearthd starts", node_name(*node)),
            Fact::Monitored(_) | Fact::FoundStopped(_) | Fact::DaemonKilled(_) | Fact::Fenced(_) => return None,
        })
    }
}
