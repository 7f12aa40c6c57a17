//! The integration tests of `hearth-director`.

mod machine;

mod decisions;
mod ldirectord;
mod short;
