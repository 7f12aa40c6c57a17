//! The integration tests of `hearth-config`.

mod machine;

mod addressing;
mod definitions;
mod edit;
mod extensions;
mod failing;
mod interfaces;
mod native;
mod parse;
mod resources;
mod secrets;
