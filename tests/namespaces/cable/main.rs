//! Real daemons on machines made of namespaces, one fault at a time: what a client feels, and who answers meanwhile.
//!
//! Each file is a family of faults.  A test makes its machines, waits until they are quiet, does one thing to them, and
//! compares what was measured with the limit in docs/figures.md.  A run whose time this machine stalled too long to let
//! anybody judge is repeated a few times, then left open in the table; a bound is never loosened, and who served, and
//! that nobody else did, is judged always.  Figures go to target/cable/table.md.
//!
//! Needs root and namespaces, and fails without them.

mod absent;
mod addresses;
mod alert;
mod anycast;
mod apply;
mod arp_table;
mod bench;
mod beside;
mod board;
mod bug_check;
mod cables;
mod claim;
mod clients;
mod clock;
mod conform;
mod crowd;
mod daemon;
mod disk;
mod drbd;
mod drill;
mod fence;
mod figures;
mod flood;
mod forecast;
mod freeze;
mod full_disk;
mod groups;
mod growth;
mod history;
mod hooks;
mod idle;
mod interfaces;
mod ipv6;
mod keys;
mod list;
mod many;
mod matrix;
mod migration;
mod node_checks;
mod old_kernel;
mod orders;
mod pill;
mod places;
mod plan;
mod planned;
mod power;
mod promoted;
mod providers;
mod real;
mod recording;
mod reload;
mod resources;
mod rested;
mod rewrite;
mod secrets;
mod serial;
mod setup;
mod short;
mod silent;
mod soak;
mod standby;
mod start;
mod three;
mod timers;
mod tutorial;
mod typos;
mod upgrade;
mod virtual_mac;
mod witness;
