//! Beside a machine whose packets come and cannot be read (R-MEM-6).

use super::must_rest_on;
use hearth_sim::Mutant;

#[test]
fn an_owner_that_was_cut_off_starts_its_database_again_beside_one_that_it_cannot_read() {
    // R-MEM-6
    must_rest_on(
        Mutant::IgnoresRefused,
        2_100_090_545,
        "start a
         start b
         run 99371us
         pull a 0
         pull a 1
         run 535346us
         wrong-key b on
         power-cycle b
         run 1440191us
         plug a 1
         run 753954us",
    );
}

#[test]
fn a_start_that_failed_is_not_tried_again_beside_a_peer_that_cannot_be_read() {
    // R-MEM-6
    must_rest_on(
        Mutant::IgnoresRefused,
        2_400_022_182,
        "start a
         start b
         run 25000us
         wrong-key a on
         kill a
         start a
         split b
         agent a nfs fails to start
         run 4107153us
         heal
         run 1093547us",
    );
}

#[test]
fn a_sole_voter_takes_refused_packets_for_forged_because_it_never_asks_for_their_sender() {
    // R-MEM-6
    must_rest_on(
        Mutant::IgnoresRefused,
        3_000_007_757,
        "start a
         start b
         run 473117us
         pull a 0
         wrong-key a on
         kill a
         start a
         run 770351us
         plug a 0
         pull b 0
         run 1235422us
         plug b 0
         run 728431us",
    );
}

#[test]
fn a_group_is_started_to_its_end_beside_a_peer_that_runs_it() {
    // R-MEM-6
    must_rest_on(
        Mutant::IgnoresRefused,
        4_000_148_977,
        "package a 5
         package b 5
         start a
         start b
         trouble a 300
         run 1012696us
         wrong-key b on
         kill b
         split a
         run 1403723us
         start b
         run 758279us
         heal
         run 1066533us",
    );
}

#[test]
fn a_start_that_a_slow_disk_held_back_is_carried_out_beside_such_a_peer() {
    // R-MEM-6, R-LEDGER-3
    must_rest_on(
        Mutant::IgnoresRefused,
        4_000_184_867,
        "start a
         start b
         run 9693us
         wrong-key a on
         kill a
         disk a slow
         start a
         split b
         run 4126970us
         heal
         run 770378us",
    );
}

#[test]
fn refused_packets_count_as_forged_before_their_sender_was_asked_for() {
    // R-MEM-6
    must_rest_on(
        Mutant::IgnoresRefused,
        4_500_010_205,
        "package b 2
         start a
         run 116874us
         start b
         run 2500000us
         clear a
         freeze b
         trouble a 300
         run 4705476us
         kill b
         disk b hangs
         kill a
         start a
         start b
         run 4865us
         wrong-key b on
         kill b
         start b
         run 748132us",
    );
}

#[test]
fn a_deaf_node_takes_what_it_once_failed_to_start_when_that_failure_is_forgotten() {
    // R-MEM-6
    must_rest_on(
        Mutant::SilenceAccuses,
        6_500_124_102,
        "package a 5
         package b 5
         start a
         start b
         run 444692us
         trouble b 300
         split a
         run 1051675us
         port b taken
         run 10059227us",
    );
}

#[test]
fn a_question_that_waits_for_a_disk_that_hangs_counts_as_unanswered() {
    // R-LEDGER-3
    must_rest_on(
        Mutant::AsksBehindWrites,
        7_000_043_263,
        "start a
         start b
         run 100000us
         kill a
         start a
         run 45356us
         disk a hangs
         run 466289us
         disk a fast
         wrong-key b on
         kill b
         start b
         run 5320182us",
    );
}
