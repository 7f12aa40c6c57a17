//! Generates a cluster with a replicated database, and a sequence of faults.

use crate::act::{Act, FeatureAct};
use crate::database::DATABASE;
use crate::disk::DiskMode;
use crate::generate::draw_cut;
use crate::layout::{Layout, address, database, group, ms};
use crate::rng::Rng;
use crate::run::{Run, Step};

/// Returns a layout whose only group is a database and its address. A pair has fence devices.
pub fn database_layout(nodes: usize, witness: Option<usize>) -> Layout {
    let mut layout = Layout::new(nodes);
    (layout.witness, layout.stonith) = (witness, nodes == 2);
    layout.variants = vec![vec![group(&["a"], vec![database(), address("10.0.0.50")])]];
    layout
}

/// Returns the run of a seed: a pair with a witness, a pair with fence devices, three nodes or five. `nodes` fixes the
/// size of the cluster.
pub fn draw_replication(seed: u64, nodes: Option<usize>) -> Run {
    let mut rng = Rng::new(seed, "replication");
    let nodes = nodes.unwrap_or([3, 2, 3, 2, 3, 2, 3, 5][(seed % 8) as usize]);
    let mut layout = database_layout(nodes, (nodes == 3 && seed.is_multiple_of(4)).then_some(2));
    layout.stonith |= rng.chance(200);
    layout.fence_agents = rng.chance(600);
    layout.starts_without_peer = nodes == 2 && layout.fence_agents && rng.chance(700);
    (layout.drift, layout.auto_failback) = (rng.chance(800), rng.chance(250));
    (layout.driver_monitors, layout.batches_results) = (rng.chance(500), rng.chance(300));

    let mut steps = draw_boots(&mut rng, nodes);
    let wait = if rng.chance(900) { ms(2500) } else { ms(200) };
    steps.push(Step { act: Act::Heal, wait });
    let may_force = rng.chance(150);
    for _ in 0..3 + rng.below(8) {
        steps.extend(draw_fault(&mut rng, &layout, may_force));
    }
    Run { seed, layout, steps, lost_nodes: Vec::new(), final_node_list: None }
}

fn draw_step(rng: &mut Rng, act: Act) -> Step {
    let longest = *rng.pick(&[ms(30), ms(300), ms(1500), ms(3000)]);
    Step { act, wait: rng.duration(ms(0), longest) }
}

/// Starts all nodes, beginning with a random one.
fn draw_boots(rng: &mut Rng, nodes: usize) -> Vec<Step> {
    let first = rng.index(nodes);
    (0..nodes).map(|offset| draw_step(rng, Act::Start((first + offset) % nodes))).collect()
}

/// Returns one fault or command. Most are repaired at once, so that the next one finds a primary and its replicas.
fn draw_fault(rng: &mut Rng, layout: &Layout, may_force: bool) -> Vec<Step> {
    let nodes = layout.names.len();
    let (node, other, link) = (rng.index(nodes), rng.index(nodes), rng.index(layout.links.len()));
    let feature = |act| Act::Feature(node, act);
    let (faults, repair) = match rng.below(28) {
        0..4 => (vec![Act::PowerOff(node)], Act::Start(node)),
        4..6 => (vec![Act::Kill(node)], Act::Start(node)),
        6..8 => (vec![Act::Freeze(node)], Act::Thaw(node)),
        8 => (vec![Act::Pause(node)], Act::Resume(node)),
        9..12 => (draw_cut(rng, layout, node, link), Act::Heal),
        12..15 => (vec![feature(FeatureAct::StallReplication(true))], feature(FeatureAct::StallReplication(false))),
        15..17 => (vec![Act::ResourceDies { node, resource: DATABASE.into() }], Act::Heal),
        17 => (vec![Act::LoseState(node)], Act::Start(node)),
        18..20 => (vec![feature(FeatureAct::Move(DATABASE.into(), other))], Act::Heal),
        20 => (vec![feature(FeatureAct::NodeStandby(other, true))], feature(FeatureAct::NodeStandby(other, false))),
        21 => (vec![Act::Stop(node)], Act::Start(node)),
        22 => (vec![Act::Disk(node, DiskMode::Slow)], Act::Disk(node, DiskMode::Fast)),
        23 | 24 if may_force => (vec![Act::PowerOff(other), feature(FeatureAct::Promote(node))], Act::Start(other)),
        23 | 24 => (Vec::new(), Act::Start(node)),
        kind => {
            let power_losses = (0..nodes).map(|offset| Act::PowerOff((node + offset) % nodes));
            let acts = if kind == 25 { vec![feature(FeatureAct::StopAll)] } else { power_losses.collect() };
            let steps: Vec<Step> = acts.into_iter().map(|act| draw_step(rng, act)).collect();
            return [steps, draw_boots(rng, nodes)].concat();
        }
    };
    let repair = rng.chance(700).then_some(repair);
    faults.into_iter().chain(repair).map(|act| draw_step(rng, act)).collect()
}
