//! The integration tests of `hearth-config`.

mod environment;

mod addressing;
mod definitions;
mod edit;
mod extensions;
mod failure;
mod interfaces;
mod native;
mod node_lines;
mod parse;
mod resources;
mod secrets;
