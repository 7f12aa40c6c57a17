//! Units that only start other units, such as Debian's postgresql.service or a target.

use crate::support::*;
use crate::units::{site_with_units, unit_request};
use hearth_types::{OpAction, OpOutcome};

const UMBRELLA: &str = "ActiveState=active\nSubState=exited\nActiveEnterTimestampMonotonic=100\n\
    ConsistsOf=db@a.service db@b.service\nWants=db@a.service db@b.service";
const RUNNING: &str = "ActiveState=active\nSubState=running";
const NEVER_STARTED: &str = "ActiveState=inactive";
/// A part whose process has exited with 0 after the start of the umbrella, without a stop job.
const EXITED: &str = "ActiveState=inactive\nExecMainCode=1\nExecMainStatus=0\n\
    ExecMainExitTimestampMonotonic=199\nActiveExitTimestampMonotonic=200";

/// Monitors `resource` as a daemon would that has just been restarted, and so knows nothing about the start.
async fn monitor(resource: &str, umbrella: &str, a: &str, b: &str) -> OpOutcome {
    let units = [("db.service", umbrella), ("db.target", umbrella), ("db@a.service", a), ("db@b.service", b)];
    let site = site_with_units(&units);
    site.write_init_script("db", "[ $1 != status ] || echo active");
    site.run(unit_request(OpAction::Monitor, resource)).await
}

/// Harm: the database was stopped with `pg_ctlcluster`, and the cluster stays healthy.
#[tokio::test]
async fn a_stopped_part_is_a_failure() {
    let (daemon, simple) = (format!("{EXITED}\nType=forking"), format!("{EXITED}\nType=simple"));
    let stopped_by_job = format!("{simple}\nExecMainExitTimestampMonotonic=201");
    for (resource, a, b) in [
        ("db", &daemon, NEVER_STARTED),
        ("systemd:db", &simple, NEVER_STARTED),
        ("systemd:db", &daemon, RUNNING),
        ("systemd:db.target", &stopped_by_job, RUNNING),
    ] {
        let error = failure_message(monitor(resource, UMBRELLA, a, b).await);
        assert!(error.contains("db@a.service") && error.contains("has stopped"), "{resource}, {a}: {error}");
    }
}

/// Harm: a healthy service is restarted at every monitor, and then moved.
#[tokio::test]
async fn a_part_that_need_not_run_is_no_failure() {
    let daemon = format!("{EXITED}\nType=forking");
    for (case, umbrella, a, b) in [
        ("no parts", "ActiveState=active\nSubState=exited", daemon.as_str(), NEVER_STARTED),
        ("skipped, or a oneshot", UMBRELLA, NEVER_STARTED, NEVER_STARTED),
        ("skipped since an earlier run", UMBRELLA, &format!("{daemon}\nActiveExitTimestampMonotonic=50"), RUNNING),
        ("a finished job", UMBRELLA, &format!("{EXITED}\nType=simple"), RUNNING),
        ("started on demand", UMBRELLA, &format!("{daemon}\nTriggeredBy=db@a.socket"), NEVER_STARTED),
        ("a helper of a real service", &format!("{UMBRELLA}\nSubState=running"), &daemon, NEVER_STARTED),
    ] {
        for resource in ["db", "systemd:db"] {
            assert_eq!(monitor(resource, umbrella, a, b).await, OpOutcome::Ok, "{resource}: {case}");
        }
    }
}
