//! Tests of the rules for three or more voters.

mod address_conditions;
mod adoption;
mod every_fault;
mod faults;
mod joining;
mod list_by_command;
mod list_by_reload;
mod list_by_restart;
mod missing_scripts;
mod ping_members;
mod self_acknowledgement;
