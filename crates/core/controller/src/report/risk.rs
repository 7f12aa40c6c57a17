//! Builds the headline of a cluster in which every enabled group is running. The headline names any condition that
//! would turn the next fault into an outage.

use crate::admin::broken_scripts::describe_broken_script;
use crate::admin::maintenance::has_unmonitored_group;
use crate::report::forecast::describe_first_risk;
use crate::report::summary::{Headline, clause_about, describe_refused_packets, join_names};
use crate::report::view::ReportContext;
use hearth_api::{FailureView, GroupHealth, GroupView, Health, LinkState, NodeState, NodeView, RunState, Status};
use hearth_forecast::{Forecast, Risk, describe_choice};
use hearth_model::graph::NodeCheck;
use hearth_types::output::summarize_failure;
use hearth_types::{NodeName, PermitKind, Timestamp};

pub(super) fn node_names(status: &Status, is_wanted: impl Fn(&NodeView) -> bool) -> Vec<&str> {
    status.nodes.iter().filter(|node| is_wanted(node)).map(|node| node.name.as_str()).collect()
}

/// Returns sentences about the nodes that cannot write their state.
pub(super) fn describe_unwritable_nodes(status: &Status) -> Option<String> {
    let node = &status.nodes.iter().find(|node| node.cannot_write)?.name;
    Some(format!(
        "{node} cannot write its state because its disk is full or failing, so it will not take anything over. Free or \
         repair the state disk of {node}."
    ))
}

impl ReportContext<'_> {
    /// Returns the headline of a cluster without an outage.
    pub(super) fn risk_headline(&self, now: Timestamp, status: &Status, forecast: &Forecast) -> Headline {
        let running = self.describe_running_groups(status);
        let problem = (self.cluster.local_incompatibility().map(|reason| format!("Nothing can fail over: {reason}.")))
            .or_else(|| describe_unclean_nodes(status))
            .or_else(|| describe_unwritable_nodes(status))
            .or_else(|| self.describe_offline_nodes(now, status, forecast))
            .or_else(|| {
                let text = "Nothing can fail over at the moment: the nodes are electing a coordinator (DC).";
                (!status.quorum).then(|| text.to_owned())
            })
            .or_else(|| {
                let (node, reason) = self.dc.quarantined_nodes(self.cluster).pop_first()?;
                Some(format!("{node} {reason}. Run `hearth clear {node}` to end the quarantine."))
            })
            .or_else(|| self.describe_failing_check(status))
            .or_else(|| {
                let mut groups = self.cluster.cluster_state()?.model.groups.iter();
                Some(groups.find_map(|group| describe_broken_script(self.cluster, &group.id))? + ". Repair the script.")
            })
            .or_else(|| describe_first_risk(self.cluster.cluster_state()?, status, forecast))
            .or_else(|| describe_dead_links(status))
            .or_else(|| describe_past_failures(&status.failures));
        let wait = self.describe_unchosen_wait(status, forecast);
        let is_only_unprotected = problem.is_none() && self.partly_running_group(status).is_none();

        match problem.or(wait) {
            Some(problem) => Headline { is_only_unprotected, ..Headline::new(Health::Degraded, format!("{running}.")) }
                .with_detail(problem),
            None if self.partly_running_group(status).is_some() => {
                Headline::new(Health::Degraded, format!("{running}."))
            }
            None => {
                let drained = clause_about(&node_names(status, |node| node.standby), "drained");
                Headline::new(Health::Ok, format!("{running} and every node is online."))
                    .with_detail(describe_unprotected_groups(status, forecast))
                    .with_detail(describe_silent_ping_nodes(status))
                    .with_detail(drained.map(|clause| clause + "."))
            }
        }
    }

    /// Returns sentences about the groups that would wait for an operator after a failure, although ha.cf does not say so.
    fn describe_unchosen_wait(&self, status: &Status, forecast: &Forecast) -> Option<String> {
        let (settings, state) = (&self.cluster.config().cluster, self.cluster.cluster_state()?);
        let (index, loss, _) = forecast.risks().find(|(.., risk)| risk.is_unchosen_wait(settings))?;
        let remedy = loss.to_status_view(state, &state.model.groups[index]).remedy?;
        Some(format!("{} {remedy}{}", describe_unprotected_groups(status, forecast)?, describe_choice(settings)))
    }

    /// Returns a group that is running without the members that a command has stopped. Its address may answer without a service.
    fn partly_running_group<'a>(&self, status: &'a Status) -> Option<&'a GroupView> {
        let state = self.cluster.cluster_state()?;
        let mut running =
            state.model.groups.iter().zip(&status.groups).filter(|(_, view)| view.state == RunState::Started);
        running.find_map(|(group, view)| {
            (state.overrides.enabled_members(group).len() < group.resources.len()).then_some(view)
        })
    }

    /// Returns a sentence about a group that stays on its node although one of its checks is failing there.
    fn describe_failing_check(&self, status: &Status) -> Option<String> {
        let state = self.cluster.cluster_state()?;
        self.cluster.graph().checks().iter().find_map(|(group, checks)| {
            let (node, label) =
                (&state.assignments.get(group)?.node, status.groups[state.model.group_position(group)?].label());
            checks.iter().find_map(|NodeCheck { attribute, .. }| {
                let reason = NodeCheck::failure_reason(state.attribute(node, attribute)?)?;
                Some(format!("The check {attribute} of {label} is failing on {node} ({}).", summarize_failure(reason)))
            })
        })
    }

    /// Returns the clause of the headline that reports that the enabled groups are running.
    pub(super) fn describe_running_groups(&self, status: &Status) -> String {
        let wanted: Vec<&GroupView> = status.groups.iter().filter(|group| group.is_wanted()).collect();
        let has_disabled = status.groups.iter().any(|group| group.health == Some(GroupHealth::Disabled));
        let enabled = if has_disabled { " enabled" } else { "" };
        let (is, are, when) = match has_unmonitored_group(self.cluster) {
            true => ("was", "were", " when last checked"),
            false => ("is", "are", ""),
        };
        if let Some(group) = self.partly_running_group(status) {
            return format!(
                "{} is only partly running on {}",
                group.label(),
                group.node.as_deref().unwrap_or("this node")
            );
        }
        match wanted[..] {
            [] if has_disabled => "No group is enabled".to_owned(),
            [] if !self.cluster.config().addressing.anycast.is_empty() => "Only anycast is configured".to_owned(),
            [] => "No group is configured".to_owned(),
            [group] => {
                format!("{} {is} running on {}{when}", group.label(), group.node.as_deref().unwrap_or("this node"))
            }
            [_, _] => format!("Both{enabled} groups {are} running{when}"),
            _ => format!("All {}{enabled} groups {are} running{when}", wanted.len()),
        }
    }

    /// Returns sentences about the nodes that are not online: their state, the consequence and the remedy.
    fn describe_offline_nodes(&self, now: Timestamp, status: &Status, forecast: &Forecast) -> Option<String> {
        let offline: Vec<&NodeView> = status.nodes.iter().filter(|node| !node.online).collect();
        let names = node_names(status, |node| !node.online);
        let (cluster_state, list) = (self.cluster.cluster_state()?, join_names(&names));
        let is_alive = |node: &&NodeView| self.cluster.members().is_alive(&NodeName::new(&node.name));
        let is_shut_down = |node: &&NodeView| {
            node.shut_down || (is_alive(node) && self.cluster.has_announced_exit(&NodeName::new(&node.name)))
        };
        let is_unfenced = cluster_state.permit == Some(PermitKind::Unfenced);

        let (state, remedy) = if self.cluster.describe_any_refused_peer(now).is_some() {
            // The sentence about the refusal precedes this one, and has the remedy.
            ("not a member", String::new())
        } else if let Some(refused) = describe_refused_packets(self.cluster, now) {
            ("offline", refused)
        } else if offline.iter().all(is_shut_down) {
            ("shut down", format!("Boot {list}, or start hearthd there."))
        } else if offline.iter().all(is_alive) {
            ("not a member yet", format!("If this lasts, run `hearth status` on {list}."))
        } else if offline.iter().all(|node| node.state == NodeState::OneWay) {
            let cause = "This node receives heartbeats from there, but its own do not arrive";
            ("not a member", format!("{cause}: check the firewall of {list}, and the heartbeat paths."))
        } else if is_unfenced {
            let warning = "If hearthd is already running there, check the heartbeat links: both nodes may be serving (split-brain).";
            ("offline", format!("Bring {list} back up. {warning}"))
        } else {
            ("offline", format!("Bring {list} back up."))
        };

        let can_run = |node: &NodeView| {
            node.online && !node.standby && !cluster_state.model.is_witness(&NodeName::new(&node.name))
        };
        let consequence = if node_names(status, can_run).len() < 2 {
            ", so there is no backup node"
        } else if forecast.risks().any(|(.., risk)| *risk == Risk::NoQuorum) {
            ", so the cluster will lose quorum if another node fails"
        } else {
            ""
        };
        Some(format!("{}{consequence}. {remedy}", clause_about(&names, state)?).trim_end().to_owned())
    }
}

/// Returns a sentence that names the groups for which the configuration rules out an automatic failover.
fn describe_unprotected_groups(status: &Status, forecast: &Forecast) -> Option<String> {
    let chosen = forecast
        .risks()
        .filter(|(.., risk)| risk.is_due_to_config() && !matches!(risk, Risk::SingleNode | Risk::AgentElects));
    let mut labels: Vec<&str> = chosen.map(|(index, ..)| status.groups[index].label()).collect();
    labels.dedup();
    (!labels.is_empty()).then(|| format!("Automatic failover is not configured for {}.", join_names(&labels)))
}

/// Returns a sentence if no node reaches any ping node. A node that loses its uplink then keeps its groups.
fn describe_silent_ping_nodes(status: &Status) -> Option<String> {
    let names: Vec<&str> = status.pings.iter().map(|ping| ping.name.as_str()).collect();
    let is_silent =
        !names.is_empty() && status.nodes.iter().all(|node| node.pings.is_some_and(|(reached, _)| reached == 0));
    is_silent.then(|| format!("No node gets a reply to ping from {}.", join_names(&names)))
}

fn describe_unclean_nodes(status: &Status) -> Option<String> {
    let clause = clause_about(&node_names(status, |node| node.unclean), "unclean")?;
    Some(format!("{clause} and will not take anything over until everything has stopped there."))
}

/// Returns sentences about the newest failure that has not been cleared.
fn describe_past_failures(failures: &[FailureView]) -> Option<String> {
    let FailureView { resource, action, node, message, .. } = failures.first()?;
    let (outcome, message) =
        message.strip_prefix("had to be forced: ").map_or(("failed", &**message), |rest| ("had to be forced", rest));
    let reason = Some(summarize_failure(message)).filter(|text| !text.is_empty()).map(|text| format!(" ({text})"));
    let total: u64 = failures.iter().map(|failure| u64::from(failure.count)).sum();
    let more = if failures.len() > 1 { format!(", one of {total} failures") } else { String::new() };
    Some(format!(
        "The {action} of {resource} {outcome} on {node}{}{more}. Fix the cause, then run `hearth clear {resource}`.",
        reason.unwrap_or_default()
    ))
}

/// Returns sentences about links that are down while both of their nodes are online.
fn describe_dead_links(status: &Status) -> Option<String> {
    let peer_links = |state: LinkState| {
        let links = status.nodes.iter().filter(|node| !node.local);
        links
            .flat_map(|node| node.links.iter().map(move |link| (node, link)))
            .filter(move |(_, link)| link.state == state)
    };

    let local_links = status.nodes.iter().filter(|node| node.local).flat_map(|node| &node.links);
    let dead_local: Vec<&str> =
        local_links.filter(|link| link.state == LinkState::Dead).map(|link| link.name.as_str()).collect();
    let dead: Vec<String> =
        peer_links(LinkState::Dead).map(|(node, link)| format!("{} to {}", link.name, node.name)).collect();
    let text = match (&dead[..], &dead_local[..]) {
        ([], []) => return None,
        ([], dead_local) => format!("The heartbeat link {} is down on this node", dead_local.join(", ")),
        ([link], _) => format!("The heartbeat link {link} is down"),
        (several, _) => format!("{} heartbeat links are down ({})", several.len(), several.join(", ")),
    };

    let mut remaining = peer_links(LinkState::Up);
    Some(match (remaining.next(), remaining.next()) {
        (Some((_, last)), None) => format!("{text}, so only {} is left. Check the cable.", last.name),
        _ => format!("{text}. Check the cable."),
    })
}
