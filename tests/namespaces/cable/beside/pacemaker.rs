//! Pacemaker on Corosync with the times that both have if nobody says more, and without fencing.

use super::Product;
use crate::bench::ms;
use hearth_lab::{Cluster, Net, wait_until};
use std::fmt::Write as _;
use std::time::Duration;

pub const PACEMAKER: Product = Product {
    name: "Pacemaker, its usual times, no fencing",
    programs: &["corosync", "pacemakerd", "cibadmin", "crm_attribute"],
    runs: 3,
    patience: Duration::from_secs(90),
    frozen: ms(10_000),
    start,
};

/// What it writes goes to memory that only this machine sees, so that nothing of it stays behind.
const START: &str = "
for folder in /dev/shm /var/lib/corosync /var/lib/pacemaker /var/log/pacemaker; do
    mkdir -p $folder && mount -t tmpfs tmpfs $folder
done
mkdir -p /run/lock /var/lib/pacemaker/cib /var/lib/pacemaker/pengine /var/lib/pacemaker/cores /var/lib/pacemaker/blackbox
chown -R hacluster:haclient /var/lib/pacemaker /var/log/pacemaker
corosync -f -c /mnt/corosync.conf &
until corosync-cfgtool -s >/dev/null 2>&1; do sleep 0.1; done
PCMK_logfile=/mnt/log/pacemaker.log exec pacemakerd
";

const RESOURCE: &str = r#"<primitive id="web" class="ocf" provider="heartbeat" type="IPaddr2">
  <instance_attributes id="web-p">
    <nvpair id="web-ip" name="ip" value="10.77.0.50"/>
    <nvpair id="web-mask" name="cidr_netmask" value="24"/>
    <nvpair id="web-nic" name="nic" value="eth0"/>
  </instance_attributes>
</primitive>"#;
const PREFERS_A: &str = r#"<rsc_location id="web-a" rsc="web" node="a" score="100"/>"#;

fn corosync(cluster: &Cluster) -> String {
    let mut text = "totem {\n version: 2\n cluster_name: bench\n transport: knet\n crypto_cipher: none\n \
                    crypto_hash: none\n}\nquorum {\n provider: corosync_votequorum\n two_node: 1\n wait_for_all: 0\n}\n\
                    logging {\n to_stderr: yes\n to_syslog: no\n}\nnodelist {\n"
        .to_owned();
    for (at, name) in cluster.lab.names().iter().enumerate() {
        let address = |net| cluster.lab.address(name, net).unwrap();
        let [one, other] = Net::ALL.map(address);
        writeln!(
            text,
            " node {{\n  name: {name}\n  nodeid: {}\n  ring0_addr: {one}\n  ring1_addr: {other}\n }}",
            at + 1
        )
        .unwrap();
    }
    text + "}\n"
}

fn start(cluster: &Cluster, name: &str) {
    let (room, machine) = (cluster.lab.room(name), cluster.lab.machine(name).unwrap());
    std::fs::write(room.join("corosync.conf"), corosync(cluster)).unwrap();
    machine.detach(&["sh", "-c", START], &[], &room.join("log/beside.log")).unwrap();
    if name != "b" {
        return;
    }
    // The last one: what is to run is said once both are there.
    let orders: [&[&str]; 4] = [
        &["crm_attribute", "--name", "stonith-enabled", "--update", "false"],
        &["crm_attribute", "--name", "no-quorum-policy", "--update", "ignore"],
        &["cibadmin", "--create", "--scope", "resources", "--xml-text", RESOURCE],
        &["cibadmin", "--create", "--scope", "constraints", "--xml-text", PREFERS_A],
    ];
    for order in orders {
        let mut said = String::new();
        let done = wait_until(Duration::from_secs(60), Duration::from_millis(200), || {
            machine.run(order).map_err(|error| said = format!("{error:#}")).ok()
        });
        assert!(done.is_some(), "{said}\n{}", std::fs::read_to_string(room.join("log/beside.log")).unwrap());
    }
}
