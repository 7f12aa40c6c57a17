//! Scripts whose `status` says nothing, always the same, or something else than what is; and init scripts that leave the work
//! to systemd, which a program of that name plays here.

use crate::support::*;
use hearth_agents::process::census;
use hearth_types::{OpAction, OpOutcome, OpRequest};
use nix::sys::signal::Signal;
use std::time::Duration;

/// A script that does its work, and whose status runs `status`.
fn work(status: &str) -> String {
    format!(
        "for it; do :; done; case $it in start) echo start >>\"$SITE/calls\"; : >\"$SITE/on\" ;; \
         stop) echo stop >>\"$SITE/calls\"; rm -f \"$SITE/on\" ;; *) {status} ;; esac"
    )
}

/// Harm: what runs is stopped and started for ever, because its script does not know the question.
#[tokio::test]
async fn what_runs_is_called_stopped_because_its_script_has_no_status() {
    let site = Site::new();
    let ways = [
        "",
        "echo 'Usage: db {start|stop}'; exit 1",
        "[ -e \"$SITE/on\" ] && echo up 3 days || echo off",
        "[ -e \"$SITE/on\" ] && echo gestartet || echo beendet",
        "kill -9 $$",
    ];
    let goes = async |order: fn(OpAction) -> OpRequest, status: &str| {
        assert_eq!(site.run(order(OpAction::Start)).await, OpOutcome::Ok, "{status}");
        // Also by the next daemon, which knows nothing but what lies in /run.
        for look in [OpAction::Monitor, OpAction::Probe] {
            assert_eq!(site.run(order(look)).await, OpOutcome::Ok, "{look} {status}");
        }
        assert_eq!(site.run(order(OpAction::Stop)).await, OpOutcome::Ok, "{status}");
        assert!(!site.file("on").exists());
    };
    for status in ways {
        site.script("db", &work(status));
        goes(|action| heartbeat(action, "db", &[]), status).await;
    }
    site.script("db", &work(""));
    assert_eq!(site.run(heartbeat(OpAction::Probe, "db", &[])).await, OpOutcome::NotRunning);
    site.init("old", &work("echo 'Usage: old {start|stop}'; exit 3"));
    goes(|action| lsb(action, "old"), "usage").await;
    assert_eq!(site.run(lsb(OpAction::Probe, "old")).await, OpOutcome::NotRunning);
}

/// Harm: `start` did nothing (`ENABLED=no` in /etc/default), and the cluster says that all is well.
#[tokio::test]
async fn a_start_that_did_nothing_passes_for_a_service_that_runs() {
    let site = Site::new();
    site.script("off", "[ $1 = status ] && echo stopped; exit 0");
    site.init("off", "[ $1 != status ] || exit 3");
    for order in [heartbeat(OpAction::Start, "off", &[]), lsb(OpAction::Start, "off")] {
        let said = message(site.run(order).await);
        assert!(said.contains("start reported success, but the service is not running"), "{said}");
    }
}

/// R-TAKE-8. Harm: a stop fails, the silence of the script passes for "stopped", and another machine starts it as well.
#[tokio::test]
async fn a_failed_stop_is_done_because_the_script_has_no_status() {
    let site = Site::new();
    site.script("db", "case $1 in stop) exit 1 ;; esac");
    assert_eq!(site.run(heartbeat(OpAction::Start, "db", &[])).await, OpOutcome::Ok);
    let stop = within(heartbeat(OpAction::Stop, "db", &[]), Duration::from_millis(400));
    assert!(message(site.run(stop).await).contains("may still be active"));
}

/// Harm: nobody sees that a database has died, because its script has no status.
#[tokio::test]
async fn a_service_whose_processes_have_ended_passes_for_one_that_runs() {
    let site = Site::new();
    site.script("db", "case $1 in start) setsid sleep 600 >/dev/null 2>&1 & ;; stop) exit 0 ;; status) echo ;; esac");
    let order = |action| heartbeat(action, "db", &[]);
    assert_eq!(site.run(order(OpAction::Start)).await, OpOutcome::Ok);
    assert_eq!(site.run(order(OpAction::Monitor)).await, OpOutcome::Ok);
    census::signal(&site.left(), Signal::SIGKILL);
    eventually("it ended", || site.left().is_empty()).await;
    assert_eq!(site.run(order(OpAction::Monitor)).await, OpOutcome::NotRunning);
    // Its stop does nothing: what it left is ended all the same.
    assert_eq!(site.run(order(OpAction::Start)).await, OpOutcome::Ok);
    assert_eq!(site.run(order(OpAction::Stop)).await, OpOutcome::Ok);
    assert!(site.left().is_empty());
}

/// Harm: a standby "finds it running" and stops what the owner runs; or an owner adopts what nobody ever started.
#[tokio::test]
async fn an_exit_code_of_0_without_a_word_passes_for_a_service_that_runs() {
    let site = Site::new();
    site.init("floating", &work("exit 0"));
    let order = |action| lsb(action, "floating");
    assert_eq!(site.run(order(OpAction::Probe)).await, OpOutcome::NotRunning);
    assert_eq!(site.run(order(OpAction::Start)).await, OpOutcome::Ok);
    assert_eq!(site.run(order(OpAction::Probe)).await, OpOutcome::Ok, "it was started here");
    assert_eq!(site.run(order(OpAction::Stop)).await, OpOutcome::Ok);
    assert_eq!(site.run(order(OpAction::Probe)).await, OpOutcome::NotRunning);
    assert_eq!(site.content("calls"), "start\nstop\n");
}

/// Harm: a standby stops for ever what its script goes on calling running, and no takeover ever starts it.
#[tokio::test]
async fn a_status_that_always_says_yes_is_believed_after_a_stop() {
    let site = Site::new();
    site.script("floating", &work("echo running"));
    let order = |action| heartbeat(action, "floating", &[]);
    assert_eq!(site.run(order(OpAction::Stop)).await, OpOutcome::Ok);
    assert_eq!(site.run(order(OpAction::Probe)).await, OpOutcome::NotRunning);
    assert_eq!(site.run(order(OpAction::Start)).await, OpOutcome::Ok);
    assert_eq!(site.run(order(OpAction::Monitor)).await, OpOutcome::Ok);
    assert_eq!(site.run(order(OpAction::Stop)).await, OpOutcome::Ok);
    assert_eq!(site.run(order(OpAction::Monitor)).await, OpOutcome::NotRunning);
    assert_eq!(site.content("calls"), "stop\nstart\nstop\n", "it is really started, whatever it says");
    // Mended, it is believed again.
    site.script("floating", &work("[ -e \"$SITE/on\" ] && echo running || echo stopped"));
    assert_eq!(site.run(order(OpAction::Start)).await, OpOutcome::Ok);
    std::fs::remove_file(site.file("on")).expect("it ran");
    assert_eq!(site.run(order(OpAction::Monitor)).await, OpOutcome::NotRunning);
}

/// A machine on which init scripts tell systemd what to do: `systemctl` keeps the state of each unit in a file, and one that has
/// work left has ended when it was looked at so many times.
fn with_systemd() -> Site {
    let mut site = Site::new();
    let tools = site.file("bin");
    std::fs::create_dir(&tools).expect("a directory");
    let control = r#"case $1 in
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
    site.script("systemctl", &format!("SITE='{}'; {control}", site.file("").display()));
    std::fs::copy(site.dir.path().join("resource.d/systemctl"), tools.join("systemctl")).expect("a program");
    site.scripts.systemd = tools.clone();
    site.scripts.env.insert("PATH".into(), format!("{}:/usr/sbin:/usr/bin:/sbin:/bin", tools.display()));
    site
}

/// Harm: Debian's scripts exit with 0 for everything when the unit is masked: all green, and nothing runs.
#[tokio::test]
async fn a_masked_unit_passes_for_a_service_that_runs() {
    let site = with_systemd();
    site.init("web", "exit 0");
    std::fs::write(site.file("web.service"), "LoadState=masked\nActiveState=inactive\n").expect("a unit");
    assert_eq!(site.run(lsb(OpAction::Probe, "web")).await, OpOutcome::NotRunning);
    let said = message(site.run(lsb(OpAction::Start, "web")).await);
    assert!(said.contains("is not running") && said.contains("systemctl unmask"), "{said}");
}

/// Harm: the script's stop returns at once, and the database that is part of its unit is killed in its last checkpoint.
#[tokio::test]
async fn a_stop_that_only_sent_jobs_is_done_before_they_are() {
    let site = with_systemd();
    let jobs = r#"case $1 in
stop) echo ActiveState=inactive >"$SITE/db.service"; echo ActiveState=deactivating >"$SITE/db@main.service" ;;
status) grep -q =active "$SITE/db.service" || exit 3 ;;
esac"#;
    site.init("db", jobs);
    let both = || {
        std::fs::write(site.file("db.service"), "ActiveState=active\nConsistsOf=db@main.service\n").expect("a unit");
        std::fs::write(site.file("db@main.service"), "ActiveState=active\n").expect("a unit");
    };
    both();
    assert_eq!(site.run(lsb(OpAction::Probe, "db")).await, OpOutcome::Ok, "a unit is active");
    std::fs::write(site.file("db@main.service.work"), "7").expect("a number");
    let stopped = site.result(lsb(OpAction::Stop, "db")).await;
    assert_eq!((stopped.outcome, stopped.remark), (OpOutcome::Ok, None));
    assert_eq!(site.content("data"), "clean\n");

    // One that does not end is ended when its time is over, and that is told.
    both();
    let stopped = site.result(within(lsb(OpAction::Stop, "db"), Duration::from_millis(500))).await;
    assert_eq!(stopped.outcome, OpOutcome::Ok);
    assert!(stopped.remark.is_some_and(|remark| remark.contains("db@main.service")));
    assert_eq!(site.content("killed"), "kill --signal SIGTERM db@main.service\n");
}
