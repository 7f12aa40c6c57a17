//! The forecast of the status, compared with what really happens when each node loses power.

use crate::seed_search::search_seeds_in_parallel;
use crate::seeds::seeds;
use crate::swarm::runs::requested_node_count;
use hearth_api::{GroupView, LossView, Status};
use hearth_sim::layout::ms;
use hearth_sim::swarm::{draw_run, draw_sparse};
use hearth_sim::{Act, FeatureAct, Rng, Simulator, crm, timeline};
use hearth_types::{Instance, Timestamp};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// The time that a cluster needs to settle, or to fail over.
const SETTLE_TIME: Duration = ms(12_000);

/// Returns true if the nodes can observe the lasting effect of an action. No forecast can predict random packet loss,
/// or a power switch or agent that will fail at its next use.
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
            | Act::ResourceDies { .. }
            | Act::Standby(_)
            | Act::Takeover(_)
            | Act::Failback(_)
            | Act::Clear(_)
            | Act::Feature(_, Check(..) | Move(..) | NodeStandby(..))
    )
}

/// Returns a cluster of haresources after some of the faults and commands that a seed draws.
fn random_haresources_cluster(seed: u64) -> Simulator {
    let draw = if seed.is_multiple_of(2) { draw_run } else { draw_sparse };
    let mut run = hearth_sim::swarm::draw_environment(draw(seed, requested_node_count()));
    (run.layout.changing_node, run.layout.adds_node) = (None, false);
    let mut world = Simulator::new(run.layout, seed, None);
    world.power_on_all();
    world.run(ms(4000));

    let count = Rng::new(seed, "forecast").duration(ms(0), ms(12)).as_millis() as usize;
    for step in run.steps.iter().filter(|step| is_observable(&step.act)).take(count) {
        world.act(&step.act);
        world.run(step.wait.min(ms(1500)));
    }
    world
}

/// Returns a cluster of a drawn resources.crm, in which one node may be off or in standby.
fn random_crm_cluster(seed: u64) -> Simulator {
    let design = crm::draw_plan(seed, requested_node_count()).design;
    let mut world = crm::new_world(&design.text(), design.nodes, seed, true, None);
    world.power_on_all();
    world.run(SETTLE_TIME);

    let node = seed as usize / 4 % design.nodes;
    match seed % 4 {
        0 => world.act(&Act::PowerOff(node)),
        1 => world.act(&Act::Feature(node, FeatureAct::NodeStandby(node, true))),
        _ => {}
    }
    world
}

fn statuses(world: &Simulator) -> impl Iterator<Item = Status> {
    world.site.nodes().filter(|node| world.site.hosts[*node].is_responsive()).filter_map(|node| world.site.status(node))
}

/// Returns the node on which at least as many members of a group are running as in `before`.
fn find_group_owner(world: &Simulator, before: &Status, group: &GroupView) -> Option<String> {
    let running = |status: &Status| {
        status.resources.iter().filter(|resource| resource.group == group.id && resource.state == "started").count()
    };
    statuses(world).find_map(|status| {
        let now = status.groups.iter().find(|view| view.id == group.id)?;
        (now.node.as_ref() == Some(&status.local) && running(&status) >= running(before)).then_some(status.local)
    })
}

/// Returns true if a group is part of a clone, and another part in the same role is running.
fn is_covered_by_other_instance(world: &Simulator, group: &GroupView) -> bool {
    let is_other = |view: &GroupView| view.state == "started" && name_and_role(&view.id) == name_and_role(&group.id);
    name_and_role(&group.id).0 != group.id && statuses(world).any(|status| status.groups.iter().any(is_other))
}

/// Returns true if a promotable clone has a stopped instance. It has no score, so the forecast does not count on its promotion.
fn has_unscored_instance(status: &Status) -> bool {
    let is_promotable = |name| status.groups.iter().any(|view| name_and_role(&view.id) == (name, true));
    status
        .groups
        .iter()
        .any(|view| view.state != "started" && matches!(name_and_role(&view.id), (name, false) if is_promotable(name)))
}

/// Returns true if a group prefers neither of the two nodes. The node with fewer groups then gets it, so the result
/// depends on the order in which the groups were released.
fn is_tie(group: &GroupView, nodes: [&Option<String>; 2]) -> bool {
    !group.preferred.is_empty()
        && nodes.iter().all(|node| node.as_ref().is_some_and(|node| !group.preferred.contains(node)))
}

/// Powers off each node in turn. Returns the first difference from the forecast, and counts the kinds of forecast that came true.
fn find_forecast_mismatch(mut world: Simulator, counts: &[AtomicUsize; 2]) -> Option<String> {
    world.run(SETTLE_TIME);
    let views: Vec<Status> = statuses(&world).filter(|status| status.quorum && status.dc.is_some()).collect();
    let status = views.first()?;

    // The forecast applies only to a single, settled cluster.
    let is_split = views.iter().any(|other| other.dc != status.dc);
    let is_changing = status.groups.iter().any(|view| matches!(view.state.as_str(), "starting" | "stopping"));
    if is_split || is_changing {
        return None;
    }

    let failure_report = |world: &Simulator, text: String| {
        Some(format!(
            "{text}\n{}{}",
            timeline::format_events(&world.site, Timestamp::ZERO, false),
            timeline::format_state(&world.site)
        ))
    };
    let forecast = |status: &Status| status.groups.iter().map(|group| group.losses.clone()).collect::<Vec<_>>();
    if let Some(other) = views.iter().find(|other| forecast(other) != forecast(status)) {
        let (first, second) = (forecast(status), forecast(other));
        return failure_report(
            &world,
            format!("{} and {} disagree: {first:?} and {second:?}", status.local, other.local),
        );
    }

    for lost in views.iter().map(|status| &status.local) {
        let mut after = world.fork()?;
        after.act(&Act::PowerOff(after.site.layout.node(lost)?));
        // A watchdog proves a node off only after twice its timeout, and a margin.
        let watchdog_time = after.site.layout.watchdog_reset_delay().unwrap_or_default() * 3;
        // A node without its ping nodes skips its first time slot for fencing, and waits for that of its peer.
        let skips_time_slot = status.nodes.iter().any(|node| node.pings.is_some_and(|(reached, _)| reached == 0));
        let fencing_time = after.site.layout.fence_timeout * if skips_time_slot { 3 } else { 0 };
        after.run(SETTLE_TIME + watchdog_time + fencing_time);

        for group in status.groups.iter().filter(|group| group.state == "started") {
            let loss = group.losses.iter().find(|loss| loss.node == *lost);
            let actual = find_group_owner(&after, status, group);
            // The manual names the two cases in which the node can differ. Even then, a promised failover must happen.
            let has_roles = status.groups.iter().any(|view| name_and_role(&view.id).1);
            let runs_on = |node: &Option<String>| {
                actual == *node || (has_roles && actual.is_some()) || is_tie(group, [node, &actual])
            };
            let is_correct = match loss {
                None => runs_on(&group.node) || (actual.is_none() && is_covered_by_other_instance(&after, group)),
                Some(LossView { reason: None, successor, .. }) => runs_on(successor),
                // A node without its ping nodes takes over, but probably reaches no client.
                Some(LossView { reason: Some(reason), .. }) => {
                    actual.is_none() || reason.contains("ping nodes") || has_unscored_instance(status)
                }
            };

            if !is_correct {
                return failure_report(
                    &after,
                    format!("without {lost}, {} runs on {actual:?}; the forecast was {loss:?}", group.id),
                );
            }
            if let Some(loss) = loss {
                counts[usize::from(loss.reason.is_some())].fetch_add(1, Ordering::Relaxed);
            }
        }
    }
    None
}

fn assert_forecasts_come_true(default_count: u64, build: fn(u64) -> Simulator) {
    let (survey, counts) = (std::env::var("HEARTH_SURVEY").is_ok(), Default::default());
    let failed = search_seeds_in_parallel(
        seeds(0..default_count),
        |seed| find_forecast_mismatch(build(seed), &counts),
        if survey { usize::MAX } else { 1 },
    );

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
    assert_forecasts_come_true(60, random_haresources_cluster);
}

#[test]
fn the_forecast_for_crm_comes_true() {
    assert_forecasts_come_true(30, random_crm_cluster);
}

/// Harm: only the standby knows that it cannot fence the owner.
#[test]
fn a_failing_fence_device_degrades_the_status_of_every_node() {
    let mut world = crm::new_world("primitive web Dummy\nlocation home web 10: b", 2, 1, true, None);
    world.act(&Act::Switch(1, hearth_sim::act::SwitchMode::Fails));
    world.power_on_all();
    world.run(SETTLE_TIME);

    assert_eq!(statuses(&world).count(), 2);
    for status in statuses(&world) {
        assert_eq!(status.health, "degraded", "{}", status.summary);
        assert!(status.groups[0].unsurvivable_loss().is_some_and(|loss| loss.node == "b" && !loss.is_configured));
    }
    crate::stories::readiness::assert_published(&world, 0, "cannot-fence");
}

/// In this seed, the standby has lost both cables, and its heartbeats arrive only over the disk. It would not take
/// over.
#[test]
fn a_node_without_any_link_does_not_count_as_a_standby() {
    assert_eq!(find_forecast_mismatch(random_haresources_cluster(1046), &Default::default()), None);
}

/// In this seed, the only standby is quarantined. It would still take over.
#[test]
fn a_quarantined_node_counts_as_a_standby() {
    assert_eq!(find_forecast_mismatch(random_haresources_cluster(2412), &Default::default()), None);
}

/// In this seed, no node reaches the ping node and fencing is slow, so the failover takes a long time.
#[test]
fn a_node_without_its_ping_nodes_fences_in_a_later_time_slot() {
    assert_eq!(find_forecast_mismatch(random_haresources_cluster(3978), &Default::default()), None);
}

/// Returns the configured name in the id of a group, and whether the group is a promoted role.
fn name_and_role(id: &str) -> (&str, bool) {
    let (name, instance) = Instance::split(id);
    (name, instance.is_promoted())
}
