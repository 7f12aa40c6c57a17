//! Orders to the agents of this machine, and what comes of them. Few of them use the processor, so one program runs them all
//! side by side; what belongs to a whole process is in `reaper`, and what needs networks in `net`.

mod apart;
mod mounts;
mod support;

mod adoption;
mod busy;
mod checks;
mod disks;
mod doubts;
mod fence;
mod filesystem;
mod mount_guards;
mod ocf;
mod queue;
mod reload;
mod scripts;
mod services;
mod shipped;
mod units;
mod units_foreign;
mod unknown;
mod watched;
