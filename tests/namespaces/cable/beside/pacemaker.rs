//! Starts Pacemaker on Corosync for the comparisons.

use super::ComparedProduct;
use crate::testbed::ms;
use hearth_lab::{Cluster, Net, wait_until};
use std::fmt::Write as _;
use std::time::Duration;

pub const PACEMAKER: ComparedProduct = ComparedProduct {
    name: "Pacemaker, default timers, no fencing",
    programs: &["corosync", "pacemakerd", "cibadmin", "crm_attribute"],
    max_runs: 3,
    startup_timeout: Duration::from_secs(90),
    freeze_duration: ms(10_000),
    start: |cluster, name| start(cluster, name, "", false),
};

/// Pacemaker with the fence agent that `fenced.rs` has written to `/mnt/sbin`.
pub const PACEMAKER_FENCED: ComparedProduct = ComparedProduct {
    name: "Pacemaker, default timers, fenced",
    start: |cluster, name| start(cluster, name, "", true),
    ..PACEMAKER
};

/// Corosync refuses a token timeout whose retransmissions would be less than 30 ms apart.
pub const PACEMAKER_SHORTEST: ComparedProduct = ComparedProduct {
    name: "Pacemaker, token 130 ms, no fencing",
    freeze_duration: ms(3000),
    start: |cluster, name| start(cluster, name, " token: 130\n", false),
    ..PACEMAKER
};

/// The script that starts both daemons. Their files go to a tmpfs that only this host sees, so that nothing is left
/// behind.
const START_SCRIPT: &str = "
for folder in /dev/shm /var/lib/corosync /var/lib/pacemaker /var/log/pacemaker; do
    mkdir -p $folder && mount -t tmpfs tmpfs $folder
done
[ ! -d /mnt/sbin ] || mount -t overlay overlay -o lowerdir=/mnt/sbin:/usr/sbin /usr/sbin
mkdir -p /run/lock /var/lib/pacemaker/cib /var/lib/pacemaker/pengine /var/lib/pacemaker/cores /var/lib/pacemaker/blackbox
chown -R hacluster:haclient /var/lib/pacemaker /var/log/pacemaker
corosync -f -c /mnt/corosync.conf &
until corosync-cfgtool -s >/dev/null 2>&1; do sleep 0.1; done
PCMK_logfile=/mnt/log/pacemaker.log exec pacemakerd
";

const VIP_PRIMITIVE_XML: &str = r#"<primitive id="web" class="ocf" provider="heartbeat" type="IPaddr2">
  <instance_attributes id="web-p">
    <nvpair id="web-ip" name="ip" value="10.77.0.50"/>
    <nvpair id="web-mask" name="cidr_netmask" value="24"/>
    <nvpair id="web-nic" name="nic" value="eth0"/>
  </instance_attributes>
</primitive>"#;
const FENCE_DEVICE_XML: &str = r#"<primitive id="switch" class="stonith" type="fence_bench">
  <instance_attributes id="switch-p"><nvpair id="switch-hosts" name="pcmk_host_list" value="a b"/></instance_attributes>
</primitive>"#;
const LOCATION_XML: &str = r#"<rsc_location id="web-a" rsc="web" node="a" score="100"/>"#;

fn corosync_conf(cluster: &Cluster, timers: &str) -> String {
    let mut text = format!(
        "totem {{\n version: 2\n cluster_name: bench\n transport: knet\n crypto_cipher: none\n crypto_hash: none\n{timers}}}\n\
         quorum {{\n provider: corosync_votequorum\n two_node: 1\n wait_for_all: 0\n}}\n\
         logging {{\n to_stderr: yes\n to_syslog: no\n}}\nnodelist {{\n"
    );

    for (index, name) in cluster.lab.host_names().iter().enumerate() {
        let address = |net| cluster.lab.address(name, net).unwrap();
        let [ring0, ring1] = Net::ALL.map(address);
        writeln!(
            text,
            " node {{\n  name: {name}\n  nodeid: {}\n  ring0_addr: {ring0}\n  ring1_addr: {ring1}\n }}",
            index + 1
        )
        .unwrap();
    }
    text + "}\n"
}

fn start(cluster: &Cluster, name: &str, timers: &str, is_fenced: bool) {
    let (host_dir, host) = (cluster.lab.host_dir(name), cluster.lab.host(name).unwrap());
    std::fs::write(host_dir.join("corosync.conf"), corosync_conf(cluster, timers)).unwrap();
    host.spawn_detached(&["sh", "-c", START_SCRIPT], &[], &host_dir.join("log/beside.log")).unwrap();
    if name != "b" {
        return;
    }

    // Node b starts last, so it configures the resource for both nodes.
    let commands: [&[&str]; 4] = [
        &["crm_attribute", "--name", "stonith-enabled", "--update", "false"],
        &["crm_attribute", "--name", "no-quorum-policy", "--update", "ignore"],
        &["cibadmin", "--create", "--scope", "resources", "--xml-text", VIP_PRIMITIVE_XML],
        &["cibadmin", "--create", "--scope", "constraints", "--xml-text", LOCATION_XML],
    ];
    let fencing: [&[&str]; 2] = [
        &["cibadmin", "--create", "--scope", "resources", "--xml-text", FENCE_DEVICE_XML],
        &["crm_attribute", "--name", "stonith-enabled", "--update", "true"],
    ];
    for command in commands.into_iter().chain(fencing.into_iter().filter(|_| is_fenced)) {
        let mut last_error = String::new();
        let succeeded = wait_until(Duration::from_secs(60), Duration::from_millis(200), || {
            host.run(command).map_err(|error| last_error = format!("{error:#}")).ok()
        });
        assert!(
            succeeded.is_some(),
            "{last_error}\n{}",
            std::fs::read_to_string(host_dir.join("log/beside.log")).unwrap()
        );
    }
}
