//! The rules of two machines, without a device that could turn one off.

mod at_rest;
mod attributes;
mod disks;
mod early_stop;
mod faults;
mod hearing;
mod orders;
mod reload;
mod restarts;
mod splits;
mod timeline;
mod upgrades;
