//! The directives and keywords of ha.cf.

/// All known directives, including those that are ignored or rejected.
pub(crate) const DIRECTIVES: &[&str] = &[
    "node",
    "witness",
    "keepalive",
    "deadtime",
    "warntime",
    "initdead",
    "deadping",
    "hopfudge",
    "udpport",
    "bcast",
    "udp",
    "mcast",
    "mcast6",
    "ucast",
    "ucast6",
    "serial",
    "disk",
    "baud",
    "ping",
    "ping6",
    "ping_group",
    "hbaping",
    "watchdog",
    "self_fence",
    "auto_failback",
    "nice_failback",
    "stonith",
    "stonith_host",
    "respawn",
    "failfast",
    "apiauth",
    "autojoin",
    "cluster",
    "crm",
    "pacemaker",
    "crm_daemon_dir",
    "crmd_spawns_pengine",
    "record_config_changes",
    "record_pengine_inputs",
    "enable_config_writes",
    "quorum_server",
    "uuidfrom",
    "hbgenmethod",
    "msgfmt",
    "compression",
    "compression_threshold",
    "traditional_compression",
    "max_rexmit_delay",
    "rtprio",
    "realtime",
    "record",
    "memreserve",
    "debug",
    "logfile",
    "debugfile",
    "logfacility",
    "use_logd",
    "conn_logd_time",
    "syslogmsgfmt",
    "log_badpack",
    "coredumps",
    "coreroot",
    "use_apphbd",
    "env",
    "normalpoll",
    "monitor",
    "rise",
    "fall",
    "gate",
    "tiebreaker",
    "unfenced_takeover",
    "quorum",
    "wait_for_all",
    "carrier_grace",
    "max_outage",
    "worst_pause",
    "failure_timeout",
    "on_fail",
    "migration_threshold",
    "wire_check",
    "reset_clients",
    "garp_refresh",
    "interface",
    "stateless",
    "wire_version",
    "timeout",
    "alert",
    "script",
];
/// The directives that may occur more than once.
pub(crate) const REPEATABLE_DIRECTIVES: &[&str] = &[
    "node",
    "witness",
    "bcast",
    "udp",
    "mcast",
    "mcast6",
    "ucast",
    "ucast6",
    "serial",
    "disk",
    "ping",
    "ping6",
    "ping_group",
    "respawn",
    "failfast",
    "apiauth",
    "env",
    "wire_check",
    "reset_clients",
    "interface",
    "stateless",
    "timeout",
    "stonith",
    "stonith_host",
    "alert",
    "script",
];
/// The directives that take exactly one word.
pub(crate) const SINGLE_VALUED: &[&str] = &[
    "udpport",
    "baud",
    "gate",
    "unfenced_takeover",
    "quorum",
    "wait_for_all",
    "realtime",
    "rtprio",
    "record",
    "debug",
    "cluster",
    "logfile",
    "debugfile",
    "logfacility",
    "wire_version",
];
/// The directives whose values may contain any character, including quotes.
pub(crate) const FREE_FORM: &[&str] = &[
    "cluster",
    "logfile",
    "debugfile",
    "alert",
    "apiauth",
    "respawn",
    "failfast",
    "env",
    "stonith",
    "stonith_host",
    "script",
];
/// The values that `logfacility` accepts.
pub(crate) const SYSLOG_FACILITIES: &[&str] = &[
    "auth", "authpriv", "cron", "daemon", "ftp", "kern", "lpr", "mail", "news", "syslog", "user", "uucp", "local0",
    "local1", "local2", "local3", "local4", "local5", "local6", "local7", "none",
];

/// Returns the directive that matches `name`, ignoring case.
pub(crate) fn canonical_directive(name: &str) -> Option<&'static str> {
    DIRECTIVES.iter().copied().find(|directive| directive.eq_ignore_ascii_case(name))
}

#[cfg(test)]
mod tests {
    use super::DIRECTIVES;
    use alloc::format;
    use alloc::vec::Vec;

    #[test]
    fn every_directive_is_documented() {
        let text = include_str!("../../../docs/reference/configuration.md");
        let is_documented = |name: &&&str| text.contains(&format!("`{name}`")) || text.contains(&format!("`{name} "));
        let missing: Vec<_> = DIRECTIVES.iter().filter(|name| !is_documented(name)).collect();
        assert!(missing.is_empty(), "docs/reference/configuration.md does not name {missing:?}");
    }
}
