//! R-TAKE-12: what still reaches the old owner of an address that moves.

use crate::address::{request, spec};
use crate::space::{PATIENCE, Peer, run, switch, until};
use hearth_net::{AddressAgent, Announcer, Relay};
use hearth_types::{AddressSpec, OpAction, OpOutcome, VirtualMac};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::{Duration, Instant};

const PORT: u16 = 7777;
/// An older request is not passed on.
const FRESH: Duration = Duration::from_millis(100);
const OLD: u8 = 2;
const NEXT: u8 = 3;
const STRANGER: u8 = 4;

/// A machine with a service that answers whatever reaches it, with its own number, from whatever address it has.
struct Machine {
    peer: Peer,
    agent: Arc<AddressAgent>,
    announcer: Arc<Announcer>,
}

impl Machine {
    fn new(peer: Peer, number: u8) -> Machine {
        let (agent, announcer) = peer.there(move || {
            for any in ["0.0.0.0", "::"] {
                let socket = socket2::Socket::new(
                    if any == "::" { socket2::Domain::IPV6 } else { socket2::Domain::IPV4 },
                    socket2::Type::DGRAM,
                    None,
                );
                let socket = socket.unwrap();
                if any == "::" {
                    socket.set_only_v6(true).unwrap();
                }
                socket.bind(&SocketAddr::new(any.parse().unwrap(), PORT).into()).unwrap();
                let socket = UdpSocket::from(socket);
                std::thread::spawn(move || answer(&socket, number));
            }
            let agent = Arc::new(AddressAgent::new().unwrap());
            agent.pass_on_by(Relay::start(|| {}).unwrap());
            [OLD, NEXT].iter().for_each(|number| agent.met(IpAddr::from([10, 77, 0, *number])));
            (agent.clone(), Arc::new(Announcer::new(agent.lists()).unwrap()))
        });
        Machine { peer, agent, announcer }
    }

    fn start(&self, spec: &AddressSpec) {
        let (agent, spec) = (self.agent.clone(), spec.clone());
        self.peer.there(move || {
            agent.start(&spec, Some(Duration::from_secs(60)), None).unwrap();
            // The kernel takes an IPv6 address a moment before it answers there.
            until("the address is here", || is_here(spec.ip));
        });
    }

    fn announce(&self, spec: &AddressSpec) {
        let (announcer, spec) = (self.announcer.clone(), spec.clone());
        self.peer.there(move || announcer.announce(spec.interface.as_deref().unwrap_or("far"), spec.ip).unwrap());
    }

    /// As the daemon does it.
    fn stop(&self, spec: &AddressSpec) {
        let (agent, spec) = (self.agent.clone(), spec.clone());
        let outcome = self.peer.there(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            let request = request(OpAction::Stop, &spec, None, None);
            runtime.block_on(agent.hand_over(&request, spec.ip))
        });
        assert_eq!(outcome, OpOutcome::Ok);
    }
}

/// Whether this machine reaches itself there.
fn is_here(ip: IpAddr) -> bool {
    let Ok(socket) = UdpSocket::bind((ip, 0)) else { return false };
    socket.set_read_timeout(Some(Duration::from_millis(1))).unwrap();
    socket.send_to(b"?", socket.local_addr().unwrap()).is_ok() && socket.recv(&mut [0; 8]).is_ok()
}

fn answer(socket: &UdpSocket, number: u8) {
    let mut buffer = [0; 64];
    loop {
        // A question may be from somebody who is gone.
        if let Ok((length, from)) = socket.recv_from(&mut buffer) {
            buffer[length] = number;
            let _ = socket.send_to(&buffer[..=length], from);
        }
    }
}

/// Asks for an address, and counts who answered what.
struct Client {
    socket: UdpSocket,
    service: SocketAddr,
    asked: u32,
    answers: BTreeMap<u32, Vec<u8>>,
}

impl Client {
    fn of(ip: IpAddr) -> Client {
        let socket = UdpSocket::bind(if ip.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).unwrap();
        socket.set_nonblocking(true).unwrap();
        Client { socket, service: SocketAddr::new(ip, PORT), asked: 0, answers: BTreeMap::new() }
    }

    fn ask(&mut self) -> u32 {
        self.asked += 1;
        self.socket.send_to(&self.asked.to_be_bytes(), self.service).unwrap();
        self.asked
    }

    /// Who answered that one, by now.
    fn answered(&mut self, question: u32) -> Vec<u8> {
        let mut buffer = [0; 64];
        while let Ok(length) = self.socket.recv(&mut buffer) {
            let (asked, by) = buffer[..length].split_first_chunk().unwrap();
            self.answers.entry(u32::from_be_bytes(*asked)).or_default().extend(by);
        }
        self.answers.get(&question).cloned().unwrap_or_default()
    }

    /// Asks until there is an answer: a service that was asked too much at once has lost some.
    fn is_answered_by(&mut self, number: u8) {
        let (mut question, mut at) = (self.ask(), Instant::now());
        until("an answer", || {
            if at.elapsed() > FRESH {
                (question, at) = (self.ask(), Instant::now());
            }
            !self.answered(question).is_empty()
        });
        assert_eq!(self.answered(question), [number]);
    }
}

/// Where the client takes the address to be, whatever is announced.
fn is_at(ip: &str, number: u8) {
    run(&format!("ip neigh replace {ip} lladdr 02:00:00:77:00:0{number} dev br0 nud permanent"));
}

/// Harm: what is asked while an address moves, or by somebody who has not heard where it is, is lost or answered twice; or a
/// stranger gets it, who only has to say that the address is his.
#[test]
#[ignore = "needs root: ./run test"]
fn a_request_that_reaches_the_old_owner_is_answered_once_and_by_the_next_one() {
    let mut peers = switch(3).into_iter();
    let [old, next, stranger] = [OLD, NEXT, STRANGER].map(|number| Machine::new(peers.next().unwrap(), number));
    // A router would pass the same on once more.
    old.peer.there(|| {
        std::fs::write("/proc/sys/net/ipv4/ip_forward", "1").unwrap();
        std::fs::write("/proc/sys/net/ipv6/conf/all/forwarding", "1").unwrap();
    });
    for ip in ["10.77.0.50", "fd77::50"] {
        let spec = spec(ip);
        is_at(ip, OLD);
        let mut client = Client::of(spec.ip);
        let began = Instant::now();
        let after = loop {
            assert!(began.elapsed() < PATIENCE, "this machine never comes to it within {FRESH:?}");
            old.start(&spec);
            client.is_answered_by(OLD);
            old.stop(&spec);
            let stopped = Instant::now();
            let waits = client.ask();
            stranger.start(&spec);
            stranger.announce(&spec);
            let after_stranger = client.ask();
            next.start(&spec);
            next.announce(&spec);
            let late = client.ask();
            if stopped.elapsed() < FRESH {
                break [waits, after_stranger, late];
            }
            [&stranger, &next].iter().for_each(|machine| machine.stop(&spec));
        };
        for question in after {
            until("an answer to what came to the old owner", || !client.answered(question).is_empty());
        }
        is_at(ip, NEXT);
        // What is answered twice is answered at once: each of these is behind it.
        (0..20).for_each(|_| client.is_answered_by(NEXT));
        for question in after {
            assert_eq!(client.answered(question), [NEXT], "{ip}");
        }
        [&stranger, &next].iter().for_each(|machine| machine.stop(&spec));
        is_at(ip, OLD);
        old.start(&spec);
        client.is_answered_by(OLD);
    }
}

/// Harm: the service gets a request, and the next owner gets it too.
#[test]
#[ignore = "needs root: ./run test"]
fn no_request_is_answered_twice_while_the_address_is_given_up() {
    let mut peers = switch(2).into_iter();
    let [old, next] = [OLD, NEXT].map(|number| Machine::new(peers.next().unwrap(), number));
    for ip in ["10.77.0.50", "fd77::50"] {
        let spec = spec(ip);
        let mut client = Client::of(spec.ip);
        for _ in 0..5 {
            is_at(ip, OLD);
            old.start(&spec);
            client.is_answered_by(OLD);
            let (agent, moved) = (old.agent.clone(), spec.clone());
            let stopped = old.peer.begin(move || {
                let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
                let request = request(OpAction::Stop, &moved, None, None);
                runtime.block_on(agent.hand_over(&request, moved.ip))
            });
            while stopped.try_recv().is_err() {
                client.ask();
                std::thread::yield_now();
            }
            next.start(&spec);
            next.announce(&spec);
            is_at(ip, NEXT);
            (0..20).for_each(|_| client.is_answered_by(NEXT));
            next.stop(&spec);
        }
        client.answered(0);
        let twice: Vec<_> = client.answers.iter().filter(|(_, by)| by.len() > 1).collect();
        assert!(twice.is_empty(), "{ip}: of {} requests {twice:?}", client.asked);
    }
}

/// Harm: the next owner has the same MAC address, so its announcement is mistaken for the old owner's, and requests are lost.
#[test]
#[ignore = "needs root: ./run test"]
fn a_request_for_a_virtual_mac_follows_it_to_the_next_owner() {
    let mut peers = switch(2).into_iter();
    let [old, next] = [OLD, NEXT].map(|number| Machine::new(peers.next().unwrap(), number));
    let run_on = |machine: &Machine, action| {
        let mac = VirtualMac { name: "shared".into(), parent: "far".into(), mac: [2, 0, 0, 0x77, 0, 9] };
        let agent = machine.agent.clone();
        assert_eq!(machine.peer.there(move || agent.run_virtual_mac(action, &mac)), OpOutcome::Ok);
    };
    let spec = spec("10.77.0.50");
    let spec = AddressSpec { interface: Some("shared".into()), ..spec };
    is_at("10.77.0.50", 9);
    let (mut client, began) = (Client::of(spec.ip), Instant::now());
    let question = loop {
        assert!(began.elapsed() < PATIENCE, "this machine never completes the move within {FRESH:?}");
        run_on(&old, OpAction::Start);
        old.start(&spec);
        old.announce(&spec);
        client.is_answered_by(OLD);
        old.stop(&spec);
        run_on(&old, OpAction::Stop);
        let (asked_at, question) = (Instant::now(), client.ask());
        run_on(&next, OpAction::Start);
        next.start(&spec);
        next.announce(&spec);
        if asked_at.elapsed() < FRESH / 2 {
            break question;
        }
        next.stop(&spec);
        run_on(&next, OpAction::Stop);
    };
    until("the response to the request that reached the old owner", || !client.answered(question).is_empty());
    assert_eq!(client.answered(question), [NEXT]);
}
