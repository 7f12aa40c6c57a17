//! Tests of a virtual MAC's interface, routes and address gate (R-LEASE-16).

use crate::address::spec;
use crate::netns::{command_output, connect_pair, run, wait_until};
use hearth_net::{AddressAgent, Gate, ScopedIp};
use hearth_types::{AddressSpec, OpAction, OpOutcome, VirtualMac};
use std::net::UdpSocket;
use std::sync::Arc;
use std::time::Duration;

const LEASE: Duration = Duration::from_secs(60);

fn virtual_mac() -> VirtualMac {
    VirtualMac { name: "shared".into(), parent: "eth0".into(), mac: [0, 0, 0x5e, 0, 1, 7] }
}

fn on_virtual_mac(ip: &str, prefix: u8) -> AddressSpec {
    AddressSpec { prefix: Some(prefix), interface: Some("shared".into()), ..spec(ip) }
}

fn agent_with_virtual_mac() -> AddressAgent {
    let agent = AddressAgent::new().unwrap();
    assert_eq!(agent.run_virtual_mac(OpAction::Start, &virtual_mac()), OpOutcome::Ok);
    agent
}

#[test]
#[ignore = "needs root: ./run test"]
fn another_interface_of_the_same_name_is_left_alone() {
    let _peer = connect_pair();
    run("ip link add shared link eth0 type macvlan");
    let agent = AddressAgent::new().unwrap();
    let run_op = |action| agent.run_virtual_mac(action, &virtual_mac());
    assert_eq!(run_op(OpAction::Probe), OpOutcome::NotRunning);
    assert!(matches!(run_op(OpAction::Start), OpOutcome::Failed { message, .. } if message.contains("already exists")));
    assert_eq!(run_op(OpAction::Stop), OpOutcome::Ok);
    assert!(command_output("ip link").contains("shared@eth0"));
}

/// Harm: the node's own traffic leaves through the virtual MAC, and a strict reverse path filter drops the responses.
#[test]
#[ignore = "needs root: ./run test"]
fn the_routes_of_the_parent_keep_their_precedence() {
    let _peer = connect_pair();
    run("ip route del 10.77.0.0/24 dev eth0");
    run("ip route add 10.77.0.0/24 dev eth0 metric 425");
    let agent = agent_with_virtual_mac();
    for (ip, prefix, neighbour) in [
        ("10.77.0.50", 24, "10.77.0.2"),
        ("10.77.0.50", 26, "10.77.0.2"),
        ("10.77.0.50", 16, "10.77.0.2"),
        ("fd77::50", 64, "fd77::2"),
        ("fd77::50", 112, "fd77::2"),
    ] {
        let address = on_virtual_mac(ip, prefix);
        agent.start(&address, Some(LEASE), None).unwrap();
        let route = command_output(&format!("ip route get {neighbour}"));
        assert!(route.contains("dev eth0") && !route.contains(ip), "{ip}/{prefix}: {route}");
        // A group may still route through the virtual MAC.
        let through = format!("default via {neighbour} dev shared table 7");
        run(&format!("ip route replace {through}"));
        agent.withdraw(&address).unwrap();
    }
}

/// Harm: one frame from a node that has lost its lease makes the switch send all clients there.
#[test]
#[ignore = "needs root: ./run test"]
fn nothing_leaves_a_closed_virtual_mac() {
    let peer = connect_pair();
    let address = on_virtual_mac("10.77.0.50", 24);
    let key = ScopedIp::from(&address);
    let mut gate = Gate::open(LEASE).unwrap();
    gate.set_virtual_macs([(key, "shared".to_owned())].into());
    gate.configure(&[key], &["eth0".into()]).unwrap();
    agent_with_virtual_mac().start(&address, Some(LEASE), None).unwrap();

    let receiver = peer.run(|| UdpSocket::bind("0.0.0.0:7000").unwrap());
    receiver.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
    let sender = UdpSocket::bind("10.77.0.1:0").unwrap();
    sender.set_broadcast(true).unwrap();
    socket2::SockRef::from(&sender).bind_device(Some(b"shared")).unwrap();
    let passes = |number: u8| {
        drop(sender.send_to(&[number], "255.255.255.255:7000"));
        let mut received = [0];
        std::iter::from_fn(|| receiver.recv(&mut received).ok().map(|_| received)).any(|datagram| datagram == [number])
    };

    assert!(!passes(1), "the virtual MAC is sending before the first tick");
    gate.tick(&Arc::new([key].into()), &|| LEASE).unwrap();
    wait_until("the virtual MAC is sending while its address is open", || passes(2));
    gate.close_addresses(&[key]).unwrap();
    assert!(!passes(3), "the virtual MAC is sending after its address was closed");
    gate.tick(&Arc::new([key].into()), &|| LEASE).unwrap();
    wait_until("the virtual MAC is sending again", || passes(4));
    gate.set_lease(Duration::from_millis(400)).unwrap();
    gate.tick(&Arc::new([key].into()), &|| LEASE).unwrap();
    wait_until("the virtual MAC falls silent without ticks", || !passes(5));
}

/// Harm: the parent answers ARP for the addresses of a virtual MAC, or keeps its changed setting for ever.
#[test]
#[ignore = "needs root: ./run test"]
fn the_parent_hides_other_addresses_only_while_it_has_a_virtual_mac() {
    let _peer = connect_pair();
    let path = "/proc/sys/net/ipv4/conf/eth0/arp_ignore";
    let current = || std::fs::read_to_string(path).unwrap().trim().to_owned();
    for (before, during) in [("0", "1"), ("2", "2"), ("3", "1"), ("5", "1"), ("8", "8")] {
        std::fs::write(path, before).unwrap();
        let agent = agent_with_virtual_mac();
        assert_eq!(current(), during, "from {before}");
        assert_eq!(agent.run_virtual_mac(OpAction::Stop, &virtual_mac()), OpOutcome::Ok);
        assert_eq!(current(), before);
    }
}
