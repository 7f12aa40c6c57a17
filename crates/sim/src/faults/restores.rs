//! Restores a node's disk from an older backup, either while the rest of the cluster is running or while all nodes are
//! off.
//!
//! A node that knows what the restored disk has lost must be present when that node returns, because otherwise the
//! restore cannot be detected (R-LEDGER-3). In a pair, every decision needs both nodes, so a restore may also happen at
//! any moment.

use crate::act::{Act, SwitchMode};
use crate::disk::DiskMode;
use crate::layout::{Layout, ms};
use crate::rng::Rng;
use crate::run::Step;
use std::time::Duration;

/// Adds a backup and a restore of one disk between the other faults, in one run of four.
pub(crate) fn insert_backup_and_restore(rng: &mut Rng, layout: &Layout, steps: &mut Vec<Step>) {
    let nodes = layout.names.len();
    if nodes == 1 || !rng.chance(250) {
        return;
    }

    let node = rng.index(nodes);
    let backup_index = nodes + rng.index(steps.len() + 1 - nodes);
    let restore_index = backup_index + rng.index(steps.len() + 1 - backup_index);
    let restore = match rng.below(3) {
        0 if nodes == 2 => restore_at_any_time(rng, node),
        0 | 1 => restore_in_running_cluster(rng, layout, &steps[..restore_index], node),
        _ => restore_after_power_failure(rng, layout, &steps[..restore_index], node),
    };
    steps.splice(restore_index..restore_index, restore);
    steps.insert(backup_index, step(Act::Backup(node), ms(0)));

    if nodes > 2 {
        // With three nodes, a restored node and a node without state would form a majority that has lost committed
        // changes. Replace the state losses with kills.
        for step in steps {
            if let Act::LoseState(node) = step.act {
                step.act = Act::Kill(node);
            }
        }
    }
}

fn step(act: Act, wait: Duration) -> Step {
    Step { act, wait }
}

fn restore_at_any_time(rng: &mut Rng, node: usize) -> Vec<Step> {
    let mut steps = Vec::new();
    // After a reboot, only the other nodes can reveal the restore.
    if rng.chance(500) {
        steps.push(step(Act::PowerOff(node), rng.duration(ms(0), ms(300))));
    }
    steps.push(step(Act::Restore(node), rng.duration(ms(0), ms(300))));
    steps.push(step(Act::Start(node), rng.duration(ms(0), ms(1500))));
    steps
}

fn restore_in_running_cluster(rng: &mut Rng, layout: &Layout, before: &[Step], node: usize) -> Vec<Step> {
    let mut steps = repair_all(layout, before);
    if rng.chance(500) {
        steps.push(step(Act::PowerOff(node), rng.duration(ms(0), ms(900))));
    }
    steps.push(step(Act::Restore(node), rng.duration(ms(0), ms(900))));
    steps.push(step(Act::Start(node), ms(1000)));
    steps
}

/// Returns steps in which one node is absent while the others change the cluster state. Then all nodes boot at about
/// the same time, and one of those that made the changes has been restored.
fn restore_after_power_failure(rng: &mut Rng, layout: &Layout, before: &[Step], node: usize) -> Vec<Step> {
    let nodes = layout.names.len();
    let absent = (node + 1 + rng.index(nodes - 1)) % nodes;
    let mut steps = repair_all(layout, before);
    if nodes > 2 {
        steps.push(step(Act::PowerOff(absent), ms(900)));
    }

    steps.push(step(Act::Backup(node), ms(0)));
    for _ in 0..1 + rng.below(3) {
        let commands = [Act::Standby(node), Act::Takeover(node)];
        steps.push(step(commands[rng.index(2)].clone(), rng.duration(ms(10), ms(600))));
    }

    steps.push(step(Act::Heal, ms(300)));
    steps.extend((0..nodes).map(|other| step(Act::PowerOff(other), ms(0))));
    steps.push(step(Act::Restore(node), ms(100)));

    // The restored node and the absent node start first, and would elect a leader after 100 ms. A node with the current
    // state starts before warntime (250 ms) has elapsed.
    let mut first = [absent, node];
    first.rotate_left(rng.index(2));
    let others = (0..nodes).filter(|other| !first.contains(other));
    steps.extend(first.iter().map(|node| step(Act::Start(*node), rng.duration(ms(0), ms(20)))));
    steps.push(step(Act::Heal, rng.duration(ms(100), ms(200))));
    steps.extend(others.map(|other| step(Act::Start(other), rng.duration(ms(0), ms(20)))));
    steps.push(step(Act::Heal, ms(1000)));
    steps
}

/// Returns steps after which every node is running, receives heartbeats from all other nodes, and has written its
/// state.
fn repair_all(layout: &Layout, before: &[Step]) -> Vec<Step> {
    let mut acts = vec![Act::Heal];
    for node in 0..layout.names.len() {
        for link in 0..layout.links.len() {
            let affects_cable = |step: &&Step| match step.act {
                Act::Pull { node: step_node, link: step_link } | Act::Plug { node: step_node, link: step_link } => {
                    (step_node, step_link) == (node, link)
                }
                _ => false,
            };
            if before.iter().rev().find(affects_cable).is_some_and(|step| matches!(step.act, Act::Pull { .. })) {
                acts.push(Act::Plug { node, link });
            }
        }
        acts.extend([Act::Resume(node), Act::Thaw(node), Act::WrongKey(node, false), Act::Disk(node, DiskMode::Fast)]);
        acts.extend([Act::Kill(node), Act::Start(node)]);
    }

    let mut steps: Vec<Step> = acts.into_iter().map(|act| step(act, ms(0))).collect();
    // A slow switch could otherwise restart the only node that can detect the restore.
    let has_slow_switch = before.iter().any(|step| matches!(step.act, Act::Switch(_, SwitchMode::Slow)));
    if let Some(last) = steps.last_mut() {
        last.wait = if has_slow_switch { ms(7500) } else { ms(2500) };
    }
    steps
}
