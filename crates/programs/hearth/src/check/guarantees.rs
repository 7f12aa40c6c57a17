//! Describes the guarantees of a configuration: its time budgets, its fencing, and the interruption that each fault
//! causes with the configured timing.

use crate::output::quote_argument;
use hearth_config::{ClusterConfig, Config, HeartbeatPath, TAKEOVER_REACTION_TIME, Timing, max_fenced_failover_time};
use hearth_display::clock;
use hearth_types::{NodeName, ResourceSpec, with_clock_drift};
use std::time::Duration;

/// The duration of the test for scheduling stalls.
const STALL_TEST_DURATION: Duration = Duration::from_secs(2);

/// Returns lines that describe the worst-case use of a lease, the duration of a takeover, the time available for
/// stopping resources, and the load on each serial line (R-LEASE-10, R-LEASE-6, R-WIRE-8).
pub(crate) fn describe_budget(config: &Config) -> Vec<String> {
    let cluster = &config.cluster;
    let budget = hearth_config::lease_budget(&cluster.timing);
    let spare = budget.safety_margin().unwrap_or_default();
    let mut lines = vec![format!(
        "lease {:?} - 2 x keepalive {:?} - {:?} for round trips and scheduling = {spare:?} to spare",
        budget.lease, cluster.timing.keepalive, budget.allowance
    )];

    if let Some(freeze) = budget.max_stall().filter(|freeze| !freeze.is_zero()) {
        lines.push(format!("longest tolerated freeze: {}", format_duration(freeze)));
    }

    lines.extend(describe_stalls(cluster));
    if let Some(takeover) = describe_takeover(config) {
        lines.push(takeover);
    }
    lines.extend(describe_quick_fence(cluster));
    lines.extend(describe_watchdog(config));
    lines.extend(describe_self_fence(config));
    lines.extend(describe_poison_pill(cluster));

    for path in &cluster.heartbeat_paths {
        if let HeartbeatPath::Serial { device, baud } = path {
            let transmit_time = hearth_config::serial_heartbeat_time(*baud);
            let bytes = hearth_config::SERIAL_HEARTBEAT_BYTES;
            lines.push(format!(
                "{device}: {bytes} bytes x 10 bits / {baud} baud = {transmit_time:?} of each keepalive {:?}",
                cluster.timing.keepalive
            ));
        }
    }
    lines
}

/// Measures whether this node stalls for longer than a short deadtime tolerates. Returns `None` if the deadtime is long
/// enough to need no test.
fn describe_stalls(cluster: &ClusterConfig) -> Option<String> {
    if hearth_config::lease_budget(&cluster.timing).allowance >= hearth_config::SCHEDULING_ALLOWANCE {
        return None;
    }

    let longest = hearth_runtime::longest_stall(STALL_TEST_DURATION, cluster.realtime.then_some(cluster.rtprio))?;
    // The address gate may close up to one kernel tick early, which is as harmful as a stall of that length.
    let tick = hearth_runtime::kernel_tick()?;
    let (shortest, deadtime) = (Timing::min_deadtime_for(longest + tick), cluster.timing.deadtime);

    let warning = if deadtime < shortest {
        format!("; with a deadtime of {}, healthy nodes will be declared dead", format_duration(deadtime))
    } else {
        String::new()
    };
    Some(format!(
        "stalls: during a test of {}, this node stalled for at most {}, and its kernel timer resolution is {}; the \
         shortest safe deadtime is {}{warning}",
        format_duration(STALL_TEST_DURATION),
        format_upper_bound(longest),
        format_duration(tick),
        format_duration(shortest)
    ))
}

/// Returns one line for each node that lists its fence devices in order of preference, and the nodes that may use them.
pub(crate) fn describe_fencing(cluster: &ClusterConfig) -> Vec<String> {
    let fencing = &cluster.fencing;
    let targets = cluster.nodes.iter().filter(|_| fencing.is_configured());

    let describe_device = |position: &usize| {
        let device = fencing.devices.get(*position)?;
        let user = device.user.as_ref().map(|user| format!(" (from {user})")).unwrap_or_default();
        let barred: Vec<&str> = device.barred.iter().map(NodeName::as_str).collect();
        let barred = if barred.is_empty() { String::new() } else { format!(" (not from {})", barred.join(", ")) };
        Some(format!("{}{user}{barred}", device.name))
    };
    let level = |level: Vec<usize>| {
        let devices = level.iter().filter_map(describe_device).collect::<Vec<_>>().join(" and ");
        if level.len() > 1 { format!("{devices} (all are switched off, then on again)") } else { devices }
    };

    let line = |target: &NodeName| {
        let levels: Vec<String> = fencing.configured_levels(target).into_iter().map(level).collect();
        match levels.is_empty() {
            _ if fencing.covers_only_peer && *target == cluster.local => {
                format!("{target}: the devices in its peer's ha.cf")
            }
            true => format!(
                "{target}: no fence device; if it goes down, an operator must run `hearth node confirm-off {}`",
                quote_argument(target.as_str())
            ),
            false => format!("{target}: {}", levels.join(", then ")),
        }
    };

    let starts_alone_warning =
        "wait_for_all no: a node that boots while its peer is off starts the services, even if the peer has newer data";
    targets.map(line).chain(fencing.starts_alone.then(|| starts_alone_warning.to_owned())).collect()
}

/// Describes the steps from the death of a node until its service is running again. Returns `None` if no node would
/// take over.
fn describe_takeover(config: &Config) -> Option<String> {
    let cluster = &config.cluster;
    let has_disk_lock = cluster.tiebreaker_disk.is_some();
    let may_continue_alone = cluster.permits.tiebreaker_ping || cluster.permits.unfenced || has_disk_lock;
    let has_fencing = cluster.fencing.is_configured();
    if cluster.nodes.len() < 2 || (cluster.nodes.len() == 2 && !may_continue_alone && !has_fencing) {
        return None;
    }

    let start_times = config.resources.groups.iter().map(|group| {
        let services = group.resources.iter().filter(|spec| spec.address().is_none());
        let timeouts = |spec: &ResourceSpec| {
            config.model.graph.operations(spec).map_or(spec.timeouts, |operations| operations.applied_to(spec).timeouts)
        };
        services.map(|spec| timeouts(spec).start).sum::<Duration>()
    });
    let start = match start_times.max().filter(|longest| !longest.is_zero()) {
        Some(longest) => {
            format!(
                "up to {} to start the resources (their start timeouts; a slow start may outlast the default)",
                format_duration(longest)
            )
        }
        None => "a few milliseconds to add a virtual IP".to_owned(),
    };

    let detect = cluster.timing.deadtime;
    let fence = match (has_fencing, max_fenced_failover_time(cluster).saturating_sub(detect + TAKEOVER_REACTION_TIME)) {
        (false, _) if has_disk_lock => {
            let wait = with_clock_drift(cluster.timing.lease());
            format!("{} to acquire the disk lock, plus the latency of the disk", format_duration(wait))
        }
        (false, _) => "no fencing".to_owned(),
        (true, longest) if cluster.nodes.len() == 2 => format!("at most {} to fence", format_upper_bound(longest)),
        (true, longest) => {
            format!("at most {} to fence (virtual IPs do not wait for fencing)", format_upper_bound(longest))
        }
    };

    Some(format!(
        "takeover: {} to detect (deadtime) + at most {} to agree + {fence} + {start}",
        format_duration(detect),
        format_duration(TAKEOVER_REACTION_TIME)
    ))
}

/// Describes the usual failover of a fenced pair, which is far shorter than the upper bound.
fn describe_quick_fence(cluster: &ClusterConfig) -> Option<String> {
    let is_quick = cluster.nodes.len() == 2 && cluster.fencing.is_configured() && cluster.fencing.disk().is_none();
    let deadtime = format_duration(cluster.timing.deadtime);
    is_quick.then(|| format!("usual fenced failover: {deadtime}, plus the time to fence and to start"))
}

/// Describes how the watchdog resets an owner that has lost its lease and does not stop its resources.
fn describe_watchdog(config: &Config) -> Vec<String> {
    let cluster = &config.cluster;
    let (Some(watchdog), Some(budget)) = (&cluster.watchdog, hearth_config::stop_budget(cluster)) else {
        return Vec::new();
    };

    let period = watchdog.timeout - budget;
    let mut lines = vec![format!(
        "self-fence: {} resets this node {} after it was last fed; hearthd feeds it every {} while the node holds its \
         lease; after losing its lease the node has {} to stop its resources",
        watchdog.device,
        format_duration(watchdog.timeout),
        format_duration(period),
        format_duration(budget)
    )];
    lines.extend(describe_early_reset(config, budget));
    if let Some(reason) = hearth_runtime::watchdog_refusal(&watchdog.device) {
        lines.push(format!("self-fence: NOT available on this node: {reason}; hearthd would run without a watchdog"));
    }
    lines
}

/// Returns a warning if the node may be reset before the stop timeouts of its resources have expired.
fn describe_early_reset(config: &Config, budget: Duration) -> Option<String> {
    let longest = Some(config.model.graph.longest_stop_time(&config.resources)).filter(|longest| *longest > budget)?;
    Some(format!(
        "self-fence: the timeouts allow a clean stop to take {}, but the node is reset if the stop takes longer than {}",
        format_duration(longest),
        format_duration(budget)
    ))
}

/// Describes `self_fence`, which resets the node without a watchdog: its timing, its limits, and whether it is
/// available on this node.
fn describe_self_fence(config: &Config) -> Vec<String> {
    let (Some(self_fence), Some(budget)) = (&config.cluster.self_fence, hearth_config::self_fence_budget(config))
    else {
        return Vec::new();
    };

    let longest = config.model.graph.longest_stop_time(&config.resources);
    let derivation = match self_fence.within {
        Some(_) => String::new(),
        None if longest.is_zero() => " (only virtual IPs need to be stopped)".to_owned(),
        None => {
            format!(
                " ({} for the longest chain of stop timeouts + {} for TERM and KILL)",
                format_duration(longest),
                format_duration(budget - longest)
            )
        }
    };

    let mut lines = vec![
        format!(
            "self-fence: this node resets itself {}{derivation} after losing the right to run a resource, unless the \
             resource has stopped by then",
            format_duration(budget)
        ),
        "self-fence: this only covers a failed stop. If the kernel crashes, or hearthd dies, hangs or is frozen, the \
         node is not reset (that needs a watchdog). Other nodes never rely on self_fence for a failover"
            .to_owned(),
    ];
    lines.extend(describe_early_reset(config, budget));
    if let Some(reason) = hearth_runtime::self_fence_refusal() {
        lines.push(format!("self-fence: NOT available on this node: {reason}; hearthd could not reset it"));
    }
    lines
}

/// Describes the timing of shared-disk fencing: how often this node reads its disk slot, and how long after a poison
/// pill is written the target is known to have reset.
fn describe_poison_pill(cluster: &ClusterConfig) -> Option<String> {
    let (disk, watchdog) = (cluster.fencing.disk()?, cluster.watchdog.as_ref()?);
    let (read_timeout, proof) = (hearth_config::slot_read_timeout(cluster)?, hearth_config::pill_proof_time(cluster)?);
    Some(format!(
        "disk: {} is read every {}; if reads fail and no peer acknowledges this node, it continues for {}. A poison \
         pill proves a reset after 1.05 x ({} + 2 x watchdog {}) + {} = {}, or later with iTCO_wdt or the SBSA \
         watchdog",
        disk.program,
        format_duration(hearth_config::SLOT_READ_INTERVAL),
        format_duration(read_timeout),
        format_duration(read_timeout),
        format_duration(watchdog.timeout),
        format_duration(hearth_config::SLOT_MARGIN),
        format_upper_bound(proof)
    ))
}

const UNGATED_INTERRUPTION_TEXT: &str = "several seconds longer, until the kernel removes the virtual IP (gate no)";

/// A fault or an operator action whose effect on clients is predicted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    Planned,
    /// The owner of resources other than virtual IPs is lost, in a cluster of three or more nodes.
    ServiceOwnerLost,
    OwnerOffFrozenOrCut,
    OwnerOffOrCut,
    OwnerFrozen,
    ServiceLinkDown,
    PingNodesLost,
    DaemonRestart,
    /// A cluster of three or more nodes starts while some nodes are missing.
    PartialStart,
    /// A node of a pair starts without its peer.
    LoneStart,
}

impl Fault {
    /// Returns the name in the text output of `hearth check`.
    pub(crate) fn label(self) -> &'static str {
        match self {
            Fault::Planned => "planned move or clean shutdown",
            Fault::ServiceOwnerLost => "owner lost (resources other than virtual IPs)",
            Fault::PartialStart => "start with some nodes missing",
            Fault::LoneStart => "start without the peer",
            _ => self.as_str(),
        }
    }

    /// Returns the value of `faults[].fault` in JSON, which must not change.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Fault::Planned => "standby, takeover, failback, orderly stop",
            Fault::ServiceOwnerLost => "owner of more than addresses lost",
            Fault::OwnerOffFrozenOrCut => "owner powered off, frozen or cut off",
            Fault::OwnerOffOrCut => "owner powered off or cut off",
            Fault::OwnerFrozen => "owner frozen, or its hearthd killed for good",
            Fault::ServiceLinkDown => "owner's service cable pulled",
            Fault::PingNodesLost => "owner loses its ping nodes",
            Fault::DaemonRestart => "hearthd killed and restarted",
            Fault::PartialStart => "start without all machines",
            Fault::LoneStart => "lone start",
        }
    }

    /// Returns true if the owner's kernel may still be running, and may still hold its resources.
    pub(crate) fn may_be_frozen(self) -> bool {
        matches!(self, Fault::OwnerOffFrozenOrCut | Fault::OwnerFrozen)
    }

    /// Returns true if the owner may have lost power.
    pub(crate) fn may_be_powered_off(self) -> bool {
        matches!(self, Fault::OwnerOffFrozenOrCut | Fault::OwnerOffOrCut)
    }
}

/// Returns each fault with a description of the longest interruption that clients should see.
pub(crate) fn predict_interruptions(cluster: &ClusterConfig) -> Vec<(Fault, String)> {
    let timing = &cluster.timing;
    let lease = timing.lease();
    let planned = match hearth_config::serial_move_time(&cluster.heartbeat_paths, timing) {
        Some(interruption) => format!(
            "about {} per group, because the move is agreed over the serial line",
            format_duration(interruption)
        ),
        None => "a few milliseconds for a virtual IP".to_owned(),
    };
    let mut lines = vec![(Fault::Planned, planned)];

    let is_larger_than_pair = cluster.nodes.len() > 2;
    if cluster.fencing.is_configured() {
        let fault = if is_larger_than_pair { Fault::ServiceOwnerLost } else { Fault::OwnerOffFrozenOrCut };
        let text = format!(
            "{}, including detection, the fencing delay and trying every fence device",
            format_at_most(max_fenced_failover_time(cluster))
        );
        lines.push((fault, text));
    }

    if cluster.nodes.len() == 2 && cluster.tiebreaker_disk.is_some() {
        let interruption = format!(
            "{}, plus the latency of the disk",
            format_at_most(hearth_config::max_disk_lock_failover_time(timing))
        );
        lines.push((Fault::OwnerOffFrozenOrCut, interruption));
        lines.push((Fault::ServiceLinkDown, format_at_most(timing.carrier_grace + TAKEOVER_REACTION_TIME)));
    }

    let may_continue_alone = cluster.permits.tiebreaker_ping || cluster.permits.unfenced;
    if is_larger_than_pair || (cluster.nodes.len() > 1 && may_continue_alone) {
        lines.push((Fault::OwnerOffOrCut, format_at_most(timing.deadtime + TAKEOVER_REACTION_TIME)));
        // Without the gate, a frozen owner keeps answering until the kernel removes the address (R-LEASE-11).
        let frozen = if cluster.gate {
            format_at_most(timing.deadtime + TAKEOVER_REACTION_TIME)
        } else {
            UNGATED_INTERRUPTION_TEXT.to_owned()
        };
        lines.push((Fault::OwnerFrozen, frozen));
        lines.push((Fault::ServiceLinkDown, format_at_most(timing.carrier_grace + TAKEOVER_REACTION_TIME)));
    }

    if cluster.nodes.len() > 1 && !cluster.ping_targets.is_empty() {
        lines.push((Fault::PingNodesLost, format_at_most(timing.deadping + lease + TAKEOVER_REACTION_TIME)));
    }

    let restart_window = lease.saturating_sub(timing.keepalive).saturating_sub(lease / 8);
    lines.push((Fault::DaemonRestart, format!("none if hearthd is back within {}", format_duration(restart_window))));

    let has_tiebreaker = cluster.permits.tiebreaker_ping || cluster.tiebreaker_disk.is_some();
    let startup = if is_larger_than_pair {
        (
            Fault::PartialStart,
            format!(
                "{} until a majority starts without the missing nodes (initdead)",
                format_duration(timing.initdead)
            ),
        )
    } else if !cluster.fencing.is_configured() && !timing.is_initdead_explicit && has_tiebreaker {
        // With a tiebreaker and no explicit `initdead`, the node waits for only one deadtime (R-MEM-8).
        (
            Fault::LoneStart,
            format!("{} after the tiebreaker first responds (deadtime)", format_duration(timing.deadtime)),
        )
    } else {
        (
            Fault::LoneStart,
            format!("{} until the node stops waiting for its peer (initdead)", format_duration(timing.initdead)),
        )
    };
    lines.push(startup);
    lines
}

fn format_at_most(interruption: Duration) -> String {
    format!("at most {}", format_upper_bound(interruption))
}

/// Formats an upper bound. The value is rounded up to the displayed resolution, so that it is never understated.
pub(crate) fn format_upper_bound(duration: Duration) -> String {
    let resolution_ms = match duration.as_secs() {
        0 => 1,
        1..=99 => 100,
        _ => 1000,
    };

    let millis = u64::try_from(duration.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
    clock::format_duration_ms(millis.div_ceil(resolution_ms).saturating_mul(resolution_ms))
}

/// Formats a duration for display.
pub(crate) fn format_duration(duration: Duration) -> String {
    clock::format_duration(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_upper_bound_is_rounded_up() {
        for (millis, expected) in
            [(50, "50 ms"), (2100, "2.1 s"), (3780, "3.8 s"), (99_950, "1 min 40 s"), (100_200, "1 min 41 s")]
        {
            assert_eq!(format_upper_bound(Duration::from_millis(millis)), expected);
        }
    }
}
