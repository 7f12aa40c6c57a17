//! Quarantines flapping nodes and delays the retries of flapping resources, for a growing time or until an operator
//! releases them.
//!
//! The cluster state has no timestamps. Each node counts from when it applied an entry, and a restarted daemon begins
//! at zero. A quarantined node remains a member, votes and reports, but receives no group that another node can run.

use crate::Severity;
use crate::alerts::alert_decided_entry;
use crate::cluster::Cluster;
use crate::context::Context;
use crate::dc::Dc;
use crate::dc::failure_expiry::has_expiring_failure;
use crate::effects::alert::AlertKind;
use hearth_cib::{ClearSubject, ClusterState, Entry, MAX_ATTRIBUTE_BYTES, ResourceState};
use hearth_scheduler::reason::Condition;
use hearth_types::NodeFact;
use hearth_types::shell::quote;
use hearth_types::{GroupSpec, MembershipGeneration, NodeName, OpAction, PermitKind, ResourceId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The period over which the losses of a node are counted to detect flapping.
const FLAP_WINDOW: Duration = Duration::from_secs(3600);

/// The number of losses within the window at which a node is quarantined.
const QUARANTINE_THRESHOLD: usize = 3;
/// The duration of a quarantine from the last loss. It doubles with each further loss.
const BASE_QUARANTINE: Duration = Duration::from_secs(300);
/// The upper limit of a quarantine, and of an extended failure timeout.
const MAX_BACKOFF: Duration = FLAP_WINDOW;
/// The number of losses that are remembered for a node. More would not lengthen the quarantine.
const MAX_TRACKED_LOSSES: usize = 8;

/// The number of times that failures of a resource on a node have expired, and the time of the last expiry.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct FailureRecurrence {
    resource: ResourceId,
    node: NodeName,
    count: u32,
    last_expired_at: Timestamp,
}

/// The recent losses of nodes and the recurring failures of resources.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct FlapDamping {
    /// The times at which this node learned of each node's losses, oldest first.
    losses: BTreeMap<NodeName, Vec<Timestamp>>,
    /// The membership generation of each node's last loss.
    lost_generations: BTreeMap<NodeName, MembershipGeneration>,
    recurrences: Vec<FailureRecurrence>,
}

impl FlapDamping {
    fn record_loss(&mut self, now: Timestamp, node: &NodeName) {
        let losses = self.losses.entry(node.clone()).or_default();
        losses.retain(|at| now.since(*at) < FLAP_WINDOW);
        if losses.len() == MAX_TRACKED_LOSSES {
            losses.remove(0);
        }
        losses.push(now);
    }

    /// Returns the number of recent losses of `node` and the end of its quarantine, or `None` if it is not quarantined.
    pub(crate) fn active_quarantine(&self, now: Timestamp, node: &NodeName) -> Option<(usize, Timestamp)> {
        let losses = self.losses.get(node)?;
        let (count, last) = (losses.iter().filter(|at| now.since(**at) < FLAP_WINDOW).count(), losses.last()?);
        let doublings = count.checked_sub(QUARANTINE_THRESHOLD)?;
        let until = *last + MAX_BACKOFF.min(BASE_QUARANTINE * (1 << doublings));
        (now < until).then_some((count, until))
    }

    /// Forgets a node that has been removed from `ha.cf`.
    pub(crate) fn forget_node(&mut self, node: &NodeName) {
        self.losses.remove(node);
        self.lost_generations.remove(node);
        self.recurrences.retain(|recurrence| recurrence.node != *node);
    }

    /// Forgets the expiries that are too old for a new failure to count as a recurrence.
    pub(super) fn forget_old_recurrences(&mut self, now: Timestamp) {
        self.recurrences.retain(|recurrence| now.since(recurrence.last_expired_at) < FLAP_WINDOW * 2);
    }

    fn record_failure_expiry(&mut self, now: Timestamp, resource: &ResourceId, node: &NodeName) {
        self.forget_old_recurrences(now);
        match self
            .recurrences
            .iter_mut()
            .find(|recurrence| recurrence.resource == *resource && recurrence.node == *node)
        {
            Some(recurrence) if recurrence.last_expired_at == now => {}
            Some(recurrence) => {
                recurrence.count = recurrence.count.saturating_add(1);
                recurrence.last_expired_at = now;
            }
            None => self.recurrences.push(FailureRecurrence {
                resource: resource.clone(),
                node: node.clone(),
                count: 1,
                last_expired_at: now,
            }),
        }
    }

    /// Returns the time after which a failure expires: `timeout` for the first failure, and twice as long for each
    /// recurrence.
    pub(crate) fn timeout_with_backoff(&self, resource: &ResourceId, node: &NodeName, timeout: Duration) -> Duration {
        let recurrence =
            self.recurrences.iter().find(|recurrence| recurrence.resource == *resource && recurrence.node == *node);
        let doublings = recurrence.map_or(0, |recurrence| recurrence.count.min(16));
        timeout.max(MAX_BACKOFF.min(timeout.saturating_mul(1 << doublings)))
    }
}

/// Returns true if the expiry of a failure allows a new attempt. A failed restart leaves two failures, of which only the last does,
/// and a slow restart may still be the first attempt.
fn allows_retry(cluster: &Cluster, resource: &ResourceId, node: &NodeName) -> bool {
    let is_restarting = cluster.cluster_state().is_some_and(|state| {
        state.states.get(&(resource.clone(), node.clone())) == Some(&ResourceState::Failed)
            && state.assignment_for(resource, node).is_some()
    });
    !is_restarting && !has_expiring_failure(cluster, resource, node)
}

fn cleared_resources(cluster: &Cluster, subject: &ClearSubject) -> BTreeSet<ResourceId> {
    let model = cluster.cluster_state().map(|state| &state.model);
    match subject {
        ClearSubject::Resource(id) => BTreeSet::from([id.clone()]),
        ClearSubject::Group(id) => {
            let group = model.and_then(|model| model.group(id));
            group.iter().flat_map(|group| group.resources.iter().map(|member| member.id.clone())).collect()
        }
        ClearSubject::All => BTreeSet::new(),
    }
}

/// Returns true if the resource is assigned to another node on which its group has no failed start. A retry on `node`
/// would then interrupt its clients.
pub(crate) fn runs_elsewhere(cluster: &Cluster, resource: &ResourceId, node: &NodeName) -> bool {
    let Some(state) = cluster.cluster_state() else { return false };
    let Some((group, _)) = state.model.resource(resource) else { return false };
    let Some(owner) = last_owner(state, group).filter(|owner| *owner != node) else { return false };
    group.resources.iter().all(|member| state.failure_count(&member.id, owner, OpAction::Start) == 0)
}

/// Returns the node to which a group is assigned, or on which it is still stopping. If a moving group counted as running
/// nowhere, its failures would expire, and it could go to a broken node instead of a healthy one.
pub(crate) fn last_owner<'a>(state: &'a ClusterState, group: &'a GroupSpec) -> Option<&'a NodeName> {
    let stopping = || group.resources.iter().flat_map(|member| state.active_nodes(&member.id)).next();
    state.assignments.get(&group.id).map(|assignment| &assignment.node).or_else(stopping)
}

impl FlapDamping {
    /// Returns status notes about failures that have recurred after they expired.
    pub(crate) fn flap_notes(&self, cluster: &Cluster) -> Vec<String> {
        let Some(state) = cluster.cluster_state() else { return Vec::new() };
        let is_still_failing = |recurrence: &&FailureRecurrence| {
            let mut failures = state.failures.keys();
            let failed =
                failures.any(|(resource, node, _)| *resource == recurrence.resource && *node == recurrence.node);
            failed && runs_elsewhere(cluster, &recurrence.resource, &recurrence.node)
        };

        let text = |FailureRecurrence { resource, node, count, .. }: &FailureRecurrence| {
            let count = if *count == 1 { "once".to_owned() } else { format!("{count} times") };
            format!(
                "{resource} keeps failing on {node} ({count} after an automatic retry), so the delay before \
                 each retry is increasing. Fix the cause, then run `hearth clear {word}` to reset the delay.",
                word = quote(resource)
            )
        };
        self.recurrences.iter().filter(is_still_failing).map(text).collect()
    }
}

impl Dc {
    /// Updates or resets the flap counters for an applied entry.
    pub(crate) fn count_flaps(&mut self, cx: &mut Context<'_>, entry: &Entry) {
        match entry {
            Entry::Batch(entries) => entries.iter().for_each(|entry| self.count_flaps(cx, entry)),
            Entry::Forced { permit: PermitKind::Resigned, .. } => {}
            Entry::Lost { node, .. } | Entry::Forced { node, .. } => {
                // A permit for a node that is already lost only releases more of its resources.
                let generation = cx.cluster.cluster_state().and_then(|state| Some(state.nodes.get(node)?.generation));
                let is_counted = generation.is_some_and(|generation| {
                    self.flap_damping.lost_generations.insert(node.clone(), generation) == Some(generation)
                });
                if !is_counted {
                    self.count_loss(cx, node);
                }
            }
            Entry::FailureExpired { resource, node, .. } if allows_retry(cx.cluster, resource, node) => {
                self.flap_damping.record_failure_expiry(cx.now, resource, node)
            }
            // An operator who moves a group to a node trusts that node again.
            Entry::Move { to: Some(node), by, .. } if by != hearth_cib::DATA_RETURN_AUTHOR => {
                drop(self.flap_damping.losses.remove(node))
            }
            Entry::Clear { subject: ClearSubject::All, .. } => self.flap_damping = FlapDamping::default(),
            Entry::Clear { subject, .. } => {
                let cleared = cleared_resources(cx.cluster, subject);
                self.flap_damping.recurrences.retain(|recurrence| !cleared.contains(&recurrence.resource));
            }
            _ => {
                if let Some(node) = entry.released_node() {
                    self.flap_damping.losses.remove(&node);
                }
            }
        }
    }

    fn count_loss(&mut self, cx: &mut Context<'_>, node: &NodeName) {
        let now = cx.now;
        self.flap_damping.record_loss(now, node);
        if let Some((count, until)) = self.flap_damping.active_quarantine(now, node) {
            let text = format!(
                "{node} is quarantined for {} min: it went down {count} times within an hour. It gets a group only if no other \
                 node can run it. `hearth clear {node}` ends the quarantine.",
                until.since(now).as_secs() / 60
            );
            cx.note(Severity::Warning, "node-left-out", node, text.clone());
            alert_decided_entry(&mut cx.fx.alerts, cx.cluster, now, AlertKind::NodeQuarantined, node, text);
        }
    }

    /// Returns the quarantined nodes with the number of their recent losses.
    ///
    /// Only the DC's count has an effect, and another node may have missed losses while it was down. The other nodes
    /// therefore read [`NodeFact::Quarantines`], so that the status is the same everywhere.
    fn quarantines(&self, cluster: &Cluster) -> BTreeMap<NodeName, usize> {
        let other_dc = cluster.replica().dc().filter(|dc| dc != cluster.local());
        if let Some((dc, state)) = other_dc.zip(cluster.cluster_state()) {
            let entries = state.fact(&dc, NodeFact::Quarantines).unwrap_or_default().split(' ');
            let pairs = entries.filter_map(|entry| entry.rsplit_once(':'));
            return pairs.filter_map(|(node, count)| Some((NodeName::new(node), count.parse().ok()?))).collect();
        }

        let with_count = |node: &NodeName| {
            let (count, _) = self.flap_damping.active_quarantine(cluster.last_wake_at(), node)?;
            Some((node.clone(), count))
        };
        self.flap_damping.losses.keys().filter_map(with_count).collect()
    }

    /// Returns this node's value of [`NodeFact::Quarantines`], or `None` if it is not the DC or no node is quarantined.
    pub(crate) fn quarantines_attribute(&self, cluster: &Cluster) -> Option<String> {
        if !cluster.is_dc() {
            return None;
        }

        let mut value = String::new();
        for (node, count) in self.quarantines(cluster) {
            let entry = format!("{}{node}:{count}", if value.is_empty() { "" } else { " " });
            if value.len() + entry.len() <= MAX_ATTRIBUTE_BYTES {
                value += &entry;
            }
        }
        (!value.is_empty()).then_some(value)
    }

    /// Returns the quarantined nodes, each with a reason that can follow its name in a sentence.
    pub(crate) fn quarantined_nodes(&self, cluster: &Cluster) -> BTreeMap<NodeName, String> {
        let reason = |count| Condition::Quarantined.with_detail(format_args!("(lost {count} times within an hour)"));
        self.quarantines(cluster).into_iter().map(|(node, count)| (node, reason(count))).collect()
    }

    /// Explains for the status why a node is quarantined. The text includes the remaining time if this node has counted
    /// the same losses as the DC.
    pub(crate) fn quarantine_reason(&self, cluster: &Cluster, node: &NodeName) -> Option<String> {
        let (count, now) = (*self.quarantines(cluster).get(node)?, cluster.last_wake_at());
        let remaining = match self.flap_damping.active_quarantine(now, node) {
            Some((local_count, until)) if local_count == count => {
                format!(" for another {} min", until.since(now).as_secs() / 60 + 1)
            }
            _ => String::new(),
        };
        Some(format!(
            "quarantined{remaining}: it went down {count} times within an hour; `hearth clear {node}` ends it"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Timestamp {
        Timestamp(seconds * 1_000_000_000)
    }

    #[test]
    fn quarantine_doubles_with_each_repeated_loss() {
        let (mut flaps, node) = (FlapDamping::default(), NodeName::new("c"));
        let mut durations = Vec::new();
        for loss in 0..9 {
            flaps.record_loss(at(loss), &node);
            let until = flaps.active_quarantine(at(loss), &node).map_or(at(loss), |(_, until)| until);
            durations.push(until.since(at(loss)).as_secs());
            assert_eq!(flaps.active_quarantine(until, &node), None, "the quarantine must end");
        }
        assert_eq!(durations, [0, 0, 300, 600, 1200, 2400, 3600, 3600, 3600]);
        assert_eq!(flaps.active_quarantine(at(9 + 3600), &node), None, "the losses must be forgotten after an hour");
    }

    #[test]
    fn failure_timeout_doubles_with_each_recurrence() {
        let (mut flaps, node, web) = (FlapDamping::default(), NodeName::new("c"), ResourceId::from("web"));
        let base = Duration::from_secs(60);
        let mut durations = Vec::new();
        for attempt in 0..8 {
            durations.push(flaps.timeout_with_backoff(&web, &node, base).as_secs());
            flaps.record_failure_expiry(at(attempt), &web, &node);
        }
        assert_eq!(durations, [60, 120, 240, 480, 960, 1920, 3600, 3600]);
        assert_eq!(
            flaps.timeout_with_backoff(&web, &NodeName::new("b"), base),
            base,
            "other nodes must keep the base timeout"
        );
        let day = Duration::from_secs(86_400);
        assert_eq!(flaps.timeout_with_backoff(&web, &node, day), day, "a configured timeout must never be shortened");
    }

    #[test]
    fn a_failure_days_later_does_not_get_the_doubled_timeout() {
        let (mut flaps, node, web) = (FlapDamping::default(), NodeName::new("c"), ResourceId::from("web"));
        let base = Duration::from_secs(60);
        flaps.record_failure_expiry(at(0), &web, &node);

        flaps.forget_old_recurrences(at(7199));
        assert_eq!(flaps.timeout_with_backoff(&web, &node, base), base * 2);
        flaps.forget_old_recurrences(at(2 * 86_400));
        assert_eq!(flaps.timeout_with_backoff(&web, &node, base), base);
    }
}
