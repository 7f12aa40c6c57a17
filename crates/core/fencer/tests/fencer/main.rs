//! The integration tests of `hearth-fencer`.

#[path = "../../../../../tests/cargo/table.rs"]
mod table;

mod fence;
mod reload;
mod tables;
mod takeover;
mod time_slots;
