//! What a configuration promises: what its permits do not protect from, and how long a takeover takes with its times.

use crate::clock;
use hearth_config::{ClusterConfig, Config, Medium, REACTION, Timing, fenced_within};
use hearth_types::{NodeName, ResourceSpec, by_any_clock};
use std::time::Duration;

/// For how long stalls are looked for.
const MEASURED: Duration = Duration::from_secs(2);

/// How a lease is spent at worst, what a takeover takes, what there is to stop in, and each serial line, a line of text
/// each (R-LEASE-10, R-LEASE-6, R-WIRE-8).
pub(crate) fn budget(config: &Config) -> Vec<String> {
    let cluster = &config.cluster;
    let budget = hearth_config::budget(&cluster.timing);
    let spare = budget.spare().unwrap_or_default();
    let mut lines = vec![format!(
        "lease {:?} - 2 x keepalive {:?} - {:?} for round trips and scheduling = {spare:?} to spare",
        budget.lease, cluster.timing.keepalive, budget.allowance
    )];
    if let Some(pause) = budget.pause().filter(|pause| !pause.is_zero()) {
        lines.push(format!("longest tolerated freeze: {}", span(pause)));
    }
    lines.extend(stalls(cluster));
    if let Some(takeover) = takeover(config) {
        lines.push(takeover);
    }
    lines.extend(by_watchdog(config));
    lines.extend(by_itself(config));
    lines.extend(pill(cluster));
    for medium in &cluster.media {
        if let Medium::Serial { device, baud } = medium {
            let takes = hearth_config::serial_heartbeat(*baud);
            let bytes = hearth_config::SERIAL_HEARTBEAT;
            lines.push(format!(
                "{device}: {bytes} bytes x 10 bits / {baud} baud = {takes:?} of each keepalive {:?}",
                cluster.timing.keepalive
            ));
        }
    }
    lines
}

/// Whether this machine stands still for longer than a short deadtime bears: that is measured.
fn stalls(cluster: &ClusterConfig) -> Option<String> {
    if hearth_config::budget(&cluster.timing).allowance >= hearth_config::ALLOWANCE {
        return None;
    }
    let longest = hearth_runtime::longest_stall(MEASURED, cluster.realtime.then_some(cluster.rtprio))?;
    // The gate of a machine shuts up to a step too early, which is as bad as standing still for it.
    let step = hearth_runtime::kernel_step()?;
    let (shortest, deadtime) = (Timing::shortest_for(longest + step), cluster.timing.deadtime);
    let verdict = if deadtime < shortest {
        format!("; with a deadtime of {}, healthy nodes will be declared dead", span(deadtime))
    } else {
        String::new()
    };
    Some(format!(
        "stalls: during a test of {}, this node stalled for at most {}, and its kernel timer resolution is {}; the \
         shortest safe deadtime is {}{verdict}",
        span(MEASURED),
        bound(longest),
        span(step),
        span(shortest)
    ))
}

/// Who is turned off by what, first choice first, and from where, a line each machine.
pub(crate) fn fencing(cluster: &ClusterConfig) -> Vec<String> {
    let fencing = &cluster.fencing;
    let targets = cluster.nodes.iter().filter(|_| fencing.is_configured());
    let way = |position: &usize| {
        let device = fencing.devices.get(*position)?;
        let user = device.user.as_ref().map(|user| format!(" (from {user})")).unwrap_or_default();
        let barred: Vec<&str> = device.barred.iter().map(NodeName::as_str).collect();
        let barred = if barred.is_empty() { String::new() } else { format!(" (not from {})", barred.join(", ")) };
        Some(format!("{}{user}{barred}", device.name))
    };
    let level = |level: Vec<usize>| {
        let all = level.iter().filter_map(way).collect::<Vec<_>>().join(" and ");
        if level.len() > 1 { format!("{all} (all are switched off, then on again)") } else { all }
    };
    let line = |target: &NodeName| {
        let ways: Vec<String> = fencing.written(target).into_iter().map(level).collect();
        match ways.is_empty() {
            true => format!(
                "{target}: no fence device; if it goes down, an operator must run `hearth node confirm-off {target}`"
            ),
            false => format!("{target}: {}", ways.join(", then ")),
        }
    };
    let alone =
        "wait_for_all no: a node that boots while its peer is off starts the services, even if the peer has newer data";
    targets.map(line).chain(fencing.starts_alone.then(|| alone.to_owned())).collect()
}

/// The steps from a death to a service; none: nobody would take over.
fn takeover(config: &Config) -> Option<String> {
    let cluster = &config.cluster;
    let claim = cluster.tiebreaker_disk.is_some();
    let alone = cluster.permits.tiebreaker_ping || cluster.permits.unfenced || claim;
    let fencing = cluster.fencing.is_configured();
    if cluster.nodes.len() < 2 || (cluster.nodes.len() == 2 && !alone && !fencing) {
        return None;
    }
    let slowest = config.resources.groups.iter().map(|group| {
        let timed = group.resources.iter().filter(|spec| spec.address().is_none());
        let timeouts = |spec: &ResourceSpec| {
            config.model.graph.operations(spec).map_or(spec.timeouts, |it| it.applied_to(spec).timeouts)
        };
        timed.map(|spec| timeouts(spec).start).sum::<Duration>()
    });
    let start = match slowest.max().filter(|longest| !longest.is_zero()) {
        Some(longest) => {
            format!("at most {} to start the resources (the sum of their start timeouts)", span(longest))
        }
        None => "a few milliseconds to add a virtual IP".to_owned(),
    };
    let detect = cluster.timing.deadtime;
    let fence = match (fencing, fenced_within(cluster).saturating_sub(detect + REACTION)) {
        (false, _) if claim => {
            let wait = by_any_clock(cluster.timing.lease());
            format!("{} to acquire the disk lock, plus the latency of the disk", span(wait))
        }
        (false, _) => "no fencing".to_owned(),
        (true, longest) if cluster.nodes.len() == 2 => format!("at most {} to fence", bound(longest)),
        (true, longest) => format!("at most {} to fence (virtual IPs do not wait for fencing)", bound(longest)),
    };
    Some(format!(
        "takeover: {} to detect (deadtime) + at most {} to agree + {fence} + {start}",
        span(detect),
        span(REACTION)
    ))
}

/// What happens to an owner that has lost its right and does not stop.
fn by_watchdog(config: &Config) -> Vec<String> {
    let cluster = &config.cluster;
    let (Some(watchdog), Some(budget)) = (&cluster.watchdog, hearth_config::stop_budget(cluster)) else {
        return Vec::new();
    };
    let period = watchdog.timeout - budget;
    let mut lines = vec![format!(
        "self-fence: {} resets this node {} after it was last fed; hearthd feeds it every {} while the node holds its \
         lease; after losing its lease the node has {} to stop its resources",
        watchdog.device,
        span(watchdog.timeout),
        span(period),
        span(budget)
    )];
    lines.extend(cut_off(config, budget));
    lines
}

/// That the reset comes before a group has had its time to stop.
fn cut_off(config: &Config, budget: Duration) -> Option<String> {
    let longest = Some(config.model.graph.longest_stop(&config.resources)).filter(|longest| *longest > budget)?;
    Some(format!(
        "self-fence: the timeouts allow a clean stop to take {}, but the node is reset if the stop takes longer than {}",
        span(longest),
        span(budget)
    ))
}

/// The same without a watchdog, what it is not for, and whether it could be done on this machine.
fn by_itself(config: &Config) -> Vec<String> {
    let (Some(it), Some(budget)) = (&config.cluster.self_fence, hearth_config::self_fence_budget(config)) else {
        return Vec::new();
    };
    let longest = config.model.graph.longest_stop(&config.resources);
    let from = match it.within {
        Some(_) => String::new(),
        None if longest.is_zero() => " (only virtual IPs need to be stopped)".to_owned(),
        None => {
            format!(
                " ({} for the longest chain of stop timeouts + {} for TERM and KILL)",
                span(longest),
                span(budget - longest)
            )
        }
    };
    let mut lines = vec![
        format!(
            "self-fence: this node resets itself {}{from} after losing the right to run a resource, unless the \
             resource has stopped by then",
            span(budget)
        ),
        "self-fence: this only covers a failed stop. If the kernel crashes, or hearthd dies, hangs or is frozen, the \
         node is not reset (that needs a watchdog). Other nodes never rely on self_fence for a failover"
            .to_owned(),
    ];
    lines.extend(cut_off(config, budget));
    if let Some(why) = hearth_runtime::self_fence_refusal() {
        lines.push(format!("self-fence: NOT available on this node: {why}; hearthd could not reset it"));
    }
    lines
}

/// What a slot on a shared disk asks of this machine, and when a pill there proves anything.
fn pill(cluster: &ClusterConfig) -> Option<String> {
    let (disk, watchdog) = (cluster.fencing.disk()?, cluster.watchdog.as_ref()?);
    let (patience, proof) = (hearth_config::slot_patience(cluster)?, hearth_config::slot_proof(cluster)?);
    Some(format!(
        "disk: {} is read every {}; if reads fail and no peer acknowledges this node, it continues for {}. A poison \
         pill proves a reset after 1.05 x ({} + 2 x watchdog {}) + {} = {}, or later with iTCO_wdt or the SBSA \
         watchdog",
        disk.program,
        span(hearth_config::SLOT_EVERY),
        span(patience),
        span(patience),
        span(watchdog.timeout),
        span(hearth_config::SLOT_MARGIN),
        bound(proof)
    ))
}

const LONGER_WITHOUT_GATE: &str = "several seconds longer, until the kernel removes the virtual IP (gate no)";

/// What happens to a cluster, or is done to it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    Planned,
    OwnerOfMoreLost,
    OwnerOffFrozenOrCut,
    OwnerOffOrCut,
    OwnerFrozen,
    ServiceCable,
    PingNodes,
    Restart,
    SomeStart,
    LoneStart,
}

impl Fault {
    /// Returns the name in the text output of `hearth check`.
    pub(crate) fn label(self) -> &'static str {
        match self {
            Fault::Planned => "standby, takeover, failback, clean shutdown",
            Fault::OwnerOfMoreLost => "owner lost (resources other than virtual IPs)",
            Fault::SomeStart => "start with some nodes missing",
            Fault::LoneStart => "start without the peer",
            _ => self.as_str(),
        }
    }

    /// Returns the value of `faults[].fault` in JSON, which must not change.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Fault::Planned => "standby, takeover, failback, orderly stop",
            Fault::OwnerOfMoreLost => "owner of more than addresses lost",
            Fault::OwnerOffFrozenOrCut => "owner powered off, frozen or cut off",
            Fault::OwnerOffOrCut => "owner powered off or cut off",
            Fault::OwnerFrozen => "owner frozen, or its hearthd killed for good",
            Fault::ServiceCable => "owner's service cable pulled",
            Fault::PingNodes => "owner loses its ping nodes",
            Fault::Restart => "hearthd killed and restarted",
            Fault::SomeStart => "start without all machines",
            Fault::LoneStart => "lone start",
        }
    }

    /// Whether a kernel that lives may go on with what the owner had.
    pub(crate) fn freezes(self) -> bool {
        matches!(self, Fault::OwnerOffFrozenOrCut | Fault::OwnerFrozen)
    }

    /// Whether the owner has lost its power.
    pub(crate) fn powers_off(self) -> bool {
        matches!(self, Fault::OwnerOffFrozenOrCut | Fault::OwnerOffOrCut)
    }
}

/// Name and longest gap that a client should feel, a line each.
pub(crate) fn gaps(cluster: &ClusterConfig) -> Vec<(Fault, String)> {
    let timing = &cluster.timing;
    let lease = timing.lease();
    let planned = match hearth_config::serial_move(&cluster.media, timing) {
        Some(gap) => format!("about {} per group, because the move is agreed over the serial line", span(gap)),
        None => "a few milliseconds for a virtual IP".to_owned(),
    };
    let mut lines = vec![(Fault::Planned, planned)];
    let many = cluster.nodes.len() > 2;
    if cluster.fencing.is_configured() {
        let whose = if many { Fault::OwnerOfMoreLost } else { Fault::OwnerOffFrozenOrCut };
        let text = format!(
            "{}, including detection, the fencing delay and trying every fence device",
            within(fenced_within(cluster))
        );
        lines.push((whose, text));
    }
    if cluster.nodes.len() == 2 && cluster.tiebreaker_disk.is_some() {
        let gap = format!("{}, plus the latency of the disk", within(hearth_config::claimed_within(timing)));
        lines.push((Fault::OwnerOffFrozenOrCut, gap));
        lines.push((Fault::ServiceCable, within(timing.carrier_grace + REACTION)));
    }
    if many || (cluster.nodes.len() > 1 && (cluster.permits.tiebreaker_ping || cluster.permits.unfenced)) {
        lines.push((Fault::OwnerOffOrCut, within(timing.deadtime + REACTION)));
        // Without the gate a frozen owner answers until the kernel itself takes the address away (R-LEASE-11).
        let frozen = if cluster.gate { within(timing.deadtime + REACTION) } else { LONGER_WITHOUT_GATE.to_owned() };
        lines.push((Fault::OwnerFrozen, frozen));
        lines.push((Fault::ServiceCable, within(timing.carrier_grace + REACTION)));
    }
    if cluster.nodes.len() > 1 && !cluster.ping_targets.is_empty() {
        lines.push((Fault::PingNodes, within(timing.deadping + lease + REACTION)));
    }
    let bridged = lease.saturating_sub(timing.keepalive).saturating_sub(lease / 8);
    lines.push((Fault::Restart, format!("none if hearthd is back within {}", span(bridged))));
    lines.push(match many {
        true => (
            Fault::SomeStart,
            format!("{} until a majority starts without the missing nodes (initdead)", span(timing.initdead)),
        ),
        // R-MEM-8
        false
            if !cluster.fencing.is_configured()
                && !timing.initdead_is_written
                && (cluster.permits.tiebreaker_ping || cluster.tiebreaker_disk.is_some()) =>
        {
            (Fault::LoneStart, format!("{} after the tiebreaker first responds (deadtime)", span(timing.deadtime)))
        }
        false => (
            Fault::LoneStart,
            format!("{} until the node stops waiting for its peer (initdead)", span(timing.initdead)),
        ),
    });
    lines
}

fn within(gap: Duration) -> String {
    format!("at most {}", bound(gap))
}

/// A span that is not exceeded: what is not shown is rounded up.
pub(crate) fn bound(length: Duration) -> String {
    let shown = match length.as_secs() {
        0 => 1,
        1..=99 => 100,
        _ => 1000,
    };
    let millis = u64::try_from(length.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
    clock::span_ms(millis.div_ceil(shown).saturating_mul(shown))
}

/// A span as people say it.
pub(crate) fn span(length: Duration) -> String {
    clock::span(u64::try_from(length.as_nanos()).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bound_is_not_exceeded_by_what_it_leaves_out() {
        for (millis, words) in
            [(50, "50 ms"), (2100, "2.1 s"), (3780, "3.8 s"), (99_950, "1 min 40 s"), (100_200, "1 min 41 s")]
        {
            assert_eq!(bound(Duration::from_millis(millis)), words);
        }
    }
}
