//! Seeds with features that have shown a fault of the daemon.

use super::with_story;
use hearth_sim::swarm::{Run, draw, draw_sparse, judge};

#[track_caller]
fn assert_passes(run: &Run) {
    let verdict = judge(run, None);
    assert!(verdict.complaints.is_empty(), "seed {}: {:?}\n{}", run.seed, verdict.complaints, verdict.story);
}

#[test]
fn a_thawed_node_notices_the_end_of_its_lease_late() {
    assert_passes(&draw(9_106_360, None));
}

#[test]
fn the_dc_undoes_new_files_and_restarts_their_resources() {
    for seed in [9_101_067, 9_101_450, 9_109_893, 9_113_327, 9_117_319] {
        assert_passes(&draw(seed, None));
    }
    assert_passes(&draw_sparse(9_107_646, None));
}

#[test]
fn a_restarted_node_without_a_vote_stops_its_address() {
    assert_passes(&draw_sparse(9_119_799, None));
}

#[test]
fn the_anycast_address_of_the_previous_daemon_outlasts_standby_and_shutdown() {
    assert_passes(&draw(9_110_354, None));
    assert_passes(&draw(9_117_693, None));
}

#[test]
fn a_group_is_adopted_again_and_again_during_a_shutdown() {
    assert_passes(&draw(9_109_504, None));
}

#[test]
fn a_group_is_adopted_again_and_again_on_a_witness() {
    let story = "adopt b
         start c
         start a
         start b
         by-hand b web
         run 1s";
    assert_passes(&with_story(draw(9_404_204, None), story));
}

#[test]
fn a_standby_that_is_ended_at_once_is_never_answered() {
    assert_passes(&draw(9_109_005, None));
}

#[test]
fn a_removed_hook_is_not_stopped_while_its_node_waits_to_join() {
    assert_passes(&draw(9_105_326, None));
}

#[test]
fn an_owner_loses_its_lease_when_two_nodes_return_together() {
    assert_passes(&draw_sparse(9_303_679, None));
}

#[test]
fn a_database_is_started_while_a_late_node_without_a_vote_is_adopting_it() {
    assert_passes(&draw(9_304_199, None));
}

#[test]
fn the_disk_lock_is_read_too_rarely_for_a_lease_that_the_peer_has_shortened() {
    assert_passes(&draw(9_310_611, None));
}

/// The peer has raised its deadtime and is frozen. The address has just been adopted, so it has no lifetime that could expire.
#[test]
fn a_thawed_node_resumes_an_address_that_its_peer_still_answers_for() {
    assert_passes(&draw(9_305_091, None));
}

/// The node was admitted only once it ran nothing, and kept what it had found until it was admitted.
#[test]
fn an_adopting_voter_that_has_lost_its_state_never_rejoins() {
    assert_passes(&draw(9_404_204, None));
}
