//! Generates a cluster, its configuration and a sequence of faults from a seed.

use crate::act::{Act, SwitchMode};
use crate::agent::AgentFault;
use crate::disk::DiskMode;
use crate::faults::rare::WATCHDOG_TIMEOUT;
use crate::faults::{features, flapping, node_list, rare, restores, stuck, timers, unprobed_freeze};
use crate::layout::{Layout, LinkKind, address, filesystem, group, ms, script};
use crate::rng::Rng;
use crate::run::{Run, Step};
use hearth_types::{GroupSpec, ResourceSpec};
use std::time::Duration;

/// The maximum number of times that a node's carrier returns in one run. Each return doubles the time that the daemon
/// waits before it trusts the carrier again.
const CARRIER_FLAPS_MAX: u32 = 2;
/// The most nodes that are voters from the beginning (R-LEDGER-2).
const VOTERS_MAX: usize = 7;

/// Returns the cluster and the faults of a seed. `nodes` fixes the size of the cluster.
pub fn draw_run(seed: u64, nodes: Option<usize>) -> Run {
    features::add_features(draw_without_features(seed, nodes), false)
}

/// Returns the same run as [`draw_run`], but without node checks, hooks and the other optional features.
pub fn draw_without_features(seed: u64, nodes: Option<usize>) -> Run {
    let mut rng = Rng::new(seed, "layout");
    let mut layout = draw_layout(&mut rng, seed, nodes);

    // Fence devices are given to most pairs that have no other way to get a permit, and to one in three larger
    // clusters.
    let permille = match (layout.names.len(), layout.allows_unfenced() || layout.tiebreaker) {
        (2, false) => 800,
        (1 | 2, _) => 0,
        _ => 333,
    };
    layout.stonith = Rng::new(seed, "stonith").chance(permille);
    layout.fence_agents = Rng::new(seed, "fence agents").chance(500);
    rare::choose_disk_tiebreaker(&mut Rng::new(seed, "claims"), &mut layout);
    // A reset by the watchdog may coincide with one by the power switch.
    if layout.stonith && Rng::new(seed, "watchdogs").chance(400) {
        layout.watchdog = Some(WATCHDOG_TIMEOUT);
    }
    node_list::choose_changing_node(&mut Rng::new(seed, "lists"), &mut layout);
    let can_query_power = layout.stonith && layout.fence_agents && layout.names.len() == 2;
    layout.starts_without_peer = can_query_power && Rng::new(seed, "wait for all").chance(500);

    let mut rng = Rng::new(seed, "faults");
    let initial_nodes = layout.names.len() - usize::from(layout.adds_node);
    let mut steps: Vec<Step> =
        (0..initial_nodes).map(|node| Step { act: Act::Start(node), wait: rng.duration(ms(0), ms(300)) }).collect();
    if let Some(last) = steps.last_mut() {
        last.wait = if rng.chance(800) { ms(2500) } else { ms(200) };
    }
    if flapping::draw_repeated_fault(&mut Rng::new(seed, "flapping"), &mut layout, &mut steps) {
        return Run { seed, layout, steps, lost_nodes: Vec::new(), final_node_list: None };
    }

    let mut flaps = vec![0; layout.names.len()];
    for _ in 0..4 + rng.below(14) {
        let longest = [ms(30), ms(300), ms(1500)][rng.index(3)];
        for act in draw_acts(&mut rng, &layout, &mut flaps) {
            steps.push(Step { act, wait: Duration::ZERO });
        }
        if let Some(last) = steps.last_mut() {
            last.wait = rng.duration(ms(0), longest);
        }
    }

    // A run that changes the list of nodes loses no node permanently.
    let lost_nodes = if layout.changing_node.is_some() { Vec::new() } else { draw_lost_nodes(&mut rng, &layout) };
    draw_daemon_replacements(&mut Rng::new(seed, "packages"), &layout, &mut steps);
    draw_forced_stops(&mut Rng::new(seed, "forced"), &mut steps);
    stuck::insert_isolation_with_failing_stops(&mut Rng::new(seed, "stuck"), &layout, &mut steps);
    unprobed_freeze::insert_unprobed_freeze(&mut Rng::new(seed, "blind"), &layout, &mut steps);
    rare::add_duplicate_node(&mut Rng::new(seed, "clones"), &layout, &mut steps);
    rare::add_hanging_disk(&mut Rng::new(seed, "hanging disks"), &layout, &mut steps);
    rare::add_lock_path_faults(&mut Rng::new(seed, "paths"), &layout, &mut steps);
    rare::add_late_fence_response(&mut Rng::new(seed, "late words"), &mut layout, &mut steps);
    rare::add_kill_before_reset(&mut Rng::new(seed, "last pets"), &layout, &mut steps);
    rare::add_release_commands(&mut Rng::new(seed, "releases"), &layout, &mut steps);
    rare::add_blocked_heartbeats(&mut Rng::new(seed, "deafness"), &layout, &mut steps);
    rare::worsen_faults(&mut Rng::new(seed, "worse"), &mut steps);
    let final_node_list =
        node_list::insert_node_list_change(&mut Rng::new(seed, "changes of the list"), &layout, &mut steps);
    // Restores from backup are inserted after the other faults. This ensures that a peer which can detect the restore
    // is running and connected when it happens.
    restores::insert_backup_and_restore(&mut Rng::new(seed, "restores"), &layout, &mut steps);
    timers::insert_deadtime_changes(&mut Rng::new(seed, "timers"), &layout, &mut steps);
    Run { seed, layout, steps, lost_nodes, final_node_list }
}

/// Replaces daemons, as an upgrade does, in one run in three (R-LEAVE-2).
fn draw_daemon_replacements(rng: &mut Rng, layout: &Layout, steps: &mut Vec<Step>) {
    if !rng.chance(333) {
        return;
    }

    for _ in 0..1 + rng.below(4) {
        let (index, node) = (rng.index(steps.len() + 1), rng.index(layout.names.len()));
        let replacement = [(Act::Kill(node), ms(60)), (Act::Start(node), rng.duration(ms(0), ms(1500)))];
        steps.splice(index..index, replacement.map(|(act, wait)| Step { act, wait }));
    }
}

/// Turns half of the slow agents into agents whose processes must be killed to stop (R-TAKE-8).
fn draw_forced_stops(rng: &mut Rng, steps: &mut [Step]) {
    for step in steps {
        if let Act::Agent { fault: fault @ Some(AgentFault::Slow), .. } = &mut step.act
            && rng.chance(500)
        {
            *fault = Some(AgentFault::KillStop);
        }
    }
}

/// Returns the nodes that stay off permanently. A pair may lose a node only if the other node can continue alone. A
/// larger cluster always keeps its majority.
fn draw_lost_nodes(rng: &mut Rng, layout: &Layout) -> Vec<usize> {
    let nodes = layout.names.len();
    let tolerated_losses = if nodes == 2 {
        // A lost node never releases the disk lock.
        let has_tiebreaker = layout.tiebreaker || layout.tiebreaker_disk;
        usize::from(layout.stonith || (layout.allows_unfenced() && !has_tiebreaker))
    } else {
        (nodes - 1) / 2
    };

    if tolerated_losses == 0 || !rng.chance(150) {
        return Vec::new();
    }
    let first = rng.index(nodes);
    (0..1 + rng.index(tolerated_losses)).map(|step| (first + step) % nodes).collect()
}

fn draw_layout(rng: &mut Rng, seed: u64, nodes: Option<usize>) -> Layout {
    // One cluster in five has three nodes, one in 40 has four or five, and one in 200 has six to nine, of which at most
    // seven vote. A few have a single node.
    let size = match seed {
        _ if seed % 200 == 199 => [9, 6, 8, 7][(seed / 200 % 4) as usize],
        _ if seed % 40 == 39 => [5, 4][(seed / 40 % 2) as usize],
        _ if seed % 5 == 4 => 3,
        _ => 2,
    };
    let nodes = nodes.unwrap_or_else(|| if rng.chance(60) { 1 } else { size });

    let mut layout = Layout::new(nodes);
    layout.tiebreaker = nodes == 2 && seed % 3 == 1;
    layout.unfenced_takeover = Some(layout.tiebreaker || (nodes <= 2 && seed % 5 != 3));
    layout.default_router = false;
    layout.auto_failback = rng.chance(250);
    layout.ucast = nodes == 2 && rng.chance(600);
    layout.drift = rng.chance(800);
    layout.authenticates_packets = seed.is_multiple_of(10);
    layout.alerts = seed.is_multiple_of(4);
    layout.watchdog = rng.chance(150).then_some(WATCHDOG_TIMEOUT);
    layout.late_watchdog = Rng::new(seed, "late watchdogs").chance(300);
    layout.driver_monitors = Rng::new(seed, "watches").chance(500);
    layout.batches_results = Rng::new(seed, "batches").chance(300);
    let mut aging = Rng::new(seed, "aging");
    layout.timing.failure_timeout = aging.chance(300).then(|| aging.duration(ms(1000), ms(6000)));

    match rng.below(10) {
        0 if nodes == 2 => layout.links.push(LinkKind::Serial { baud: 115_200 }),
        1 if !layout.tiebreaker => layout.links.truncate(1),
        _ => {}
    }

    layout.variants = draw_variants(rng, &layout);
    draw_witness(seed, &mut layout);
    layout
}

/// Makes one node a witness in a quarter of the clusters with three or more nodes.
fn draw_witness(seed: u64, layout: &mut Layout) {
    let mut rng = Rng::new(seed, "witness");
    if layout.names.len() < 3 || !rng.chance(250) {
        return;
    }

    let witness = rng.index(layout.names.len().min(VOTERS_MAX));
    layout.witness = Some(witness);
    let (name, other) = (&layout.names[witness], &layout.names[(witness + 1) % layout.names.len()]);
    for group in layout.variants.iter_mut().flatten() {
        group.preferred_nodes.retain(|preferred| preferred != name);
        if group.preferred_nodes.is_empty() {
            group.preferred_nodes.push(other.clone());
        }
    }
}

/// Returns three variants of the groups: the initial one, one with an additional group, and one without the last group.
fn draw_variants(rng: &mut Rng, layout: &Layout) -> Vec<Vec<GroupSpec>> {
    let names: Vec<&str> = layout.names.iter().map(|name| name.as_str()).collect();
    let preferred = |rng: &mut Rng| -> Vec<&str> {
        let first = rng.index(names.len());
        (0..1 + rng.index(2.min(names.len()))).map(|step| names[(first + step) % names.len()]).collect()
    };

    let mut lists: Vec<Vec<ResourceSpec>> = vec![vec![address("10.0.0.50"), script("web"), script("log")]];
    for (chance, list) in [
        (700, vec![address("10.0.0.51")]),
        (500, vec![script("db")]),
        (400, vec![filesystem("/srv"), script("nfs"), address("10.0.0.53")]),
    ] {
        if rng.chance(chance) {
            lists.push(list);
        }
    }

    let initial: Vec<GroupSpec> = lists.into_iter().map(|list| group(&preferred(rng), list)).collect();
    let mut more = initial.clone();
    more.push(group(&preferred(rng), vec![script("mail"), address("10.0.0.52")]));
    let mut fewer = initial.clone();
    if fewer.len() > 1 {
        fewer.pop();
    }
    vec![initial, more, fewer]
}

/// Returns one random act, or a few that belong together.
fn draw_acts(rng: &mut Rng, layout: &Layout, flaps: &mut [u32]) -> Vec<Act> {
    let node = rng.index(layout.names.len());
    let link = rng.index(layout.links.len());
    let resources = layout.resources();
    let resource = |rng: &mut Rng| rng.pick(&resources).id.as_str().to_owned();

    match rng.below(52) {
        0..3 => vec![Act::PowerOff(node)],
        3..7 => vec![Act::Kill(node)],
        7..13 => vec![Act::Start(node)],
        13..16 => vec![Act::Freeze(node)],
        16..19 => vec![Act::Thaw(node)],
        19..22 => draw_cut(rng, layout, node, link),
        22..25 => vec![Act::Heal],
        25..28 => draw_cable_fault(rng, layout, node, link, flaps),
        28 => vec![Act::Ping(node, rng.chance(400))],
        29 => vec![Act::Disk(node, [DiskMode::Slow, DiskMode::Slow, DiskMode::Full][rng.index(3)])],
        30 => vec![Act::Disk(node, DiskMode::Fast)],
        31 => vec![Act::AgentFailureRate(node, 300)],
        32 => vec![Act::AgentFailureRate(node, 0)],
        33..38 => vec![draw_command(rng, node)],
        38 => draw_reload(rng, layout, node),
        39 => vec![draw_link_fault(rng, link)],
        40 => vec![Act::Replay(20)],
        41 => vec![Act::ResourceDies { node, resource: resource(rng) }],
        42 => {
            let fault = [
                AgentFault::FailStart,
                AgentFault::FailStop,
                AgentFault::HangStart,
                AgentFault::HangStop,
                AgentFault::Slow,
            ][rng.index(5)];
            vec![Act::Agent { node, resource: resource(rng), fault: Some(fault) }]
        }
        43 => vec![Act::StepClock(node, [-3600, 7200, 60][rng.index(3)])],
        44 => vec![Act::Switch(node, [SwitchMode::Works, SwitchMode::Slow][rng.index(2)]), Act::PowerCycle(node)],
        45 => vec![Act::LoseState(node)],
        46 => vec![Act::Pause(node)],
        47 => vec![Act::Resume(node)],
        48 => vec![Act::WrongKey(node, rng.chance(500)), Act::Kill(node), Act::Start(node)],
        49 => {
            let fault = [AgentFault::ReportsRunning, AgentFault::ReportsStopped][rng.index(2)];
            vec![Act::Agent { node, resource: resource(rng), fault: Some(fault) }]
        }
        50 => vec![Act::StartByHand { node, resource: resource(rng) }],
        _ => vec![Act::Switch(node, [SwitchMode::Fails, SwitchMode::Lies][rng.index(2)]), Act::PowerCycle(node)],
    }
}

pub(crate) fn draw_cut(rng: &mut Rng, layout: &Layout, node: usize, link: usize) -> Vec<Act> {
    let nodes = layout.names.len();
    if nodes == 1 {
        return vec![Act::Heal];
    }
    let other = (node + 1 + rng.index(nodes - 1)) % nodes;
    match rng.below(5) {
        0 => vec![Act::Cut { from: node, to: other, link }, Act::Cut { from: other, to: node, link }],
        1 => (0..layout.links.len()).map(|link| Act::Cut { from: node, to: other, link }).collect(),
        2 => vec![Act::Cut { from: node, to: other, link }],
        _ => {
            let side = 1 + rng.index(nodes / 2);
            vec![Act::Split((0..side).map(|step| (node + step) % nodes).collect())]
        }
    }
}

fn draw_cable_fault(rng: &mut Rng, layout: &Layout, node: usize, link: usize, flaps: &mut [u32]) -> Vec<Act> {
    let networks: Vec<usize> = (0..layout.links.len()).filter(|link| layout.interface(*link).is_some()).collect();
    let links = if rng.chance(400) || !networks.contains(&link) { networks } else { vec![link] };
    if rng.chance(500) {
        return links.into_iter().map(|link| Act::Pull { node, link }).collect();
    }
    flaps[node] += 1;
    if flaps[node] > CARRIER_FLAPS_MAX {
        return vec![Act::Heal];
    }
    links.into_iter().map(|link| Act::Plug { node, link }).collect()
}

fn draw_link_fault(rng: &mut Rng, link: usize) -> Act {
    match rng.below(3) {
        0 => Act::Loss { link, permille: [10, 50, 300][rng.index(3)] },
        1 => Act::Delay { link, delay: [ms(2), ms(10), ms(40)][rng.index(3)] },
        _ => Act::Garble { link, permille: 30 },
    }
}

fn draw_command(rng: &mut Rng, node: usize) -> Act {
    match rng.below(12) {
        0..4 => Act::Standby(node),
        4..7 => Act::Takeover(node),
        7..9 => Act::Failback(node),
        9 | 10 => Act::Clear(node),
        _ => Act::Stop(node),
    }
}

fn draw_reload(rng: &mut Rng, layout: &Layout, node: usize) -> Vec<Act> {
    let variant = rng.index(layout.variants.len());
    if rng.chance(300) {
        return vec![Act::Reload(node, variant)];
    }
    (0..layout.names.len()).map(|node| Act::Reload(node, variant)).collect()
}
