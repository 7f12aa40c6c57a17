//! Behaviour that the protocol permits, and that the checkers must not report.

use super::assert_passes;

#[test]
fn the_consequences_of_a_lying_fence_device_are_excused() {
    // R-PAIR-1: a believes that b is off. Node b fences a and takes over its resources, and a returns with the false
    // fence in its log.
    assert_passes(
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
fn a_sole_voter_without_its_ping_nodes_may_keep_its_resources() {
    // Protocol section 3: a sole voter keeps its resources unless it is isolated.
    assert_passes(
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
fn a_dead_service_may_restart_after_a_split_from_an_unreadable_peer() {
    // R-PAIR-1: both nodes had continued alone, and the split ended before the death of the service was noticed.
    assert_passes(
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
fn a_split_that_heals_while_one_node_is_frozen_continues_for_its_peer() {
    // Protocol section 8, item 1: neither a heartbeat nor an address probe shows the owner, and this pair has no
    // protection.
    assert_passes(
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
fn a_split_that_heals_as_one_daemon_dies_continues_for_its_peer() {
    // For the surviving node, the split never ends, because the peer's daemon dies as the network heals (protocol
    // section 8, item 1).
    assert_passes(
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
fn packet_loss_just_before_a_split_counts_as_part_of_it() {
    // The checker counts the packet loss that precedes a split as part of that split (protocol section 8, item 1).
    assert_passes(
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
fn a_daemon_too_short_lived_to_be_noticed_does_not_end_a_silence() {
    // A daemon's packets count only once they name the receiver's incarnation, and this daemon dies before that
    // (R-WIRE-4).
    assert_passes(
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
fn unreadable_packets_from_an_unlisted_node_need_not_block_a_takeover() {
    // Only unreadable packets from a configured peer have to block a takeover (R-MEM-6).
    assert_passes(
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
fn a_late_duplicate_heartbeat_on_a_serial_line_does_not_end_a_silence() {
    // A duplicate heartbeat is discarded, so it is no sign of life (R-WIRE-4).
    assert_passes(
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
fn a_duplicate_of_one_of_two_running_voters_may_cost_the_majority() {
    // A voter whose name is used by a second host may lose its vote (R-LEDGER-3).
    assert_passes(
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
fn a_pair_that_is_left_with_only_a_serial_line_may_be_slow() {
    // A serial line has little bandwidth, so decisions may take longer (R-WIRE-8).
    assert_passes(
        4_600_026_085,
        "deaf a on
         start a
         start b
         run 5483842us",
    );
}

#[test]
fn the_sockets_of_a_frozen_daemon_hold_no_more_than_their_buffers() {
    // Packets that exceed the socket buffer of a frozen daemon are dropped (R-MEM-5).
    assert_passes(
        4_600_027_927,
        "start a
         start b
         freeze a
         run 40715140us",
    );
}

#[test]
fn a_resource_that_failed_before_the_keys_differed_may_restart() {
    // The resource failed while the peer's packets were still readable, so its restart is allowed (R-MEM-6).
    assert_passes(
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
fn an_address_that_is_active_in_a_split_may_be_restored_after_a_failed_monitor() {
    // The address was already active during the split, so restoring it is no new takeover (R-TAKE-7).
    assert_passes(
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
fn a_guest_paused_beyond_its_watchdog_may_still_run_unreported_resources() {
    // A paused virtual machine also pauses its watchdog, which the protocol does not cover (R-LEASE-9).
    assert_passes(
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
fn restoring_a_lone_nodes_backup_beside_a_peer_without_a_daemon_is_excused() {
    // The restored node cannot detect the rollback while its peer sends no heartbeats (R-MEM-8).
    assert_passes(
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
fn a_removed_address_added_by_hand_on_a_node_without_carrier_is_excused() {
    // An operator adds an unconfigured address on a node that has no carrier, which the checker must not report
    // (R-MEM-7).
    assert_passes(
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
fn a_start_that_times_out_after_its_daemon_died_need_not_count_as_a_failure() {
    // No daemon observes the timeout of the start, so no failure has to be recorded (R-TAKE-8).
    assert_passes(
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

#[test]
fn a_frozen_owner_is_unreachable_if_no_link_carries_both_directions() {
    assert_passes(
        4_600_010_962,
        "start a
         start b
         run 156250us
         cut b a 1
         cut a b 0
         freeze b
         run 937548us",
    );
}

#[test]
fn a_node_that_has_removed_its_tiebreaker_depends_on_the_peer_that_still_has_one() {
    assert_passes(
        6_200_006_730,
        "start a
         start b
         run 156250us
         list a a b c
         run 2945700us
         kill b
         run 1036270us",
    );
}
