//! What the protocol permits, and a checker must not blame.

use super::must_be_well;

#[test]
fn what_follows_from_the_lie_of_a_fence_device_passes_for_a_fault_of_its_own() {
    // R-PAIR-1: a believes that b is off, b turns it off and takes what it had, and a comes back with that in its log.
    must_be_well(
        5200013358,
        "start a
         start b
         run 158023us
         switch b lies
         split b
         run 4420351us",
    );
}

#[test]
fn who_went_on_alone_and_reaches_no_ping_node_passes_for_one_that_must_stop() {
    // Section 3: one voter keeps what it has while it is not isolated.
    must_be_well(
        5200005028,
        "start b
         run 2175392us
         ping b off
         cut b a 0
         cut b a 1
         start a
         run 2795329us",
    );
}

#[test]
fn a_service_that_died_is_restarted_beside_a_peer_that_cannot_be_read() {
    // R-PAIR-1: both had gone on alone, and the split was over before its death was noticed.
    must_be_well(
        1001004745,
        "start a
         run 7598us
         start b
         run 1302770us
         wrong-key b on
         kill b
         start b
         run 205673us
         split a
         run 1403723us
         dies a db
         heal
         run 1066533us",
    );
}

#[test]
fn a_split_that_is_mended_beside_a_frozen_machine_goes_on_for_the_other_one() {
    // Section 8, 1: neither a heartbeat nor the wire shows the owner, and nothing protects this pair.
    must_be_well(
        1_005_031_070,
        "start a
         start b
         run 268135us
         split a
         run 135705us
         freeze a
         heal
         cut a b 0
         run 497853us",
    );
}

#[test]
fn a_split_that_is_mended_as_the_daemon_dies_goes_on_for_the_other_one() {
    // Section 8, 1
    must_be_well(
        2_100_042_957,
        "start a
         start b
         run 312500us
         standby b
         run 14969us
         split b
         run 164918us
         heal
         kill a
         cut a b 0
         run 627004us",
    );
}

#[test]
fn packets_that_were_lost_before_a_split_count_into_it() {
    // Section 8, 1
    must_be_well(
        2_100_053_728,
        "start a
         run 31341us
         start b
         run 3760450us
         deaf a on
         run 1506132us
         power-off a
         run 528577us
         power-off b
         start a
         run 41603us
         trouble a 300
         run 18653us
         heal
         run 946910us
         pull b 0
         pull b 1
         run 3071139us
         start b
         run 449692us
         plug b 0
         run 341797us
         loss 0 300
         run 156602us
         pull a 0
         run 689704us",
    );
}

#[test]
fn a_daemon_that_lives_too_briefly_to_be_heard_does_not_end_a_silence() {
    // R-WIRE-4
    must_be_well(
        2_300_035_446,
        "start a
         start b
         run 164745us
         kill b
         run 270179us
         start b
         run 571us
         lose-state b
         run 238029us",
    );
}

#[test]
fn unreadable_packets_of_a_machine_that_no_file_names_hold_nothing_up() {
    // R-MEM-6
    must_be_well(
        3_100_000_560,
        "list b a b c
         start a
         start b
         run 2500000us
         start c
         run 10836us
         pull b 0
         wrong-key a on
         kill a
         start a
         run 525886us
         pull b 1
         run 1145062us",
    );
}

#[test]
fn the_copy_of_a_heartbeat_that_a_line_brings_later_ends_no_silence() {
    // R-WIRE-4
    must_be_well(
        4_000_665_045,
        "start a
         start b
         run 355894us
         kill b
         run 270179us
         start b
         run 571us
         lose-state b
         run 238029us",
    );
}

#[test]
fn a_copy_of_one_of_two_voters_among_three_costs_the_majority() {
    // R-LEDGER-3
    must_be_well(
        4_100_403_339,
        "start a
         run 69581us
         clone a on
         run 1380372us
         start b
         power-cycle b
         run 103905us
         kill a
         start a
         run 1171746us",
    );
}

#[test]
fn a_pair_whose_firewall_leaves_it_a_serial_line_takes_its_time() {
    // R-WIRE-8
    must_be_well(
        4_600_026_085,
        "deaf a on
         start a
         start b
         run 5483842us",
    );
}

#[test]
fn the_sockets_of_a_frozen_daemon_hold_no_more_than_their_buffers() {
    // R-MEM-5
    must_be_well(
        4_600_027_927,
        "start a
         start b
         freeze a
         run 40715140us",
    );
}

#[test]
fn what_has_failed_before_the_keys_differed_is_restarted() {
    // R-MEM-6
    must_be_well(
        4_102_097_351,
        "start a
         start b
         run 600763us
         deaf b on
         kill b
         start b
         run 946685us
         trouble a 300
         run 1132083us
         wrong-key b on
         kill b
         start b
         run 583587us",
    );
}

#[test]
fn an_address_that_answers_in_a_split_is_put_back_after_a_look_that_failed() {
    // R-TAKE-7
    must_be_well(
        5_300_025_292,
        "start b
         trouble b 300
         split b
         start a
         run 1520191us
         heal
         deaf b on
         run 2266210us",
    );
}

#[test]
fn a_guest_that_was_paused_beyond_its_watchdog_has_not_told_yet_what_it_still_runs() {
    // R-LEASE-9
    must_be_well(
        7_200_039_604,
        "start a
         start b
         start c
         run 156250us
         pause b
         run 13854241us
         stop a
         run 870691us
         resume b
         kill b
         kill c",
    );
}

#[test]
fn a_copy_from_a_time_alone_is_put_back_beside_a_peer_without_a_daemon() {
    // R-MEM-8
    must_be_well(
        7_200_115_263,
        "start a
         start b
         run 86370us
         split b
         run 667467us
         backup b
         heal
         run 1215897us
         kill a
         power-off b
         restore b
         start b
         run 860918us",
    );
}

#[test]
fn an_address_that_was_taken_out_of_the_files_is_set_by_hand_on_a_node_without_a_carrier() {
    // R-MEM-7
    must_be_well(
        7_200_173_781,
        "start b
         power-cycle a
         run 933079us
         split a
         run 485113us
         pull a 0
         pull a 1
         run 203597us
         reload a 2
         run 12121us
         by-hand a 10.0.0.51
         run 378484us",
    );
}

#[test]
fn a_start_that_times_out_behind_its_daemon_is_a_failure_that_nobody_could_count() {
    // R-TAKE-8
    must_be_well(
        7_300_199_931,
        "start b
         run 536687us
         agent a web hangs at start
         run 1018794us
         start a
         run 406717us
         kill a
         run 102782us
         pause a
         run 702920us",
    );
}
