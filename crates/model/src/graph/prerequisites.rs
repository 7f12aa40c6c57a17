//! Finds the actions that must complete before another one can.
//!
//! Starts cannot wait for each other in a cycle, and neither can stops. A cycle is therefore possible only if a stop
//! waits for a start. Whether such a cycle exists depends on which actions are pending, so it can be checked only when
//! the stop is due.

use crate::graph::{Action, EdgeStrength, Graph, Vertex};
use alloc::collections::BTreeSet;
use alloc::vec;
use alloc::vec::Vec;

impl Graph {
    /// Returns the pending actions that an action waits for, directly or indirectly, together with the action itself.
    pub fn prerequisites(
        &self,
        vertex: &Vertex,
        action: Action,
        is_pending: impl Fn(&Vertex, Action) -> bool,
    ) -> Vec<(Vertex, Action)> {
        let (mut stack, mut seen, mut found) = (vec![(vertex.clone(), action)], BTreeSet::new(), Vec::new());
        while let Some((vertex, action)) = stack.pop() {
            let Some(resource) = self.0.resources.get(&vertex.resource) else { continue };
            if !seen.insert((vertex.clone(), action)) {
                continue;
            }

            let (edges, is_pending) = (&resource.roles[usize::from(vertex.promoted)].0, is_pending(&vertex, action));
            let (neighbour, other_role) = match action {
                Action::Start => (&resource.previous, vertex.promoted),
                Action::Stop => (&resource.next, !vertex.promoted),
            };
            stack.extend(neighbour.iter().map(|name| (Vertex { resource: name.clone(), ..vertex }, action)));
            stack.extend(other_role.then(|| (Vertex { promoted: !vertex.promoted, ..vertex.clone() }, action)));

            // Follow a mandatory stop edge even if this stop is not pending, because a stop must also wait for the
            // dependents of a dependent that is already stopped. Likewise, a vertex that seems to be running must
            // restart if its predecessor does.
            let awaited = edges.awaited_by(action).iter().filter(|edge| match edge.strength {
                EdgeStrength::Exclusive => false,
                EdgeStrength::Mandatory if (action, edge.action) == (Action::Stop, Action::Stop) => true,
                _ => is_pending || edge.propagates,
            });
            stack.extend(awaited.map(|edge| (edge.other.clone(), edge.action)));

            if is_pending {
                stack.extend((action == Action::Start).then(|| (vertex.clone(), Action::Stop)));
                found.push((vertex, action));
            }
        }
        found
    }
}
