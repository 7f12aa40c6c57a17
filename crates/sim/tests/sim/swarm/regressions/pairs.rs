//! Regression tests for pairs.

use super::assert_passes;

#[test]
fn two_diverged_nodes_do_not_both_win_and_flood_the_network() {
    // R-LEDGER-6: a duplicate of B makes A restart the comparison of epochs after B has won it.
    assert_passes(
        25412,
        "start a
         start b
         run 2699413us
         power-off b
         run 1106853us
         disk a slow
         run 971911us
         start b
         run 90734us
         pull a 0
         pull a 1
         run 1335752us
         clone b on
         run 516701us",
    );
}

#[test]
fn an_admitted_node_whose_disk_turns_out_to_be_outdated_rejoins() {
    // R-LEDGER-3: the node returns as a new member within the same incarnation.
    assert_passes(
        24340,
        "start a
         run 2589301us
         switch b slow
         power-cycle b
         run 259253us
         disk a slow
         run 296857us
         clone b on
         run 4409999us
         start b
         run 3041083us",
    );
}

#[test]
fn an_owner_without_carrier_stops_answering_even_if_a_monitor_missed_its_address() {
    // R-MEM-7, R-TAKE-4: the address was assumed to be gone, so it was never removed.
    assert_passes(
        7014083,
        "start a
         start b
         run 13832us
         agent a 10.0.0.50 says it is stopped
         run 717933us
         pull a 0
         pull a 1
         run 986739us",
    );
}

#[test]
fn a_restarted_daemon_remembers_the_watchdog_of_its_peer() {
    // R-LEASE-7, R-TAKE-2: the cluster state must record a watchdog as soon as it is armed, or the peer's next
    // incarnation does not know of it.
    assert_passes(
        9003277,
        "start a
         start b
         run 100000us
         freeze a
         kill b
         start b
         run 3807956us",
    );
}

#[test]
fn a_wiped_node_waits_for_the_watchdog_of_its_hung_peer() {
    // R-LEASE-7: the node has no information about its peer's watchdog, so it assumes one like its own.
    for (seed, script) in [
        (9200022802, "start a\nstart b\nrun 1250ms\nlose-state a\nfreeze b\nrun 2790023us\nkill b\nrun 3206569us"),
        (9300009096, "start a\nstart b\nrun 270133us\nlose-state b\nfreeze a\nrun 2443974us\nkill a\nrun 10517448us"),
    ] {
        assert_passes(seed, script);
    }
}

#[test]
fn a_node_that_boots_alone_respects_a_watchdog_in_an_undecided_entry() {
    // R-LEDGER-5: the watchdog of a is recorded in an entry that b has accepted, but that was never decided.
    assert_passes(
        9200019982,
        "start a
         start b
         run 156250us
         kill b
         run 5918637us
         switch b slow
         power-cycle b
         run 240714us
         agent a web fails to stop
         pull a 0
         pull a 1
         run 2544714us
         kill a
         run 42916us
         start a
         run 912289us
         wrong-key a on
         kill a
         start a
         run 953137us
         split a
         run 2275732us",
    );
}

#[test]
fn a_node_that_reports_running_nothing_answers_for_no_address() {
    // R-LEASE-8: without a cluster state, a node may answer for no address, whatever the agent reports.
    assert_passes(
        9200027722,
        "start a
         start b
         run 632414us
         power-off a
         run 625839us
         lose-state b
         cut b a 0
         agent b 10.0.0.51 says it is stopped
         start b
         start a
         run 284878us",
    );
}

#[test]
fn a_peer_with_an_unsupported_wire_version_is_not_declared_dead() {
    // Packets in an unsupported protocol version still show that the peer is alive (R-MEM-6).
    assert_passes(
        9300006785,
        "package a 9
         package b 9
         start a
         start b
         run 246754us
         lose-state b
         wrong-key a on
         kill a
         start a
         package b 8
         start b
         run 2117572us",
    );
}

#[test]
fn a_lone_node_that_reboots_does_not_start_what_its_peer_is_still_stopping() {
    // R-MEM-8: the peer has a different node list, and has continued in the previous epoch.
    assert_passes(
        9955003663,
        "start a
         start b
         run 228137us
         list b a b c
         split b
         run 689555us
         power-off a
         run 167399us
         list a a b c",
    );
}

#[test]
fn two_owners_are_reported_even_if_one_of_them_began_no_epoch() {
    // R-LEDGER-6: the ha.cf of b lists one more node, both nodes reach the ping node, and b's cable is pulled before
    // the split heals.
    assert_passes(
        9910009303,
        "start a
         start b
         run 2334084us
         list b a b c
         run 138769us
         split b
         run 594619us
         pull b 0
         run 405673us",
    );
}

#[test]
fn a_thawed_node_that_receives_nothing_does_not_become_a_second_owner() {
    // R-MEM-5: the name of b was used twice, and b has still received nothing after listening for deadtime.
    assert_passes(
        9935000376,
        "start a
         start b
         run 194837us
         freeze b
         run 853856us
         thaw b
         clone b on
         run 65680us
         freeze a
         run 517778us",
    );
}

#[test]
fn resources_recover_after_a_wiped_node_founds_a_new_cluster_with_a_third() {
    // R-LEDGER-6: the node that remembers the old cluster has no majority, and the new cluster waits for the resources
    // that may be running there.
    assert_passes(
        9960010916,
        "start a
         start b
         run 2671265us
         lose-state b
         pull a 1
         list b a b c
         pull a 0
         start b
         run 1606079us",
    );
}

#[test]
fn a_report_from_before_a_state_loss_does_not_hide_what_the_node_runs_now() {
    // R-TAKE-1: the node had continued alone in the meantime, while its peer was off.
    assert_passes(
        1001019552,
        "start a
         start b
         run 1250000us
         kill b
         run 1169792us
         start b
         run 59364us
         kill a
         run 88620us
         power-off a
         run 516267us
         lose-state b",
    );
}

#[test]
fn a_node_restarted_with_a_longer_list_yields_to_its_peers_disk_lock() {
    // R-TAKE-2: the node's new ha.cf has no tiebreaker, but its peer still relies on one.
    assert_passes(
        1003024551,
        "start a
         start b
         list b a b c
         run 84719us
         kill b
         start b
         split b
         run 8644810us",
    );
}

#[test]
fn a_node_that_regains_its_ping_nodes_does_not_start_what_its_peer_took_over() {
    // R-LEASE-5: the first ping reply arrives before the first heartbeat.
    assert_passes(
        1_005_503_935,
        "start a
         start b
         run 2516810us
         cut a b 0
         cut a b 1
         run 48230us
         ping b off
         run 14906us
         freeze a
         run 9013661us",
    );
}

#[test]
fn a_thawed_owner_does_not_resume_its_address_beside_an_unreadable_peer() {
    // R-MEM-6: an address probe cannot show that the peer has the address.
    assert_passes(
        1_005_038_031,
        "start b
         run 2503134us
         cut b a 0
         freeze b
         wrong-key a on
         start a
         run 2843826us
         thaw b
         run 979081us",
    );
}

#[test]
fn a_thawed_owner_does_not_resume_its_address_before_its_peer_counts_as_silent() {
    // The peer's packets are unreadable after the thaw, but they show that it is alive (R-MEM-6).
    assert_passes(
        1_007_024_115,
        "start a
         start b
         run 312500us
         freeze b
         run 2337079us
         cut b a 0
         thaw b
         wrong-key a on
         kill a
         start a
         run 827738us",
    );
}

#[test]
fn a_cluster_state_from_a_restored_disk_still_accepts_a_stop_report() {
    // A stop report must release its resource even after the cluster state was rolled back by a restore (R-TAKE-1).
    assert_passes(
        2_000_029_783,
        "start a
         start b
         run 625000us
         power-cycle b
         run 39491us
         loss 1 50
         standby a
         run 11493us
         freeze a
         run 20369us
         kill a
         backup b
         start a
         run 435098us
         split a
         power-off b
         restore b
         start b
         run 1718270us",
    );
}

#[test]
fn a_script_is_not_taken_early_from_a_node_that_had_not_yet_announced_its_watchdog() {
    // The daemon of b is killed before its heartbeats have announced its watchdog (R-MEM-1).
    assert_passes(
        4_100_386_670,
        "start a
         start b
         run 84719us
         kill b
         run 4746654us",
    );
}

#[test]
fn a_long_disk_hang_does_not_end_in_a_burst_of_retransmissions() {
    // Retransmissions must not accumulate while the disk hangs (R-LEDGER-8).
    assert_passes(
        4_500_018_192,
        "start b
         start a
         run 48049us
         disk b hangs
         run 1197883us
         kill a
         run 9723734us
         split b
         run 502144us",
    );
}

#[test]
fn a_move_is_answered_when_its_only_target_is_lost() {
    assert_passes(
        7_019_520,
        "start a
         start b
         run 86900us
         standby b",
    );
}

#[test]
fn both_daemons_restart_at_once_without_restarting_a_service() {
    assert_passes(
        7_008_241,
        "start a
         run 157us
         start b
         run 3881044us
         kill a
         kill b",
    );
}
