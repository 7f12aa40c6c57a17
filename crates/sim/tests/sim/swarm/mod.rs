//! Runs complete clusters under random faults, and checks them from outside (protocol section 8).

mod crm;
mod features;
mod forecast;
mod mutants;
mod regressions;
mod runs;
mod standby;
mod syntaxes;
