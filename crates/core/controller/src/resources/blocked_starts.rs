//! Publishes the starts that cannot proceed on this node, so that every node shows the group as blocked, with the cause.
//! Starts and stops that outlast their timeout are published in the same way, and so are package upgrades, broken scripts and restarts that have not helped.

use super::Resources;
use crate::cluster::Cluster;
use hearth_cib::ClusterState;
use hearth_executor::LocalState;
use hearth_types::NodeFact;
use hearth_types::output::shorten_text;
use hearth_types::{GroupSpec, OpAction, ResourceId, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a start must be held up before it counts as blocked. Shorter waits are part of an ordinary failover.
const START_BLOCKED_DELAY: Duration = Duration::from_secs(3);
/// The most groups that one node publishes, because the cluster state holds only a few thousand attributes.
const MAX_BLOCKED_GROUPS: usize = 32;
/// The maximum length, in characters, of the published cause of a blocked start.
const MAX_CAUSE_CHARS: usize = 240;

/// Returns why the owner of a group cannot start it.
pub(crate) fn start_blocker<'a>(state: &'a ClusterState, group: &GroupSpec) -> Option<&'a str> {
    state.fact(&state.assignments.get(&group.id)?.node, NodeFact::StartBlocked(group.id.as_str()))
}

/// Returns the description of a start or stop in the group that has outlasted its timeout, or whose check is failing.
pub(crate) fn delayed_operation<'a>(state: &'a ClusterState, group: &GroupSpec) -> Option<&'a str> {
    let fact = NodeFact::Delayed(group.id.as_str());
    state.node_order.iter().filter(|node| state.is_admitted(node)).find_map(|node| state.fact(node, fact))
}

impl Resources {
    pub(crate) fn set_check_response(&mut self, check: ResourceId, response: Option<String>) {
        match response {
            Some(text) => self.check_responses.insert(check, hearth_types::output::to_single_line(&text)),
            None => self.check_responses.remove(&check),
        };
    }

    pub(crate) fn set_start_blocked(&mut self, resource: &ResourceId, is_blocked: bool, now: Timestamp) {
        if is_blocked {
            self.blocked_since.entry(resource.clone()).or_insert(now);
        } else {
            self.blocked_since.remove(resource);
        }
    }

    /// Returns when the next start will count as blocked.
    pub(crate) fn blocked_deadline(&self, now: Timestamp) -> Option<Timestamp> {
        self.blocked_since.values().map(|since| *since + START_BLOCKED_DELAY).filter(|at| *at > now).min()
    }

    /// Publishes the blocked starts on this node as node attributes, and removes the attributes of starts that are no
    /// longer blocked.
    pub(crate) fn publish_blocked_starts(&mut self, cluster: &Cluster, state: &ClusterState, now: Timestamp) {
        self.blocked_since.retain(|id, _| state.spec(id).is_some());
        let stored = state.attributes.transient_names(cluster.local()).filter(|name| {
            matches!(
                NodeFact::parse(name),
                Some(
                    NodeFact::StartBlocked(_)
                        | NodeFact::Delayed(_)
                        | NodeFact::Upgrading(_)
                        | NodeFact::BrokenScript(_)
                        | NodeFact::Unrepaired(_)
                )
            )
        });
        let mut values: BTreeMap<String, Option<String>> = stored.map(|name| (name.to_owned(), None)).collect();

        // Each member of a group waits for the previous one, so only the first blocked member has the real cause.
        let due = self.blocked_since.iter().filter(|(_, since)| now >= **since + START_BLOCKED_DELAY);
        let mut blocked: Vec<_> =
            due.filter_map(|(id, _)| Some((state.model.resource_position(id)?, self.wait_reasons.get(id)?))).collect();
        blocked.sort_unstable();
        blocked.dedup_by_key(|((group, _), _)| *group);
        for ((group, _), cause) in blocked.into_iter().take(MAX_BLOCKED_GROUPS) {
            let name = NodeFact::StartBlocked(state.model.groups[group].id.as_str()).name().into();
            values.insert(name, Some(shorten_text(cause, MAX_CAUSE_CHARS)));
        }

        let delayed = self.wait_reasons.iter().filter(|(id, _)| self.executor.is_delayed(id));
        let (upgrading, starting): (Vec<_>, Vec<_>) =
            self.check_responses.iter().partition(|(id, _)| self.executor.local_state(id) == LocalState::Started);
        for (group, _) in upgrading.into_iter().filter_map(|(id, _)| state.model.resource(id)).take(MAX_BLOCKED_GROUPS)
        {
            values.insert(NodeFact::Upgrading(group.id.as_str()).name().into(), Some("yes".into()));
        }
        let delayed = delayed.chain(starting).take(MAX_BLOCKED_GROUPS).map(|it| (false, it));
        let broken = self.executor.script_errors().iter().take(MAX_BLOCKED_GROUPS).map(|it| (true, it));
        for (is_broken, (id, text)) in delayed.chain(broken) {
            if let Some((group, _)) = state.model.resource(id) {
                let fact = if is_broken { NodeFact::BrokenScript } else { NodeFact::Delayed }(group.id.as_str());
                values.insert(fact.name().into(), Some(shorten_text(text, MAX_CAUSE_CHARS)));
            }
        }

        let has_default_timeout =
            |id: &&ResourceId| !cluster.config().configured_timeouts.contains(&((*id).clone(), OpAction::Start));
        for id in self.executor.unrepaired_checks().filter(has_default_timeout).take(MAX_BLOCKED_GROUPS) {
            values.insert(NodeFact::Unrepaired(id.as_str()).name().into(), Some("yes".into()));
        }

        for (name, value) in values {
            self.attributes.set_local_attribute(cluster, now, &name, value);
        }
    }
}
