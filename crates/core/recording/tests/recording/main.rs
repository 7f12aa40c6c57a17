//! The integration tests of `hearth-recording`: round trips, replays, and the detection of damage and divergence.

mod inputs;
mod other_releases;
mod pair;
mod round_trip;
mod untrusted;
