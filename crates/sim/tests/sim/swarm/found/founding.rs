//! Around a first epoch: files that differ, and state that is lost at once (R-JOIN-1, R-JOIN-2).

use super::{must_be_well, must_rest_on, must_suffer_from};
use hearth_sim::Mutant;

#[test]
fn a_cluster_is_founded_beside_a_machine_that_ran_alone_and_does_not_name_the_founder() {
    // R-JOIN-1
    must_rest_on(
        Mutant::IgnoresOtherFiles,
        2_000_005_985,
        "start a
         run 4017389us
         start c
         list b a b c
         run 44316us
         split a
         run 655560us
         start b
         run 2153379us",
    );
}

#[test]
fn one_of_two_goes_on_alone_while_its_peer_founds_with_a_third() {
    // R-JOIN-2
    must_rest_on(
        Mutant::IgnoresOtherFiles,
        4_000_148_307,
        "list b a b c
         start a
         start b
         run 1250000us
         start c
         cut b a 0
         cut b a 1
         run 846558us",
    );
}

#[test]
fn one_of_two_goes_on_alone_though_a_stranger_votes_with_its_peer() {
    // R-JOIN-2
    must_rest_on(
        Mutant::IgnoresOtherFiles,
        4_000_015_626,
        "list b a b c
         start b
         run 2500000us
         start c
         run 8729us
         pull b 0
         start a
         pull b 1
         run 1671172us",
    );
}

#[test]
fn a_restart_forgets_that_the_peer_had_other_files() {
    // R-JOIN-2
    must_rest_on(
        Mutant::IgnoresOtherFiles,
        4_000_167_137,
        "list b a b c
         start a
         start b
         run 1250000us
         start c
         wrong-key a on
         kill a
         start a
         run 625932us
         power-off b
         run 1199020us",
    );
}

#[test]
fn nothing_ever_runs_after_a_voter_lost_an_epoch_in_which_nothing_was_decided() {
    // R-JOIN-1
    must_suffer_from(
        (Mutant::HidesForgetting, &["liveness"]),
        4_100_053_728,
        "start b
         start a
         run 29198us
         lose-state b
         run 560914us",
    );
}

#[test]
fn the_first_record_takes_a_list_by_which_nobody_founded() {
    // R-JOIN-1
    must_be_well(
        4_102_159_816,
        "start a
         start b
         run 11821us
         stop a
         list a a b c",
    );
}

#[test]
fn a_move_is_answered_when_a_reload_removes_one_of_its_groups() {
    must_be_well(
        7_012_301,
        "start a
         start b
         run 78125us
         standby b
         reload b 2",
    );
}
