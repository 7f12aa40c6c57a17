//! Builds the headline of a cluster in which a group that should be running is down.

use crate::report::health::root_cause_group;
use crate::report::risk::node_names;
use crate::report::summary::{Headline, clause_about, describe_refused_packets, join_names};
use crate::report::view::ReportContext;
use crate::resources::blocked_starts::delayed_operation;
use hearth_api::{GroupHealth, GroupView, Health, ResourceView, RunState, Status};
use hearth_cib::ClusterState;
use hearth_scheduler::Plan;
use hearth_types::{GroupSpec, NodeName, OnFail, OpAction, Timestamp};

/// Returns the state of a group that is not started, naming the members that are missing if others are running.
fn describe_group_outage(group: &GroupView, status: &Status) -> String {
    let is_wanted = |member: &&ResourceView| member.group == group.id && !member.disabled;
    let (up, down): (Vec<_>, Vec<_>) =
        status.resources.iter().filter(is_wanted).partition(|member| member.state == RunState::Started);
    // After a failed stop, clients may or may not be served.
    if let Some(ResourceView { id, node: Some(node), .. }) = down.iter().find(|it| it.state == RunState::Blocked) {
        return format!("{} is stuck on {node} ({id} could not be stopped)", group.label());
    }
    let is_unknown = !down.is_empty() && down.iter().all(|member| member.state == RunState::Unknown);
    // Without any of its addresses, a group serves nobody.
    let has_address = |members: &[&ResourceView]| members.iter().any(|member| member.address.is_some());
    let is_serving = !up.is_empty() && (has_address(&up) || !has_address(&down));
    let down: Vec<&str> = down.iter().map(|member| member.id.as_str()).collect();

    let (label, location) = (group.label(), group.node.as_ref().map(|node| format!(" on {node}")).unwrap_or_default());
    match (&group.state, clause_about(&down, "down").filter(|_| is_serving)) {
        (RunState::Starting, Some(_)) => format!("{label} is starting{location} ({} is not running yet)", down[0]),
        (state @ (RunState::Starting | RunState::Stopping), _) => format!("{label} is {state}{location}"),
        (_, Some(missing)) => format!("{label} is only partly running{location} ({missing})"),
        (_, None) if is_unknown => format!("{label} may be down"),
        (_, None) => format!("{label} is down"),
    }
}

/// Returns a sentence that counts the running groups, or `None` if at most one group should be running.
fn describe_running_count(status: &Status) -> Option<String> {
    let wanted = status.groups.iter().filter(|group| group.is_wanted()).count();
    let running = wanted - status.groups.iter().filter(|group| group.is_down()).count();
    let verb = if running == 1 { "is" } else { "are" };
    (wanted > 1).then(|| format!("{running} of {wanted} groups {verb} running."))
}

impl ReportContext<'_> {
    /// Returns the headline if a group that should be running is down, or may be down.
    pub(super) fn outage_headline(&self, now: Timestamp, status: &Status, plan: &Plan) -> Option<Headline> {
        let cluster = self.cluster;
        let cluster_state = cluster.cluster_state()?;
        let groups = cluster_state.model.groups.iter().zip(&status.groups).filter(|(_, view)| view.is_wanted());
        let mut unreachable = groups.filter_map(|(group, view)| {
            Some((view.label(), self.describe_unreachable_owner(cluster_state, group, view.label())?))
        });
        if let Some((_, text)) = unreachable.next() {
            let others = join_names(&Vec::from_iter(unreachable.map(|(label, _)| label)));
            let others = (!others.is_empty()).then(|| format!("{others} may also be down."));
            let headline = Headline::for_waiting_node(text).with_detail(others);
            return Some(headline.with_detail(describe_refused_packets(cluster, now)));
        }

        let down: Vec<&GroupView> = status.groups.iter().filter(|group| group.is_down()).collect();
        let first = down.first()?;
        if cluster.is_majority_mode() && !cluster.has_quorum() {
            let text = format!("{} is down, and the cluster has no quorum to start it", first.label());
            let headline = Headline::new(Health::Failed, format!("{text}: {}.", cluster.describe_missing_peers()));
            return Some(headline.with_detail(describe_refused_packets(cluster, now)));
        }

        if !cluster.has_quorum() && !self.lease.term().is_valid_at(now) {
            let reason = self.epoch.wait_reason().map_or_else(|| cluster.describe_missing_peers(), str::to_owned);
            return Some(Headline::for_waiting_node(format!(
                "{} is not allowed to run on this node: {reason}.",
                first.label()
            )));
        }

        let mut changing = cluster_state.model.groups.iter().zip(&status.groups).filter(|(_, view)| view.is_down());
        let delay = changing.find_map(|(group, view)| Some((view, delayed_operation(cluster_state, group)?)));
        let position = |health| status.groups.iter().position(|group| group.health == Some(health));
        let Some(worst) = position(GroupHealth::Failed).or_else(|| position(GroupHealth::Degraded)) else {
            let first = down.iter().find(|group| group.state != RunState::Stopped).unwrap_or(first);
            let text = match delay {
                Some((group, delay)) => {
                    format!("{}: {delay}. Hearth is waiting for it.", describe_group_outage(group, status))
                }
                None => format!("{}.", describe_group_outage(first, status)),
            };
            let headline = Headline::new(Health::Degraded, text);
            let mut groups = cluster_state.model.groups.iter().zip(&status.groups).filter(|(_, view)| view.is_down());
            let reply = groups.find_map(|(group, _)| self.epoch.describe_blocking_reply(cluster, group));
            let headline = headline.with_detail(reply.map(|reply| format!("{reply}.")));
            return Some(
                headline.with_detail(describe_running_count(status)).with_detail(cluster.foreign_address_notes().pop()),
            );
        };

        let health =
            if status.groups[worst].health == Some(GroupHealth::Failed) { Health::Failed } else { Health::Degraded };
        let is_dead = |group: &&GroupView| matches!(group.health, Some(GroupHealth::Failed | GroupHealth::Degraded));
        // Name the group that the others wait for: only its reason says what to do.
        let worst = Some(root_cause_group(cluster_state, plan, worst))
            .filter(|index| is_dead(&&status.groups[*index]))
            .unwrap_or(worst);
        let (spec, worst) = (&cluster_state.model.groups[worst], &status.groups[worst]);
        let others = status.groups.iter().filter(is_dead).filter(|group| group.id != worst.id);
        let others: Vec<&str> = others.map(GroupView::label).collect();

        // A group that is stopped in maintenance needs no reason here, because the notice about maintenance follows.
        let service = match cluster_state.maintenance_of(&spec.id).is_some() && worst.state == RunState::Stopped {
            true => {
                let offline = clause_about(&node_names(status, |node| !node.online), "offline");
                let offline = offline.map(|clause| format!(", and {clause}")).unwrap_or_default();
                format!("{}{offline}.", describe_group_outage(worst, status))
            }
            false if self.is_left_untouched(cluster_state, spec) => {
                format!("{} has failed: {}.", worst.label(), worst.reason.trim_end_matches('.'))
            }
            false => format!("{}: {}.", describe_group_outage(worst, status), worst.reason.trim_end_matches('.')),
        };
        let others = clause_about(&others, "also down").map(|clause| format!("{clause}."));
        let is_any_running = status.groups.iter().any(|group| group.state == RunState::Started);
        let headline = Headline::new(health, service)
            .with_detail(self.drained_node_remedy(cluster_state, spec))
            .with_detail(others)
            .with_detail(describe_running_count(status).filter(|_| is_any_running));
        Some(headline)
    }

    /// Returns true if `on_fail block` is in effect for a member. Such a member is not monitored, so it may be running.
    fn is_left_untouched(&self, cluster_state: &ClusterState, group: &GroupSpec) -> bool {
        let Some(assignment) = cluster_state.assignments.get(&group.id) else { return false };
        let policy = self.cluster.failure_policy();
        let mut failures =
            group.resources.iter().filter_map(|it| cluster_state.blocking_failure(&policy, &it.id, &assignment.node));
        failures.any(|(_, response, _)| response == OnFail::Block)
    }

    /// Returns the command that ends the draining of a reachable node, if a group has no node that can start it.
    fn drained_node_remedy(&self, cluster_state: &ClusterState, group: &GroupSpec) -> Option<String> {
        let is_up = |node: &&NodeName| *node == self.cluster.local() || self.cluster.is_reachable(node);
        let node = cluster_state.overrides.standby.keys().find(is_up)?;
        let has_failed = |owner| {
            group.resources.iter().any(|member| cluster_state.failure_count(&member.id, owner, OpAction::Start) > 0)
        };
        let needs_node = cluster_state.assignments.get(&group.id).is_none_or(|assignment| has_failed(&assignment.node));
        needs_node.then(|| format!("{node} is drained: run `hearth node online {node}` to let it run resources."))
    }

    /// Returns the explanation for a group whose node is silent while no other node may take over. `label` names the group.
    pub(super) fn describe_unreachable_owner(
        &self,
        cluster_state: &ClusterState,
        group: &GroupSpec,
        label: &str,
    ) -> Option<String> {
        let (cluster, epoch) = (self.cluster, self.epoch);
        let owner = &cluster_state.assignments.get(&group.id).filter(|_| !cluster.has_quorum())?.node;
        if *owner == *cluster.local() || cluster.members().is_alive(owner) {
            return None;
        }

        let reason = epoch.wait_reason().unwrap_or("a failover needs a majority of the nodes");
        let has_remedy =
            epoch.wait_condition().is_some_and(|waiting| waiting.kind != crate::epoch::waiting::WaitKind::Peer);
        // If this node's own cables are at fault, advice about the other node would mislead.
        let remedy = if has_remedy || self.lease.is_isolated() {
            String::new()
        } else if cluster.is_majority_mode() {
            format!("; {}", cluster.describe_missing_peers())
        } else {
            format!(". If {owner} is off, run `hearth node confirm-off {owner}`; otherwise start hearthd there")
        };
        Some(format!("{label} may be down. Its node {owner} is offline, and it has not failed over: {reason}{remedy}."))
    }
}
