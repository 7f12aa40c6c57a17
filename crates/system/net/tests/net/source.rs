//! The node's own traffic does not leave from a virtual IP.

use crate::address::{now, spec};
use crate::foreign::stdout_of;
use crate::netns::{TIMEOUT, connect_pair, run};
use hearth_net::{AddressAgent, NetworkSnapshot, SourceSelector};
use hearth_types::AddressSpec;
use socket2::{Domain, Socket, Type};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;

const LIFETIME: Duration = Duration::from_secs(60);

fn on_eth0(ip: &str, prefix: u8) -> AddressSpec {
    AddressSpec { prefix: Some(prefix), interface: Some("eth0".into()), ..spec(ip) }
}

fn start_addresses(specs: &[AddressSpec]) -> AddressAgent {
    let agent = AddressAgent::new().unwrap();
    specs.iter().for_each(|spec| agent.start(spec, Some(LIFETIME), None).unwrap());
    agent
}

/// Returns the source that the kernel chooses for `ip route get`.
fn source_for(destination: &str) -> String {
    let route = stdout_of(&format!("ip route get {destination}"));
    route.split_whitespace().skip_while(|word| *word != "src").nth(1).unwrap_or(&route).to_owned()
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_virtual_ip_is_not_the_source_whatever_its_prefix() {
    let _peer = connect_pair();
    let routes =
        || stdout_of("ip route") + &stdout_of("ip -6 route show fd77::/16") + &stdout_of("ip -6 route show fd77::/64");
    let before = routes();
    for (ip, prefix, neighbour, local_ip) in [
        ("fd77::50", 64, "fd77::51", "fd77::1"),
        ("fd77::50", 16, "fd77:1::51", "fd77::1"),
        ("10.77.0.50", 28, "10.77.0.51", "10.77.0.1"),
        ("10.77.0.50", 16, "10.77.9.51", "10.77.0.1"),
    ] {
        let agent = start_addresses(&[on_eth0(ip, prefix)]);
        assert_eq!(source_for(neighbour), local_ip, "{ip}/{prefix}");
        assert!(agent.withdraw(crate::gate::scoped_ip(ip)).unwrap());
        assert_eq!(routes(), before, "{ip}/{prefix}");
    }
}

/// Harm: after `networkctl reconfigure` every connection of the node starts from an address that moves away.
#[test]
#[ignore = "needs root: ./run test"]
fn the_nodes_address_becomes_the_source_again_after_it_is_re_added() {
    for prefix in [24, 25, 16, 32] {
        let _peer = connect_pair();
        run("ip -4 addr flush dev eth0");
        let specs = [on_eth0("10.77.0.51", prefix), on_eth0("10.77.0.50", prefix)];
        let agent = start_addresses(&specs);
        run("ip route add 192.0.2.0/24 dev eth0 src 10.77.0.51");
        run("ip addr add 10.77.0.1/24 dev eth0");
        agent.review_precedence(&NetworkSnapshot::read().unwrap());
        let all: Vec<_> = specs.iter().collect();
        assert_eq!(agent.renew_all(&all, LIFETIME, LIFETIME / 2, now() + LIFETIME), Vec::<String>::new());
        for destination in ["10.77.0.2", "255.255.255.255 oif eth0", "239.0.0.1 oif eth0"] {
            assert_eq!(source_for(destination), "10.77.0.1", "/{prefix} to {destination}: {}", stdout_of("ip addr"));
        }
        assert_eq!(source_for("192.0.2.1"), "10.77.0.51", "a route from the virtual IP is kept");
        let snapshot = NetworkSnapshot::read().unwrap();
        assert!(
            specs.iter().all(|spec| snapshot.find_address(spec.ip).map(|(address, _)| address.prefix).eq([prefix]))
        );
        agent.review_precedence(&snapshot);
        assert!(
            agent.repeat_last_renewal(LIFETIME, LIFETIME / 2, now() + LIFETIME).is_some(),
            "nothing is left to correct"
        );
    }
}

/// Harm: with IPsrcaddr heartbeats leave from the virtual IP, and the peer's firewall drops them.
#[test]
#[ignore = "needs root: ./run test"]
fn heartbeats_leave_from_the_own_address_when_the_kernel_prefers_a_virtual_ip() {
    let peer = connect_pair();
    let receiver = peer.run(|| UdpSocket::bind("[::]:6940").unwrap());
    receiver.set_read_timeout(Some(TIMEOUT)).unwrap();
    let _agent = start_addresses(&[on_eth0("10.77.0.50", 24), on_eth0("fd77::50", 64)]);
    run("ip route prepend 10.77.0.0/24 dev eth0 src 10.77.0.50");
    run("ip route add 255.255.255.255 dev eth0 src 10.77.0.50");
    run("ip route add fd77::/64 dev eth0 src fd77::50 metric 9");
    let mut selector = SourceSelector::on("eth0");
    let mut source_to = |to: &str| -> std::io::Result<IpAddr> {
        let to = SocketAddr::new(to.parse().unwrap(), 6940);
        let socket = Socket::new(Domain::for_address(to), Type::DGRAM, None).unwrap();
        socket.bind_device(Some(b"eth0")).unwrap();
        socket.set_broadcast(true).unwrap();
        selector.send(&socket, b"heartbeat", to)?;
        Ok(receiver.recv_from(&mut [0; 16]).unwrap().1.ip().to_canonical())
    };
    for (to, local_ip) in [("10.77.0.2", "10.77.0.1"), ("255.255.255.255", "10.77.0.1"), ("fd77::2", "fd77::1")] {
        assert_eq!(source_to(to).unwrap().to_string(), local_ip);
    }
    run("ip addr del 10.77.0.1/24 dev eth0");
    if std::env::var_os(crate::old_kernel::EXPECT_FALLBACK).is_some() {
        // Without a protocol number, the only address might be the node's own, with a short DHCP lease.
        assert_eq!(source_to("10.77.0.2").unwrap().to_string(), "10.77.0.50");
        return;
    }
    assert_eq!(source_to("10.77.0.2").unwrap_err().kind(), std::io::ErrorKind::AddrNotAvailable);
    run("ip addr add 10.77.0.9/24 dev eth0");
    assert_eq!(source_to("10.77.0.2").unwrap().to_string(), "10.77.0.9");
}
