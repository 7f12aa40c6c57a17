//! Tests of the replicated log: founding, epochs and membership.

#[path = "../../../../../tests/cargo/table.rs"]
mod table;

mod epochs;
mod founding;
mod founding_table;
mod members;
mod roles;
mod serialization;
mod upgrade;
