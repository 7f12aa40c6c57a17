//! How machines agree on an order of entries: its beginning, its epochs, who takes part.

#[path = "../../../../tests/cargo/tables/table.rs"]
mod table;

mod again;
mod epochs;
mod founding;
mod founding_table;
mod members;
mod roles;
