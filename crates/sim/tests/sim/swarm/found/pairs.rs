//! Of pairs.

use super::must_be_well;

#[test]
fn of_two_that_had_both_gone_on_alone_both_win_and_fill_the_wire() {
    // R-LEDGER-6: a copy of B makes A begin the comparison anew when B has won it.
    must_be_well(
        25412,
        "start a
         start b
         run 2699413us
         power-off b
         run 1106853us
         disk a slow
         run 971911us
         start b
         run 90734us
         pull a 0
         pull a 1
         run 1335752us
         clone b on
         run 516701us",
    );
}

#[test]
fn a_machine_that_was_let_in_and_is_found_to_have_an_older_disk_waits_for_ever() {
    // R-LEDGER-3: it comes back as a new member within the same run.
    must_be_well(
        24340,
        "start a
         run 2589301us
         switch b slow
         power-cycle b
         run 259253us
         disk a slow
         run 296857us
         clone b on
         run 4409999us
         start b
         run 3041083us",
    );
}

#[test]
fn an_owner_without_carrier_answers_because_a_look_did_not_see_its_address() {
    // R-MEM-7, R-TAKE-4: it was taken for gone, and nobody took it away.
    must_be_well(
        7014083,
        "start a
         start b
         run 13832us
         agent a 10.0.0.50 says it is stopped
         run 717933us
         pull a 0
         pull a 1
         run 986739us",
    );
}

#[test]
fn a_database_runs_twice_because_nobody_remembers_what_would_have_reset_its_machine() {
    // R-LEASE-7, R-TAKE-2: the record knows a watchdog as soon as it is armed, or the next run of the other daemon does not.
    must_be_well(
        9003277,
        "start a
         start b
         run 100000us
         freeze a
         kill b
         start b
         run 3807956us",
    );
}

#[test]
fn who_lost_its_state_starts_what_a_machine_that_hangs_runs_until_its_watchdog_resets_it() {
    // R-LEASE-7: nobody has told it of that watchdog, so it counts on one like its own.
    for (seed, story) in [
        (9200022802, "start a\nstart b\nrun 1250ms\nlose-state a\nfreeze b\nrun 2790023us\nkill b\nrun 3206569us"),
        (9300009096, "start a\nstart b\nrun 270133us\nlose-state b\nfreeze a\nrun 2443974us\nkill a\nrun 10517448us"),
    ] {
        must_be_well(seed, story);
    }
}

#[test]
fn who_comes_up_alone_judges_by_what_is_decided_and_acts_by_what_it_has_accepted() {
    // R-LEDGER-5: the watchdog of a stands in an entry that b has accepted, and nobody has decided.
    must_be_well(
        9200019982,
        "start a
         start b
         run 156250us
         kill b
         run 5918637us
         switch b slow
         power-cycle b
         run 240714us
         agent a web fails to stop
         pull a 0
         pull a 1
         run 2544714us
         kill a
         run 42916us
         start a
         run 912289us
         wrong-key a on
         kill a
         start a
         run 953137us
         split a
         run 2275732us",
    );
}

#[test]
fn who_says_that_it_runs_nothing_still_answers_for_an_address() {
    // R-LEASE-8: without a record there is no right to any, whatever an agent says of it.
    must_be_well(
        9200027722,
        "start a
         start b
         run 632414us
         power-off a
         run 625839us
         lose-state b
         cut b a 0
         agent b 10.0.0.51 says it is stopped
         start b
         start a
         run 284878us",
    );
}

#[test]
fn a_daemon_that_does_not_speak_the_version_of_the_other_one_takes_it_for_dead() {
    // R-MEM-6
    must_be_well(
        9300006785,
        "start a
         start b
         run 246754us
         lose-state b
         wrong-key a on
         kill a
         start a
         package b 1
         start b
         run 2117572us",
    );
}

#[test]
fn a_machine_that_ran_alone_boots_and_starts_what_the_other_one_still_stops() {
    // R-MEM-8: that one has another list of nodes, and went on in the epoch of before.
    must_be_well(
        9955003663,
        "start a
         start b
         run 228137us
         list b a b c
         split b
         run 689555us
         power-off a
         run 167399us
         list a a b c",
    );
}

#[test]
fn two_owners_of_whom_one_would_have_founded_no_epoch_are_told() {
    // R-LEDGER-6: its ha.cf lists a machine more, both reach the ping node, and its cable goes before the split heals.
    must_be_well(
        9910009303,
        "start a
         start b
         run 2334084us
         list b a b c
         run 138769us
         split b
         run 594619us
         pull b 0
         run 405673us",
    );
}

#[test]
fn two_owners_because_the_other_one_went_on_alone_and_does_not_hear_who_thaws() {
    // R-MEM-5: its name was used twice, and it hears nobody yet when deadtime of listening is over.
    must_be_well(
        9935000376,
        "start a
         start b
         run 194837us
         freeze b
         run 853856us
         thaw b
         clone b on
         run 65680us
         freeze a
         run 517778us",
    );
}

#[test]
fn nothing_runs_because_one_of_two_forgot_the_cluster_and_founded_another_with_a_third() {
    // R-LEDGER-6: who remembers has no majority any more, and the new one waits for what may run there.
    must_be_well(
        9960010916,
        "start a
         start b
         run 2671265us
         lose-state b
         pull a 1
         list b a b c
         pull a 0
         start b
         run 1606079us",
    );
}

#[test]
fn two_databases_because_what_a_machine_ran_before_it_lost_its_state_hid_what_it_runs_since() {
    // R-TAKE-1: it had gone on alone meanwhile, and the other one had been off.
    must_be_well(
        1001019552,
        "start a
         start b
         run 1250000us
         kill b
         run 1169792us
         start b
         run 59364us
         kill a
         run 88620us
         power-off a
         run 516267us
         lose-state b",
    );
}

#[test]
fn who_is_restarted_with_a_longer_list_keeps_what_a_disk_lock_and_its_watchdog_give_the_other_one() {
    // R-TAKE-2: its file names no tiebreaker any more, and the other one goes by that.
    must_be_well(
        1003024551,
        "start a
         start b
         list b a b c
         run 84719us
         kill b
         start b
         split b
         run 8644810us",
    );
}

#[test]
fn who_gets_its_ping_nodes_back_starts_what_the_other_one_has_taken_meanwhile() {
    // R-LEASE-5: the first answer comes before the first heartbeat.
    must_be_well(
        1_005_503_935,
        "start a
         start b
         run 2516810us
         cut a b 0
         cut a b 1
         run 48230us
         ping b off
         run 14906us
         freeze a
         run 9013661us",
    );
}

#[test]
fn a_thawed_owner_takes_its_address_back_beside_one_that_it_cannot_read() {
    // R-MEM-6: the wire cannot show that the other one has it.
    must_be_well(
        1_005_038_031,
        "start b
         run 2503134us
         cut b a 0
         freeze b
         wrong-key a on
         start a
         run 2843826us
         thaw b
         run 979081us",
    );
}

#[test]
fn a_thawed_owner_takes_its_address_back_before_it_counts_the_other_one_as_silent() {
    // R-MEM-6
    must_be_well(
        1_007_024_115,
        "start a
         start b
         run 312500us
         freeze b
         run 2337079us
         cut b a 0
         thaw b
         wrong-key a on
         kill a
         start a
         run 827738us",
    );
}

#[test]
fn a_stop_is_never_believed_by_a_record_from_a_disk_that_was_put_back() {
    // R-TAKE-1
    must_be_well(
        2_000_029_783,
        "start a
         start b
         run 625000us
         power-cycle b
         run 39491us
         loss 1 50
         standby a
         run 11493us
         freeze a
         run 20369us
         kill a
         backup b
         start a
         run 435098us
         split a
         power-off b
         restore b
         start b
         run 1718270us",
    );
}

#[test]
fn a_script_is_taken_from_a_machine_whose_last_heartbeat_did_not_know_of_its_watchdog() {
    // R-MEM-1
    must_be_well(
        4_100_386_670,
        "start a
         start b
         run 84719us
         kill b
         run 4746654us",
    );
}

#[test]
fn a_disk_that_hung_for_long_sends_every_repetition_at_once() {
    // R-LEDGER-8
    must_be_well(
        4_500_018_192,
        "start b
         start a
         run 48049us
         disk b hangs
         run 1197883us
         kill a
         run 9723734us
         split b
         run 502144us",
    );
}

#[test]
fn a_move_is_answered_when_its_only_target_is_lost() {
    must_be_well(
        7_019_520,
        "start a
         start b
         run 86900us
         standby b",
    );
}

#[test]
fn both_daemons_restart_at_once_without_restarting_a_service() {
    must_be_well(
        7_008_241,
        "start a
         run 157us
         start b
         run 3881044us
         kill a
         kill b",
    );
}
