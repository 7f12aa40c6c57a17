//! Agents that misreport a mount as real ones do: "stopped" for a file system that a container still uses, and "not
//! mounted" for one that the mount table lists under another name. The outcome is checked against what the nodes really
//! have mounted.

use hearth_sim::Mutant;
use hearth_sim::scenario::play_scenario;

const PAIR_SCENARIO_SETUP: &str =
    "cluster a b\nunfenced_takeover yes\ngroup a 10.0.0.50 Filesystem::/dev/sdb1::/srv::ext4\nbegin\n";

/// Asserts that the correct agent keeps the disk on one node, and that the checker detects two owners with the mutant.
fn assert_mutant_mounts_twice(acts: &str, mutant: Mutant) {
    let source = format!("{PAIR_SCENARIO_SETUP}{acts}");
    assert_eq!(play_scenario(&source, None).failures, Vec::<String>::new());

    let played = play_scenario(&source, Some(mutant));
    let is_double_mount = |failure: &String| failure.contains("/srv") && failure.contains("on a and b");
    assert!(played.failures.iter().any(is_double_mount), "{:?}\n{}", played.failures, played.text);
}

/// R-TAKE-8: the unmount has succeeded, but the disk is still in use. An agent that does not check the device reports
/// "stopped".
#[test]
fn trusting_an_unmount_causes_two_owners() {
    assert_mutant_mounts_twice(
        "agent a /srv fails to stop\nstandby a\nunwatched 8s\nexpect /srv on a\n",
        Mutant::StopLies,
    );
}

/// R-TAKE-4: a restarted daemon probes for the mount, and does not recognise it under the name in the mount table. Its
/// service cable is pulled, because the group would otherwise return to it (R-TAKE-21).
#[test]
fn an_unrecognised_mount_causes_two_owners() {
    assert_mutant_mounts_twice(
        "kill a\nunwatched 5s\npull a 0\nstart a\nunwatched 13s\nexpect /srv on b\n",
        Mutant::ProbesReportStopped,
    );
}

/// The saved state of the returning node still assigns the file system to that node.
#[test]
fn a_returning_node_does_not_mount_what_a_peer_without_a_daemon_has_taken_over() {
    let acts = "power-off a\nunwatched 3s\nexpect /srv on b\nkill b\nstart a\nunwatched 8s\nexpect /srv on b\n\
        power-off b\nunwatched 5s\nexpect /srv on a\n";
    let played = play_scenario(&format!("{PAIR_SCENARIO_SETUP}{acts}"), None);
    assert_eq!(played.failures, Vec::<String>::new(), "{}", played.text);
}

#[test]
fn a_survivor_that_reboots_does_not_mount_what_its_lost_peer_has_taken_over() {
    let acts = "power-off b\nunwatched 3s\npower-off a\nstart b\nunwatched 8s\nexpect /srv on b\nkill b\nstart a\n\
        unwatched 8s\nexpect /srv on b\npower-off b\nunwatched 5s\nexpect /srv on a\n";
    let played = play_scenario(&format!("{PAIR_SCENARIO_SETUP}{acts}"), None);
    assert_eq!(played.failures, Vec::<String>::new(), "{}", played.text);
}

#[test]
fn a_peer_that_was_stopped_cleanly_does_not_keep_a_rebooted_node_from_mounting() {
    let acts = "stop b\nunwatched 3s\npower-off a\nstart a\nunwatched 8s\nexpect /srv on a\n";
    let played = play_scenario(&format!("{PAIR_SCENARIO_SETUP}{acts}"), None);
    assert_eq!(played.failures, Vec::<String>::new(), "{}", played.text);
}
