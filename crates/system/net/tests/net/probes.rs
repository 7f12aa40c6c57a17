//! Tests of address probes (R-TAKE-6), announcements (R-TAKE-7) and ICMP echo (R-MEM-9).

use crate::gate::scoped_ip;
use crate::netns::{PEER_MAC, TIMEOUT, connect_pair, run, wait_until};
use hearth_net::{AddressProber, Announcer, Gate, InterfaceCache, NetworkSnapshot, Pinger, ProbeEvent, ProbeTarget};
use hearth_types::AddressSpec;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc::UnboundedReceiver;

const V4: &str = "10.77.0.50";
const V6: &str = "fd77::50";

fn spec(ip: &str) -> AddressSpec {
    AddressSpec { ip: ip.parse().unwrap(), prefix: None, interface: None, label: None, broadcast: None }
}

fn target(ip: &'static str) -> ProbeTarget<&'static str> {
    ProbeTarget::for_virtual_ip(ip, &spec(ip), &NetworkSnapshot::read().unwrap()).unwrap()
}

fn next_event<K>(events: &mut UnboundedReceiver<ProbeEvent<K>>) -> ProbeEvent<K> {
    let mut event = None;
    wait_until("an event", || {
        event = events.try_recv().ok();
        event.is_some()
    });
    event.unwrap()
}

/// Collects events until three full probe rounds have passed for each key.
fn collect_three_rounds(events: &mut UnboundedReceiver<ProbeEvent<&'static str>>) -> Vec<ProbeEvent<&'static str>> {
    let mut seen = Vec::new();
    let is_round_for = |event: &ProbeEvent<&str>, key| matches!(event, ProbeEvent::Sent { keys } if keys.contains(key));
    while [V4, V6].iter().any(|key| seen.iter().filter(|event| is_round_for(event, key)).count() < 4) {
        seen.push(next_event(events));
    }
    seen
}

#[test]
#[ignore = "needs root: ./run test"]
fn an_owner_responds_only_while_its_gate_is_open() {
    let peer = connect_pair();
    let (prober, mut events) = AddressProber::start().unwrap();
    prober.set_targets(vec![target(V4), target(V6)]);
    for event in collect_three_rounds(&mut events) {
        assert!(matches!(event, ProbeEvent::Sent { .. }), "{event:?}");
    }

    // The peer has the addresses, but its gate is closed, so ARP and ND are silent too (R-LEASE-8).
    let lease = Duration::from_secs(40);
    let gate = peer.run(move || {
        let mut gate = Gate::open(lease).unwrap();
        gate.configure(&[V4, V6].map(scoped_ip), &["far".to_owned()]).unwrap();
        run(&format!("ip addr add {V4}/24 dev far"));
        run(&format!("ip addr add {V6}/64 dev far nodad"));
        gate
    });
    while events.try_recv().is_ok() {}
    for event in collect_three_rounds(&mut events) {
        assert!(matches!(event, ProbeEvent::Sent { .. }), "{event:?}");
    }

    let gate = peer.run(move || {
        let mut gate = gate;
        gate.tick(&Arc::new([V4, V6].map(scoped_ip).into()), &|| lease).unwrap();
        gate
    });
    for key in [V4, V6] {
        wait_until("an answer", || {
            events.try_recv() == Ok(ProbeEvent::Responded { key, mac: PEER_MAC.to_owned(), is_echo: false })
        });
    }
    peer.run(move || gate.uninstall().unwrap());

    prober.set_targets(Vec::new());
    run("ip link set eth0 down");
    prober.set_targets(vec![target_on_eth0()]);
    wait_until(
        "a probe failure",
        || matches!(events.try_recv(), Ok(ProbeEvent::Failed { reason, .. }) if reason.contains("no link on")),
    );
}

fn target_on_eth0() -> ProbeTarget<&'static str> {
    ProbeTarget {
        icmp: false,
        uses_local_source: false,
        ..ProbeTarget::for_peer(V4, V4.parse().unwrap(), &NetworkSnapshot::read().unwrap())
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_host_that_answers_for_every_address_is_ignored_as_a_proxy() {
    let peer = connect_pair();
    // The whole network is local to the peer, so it answers for used and unused addresses alike.
    peer.run(|| run("ip route add local 10.77.0.0/24 dev far"));
    let (prober, mut events) = AddressProber::start().unwrap();
    prober.set_targets(vec![target(V4)]);
    wait_until("the proxy is known", || {
        events.try_recv() == Ok(ProbeEvent::Proxy { key: V4, mac: PEER_MAC.to_owned() })
    });
    for _ in 0..15 {
        assert_eq!(next_event(&mut events), ProbeEvent::Sent { keys: vec![V4] });
    }
}

/// Harm: a router with proxy ND for the virtual IP blocks every failover.
#[test]
#[ignore = "needs root: ./run test"]
fn the_kernels_nd_proxy_is_not_an_owner() {
    let peer = connect_pair();
    peer.run(|| {
        for (setting, value) in
            [("conf/all/forwarding", "1"), ("conf/far/proxy_ndp", "1"), ("neigh/far/proxy_delay", "0")]
        {
            std::fs::write(format!("/proc/sys/net/ipv6/{setting}"), value).unwrap();
        }
        run(&format!("ip neigh add proxy {V6} dev far"));
    });
    let (prober, mut events) = AddressProber::start().unwrap();
    prober.set_targets(vec![target(V6)]);
    wait_until("the proxy is known", || {
        let event = next_event(&mut events);
        assert!(!matches!(event, ProbeEvent::Responded { .. }), "{event:?}");
        event == ProbeEvent::Proxy { key: V6, mac: PEER_MAC.to_owned() }
    });
}

/// Harm: an owner whose firewall drops all IP packets, or that cannot route a reply to this node, is mistaken for an
/// ARP proxy.
#[test]
#[ignore = "needs root: ./run test"]
fn an_owner_that_drops_ping_is_alive_in_every_round() {
    let peer = connect_pair();
    peer.run(|| {
        run("ip -4 addr flush dev far");
        run(&format!("ip addr add {V4}/32 dev far"));
        run(&format!("ip addr add {V6}/128 dev far nodad"));
        run("ip link set far promisc on");
        run("nft add table inet site ; add chain inet site in { type filter hook input priority 0 ; } ; \
             add rule inet site in icmp type echo-request drop ; add rule inet site in icmpv6 type echo-request drop");
    });
    let (prober, mut events) = AddressProber::start().unwrap();
    prober.set_targets(vec![target(V4), target(V6)]);
    let (mut rounds, mut responses) = (0, 0);
    // Run enough rounds for the proxy tests to be repeated.
    while rounds < 60 {
        match next_event(&mut events) {
            ProbeEvent::Sent { .. } => rounds += 1,
            ProbeEvent::Responded { is_echo: false, .. } => responses += 1,
            other => panic!("{other:?}"),
        }
    }
    assert!(responses >= 2 * (rounds - 2), "{responses}");
}

/// Harm: a host that boots while it is being probed considers its address a duplicate, and does not use it.
#[test]
#[ignore = "needs root: ./run test"]
fn a_neighbour_can_add_its_address_while_it_is_probed() {
    let peer = connect_pair();
    // A link-local address serves as the probe's source only once it is known to be unique, so skip duplicate address
    // detection.
    run("ip addr add fe80::77/64 dev eth0 nodad");
    let snapshot = NetworkSnapshot::read().unwrap();
    let neighbour = |ip: &'static str| ProbeTarget::for_neighbour(ip, ip.parse().unwrap(), &snapshot);

    let (prober, mut events) = AddressProber::start().unwrap();
    prober.set_targets([V4, V6].into_iter().filter_map(neighbour).collect());
    collect_three_rounds(&mut events);
    peer.run(|| {
        run(&format!("ip addr add {V4}/24 dev far"));
        run(&format!("ip addr add {V6}/64 dev far"));
    });

    for key in [V4, V6] {
        wait_until("an answer", || {
            events.try_recv() == Ok(ProbeEvent::Responded { key, mac: PEER_MAC.to_owned(), is_echo: false })
        });
    }
    assert_eq!(neighbour("10.77.0.1"), None, "a local address is not a neighbour");
    assert_eq!(neighbour("192.0.2.1"), None, "a routed address is not a neighbour");
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_peer_is_probed_by_arp_nd_and_icmp() {
    let peer = connect_pair();
    let snapshot = NetworkSnapshot::read().unwrap();
    let (prober, mut events) = AddressProber::start().unwrap();
    for (ip, is_silent) in [("10.77.0.2", false), ("fd77::2", false), ("10.77.0.3", true)] {
        prober.set_targets(vec![ProbeTarget::for_peer("peer", ip.parse().unwrap(), &snapshot)]);
        let mut responses = std::collections::BTreeSet::new();
        let start = Instant::now();
        while responses.len() < 2
            && (start.elapsed() < Duration::from_millis(200) || !is_silent && start.elapsed() < TIMEOUT)
        {
            if let Ok(ProbeEvent::Responded { mac, .. }) = events.try_recv() {
                responses.insert(mac);
            }
            std::thread::yield_now();
        }

        let wanted: Vec<&str> = if is_silent { Vec::new() } else { vec![PEER_MAC, "ICMP echo"] };
        assert_eq!(responses.into_iter().collect::<Vec<_>>(), wanted, "{ip}");
        prober.set_targets(Vec::new());
        wait_until("the prober to stop", || {
            let start = Instant::now();
            let mut quiet = true;
            while start.elapsed() < Duration::from_millis(50) {
                quiet &= events.try_recv().is_err();
            }
            quiet
        });
    }
    drop(peer);
}

#[test]
#[ignore = "needs root: ./run test"]
fn echo_replies_carry_the_payload_that_was_sent() {
    let _peer = connect_pair();
    let pinger = Pinger::new().unwrap();
    for ip in ["10.77.0.2", "fd77::2"] {
        let ip: IpAddr = ip.parse().unwrap();
        let sent = pinger.send(ip).unwrap();
        wait_until("the echo", || pinger.receive().contains(&(ip, sent)));
    }
}

/// Checks that a thawed node without an address gate does not resume its announcements, which would send clients to the
/// wrong node (R-TAKE-7).
#[test]
#[ignore = "needs root: ./run test"]
fn a_burst_sends_nothing_after_its_address_is_removed() {
    let peer = connect_pair();
    let announcer = Announcer::new(Arc::new(InterfaceCache::new().unwrap())).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    for (address, length) in [(V4, 24), (V6, 64)] {
        run(&format!("ip addr add {address}/{length} dev eth0 {}", if length == 64 { "nodad" } else { "" }));
        let ip: IpAddr = address.parse().unwrap();
        announcer.announce("eth0", ip).unwrap();
        run(&format!("ip addr del {address}/{length} dev eth0"));

        // By now another node has the address.
        peer.run(move || run(&format!("ip neigh replace {address} lladdr 02:00:00:00:00:99 dev far nud stale")));
        let error = runtime.block_on(announcer.announce_burst("eth0", ip)).unwrap_err().to_string();
        assert!(error.contains("not on eth0 any more"), "{error}");
        let neighbours = peer.run(move || {
            let list = std::process::Command::new("ip").args(["neigh", "show", address]).output().unwrap();
            String::from_utf8(list.stdout).unwrap()
        });
        assert!(neighbours.contains("02:00:00:00:00:99"), "{neighbours}");
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn announcements_update_neighbours_only_while_the_gate_is_open() {
    let peer = connect_pair();
    run(&format!("ip addr add {V4}/24 dev eth0"));
    run(&format!("ip addr add {V6}/64 dev eth0 nodad"));
    peer.run(|| {
        for address in [V4, V6] {
            run(&format!("ip neigh replace {address} lladdr 02:00:00:00:00:99 dev far nud stale"));
        }
    });

    let announcer = Announcer::new(Arc::new(InterfaceCache::new().unwrap())).unwrap();
    let mut gate = Gate::open(Duration::from_secs(8)).unwrap();
    gate.configure(&[V4, V6].map(scoped_ip), &["eth0".into()]).unwrap();
    let mut served = BTreeSet::new();
    for address in [V4, V6] {
        let address: IpAddr = address.parse().unwrap();
        let error = announcer.announce("eth0", address).unwrap_err().to_string();
        assert!(error.contains("the address gate is closed"), "{error}");
        served.insert(address.into());
        gate.tick(&served.clone().into(), &|| Duration::from_secs(8)).unwrap();
        announcer.announce("eth0", address).unwrap();
        wait_until("the peer to update its neighbour entry", || {
            peer.run(move || {
                let list =
                    std::process::Command::new("ip").args(["neigh", "show", &address.to_string()]).output().unwrap();
                String::from_utf8(list.stdout).unwrap().contains(crate::netns::LOCAL_MAC)
            })
        });
    }

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let start = Instant::now();
    runtime.block_on(announcer.announce_burst("eth0", V4.parse().unwrap())).unwrap();
    assert!(start.elapsed() >= hearth_net::ANNOUNCE_BURST[3]);
    assert!(announcer.announce("eth9", V4.parse().unwrap()).unwrap_err().to_string().contains("no interface eth9"));
}
