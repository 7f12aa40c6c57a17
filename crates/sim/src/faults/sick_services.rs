//! Draws runs in which a check fails, and a restart repairs it on some nodes only.

use crate::act::{Act, FeatureAct};
use crate::agent::AgentFault;
use crate::layout::{Layout, address, check, group, ms, script};
use crate::rng::Rng;
use crate::run::{Run, Step};
use hearth_types::ResourceSpec;

/// Draws a cluster with one checked service, and failures of that service among other faults and commands.
pub fn draw_sick_services(seed: u64) -> Run {
    let mut rng = Rng::new(seed, "sick services");
    let count = 2 + usize::from(seed.is_multiple_of(3));
    let mut layout = Layout::new(count);
    (layout.stonith, layout.auto_failback) = (count > 2 || seed % 3 == 1, rng.below(2) == 0);
    let monitored = [script("web"), check("page")].map(|spec| ResourceSpec { monitor: Some(ms(500)), ..spec });
    layout.variants = vec![vec![group(&["a"], [address("10.0.0.50")].into_iter().chain(monitored).collect())]];

    let mut steps = Vec::from_iter((0..count).map(|node| Step { act: Act::Start(node), wait: ms(1500) }));
    for _ in 0..20 {
        let node = rng.index(count);
        let page = |fault| Act::Agent { node, resource: "page".into(), fault };
        let dies = |resource: &str| Act::ResourceDies { node, resource: resource.into() };
        let acts = match rng.below(12) {
            0..=2 => vec![page(Some(AgentFault::HangStart)), dies("page")],
            3 => vec![page(Some(AgentFault::HangStart)), dies("web")],
            4 => vec![dies("page")],
            5 | 6 => vec![page(None), Act::Clear(node)],
            7 => vec![Act::PowerCycle(node)],
            8 => vec![Act::Kill(node), Act::Start(node)],
            9 => vec![Act::Standby(node)],
            roll => vec![Act::Feature(node, FeatureAct::NodeStandby(node, roll == 10))],
        };
        steps.extend(acts.into_iter().map(|act| Step { act, wait: ms(0) }));
        steps.last_mut().into_iter().for_each(|step| step.wait = rng.duration(ms(100), ms(3000)));
    }
    Run { seed, layout, steps, lost_nodes: Default::default(), final_node_list: Default::default() }
}
