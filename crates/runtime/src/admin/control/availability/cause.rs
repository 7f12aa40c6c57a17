//! Determines the cause of an outage, and whether the move that ended it was a failover.

use super::{GroupHistory, Location};
use hearth_control::{FailoverView, FailureView, GroupHealth, GroupView, NodeState, NodeView, Status};
use hearth_types::output::summarize_failure;
use std::collections::BTreeMap;

/// How long the report of a fault may lag behind the outage that it caused, in milliseconds.
const REPORT_DELAY_MS: u64 = 3000;

/// Failure counts by resource, node and action.
pub(super) type FailureCounts = BTreeMap<(String, String, String), u32>;

/// The kind of cause that an outage has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CauseKind {
    /// A node, a link, a check or a resource failed.
    Fault,
    /// An operator moved or stopped something.
    Planned,
    /// The cluster decided to stop the group for another reason. This may still turn out to be a fault that is reported
    /// late.
    ClusterDecision,
    /// The outage has no explanation yet.
    Unknown,
}

/// The facts about the last outage of a group, apart from the text of its cause.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct OutageDiagnosis {
    /// The node on which the group was running; `None` if this daemon did not see that.
    node: Option<String>,
    kind: CauseKind,
    /// The time at which the outage was noticed, in milliseconds since 1970.
    noticed_ms: u64,
    /// True once the cause names an operation that failed during the recovery.
    mentions_recovery_failure: bool,
}

impl OutageDiagnosis {
    pub(super) fn is_explained(&self) -> bool {
        self.kind != CauseKind::Unknown
    }
}

/// The evidence for the causes of outages: a status, and the failures that are new since the previous status.
pub(super) struct OutageEvidence<'a> {
    status: &'a Status,
    /// The new failures by resource, oldest first. They are recognized by their counts, because the nodes' clocks may differ.
    new_failures: BTreeMap<&'a str, Vec<&'a FailureView>>,
}

impl<'a> OutageEvidence<'a> {
    /// Finds the failures in `status` that are new compared with `counts`, and updates `counts`.
    pub(super) fn collect(status: &'a Status, counts: &mut FailureCounts) -> OutageEvidence<'a> {
        let (previous, mut new_failures) = (std::mem::take(counts), BTreeMap::<_, Vec<_>>::new());
        for failure in status.failures.iter().rev() {
            let key = (failure.resource.clone(), failure.node.clone(), failure.action.clone());
            if previous.get(&key) != Some(&failure.count) {
                new_failures.entry(failure.resource.as_str()).or_default().push(failure);
            }
            counts.insert(key, failure.count);
        }
        OutageEvidence { status, new_failures }
    }

    fn failures_of(&self, group: &GroupView) -> impl Iterator<Item = &'a FailureView> {
        group.resources.iter().filter_map(|id| self.new_failures.get(id.as_str())).flatten().copied()
    }

    /// Returns the diagnosis and the cause for a group that has stopped running on `node`.
    pub(super) fn diagnose(&self, group: &GroupView, node: Option<String>) -> (OutageDiagnosis, String) {
        let view = self.status.nodes.iter().find(|view| Some(&view.name) == node.as_ref());
        let (kind, cause) = match view {
            Some(view) => self.cause_on_node(group, view),
            None => (CauseKind::Unknown, "it was already down when this node joined the cluster".to_owned()),
        };
        (OutageDiagnosis { node, kind, noticed_ms: self.status.wall_ms, mentions_recovery_failure: false }, cause)
    }

    fn cause_on_node(&self, group: &GroupView, node: &NodeView) -> (CauseKind, String) {
        let (name, internal) = (&node.name, &self.status.internal);
        let decision = internal.stop_reasons.get(&group.id);
        let failure = self.failures_of(group).find(|failure| failure.node == *name && failure.action == "monitor");

        let is_moved = !group.requested_nodes.is_empty() && !group.requested_nodes.contains(name);
        if node.shut_down || node.state == NodeState::Leaving {
            (CauseKind::Planned, format!("hearthd was stopped on {name}"))
        } else if node.cannot_write {
            (CauseKind::Fault, format!("{name} could not write its state (disk full or failing)"))
        } else if !node.online {
            (CauseKind::Fault, format!("{name} stopped responding"))
        } else if let Some(failure) = failure {
            (CauseKind::Fault, describe_failure(failure))
        } else if node.standby {
            (CauseKind::Planned, format!("{name} was drained"))
        } else if is_moved {
            (
                CauseKind::Planned,
                decision.map_or_else(|| "planned move".to_owned(), |by| format!("planned move ({by})")),
            )
        } else if let Some(fault) = self.node_fault(group, node).filter(|_| group.health != Some(GroupHealth::Disabled))
        {
            (CauseKind::Fault, fault)
        } else if let Some(reason) = decision {
            (CauseKind::ClusterDecision, reason.clone())
        } else if internal.is_reconfigured {
            (CauseKind::Unknown, "it was restarted after a configuration change".to_owned())
        } else {
            (CauseKind::Unknown, format!("it stopped running on {name}"))
        }
    }

    /// Returns the fault, if any, that prevents an online node from running a group: a lost link, a failed check or
    /// unreachable ping nodes.
    fn node_fault(&self, group: &GroupView, node: &NodeView) -> Option<String> {
        let name = &node.name;
        if let Some(address) = group.resources.iter().find(|id| node.unservable.contains(id)) {
            return Some(format!("{name} lost the network link for {address}"));
        }
        let mut checks = self.status.internal.failed_checks.get(&group.id).into_iter().flatten();
        if let Some((_, check)) = checks.find(|(failed_on, _)| failed_on == name) {
            return Some(format!("the check {check} failed on {name}"));
        }
        let (reached, total) = node.pings?;
        let reaches_more =
            |other: &NodeView| other.online && other.pings.is_some_and(|(other_reached, _)| other_reached > reached);
        self.status
            .nodes
            .iter()
            .any(reaches_more)
            .then(|| format!("{name} reached only {reached} of {total} ping nodes"))
    }
}

/// Returns a clause such as `db failed to start on web1 (no such file)`.
fn describe_failure(failure: &FailureView) -> String {
    let FailureView { resource, node, action, message, .. } = failure;
    let reason = Some(summarize_failure(message)).filter(|brief| !brief.is_empty()).map(|brief| format!(" ({brief})"));
    let verb = if action == "monitor" { String::new() } else { format!(" to {action}") };
    format!("{resource} failed{verb} on {node}{}", reason.unwrap_or_default())
}

impl GroupHistory {
    /// Adds new evidence to the last outage. Returns true if the outage changed.
    pub(super) fn update_cause(&mut self, evidence: &OutageEvidence<'_>, group: &GroupView) -> bool {
        let (Some(diagnosis), Some(outage)) = (&mut self.diagnosis, self.outages.last_mut()) else { return false };
        let before = outage.clone();

        let is_recent = evidence.status.wall_ms.saturating_sub(diagnosis.noticed_ms) < REPORT_DELAY_MS;
        if is_recent
            && matches!(diagnosis.kind, CauseKind::ClusterDecision | CauseKind::Unknown)
            && !diagnosis.mentions_recovery_failure
        {
            let (new, cause) = evidence.diagnose(group, diagnosis.node.clone());
            if new.kind != diagnosis.kind && new.is_explained() {
                (diagnosis.kind, outage.cause) = (new.kind, cause);
            }
        }

        // Mention a failed start or stop, because it can turn a one-second restart into an outage of hours.
        let recovery_failure = evidence.failures_of(group).find(|failure| matches!(&*failure.action, "start" | "stop"));
        if let Some(failure) = recovery_failure.filter(|_| !diagnosis.mentions_recovery_failure) {
            let failed_on_same_node = failure.action == "start" && Some(&failure.node) == diagnosis.node.as_ref();
            outage.cause = match diagnosis.kind {
                // The cluster may have decided to stop the group because of this failure, so report the failure as the
                // cause.
                CauseKind::ClusterDecision if failed_on_same_node => describe_failure(failure),
                _ => format!("{}, and then {}", outage.cause, describe_failure(failure)),
            };
            diagnosis.mentions_recovery_failure = true;
            if failed_on_same_node {
                diagnosis.kind = CauseKind::Fault;
            }
        }

        if let (CauseKind::Fault, Some(from), Some(Location::Node(to))) =
            (diagnosis.kind, &diagnosis.node, &self.last_location)
        {
            outage.failover = (from != to).then(|| FailoverView { from: from.clone(), to: to.clone() });
        }

        if outage.to_ms.is_some() && !is_recent {
            self.diagnosis = None;
        }
        *outage != before
    }
}
