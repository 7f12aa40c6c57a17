//! The journal of what really happened on the simulated nodes.

use super::design::Role;
use super::parameters::ServiceParams;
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
pub enum AgentAction {
    /// The OCF action `start`, or `promote` for the promoted role.
    Start,
    /// The OCF action `stop`, or `demote` for the promoted role.
    Stop,
    /// The OCF action `reload-agent`.
    Reload,
}

impl AgentAction {
    /// Returns the name of the OCF action.
    pub fn ocf_name(self, role: Role) -> &'static str {
        match (self, role) {
            (AgentAction::Start, Role::Started) => "start",
            (AgentAction::Start, Role::Promoted) => "promote",
            (AgentAction::Stop, Role::Started) => "stop",
            (AgentAction::Stop, Role::Promoted) => "demote",
            (AgentAction::Reload, _) => "reload",
        }
    }
}

/// The way in which an agent action ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ActionResult {
    /// The action succeeded, and the service now has these parameters.
    Succeeded(ServiceParams),
    /// The agent reported an error.
    Failed,
    /// The daemon killed the agent.
    Cancelled,
}

/// An occurrence on a simulated node.
#[derive(Clone, Debug, PartialEq)]
pub enum JournalFact {
    /// An action began.
    Began(Instance, AgentAction),
    /// An action ended.
    Ended(Instance, AgentAction, ActionResult),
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
    /// The daemon of this node has completed its shutdown.
    DaemonExited(usize),
    /// This node lost power.
    PowerLost(usize),
    /// A daemon declared this node lost.
    DeclaredLost(usize),
    /// A daemon requested that a fence device switch this node off.
    Fenced(usize),
}

/// A fact and its time.
#[derive(Clone, Debug, PartialEq)]
pub struct JournalEntry {
    /// The real time of the fact.
    pub at: Timestamp,
    /// The recorded fact.
    pub fact: JournalFact,
}

impl JournalFact {
    /// Returns a line for a failure report, or `None` for a fact that would only clutter it.
    pub fn text(&self) -> Option<String> {
        let describe = |instance: &Instance, agent_action: &AgentAction| {
            format!("{}: {} {}", node_name(instance.node), agent_action.ocf_name(instance.role), instance.name)
        };
        Some(match self {
            JournalFact::Began(instance, action) => describe(instance, action),
            JournalFact::Ended(instance, action, ActionResult::Succeeded(_)) => {
                format!("{} done", describe(instance, action))
            }
            JournalFact::Ended(instance, action, result) => format!("{} {result:?}", describe(instance, action)),
            JournalFact::Crashed(instance) => format!("{instance} dies"),
            JournalFact::PowerLost(node) => format!("{} is off", node_name(*node)),
            JournalFact::DaemonStarted(node) => format!("{}: hearthd starts", node_name(*node)),
            JournalFact::Monitored(_)
            | JournalFact::FoundStopped(_)
            | JournalFact::DaemonKilled(_)
            | JournalFact::DaemonExited(_)
            | JournalFact::DeclaredLost(_)
            | JournalFact::Fenced(_) => return None,
        })
    }
}
