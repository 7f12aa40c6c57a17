//! `hearth move`, `hearth clear` and `hearth why` on a pair, and the status of a restarted owner.

use crate::testbed::{ADDRESS_LINE, ECHO_PORT, TIMEOUT, Testbed};
use hearth_lab::{ConfigFiles, wait_until};
use std::time::Duration;

/// Runs a command on a node, and fails the test unless its stdout or stderr contains `expected`.
fn expect_output(testbed: &Testbed, node: &str, arguments: &[&str], expected: &str) {
    let output = testbed.cluster.run_hearth(node, arguments).unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if !text.contains(expected) {
        testbed.fail(&format!("{arguments:?} on {node} did not print `{expected}`: {text}"));
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn move_takes_all_groups_to_a_node_and_back() {
    let testbed = Testbed::start_with_address("");
    for node in ["a", "b"] {
        testbed.wait_for_status(node, "the pair is healthy", |status| status.health == "ok");
    }
    expect_output(&testbed, "b", &["why", "10.77.0.50", "b"], "10.77.0.50 is not running on b");
    expect_output(&testbed, "a", &["move", "--from", "b"], "Nothing to do: b is not running");
    expect_output(&testbed, "b", &["move", "--to", "b"], "is running on b");
    expect_output(&testbed, "b", &["move", "--back"], "is running on a");
}

/// Harm: the status advises a command that does not end the quarantine.
#[test]
#[ignore = "needs root: ./run test"]
fn clear_ends_the_quarantine_of_a_node() {
    let mut testbed = Testbed::start_with_address("");
    expect_output(&testbed, "a", &["clear", "b"], "b is not quarantined");
    for _ in 0..3 {
        testbed.cluster.lab.power_off("b").unwrap();
        testbed.wait_for_status("a", "a continues alone", |status| status.quorum && !status.nodes[1].online);
        testbed.cluster.lab.power_on("b").unwrap();
        testbed.cluster.start("b").unwrap();
        testbed.wait_for_status("a", "b votes again", |status| {
            status.quorum && status.epoch.as_ref().is_some_and(|epoch| epoch.voters.len() == 2)
        });
    }

    testbed.wait_for_status("a", "b is quarantined", |status| status.summary.contains("`hearth clear b`"));
    expect_output(&testbed, "a", &["clear", "b"], "The quarantine of b has ended");
    testbed.wait_for_status("a", "the quarantine has ended", |status| !status.nodes[1].quarantined);
}

/// Harm: a load balancer sends clients to a restarted node whose group has failed over, or drops the only node that can
/// be serving.
#[test]
#[ignore = "needs root: ./run test"]
fn restarted_owner_reports_whether_its_peer_may_have_taken_over() {
    for (policy, expected) in [("", true), ("unfenced_takeover no\n", false)] {
        let mut files = ConfigFiles { haresources: ADDRESS_LINE.into(), ..ConfigFiles::default() };
        files.ha_cf = files.ha_cf.replace("initdead 2s", "initdead 600s") + policy;
        let testbed = Testbed::new_pair(files, ECHO_PORT).start_all();
        for node in ["a", "b"] {
            testbed.cluster.lab.kill_daemon(node, true).unwrap();
            let host = testbed.cluster.lab.host(node).unwrap();
            let has_exited = || host.processes().iter().all(|process| process.name != "hearthd").then_some(());
            wait_until(TIMEOUT, Duration::from_millis(5), has_exited).expect("the daemon exits");
        }

        testbed.cluster.start("a").unwrap();
        let status = testbed.wait_for_status("a", "a has read its state", |status| status.epoch.is_some());
        assert_eq!((status.quorum, status.may_be_replaced), (false, expected), "{policy}");

        testbed.cluster.start("b").unwrap();
        let status = testbed.wait_for_status("a", "a is a member again", |status| status.quorum);
        assert!(!status.may_be_replaced, "{policy}");
    }
}
