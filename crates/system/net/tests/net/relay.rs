//! Tests of the relay for requests that still reach the old owner of a moving address (R-TAKE-12).

use crate::address::{make_address_request, spec};
use crate::netns::{PeerHost, TIMEOUT, connect_switch, run, wait_until};
use hearth_net::{AddressAgent, Announcer, Relay};
use hearth_types::{AddressSpec, OpAction, OpOutcome, VirtualMac};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::{Duration, Instant};

const PORT: u16 = 7777;
/// The age beyond which the relay does not forward a request.
const MAX_REQUEST_AGE: Duration = Duration::from_millis(100);
const OLD_OWNER: u8 = 2;
const NEXT_OWNER: u8 = 3;
const OUTSIDE_HOST: u8 = 4;

/// A node with a UDP service on the wildcard address, which echoes each request with the node's number appended.
struct TestNode {
    peer: PeerHost,
    agent: Arc<AddressAgent>,
    announcer: Arc<Announcer>,
}

impl TestNode {
    fn new(peer: PeerHost, number: u8) -> TestNode {
        let (agent, announcer) = peer.run(move || {
            for wildcard in ["0.0.0.0", "::"] {
                let socket = socket2::Socket::new(
                    if wildcard == "::" { socket2::Domain::IPV6 } else { socket2::Domain::IPV4 },
                    socket2::Type::DGRAM,
                    None,
                );
                let socket = socket.unwrap();
                if wildcard == "::" {
                    socket.set_only_v6(true).unwrap();
                }
                socket.bind(&SocketAddr::new(wildcard.parse().unwrap(), PORT).into()).unwrap();
                let socket = UdpSocket::from(socket);
                std::thread::spawn(move || run_echo_service(&socket, number));
            }
            let agent = Arc::new(AddressAgent::new().unwrap());
            agent.set_relay(Relay::start(|| {}).unwrap());
            [OLD_OWNER, NEXT_OWNER]
                .iter()
                .for_each(|number| agent.add_node_address(IpAddr::from([10, 77, 0, *number])));
            (agent.clone(), Arc::new(Announcer::new(agent.interface_cache()).unwrap()))
        });
        TestNode { peer, agent, announcer }
    }

    fn start(&self, spec: &AddressSpec) {
        let (agent, spec) = (self.agent.clone(), spec.clone());
        self.peer.run(move || {
            agent.start(&spec, Some(Duration::from_secs(60)), None).unwrap();
            // The kernel accepts an IPv6 address a moment before it answers on it.
            wait_until("the address to answer locally", || is_reachable_locally(spec.ip));
        });
    }

    fn announce(&self, spec: &AddressSpec) {
        let (announcer, spec) = (self.announcer.clone(), spec.clone());
        self.peer.run(move || announcer.announce(spec.interface.as_deref().unwrap_or("far"), spec.ip).unwrap());
    }

    /// Stops the address with a handover, as the daemon does.
    fn stop(&self, spec: &AddressSpec) {
        let (agent, spec) = (self.agent.clone(), spec.clone());
        let outcome = self.peer.run(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            let request = make_address_request(OpAction::Stop, &spec, None, None);
            runtime.block_on(agent.hand_over(&request, spec.ip))
        });
        assert_eq!(outcome, OpOutcome::Ok);
    }
}

/// Returns true if this node can send a datagram to itself at `ip`.
fn is_reachable_locally(ip: IpAddr) -> bool {
    let Ok(socket) = UdpSocket::bind((ip, 0)) else { return false };
    socket.set_read_timeout(Some(Duration::from_millis(1))).unwrap();
    socket.send_to(b"?", socket.local_addr().unwrap()).is_ok() && socket.recv(&mut [0; 8]).is_ok()
}

fn run_echo_service(socket: &UdpSocket, number: u8) {
    let mut buffer = [0; 64];
    loop {
        // Errors are ignored, because the client of a request may be gone.
        if let Ok((length, from)) = socket.recv_from(&mut buffer) {
            buffer[length] = number;
            let _ = socket.send_to(&buffer[..=length], from);
        }
    }
}

/// A client that sends numbered requests to an address, and records which nodes answer each of them.
struct UdpTestClient {
    socket: UdpSocket,
    service: SocketAddr,
    sent_count: u32,
    responses: BTreeMap<u32, Vec<u8>>,
}

impl UdpTestClient {
    fn new(ip: IpAddr) -> UdpTestClient {
        let socket = UdpSocket::bind(if ip.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).unwrap();
        socket.set_nonblocking(true).unwrap();
        UdpTestClient { socket, service: SocketAddr::new(ip, PORT), sent_count: 0, responses: BTreeMap::new() }
    }

    fn send_request(&mut self) -> u32 {
        self.sent_count += 1;
        self.socket.send_to(&self.sent_count.to_be_bytes(), self.service).unwrap();
        self.sent_count
    }

    /// Returns the numbers of the nodes that have answered this request so far.
    fn responders(&mut self, request_id: u32) -> Vec<u8> {
        let mut buffer = [0; 64];
        while let Ok(length) = self.socket.recv(&mut buffer) {
            let (id_bytes, responder) = buffer[..length].split_first_chunk().unwrap();
            self.responses.entry(u32::from_be_bytes(*id_bytes)).or_default().extend(responder);
        }
        self.responses.get(&request_id).cloned().unwrap_or_default()
    }

    /// Sends requests until one is answered, and asserts that only node `number` answered it. Retries are needed
    /// because an overloaded service drops requests.
    fn assert_answered_by(&mut self, number: u8) {
        let (mut request_id, mut sent_at) = (self.send_request(), Instant::now());
        wait_until("an answer", || {
            if sent_at.elapsed() > MAX_REQUEST_AGE {
                (request_id, sent_at) = (self.send_request(), Instant::now());
            }
            !self.responders(request_id).is_empty()
        });
        assert_eq!(self.responders(request_id), [number]);
    }
}

/// Makes the client send the packets for `ip` to node `number`, whatever is announced.
fn pin_neighbour(ip: &str, number: u8) {
    run(&format!("ip neigh replace {ip} lladdr 02:00:00:77:00:0{number} dev br0 nud permanent"));
}

/// Harm: a request that is sent during a move, or by a client that has missed the announcement, is lost or answered
/// twice. Or a host outside the cluster receives it just by announcing the address.
#[test]
#[ignore = "needs root: ./run test"]
fn a_request_that_reaches_the_old_owner_is_answered_once_and_by_the_next_one() {
    let mut peers = connect_switch(3).into_iter();
    let [old, next, stranger] =
        [OLD_OWNER, NEXT_OWNER, OUTSIDE_HOST].map(|number| TestNode::new(peers.next().unwrap(), number));
    // Enable forwarding, because a router could forward the same request a second time.
    old.peer.run(|| {
        std::fs::write("/proc/sys/net/ipv4/ip_forward", "1").unwrap();
        std::fs::write("/proc/sys/net/ipv6/conf/all/forwarding", "1").unwrap();
    });

    for ip in ["10.77.0.50", "fd77::50"] {
        let spec = spec(ip);
        pin_neighbour(ip, OLD_OWNER);
        let mut client = UdpTestClient::new(spec.ip);
        let started = Instant::now();
        let in_flight = loop {
            assert!(started.elapsed() < TIMEOUT, "this host never completes the move within {MAX_REQUEST_AGE:?}");
            old.start(&spec);
            client.assert_answered_by(OLD_OWNER);
            old.stop(&spec);
            let stopped = Instant::now();
            let queued = client.send_request();
            stranger.start(&spec);
            stranger.announce(&spec);
            let after_stranger = client.send_request();
            next.start(&spec);
            next.announce(&spec);
            let late = client.send_request();
            if stopped.elapsed() < MAX_REQUEST_AGE {
                break [queued, after_stranger, late];
            }
            [&stranger, &next].iter().for_each(|node| node.stop(&spec));
        };

        for request_id in in_flight {
            wait_until("the response to a request that reached the old owner", || {
                !client.responders(request_id).is_empty()
            });
        }

        pin_neighbour(ip, NEXT_OWNER);
        // A duplicate response would be sent at once, so it would arrive before the responses to these requests.
        (0..20).for_each(|_| client.assert_answered_by(NEXT_OWNER));
        for request_id in in_flight {
            assert_eq!(client.responders(request_id), [NEXT_OWNER], "{ip}");
        }

        [&stranger, &next].iter().for_each(|node| node.stop(&spec));
        pin_neighbour(ip, OLD_OWNER);
        old.start(&spec);
        client.assert_answered_by(OLD_OWNER);
    }
}

/// Harm: the service gets a request, and the next owner gets it too.
#[test]
#[ignore = "needs root: ./run test"]
fn no_request_is_answered_twice_while_the_address_is_given_up() {
    let mut peers = connect_switch(2).into_iter();
    let [old, next] = [OLD_OWNER, NEXT_OWNER].map(|number| TestNode::new(peers.next().unwrap(), number));
    for ip in ["10.77.0.50", "fd77::50"] {
        let spec = spec(ip);
        let mut client = UdpTestClient::new(spec.ip);
        for _ in 0..5 {
            pin_neighbour(ip, OLD_OWNER);
            old.start(&spec);
            client.assert_answered_by(OLD_OWNER);
            let (agent, moved_spec) = (old.agent.clone(), spec.clone());
            let stopped = old.peer.spawn(move || {
                let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
                let request = make_address_request(OpAction::Stop, &moved_spec, None, None);
                runtime.block_on(agent.hand_over(&request, moved_spec.ip))
            });
            while stopped.try_recv().is_err() {
                client.send_request();
                std::thread::yield_now();
            }
            next.start(&spec);
            next.announce(&spec);
            pin_neighbour(ip, NEXT_OWNER);
            (0..20).for_each(|_| client.assert_answered_by(NEXT_OWNER));
            next.stop(&spec);
        }

        client.responders(0);
        let duplicates: Vec<_> = client.responses.iter().filter(|(_, responder)| responder.len() > 1).collect();
        assert!(duplicates.is_empty(), "{ip}: of {} requests {duplicates:?}", client.sent_count);
    }
}

/// Harm: the next owner has the same MAC address, so its announcement is mistaken for the old owner's, and requests are lost.
#[test]
#[ignore = "needs root: ./run test"]
fn a_request_for_a_virtual_mac_follows_it_to_the_next_owner() {
    let mut peers = connect_switch(2).into_iter();
    let [old, next] = [OLD_OWNER, NEXT_OWNER].map(|number| TestNode::new(peers.next().unwrap(), number));
    let run_on = |node: &TestNode, action| {
        let mac = VirtualMac { name: "shared".into(), parent: "far".into(), mac: [2, 0, 0, 0x77, 0, 9] };
        let agent = node.agent.clone();
        assert_eq!(node.peer.run(move || agent.run_virtual_mac(action, &mac)), OpOutcome::Ok);
    };

    let spec = spec("10.77.0.50");
    let spec = AddressSpec { interface: Some("shared".into()), ..spec };
    pin_neighbour("10.77.0.50", 9);
    let (mut client, started) = (UdpTestClient::new(spec.ip), Instant::now());
    let request_id = loop {
        assert!(started.elapsed() < TIMEOUT, "this host never completes the move within {MAX_REQUEST_AGE:?}");
        run_on(&old, OpAction::Start);
        old.start(&spec);
        old.announce(&spec);
        client.assert_answered_by(OLD_OWNER);
        old.stop(&spec);
        run_on(&old, OpAction::Stop);
        let (sent_at, request_id) = (Instant::now(), client.send_request());
        run_on(&next, OpAction::Start);
        next.start(&spec);
        next.announce(&spec);
        if sent_at.elapsed() < MAX_REQUEST_AGE / 2 {
            break request_id;
        }
        next.stop(&spec);
        run_on(&next, OpAction::Stop);
    };

    wait_until("the response to the request that reached the old owner", || !client.responders(request_id).is_empty());
    assert_eq!(client.responders(request_id), [NEXT_OWNER]);
}
