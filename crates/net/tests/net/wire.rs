//! R-TAKE-6, R-TAKE-7, R-MEM-9.

use crate::gate::key;
use crate::space::{FAR, PATIENCE, pair, run, until};
use hearth_net::{Announcer, AskEvent, Asker, Gate, Mirror, Pinger, Question, Snapshot};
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

fn question(ip: &'static str) -> Question<&'static str> {
    Question::address(ip, &spec(ip), &Snapshot::read().unwrap()).unwrap()
}

fn next<K>(events: &mut UnboundedReceiver<AskEvent<K>>) -> AskEvent<K> {
    let mut event = None;
    until("an event", || {
        event = events.try_recv().ok();
        event.is_some()
    });
    event.unwrap()
}

/// Events until three rounds went out for each key.
fn three_rounds(events: &mut UnboundedReceiver<AskEvent<&'static str>>) -> Vec<AskEvent<&'static str>> {
    let mut seen = Vec::new();
    let asks = |event: &AskEvent<&str>, key| matches!(event, AskEvent::Asked { keys } if keys.contains(key));
    while [V4, V6].iter().any(|key| seen.iter().filter(|event| asks(event, key)).count() < 4) {
        seen.push(next(events));
    }
    seen
}

#[test]
#[ignore = "needs root: ./run test"]
fn the_wire_is_silent_until_the_owner_answers_and_the_gate_decides_whether_it_does() {
    let peer = pair();
    let (asker, mut events) = Asker::start().unwrap();
    asker.set(vec![question(V4), question(V6)]);
    for event in three_rounds(&mut events) {
        assert!(matches!(event, AskEvent::Asked { .. }), "{event:?}");
    }

    // The peer has the addresses, behind a shut gate: ARP and ND are silent too (R-LEASE-8).
    let lease = Duration::from_secs(40);
    let gate = peer.there(move || {
        let mut gate = Gate::open(lease).unwrap();
        gate.guard(&[V4, V6].map(key), &["far".to_owned()]).unwrap();
        run(&format!("ip addr add {V4}/24 dev far"));
        run(&format!("ip addr add {V6}/64 dev far nodad"));
        gate
    });
    while events.try_recv().is_ok() {}
    for event in three_rounds(&mut events) {
        assert!(matches!(event, AskEvent::Asked { .. }), "{event:?}");
    }

    let gate = peer.there(move || {
        let mut gate = gate;
        gate.tick(&Arc::new([V4, V6].map(key).into()), &|| lease).unwrap();
        gate
    });
    for key in [V4, V6] {
        until("an answer", || {
            events.try_recv() == Ok(AskEvent::Answered { key, hardware: FAR.to_owned(), is_echo: false })
        });
    }
    peer.there(move || gate.close().unwrap());

    asker.set(Vec::new());
    run("ip link set eth0 down");
    asker.set(vec![question_on_eth0()]);
    until(
        "trouble",
        || matches!(events.try_recv(), Ok(AskEvent::Trouble { trouble, .. }) if trouble.contains("no link on")),
    );
}

fn question_on_eth0() -> Question<&'static str> {
    Question { icmp: false, is_open: false, ..Question::peer(V4, V4.parse().unwrap(), &Snapshot::read().unwrap()) }
}

#[test]
#[ignore = "needs root: ./run test"]
fn who_answers_for_everything_is_a_proxy_and_is_ignored() {
    let peer = pair();
    // The peer has the whole network as its own: it answers for used and unused addresses alike.
    peer.there(|| run("ip route add local 10.77.0.0/24 dev far"));
    let (asker, mut events) = Asker::start().unwrap();
    asker.set(vec![question(V4)]);
    until("the proxy is known", || events.try_recv() == Ok(AskEvent::Proxy { key: V4, hardware: FAR.to_owned() }));
    for _ in 0..15 {
        assert_eq!(next(&mut events), AskEvent::Asked { keys: vec![V4] });
    }
}

/// Harm: a router with proxy ND for the virtual IP blocks every failover.
#[test]
#[ignore = "needs root: ./run test"]
fn the_kernels_nd_proxy_is_not_an_owner() {
    let peer = pair();
    peer.there(|| {
        for (setting, value) in
            [("conf/all/forwarding", "1"), ("conf/far/proxy_ndp", "1"), ("neigh/far/proxy_delay", "0")]
        {
            std::fs::write(format!("/proc/sys/net/ipv6/{setting}"), value).unwrap();
        }
        run(&format!("ip neigh add proxy {V6} dev far"));
    });
    let (asker, mut events) = Asker::start().unwrap();
    asker.set(vec![question(V6)]);
    until("the proxy is known", || {
        let event = next(&mut events);
        assert!(!matches!(event, AskEvent::Answered { .. }), "{event:?}");
        event == AskEvent::Proxy { key: V6, hardware: FAR.to_owned() }
    });
}

/// Harm: an owner whose firewall drops all IP packets, or that cannot route a reply to this node, is taken for a table.
#[test]
#[ignore = "needs root: ./run test"]
fn an_owner_that_drops_ping_is_alive_in_every_round() {
    let peer = pair();
    peer.there(|| {
        run("ip -4 addr flush dev far");
        run(&format!("ip addr add {V4}/32 dev far"));
        run(&format!("ip addr add {V6}/128 dev far nodad"));
        run("ip link set far promisc on");
        run("nft add table inet site ; add chain inet site in { type filter hook input priority 0 ; } ; \
             add rule inet site in icmp type echo-request drop ; add rule inet site in icmpv6 type echo-request drop");
    });
    let (asker, mut events) = Asker::start().unwrap();
    asker.set(vec![question(V4), question(V6)]);
    let (mut rounds, mut answers) = (0, 0);
    // Long enough for the tests to be repeated.
    while rounds < 60 {
        match next(&mut events) {
            AskEvent::Asked { .. } => rounds += 1,
            AskEvent::Answered { is_echo: false, .. } => answers += 1,
            other => panic!("{other:?}"),
        }
    }
    assert!(answers >= 2 * (rounds - 2), "{answers}");
}

/// Harm: a machine that boots while it is asked for finds its address taken, and stays without it.
#[test]
#[ignore = "needs root: ./run test"]
fn a_neighbour_gets_its_address_while_it_is_asked_for() {
    let peer = pair();
    // The own link-local address asks once it is known to be unique.
    run("ip addr add fe80::77/64 dev eth0 nodad");
    let snapshot = Snapshot::read().unwrap();
    let neighbour = |ip: &'static str| Question::neighbour(ip, ip.parse().unwrap(), &snapshot);
    let (asker, mut events) = Asker::start().unwrap();
    asker.set([V4, V6].into_iter().filter_map(neighbour).collect());
    three_rounds(&mut events);
    peer.there(|| {
        run(&format!("ip addr add {V4}/24 dev far"));
        run(&format!("ip addr add {V6}/64 dev far"));
    });
    for key in [V4, V6] {
        until("an answer", || {
            events.try_recv() == Ok(AskEvent::Answered { key, hardware: FAR.to_owned(), is_echo: false })
        });
    }
    assert_eq!(neighbour("10.77.0.1"), None, "this machine");
    assert_eq!(neighbour("192.0.2.1"), None, "behind a router");
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_peer_is_asked_by_arp_nd_and_icmp() {
    let peer = pair();
    let snapshot = Snapshot::read().unwrap();
    let (asker, mut events) = Asker::start().unwrap();
    for (ip, silent) in [("10.77.0.2", false), ("fd77::2", false), ("10.77.0.3", true)] {
        asker.set(vec![Question::peer("peer", ip.parse().unwrap(), &snapshot)]);
        let mut answers = std::collections::BTreeSet::new();
        let start = Instant::now();
        while answers.len() < 2
            && (start.elapsed() < Duration::from_millis(200) || !silent && start.elapsed() < PATIENCE)
        {
            if let Ok(AskEvent::Answered { hardware, .. }) = events.try_recv() {
                answers.insert(hardware);
            }
            std::thread::yield_now();
        }
        let wanted: Vec<&str> = if silent { Vec::new() } else { vec![FAR, "ICMP echo"] };
        assert_eq!(answers.into_iter().collect::<Vec<_>>(), wanted, "{ip}");
        asker.set(Vec::new());
        until("the asker has stopped", || {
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
fn echo_answers_carry_the_payload_that_was_sent() {
    let _peer = pair();
    let pinger = Pinger::new().unwrap();
    for ip in ["10.77.0.2", "fd77::2"] {
        let ip: IpAddr = ip.parse().unwrap();
        let sent = pinger.send(ip).unwrap();
        until("the echo", || pinger.receive().contains(&(ip, sent)));
    }
}

/// R-TAKE-7: without gate nothing else holds back what a thawed machine goes on with. Clients would go to the wrong one.
#[test]
#[ignore = "needs root: ./run test"]
fn a_burst_that_outlives_its_address_teaches_nobody() {
    let peer = pair();
    let announcer = Announcer::new(Arc::new(Mirror::new().unwrap())).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    for (address, length) in [(V4, 24), (V6, 64)] {
        run(&format!("ip addr add {address}/{length} dev eth0 {}", if length == 64 { "nodad" } else { "" }));
        let ip: IpAddr = address.parse().unwrap();
        announcer.announce("eth0", ip).unwrap();
        run(&format!("ip addr del {address}/{length} dev eth0"));
        // Another machine has it by now.
        peer.there(move || run(&format!("ip neigh replace {address} lladdr 02:00:00:00:00:99 dev far nud stale")));
        let refused = runtime.block_on(announcer.burst("eth0", ip)).unwrap_err().to_string();
        assert!(refused.contains("not on eth0 any more"), "{refused}");
        let known = peer.there(move || {
            let list = std::process::Command::new("ip").args(["neigh", "show", address]).output().unwrap();
            String::from_utf8(list.stdout).unwrap()
        });
        assert!(known.contains("02:00:00:00:00:99"), "{known}");
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn announcements_teach_the_neighbours_and_only_what_may_answer_is_announced() {
    let peer = pair();
    run(&format!("ip addr add {V4}/24 dev eth0"));
    run(&format!("ip addr add {V6}/64 dev eth0 nodad"));
    peer.there(|| {
        for address in [V4, V6] {
            run(&format!("ip neigh replace {address} lladdr 02:00:00:00:00:99 dev far nud stale"));
        }
    });
    let announcer = Announcer::new(Arc::new(Mirror::new().unwrap())).unwrap();
    let mut gate = Gate::open(Duration::from_secs(8)).unwrap();
    gate.guard(&[V4, V6].map(key), &["eth0".into()]).unwrap();
    let mut served = BTreeSet::new();
    for address in [V4, V6] {
        let address: IpAddr = address.parse().unwrap();
        let refused = announcer.announce("eth0", address).unwrap_err().to_string();
        assert!(refused.contains("the address gate is closed"), "{refused}");
        served.insert(address.into());
        gate.tick(&served.clone().into(), &|| Duration::from_secs(8)).unwrap();
        announcer.announce("eth0", address).unwrap();
        until("the peer has learnt", || {
            peer.there(move || {
                let list =
                    std::process::Command::new("ip").args(["neigh", "show", &address.to_string()]).output().unwrap();
                String::from_utf8(list.stdout).unwrap().contains(crate::space::NEAR)
            })
        });
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let start = Instant::now();
    runtime.block_on(announcer.burst("eth0", V4.parse().unwrap())).unwrap();
    assert!(start.elapsed() >= hearth_net::BURST[3]);
    assert!(announcer.announce("eth9", V4.parse().unwrap()).unwrap_err().to_string().contains("no interface eth9"));
}
