//! Clients that have sent a request and wait for the answer are reset after a move.

use crate::bench::{Bench, PATIENCE, UDP, ms};
use hearth_lab::{Files, Net, now, wait_until};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use std::io::{ErrorKind, Read, Write};
use std::net::{IpAddr, Ipv6Addr, SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

pub const V4: &str = "10.77.0.50/24/eth0";
const V6: &str = "IPv6addr::fd77::50/64/eth0";
/// A service whose start waits while `/mnt/ha.d/slow` exists.
const SERVICE: &str = "#!/bin/sh\ncase $1 in\n\
    start) while [ -e /mnt/ha.d/slow ]; do sleep 0.02; done; touch /run/service ;;\n\
    stop) rm -f /run/service ;;\n\
    status) if [ -e /run/service ]; then echo running; else echo stopped; fi ;;\nesac\n";

/// Connections to a server on `a` that never answers.
pub struct Waiting {
    clients: Vec<TcpStream>,
    server: Vec<TcpStream>,
}

fn has_ended(mut stream: &TcpStream) -> bool {
    stream.read(&mut [0]).is_err_and(|error| error.kind() != ErrorKind::WouldBlock)
}

impl Waiting {
    /// The server listens on an IPv6 socket for both families, as many services do.
    pub fn connect(bench: &Bench, ip: IpAddr, count: usize) -> Waiting {
        let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
        setrlimit(Resource::RLIMIT_NOFILE, hard, hard).unwrap();
        let lab = &bench.cluster.lab;
        let listen = || Ok(TcpListener::bind((Ipv6Addr::UNSPECIFIED, 0))?);
        let listener = lab.machine("a").unwrap().in_network(listen).unwrap();
        let to = SocketAddr::new(ip, listener.local_addr().unwrap().port());
        let connect = |_| {
            let mut client = TcpStream::connect_timeout(&to, PATIENCE)?;
            client.write_all(b"?")?;
            let (mut server, _) = listener.accept()?;
            // The reply acknowledges the request, or the client would find the new owner by retransmitting it.
            server.read_exact(&mut [0])?;
            server.write_all(b".")?;
            client.read_exact(&mut [0])?;
            client.set_nonblocking(true)?;
            server.set_nonblocking(true)?;
            anyhow::Ok((client, server))
        };
        let (clients, server) = lab.client().in_network(|| (0..count).map(connect).collect()).unwrap();
        Waiting { clients, server }
    }

    /// Returns the number of clients that have noticed nothing.
    pub fn count(&mut self) -> usize {
        self.clients.retain(|client| !has_ended(client));
        self.clients.len()
    }

    /// Returns when the last client was reset, or `None` if one still waits after `limit`.
    pub fn all_reset(&mut self, limit: Duration) -> Option<u64> {
        wait_until(limit, Duration::from_millis(5), || (self.count() == 0).then(now))
    }

    fn await_reset(&mut self, bench: &Bench) {
        if self.all_reset(PATIENCE).is_none() {
            bench.fail(&format!("{} clients are still waiting", self.count()));
        }
    }
}

/// Starts a pair whose group is `address` and a service, and returns it with the virtual IP.
pub fn pair(address: &str, ha_cf: &str) -> (Bench, IpAddr) {
    let ip = address.trim_start_matches("IPv6addr::").split('/').next().unwrap().parse().unwrap();
    let scripts = vec![("service".into(), SERVICE.into())];
    let mut files = Files { haresources: format!("a {address} service\n"), scripts, ..Files::default() };
    files.ha_cf.push_str(&format!("debug 1\n{ha_cf}"));
    (Bench::watched(&["a", "b"], ip, files, UDP).warm(), ip)
}

/// Waits until the log of `node` contains `text`.
pub fn await_log(bench: &Bench, node: &str, text: &str) {
    let found = || bench.cluster.log(node, usize::MAX).contains(text).then_some(());
    if wait_until(PATIENCE * 6, Duration::from_millis(50), found).is_none() {
        bench.fail(&format!("{node} has not logged `{text}`"));
    }
}

/// Waits until `b` has the owner's list.
pub fn await_list(bench: &Bench, count: usize) {
    await_log(bench, "b", &format!("storing {count} client connections"));
}

/// Harm: clients hang for hours, or reconnect to a closed port; the old owner's database keeps their locks.
#[test]
#[ignore = "needs root: ./run test"]
fn a_planned_move_resets_clients_once_the_whole_group_runs() {
    for address in [V4, V6] {
        let (bench, ip) = pair(address, "");
        let mut waiting = Waiting::connect(&bench, ip, 1000);
        let slow = bench.cluster.lab.room("b").join("ha.d/slow");
        std::fs::write(&slow, "").unwrap();
        bench.served_by("b", bench.order("a", &["standby", "--no-wait"]));
        await_list(&bench, 1000);
        bench.watch(ms(200));
        assert_eq!(waiting.count(), 1000, "the service is not running yet");
        std::fs::remove_file(slow).unwrap();
        waiting.await_reset(&bench);
        await_log(&bench, "b", "reset 1000 client connections");
        let closed = wait_until(PATIENCE, Duration::from_millis(10), || {
            waiting.server.retain(|socket| !has_ended(socket));
            waiting.server.is_empty().then_some(())
        });
        assert!(closed.is_some(), "the old owner still has {} sockets", waiting.server.len());
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_power_loss_resets_clients() {
    for address in [V4, V6] {
        let (mut bench, ip) = pair(address, "");
        let mut waiting = Waiting::connect(&bench, ip, 1000);
        await_list(&bench, 1000);
        bench.cluster.lab.power_off("a").unwrap();
        waiting.await_reset(&bench);
    }
}

/// Harm: an upgrade of the daemon ends all connections, or leaves the standby without a list.
#[test]
#[ignore = "needs root: ./run test"]
fn restarted_daemons_reset_nothing_and_learn_the_list_again() {
    let (bench, ip) = pair(V4, "");
    let mut waiting = Waiting::connect(&bench, ip, 20);
    await_list(&bench, 20);
    std::fs::write(bench.cluster.lab.room("b").join("log/hearthd.log"), "").unwrap();
    for node in ["a", "b"] {
        bench.cluster.lab.kill_daemon(node, false).unwrap();
        bench.settled("a");
    }
    await_list(&bench, 20);
    assert_eq!(waiting.count(), 20);
    bench.cluster.lab.pull("a", &Net::ALL).unwrap();
    waiting.await_reset(&bench);
}

/// Harm: the clients of a node that is shut down hang.
#[test]
#[ignore = "needs root: ./run test"]
fn stopping_the_owner_resets_its_clients() {
    let (bench, ip) = pair(V4, "");
    let mut waiting = Waiting::connect(&bench, ip, 20);
    await_list(&bench, 20);
    bench.order("a", &["stop"]);
    waiting.await_reset(&bench);
}

#[test]
#[ignore = "needs root: ./run test"]
fn reset_clients_no_leaves_the_clients_of_one_address_alone() {
    let (bench, ip) = pair(&format!("{V4} 10.77.0.51/24/eth0"), "reset_clients no 10.77.0.51\n");
    let mut spared = Waiting::connect(&bench, [10, 77, 0, 51].into(), 5);
    let mut waiting = Waiting::connect(&bench, ip, 3);
    await_list(&bench, 3);
    bench.order("a", &["standby"]);
    waiting.await_reset(&bench);
    await_log(&bench, "b", "reset 3 client connections");
    assert_eq!(spared.count(), 5);
    assert!(!spared.server.iter().any(has_ended));
}

/// Gives the client a firewall that drops what `rule` selects.
fn filter_at_client(bench: &Bench, rule: &str) {
    let rules = format!(
        "add table inet site; add chain inet site input {{ type filter hook input priority 0; }}; \
                         add rule inet site input {rule} drop"
    );
    bench.cluster.lab.client().run(&["nft", &rules]).unwrap();
}

/// Harm: clients with ufw or firewalld, or behind NAT, hang for hours.
#[test]
#[ignore = "needs root: ./run test"]
fn clients_behind_a_stateful_firewall_are_reset() {
    for address in [V4, V6] {
        let (mut bench, ip) = pair(address, "");
        filter_at_client(&bench, "meta l4proto tcp ct state invalid");
        let mut waiting = Waiting::connect(&bench, ip, 50);
        await_list(&bench, 50);
        bench.cluster.lab.power_off("a").unwrap();
        waiting.await_reset(&bench);
        await_log(&bench, "b", "reset 50 client connections");
    }
}

/// Harm: the timeline says that clients were reset while they are still waiting.
#[test]
#[ignore = "needs root: ./run test"]
fn clients_that_the_reset_does_not_reach_are_not_counted() {
    let (bench, ip) = pair(V4, "");
    let (mut reached, mut shielded) = (Waiting::connect(&bench, ip, 3), Waiting::connect(&bench, ip, 4));
    filter_at_client(&bench, &format!("tcp sport {}", shielded.clients[0].peer_addr().unwrap().port()));
    await_list(&bench, 7);
    bench.order("a", &["standby"]);
    reached.await_reset(&bench);
    await_log(&bench, "b", "reset 3 client connections that the previous owner had. 4 did not answer");
    assert_eq!(shielded.count(), 4);
}
