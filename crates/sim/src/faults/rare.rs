//! Faults that a uniform random choice would rarely produce or keep for long enough: a duplicate node, a hanging disk,
//! a contested disk lock, a power switch that responds late, and an operator who ends a quarantine.

use crate::act::{Act, SwitchMode};
use crate::disk::DiskMode;
use crate::disk_state::PathMode;
use crate::layout::{Layout, ms};
use crate::rng::Rng;
use crate::run::Step;
use std::time::Duration;

/// A fence timeout that outlasts the response of [`SwitchMode::RespondsLate`].
const LONG_FENCE_TIMEOUT: Duration = ms(6000);

/// Returns a random position in `steps` after the first start of all nodes.
fn random_position(rng: &mut Rng, layout: &Layout, steps: &[Step]) -> usize {
    let nodes = layout.names.len();
    nodes + rng.index(steps.len() + 1 - nodes)
}

/// Adds a second host with the name of a node to one run in eight (R-WIRE-4). It stays for a while, or until the
/// recovery.
pub(crate) fn add_duplicate_node(rng: &mut Rng, layout: &Layout, steps: &mut Vec<Step>) {
    if layout.names.len() < 2 || !rng.chance(125) {
        return;
    }

    let node = rng.index(layout.names.len());
    let from = random_position(rng, layout, steps);
    steps.insert(from, Step { act: Act::Duplicate(node, true), wait: rng.duration(ms(0), ms(1500)) });
    if rng.chance(700) {
        let to = from + 1 + rng.index(steps.len() - from);
        steps.insert(to, Step { act: Act::Duplicate(node, false), wait: rng.duration(ms(0), ms(1500)) });
    }
}

/// Keeps a node from receiving heartbeats although its cables are intact, in one run of seven (R-MEM-6). The cause is a
/// firewall on that node or on all nodes, another program on its port, or a wrong key.
pub(crate) fn add_blocked_heartbeats(rng: &mut Rng, layout: &Layout, steps: &mut Vec<Step>) {
    if layout.names.len() < 2 || !rng.chance(143) {
        return;
    }

    let (node, restarts) = (rng.index(layout.names.len()), rng.chance(500));
    let restart = [Act::Kill(node), Act::Start(node)];
    let on_all_nodes =
        |drops: bool| -> Vec<Act> { (0..layout.names.len()).map(|node| Act::DropHeartbeats(node, drops)).collect() };
    let (mut begins, mut ends) = match rng.below(4) {
        0 => (vec![Act::DropHeartbeats(node, true)], vec![Act::DropHeartbeats(node, false)]),
        1 => (on_all_nodes(true), on_all_nodes(false)),
        2 => (vec![Act::OccupyPort(node, true)], vec![Act::OccupyPort(node, false)]),
        _ => (vec![Act::WrongKey(node, true)], vec![Act::WrongKey(node, false)]),
    };

    // A daemon reads its key only when it starts.
    let is_wrong_key = matches!(begins[0], Act::WrongKey(..));
    if is_wrong_key || restarts {
        begins.extend(restart.clone());
    }
    if is_wrong_key {
        ends.extend(restart);
    }

    let from = random_position(rng, layout, steps);
    let to = from + rng.index(steps.len() - from + 1);
    if rng.chance(500) {
        insert_simultaneous_acts(steps, to, ends, rng.duration(ms(0), ms(1500)));
    }
    insert_simultaneous_acts(steps, from, begins, rng.duration(ms(500), ms(4000)));
}

/// Inserts acts that happen at the same moment, followed by a wait.
fn insert_simultaneous_acts(steps: &mut Vec<Step>, index: usize, acts: Vec<Act>, wait: Duration) {
    let count = acts.len();
    let waits = (1..=count).map(|number| if number == count { wait } else { Duration::ZERO });
    let new_steps: Vec<Step> = acts.into_iter().zip(waits).map(|(act, wait)| Step { act, wait }).collect();
    steps.splice(index..index, new_steps);
}

/// Makes some faults worse. A failing power switch may instead hang or report a success that proves nothing, and a
/// hanging disk may never complete a write.
pub(crate) fn worsen_faults(rng: &mut Rng, steps: &mut [Step]) {
    for step in steps {
        match &mut step.act {
            Act::Switch(_, mode @ SwitchMode::Fails) if rng.chance(600) => {
                *mode = if rng.chance(500) { SwitchMode::Hangs } else { SwitchMode::ProvesNothing };
            }
            Act::Disk(_, mode @ DiskMode::Hangs) if rng.chance(400) => *mode = DiskMode::NeverCompletes,
            _ => {}
        }
    }
}

/// Makes one disk take seconds for each write in one run of six (R-LEDGER-3), for a while or until the recovery.
pub(crate) fn add_hanging_disk(rng: &mut Rng, layout: &Layout, steps: &mut Vec<Step>) {
    if !rng.chance(167) {
        return;
    }

    let node = rng.index(layout.names.len());
    let from = random_position(rng, layout, steps);
    steps.insert(from, Step { act: Act::Disk(node, DiskMode::Hangs), wait: rng.duration(ms(0), ms(1500)) });
    if rng.chance(500) {
        let to = from + 1 + rng.index(steps.len() - from);
        steps.insert(to, Step { act: Act::Disk(node, DiskMode::Fast), wait: ms(0) });
    }
}

/// Kills a frozen daemon shortly before its watchdog expires, in one of three runs with watchdogs. Closing the device
/// delays the reset by a whole timeout (R-LEASE-7). The node is then left alone until about when the others may
/// conclude that it was reset.
pub(crate) fn add_kill_before_reset(rng: &mut Rng, layout: &Layout, steps: &mut Vec<Step>) {
    let Some(timeout) = layout.watchdog_reset_delay().filter(|_| rng.chance(333)) else { return };
    let node = rng.index(layout.names.len());
    let from = random_position(rng, layout, steps);
    let frozen = Step { act: Act::Freeze(node), wait: rng.duration(timeout / 2, timeout) };
    let killed = Step { act: Act::Kill(node), wait: rng.duration(timeout, timeout * 3) };
    steps.splice(from..from, [frozen, killed]);
}

/// Gives a disk tiebreaker to one in six pairs without fence devices, and adds watchdogs to half of those.
pub(crate) fn choose_disk_tiebreaker(rng: &mut Rng, layout: &mut Layout) {
    if layout.names.len() != 2 || layout.stonith || !rng.chance(167) {
        return;
    }
    layout.tiebreaker_disk = true;
    if rng.chance(500) {
        layout.watchdog = Some(WATCHDOG_TIMEOUT);
    }
}

/// Makes the paths to the tiebreaker disk fail, hang or slow down; a write that hangs may land late. Half of the time,
/// a split follows, so that the lock is contested during the fault.
pub(crate) fn add_lock_path_faults(rng: &mut Rng, layout: &Layout, steps: &mut Vec<Step>) {
    if !layout.tiebreaker_disk {
        return;
    }
    for _ in 0..1 + rng.below(4) {
        let node = rng.index(2);
        let mode = [PathMode::Slow, PathMode::Hangs, PathMode::Broken][rng.index(3)];
        let from = random_position(rng, layout, steps);
        steps.insert(from, Step { act: Act::Path(node, mode), wait: rng.duration(ms(0), ms(600)) });
        let mut next = from + 1;
        if rng.chance(500) {
            steps.insert(next, Step { act: Act::Split(vec![node]), wait: rng.duration(ms(0), ms(2500)) });
            next += 1;
        }
        if rng.chance(700) {
            let to = next + rng.index((steps.len() + 1 - next).min(3));
            steps.insert(to, Step { act: Act::Path(node, PathMode::Works), wait: rng.duration(ms(0), ms(1500)) });
        }
    }
}

/// Makes a fence device confirm late in some runs with fence devices. The fence timeout may or may not be long enough
/// for it (R-PAIR-3).
pub(crate) fn add_late_fence_response(rng: &mut Rng, layout: &mut Layout, steps: &mut Vec<Step>) {
    if !layout.stonith || !rng.chance(400) {
        return;
    }
    if rng.chance(700) {
        layout.fence_timeout = LONG_FENCE_TIMEOUT;
    }

    let node = rng.index(layout.names.len());
    let from = random_position(rng, layout, steps);
    steps.insert(from, Step { act: Act::Switch(node, SwitchMode::RespondsLate), wait: ms(0) });
    if rng.chance(500) {
        // Split the cluster, so that the device is actually used.
        let split_time = rng.duration(ms(0), ms(300));
        steps.insert(from + 1, Step { act: Act::Split(vec![node]), wait: split_time });
        let heal_index = from + 2 + rng.index(steps.len() - from - 1);
        steps.insert(heal_index, Step { act: Act::Heal, wait: ms(0) });
    }
}

/// Adds commands that end a quarantine to one run in four, whether or not there is anything to release.
pub(crate) fn add_release_commands(rng: &mut Rng, layout: &Layout, steps: &mut Vec<Step>) {
    if !rng.chance(250) {
        return;
    }
    for _ in 0..1 + rng.below(3) {
        let operator_node = rng.index(layout.names.len());
        let name = if rng.chance(500) {
            rng.pick(&layout.names).as_str().to_owned()
        } else {
            rng.pick(&layout.resources()).id.as_str().to_owned()
        };
        let index = random_position(rng, layout, steps);
        steps.insert(index, Step { act: Act::Release(operator_node, name), wait: ms(0) });
    }
}

/// The timeout of the simulated watchdogs. This timeout plus one lease is less than four seconds, so that resets occur
/// within a run.
pub(crate) const WATCHDOG_TIMEOUT: Duration = ms(3000);
