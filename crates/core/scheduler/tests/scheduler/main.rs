//! The integration tests of `hearth-scheduler`.

#[path = "../../../../sim/tests/sim/seeds.rs"]
mod seeds;
mod story;

mod cases;
mod checks;
mod constraints;
mod explanation;
mod random;
