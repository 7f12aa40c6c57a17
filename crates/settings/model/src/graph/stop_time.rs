//! The time that a node may need to stop everything in order.

use crate::graph::cycles::WaitGraph;
use crate::graph::{Graph, Vertex};
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;
use hearth_types::{ResourceModel, ResourceSpec};

impl Graph {
    /// Returns the sum of the stop timeouts along the longest chain of stops that wait for each other, assuming that one node runs
    /// everything. Addresses count as zero.
    pub fn longest_stop_time(&self, model: &ResourceModel) -> Duration {
        let mut waits = WaitGraph::default();
        let mut timeouts = Vec::new();
        for group in &model.groups {
            let vertices: Vec<Vertex> = group.resources.iter().map(Vertex::from_spec).collect();
            vertices.windows(2).for_each(|pair| waits.add_edge(&pair[0], &pair[1]));
            for (vertex, spec) in vertices.iter().zip(&group.resources) {
                timeouts.push((waits.intern(vertex), self.stop_timeout(spec)));
                if vertex.promoted {
                    waits.add_edge(&Vertex { promoted: false, ..vertex.clone() }, vertex);
                }
            }
        }
        self.0.stop_edges().for_each(|(vertex, edge)| waits.add_edge(&vertex, &edge.other));

        let mut total = vec![Duration::ZERO; waits.len()];
        timeouts.into_iter().for_each(|(number, timeout)| total[number] = timeout);
        for number in waits.topological_order().into_iter().rev() {
            let before = waits.awaited(number).iter().map(|awaited| total[*awaited]).max();
            total[number] = total[number].saturating_add(before.unwrap_or_default());
        }

        total.into_iter().max().unwrap_or_default()
    }

    fn stop_timeout(&self, spec: &ResourceSpec) -> Duration {
        match self.operations(spec) {
            _ if spec.address().is_some() => Duration::ZERO,
            Some(operations) => operations.applied_to(spec).timeouts.stop,
            None => spec.timeouts.stop,
        }
    }
}
