//! Tests that run whole daemons and supervisors, each in its own network and mount namespaces, and observe them from
//! outside.
//!
//! This program re-executes itself as those processes, and needs a main thread that nothing else uses, so it has no
//! test harness. The tests need CAP_SYS_ADMIN and CAP_NET_ADMIN, and fail without them. As with a harness, they run
//! only with `--include-ignored`.

mod alerts;
mod disk;
mod interfaces;
mod leaks;
mod node;
mod roles;
mod running;
mod supervisor;

use std::process::ExitCode;
use std::time::Instant;

type Test = (&'static str, fn());

const TESTS: &[Test] = &[
    ("r_leave_2_a_killed_daemon_is_back_within_200_ms", supervisor::killed_daemon_is_restarted),
    ("a_daemon_that_has_lost_a_thread_does_not_keep_running", supervisor::panic_in_any_thread_restarts_the_daemon),
    ("r_lease_8_a_gate_that_was_left_behind_does_not_silence", supervisor::killed_with_a_gate_that_is_now_disabled),
    ("a_wrong_configuration_is_not_tried_again", supervisor::invalid_configuration_is_not_retried),
    ("a_state_directory_that_cannot_be_used_does_not_make_systemd_spin", supervisor::unusable_state_directory),
    ("a_state_of_another_program_is_not_tried_again", supervisor::state_of_another_program),
    ("r_leave_1_a_stop_right_after_the_start_is_orderly", supervisor::stop_right_after_start_is_orderly),
    ("r_ledger_3_heartbeats_go_on_while_the_disk_is_full", disk::heartbeats_continue_on_a_full_disk),
    ("an_alert_script_gets_all_variables_and_inherits_nothing", alerts::script_gets_all_variables),
    ("a_hung_alert_script_is_killed_and_delays_no_other", alerts::hung_script_is_killed),
    ("an_alert_test_reports_a_missing_receiver", alerts::missing_receiver_is_reported),
    ("a_foreign_user_is_refused", running::unauthorised_user_is_refused),
    ("a_reload_takes_effect_or_is_refused_whole", running::reload_is_applied_or_refused_entirely),
    (
        "a_refused_option_lets_the_daemon_start_and_blocks_a_changed_file",
        running::unsupported_option_blocks_only_changed_files,
    ),
    ("a_reload_changes_log_environment_and_priority", running::reload_of_log_env_and_priority),
    ("a_reload_changes_heartbeat_paths_and_installs_the_gate", running::reload_of_paths_and_gate),
    ("a_thousand_reloads_leak_nothing", leaks::thousand_reloads),
    ("systemd_is_notified_of_start_liveness_and_stop", running::systemd_notifications),
    ("the_daemon_stays_small", running::memory_use),
    ("r_lease_8_the_gate_covers_new_interfaces", interfaces::gate_on_new_interfaces),
    ("a_firewall_change_causes_no_busy_loop_on_a_node_without_addresses", interfaces::firewall_without_addresses),
];

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    if let Some(("role", args)) = args.split_first().map(|(first, others)| (first.as_str(), others)) {
        return roles::run_role(args);
    }

    let names: Vec<&String> = args.iter().filter(|arg| !arg.starts_with('-')).collect();
    let selected = TESTS.iter().filter(|(name, _)| names.is_empty() || names.iter().any(|part| name.contains(*part)));
    if !args.iter().any(|arg| arg == "--include-ignored") {
        selected.for_each(|(name, _)| println!("test {name} ... ignored, needs root: ./run test"));
        return ExitCode::SUCCESS;
    }

    let mut failed = Vec::new();
    for (name, test) in selected {
        let started_at = Instant::now();
        let has_failed = std::panic::catch_unwind(test).is_err();
        println!(
            "test {name} ... {} <{:.3}s>",
            if has_failed { "FAILED" } else { "ok" },
            started_at.elapsed().as_secs_f64()
        );
        failed.extend(has_failed.then_some(*name));
    }

    println!("\ntest result: {}. {} failed", if failed.is_empty() { "ok" } else { "FAILED" }, failed.len());
    if failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
