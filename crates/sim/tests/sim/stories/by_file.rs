//! Clusters that run what resources.crm says.

use hearth_sim::layout::{Layout, ms};
use hearth_sim::{Mutant, World};

/// Machines that can fence each other run what that file says.
pub fn cluster(crm: &str, nodes: usize, seed: u64, mutant: Option<Mutant>) -> World {
    World::settled(layout(crm, nodes), seed, mutant)
}

pub fn layout(crm: &str, nodes: usize) -> Layout {
    let mut layout = Layout::new(nodes);
    layout.stonith = true;
    let variant = layout.add_crm(crm);
    for spec in layout.variants[variant].iter_mut().flat_map(|group| &mut group.resources) {
        spec.timeouts = hearth_types::OpTimeouts {
            start: ms(1000),
            stop: ms(1000),
            monitor: ms(1000),
            notify: None,
            migrate: None,
        };
        spec.monitor = Some(ms(2000));
    }
    layout
}
