//! Regression tests for daemon bugs that seeds with optional features have found.

use super::with_script;
use hearth_sim::run::Run;
use hearth_sim::swarm::{draw_direct_cable, draw_odd_scripts, draw_run, draw_sparse, play_catching_panics};

#[track_caller]
fn assert_passes(run: &Run) {
    let verdict = play_catching_panics(run, None);
    assert!(verdict.violations.is_empty(), "seed {}: {:?}\n{}", run.seed, verdict.violations, verdict.timeline);
}

#[test]
fn a_thawed_node_notices_the_end_of_its_lease_at_once() {
    assert_passes(&draw_run(9_106_360, None));
}

#[test]
fn the_dc_does_not_undo_new_files_and_restart_their_resources() {
    for seed in [9_101_067, 9_101_450, 9_109_893, 9_113_327, 9_117_319] {
        assert_passes(&draw_run(seed, None));
    }
    assert_passes(&draw_sparse(9_107_646, None));
}

#[test]
fn the_retry_delay_begins_again_after_a_revert() {
    assert_passes(&draw_run(6_200_001_293, None));
}

#[test]
fn a_restarted_non_voter_keeps_its_address() {
    assert_passes(&draw_sparse(9_119_799, None));
}

#[test]
fn standby_and_shutdown_remove_the_anycast_address_of_the_previous_daemon() {
    assert_passes(&draw_run(9_110_354, None));
    assert_passes(&draw_run(9_117_693, None));
}

#[test]
fn a_group_is_not_adopted_repeatedly_during_a_shutdown() {
    assert_passes(&draw_run(9_109_504, None));
}

#[test]
fn a_group_is_not_adopted_repeatedly_on_a_witness() {
    let script = "adopt b
         start c
         start a
         start b
         by-hand b web
         run 1s";
    assert_passes(&with_script(draw_run(9_404_204, None), script));
}

#[test]
fn a_standby_command_that_is_withdrawn_at_once_gets_a_reply() {
    assert_passes(&draw_run(9_109_005, None));
}

#[test]
fn a_removed_hook_is_stopped_even_while_its_node_waits_to_join() {
    assert_passes(&draw_run(9_105_326, None));
}

#[test]
fn an_owner_keeps_its_lease_when_two_nodes_return_together() {
    assert_passes(&draw_sparse(9_303_679, None));
}

#[test]
fn a_database_is_not_started_while_a_late_non_voter_is_adopting_it() {
    assert_passes(&draw_run(9_304_199, None));
}

#[test]
fn the_disk_lock_is_read_often_enough_for_a_lease_that_the_peer_has_shortened() {
    assert_passes(&draw_run(9_310_611, None));
}

/// The peer has raised its deadtime and is frozen. The address has just been adopted, so it has no lifetime that could expire.
#[test]
fn a_thawed_node_does_not_resume_an_address_that_its_peer_still_answers_for() {
    assert_passes(&draw_run(9_305_091, None));
}

/// Harm: a deadlock in which the node is admitted only once it runs nothing, but keeps its adopted resources until it
/// is admitted.
#[test]
fn an_adopting_voter_that_has_lost_its_state_rejoins() {
    assert_passes(&draw_run(9_404_204, None));
}

/// Harm: an adopting daemon is killed before the cluster state has a configuration. The next daemon knows only the group
/// members that the first one had found, and stops them before it learns that a later member is running.
#[test]
fn resources_stop_in_order_after_an_interrupted_adoption() {
    let script = "adopt b
         found b 10.0.0.50
         start a
         run 5994us
         start b
         run 13730us
         kill b
         start b
         run 1578496us";
    assert_passes(&with_script(draw_run(1361, None), script));
}

/// Harm: the target of a move is lost before the command reaches the DC. The command is never answered, and moves the
/// group whenever that node returns.
#[test]
fn a_move_is_refused_if_its_target_is_lost_before_the_dc_receives_it() {
    let script = "start b
         start c
         start d
         run 2014584us
         deaf b on
         move c 10.0.0.51 d
         lose-state d
         run 380237us";
    assert_passes(&with_script(draw_run(31_018_759, None), script));
}

#[test]
fn a_probe_from_before_the_detection_of_a_restored_disk_leaves_no_flag_behind() {
    assert_passes(&draw_run(12_326_417, None));
}

/// These seeds reach limits that the manual states.
#[test]
fn the_checkers_allow_what_the_manual_allows() {
    // A write outlasts the repair of its disk and delays a fence command, so the nodes switch each other off.
    assert_passes(&draw_run(12_317_703, None));
    // A failed stop causes no fence, because the only other node is in standby.
    assert_passes(&draw_run(12_318_728, None));
    // A former member without a vote has lost its state, and joins only after a restart without `--adopt`.
    assert_passes(&draw_run(12_324_399, None));
}

#[test]
fn a_pair_that_has_seen_a_duplicate_does_not_switch_itself_off() {
    assert_passes(&draw_run(12_311_078, None));
}

#[test]
fn a_node_with_a_failed_stop_does_not_fence_the_peer_that_is_fencing_it() {
    assert_passes(&draw_odd_scripts(30_483, None));
}

/// The decisions were delayed by a hung disk, a frozen peer and a lost quorum.
#[test]
fn a_late_stop_is_not_carried_out_after_its_cause_has_ended() {
    for run in [
        draw_run(12_311_601, None),
        draw_run(12_316_738, None),
        draw_sparse(12_329_903, None),
        draw_sparse(30_308, None),
    ] {
        assert_passes(&run);
    }
}

/// R-LEDGER-8: the other nodes show the node as online, but it learns no further decision and could not take over.
#[test]
fn a_node_whose_disk_has_hung_follows_the_log_again() {
    assert_passes(&draw_run(5_001_059, None));
}

#[test]
fn a_node_that_is_absent_need_not_know_a_command_or_a_version() {
    assert_passes(&draw_run(3_736_806_525, None));
    assert_passes(&draw_run(3_736_807_439, None));
}

/// R-JOIN-3: the DC had never received a heartbeat from the daemon that left, so it saw no restart.
#[test]
fn a_node_rejoins_after_a_shutdown_that_was_relayed_to_the_dc() {
    assert_passes(&draw_run(4_200_009_624, None));
}

#[test]
fn heartbeats_to_an_earlier_daemon_do_not_align_the_turns_to_fence() {
    assert_passes(&draw_run(4_400_001_948, None));
}

#[test]
fn a_restart_without_adopt_does_not_call_the_adopted_hooks_again() {
    assert_passes(&draw_run(4_400_009_294, None));
}

#[test]
fn a_node_of_a_pair_cannot_know_a_cluster_that_its_peer_has_founded_with_a_third_node() {
    assert_passes(&draw_run(4_400_011_146, None));
}

#[test]
fn a_quarantined_node_gets_a_group_whose_owner_the_provider_has_refused() {
    assert_passes(&draw_run(4_400_018_161, None));
}

/// R-PAIR-2: only one node had two-way contact in that moment.
#[test]
fn a_pair_that_is_in_contact_for_a_moment_does_not_switch_both_nodes_off() {
    assert_passes(&draw_run(4_400_025_363, None));
}

#[test]
fn overlapping_commands_may_take_effect_in_either_order() {
    assert_passes(&draw_run(4_400_026_236, None));
}

#[test]
fn a_new_cluster_obeys_its_checks_although_its_dc_was_restarted_before_it_formed() {
    assert_passes(&hearth_sim::swarm::draw_sparse(4_400_011_750, None));
}

#[test]
fn a_pair_starts_again_after_its_cables_were_pulled_during_a_shutdown() {
    assert_passes(&draw_run(4_600_009_383, None));
}

#[test]
fn a_node_adopts_although_its_daemon_was_restarted_during_its_admission() {
    assert_passes(&draw_run(4_600_008_999, None));
}

#[test]
fn a_moving_group_goes_to_a_healthy_node_and_not_to_one_whose_start_has_failed() {
    assert_passes(&draw_run(4_600_013_539, None));
}

#[test]
fn an_outdated_withdrawal_restarts_nothing_when_the_peer_returns_without_its_state() {
    assert_passes(&draw_run(4_600_001_875, None));
}

#[test]
fn an_epoch_that_a_node_reported_earlier_does_not_undo_its_confirmation() {
    assert_passes(&draw_run(5_100_003_204, None));
}

#[test]
fn one_of_two_overlapping_drains_may_be_undone_during_a_split() {
    assert_passes(&draw_run(5_100_004_648, None));
}

#[test]
fn a_drain_that_a_frozen_node_confirms_late_may_follow_the_opposite_command() {
    assert_passes(&draw_run(6_600_018_579, None));
}

#[test]
fn a_thawed_sole_voter_may_restore_its_address_under_its_earlier_permit() {
    assert_passes(&draw_run(7_100_016_131, None));
}

#[test]
fn a_failed_stop_is_retried_as_soon_as_it_is_cleared() {
    assert_passes(&draw_run(7_100_009_261, None));
}

#[test]
fn a_replayed_heartbeat_of_an_old_release_does_not_stall_the_protocol_upgrade() {
    assert_passes(&draw_run(7_100_005_265, None));
}

#[test]
fn a_node_keeps_serving_if_only_its_duplicate_was_told_to_stop() {
    assert_passes(&draw_run(7_100_014_815, None));
}

#[test]
fn a_version_that_both_sides_of_a_split_know_causes_no_conflict() {
    assert_passes(&draw_direct_cable(2_462_225_805));
}

#[test]
fn an_address_that_is_only_in_the_files_of_the_peer_is_withdrawn_without_a_carrier() {
    assert_passes(&draw_direct_cable(2_462_225_831));
}

#[test]
fn a_move_that_is_withdrawn_just_after_its_target_returns_may_restart_the_group() {
    assert_passes(&draw_direct_cable(3_100_000_146));
}

#[test]
fn the_survivor_of_a_pair_does_not_yield_to_a_cluster_that_yields_to_it() {
    assert_passes(&draw_odd_scripts(3_100_007_638, None));
}

#[test]
fn a_service_that_started_during_a_slow_write_is_adopted_after_a_restart() {
    assert_passes(&draw_run(3_360_562_667, None));
}

#[test]
fn a_service_is_not_adopted_while_a_stop_of_the_previous_daemon_is_running() {
    assert_passes(&draw_odd_scripts(3_360_557_381, None));
    assert_passes(&draw_odd_scripts(3_360_558_920, None));
}
