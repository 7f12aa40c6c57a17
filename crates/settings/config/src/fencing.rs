//! Checks the fence devices against the node list: which node can fence which, and which nodes are not covered.

use crate::budget::MAX_SLOTS;
use crate::fence_device::ParsedDevice;
use crate::ha_cf::HaCf;
use crate::report::{Report, closest_match, error, note, warning};
use crate::{
    FenceKind, FileKind, Level, MAX_SLOT_NAME_LEN, MIN_SLOT_READ_TIMEOUT, SLOT_IO_TIMEOUT, SLOT_MARGIN,
    TIEBREAKER_LEASE_MIN, min_disk_fence_timeout,
};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;
use hearth_types::NodeName;

/// How long a fence program may take by default, as in Pacemaker.
const DEFAULT_FENCE_AGENT_TIMEOUT: Duration = Duration::from_secs(60);

impl HaCf {
    /// Returns the nodes that may need fencing: all but the witnesses.
    pub(crate) fn resource_nodes(&self) -> Vec<NodeName> {
        let is_witness = |node: &NodeName| self.witnesses.iter().any(|(name, _)| name == node);
        self.cluster.nodes.iter().filter(|node| !is_witness(node)).cloned().collect()
    }
}

/// Moves the fence devices into the cluster configuration and validates them. The node list must be complete.
pub(crate) fn check_fence_devices(file: &mut HaCf, report: &mut Report) {
    let mut written = core::mem::take(&mut file.fence_devices);
    if written.is_empty() {
        return;
    }

    let first_new = report.diagnostics.len();
    let resource_nodes = file.resource_nodes();
    for written in &mut written {
        if written.device.kind == FenceKind::Disk {
            written.device.targets = resource_nodes.iter().map(|node| (node.clone(), String::new())).collect();
        }
        written.add_unlisted_targets(&resource_nodes);
    }

    for device in &written {
        check_node_names(file, device, &written, report);
    }
    let names_are_valid = report.diagnostics[first_new..].iter().all(|diagnostic| diagnostic.level != Level::Error);

    if let Some(span) = file.tiebreaker_span.clone() {
        // R-PAIR-1: only the stronger permit is used, so the weaker one would have no effect.
        let title = "`tiebreaker` cannot be combined with a fence device: groups fail over only after the lost node \
            has been fenced";
        report.push(
            error("two-permits", span, title)
                .help("remove the line; keep the `ping` lines, which decide which node fences first"),
        );
    }
    let is_unfenced = file.cluster.permits.unfenced && !file.cluster.fencing.is_simulated();
    if let Some(span) = file.unfenced_span.clone().filter(|_| is_unfenced) {
        let title = "`unfenced_takeover` cannot be combined with a fence device: groups fail over only after the lost \
            node has been fenced";
        report.push(error("two-permits", span, title).help("remove the line"));
    }
    if let Some(span) = file.no_quorum_span.take() {
        let title = "`quorum no` cannot be combined with a fence device: only a majority of the nodes may fence";
        report.push(error("two-permits", span, title).help("remove the line"));
    }

    file.cluster.permits = crate::Permits::default();
    file.cluster.tiebreaker_disk = None;
    let last_device = written.last().map(|device| (device.file, device.type_span.clone()));
    let is_per_node = written.iter().all(|device| device.file == FileKind::HaCf);
    file.cluster.fencing.devices = written.into_iter().map(|written| written.device).collect();
    drop_unknown_targets(file);
    apply_default_timeout(file, report);

    let (local, fencing) = (&file.cluster.local, &mut file.cluster.fencing);
    if let [first, second] = &file.cluster.nodes[..]
        && let peer = if first == local { second } else { first }
        && is_per_node
        && fencing.levels(peer, local).is_empty()
        && !fencing.levels(local, peer).is_empty()
    {
        fencing.covers_only_peer = true;
        let title = format!("no fence device in this file can fence `{local}`, so ha.cf on {peer} must have one");
        let help =
            format!("give ha.cf on {peer} the same types of devices, for {local}; `hearth status` verifies that");
        return report.push(note("peer-fences", last_device.map(|(_, span)| span), title).help(help));
    }

    for gap in coverage_gaps(file).into_iter().filter(|_| names_are_valid) {
        let (kind, span) = last_device.clone().unzip();
        let diagnostic = warning("not-covered", span, gap).label("the list of fence devices ends here");
        let remedy = match kind {
            Some(FileKind::Crm) => "add a primitive of class stonith, or a name to pcmk_host_list",
            _ => "add a `stonith_host` line, or a name to pcmk_host_list",
        };
        report.push_for_file(kind.unwrap_or(FileKind::HaCf), diagnostic.help(remedy));
    }
}

/// Removes the fence targets that are not cluster nodes, so that device checks do not query them.
fn drop_unknown_targets(file: &mut HaCf) {
    let nodes = &file.cluster.nodes;
    for device in &mut file.cluster.fencing.devices {
        // The agent of a device with several targets must still be given the name of the node to fence.
        let is_shared =
            device.targets.len() > 1 && !device.params.iter().any(|param| matches!(&*param.0, "port" | "plug"));
        let count = device.targets.len();
        device.targets.retain(|target, _| nodes.contains(target));
        if is_shared && device.targets.len() < count {
            let unnamed = device.targets.iter_mut().filter(|(_, port)| port.is_empty());
            unnamed.for_each(|(node, port)| *port = node.to_string());
        }
    }
    file.cluster.fencing.topology.retain(|target, _| nodes.contains(target));
}

/// The time in which a node of a pair may repeat a failed attempt before its peer's turn, for example if the device was busy.
const RETRY_WINDOW: Duration = Duration::from_secs(20);

/// Sets the retry window, and gives fence programs their default timeout unless the files set one.
fn apply_default_timeout(file: &mut HaCf, report: &mut Report) {
    let fencing = &mut file.cluster.fencing;
    let has_program = fencing.devices.iter().any(|device| device.kind != FenceKind::Disk);
    if has_program && !file.has_fence_timeout && !file.durations.contains_key("max_outage") {
        fencing.retry_window = RETRY_WINDOW;
    }
    if file.has_fence_timeout || file.has_stonith_timeout || !has_program {
        return;
    }

    let Some((_, span)) = file.durations.get("max_outage") else {
        fencing.agent_timeout = Some(DEFAULT_FENCE_AGENT_TIMEOUT);
        return;
    };
    // With `max_outage`, the deadtime is derived from the time that fencing leaves. It must be equal on all nodes, so
    // the fence timeout must not depend on what a fence agent reports on one node.
    let title = format!(
        "with `max_outage` the default fence timeout is {:?}, not {DEFAULT_FENCE_AGENT_TIMEOUT:?}",
        fencing.timeout
    );
    report
        .push(note("fence-timeout", span.clone(), title).help("if a device needs longer, write `timeout fence TIME`"));
}

/// Reports the names in a device's definition that are not nodes. `all` are the devices of the cluster.
fn check_node_names(file: &HaCf, written: &ParsedDevice, all: &[ParsedDevice], report: &mut Report) {
    let nodes = &file.cluster.nodes;
    let node_names = || nodes.iter().map(NodeName::as_str);
    let is_unknown = |name: &NodeName| !nodes.contains(name);
    if let (Some(user), Some(span)) = (written.device.user.as_ref().filter(|user| is_unknown(user)), &written.host_span)
    {
        let title = format!("no `node` line lists `{user}`");
        let diagnostic = error("unknown-node", span.clone(), title)
            .help("write the node that can use the device, or * for all nodes");
        report.push(diagnostic.suggest_closest(user.as_str(), node_names()));
    }

    // A device may serve other clusters too. But a name that resembles a node without any device is probably a mistake.
    let is_covered = |node: &NodeName| all.iter().any(|other| other.device.targets.contains_key(node));
    let uncovered: Vec<NodeName> = file.resource_nodes().into_iter().filter(|node| !is_covered(node)).collect();
    for target in written.device.targets.keys().filter(|target| is_unknown(target)) {
        let same_host = |node: &NodeName| node.as_str().split('.').next() == target.as_str().split('.').next();
        let is_mistake = uncovered.iter().any(same_host)
            || closest_match(target.as_str(), uncovered.iter().map(NodeName::as_str)).is_some();
        let (span, title) = (written.targets_span.clone(), format!("no `node` line lists `{target}`"));
        let diagnostic = match is_mistake {
            true => error("unknown-node", span, title),
            false => warning("unused-target", span, title).label("this name is ignored"),
        };
        report.push_for_file(
            written.file,
            diagnostic.help(format!("nodes are: {}", node_names().collect::<Vec<_>>().join(" "))),
        );
    }
}

/// Checks `wait_for_all`, which needs exactly two nodes and a fence device. `wait_for_all no` also needs devices that
/// can report whether a node is powered off (R-PAIR-6).
pub(crate) fn check_wait_for_all(file: &HaCf, report: &mut Report) {
    let (Some(span), cluster) = (file.wait_for_all_span.clone(), &file.cluster) else { return };
    let fencing = &cluster.fencing;
    let [first, second] = &cluster.nodes[..] else {
        let title = "`wait_for_all` is only for two nodes; a larger cluster starts as soon as it has a majority";
        return report.push(error("only-of-two", span, title).help("remove the line"));
    };
    if !fencing.is_configured() {
        let title = "`wait_for_all` needs a fence device; without one, `unfenced_takeover` and `tiebreaker` \
             decide whether a node may start alone";
        return report.push(error("needs-fence-device", span, title).help("remove the line"));
    }

    let is_described = |(user, _): &(&NodeName, &NodeName)| !fencing.covers_only_peer || **user == cluster.local;
    for (user, target) in
        [(first, second), (second, first)].into_iter().filter(|it| fencing.starts_alone && is_described(it))
    {
        if !fencing.can_query_power(user, target) {
            let title = format!("`wait_for_all no`: {user} cannot query whether {target} is powered off");
            let help = format!(
                "the first fence device for {target} must be a `fence_*` agent that controls power, such as \
                     fence_ipmilan; configure one, or remove the line"
            );
            report.push(error("needs-fence-device", span.clone(), title).help(help));
        }
    }
}

/// Checks `stonith disk`. A node that cannot read its poison pill is reset only by its watchdog, so it needs one that
/// fires before the fence command times out.
pub(crate) fn check_disk_fencing(file: &HaCf, report: &mut Report) {
    let cluster = &file.cluster;
    let Some(span) = file.disk_span.clone().filter(|_| cluster.fencing.disk().is_some()) else { return };
    if file.witnesses.iter().any(|(name, _)| *name == cluster.local) {
        return;
    }

    check_slot_limits(file, &span, report);
    let Some(watchdog) = &cluster.watchdog else {
        let title = "`stonith disk` needs a watchdog: nothing else resets a node that cannot read its disk slot";
        return report.push(error("disk-needs-watchdog", span, title).help("write: watchdog /dev/watchdog 10s"));
    };

    let min_timeout = min_disk_fence_timeout(watchdog.timeout);
    if cluster.fencing.timeout < min_timeout {
        let (fence, timeout) = (cluster.fencing.timeout, watchdog.timeout);
        let title = format!("`timeout fence` {fence:?} is too short: fencing through the shared disk can take longer");
        let breakdown = format!(
            "1.05 x ({MIN_SLOT_READ_TIMEOUT:?} without a read + watchdog {timeout:?}) + {SLOT_MARGIN:?} + \
             {SLOT_IO_TIMEOUT:?} to write"
        );
        let diagnostic = error("disk-too-late", span, title).label(breakdown);
        let seconds = min_timeout.as_millis().div_ceil(1000);
        report.push(diagnostic.help(format!("write: timeout fence {seconds}s, or a shorter watchdog timeout")));
    }
}

/// Checks that the shared disk has a slot for every node, and that every name fits into a slot.
fn check_slot_limits(file: &HaCf, span: &Range<usize>, report: &mut Report) {
    if file.cluster.nodes.len() > MAX_SLOTS {
        let title =
            format!("a shared disk has slots for {MAX_SLOTS} nodes, but the cluster has {}", file.cluster.nodes.len());
        report.push(error("disk-nodes", span.clone(), title).help("remove this line, and use other fence devices"));
    }
    for name in file.cluster.nodes.iter().filter(|name| name.as_str().len() > MAX_SLOT_NAME_LEN) {
        let diagnostic =
            error("disk-name", span.clone(), format!("`{name}` is too long for a slot of the shared disk"));
        report.push(diagnostic.help(format!("a slot holds a node name of at most {MAX_SLOT_NAME_LEN} characters")));
    }
}

/// Checks the other settings against `tiebreaker disk`, and reports weaker permits, which cannot be combined with it
/// (R-PAIR-1).
pub(crate) fn check_tiebreaker_disk(file: &mut HaCf, report: &mut Report) {
    let Some(span) = file.tiebreaker_span.clone().filter(|_| file.cluster.tiebreaker_disk.is_some()) else { return };
    check_slot_limits(file, &span, report);
    if let Some(unfenced) = file.unfenced_span.clone().filter(|_| file.cluster.permits.unfenced) {
        let title =
            "`unfenced_takeover` cannot be combined with `tiebreaker disk`: a node without the disk lock runs nothing";
        report.push(error("two-permits", unfenced, title).help("remove the line"));
    }
    file.cluster.permits = crate::Permits::default();

    let timing = &file.cluster.timing;
    if timing.lease() < TIEBREAKER_LEASE_MIN {
        let title = format!("a lease of {:?} is too short for the tiebreaker disk", timing.lease());
        let label = format!(
            "taking the disk lock needs six accesses within half a lease; the minimum lease is {TIEBREAKER_LEASE_MIN:?}"
        );
        let diagnostic = warning("tiebreaker-too-late", span, title).label(label);
        report.push(diagnostic.help(format!("write a deadtime of {:?} or more", TIEBREAKER_LEASE_MIN * 5 / 4)));
    }
}

/// Returns one message for each node that some other node cannot fence.
fn coverage_gaps(file: &HaCf) -> Vec<String> {
    let cluster = &file.cluster;
    let mut gaps = Vec::new();
    for target in &cluster.nodes {
        let others = cluster.nodes.iter().filter(|node| *node != target);
        let unable: Vec<String> =
            others.filter(|user| cluster.fencing.levels(user, target).is_empty()).map(ToString::to_string).collect();
        if !unable.is_empty() {
            gaps.push(format!("no fence device can fence `{target}` from {}", unable.join(", ")));
        }
    }
    gaps
}
