//! The integration tests of `hearth-fencer`.

#[path = "../../../../tests/cargo/tables/table.rs"]
mod table;

mod reload;
mod tables;
mod takeover;
mod time_slots;
