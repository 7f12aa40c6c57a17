//! Switch ports that keep their link but forward nothing (R-MEM-11), and the comparison of epochs afterwards (R-LEDGER-6).

use super::script::{GROUPS, play, play_with_mutant};
use hearth_sim::Mutant;

const PAIR: &str = "cluster a b; group a 10.0.0.50 web";
const SILENCE_A: &str = "silence a 0; silence a 1";
const SILENCE_B: &str = "silence b 0; silence b 1";

#[test]
fn r_mem_11_an_owner_behind_a_silent_port_stops_its_groups() {
    for third_machine in ["default_router yes", "default_router no; ping_nodes yes"] {
        let scenario = format!(
            "{PAIR}; {third_machine}; begin; {SILENCE_A}; run 4s; expect event isolated of a; expect web on b;
             heal; run 4s; expect well; expect web started 1 on a; expect web started 1 on b; expect no overlap"
        );
        play_with_mutant(Mutant::HidesSilentPort, "a has been isolated since", &scenario);
    }
}

#[test]
fn r_mem_11_a_backup_node_behind_a_silent_port_takes_nothing_over() {
    let scenario = format!(
        "{PAIR}; begin; {SILENCE_B}; run 70s; heal; run 4s; expect well; expect web started 1 on a; expect web started 0 on b"
    );
    play_with_mutant(Mutant::HidesSilentPort, "web was started 1 times on b", &scenario);
}

#[test]
fn r_mem_11_a_node_behind_a_silent_port_fences_nobody() {
    for (fault, isolated, healthy) in [(SILENCE_A, "a", "b"), (SILENCE_B, "b", "a")] {
        play(&format!(
            "{PAIR}; stonith yes; begin; {fault}; run 8s; expect no event node-fenced of {healthy};
             expect event node-fenced of {isolated}; expect web on {healthy}"
        ));
    }
    let scenario = format!(
        "{PAIR}; stonith yes; begin; switch a fails; switch b fails; {SILENCE_A}; run 4s; switch b works; run 10s;
         expect no event node-fenced of b"
    );
    play_with_mutant(Mutant::HidesSilentPort, "a is isolated, and fences b", &scenario);
}

#[test]
fn r_mem_11_a_daemon_that_restarts_behind_a_silent_port_is_isolated_too() {
    play(&format!("{PAIR}; begin; {SILENCE_A}; kill a; start a; run 5s; expect web on b"));
}

#[test]
fn r_mem_11_data_stays_with_an_isolated_owner() {
    play(&format!(
        "cluster a b; {GROUPS}; begin; {SILENCE_A}; run 4s; expect /srv nowhere; expect web on b; heal; run 4s; expect well;
         expect /srv started 0 on b"
    ));
}

#[test]
fn r_mem_11_a_power_loss_fails_over_as_fast_with_a_router_as_without() {
    for router in ["default_router no", "default_router yes", "ping_nodes yes"] {
        play(&format!("{PAIR}; {router}; begin; watch 10.0.0.50; power-off a; run 2s; expect gap at most 600ms"));
    }
    play_with_mutant(Mutant::IgnoresProbePace, "failover time", &format!("{PAIR}; begin; power-off a; run 2s"));
}

#[test]
fn r_mem_11_a_router_that_failed_earlier_does_not_prevent_a_failover() {
    for protection in ["", "stonith yes"] {
        play(&format!(
            "{PAIR}; {protection}; begin; router fails; run 4s; power-off a; run until web on b within 3s; run 10s;
             expect web on b; expect no event isolated"
        ));
    }
}

/// Harm: the owner stops its groups when the backup node fails, because it blames its own port for a router that failed seconds before.
#[test]
fn r_mem_11_only_a_router_that_failed_just_before_the_peer_means_isolation() {
    for phase in (0..1000).step_by(200) {
        let begin = format!("{PAIR}; begin; run {phase}ms; router fails");
        play(&format!("{begin}; run 3100ms; power-off b; run 4s; expect no event isolated; expect web started 1 on a"));
        play(&format!("{begin}; run 900ms; {SILENCE_A}; run 4s; expect event isolated"));
    }
}

#[test]
fn r_mem_11_a_failing_router_does_not_disturb_a_healthy_pair() {
    play(&format!(
        "{PAIR}; begin; router fails; run 10s; router works; run 3s; expect no alarm; expect web started 1 on a"
    ));
}

#[test]
fn r_mem_11_a_slow_or_lossy_router_neither_prevents_a_failover_nor_stops_the_survivor() {
    for mode in ["slow", "lossy"] {
        play(&format!(
            "{PAIR}; begin; router {mode}; run 3s; power-off a; run until web on b within 1s; run 60s;
             expect no event isolated; expect web started 1 on b"
        ));
    }
}

#[test]
fn r_mem_11_a_pair_without_third_machines_behaves_as_in_a_split() {
    play(&format!(
        "{PAIR}; default_router no; begin; {SILENCE_A}; run 4s; expect no event isolated; expect web started 1 on b;
         heal; run 4s; expect well"
    ));
}

#[test]
fn r_mem_11_nothing_is_taken_over_when_the_whole_switch_returns() {
    for (protection, outage) in [("", "600ms"), ("", "5s"), ("stonith yes", "600ms"), ("stonith yes", "5s")] {
        // The router answers node b before the heartbeats of node a arrive.
        play(&format!(
            "{PAIR}; {protection}; begin; {SILENCE_A}; {SILENCE_B}; run {outage}; forward b 0; forward b 1; run {};
             heal; run 4s; expect well; expect web started 0 on b; expect no event node-fenced; expect no event permit",
            if outage == "5s" { "400ms" } else { "0ms" }
        ));
    }
}

#[test]
fn r_mem_11_a_node_takes_over_once_its_network_has_returned_without_the_peer() {
    play(&format!(
        "{PAIR}; begin; {SILENCE_B}; power-off a; run 5s; expect web nowhere; heal; run 450ms; expect web nowhere;
         run until web on b within 1s"
    ));
}

#[test]
fn r_mem_11_a_second_heartbeat_path_prevents_isolation() {
    play(&format!(
        "{PAIR}; begin; silence a 0; run 5s; expect no event isolated; heal; run 2s; expect web started 1 on a"
    ));
}

#[test]
fn r_mem_11_an_operator_can_overrule_the_isolation() {
    for protection in ["", "stonith yes"] {
        play(&format!(
            "{PAIR}; {protection}; begin; router fails; power-off a; run 5s; expect web nowhere; confirm-off b a;
             run until web on b within 2s; run 10s; expect web on b"
        ));
    }
}

#[test]
fn r_mem_11_a_lone_owner_resumes_when_its_router_returns() {
    play(&format!("{PAIR}; begin; power-off b; run 3s; router fails; run 5s; router works; run 2s; expect web on a"));
}

#[test]
fn r_mem_11_a_majority_needs_no_third_machine() {
    play(
        "cluster a b c; group a,b 10.0.0.50; begin; router fails; power-off a; run until 10.0.0.50 on b within 1s; run 5s;
         expect no event isolated",
    );
}

#[test]
fn r_mem_11_an_isolated_node_does_not_continue_without_quorum() {
    let cluster = "cluster a b c; quorum no; group a 10.0.0.50; begin";
    play(&format!(
        "{cluster}; silence c 0; silence c 1; run 5s; heal; run 4s; expect well; expect 10.0.0.50 started 0 on c;
         expect 10.0.0.50 started 1 on a"
    ));
    play(&format!("{cluster}; power-off a; power-off b; run until 10.0.0.50 on c within 2s"));
}

#[test]
fn r_ledger_6_the_side_that_was_isolated_loses() {
    // Both nodes have continued alone, and node a has the older epoch and had more resources.
    play(&format!(
        "{PAIR}; begin; split a; run 3s; {SILENCE_A}; run 5s; heal; run 4s; expect web on b; expect web started 1 on b"
    ));
    // Node a even has the stronger permit.
    play(&format!(
        "{PAIR}; begin; stop b; run 2s; {SILENCE_A}; run 4s; start b; run 4s; expect web on b; heal; run 4s; expect web on b;
         expect web started 1 on b"
    ));
}

#[test]
fn r_ledger_6_the_survivor_of_a_clean_stop_wins_against_the_node_that_left() {
    for (left, survivor) in [("a", "b"), ("b", "a")] {
        play(&format!(
            "{PAIR}; begin; stop {left}; run 2s; power-off {left}; split a; start {left}; run 4s; heal; run 4s;
             expect web on {survivor}; expect web started 1 on {survivor}"
        ));
    }
}

#[test]
fn r_ledger_6_the_side_that_is_using_data_wins_against_one_with_more_links() {
    play(&format!(
        "cluster a b; ping_nodes yes; {GROUPS}; begin; split a; run 3s; pull a 1; ping a off; run 1s; heal; run 400ms;
         plug a 1; ping a on; run 4s; expect well; expect /srv started 1 on a; expect web on a"
    ));
}
