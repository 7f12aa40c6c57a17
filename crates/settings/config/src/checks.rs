//! Consistency checks that span several lines of ha.cf: nodes, heartbeat paths and timing.

use crate::budget::{DEADTIME_MIN, DEFAULT_DEADTIME, MIN_DEADTIME_KEEPALIVES};
use crate::ha_cf::{HaCf, min_serial_keepalive, slowest_serial_line};
use crate::named_scripts::ScriptLine;
use crate::report::{Report, closest_match, error, note, warning};
use crate::{
    Diagnostic, Environment, HeartbeatPath, Permits, SCHEDULING_ALLOWANCE, SERIAL_HEARTBEAT_BYTES, lease_budget,
    min_baud_for, serial_heartbeat_time, watchdog_feed_interval,
};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::vec::Vec;
use core::net::IpAddr;
use core::ops::Range;
use core::time::Duration;

/// The keepalive that applies unless ha.cf sets one or a serial line is too slow for it.
const DEFAULT_KEEPALIVE: Duration = Duration::from_millis(200);
const DEFAULT_INITDEAD: Duration = Duration::from_secs(10);
const PATH_DIRECTIVES: &[&str] = &["bcast", "udp", "mcast", "mcast6", "ucast", "ucast6", "serial", "disk"];
/// The maximum cluster size. A heartbeat that reports on more nodes would not fit into a packet.
const MAX_NODES: usize = 96;
/// The number of nodes at the start of the list that are the initial voters (R-LEDGER-2).
const MAX_VOTERS: usize = 7;
/// The shortest watchdog timeout, in keepalives. The watchdog can be fed once per heartbeat.
const MIN_WATCHDOG_KEEPALIVES: u32 = 4;

/// Fills in the timing defaults, and reports settings that are inconsistent.
pub(crate) fn check_ha_cf(file: &mut HaCf, report: &mut Report) {
    check_nodes(file, report);
    check_witnesses(file, report);
    crate::fencing::check_fence_devices(file, report);
    check_pair_only_directives(file, report);
    crate::fencing::check_wait_for_all(file, report);
    check_heartbeat_paths(file, report);
    crate::outage::derive_timing(file, report);
    resolve_timing(file, report);
    check_watchdog(file, report);
    check_self_fence(file, report);
    crate::fencing::check_disk_fencing(file, report);
    crate::fencing::check_tiebreaker_disk(file, report);
    check_serial_speed(file, report);
}

fn check_nodes(file: &HaCf, report: &mut Report) {
    let cluster = &file.cluster;
    let names: Vec<&str> = cluster.nodes.iter().map(|node| node.as_str()).collect();
    let Some(last) = file.node_spans.last().cloned() else {
        let is_misspelt =
            |diagnostic: &Diagnostic| is_rejected_line(diagnostic) || diagnostic.fix.as_deref() == Some("node");
        if report.has_unrelated_content() || report.diagnostics.iter().any(is_misspelt) {
            return;
        }
        let diagnostic = error("no-nodes", None, "there is no `node` line");
        report.push(diagnostic.help(format!("write: node {} OTHER", cluster.local)));
        return;
    };

    if !cluster.nodes.contains(&cluster.local) {
        let local = cluster.local.as_str();
        let title = format!("this host is `{local}`, but no `node` line lists that name");
        let name_source = if file.from_nodeinfo { "the name in nodeinfo" } else { "the output of `uname -n`" };
        let help = format!(
            "add `{local}` ({name_source}) to a `node` line, or put one of the listed names \
             into the file `nodeinfo` next to ha.cf"
        );
        // nodeinfo may contain `node beta` or `"beta"`. It may also be an unrelated file with a password, so do not
        // quote it.
        if file.from_nodeinfo && !crate::name::is_node_name(local) {
            let words = local.split(|c: char| c == '=' || c.is_whitespace());
            let suggestion = words.map(crate::name::trim_punctuation).rfind(|word| names.contains(word));
            let diagnostic = error("bad-nodeinfo", None, "nodeinfo must contain a node name and nothing else");
            return report.push(
                diagnostic
                    .help(format!("write only the name into it: {}", suggestion.unwrap_or("as `uname -n` prints it"))),
            );
        }

        let short_name =
            names.iter().copied().find(|name| local.strip_prefix(name).is_some_and(|rest| rest.starts_with('.')));
        let suggestion = short_name.or_else(|| closest_match(local, names.iter().copied()));
        let position = suggestion.and_then(|suggestion| names.iter().position(|name| *name == suggestion));
        report.push(match position.and_then(|index| file.node_spans.get(index)) {
            Some(span) => error("local-node-missing", span.clone(), title).help(help).fix(local),
            None => error("local-node-missing", last, title).label("the list of nodes ends here").help(help),
        });
    }

    check_addresses_as_names(file, report);
    let mut unique: Vec<&str> = Vec::new();
    for (name, span) in names.iter().zip(&file.node_spans) {
        if unique.len() > MAX_NODES {
            break;
        }
        if unique.contains(name) {
            let diagnostic = error("duplicate-node", span.clone(), format!("the node `{name}` is listed twice"));
            report.push(diagnostic.label("again").help("remove one of the two"));
            continue;
        }
        unique.push(name);
        if unique.len() == MAX_NODES + 1 {
            let diagnostic = error("too-many-nodes", span.clone(), format!("more than {MAX_NODES} nodes"));
            report.push(
                diagnostic
                    .label(format!("exceeds the limit of {MAX_NODES}"))
                    .help("remove this node and those after it"),
            );
        }
    }
}

/// Rejects IP addresses as node names. A node identifies itself by its host name, so a node listed by address would
/// never be seen.
fn check_addresses_as_names(file: &HaCf, report: &mut Report) {
    let address = |name: &str| name.parse::<IpAddr>().ok();
    // If the local node is deliberately named after an address, the site uses such names.
    if address(file.cluster.local.as_str()).is_some() {
        return;
    }
    for (name, span) in file.cluster.nodes.iter().zip(&file.node_spans) {
        let Some(address) = address(name.as_str()) else { continue };
        let directive = if address.is_ipv6() { "ucast6" } else { "ucast" };
        let title =
            format!("`{name}` is an address, but a node must be listed by the name that `uname -n` prints on it");
        let diagnostic = error("address-as-name", span.clone(), title);
        report.push(diagnostic.help(format!(
            "write the node's name here, and its address in a separate line: {directive} INTERFACE {name}"
        )));
    }
}

/// Checks that a witness is useful: it must join an even number of other nodes, at least two, to make the number of
/// voters odd. A single node and a witness would each depend on the other.
fn check_witnesses(file: &HaCf, report: &mut Report) {
    let Some((name, span)) = file.witnesses.first() else { return };
    let nodes = &file.cluster.nodes;
    let resource_node_count =
        nodes.iter().filter(|node| !file.witnesses.iter().any(|(witness, _)| witness == *node)).count();

    // A witness that is listed twice is reported as a duplicate node instead.
    if let Some((second, span)) = file.witnesses.iter().find(|(second, _)| second != name) {
        let diagnostic =
            error("second-witness", span.clone(), format!("`{second}` cannot be a witness: only one is allowed"));
        report.push(diagnostic.label("one too many").help(format!("keep only `{name}`")));
    } else if resource_node_count < 2 {
        let diagnostic = error("witness-alone", span.clone(), format!("the witness `{name}` needs two other nodes"));
        report.push(diagnostic.help("list them in a separate line: node NAME NAME"));
    } else if resource_node_count % 2 == 1 {
        let text = format!(
            "the witness `{name}` makes the number of voters even, so the cluster tolerates no additional failure"
        );
        report.push(
            warning("witness-even", span.clone(), text)
                .help(format!("{resource_node_count} nodes need no witness: remove the line")),
        );
    } else if nodes.iter().take(MAX_VOTERS).all(|node| node != name) {
        let diagnostic = error(
            "witness-without-vote",
            span.clone(),
            format!(
                "the witness `{name}` would have no vote: only the first {MAX_VOTERS} nodes in ha.cf start as voters"
            ),
        );
        report.push(diagnostic.help("move this line above the `node` lines"));
    }
}

/// Rejects directives that only work in a pair, and selects the permits of a larger cluster. Those are off unless ha.cf
/// enables them, or maintenance would turn three nodes into an unfenced pair (R-LEDGER-4).
fn check_pair_only_directives(file: &mut HaCf, report: &mut Report) {
    let nodes = &file.cluster.nodes;
    if nodes.iter().collect::<BTreeSet<_>>().len() < 3 {
        if let Some(span) = file.no_quorum_span.take() {
            let title = "`quorum no` has no effect: only a cluster of three or more nodes needs a majority";
            report.push(warning("only-of-three", span, title).help("remove the line"));
        }
        return;
    }

    let mut refuse = |span: &Range<usize>, title: &str, help: &str| {
        report.push(error("only-of-two", span.clone(), title).help(help));
    };
    if let Some(span) = &file.tiebreaker_span {
        let title = "`tiebreaker` is only for two nodes; in this cluster, a majority of the nodes decides";
        refuse(span, title, "remove the line");
    }
    if let Some(span) = file.serial_spans.first() {
        let title = "a serial line connects only two nodes, and this cluster has more";
        refuse(span, title, "remove the line; use ucast, bcast or mcast on two networks");
    }

    let unfenced = file.cluster.permits.unfenced && file.unfenced_span.is_some();
    file.cluster.permits =
        Permits { tiebreaker_ping: false, unfenced, without_majority: file.no_quorum_span.is_some() };
    file.cluster.tiebreaker_disk = None;
}

fn check_heartbeat_paths(file: &HaCf, report: &mut Report) {
    let cluster = &file.cluster;
    let may_have_invalid_path =
        report.has_unrelated_content() || report.diagnostics.iter().any(concerns_heartbeat_path);
    if cluster.heartbeat_paths.is_empty() && !may_have_invalid_path {
        let diagnostic = error("no-media", file.node_spans.last().cloned(), "no heartbeat path is configured")
            .label("add a heartbeat path below this line");
        report.push(
            diagnostic
                .help("write one of: bcast eth0, ucast eth0 PEER, mcast eth0 239.0.0.1 694 1 0, serial /dev/ttyS0"),
        );
    }

    if let Some(span) =
        file.tiebreaker_span.clone().filter(|_| cluster.permits.tiebreaker_ping && cluster.ping_targets.is_empty())
    {
        let diagnostic = error("no-ping", span, "`tiebreaker ping` needs a `ping` line");
        report.push(diagnostic.help("write: ping ADDRESS-OF-THE-ROUTER"));
    }
}

/// Returns true if the diagnostic rejects a whole line, which may be the line that seems to be missing.
fn is_rejected_line(diagnostic: &Diagnostic) -> bool {
    let codes = ["equals-sign", "glued-directive", "split-directive", "continued-line", "comment-sign"];
    codes.contains(&diagnostic.code) || matches!(diagnostic.code, "quoted" | "invisible-character" | "lookalike")
}

/// Returns true if the diagnostic may be about a heartbeat path that is present but invalid.
fn concerns_heartbeat_path(diagnostic: &Diagnostic) -> bool {
    if is_rejected_line(diagnostic) {
        return true;
    }
    let misspelt = diagnostic.fix.as_deref().is_some_and(|fix| PATH_DIRECTIVES.contains(&fix));
    misspelt || matches!(diagnostic.code, "bad-ucast" | "bad-mcast" | "unresolvable" | "bad-value")
}

/// The longest deadtime that may follow from `keepalive` without a warning.
const LONGEST_DERIVED_DEADTIME: Duration = Duration::from_secs(120);

/// Computes the timing settings from the configured values and the defaults, and checks that they are consistent.
fn resolve_timing(file: &mut HaCf, report: &mut Report) {
    let configured = |name: &str| file.durations.get(name).map(|(value, _)| *value);
    let span_of = |name: &str| file.durations.get(name).map(|(_, span)| span.clone());
    let (keepalive, deadtime) = (configured("keepalive"), configured("deadtime"));
    let mut k = keepalive.unwrap_or_else(|| default_keepalive(file, deadtime, report));
    let d = deadtime.unwrap_or_else(|| DEFAULT_DEADTIME.max(k * MIN_DEADTIME_KEEPALIVES));

    let span: Option<Range<usize>> = span_of("deadtime").or(span_of("keepalive"));
    let is_too_short = keepalive.is_some() && d <= k * 2;
    if is_too_short {
        let title = format!("deadtime {d:?} is not more than twice the keepalive {k:?}");
        let diagnostic = error("deadtime-too-short", span.clone(), title);
        report.push(diagnostic.help(format!(
            "write a deadtime of {:?} ({MIN_DEADTIME_KEEPALIVES} keepalives), or a shorter keepalive",
            k * MIN_DEADTIME_KEEPALIVES
        )));
    } else if d < k * MIN_DEADTIME_KEEPALIVES {
        k = d / MIN_DEADTIME_KEEPALIVES;
        if keepalive.is_some() {
            let title = format!("keepalive is lowered to {k:?}, an eighth of the deadtime {d:?}");
            let diagnostic = note("keepalive-lowered", span_of("keepalive"), title);
            report.push(
                diagnostic.help("a node must miss several heartbeats before it is declared dead; no action is needed"),
            );
        }
    }

    if deadtime.is_none() && d > LONGEST_DERIVED_DEADTIME {
        let title = format!("keepalive {k:?} implies a deadtime of {d:?}, so a failover would take that long");
        report
            .push(warning("long-keepalive", span.clone(), title).help("for milliseconds, write `ms` after the number"));
    }

    let timing = &mut file.cluster.timing;
    (timing.keepalive, timing.deadtime) = (k, d);
    // R-LEASE-10: a lease must outlast two keepalives plus all allowed delays.
    let budget = lease_budget(timing);
    if !is_too_short && d < DEADTIME_MIN {
        let title = format!("deadtime {d:?} is too short: a hung node's virtual IPs cannot be blocked that quickly");
        report
            .push(error("lease-too-short", span, title).help(format!("write a deadtime of {DEADTIME_MIN:?} or more")));
    } else if !is_too_short && budget.allowance < SCHEDULING_ALLOWANCE {
        let title = format!("deadtime {d:?} is only safe on nodes that never stall for {:?}", budget.allowance);
        let diagnostic = note("short-deadtime", span, title);
        report.push(diagnostic.help("run `hearth check` on each node to measure how long it stalls"));
    }

    timing.warntime = configured("warntime").unwrap_or(d / 2);
    timing.initdead = configured("initdead").unwrap_or(DEFAULT_INITDEAD.max(d));
    timing.is_initdead_explicit = configured("initdead").is_some();
    timing.deadping = configured("deadping").unwrap_or(d);
    let (warntime, initdead, deadping) = (timing.warntime, timing.initdead, timing.deadping);

    if warntime >= d {
        let title =
            format!("warntime {warntime:?} is not below deadtime {d:?}, so late heartbeats will not be reported");
        report.push(warning("warntime-too-long", span_of("warntime"), title).help(format!("write {:?}", d / 2)));
    }
    if initdead < d {
        let title = format!("initdead {initdead:?} is below deadtime {d:?}");
        report.push(error("initdead-too-short", span_of("initdead"), title).help(format!("write at least {d:?}")));
    }

    timing.failure_timeout = configured("failure_timeout");
    if let Some((expiry, monitor)) =
        timing.failure_timeout.zip(file.defaults.monitor).filter(|(expiry, period)| expiry <= period)
    {
        let title = format!("failure_timeout {expiry:?} is not longer than the monitor interval {monitor:?}");
        let diagnostic = warning("failure-timeout-short", span_of("failure_timeout"), title);
        report.push(
            diagnostic
                .label("each failure expires before the next can be detected")
                .help(format!("write at least {:?}; otherwise a resource that keeps failing never moves", monitor * 4)),
        );
    }

    if deadping <= k * 2 && span_of("deadping").is_some() {
        let title = format!("deadping {deadping:?} is not more than twice the keepalive {k:?}");
        report
            .push(error("deadping-too-short", span_of("deadping"), title).help(format!("write at least {:?}", k * 4)));
    }
}

/// Checks that the watchdog will not reset a healthy node (R-LEASE-7).
///
/// The watchdog is fed with the heartbeats. It must tolerate a late heartbeat, a stall of `worst_pause`, and any stall
/// that the lease outlasts.
fn check_watchdog(file: &HaCf, report: &mut Report) {
    let (Some(watchdog), Some(span)) = (&file.cluster.watchdog, &file.watchdog_span) else { return };
    let (timing, timeout) = (&file.cluster.timing, watchdog.timeout);
    let keepalive = timing.keepalive;
    let suggest_timeout = |minimum: Duration| {
        let seconds = minimum.as_millis().div_ceil(1000);
        format!("write: watchdog {} {seconds}s", watchdog.device)
    };
    let pause = file.durations.get("worst_pause").map_or(Duration::ZERO, |(pause, _)| *pause);
    let tolerated_stall = timeout.saturating_sub(watchdog_feed_interval(timeout, keepalive));

    if timeout < keepalive * MIN_WATCHDOG_KEEPALIVES {
        let title = format!(
            "the watchdog timeout {timeout:?} is less than {MIN_WATCHDOG_KEEPALIVES} keepalives of {keepalive:?}"
        );
        report.push(
            error("watchdog-too-short", span.clone(), title).help(suggest_timeout(keepalive * MIN_WATCHDOG_KEEPALIVES)),
        );
    } else if tolerated_stall < pause {
        let title = format!("the watchdog would reset a node that stalls for `worst_pause` {pause:?}");
        let diagnostic = error("watchdog-too-short", span.clone(), title);
        let minimum = (pause + keepalive).max(pause + pause / 9 + Duration::from_millis(1));
        report.push(
            diagnostic
                .label(format!("it may have been fed up to {:?} before the stall", timeout - tolerated_stall))
                .help(suggest_timeout(minimum)),
        );
    } else if timeout < timing.lease() {
        let (lease, deadtime) = (timing.lease(), timing.deadtime);
        let title = format!(
            "the watchdog timeout {timeout:?} is shorter than the lease ({lease:?}, with a deadtime of {deadtime:?})"
        );
        let diagnostic = warning("watchdog-before-lease", span.clone(), title);
        let label = "resets a stalled node before its peers would declare it dead";
        report.push(diagnostic.label(label).help(format!("{}, or a shorter deadtime", suggest_timeout(lease))));
    }
}

/// Rejects `self_fence` together with a watchdog, which is stronger and resets the node in all the same cases
/// (R-LEASE-6).
fn check_self_fence(file: &HaCf, report: &mut Report) {
    let (Some(span), Some(watchdog)) = (&file.self_fence_span, &file.cluster.watchdog) else { return };
    let title = "`self_fence` cannot be combined with `watchdog`, which already resets this node in the same cases";
    let diagnostic = error("self-fence-beside-watchdog", span.clone(), title);
    let help = format!("remove the line; or, if this node has no {}, remove `watchdog`", watchdog.device);
    report.push(diagnostic.label("only for nodes without a watchdog").help(help));
}

/// Returns the keepalive for a file that sets none. The default is raised for a slow serial line, as far as a
/// configured deadtime allows.
fn default_keepalive(file: &HaCf, deadtime: Option<Duration>, report: &mut Report) -> Duration {
    let Some((baud, span)) = slowest_serial_line(file) else { return DEFAULT_KEEPALIVE };
    let needed = min_serial_keepalive(file).unwrap_or_default();
    let raised = deadtime.map_or(needed, |deadtime| needed.min(deadtime / MIN_DEADTIME_KEEPALIVES));
    if raised <= DEFAULT_KEEPALIVE {
        return DEFAULT_KEEPALIVE;
    }

    let title = format!("keepalive is raised from {DEFAULT_KEEPALIVE:?} to {raised:?} for the serial line");
    let diagnostic = note("keepalive-raised", span, title).label(describe_heartbeat_time(baud));
    report.push(diagnostic.help("to keep the shorter keepalive, set a higher `baud` above this line"));
    raised
}

fn describe_heartbeat_time(baud: u32) -> alloc::string::String {
    format!("a heartbeat: {SERIAL_HEARTBEAT_BYTES} bytes x 10 bits / {baud} baud = {:?}", serial_heartbeat_time(baud))
}

/// Rejects a serial line that cannot carry one heartbeat per keepalive. Warns if heartbeats use more than half of it,
/// which leaves little for other messages (R-WIRE-8).
fn check_serial_speed(file: &HaCf, report: &mut Report) {
    let speeds = file.cluster.heartbeat_paths.iter().filter_map(|path| match path {
        HeartbeatPath::Serial { baud, .. } => Some(*baud),
        _ => None,
    });
    let keepalive = file.cluster.timing.keepalive;

    for (baud, span) in speeds.zip(&file.serial_spans) {
        let send_time = serial_heartbeat_time(baud);
        let faster = min_baud_for(keepalive).map(|baud| format!("`baud {baud}` above the line, on both nodes, or "));
        let help = format!(
            "write {}keepalive {}ms and deadtime {}ms or more",
            faster.unwrap_or_default(),
            send_time.as_millis() * 2,
            send_time.as_millis() * 2 * u128::from(MIN_DEADTIME_KEEPALIVES)
        );

        let diagnostic = if send_time > keepalive {
            let title = format!(
                "the serial line is too slow: one heartbeat takes {send_time:?}, but keepalive is {keepalive:?}"
            );
            error("serial-too-slow", span.clone(), title)
        } else if send_time > keepalive / 2 {
            let title = format!("heartbeats keep the serial line busy for {send_time:?} of every {keepalive:?}");
            warning("serial-busy", span.clone(), title)
        } else {
            continue;
        };
        report.push(diagnostic.label(describe_heartbeat_time(baud)).help(help));
    }
}

/// Reports the `script` lines that name an unknown node, and those whose program the local node cannot run.
pub(crate) fn check_scripts(file: &HaCf, environment: &dyn Environment, report: &mut Report) {
    let is_witness = file.witnesses.iter().any(|(name, _)| *name == file.cluster.local);
    for ScriptLine { script, span } in &file.scripts {
        let node = script.node.as_ref().unwrap_or(&file.cluster.local);
        if script.node.is_some() && !file.cluster.nodes.contains(node) {
            let diagnostic = error("unknown-node", span.clone(), format!("no `node` line lists `{node}`"));
            report.push(diagnostic.help("correct `node=`, or remove the line"));
        } else if *node == file.cluster.local
            && !is_witness
            && let Some(reason) = environment.program_error(&script.program)
        {
            let title = format!("{} cannot be run on this node, and will be skipped: {reason}", script.program);
            report.push(warning("no-program", span.clone(), title).help("install it, and make it executable"));
        }
    }
}
