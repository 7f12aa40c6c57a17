//! The forecast of the status, compared with what really happens when each node loses power.

use crate::hunt::in_parallel;
use crate::seeds::seeds;
use crate::swarm::runs::nodes;
use hearth_control::{GroupView, LossView, Status};
use hearth_sim::layout::ms;
use hearth_sim::swarm::{draw, draw_sparse};
use hearth_sim::{Act, FeatureAct, Rng, World, crm, story};
use hearth_types::{Instance, Timestamp};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// The time for a cluster to come to rest, or to fail over.
const SETTLED_WITHIN: Duration = ms(12_000);

/// Returns true for an act whose lasting effect the nodes can observe. A power switch that will fail at its next use, an agent
/// that will fail at its next start, and random packet loss are beyond any forecast.
fn is_observable(act: &Act) -> bool {
    use FeatureAct::{Check, Move, NodeStandby};
    matches!(
        act,
        Act::Start(_)
            | Act::PowerOff(_)
            | Act::PowerCycle(_)
            | Act::Stop(_)
            | Act::Ping(..)
            | Act::Pull { .. }
            | Act::Plug { .. }
            | Act::Path(..)
            | Act::Dies { .. }
            | Act::Standby(_)
            | Act::Takeover(_)
            | Act::Failback(_)
            | Act::Clear(_)
            | Act::Feature(_, Check(..) | Move(..) | NodeStandby(..))
    )
}

/// Returns a cluster of haresources after some of the faults and commands that a seed draws.
fn with_haresources(seed: u64) -> World {
    let mut run = if seed.is_multiple_of(2) { draw(seed, nodes()) } else { draw_sparse(seed, nodes()) };
    (run.layout.moving, run.layout.is_to_come) = (None, false);
    let mut world = World::new(run.layout, seed, None);
    world.switch_on();
    world.run(ms(4000));
    let count = Rng::new(seed, "forecast").span(ms(0), ms(12)).as_millis() as usize;
    for step in run.steps.iter().filter(|step| is_observable(&step.act)).take(count) {
        world.act(&step.act);
        world.run(step.then.min(ms(1500)));
    }
    world
}

/// Returns a cluster of a drawn resources.crm, in which one node may be off or in standby.
fn with_crm(seed: u64) -> World {
    let design = crm::draw(seed, nodes()).design;
    let mut world = crm::new_world(&design.text(), design.nodes, seed, true, None);
    world.switch_on();
    world.run(SETTLED_WITHIN);
    let node = seed as usize / 4 % design.nodes;
    match seed % 4 {
        0 => world.act(&Act::PowerOff(node)),
        1 => world.act(&Act::Feature(node, FeatureAct::NodeStandby(node, true))),
        _ => {}
    }
    world
}

fn statuses(world: &World) -> impl Iterator<Item = Status> {
    world.site.nodes().filter(|node| world.site.machines[*node].awake()).filter_map(|node| world.site.status(node))
}

/// Returns the node on which at least as many members of a group are running as in `before`.
fn owner(world: &World, before: &Status, group: &GroupView) -> Option<String> {
    let running =
        |status: &Status| status.resources.iter().filter(|it| it.group == group.id && it.state == "started").count();
    statuses(world).find_map(|status| {
        let now = status.groups.iter().find(|it| it.id == group.id)?;
        (now.node.as_ref() == Some(&status.local) && running(&status) >= running(before)).then_some(status.local)
    })
}

/// Returns true if a group is part of a clone, and another part in the same role is running.
fn is_covered_by_other_instance(world: &World, group: &GroupView) -> bool {
    let is_other = |it: &GroupView| it.state == "started" && name_and_role(&it.id) == name_and_role(&group.id);
    name_and_role(&group.id).0 != group.id && statuses(world).any(|status| status.groups.iter().any(is_other))
}

/// Returns true if a promotable clone has a stopped instance. It has no score, so the forecast does not count on its promotion.
fn has_unscored_instance(status: &Status) -> bool {
    let is_promotable = |name| status.groups.iter().any(|it| name_and_role(&it.id) == (name, true));
    status
        .groups
        .iter()
        .any(|it| it.state != "started" && matches!(name_and_role(&it.id), (name, false) if is_promotable(name)))
}

/// Returns true if neither node is preferred for a group. The number of their groups then decides, and that depends on which group
/// became free first.
fn is_tie(group: &GroupView, nodes: [&Option<String>; 2]) -> bool {
    !group.preferred.is_empty()
        && nodes.iter().all(|node| node.as_ref().is_some_and(|node| !group.preferred.contains(node)))
}

/// Powers off each node in turn. Returns the first difference from the forecast, and counts the kinds of forecast that came true.
fn compare(mut world: World, counts: &[AtomicUsize; 2]) -> Option<String> {
    world.run(SETTLED_WITHIN);
    let all: Vec<Status> = statuses(&world).filter(|status| status.quorum && status.dc.is_some()).collect();
    let status = all.first()?;
    // The forecast is about one cluster at rest.
    if all.iter().any(|other| other.dc != status.dc)
        || status.groups.iter().any(|it| matches!(it.state.as_str(), "starting" | "stopping"))
    {
        return None;
    }
    let told = |world: &World, text: String| {
        Some(format!("{text}\n{}{}", story::told(&world.site, Timestamp::ZERO, false), story::now(&world.site)))
    };
    let forecast = |status: &Status| status.groups.iter().map(|group| group.losses.clone()).collect::<Vec<_>>();
    if let Some(other) = all.iter().find(|other| forecast(other) != forecast(status)) {
        let (one, two) = (forecast(status), forecast(other));
        return told(&world, format!("{} and {} disagree: {one:?} and {two:?}", status.local, other.local));
    }

    for lost in all.iter().map(|status| &status.local) {
        let mut after = world.fork()?;
        after.act(&Act::PowerOff(after.site.layout.node(lost)?));
        // A watchdog proves a node off only after twice its timeout, and a margin.
        after.run(SETTLED_WITHIN + after.site.layout.reset_after().unwrap_or_default() * 3);
        for group in status.groups.iter().filter(|group| group.state == "started") {
            let (loss, real) = (group.losses.iter().find(|loss| loss.node == *lost), owner(&after, status, group));
            // The manual names the two cases in which the node can differ. Even then, a promised failover must happen.
            let has_roles = status.groups.iter().any(|it| name_and_role(&it.id).1);
            let runs_on =
                |node: &Option<String>| real == *node || (has_roles && real.is_some()) || is_tie(group, [node, &real]);
            let is_true = match loss {
                None => runs_on(&group.node) || (real.is_none() && is_covered_by_other_instance(&after, group)),
                Some(LossView { reason: None, successor, .. }) => runs_on(successor),
                // A node without its ping nodes takes over, but probably reaches no client.
                Some(LossView { reason: Some(reason), .. }) => {
                    real.is_none() || reason.contains("ping nodes") || has_unscored_instance(status)
                }
            };
            if !is_true {
                return told(
                    &after,
                    format!("without {lost}, {} runs on {real:?}; the forecast was {loss:?}", group.id),
                );
            }
            if let Some(loss) = loss {
                counts[usize::from(loss.reason.is_some())].fetch_add(1, Ordering::Relaxed);
            }
        }
    }
    None
}

fn require_true_forecasts(usual: u64, build: fn(u64) -> World) {
    let (survey, counts) = (std::env::var("HEARTH_SURVEY").is_ok(), Default::default());
    let failed =
        in_parallel(seeds(0..usual), |seed| compare(build(seed), &counts), if survey { usize::MAX } else { 1 });
    for (seed, text) in &failed {
        println!("{seed}: {}", if survey { text.lines().next().unwrap_or_default() } else { text });
    }
    let [failovers, risks] = counts.map(AtomicUsize::into_inner);
    println!("{failovers} predicted failovers and {risks} predicted outages came true");
    assert!(failed.is_empty(), "the forecast is wrong for the seeds {:?}", failed.keys());
    assert!(std::env::var("HEARTH_SEEDS").is_ok() || (failovers > 0 && risks > 0), "the seeds test too little");
}

/// Harm: the status is healthy, a node dies, and nothing takes over.
#[test]
fn the_forecast_for_haresources_comes_true() {
    require_true_forecasts(60, with_haresources);
}

#[test]
fn the_forecast_for_crm_comes_true() {
    require_true_forecasts(30, with_crm);
}

/// Harm: only the standby knows that it cannot fence the owner.
#[test]
fn a_failing_fence_device_degrades_the_status_of_every_node() {
    let mut world = crm::new_world("primitive web Dummy\nlocation home web 10: b", 2, 1, true, None);
    world.act(&Act::Switch(1, hearth_sim::act::SwitchMode::Fails));
    world.switch_on();
    world.run(SETTLED_WITHIN);
    assert_eq!(statuses(&world).count(), 2);
    for status in statuses(&world) {
        assert_eq!(status.health, "degraded", "{}", status.summary);
        assert!(status.groups[0].risk().is_some_and(|loss| loss.node == "b" && !loss.is_configured));
    }
    crate::stories::readiness::assert_published(&world, 0, "cannot-fence");
}

/// In this seed, the standby has lost both cables and is heard only over the disk. It would not take over.
#[test]
fn a_standby_without_any_link_is_no_standby() {
    assert_eq!(compare(with_haresources(1046), &Default::default()), None);
}

/// Returns the configured name in the id of a group, and whether the group is a promoted role.
fn name_and_role(id: &str) -> (&str, bool) {
    let (name, instance) = Instance::split(id);
    (name, instance.is_promoted())
}
