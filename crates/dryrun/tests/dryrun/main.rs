//! The integration tests of `hearth-dryrun`.

mod host;

mod dry_run;
mod options;
mod outline;
mod pacemaker;
mod placement;
mod rules;
