//! Regression tests in which a daemon or node returns to a peer that has continued without it.

use super::{assert_only_mutant_fails, assert_only_mutant_has_two_owners, assert_passes};
use hearth_sim::Mutant;

#[test]
fn a_deaf_new_daemon_does_not_reopen_the_gate_for_addresses_that_have_moved() {
    // The new daemon receives no heartbeats, so only an address probe can show that the peer has the address
    // (R-TAKE-6).
    assert_only_mutant_has_two_owners(
        Mutant::IgnoresProbeResponses,
        2_000_028_116,
        "reload a 2
         start b
         start a
         run 1201526us
         deaf a on
         kill a
         start a
         run 946685us
         trouble b 300
         run 1132083us",
    );
}

#[test]
fn the_winner_of_a_split_does_not_start_what_a_voter_without_its_epoch_cannot_stop() {
    // Node b has abandoned its epoch, but its stop of `web` hangs (R-LEDGER-6).
    assert_passes(
        2_200_007_067,
        "start a
         start b
         run 1250000us
         power-off b
         reload a 0
         run 482537us
         agent b /srv says it runs
         run 1101921us
         start b
         run 29470us
         power-off a
         run 638837us
         agent b web hangs at stop
         pull b 0
         run 1517450us
         start a
         kill b
         start b
         run 288014us",
    );
}

#[test]
fn a_sole_voter_adds_no_voter_until_the_excluded_peer_has_reported_its_resources() {
    // Node b was excluded from the epoch, and may still be running resources when the node list grows (R-MEM-8).
    assert_only_mutant_has_two_owners(
        Mutant::ProbesReportStopped,
        2_200_031_125,
        "start a
         start b
         run 213250us
         split b
         run 523388us
         power-off a
         run 213594us
         lose-state b
         list a a b c
         list b a b c",
    );
}

#[test]
fn a_leaving_node_that_cannot_stop_reports_which_resources_remain() {
    // The peer must learn exactly which resources the leaving node has failed to stop (R-MEM-8).
    assert_only_mutant_has_two_owners(
        Mutant::MisnamesResources,
        2_000_078_590,
        "start a
         start b
         run 84ms
         trouble b 300
         run 220514us
         pull b 0
         pull b 1
         run 502418us
         stop b
         run 12862us
         power-off a
         run 195997us",
    );
}

#[test]
fn clearing_the_resources_of_a_dead_split_loser_does_not_repeat_and_block_starts() {
    // The resources of the node that lost the split must be released only once (R-LEDGER-6).
    assert_passes(
        4_100_824_545,
        "start b
         start a
         run 312500us
         power-off a
         reload b 0
         run 1658551us
         start a
         run 29470us
         power-off b
         run 638837us
         pull a 0
         run 1517450us
         start b
         kill a
         start a
         run 18000us",
    );
}

#[test]
fn a_daemon_killed_right_after_its_first_pet_has_recorded_the_watchdog() {
    // A watchdog must be recorded before it is armed, because the daemon may die immediately afterwards (R-LEASE-7).
    assert_passes(
        4_000_377_346,
        "start a
         start b
         run 100000us
         freeze a
         run 1066us
         kill b
         start b
         run 4296990us",
    );
}

#[test]
fn a_voter_that_abandoned_its_epoch_and_cannot_stop_does_not_block_all_services() {
    // Only the resource whose stop hangs may stay blocked (R-LEDGER-6).
    assert_passes(
        4_000_231_106,
        "start b
         start a
         run 78125us
         power-off a
         disk b full
         run 717470us
         start a
         run 1841us
         power-off b
         run 638837us
         agent a web hangs at stop
         pull a 0
         run 1517450us
         start b
         kill a
         start a
         run 144007us",
    );
}

#[test]
fn an_owner_keeps_its_addresses_while_a_voter_without_an_epoch_cannot_stop() {
    // A failed stop on the node that has abandoned its epoch must not affect the owner's addresses (R-LEDGER-6).
    assert_passes(
        5_000_003_951,
        "start a
         start b
         run 312500us
         power-off a
         run 194135us
         trouble a 300
         disk b full
         run 320388us
         start a
         run 50659us",
    );
}

#[test]
fn a_resource_that_a_wiped_voter_cannot_stop_is_not_started_elsewhere() {
    // Node b has lost its state, but must still report the resource that it cannot stop (R-TAKE-1).
    assert_only_mutant_has_two_owners(
        Mutant::MisnamesResources,
        5_000_003_951,
        "start a
         start b
         run 1000000us
         agent b web fails to stop
         lose-state b
         start b
         run 6000000us",
    );
}

#[test]
fn an_outdated_node_does_not_mount_what_its_wiped_peer_still_has_mounted() {
    // Node a loses its state while it still has the file system mounted (R-LEASE-5).
    assert_only_mutant_has_two_owners(
        Mutant::ProbesReportStopped,
        5_100_011_175,
        "power-cycle b
         start a
         path b hangs
         run 1641354us
         split b
         run 1355261us
         path b works
         run 7058964us
         lose-state a",
    );
}

#[test]
fn a_new_daemon_keeps_petting_the_watchdog_that_its_predecessor_armed() {
    // The watchdog stays armed across a daemon restart, so the new daemon must pet it even without quorum (R-LEASE-7).
    assert_only_mutant_fails(
        (Mutant::ForgetsArmed, &["needless reset"]),
        6_000_069_764,
        "start a
         start b
         start c
         run 1000000us
         power-off a
         power-off b
         kill c
         start c
         run 13s",
    );
}

#[test]
fn a_stop_that_failed_before_the_nodes_admission_leads_to_fencing() {
    // A failed stop requires fencing even if the node was not yet a member at that time (R-TAKE-8).
    assert_only_mutant_fails(
        (Mutant::NeverFencesFailedStop, &["unstopped"]),
        6_200_013_173,
        "start a
         start b
         run 216224us
         lose-state b
         agent b web hangs at stop
         start b
         run 7022093us",
    );
}

#[test]
fn an_early_clear_does_not_cancel_the_fence_for_a_failed_stop() {
    // `hearth clear` arrives before the fencing, while the resource is still running (R-TAKE-8).
    assert_only_mutant_fails(
        (Mutant::NeverFencesFailedStop, &["unstopped"]),
        6_200_013_173,
        "start a
         start b
         run 2s
         agent b web fails to stop
         standby b
         run 400ms
         clear a
         run 15s",
    );
}

#[test]
fn a_restored_node_with_the_disk_lock_does_not_start_what_its_frozen_peer_runs() {
    // The disk lock does not prove that the frozen peer is off, so the node must wait for the peer's watchdog
    // (R-PAIR-1).
    assert_only_mutant_has_two_owners(
        Mutant::WatchdogIsLate,
        6_700_128_375,
        "start a
         start b
         run 156250us
         standby b
         run 179901us
         backup a
         standby a
         run 125402us
         freeze b
         power-off a
         restore a
         start a
         run 11s",
    );
}
