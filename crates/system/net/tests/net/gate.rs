//! Tests of the address gate (R-LEASE-8, R-LEASE-13).

use crate::netns::{LOCAL_MAC, PeerHost, connect_pair, enter_namespace, run, wait_until};
use hearth_net::{Gate, GateError, GateMode, NetworkSnapshot, Pinger, ScopedIp, TickOutcome};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use socket2::{Domain, Socket, Type};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, Write};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

pub const LEASE: Duration = Duration::from_millis(400);
/// The longest gate renewal that ends within a whole lease. One sixteenth of the lease is reserved for the delay of the
/// renewal packet.
const MAX_RENEWAL: Duration = Duration::from_millis(375);
pub const V4: &str = "10.77.0.50";
pub const V6: &str = "fd77::50";

pub fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

pub fn scoped_ip(text: &str) -> ScopedIp {
    ip(text).into()
}

fn address_set<const N: usize>(addresses: [&str; N]) -> Arc<BTreeSet<ScopedIp>> {
    Arc::new(addresses.into_iter().map(scoped_ip).collect())
}

pub fn interfaces() -> Vec<String> {
    NetworkSnapshot::read().unwrap().gate_interfaces()
}

fn install_gate() -> Gate {
    let mut gate = Gate::open(LEASE).unwrap();
    assert!(gate.configure(&[scoped_ip(V4), scoped_ip(V6)], &interfaces()).unwrap(), "the gate is built");
    assert_eq!(gate.mode() == GateMode::Fallback, std::env::var_os(crate::old_kernel::EXPECT_FALLBACK).is_some());
    gate
}

/// Adds the addresses to eth0, and gives the peer permanent neighbour entries for them. The peer would otherwise repeat
/// its ARP or ND request only once a second.
pub fn add_virtual_ips(peer: &PeerHost) {
    run(&format!("ip addr add {V4}/24 dev eth0"));
    run(&format!("ip addr add {V6}/64 dev eth0 nodad"));
    peer.run(|| {
        for address in [V4, V6] {
            run(&format!("ip neigh replace {address} lladdr {LOCAL_MAC} dev far nud permanent"));
        }
    });
}

/// Pings `address` every 2 ms for `duration`, and returns the send times of the requests that were answered.
pub fn ping_for(address: IpAddr, duration: Duration) -> Vec<Instant> {
    let start = Instant::now();
    ping_while(address, || start.elapsed() < duration).0
}

/// Pings `address` every 2 ms while `should_continue` returns true. Returns the send times of the answered and of the
/// unanswered requests.
fn ping_while(address: IpAddr, should_continue: impl Fn() -> bool) -> (Vec<Instant>, Vec<Instant>) {
    let pinger = Pinger::new().unwrap();
    let (mut sent, mut answered) = (BTreeMap::new(), Vec::new());
    while should_continue() {
        let now = Instant::now();
        // Sending can fail while the neighbour is unresolved. Such a request is not counted.
        if let Ok(payload) = pinger.send(address) {
            sent.insert(payload, now);
        }
        let next = now + Duration::from_millis(2);
        while Instant::now() < next {
            answered.extend(pinger.receive().iter().filter_map(|(_, payload)| sent.remove(payload)));
            std::thread::yield_now();
        }
    }
    (answered, sent.into_values().collect())
}

#[test]
#[ignore = "needs root: ./run test"]
fn an_address_answers_only_until_its_gate_renewal_expires() {
    let peer = connect_pair();
    for address in [ip(V4), ip(V6)] {
        peer.run(move || {
            // Neighbour resolution takes an unpredictable time.
            let started = Instant::now();
            while ping_for(ip(if address.is_ipv4() { "10.77.0.1" } else { "fd77::1" }), LEASE).is_empty() {
                assert!(started.elapsed() < Duration::from_secs(10), "the node's own address does not answer");
            }
        });
    }

    let mut gate = install_gate();
    add_virtual_ips(&peer);
    for address in [ip(V4), ip(V6)] {
        assert_eq!(
            peer.run(move || ping_for(address, Duration::from_millis(60))),
            [],
            "{address} answered before the first tick"
        );
        // Only a tick renews the gate. Ordinary packets to the address over lo do not.
        let udp = std::net::UdpSocket::bind((if address.is_ipv4() { "0.0.0.0" } else { "::" }, 0)).unwrap();
        udp.send_to(b"x", (address, 9)).unwrap();
        assert_eq!(
            peer.run(move || ping_for(address, Duration::from_millis(60))),
            [],
            "{address} was opened without a tick"
        );

        let replies = peer.spawn(move || ping_for(address, 3 * LEASE));
        let ticked_at = Instant::now();
        assert_eq!(
            gate.tick(&BTreeSet::from([address.into()]).into(), &|| LEASE).unwrap(),
            TickOutcome::Renewed(MAX_RENEWAL)
        );
        let tick_finished = Instant::now();
        let last = replies.recv().unwrap().into_iter().max().expect("the address should answer after a tick");
        assert!(last <= tick_finished + MAX_RENEWAL, "{address} answered {:?} after the tick", last - ticked_at);
        assert!(last >= ticked_at + LEASE / 2, "{address} fell silent {:?} after the tick", last - ticked_at);
    }

    gate.uninstall().unwrap();
    assert!(
        !peer.run(|| ping_for(ip(V4), Duration::from_millis(60))).is_empty(),
        "an uninstalled gate must not filter"
    );
}

/// Checks that the gate drops a service's packet from an address that has just been removed, although the packet's
/// source is no longer local (R-LEASE-8).
#[test]
#[ignore = "needs root: ./run test"]
fn the_late_response_of_a_thawed_service_is_dropped() {
    let peer = connect_pair();
    let client = peer.run(|| std::net::UdpSocket::bind("10.77.0.2:0").unwrap());
    client.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
    let mut gate = install_gate();
    let service = Socket::new(Domain::IPV4, Type::DGRAM, None).unwrap();
    // This lets the socket send from an address that the node does not have.
    service.set_ip_transparent_v4(true).unwrap();
    service.bind(&SocketAddr::new(ip(V4), 0).into()).unwrap();
    let to = client.local_addr().unwrap().into();

    let arrives = |sender: &Socket, payload: &[u8; 4]| {
        drop(sender.send_to(payload, &to));
        let mut buffer = [0; 4];
        std::iter::from_fn(|| client.recv(&mut buffer).ok().map(|_| buffer)).any(|received| received == *payload)
    };

    // Until the link is up and the neighbour is resolved, no packet would arrive even without a gate.
    let own = Socket::new(Domain::IPV4, Type::DGRAM, None).unwrap();
    crate::netns::wait_until("a packet from the node's own address arrives", || arrives(&own, b"ping"));
    for _ in 0..3 {
        assert!(!arrives(&service, b"late"), "the late response left the node");
    }

    assert_eq!(gate.tick(&address_set([V4]), &|| LEASE).unwrap(), TickOutcome::Renewed(MAX_RENEWAL));
    assert!(arrives(&service, b"well"), "an open address must not be filtered");
}

/// Harm: the kernel of a frozen owner repeats an ARP request with the virtual IP as sender, and draws the clients back.
#[test]
#[ignore = "needs root: ./run test"]
fn a_closed_address_is_not_the_sender_of_arp_requests() {
    let peer = connect_pair();
    let mut gate = install_gate();
    run(&format!("ip addr add {V4}/24 dev eth0"));
    run("ip ntable change name arp_cache dev eth0 retrans 20 mcast_probes 1000");
    let open = |gate: &mut Gate| matches!(gate.tick(&address_set([V4]), &|| LEASE).unwrap(), TickOutcome::Renewed(_));
    let service = std::net::UdpSocket::bind((V4, 0)).unwrap();
    crate::netns::wait_until("a packet waits for a neighbour", || {
        open(&mut gate) && service.send_to(b"x", "10.77.0.9:9").is_ok()
    });

    gate.close_addresses(&[scoped_ip(V4)]).unwrap();
    // The peer learns the sender of any request for its own address.
    peer.run(|| run("ip addr add 10.77.0.9/24 dev far"));
    let has_learned = || peer.run(|| std::fs::read_to_string("/proc/thread-self/net/arp").unwrap().contains(V4));
    assert!(!peer.run(|| ping_for(ip("10.77.0.1"), LEASE)).is_empty(), "the node's own address must answer");
    assert!(!has_learned());
    crate::netns::wait_until("an open gate passes the request", || open(&mut gate) && has_learned());
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_gate_renewal_uses_the_longest_step_within_the_lease() {
    enter_namespace();
    let mut gate = gate_without_interfaces();
    for (remaining, expected) in [(49, None), (50, Some(25)), (199, Some(150)), (9000, Some(375))] {
        let expected = expected
            .map_or(TickOutcome::LeaseTooShort, |duration| TickOutcome::Renewed(Duration::from_millis(duration)));
        assert_eq!(
            gate.tick(&address_set([V4]), &|| Duration::from_millis(remaining)).unwrap(),
            expected,
            "{remaining} ms are left"
        );
    }

    let ticker = gate.ticker();
    gate.set_lease(Duration::from_millis(800)).unwrap();
    let expected = ticker.tick(&|| Duration::from_millis(450)).unwrap();
    assert_eq!(expected, TickOutcome::Renewed(Duration::from_millis(400)));
}

/// The kernel counts in jiffies of up to 10 ms, and a timeout of less than one jiffy would never expire.
#[test]
#[ignore = "needs root: ./run test"]
fn a_short_lease_never_yields_an_infinite_timeout() {
    enter_namespace();
    let lease = Duration::from_millis(80);
    let mut gate = Gate::open(lease).unwrap();
    gate.configure(&[scoped_ip(V4)], &[]).unwrap();
    assert_eq!(gate.tick(&address_set([V4]), &|| Duration::from_millis(19)).unwrap(), TickOutcome::LeaseTooShort);
    assert_eq!(
        gate.tick(&address_set([V4]), &|| Duration::from_millis(20)).unwrap(),
        TickOutcome::Renewed(Duration::from_millis(10))
    );
}

/// Checks that the gate stays closed if the node freezes just after it has read the clock (R-LEASE-13).
#[test]
#[ignore = "needs root: ./run test"]
fn a_freeze_between_reading_the_clock_and_renewing_opens_nothing() {
    let peer = connect_pair();
    let mut gate = install_gate();
    add_virtual_ips(&peer);
    for address in [ip(V4), ip(V6)] {
        let freeze = || {
            let read_at = Instant::now();
            crate::netns::wait_until("the simulated freeze to end", || read_at.elapsed() > LEASE / 8);
            LEASE
        };
        assert_eq!(gate.tick(&BTreeSet::from([address.into()]).into(), &freeze).unwrap(), TickOutcome::TooLate);
        assert_eq!(peer.run(move || ping_for(address, Duration::from_millis(60))), [], "{address} answers");

        // An open address stays open until its renewal expires, and no longer.
        let replies = peer.spawn(move || ping_for(address, 3 * LEASE));
        assert_eq!(
            gate.tick(&BTreeSet::from([address.into()]).into(), &|| LEASE).unwrap(),
            TickOutcome::Renewed(MAX_RENEWAL)
        );
        let ticked_at = Instant::now();
        assert_eq!(gate.tick(&BTreeSet::from([address.into()]).into(), &freeze).unwrap(), TickOutcome::TooLate);
        let last = replies.recv().unwrap().into_iter().max().expect("the address should answer after a tick");
        assert!(last <= ticked_at + MAX_RENEWAL, "{address} answered {:?} after the tick", last - ticked_at);
    }
}

fn gate_without_interfaces() -> Gate {
    let mut gate = Gate::open(LEASE).unwrap();
    gate.configure(&[scoped_ip(V4)], &[]).unwrap();
    gate
}

#[test]
#[ignore = "needs root: ./run test"]
fn renewing_a_missing_gate_fails_and_closing_an_address_is_immediate() {
    let peer = connect_pair();
    let mut unconfigured = Gate::open(LEASE).unwrap();
    assert!(unconfigured.tick(&address_set([V4]), &|| LEASE).unwrap_err().to_string().contains("table is missing"));
    drop(unconfigured);
    let mut gate = install_gate();
    add_virtual_ips(&peer);
    for address in [ip(V4), ip(V6)] {
        gate.tick(&BTreeSet::from([address.into()]).into(), &|| LEASE).unwrap();
        gate.close_addresses(&[address.into()]).unwrap();
        gate.close_addresses(&[address.into()]).unwrap();
        assert_eq!(peer.run(move || ping_for(address, Duration::from_millis(100))), []);
    }

    // One tick covers all served addresses, and no others.
    gate.tick(&address_set([V4, V6]), &|| LEASE).unwrap();
    gate.tick(&address_set([V6]), &|| LEASE).unwrap();
    assert_eq!(peer.run(|| ping_for(ip(V4), Duration::from_millis(60))), []);
    assert!(!peer.run(|| ping_for(ip(V6), Duration::from_millis(60))).is_empty(), "the served address should answer");
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_flush_of_all_rules_neither_opens_nor_breaks_the_gate() {
    let peer = connect_pair();
    let mut gate = install_gate();
    add_virtual_ips(&peer);
    run("nft flush ruleset");
    assert_eq!(peer.run(|| ping_for(ip(V4), Duration::from_millis(60))), []);
    gate.check_integrity().unwrap();
    let replies = peer.spawn(|| ping_for(ip(V4), Duration::from_millis(200)));
    gate.tick(&address_set([V4]), &|| LEASE).unwrap();
    run("nft flush ruleset");
    assert!(!replies.recv().unwrap().is_empty());

    let listed = crate::netns::command_output("nft --handle list ruleset netdev");
    let handle = listed.split("# handle ").nth(1).and_then(|tail| tail.split_whitespace().next()).unwrap();
    let refused =
        std::process::Command::new("nft").args(["delete", "table", "netdev", "handle", handle]).output().unwrap();
    assert!(String::from_utf8_lossy(&refused.stderr).contains("not permitted"), "{refused:?}");
    gate.check_integrity().unwrap();
}

#[test]
#[ignore = "needs root: ./run test"]
fn the_gate_outlives_its_owner_and_the_next_one_takes_it_over_without_a_gap() {
    let peer = connect_pair();
    let first = install_gate();
    add_virtual_ips(&peer);
    if first.mode() == GateMode::Protected {
        assert!(matches!(
            Gate::open(LEASE).unwrap().configure(&[scoped_ip(V4)], &interfaces()),
            Err(GateError::OwnedByOtherProcess)
        ));
    }
    // The kernel detects a dead owner by its closed socket, however the process died.
    drop(first);
    assert_eq!(peer.run(|| ping_for(ip(V4), Duration::from_millis(60))), [], "a gate without an owner must close");

    // With another lease duration the marks would mean other times, so the old table ignores them.
    assert!(Gate::open(LEASE / 2).unwrap().tick(&address_set([V4]), &|| LEASE).is_err());
    let mut second = Gate::open(LEASE).unwrap();
    assert!(second.check_integrity().unwrap_err().to_string().contains("is not installed"));

    let is_done = Arc::new(AtomicBool::new(false));
    let is_done_in_peer = is_done.clone();
    let pings = peer.spawn(move || ping_while(ip(V4), || !is_done_in_peer.load(Ordering::Relaxed)));
    // On a busy host some ticks are too late, and those open nothing.
    let (mut began, mut outcome) = (Instant::now(), TickOutcome::TooLate);
    crate::netns::wait_until("a timely tick", || {
        began = Instant::now();
        outcome = second.tick(&address_set([V4]), &|| LEASE).expect("ticks reach the table that was left behind");
        outcome != TickOutcome::TooLate
    });

    assert_eq!(outcome, TickOutcome::Renewed(MAX_RENEWAL));
    let open_period = Instant::now()..began + LEASE / 2;
    assert!(second.configure(&[scoped_ip(V4), scoped_ip(V6)], &interfaces()).unwrap());
    // Give the pings of that period time to be answered.
    crate::netns::wait_until("the renewal to expire", || Instant::now() > open_period.end + LEASE);
    is_done.store(true, Ordering::Relaxed);

    let (answered, unanswered) = pings.recv().unwrap();
    assert!(
        answered.iter().any(|sent_at| open_period.contains(sent_at)),
        "nothing was answered while the table was taken over"
    );
    let missing = unanswered.iter().filter(|sent_at| open_period.contains(sent_at)).count();
    assert_eq!(missing, 0, "pings went unanswered while the table was taken over");
    assert_eq!(peer.run(|| ping_for(ip(V6), Duration::from_millis(60))), []);
    assert!(
        !second.configure(&[scoped_ip(V4), scoped_ip(V6)], &interfaces()).unwrap(),
        "an unchanged gate must not be rebuilt"
    );
}

#[test]
#[ignore = "needs root: ./run test"]
fn new_interfaces_get_chains_and_vanished_ones_do_no_harm() {
    enter_namespace();
    run("ip link add one type veth peer name two");
    let mut gate = install_gate();
    run("ip link del one");
    let _ = gate.check_integrity();
    gate.check_integrity().unwrap();
    gate.tick(&address_set([V4]), &|| LEASE).unwrap();
    run("ip link add three type veth peer name four");
    assert!(!gate.configure(&[scoped_ip(V4), scoped_ip(V6)], &interfaces()).unwrap());
    run("ip link add one type veth peer name two");
    gate.update_interfaces(&interfaces()).unwrap();
    gate.check_integrity().unwrap();

    let listed = std::process::Command::new("nft").args(["list", "ruleset", "netdev"]).output().unwrap();
    let listed = String::from_utf8(listed.stdout).unwrap();
    for chain in ["incoming-one", "outgoing-one", "incoming-two", "incoming-three", "outgoing-four", "tick"] {
        assert!(listed.contains(&format!("chain {chain} ")), "{chain} is missing in {listed}");
    }
}

/// Harm: a routing rule for marks, such as that of Cilium, silences the virtual IPs; or a closed gate goes unnoticed.
#[test]
#[ignore = "needs root: ./run test"]
fn ticks_ignore_routing_rules_and_their_loss_is_detected() {
    let _peer = connect_pair();
    let mut gate = install_gate();
    run("ip route add default dev eth0 table 2005");
    ["add pref 100 lookup local", "del pref 0", "add pref 10 fwmark 0x4c000000/0xff000000 lookup 2005"]
        .iter()
        .for_each(|change| run(&format!("ip rule {change}")));
    assert!(gate.is_blocking() && gate.ticker().test().unwrap() && gate.is_blocking(), "the test opens nothing");
    wait_until("the gate is open", || gate.tick(&address_set([V4]), &|| LEASE).is_ok() && !gate.is_blocking());

    run(if gate.mode() == GateMode::Fallback { "ip link set lo arp off" } else { "ip link set lo down" });
    assert!(!gate.ticker().test().unwrap());
    wait_until("the gate has closed", || {
        let _ = gate.tick(&address_set([V4]), &|| LEASE);
        gate.is_blocking()
    });
}

const CHILD_ENV: &str = "HEARTH_TEST_OWNER";

/// A helper and not a test: the child process that [`a_killed_owner_is_silent_by_the_end_of_its_lease`] starts and
/// kills.
#[test]
fn owner_process() {
    if std::env::var_os(CHILD_ENV).is_none() {
        return;
    }
    let mut gate = install_gate();
    while gate.check_integrity().is_ok() {
        gate.tick(&address_set([V4]), &|| LEASE).unwrap();
        let mut fds = [PollFd::new(gate.as_fd(), PollFlags::POLLIN)];
        poll(&mut fds, PollTimeout::try_from(LEASE / 8).unwrap()).unwrap();
    }
}

const SHORT_LEASE: Duration = Duration::from_millis(150);

/// A helper and not a test: the child process that [`an_owner_that_thaws_after_its_lease_opens_nothing`] starts and
/// freezes.
///
/// For each line of input, the child takes a short lease, prints the lease's end, and ticks continuously until well
/// after that. Each tick lingers after reading the clock, where a freeze is most dangerous.
#[test]
fn ticking_process() {
    if std::env::var_os(CHILD_ENV).is_none() {
        return;
    }
    let mut gate = install_gate();
    for line in std::io::stdin().lines() {
        line.unwrap();
        let end = monotonic_now() + SHORT_LEASE;
        println!("\nright {}", end.as_nanos());
        while monotonic_now() < end + SHORT_LEASE {
            let remaining = || {
                let read_at = monotonic_now();
                while monotonic_now() < read_at + Duration::from_micros(25) {
                    std::hint::spin_loop();
                }
                end.saturating_sub(read_at)
            };
            gate.tick(&address_set([V4]), &remaining).unwrap();
        }
        println!("\nrest");
    }
}

/// Reads the monotonic clock, which all processes share.
fn monotonic_now() -> Duration {
    nix::time::clock_gettime(nix::time::ClockId::CLOCK_MONOTONIC).unwrap().into()
}

struct OwnerProcess(std::process::Child);

impl OwnerProcess {
    /// Runs one of the helper tests above in a child process.
    fn start(name: &str) -> OwnerProcess {
        let mut command = std::process::Command::new(std::env::current_exe().unwrap());
        command.args(["--exact", name, "--nocapture", "--include-ignored"]).env(CHILD_ENV, "1");
        command.stdin(std::process::Stdio::piped()).stdout(std::process::Stdio::piped());
        OwnerProcess(command.spawn().unwrap())
    }

    fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(self.0.id() as i32), signal).unwrap();
    }
}

impl Drop for OwnerProcess {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_killed_owner_is_silent_by_the_end_of_its_lease() {
    let peer = connect_pair();
    add_virtual_ips(&peer);
    let mut owner = OwnerProcess::start("gate::owner_process");
    crate::netns::wait_until("the owner to install its gate", || {
        let list = std::process::Command::new("nft").args(["list", "ruleset"]).output().unwrap();
        let list = String::from_utf8(list.stdout).unwrap();
        list.split("set ").any(|set| set.starts_with("open4") && set.contains(V4))
    });

    let replies = peer.spawn(|| ping_for(ip(V4), 4 * LEASE));
    assert!(replies.recv_timeout(LEASE).is_err(), "the pings should still be running");
    owner.0.kill().unwrap();
    let killed = Instant::now();
    let replies = replies.recv().unwrap();
    let after = replies.iter().max().unwrap().saturating_duration_since(killed);
    assert!(after <= LEASE, "the address answered {after:?} after the kill");
    assert!(replies.iter().any(|sent| *sent < killed), "the address never answered");
    // The address is still on its interface, so the gate alone has silenced it.
    assert!(NetworkSnapshot::read().unwrap().find_address(ip(V4)).next().is_some());
}

/// Checks that a thawed owner cannot reopen the gate, wherever in a renewal the freeze occurred (R-LEASE-13).
#[test]
#[ignore = "needs root: ./run test"]
fn an_owner_that_thaws_after_its_lease_opens_nothing() {
    let peer = connect_pair();
    add_virtual_ips(&peer);
    let mut owner = OwnerProcess::start("gate::ticking_process");
    let (mut stdin, stdout) = (owner.0.stdin.take().unwrap(), owner.0.stdout.take().unwrap());
    let mut stdout = BufReader::new(stdout).lines().map(Result::unwrap);
    let (mut answered, mut was_frozen_in_time) = (false, false);
    for _ in 0..8 {
        writeln!(stdin, "go").unwrap();
        let end = stdout.find_map(|line| line.strip_prefix("right ").map(str::to_owned)).unwrap();
        let end = Duration::from_nanos(end.parse().unwrap());
        let replies = peer.spawn(move || ping_for(ip(V4), 4 * SHORT_LEASE));
        // The child ticks continuously, so the freeze hits an arbitrary point of a tick.
        let started = Instant::now();
        while started.elapsed() < SHORT_LEASE / 4 {
            std::hint::spin_loop();
        }

        owner.signal(Signal::SIGSTOP);
        was_frozen_in_time |= monotonic_now() < end;
        crate::netns::wait_until("the lease to end", || monotonic_now() > end);
        let expired_at = Instant::now();
        owner.signal(Signal::SIGCONT);
        assert!(stdout.any(|line| line == "rest"));

        let replies = replies.recv().unwrap();
        answered |= replies.iter().any(|sent| *sent < expired_at);
        let late = replies.iter().max().filter(|sent| **sent > expired_at);
        assert_eq!(late.map(|sent| *sent - expired_at), None, "the address answered after the lease had ended");
    }
    assert!(answered, "the address never answered");
    assert!(was_frozen_in_time, "the test host stalled for longer than the lease in every round");
}
