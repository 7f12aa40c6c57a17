//! Builds clusters that are configured by resources.crm.

use hearth_sim::layout::{Layout, ms};
use hearth_sim::{Mutant, Simulator};

/// Returns a settled cluster with fencing that runs the resources in `crm`.
pub fn cluster(crm: &str, nodes: usize, seed: u64, mutant: Option<Mutant>) -> Simulator {
    Simulator::with_healthy_cluster(layout(crm, nodes), seed, mutant)
}

/// Returns a layout with fencing for the resources in `crm`, with short timeouts and monitor intervals.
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
