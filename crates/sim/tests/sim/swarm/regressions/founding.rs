//! Regression tests for the first epoch: node lists that differ, and state that is lost immediately (R-JOIN-1,
//! R-JOIN-2).

use super::{assert_only_mutant_fails, assert_only_mutant_has_two_owners, assert_passes};
use hearth_sim::Mutant;

#[test]
fn no_cluster_is_founded_beside_a_lone_node_that_does_not_list_the_founder() {
    // Node a runs alone with a list of two nodes. Nodes b and c must not found a second cluster (R-JOIN-1).
    assert_only_mutant_has_two_owners(
        Mutant::IgnoresOtherNodeLists,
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
fn a_node_does_not_continue_alone_while_its_peer_founds_with_a_third() {
    // Node b lists a third node, and may found a cluster with it. Node a must therefore not continue alone (R-JOIN-2).
    assert_only_mutant_has_two_owners(
        Mutant::IgnoresOtherNodeLists,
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
fn a_node_does_not_continue_alone_if_an_unlisted_node_votes_with_its_peer() {
    // Node c, which a does not list, forms a majority with b. Node a must therefore not continue alone (R-JOIN-2).
    assert_only_mutant_has_two_owners(
        Mutant::IgnoresOtherNodeLists,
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
fn a_restarted_daemon_remembers_that_its_peer_had_a_different_node_list() {
    // The knowledge that the peer has a different node list must survive a daemon restart (R-JOIN-2).
    assert_only_mutant_has_two_owners(
        Mutant::IgnoresOtherNodeLists,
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
fn the_cluster_recovers_if_a_voter_loses_an_epoch_without_decided_entries() {
    // Node b loses its state right after the first epoch was founded (R-JOIN-1).
    assert_only_mutant_fails(
        (Mutant::HidesStateLoss, &["liveness"]),
        4_100_053_728,
        "start b
         start a
         run 29198us
         lose-state b
         run 560914us",
    );
}

#[test]
fn the_first_cluster_state_uses_the_node_list_of_the_founders() {
    // The node list in ha.cf changes while the first epoch is being founded (R-JOIN-1).
    assert_passes(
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
    assert_passes(
        7_012_301,
        "start a
         start b
         run 78125us
         standby b
         reload b 2",
    );
}
