//! The table of all directives of ha.cf.

use super::legacy;
use super::rules::Scope::{Equal, Hashed, Local, Paired, Shared};
use super::rules::{Directive, Reload, directive};
use crate::ClusterConfig;
use alloc::string::String;

/// Each directive with its scope, reload rule, parser and form. The order of the `Equal` entries is part of the digest.
pub(crate) static DIRECTIVES: &[Directive] = &[
    // Nodes and times
    directive("cluster", Hashed, CLUSTER, |r, line| r.file.cluster.name = line.value().text.into())
        .single()
        .free_form(),
    directive("node", Hashed, IMPLIED, |r, line| r.add_nodes(line)).repeatable(),
    directive("witness", Hashed, IMPLIED, |r, line| r.add_nodes(line)).repeatable(),
    directive("keepalive", Shared, TIMES, |r, line| r.store_time(line)),
    directive("deadtime", Shared, TIMES, |r, line| r.store_time(line)),
    directive("warntime", Local, TIMES, |r, line| r.store_time(line)),
    directive("initdead", Local, TIMES, |r, line| r.store_time(line)),
    directive("deadping", Shared, TIMES, |r, line| r.store_time(line)),
    directive("max_outage", Shared, TIMES, |r, line| r.store_time(line)),
    directive("worst_pause", Shared, TIMES, |r, line| r.store_time(line)),
    directive("carrier_grace", Shared, TIMES, |r, line| r.parse_carrier_grace(line)),
    // Heartbeat paths and ping nodes
    directive("udpport", Hashed, IMPLIED, |r, line| r.parse_port_or_baud(line)).single(),
    directive("bcast", Paired, IMPLIED, |r, line| r.parse_path_or_ping(line)).repeatable(),
    directive("udp", Paired, IMPLIED, |r, line| r.parse_path_or_ping(line)).repeatable(),
    directive("mcast", Paired, IMPLIED, |r, line| r.parse_path_or_ping(line)).repeatable(),
    directive("mcast6", Paired, IMPLIED, |r, line| r.parse_path_or_ping(line)).repeatable(),
    directive("ucast", Paired, IMPLIED, |r, line| r.parse_path_or_ping(line)).repeatable(),
    directive("ucast6", Paired, IMPLIED, |r, line| r.parse_path_or_ping(line)).repeatable(),
    directive("serial", Paired, IMPLIED, |r, line| r.parse_path_or_ping(line)).repeatable(),
    directive("disk", Paired, IMPLIED, |r, line| r.parse_path_or_ping(line)).repeatable(),
    directive("baud", Hashed, IMPLIED, |r, line| r.parse_port_or_baud(line)).single(),
    directive("ping", Hashed, PING_NODES, |r, line| r.parse_path_or_ping(line)).repeatable(),
    directive("ping6", Hashed, PING_NODES, |r, line| r.parse_path_or_ping(line)).repeatable(),
    directive("ping_group", Hashed, PING_NODES, |r, line| r.parse_path_or_ping(line)).repeatable(),
    directive("wire_version", Shared, WIRE_VERSION, |r, line| r.parse_wire_version(line)).single(),
    directive("trusted_network", Shared, IMPLIED, |r, line| r.set_boolean(line, |file, on| file.trusts_network = on))
        .single(),
    // Takeover and fencing
    directive("gate", Hashed, GATE, |r, line| r.set_boolean(line, |file, on| file.cluster.gate = on)).single(),
    directive("watchdog", Local, WATCHDOG, |r, line| r.parse_watchdog(line)),
    directive("self_fence", Local, SELF_FENCE, |r, line| r.parse_self_fence(line)),
    directive("stonith", Paired, FENCE_DEVICES, |r, line| r.parse_stonith(line)).repeatable().free_form(),
    directive("stonith_host", Paired, FENCE_DEVICES, |r, line| r.parse_stonith_host(line)).repeatable().quoted(),
    directive("tiebreaker", Paired, TIEBREAKER, |r, line| r.parse_tiebreaker(line)),
    directive("unfenced_takeover", Hashed, PERMITS, |r, line| r.parse_unfenced_takeover(line)).single(),
    directive("quorum", Equal(quorum_digest), PERMITS, |r, line| r.parse_quorum(line)).single(),
    directive("wait_for_all", Equal(wait_for_all_digest), WAIT_FOR_ALL, |r, line| r.parse_wait_for_all(line)).single(),
    // Resources and addresses
    directive("auto_failback", Hashed, IMPLIED, |r, line| r.parse_auto_failback(line)),
    directive("monitor", Hashed, IMPLIED, |r, line| r.parse_monitor(line)),
    directive("rise", Hashed, IMPLIED, |r, line| r.parse_tuning(line)),
    directive("fall", Hashed, IMPLIED, |r, line| r.parse_tuning(line)),
    directive("timeout", Shared, IMPLIED, |r, line| r.parse_timeout(line)).repeatable(),
    directive("failure_timeout", Shared, TIMES, |r, line| r.parse_failure_timeout(line)),
    directive("on_fail", Shared, IMPLIED, |r, line| r.parse_failure_option(line)),
    directive("migration_threshold", Shared, IMPLIED, |r, line| r.parse_failure_option(line)),
    directive("stateless", Hashed, IMPLIED, |r, line| r.parse_stateless(line)).repeatable(),
    directive("data", Hashed, IMPLIED, |r, line| r.parse_data(line)).repeatable(),
    directive("script", Shared, SCRIPTS, |r, line| r.parse_script(line)).repeatable().quoted(),
    directive("wire_check", Hashed, IMPLIED, |r, line| r.parse_wire_check(line)).repeatable(),
    directive("reset_clients", Shared, RESET_CLIENTS, |r, line| r.parse_reset_clients(line)).repeatable(),
    directive("garp_refresh", Shared, IMPLIED, |r, line| r.parse_garp_refresh(line)),
    // `InterfaceNames::parse` reads these lines first, because other lines use their names.
    directive("interface", Shared, INTERFACE, |_, _| {}).repeatable(),
    // The daemon
    directive("realtime", Local, REALTIME, |r, line| r.set_boolean(line, |file, on| file.cluster.realtime = on))
        .single(),
    directive("rtprio", Local, REALTIME, |r, line| r.parse_level(line)).single(),
    directive("record", Local, RECORD, |r, line| r.parse_record(line)).single(),
    directive("debug", Local, LOG, |r, line| r.parse_level(line)).single(),
    directive("logfile", Local, LOG, |r, line| r.file.cluster.logging.logfile = Some(line.value().text.into()))
        .single()
        .free_form(),
    directive("debugfile", Local, LOG, |r, line| r.file.cluster.logging.debugfile = Some(line.value().text.into()))
        .single()
        .free_form(),
    directive("logfacility", Local, LOG, |r, line| r.parse_log_facility(line)).single(),
    directive("alert", Local, ALERTS, |r, line| r.parse_alert(line)).repeatable().free_form(),
    directive("env", Local, ENV, |r, line| r.parse_env(line)).repeatable().free_form(),
    // Directives of Heartbeat that are rejected or ignored
    directive("respawn", Paired, IMPLIED, |r, line| r.reject_companion(line)).repeatable().free_form(),
    directive("failfast", Shared, IMPLIED, |r, line| r.reject_companion(line)).repeatable().free_form(),
    directive("autojoin", Shared, IMPLIED, |r, line| r.reject_unless_off(line)),
    directive("crm", Shared, IMPLIED, |r, line| r.reject_unless_off(line)),
    directive("pacemaker", Shared, IMPLIED, |r, line| r.reject_unless_off(line)),
    directive("use_apphbd", Shared, IMPLIED, |r, line| r.reject_unless_off(line)),
    directive("hbaping", Shared, IMPLIED, |r, line| r.reject(line)),
    directive("quorum_server", Shared, IMPLIED, |r, line| r.reject(line)),
    directive("normalpoll", Shared, IMPLIED, |r, line| r.reject(line)),
    directive("hopfudge", Shared, IMPLIED, |r, line| r.ignore(line, legacy::OTHER_PROTOCOL)),
    directive("msgfmt", Shared, IMPLIED, |r, line| r.ignore(line, legacy::OTHER_PROTOCOL)),
    directive("compression", Shared, IMPLIED, |r, line| r.ignore(line, legacy::OTHER_PROTOCOL)),
    directive("compression_threshold", Shared, IMPLIED, |r, line| r.ignore(line, legacy::OTHER_PROTOCOL)),
    directive("traditional_compression", Shared, IMPLIED, |r, line| r.ignore(line, legacy::OTHER_PROTOCOL)),
    directive("max_rexmit_delay", Shared, IMPLIED, |r, line| r.ignore(line, legacy::OTHER_PROTOCOL)),
    directive("nice_failback", Shared, IMPLIED, |r, line| r.ignore(line, legacy::OBSOLETE_FAILBACK)),
    directive("apiauth", Shared, IMPLIED, |r, line| r.ignore(line, legacy::SOCKET_ACCESS)).repeatable().free_form(),
    directive("crm_daemon_dir", Shared, IMPLIED, |r, line| r.ignore(line, legacy::EXTERNAL_MANAGER)),
    directive("crmd_spawns_pengine", Shared, IMPLIED, |r, line| r.ignore(line, legacy::EXTERNAL_MANAGER)),
    directive("record_config_changes", Shared, IMPLIED, |r, line| r.ignore(line, legacy::EXTERNAL_MANAGER)),
    directive("record_pengine_inputs", Shared, IMPLIED, |r, line| r.ignore(line, legacy::EXTERNAL_MANAGER)),
    directive("enable_config_writes", Shared, IMPLIED, |r, line| r.ignore(line, legacy::EXTERNAL_MANAGER)),
    directive("uuidfrom", Shared, IMPLIED, |r, line| r.ignore(line, legacy::RANDOM_IDENTITY)),
    directive("hbgenmethod", Shared, IMPLIED, |r, line| r.ignore(line, legacy::RANDOM_IDENTITY)),
    directive("memreserve", Shared, IMPLIED, |r, line| r.ignore(line, legacy::SYSTEM_LIMITS)),
    directive("coredumps", Shared, IMPLIED, |r, line| r.ignore(line, legacy::SYSTEM_LIMITS)),
    directive("coreroot", Shared, IMPLIED, |r, line| r.ignore(line, legacy::SYSTEM_LIMITS)),
    directive("use_logd", Shared, IMPLIED, |r, line| r.ignore(line, legacy::OWN_LOGGING)),
    directive("conn_logd_time", Shared, IMPLIED, |r, line| r.ignore(line, legacy::OWN_LOGGING)),
    directive("syslogmsgfmt", Shared, IMPLIED, |r, line| r.ignore(line, legacy::OWN_LOGGING)),
    directive("log_badpack", Shared, IMPLIED, |r, line| r.ignore(line, legacy::OWN_LOGGING)),
];

/// Returns the directive that matches `name`, ignoring case.
pub(crate) fn find_directive(name: &str) -> Option<&'static Directive> {
    DIRECTIVES.iter().find(|directive| directive.name.eq_ignore_ascii_case(name))
}

/// Returns the canonical spelling of a directive.
pub(crate) fn canonical_directive(name: &str) -> Option<&'static str> {
    find_directive(name).map(|directive| directive.name)
}

fn quorum_digest(cluster: &ClusterConfig) -> Option<String> {
    cluster.permits.without_majority.then(|| "quorum no".into())
}

fn wait_for_all_digest(cluster: &ClusterConfig) -> Option<String> {
    cluster.fencing.starts_alone.then(|| "wait_for_all no".into())
}

const IMPLIED: Reload = Reload::IMPLIED;
const TIMES: Reload = Reload::applied("times", |old, new| old.cluster.timing != new.cluster.timing);
const PING_NODES: Reload =
    Reload::applied("ping nodes", |old, new| old.cluster.ping_targets != new.cluster.ping_targets);
const SELF_FENCE: Reload = Reload::applied("self_fence", |old, new| old.cluster.self_fence != new.cluster.self_fence);
const WAIT_FOR_ALL: Reload =
    Reload::applied("wait_for_all", |old, new| old.cluster.fencing.starts_alone != new.cluster.fencing.starts_alone);
const SCRIPTS: Reload = Reload::applied("scripts", |old, new| old.scripts != new.scripts);
const RESET_CLIENTS: Reload =
    Reload::applied("reset_clients", |old, new| old.addressing.without_reset != new.addressing.without_reset);
const LOG: Reload = Reload::applied("log", |old, new| old.cluster.logging != new.cluster.logging);
const ALERTS: Reload = Reload::applied("alerts", |old, new| old.cluster.alerts != new.cluster.alerts);
const ENV: Reload =
    Reload::applied("env, for operations that start from now on", |old, new| old.cluster.env != new.cluster.env);
const FENCE_DEVICES: Reload =
    Reload::applied("fence devices", |old, new| !old.cluster.fencing.has_same_devices(&new.cluster.fencing));
const REALTIME: Reload = Reload::applied("realtime and rtprio", |old, new| {
    (old.cluster.realtime, old.cluster.rtprio) != (new.cluster.realtime, new.cluster.rtprio)
});
const PERMITS: Reload = Reload::applied("tiebreaker, unfenced_takeover and quorum", |old, new| {
    let (old, new) = (&old.cluster, &new.cluster);
    (old.permits, old.unfenced_takeover, &old.tiebreaker_disk)
        != (new.permits, new.unfenced_takeover, &new.tiebreaker_disk)
});

const CLUSTER: Reload = Reload::refused(|old, new| {
    let reason = "the cluster name cannot be changed by a reload, because it is used to authenticate every packet; stop \
         all nodes, then start them";
    (old.cluster.name != new.cluster.name).then(|| reason.into())
});

const WIRE_VERSION: Reload =
    Reload::applied("wire_version", |old, new| old.cluster.wire_version != new.cluster.wire_version);

const GATE: Reload = Reload::applied("gate", |old, new| old.cluster.gate != new.cluster.gate).unless(|old, new| {
    let reason = "`gate no` cannot be applied by a reload: peers rely on this node's address gate, and would take over its \
         virtual IPs before they expire; restart hearthd on this node (its groups move to the peer meanwhile)";
    (old.cluster.gate && !new.cluster.gate).then(|| reason.into())
});

const WATCHDOG: Reload = Reload::refused(|old, new| {
    let reason = "`watchdog` cannot be changed by a reload, because it is armed when the daemon starts; restart hearthd on \
         one node at a time (groups move to the peer meanwhile)";
    (old.cluster.watchdog != new.cluster.watchdog).then(|| reason.into())
});

const TIEBREAKER: Reload = PERMITS.unless(|old, new| {
    let reason = "`tiebreaker disk` cannot be changed by a reload, because the disk lock does not carry over to another \
         disk; restart hearthd on both nodes while they can reach each other";
    (new.cluster.tiebreaker_disk.is_some() && old.cluster.tiebreaker_disk != new.cluster.tiebreaker_disk).then(|| reason.into())
});

const INTERFACE: Reload = Reload::refused(|old, new| {
    let reason = "this node's names in `interface` cannot be changed by a reload, because running addresses would stay on \
         the old interface; restart hearthd on this node (its groups move to the peer meanwhile)";
    (old.addressing.interface_names != new.addressing.interface_names).then(|| reason.into())
});

const RECORD: Reload = Reload::refused(|old, new| {
    let reason = "`record` cannot be changed by a reload, because recording begins when the daemon starts; restart hearthd \
         on one node at a time (groups move to the peer meanwhile)";
    (old.cluster.record != new.cluster.record).then(|| reason.into())
});

#[cfg(test)]
mod tests {
    use super::DIRECTIVES;
    use alloc::format;
    use alloc::vec::Vec;

    #[test]
    fn every_directive_is_documented() {
        let text = include_str!("../../../../../docs/reference/configuration.md");
        let is_documented = |name: &&str| text.contains(&format!("`{name}`")) || text.contains(&format!("`{name} "));
        let names = DIRECTIVES.iter().map(|directive| directive.name);
        let missing: Vec<_> = names.filter(|name| !is_documented(name)).collect();
        assert!(missing.is_empty(), "docs/reference/configuration.md does not name {missing:?}");
    }
}
