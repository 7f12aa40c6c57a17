//! Replays the recordings of real daemons, and checks that they produce the same events.

use crate::testbed::{TIMEOUT, Testbed};
use hearth_lab::wait_until;
use std::path::PathBuf;
use std::process::{Command, Output};
use std::time::Duration;

const CLUSTER_KEY: &[u8] = b"a-key-that-only-this-lab-knows";

fn recording_dir(testbed: &Testbed, name: &str) -> PathBuf {
    testbed.cluster.lab.host_dir(name).join("state/recording")
}

fn run_replay(testbed: &Testbed, name: &str, args: &[&str]) -> Output {
    let directory = recording_dir(testbed, name);
    Command::new(env!("CARGO_BIN_EXE_hearth")).arg("replay").arg(directory).args(args).output().unwrap()
}

/// Returns one line for each event in the JSON output of `hearth timeline` or `hearth replay`: its id, time, cause,
/// severity, name, subject and text.
fn parse_events(output: &Output) -> Vec<String> {
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let fields = ["id", "at_ns", "cause", "severity", "name", "subject", "text"];
    let lines = text.lines().filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok());
    lines.map(|value| fields.map(|field| value[field].to_string()).join(" ")).collect()
}

fn assert_replay_matches(testbed: &Testbed, name: &str, reported: &[String]) {
    // The inputs of the last second may not have been written to the recording yet.
    let mut replayed = Vec::new();
    let complete = wait_until(TIMEOUT, Duration::from_millis(100), || {
        replayed = parse_events(&run_replay(testbed, name, &["--json"]));
        (replayed.len() >= reported.len()).then_some(())
    });
    if complete.is_none() || replayed[..reported.len()] != *reported {
        testbed.fail(&format!(
            "{name} reported\n{}\nand its recording replays as\n{}",
            reported.join("\n"),
            replayed.join("\n")
        ));
    }

    let comparison = run_replay(testbed, name, &["--compare"]);
    if comparison.status.code() != Some(0) {
        testbed.fail(&format!("the recording of {name} does not agree: {comparison:?}"));
    }
}

/// Harm: the recording of every pair from `hearth setup` replays differently, because the nodes compare unrecorded settings.
#[test]
#[ignore = "needs root: ./run test"]
fn recording_with_local_settings_replays_exactly_and_omits_their_arguments() {
    let haresources = "a name::shop 10.77.0.50/24/eth0 ready::true::hunter2 notify::script:report\n".into();
    let mut files = hearth_lab::ConfigFiles { haresources, ..Default::default() };
    files.ha_cf.push_str("script report /bin/true hunter2\n");
    let testbed = Testbed::new_pair(files, crate::testbed::ECHO_PORT).start_all();
    for name in ["a", "b"] {
        let reported = parse_events(&testbed.cluster.run_hearth(name, &["timeline", "--json"]).unwrap());
        assert_replay_matches(&testbed, name, &reported);
        for file in std::fs::read_dir(recording_dir(&testbed, name)).unwrap() {
            assert!(!std::fs::read(file.unwrap().path()).unwrap().windows(7).any(|window| window == b"hunter2"));
        }
    }
}

#[test]
#[ignore = "needs root: ./run test"]
fn recordings_of_both_sides_of_a_takeover_replay_event_for_event() {
    let mut testbed = Testbed::start_with_group("");
    let timeline = |testbed: &Testbed, name: &str| {
        parse_events(&testbed.cluster.run_hearth(name, &["timeline", "--json"]).unwrap())
    };
    let events_of_a = timeline(&testbed, "a");
    assert_replay_matches(&testbed, "a", &events_of_a);

    let from = testbed.cluster.lab.power_off("a").unwrap();
    testbed.wait_until_served_by("b", from);
    testbed.wait_for_status("b", "b runs everything", |status| {
        status.groups.iter().all(|group| group.state == "started" && group.node.as_deref() == Some("b"))
    });

    // The recording of a must still replay, although a lost power in the middle of a write.
    assert_replay_matches(&testbed, "a", &events_of_a);
    let events_of_b = timeline(&testbed, "b");
    assert!(events_of_b.iter().any(|event| event.contains("node-died")), "{events_of_b:?}");
    assert_replay_matches(&testbed, "b", &events_of_b);

    testbed.cluster.lab.power_on("a").unwrap();
    testbed.cluster.start("a").unwrap();
    testbed.wait_for_status("b", "both nodes are online again", |status| status.nodes.iter().all(|node| node.online));
    for name in ["a", "b"] {
        let reported = timeline(&testbed, name);
        assert_replay_matches(&testbed, name, &reported);
        for file in std::fs::read_dir(recording_dir(&testbed, name)).unwrap() {
            let bytes = std::fs::read(file.unwrap().path()).unwrap();
            assert!(
                !bytes.windows(CLUSTER_KEY.len()).any(|window| window == CLUSTER_KEY),
                "the recording of {name} holds the key"
            );
        }
    }
}
