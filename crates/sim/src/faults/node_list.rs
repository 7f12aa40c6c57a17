//! Adds or removes one node between the other faults, either by editing and reloading each ha.cf or by `hearth node
//! add` and `hearth node remove`.
//!
//! The operator may leave the change incomplete, or reverse it. During the recovery, the operator makes all files equal
//! and lets every daemon load them.

use crate::act::Act;
use crate::layout::{Layout, LinkKind, ms};
use crate::rng::Rng;
use crate::run::Step;
use crate::world::Simulator;
use hearth_api::Request;
use hearth_types::NodeName;

/// Chooses a node to add or remove in one of ten clusters with at least two nodes. Nodes are removed only from clusters
/// of four or more.
pub(crate) fn choose_changing_node(rng: &mut Rng, layout: &mut Layout) {
    let nodes = layout.names.len();
    if nodes < 2 || !rng.chance(100) {
        return;
    }

    if nodes >= 4 && rng.chance(500) {
        let others: Vec<usize> = (0..nodes).filter(|node| layout.witness != Some(*node)).collect();
        let removed = *rng.pick(&others);
        layout.changing_node = Some(removed);
        // haresources must not name the removed node, or the daemons would reject the new ha.cf.
        let (name, other) = (layout.names[removed].clone(), layout.names[(removed + 1) % nodes].clone());
        for group in layout.variants.iter_mut().flatten() {
            group.preferred_nodes.retain(|preferred| *preferred != name);
            if group.preferred_nodes.is_empty() {
                group.preferred_nodes.push(other.clone());
            }
        }
        return;
    }

    layout.changing_node = Some(nodes);
    layout.adds_node = true;
    layout.names.push(NodeName::new(&char::from(b'a' + nodes as u8).to_string()));
    // Unicast paths and serial lines connect only two nodes.
    layout.ucast = false;
    layout.links.retain(|link| matches!(link, LinkKind::Network));
}

/// Inserts the steps of the change, either together or spread between the other faults. Returns the final list of
/// nodes.
pub(crate) fn insert_node_list_change(rng: &mut Rng, layout: &Layout, steps: &mut Vec<Step>) -> Option<Vec<usize>> {
    let changing = layout.changing_node?;
    let all: Vec<usize> = (0..layout.names.len()).collect();
    let remaining_nodes: Vec<usize> = all.iter().copied().filter(|node| *node != changing).collect();
    let is_added = layout.adds_node;
    let change = if is_added {
        add_node(rng, layout, &all, &remaining_nodes)
    } else {
        remove_node(rng, &remaining_nodes, changing)
    };
    let from = insert_steps(rng, layout, steps, 0, change);

    // A running cluster of three cannot shrink to a pair.
    let is_reversed = rng.chance(200) && remaining_nodes.len() > 2;
    if is_reversed {
        let reversal = if is_added {
            remove_node(rng, &remaining_nodes, changing)
        } else {
            edit_lists_and_start(rng, &all, &all, changing)
        };
        insert_steps(rng, layout, steps, from, reversal);
    }
    Some(if is_added == is_reversed { remaining_nodes } else { all })
}

/// Inserts `new_steps` in order, no earlier than index `from`. Returns the index at which the insertion began.
fn insert_steps(rng: &mut Rng, layout: &Layout, steps: &mut Vec<Step>, from: usize, new_steps: Vec<Step>) -> usize {
    let first = from.max(layout.names.len());
    let first = first.min(steps.len());
    let start = first + rng.index(steps.len() + 1 - first);
    if rng.chance(500) {
        steps.splice(start..start, new_steps);
        return start;
    }

    let mut index = start;
    for step in new_steps {
        index += rng.index(steps.len().saturating_sub(index).min(4) + 1);
        steps.insert(index, step);
        index += 1;
    }
    start
}

fn step_with_random_delay(rng: &mut Rng, act: Act) -> Step {
    let longest = [ms(30), ms(300), ms(1500)][rng.index(3)];
    Step { act, wait: rng.duration(ms(0), longest) }
}

fn add_node(rng: &mut Rng, layout: &Layout, all: &[usize], others: &[usize]) -> Vec<Step> {
    let changing = all.len() - 1;
    // An ha.cf with `tiebreaker` cannot list a third node, so that line must be removed by hand.
    if layout.tiebreaker || layout.tiebreaker_disk || rng.chance(500) {
        return edit_lists_and_start(rng, others, all, changing);
    }
    let targets: Vec<usize> = (0..1 + rng.index(3)).map(|_| *rng.pick(others)).collect();
    let mut steps: Vec<Step> =
        targets.into_iter().map(|target| step_with_random_delay(rng, Act::NodeAdd(target, changing))).collect();
    let index = rng.index(steps.len() + 1);
    steps.insert(index, step_with_random_delay(rng, Act::Start(changing)));
    steps
}

fn remove_node(rng: &mut Rng, others: &[usize], changing: usize) -> Vec<Step> {
    if rng.chance(500) {
        let targets: Vec<usize> = (0..1 + rng.index(3)).map(|_| *rng.pick(others)).collect();
        return targets
            .into_iter()
            .map(|target| step_with_random_delay(rng, Act::NodeRemove(target, changing)))
            .collect();
    }
    let mut steps = vec![Step { act: Act::Stop(changing), wait: rng.duration(ms(0), ms(1500)) }];
    steps.extend(edit_lists(rng, others, others));
    steps
}

/// Returns steps that write `names` to the ha.cf of each `edited` node, and start one node at a random point in that
/// sequence.
fn edit_lists_and_start(rng: &mut Rng, edited: &[usize], names: &[usize], node_to_start: usize) -> Vec<Step> {
    let mut steps = edit_lists(rng, edited, names);
    let index = rng.index(steps.len() + 1);
    steps.insert(index, step_with_random_delay(rng, Act::Start(node_to_start)));
    steps
}

fn edit_lists(rng: &mut Rng, edited: &[usize], names: &[usize]) -> Vec<Step> {
    let mut remaining = edited.to_vec();
    let mut steps = Vec::new();
    while !remaining.is_empty() {
        let node = remaining.swap_remove(rng.index(remaining.len()));
        // The operator forgets some nodes until the recovery phase.
        if rng.chance(850) {
            steps.push(step_with_random_delay(rng, Act::SetNodeList(node, names.to_vec())));
        }
    }
    steps
}

/// Performs the operator's next action towards completing the change of the node list. Called once a second during the
/// recovery.
pub(crate) fn complete_node_list_change(world: &mut Simulator, second: usize) {
    let Some(list) = world.site.final_node_list.clone() else { return };
    if let Some(removed) = world.site.layout.changing_node.filter(|changing| !list.contains(changing)) {
        decommission_node(world, &list, removed, second);
    }

    for node in list.iter().copied() {
        let is_final_list = |world: &Simulator, names: &[NodeName]| {
            names.len() == list.len() && list.iter().all(|node| names.contains(&world.site.layout.names[*node]))
        };
        let host = &world.site.hosts[node];
        if !is_final_list(world, &host.config.cluster.nodes) {
            world.act(&Act::SetNodeList(node, list.clone()));
        } else if host.is_responsive() && !is_final_list(world, &host.node_list) {
            let variant = host.variant;
            world.reload_variant(node, variant);
            restart_if_no_quorum(world, node, second);
        }
    }
}

/// Restarts a daemon that has no quorum, every fifth second. Its status tells the operator that only a restart can load
/// the new list.
fn restart_if_no_quorum(world: &mut Simulator, node: usize, second: usize) {
    if second % 5 == 4 && world.site.status(node).is_some_and(|status| !status.quorum) {
        world.act(&Act::Kill(node));
        world.act(&Act::Start(node));
    }
}

/// Performs the next step in decommissioning a node: stops its daemon, then switches it off, then confirms that it is
/// off.
fn decommission_node(world: &mut Simulator, list: &[usize], removed: usize, second: usize) {
    let host = &world.site.hosts[removed];
    if host.is_responsive() {
        world.request(removed, Request::Stop);
    } else if host.powered {
        world.power_off(removed);
    } else if host.pending_resets == 0 {
        let operator_node = list[second % list.len()];
        world.act(&Act::ConfirmOff(operator_node, removed));
    }
}
