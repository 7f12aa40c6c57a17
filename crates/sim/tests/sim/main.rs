//! The integration tests of `hearth-sim`.

mod seed_search;
mod seeds;
#[path = "../../../../tests/cargo/table.rs"]
mod table;

mod exhaustive;
mod scenarios;
mod stories;
mod swarm;
