//! Networks that answer ARP and neighbour solicitations from a table, as OVN and clouds do (R-TAKE-18).

use crate::bench::{ADDRESS, Bench, DEADTIME, UDP};
use hearth_lab::{Files, Net, now};
use std::net::IpAddr;

const V6: &str = "fd77::50";
const TIEBREAKER: &str = "ping 10.77.0.1\ndeadping 500ms\ntiebreaker ping\n";
const ROUTER: [u8; 6] = [0x12, 0x34, 0x56, 0x78, 0x9a, 0xbc];

/// Answers on one port of the switch. The arguments are the port, the requests to answer (`broadcast`, `addressed`: also those
/// for the entry's hardware address, or `all`), a hardware address, and the IP addresses that it has (none: every address).
const TABLE: &str = r#"
import socket, sys
port, scope, mac, *ips = sys.argv[1:]
mac = bytes.fromhex(mac)
ips = [socket.inet_pton(socket.AF_INET6 if ":" in ip else socket.AF_INET, ip) for ip in ips]
wire = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
wire.bind((port, 3))
print(flush=True)
while True:
    frame, (_, protocol, direction, *_) = wire.recvfrom(128)
    is_seen = frame[0] & 1 or scope == "all" or (scope == "addressed" and frame[:6] == mac)
    if direction == socket.PACKET_OUTGOING or not is_seen:
        continue
    if protocol == 0x806 and frame[21] == 1 and frame[28:32] != frame[38:42]:
        target, reply = frame[38:42], frame[12:21] + b"\2" + mac + frame[38:42] + frame[22:32]
    elif protocol == 0x86DD and frame[20] == 58 and frame[54] == 135:
        target, to = frame[62:78], frame[22:38] if any(frame[22:38]) else b"\xff\2" + bytes(13) + b"\1"
        reply = frame[12:18] + b"\0\x18\x3a\xff" + target + to + b"\x88\0\0\0\x20\0\0\0" + target
    else:
        continue
    # A catch-all entry leaves out ordinary requests, because this switch does not route.
    is_probe = protocol == 0x806 and frame[28:31] != bytes([10, 77, 0])
    if target in ips or (not ips and is_probe):
        wire.send(frame[6:12] + mac + reply)
"#;

/// A running [`TABLE`].
struct Table(std::process::Child);

impl Table {
    /// Starts to answer the requests of `node` on the service network.
    fn start(bench: &Bench, node: &str, scope: &str, hardware: [u8; 6], ips: &[IpAddr]) -> Table {
        let lab = &bench.cluster.lab;
        let mut command = std::process::Command::new("nsenter");
        command.args(["-t", &lab.switch().pid().to_string(), "-n", "--", "python3", "-c", TABLE]);
        command.args([&lab.port(node, Net::Service).unwrap(), scope, &hex(hardware, "")]);
        command.args(ips.iter().map(IpAddr::to_string)).stdout(std::process::Stdio::piped());
        let mut table = Table(command.spawn().unwrap());
        std::io::Read::read_exact(table.0.stdout.as_mut().unwrap(), &mut [0]).expect("the table has started");
        table
    }
}

impl Drop for Table {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

fn hex(hardware: [u8; 6], separator: &str) -> String {
    hardware.map(|byte| format!("{byte:02x}")).join(separator)
}

fn hardware_of_a(bench: &Bench) -> [u8; 6] {
    bench.cluster.lab.hardware("a", Net::Service).unwrap()
}

/// Starts a table with the virtual IP and the permanent address of `a`.
fn table_of_a(bench: &Bench, scope: &str, address: IpAddr) -> Table {
    let own = bench.cluster.lab.address("a", Net::Service).unwrap().into();
    Table::start(bench, "b", scope, hardware_of_a(bench), &[address, own])
}

fn start(machines: &[&str], address: IpAddr, members: &str, settings: &str) -> Bench {
    let (agent, prefix) = if address.is_ipv4() { ("", 32) } else { ("IPv6addr::", 64) };
    let mut files = Files { haresources: format!("a {agent}{address}/{prefix}/eth0 {members}\n"), ..Files::default() };
    files.ha_cf.push_str(settings);
    Bench::watched(machines, address, files, UDP).warm()
}

/// Makes the firewall of `a` drop the heartbeats, and ping unless `answers_ping`.
fn filter_a(bench: &Bench, answers_ping: bool) {
    let ping = if answers_ping { "" } else { "icmp type echo-request drop; icmpv6 type echo-request drop;" };
    let rules = format!(
        "table inet site {{ chain in {{ type filter hook input priority 0; udp dport 694 drop; {ping} }}; \
         chain out {{ type filter hook output priority 0; udp dport 694 drop; }}; }}"
    );
    bench.cluster.lab.machine("a").unwrap().run(&["nft", &rules]).unwrap();
}

/// Waits until the status of `node` contains `text`, and checks that only `a` answers for the address afterwards.
fn assert_blocked(bench: &Bench, node: &str, text: &str) {
    bench.wait(node, text, |status| status.summary.contains(text));
    bench.watch(3 * DEADTIME);
    let log = bench.cluster.order("b", &["timeline"]).unwrap().1;
    assert_eq!(bench.observer.answering(), ["a"], "{log}");
}

/// Harm: planned moves work, but after a power loss the standby waits for ever for an address that the network answers for.
#[test]
#[ignore = "needs root: ./run test"]
fn a_table_does_not_block_the_failover_from_a_dead_owner() {
    for address in [ADDRESS.into(), V6.parse().unwrap()] {
        for (scope, settings) in [("broadcast", TIEBREAKER), ("all", TIEBREAKER), ("all", "")] {
            let mut bench = start(&["a", "b"], address, "", settings);
            let _table = table_of_a(&bench, scope, address);
            let from = bench.cluster.lab.power_off("a").unwrap();
            bench.served_by("b", from);
        }
    }
}

/// Harm: a /32 address has no unused neighbours by which a proxy would be recognised.
#[test]
#[ignore = "needs root: ./run test"]
fn a_proxy_for_all_addresses_does_not_block_a_failover() {
    let mut bench = start(&["a", "b"], ADDRESS.into(), "", TIEBREAKER);
    let _table = Table::start(&bench, "b", "addressed", ROUTER, &[]);
    let from = bench.cluster.lab.power_off("a").unwrap();
    bench.served_by("b", from);
}

/// Harm: a live owner is taken for a table, and two nodes use the address.
#[test]
#[ignore = "needs root: ./run test"]
fn a_live_owner_blocks_the_takeover_and_the_status_names_the_evidence() {
    for address in [ADDRESS.into(), V6.parse().unwrap()] {
        for (scope, answers_ping) in [(None, false), (Some("broadcast"), false), (Some("all"), true)] {
            let bench = start(&["a", "b"], address, "", "");
            let _table = scope.map(|scope| table_of_a(&bench, scope, address));
            filter_a(&bench, answers_ping);
            let request = if answers_ping { "ping" } else { "unicast ARP" };
            assert_blocked(&bench, "b", &format!("{} answers {request}", hex(hardware_of_a(&bench), ":")));
        }
    }
}

/// Harm: a network that imitates the dead owner perfectly leaves the operator without a way to restore the service.
#[test]
#[ignore = "needs root: ./run test"]
fn confirm_off_ends_the_wait_on_any_node() {
    for (machines, settings) in [(&["a", "b"][..], ""), (&["a", "b"], TIEBREAKER), (&["a", "b", "c"], "")] {
        let mut bench = start(machines, ADDRESS.into(), "", settings);
        let ips = [ADDRESS.into(), bench.cluster.lab.address("a", Net::Service).unwrap().into()];
        let table = |node: &&str| Table::start(&bench, node, "addressed", hardware_of_a(&bench), &ips);
        let _tables: Vec<Table> = machines[1..].iter().map(table).collect();
        bench.cluster.lab.power_off("a").unwrap();
        let operator = machines[machines.len() - 1];
        for node in &machines[1..] {
            bench.wait(node, "the evidence and the remedy", |status| {
                status.summary.contains("answers unicast ARP") && status.summary.contains("hearth node confirm-off a")
            });
        }
        bench.watch(2 * DEADTIME);
        assert_eq!(bench.observer.answering(), [""; 0]);
        bench.order(operator, &["node", "confirm-off", "a", "--yes"]);
        bench.served_by("b", now());
    }
}

/// Harm: a file system waits for ever for a dead node's own address to fall silent, or is mounted beside a live node.
#[test]
#[ignore = "needs root: ./run test"]
fn a_file_system_waits_for_a_live_node_but_not_for_its_table_entry() {
    let mut bench = start(&["a", "b"], ADDRESS.into(), "\na Filesystem::tmpfs::/run/data::tmpfs", "");
    let _table = table_of_a(&bench, "broadcast", ADDRESS.into());
    bench.cluster.lab.freeze("a").unwrap();
    let names_evidence = |group: &hearth_control::GroupView| group.reason.contains("a is alive: ");
    bench.wait("b", "the file system waits", |status| status.groups.iter().any(names_evidence));
    bench.cluster.lab.power_off("a").unwrap();
    bench.wait("b", "the file system has failed over", |status| {
        status.groups.iter().all(|group| group.state == "started" && group.node.as_deref() == Some("b"))
    });
}
