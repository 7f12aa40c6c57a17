//! Scripts that break while their service is running. Every operation uses new agents, as a restarted daemon would.

use crate::support::*;
use crate::units::{site_with_units, unit_request};
use hearth_agents::process::procfs;
use hearth_types::{OpAction, OpOutcome, OpRequest};
use nix::sys::signal::Signal;
use std::fs;
use std::os::unix::fs::PermissionsExt;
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
    assert_eq!(site.run(request(OpAction::Monitor)).await, OpOutcome::Ok);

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

/// Harm: a move kills a healthy service, and then starts it nowhere, because its script has broken since the start.
#[tokio::test]
async fn service_with_a_broken_script_is_stopped_when_its_processes_have_exited() {
    let body = r#"case $1 in
start) setsid sleep 600 >/dev/null 2>&1 & : >"$SITE/up" ;;
status) [ -e "$SITE/up" ] && echo running || echo stopped ;;
"#;
    for first_lines in ["#!/bin/sh", "#!/bin/sh\n. /no/such/settings", "#!/no/such/shell"] {
        let site = TestSite::new();
        site.write_script("db", &format!("{body}esac"));
        assert_eq!(site.run(heartbeat_request(OpAction::Start, "db", &[])).await, OpOutcome::Ok);
        write_program(&site.dir.path().join("resource.d/db"), &format!("{first_lines}\n{body}"));
        for action in [OpAction::Stop, OpAction::Probe] {
            let expected = if action == OpAction::Stop { OpOutcome::Ok } else { OpOutcome::NotRunning };
            assert_eq!(site.run(short_request(action, "db")).await, expected, "{first_lines}");
            assert!(site.processes().is_empty(), "{first_lines}");
        }
    }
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
