//! The time until waiting clients notice a failover, beside keepalived; and what 100,000 connections cost.

use super::KEEPALIVED;
use crate::bench::{ADDRESS, Bench, PATIENCE, Sample, ms, save_as};
use crate::clients::{V4, Waiting, await_list, await_log, pair};
use crate::figures::record_guard;
use hearth_lab::{millis, now};
use nix::sys::socket::{Backlog, listen};
use std::net::{Ipv4Addr, TcpListener, TcpStream};

/// Saves the time from `from` until all clients have noticed, or the time after which the measurement gave up.
fn measure(row: &str, bench: &Bench, waiting: &mut Waiting, from: u64) -> Option<u64> {
    let noticed = waiting.all_reset(PATIENCE * 3);
    let bound =
        if noticed.is_some() { "not judged".into() } else { format!("gave up: {} still wait", waiting.count()) };
    save_as(row, bound, &[Sample { gap: now() - from, ..bench.sample(from, now()) }], 0);
    noticed
}

#[test]
#[ignore = "needs root: ./run test"]
fn waiting_clients_notice() {
    for (number, fault) in [(74, "planned move"), (75, "power off")] {
        let (mut bench, ip) = pair(V4, "");
        let mut waiting = Waiting::connect(&bench, ip, 1000);
        await_list(&bench, 1000);
        let from = if number == 74 {
            bench.order("a", &["standby", "--no-wait"])
        } else {
            bench.cluster.lab.power_off("a").unwrap()
        };
        let row = format!("{number} Hearth: {fault}, until 1,000 waiting clients notice");
        let noticed = measure(&row, &bench, &mut waiting, from).expect("all clients are reset");
        // The address starts before the service, so this overstates the time since the group's start.
        let moved = bench.client.answers(from).into_iter().find(|answer| answer.machine == "b").unwrap().at;
        let guard = format!("{fault}: ms from the address's start until 1,000 waiting clients notice");
        record_guard(&guard, millis(noticed.saturating_sub(moved)), 1000.0);
    }
    if KEEPALIVED.is_installed() {
        let mut bench = KEEPALIVED.pair();
        let mut waiting = Waiting::connect(&bench, ADDRESS.into(), 1000);
        let from = bench.cluster.lab.power_off("a").unwrap();
        measure("76 keepalived: power off, until 1,000 waiting clients notice", &bench, &mut waiting, from);
    }
}

/// Leaves `count` connections in the backlogs of listeners on `a`, where they need no descriptors.
fn crowd(bench: &Bench, count: usize) -> Vec<TcpListener> {
    let lab = &bench.cluster.lab;
    let open = |_| {
        let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, 0))?;
        listen(&listener, Backlog::MAXALLOWABLE)?;
        anyhow::Ok(listener)
    };
    let listeners: Vec<TcpListener> =
        lab.machine("a").unwrap().in_network(|| (0..count / 2000).map(open).collect()).unwrap();
    for listener in &listeners {
        let to = (ADDRESS, listener.local_addr().unwrap().port());
        lab.client().in_network(|| Ok((0..2000).try_for_each(|_| TcpStream::connect(to).map(drop))?)).unwrap();
    }
    listeners
}

/// Harm: listing or sending many connections makes a healthy owner look dead, or holds up a failover.
#[test]
#[ignore = "needs root: ./run test"]
fn many_connections_delay_no_failover() {
    let gaps = [0, 100_000].map(|count| {
        let (mut bench, ip) = pair(V4, "");
        let began = now();
        let _listeners = crowd(&bench, count);
        let mut waiting = Waiting::connect(&bench, ip, 10);
        await_list(&bench, count + 10);
        assert!(!bench.sample(began, now()).has_left("a"));
        let late = bench.cluster.log("b", usize::MAX).matches("No heartbeat from").count();
        record_guard(&format!("{count} connections: late heartbeats while they are opened and sent"), late as f64, 0.0);
        let from = bench.cluster.lab.power_off("a").unwrap();
        bench.served_by("b", from);
        let gap = bench.sample(from, bench.watch(ms(100))).gap;
        assert!(waiting.all_reset(PATIENCE * 6).is_some());
        // The crowd's clients have closed their sockets, so not all of them answer.
        await_log(&bench, "b", "client connections that the previous owner had");
        let log = bench.cluster.log("b", usize::MAX);
        let (_, report) = log.split_once(": reset ").unwrap();
        let numbers = report.lines().next().unwrap().split(' ').filter_map(|word| word.parse::<usize>().ok());
        assert_eq!(numbers.sum::<usize>(), count + 10, "{report}");
        gap as f64
    });
    record_guard("failover with 100,000 connections, in percent of that with none", 100.0 * gaps[1] / gaps[0], 120.0);
}
