//! Tests of the rules for a pair without fence devices.

mod attributes;
mod commands;
mod disks;
mod early_stop;
mod faults;
mod idle;
mod reception;
mod reload;
mod restarts;
mod splits;
mod timeline;
mod upgrades;
