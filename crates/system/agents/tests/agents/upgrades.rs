//! Services that the package manager stops, and starts again after their upgrade.

use crate::checks::check_request;
use crate::support::*;
use crate::units::{site_with_units, unit_request};
use crate::units_external::set_state;
use crate::unknown::SYSTEMD_WRAPPER_SCRIPT;
use hearth_agents::cancel::Cancel;
use hearth_agents::runner::Agents;
use hearth_agents::script::PackageManager;
use hearth_types::{AutoFailback, GroupSpec, OpAction, OpOutcome, OpRequest, ResourceModel};
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use std::fs::File;
use std::time::Duration;

const CRASHED: &str = "ActiveState=failed\nActiveExitTimestampMonotonic=9\nExecMainExitTimestampMonotonic=8";

fn just_started() -> String {
    let now = Duration::from(nix::time::ClockId::CLOCK_MONOTONIC.now().expect("a clock")).as_micros();
    format!("ActiveState=active\nActiveEnterTimestampMonotonic={now}")
}

fn failing_check() -> OpRequest {
    check_request(OpAction::Monitor, &["false"])
}

/// Returns the agents of a group that consists of `service` and a check.
fn agents(site: &TestSite, service: &OpRequest, max_wait: Duration) -> Agents {
    let resources = vec![(*service.resource).clone(), (*failing_check().resource).clone()];
    let groups = vec![GroupSpec { id: "g".into(), preferred_nodes: Vec::new(), resources }];
    let model = ResourceModel { groups, auto_failback: AutoFailback::Off, witnesses: Vec::new() };
    let mut packages = PackageManager::default().with_checks_of(&model);
    (packages.lock_files, packages.max_wait) = (vec![site.file("packages")], max_wait);
    site.agents().with_package_manager(packages)
}

/// Takes the package manager's lock, and returns a function that releases it.
fn hold_lock(site: &TestSite) -> impl FnOnce() {
    let file = File::create(site.file("packages")).expect("a file");
    let set = move |kind: libc::c_int| {
        let lock = libc::flock { l_type: kind as _, l_whence: 0, l_start: 0, l_len: 0, l_pid: 0 };
        fcntl(&file, FcntlArg::F_OFD_SETLK(&lock)).expect("a lock");
    };
    set(libc::F_WRLCK);
    move || set(libc::F_UNLCK)
}

async fn passes(agents: &Agents, request: &OpRequest) -> bool {
    agents.run(request.clone(), Cancel::never()).await.outcome == OpOutcome::Ok
}

/// Harm: the service is restarted in the middle of its upgrade, and the old program keeps running.
#[tokio::test]
async fn a_stop_is_no_failure_only_while_the_package_manager_is_working() {
    for name in ["systemd:db", "db"] {
        let site = site_with_units(&[]);
        site.write_init_script("db", SYSTEMD_WRAPPER_SCRIPT);
        let monitor = unit_request(OpAction::Monitor, name);
        let agents = agents(&site, &monitor, Duration::MAX);
        set_state(&site, "db.service", "ActiveState=inactive");
        assert!(!passes(&agents, &monitor).await && !passes(&agents, &failing_check()).await, "{name}");

        let release = hold_lock(&site);
        assert!(passes(&agents, &monitor).await && passes(&agents, &failing_check()).await, "{name}");
        assert!(agents.monitor_pause(&monitor.resource.id, Duration::MAX) < Duration::from_secs(1), "{name}");
        assert!(!passes(&agents, &unit_request(OpAction::Probe, name)).await, "{name}");
        release();
        assert!(!passes(&agents, &monitor).await && !passes(&agents, &failing_check()).await, "{name}");
    }
}

/// Harm: a service that fails during the upgrade of another package, or whose own upgrade hangs, stays down.
#[tokio::test]
async fn neither_a_failure_nor_an_endless_upgrade_is_excused() {
    let site = site_with_units(&[]);
    let monitor = unit_request(OpAction::Monitor, "systemd:db");
    let agents = agents(&site, &monitor, Duration::ZERO);
    let _release = hold_lock(&site);
    set_state(&site, "db.service", CRASHED);
    assert!(!passes(&agents, &monitor).await);
    set_state(&site, "db.service", &just_started());
    // The last operation of the check that has succeeded is later than the start of the service.
    assert!(passes(&agents, &check_request(OpAction::Stop, &["false"])).await);
    assert!(!passes(&agents, &failing_check()).await);

    set_state(&site, "db.service", "ActiveState=inactive");
    assert!(passes(&agents, &monitor).await);
    assert!(!passes(&agents, &monitor).await);
}

#[tokio::test]
async fn a_check_waits_for_an_upgraded_service_to_respond() {
    let site = site_with_units(&[]);
    let agents = agents(&site, &unit_request(OpAction::Monitor, "systemd:db"), Duration::MAX);
    let release = hold_lock(&site);
    set_state(&site, "db.service", "ActiveState=deactivating\nJob=7");
    assert!(passes(&agents, &failing_check()).await);
    release();

    set_state(&site, "db.service", &just_started());
    let check = |start_timeout| {
        let mut check = failing_check();
        std::sync::Arc::make_mut(&mut check.resource).timeouts.start = start_timeout;
        check
    };
    assert!(passes(&agents, &check(Duration::MAX)).await);
    assert!(!passes(&agents, &check(Duration::ZERO)).await);
}
