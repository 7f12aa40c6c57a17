//! Pairs with a serial line as their only heartbeat path, or as their last working one (R-WIRE-7, R-WIRE-8).

use crate::testbed::{
    ADDRESS_LINE, ECHO_PORT, FailoverSample, MAX_GAP_WITHOUT_OUTAGE, Testbed, measure_fault, ms, record_samples,
};
use hearth_api::Status;
use hearth_lab::{ConfigFiles, Net, SerialLine, now};
use std::time::Duration;

/// The line speed in bits per second. A heartbeat takes 25 ms, a quarter of the keepalive, which leaves the remainder
/// for replicating the cluster state.
const BAUD: u32 = 115_200;
const TIMING_CONFIG: &str = "keepalive 100ms\nwarntime 400ms\ndeadtime 1s\ninitdead 3s\n";
/// The `deadtime` in [`TIMING_CONFIG`].
const DEADTIME: u64 = ms(1000);
/// The limit for the client's gap in a planned move, each step of which is replicated over the serial line.
const MOVE_LIMIT: u64 = ms(500);
/// The nftables commands that drop all incoming UDP heartbeats.
const DROP_UDP_HEARTBEATS: &str = "add table inet cut; add chain inet cut in { type filter hook input priority 0; }; \
                      add rule inet cut in udp dport 694 drop";

pub fn new_pair(nets: &[Net], timing: &str, baud: u32) -> (Testbed, SerialLine) {
    let ha_cf = format!("{timing}baud {baud}\nserial {}\n", SerialLine::DEVICE);
    let files = ConfigFiles { ha_cf, haresources: ADDRESS_LINE.into(), nets: nets.into(), ..ConfigFiles::default() };
    let testbed = Testbed::new_pair(files, ECHO_PORT);
    let line = SerialLine::connect(&testbed.cluster.lab, ["a", "b"], baud).unwrap();
    (testbed, line)
}

fn start_pair(nets: &[Net]) -> (Testbed, SerialLine) {
    let (testbed, line) = new_pair(nets, TIMING_CONFIG, BAUD);
    (testbed.start_all(), line)
}

/// Returns true if all nodes are online and clean, and exactly those links are up whose names `should_be_up` accepts.
fn link_states_match(status: &Status, should_be_up: impl Fn(&str) -> bool) -> bool {
    let all_online = status.nodes.iter().all(|node| node.online && !node.unclean);
    let mut links = status.nodes.iter().filter(|node| !node.local).flat_map(|node| &node.links);
    all_online && links.all(|link| (link.state == "up") == should_be_up(&link.name))
}

/// Fails the test unless both nodes report a healthy cluster whose only link is the serial line.
fn assert_healthy(testbed: &Testbed) {
    for name in ["a", "b"] {
        let status = testbed.cluster.status(name).unwrap();
        let is_healthy =
            status.health == "ok" && status.quorum && link_states_match(&status, |link| link.contains("serial"));
        if !is_healthy || !status.nodes.iter().any(|node| !node.local && node.links.len() == 1) {
            testbed.fail(&format!("{name} does not report a healthy cluster on the serial line: {status:#?}"));
        }
    }
}

/// R-WIRE-8: the cluster state is replicated over the serial line alone, and commands are carried out over it.
#[test]
#[ignore = "needs root: ./run test"]
fn planned_moves_work_over_a_serial_line_alone() {
    let (testbed, _line) = start_pair(&[]);
    assert_healthy(&testbed);

    let mut samples: Vec<FailoverSample> = Vec::new();
    for (node, command, owner) in [
        ("a", &["move", "--from", "a"][..], "b"),
        ("a", &["move", "--to", "a"], "a"),
        ("b", &["move", "--to", "b"], "b"),
        ("b", &["move", "--back"], "a"),
    ] {
        let requested_at = testbed.run_command(node, command);
        testbed.wait_until_served_by(owner, requested_at);
        testbed.wait_until_settled(owner);
        let sample = testbed.sample(requested_at, now());
        testbed.is_inconclusive(&sample, MOVE_LIMIT, 0);
        samples.push(sample);
        assert_healthy(&testbed);
    }
    record_samples("60 serial line only: standby, takeover, failback", MOVE_LIMIT, &samples, 0);
}

/// R-MEM-2: silence on a serial line is treated like silence on any other heartbeat path.
#[test]
#[ignore = "needs root: ./run test"]
fn power_loss_fails_over_with_a_serial_line_alone() {
    measure_fault("61 serial line only: power off", DEADTIME + ms(100), || {
        let (mut testbed, _line) = start_pair(&[]);
        let from = testbed.cluster.lab.power_off("a").unwrap();
        testbed.wait_until_served_by("b", from);
        let to = testbed.observe_for(ms(500));
        let sample = testbed.sample(from, to);
        (testbed, sample)
    });
}

/// R-LEAVE-2: the restarted daemon finds its peer and catches up with the cluster state over the serial line before the
/// lease ends.
#[test]
#[ignore = "needs root: ./run test"]
fn restarted_daemon_rejoins_over_a_serial_line_alone() {
    measure_fault(
        "62 serial line only: kill -9 of the daemon, restarted by its supervisor",
        MAX_GAP_WITHOUT_OUTAGE,
        || {
            let (testbed, _line) = start_pair(&[]);
            let from = testbed.cluster.lab.kill_daemon("a", false).unwrap();
            testbed.wait_for_status("b", "the daemon of a is back", |status| {
                let is_online = |name: &str| status.nodes.iter().any(|node| node.name == name && node.online);
                is_online("a") && status.nodes.iter().all(|node| node.state == "active")
            });

            let to = testbed.observe_for(3 * DEADTIME);
            testbed.wait_until_settled("a");
            assert_healthy(&testbed);
            let sample = testbed.sample(from, to);
            if sample.has_moved_from("a") {
                testbed.fail(&format!("a does not keep the address: {:?}", sample.ownership));
            }
            (testbed, sample)
        },
    );
}

/// If the daemon is not restarted, the peer takes over.
#[test]
#[ignore = "needs root: ./run test"]
fn killed_daemon_fails_over_with_a_serial_line_alone() {
    measure_fault("63 serial line only: kill -9 of daemon and supervisor", DEADTIME + ms(100), || {
        let (testbed, _line) = start_pair(&[]);
        let from = testbed.cluster.lab.kill_daemon("a", true).unwrap();
        testbed.wait_until_served_by("b", from);
        let to = testbed.observe_for(2 * DEADTIME);
        let sample = testbed.sample(from, to);
        (testbed, sample)
    });
}

/// Uses the timing and the line speed of many old Heartbeat pairs. The cluster is slow with them, but must work.
#[test]
#[ignore = "needs root: ./run test"]
fn pair_works_over_a_9600_baud_line() {
    let (testbed, _line) = new_pair(&[], "keepalive 2\ndeadtime 16\ninitdead 60\n", 9600);
    for name in ["a", "b"] {
        testbed.cluster.start(name).unwrap();
    }

    let started_at = now();
    let timeout = Duration::from_secs(40);
    // Each decision reaches the other node seconds later.
    for name in ["a", "b"] {
        let formed = testbed.cluster.wait_for_status(name, timeout, "the pair is formed and serves", |status| {
            status.health == "ok" && status.quorum && status.groups.iter().all(|group| group.state == "started")
        });
        if let Err(error) = formed {
            testbed.fail(&format!("{error:#}"));
        }
    }
    println!("formed over 9600 baud within {} ms", (now() - started_at) / ms(1));

    testbed.wait_until_settled("a");
    assert_healthy(&testbed);

    let requested_at = testbed.run_command("a", &["move", "--from", "a"]);
    testbed.wait_until_served_by("b", requested_at);
    testbed.wait_until_settled("b");
    let sample = testbed.sample(requested_at, now());
    testbed.is_inconclusive(&sample, ms(4000), 0);
    record_samples("64 serial line only, 9600 baud, keepalive 2 s: standby", ms(4000), &[sample], 0);
}

/// R-WIRE-7. Harm: a split causes two owners. The nodes must remain one cluster, which can still commit changes.
#[test]
#[ignore = "needs root: ./run test"]
fn serial_line_prevents_a_split_when_all_udp_is_dropped() {
    let mut move_sample = None;
    measure_fault("65 all UDP cut, serial line stays", MAX_GAP_WITHOUT_OUTAGE, || {
        let (testbed, _line) = start_pair(&Net::ALL);
        for name in ["a", "b"] {
            testbed.wait_for_status(name, "every link is up", |status| link_states_match(status, |_| true));
        }

        let epoch = testbed.cluster.status("b").unwrap().epoch;
        let from = now();
        for name in ["a", "b"] {
            testbed.cluster.lab.host(name).unwrap().run(&["nft", DROP_UDP_HEARTBEATS]).unwrap();
        }
        for name in ["a", "b"] {
            testbed.wait_for_status(name, "only the serial line is up", |status| {
                link_states_match(status, |link| link.contains("serial"))
            });
        }

        let to = testbed.observe_for(5 * DEADTIME);
        for name in ["a", "b"] {
            let status = testbed.cluster.status(name).unwrap();
            let warns_about_links =
                status.summary.contains("serial") && status.summary.ends_with("is left. Check the cable.");
            if status.epoch != epoch
                || !link_states_match(&status, |link| link.contains("serial"))
                || !warns_about_links
            {
                testbed.fail(&format!(
                    "{name} is no longer in one cluster with its peer, or does not report the remaining link: {status:#?}"
                ));
            }
        }
        let sample = testbed.sample(from, to);

        let requested_at = testbed.run_command("a", &["move", "--from", "a"]);
        testbed.wait_until_served_by("b", requested_at);
        testbed.wait_until_settled("b");
        move_sample = Some(testbed.sample(requested_at, now()));
        testbed.is_inconclusive(move_sample.as_ref().unwrap(), MOVE_LIMIT, 0);

        for name in ["a", "b"] {
            testbed.cluster.lab.host(name).unwrap().run(&["nft", "delete table inet cut"]).unwrap();
        }
        for name in ["a", "b"] {
            testbed.wait_for_status(name, "every link is up again", |status| {
                status.health == "ok" && link_states_match(status, |_| true)
            });
        }
        (testbed, sample)
    });
    record_samples("66 standby over the serial line that is left", MOVE_LIMIT, &[move_sample.unwrap()], 0);
}

/// R-WIRE-7: the serial line is a heartbeat path like any other.
#[test]
#[ignore = "needs root: ./run test"]
fn pulled_serial_line_causes_no_outage_while_the_networks_work() {
    measure_fault("67 serial line pulled, networks stay", MAX_GAP_WITHOUT_OUTAGE, || {
        let (testbed, line) = start_pair(&Net::ALL);
        testbed.wait_for_status("b", "every link is up", |status| link_states_match(status, |_| true));
        let from = line.unplug();
        testbed.wait_for_status("b", "only the network links are up", |status| {
            link_states_match(status, |link| !link.contains("serial"))
        });
        let to = testbed.observe_for(2 * DEADTIME);
        let sample = testbed.sample(from, to);
        (testbed, sample)
    });
}
