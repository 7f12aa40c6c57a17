//! Scripts whose `status` is silent, constant or wrong, and init scripts that delegate to systemd, which a mock
//! `systemctl` simulates.

use crate::support::*;
use hearth_agents::process::procfs;
use hearth_types::{OpAction, OpOutcome, OpRequest};
use nix::sys::signal::Signal;
use std::time::Duration;

/// Returns a script with working start and stop actions, whose status action runs the shell code `status`.
fn script_with_status(status: &str) -> String {
    format!(
        "for it; do :; done; case $it in start) echo start >>\"$SITE/calls\"; : >\"$SITE/on\" ;; \
         stop) echo stop >>\"$SITE/calls\"; rm -f \"$SITE/on\" ;; *) {status} ;; esac"
    )
}

/// Harm: a running service is restarted endlessly, because its script has no usable status action.
#[tokio::test]
async fn service_without_a_usable_status_counts_as_running_after_its_start() {
    let site = TestSite::new();
    let statuses = [
        "",
        "echo 'Usage: db {start|stop}'; exit 1",
        "[ -e \"$SITE/on\" ] && echo up 3 days || echo off",
        "[ -e \"$SITE/on\" ] && echo gestartet || echo beendet",
        "kill -9 $$",
    ];

    let assert_lifecycle = async |request: fn(OpAction) -> OpRequest, status: &str| {
        assert_eq!(site.run(request(OpAction::Start)).await, OpOutcome::Ok, "{status}");
        // A probe by a restarted daemon, which has only the files in /run, must agree.
        for check in [OpAction::Monitor, OpAction::Probe] {
            assert_eq!(site.run(request(check)).await, OpOutcome::Ok, "{check} {status}");
        }
        assert_eq!(site.run(request(OpAction::Stop)).await, OpOutcome::Ok, "{status}");
        assert!(!site.file("on").exists());
    };

    for status in statuses {
        site.write_script("db", &script_with_status(status));
        assert_lifecycle(|action| heartbeat_request(action, "db", &[]), status).await;
    }

    site.write_script("db", &script_with_status(""));
    assert_eq!(site.run(heartbeat_request(OpAction::Probe, "db", &[])).await, OpOutcome::NotRunning);
    site.write_init_script("old", &script_with_status("echo 'Usage: old {start|stop}'; exit 3"));
    assert_lifecycle(|action| lsb_request(action, "old"), "usage").await;
    assert_eq!(site.run(lsb_request(OpAction::Probe, "old")).await, OpOutcome::NotRunning);
}

/// Harm: `start` does nothing (`ENABLED=no` in /etc/default), and the cluster reports the service as healthy.
#[tokio::test]
async fn start_without_effect_fails() {
    let site = TestSite::new();
    site.write_script("off", "[ $1 = status ] && echo stopped; exit 0");
    site.write_init_script("off", "[ $1 != status ] || exit 3");
    for request in [heartbeat_request(OpAction::Start, "off", &[]), lsb_request(OpAction::Start, "off")] {
        let error = failure_message(site.run(request).await);
        assert!(error.contains("start reported success, but the service is not running"), "{error}");
    }
}

/// Harm: a stop fails, the empty status output counts as "stopped", and another node starts the service too (R-TAKE-8).
#[tokio::test]
async fn failed_stop_without_a_status_is_not_confirmed() {
    let site = TestSite::new();
    site.write_script("db", "case $1 in stop) exit 1 ;; esac");
    assert_eq!(site.run(heartbeat_request(OpAction::Start, "db", &[])).await, OpOutcome::Ok);
    let stop = with_timeout(heartbeat_request(OpAction::Stop, "db", &[]), Duration::from_millis(400));
    assert!(failure_message(site.run(stop).await).contains("may still be active"));
}

/// Harm: the crash of a database goes unnoticed, because its script has no status action.
#[tokio::test]
async fn service_without_a_status_is_monitored_by_its_processes() {
    let site = TestSite::new();
    site.write_script(
        "db",
        "case $1 in start) setsid sleep 600 >/dev/null 2>&1 & ;; stop) exit 0 ;; status) echo ;; esac",
    );
    let request = |action| heartbeat_request(action, "db", &[]);
    assert_eq!(site.run(request(OpAction::Start)).await, OpOutcome::Ok);
    assert_eq!(site.run(request(OpAction::Monitor)).await, OpOutcome::Ok);
    procfs::signal_all(&site.processes(), Signal::SIGKILL);
    eventually("the service has exited", || site.processes().is_empty()).await;
    assert_eq!(site.run(request(OpAction::Monitor)).await, OpOutcome::NotRunning);

    // The stop action does nothing, but the remaining processes are killed anyway.
    assert_eq!(site.run(request(OpAction::Start)).await, OpOutcome::Ok);
    assert_eq!(site.run(request(OpAction::Stop)).await, OpOutcome::Ok);
    assert!(site.processes().is_empty());
}

/// Harm: a standby wrongly detects the service as running and stops the owner's instance, or an owner adopts a service
/// that was never started.
#[tokio::test]
async fn silent_exit_code_0_does_not_prove_that_a_service_is_running() {
    let site = TestSite::new();
    site.write_init_script("floating", &script_with_status("exit 0"));
    let request = |action| lsb_request(action, "floating");
    assert_eq!(site.run(request(OpAction::Probe)).await, OpOutcome::NotRunning);
    assert_eq!(site.run(request(OpAction::Start)).await, OpOutcome::Ok);
    assert_eq!(site.run(request(OpAction::Probe)).await, OpOutcome::Ok, "it was started here");
    assert_eq!(site.run(request(OpAction::Stop)).await, OpOutcome::Ok);
    assert_eq!(site.run(request(OpAction::Probe)).await, OpOutcome::NotRunning);
    assert_eq!(site.read_file("calls"), "start\nstop\n");
}

/// Harm: a standby keeps stopping a service that its script always reports as running, and no takeover ever starts it.
#[tokio::test]
async fn status_that_always_reports_running_is_distrusted_after_a_stop() {
    let site = TestSite::new();
    site.write_script("floating", &script_with_status("echo running"));
    let request = |action| heartbeat_request(action, "floating", &[]);
    assert_eq!(site.run(request(OpAction::Stop)).await, OpOutcome::Ok);
    assert_eq!(site.run(request(OpAction::Probe)).await, OpOutcome::NotRunning);
    assert_eq!(site.run(request(OpAction::Start)).await, OpOutcome::Ok);
    assert_eq!(site.run(request(OpAction::Monitor)).await, OpOutcome::Ok);
    assert_eq!(site.run(request(OpAction::Stop)).await, OpOutcome::Ok);
    assert_eq!(site.run(request(OpAction::Monitor)).await, OpOutcome::NotRunning);
    assert_eq!(site.read_file("calls"), "stop\nstart\nstop\n", "the start action runs despite the status");

    // Once the script is fixed, its status is trusted again.
    site.write_script("floating", &script_with_status("[ -e \"$SITE/on\" ] && echo running || echo stopped"));
    assert_eq!(site.run(request(OpAction::Start)).await, OpOutcome::Ok);
    std::fs::remove_file(site.file("on")).expect("the start action ran");
    assert_eq!(site.run(request(OpAction::Monitor)).await, OpOutcome::NotRunning);
}

/// Returns a site with a mock `systemctl` that keeps the state of each unit in a file. A unit with a `.work` file stops
/// after that many queries.
fn site_with_mock_systemd() -> TestSite {
    let mut site = TestSite::new();
    let tools = site.file("bin");
    std::fs::create_dir(&tools).expect("a directory");
    let systemctl = r#"case $1 in
show) shift 2; first=; for unit; do
        [ -z "$first" ] || echo; first=no
        if [ -e "$SITE/$unit.work" ]; then
          left=$(($(cat "$SITE/$unit.work") - 1)); echo $left >"$SITE/$unit.work"
          [ $left -gt 0 ] || { rm "$SITE/$unit" "$SITE/$unit.work"; echo clean >"$SITE/data"; }
        fi
        echo "Id=$unit"; cat "$SITE/$unit" 2>/dev/null || echo ActiveState=inactive
      done ;;
kill) echo "$*" >>"$SITE/killed"; shift 3; for unit; do rm -f "$SITE/$unit"; done ;;
esac"#;

    site.write_script("systemctl", &format!("SITE='{}'; {systemctl}", site.file("").display()));
    std::fs::copy(site.dir.path().join("resource.d/systemctl"), tools.join("systemctl")).expect("a program");
    site.scripts.systemd_dir = tools.clone();
    site.scripts.env.insert("PATH".into(), format!("{}:/usr/sbin:/usr/bin:/sbin:/bin", tools.display()));
    site
}

/// Harm: Debian's scripts exit with 0 for every action if the unit is masked, so the service seems healthy although
/// nothing is running.
#[tokio::test]
async fn masked_unit_does_not_count_as_running() {
    let site = site_with_mock_systemd();
    site.write_init_script("web", "exit 0");
    std::fs::write(site.file("web.service"), "LoadState=masked\nActiveState=inactive\n").expect("a unit");
    assert_eq!(site.run(lsb_request(OpAction::Probe, "web")).await, OpOutcome::NotRunning);
    let error = failure_message(site.run(lsb_request(OpAction::Start, "web")).await);
    assert!(error.contains("is not running") && error.contains("systemctl unmask"), "{error}");
}

/// Harm: the script's stop returns at once, and the database that is part of its unit is killed in its last checkpoint.
#[tokio::test]
async fn stop_waits_for_the_jobs_that_the_script_queued() {
    let site = site_with_mock_systemd();
    let jobs = r#"case $1 in
stop) echo ActiveState=inactive >"$SITE/db.service"; echo ActiveState=deactivating >"$SITE/db@main.service" ;;
status) grep -q =active "$SITE/db.service" || exit 3 ;;
esac"#;
    site.write_init_script("db", jobs);
    let activate_units = || {
        std::fs::write(site.file("db.service"), "ActiveState=active\nConsistsOf=db@main.service\n").expect("a unit");
        std::fs::write(site.file("db@main.service"), "ActiveState=active\n").expect("a unit");
    };

    activate_units();
    assert_eq!(site.run(lsb_request(OpAction::Probe, "db")).await, OpOutcome::Ok, "a unit is active");
    std::fs::write(site.file("db@main.service.work"), "7").expect("a number");
    let stopped = site.run_for_result(lsb_request(OpAction::Stop, "db")).await;
    assert_eq!((stopped.outcome, stopped.remark), (OpOutcome::Ok, None));
    assert_eq!(site.read_file("data"), "clean\n");

    // A unit that does not stop is signalled at the timeout, and the remark reports that.
    activate_units();
    let stopped =
        site.run_for_result(with_timeout(lsb_request(OpAction::Stop, "db"), Duration::from_millis(500))).await;
    assert_eq!(stopped.outcome, OpOutcome::Ok);
    assert!(stopped.remark.is_some_and(|remark| remark.contains("db@main.service")));
    assert_eq!(site.read_file("killed"), "kill --signal SIGTERM db@main.service\n");
}
