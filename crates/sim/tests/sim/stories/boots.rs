//! A node that boots without its peer may be out of date, or may be behind a switch port that forwards nothing yet (R-MEM-12).

use super::script::{GROUPS, play, play_with_mutant};
use hearth_sim::Mutant;

const BOOT_A_BEHIND_SILENT_PORTS: &str = "power-off a; silence a 0; silence a 1; start a";

/// Returns the beginning of a scenario in which node a has run alone since node b shut down.
fn lone_owner(settings: &str) -> String {
    format!("cluster a b; {settings}; {GROUPS}; begin; stop b; unwatched 2s; power-off b")
}

#[test]
fn r_mem_12_a_reboot_behind_a_slow_port_does_not_start_a_second_instance() {
    let scenario = format!(
        "cluster a b; {GROUPS}; begin; stop a; run 2s; {BOOT_A_BEHIND_SILENT_PORTS}; run 50s; heal; run 4s; expect well;
         expect web started 1 on a; expect web started 1 on b; expect /srv started 1 on a; expect /srv started 1 on b"
    );
    play_with_mutant(Mutant::ForgetsDefaultRouter, "web was started 2 times on a", &scenario);
}

#[test]
fn r_mem_12_only_groups_without_data_start_after_a_minute_without_a_network() {
    for settings in ["", "unfenced_takeover yes", "stonith yes"] {
        play(&format!(
            "{}; router fails; power-off a; start a; run 58s; expect web nowhere; run 5s; expect web on a; run 10s;
             expect /srv nowhere; router works; run 2s; expect db on a",
            lone_owner(settings)
        ));
    }
}

#[test]
fn r_mem_12_a_node_that_ran_last_starts_alone_if_its_network_works_or_its_peer_is_off() {
    for settings in ["", "stonith yes", "default_router no; stonith yes; fence_agents yes"] {
        play(&format!("{}; power-off a; start a; run until db on a within 2s", lone_owner(settings)));
    }
}

#[test]
fn r_mem_12_without_a_router_only_data_waits_for_a_minute() {
    let booted = format!("{}; power-off a; start a; run 2s; expect web on a", lone_owner("default_router no"));
    play(&format!("{booted}; run 56s; expect /srv nowhere; run until db on a within 4s"));
    play(&format!("{booted}; confirm-off a b; run until db on a within 1s"));
}

#[test]
fn r_mem_12_a_node_that_ran_last_starts_once_its_port_forwards() {
    play(&format!(
        "{}; {BOOT_A_BEHIND_SILENT_PORTS}; run 30s; heal; run 450ms; expect web nowhere; run until db on a within 2s",
        lone_owner("")
    ));
}

#[test]
fn r_mem_12_an_operator_can_end_the_wait_for_the_network() {
    for (settings, delay) in [("", "5s"), ("", "65s"), ("stonith yes", "5s"), ("stonith yes", "65s")] {
        play(&format!(
            "{}; router fails; power-off a; start a; run {delay}; confirm-off a b; run until db on a within 2s; run 70s;
             expect well",
            lone_owner(settings)
        ));
    }
    play(&format!(
        "cluster a b; {GROUPS}; begin; power-off a; power-off b; router fails; start b; run 5s; confirm-off b a;
         run until db on b within 2s"
    ));
}

#[test]
fn r_mem_12_a_restart_of_the_daemon_beside_a_dead_router_stops_nothing() {
    for settings in ["", "stonith yes"] {
        play(&format!(
            "cluster a b; {settings}; {GROUPS}; begin; router fails; run 5s; stop b; run 2s; power-off b; kill a; run 50ms;
             start a; run 70s; expect well; expect /srv started 1 on a; expect web started 1 on a; dies a db; run 6s;
             expect db on a"
        ));
    }
}

#[test]
fn r_mem_12_a_former_owner_does_not_start_data_alone_without_consent() {
    let outage = "begin; power-off a; run 2s; power-off b; start a; run 5s";
    play(&format!(
        "cluster a b; {GROUPS}; {outage}; expect web on a; expect /srv nowhere; confirm-off a b; run 2s; expect db on a"
    ));
    play(&format!("cluster a b; {GROUPS}; {outage}; start b; run 5s; expect well; expect /srv on a"));
    play(&format!("cluster a b; unfenced_takeover yes; {GROUPS}; {outage}; expect db on a"));
}

#[test]
fn r_mem_12_a_new_node_does_not_start_data_alone() {
    play(&format!(
        "cluster a b; {GROUPS}; start a; run 5s; expect web on a; expect /srv nowhere; start b; run 5s; expect well"
    ));
}

#[test]
fn r_mem_12_a_node_that_left_a_running_peer_starts_no_data_alone_even_with_consent() {
    for settings in ["", "unfenced_takeover yes", "unfenced_takeover yes; tiebreaker ping"] {
        let left = format!(
            "cluster a b; {settings}; {GROUPS}; begin; stop a; run 2s; power-off a; power-off b; start a; run 70s"
        );
        let waiting =
            format!("{left}; expect web on a; expect /srv nowhere; power-off a; start a; run 5s; expect /srv nowhere");
        play(&format!("{waiting}; confirm-off a b; run 2s; expect db on a"));
        play(&format!("{waiting}; start b; run 6s; expect well; expect /srv on b; expect /srv started 1 on a"));
    }
}

#[test]
fn r_mem_12_a_node_that_has_learned_of_a_takeover_starts_no_data_alone_even_with_consent() {
    play(&format!(
        "cluster a b; unfenced_takeover yes; {GROUPS}; begin; split a; freeze a; run 1s; heal; run 100ms; thaw a; power-off b;
         run 8s; expect web on a; expect /srv nowhere; confirm-off a b; run until db on a within 1s"
    ));
}

#[test]
fn r_mem_12_the_loser_of_a_split_starts_no_data_alone_even_with_consent() {
    play(&format!(
        "cluster a b; unfenced_takeover yes; {GROUPS}; begin; split a; run 3s; heal; run 150ms; power-off a; run 8s;
         expect web on b; expect /srv nowhere; confirm-off b a; run until db on b within 1s"
    ));
}

#[test]
fn r_mem_12_consent_applies_again_once_the_node_has_rejoined() {
    play(&format!(
        "cluster a b; unfenced_takeover yes; {GROUPS}; begin; stop a; run 2s; start a; run 3s; power-off b; run 3s; expect db on a"
    ));
}

const FENCE_AGENTS: &str = "stonith yes; fence_agents yes";

#[test]
fn r_mem_12_a_fenced_node_that_ran_last_does_not_mount_the_disk_of_a_running_peer() {
    play(&format!(
        "cluster a b; {FENCE_AGENTS}; group a 10.0.0.50 Filesystem::/dev/sdb1::/srv::ext4 db; begin; stop b; run 2s; power-off b;
         power-off a; start b; run 3s; confirm-off b a; run 2s; split a; start a; run 70s; expect /srv on b; heal; run 5s;
         expect well; expect /srv started 1 on a; expect /srv started 1 on b"
    ));
}

#[test]
fn r_mem_12_a_fenced_node_that_ran_last_starts_if_nothing_suggests_a_running_peer() {
    for peer in ["", "switch b fails", "start b; kill b"] {
        play(&format!("{}; power-off a; {peer}; start a; run until db on a within 3s", lone_owner(FENCE_AGENTS)));
    }
}

#[test]
fn r_mem_12_only_data_keeps_waiting_for_a_peer_that_is_switched_on() {
    let waiting = format!(
        "{}; power-off a; start b; kill b; split a; start a; run 58s; expect web nowhere; run 5s; expect web on a;
         expect /srv nowhere",
        lone_owner(FENCE_AGENTS)
    );
    for remedy in ["power-off b", "confirm-off a b", "heal; start b"] {
        play(&format!("{waiting}; {remedy}; run until db on a within 12s"));
    }
}

#[test]
fn r_mem_12_failing_fence_agents_prove_nothing_while_no_machine_answers() {
    let settings = format!("{FENCE_AGENTS}; default_router no");
    play(&format!(
        "{}; power-off a; switch b fails; start a; run 58s; expect web nowhere; confirm-off a b; run until db on a within 2s",
        lone_owner(&settings)
    ));
}
