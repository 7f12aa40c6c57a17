//! Runs complete clusters under random faults, and checks them from outside (protocol section 8).

mod crm;
mod features;
mod forecast;
mod known_failures;
mod mutants;
mod regressions;
mod runs;
mod standby;
mod syntaxes;
