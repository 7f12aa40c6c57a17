//! Of more than two.

use super::must_be_well;

#[test]
fn a_machine_that_could_not_speak_the_version_and_whose_disk_is_put_back_waits_for_ever() {
    // R-WIRE-6, R-LEDGER-3
    must_be_well(
        49417,
        "start b
         start a
         trouble c 300
         package c 2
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
fn who_lost_its_state_and_a_new_machine_start_what_a_third_one_still_runs() {
    // R-JOIN-1, R-TAKE-3: a machine that a first epoch has not seen is fenced before anything is given away.
    must_be_well(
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
fn a_machine_that_leaves_is_given_the_same_again_each_time_that_it_stops_it() {
    // R-LEAVE-1: its wish was lost with the DC that had heard it, and each refusal is a write of everybody.
    must_be_well(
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
fn an_address_that_a_look_does_not_find_answers_until_the_next_gate_tick() {
    // R-MEM-7: the daemon before had let it answer.
    must_be_well(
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
fn nobody_may_say_that_a_machine_is_off_which_died_before_it_was_let_in() {
    // R-TAKE-1: what it said it runs is started nowhere, and it stays a member that no ha.cf names.
    must_be_well(
        9905000959,
        "start a
         start b
         start c
         package e 1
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
fn two_that_can_learn_nothing_do_not_ask_each_other_as_fast_as_the_wire_carries() {
    // R-MEM-1: a clone of one and another key on the third leave both without a right for as long as that lasts.
    must_be_well(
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
fn an_address_waits_for_a_person_who_is_told_of_it_where_its_node_was_lost_before_it_had_a_lease() {
    // R-TAKE-2: the third machine had just made a pair into three.
    must_be_well(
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
fn three_machines_start_what_the_third_one_runs_whose_key_differs() {
    // R-MEM-6: it had gone on alone, by a file that names two.
    must_be_well(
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
fn a_machine_that_was_restarted_waits_for_ever_while_one_leads_whose_list_lacks_it() {
    // R-LEDGER-2
    must_be_well(
        1_005_001_899,
        "package d 4
         start d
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
fn a_lost_machine_never_comes_back_while_one_leads_whose_list_lacks_it() {
    // R-LEDGER-2
    must_be_well(
        1_005_524_439,
        "clone b on
         run 12177us
         start a
         start b
         start c
         run 84965us
         start d
         run 29538us
         start e
         run 2502557us
         package b 1
         kill b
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
fn a_pair_that_has_not_begun_and_becomes_three_never_begins() {
    // R-JOIN-1: one of the two has consented to an epoch of the two.
    must_be_well(
        1_006_501_981,
        "package b 1
         package a 3
         split a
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
fn a_machine_that_a_slow_switch_restarts_is_tried_again() {
    // Its failures end with its boot.
    must_be_well(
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
fn questions_pile_up_before_a_voter_whose_disk_hangs_and_each_is_answered_with_the_log() {
    // R-LEDGER-2
    must_be_well(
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
fn a_node_asks_only_one_without_a_vote_to_let_it_in_since_that_one_beats_first() {
    // R-JOIN-3
    must_be_well(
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
fn the_next_dc_brings_back_what_a_refused_node_said_before_it_had_stopped() {
    // R-WIRE-6
    must_be_well(
        7_100_355_589,
        "package a 2
         start a
         start b
         start c
         power-cycle a
         run 1495719us
         kill b
         run 1196045us
         package c 1
         kill c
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
