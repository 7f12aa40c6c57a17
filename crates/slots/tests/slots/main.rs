//! The integration tests of `hearth-slots`.

mod board;
mod claims;
mod keepers;
