//! Which groups are taken over in which fault, and how long a client waits. What does not move is never promised.

use super::forecast::Forecast;
use super::promise::{Fault, bound, gaps};
use hearth_config::{ClusterConfig, Config, PingTarget};
use hearth_forecast::Risk;
use hearth_types::fence::reset::TIMES;
use hearth_types::{GroupSpec, ResourceKind, by_any_clock};
use std::collections::BTreeSet;
use std::time::Duration;

/// What becomes of groups in a fault.
pub(crate) struct Outcome {
    /// What has happened, and to whom.
    pub(crate) fault: Fault,
    /// How long it takes, or what they wait for.
    pub(crate) text: String,
    /// Whether they go on, here or elsewhere, without a person.
    pub(crate) served: bool,
    /// The groups that this is about; none: all.
    pub(crate) groups: Vec<String>,
}

impl Outcome {
    /// The text with the groups that it is about, for people.
    pub(crate) fn told(&self) -> String {
        match &self.groups[..] {
            [] => self.text.clone(),
            groups => format!("{} ({})", self.text, groups.join(", ")),
        }
    }
}

/// What a group waits for that does not move with the others.
enum Rest {
    /// This; and whether it needs no person.
    Waits(String, bool),
    /// Another line says it.
    Elsewhere,
}

/// Every fault in its order, with what becomes of the groups.
pub(super) fn outcomes(config: &Config, forecast: &Forecast<'_>) -> Vec<Outcome> {
    let cluster = &config.cluster;
    let is_asked = cluster.ping_targets.iter().any(PingTarget::counts);
    let mut faults = gaps(cluster);
    faults.retain(|(fault, _)| is_asked || *fault != Fault::PingNodes);
    let mut lines: Vec<Outcome> = faults.into_iter().flat_map(|(fault, gap)| split(config, fault, gap)).collect();
    if forecast.risks().any(|(_, risk)| *risk == Risk::Manual) {
        let text = "no failover until an operator confirms that the node is off (hearth node confirm-off)".to_owned();
        let fault = Fault::OwnerOffFrozenOrCut;
        lines.insert(1, Outcome { fault, text, served: false, groups: Vec::new() });
    }
    without_pinned(config, forecast, lines)
}

/// Takes the groups that no other node may run out of the outcomes that promise a takeover, and gives them their own.
fn without_pinned(config: &Config, forecast: &Forecast<'_>, outcomes: Vec<Outcome>) -> Vec<Outcome> {
    let groups = &config.resources.groups;
    let confined = forecast.risks().filter(|(_, risk)| **risk == Risk::Confined);
    let pinned: BTreeSet<String> = confined.map(|(group, _)| group.id.to_string()).collect();
    let mut lines = Vec::new();
    for outcome in outcomes {
        let is_takeover =
            outcome.served && !matches!(outcome.fault, Fault::Restart | Fault::SomeStart | Fault::LoneStart);
        let all = || groups.iter().map(|group| group.id.to_string()).collect();
        let named: Vec<String> = if outcome.groups.is_empty() { all() } else { outcome.groups.clone() };
        let (staying, moving): (Vec<_>, Vec<_>) = named.into_iter().partition(|id| is_takeover && pinned.contains(id));
        if staying.is_empty() {
            lines.push(outcome);
            continue;
        }
        let (fault, text) = (outcome.fault, "no failover: no other node is allowed to run the group".to_owned());
        if !moving.is_empty() {
            lines.push(Outcome { groups: moving, ..outcome });
        }
        lines.push(Outcome { fault, text, served: false, groups: staying });
    }
    lines
}

/// One line where all groups fare alike, else one for each part.
fn split(config: &Config, fault: Fault, gap: String) -> Vec<Outcome> {
    let all = |text| vec![Outcome { fault, text, served: true, groups: Vec::new() }];
    let Some((moves, rest)) = exception(&config.cluster, fault) else { return all(gap) };
    let (moving, staying): (Vec<_>, Vec<_>) = config.resources.groups.iter().partition(|group| moves(group));
    if staying.is_empty() {
        return all(gap);
    }
    let names = |groups: &[&GroupSpec]| groups.iter().map(|group| group.id.to_string()).collect::<Vec<_>>();
    let mut lines = Vec::new();
    if !moving.is_empty() {
        lines.push(Outcome { fault, text: gap, served: true, groups: names(&moving) });
    }
    if let Rest::Waits(text, served) = rest {
        let groups = if moving.is_empty() { Vec::new() } else { names(&staying) };
        lines.push(Outcome { fault, text, served, groups });
    }
    lines
}

/// Whether a group is one of those.
type Concerns = fn(&GroupSpec) -> bool;

/// Which groups alone move in that fault, and what becomes of the others; none: all move.
fn exception(cluster: &ClusterConfig, fault: Fault) -> Option<(Concerns, Rest)> {
    let fenced = cluster.fencing.is_configured();
    let frozen = fault.freezes();
    match cluster.nodes.len() {
        // R-TAKE-2: addresses go by time, all else by proof.
        3.. if fault.powers_off() || frozen => {
            Some((needs_no_fencing, if fenced { Rest::Elsewhere } else { by_proof(cluster) }))
        }
        2 if fenced || !frozen => None,
        2 if cluster.tiebreaker_disk.is_some() => Some((without_mounts, by_proof(cluster))),
        // A kernel that lives answers for its machine: what it has mounted is mounted (permit `unfenced`).
        2 => {
            let text = "no failover: that node still holds the disk lock; start hearthd there, or power it off";
            Some((without_mounts, Rest::Waits(text.to_owned(), false)))
        }
        _ => None,
    }
}

fn needs_no_fencing(group: &GroupSpec) -> bool {
    group.resources.iter().all(|resource| resource.address().is_some() || resource.is_stateless())
}

fn without_mounts(group: &GroupSpec) -> bool {
    !group.resources.iter().any(|resource| matches!(resource.kind, ResourceKind::Filesystem { .. }))
}

/// What moves only when its old machine has beyond doubt stopped it.
fn by_proof(cluster: &ClusterConfig) -> Rest {
    match &cluster.watchdog {
        Some(watchdog) => {
            let proof = by_any_clock(cluster.timing.lease() + watchdog.timeout * TIMES) + Duration::from_secs(1);
            let text = "provided that a hardware watchdog has reset that node by then; longer with iTCO_wdt or the \
                SBSA watchdog";
            Rest::Waits(format!("about {}, {text}", bound(proof)), true)
        }
        None => {
            let text = "no failover: nothing proves that the resources have stopped; restart that node, or run \
                `hearth node confirm-off` once it is off";
            Rest::Waits(text.to_owned(), false)
        }
    }
}
