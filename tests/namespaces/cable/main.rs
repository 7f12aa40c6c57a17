//! Injects one fault at a time into real daemons on hosts made of namespaces, and measures the client's outage and
//! which hosts answer meanwhile.
//!
//! Each file covers one family of faults. A test creates its hosts, waits until the cluster is stable, injects a fault,
//! and compares the measurements with the limit in docs/figures.md. If the test machine stalled so long that the timing
//! is inconclusive, the run is repeated a few times and then left open in the table. A limit is never relaxed, and
//! every run checks which host served and that no other host did. The results are written to target/cable/table.md.
//!
//! These tests need root and namespaces, and fail without them.

mod absent;
mod addresses;
mod alert;
mod anycast;
mod apply;
mod apply_scripts;
mod arp_table;
mod beside;
mod broken_script;
mod bug_check;
mod cables;
mod clients;
mod clock;
mod commands;
mod configure;
mod conform;
mod crowd;
mod daemon;
mod data;
mod direct_cable;
mod disk;
mod disk_heartbeat;
mod disk_lock;
mod drbd;
mod drill;
mod fence;
mod figures;
mod first_minute;
mod five_nodes;
mod flood;
mod forecast;
mod freeze;
mod full_disk;
mod groups;
mod growth;
mod history;
mod hooks;
mod host_changes;
mod idle;
mod idle_faults;
mod interfaces;
mod ipv6;
mod late_network;
mod matrix;
mod migration;
mod node_checks;
mod node_list;
mod old_kernel;
mod ordering;
mod plan;
mod planned;
mod poison_pill;
mod power;
mod promoted;
mod providers;
mod readiness;
mod real;
mod recording;
mod reload;
mod resources;
mod review;
mod secrets;
mod serial;
mod setup;
mod shared_files;
mod short;
mod silent;
mod slots;
mod soak;
mod standby;
mod start;
mod testbed;
mod three;
mod timers;
mod tutorial;
mod typos;
mod undo;
mod unfencing;
mod upgrade;
mod virtual_mac;
mod web;
mod weights;
mod witness;
