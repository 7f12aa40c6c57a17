//! Runs with a single repeated or persistent fault: a flapping node, cable or resource, or a failing stop in a cluster
//! with fence devices. Only without other faults can the checkers verify the length of a quarantine, and that the node
//! is fenced.

use crate::act::Act;
use crate::agent::AgentFault;
use crate::layout::{Layout, ms};
use crate::rng::Rng;
use crate::run::Step;
use hearth_types::ResourceKind;

/// The number of failed starts whose retry delays are checked. The last delay is four times as long as the first.
const FAILED_START_COUNT: u32 = 3;
/// The number of times that one node is lost. The third loss quarantines it.
const NODE_LOSS_COUNT: usize = 4;
/// The number of cable pulls, alternating between two nodes. After the last ones, a port counts as restored only after
/// 8 s.
const CABLE_PULL_COUNT: usize = 8;

/// Replaces all other faults with a single repeated or persistent fault, and returns true if it did. This happens in
/// one of 30 runs with two to five nodes, and in one of eight if the nodes have power switches.
pub(crate) fn draw_repeated_fault(rng: &mut Rng, layout: &mut Layout, steps: &mut Vec<Step>) -> bool {
    let permille = if layout.stonith { 125 } else { 33 };
    if !(2..=5).contains(&layout.names.len()) || layout.changing_node.is_some() || !rng.chance(permille) {
        return false;
    }

    let group = layout.variants[0][0].clone();
    let Some(node) = group.preferred_nodes.first().and_then(|name| layout.node(name.as_str())) else { return false };
    let other = (0..layout.names.len()).find(|other| *other != node && layout.witness != Some(*other));
    let script = group.resources.iter().find(|spec| matches!(spec.kind, ResourceKind::Script));
    let (Some(other), Some(script)) = (other, script) else { return false };

    if let Some(last) = steps.last_mut() {
        last.wait = ms(3000);
    }
    let resource = script.id.as_str().to_owned();
    if layout.stonith && rng.chance(700) {
        let fault =
            Act::Agent { node, resource, fault: Some([AgentFault::FailStop, AgentFault::HangStop][rng.index(2)]) };
        steps.extend([(fault, ms(0)), (Act::Standby(node), ms(9000))].map(|(act, wait)| Step { act, wait }));
        return true;
    }

    if rng.chance(300) {
        pull_cables_alternately(rng, [node, other], steps);
        return true;
    }

    layout.auto_failback = true;
    if rng.chance(500) {
        let timeout = rng.duration(ms(900), ms(1500));
        layout.timing.failure_timeout = Some(timeout);
        let fault = Act::Agent { node, resource, fault: Some(AgentFault::FailStart) };
        let total_wait = timeout * ((1 << FAILED_START_COUNT) + 1) + ms(4000);
        let acts = [(fault, ms(0)), (Act::Standby(node), ms(1500)), (Act::Failback(other), total_wait)];
        steps.extend(acts.map(|(act, wait)| Step { act, wait }));
        return true;
    }

    for _ in 0..NODE_LOSS_COUNT {
        steps.push(Step { act: Act::PowerOff(node), wait: rng.duration(ms(1000), ms(2500)) });
        steps.push(Step { act: Act::Start(node), wait: rng.duration(ms(2500), ms(4000)) });
    }
    true
}

/// Unplugs and reconnects the service network on each node in turn, as when a switch is replaced. One of the two is
/// always connected.
fn pull_cables_alternately(rng: &mut Rng, nodes: [usize; 2], steps: &mut Vec<Step>) {
    for index in 0..CABLE_PULL_COUNT {
        let node = nodes[index % 2];
        steps.push(Step { act: Act::Pull { node, link: 0 }, wait: rng.duration(ms(4200), ms(5000)) });
        steps.push(Step { act: Act::Plug { node, link: 0 }, wait: rng.duration(ms(100), ms(2500)) });
    }
}
