//! The integration tests of `hearth-slots`.

mod fencing;
mod locking;
mod packets;
