//! The integration tests of `hearth-membership`.

mod samples;
#[path = "../../../../../tests/cargo/table.rs"]
mod table;

mod liveness;
mod peers;
mod tables;
