//! Tests of state queries that fail. A failed query must never result in "stopped", nor in "not installed", which
//! counts as stopped after a probe.

use crate::namespaces::run_in_namespaces;
use crate::support::*;
use crate::units::{site_with_units, spawn_in_cgroup, unit_request};
use hearth_agents::process::procfs;
use hearth_types::{OpAction, OpOutcome, OpRequest};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use std::fs;
use std::time::Duration;

/// An init script that leaves everything to systemd, as those of Debian do.
pub const SYSTEMD_WRAPPER_SCRIPT: &str = r#"case $1 in
status) echo asked >>"$SITE/status"; systemctl show - db.service | grep -q ActiveState=active && echo running || exit 3 ;;
*) systemctl $1 db.service ;;
esac"#;

#[track_caller]
fn assert_may_be_active(outcome: &OpOutcome, case: &str) {
    assert!(matches!(outcome, OpOutcome::Failed { code: None, .. }), "{case}: {outcome:?}");
}

fn with_short_timeout(request: OpRequest) -> OpRequest {
    with_timeout(request, Duration::from_millis(300))
}

/// Harm: systemd does not respond, the stop counts as done, and the unit runs on two nodes.
#[tokio::test]
async fn unit_may_be_active_while_systemd_is_unresponsive() {
    let site = site_with_units(&[("db.service", "ActiveState=active"), ("web.service", "ActiveState=active")]);
    site.write_init_script("db", SYSTEMD_WRAPPER_SCRIPT);
    fs::write(site.file("silent"), "").expect("a file");
    for action in [OpAction::Probe, OpAction::Stop] {
        for name in ["systemd:web", "web", "db"] {
            let outcome = site.run(with_timeout(unit_request(action, name), Duration::from_secs(2))).await;
            assert_may_be_active(&outcome, &format!("{action} {name}"));
        }
    }
}

/// Harm: an overloaded node is fenced for a failed stop, although systemd would have responded within the stop's timeout.
#[tokio::test]
async fn a_slow_systemd_has_the_time_of_the_operation() {
    let site = site_with_units(&[("db.service", "ActiveState=inactive")]);
    fs::write(site.file("overloaded"), "").expect("a file");
    let stop = with_timeout(unit_request(OpAction::Stop, "systemd:db"), Duration::from_secs(60));
    assert_eq!(site.run(stop).await, OpOutcome::Ok);
}

#[tokio::test]
async fn stop_fails_if_systemd_becomes_unresponsive() {
    for name in ["systemd:db", "db"] {
        let site = site_with_units(&[("db.service", "ActiveState=active")]);
        site.write_init_script("db", SYSTEMD_WRAPPER_SCRIPT);
        fs::write(site.file("hangs"), "").expect("a file");
        let outcome = site.run(with_timeout(unit_request(OpAction::Stop, name), Duration::from_secs(3))).await;
        assert_may_be_active(&outcome, name);
    }
}

/// Harm: a standby reports that nothing runs there, while systemd is running the service or is about to.
#[tokio::test]
async fn a_probe_finds_a_unit_that_is_not_active_but_has_not_stopped() {
    let cases = [
        "ActiveState=activating\nSubState=auto-restart",
        "ActiveState=maintenance",
        "ActiveState=inactive\nJob=7\nActiveEnterTimestampMonotonic=1",
        "ActiveState=inactive\nConsistsOf=db@a.service\nWants=db@a.service",
    ];
    for state in cases {
        let site = site_with_units(&[("db.service", state), ("db@a.service", "ActiveState=active")]);
        site.write_init_script("db", "exit 3");
        for name in ["systemd:db", "db"] {
            let outcome = site.run(with_short_timeout(unit_request(OpAction::Probe, name))).await;
            assert!(
                !matches!(outcome, OpOutcome::NotRunning | OpOutcome::Failed { code: Some(5), .. }),
                "{name} {state}"
            );
        }
    }
    let site = site_with_units(&[("db.service", "LoadState=not-found\nActiveState=active")]);
    assert_eq!(site.run(unit_request(OpAction::Probe, "db")).await, OpOutcome::Ok, "its file was removed");
}

/// Harm: the script's stop fails or does nothing, its status says "stopped", and the unit keeps running.
#[tokio::test]
async fn an_init_script_has_not_stopped_while_its_unit_is_running() {
    let stop = async |script| {
        let site = site_with_units(&[("db.service", "ActiveState=active\nSubState=running")]);
        site.write_init_script("db", script);
        assert_may_be_active(&site.run(with_short_timeout(lsb_request(OpAction::Stop, "db"))).await, script);
    };
    tokio::join!(stop("exit 1"), stop("[ $1 = stop ] || exit 3"));
}

/// Harm: a package is removed under a running service, and another node starts a second instance.
#[tokio::test]
async fn uninstalled_service_with_processes_does_not_count_as_stopped() {
    let site = TestSite::new();
    site.write_init_script(
        "db",
        "case $1 in start) setsid sleep 600 >/dev/null 2>&1 & ;; status) kill -0 $$ && echo running ;; esac",
    );
    assert_eq!(site.run(lsb_request(OpAction::Start, "db")).await, OpOutcome::Ok);
    site.write_init_script("db", "exit 5");
    assert_may_be_active(&site.run(lsb_request(OpAction::Probe, "db")).await, "the program is gone");
    fs::remove_file(site.dir.path().join("init.d/db")).expect("a script");
    assert_may_be_active(&site.run(lsb_request(OpAction::Probe, "db")).await, "the script is gone");
}

#[tokio::test]
#[ignore = "needs root: ./run test"]
async fn a_masked_unit_with_processes_is_not_stopped() {
    let site = site_with_units(&[]);
    let (mut worker, path) = spawn_in_cgroup(&site);
    let state = format!("LoadState=masked\nActiveState=inactive\nControlGroup={path}\n");
    fs::write(site.file("db.service"), state).expect("a unit");
    let outcome = site.run(unit_request(OpAction::Probe, "systemd:db")).await;
    worker.kill().and_then(|()| worker.wait()).expect("the worker is killed");
    assert_may_be_active(&outcome, "masked");
}

/// Harm: hearthd runs out of file descriptors, sees no processes, and reports a running service as stopped.
#[test]
fn a_service_may_be_active_while_proc_cannot_be_read() {
    run_in_namespaces(&[], || (), async {
        let site = TestSite::new();
        site.write_init_script(
            "db",
            "case $1 in start) setsid sleep 600 >/dev/null 2>&1 & ;; status) echo running ;; esac",
        );
        assert_eq!(site.run(lsb_request(OpAction::Start, "db")).await, OpOutcome::Ok);

        let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).expect("a limit");
        setrlimit(Resource::RLIMIT_NOFILE, 0, hard).expect("a lower limit");
        let processes = procfs::list_processes();
        let mut outcomes = Vec::new();
        for (action, agent) in [(OpAction::Probe, "db"), (OpAction::Stop, "db"), (OpAction::Probe, "removed")] {
            outcomes.push(site.run(lsb_request(action, agent)).await);
        }
        setrlimit(Resource::RLIMIT_NOFILE, soft, hard).expect("the former limit");

        assert!(processes.is_err());
        outcomes.iter().for_each(|outcome| assert_may_be_active(outcome, "no descriptors"));
    });
}
