//! Runs with a few common faults and long pauses. Recovery without an operator, needless restarts and fence retries can
//! be checked only after several seconds without other faults, which the dense runs rarely have.

use crate::act::{Act, SwitchMode};
use crate::layout::{Layout, ms};
use crate::rng::Rng;
use crate::run::{Run, Step};
use std::time::Duration;

/// A pause that is longer than the timeout of any checker.
const PAUSE_AFTER_FAULT: Duration = ms(4500);

/// Returns the cluster of `seed` with one to three faults, and a pause after each.
pub fn draw(seed: u64, nodes: Option<usize>) -> Run {
    let mut layout = crate::generate::draw_without_features(seed, nodes).layout;
    (layout.changing_node, layout.adds_node) = (None, false);

    let mut rng = Rng::new(seed, "sparse");
    let mut steps: Vec<Step> = (0..layout.names.len()).map(|node| step(Act::Start(node), Duration::ZERO)).collect();
    for _ in 0..1 + rng.below(3) {
        add_pause(&mut rng, &mut steps);
        steps.extend(draw_fault(&mut rng, &layout));
    }
    add_pause(&mut rng, &mut steps);

    super::features::add_features(Run { seed, layout, steps, lost_nodes: Vec::new(), final_node_list: None }, true)
}

fn step(act: Act, wait: Duration) -> Step {
    Step { act, wait }
}

fn add_pause(rng: &mut Rng, steps: &mut [Step]) {
    if let Some(last) = steps.last_mut() {
        last.wait += PAUSE_AFTER_FAULT + rng.duration(ms(0), ms(500));
    }
}

fn draw_fault(rng: &mut Rng, layout: &Layout) -> Vec<Step> {
    let node = rng.index(layout.names.len());
    let switches = |mode| (0..layout.names.len()).map(move |node| step(Act::Switch(node, mode), Duration::ZERO));
    match rng.below(8) {
        0 | 1 => vec![step(Act::PowerOff(node), Duration::ZERO)],
        2 => vec![step(Act::Start(node), Duration::ZERO)],
        3 | 4 => vec![step(Act::Kill(node), rng.duration(ms(10), ms(60))), step(Act::Start(node), Duration::ZERO)],
        5 => vec![step(Act::Stop(node), ms(1500)), step(Act::PowerOff(node), Duration::ZERO)],
        // A split during which the fence devices fail for a while.
        _ => {
            let split = step(Act::Split(vec![node]), rng.duration(ms(0), ms(4000)));
            let mut steps: Vec<Step> =
                switches(SwitchMode::Fails).chain([split]).chain(switches(SwitchMode::Works)).collect();
            add_pause(rng, &mut steps);
            steps.push(step(Act::Heal, Duration::ZERO));
            steps
        }
    }
}
