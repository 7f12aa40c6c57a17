//! Regression tests with a peer whose packets arrive but cannot be read (R-MEM-6).

use super::{assert_only_mutant_has_two_owners, scripted_run};
use hearth_sim::Mutant;
use hearth_sim::swarm::play_catching_panics;

#[test]
fn a_reconnected_owner_does_not_restart_its_database_beside_an_unreadable_peer() {
    // The peer has a wrong key and may have taken over, so its unreadable packets must block the start (R-MEM-6).
    assert_only_mutant_has_two_owners(
        Mutant::IgnoresRefused,
        2_100_090_545,
        "start a
         start b
         run 99371us
         pull a 0
         pull a 1
         run 535346us
         wrong-key b on
         power-cycle b
         run 1440191us
         plug a 1
         run 753954us",
    );
}

#[test]
fn a_failed_start_is_not_retried_beside_an_unreadable_peer() {
    // The retry of a failed start is a new start, which the peer's unreadable packets must block (R-MEM-6).
    assert_only_mutant_has_two_owners(
        Mutant::IgnoresRefused,
        2_400_022_182,
        "start a
         start b
         run 25000us
         wrong-key a on
         kill a
         start a
         split b
         agent a nfs fails to start
         run 4107153us
         heal
         run 1093547us",
    );
}

#[test]
fn a_sole_voter_probes_the_sender_of_rejected_packets() {
    // Rejected packets may come from a live peer, so their sender must be probed (R-MEM-6). The peer's virtual IPs fail
    // to start, because a reply for one of them would be a second sign of life.
    assert_only_mutant_has_two_owners(
        Mutant::IgnoresRefused,
        3_000_007_757,
        "start a
         start b
         run 473117us
         pull a 0
         wrong-key a on
         kill a
         agent a 10.0.0.50 fails to start
         agent a 10.0.0.51 fails to start
         agent a 10.0.0.53 fails to start
         start a
         run 770351us
         plug a 0
         pull b 0
         run 1235422us
         plug b 0
         run 728431us",
    );
}

#[test]
fn a_partly_started_group_is_not_completed_beside_an_unreadable_peer() {
    // The peer's unreadable packets must also block the start of the remaining members of a group (R-MEM-6).
    assert_only_mutant_has_two_owners(
        Mutant::IgnoresRefused,
        4_000_148_977,
        "start a
         start b
         trouble a 300
         run 1012696us
         wrong-key b on
         kill b
         split a
         run 1403723us
         start b
         run 758279us
         heal
         run 1066533us",
    );
}

#[test]
fn a_start_delayed_by_a_slow_disk_is_dropped_beside_an_unreadable_peer() {
    // The peer's unreadable packets arrive while the start waits for a disk write (R-MEM-6, R-LEDGER-3).
    assert_only_mutant_has_two_owners(
        Mutant::IgnoresRefused,
        4_000_184_867,
        "start a
         start b
         run 9693us
         wrong-key a on
         kill a
         start a
         split b
         run 1400ms
         disk a hangs
         run 600ms
         heal
         run 15s",
    );
}

#[test]
fn rejected_packets_do_not_count_as_forged_before_their_sender_was_probed() {
    // Rejected packets count as a sign of life until their sender has been probed (R-MEM-6).
    assert_only_mutant_has_two_owners(
        Mutant::IgnoresRefused,
        4_500_010_205,
        "start a
         run 116874us
         start b
         run 2500000us
         clear a
         freeze b
         trouble a 300
         run 4705476us
         trouble a 0
         kill b
         disk b hangs
         kill a
         start a
         start b
         run 4865us
         wrong-key b on
         kill b
         start b
         run 748132us",
    );
}

#[test]
fn a_deaf_node_does_not_start_a_resource_when_its_old_failure_expires() {
    // Node b cannot bind its port, so it cannot know whether its peer is running the resource (R-MEM-6).
    assert_only_mutant_has_two_owners(
        Mutant::HidesClosedPaths,
        6_500_124_102,
        "start a
         start b
         run 444692us
         trouble b 700
         split a
         run 1051675us
         port b taken
         run 10059227us",
    );
}

#[test]
fn a_probe_that_waits_for_a_hung_disk_does_not_count_as_unanswered() {
    // A probe that is held back until a disk write completes has not been sent yet, so its timeout must not run
    // (R-LEDGER-3).
    let script = |delay_us: u64| {
        format!(
            "start a
             start b
             run 100000us
             kill a
             start a
             run {delay_us}us
             disk a hangs
             run 466289us
             disk a fast
             wrong-key b on
             kill b
             start b
             run 5320182us"
        )
    };
    // The disk must begin to hang just before one of the writes of the restarted daemon.
    let (mutant, seed) = (Mutant::DropsProbesDuringWrites, 7_000_043_263);
    let is_detected = |script: &String| {
        !play_catching_panics(&scripted_run(seed, script).without_timing_changes(), Some(mutant)).violations.is_empty()
    };
    let script = (1..120).map(|step| script(step * 500)).find(is_detected).expect("the mutant is detected");
    assert_only_mutant_has_two_owners(mutant, seed, &script);
}
