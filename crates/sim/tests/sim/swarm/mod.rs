//! Whole clusters under random faults, judged from outside (protocol section 8).

mod crm;
mod found;
mod mutants;
mod runs;
mod standby;
