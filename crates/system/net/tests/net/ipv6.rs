//! Link-local addresses, and the Router flag of announcements.

use crate::address::{make_address_request, spec};
use crate::netns::{PeerHost, command_output, connect_pair, run, wait_until};
use hearth_net::{AddressAgent, Announcer, Gate, ScopedIp};
use hearth_types::{AddressSpec, OpAction, OpOutcome};
use std::net::{SocketAddrV6, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

const LEASE: Duration = Duration::from_secs(60);

fn gateway_address(interface: &str) -> AddressSpec {
    AddressSpec { prefix: Some(64), interface: Some(interface.into()), ..spec("fe80::1") }
}

/// Connects `eth1` to `far` of a second peer.
fn second_link() -> PeerHost {
    let peer = PeerHost::new();
    run(&format!("ip link add eth1 up type veth peer name far netns {}", peer.id));
    peer.run(|| run("ip link set far up"));
    peer
}

/// Returns true if a datagram from fe80::1 on `interface` reaches the peer.
fn datagram_reaches_peer(interface: &str, peer: &PeerHost) -> bool {
    let receiver = peer.run(|| UdpSocket::bind("[::]:0").unwrap());
    receiver.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
    let index = nix::net::if_::if_nametoindex(interface).unwrap();
    let on_link = |ip: &str, port| SocketAddrV6::new(ip.parse().unwrap(), port, 0, index);
    let sender = UdpSocket::bind(on_link("fe80::1", 0));
    drop(sender.and_then(|sender| sender.send_to(b"x", on_link("ff02::1", receiver.local_addr()?.port()))));
    receiver.recv(&mut [0]).is_ok()
}

/// Harm: starting the gateway of one network removes it from the other, and the gate opens or closes both together.
#[test]
#[ignore = "needs root: ./run test"]
fn a_link_local_address_is_a_different_one_on_each_interface() {
    let (first, second) = (connect_pair(), second_link());
    let (agent, specs) = (AddressAgent::new().unwrap(), [gateway_address("eth0"), gateway_address("eth1")]);
    let probe = |spec| agent.run(&make_address_request(OpAction::Probe, spec, None, None));
    agent.start(&specs[0], Some(LEASE), None).unwrap();
    assert_eq!(probe(&specs[1]), OpOutcome::NotRunning);
    agent.start(&specs[1], Some(LEASE), None).unwrap();
    wait_until("both are sending", || datagram_reaches_peer("eth0", &first) && datagram_reaches_peer("eth1", &second));

    let keys = specs.each_ref().map(ScopedIp::from);
    let mut gate = Gate::open(LEASE).unwrap();
    gate.configure(&keys, &["eth0".into(), "eth1".into()]).unwrap();
    gate.tick(&Arc::new([keys[1]].into()), &|| LEASE).unwrap();
    assert!(!datagram_reaches_peer("eth0", &first));
    wait_until("the open address is sending", || datagram_reaches_peer("eth1", &second));

    assert!(agent.withdraw(&specs[0]).unwrap());
    assert_eq!(specs.each_ref().map(probe), [OpOutcome::NotRunning, OpOutcome::Ok]);
}

/// Harm: the node's own fe80::1 on another network blocks the start, or is silenced.
#[test]
#[ignore = "needs root: ./run test"]
fn the_same_link_local_address_on_another_interface_is_no_conflict() {
    let (_first, second) = (connect_pair(), second_link());
    run("ip addr add fe80::1/64 dev eth1 nodad");
    let (agent, address) = (AddressAgent::new().unwrap(), gateway_address("eth0"));
    assert!(agent.unmanaged_addresses(&[(&address).into()]).unwrap().is_empty());
    agent.start(&address, Some(LEASE), None).unwrap();
    Gate::open(LEASE).unwrap().configure(&[(&address).into()], &["eth0".into(), "eth1".into()]).unwrap();
    wait_until("the node's own address is sending", || datagram_reaches_peer("eth1", &second));
}

/// Harm: hosts remove their default route when the gateway's announcement lacks the Router flag.
#[test]
#[ignore = "needs root: ./run test"]
fn an_announcement_has_the_router_flag_if_the_interface_forwards() {
    let peer = connect_pair();
    let (agent, address) = (AddressAgent::new().unwrap(), gateway_address("eth0"));
    agent.start(&address, Some(LEASE), None).unwrap();
    peer.run(|| run("ip neigh replace fe80::1 lladdr 02:00:00:00:00:99 dev far nud stale"));
    let announcer = Announcer::new(agent.interface_cache()).unwrap();
    for (setting, is_router) in [("1", true), ("0", false)] {
        std::fs::write("/proc/sys/net/ipv6/conf/eth0/forwarding", setting).unwrap();
        announcer.announce("eth0", address.ip).unwrap();
        wait_until("the peer has the flag", || {
            peer.run(|| command_output("ip neigh show fe80::1")).contains("router") == is_router
        });
    }
}
