//! The reasons why a node cannot run a group, their effects on the placement, and their remedies.

use crate::Cause;
use crate::reason::Condition;
use alloc::format;
use alloc::string::String;
use core::fmt;
use hearth_types::output::summarize_failure;
use hearth_types::shell::quote;
use hearth_types::{NodeName, OnFail, OpAction, ResourceId};

/// Why a node cannot run a group. It is displayed without the node's name, in the form in which reasons are stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The node is in a state that needs no detail, such as being down or drained.
    State(Condition),
    /// The node may still be running resources, for this reason.
    Unclean(String),
    /// The node is in quarantine, as the DC describes it.
    Quarantined(String),
    /// This required check is failing, with this output.
    CheckFails(String, String),
    /// This required check has no result yet.
    CheckPending(String),
    /// The interface of this virtual IP has no link.
    NoLink(ResourceId),
    /// The link of this virtual IP has returned, but does not count as stable yet.
    UnstableLink(ResourceId),
    /// This script or unit is missing or masked.
    LacksAgent(String),
    /// A virtual IP of the group has been added outside Hearth. The description says how to remove it.
    AddressConflict(String),
    /// The provider of a virtual IP makes another node a better owner, as described.
    Provider(String),
    /// The node may lack acknowledged writes of a replicated resource (R-SYNC-3).
    NotInSync,
    /// The node has joined, and has not found the data of a replicated resource yet.
    DataUnreported,
    /// This member has failed on the node, with this output.
    Failure(ResourceId, FailureEffect, String),
}

/// The way in which a failure keeps a group off a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureEffect {
    /// This action has failed, and `on_fail` keeps the group on the node until an operator clears the failure.
    Holds(OpAction, OnFail),
    /// A demotion has failed, and the instance stays stopped (`on-fail=stop`).
    Demotion,
    /// A start has failed, and the node will be fenced for that.
    AwaitsFence,
    /// A start has failed.
    Start,
    /// A monitor has reported an error that a restart cannot fix.
    Permanent,
    /// This many monitors have failed, which reaches the threshold.
    Repeated(u32),
    /// All resources must leave the node (`on_fail standby`).
    Standby,
}

impl Obstacle {
    /// Returns the cause for which a group on this node should move if another node can run it. `None` means that the group
    /// stays and waits.
    pub(crate) fn eviction(&self) -> Option<Cause> {
        use FailureEffect::{Permanent, Repeated, Standby, Start};
        Some(match self {
            Obstacle::State(Condition::Witness | Condition::NotAllowed) => Cause::Witness,
            Obstacle::State(Condition::ShuttingDown) => Cause::Leaving,
            Obstacle::State(Condition::Standby) => Cause::Standby,
            Obstacle::CheckFails(..) | Obstacle::NotInSync => Cause::Wished,
            Obstacle::NoLink(_) | Obstacle::UnstableLink(_) | Obstacle::AddressConflict(_) => Cause::Carrier,
            Obstacle::Failure(_, Start, _) => Cause::StartFailed,
            Obstacle::Failure(_, Permanent | Repeated(_) | Standby, _) | Obstacle::Provider(_) => Cause::MonitorFailed,
            _ => return None,
        })
    }

    /// Returns true if the group must leave even if no other node can run it.
    pub(crate) fn is_immediate(&self) -> bool {
        matches!(self.eviction(), Some(Cause::Witness | Cause::Leaving | Cause::Standby | Cause::Wished))
    }

    /// Returns true if the node is lost. After a failover, this is the obstacle to report.
    pub(crate) fn is_node_loss(&self) -> bool {
        matches!(self, Obstacle::State(Condition::Down))
    }

    /// Returns true if the configuration excludes the node, as opposed to a fault or a command.
    pub(crate) fn is_due_to_config(&self) -> bool {
        self.eviction() == Some(Cause::Witness)
    }

    /// Returns true for a fault that drives a group away, as opposed to a command or a passing state.
    pub(crate) fn is_fault(&self) -> bool {
        self.is_node_loss()
            || matches!(
                self.eviction(),
                Some(Cause::Carrier | Cause::StartFailed | Cause::MonitorFailed | Cause::Wished)
            )
    }

    /// Returns true if an operator's command has taken the node out of service.
    pub fn is_planned(&self) -> bool {
        use Condition::{Maintenance, ShutDown, ShuttingDown, Standby};
        matches!(self, Obstacle::State(Maintenance | ShutDown | ShuttingDown | Standby))
    }

    /// Returns true if the obstacle lasts until the step that its description names.
    pub(crate) fn awaits_operator(&self) -> bool {
        use FailureEffect::{Demotion, Holds, Standby};
        matches!(self, Obstacle::AddressConflict(_) | Obstacle::Failure(_, Holds(..) | Demotion | Standby, _))
    }

    /// Returns a sentence that says how to make `node` available again, if that is known.
    pub fn remedy(&self, node: &NodeName) -> Option<String> {
        Some(match self {
            Obstacle::State(Condition::Standby) => format!("Run `hearth node online {node}` to bring it back."),
            // A node that has rejoined with a failed disk cannot report that.
            Obstacle::State(Condition::Probing) => {
                format!("If this lasts, run `hearth status` on {node}: its state disk may be full or failing.")
            }
            Obstacle::NoLink(_) | Obstacle::UnstableLink(_) => {
                format!("Check the cable and the switch port of {node}.")
            }
            Obstacle::LacksAgent(_) => format!("Install or unmask it there; `hearth check` on {node} shows the cause."),
            Obstacle::Failure(id, ..) => format!("Fix the cause, then run `hearth clear {}`.", quote(id)),
            _ => return None,
        })
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (id, effect, reason) = match self {
            Obstacle::State(condition) => return condition.fmt(f),
            Obstacle::Unclean(reason) => return write!(f, "{} {reason}", Condition::Unclean),
            Obstacle::CheckFails(check, output) => {
                return write!(f, "{} {check}{}", Condition::CheckFails, failure_suffix(output));
            }
            Obstacle::CheckPending(check) => return write!(f, "{} {check} yet", Condition::CheckPending),
            Obstacle::NotInSync => return Condition::NotInSync.fmt(f),
            Obstacle::DataUnreported => return f.write_str("has not found its copy of the data"),
            Obstacle::NoLink(id) => return write!(f, "{} {id}", Condition::NoLink),
            Obstacle::UnstableLink(id) => return write!(f, "{} {id}", Condition::UnstableLink),
            Obstacle::LacksAgent(agent) => return write!(f, "{} {agent}", Condition::LacksAgent),
            Obstacle::Quarantined(text) | Obstacle::AddressConflict(text) | Obstacle::Provider(text) => {
                return f.write_str(text);
            }
            Obstacle::Failure(id, effect, output) => (id, effect, failure_suffix(output)),
        };
        match *effect {
            FailureEffect::Holds(action, on_fail) => {
                let fault = if action == OpAction::Start { "could not start" } else { "reported a failure of" };
                let effect = if on_fail == OnFail::Stop { "stays stopped" } else { "is left untouched" };
                write!(f, "{fault} {id}{reason}, which {effect} (on_fail {on_fail}) until `hearth clear {}`", quote(id))
            }
            FailureEffect::Demotion => {
                write!(f, "could not demote it{reason}, so it stays stopped until `hearth clear {}`", quote(id))
            }
            FailureEffect::AwaitsFence => {
                write!(f, "could not start {id}, and will be fenced for that (on_fail fence)")
            }
            FailureEffect::Start => write!(f, "could not start {id}{reason}"),
            FailureEffect::Permanent => write!(f, "reported a failure of {id} that a restart cannot fix{reason}"),
            FailureEffect::Repeated(1) => write!(f, "reported a failure of {id}{reason}"),
            FailureEffect::Repeated(count) => write!(f, "reported {count} failures of {id}{reason}"),
            FailureEffect::Standby => write!(
                f,
                "reported a failure of {id}{reason} and is in standby (on_fail standby) until that failure expires or is cleared"
            ),
        }
    }
}

/// Returns the reason for a failure in parentheses, or nothing if the output is empty.
fn failure_suffix(output: &str) -> String {
    let reason = summarize_failure(output);
    if reason.is_empty() { reason } else { format!(" ({reason})") }
}
