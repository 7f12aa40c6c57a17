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
    /// The role of the instance.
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
    pub fn ocf_name(self, role: Role) -> &'static str {
        match (self, role) {
            (Action::Start, Role::Started) => "start",
            (Action::Start, Role::Promoted) => "promote",
            (Action::Stop, Role::Started) => "stop",
            (Action::Stop, Role::Promoted) => "demote",
            (Action::Reload, _) => "reload",
        }
    }
}

/// The way in which an agent action ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ActionResult {
    /// The action succeeded, and the service now has these parameters.
    Succeeded(Params),
    /// The agent reported an error.
    Failed,
    /// The daemon killed the agent.
    Cancelled,
}

/// An occurrence on a simulated node.
#[derive(Clone, Debug, PartialEq)]
pub enum Fact {
    /// An action began.
    Began(Instance, Action),
    /// An action ended.
    Ended(Instance, Action, ActionResult),
    /// A recurring monitor ran.
    Monitored(Instance),
    /// A monitor or probe reported to the daemon that the instance is not running.
    FoundStopped(Instance),
    /// The service died.
    Crashed(Instance),
    /// The daemon of this node was started.
    DaemonStarted(usize),
    /// The daemon of this node was killed.
    DaemonKilled(usize),
    /// This node lost power.
    PowerLost(usize),
    /// A daemon requested that a fence device switch this node off.
    Fenced(usize),
}

/// A fact and its time.
#[derive(Clone, Debug, PartialEq)]
pub struct Entry {
    /// The real time of the fact.
    pub at: Timestamp,
    /// The recorded fact.
    pub fact: Fact,
}

impl Fact {
    /// Returns a line for a failure report, or `None` for a fact that would only clutter it.
    pub fn text(&self) -> Option<String> {
        let describe = |instance: &Instance, agent_action: &Action| {
            format!("{}: {} {}", node_name(instance.node), agent_action.ocf_name(instance.role), instance.name)
        };
        Some(match self {
            Fact::Began(instance, action) => describe(instance, action),
            Fact::Ended(instance, action, ActionResult::Succeeded(_)) => format!("{} done", describe(instance, action)),
            Fact::Ended(instance, action, result) => format!("{} {result:?}", describe(instance, action)),
            Fact::Crashed(instance) => format!("{instance} dies"),
            Fact::PowerLost(node) => format!("{} is off", node_name(*node)),
            Fact::DaemonStarted(node) => format!("{}: hearthd starts", node_name(*node)),
            Fact::Monitored(_) | Fact::FoundStopped(_) | Fact::DaemonKilled(_) | Fact::Fenced(_) => return None,
        })
    }
}
