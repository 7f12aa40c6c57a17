//! Tests that hearthd leaves the node's own addresses, and the routes to its neighbours, unchanged.

use crate::address::spec;
use crate::netns::{connect_pair, run};
use hearth_net::{AddressAgent, NetworkSnapshot};
use std::process::Command;
use std::time::Duration;

pub fn stdout_of(command: &str) -> String {
    let mut args = command.split_whitespace();
    let output = Command::new(args.next().unwrap()).args(args).output().unwrap();
    String::from_utf8(output.stdout).unwrap()
}

/// Harm: haresources names one of the node's own addresses, and hearthd cuts the node off from its network.
#[test]
#[ignore = "needs root: ./run test"]
fn an_address_that_hearthd_did_not_add_is_left_alone() {
    let _peer = connect_pair();
    for ip in ["10.77.0.1", "fd77::1"] {
        let agent = AddressAgent::new().unwrap();
        let spec = spec(ip);
        let before = stdout_of("ip addr show dev eth0");
        let error = agent.start(&spec, Some(Duration::from_secs(2)), None).unwrap_err().to_string();
        assert!(error.contains("not by hearthd") && error.contains(&format!("ip addr del {ip}/")), "{error}");
        assert!(
            agent
                .renew(&spec, Duration::from_secs(2), Duration::MAX, crate::address::now() + Duration::from_secs(9))
                .is_err()
        );
        assert!(!agent.withdraw(spec.ip).unwrap());
        assert_eq!(agent.unmanaged_addresses(&[spec.ip.into()]).unwrap().len(), 1);
        assert_eq!(stdout_of("ip addr show dev eth0"), before);
    }

    let service = spec("10.77.0.50");
    let agent = AddressAgent::new().unwrap();
    agent.start(&service, Some(Duration::from_secs(30)), None).unwrap();
    let next = AddressAgent::new().unwrap();
    assert!(next.unmanaged_addresses(&[service.ip.into()]).unwrap().is_empty(), "a previous daemon added the address");
    assert!(next.withdraw(service.ip).unwrap());
}

/// Harm: neither of two nodes that are both director and real server can add the virtual IP, or a node is no longer a
/// real server after a stop (R-LEASE-13).
#[test]
#[ignore = "needs root: ./run test"]
fn a_real_server_may_be_the_director() {
    let _peer = connect_pair();
    for (ip, length) in [("10.77.0.50", 32), ("fd77::50", 128)] {
        run(&format!("ip addr add {ip}/{length} dev lo"));
        let (agent, service) = (AddressAgent::new().unwrap(), spec(ip));
        let ips = std::collections::BTreeSet::from([service.ip.into()]);
        let is_on = |device: &str| stdout_of(&format!("ip addr show dev {device}")).contains(&format!("{ip}/"));
        assert!(!is_on("eth0") && agent.loopback_addresses(&ips).unwrap() == ips);
        agent.start(&service, Some(Duration::from_secs(30)), None).unwrap();
        assert!(is_on("eth0") && is_on("lo"));
        assert!(agent.withdraw(service.ip).unwrap());
        assert!(!is_on("eth0") && is_on("lo"), "{}", stdout_of("ip addr"));
    }
}

/// Harm: removing a virtual IP also removes the network route that router advertisements created, and the node loses
/// its neighbours.
#[test]
#[ignore = "needs root: ./run test"]
fn an_ipv6_address_does_not_change_the_existing_network_route() {
    let peer = connect_pair();
    peer.run(|| run("ip addr add fd99::2/64 dev far nodad"));
    run("ip addr add fd99::1/64 dev eth0 nodad noprefixroute");
    run("ip -6 route add fd99::/64 dev eth0 proto ra metric 256 expires 600");
    let agent = AddressAgent::new().unwrap();
    let service = spec("fd99::50");
    let expires = || stdout_of("ip -6 route show fd99::/64 proto ra").contains("expires");
    let has_long_lifetime = || {
        let listing = stdout_of("ip -6 route show fd99::/64 proto ra");
        let remaining = listing.split("expires ").nth(1).and_then(|tail| tail.split("sec").next()?.parse::<u32>().ok());
        remaining.is_some_and(|remaining| remaining > 500)
    };

    agent.start(&service, Some(Duration::from_secs(2)), None).unwrap();
    agent
        .renew(&service, Duration::from_secs(2), Duration::MAX, crate::address::now() + Duration::from_secs(9))
        .unwrap();
    assert!(expires() && has_long_lifetime(), "{}", stdout_of("ip -6 route"));
    assert!(agent.withdraw(service.ip).unwrap());
    assert!(has_long_lifetime(), "{}", stdout_of("ip -6 route"));
}

/// An address that is the only one in its network also reaches its neighbours, and leaves no route behind.
#[test]
#[ignore = "needs root: ./run test"]
fn an_ipv6_address_alone_in_its_network_reaches_the_neighbours() {
    let peer = connect_pair();
    peer.run(|| run("ip addr add fd98::2/64 dev far nodad"));
    let agent = AddressAgent::new().unwrap();
    let (first, second) = (spec("fd98::50"), spec("fd98::51"));
    let [first, second] = [first, second].map(|spec| hearth_types::AddressSpec {
        prefix: Some(64),
        interface: Some("eth0".into()),
        ..spec
    });

    agent.start(&first, Some(Duration::from_secs(30)), None).unwrap();
    agent.start(&second, Some(Duration::from_secs(30)), None).unwrap();
    assert!(NetworkSnapshot::read().unwrap().find_address(first.ip).next().is_some());
    run("ping -6 -c 1 -W 5 fd98::2");
    agent.withdraw(first.ip).unwrap();
    run("ping -6 -c 1 -W 5 fd98::2");
    agent.withdraw(second.ip).unwrap();
    assert_eq!(stdout_of("ip -6 route show fd98::/64"), "");
}

/// Checks that an address which hearthd did not add counts as unmanaged, unless it is a real server's address on
/// loopback (R-TAKE-13).
#[test]
#[ignore = "needs root: ./run test"]
fn addresses_that_hearthd_did_not_add_are_unmanaged_except_on_loopback() {
    let _peer = connect_pair();
    let agent = AddressAgent::new().unwrap();
    let service = spec("10.77.0.50");
    let on_lo = hearth_types::AddressSpec { interface: Some("lo".into()), ..service.clone() };
    let is_foreign =
        |agent: &AddressAgent, spec| agent.find_unmanaged_address(spec, &NetworkSnapshot::read().unwrap()).is_some();

    run("ip addr add 10.77.0.50/32 dev lo");
    assert!(!is_foreign(&agent, &service) && is_foreign(&agent, &on_lo));
    run("ip addr add 10.77.0.50/24 dev eth0 valid_lft 60 preferred_lft 60");
    assert!(is_foreign(&agent, &service), "a short lifetime does not make it ours");
    assert!(!agent.withdraw(service.ip).unwrap());
    let successor = AddressAgent::new().unwrap();
    successor.inherit_unmarked_addresses().unwrap();
    assert!(!is_foreign(&successor, &service), "a previous daemon may have added it");
}
