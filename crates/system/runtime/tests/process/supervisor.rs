//! Tests of the supervisor and its daemon.

use crate::node::{HA_CF, TestNode, wait_for};
use hearth_runtime::storage::Storage;
use nix::sys::signal::{Signal, kill};
use std::fs;
use std::time::{Duration, Instant};

/// R-LEAVE-2: a killed daemon is restarted within 200 ms.
pub fn killed_daemon_is_restarted() {
    let mut node = TestNode::new(HA_CF, "");
    node.start("supervised");
    node.wait_until_up();

    let first = node.daemon_pid().unwrap();
    let started_at = Instant::now();
    kill(first, Signal::SIGKILL).unwrap();
    let second = wait_for("a new daemon", || node.daemon_pid().filter(|pid| *pid != first));
    let started = started_at.elapsed();
    wait_for("a status response", || node.status());
    let answered = started_at.elapsed();
    println!("killed; a new process after {started:?}, it answers after {answered:?}");
    assert!(started <= Duration::from_millis(200), "{started:?}");

    // SIGTERM is forwarded, the daemon stops in an orderly way, and so does its supervisor.
    node.signal(Signal::SIGTERM);
    assert_eq!(node.wait_for_exit().code(), Some(0), "{}", node.log());
    assert!(node.log().contains("alpha has shut down cleanly (SIGTERM)"), "{}", node.log());
    assert!(kill(second, None).is_err(), "the daemon outlives an orderly stop");
}

pub fn panic_in_any_thread_restarts_the_daemon() {
    let mut node = TestNode::new(&format!("{HA_CF}env DB_PASSWORD=correct-horse-battery\n"), "");
    nix::unistd::mkfifo(&node.path("panic"), nix::sys::stat::Mode::S_IRWXU).unwrap();
    node.start("supervised");
    node.wait_until_up();

    let first = node.daemon_pid().unwrap();
    fs::write(node.path("panic"), "cannot use correct-horse-battery").unwrap();
    wait_for("a new daemon", || node.daemon_pid().filter(|pid| *pid != first));
    node.wait_until_up();

    let log = node.log();
    assert!(log.contains("because of a bug in Hearth") && log.contains("cannot use ***"), "{log}");
    assert!(!log.contains("correct-horse"), "{log}");
}

/// Checks that a restarted daemon keeps renewing the address gate that a killed daemon has left behind. Without
/// renewals, that gate would block the virtual IP (R-LEASE-8).
pub fn killed_with_a_gate_that_is_now_disabled() {
    let mut node = TestNode::new(HA_CF, "alpha 10.77.0.50\n");
    node.start("supervised");
    let is_gate_open = |node: &TestNode| node.run("nft list ruleset").matches("10.77.0.50").count() >= 2;
    wait_for("the gate lets the address answer", || {
        node.daemon_pid().filter(|_| node.log().contains("event=resource-started") && is_gate_open(&node))
    });

    node.write("ha.cf", &format!("{HA_CF}gate no\n"));
    let first = node.daemon_pid().unwrap();
    kill(first, Signal::SIGKILL).unwrap();
    wait_for("a new daemon", || node.daemon_pid().filter(|pid| *pid != first));
    node.wait_until_up();

    // The address still responds several leases later.
    let before = node.packets_sent();
    wait_for("forty heartbeats", || (node.packets_sent() >= before + 40).then_some(()));
    assert!(is_gate_open(&node), "the address is in service but the gate blocks it:\n{}", node.run("nft list ruleset"));

    // When the gate is enabled again, the existing one stays in use.
    node.write("ha.cf", HA_CF);
    node.signal(Signal::SIGHUP);
    wait_for("the files are read", || node.log().contains("The configuration was reloaded").then_some(()));
    let before = node.packets_sent();
    wait_for("forty heartbeats", || (node.packets_sent() >= before + 40).then_some(()));
    assert!(is_gate_open(&node) && !node.log().contains("gate-broken"), "{}", node.log());
}

pub fn invalid_configuration_is_not_retried() {
    let mut node = TestNode::new("keepalive soon\n", "");
    node.start("supervised");
    assert_eq!(node.wait_for_exit().code(), Some(6), "{}", node.log());
    let log = node.log();
    assert_eq!(log.matches("keepalive soon").count(), 1, "tried once:\n{log}");
    assert!(!log.contains("; restarting it"), "{log}");
}

/// R-LEAVE-1: SIGTERM arrives as soon as the process exists, and a little later in each further round.
pub fn stop_right_after_start_is_orderly() {
    for round in 0..4 {
        let mut node = TestNode::new(HA_CF, "alpha 10.77.0.50\n");
        node.start("supervised");
        wait_for("a daemon", || node.daemon_pid());
        if round > 0 {
            // The socket exists, but little else has been initialised.
            wait_for("a socket", || node.socket().exists().then_some(()));
        }
        if round > 1 {
            node.wait_until_up();
        }

        node.signal(Signal::SIGTERM);
        let code = node.wait_for_exit().code();
        let log = node.log();
        assert!(code == Some(0) && log.contains("has shut down cleanly"), "round {round}, {code:?}\n{log}");
    }
}

/// Uses a file as the state directory, to simulate a directory that is unreadable or on a disk that is not mounted yet.
pub fn unusable_state_directory() {
    let mut node = TestNode::new(HA_CF, "");
    fs::write(node.path("state"), "").unwrap();
    for _ in 0..2 {
        let started_at = Instant::now();
        node.start("daemon");
        assert_eq!(node.wait_for_exit().code(), Some(2), "{}", node.log());
        assert!(
            started_at.elapsed() >= Duration::from_secs(1),
            "systemd would start it again after {:?}",
            started_at.elapsed()
        );
    }

    let state = node.path("state").display().to_string();
    assert!(node.log().contains(&state), "the log must name the directory:\n{}", node.log());

    // The supervisor retries five times at once, then with increasing pauses, and succeeds once the directory can be
    // created.
    let started_at = Instant::now();
    node.start("supervised");
    wait_for("eight tries", || (node.log().matches("; restarting it").count() >= 8).then_some(()));
    assert!(started_at.elapsed() >= Duration::from_millis(300), "{:?}", started_at.elapsed());
    fs::remove_file(node.path("state")).unwrap();
    node.wait_until_up();
}

/// The state is intact on disk, but was not written by this program.
pub fn state_of_another_program() {
    for mode in ["daemon", "supervised"] {
        let mut node = TestNode::new(HA_CF, "");
        let (mut storage, _) = Storage::open(&node.path("state")).unwrap();
        storage.persist(Some("{\"of\":\"another\"}"), &[]).unwrap();
        drop(storage);

        node.start(mode);
        assert_eq!(node.wait_for_exit().code(), Some(7), "{}", node.log());
        let log = node.log();
        assert!(log.matches("cannot be used").count() == 1 && !log.contains("; restarting it"), "tried once:\n{log}");
        assert!(log.contains("it is left as it is"), "{log}");
    }
}
