//! Starts keepalived for the comparisons, by default with its shortest advert interval of 10 ms.

use super::ComparedProduct;
use crate::testbed::ms;
use hearth_lab::Cluster;
use std::time::Duration;

pub const KEEPALIVED: ComparedProduct = ComparedProduct {
    name: "keepalived, adverts every 10 ms",
    programs: &["keepalived"],
    max_runs: usize::MAX,
    startup_timeout: Duration::from_secs(20),
    freeze_duration: ms(300),
    start,
};

pub const KEEPALIVED_DEFAULTS: ComparedProduct = ComparedProduct {
    name: "keepalived, default timers",
    max_runs: 5,
    freeze_duration: ms(6000),
    start: |cluster, name| start_with_defaults(cluster, name, &[]),
    ..KEEPALIVED
};

fn start(cluster: &Cluster, name: &str) {
    launch_keepalived(cluster, name, "0.01", "", "");
}

/// Starts keepalived with its default of one advert per second. The `extra` addresses move with the first one, but are
/// not listed in adverts, which can hold only a few.
pub fn start_with_defaults(cluster: &Cluster, name: &str, extra: &[String]) {
    let extra: String = extra.iter().map(|address| format!("    {address} dev eth0\n")).collect();
    let excluded = if extra.is_empty() { extra } else { format!("  virtual_ipaddress_excluded {{\n{extra}  }}\n") };
    launch_keepalived(cluster, name, "1", "", &excluded);
}

/// Starts keepalived with an advert every 200 ms, and a script that is tracked every second with `fall 2`.
pub fn start_with_track_script(cluster: &Cluster, name: &str, script: &str) {
    let definition = format!("vrrp_script well {{\n  script \"{script}\"\n  user root\n  interval 1\n  fall 2\n}}\n");
    launch_keepalived(cluster, name, "0.2", &definition, "  track_script {\n    well\n  }\n");
}

/// Writes keepalived.conf and starts keepalived. `definitions` precede the VRRP instance, and `settings` are part of
/// it.
fn launch_keepalived(cluster: &Cluster, name: &str, interval: &str, definitions: &str, settings: &str) {
    let priority = if name == "a" { 200 } else { 100 };
    // With its default limit of 10 ms, the kernel kills a real-time keepalived that adds many addresses.
    let configuration = format!(
        "global_defs {{\n  vrrp_version 3\n  vrrp_rt_priority 50\n  vrrp_rlimit_rttime 60000000\n}}\n{definitions}vrrp_instance web {{\n  state BACKUP\n  interface eth0\n  \
         virtual_router_id 50\n  priority {priority}\n  advert_int {interval}\n  virtual_ipaddress {{\n    10.77.0.50/24 dev eth0\n  \
         }}\n{settings}}}\n"
    );

    let host_dir = cluster.lab.host_dir(name);
    std::fs::write(host_dir.join("keepalived.conf"), configuration).unwrap();
    let args = ["/usr/sbin/keepalived", "--dont-fork", "--log-console", "--vrrp", "-f", "/mnt/keepalived.conf"];
    cluster.lab.host(name).unwrap().spawn_detached(&args, &[], &host_dir.join("log/beside.log")).unwrap();
}
