//! Finds the conditions that would turn the next fault into an outage.

use crate::admin::broken_scripts::describe_broken_script;
use crate::report::findings::{Findings, node_names, non_empty, refused_packets};
use crate::report::view::ReportContext;
use hearth_api::FindingSeverity::{Degraded, Info, Unprotected};
use hearth_api::{Absence, FindingKind, LinkState, NodeState, NodeView, Status};
use hearth_cib::ClusterState;
use hearth_forecast::{Forecast, Risk, describe_choice};
use hearth_model::graph::NodeCheck;
use hearth_scheduler::Obstacle;
use hearth_scheduler::reason::Condition;
use hearth_types::{NodeName, PermitKind, Timestamp};

impl ReportContext<'_> {
    /// Adds the risks, the most serious one first. While a group `is_down`, only those that show a fault are added.
    pub(super) fn add_risks(
        &self,
        list: &mut Findings,
        now: Timestamp,
        status: &Status,
        forecast: &Forecast,
        is_down: bool,
    ) {
        let cluster = self.cluster;
        list.add(Degraded, cluster.local_incompatibility().map(|reason| FindingKind::Incompatible { reason }));
        let Some(state) = cluster.cluster_state() else { return };
        let is_marked =
            |node: &NodeView| state.nodes.get(&NodeName::new(&node.name)).is_some_and(|it| it.unclean.is_some());
        list.add(Degraded, non_empty(node_names(status, is_marked)).map(|nodes| FindingKind::Unclean { nodes }));
        self.add_offline_nodes(list, now, state, status, forecast, is_down);
        list.add(Degraded, (!status.quorum).then_some(FindingKind::Election));
        let quarantined = self.dc.quarantined_nodes(cluster).pop_first();
        list.add(
            Degraded,
            quarantined.map(|(node, reason)| FindingKind::Quarantined { node: node.to_string(), reason }),
        );
        list.add(Degraded, self.failing_check(state, status));
        let broken = state.model.groups.iter().find_map(|group| describe_broken_script(cluster, &group.id));
        list.add(Degraded, broken.map(|reason| FindingKind::BrokenScript { reason }));
        add_forecast_risks(list, state, status, forecast, is_down);
        differing_files(status).for_each(|kind| list.add(Degraded, Some(kind)));
        list.add(Degraded, dead_links(status));
        let total =
            (status.failures.len() > 1).then(|| status.failures.iter().map(|failure| u64::from(failure.count)).sum());
        list.add(
            Degraded,
            status.failures.first().map(|newest| FindingKind::PastFailures { newest: newest.clone(), total }),
        );

        let settings = &cluster.config().cluster;
        let chosen = forecast
            .risks()
            .filter(|(.., risk)| risk.is_due_to_config() && !matches!(risk, Risk::SingleNode | Risk::AgentElects));
        let mut groups = Vec::from_iter(chosen.map(|(index, ..)| status.groups[index].label().to_owned()));
        groups.dedup();
        let unchosen = forecast.risks().find(|(.., risk)| risk.is_unchosen_wait(settings));
        if let Some(remedy) =
            unchosen.and_then(|(index, loss, _)| loss.to_status_view(state, &state.model.groups[index]).remedy)
        {
            list.add(Unprotected, FindingKind::UnchosenWait { groups, remedy: remedy + describe_choice(settings) });
        } else if list.0.is_empty() {
            list.add(Info, non_empty(groups).map(|groups| FindingKind::ManualFailover { groups }));
            let is_silent = status.nodes.iter().all(|node| node.pings.is_some_and(|(reached, _)| reached == 0));
            let targets = non_empty(status.pings.iter().filter(|_| is_silent).map(|ping| ping.name.clone()).collect());
            list.add(Info, targets.map(|targets| FindingKind::PingsSilent { targets }));
        }
    }

    /// Returns the finding about a group that stays on its node although one of its checks is failing there.
    fn failing_check(&self, state: &ClusterState, status: &Status) -> Option<FindingKind> {
        self.cluster.graph().checks().iter().find_map(|(group, checks)| {
            let (node, view) =
                (&state.assignments.get(group)?.node, &status.groups[state.model.group_position(group)?]);
            checks.iter().find_map(|NodeCheck { attribute, .. }| {
                let output = NodeCheck::failure_reason(state.attribute(node, attribute)?)?.to_owned();
                Some(FindingKind::CheckFailing {
                    group: view.label().to_owned(),
                    check: attribute.clone(),
                    node: node.to_string(),
                    output,
                })
            })
        })
    }

    fn add_offline_nodes(
        &self,
        list: &mut Findings,
        now: Timestamp,
        state: &ClusterState,
        status: &Status,
        forecast: &Forecast,
        is_down: bool,
    ) {
        let Some(nodes) = non_empty(node_names(status, |node| !node.online)) else { return };
        let all_are =
            |condition: &dyn Fn(&NodeView) -> bool| status.nodes.iter().filter(|node| !node.online).all(condition);
        let is_alive = |node: &NodeView| self.cluster.members().is_alive(&NodeName::new(&node.name));
        let is_planned = all_are(&|node| {
            node.shut_down || (is_alive(node) && self.cluster.has_announced_exit(&NodeName::new(&node.name)))
        });
        let refused = refused_packets(self.cluster, now);
        let absence = match () {
            _ if self.cluster.describe_any_refused_peer(now).is_some() => Absence::Refused,
            _ if refused.is_some() => Absence::MaybeRefused,
            _ if is_planned => Absence::ShutDown,
            _ if all_are(&is_alive) => Absence::Joining,
            _ if all_are(&|node| node.state == NodeState::OneWay) => Absence::OneWay,
            _ if state.permit == Some(PermitKind::Unfenced) => Absence::Unfenced,
            _ => Absence::Silent,
        };
        let has_backup = node_names(status, |node| {
            node.online && !node.standby && !state.model.is_witness(&NodeName::new(&node.name))
        })
        .len()
            > 1;
        let is_quorum_at_risk = forecast.risks().any(|(.., risk)| *risk == Risk::NoQuorum);
        list.add_explained(
            Degraded,
            is_planned,
            FindingKind::Offline { nodes, absence, has_backup, is_quorum_at_risk },
        );
        list.add(Info, refused.filter(|_| absence == Absence::MaybeRefused && !is_down));
    }
}

/// Adds the first group that a fault or a command has left without protection. If that is a command, also adds the first fault.
fn add_forecast_risks(list: &mut Findings, state: &ClusterState, status: &Status, forecast: &Forecast, is_down: bool) {
    // Maintenance has its own finding.
    let risks = || {
        forecast.risks().filter(|(.., risk)| {
            !risk.is_due_to_config() && !matches!(risk, Risk::Unmanaged | Risk::FilesDiffer { .. })
        })
    };
    let has_command = !status.maintenance.is_empty() || status.nodes.iter().any(|node| node.standby || node.shut_down);
    let is_planned = |risk: &Risk| {
        risk.is_planned() || (has_command && matches!(risk, Risk::Constraints | Risk::NoQuorum | Risk::Unscored { .. }))
    };
    let first = risks().min_by_key(|(.., risk)| **risk == Risk::Constraints).filter(|_| !is_down);
    // Every move leaves the old node without test results and scores for a moment.
    let is_fault = |risk: &Risk| {
        !is_planned(risk) && !matches!(risk, Risk::Untested { .. } | Risk::Unscored { .. } | Risk::Constraints)
    };
    let fault = risks().find(|(.., risk)| is_fault(risk)).filter(|_| first.is_none_or(|(.., risk)| is_planned(risk)));

    let lacks_backup =
        |risk: &Risk| matches!(risk, Risk::StandbyObstacle { .. } | Risk::Isolated { .. } | Risk::Unscored { .. });
    for (index, loss, risk) in first.into_iter().chain(fault) {
        let without_backup = lacks_backup(risk).then(|| {
            let mut affected =
                Vec::from_iter(forecast.risks().filter(|(.., risk)| lacks_backup(risk)).map(|(index, ..)| index));
            affected.dedup();
            let is_partial = affected.len() < status.groups.len();
            affected.into_iter().filter(|_| is_partial).map(|index| status.groups[index].label().to_owned()).collect()
        });
        let drained = match risk {
            Risk::StandbyObstacle { node, obstacle: Obstacle::State(Condition::Standby) } => Some(node.to_string()),
            _ => None,
        };
        let (group, loss) =
            (status.groups[index].label().to_owned(), loss.to_status_view(state, &state.model.groups[index]));
        list.add_explained(
            Degraded,
            is_planned(risk),
            FindingKind::FailoverAtRisk { group, loss, without_backup, drained },
        );
    }
}

/// Returns a finding for each group whose shared files differ on an online node other than its owner.
fn differing_files(status: &Status) -> impl Iterator<Item = FindingKind> {
    let online = status.nodes.iter().filter(|node| node.online);
    let facts =
        online.flat_map(|node| status.node_facts(&node.name).map(move |(fact, reason)| (&node.name, fact, reason)));
    let by_group = facts.filter_map(|(node, fact, reason)| {
        let id = fact.differing_group()?;
        let group =
            status.groups.iter().find(|group| group.id == id && group.node.as_ref() != Some(node))?.label().into();
        Some((id, FindingKind::FilesDiffer { id: id.into(), group, node: node.clone(), reason: reason.into() }))
    });
    std::collections::BTreeMap::from_iter(by_group).into_values()
}

/// Returns the finding about links that are down while both of their nodes are online.
fn dead_links(status: &Status) -> Option<FindingKind> {
    let links = |is_local: bool, state: LinkState| {
        let nodes = status.nodes.iter().filter(move |node| node.local == is_local && (is_local || node.online));
        let links = nodes.flat_map(|node| node.links.iter().map(move |link| (link, node)));
        links.filter(move |(link, _)| link.state == state).map(|(link, node)| (link.name.clone(), node.name.clone()))
    };
    let to_peers = Vec::from_iter(links(false, LinkState::Dead));
    // A direct cable has no link while the peer is off.
    let is_alone = status.nodes.len() > 1 && status.nodes.iter().all(|node| node.local || node.shut_down);
    let local = Vec::from_iter(links(true, LinkState::Dead).filter(|_| !is_alone).map(|(link, _)| link));
    let mut working = links(false, LinkState::Up).map(|(link, _)| link);
    let last_working = working.next().filter(|_| working.next().is_none());
    (!to_peers.is_empty() || !local.is_empty()).then_some(FindingKind::LinksDown { to_peers, local, last_working })
}
