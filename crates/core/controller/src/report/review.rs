//! Reviews the findings after each change, for the alerts about conditions and for the driver's readiness tests.

use crate::effects::conditions::{ConditionReport, ConditionState};
use crate::report::view::ReportContext;
use crate::{Condition, Deferred};
use hearth_api::{Finding, FindingKind, GroupDown, GroupHealth, GroupView, NodeState, ReplicaView, RunState, Status};
use hearth_scheduler::Demand;
use hearth_types::{GroupId, NodeName, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// The result of a review.
#[derive(Clone, Debug)]
pub struct Review {
    /// The groups of other nodes, or `None` while this node is not a member.
    pub remote_groups: Option<RemoteGroups>,
    /// The value for [`crate::Input::Reviewed`], unless the controller would learn nothing from it.
    pub report: Option<ConditionReport>,
    /// The labels of the groups that would be left without a node if this node shut down now. They cost a placement, which
    /// must not delay a failover.
    pub stranded_groups: Deferred<Vec<String>>,
}

/// The groups that belong to other nodes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RemoteGroups {
    /// The groups that are running, each with its owner.
    pub running: BTreeMap<GroupId, NodeName>,
    /// The groups that are stopping or starting.
    pub changing: BTreeSet<GroupId>,
}

impl ReportContext<'_> {
    pub(crate) fn review(&self, now: Timestamp) -> Review {
        let (status, findings, plan) = self.assess(now);
        let down: BTreeMap<&str, &Finding> =
            findings.iter().filter_map(|it| Some((it.kind.down_group()?, it))).collect();
        let mut states = Vec::from_iter(status.groups.iter().filter_map(|group| {
            Some((
                Condition::GroupDown(group.id.as_str().into()),
                self.group_state(&status, group, down.get(&*group.id).copied(), now)?,
            ))
        }));
        states.extend(risk_state(&status, &findings).map(|state| (Condition::AtRisk, state)));
        states.extend(link_states(&status, &findings));
        let tracker = &self.fx.alerts.conditions;
        let tracked = BTreeSet::from_iter(tracker.conditions());
        states.extend(backup_states(&status, &findings, &tracked));
        states.retain(|(condition, state)| !state.is_clear() || tracked.contains(condition));

        let placements = plan.placements.into_iter().zip(&status.groups).filter(|_| !self.cluster.rules().is_empty());
        let limited = placements
            .filter(|(it, view)| it.demand != Demand::Members(view.resources.len()))
            .map(|(it, _)| (it.group, it.demand));
        let report =
            ConditionReport { states, is_reporting_node: is_reporting_node(&status), demands: limited.collect() };
        let is_new = !report.states.is_empty() || !tracker.is_empty() || report.demands != *self.outages.demands();

        let mut remote = RemoteGroups::default();
        for group in status.groups.iter().filter(|group| group.node.as_ref() != Some(&status.local)) {
            if let (RunState::Started, Some(owner)) = (&group.state, &group.node) {
                remote.running.insert(group.id.as_str().into(), NodeName::new(owner));
            } else if group.health == Some(GroupHealth::Changing) {
                remote.changing.insert(group.id.as_str().into());
            }
        }
        Review {
            remote_groups: self.is_current_member().then_some(remote),
            report: is_new.then_some(report),
            stranded_groups: self.groups_without_other_node(),
        }
    }

    /// Returns the value for [`Review::stranded_groups`].
    pub(crate) fn groups_without_other_node(&self) -> Deferred<Vec<String>> {
        let holds_resources = self.resources.executor().may_have_active_resources();
        let Some(state) = self.cluster.cluster_state().filter(|_| holds_resources).cloned() else {
            return Deferred::new(Vec::new);
        };
        let (config, view) = (self.cluster.config(), self.dc.live_view(self.cluster));
        let (settings, names) = (config.cluster.clone(), config.names.clone());
        Deferred::new(move || {
            let groups = hearth_forecast::groups_without_other_node(&settings, &state, &view, &settings.local);
            groups.iter().map(|group| names.get(&group.id).cloned().unwrap_or_else(|| group.id.to_string())).collect()
        })
    }

    /// Returns the state of the condition that a group is down, or `None` if the findings are inconclusive.
    fn group_state(
        &self,
        status: &Status,
        group: &GroupView,
        finding: Option<&Finding>,
        now: Timestamp,
    ) -> Option<ConditionState> {
        let label = group.label();
        let local = self.cluster.cluster_state()?.nodes.get(self.cluster.local());
        // This node left while the group was running elsewhere. It may have been removed from the cluster since.
        if group.node.is_some() && local.is_some_and(|node| node.member == hearth_cib::MemberState::Left) {
            return None;
        }
        let down = match (finding.map(|finding| &finding.kind), &group.node) {
            (Some(FindingKind::GroupDown(down)), _) => down,
            (Some(crash_loop), _) => return Some(ConditionState::Confirmed(crash_loop.to_string())),
            _ if group.health == Some(GroupHealth::Spare) => return None,
            _ if group.is_wanted() && self.outages.may_relapse(&group.id.as_str().into(), now) => {
                return Some(ConditionState::Unsettled);
            }
            (None, Some(node)) if group.is_wanted() => {
                return Some(ConditionState::Cleared(format!("{label} is running on {node}.")));
            }
            _ => return Some(ConditionState::Cleared(format!("{label} is now stopped on purpose."))),
        };

        // Maintenance keeps a new group from starting, but does not explain why a running one went down.
        let has_run = self.outages.has_run(&group.id.as_str().into());
        let is_wanted = || {
            status.group_members(group).all(|it| !it.disabled)
                && status.nodes.iter().any(|node| node.state == NodeState::Active)
        };
        Some(match (group.health?, down) {
            (GroupHealth::Failed, _) if has_run && !down.offline.is_empty() => {
                ConditionState::Holds(finding?.kind.to_string())
            }
            (GroupHealth::Failed, _) if status.maintenance.is_empty() || has_run => {
                let state = match status.quorum {
                    false => "may be down",
                    true if down.lacks_only_checks => "is failing its check",
                    true if down.stuck.is_some() => "is stuck",
                    true => "is down",
                };
                ConditionState::Holds(format!("{label} {state}: {}.", group.reason.trim_end_matches('.')))
            }
            (GroupHealth::Changing, GroupDown { lacks_only_checks: true, node: Some(node), .. })
                if status.interrupted_by_fault.contains(&group.id) =>
            {
                ConditionState::Suspected(format!(
                    "{label} has been started on {node} after a fault, but is failing its check."
                ))
            }
            (GroupHealth::Changing, GroupDown { lacks_only_checks: false, node, .. }) if has_run && is_wanted() => {
                let location = node.as_ref().map(|node| format!(" on {node}")).unwrap_or_default();
                let activity = if group.state == RunState::Stopping { "stopping" } else { "starting" };
                ConditionState::Holds(format!("{label} is down: it is still {activity}{location}."))
            }
            (GroupHealth::Changing, _) => ConditionState::Pending,
            _ => return None,
        })
    }
}

/// Returns true if this node sends the alerts about the whole cluster. That is the DC or, without quorum, the reachable
/// node whose name sorts first.
fn is_reporting_node(status: &Status) -> bool {
    let reachable = status
        .nodes
        .iter()
        .filter(|node| node.local || matches!(node.state, NodeState::Init | NodeState::Up | NodeState::Active));
    let dc = status.dc.as_ref().filter(|_| status.quorum);
    dc.or(reachable.map(|node| &node.name).min()) == Some(&status.local)
}

/// Evaluates whether a failover is at risk. Returns `None` if a node is offline or drained, or during maintenance. An offline node
/// has its own alert, and the operator already knows about the others.
fn risk_state(status: &Status, findings: &[Finding]) -> Option<ConditionState> {
    let is_complete = status.nodes.iter().all(|node| node.online && !node.standby) && status.maintenance.is_empty();
    if !status.quorum || !is_complete || findings.iter().any(|finding| finding.kind.down_group().is_some()) {
        return None;
    }
    let risk = findings.iter().find_map(|finding| match &finding.kind {
        FindingKind::FailoverAtRisk { group, loss, .. } => Some(ConditionState::Holds(loss.describe_for_group(group))),
        FindingKind::ReplicaOutOfSync { replica: ReplicaView { problem: Some(_), .. }, .. }
        | FindingKind::SeveralPrimaries { .. } => Some(ConditionState::Holds(finding.kind.to_string())),
        _ => None,
    });
    risk.or_else(|| {
        Some(ConditionState::Receding("The fault that would have prevented a failover has ended.".to_owned()))
    })
}

/// Returns the state of each condition that a backup node reports for a group, or has reported. Without such a node, nothing is known.
fn backup_states(
    status: &Status,
    findings: &[Finding],
    tracked: &BTreeSet<&Condition>,
) -> BTreeMap<Condition, ConditionState> {
    let recovered = tracked.iter().filter_map(|condition| {
        let (Condition::Unreachable(id) | Condition::FilesDiffer(id)) = condition else { return None };
        let group = status.groups.iter().find(|group| group.id == id.as_str() && group.state == RunState::Started)?;
        group.standbys.as_ref()?.first()?;
        let text = match condition {
            Condition::Unreachable(_) => format!("{} is reachable from the other nodes again.", group.label()),
            _ if status.nodes.iter().any(|node| !node.online && !node.witness) => return None,
            _ => format!("The files of {} are equal on all nodes again.", group.label()),
        };
        Some(((*condition).clone(), ConditionState::Receding(text)))
    });
    let holding = findings.iter().filter_map(|finding| {
        let condition = match &finding.kind {
            FindingKind::ServiceUnreachable { id, .. } => Condition::Unreachable(id.as_str().into()),
            FindingKind::FilesDiffer { id, .. } => Condition::FilesDiffer(id.as_str().into()),
            _ => return None,
        };
        Some((condition, ConditionState::Holds(finding.kind.to_string())))
    });
    recovered.chain(holding).collect()
}

/// Returns the state of each heartbeat path that leads to an online node.
fn link_states(status: &Status, findings: &[Finding]) -> Vec<(Condition, ConditionState)> {
    let peers = status.nodes.iter().filter(|node| !node.local && node.online);
    let mut links: BTreeMap<&str, BTreeSet<&str>> =
        peers.flat_map(|node| &node.links).map(|link| (&*link.name, BTreeSet::new())).collect();
    for finding in findings {
        let FindingKind::LinksDown { to_peers, .. } = &finding.kind else { continue };
        to_peers.iter().for_each(|(link, node)| _ = links.entry(link).or_default().insert(node));
    }
    let local = &status.local;
    let state = |link: &str, silent: Vec<&str>| match silent.is_empty() {
        false => ConditionState::Holds(format!(
            "{local} is receiving no heartbeats from {} over {link}. Check the cable.",
            silent.join(", ")
        )),
        true if status.nodes.iter().all(|node| node.online) => {
            ConditionState::Cleared(format!("The heartbeat path {link} works again on {local}."))
        }
        true => ConditionState::Cleared(format!(
            "The heartbeat path {link} works between {local} and the nodes that are online."
        )),
    };
    links
        .into_iter()
        .map(|(link, silent)| (Condition::LinkDown(link.to_owned()), state(link, Vec::from_iter(silent))))
        .collect()
}
