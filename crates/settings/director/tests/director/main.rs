//! The integration tests of `hearth-director`.

mod environment;

mod decisions;
mod ldirectord;
mod short;
