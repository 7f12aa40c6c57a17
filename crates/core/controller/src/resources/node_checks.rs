//! The checks of `needs::` and `prefers::`, and the failback delay. Their results become attributes of this node.

use super::Resources;
use crate::cluster::Cluster;
use crate::context::Context;
use crate::effects::Effects;
use crate::{Output, Severity};
use hearth_executor::{ExecutorInput, UnmetCheck};
use hearth_model::graph::{FAILBACK_ATTRIBUTE, NodeCheck};
use hearth_types::output::{shorten_text, to_single_line};
use hearth_types::resource::check::CheckSchedule;
use hearth_types::{GroupId, MembershipGeneration, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The most characters of a reason that enter the cluster state.
const MAX_REASON_CHARS: usize = 200;
/// The time after the timeout of a check's first run at which the missing result counts as overdue. With the default
/// schedule, this allows for a second run.
const FIRST_RESULT_MARGIN: Duration = Duration::from_secs(1);
/// The longest time for which a healthy node may wait for the first result of a node that the group prefers.
const MAX_FIRST_RESULT_WAIT: Duration = Duration::from_secs(5);

/// The checks that the driver is running, and their results.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct NodeChecks {
    running: BTreeMap<String, CheckSchedule>,
    results: BTreeMap<String, Result<(), String>>,
    /// When each check that has no result yet began to run.
    pending: BTreeMap<String, Timestamp>,
    /// The pending checks that count as failed in the cluster state.
    overdue: BTreeSet<String>,
    /// The time at which this node last joined or recovered from a failed check, and its membership generation then.
    ready_since: Option<(Timestamp, MembershipGeneration)>,
}

impl NodeChecks {
    pub(crate) fn is_empty(&self) -> bool {
        *self == NodeChecks::default()
    }

    /// Notifies the driver if the checks of the graph in force differ from those that are running.
    fn sync_with_graph(&mut self, cx: &mut Context<'_>) {
        let (cluster, now) = (cx.cluster, cx.now);
        // The planner waits for the results of every node that the cluster state does not list as a witness.
        let is_witness = cluster.cluster_state().map(|state| state.model.is_witness(cluster.local()));
        let runs_checks = !is_witness.unwrap_or_else(|| cluster.config().resources.is_witness(cluster.local()));
        let required = cluster.graph().checks().values().flatten().filter(|_| runs_checks);
        let required: BTreeMap<String, CheckSchedule> =
            required.map(|check| (check.attribute.clone(), check.schedule)).collect();
        if required == self.running {
            return;
        }

        self.results.retain(|name, _| required.contains_key(name));
        self.pending.retain(|name, _| required.contains_key(name));
        self.overdue.retain(|name| required.contains_key(name));
        self.pending
            .extend(required.keys().filter(|name| !self.running.contains_key(*name)).map(|name| (name.clone(), now)));
        self.running.clone_from(&required);
        cx.fx.out.push(Output::RunChecks { checks: required });
    }

    /// Returns the pending checks that are not overdue yet, each with the time at which it will be.
    fn first_result_deadlines(&self) -> impl Iterator<Item = (&String, Timestamp)> {
        self.pending.iter().filter(|(name, _)| !self.overdue.contains(*name)).filter_map(|(name, began_at)| {
            let wait = (self.running.get(name)?.timeout + FIRST_RESULT_MARGIN).min(MAX_FIRST_RESULT_WAIT);
            Some((name, *began_at + wait))
        })
    }

    /// Returns the value that the attribute of a check should have.
    fn attribute_value(&self, name: &str) -> Option<String> {
        let result = self.results.get(name).map(|result| result.as_ref().copied().map_err(String::as_str));
        result
            .or_else(|| self.overdue.contains(name).then_some(Err("it has not passed yet")))
            .map(NodeCheck::attribute_value)
    }

    /// Returns a required check of a group that fails here, or else one that has no result.
    fn first_unmet_check(&self, cluster: &Cluster, group: &GroupId) -> Option<UnmetCheck> {
        let checks = cluster.graph().checks().get(group).into_iter().flatten().filter(|check| check.is_required);
        let find = |result: Option<bool>| {
            let has_result = |check: &&NodeCheck| self.results.get(&check.attribute).map(Result::is_ok) == result;
            checks.clone().find(has_result).map(|check| check.attribute.clone())
        };
        find(Some(false)).map(UnmetCheck::Failed).or_else(|| find(None).map(UnmetCheck::Pending))
    }

    /// Returns this node's priority for a group that has priorities. A check without a result adds no weight.
    pub(super) fn local_priority(&self, cluster: &Cluster, group: &GroupId) -> Option<u8> {
        let priority = cluster.graph().priorities().get(group)?.get(cluster.local())?;
        Some(priority.effective(|check| self.results.get(check).map_or(priority.weights[check] < 0, Result::is_ok)))
    }

    /// Returns whether all required checks of a group pass here, or `None` while that is not known.
    pub(super) fn passes_required_checks(&self, cluster: &Cluster, group: &GroupId) -> Option<bool> {
        match self.first_unmet_check(cluster, group) {
            None => Some(true),
            Some(UnmetCheck::Failed(_)) => Some(false),
            Some(UnmetCheck::Pending(_)) => None,
        }
    }
}

impl Resources {
    /// Handles a changed result. Returns the text of an alert if the check has failed.
    pub(crate) fn on_check_result(
        &mut self,
        fx: &mut Effects,
        now: Timestamp,
        name: &str,
        result: Result<(), String>,
    ) -> Option<String> {
        let checks = &mut self.node_checks;
        if !checks.running.contains_key(name) {
            return None;
        }
        checks.pending.remove(name);
        if checks.overdue.remove(name) {
            checks.ready_since = None;
        }

        let result = result.map_err(|reason| shorten_text(&to_single_line(&reason), MAX_REASON_CHARS));
        let previous = checks.results.insert(name.to_owned(), result.clone()).and_then(Result::err);
        let (was_failing, was_replica) =
            (previous.is_some(), previous.is_some_and(|reason| NodeCheck::finds_replica(name, &reason)));
        match result {
            Err(reason) if NodeCheck::finds_replica(name, &reason) => {
                let text = format!("The check {name} shows that this node is not the primary.");
                fx.events.record_cause(now, Severity::Info, "check-failed", name, text);
                None
            }
            Ok(()) if was_failing => {
                checks.ready_since = None;
                fx.events.record_cause(
                    now,
                    Severity::Info,
                    "check-passed",
                    name,
                    format!("The check {name} passes again."),
                );
                None
            }
            Err(reason) if !was_failing || was_replica => {
                let text = format!("The check {name} has failed: {reason}.");
                fx.events.record_cause(now, Severity::Warning, "check-failed", name, text.clone());
                Some(text)
            }
            _ => None,
        }
    }

    /// Makes the driver run the node checks of the current resource graph, and publishes their results as attributes of
    /// this node. Returns false if no checks and no failback delay are in use.
    pub(crate) fn follow_node_checks(&mut self, cx: &mut Context<'_>) -> bool {
        let (cluster, now) = (cx.cluster, cx.now);
        let graph = cluster.graph();
        let is_unused = graph.checks().is_empty() && graph.failback_delay().is_none() && self.node_checks.is_empty();
        if is_unused && stored_check_names(cluster).next().is_none() {
            return false;
        }

        self.node_checks.sync_with_graph(cx);
        self.mark_overdue_checks(cluster, now);

        // The cluster state accepts attributes only from the incarnation that it has admitted.
        let member = cluster.cluster_state().filter(|state| state.is_admitted(cluster.local()));
        let member = member.and_then(|state| state.nodes.get(cluster.local()));
        let Some(generation) =
            member.filter(|node| node.incarnation == cluster.incarnation()).map(|node| node.generation)
        else {
            return true;
        };

        let checks = &mut self.node_checks;
        // Attributes outlast a restart of the daemon, and a reboot that the other nodes have not noticed.
        let obsolete = stored_check_names(cluster).filter(|name| !checks.running.contains_key(*name));
        for name in checks.running.keys().map(String::as_str).chain(obsolete) {
            self.attributes.set_local_attribute(cluster, now, name, checks.attribute_value(name));
        }

        let since = checks.ready_since.filter(|(_, previous)| *previous == generation).map_or(now, |(since, _)| since);
        checks.ready_since = graph.failback_delay().map(|_| (since, generation));
        let is_ready = graph.failback_delay().map(|delay| if now >= since + delay { "yes" } else { "no" });
        self.attributes.set_local_attribute(cluster, now, FAILBACK_ATTRIBUTE, is_ready.map(str::to_owned));
        true
    }

    /// Marks the checks that have not passed in time after their start as overdue, so that other nodes need not wait
    /// for `fall` consecutive failures.
    ///
    /// A check is exempt if one of its groups was already running here. Otherwise, a single failure after a reload or a
    /// restart of the daemon would move that group.
    fn mark_overdue_checks(&mut self, cluster: &Cluster, now: Timestamp) {
        let (checks, Some(state)) = (&mut self.node_checks, cluster.cluster_state()) else { return };
        let is_protected = |name: &str, began_at: Timestamp| {
            let users = cluster
                .graph()
                .checks()
                .iter()
                .filter(|(_, group_checks)| group_checks.iter().any(|check| check.attribute == name));
            let mut members = users.filter_map(|(id, _)| state.model.group(id)).flat_map(|group| &group.resources);
            members.any(|member| self.executor.may_have_run_since(&member.id, began_at))
        };

        let due = checks.first_result_deadlines().filter(|(_, at)| now >= *at).map(|(name, _)| name);
        let overdue: Vec<String> = due.filter(|name| !is_protected(name, checks.pending[*name])).cloned().collect();
        checks.overdue.extend(overdue);
    }

    /// Returns the executor input that lists each group's unmet node check, or `None` if that list is unchanged.
    pub(crate) fn changed_unmet_checks_input(&self, cluster: &Cluster) -> Option<ExecutorInput<'static>> {
        let unmet = |group: &GroupId| Some((group.clone(), self.node_checks.first_unmet_check(cluster, group)?));
        let unmet: BTreeMap<GroupId, UnmetCheck> = cluster.graph().checks().keys().filter_map(unmet).collect();
        (unmet != *self.executor.unmet_checks()).then_some(ExecutorInput::UnmetChecks(unmet))
    }

    /// Returns when a first result will be overdue, or the failback delay will end.
    pub(crate) fn node_check_deadline(&self, cluster: &Cluster) -> Option<Timestamp> {
        let checks = &self.node_checks;
        let failback =
            checks.ready_since.zip(cluster.graph().failback_delay()).map(|((since, _), delay)| since + delay);
        checks
            .first_result_deadlines()
            .map(|(_, at)| at)
            .chain(failback)
            .filter(|at| *at > cluster.last_wake_at())
            .min()
    }
}

/// Returns the names of the checks for which the cluster state holds a result of this node.
fn stored_check_names(cluster: &Cluster) -> impl Iterator<Item = &str> {
    let attributes =
        cluster.cluster_state().into_iter().flat_map(|state| state.attributes.transient_names(cluster.local()));
    attributes.filter(|name| NodeCheck::is_attribute(name))
}
