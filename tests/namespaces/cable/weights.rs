//! The weights of `hearth lvs` reach the directors of all nodes, and outlast their replacement.
//!
//! The load balancer is added during maintenance, so its directors stay in standby and need no IPVS in the kernel.

use crate::testbed::{ADDRESS_LINE, ECHO_PORT, Testbed, programs};
use hearth_api::{BalanceView, RealServerState};
use hearth_lab::{ConfigFiles, wait_until};
use nix::sys::signal::Signal;
use std::time::Duration;

const SERVERS: &str = "serve 10.77.0.60:80 dr 192.0.2.11 192.0.2.12 check program /bin/true\n\
                       serve 10.77.0.60:443 dr 192.0.2.11 192.0.2.12 check program /bin/true\n";

fn start_pair() -> Testbed {
    let files = ConfigFiles { haresources: ADDRESS_LINE.into(), ..ConfigFiles::default() };
    let testbed = Testbed::new_pair(files, ECHO_PORT).start_all();
    testbed.run_command("a", &["maintenance", "on"]);
    for node in ["a", "b"] {
        let directory = testbed.cluster.lab.host_dir(node).join("ha.d");
        std::fs::write(directory.join("web.balance"), SERVERS).unwrap();
        std::fs::write(directory.join("haresources"), format!("{ADDRESS_LINE}a balance::web\n")).unwrap();
    }
    testbed.run_command("a", &["apply", "--yes", "-d", "/mnt/ha.d"]);
    for node in ["a", "b"] {
        expect_drained(&testbed, node, &[]);
    }
    testbed
}

fn expect_drained(testbed: &Testbed, node: &str, expected: &[&str]) {
    let mut seen = String::new();
    let result = wait_until(Duration::from_secs(20), Duration::from_millis(50), || {
        seen = testbed.cluster.run_command(node, &["lvs", "--json"]).ok()?.1;
        let views: Vec<BalanceView> = serde_json::from_str(&seen).ok()?;
        let real_servers = views.first()?.virtual_servers.iter().flat_map(|server| &server.real_servers);
        let drained = real_servers.filter(|real| real.state == RealServerState::Drained);
        drained.map(|real| real.address.as_str()).eq(expected.iter().copied()).then_some(())
    });
    if result.is_none() {
        testbed.fail(&format!("{node} has not drained exactly {expected:?}: {seen}"));
    }
}

/// Harm: after a failover, clients reach a real server that is in maintenance, or none reach one that is back.
#[test]
#[ignore = "needs root: ./run test"]
fn a_drain_applies_to_every_director_even_if_it_was_down() {
    let mut testbed = start_pair();
    testbed.run_command("a", &["lvs", "weight", "192.0.2.11:443", "5"]);
    testbed.run_command("b", &["lvs", "drain", "192.0.2.11", "--within", "10"]);
    for node in ["a", "b"] {
        expect_drained(&testbed, node, &["192.0.2.11:80", "192.0.2.11:443"]);
    }

    let output = testbed.cluster.run_hearth("a", &["lvs", "enable", "192.0.2.11:80"]).unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("hearth lvs enable 192.0.2.11`"), "{output:?}");

    testbed.cluster.lab.power_off("b").unwrap();
    testbed.run_command("a", &["lvs", "enable", "192.0.2.11"]);
    testbed.run_command("a", &["lvs", "weight", "192.0.2.12:80", "0"]);
    testbed.cluster.lab.power_on("b").unwrap();
    testbed.cluster.start("b").unwrap();
    expect_drained(&testbed, "b", &["192.0.2.12:80"]);
}

/// Harm: directors outlive the daemon, so they keep running the old release until the next reboot.
#[test]
#[ignore = "needs root: ./run test"]
fn a_restarted_daemon_replaces_only_a_director_with_an_outdated_program() {
    replace_outdated_director(false);
}

/// Harm: the probe of the load balancer fails after an upgrade, and no director checks the real servers.
#[test]
#[ignore = "needs root: ./run test"]
fn an_outdated_director_that_hangs_is_replaced() {
    replace_outdated_director(true);
}

fn replace_outdated_director(is_hung: bool) {
    let testbed = start_pair();
    testbed.run_command("a", &["lvs", "weight", "192.0.2.12:80", "0"]);
    let (lab, timeout) = (&testbed.cluster.lab, Duration::from_secs(20));
    let director = |node: &str| {
        let mut directors = lab.host(node).unwrap().processes();
        directors.retain(|process| process.command.contains("--director"));
        directors.pop().filter(|_| directors.is_empty())
    };
    let wait_for = |condition: &dyn Fn() -> bool| {
        wait_until(timeout, Duration::from_millis(20), || condition().then_some(())).expect("a change of director")
    };

    let (host, first) = (lab.host("b").unwrap(), director("b").unwrap());
    host.signal(&first, Signal::SIGTERM).unwrap();
    wait_for(&|| director("b").is_none());
    std::fs::copy(programs().hearthd, lab.host_dir("b").join("outdated")).unwrap();
    let command = Vec::from_iter(["/mnt/outdated"].into_iter().chain(first.command.split_whitespace().skip(1)));
    host.spawn_detached(&command, &[], &lab.host_dir("b").join("log/outdated.log")).unwrap();
    expect_drained(&testbed, "b", &["192.0.2.12:80"]);
    if is_hung {
        host.signal(&director("b").unwrap(), Signal::SIGSTOP).unwrap();
    }

    let current = director("a").unwrap();
    for node in ["a", "b"] {
        let host = lab.host(node).unwrap();
        let daemon = host.processes().into_iter().find(|process| process.command.contains("--supervised")).unwrap();
        host.signal(&daemon, Signal::SIGKILL).unwrap();
    }
    wait_for(&|| director("b").is_some_and(|process| process.name == "hearthd"));
    expect_drained(&testbed, "b", &["192.0.2.12:80"]);
    testbed.wait_for_status("a", "the new daemon has a quorum", |status| status.quorum);
    assert_eq!(director("a").unwrap().pid, current.pid);
}
