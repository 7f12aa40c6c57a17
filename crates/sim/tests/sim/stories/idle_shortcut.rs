//! An idle daemon skips the evaluations whose result cannot have changed. These tests check that random runs give the
//! same outputs and the same final daemon state when that shortcut is disabled.
//!
//! `HEARTH_SEEDS=0..3000 cargo test -p hearth-sim --test sim idle_shortcut::` runs more seeds.

use crate::seeds::seeds;
use hearth_sim::act::SwitchMode;
use hearth_sim::disk_state::PathMode;
use hearth_sim::layout::{Layout, PowerSupplies, address, filesystem, group, ms, script};
use hearth_sim::run::Run;
use hearth_sim::swarm::{draw_run, run_traced};
use hearth_sim::{Act, Rng, Simulator};
use std::time::Duration;

/// Returns the first trace line that differs with and without the shortcut, and the lines before it.
fn first_difference(run: &Run) -> String {
    let ((_, with_shortcut), (_, without_shortcut)) = (run_traced(run, false, true), run_traced(run, true, true));
    let at = with_shortcut.iter().zip(&without_shortcut).take_while(|(left, right)| left == right).count();
    let before = with_shortcut[at.saturating_sub(5)..at].join("\n");
    let line = |lines: &[String]| lines.get(at).cloned().unwrap_or_else(|| "nothing more".to_owned());
    format!("{before}\n-- with the shortcut:\n{}\n-- without:\n{}", line(&with_shortcut), line(&without_shortcut))
}

fn assert_same_traces(seeds: std::ops::Range<u64>, nodes: Option<usize>) {
    for seed in seeds {
        let run = hearth_sim::swarm::draw_environment(draw_run(seed, nodes));
        let (with_shortcut, without_shortcut) = (run_traced(&run, false, false).0, run_traced(&run, true, false).0);
        assert!(with_shortcut == without_shortcut, "seed {seed} of {nodes:?} nodes:\n{}", first_difference(&run));
    }
}

/// Harm: work that is due, or has become possible, is delayed until the next unrelated event. This also verifies that
/// the cluster state never changes silently, which the agreement checker relies on.
#[test]
fn the_idle_shortcut_changes_no_output() {
    assert_same_traces(seeds(0..110), None);
}

#[test]
fn the_idle_shortcut_changes_no_output_of_a_pair() {
    assert_same_traces(seeds(220..290), Some(2));
}

#[test]
fn the_idle_shortcut_changes_no_output_of_three_nodes() {
    assert_same_traces(seeds(360..390), Some(3));
}

#[test]
fn the_idle_shortcut_changes_no_output_with_non_voters() {
    assert_same_traces(seeds(420..423), Some(9));
}

/// Returns a pair whose protection depends on the seed: a disk lock, poison pills, fence devices, or none.
fn start_pair(seed: u64) -> Simulator {
    let mut layout = Layout::new(2);
    match seed % 4 {
        0 => layout.tiebreaker_disk = true,
        1 => (layout.shared_disk, layout.watchdog, layout.fence_timeout) = (true, Some(ms(3000)), ms(10_000)),
        2 => (layout.supplies, layout.fence_timeout) = (PowerSupplies::BothRequired, ms(6000)),
        _ => (layout.unfenced_takeover, layout.self_fence, layout.alerts) = (None, Some(ms(3000)), true),
    }

    let group_a = group(&["a"], vec![address("10.0.0.50"), script("web")]);
    layout.variants = vec![vec![group_a, group(&["b"], vec![filesystem("/srv")])]];

    let mut world = Simulator::new(layout, seed, None);
    world.site.nodes().for_each(|node| world.act(&Act::Start(node)));
    world.run(ms(4000));
    world
}

/// Draws one of the first `kinds` kinds of fault. The kinds from 10 on include fence device faults and operator fence
/// commands.
fn draw_fault(rng: &mut Rng, kinds: usize) -> Vec<Act> {
    let (node, link) = (rng.index(2), rng.index(2));
    let modes = [PathMode::Works, PathMode::Slow, PathMode::Hangs, PathMode::Broken];
    let switches = [SwitchMode::Works, SwitchMode::Slow, SwitchMode::RespondsLate, SwitchMode::Fails];
    match rng.index(kinds) {
        10 | 11 => vec![Act::Fence(node, 1 - node)],
        12 | 13 => (0..2).map(|side| Act::Supply(node, side, switches[rng.index(4)])).collect(),
        14 | 15 => vec![Act::Heal, Act::Thaw(node), Act::Thaw(1 - node), Act::Start(0), Act::Start(1)],
        0 => vec![Act::Split(vec![0])],
        1 | 2 => vec![Act::Heal, Act::Thaw(node), Act::Thaw(1 - node), Act::Start(0), Act::Start(1)],
        3 => vec![Act::Path(node, modes[rng.index(modes.len())])],
        4 => vec![Act::Kill(node), Act::Start(node)],
        5 => vec![Act::Freeze(node)],
        6 => vec![Act::Pull { node, link }],
        7 => vec![Act::Plug { node, link }, Act::Plug { node, link: 1 - link }],
        8 => vec![Act::ResourceDies { node, resource: ["web", "/srv"][node].to_owned() }],
        _ => vec![Act::Standby(node)],
    }
}

/// Injects `count` faults into a pair. Returns the first difference between an idle loop iteration and the same
/// iteration on a copy of the daemon without the shortcut.
fn find_difference(seed: u64, kinds: usize, count: usize, max_pause: Duration) -> Option<String> {
    let (mut world, mut rng) = (start_pair(seed), Rng::new(seed, "rest"));
    world.compare_with_twins = true;
    for _ in 0..count {
        draw_fault(&mut rng, kinds).iter().for_each(|act| world.act(act));
        world.run(rng.duration(ms(50), max_pause));
    }
    world.violations.into_iter().find(|violation| violation.checker == "rest").map(|violation| violation.text)
}

/// Harm: the idle shortcut postpones work, and no swarm run happens to expose the delay. In seeds 2 and 13, for
/// example, the election timer would start one loop iteration late.
#[test]
fn an_idle_iteration_leaves_the_same_state_as_a_full_one() {
    for seed in seeds(0..16) {
        assert_eq!(find_difference(seed, 10, 10, ms(4000)), None, "seed {seed}");
    }
}

/// Harm: a client that starts to watch receives an old event as if it had just happened.
#[test]
fn the_idle_shortcut_does_not_delay_an_event_from_the_end_of_an_iteration() {
    for seed in [58, 86] {
        assert_eq!(find_difference(seed, 16, 14, ms(6000)), None, "seed {seed}");
    }
}
