//! A beat at rest leaves out what could only judge the same again: random worlds come to the same, output by
//! output and with all that every daemon knows at the end, if no daemon ever rests.
//!
//! `HEARTH_SEEDS=0..3000 cargo test -p hearth-sim --test sim rest::` looks at more of them.

use crate::seeds::seeds;
use hearth_sim::act::SwitchMode;
use hearth_sim::layout::{Layout, Supplies, address, filesystem, group, ms, script};
use hearth_sim::shared::PathMode;
use hearth_sim::swarm::{Run, draw, traced};
use hearth_sim::{Act, Rng, World};
use std::time::Duration;

/// The first lines in which the two differ, with what stands before them.
fn difference(run: &Run) -> String {
    let ((_, rests), (_, restless)) = (traced(run, false, true), traced(run, true, true));
    let at = rests.iter().zip(&restless).take_while(|(one, other)| one == other).count();
    let before = rests[at.saturating_sub(5)..at].join("\n");
    let line = |lines: &[String]| lines.get(at).cloned().unwrap_or_else(|| "nothing more".to_owned());
    format!("{before}\n-- at rest:\n{}\n-- without:\n{}", line(&rests), line(&restless))
}

fn comes_to_the_same(seeds: std::ops::Range<u64>, nodes: Option<usize>) {
    for seed in seeds {
        let run = draw(seed, nodes);
        let (rests, restless) = (traced(&run, false, false).0, traced(&run, true, false).0);
        assert!(rests == restless, "seed {seed} of {nodes:?} machines:\n{}", difference(&run));
    }
}

/// Harm: what is due, or has become possible, is not done before something else happens. Holds, too, that no record
/// changes without a word, which the checker of agreement goes by.
#[test]
fn a_beat_at_rest_leaves_nothing_out() {
    comes_to_the_same(seeds(0..110), None);
}

#[test]
fn a_beat_at_rest_of_a_pair_leaves_nothing_out() {
    comes_to_the_same(seeds(220..290), Some(2));
}

#[test]
fn a_beat_at_rest_of_three_leaves_nothing_out() {
    comes_to_the_same(seeds(360..390), Some(3));
}

#[test]
fn a_beat_at_rest_of_more_than_vote_leaves_nothing_out() {
    comes_to_the_same(seeds(420..423), Some(9));
}

/// Two machines, of which a fence device, a disk or nothing decides what may be taken.
fn pair(seed: u64) -> World {
    let mut layout = Layout::new(2);
    match seed % 4 {
        0 => layout.tiebreaker_disk = true,
        1 => (layout.shared_disk, layout.watchdog, layout.fence_timeout) = (true, Some(ms(3000)), ms(10_000)),
        2 => (layout.supplies, layout.fence_timeout) = (Supplies::BothCount, ms(6000)),
        _ => (layout.unfenced, layout.self_fence, layout.alerts) = (true, Some(ms(3000)), true),
    }
    let of_a = group(&["a"], vec![address("10.0.0.50"), script("web")]);
    layout.variants = vec![vec![of_a, group(&["b"], vec![filesystem("/srv")])]];
    let mut world = World::new(layout, seed, None);
    world.site.nodes().for_each(|node| world.act(&Act::Start(node)));
    world.run(ms(4000));
    world
}

/// One of so many kinds of things; those from ten on befall fence devices and are ordered by people.
fn befalls(rng: &mut Rng, kinds: usize) -> Vec<Act> {
    let (node, link) = (rng.index(2), rng.index(2));
    let modes = [PathMode::Works, PathMode::Slow, PathMode::Hangs, PathMode::Broken];
    let switches = [SwitchMode::Works, SwitchMode::Slow, SwitchMode::SaysLate, SwitchMode::Fails];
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
        8 => vec![Act::Dies { node, resource: ["web", "/srv"][node].to_owned() }],
        _ => vec![Act::Standby(node)],
    }
}

/// In what a turn at rest differs from the same turn of a clone that does not rest, while so much befalls a pair.
fn differs(seed: u64, kinds: usize, times: usize, longest: Duration) -> Option<String> {
    let (mut world, mut rng) = (pair(seed), Rng::new(seed, "rest"));
    world.twins = true;
    for _ in 0..times {
        befalls(&mut rng, kinds).iter().for_each(|act| world.act(act));
        world.run(rng.span(ms(50), longest));
    }
    world.complaints.into_iter().find(|complaint| complaint.checker == "rest").map(|complaint| complaint.text)
}

/// Harm: what a rest leaves out is done later than it would have been, and no world of the swarm happens to show it, as of
/// seeds 2 and 13 an election that was counted from the next turn on.
#[test]
fn a_turn_at_rest_leaves_the_daemon_as_any_other_turn() {
    for seed in seeds(0..16) {
        assert_eq!(differs(seed, 10, 10, ms(4000)), None, "seed {seed}");
    }
}

/// Harm: who begins to watch is told of an event as if it had just happened.
#[test]
fn an_event_at_the_end_of_a_turn_is_news_much_later_because_of_a_rest() {
    for seed in [58, 86] {
        assert_eq!(differs(seed, 16, 14, ms(6000)), None, "seed {seed}");
    }
}
