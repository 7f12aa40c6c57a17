//! Tests which entries the cluster state accepts and rejects, and their effects.

mod cluster;
#[path = "../../../../../tests/cargo/table.rs"]
mod table;

mod attributes;
mod changes;
mod data;
mod details;
mod graph;
mod in_sync;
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
