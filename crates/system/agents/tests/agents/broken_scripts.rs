//! Scripts that break while their service is running. Every operation uses new agents, as a restarted daemon would.

use crate::support::*;
use crate::units::{site_with_units, unit_request};
use hearth_agents::process::procfs;
use hearth_types::{OpAction, OpOutcome, OpRequest, ResourceSpec};
use nix::sys::signal::Signal;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// A script for a resource without processes. Its status suits all three conventions.
const LUN_SCRIPT: &str = r#"case $1 in
start) : >"$SITE/mapped" ;;
stop) rm -f "$SITE/mapped" ;;
status) [ -e "$SITE/mapped" ] && echo running || { echo stopped; exit 3; } ;;
monitor) [ -e "$SITE/mapped" ] || exit 7 ;;
esac"#;

fn short_request(action: OpAction, agent: &str) -> OpRequest {
    with_timeout(heartbeat_request(action, agent, &[]), Duration::from_millis(450))
}

async fn assert_may_be_active(site: &TestSite, agent: &str, case: &str) {
    for action in [OpAction::Probe, OpAction::Stop, OpAction::Probe] {
        let outcome = site.run(short_request(action, agent)).await;
        // A probe that exits with 5 counts as stopped.
        let is_unknown = matches!(outcome, OpOutcome::Failed { code, .. } if code != Some(5));
        assert!(is_unknown, "{case}: {action}: {outcome:?}");
    }
}

/// Harm: a disk is mapped on two nodes, because a script that can neither stop nor check it counts as stopped.
#[tokio::test]
async fn started_resource_may_be_active_until_its_script_is_repaired() {
    let faults = [
        "#!/bin/sh\n. /no/such/settings",
        "#!/bin/sh\nexit 1",
        "#!/bin/sh\nexit 2",
        "#!/bin/sh\nexit 5",
        "#!/bin/sh\nexit 126",
        "#!/bin/sh\nno-such-tool",
        "#!/bin/sh\n[ $1 = stop ] && exec no-such-tool; no-such-tool && echo running || { echo stopped; exit 3; }",
        "#!/bin/sh\nkill -9 $$",
        "#!/no/such/shell\n",
        "not executable",
        "removed",
    ];
    for (directory, agent) in [("resource.d", "lun"), ("init.d", "lun"), ("ocf/resource.d/site", "ocf:site:lun")] {
        let site = TestSite::new();
        let path = site.dir.path().join(directory).join("lun");
        let repair = || {
            let _ = fs::remove_file(&path);
            write_program(&path, &format!("#!/bin/sh\n{LUN_SCRIPT}\n"));
        };
        repair();
        assert_eq!(site.run(heartbeat_request(OpAction::Start, agent, &[])).await, OpOutcome::Ok);
        for fault in faults {
            match fault {
                "removed" => fs::remove_file(&path).expect("the script"),
                "not executable" => fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).expect("a mode"),
                text => write_program(
                    &path,
                    &format!("{text}\n{LUN_SCRIPT}\n").replace("no-such-tool\n", "no-such-tool || exit\n"),
                ),
            }
            assert_may_be_active(&site, agent, &format!("{directory}: {fault}")).await;
        }
        repair();
        assert_eq!(site.run(heartbeat_request(OpAction::Stop, agent, &[])).await, OpOutcome::Ok);
        assert_eq!(site.run(heartbeat_request(OpAction::Probe, agent, &[])).await, OpOutcome::NotRunning);
    }
}

/// Harm: an init script with the name of a removed script confirms the stop of a service that it does not know.
#[tokio::test]
async fn script_with_the_same_name_takes_over_only_if_it_finds_the_service() {
    let site = TestSite::new();
    site.write_script("lun", LUN_SCRIPT);
    assert_eq!(site.run(heartbeat_request(OpAction::Start, "lun", &[])).await, OpOutcome::Ok);
    fs::remove_file(site.dir.path().join("resource.d/lun")).expect("the script");
    site.write_init_script("lun", &LUN_SCRIPT.replace("mapped", "other"));
    assert_may_be_active(&site, "lun", "another service").await;
    site.write_init_script("lun", LUN_SCRIPT);
    assert_eq!(site.run(heartbeat_request(OpAction::Stop, "lun", &[])).await, OpOutcome::Ok);
}

/// Harm: a healthy service is interrupted, or its node is fenced, because a file that its script reads is missing.
#[tokio::test]
async fn shell_error_in_a_monitor_is_not_a_failure_of_the_service() {
    let site = TestSite::new();
    site.write_script("lun", &format!(". \"$SITE/settings\"\n{LUN_SCRIPT}"));
    let request = |action| heartbeat_request(action, "lun", &[]);
    // A backup node lacks the file if it is on the shared disk.
    assert_eq!(site.run(request(OpAction::Probe)).await, OpOutcome::NotRunning);
    fs::write(site.file("settings"), "").expect("a file");
    assert_eq!(site.run(request(OpAction::Start)).await, OpOutcome::Ok);
    fs::remove_file(site.file("settings")).expect("a file");
    let monitored = site.run_for_result(request(OpAction::Monitor)).await;
    assert!(monitored.outcome == OpOutcome::Ok && monitored.remark.is_some(), "{monitored:?}");

    fs::write(site.file("settings"), "").expect("a file");
    fs::remove_file(site.file("mapped")).expect("a file");
    assert_eq!(site.run(request(OpAction::Monitor)).await, OpOutcome::NotRunning, "the status counts again");
}

/// Harm: a restarted daemon restarts a healthy service, because its script has broken since the start.
#[tokio::test]
async fn probe_finds_a_service_with_a_broken_script_by_its_processes() {
    let site = TestSite::new();
    let body = r#". "$SITE/settings"
case $1 in
start) setsid sleep 600 >/dev/null 2>&1 & : >"$SITE/up" ;;
status) [ -e "$SITE/up" ] && echo running || echo stopped ;;
esac"#;
    site.write_script("db", body);
    fs::write(site.file("settings"), "").expect("a file");
    assert_eq!(site.run(heartbeat_request(OpAction::Start, "db", &[])).await, OpOutcome::Ok);
    fs::remove_file(site.file("settings")).expect("a file");
    assert_eq!(site.run(heartbeat_request(OpAction::Probe, "db", &[])).await, OpOutcome::Ok);

    procfs::signal_all(&site.processes(), Signal::SIGKILL);
    eventually("the service has exited", || site.processes().is_empty()).await;
    assert_ne!(site.run(heartbeat_request(OpAction::Probe, "db", &[])).await, OpOutcome::Ok);
}

/// Starts a script that maps a volume and runs a server. `actions` are the other branches of its `case`.
async fn start_server_with_volume(actions: &str, request: impl Fn(OpAction) -> OpRequest) -> TestSite {
    let site = TestSite::new();
    let start = r#"start) : >"$SITE/mapped"; setsid sleep 600 >/dev/null 2>&1 & echo $! >"$SITE/pid" ;;"#;
    let is_up = r#"is_up() { grep -qs 'State:.[^Z]' "/proc/$(cat "$SITE/pid" 2>/dev/null || echo 0)/status"; }"#;
    site.write_script("db", &format!("{is_up}\ncase $1 in\n{start}\n{actions}\nesac"));
    assert_eq!(site.run(request(OpAction::Start)).await, OpOutcome::Ok);
    site
}

/// A status that checks only the server.
const SERVER_STATUS: &str = "status) is_up && echo running || echo stopped ;;";

fn db_request(action: OpAction) -> OpRequest {
    if action == OpAction::Stop { short_request(action, "db") } else { heartbeat_request(action, "db", &[]) }
}

fn with_spec(mut request: OpRequest, edit: impl FnOnce(&mut ResourceSpec)) -> OpRequest {
    edit(Arc::make_mut(&mut request.resource));
    request
}

/// Harm: a volume is active on two nodes, because the server on it was killed. Or a stateless service blocks its group.
#[tokio::test]
async fn killing_the_processes_of_a_broken_script_stops_only_a_stateless_service() {
    for text in ["#!/bin/sh\n. /no/such/settings", "#!/no/such/shell", "#!/bin/sh\nexit 1"] {
        for is_stateless in [false, true] {
            let request =
                |action| with_spec(db_request(action), |spec| spec.exclusive_objects.retain(|_| !is_stateless));
            let site = start_server_with_volume(SERVER_STATUS, request).await;
            write_program(
                &site.dir.path().join("resource.d/db"),
                &format!("{text}\ncase $1 in stop|status) ;; esac\n"),
            );
            match is_stateless {
                true => assert_eq!(site.run(request(OpAction::Stop)).await, OpOutcome::Ok, "{text}"),
                false => {
                    assert!(failure_message(site.run(request(OpAction::Stop)).await).contains("may still be active"));
                    assert_may_be_active(&site, "db", text).await;
                }
            }
            assert!(site.processes().is_empty(), "{text}");
        }
    }
}

/// Harm: a script that cannot run gets its healthy service stopped, or hides a crash.
#[tokio::test]
async fn script_that_cannot_run_is_reported_without_a_failure_of_its_service() {
    let faults: [fn(&Path); 3] = [
        |path| write_program(path, "#!/bin/sh\r\ncase $1 in stop|status) ;; esac\r\n"),
        |path| fs::set_permissions(path, fs::Permissions::from_mode(0o644)).expect("a mode"),
        |path| fs::remove_file(path).expect("the script"),
    ];
    for fault in faults {
        let site = start_server_with_volume(SERVER_STATUS, db_request).await;
        fault(&site.dir.path().join("resource.d/db"));
        let result = site.run_for_result(db_request(OpAction::Monitor)).await;
        assert!(result.outcome == OpOutcome::Ok && result.remark.is_some(), "{result:?}");
        procfs::signal_all(&site.processes(), Signal::SIGKILL);
        eventually("the service has exited", || site.processes().is_empty()).await;
        assert_ne!(site.run(db_request(OpAction::Monitor)).await, OpOutcome::Ok);
    }
}

/// Harm: the retry of a failed stop succeeds, because the first attempt has killed the processes.
#[tokio::test]
async fn failed_stop_of_a_script_without_a_status_stays_failed() {
    let site = start_server_with_volume("stop) exit 1 ;;", db_request).await;
    for _ in 0..2 {
        assert!(failure_message(site.run(db_request(OpAction::Stop)).await).contains("may still be active"));
    }
}

/// Harm: the stop hangs on its server, which is killed, and the volume stays active. Or such a service cannot fail over.
#[tokio::test]
async fn stop_that_hung_on_its_server_is_repeated_to_release_the_rest() {
    let stop = r#"stop) while is_up; do sleep 0.05; done; rm "$SITE/mapped" ;;"#;
    for (status, is_data) in [(SERVER_STATUS, false), (SERVER_STATUS, true), ("", false)] {
        let request = |action| with_spec(db_request(action), |spec| spec.is_declared_data = is_data);
        let site = start_server_with_volume(&format!("{stop}\n{status}"), request).await;
        assert_eq!(site.run(request(OpAction::Stop)).await, OpOutcome::Ok, "{status}");
        assert!(!site.file("mapped").exists(), "{status}");
    }
}

/// Harm: a volume that cannot be released counts as stopped, because the status checks only the server.
#[tokio::test]
async fn status_makes_up_for_a_failed_stop_only_without_data() {
    for is_data in [false, true] {
        let request = |action| with_spec(db_request(action), |spec| spec.is_declared_data = is_data);
        let site = start_server_with_volume(&format!("stop) exit 1 ;;\n{SERVER_STATUS}"), request).await;
        for _ in 0..2 {
            let outcome = site.run(request(OpAction::Stop)).await;
            assert_eq!(outcome == OpOutcome::Ok, !is_data, "{outcome:?}");
        }
    }
}

/// Harm: a database is killed in its last checkpoint, 5 s after its broken script has failed to stop it.
#[tokio::test]
async fn service_with_a_broken_script_gets_the_stop_timeout_to_exit() {
    let mut site = TestSite::new();
    let serve = r#"trap 'sleep 6 && echo whole >"$SITE/data"; exit' TERM; : >"$SITE/up"; while :; do sleep 0.05; done"#;
    site.scripts.env.insert("SERVE".into(), serve.into());
    let body = r#". "$SITE/settings"
case $1 in
start) setsid sh -c "$SERVE" >/dev/null 2>&1 & ;;
status) [ -e "$SITE/up" ] && echo running || echo stopped ;;
esac"#;
    site.write_script("db", body);
    fs::write(site.file("settings"), "").expect("a file");
    assert_eq!(site.run(db_request(OpAction::Start)).await, OpOutcome::Ok);
    fs::remove_file(site.file("settings")).expect("a file");
    let stop = with_timeout(db_request(OpAction::Stop), Duration::from_secs(60));
    assert!(failure_message(site.run(stop).await).contains("may still be active"));
    assert_eq!(site.read_file("data"), "whole\n");
}

/// Harm: a crashed service blocks its group, because its stop fails without a process, and its status is then silent.
#[tokio::test]
async fn crashed_service_is_stopped_although_its_script_does_not_confirm_that() {
    let site = TestSite::new();
    let body = r#"case $1 in
start) setsid sleep 600 >/dev/null 2>&1 & : >"$SITE/up" ;;
stop) rm "$SITE/up" ;;
status) [ -e "$SITE/up" ] && echo running ;;
esac"#;
    site.write_script("db", body);
    assert_eq!(site.run(heartbeat_request(OpAction::Start, "db", &[])).await, OpOutcome::Ok);
    fs::remove_file(site.file("up")).expect("a file");
    procfs::signal_all(&site.processes(), Signal::SIGKILL);
    eventually("the service has exited", || site.processes().is_empty()).await;
    assert_eq!(site.run(heartbeat_request(OpAction::Stop, "db", &[])).await, OpOutcome::Ok);
}

/// Harm: the stop command of a oneshot unit fails, systemd reports the unit as down, and another node maps the disk too.
#[tokio::test]
async fn unit_without_processes_may_be_active_after_its_stop_command_has_failed() {
    for name in ["systemd:lun", "lun"] {
        let site = site_with_units(&[("lun.service", "ActiveState=active\nSubState=exited")]);
        site.write_init_script("lun", "[ $1 != status ] || { grep =active \"$SITE/lun.service\" || exit 3; }");
        let set_state = |state| fs::write(site.file("lun.service"), format!("LoadState=loaded\n{state}\n"));
        assert_eq!(site.run(unit_request(OpAction::Probe, name)).await, OpOutcome::Ok);

        set_state("ActiveState=failed\nResult=exit-code\nActiveEnterTimestampMonotonic=1").expect("a unit");
        for action in [OpAction::Stop, OpAction::Probe] {
            let error = failure_message(site.run(unit_request(action, name)).await);
            assert!(error.contains("systemctl reset-failed lun.service"), "{name} {action}: {error}");
        }
        set_state("ActiveState=inactive").expect("a unit");
        assert_eq!(site.run(unit_request(OpAction::Stop, name)).await, OpOutcome::Ok, "{name}");
    }
}

/// Harm: systemd kills a storage server whose stop has failed, and its volumes stay active. Or a crash blocks the failover.
#[tokio::test]
async fn unit_with_data_may_be_active_after_its_stop_has_failed() {
    for (ending, has_stop_failed) in [
        ("Result=timeout\nExecMainCode=2\nExecMainStatus=9", true),
        ("Result=exit-code\nExecMainCode=2\nExecMainStatus=15", true),
        ("Result=exit-code\nExecMainCode=1\nExecMainStatus=3", false),
        ("Result=signal\nExecMainCode=2\nExecMainStatus=11", false),
    ] {
        for is_data in [false, true] {
            let site = site_with_units(&[("store.service", "ActiveState=active\nSubState=running")]);
            let request = |action| with_spec(unit_request(action, "systemd:store"), |it| it.is_declared_data = is_data);
            assert_eq!(site.run(request(OpAction::Probe)).await, OpOutcome::Ok);
            let state = format!("LoadState=loaded\nActiveState=failed\nActiveEnterTimestampMonotonic=1\n{ending}\n");
            fs::write(site.file("store.service"), state).expect("a unit");
            let outcome = site.run(request(OpAction::Stop)).await;
            assert_eq!(outcome != OpOutcome::Ok, is_data && has_stop_failed, "{ending}: {outcome:?}");
        }
    }
}
