//! Builds the second line of `hearth status` and `hearth check`, which summarises the protection.

use crate::takeover::takeover_policy;
use crate::{Forecast, Risk};
use alloc::format;
use alloc::string::String;
use hearth_cib::ClusterState;
use hearth_config::{ClusterConfig, Config};
use hearth_fencer::TakeoverPolicy;
use hearth_types::GroupSpec;

/// Describes whether the groups would survive the loss of a node, and everything that the configuration does not protect from
/// (R-PAIR-4).
pub fn protection_summary(config: &Config, forecast: Option<(&ClusterState, &Forecast)>) -> String {
    describe_protection(config, forecast, false, true)
}

/// Describes whether the groups would survive the loss of a node. A warning that every status repeats is not read, so there is one
/// only if data can be lost. `forecast` is `None` on a node that is not a working member of the cluster.
pub fn status_summary(config: &Config, forecast: Option<(&ClusterState, &Forecast)>, is_any_running: bool) -> String {
    describe_protection(config, forecast, true, is_any_running)
}

fn describe_protection(
    config: &Config,
    forecast: Option<(&ClusterState, &Forecast)>,
    is_brief: bool,
    is_any_running: bool,
) -> String {
    let (settings, policy) = (&config.cluster, takeover_policy(&config.cluster, forecast.map(|(state, _)| state)));
    if settings.nodes.len() < 2 {
        return "Single node: no other node can take over if it fails.".into();
    }

    let is_pair = settings.nodes.len() == 2;
    let holds_data = config.resources.groups.iter().any(GroupSpec::holds_data);
    let caveat = match policy {
        _ if settings.fencing.is_simulated() => " The device `null` switches nothing off, so a service can run twice.",
        TakeoverPolicy { has_fencing: true, .. } if is_pair && !settings.fencing.starts_alone => {
            " If fencing fails, or if both nodes boot and only one comes up, run `hearth node confirm-off NODE`."
        }
        TakeoverPolicy { has_fencing: true, .. } => " If fencing fails, run `hearth node confirm-off NODE`.",
        TakeoverPolicy { allows_minority: true, .. } => {
            " With `quorum no`, nodes that lose contact all run everything until they meet again (split-brain)."
        }
        TakeoverPolicy { allows_unfenced: true, .. } if !is_pair => {
            " With `unfenced_takeover yes`, a service that does not stop on a frozen or cut-off node runs twice."
        }
        _ if !is_pair => "",
        TakeoverPolicy { allows_unfenced: true, allows_unfenced_data: false, .. } if holds_data => {
            " If every link between the nodes fails while both are up, both may run a group that holds no data."
        }
        TakeoverPolicy { tiebreaker_ping: true, .. } => {
            " If the nodes lose each other while both still reach the ping nodes, both may run everything until they meet \
             again (split-brain)."
        }
        TakeoverPolicy { tiebreaker_disk: true, .. } => {
            " In a split the node that holds the disk lock continues. Scripts that do not stop on the other node keep running \
             there, unless its hardware watchdog resets it. If the disk fails too, both nodes stop."
        }
        TakeoverPolicy { allows_unfenced: true, .. } => {
            " If every link between the nodes fails while both are up, both run everything until they meet again (split-brain)."
        }
        _ => {
            return "No automatic failover: if a node dies, run `hearth node confirm-off NODE` on the other one."
                .into();
        }
    };

    let is_fenced = policy.has_fencing && !settings.fencing.is_simulated();
    let may_run_twice = policy.allows_minority || settings.fencing.is_simulated();
    let may_lose_data = !is_fenced && (may_run_twice || (holds_data && policy.allows_unfenced_data));
    let summary = describe_risks(config, forecast, if is_fenced { "Fenced: " } else { "" }, is_any_running);
    match (is_brief && !may_lose_data, is_fenced || caveat.is_empty()) {
        (true, _) => summary,
        (false, true) => format!("{summary}{caveat}"),
        (false, false) => format!("{summary} Nodes are not fenced.{caveat}"),
    }
}

/// Returns a sentence, with a leading space, about the values of `unfenced_takeover` that these settings allow.
pub fn describe_choice(settings: &ClusterConfig) -> &'static str {
    match settings.tiebreaker_disk.is_some() || (settings.fencing.is_configured() && !settings.fencing.is_simulated()) {
        true => " To accept the wait instead, write `unfenced_takeover no` in ha.cf.",
        false => {
            " Otherwise choose in ha.cf: `unfenced_takeover no` accepts the wait, and `unfenced_takeover yes` fails over \
            at the risk of losing data."
        }
    }
}

/// Describes the configured risks. Risks that a fault causes are only counted, because the first line of the status
/// describes them. The sentence begins with `prefix`.
fn describe_risks(
    config: &Config,
    forecast: Option<(&ClusterState, &Forecast)>,
    prefix: &str,
    is_any_running: bool,
) -> String {
    let begin = |text: &str| if prefix.is_empty() { text.into() } else { format!("{prefix}{}", text.to_lowercase()) };
    let Some((state, forecast)) = forecast else { return begin("This node cannot predict a failover now.") };
    let label = |index: usize| config.group_label(&state.model.groups[index].id);
    let at_risk = |is_relevant: fn(&Risk) -> bool| {
        let has_risk =
            |index: &usize| forecast.groups[*index].iter().filter_map(|loss| loss.risk.as_ref()).any(is_relevant);
        let mut groups = (0..forecast.groups.len()).filter(has_risk);
        let first = groups.next()?;
        Some(match groups.count() {
            0 => label(first).into(),
            1 => format!("{} and 1 more group", label(first)),
            more => format!("{} and {more} more groups", label(first)),
        })
    };

    if let Some(groups) = at_risk(|risk| !risk.is_due_to_config() && !risk.is_uncertain()) {
        return format!("{prefix}{groups} would not survive the loss of a node now.");
    }
    if let Some(groups) = at_risk(|risk| !risk.is_due_to_config()) {
        return format!("{prefix}{groups} might not survive the loss of a node now.");
    }
    match (at_risk(|_| true), forecast.risks().next()) {
        (Some(groups), Some((index, loss, risk))) => {
            let others = if groups == label(index) { String::new() } else { format!(" This concerns {groups}.") };
            let choice = if risk.is_unchosen_wait(&config.cluster) { describe_choice(&config.cluster) } else { "" };
            let loss = loss.to_status_view(state, &state.model.groups[index]).describe_for_group(label(index));
            format!("{prefix}{loss}{choice}{others}")
        }
        _ if state.assignments.is_empty() || !is_any_running => begin("There is no failover to predict."),
        _ => begin("Every running group would survive the loss of any one node."),
    }
}
