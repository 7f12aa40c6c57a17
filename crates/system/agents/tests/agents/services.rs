//! The processes that a start leaves running: their output, their limits, and their complete removal by a stop.

use crate::support::*;
use hearth_agents::cancel::Cancel;
use hearth_agents::process::procfs;
use hearth_types::{OpAction, OpOutcome};
use nix::sys::signal::Signal;
use std::time::{Duration, Instant};

/// A script that starts `$SERVE` in a new session and environment, as `su -` does. `status` checks its pid.
const SERVICE_SCRIPT: &str = r#"case $1 in
start) env -i SITE="$SITE" setsid sh -c "$SERVE" & ;;
stop) kill $(cat "$SITE/pid"); exit 0 ;;
status) if kill -0 $(cat "$SITE/pid") 2>/dev/null; then echo running; else echo stopped; fi ;;
esac"#;

fn site_with_service(command: &str) -> TestSite {
    let mut site = TestSite::new();
    site.scripts.env.insert("SERVE".into(), command.into());
    site.write_script("service", SERVICE_SCRIPT);
    site
}

fn service_request(action: OpAction) -> hearth_types::OpRequest {
    heartbeat_request(action, "service", &[])
}

fn service_pid(site: &TestSite) -> i32 {
    site.read_file("pid").trim().parse().expect("a pid")
}

fn is_alive(pid: i32) -> bool {
    procfs::ProcessStat::try_read(pid).is_some_and(|stat| stat.is_alive())
}

/// Harm: a service is killed by SIGPIPE when it prints a line, or blocks for ever on a full pipe (R-LEAVE-2).
#[tokio::test]
async fn service_can_keep_writing_to_its_inherited_output() {
    // More than any pipe holds, line by line, and then all at once.
    let serve = r#"echo $$ >"$SITE/pid"; i=0
        while [ $i -lt 4000 ]; do echo "a line of seventy bytes, again and again, until any pipe is full: $i" || exit; i=$((i+1)); done
        head -c 3000000 /dev/zero || exit; : >"$SITE/wrote"; exec sleep 600"#;
    let site = site_with_service(serve);
    let started_at = Instant::now();
    assert_eq!(site.run(service_request(OpAction::Start)).await, OpOutcome::Ok);
    assert!(started_at.elapsed() < Duration::from_secs(5), "{:?}", started_at.elapsed());
    eventually("the service has written all its output", || site.file("wrote").exists()).await;
    assert!(is_alive(service_pid(&site)));
    assert_eq!(site.run(service_request(OpAction::Stop)).await, OpOutcome::Ok);
}

/// Harm: a slow start times out and another node starts the service. The leftover processes of the first start then
/// finish starting, and the service runs twice (R-TAKE-8).
#[tokio::test]
async fn abandoned_start_is_killed_even_in_another_session() {
    let slow_start = r#"case $1 in
start) setsid -w sh -c 'echo $$ >"$SITE/pid"; trap "" TERM; while [ ! -e "$SITE/go" ]; do sleep 0.05; done; : >"$SITE/serves"; sleep 600' ;;
status) [ -e "$SITE/serves" ] && echo running || echo stopped ;;
esac"#;
    let site = TestSite::new();
    site.write_script("service", slow_start);
    let error =
        failure_message(site.run(with_timeout(service_request(OpAction::Start), Duration::from_millis(500))).await);
    assert!(error.contains("start did not finish within"), "{error}");
    assert!(!is_alive(service_pid(&site)), "the timeout kills every process");
    std::fs::write(site.file("go"), "").expect("a file");

    // The same applies to a cancelled start.
    std::fs::remove_file(site.file("go")).expect("a file");
    std::fs::remove_file(site.file("pid")).expect("a file");
    let (handle, cancel) = Cancel::with_handle();
    let agents = site.agents();
    let running = tokio::spawn(async move { agents.run(service_request(OpAction::Start), cancel).await });
    eventually("the script has started", || !site.read_file("pid").is_empty()).await;
    handle.cancel();
    assert_eq!(running.await.expect("no panic").outcome, OpOutcome::Cancelled);
    assert!(!is_alive(service_pid(&site)), "the cancellation kills every process");
}

/// Harm: the disk is unmounted and the database starts elsewhere, while it is still writing its last pages on this node
/// (R-TAKE-8).
#[tokio::test]
async fn stop_waits_until_the_service_has_exited() {
    let serve =
        r#"trap 'sleep 1; echo whole >"$SITE/data"; exit' TERM; echo $$ >"$SITE/pid"; while :; do sleep 0.05; done"#;
    let site = site_with_service(serve);
    assert_eq!(site.run(service_request(OpAction::Start)).await, OpOutcome::Ok);
    let pid = service_pid(&site);
    let stopped = site.run_for_result(service_request(OpAction::Stop)).await;
    assert_eq!((stopped.outcome, stopped.remark), (OpOutcome::Ok, None), "no escalation was needed");
    assert_eq!(site.read_file("data"), "whole\n");
    assert!(!is_alive(pid));
}

/// Harm: a database that a signal has suspended delays its restart or move for the whole stop timeout, and is then
/// killed.
#[tokio::test]
#[ignore = "needs root: ./run test"]
async fn suspended_service_is_resumed_and_stops_cleanly() {
    let serve = r#"trap 'echo whole >"$SITE/data"; exit' TERM; echo $$ >"$SITE/pid"; while :; do sleep 0.05; done"#;
    let waiting_script = SERVICE_SCRIPT.replace("; exit 0", "; until [ -e \"$SITE/data\" ]; do sleep 0.05; done");
    let ocf_agent = waiting_script.replace("status) if", "status|monitor) if").replace("echo stopped", "exit 7");
    for convention in ["heartbeat", "ocf"] {
        let site = site_with_service(serve);
        site.write_script("service", &waiting_script);
        site.write_ocf_agent("service", &ocf_agent);
        let request =
            |action| heartbeat_request(action, if convention == "ocf" { "ocf:site:service" } else { "service" }, &[]);
        assert_eq!(site.run(request(OpAction::Start)).await, OpOutcome::Ok, "{convention}");
        eventually("the service is running", || !site.read_file("pid").is_empty()).await;
        let service = procfs::ProcessStat::try_read(service_pid(&site)).expect("a service");
        procfs::signal_all(&[service], Signal::SIGSTOP);
        eventually("the service is suspended", || {
            procfs::ProcessStat::try_read(service_pid(&site)).is_some_and(|stat| stat.state == 'T')
        })
        .await;

        let stopped = tokio::time::timeout(Duration::from_secs(15), site.run_for_result(request(OpAction::Stop))).await;
        let stopped = stopped.expect("the stop does not wait for a suspended process");
        assert_eq!((stopped.outcome, stopped.remark), (OpOutcome::Ok, None), "{convention}: no escalation was needed");
        assert_eq!(site.read_file("data"), "whole\n", "{convention}");
    }
}

/// Harm: an exported disk cannot be stopped, because the server that its agent calls is suspended by a signal. The
/// group stays down.
#[tokio::test]
#[ignore = "needs root: ./run test"]
async fn stop_resumes_another_suspended_service_that_it_waits_for() {
    let serve = r#"echo $$ >"$SITE/pid"; while :; do [ ! -e "$SITE/asked" ] || : >"$SITE/done"; sleep 0.05; done"#;
    let site = site_with_service(serve);
    site.write_ocf_agent("lun", r#"case $1 in stop) : >"$SITE/asked"; until [ -e "$SITE/done" ]; do sleep 0.05; done ;; monitor) exit 7 ;; esac"#);
    assert_eq!(site.run(service_request(OpAction::Start)).await, OpOutcome::Ok);
    eventually("the service is running", || !site.read_file("pid").is_empty()).await;
    procfs::signal_all(&[procfs::ProcessStat::try_read(service_pid(&site)).expect("a service")], Signal::SIGSTOP);
    eventually("the service is suspended", || {
        procfs::ProcessStat::try_read(service_pid(&site)).is_some_and(|stat| stat.state == 'T')
    })
    .await;

    let stop = site.run(heartbeat_request(OpAction::Stop, "ocf:site:lun", &[]));
    let stopped = tokio::time::timeout(Duration::from_secs(15), stop).await;
    assert_eq!(stopped.expect("the stop does not hang"), OpOutcome::Ok);
    assert_eq!(site.run(service_request(OpAction::Stop)).await, OpOutcome::Ok);
}

/// Harm: a database inherits hearthd's limit of 4096 open files and its protection from the OOM killer.
#[tokio::test]
async fn service_does_not_inherit_the_limits_of_the_daemon() {
    let site = site_with_service(
        r#"cat /proc/self/oom_score_adj >"$SITE/oom"; cat /proc/self/limits >"$SITE/limits"; echo $$ >"$SITE/pid"; exec sleep 600"#,
    );
    // Raise the score, which needs no privileges. The real daemon's score is lower than 0.
    std::fs::write("/proc/self/oom_score_adj", "7").expect("a score");
    assert_eq!(site.run(service_request(OpAction::Start)).await, OpOutcome::Ok);
    assert_eq!(site.read_file("oom"), "0\n");

    let limits = site.read_file("limits");
    let soft = |name: &str| {
        let line = limits.lines().find_map(|line| line.strip_prefix(name)).expect("a limit");
        line.split_whitespace().next().unwrap_or_default().to_owned()
    };
    assert_eq!(soft("Max realtime priority"), "0");
    assert!(soft("Max locked memory").parse::<u64>().is_ok_and(|bytes| bytes <= 8 << 20), "{limits}");
    assert_eq!(site.run(service_request(OpAction::Stop)).await, OpOutcome::Ok);
}
