//! Tests of simulated clusters, each of which checks one rule or the effect of one fault.
//!
//! They share one test program, because each program links the whole daemon, and because one program keeps all cores
//! busy until the last test ends.

mod cluster;
mod crm_cluster;
mod owner;
mod script;

mod absent_peer;
mod agreed_graph;
mod boots;
mod clock;
mod crowd;
mod data;
mod databases;
mod direct_cable;
mod disk_lock;
mod failover_cost;
mod fence_turns;
mod fenced_pairs;
mod findings;
mod groups;
mod hanging_starts;
mod idle_cost;
mod idle_shortcut;
mod incidents;
mod large;
mod lone_node_table;
mod lone_start;
mod lying_fence_device;
mod merge;
mod migration;
mod more_nodes;
mod mounts;
mod notifications;
mod odd_scripts;
mod old_states;
mod outage_records;
mod overrides;
mod own_fence_devices;
mod partial;
mod ping_nodes;
mod poison_pills;
mod promoted;
mod quorum;
mod rare_settings;
pub mod readiness;
mod recovery;
mod replication;
mod restores;
mod reverts;
mod rule_mutants;
mod self_fence;
mod shutdown_risk;
mod sick_services;
mod silent_ports;
mod slow_decisions;
mod stateless;
mod supplies;
mod survivor;
mod timers;
mod two_nodes;
mod versions;
mod voter_change;
mod watchdog;
mod weights;
mod witness;
