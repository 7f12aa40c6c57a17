//! The integration tests of `hearth-director`.

mod machine;

mod deciding;
mod ldirectord;
mod short;
