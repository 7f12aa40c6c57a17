//! Tests of resource operations with this node's agents. Few of them need much CPU time, so one program runs them all
//! concurrently. Tests that affect the whole process are in `reaper`, and those that need networks are in `net`.

mod mounts;
mod namespaces;
mod support;

mod adoption;
mod broken_scripts;
mod busy;
mod calls;
mod checks;
mod containers;
mod disks;
mod fence;
mod filesystem;
mod mail;
mod mount_adoption;
mod mount_guards;
mod named_scripts;
mod ocf;
mod queue;
mod readiness;
mod reload;
mod scripts;
mod services;
mod shipped;
mod time_limits;
mod umbrella_units;
mod unit_readiness;
mod units;
mod units_external;
mod unknown;
mod unreliable_status;
mod upgrades;
mod watched_units;
