//! The rules of three and more voters.

mod address_conditions;
mod adoption;
mod every_fault;
mod faults;
mod joining;
mod list_by_order;
mod list_by_reload;
mod list_by_restart;
mod missing_scripts;
mod own_vote;
mod ping_members;
