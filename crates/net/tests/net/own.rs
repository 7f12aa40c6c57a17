//! What belongs to the machine stays as it is: its own addresses, and the ways to its neighbours.

use crate::address::spec;
use crate::space::{pair, run};
use hearth_net::{AddressAgent, Snapshot};
use std::process::Command;
use std::time::Duration;

pub fn says(command: &str) -> String {
    let mut words = command.split_whitespace();
    let output = Command::new(words.next().unwrap()).args(words).output().unwrap();
    String::from_utf8(output.stdout).unwrap()
}

/// Harm: haresources names an address of the machine itself, and hearthd takes the machine off its network.
#[test]
#[ignore = "needs root: ./run test"]
fn an_address_that_hearthd_did_not_put_there_is_left_alone() {
    let _peer = pair();
    for ip in ["10.77.0.1", "fd77::1"] {
        let agent = AddressAgent::new().unwrap();
        let spec = spec(ip);
        let before = says("ip addr show dev eth0");
        let refused = agent.start(&spec, Some(Duration::from_secs(2)), None).unwrap_err();
        assert!(refused.contains("not by hearthd") && refused.contains(&format!("ip addr del {ip}/")), "{refused}");
        assert!(
            agent
                .renew(&spec, Duration::from_secs(2), Duration::MAX, crate::address::now() + Duration::from_secs(9))
                .is_err()
        );
        assert_eq!(agent.withdraw(spec.ip), Ok(false));
        assert_eq!(agent.the_machines_own(&[spec.ip.into()]).unwrap().len(), 1);
        assert_eq!(says("ip addr show dev eth0"), before);
    }
    let service = spec("10.77.0.50");
    let agent = AddressAgent::new().unwrap();
    agent.start(&service, Some(Duration::from_secs(30)), None).unwrap();
    let next = AddressAgent::new().unwrap();
    assert!(next.the_machines_own(&[service.ip.into()]).unwrap().is_empty(), "a daemon that was replaced put it there");
    assert_eq!(next.withdraw(service.ip), Ok(true));
}

/// Harm: of two machines that are directors and real servers, none could take the virtual address; after a stop the machine
/// was no real server any more (R-LEASE-13).
#[test]
#[ignore = "needs root: ./run test"]
fn a_real_server_may_be_the_director() {
    let _peer = pair();
    for (ip, length) in [("10.77.0.50", 32), ("fd77::50", 128)] {
        run(&format!("ip addr add {ip}/{length} dev lo"));
        let (agent, service) = (AddressAgent::new().unwrap(), spec(ip));
        let ips = std::collections::BTreeSet::from([service.ip.into()]);
        let on = |device: &str| says(&format!("ip addr show dev {device}")).contains(&format!("{ip}/"));
        assert!(!on("eth0") && agent.behind_directors(&ips).unwrap() == ips);
        agent.start(&service, Some(Duration::from_secs(30)), None).unwrap();
        assert!(on("eth0") && on("lo"));
        assert_eq!(agent.withdraw(service.ip), Ok(true));
        assert!(!on("eth0") && on("lo"), "{}", says("ip addr"));
    }
}

/// Harm: a service address takes the route of its network with it, which router advertisements had made, and the machine
/// loses its neighbours.
#[test]
#[ignore = "needs root: ./run test"]
fn an_ipv6_address_leaves_the_network_s_route_as_it_was() {
    let peer = pair();
    peer.there(|| run("ip addr add fd99::2/64 dev far nodad"));
    run("ip addr add fd99::1/64 dev eth0 nodad noprefixroute");
    run("ip -6 route add fd99::/64 dev eth0 proto ra metric 256 expires 600");
    let agent = AddressAgent::new().unwrap();
    let service = spec("fd99::50");
    let expires = || says("ip -6 route show fd99::/64 proto ra").contains("expires");
    let lives_long = || {
        let shown = says("ip -6 route show fd99::/64 proto ra");
        let left = shown.split("expires ").nth(1).and_then(|rest| rest.split("sec").next()?.parse::<u32>().ok());
        left.is_some_and(|left| left > 500)
    };
    agent.start(&service, Some(Duration::from_secs(2)), None).unwrap();
    agent
        .renew(&service, Duration::from_secs(2), Duration::MAX, crate::address::now() + Duration::from_secs(9))
        .unwrap();
    assert!(expires() && lives_long(), "{}", says("ip -6 route"));
    assert_eq!(agent.withdraw(service.ip), Ok(true));
    assert!(lives_long(), "{}", says("ip -6 route"));
}

/// The only address of its network reaches its neighbours, too, and leaves nothing behind.
#[test]
#[ignore = "needs root: ./run test"]
fn an_ipv6_address_alone_in_its_network_reaches_the_neighbours() {
    let peer = pair();
    peer.there(|| run("ip addr add fd98::2/64 dev far nodad"));
    let agent = AddressAgent::new().unwrap();
    let (one, two) = (spec("fd98::50"), spec("fd98::51"));
    let [one, two] =
        [one, two].map(|spec| hearth_types::AddressSpec { prefix: Some(64), interface: Some("eth0".into()), ..spec });
    agent.start(&one, Some(Duration::from_secs(30)), None).unwrap();
    agent.start(&two, Some(Duration::from_secs(30)), None).unwrap();
    assert!(Snapshot::read().unwrap().holders(one.ip).next().is_some());
    run("ping -6 -c 1 -W 5 fd98::2");
    agent.withdraw(one.ip).unwrap();
    run("ping -6 -c 1 -W 5 fd98::2");
    agent.withdraw(two.ip).unwrap();
    assert_eq!(says("ip -6 route show fd98::/64"), "");
}

/// R-TAKE-13
#[test]
#[ignore = "needs root: ./run test"]
fn every_address_that_hearthd_did_not_add_is_foreign_except_a_real_server_s() {
    let _peer = pair();
    let agent = AddressAgent::new().unwrap();
    let service = spec("10.77.0.50");
    let on_lo = hearth_types::AddressSpec { interface: Some("lo".into()), ..service.clone() };
    let is_foreign = |agent: &AddressAgent, spec| agent.find_foreign(spec, &Snapshot::read().unwrap()).is_some();
    run("ip addr add 10.77.0.50/32 dev lo");
    assert!(!is_foreign(&agent, &service) && is_foreign(&agent, &on_lo));
    run("ip addr add 10.77.0.50/24 dev eth0 valid_lft 60 preferred_lft 60");
    assert!(is_foreign(&agent, &service), "a short lifetime does not make it ours");
    assert_eq!(agent.withdraw(service.ip), Ok(false));
    let successor = AddressAgent::new().unwrap();
    successor.inherit_unmarked().unwrap();
    assert!(!is_foreign(&successor, &service), "a previous daemon may have added it");
}
