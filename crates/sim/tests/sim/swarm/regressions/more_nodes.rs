//! Regression tests for clusters of three or more nodes.

use super::assert_passes;

#[test]
fn a_node_refused_for_its_version_rejoins_after_its_disk_is_restored() {
    // Node c supports only an old protocol version, and its disk is then restored from a backup (R-WIRE-6, R-LEDGER-3).
    assert_passes(
        49417,
        "package a 9
         package b 9
         start b
         start a
         trouble c 300
         start c
         run 30660us
         list a a b c
         list b a b c
         backup c
         kill c
         start c
         run 78125us
         restore c",
    );
}

#[test]
fn a_wiped_node_and_a_new_node_do_not_start_what_a_third_still_runs() {
    // R-JOIN-1, R-TAKE-3: a node that the first epoch has not seen is fenced before any resource is assigned.
    assert_passes(
        7006703,
        "start b
         start a
         run 32193us
         lose-state b
         run 694067us
         agent a log fails to stop
         pull a 0
         list b a b c
         pull a 1
         run 339636us
         start c
         run 1904022us",
    );
}

#[test]
fn a_leaving_node_is_not_reassigned_the_resources_that_it_stops() {
    // R-LEAVE-1: the node's request to leave was lost with the DC that had received it, and every refused assignment
    // costs a disk write on all nodes.
    assert_passes(
        5200012934,
        "start a
         start b
         start c
         reload a 1
         reload b 1
         run 22523us
         clone b on
         run 289653us
         pull c 0
         clone b off
         run 28573us
         pull c 1
         run 832322us
         stop b
         run 5304us
         freeze b
         run 159867us
         start d
         run 1345558us
         stop a
         run 536958us",
    );
}

#[test]
fn an_address_that_a_probe_misses_stops_answering_before_the_next_gate_renewal() {
    // R-MEM-7: the previous daemon had opened the gate for the address.
    assert_passes(
        9955005169,
        "start a
         start b
         agent b 10.0.0.50 says it is stopped
         start c
         run 114580us
         takeover a
         kill b
         start b",
    );
}

#[test]
fn a_node_that_died_before_its_admission_can_be_confirmed_off() {
    // R-TAKE-1: otherwise the resource that the node reported is started nowhere, and the node stays a member although
    // no ha.cf lists it.
    assert_passes(
        9905000959,
        "start a
         start b
         start c
         start e
         run 225998us
         agent e log says it runs
         start d
         run 105151us
         node-add b e
         stop e
         run 33124us
         list d a b c d
         run 27641us
         list b a b c d
         run 17725us
         list c a b c d
         run 5007us
         list a a b c d
         run 67201us
         start e
         run 391455us
         power-off a
         power-off b
         power-off c
         power-off d",
    );
}

#[test]
fn two_nodes_without_a_lease_do_not_flood_each_other_with_queries() {
    // R-MEM-1: a duplicate of one node and a wrong key on the third leave two nodes without a lease for as long as
    // those faults last.
    assert_passes(
        9910007414,
        "start a
         start b
         wrong-key c on
         start c
         clone a on
         delay 1 2000us
         run 2154720us",
    );
}

#[test]
fn the_operator_is_told_of_an_address_whose_node_was_lost_before_its_first_lease() {
    // R-TAKE-2: the third node had just joined the pair.
    assert_passes(
        1001004209,
        "start a
         run 69581us
         clone a on
         run 1380372us
         start b
         run 97311us
         start c
         run 180111us
         kill a
         start a
         run 203430us",
    );
}

#[test]
fn a_majority_does_not_start_what_a_node_with_a_different_key_runs() {
    // R-MEM-6: that node had continued alone, because its ha.cf lists only two nodes.
    assert_passes(
        1003022647,
        "switch a slow
         power-cycle a
         wrong-key b on
         run 4612779us
         start b
         list a a b c
         run 1428854us
         start c
         run 1728780us",
    );
}

#[test]
fn a_restarted_node_rejoins_although_the_dc_does_not_list_it() {
    // A member must be able to rejoin while the nodes have different node lists (R-LEDGER-2).
    assert_passes(
        1_005_001_899,
        "start d
         list c a b c d
         list a a b c d
         start b
         start c
         start a
         run 1037206us
         power-cycle a
         run 1189716us
         clone d on
         run 195668us",
    );
}

#[test]
fn a_lost_node_rejoins_although_the_dc_does_not_list_it() {
    // A member that was declared lost must be able to rejoin while the nodes have different node lists (R-LEDGER-2).
    assert_passes(
        1_005_524_439,
        "package a 9
         package b 9
         package c 9
         package d 9
         package e 9
         clone b on
         run 12177us
         start a
         start b
         start c
         run 84965us
         start d
         run 29538us
         start e
         run 2502557us
         package b 8
         lose-state b
         run 30000us
         start b
         run 910094us
         power-off d
         pull a 0
         pull a 1
         run 1326995us
         stop a
         run 169860us
         list b b c d e
         run 657019us",
    );
}

#[test]
fn a_pair_that_grows_to_three_before_its_first_epoch_still_starts() {
    // R-JOIN-1: one of the two nodes has already agreed to an epoch of the pair.
    assert_passes(
        1_006_501_981,
        "split a
         start a
         start b
         run 1644314us
         list b a b c
         run 6049us
         list a a b c
         run 42039us
         pull a 1
         heal
         run 26588us",
    );
}

#[test]
fn a_node_rebooted_by_a_slow_power_switch_is_tried_again() {
    // A node's failures are cleared when it reboots.
    assert_passes(
        2_000_029_899,
        "start a
         start b
         start c
         split a
         switch a slow
         power-cycle a
         agent a db fails to start
         run 1569217us
         heal
         run 4912792us",
    );
}

#[test]
fn requests_queued_behind_a_hung_disk_are_not_each_answered_with_the_log() {
    // Synchronisation requests pile up while the disk hangs. Answering each with the log would flood the network
    // (R-LEDGER-2).
    assert_passes(
        6_000_069_764,
        "start a
         start b
         start c
         run 970896us
         freeze a
         run 656695us
         power-off c
         disk b hangs
         run 18018572us",
    );
}

#[test]
fn a_joining_node_does_not_ask_only_the_non_voter_that_it_noticed_first() {
    // A joining node must send its join request to more members than the first one that it noticed (R-JOIN-3).
    assert_passes(
        6_900_012_199,
        "start a
         run 7540us
         start b
         run 74318us
         start c
         run 176989us
         start d
         run 258318us
         start e
         run 172326us
         start f
         run 220689us
         start g
         run 80603us
         start h
         run 228984us
         start i
         run 45572us
         split b c d e
         run 772557us
         power-off e
         power-cycle d
         disk b hangs
         run 2108487us",
    );
}

#[test]
fn a_new_dc_does_not_revive_the_outdated_report_of_a_refused_node() {
    // Node c is refused because of its protocol version, and the DC changes afterwards (R-WIRE-6).
    assert_passes(
        7_100_355_589,
        "package a 9
         package b 9
         package c 9
         start a
         start b
         start c
         power-cycle a
         run 1495719us
         kill b
         run 1196045us
         package c 8
         lose-state c
         run 15000us
         start c
         run 349221us
         cut c b 0
         cut c b 1
         kill a
         start a
         run 266998us",
    );
}
