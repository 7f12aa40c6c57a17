//! Networks that answer ARP and neighbour solicitations from a table, as OVN and clouds do (R-TAKE-18).

use crate::testbed::{ADDRESS, DEADTIME, ECHO_PORT, Testbed};
use hearth_lab::{ConfigFiles, Net, now};
use std::net::IpAddr;

const IPV6_ADDRESS: &str = "fd77::50";
const PING_TIEBREAKER_CONFIG: &str = "ping 10.77.0.1\ndeadping 500ms\ntiebreaker ping\n";
const ROUTER_MAC: [u8; 6] = [0x12, 0x34, 0x56, 0x78, 0x9a, 0xbc];

/// A script that answers ARP requests and neighbour solicitations on one switch port.
///
/// The arguments are the port, the scope, a MAC address, and the IP addresses to answer for (all addresses if there are
/// none). The scope is `broadcast`, `addressed` (also requests sent to that MAC address) or `all`.
const RESPONDER_SCRIPT: &str = r#"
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

/// A running [`RESPONDER_SCRIPT`], which simulates the network's ARP table.
struct ArpResponder(std::process::Child);

impl ArpResponder {
    /// Starts answering the requests of `node` on the service network.
    fn start(testbed: &Testbed, node: &str, scope: &str, mac: [u8; 6], ips: &[IpAddr]) -> ArpResponder {
        let lab = &testbed.cluster.lab;
        let mut command = std::process::Command::new("nsenter");
        command.args(["-t", &lab.switch().pid().to_string(), "-n", "--", "python3", "-c", RESPONDER_SCRIPT]);
        command.args([&lab.switch_port(node, Net::Service).unwrap(), scope, &format_mac(mac, "")]);
        command.args(ips.iter().map(IpAddr::to_string)).stdout(std::process::Stdio::piped());

        let mut responder = ArpResponder(command.spawn().unwrap());
        std::io::Read::read_exact(responder.0.stdout.as_mut().unwrap(), &mut [0]).expect("the responder has started");
        responder
    }
}

impl Drop for ArpResponder {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

fn format_mac(mac: [u8; 6], separator: &str) -> String {
    mac.map(|byte| format!("{byte:02x}")).join(separator)
}

fn mac_of_a(testbed: &Testbed) -> [u8; 6] {
    testbed.cluster.lab.mac_address("a", Net::Service).unwrap()
}

/// Starts a responder that answers b's requests for the virtual IP and for the fixed address of `a`.
fn start_responder_for_a(testbed: &Testbed, scope: &str, address: IpAddr) -> ArpResponder {
    let node_address = testbed.cluster.lab.address("a", Net::Service).unwrap().into();
    ArpResponder::start(testbed, "b", scope, mac_of_a(testbed), &[address, node_address])
}

fn start_cluster(hosts: &[&str], address: IpAddr, members: &str, settings: &str) -> Testbed {
    let (agent, prefix) = if address.is_ipv4() { ("", 32) } else { ("IPv6addr::", 64) };
    let mut files =
        ConfigFiles { haresources: format!("a {agent}{address}/{prefix}/eth0 {members}\n"), ..ConfigFiles::default() };
    files.ha_cf.push_str(settings);
    Testbed::with_address(hosts, address, files, ECHO_PORT).start_all()
}

/// Makes the firewall of `a` drop the heartbeats, and ping unless `answers_ping`.
fn block_heartbeats_on_a(testbed: &Testbed, answers_ping: bool) {
    let ping = if answers_ping { "" } else { "icmp type echo-request drop; icmpv6 type echo-request drop;" };
    let rules = format!(
        "table inet site {{ chain in {{ type filter hook input priority 0; udp dport 694 drop; {ping} }}; \
         chain out {{ type filter hook output priority 0; udp dport 694 drop; }}; }}"
    );
    testbed.cluster.lab.host("a").unwrap().run(&["nft", &rules]).unwrap();
}

/// Waits until the status of `node` contains `text`, and checks that only `a` answers for the address afterwards.
fn assert_blocked(testbed: &Testbed, node: &str, text: &str) {
    testbed.wait_for_status(node, text, |status| status.summary.contains(text));
    testbed.observe_for(3 * DEADTIME);
    let log = testbed.cluster.run_command("b", &["timeline"]).unwrap().1;
    assert_eq!(testbed.observer.responding_hosts(), ["a"], "{log}");
}

/// Harm: planned moves work, but after a power loss the standby waits forever, because the network still answers for
/// the address.
#[test]
#[ignore = "needs root: ./run test"]
fn a_static_arp_table_does_not_block_the_failover_from_a_dead_owner() {
    for address in [ADDRESS.into(), IPV6_ADDRESS.parse().unwrap()] {
        for (scope, settings) in [("broadcast", PING_TIEBREAKER_CONFIG), ("all", PING_TIEBREAKER_CONFIG), ("all", "")] {
            let mut testbed = start_cluster(&["a", "b"], address, "", settings);
            let _responder = start_responder_for_a(&testbed, scope, address);
            let from = testbed.cluster.lab.power_off("a").unwrap();
            testbed.wait_until_served_by("b", from);
        }
    }
}

/// Harm: proxy ARP blocks the failover. A /32 address has no unused neighbouring addresses that could be probed to
/// detect the proxy.
#[test]
#[ignore = "needs root: ./run test"]
fn a_proxy_for_all_addresses_does_not_block_a_failover() {
    let mut testbed = start_cluster(&["a", "b"], ADDRESS.into(), "", PING_TIEBREAKER_CONFIG);
    let _responder = ArpResponder::start(&testbed, "b", "addressed", ROUTER_MAC, &[]);
    let from = testbed.cluster.lab.power_off("a").unwrap();
    testbed.wait_until_served_by("b", from);
}

/// Harm: a live owner is mistaken for a table entry, and two nodes use the address.
#[test]
#[ignore = "needs root: ./run test"]
fn a_live_owner_blocks_the_takeover_and_the_status_names_the_evidence() {
    for address in [ADDRESS.into(), IPV6_ADDRESS.parse().unwrap()] {
        for (scope, answers_ping) in [(None, false), (Some("broadcast"), false), (Some("all"), true)] {
            let testbed = start_cluster(&["a", "b"], address, "", "");
            let _responder = scope.map(|scope| start_responder_for_a(&testbed, scope, address));
            block_heartbeats_on_a(&testbed, answers_ping);
            let request = if answers_ping { "ping" } else { "unicast ARP" };
            assert_blocked(&testbed, "b", &format!("{} answers {request}", format_mac(mac_of_a(&testbed), ":")));
        }
    }
}

/// Harm: a network that imitates the dead owner perfectly leaves the operator without a way to restore the service.
#[test]
#[ignore = "needs root: ./run test"]
fn confirm_off_ends_the_wait_on_any_node() {
    for (hosts, settings) in [(&["a", "b"][..], ""), (&["a", "b"], PING_TIEBREAKER_CONFIG), (&["a", "b", "c"], "")] {
        let mut testbed = start_cluster(hosts, ADDRESS.into(), "", settings);
        let ips = [ADDRESS.into(), testbed.cluster.lab.address("a", Net::Service).unwrap().into()];
        let responder = |node: &&str| ArpResponder::start(&testbed, node, "addressed", mac_of_a(&testbed), &ips);
        let _responders: Vec<ArpResponder> = hosts[1..].iter().map(responder).collect();

        testbed.cluster.lab.power_off("a").unwrap();
        let operator_node = hosts[hosts.len() - 1];
        for node in &hosts[1..] {
            testbed.wait_for_status(node, "the status shows the evidence and the remedy", |status| {
                status.summary.contains("answers unicast ARP") && status.summary.contains("hearth node confirm-off a")
            });
        }

        testbed.observe_for(2 * DEADTIME);
        assert_eq!(testbed.observer.responding_hosts(), [""; 0]);
        testbed.run_command(operator_node, &["node", "confirm-off", "a", "--yes"]);
        testbed.wait_until_served_by("b", now());
    }
}

/// Harm: a file system waits forever for the fixed address of a dead node to stop answering, or is mounted while the
/// old node is still alive.
#[test]
#[ignore = "needs root: ./run test"]
fn a_file_system_waits_for_a_live_node_but_not_for_its_table_entry() {
    let mut testbed = start_cluster(&["a", "b"], ADDRESS.into(), "\na Filesystem::tmpfs::/run/data::tmpfs", "");
    let _responder = start_responder_for_a(&testbed, "broadcast", ADDRESS.into());

    testbed.cluster.lab.freeze("a").unwrap();
    let mentions_evidence = |group: &hearth_api::GroupView| group.reason.contains("a is alive: ");
    testbed.wait_for_status("b", "the file system waits", |status| status.groups.iter().any(mentions_evidence));

    testbed.cluster.lab.power_off("a").unwrap();
    testbed.wait_for_status("b", "the file system has failed over", |status| {
        status.groups.iter().all(|group| group.state == "started" && group.node.as_deref() == Some("b"))
    });
}
