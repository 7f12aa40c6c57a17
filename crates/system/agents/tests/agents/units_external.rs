//! Tests of systemd units that operators, packages or a system shutdown also start and stop. Also covers unit aliases,
//! and related units that are not parts of the service.

use crate::support::*;
use crate::units::{site_with_units, unit_request};
use crate::unknown::SYSTEMD_WRAPPER_SCRIPT;
use hearth_types::{OpAction, OpOutcome};
use nix::time::{ClockId, clock_gettime};
use std::fs;
use std::os::unix::fs::symlink;
use std::time::Duration;

/// Sets the state of a mock unit, with the current time as the time of the change.
pub(crate) fn set_state(site: &TestSite, name: &str, state: &str) {
    let now = Duration::from(clock_gettime(ClockId::CLOCK_MONOTONIC).expect("a clock")).as_micros();
    let text = format!("LoadState=loaded\nStateChangeTimestampMonotonic={now}\n{state}\n");
    fs::write(site.file("draft"), text).and_then(|()| fs::rename(site.file("draft"), site.file(name))).expect("a unit");
}

/// Harm: each `systemctl restart` counts as a failure and restarts the rest of the group; the third one moves the group.
#[tokio::test]
async fn a_restart_by_an_operator_is_not_a_failure() {
    for name in ["systemd:db", "db"] {
        let site = site_with_units(&[]);
        site.write_init_script("db", SYSTEMD_WRAPPER_SCRIPT);
        set_state(&site, "db.service", "ActiveState=deactivating\nJob=7");
        let restart = async {
            for state in ["failed\nJob=7", "inactive\nJob=7", "activating\nJob=7", "active"] {
                let queries = site.read_file("asked").lines().count();
                eventually("the unit is queried", || site.read_file("asked").lines().count() > queries + 1).await;
                set_state(&site, "db.service", &format!("ActiveState={state}"));
            }
        };
        let monitor = with_timeout(unit_request(OpAction::Monitor, name), Duration::from_secs(120));
        assert_eq!(tokio::join!(site.run(monitor), restart).0, OpOutcome::Ok, "{name}");
        set_state(&site, "db.service", "ActiveState=inactive");
        assert_eq!(
            site.run(unit_request(OpAction::Monitor, name)).await,
            OpOutcome::NotRunning,
            "a stop is not a restart"
        );
    }
}

#[tokio::test]
async fn a_restart_may_outlast_a_monitor_but_not_the_stop_and_start_timeouts() {
    let site = site_with_units(&[]);
    set_state(&site, "db.service", "ActiveState=activating\nJob=7");
    let mut monitor = with_timeout(unit_request(OpAction::Monitor, "systemd:db"), Duration::from_millis(200));
    assert_eq!(site.run(monitor.clone()).await, OpOutcome::Ok);
    let timeouts = &mut std::sync::Arc::make_mut(&mut monitor.resource).timeouts;
    (timeouts.stop, timeouts.start) = (Duration::from_millis(1), Duration::from_millis(1));
    assert!(failure_message(site.run(monitor).await).contains("still activating"));
}

/// Harm: a job that once failed on the standby keeps a healthy service from starting there.
#[tokio::test]
async fn unit_with_only_partof_does_not_affect_the_service() {
    let site = site_with_units(&[
        ("db.service", "ActiveState=inactive\nConsistsOf=report.service"),
        ("report.service", "ActiveState=failed"),
    ]);
    site.write_init_script("db", SYSTEMD_WRAPPER_SCRIPT);
    for name in ["systemd:db", "db"] {
        for action in [OpAction::Start, OpAction::Monitor] {
            assert_eq!(site.run(unit_request(action, name)).await, OpOutcome::Ok, "{action} {name}");
        }
    }
    assert!(!site.file("bin/report.service.d").exists());
}

/// Harm: if the cluster knows a unit by an alias, the unit's socket stays closed, and its failed stop counts as
/// successful.
#[tokio::test]
async fn alias_is_resolved_to_its_unit() {
    for name in ["systemd:db", "db"] {
        let site = site_with_units(&[
            ("store.service", "ActiveState=inactive\nTriggeredBy=store.socket"),
            ("store.socket", "ActiveState=active"),
        ]);
        symlink("store.service", site.file("db.service")).expect("an alias");
        site.write_init_script("db", SYSTEMD_WRAPPER_SCRIPT);
        assert_eq!(site.run(unit_request(OpAction::Probe, name)).await, OpOutcome::NotRunning);
        assert!(site.read_file("store.socket").contains("=inactive"), "{name}");

        assert_eq!(site.run(unit_request(OpAction::Start, name)).await, OpOutcome::Ok);
        assert!(site.read_file("store.socket").contains("=active"), "{name}");
        assert!(site.file("bin/store.service.d/zz-hearth.conf").exists(), "{name}");
        assert!(site.dir.path().join("hearth/released/store.service").exists(), "{name}");

        fs::write(site.file("stubborn"), "").expect("a file");
        let error = failure_message(
            site.run(with_timeout(unit_request(OpAction::Stop, name), Duration::from_millis(300))).await,
        );
        assert!(error.contains("may still be active"), "{name}: {error}");
    }
}

/// Harm: at shutdown the database of a service is stopped while its workers are still writing to it.
#[tokio::test]
async fn at_shutdown_the_parts_of_a_unit_stop_in_their_own_order() {
    for name in ["systemd:db", "db"] {
        let site = site_with_units(&[
            ("db.service", "ActiveState=active\nConsistsOf=data.service work.service\nAfter=work.service"),
            ("work.service", "ActiveState=active\nAfter=network.target data.service"),
            ("data.service", "ActiveState=active"),
        ]);
        site.write_init_script("db", "[ $1 = stop ] || exit 3");
        fs::write(site.file("system"), "stopping\n").expect("a state");
        assert_eq!(site.run(unit_request(OpAction::Stop, name)).await, OpOutcome::Ok);
        let calls = site.read_file("calls").replace("stop --job-mode=ignore-dependencies ", "");
        assert_eq!(calls, "db.service\nwork.service\ndata.service\n", "{name}");
    }
}

/// Harm: at shutdown the script's `systemctl stop` waits for hearthd, and hearthd for the script, until the stop's timeout.
#[tokio::test]
async fn stop_job_of_a_script_does_not_deadlock_at_shutdown() {
    let site = site_with_units(&[("db.service", "ActiveState=inactive")]);
    let queues = r#"[ $1 = stop ] || exit 3
echo Job=7 >>"$SITE/db.service"; until grep -qs ignore-dependencies "$SITE/calls"; do sleep 0.05; done
flock "$SITE/lock" sed -i /^Job=/d "$SITE/db.service""#;
    site.write_init_script("db", queues);
    fs::write(site.file("system"), "stopping\n").expect("a state");
    let stopped = site.run_for_result(lsb_request(OpAction::Stop, "db")).await;
    assert_eq!((stopped.outcome, stopped.remark), (OpOutcome::Ok, None));
}
