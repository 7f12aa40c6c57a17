//! Starts and stops that need longer than their timeout.

use crate::support::*;
use crate::units::site_with_units;
use crate::units_external::set_state;
use hearth_types::OpAction::{Start, Stop};
use hearth_types::{OpAction, OpOutcome, OpRequest};
use std::sync::Arc;
use std::time::Duration;

/// The default timeout in these tests. Each slow action needs a second longer than it.
const TIMEOUT: Duration = Duration::from_millis(1500);

const SLOW_SCRIPT: &str = r#"case $1 in
start) timeout 2.5 sh -c 'while :; do :; done'; : >"$SITE/on" ;;
stop) sleep 2.5; rm -f "$SITE/on" ;;
status) [ -e "$SITE/on" ] && echo running || { echo stopped; exit 3; } ;;
esac"#;

/// Returns a site with the slow agents `script`, `systemd:db` and the init script `db`, which calls systemd.
fn slow_site() -> TestSite {
    let mut site = site_with_units(&[("db.service", "ActiveState=inactive")]);
    (site.scripts.default_timeouts.start, site.scripts.default_timeouts.stop) = (TIMEOUT, TIMEOUT);
    std::fs::write(site.file("slow"), "").expect("a file");
    site.write_script("script", SLOW_SCRIPT);
    site.write_init_script("db", crate::unknown::SYSTEMD_WRAPPER_SCRIPT);
    site
}

fn request(action: OpAction, agent: &str) -> OpRequest {
    with_timeout(heartbeat_request(action, agent, &[]), TIMEOUT)
}

/// Harm: a database is killed in its crash recovery again and again, or in its last checkpoint.
#[tokio::test]
async fn working_start_and_planned_stop_may_outlast_the_default_timeout() {
    let start_and_stop = async |agent| {
        let site = slow_site();
        set_state(&site, "db.service", "ActiveState=activating\nTimeoutStartUSec=15min");
        for action in [Start, Stop] {
            let result = site.run_for_result(request(action, agent)).await;
            assert_eq!((result.outcome, result.remark), (OpOutcome::Ok, None), "{action} {agent}");
        }
    };
    tokio::join!(start_and_stop("script"), start_and_stop("systemd:db"), start_and_stop("db"));
}

#[tokio::test]
async fn configured_timeout_is_obeyed_even_if_it_equals_the_default() {
    let start = async |agent: &str| {
        let mut site = slow_site();
        site.scripts.configured_timeouts = Arc::new([(agent.into(), Start)].into());
        let error = failure_message(site.run(request(Start, agent)).await);
        assert!(error.contains("`timeout start TIME RESOURCE` in ha.cf"), "{error}");
    };
    tokio::join!(start("script"), start("systemd:db"));
}

/// Harm: a hung service delays its own recovery for an hour.
#[tokio::test]
async fn stop_after_a_failure_is_killed_at_the_timeout() {
    let site = slow_site();
    site.write_script(
        "script",
        "case $1 in stop) sleep 600 ;; status) test -e /none && echo running || echo stopped ;; esac",
    );
    let mut stop = request(Stop, "script");
    stop.options.is_urgent = true;
    let remark = site.run_for_result(stop).await.remark.expect("the stop was forced");
    assert!(remark.contains("stop did not finish within") && remark.contains("`timeout stop TIME"), "{remark}");
}

/// Harm: the stop action only sends a signal, and the command that saves the service's data is killed as a leftover.
#[tokio::test]
async fn service_may_finish_its_shutdown_after_the_stop_action() {
    let mut site = slow_site();
    let serve = r#"trap 'trap : TERM; sleep 3 && echo whole >"$SITE/data"; exit' TERM; echo $$ >"$SITE/pid"; while :; do sleep 0.05; done"#;
    site.scripts.env.insert("SERVE".into(), serve.into());
    let body = r#"case $1 in
start) setsid sh -c "$SERVE" & ;;
stop) kill $(cat "$SITE/pid"); rm "$SITE/pid" ;;
status) [ -s "$SITE/pid" ] && echo running || echo stopped ;;
esac"#;
    site.write_script("script", body);
    assert_eq!(site.run(request(Start, "script")).await, OpOutcome::Ok);
    let stopped = site.run_for_result(request(Stop, "script")).await;
    assert_eq!((stopped.outcome, stopped.remark), (OpOutcome::Ok, None));
    assert_eq!(site.read_file("data"), "whole\n");
}

/// Harm: a script that waits for an unreachable server keeps its service down for an hour, beside a healthy node.
#[tokio::test]
async fn start_or_stop_after_a_fault_is_killed_if_it_only_waits() {
    let run = async |action: OpAction| {
        let site = slow_site();
        site.write_script("script", &format!("case $1 in {action}) while :; do sleep 0.5; done ;; status) test -e /none && echo running || echo stopped ;; esac"));
        let mut request = request(action, "script");
        request.options.follows_fault = true;
        site.run_for_result(request).await
    };
    let (start, stop) = tokio::join!(run(Start), run(Stop));
    assert!(failure_message(start.outcome).contains("seems to hang (see `timeout start TIME"));
    assert!(stop.remark.is_some_and(|remark| remark.contains("seems to hang")));
}

/// Harm: after a lost link, a database is killed while it is writing its buffers.
#[tokio::test]
async fn stop_after_a_fault_continues_while_it_works() {
    let site = slow_site();
    site.write_script("script", &SLOW_SCRIPT.replace("sleep 2.5", "timeout 3.5 sh -c 'while :; do :; done'"));
    let mut stop = request(Stop, "script");
    stop.options.follows_fault = true;
    let result = site.run_for_result(stop).await;
    assert_eq!((result.outcome, result.remark), (OpOutcome::Ok, None));
}

/// Harm: a site's script that calls `systemctl` is killed although the unit is within its own limit; or it waits for ever.
#[tokio::test]
async fn script_that_waits_for_a_unit_gets_the_limit_of_that_unit() {
    let start = async |timeout: &str| {
        let site = slow_site();
        let body = SLOW_SCRIPT.replace("timeout 2.5 sh -c 'while :; do :; done'", "systemctl start db.service");
        site.write_script("script", &body);
        set_state(&site, "db.service", &format!("ActiveState=activating\nTimeoutStartUSec={timeout}"));
        site.run(request(Start, "script")).await
    };
    let (unlimited, limited) = tokio::join!(start("infinity"), start("15min"));
    assert!(failure_message(unlimited).contains("seems to hang"));
    assert_eq!(limited, OpOutcome::Ok);
}

/// Harm: systemd waits for ever for a unit without a timeout; or Hearth interrupts a unit within its own limit.
#[tokio::test]
async fn idle_unit_is_waited_for_only_within_a_finite_timeout() {
    let start = async |agent, timeout: &str| {
        let site = slow_site();
        set_state(&site, "db.service", &format!("ActiveState=activating\nTimeoutStartUSec={timeout}"));
        site.run(request(Start, agent)).await
    };
    let (unlimited, limited) = tokio::join!(start("systemd:db", "infinity"), start("systemd:db", "15min"));
    assert!(failure_message(unlimited).contains("seems to hang"));
    assert_eq!(limited, OpOutcome::Ok);
}
