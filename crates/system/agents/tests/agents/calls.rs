//! How scripts are launched, and how often.

use crate::support::*;
use hearth_agents::process::run_program;
use hearth_types::OpAction::{Monitor, Probe, Start, Stop};
use hearth_types::{OpAction, OpOutcome};
use std::time::Duration;

/// The operations on a node that is a backup, becomes the owner, and hands the service over again.
const LIFECYCLE: [(OpAction, OpOutcome); 7] = [
    (Probe, OpOutcome::NotRunning),
    (Probe, OpOutcome::NotRunning),
    (Start, OpOutcome::Ok),
    (Monitor, OpOutcome::Ok),
    (Probe, OpOutcome::Ok),
    (Stop, OpOutcome::Ok),
    (Probe, OpOutcome::NotRunning),
];

/// Runs the lifecycle, and returns the words that the script has written to `$SITE/calls`.
async fn run_lifecycle(site: &TestSite, case: &str) -> String {
    std::fs::write(site.file("calls"), "").expect("a file");
    for (action, outcome) in LIFECYCLE {
        assert_eq!(site.run(heartbeat_request(action, "job", &[])).await, outcome, "{action}: {case}");
    }
    site.read_file("calls").split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Harm: a service starts but can never stop, or a hook or fence agent never runs.
#[tokio::test]
async fn program_without_an_interpreter_line_runs_in_a_shell() {
    let site = TestSite::new();
    let path = site.dir.path().join("resource.d/job");
    let body = r#"case $1 in start) : >"$SITE/on" ;; stop) rm "$SITE/on" ;; status) [ -e "$SITE/on" ] && echo running ;; esac"#;
    write_program(&path, body);
    run_lifecycle(&site, body).await;

    write_program(&path, "echo \"got $1\"");
    let output = run_program(&path, vec!["a b".into()], Vec::new(), Duration::from_secs(20), &mut |_| ()).await;
    assert_eq!(output.expect("the program runs"), "got a b");
}

/// Harm: each status call restarts or stops the service, until systemd gives it up.
#[tokio::test]
async fn script_without_a_status_action_is_called_only_to_start_and_stop() {
    let bodies = [
        "exit 0",
        "echo OK",
        "if [ $1 = start ]; then echo up; else echo down; fi",
        "case $1 in start | stop) ;; *) echo 'usage: job start|stop'; exit 2 ;; esac",
        "case $1 in start | stop) ;; status) echo running ;; esac",
        "case $1 in start | stop) ;; status) echo stopped; exit 3 ;; esac",
    ];
    for body in bodies {
        for write in [TestSite::write_script, TestSite::write_init_script] {
            let site = TestSite::new();
            write(&site, "job", &format!("echo call >>\"$SITE/calls\"\n{body}"));
            assert_eq!(run_lifecycle(&site, body).await, "call call", "{body}");
        }
    }
}

/// A script that passes its action on cannot be judged by its source.
#[tokio::test]
async fn status_that_says_nothing_is_not_polled() {
    let site = TestSite::new();
    site.write_script("job", "note() { echo $1 >>\"$SITE/calls\"; }; note $1");
    assert_eq!(run_lifecycle(&site, "first").await, "status start status stop");
    assert_eq!(run_lifecycle(&site, "second").await, "status start stop", "as in Heartbeat");
}

/// Harm: a group cannot move, because a script that kills a process for every action fails the second time.
#[tokio::test]
async fn script_that_ignores_its_action_cannot_fail_to_stop() {
    let site = TestSite::new();
    site.write_script("job", "echo call >>\"$SITE/calls\"; mkdir \"$SITE/once\"");
    assert_eq!(run_lifecycle(&site, "mkdir").await, "call call");
}

/// Harm: a migration starts a running service again.
#[tokio::test]
async fn adopted_script_without_a_status_is_not_called() {
    let site = TestSite::new();
    site.write_script("job", "echo call >>\"$SITE/calls\"");
    let mut probe = heartbeat_request(Probe, "job", &[]);
    let result = site.run_for_result(probe.clone()).await;
    assert!(result.outcome == OpOutcome::NotRunning && result.remark.is_some(), "{result:?}");
    probe.options.presumes_running = true;
    assert_eq!(site.run(probe).await, OpOutcome::Ok);
    for action in [Monitor, Probe] {
        assert_eq!(site.run(heartbeat_request(action, "job", &[])).await, OpOutcome::Ok);
    }
    assert_eq!(site.read_file("calls"), "");
}

/// Harm: a script is emptied, for example on a full disk, and its stop then succeeds without stopping anything.
#[tokio::test]
async fn emptied_script_does_not_stop_a_running_service() {
    let site = TestSite::new();
    site.write_script("job", "[ $1 != status ] || echo running");
    assert_eq!(site.run(heartbeat_request(Probe, "job", &[])).await, OpOutcome::Ok);
    write_program(&site.dir.path().join("resource.d/job"), "");
    assert!(
        failure_message(site.run(heartbeat_request(Stop, "job", &[])).await).contains("no longer has a stop action")
    );
}

/// Harm: a service that starts at boot is given up on every node. Heartbeat never called its start.
#[tokio::test]
async fn start_may_fail_if_the_status_always_reports_running() {
    let site = TestSite::new();
    site.write_script("job", "case $1 in start) exit 1 ;; stop) ;; esac; echo OK");
    run_lifecycle(&site, "OK").await;
    site.write_script("other", "case $1 in start) exit 1 ;; stop) ;; esac");
    failure_message(site.run(heartbeat_request(Start, "other", &[])).await);
}
