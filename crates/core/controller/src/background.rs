//! Defers work that grows with the size of the cluster to another thread of the driver, so that it cannot delay
//! heartbeats.

use hearth_cib::ClusterState;
use std::fmt;
use std::sync::{Arc, LazyLock};

/// The largest product of groups and nodes for which a plan or a status is computed inline. That takes a few tenths of
/// a millisecond.
const INLINE_SIZE_MAX: usize = 256;

/// Returns true if the cluster is so large that plans and replies must be computed in the background.
pub(crate) fn is_large_cluster(state: &ClusterState) -> bool {
    state.model.groups.len() * state.node_order.len() > INLINE_SIZE_MAX
}

type Computation<T> = Box<dyn FnOnce() -> T + Send>;

/// A value that is computed on first access, from data that was captured when it was created. Clones share the result.
pub struct Deferred<T>(Arc<LazyLock<T, Computation<T>>>);

impl<T> Deferred<T> {
    /// Creates a value that `compute` will produce on first access.
    pub fn new(compute: impl FnOnce() -> T + Send + 'static) -> Deferred<T> {
        Deferred(Arc::new(LazyLock::new(Box::new(compute))))
    }

    /// Returns the value, and computes it first if necessary.
    pub fn get(&self) -> &T {
        &self.0
    }
}

impl<T> Clone for Deferred<T> {
    fn clone(&self) -> Deferred<T> {
        Deferred(self.0.clone())
    }
}

impl<T> fmt::Debug for Deferred<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Deferred")
    }
}
