//! What a seed draws: a cluster, its files, and the mix of faults that befalls it.

use crate::act::{Act, SwitchMode};
use crate::agent::Flaw;
use crate::disk::DiskMode;
use crate::faults::{blind, features, flapping, lists, rare, restores, stuck, timers};
use crate::layout::{Layout, LinkKind, address, filesystem, group, ms, script};
use crate::rng::Rng;
use crate::swarm::{Run, Step};
use hearth_types::{GroupSpec, RELEASED_WIRE_VERSION, ResourceSpec};
use hearth_wire::NEWEST_VERSION;
use std::time::Duration;

/// Timeout of the watchdogs: with a lease less than four seconds, so that a run sees their resets.
pub(crate) const WATCHDOG: Duration = ms(3000);
/// Carriers that come back, per machine: each doubles the time until the next counts as back.
const FLAPS_MAX: u32 = 2;
/// Machines that vote from the beginning (R-LEDGER-2).
const VOTERS: usize = 7;

/// Returns the cluster and the faults of a seed. `nodes` fixes the size of the cluster.
pub fn draw(seed: u64, nodes: Option<usize>) -> Run {
    features::add(draw_without_features(seed, nodes), false)
}

/// Returns the same run without node checks, hooks and the other optional features.
pub fn draw_without_features(seed: u64, nodes: Option<usize>) -> Run {
    let mut rng = Rng::new(seed, "layout");
    let mut layout = draw_layout(&mut rng, seed, nodes);
    // Most pairs that may not go on by anything else have fence devices, and one in three of the larger clusters.
    let share = match (layout.names.len(), layout.unfenced || layout.tiebreaker) {
        (2, false) => 800,
        (1 | 2, _) => 0,
        _ => 333,
    };
    layout.stonith = Rng::new(seed, "stonith").chance(share);
    layout.fence_agents = Rng::new(seed, "fence agents").chance(500);
    rare::claimed_disk(&mut Rng::new(seed, "claims"), &mut layout);
    // A reset by the watchdog and one by the power switch may meet.
    if layout.stonith && Rng::new(seed, "watchdogs").chance(400) {
        layout.watchdog = Some(WATCHDOG);
    }
    lists::lay_out(&mut Rng::new(seed, "lists"), &mut layout);
    let can_ask = layout.stonith && layout.fence_agents && layout.names.len() == 2;
    layout.starts_alone = can_ask && Rng::new(seed, "wait for all").chance(500);
    let mut rng = Rng::new(seed, "faults");
    let first = layout.names.len() - usize::from(layout.is_to_come);
    let mut steps: Vec<Step> =
        (0..first).map(|node| Step { act: Act::Start(node), then: rng.span(ms(0), ms(300)) }).collect();
    if let Some(last) = steps.last_mut() {
        last.then = if rng.chance(800) { ms(2500) } else { ms(200) };
    }
    if flapping::draw(&mut Rng::new(seed, "flapping"), &mut layout, &mut steps) {
        return Run { seed, layout, steps, lost: Vec::new(), list: None };
    }
    let mut flaps = vec![0; layout.names.len()];
    for _ in 0..4 + rng.below(14) {
        let longest = [ms(30), ms(300), ms(1500)][rng.index(3)];
        for act in draw_acts(&mut rng, &layout, &mut flaps) {
            steps.push(Step { act, then: Duration::ZERO });
        }
        if let Some(last) = steps.last_mut() {
            last.then = rng.span(ms(0), longest);
        }
    }
    // A list of nodes changes while all of its machines are there.
    let lost = if layout.moving.is_some() { Vec::new() } else { draw_lost(&mut rng, &layout) };
    draw_packages(&mut Rng::new(seed, "packages"), &layout, &mut steps);
    draw_forced(&mut Rng::new(seed, "forced"), &mut steps);
    stuck::draw(&mut Rng::new(seed, "stuck"), &layout, &mut steps);
    blind::draw(&mut Rng::new(seed, "blind"), &layout, &mut steps);
    rare::clones(&mut Rng::new(seed, "clones"), &layout, &mut steps);
    rare::hanging_disks(&mut Rng::new(seed, "hanging disks"), &layout, &mut steps);
    rare::paths_to_a_claim(&mut Rng::new(seed, "paths"), &layout, &mut steps);
    rare::late_words(&mut Rng::new(seed, "late words"), &mut layout, &mut steps);
    rare::last_pets(&mut Rng::new(seed, "last pets"), &layout, &mut steps);
    rare::releases(&mut Rng::new(seed, "releases"), &layout, &mut steps);
    rare::deafness(&mut Rng::new(seed, "deafness"), &layout, &mut steps);
    rare::worse(&mut Rng::new(seed, "worse"), &mut steps);
    let list = lists::draw(&mut Rng::new(seed, "changes of the list"), &layout, &mut steps);
    // The last: whoever knows what a disk has forgotten is there when it comes back, with its cables in.
    restores::draw(&mut Rng::new(seed, "restores"), &layout, &mut steps);
    timers::draw(&mut Rng::new(seed, "timers"), &layout, &mut steps);
    Run { seed, layout, steps, lost, list }
}

/// Adds upgrades and downgrades between the wire versions of releases to one run in three (R-WIRE-6).
fn draw_packages(rng: &mut Rng, layout: &Layout, steps: &mut Vec<Step>) {
    if !rng.chance(333) {
        return;
    }
    let versions = u64::from(NEWEST_VERSION - RELEASED_WIRE_VERSION) + 1;
    let version = |rng: &mut Rng| RELEASED_WIRE_VERSION + rng.below(versions) as u8;
    for _ in 0..1 + rng.below(5) {
        let (at, node) = (rng.index(steps.len() + 1), rng.index(layout.names.len()));
        let replaced =
            [(Act::Package(node, version(rng)), ms(0)), (Act::Kill(node), ms(60)), (Act::Start(node), ms(0))];
        // A package may also be put in and come into force with whatever restarts the daemon next.
        let count = if rng.chance(700) { 3 } else { 1 };
        let then = rng.span(ms(0), ms(1500));
        let mut replaced: Vec<Step> = replaced.into_iter().take(count).map(|(act, then)| Step { act, then }).collect();
        if let Some(last) = replaced.last_mut() {
            last.then = then;
        }
        steps.splice(at..at, replaced);
    }
    for node in 0..layout.names.len() {
        let act = Act::Package(node, version(rng));
        steps.insert(0, Step { act, then: Duration::ZERO });
    }
}

/// Some of the agents that are slow have to be killed to stop (R-TAKE-8).
fn draw_forced(rng: &mut Rng, steps: &mut [Step]) {
    for step in steps {
        if let Act::Agent { flaw: flaw @ Some(Flaw::Slow), .. } = &mut step.act
            && rng.chance(500)
        {
            *flaw = Some(Flaw::KillStop);
        }
    }
}

/// A pair that may go on alone sometimes has to; more than two need a majority.
fn draw_lost(rng: &mut Rng, layout: &Layout) -> Vec<usize> {
    let nodes = layout.names.len();
    let spare = if nodes == 2 {
        // A lost one does not give its claim back.
        usize::from(layout.stonith || (layout.unfenced && !layout.tiebreaker && !layout.tiebreaker_disk))
    } else {
        (nodes - 1) / 2
    };
    if spare == 0 || !rng.chance(150) {
        return Vec::new();
    }
    let first = rng.index(nodes);
    (0..1 + rng.index(spare)).map(|step| (first + step) % nodes).collect()
}

fn draw_layout(rng: &mut Rng, seed: u64, nodes: Option<usize>) -> Layout {
    // One in five has three machines, one in 40 four or five, one in 200 six to nine, of which seven vote; some have one.
    let more = match seed {
        _ if seed % 200 == 199 => [9, 6, 8, 7][(seed / 200 % 4) as usize],
        _ if seed % 40 == 39 => [5, 4][(seed / 40 % 2) as usize],
        _ if seed % 5 == 4 => 3,
        _ => 2,
    };
    let nodes = nodes.unwrap_or_else(|| if rng.chance(60) { 1 } else { more });
    let mut layout = Layout::new(nodes);
    layout.tiebreaker = nodes == 2 && seed % 3 == 1;
    layout.unfenced = nodes <= 2 && seed % 5 != 3;
    layout.auto_failback = rng.chance(250);
    layout.ucast = nodes == 2 && rng.chance(600);
    layout.drift = rng.chance(800);
    layout.sealed = seed.is_multiple_of(10);
    layout.alerts = seed.is_multiple_of(4);
    layout.watchdog = rng.chance(150).then_some(WATCHDOG);
    layout.late_watchdog = Rng::new(seed, "late watchdogs").chance(300);
    layout.watches = Rng::new(seed, "watches").chance(500);
    let mut aging = Rng::new(seed, "aging");
    layout.timing.failure_timeout = aging.chance(300).then(|| aging.span(ms(1000), ms(6000)));
    match rng.below(10) {
        0 if nodes == 2 => layout.links.push(LinkKind::Serial { baud: 115_200 }),
        1 if !layout.tiebreaker => layout.links.truncate(1),
        _ => {}
    }
    layout.variants = draw_variants(rng, &layout);
    draw_witness(seed, &mut layout);
    layout
}

/// Of three and more, one in four has a machine that votes and runs nothing.
fn draw_witness(seed: u64, layout: &mut Layout) {
    let mut rng = Rng::new(seed, "witness");
    if layout.names.len() < 3 || !rng.chance(250) {
        return;
    }
    let witness = rng.index(layout.names.len().min(VOTERS));
    layout.witness = Some(witness);
    let (name, other) = (&layout.names[witness], &layout.names[(witness + 1) % layout.names.len()]);
    for group in layout.variants.iter_mut().flatten() {
        group.preferred.retain(|preferred| preferred != name);
        if group.preferred.is_empty() {
            group.preferred.push(other.clone());
        }
    }
}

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
    let first: Vec<GroupSpec> = lists.into_iter().map(|list| group(&preferred(rng), list)).collect();
    let mut more = first.clone();
    more.push(group(&preferred(rng), vec![script("mail"), address("10.0.0.52")]));
    let mut fewer = first.clone();
    if fewer.len() > 1 {
        fewer.pop();
    }
    vec![first, more, fewer]
}

/// One random thing, or two that belong together.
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
        19..22 => cut(rng, layout, node, link),
        22..25 => vec![Act::Heal],
        25..28 => pull(rng, layout, node, link, flaps),
        28 => vec![Act::Ping(node, rng.chance(400))],
        29 => vec![Act::Disk(node, [DiskMode::Slow, DiskMode::Slow, DiskMode::Full][rng.index(3)])],
        30 => vec![Act::Disk(node, DiskMode::Fast)],
        31 => vec![Act::Trouble(node, 300)],
        32 => vec![Act::Trouble(node, 0)],
        33..38 => vec![order(rng, node)],
        38 => reload(rng, layout, node),
        39 => vec![network(rng, link)],
        40 => vec![Act::Replay(20)],
        41 => vec![Act::Dies { node, resource: resource(rng) }],
        42 => {
            let flaw = [Flaw::FailStart, Flaw::FailStop, Flaw::HangStart, Flaw::HangStop, Flaw::Slow][rng.index(5)];
            vec![Act::Agent { node, resource: resource(rng), flaw: Some(flaw) }]
        }
        43 => vec![Act::StepClock(node, [-3600, 7200, 60][rng.index(3)])],
        44 => vec![Act::Switch(node, [SwitchMode::Works, SwitchMode::Slow][rng.index(2)]), Act::PowerCycle(node)],
        45 => vec![Act::LoseState(node)],
        46 => vec![Act::Pause(node)],
        47 => vec![Act::Resume(node)],
        48 => vec![Act::WrongKey(node, rng.chance(500)), Act::Kill(node), Act::Start(node)],
        49 => {
            let flaw = [Flaw::SaysRunning, Flaw::SaysStopped][rng.index(2)];
            vec![Act::Agent { node, resource: resource(rng), flaw: Some(flaw) }]
        }
        50 => vec![Act::ByHand { node, resource: resource(rng) }],
        _ => vec![Act::Switch(node, [SwitchMode::Fails, SwitchMode::Lies][rng.index(2)]), Act::PowerCycle(node)],
    }
}

fn cut(rng: &mut Rng, layout: &Layout, node: usize, link: usize) -> Vec<Act> {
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

fn pull(rng: &mut Rng, layout: &Layout, node: usize, link: usize, flaps: &mut [u32]) -> Vec<Act> {
    let networks: Vec<usize> = (0..layout.links.len()).filter(|link| layout.interface(*link).is_some()).collect();
    let links = if rng.chance(400) || !networks.contains(&link) { networks } else { vec![link] };
    if rng.chance(500) {
        return links.into_iter().map(|link| Act::Pull { node, link }).collect();
    }
    flaps[node] += 1;
    if flaps[node] > FLAPS_MAX {
        return vec![Act::Heal];
    }
    links.into_iter().map(|link| Act::Plug { node, link }).collect()
}

fn network(rng: &mut Rng, link: usize) -> Act {
    match rng.below(3) {
        0 => Act::Loss { link, permille: [10, 50, 300][rng.index(3)] },
        1 => Act::Delay { link, span: [ms(2), ms(10), ms(40)][rng.index(3)] },
        _ => Act::Disorder { link, permille: 30 },
    }
}

fn order(rng: &mut Rng, node: usize) -> Act {
    match rng.below(12) {
        0..4 => Act::Standby(node),
        4..7 => Act::Takeover(node),
        7..9 => Act::Failback(node),
        9 | 10 => Act::Clear(node),
        _ => Act::Stop(node),
    }
}

fn reload(rng: &mut Rng, layout: &Layout, node: usize) -> Vec<Act> {
    let variant = rng.index(layout.variants.len());
    if rng.chance(300) {
        return vec![Act::Reload(node, variant)];
    }
    (0..layout.names.len()).map(|node| Act::Reload(node, variant)).collect()
}
