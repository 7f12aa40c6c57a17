//! Checks that clients which are waiting for a response get a TCP reset after a move.

use crate::testbed::{ECHO_PORT, TIMEOUT, Testbed, ms};
use hearth_lab::{ConfigFiles, Net, now, wait_until};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use std::io::{ErrorKind, Read, Write};
use std::net::{IpAddr, Ipv6Addr, SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

pub const IPV4_RESOURCE: &str = "10.77.0.50/24/eth0";
const IPV6_RESOURCE: &str = "IPv6addr::fd77::50/64/eth0";
/// A service whose start waits while `/mnt/ha.d/slow` exists.
const SLOW_SERVICE_SCRIPT: &str = "#!/bin/sh\ncase $1 in\n\
    start) while [ -e /mnt/ha.d/slow ]; do sleep 0.02; done; touch /run/service ;;\n\
    stop) rm -f /run/service ;;\n\
    status) if [ -e /run/service ]; then echo running; else echo stopped; fi ;;\nesac\n";

/// Connections to a server on `a` that never answers.
pub struct WaitingClients {
    clients: Vec<TcpStream>,
    server_sockets: Vec<TcpStream>,
}

fn is_reset(mut stream: &TcpStream) -> bool {
    stream.read(&mut [0]).is_err_and(|error| error.kind() != ErrorKind::WouldBlock)
}

impl WaitingClients {
    /// Opens `count` connections to `ip`. The server listens on one IPv6 socket for both address families, as many
    /// services do.
    pub fn connect(testbed: &Testbed, ip: IpAddr, count: usize) -> WaitingClients {
        let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
        setrlimit(Resource::RLIMIT_NOFILE, hard, hard).unwrap();

        let lab = &testbed.cluster.lab;
        let listen = || Ok(TcpListener::bind((Ipv6Addr::UNSPECIFIED, 0))?);
        let listener = lab.host("a").unwrap().in_network(listen).unwrap();
        let server_address = SocketAddr::new(ip, listener.local_addr().unwrap().port());

        let connect = |_| {
            let mut client = TcpStream::connect_timeout(&server_address, TIMEOUT)?;
            client.write_all(b"?")?;
            let (mut server, _) = listener.accept()?;
            // The reply acknowledges the request. Otherwise the client would retransmit it, and so reach the new owner
            // by itself.
            server.read_exact(&mut [0])?;
            server.write_all(b".")?;
            client.read_exact(&mut [0])?;
            client.set_nonblocking(true)?;
            server.set_nonblocking(true)?;
            anyhow::Ok((client, server))
        };

        let (clients, server_sockets) = lab.client().in_network(|| (0..count).map(connect).collect()).unwrap();
        WaitingClients { clients, server_sockets }
    }

    /// Returns the number of clients whose connection has not been reset.
    pub fn count_waiting(&mut self) -> usize {
        self.clients.retain(|client| !is_reset(client));
        self.clients.len()
    }

    /// Returns the time at which the last client was reset, or `None` if one is still waiting after `timeout`.
    pub fn wait_until_reset(&mut self, timeout: Duration) -> Option<u64> {
        wait_until(timeout, Duration::from_millis(5), || (self.count_waiting() == 0).then(now))
    }

    fn await_reset(&mut self, testbed: &Testbed) {
        if self.wait_until_reset(TIMEOUT).is_none() {
            testbed.fail(&format!("{} clients are still waiting", self.count_waiting()));
        }
    }
}

/// Starts a pair whose group is `address` and a service, and returns it with the virtual IP.
pub fn start_pair(address: &str, ha_cf: &str) -> (Testbed, IpAddr) {
    let ip = address.trim_start_matches("IPv6addr::").split('/').next().unwrap().parse().unwrap();
    let scripts = vec![("service".into(), SLOW_SERVICE_SCRIPT.into())];
    let mut files = ConfigFiles { haresources: format!("a {address} service\n"), scripts, ..ConfigFiles::default() };
    files.ha_cf.push_str(&format!("debug 1\n{ha_cf}"));
    (Testbed::with_address(&["a", "b"], ip, files, ECHO_PORT).start_all(), ip)
}

/// Waits until the log of `node` contains `text`.
pub fn await_log(testbed: &Testbed, node: &str, text: &str) {
    let is_logged = || testbed.cluster.log_tail(node, usize::MAX).contains(text).then_some(());
    if wait_until(TIMEOUT * 6, Duration::from_millis(50), is_logged).is_none() {
        testbed.fail(&format!("{node} has not logged `{text}`"));
    }
}

/// Waits until `b` has received the owner's list of `count` client connections.
pub fn await_connection_list(testbed: &Testbed, count: usize) {
    await_log(testbed, "b", &format!("storing {count} client connections"));
}

/// Harm: clients hang for hours, or reconnect to a closed port; the old owner's database keeps their locks.
#[test]
#[ignore = "needs root: ./run test"]
fn planned_move_resets_clients_after_the_whole_group_has_started() {
    for address in [IPV4_RESOURCE, IPV6_RESOURCE] {
        let (testbed, ip) = start_pair(address, "");
        let mut waiting = WaitingClients::connect(&testbed, ip, 1000);
        let slow_flag = testbed.cluster.lab.host_dir("b").join("ha.d/slow");
        std::fs::write(&slow_flag, "").unwrap();

        testbed.wait_until_served_by("b", testbed.run_command("a", &["move", "--from", "a", "--no-wait"]));
        await_connection_list(&testbed, 1000);
        testbed.observe_for(ms(200));
        assert_eq!(waiting.count_waiting(), 1000, "the service is not running yet");

        // The old owner sends resets too when it destroys its sockets. They must not overtake the ACKs of b.
        testbed.cluster.lab.pull_cables("a", &[Net::Service]).unwrap();
        std::fs::remove_file(slow_flag).unwrap();
        waiting.await_reset(&testbed);
        await_log(&testbed, "b", "reset 1000 client connections");

        let closed = wait_until(TIMEOUT, Duration::from_millis(10), || {
            waiting.server_sockets.retain(|socket| !is_reset(socket));
            waiting.server_sockets.is_empty().then_some(())
        });
        assert!(closed.is_some(), "the old owner still has {} sockets", waiting.server_sockets.len());
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn a_power_loss_resets_clients() {
    for address in [IPV4_RESOURCE, IPV6_RESOURCE] {
        let (mut testbed, ip) = start_pair(address, "");
        let mut waiting = WaitingClients::connect(&testbed, ip, 1000);
        await_connection_list(&testbed, 1000);
        testbed.cluster.lab.power_off("a").unwrap();
        waiting.await_reset(&testbed);
    }
}

/// Harm: an upgrade of the daemon ends all connections, or leaves the standby without the connection list.
#[test]
#[ignore = "needs root: ./run test"]
fn restarted_daemons_reset_nothing_and_learn_the_list_again() {
    let (testbed, ip) = start_pair(IPV4_RESOURCE, "");
    let mut waiting = WaitingClients::connect(&testbed, ip, 20);
    await_connection_list(&testbed, 20);

    std::fs::write(testbed.cluster.lab.host_dir("b").join("log/hearthd.log"), "").unwrap();
    for node in ["a", "b"] {
        testbed.cluster.lab.kill_daemon(node, false).unwrap();
        testbed.wait_until_settled("a");
    }
    await_connection_list(&testbed, 20);
    assert_eq!(waiting.count_waiting(), 20);

    testbed.cluster.lab.pull_cables("a", &Net::ALL).unwrap();
    waiting.await_reset(&testbed);
}

/// Harm: the clients of a node that is shut down hang.
#[test]
#[ignore = "needs root: ./run test"]
fn stopping_the_owner_resets_its_clients() {
    let (testbed, ip) = start_pair(IPV4_RESOURCE, "");
    let mut waiting = WaitingClients::connect(&testbed, ip, 20);
    await_connection_list(&testbed, 20);
    testbed.run_command("a", &["stop"]);
    waiting.await_reset(&testbed);
}

#[test]
#[ignore = "needs root: ./run test"]
fn reset_clients_no_leaves_the_clients_of_one_address_alone() {
    let (testbed, ip) = start_pair(&format!("{IPV4_RESOURCE} 10.77.0.51/24/eth0"), "reset_clients no 10.77.0.51\n");
    let mut excluded = WaitingClients::connect(&testbed, [10, 77, 0, 51].into(), 5);
    let mut waiting = WaitingClients::connect(&testbed, ip, 3);
    await_connection_list(&testbed, 3);

    testbed.run_command("a", &["move", "--from", "a"]);
    waiting.await_reset(&testbed);
    await_log(&testbed, "b", "reset 3 client connections");
    assert_eq!(excluded.count_waiting(), 5);
    assert!(!excluded.server_sockets.iter().any(is_reset));
}

/// Gives the client a firewall that drops the packets that match `rule`.
fn filter_at_client(testbed: &Testbed, rule: &str) {
    let rules = format!(
        "add table inet site; add chain inet site input {{ type filter hook input priority 0; }}; \
                         add rule inet site input {rule} drop"
    );
    testbed.cluster.lab.client().run(&["nft", &rules]).unwrap();
}

/// Harm: clients with ufw or firewalld, or behind NAT, hang for hours.
#[test]
#[ignore = "needs root: ./run test"]
fn clients_behind_a_stateful_firewall_are_reset() {
    for address in [IPV4_RESOURCE, IPV6_RESOURCE] {
        let (mut testbed, ip) = start_pair(address, "");
        filter_at_client(&testbed, "meta l4proto tcp ct state invalid");
        let mut waiting = WaitingClients::connect(&testbed, ip, 50);
        await_connection_list(&testbed, 50);
        testbed.cluster.lab.power_off("a").unwrap();
        waiting.await_reset(&testbed);
        await_log(&testbed, "b", "reset 50 client connections");
    }
}

/// Harm: the timeline says that clients were reset while they are still waiting.
#[test]
#[ignore = "needs root: ./run test"]
fn clients_that_the_reset_does_not_reach_are_not_counted() {
    let (testbed, ip) = start_pair(IPV4_RESOURCE, "");
    let (mut reached, mut shielded) =
        (WaitingClients::connect(&testbed, ip, 3), WaitingClients::connect(&testbed, ip, 4));
    filter_at_client(&testbed, &format!("tcp sport {}", shielded.clients[0].peer_addr().unwrap().port()));
    await_connection_list(&testbed, 7);

    testbed.run_command("a", &["move", "--from", "a"]);
    reached.await_reset(&testbed);
    await_log(&testbed, "b", "reset 3 client connections that the previous owner had. 4 did not answer");
    assert_eq!(shielded.count_waiting(), 4);
}
