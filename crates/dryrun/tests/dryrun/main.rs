//! The integration tests of `hearth-dryrun`.

mod host;
#[path = "../../../sim/tests/sim/seeds.rs"]
mod seeds;

mod dry_run;
mod options;
mod outline;
mod pacemaker;
mod placement;
mod promotions;
mod rules;
