//! keepalived's keywords: those that open a block or name a program, and the verdicts on those that are not translated.

use crate::ImportVerdict::{self, Changed, Impossible, Same};
use crate::blocks::Statement;

const TRACK_LISTS: &str = "track_interface track_script track_file track_process track_bfd";

/// The keywords that open a block, after the keywords of the blocks in which they do so. The top level has none.
const BLOCKS: &[(&str, &str)] = &[
    (
        "",
        "global_defs static_ipaddress static_routes static_rules track_group garp_group linkbeat_interfaces \
         interface_up_down_delays vrrp_script vrrp_track_process vrrp_track_file track_file vrrp_sync_group vrrp_instance \
         bfd_instance virtual_server virtual_server_group SSL",
    ),
    ("global_defs", "notification_email"),
    ("track_group vrrp_sync_group", "group"),
    ("garp_group", "interfaces"),
    ("vrrp_sync_group vrrp_instance", TRACK_LISTS),
    (
        "vrrp_instance",
        "authentication unicast_peer virtual_ipaddress virtual_ipaddress_excluded virtual_routes virtual_rules",
    ),
    ("virtual_server", "real_server"),
    (
        "real_server",
        "TCP_CHECK HTTP_GET SSL_GET SMTP_CHECK DNS_CHECK PING_CHECK UDP_CHECK MISC_CHECK FILE_CHECK BFD_CHECK",
    ),
    ("HTTP_GET SSL_GET", "url"),
    ("SMTP_CHECK", "host"),
];

const PROGRAM_KEYWORDS: &str =
    "script notify notify_master notify_backup notify_fault notify_stop notify_down misc_path";

/// The keywords that are translated wherever keepalived accepts them. One that remains is in the wrong block.
const TRANSLATED_KEYWORDS: &str = "global_defs vrrp_instance vrrp_sync_group virtual_server real_server group state interface \
    virtual_router_id priority advert_int nopreempt preempt_delay dont_track_primary use_vmac virtual_ipaddress \
    virtual_ipaddress_excluded virtual_routes virtual_rules unicast_peer unicast_src_ip track_interface track_script \
    track_process script interval timeout rise fall notify notify_master notify_backup notify_fault notify_stop auth_type \
    auth_pass misc_path misc_timeout misc_dynamic";

/// Keywords whose verdict is a change or a refusal, after the only blocks in which keepalived accepts them.
const VALID_BLOCKS: &[(&str, &str)] = &[
    (
        "",
        "static_ipaddress static_routes static_rules vrrp_track_file bfd_instance net_namespace net_namespace_ipvs SSL",
    ),
    (
        "global_defs",
        "vrrp_strict lvs_sync_daemon lvs_timeouts startup_script shutdown_script enable_snmp enable_traps enable_dbus \
         notify_fifo notify_fifo_script vrrp_notify_fifo vrrp_notify_fifo_script vrrp_garp_extra_if",
    ),
    (
        "vrrp_instance",
        "no_accept strict_mode track_src_ip unicast_fault_no_peer lvs_sync_daemon_interface notify_master_rx_lower_pri \
         notify_deleted use_ipvlan use_vmac_addr vrf",
    ),
    ("virtual_server", "quorum quorum_up quorum_down hysteresis"),
    ("virtual_server real_server", "weight"),
    ("virtual_server real_server TCP_CHECK HTTP_GET SSL_GET SMTP_CHECK DNS_CHECK MISC_CHECK", "delay_loop"),
    ("real_server", "notify_up notify_down uthreshold lthreshold FILE_CHECK BFD_CHECK"),
    (
        "TCP_CHECK HTTP_GET SSL_GET SMTP_CHECK DNS_CHECK PING_CHECK UDP_CHECK host",
        "connect_ip connect_port bindto bind_if bind_port",
    ),
    ("url", "digest"),
];

/// Keywords with their verdict and its reason.
const UNUSED_KEYWORDS: &[(&str, ImportVerdict, &str)] = &[
    ("authentication", Same, "Hearth authenticates heartbeats with a new key"),
    (
        "garp_master_delay garp_master_repeat garp_master_refresh garp_master_refresh_repeat garp_lower_prio_delay \
         garp_lower_prio_repeat garp_group vrrp_garp_master_delay vrrp_garp_master_repeat vrrp_garp_master_refresh_repeat \
         vrrp_garp_lower_prio_delay vrrp_garp_lower_prio_repeat vrrp_garp_interval vrrp_gna_interval vrrp_min_garp",
        Same,
        "Hearth announces an address for some seconds after it has moved, and then every minute",
    ),
    (
        "garp_extra_if vmac_garp_intvl vrrp_garp_extra_if vrrp_vmac_garp_intvl",
        Changed("announcements"),
        "ignored; `garp_refresh` in ha.cf repeats the announcements of all addresses",
    ),
    ("vrrp_script vrrp_track_process", Same, "nothing tracks it, so keepalived does not run it either"),
    ("vrrp_track_file track_file", Impossible, "not supported; track a script that reads the file"),
    ("track_bfd bfd_instance", Impossible, "Hearth does not support BFD"),
    (
        "notify_fifo notify_fifo_script vrrp_notify_fifo vrrp_notify_fifo_script lvs_notify_fifo lvs_notify_fifo_script",
        Impossible,
        "not supported; use `notify` with a script",
    ),
    ("static_ipaddress static_routes static_rules", Impossible, "move them to the node's own network configuration"),
    ("net_namespace net_namespace_ipvs use_ipvlan vrf use_vmac_addr", Impossible, "not supported"),
    ("full_command param_match quorum_max", Impossible, "not supported; track a script with pgrep"),
    ("FILE_CHECK BFD_CHECK", Impossible, "not translated; afterwards use `checktype=external` in its place"),
    ("connect_ip bindto bind_if bind_port fwmark", Impossible, "a check always goes to the real server's own address"),
    (
        "digest",
        Changed("virtual-servers"),
        "the page is not compared with a digest; add `receive=\"TEXT\"` to the virtual server",
    ),
    (
        "quorum hysteresis",
        Changed("virtual-servers"),
        "ignored: a virtual server works with any number of real servers",
    ),
    (
        "notify_up notify_down quorum_up quorum_down",
        Changed("ignored-script"),
        "this script is not called; `alert` in ha.cf reports changes of real servers",
    ),
    (
        "notify_master_rx_lower_pri notify_deleted startup_script shutdown_script",
        Changed("ignored-script"),
        "this script is not called",
    ),
    (
        "lvs_sync_daemon lvs_sync_daemon_interface",
        Changed("virtual-servers"),
        "ignored; add LVSSyncDaemonSwap to haresources to keep connections in a failover",
    ),
    (
        "sh-port sh-fallback mh-port mh-fallback flag-1 flag-2 flag-3 hashed uthreshold lthreshold lvs_timeouts SSL \
         persistence_engine sorry_server_inhibit sorry_server_lvs_method regex_no_match regex_options regex_min_offset \
         regex_max_offset http_protocol enable_sni helo_name host type payload require_reply min_reply_length \
         max_reply_length virtualhost connect_timeout connect_port fast_recovery tls_compliant delay_loop weight",
        Changed("virtual-servers"),
        "ignored",
    ),
    (
        "smtp_server smtp_connect_timeout smtp_helo_name notification_email_from",
        Same,
        "mail goes through the local mail program",
    ),
    ("notification_email", Same, "no instance has smtp_alert"),
    ("script_user enable_script_security user", Same, "no script needs it"),
    ("init_fail alpha omega warmup", Same, "a check counts only once it has a result"),
    ("delay_before_retry retry", Same, "retries follow the check interval"),
    ("preempt accept", Same, "that is the default"),
    (
        "no_accept vrrp_strict strict_mode",
        Changed("accepts-packets"),
        "keepalived may drop the packets to the virtual IPs with it, and Hearth accepts them",
    ),
    (
        "track_src_ip unicast_fault_no_peer interface_up_down_delays linkbeat_interfaces linkbeat_use_polling",
        Changed("link-tracking"),
        "ignored: the group moves when the kernel reports that its interface has no link",
    ),
    (
        "enable_snmp enable_snmp_vrrp enable_snmp_keepalived enable_snmp_rfc enable_snmp_rfcv2 enable_snmp_rfcv3 \
         enable_snmp_checker enable_traps enable_dbus",
        Changed("monitoring"),
        "Hearth offers neither SNMP nor D-Bus; use its alerts and metrics",
    ),
    ("virtual_server_group", Same, "no virtual server uses it"),
    ("nat_mask lvs_id nb_get_retry", Same, "keepalived 2 does not know it here either"),
    (
        "router_id instance version vrrp_version mcast_dst_ip vrrp_mcast_group4 vrrp_mcast_group6 mcast_src_ip unicast_ttl \
         check_unicast_src vrrp_check_unicast_src skip_check_adv_addr vrrp_skip_check_adv_addr native_ipv6 vmac_xmit_base \
         vmac_prefix lower_prio_no_advert vrrp_lower_prio_no_advert higher_prio_send_advert vrrp_higher_prio_send_advert \
         kernel_rx_buf_size old_unicast_checksum promote_secondaries debug log_unknown_vrids log_all_failures \
         checker_log_all_failures max_auto_priority min_auto_priority_delay vrrp_priority vrrp_no_swap vrrp_rt_priority \
         vrrp_cpu_affinity vrrp_rlimit_rttime vrrp_rlimit_rtime checker_priority checker_no_swap checker_rt_priority \
         checker_cpu_affinity checker_rlimit_rttime checker_rlimit_rtime process_names process_name vrrp_process_name \
         checker_process_name lvs_process_name vrrp_iptables vrrp_ipsets nftables nftables_priority nftables_counters \
         nftables_ifindex vrrp_netlink_cmd_rcv_bufs vrrp_netlink_cmd_rcv_bufs_force vrrp_netlink_monitor_rcv_bufs \
         vrrp_netlink_monitor_rcv_bufs_force process_monitor_rcv_bufs process_monitor_rcv_bufs_force vrrp_rx_bufs_policy \
         vrrp_rx_bufs_multiplier lvs_flush lvs_flush_on_stop lvs_flush_onstop dynamic_interfaces default_interface \
         disable_local_igmp snmp_socket snmp_name dbus_service_name use_pid_dir child_wait_time umask include_check \
         reload_check_config startup_script_timeout shutdown_script_timeout ha_suspend ip_family no_email_faults \
         no_checker_emails notify_priority_changes vrrp_notify_priority_changes smtp_alert smtp_alert_vrrp smtp_alert_checker \
         bfd_cpu_affinity bfd_no_swap bfd_priority bfd_process_name bfd_rlimit_rtime bfd_rlimit_rttime bfd_rt_priority \
         config_save_dir data_use_instance dbus_no_interface_name fifo_write_vrrp_states_on_reload iproute_etc_dir \
         iproute_usr_dir json_dump_file json_version lvs_netlink_cmd_rcv_bufs lvs_netlink_cmd_rcv_bufs_force \
         lvs_netlink_monitor_rcv_bufs lvs_netlink_monitor_rcv_bufs_force namespace_with_ipsets nftables_ipvs \
         nftables_ipvs_priority nftables_ipvs_start_fwmark no_virtual_ipaddress owner_ignore_adverts random_seed regex_stack \
         reload_file reload_repeat reload_time_file rs_init_notifies snmp_rs_stats_update_interval \
         snmp_vs_stats_update_interval state_dump_file stats_dump_file thread_timer_expired timer_expired_backup \
         tmp_config_directory use_symlink_paths v3_checksum_as_v2 vmac_addr_prefix vrrp_owner_ignore_adverts",
        Same,
        "it only concerns keepalived or VRRP",
    ),
];

fn lists(list: &str, keyword: &str) -> bool {
    list.split(' ').any(|listed| listed == keyword)
}

/// Returns true if `keyword` opens a block within the block of `parent`.
pub(super) fn opens_block(parent: &str, keyword: &str) -> bool {
    BLOCKS.iter().any(|(parents, keywords)| lists(parents, parent) && lists(keywords, keyword))
}

/// Returns true if the value of a keyword is a check script or a notify script.
pub(super) fn names_program(keyword: &str) -> bool {
    lists(PROGRAM_KEYWORDS, keyword)
}

/// Returns the verdict on a statement in the block `parent` that the translation has not used, with its explanation.
pub(super) fn explain_unused(parent: &Statement, statement: &Statement) -> (ImportVerdict, String) {
    let keyword = statement.keyword();
    let find = |keyword: &str| UNUSED_KEYWORDS.iter().find(|(keywords, ..)| lists(keywords, keyword));
    let lowercase = keyword.to_ascii_lowercase();
    let is_misplaced =
        VALID_BLOCKS.iter().any(|(blocks, keywords)| lists(keywords, keyword) && !lists(blocks, parent.keyword()));
    let (verdict, reason) = match find(keyword) {
        Some((_, verdict, reason)) if !is_misplaced => (*verdict, *reason),
        _ if is_misplaced || lists(TRANSLATED_KEYWORDS, keyword) => {
            (Same, "keepalived ignores it in this block; check the braces")
        }
        _ if lists(TRANSLATED_KEYWORDS, &lowercase) || find(&lowercase).is_some() => {
            (Same, "keepalived ignores it too, because its keywords are case-sensitive")
        }
        _ => (Same, "keepalived 2.3 does not know it in this block, and ignores it too"),
    };
    (verdict, reason.to_owned())
}

pub(super) const CHECK_KEYWORDS: [&str; 8] =
    ["MISC_CHECK", "TCP_CHECK", "HTTP_GET", "SSL_GET", "SMTP_CHECK", "DNS_CHECK", "PING_CHECK", "UDP_CHECK"];
