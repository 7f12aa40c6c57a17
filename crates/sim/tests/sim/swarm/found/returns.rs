//! A daemon or a machine comes back to one that went on without it.

use super::{must_be_well, must_rest_on, must_suffer_from};
use hearth_sim::Mutant;

#[test]
fn a_new_daemon_that_hears_nobody_lets_its_silent_addresses_answer_again_beside_their_new_owner() {
    // R-TAKE-6
    must_rest_on(
        Mutant::IgnoresWire,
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
fn the_winner_of_a_split_starts_what_a_voter_that_never_got_its_epoch_cannot_stop() {
    // R-LEDGER-6
    must_be_well(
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
fn a_sole_voter_takes_no_other_before_the_one_that_it_left_out_has_said_what_runs_there() {
    // R-MEM-8
    must_rest_on(
        Mutant::ProbeDenies,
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
fn nothing_runs_while_a_machine_that_is_to_stop_cannot_and_does_not_say_what() {
    // R-MEM-8
    must_rest_on(
        Mutant::MisnamesWhatRuns,
        2_000_078_590,
        "start a
         start b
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
fn nothing_starts_while_a_permit_clears_what_a_dead_loser_ran_as_often_as_it_is_told() {
    // R-LEDGER-6
    must_be_well(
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
fn a_daemon_that_is_killed_right_after_its_first_pet_leaves_no_note_of_the_watchdog() {
    // R-LEASE-7
    must_be_well(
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
fn nothing_is_served_while_a_voter_that_gave_up_its_epoch_cannot_stop() {
    // R-LEDGER-6
    must_be_well(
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
fn an_owner_loses_its_addresses_while_a_voter_without_an_epoch_cannot_stop() {
    // R-LEDGER-6
    must_be_well(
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
fn what_a_voter_without_state_cannot_stop_is_started_beside_it() {
    // R-TAKE-1
    must_rest_on(
        Mutant::MisnamesWhatRuns,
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
fn an_old_record_mounts_what_a_peer_that_went_on_and_forgot_it_has_not_unmounted_yet() {
    // R-LEASE-5
    must_rest_on(
        Mutant::ProbeDenies,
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
fn a_new_daemon_that_does_not_know_of_the_armed_watchdog_lets_it_reset_the_machine() {
    // R-LEASE-7
    must_suffer_from(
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
fn a_stop_that_failed_before_its_node_was_let_in_is_never_fenced() {
    // R-TAKE-8
    must_suffer_from(
        (Mutant::BlocksUnstopped, &["unstopped"]),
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
fn a_clear_that_comes_before_anything_has_stopped_ends_fencing_for_good() {
    // R-TAKE-8
    must_suffer_from(
        (Mutant::BlocksUnstopped, &["unstopped"]),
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
fn an_older_copy_of_a_disk_starts_by_the_disk_lock_what_the_frozen_peer_still_runs() {
    // R-PAIR-1
    must_rest_on(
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
