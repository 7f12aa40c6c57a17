//! Determines the cause of an outage, and whether the move that ended it was a failover.

use super::{Place, Served};
use hearth_control::{FailoverView, FailureView, GroupHealth, GroupView, NodeState, NodeView, Status};
use hearth_types::output::brief_failure;
use std::collections::BTreeMap;

/// How long the report of a fault may lag behind the outage that it caused, in milliseconds.
const REPORT_DELAY_MS: u64 = 3000;

/// Failure counts by resource, node and action.
pub(super) type FailureCounts = BTreeMap<(String, String, String), u32>;

/// The kind of cause that an outage has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// A node, a link, a check or a resource failed.
    Fault,
    /// An operator moved or stopped something.
    Planned,
    /// The cluster decided on it for another reason, unless a fault is about to be reported.
    Decided,
    /// Nothing explains it yet.
    Unknown,
}

/// The facts about the last outage of a group, apart from the text of its cause.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Diagnosis {
    /// The node on which the group was running; `None` if this daemon did not see that.
    node: Option<String>,
    kind: Kind,
    /// The time at which the outage was noticed, in milliseconds since 1970.
    noticed_ms: u64,
    /// True once the cause names an operation that failed during the recovery.
    names_setback: bool,
}

impl Diagnosis {
    pub(super) fn is_explained(&self) -> bool {
        self.kind != Kind::Unknown
    }
}

/// A status, with the failures that the previous one did not have.
pub(super) struct Evidence<'a> {
    status: &'a Status,
    /// The new failures by resource, oldest first. They are recognized by their counts, because the nodes' clocks may differ.
    new_failures: BTreeMap<&'a str, Vec<&'a FailureView>>,
}

impl<'a> Evidence<'a> {
    /// Compares the failures in `status` with `known`, and updates `known`.
    pub(super) fn collect(status: &'a Status, known: &mut FailureCounts) -> Evidence<'a> {
        let (previous, mut new_failures) = (std::mem::take(known), BTreeMap::<_, Vec<_>>::new());
        for failure in status.failures.iter().rev() {
            let key = (failure.resource.clone(), failure.node.clone(), failure.action.clone());
            if previous.get(&key) != Some(&failure.count) {
                new_failures.entry(failure.resource.as_str()).or_default().push(failure);
            }
            known.insert(key, failure.count);
        }
        Evidence { status, new_failures }
    }

    fn failures_of(&self, group: &GroupView) -> impl Iterator<Item = &'a FailureView> {
        group.resources.iter().filter_map(|id| self.new_failures.get(id.as_str())).flatten().copied()
    }

    /// Returns the diagnosis and the cause for a group that has stopped running on `node`.
    pub(super) fn diagnose(&self, group: &GroupView, node: Option<String>) -> (Diagnosis, String) {
        let view = self.status.nodes.iter().find(|view| Some(&view.name) == node.as_ref());
        let (kind, cause) = match view {
            Some(view) => self.cause_on(group, view),
            None => (Kind::Unknown, "it was already down when this node joined the cluster".to_owned()),
        };
        (Diagnosis { node, kind, noticed_ms: self.status.wall_ms, names_setback: false }, cause)
    }

    fn cause_on(&self, group: &GroupView, node: &NodeView) -> (Kind, String) {
        let (name, internal) = (&node.name, &self.status.internal);
        let decision = internal.stop_reasons.get(&group.id);
        let failure = self.failures_of(group).find(|failure| failure.node == *name && failure.action == "monitor");
        let is_moved = !group.asked.is_empty() && !group.asked.contains(name);
        if node.shut_down || node.state == NodeState::Leaving {
            (Kind::Planned, format!("hearthd was stopped on {name}"))
        } else if node.cannot_write {
            (Kind::Fault, format!("{name} could not write its state (disk full or failing)"))
        } else if !node.online {
            (Kind::Fault, format!("{name} stopped responding"))
        } else if let Some(failure) = failure {
            (Kind::Fault, describe(failure))
        } else if node.standby {
            (Kind::Planned, format!("{name} was put into standby"))
        } else if is_moved {
            (Kind::Planned, decision.map_or_else(|| "planned move".to_owned(), |by| format!("planned move ({by})")))
        } else if let Some(fault) = self.fault_of(group, node).filter(|_| group.health != Some(GroupHealth::Disabled)) {
            (Kind::Fault, fault)
        } else if let Some(reason) = decision {
            (Kind::Decided, reason.clone())
        } else if internal.is_reconfigured {
            (Kind::Unknown, "it was restarted after a configuration change".to_owned())
        } else {
            (Kind::Unknown, format!("it stopped running on {name}"))
        }
    }

    /// Returns the fault that makes an online node unfit for a group.
    fn fault_of(&self, group: &GroupView, node: &NodeView) -> Option<String> {
        let name = &node.name;
        if let Some(address) = group.resources.iter().find(|id| node.unservable.contains(id)) {
            return Some(format!("{name} lost the network link for {address}"));
        }
        let mut checks = self.status.internal.failed_checks.get(&group.id).into_iter().flatten();
        if let Some((_, check)) = checks.find(|(on, _)| on == name) {
            return Some(format!("the check {check} failed on {name}"));
        }
        let (reached, all) = node.pings?;
        let reaches_more = |other: &NodeView| other.online && other.pings.is_some_and(|(more, _)| more > reached);
        self.status.nodes.iter().any(reaches_more).then(|| format!("{name} reached only {reached} of {all} ping nodes"))
    }
}

/// Returns a clause such as `db failed to start on web1 (no such file)`.
fn describe(failure: &FailureView) -> String {
    let FailureView { resource, node, action, message, .. } = failure;
    let reason = Some(brief_failure(message)).filter(|it| !it.is_empty()).map(|it| format!(" ({it})"));
    let verb = if action == "monitor" { String::new() } else { format!(" to {action}") };
    format!("{resource} failed{verb} on {node}{}", reason.unwrap_or_default())
}

impl Served {
    /// Adds new evidence to the last outage. Returns true if the outage changed.
    pub(super) fn update_cause(&mut self, evidence: &Evidence<'_>, group: &GroupView) -> bool {
        let (Some(diagnosis), Some(outage)) = (&mut self.diagnosis, self.outages.last_mut()) else { return false };
        let before = outage.clone();
        let is_recent = evidence.status.wall_ms.saturating_sub(diagnosis.noticed_ms) < REPORT_DELAY_MS;
        if is_recent && matches!(diagnosis.kind, Kind::Decided | Kind::Unknown) && !diagnosis.names_setback {
            let (new, cause) = evidence.diagnose(group, diagnosis.node.clone());
            if new.kind != diagnosis.kind && new.is_explained() {
                (diagnosis.kind, outage.cause) = (new.kind, cause);
            }
        }
        // A restart that should take a second lasts all night if the start fails.
        let setback = evidence.failures_of(group).find(|failure| matches!(&*failure.action, "start" | "stop"));
        if let Some(failure) = setback.filter(|_| !diagnosis.names_setback) {
            let fails_in_place = failure.action == "start" && Some(&failure.node) == diagnosis.node.as_ref();
            outage.cause = match diagnosis.kind {
                // The decision may have been caused by this very failure.
                Kind::Decided if fails_in_place => describe(failure),
                _ => format!("{}, and then {}", outage.cause, describe(failure)),
            };
            diagnosis.names_setback = true;
            if fails_in_place {
                diagnosis.kind = Kind::Fault;
            }
        }
        if let (Kind::Fault, Some(from), Some(Place::On(to))) = (diagnosis.kind, &diagnosis.node, &self.seen) {
            outage.failover = (from != to).then(|| FailoverView { from: from.clone(), to: to.clone() });
        }
        if outage.to_ms.is_some() && !is_recent {
            self.diagnosis = None;
        }
        *outage != before
    }
}
