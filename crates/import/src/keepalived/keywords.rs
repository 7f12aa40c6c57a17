//! Supplies the verdict and the explanation for each keepalived statement that the translation has not used.

use crate::ImportVerdict::{self, Changed, Impossible, Same};
use crate::blocks::Statement;

/// Keywords with their verdict and its reason. A final `*` matches any suffix, and the first match wins.
const UNUSED_KEYWORDS: &[(&str, ImportVerdict, &str)] = &[
    ("authentication", Same, "Hearth authenticates heartbeats with a new key"),
    ("garp_* vrrp_garp_* vrrp_gna_* gna_*", Same, "Hearth announces an address when it moves, and every minute"),
    (
        "vrrp_script vrrp_track_process",
        Changed("ignored-keyword"),
        "nothing tracks it, so it has no effect and is left out",
    ),
    ("vrrp_track_file track_file", Impossible, "not supported; track a script that reads the file"),
    ("track_bfd bfd_instance", Impossible, "Hearth does not support BFD"),
    ("notify_fifo* vrrp_notify_fifo* lvs_notify_fifo*", Impossible, "not supported; use `notify` with a script"),
    ("static_ipaddress static_routes static_rules", Impossible, "move them to the node's own network configuration"),
    ("net_namespace* use_ipvlan vrf use_vmac_addr", Impossible, "not supported"),
    ("full_command param_match quorum_max", Impossible, "not supported; track a script with pgrep"),
    ("MISC_CHECK FILE_CHECK BFD_CHECK", Impossible, "not translated; afterwards use `checktype=external` in its place"),
    ("connect_ip bindto bind_if bind_port fwmark", Impossible, "a check always goes to the real server's own address"),
    (
        "digest",
        Changed("ignored-keyword"),
        "the page is not compared with a digest; add `receive=\"TEXT\"` to the virtual server",
    ),
    (
        "quorum* hysteresis",
        Changed("ignored-keyword"),
        "ignored: a virtual server works with any number of real servers",
    ),
    ("notify_up notify_down", Changed("ignored-keyword"), "ignored; `alert` in ha.cf reports changes of real servers"),
    (
        "notify_master_rx_lower_pri notify_deleted startup_script* shutdown_script*",
        Changed("ignored-keyword"),
        "this script is not called",
    ),
    (
        "lvs_sync_daemon*",
        Changed("ignored-keyword"),
        "ignored; add LVSSyncDaemonSwap to haresources to keep connections in a failover",
    ),
    (
        "sh-port sh-fallback mh-port mh-fallback flag-* uthreshold lthreshold lvs_timeouts",
        Changed("ignored-keyword"),
        "ignored",
    ),
    (
        "smtp_server smtp_connect_timeout smtp_helo_name notification_email_from",
        Same,
        "mail goes through the local mail program",
    ),
    ("notification_email", Same, "no instance has smtp_alert"),
    ("script_user user", Same, "no script needs it"),
    ("enable_script_security", Same, "make sure that only root can write to the scripts"),
    ("init_fail alpha omega warmup", Same, "a check counts only once it has a result"),
    ("delay_before_retry retry nb_get_retry", Same, "retries follow the check interval"),
    ("preempt accept", Same, "Hearth does that by default"),
    ("no_accept", Changed("ignored-keyword"), "ignored: the owner accepts packets for its virtual IPs"),
    ("virtual_server_group", Same, "no virtual server uses it"),
    ("nat_mask", Same, "keepalived 2 does not know it either"),
    (
        "router_id lvs_id vrrp_* version mcast_* unicast_* track_src_ip check_unicast_src strict_mode skip_check_adv_addr native_ipv6 \
         vmac_xmit_base lower_prio_no_advert higher_prio_send_advert down_timer_adverts kernel_rx_buf_size old_unicast_checksum \
         promote_secondaries linkbeat_* debug log_* max_auto_priority min_auto_priority_delay checker_* process_name* \
         lvs_flush* dynamic_interfaces default_interface enable_snmp* enable_traps enable_dbus snmp_socket use_pid_dir umask \
         ha_suspend no_email_faults smtp_alert*",
        Same,
        "it only concerns keepalived or VRRP",
    ),
];

pub(super) fn explain_unused(statement: &Statement) -> (ImportVerdict, String) {
    let keyword = statement.keyword();
    let is_match =
        |pattern: &str| pattern.strip_suffix('*').map_or(pattern == keyword, |prefix| keyword.starts_with(prefix));
    let found = UNUSED_KEYWORDS.iter().find(|(patterns, ..)| patterns.split_whitespace().any(is_match));
    let unknown = (Changed("ignored-keyword"), "unknown in this context, and ignored".to_owned());
    found.map_or(unknown, |(_, verdict, reason)| (*verdict, (*reason).to_owned()))
}
