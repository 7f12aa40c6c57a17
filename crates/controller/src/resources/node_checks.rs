//! The checks of `needs::` and `prefers::`, and the failback delay. Their results become attributes of this node.

use super::Resources;
use crate::cluster::Cluster;
use crate::effects::Effects;
use crate::{Output, Severity};
use hearth_graph::{FAILBACK_ATTRIBUTE, NodeCheck};
use hearth_types::output::one_line;
use hearth_types::resource::check::Schedule;
use hearth_types::{Admission, GroupId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The most characters of a reason that enter the cluster state.
const REASON_MAX: usize = 200;

/// The checks that the driver is running, and their results.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct NodeChecks {
    running: BTreeMap<String, Schedule>,
    results: BTreeMap<String, Result<(), String>>,
    /// When this node last joined or recovered from a failed check, and its admission.
    ready_since: Option<(Timestamp, Admission)>,
}

impl NodeChecks {
    pub(crate) fn is_empty(&self) -> bool {
        *self == NodeChecks::default()
    }

    /// Returns whether all required checks of a group pass here, or `None` while one has no result.
    pub(super) fn is_fit(&self, cluster: &Cluster, group: &GroupId) -> Option<bool> {
        let checks = cluster.graph().checks().get(group).into_iter().flatten().filter(|check| check.is_required);
        checks.map(|check| self.results.get(&check.attribute)).try_fold(true, |all, it| Some(all & it?.is_ok()))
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
        let result = result.map_err(|reason| one_line(&reason).chars().take(REASON_MAX).collect());
        let was_failing = checks.results.insert(name.to_owned(), result.clone()).is_some_and(|it| it.is_err());
        match result {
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
            Err(reason) if !was_failing => {
                let text = format!("The check {name} has failed: {reason}.");
                fx.events.record_cause(now, Severity::Warning, "check-failed", name, text.clone());
                Some(text)
            }
            _ => None,
        }
    }

    /// Has the driver run the checks of the graph in force, and keeps this node's attributes equal to their results.
    pub(crate) fn follow_node_checks(&mut self, cluster: &Cluster, fx: &mut Effects, now: Timestamp) {
        let (graph, checks) = (cluster.graph(), &mut self.node_checks);
        if graph.checks().is_empty() && graph.failback_delay().is_none() && checks.is_empty() {
            return;
        }
        // The planner waits for the results of every node that the cluster state does not list as a witness.
        let is_witness = cluster.record().map(|record| record.model.is_witness(cluster.local()));
        let runs_checks = !is_witness.unwrap_or_else(|| cluster.config().resources.is_witness(cluster.local()));
        let wanted = graph.checks().values().flatten().filter(|_| runs_checks);
        let wanted: BTreeMap<String, Schedule> = wanted.map(|it| (it.attribute.clone(), it.schedule)).collect();
        if wanted != checks.running {
            for name in checks.running.keys().filter(|name| !wanted.contains_key(*name)) {
                checks.results.remove(name);
                self.attributes.set_local(cluster, now, name, None);
            }
            checks.running.clone_from(&wanted);
            fx.out.push(Output::RunChecks { checks: wanted });
        }
        let member = cluster.record().filter(|record| record.is_admitted(cluster.local()));
        let Some(admission) = member.and_then(|record| record.nodes.get(cluster.local())).map(|it| it.admission) else {
            return;
        };
        for (name, result) in &checks.results {
            let value = NodeCheck::value(result.as_ref().copied().map_err(String::as_str));
            self.attributes.set_local(cluster, now, name, Some(value));
        }
        let since = checks.ready_since.filter(|(_, known)| *known == admission).map_or(now, |(since, _)| since);
        checks.ready_since = graph.failback_delay().map(|_| (since, admission));
        let is_ready = graph.failback_delay().map(|delay| if now >= since + delay { "yes" } else { "no" });
        self.attributes.set_local(cluster, now, FAILBACK_ATTRIBUTE, is_ready.map(str::to_owned));
    }

    /// Returns when the failback delay will end.
    pub(crate) fn failback_deadline(&self, cluster: &Cluster) -> Option<Timestamp> {
        let (since, _) = self.node_checks.ready_since?;
        Some(since + cluster.graph().failback_delay()?).filter(|at| *at > cluster.last_wake_at())
    }
}
