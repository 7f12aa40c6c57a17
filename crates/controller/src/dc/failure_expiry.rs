//! How long ago operations failed: a failed start or monitor is forgotten after `failure_timeout` without another one.

use crate::cluster::Cluster;
use crate::dc::Dc;
use crate::dc::flap_damping::{FlapDamping, runs_elsewhere};
use hearth_cib::{Assignment, Entry, FORGETS_FROM, Record};
use hearth_types::{FailureScope, GroupSpec, Index, NodeName, OpAction, ResourceId, Timestamp};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Exit code by which an agent says that what it would run, or mount, is not on that machine.
const NOT_INSTALLED: i32 = 5;
/// What runs on no node is tried again after so long, then each time after twice that.
const AGAIN: Duration = Duration::from_secs(10);
/// Never more rarely where something was missing: a disk may only be late.
const LATE_RARELY: Duration = Duration::from_secs(60);
/// Longest pause before something that was started and failed is tried again where no node runs it.
const RARELY: Duration = Duration::from_secs(300);
/// The pause before another node is tried for a group whose first members are running.
const HOURLY: Duration = Duration::from_secs(3600);

/// One failure of the record, and since when this node knows of it.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Known {
    resource: ResourceId,
    node: NodeName,
    action: OpAction,
    index: Index,
    at: Timestamp,
}

impl Known {
    /// A stop that failed may still be active, whatever the time; a probe is repeated by whoever made it.
    fn ends_with_time(&self) -> bool {
        !matches!(self.action, OpAction::Stop | OpAction::Probe)
    }

    fn is(&self, resource: &ResourceId, node: &NodeName, action: OpAction) -> bool {
        (&self.resource, &self.node, self.action) == (resource, node, action)
    }
}

/// The failures of the record. The record itself knows no time: each node counts from when it applied a failure, a
/// daemon that was started since from its start, so that none is forgotten too early.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct FailureAges {
    known: Vec<Known>,
}

impl FailureAges {
    /// Takes over what the record shows.
    fn follow(&mut self, now: Timestamp, record: Option<&Record>) {
        let Some(record) = record.filter(|record| !record.failures.is_empty()) else {
            self.known.clear();
            return;
        };
        let since = |known: &Known, index: Index| (known.index == index).then_some(known.at);
        self.known = record
            .failures
            .iter()
            .map(|((resource, node, action), failure)| {
                let before = self.known.iter().find(|known| known.is(resource, node, *action));
                Known {
                    resource: resource.clone(),
                    node: node.clone(),
                    action: *action,
                    index: failure.index,
                    at: before.and_then(|known| since(known, failure.index)).unwrap_or(now),
                }
            })
            .collect();
    }

    /// Since when a failure is known here, and when it is forgotten after `timeout`, if it ever is.
    pub(crate) fn times(
        &self,
        resource: &ResourceId,
        node: &NodeName,
        action: OpAction,
        timeout: impl Fn(&ResourceId, &NodeName) -> Option<Duration>,
    ) -> Option<(Timestamp, Option<Timestamp>)> {
        let known = self.known.iter().find(|known| known.is(resource, node, action))?;
        let timeout = timeout(resource, node).filter(|_| known.ends_with_time());
        Some((known.at, timeout.map(|timeout| known.at + timeout)))
    }
}

/// `failure_timeout`, once every node of the record can read what it leads to (R-WIRE-6).
pub(crate) fn failure_timeout(cluster: &Cluster, resource: &ResourceId) -> Option<Duration> {
    let speaks = cluster.ledger().record().is_some_and(|record| record.wire_version >= FORGETS_FROM);
    let own = cluster.failing().of(resource).timeout;
    let timeout =
        own.map_or(cluster.config().cluster.timing.failure_timeout, |own| Some(own).filter(|own| !own.is_zero()));
    timeout.filter(|_| speaks)
}

/// Between two tries of what no node has; none: one has it, and it is not tried again.
fn longest_pause(cluster: &Cluster, resource: &ResourceId, node: &NodeName) -> Option<Duration> {
    let record = cluster.ledger().record().filter(|record| record.wire_version >= FORGETS_FROM)?;
    let (group, spec) = record.model.resource(resource)?;
    // Nor is what people want to see first, while its node is away.
    let waits = record.holding_failure(&cluster.failing(), resource, node).is_some();
    let has_node =
        |at: &Assignment| !has_failed_start(cluster, record, group, &at.node) && !record.is_excluded(resource);
    // A fatal error stops every instance of a clone, so each retry would start and stop the healthy ones.
    let is_fatal = |action| {
        let failure = record.failures.get(&(resource.clone(), node.clone(), action));
        failure.is_some_and(|it| spec.failure_scope(it.code) == FailureScope::Cluster)
    };
    let is_fatal =
        cluster.graph().edges(spec).is_some() && [OpAction::Start, OpAction::Monitor].into_iter().any(is_fatal);
    if waits || is_fatal || record.assignments.get(&group.id).is_some_and(has_node) {
        return None;
    }
    let failure = record.failures.get(&(resource.clone(), node.clone(), OpAction::Start));
    let was_missing = failure.is_some_and(|failure| failure.code == Some(NOT_INSTALLED));
    Some(if was_missing { LATE_RARELY } else { RARELY })
}

/// Returns true if a retry on `node` would take the healthy first members of a failed group away from another node.
/// Virtual IPs alone do not count, because they serve nothing.
fn retry_would_interrupt(cluster: &Cluster, resource: &ResourceId, node: &NodeName) -> bool {
    let Some(record) = cluster.ledger().record().filter(|record| record.wire_version >= FORGETS_FROM) else {
        return false;
    };
    let Some((group, _)) = record.model.resource(resource) else { return false };
    let Some(at) = record.assignments.get(&group.id).map(|it| &it.node).filter(|at| *at != node) else {
        return false;
    };
    let mut running = group.resources.iter().take_while(|member| record.is_started(&member.id, at));
    (has_failed_start(cluster, record, group, at) || !record.is_started(resource, at))
        && running.any(|member| member.address().is_none())
}

/// Returns true if a failed start bans a member of a group from a node.
fn has_failed_start(cluster: &Cluster, record: &Record, group: &GroupSpec, node: &NodeName) -> bool {
    group.resources.iter().any(|member| record.is_banned_by_start(&cluster.failing(), &member.id, node))
}

impl FlapDamping {
    /// After which time a failure of one resource on one node is forgotten: longer each time that it has failed again, while another one has it. What no node
    /// has is tried again without a person, whatever the files say: a failure chooses between nodes, it leaves nothing down
    /// for good.
    pub(crate) fn failure_timeout_of(
        &self,
        cluster: &Cluster,
        resource: &ResourceId,
        node: &NodeName,
    ) -> Option<Duration> {
        if retry_would_interrupt(cluster, resource, node) {
            return failure_timeout(cluster, resource).or(longest_pause(cluster, resource, node).map(|_| HOURLY));
        }
        if let Some(rarely) = longest_pause(cluster, resource, node) {
            let again = rarely.min(self.timeout(resource, node, AGAIN));
            return Some(failure_timeout(cluster, resource).map_or(again, |timeout| timeout.min(again)));
        }
        let timeout = failure_timeout(cluster, resource)?;
        let longer = runs_elsewhere(cluster, resource, node);
        Some(if longer { self.timeout(resource, node, timeout) } else { timeout })
    }
}

impl Dc {
    pub(crate) fn follow_failures(&mut self, cluster: &Cluster, now: Timestamp) {
        self.failures.follow(now, cluster.ledger().record());
    }

    /// The DC: what failed too long ago does not count any more. One that failed again meanwhile is refused by the record.
    pub(crate) fn propose_aged(&self, cluster: &mut Cluster, now: Timestamp) {
        let timeout = |known: &Known| self.flaps.failure_timeout_of(cluster, &known.resource, &known.node);
        let due = |known: &&Known| {
            known.ends_with_time() && timeout(known).is_some_and(|timeout| now.since(known.at) >= timeout)
        };
        let entries: Vec<Entry> = self.failures.known.iter().filter(due).map(as_entry).collect();
        for entry in entries {
            if cluster.would_apply(&entry).is_some() {
                cluster.propose(entry);
            }
        }
    }

    /// When the next failure is too long ago; none: none will be, or it is not for this node to say. What is due and
    /// could not be proposed is looked at again with every heartbeat.
    pub(crate) fn failure_deadline(&self, cluster: &Cluster) -> Option<Timestamp> {
        let known = self.failures.known.iter().filter(|known| known.ends_with_time() && cluster.ledger().is_dc());
        let ends = known
            .filter_map(|known| Some(known.at + self.flaps.failure_timeout_of(cluster, &known.resource, &known.node)?));
        ends.filter(|at| *at > cluster.last_wake_at()).min()
    }
}

fn as_entry(known: &Known) -> Entry {
    Entry::Aged { resource: known.resource.clone(), node: known.node.clone(), action: known.action, index: known.index }
}
