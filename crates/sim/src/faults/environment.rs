//! Varies what surrounds a drawn run: the default router, switch ports that forward nothing, and the operator's choice about
//! data. The other generators always draw no router and a written `unfenced_takeover`, so that their regression seeds keep
//! their timing.

use super::features::steps_with_final_pause;
use crate::act::Act;
use crate::layout::{Layout, SERVICE_LINK, ms};
use crate::rng::Rng;
use crate::run::Run;
use crate::third_machines::RouterMode;

/// Returns the run with a random environment, and in half of the runs with faults of that environment.
pub fn draw_environment(mut run: Run) -> Run {
    vary_layout(&mut Rng::new(run.seed, "environment"), &mut run.layout);

    let mut rng = Rng::new(run.seed, "silent ports");
    // A restore is placed so that the cluster can detect it, and a further fault could prevent that.
    let has_restore = run.steps.iter().any(|step| matches!(step.act, Act::Restore(_)));
    if has_restore || run.layout.names.len() < 2 || rng.chance(500) {
        return run;
    }

    // An adoption must not be disturbed, so the faults begin after the first long pause.
    let first = run.steps.iter().position(|step| step.wait >= ms(2000)).map_or(run.steps.len(), |index| index + 1);
    for _ in 0..1 + rng.below(2) {
        let mut index = first + rng.index(run.steps.len() + 1 - first);
        for acts in draw_incident(&mut rng, &run.layout) {
            let (longest, count) = (*rng.pick(&[ms(300), ms(1500), ms(6000)]), acts.len());
            run.steps.splice(index..index, steps_with_final_pause(acts, rng.duration(ms(0), longest)));
            index += count;
            if rng.chance(300) {
                index += rng.index(run.steps.len() + 1 - index);
            }
        }
    }
    run
}

fn vary_layout(rng: &mut Rng, layout: &mut Layout) {
    layout.default_router = rng.chance(750);
    // Without the line, a pair continues on silence. That must not become possible where the run relies on waiting.
    if rng.chance(600) && (layout.allows_unfenced() || layout.prevents_split_brain()) {
        layout.unfenced_takeover = (layout.tiebreaker && rng.chance(300)).then_some(false);
    }

    layout.majority_unfenced_takeover = layout.majority_unfenced_takeover.or(rng.chance(500).then_some(false));

    let is_data = rng.chance(500);
    let resources = layout.variants.iter_mut().flatten().flat_map(|group| &mut group.resources);
    resources.filter(|spec| spec.id.as_str() == "db").for_each(|spec| spec.is_declared_data = is_data);
}

/// Returns the stages of one incident. The acts of a stage happen at the same moment.
fn draw_incident(rng: &mut Rng, layout: &Layout) -> Vec<Vec<Act>> {
    let (nodes, node) = (0..layout.names.len(), rng.index(layout.names.len()));
    let other = (node + 1) % nodes.len();
    let links: Vec<usize> = match rng.chance(800) {
        true => (0..layout.links.len()).filter(|link| layout.has_switch(*link)).collect(),
        false => vec![SERVICE_LINK],
    };
    let ports = |node, is_silent| Vec::from_iter(links.iter().map(|&link| Act::SilentPort { node, link, is_silent }));
    let switch = |is_silent| Vec::from_iter(nodes.clone().flat_map(|node| ports(node, is_silent)));
    let boot = [ports(node, true), vec![Act::Start(node)]].concat();
    let router_fault = Act::Router(*rng.pick(&[RouterMode::Slow, RouterMode::Lossy, RouterMode::Fails]));
    let router_repair = vec![Act::Router(RouterMode::Works)];

    match rng.below(10) {
        0..3 => vec![ports(node, true), ports(node, false)],
        3 => vec![switch(true), switch(false)],
        4 | 5 => vec![vec![Act::PowerOff(node)], boot, ports(node, false)],
        6 => vec![vec![Act::Stop(node)], vec![Act::PowerOff(node)], boot, ports(node, false)],
        7 => {
            let outage = vec![Act::PowerOff(node), Act::PowerOff(other)];
            vec![vec![Act::Stop(node)], outage, boot, vec![Act::Start(other)], ports(node, false)]
        }
        8 => vec![vec![router_fault], vec![Act::PowerOff(node)], vec![Act::Start(node)], router_repair],
        _ => vec![vec![router_fault], router_repair],
    }
}
