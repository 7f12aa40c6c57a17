//! Work that grows with the cluster, handed to the driver: the thread that beats does not do it.

use hearth_cib::Record;
use std::fmt;
use std::sync::{Arc, LazyLock};

/// Groups times nodes up to which a plan or a status is made at once: a few tenths of a millisecond.
const SMALL: usize = 256;

/// Whether plans and answers by this record are made [`Later`].
pub(crate) fn is_large(record: &Record) -> bool {
    record.model.groups.len() * record.node_order.len() > SMALL
}

type Make<T> = Box<dyn FnOnce() -> T + Send>;

/// A value that whoever asks for it first makes, of what was known when this was. Copies share it.
pub struct Later<T>(Arc<LazyLock<T, Make<T>>>);

impl<T> Later<T> {
    /// What `make` makes.
    pub fn new(make: impl FnOnce() -> T + Send + 'static) -> Later<T> {
        Later(Arc::new(LazyLock::new(Box::new(make))))
    }

    /// Makes it, unless that is done.
    pub fn get(&self) -> &T {
        &self.0
    }
}

impl<T> Clone for Later<T> {
    fn clone(&self) -> Later<T> {
        Later(self.0.clone())
    }
}

impl<T> fmt::Debug for Later<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Later")
    }
}
