//! The agreed state: what is accepted, what is refused, and what comes of it.

mod cluster;
#[path = "../../../../tests/cargo/tables/table.rs"]
mod table;

mod attributes;
mod changes;
mod details;
mod graph;
mod leases;
mod maintenance;
mod members;
mod migration;
mod overrides;
mod placements;
mod random;
mod rules;
mod stateless;
mod versions;
