//! Draws runs in which the daemons keep outage records. Each fault is repaired before the next, so that it makes one interruption.

use crate::act::{Act, FeatureAct};
use crate::layout::{Layout, LinkKind, address, group, ms, script};
use crate::rng::Rng;
use crate::run::{Run, Step};

/// Draws a cluster with two groups, and a series of faults and commands.
pub fn draw_outages(seed: u64) -> Run {
    let mut rng = Rng::new(seed, "outages");
    let count = 2 + usize::from(seed.is_multiple_of(3));
    let mut layout = Layout::new(count);
    layout.links = vec![LinkKind::Network; 2];
    (layout.records_outages, layout.alerts, layout.stonith) = (true, true, count > 2 || seed % 3 == 1);
    layout.auto_failback = rng.below(2) == 0;
    layout.variants =
        vec![vec![group(&["a"], vec![address("10.0.0.50"), script("web")]), group(&["b"], vec![address("10.0.0.51")])]];

    let all = |act: fn(usize) -> Act| Vec::from_iter((0..count).map(act));
    let mut phases = vec![all(Act::Start)];
    for _ in 0..6 {
        let node = rng.index(count);
        let command = |act| vec![Act::Feature(node, act)];
        phases.extend(match rng.below(10) {
            0 => [vec![Act::PowerOff(node)], vec![]],
            1 => [vec![Act::Stop(node)], vec![]],
            2 => [vec![Act::PowerCycle(node)], vec![]],
            3 => [vec![Act::Pull { node, link: 0 }], vec![Act::Plug { node, link: 0 }]],
            4 => [vec![Act::ResourceDies { node, resource: "web".into() }], vec![Act::Clear(node)]],
            5 => [vec![Act::Standby(node)], vec![Act::Clear(node)]],
            6 => [command(FeatureAct::NodeStandby(node, true)), command(FeatureAct::NodeStandby(node, false))],
            7 => [all(Act::PowerOff), vec![]],
            8 => [all(Act::Stop), vec![]],
            _ => [vec![Act::Kill(node)], vec![]],
        });
        phases.last_mut().into_iter().for_each(|repair| repair.extend(all(Act::Start)));
    }

    let mut steps = Vec::new();
    for phase in phases {
        steps.extend(phase.into_iter().map(|act| Step { act, wait: ms(0) }));
        steps.last_mut().into_iter().for_each(|step| step.wait = rng.duration(ms(7000), ms(9000)));
    }
    Run { seed, layout, steps, lost_nodes: Default::default(), final_node_list: Default::default() }
}
