//! The integration tests of `hearth-runtime`.

#[path = "../../../../core/wire/tests/wire/samples/mod.rs"]
#[allow(dead_code, reason = "only the heartbeat is of use here")]
mod samples;

mod config;
mod director;
mod stored;
