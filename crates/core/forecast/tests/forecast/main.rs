//! The integration tests of `hearth-forecast`.

mod host;
#[path = "../../../../sim/tests/sim/seeds.rs"]
mod seeds;

mod dry_run;
mod options;
mod outline;
mod pacemaker;
mod placement;
mod promotions;
mod risks;
mod rules;
