//! R-WIRE-6: a pair is upgraded one daemon at a time, and a downgraded daemon cannot rejoin.

use crate::testbed::{DEADTIME, MAX_GAP_WITHOUT_OUTAGE, TIMEOUT, Testbed, measure_fault};
use hearth_api::Status;
use hearth_lab::{ConfigFiles, now};
use hearth_wire::NEWEST_VERSION;

const PREVIOUS_VERSION: u8 = NEWEST_VERSION - 1;

/// Returns the line of ha.cf that makes a daemon behave like a release without the newest wire version.
fn previous_version_line() -> String {
    format!("wire_version {PREVIOUS_VERSION}\n")
}

/// Writes `files` and kills the daemon, while its resources keep running. The supervisor restarts it with the new
/// files.
fn restart_with_config(testbed: &Testbed, name: &str, files: &ConfigFiles) {
    testbed.cluster.write_config(name, files).unwrap();
    testbed.cluster.lab.kill_daemon(name, false).unwrap();
}

#[test]
#[ignore = "needs root: ./run test"]
fn rolling_upgrade_causes_no_outage() {
    measure_fault("40 both daemons upgraded by one wire version, one after the other", MAX_GAP_WITHOUT_OUTAGE, || {
        let testbed = Testbed::start_with_address(&previous_version_line());
        let files =
            ConfigFiles { ha_cf: testbed.files.ha_cf.replace(&previous_version_line(), ""), ..testbed.files.clone() };
        let version = |name: &str| testbed.cluster.status(name).unwrap().protocol_version;
        assert_eq!((version("a"), version("b")), (Some(PREVIOUS_VERSION), Some(PREVIOUS_VERSION)));

        let from = now();
        restart_with_config(&testbed, "b", &files);
        testbed.wait_for_status("b", "b waits for the upgrade of a", |status| {
            status.protocol_version == Some(PREVIOUS_VERSION)
                && status.notes.iter().any(|note| note.contains("as soon as a supports it"))
        });
        testbed.wait_until_settled("a");
        assert_eq!((version("a"), version("b")), (Some(PREVIOUS_VERSION), Some(PREVIOUS_VERSION)));

        restart_with_config(&testbed, "a", &files);
        for name in ["a", "b"] {
            // The version is raised only after every node has supported it for 15 s.
            let in_use = |status: &Status| status.protocol_version == Some(NEWEST_VERSION);
            let raised = testbed.cluster.wait_for_status(name, 2 * TIMEOUT, "the newest version is in use", in_use);
            raised.unwrap_or_else(|error| testbed.fail(&format!("{error:#}")));
        }

        testbed.wait_until_settled("a");
        let to = testbed.observe_for(2 * DEADTIME);
        let sample = testbed.sample(from, to);
        if sample.has_moved_from("a") {
            testbed.fail(&format!("a does not keep the address: {:?}", sample.ownership));
        }
        (testbed, sample)
    });
}

#[test]
#[ignore = "needs root: ./run test"]
fn downgraded_daemon_is_refused_without_an_outage() {
    measure_fault("41 standby node's daemon taken back by one wire version", MAX_GAP_WITHOUT_OUTAGE, || {
        let testbed = Testbed::start_with_address("");
        testbed.wait_for_status("a", "the newest version is in use", |status| {
            status.protocol_version == Some(NEWEST_VERSION)
        });
        let downgraded =
            ConfigFiles { ha_cf: testbed.files.ha_cf.clone() + &previous_version_line(), ..testbed.files.clone() };

        let from = now();
        restart_with_config(&testbed, "b", &downgraded);
        testbed.wait_for_status("a", "b is refused by name", |status| {
            let expected_reason = format!(
                "the cluster uses protocol version {NEWEST_VERSION}, but that node supports up to {PREVIOUS_VERSION}"
            );
            let reason = status.nodes.iter().find(|node| node.name == "b").and_then(|node| node.reason.as_deref());
            reason.is_some_and(|reason| reason.contains(&expected_reason))
        });
        testbed.wait_for_status("b", "b reports why it cannot join", |status| {
            let text = format!(
                "the cluster uses protocol version {NEWEST_VERSION}, but hearthd here supports up to {PREVIOUS_VERSION}"
            );
            status.summary.contains(&text)
        });

        let to = testbed.observe_for(4 * DEADTIME);
        let sample = testbed.sample(from, to);
        if sample.has_moved_from("a") {
            testbed.fail(&format!("a does not keep the address: {:?}", sample.ownership));
        }
        for (name, expected) in [("a", "event=node-refused subject=b"), ("b", "This node is not a member")] {
            if !testbed.cluster.log_tail(name, 200).contains(expected) {
                testbed.fail(&format!("the log of {name} does not contain `{expected}`"));
            }
        }

        // The remedy in the message must work without a restart.
        testbed.cluster.write_config("b", &testbed.files).unwrap();
        testbed.run_command("b", &["reload"]);
        testbed.wait_until_settled("a");
        (testbed, sample)
    });
}
