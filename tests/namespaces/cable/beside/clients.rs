//! Compares Hearth with keepalived: the time until waiting clients notice a failover. Also measures the cost of 100,000
//! connections.

use super::KEEPALIVED;
use crate::clients::{IPV4_RESOURCE, WaitingClients, await_connection_list, await_log, start_pair};
use crate::figures::record_limit_check;
use crate::testbed::{ADDRESS, FailoverSample, TIMEOUT, Testbed, ms, record_samples_with_label};
use hearth_lab::{millis, now};
use nix::sys::socket::{Backlog, listen};
use std::net::{Ipv4Addr, TcpListener, TcpStream};

/// Records the time from `from` until all clients have been reset, or until the measurement timed out. Returns the time
/// of the last reset.
fn measure_client_reset(row: &str, testbed: &Testbed, waiting: &mut WaitingClients, from: u64) -> Option<u64> {
    let noticed_at = waiting.wait_until_reset(TIMEOUT * 3);
    let label = if noticed_at.is_some() {
        "not judged".into()
    } else {
        format!("gave up: {} still wait", waiting.count_waiting())
    };
    record_samples_with_label(row, label, &[FailoverSample { gap: now() - from, ..testbed.sample(from, now()) }], 0);
    noticed_at
}

#[test]
#[ignore = "needs root: ./run test"]
fn waiting_clients_notice_a_failover() {
    for (row_number, fault) in [(74, "planned move"), (75, "power off")] {
        let (mut testbed, ip) = start_pair(IPV4_RESOURCE, "");
        let mut waiting = WaitingClients::connect(&testbed, ip, 1000);
        await_connection_list(&testbed, 1000);
        let from = if row_number == 74 {
            testbed.run_command("a", &["move", "--from", "a", "--no-wait"])
        } else {
            testbed.cluster.lab.power_off("a").unwrap()
        };

        let row = format!("{row_number} Hearth: {fault}, until 1,000 waiting clients notice");
        let noticed_at = measure_client_reset(&row, &testbed, &mut waiting, from).expect("all clients are reset");
        // The address starts before the service, so this overstates the time since the group's start.
        let moved_at =
            testbed.client.responses_since(from).into_iter().find(|response| response.host == "b").unwrap().received_at;
        let guard = format!("{fault}: ms from the address's start until 1,000 waiting clients notice");
        record_limit_check(&guard, millis(noticed_at.saturating_sub(moved_at)), 1000.0);
    }

    if KEEPALIVED.is_installed() {
        let mut testbed = KEEPALIVED.start_pair();
        let mut waiting = WaitingClients::connect(&testbed, ADDRESS.into(), 1000);
        let from = testbed.cluster.lab.power_off("a").unwrap();
        measure_client_reset(
            "76 keepalived: power off, until 1,000 waiting clients notice",
            &testbed,
            &mut waiting,
            from,
        );
    }
}

/// Leaves `count` connections in the backlogs of listeners on `a`, where they need no descriptors.
pub fn open_idle_connections(testbed: &Testbed, count: usize) -> Vec<TcpListener> {
    let lab = &testbed.cluster.lab;
    let open = |_| {
        let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, 0))?;
        listen(&listener, Backlog::MAXALLOWABLE)?;
        anyhow::Ok(listener)
    };

    let listeners: Vec<TcpListener> =
        lab.host("a").unwrap().in_network(|| (0..count / 2000).map(open).collect()).unwrap();
    for listener in &listeners {
        let address = (ADDRESS, listener.local_addr().unwrap().port());
        lab.client().in_network(|| Ok((0..2000).try_for_each(|_| TcpStream::connect(address).map(drop))?)).unwrap();
    }
    listeners
}

/// Harm: listing or sending many connections makes a healthy owner look dead, or holds up a failover.
#[test]
#[ignore = "needs root: ./run test"]
fn many_connections_delay_no_failover() {
    let gaps = [0, 100_000].map(|count| {
        let (mut testbed, ip) = start_pair(IPV4_RESOURCE, "");
        let started_at = now();
        let _listeners = open_idle_connections(&testbed, count);
        let mut waiting = WaitingClients::connect(&testbed, ip, 10);
        await_connection_list(&testbed, count + 10);
        assert!(!testbed.sample(started_at, now()).has_moved_from("a"));

        let late_heartbeats = testbed.cluster.log_tail("b", usize::MAX).matches("No heartbeat from").count();
        record_limit_check(
            &format!("{count} connections: late heartbeats while they are opened and sent"),
            late_heartbeats as f64,
            0.0,
        );

        let from = testbed.cluster.lab.power_off("a").unwrap();
        testbed.wait_until_served_by("b", from);
        let gap = testbed.sample(from, testbed.observe_for(ms(100))).gap;
        assert!(waiting.wait_until_reset(TIMEOUT * 6).is_some());

        // The clients of the idle connections have closed their sockets, so not all of them respond to the reset.
        await_log(&testbed, "b", "client connections that the previous owner had");
        let log = testbed.cluster.log_tail("b", usize::MAX);
        let (_, report) = log.split_once(": reset ").unwrap();
        let numbers = report.lines().next().unwrap().split(' ').filter_map(|word| word.parse::<usize>().ok());
        assert_eq!(numbers.sum::<usize>(), count + 10, "{report}");
        gap as f64
    });
    record_limit_check(
        "failover with 100,000 connections, in percent of that with none",
        100.0 * gaps[1] / gaps[0],
        120.0,
    );
}
