//! The integration tests of `hearth-wire`.

mod samples;

mod channel;
mod decoders;
mod vectors;
