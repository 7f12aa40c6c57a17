//! Tests of the probe for third machines (R-MEM-11). The local node is host 1, and its peer is host 2.

use crate::gate::scoped_ip;
use crate::netns::{PeerHost, command_output, configure_interface, enter_namespace, run, wait_until};
use hearth_net::probe::third_machines::RoundResult::{self, Ambiguous, Answered, NoTarget, Unanswered};
use hearth_net::probe::third_machines::{ThirdMachineProber, ThirdMachineSettings};
use hearth_net::{Gate, InterfaceCache, tables};
use socket2::{Domain, Socket, Type};
use std::io::Read;
use std::net::{IpAddr, UdpSocket};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

const VIRTUAL_IP: &str = "10.77.0.50";
const INTERVAL: Duration = Duration::from_millis(50);
/// The longest wait for a result. The prober reads the kernel's tables only every 5 s while it gets responses.
const TIMEOUT: Duration = Duration::from_secs(20);
/// The number of rounds that include a new reading of the kernel's tables while no third machine answers.
const ROUNDS_PER_REFRESH: usize = 25;
/// An ARP reply of host 3 for 10.77.0.254: the Ethernet header, the ARP header, the sender and the target.
const ROUTER_REPLY: [&[u8]; 4] = [
    &[2, 0, 0, 0x77, 0, 1, 2, 0, 0, 0x77, 0, 3, 8, 6],
    &[0, 1, 8, 0, 6, 4, 0, 2],
    &[2, 0, 0, 0x77, 0, 3, 10, 77, 0, 254],
    &[2, 0, 0, 0x77, 0, 1, 10, 77, 0, 1],
];

fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

/// A switch in a namespace of its own. The local `eth0` is connected to its `port1`.
struct Switch(PeerHost);

impl Switch {
    fn new() -> Switch {
        enter_namespace();
        let switch = Switch(PeerHost::new());
        on(&switch.0, "ip link add br0 up type bridge mcast_snooping 0");
        switch.plug(1, "eth0", nix::unistd::gettid().as_raw());
        configure_interface("eth0", 1);
        switch
    }

    fn plug(&self, host: u32, interface: &str, namespace: i32) {
        let far = format!("{interface} address 02:00:00:77:00:{host:02} netns {namespace}");
        on(&self.0, &format!("ip link add port{host} up master br0 type veth peer name {far}"));
    }

    fn add_host(&self, host: u32) -> PeerHost {
        let machine = PeerHost::new();
        self.plug(host, "eth0", machine.id);
        machine.run(move || configure_interface("eth0", host));
        machine
    }

    /// Makes the port of a host forward or drop all frames. The port keeps its link.
    fn set_forwarding(&self, host: u32, is_forwarding: bool) {
        on(&self.0, &format!("ip link set port{host} {}", if is_forwarding { "master br0" } else { "nomaster" }));
    }
}

fn on(host: &PeerHost, command: &str) {
    let command = command.to_owned();
    host.run(move || run(&command));
}

/// Sends a datagram, which makes the kernel resolve `target`.
fn contact(target: &str) {
    UdpSocket::bind(if ip(target).is_ipv4() { "0.0.0.0:0" } else { "[::]:0" })
        .unwrap()
        .send_to(b"hello", (ip(target), 9))
        .unwrap();
}

/// Adds an entry for `address` at the MAC address of `host` to the local neighbour table.
fn add_neighbour(interface: &str, address: &str, host: u32) {
    run(&format!("ip neigh replace {address} dev {interface} lladdr 02:00:00:77:00:{host:02} nud stale"));
}

fn open_arp_socket() -> Socket {
    let arp = i32::from((libc::ETH_P_ARP as u16).to_be());
    Socket::new(Domain::PACKET, Type::RAW.nonblocking(), Some(arp.into())).unwrap()
}

struct Probe {
    prober: ThirdMachineProber,
    results: mpsc::Receiver<RoundResult>,
}

impl Probe {
    fn start() -> Probe {
        Probe::with(|_| {})
    }

    fn with(change: impl FnOnce(&mut ThirdMachineSettings)) -> Probe {
        Probe::with_thread_setup(|| {}, change)
    }

    fn with_thread_setup(setup: fn(), change: impl FnOnce(&mut ThirdMachineSettings)) -> Probe {
        let (sender, results) = mpsc::channel();
        let report = move |result| sender.send(result).unwrap_or_default();
        let prober = ThirdMachineProber::start(Arc::new(InterfaceCache::new().unwrap()), setup, report).unwrap();
        prober.configure(|settings| {
            (settings.peer_count, settings.interval) = (1, INTERVAL);
            // Both nodes have the same ha.cf, so the list includes the local address.
            settings.peer_addresses = vec![ip("10.77.0.1"), ip("10.77.0.2")];
            settings.virtual_ips.insert(ip(VIRTUAL_IP));
            settings.interfaces.insert("eth0".into());
            change(settings);
        });
        Probe { prober, results }
    }

    #[track_caller]
    fn next(&self) -> RoundResult {
        self.results.recv_timeout(TIMEOUT).expect("the result of a round")
    }

    /// Waits for five new rounds in a row that have this result.
    #[track_caller]
    fn settles_on(&self, expected: RoundResult) {
        let (started_at, mut seen) = (Instant::now(), Vec::new());
        self.results.try_iter().for_each(drop);
        while !seen.ends_with(&[expected; 5]) {
            assert!(started_at.elapsed() < TIMEOUT, "expected {expected:?}, but got {seen:?}");
            seen.push(self.next());
        }
    }

    /// Checks the results so far and those of the following rounds.
    #[track_caller]
    fn never_reports(&self, wrong: RoundResult) {
        let mut seen = Vec::from_iter(self.results.try_iter());
        seen.extend((0..ROUNDS_PER_REFRESH).map(|_| self.next()));
        assert!(!seen.contains(&wrong), "{seen:?}");
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn every_kind_of_default_router_answers_only_while_the_port_forwards() {
    for route in [
        "route add default via 10.77.0.3",
        "route add default nexthop via 10.77.0.9 nexthop via 10.77.0.3",
        "-4 route add default via inet6 fd77::3",
        "-6 route add default via fe80::3 dev eth0",
        "-6 route add default nexthop via fd77::9 nexthop via fd77::3",
    ] {
        println!("{route}");
        let switch = Switch::new();
        let router = switch.add_host(3);
        on(&router, "ip address add fe80::3/64 dev eth0 nodad");
        run(&format!("ip {route}"));
        let probe = Probe::start();
        assert_eq!(probe.next(), Unanswered, "the first report shows that a response is expected");
        probe.settles_on(Answered);
        switch.set_forwarding(1, false);
        probe.settles_on(Unanswered);
        switch.set_forwarding(1, true);
        probe.settles_on(Answered);
        run("ip link set eth0 down");
        probe.settles_on(Unanswered);
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_neighbour_counts_once_the_peer_is_known_and_outlives_its_table_entry() {
    let switch = Switch::new();
    let _client = switch.add_host(4);
    add_neighbour("eth0", "10.77.0.4", 4);
    let probe = Probe::start();
    assert_eq!(probe.next(), NoTarget);
    probe.never_reports(Answered);
    probe.settles_on(Ambiguous);
    let _peer = switch.add_host(2);
    probe.settles_on(Answered);

    switch.set_forwarding(2, false);
    switch.set_forwarding(1, false);
    run("ip neigh flush dev eth0");
    probe.settles_on(Unanswered);
    probe.never_reports(Answered);
    switch.set_forwarding(1, true);
    probe.settles_on(Answered);
}

/// Harm: the death of the peer looks like isolation, and nothing fails over.
#[test]
#[ignore = "needs root: ./run test"]
fn no_address_of_the_peer_is_a_third_machine() {
    let switch = Switch::new();
    let peer = switch.add_host(2);
    for address in ["10.77.0.22", "10.77.0.254", VIRTUAL_IP] {
        on(&peer, &format!("ip address add {address}/24 dev eth0"));
        add_neighbour("eth0", address, 2);
    }
    add_neighbour("eth0", "10.77.0.2", 2);
    add_neighbour("eth0", "fd77::2", 2);
    run("ip route add default via 10.77.0.254");
    let probe = Probe::start();
    peer.run(|| contact("fd77::1"));
    probe.never_reports(Answered);
    probe.settles_on(NoTarget);
}

/// Harm: at its first start, a node takes the peer that routes for it for a third machine, and never corrects that.
#[test]
#[ignore = "needs root: ./run test"]
fn a_router_stops_counting_when_it_turns_out_to_be_the_peer() {
    let switch = Switch::new();
    let peer = switch.add_host(2);
    on(&peer, "ip address add 10.77.0.254/24 dev eth0");
    run("ip route add default via 10.77.0.254");
    let probe = Probe::with(|settings| settings.peer_addresses.clear());
    probe.settles_on(Answered);
    probe.prober.configure(|settings| settings.peer_addresses = vec![ip("10.77.0.2")]);
    probe.settles_on(Unanswered);
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_router_that_ignores_unicast_requests_answers_every_round() {
    let switch = Switch::new();
    let router = switch.add_host(3);
    let socket = router.run(open_arp_socket);
    run("ip route add default via 10.77.0.254");
    let probe = Probe::start();

    let (mut results, mut frame) = (Vec::new(), [0; 64]);
    wait_until("five answered rounds in a row", || {
        if let Ok(sender) = socket.peek_sender() {
            assert!((&socket).read(&mut frame).unwrap() >= 42);
            if frame[..6] == [0xff; 6] && frame[38..42] == [10, 77, 0, 254] {
                socket.send_to(&ROUTER_REPLY.concat(), &sender).unwrap();
            }
        }
        results.extend(probe.results.try_iter());
        results.ends_with(&[Answered; 5])
    });
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_response_counts_although_its_round_has_ended() {
    let switch = Switch::new();
    let router = switch.add_host(3);
    let socket = router.run(open_arp_socket);
    run("ip route add default via 10.77.0.254");
    let probe = Probe::start();
    probe.settles_on(Unanswered);
    socket.send_to(&ROUTER_REPLY.concat(), &socket.peek_sender().unwrap()).unwrap();
    wait_until("an answered round", || probe.next() == Answered);
}

/// Harm: the router seems to be the peer as soon as the peer is dead, so the survivor considers itself isolated.
#[test]
#[ignore = "needs root: ./run test"]
fn a_router_that_answers_for_a_dead_peer_still_counts() {
    let switch = Switch::new();
    let (_peer, router) = (switch.add_host(2), switch.add_host(3));
    add_neighbour("eth0", "10.77.0.2", 2);
    run("ip route add default via 10.77.0.3");
    let probe = Probe::start();
    probe.settles_on(Answered);
    switch.set_forwarding(2, false);
    on(&router, "ip address add 10.77.0.2/24 dev eth0");
    run("ip neigh flush dev eth0");
    contact("10.77.0.2");
    probe.settles_on(Answered);
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_neighbour_or_a_ping_node_replaces_a_router_that_goes_away() {
    let switch = Switch::new();
    let _hosts = [2, 3, 4, 5].map(|host| switch.add_host(host));
    run("ip route add default via 10.77.0.3");
    add_neighbour("eth0", "10.77.0.4", 4);
    let probe = Probe::start();
    probe.settles_on(Answered);
    for (host, expected) in [(3, Answered), (4, Unanswered)] {
        switch.set_forwarding(host, false);
        probe.settles_on(expected);
    }
    probe.prober.configure(|settings| settings.ping_nodes = vec![ip("10.77.0.5")]);
    probe.settles_on(Answered);
}

/// Harm: a guest answers although the switch port is dead, so the isolated owner keeps its service.
#[test]
#[ignore = "needs root: ./run test"]
fn a_guest_on_a_local_bridge_is_no_third_machine() {
    let switch = Switch::new();
    let (_hosts, guest) = ([2, 4].map(|host| switch.add_host(host)), PeerHost::new());
    run("ip address flush dev eth0");
    run("ip link add br0 type bridge mcast_snooping 0");
    run("ip link set eth0 master br0");
    configure_interface("br0", 1);
    add_neighbour("br0", "10.77.0.4", 4);
    let probe = Probe::with(|settings| settings.interfaces = ["br0".into()].into());
    probe.settles_on(Answered);
    switch.set_forwarding(1, false);
    probe.settles_on(Unanswered);

    run(&format!("ip link add guest up master br0 type veth peer name eth0 netns {}", guest.id));
    guest.run(|| configure_interface("eth0", 6));
    guest.run(|| contact("10.77.0.1"));
    probe.never_reports(Answered);
    switch.set_forwarding(1, true);
    probe.settles_on(Answered);
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_request_for_a_closed_virtual_ip_counts_but_the_traffic_of_another_vlan_does_not() {
    let switch = Switch::new();
    let (_peer, client, stranger) = (switch.add_host(2), switch.add_host(4), switch.add_host(5));
    let mut gate = Gate::open(Duration::from_secs(40)).unwrap();
    gate.configure(&[scoped_ip(VIRTUAL_IP)], &["eth0".to_owned()]).unwrap();
    // The virtual IP is the primary address. The gate would drop a request that had it as its source.
    run("ip address del 10.77.0.1/24 dev eth0");
    run(&format!("ip address add {VIRTUAL_IP}/24 dev eth0"));
    run("ip address add 10.77.0.1/24 dev eth0");
    let probe = Probe::start();

    on(&stranger, "ip address flush dev eth0");
    on(&stranger, "ip address add 10.88.0.5/24 dev eth0");
    on(&stranger, "ip address add fe80::5/64 dev eth0 nodad");
    on(&stranger, "ip route add fd88::/64 dev eth0");
    stranger.run(|| ["10.88.0.6", "fd88::6"].map(contact));
    assert_eq!(Vec::from_iter((0..ROUNDS_PER_REFRESH).map(|_| probe.next())), [NoTarget; ROUNDS_PER_REFRESH]);
    client.run(|| contact(VIRTUAL_IP));
    probe.settles_on(Answered);
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_steady_round_sends_one_unicast_request() {
    let switch = Switch::new();
    let hosts = [2, 3, 4].map(|host| switch.add_host(host));
    run("ip route add default via 10.77.0.3");
    add_neighbour("eth0", "10.77.0.4", 4);
    let listener = hosts[2].run(open_arp_socket);
    let count_requests = || std::iter::from_fn(|| (&listener).read(&mut [0; 64]).ok()).count();

    let probe = Probe::start();
    // A round that a busy test machine has missed is followed by requests to all candidates, so one quiet series suffices.
    let is_quiet = |_| {
        count_requests();
        probe.settles_on(Answered);
        count_requests() == 0
    };
    assert!((0..20).any(is_quiet), "the neighbour receives requests although the router answers");
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_shorter_interval_starts_at_once_and_a_larger_cluster_turns_the_prober_off() {
    let _switch = Switch::new();
    let probe = Probe::with(|settings| settings.interval = Duration::from_secs(3600));
    assert_eq!(probe.next(), NoTarget);
    probe.prober.configure(|settings| settings.interval = INTERVAL);
    probe.settles_on(NoTarget);

    probe.prober.configure(|settings| settings.peer_count = 0);
    wait_until("the socket is closed", || command_output("ss -H --packet").is_empty());
    run("ip route add default via 10.77.0.3");
    probe.results.try_iter().for_each(drop);
    probe.prober.configure(|settings| (settings.peer_count, settings.interval) = (1, Duration::from_secs(3600)));
    assert_eq!(probe.next(), Unanswered);
}

/// Harm: a node that cannot probe considers itself isolated, and stops its services.
#[test]
#[ignore = "needs root: ./run test"]
fn a_missing_permission_is_no_evidence_of_isolation() {
    let _switch = Switch::new();
    run("ip route add default via 10.77.0.3");
    let probe = Probe::with_thread_setup(crate::sys::drop_capabilities, |_| {});
    probe.never_reports(Unanswered);
    probe.settles_on(Ambiguous);
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_router_without_arp_or_in_the_cluster_is_not_expected_to_answer() {
    let _switch = Switch::new();
    for router in [VIRTUAL_IP, "10.77.0.2"] {
        run(&format!("ip route replace default via {router}"));
        assert_eq!(Probe::start().next(), NoTarget, "{router}");
    }
    run("ip link set eth0 arp off");
    run("ip route replace default via 10.77.0.3");
    assert_eq!(Probe::start().next(), NoTarget);
}

/// Harm: the bridge of a container engine counts as a service interface, so an unplugged owner keeps its disk.
#[test]
#[ignore = "needs root: ./run test"]
fn only_unicast_routes_of_the_main_table_are_default_routes() {
    let _switch = Switch::new();
    for route in
        ["0.0.0.0/1 via 10.77.0.4", "blackhole default metric 9", "default via 10.77.0.5 table 7", "default dev eth0"]
    {
        run(&format!("ip route add {route}"));
    }
    let index = nix::net::if_::if_nametoindex("eth0").unwrap();
    assert_eq!(tables::default_routes(libc::AF_INET).unwrap(), [(index, None)]);
}
