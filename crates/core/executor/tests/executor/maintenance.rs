//! Groups that Hearth must stop in maintenance, and that return to their node (R-TAKE-10).

use crate::fixture::*;
use hearth_cib::{Entry, MaintenanceRequest, MaintenanceSubject};
use hearth_types::{OpOutcome, ResourceId};
use std::time::Duration;

const SETTLE_TIME: Duration = Duration::from_secs(5);

fn set_maintenance(fixture: &mut ExecutorFixture, subject: &MaintenanceSubject, is_enabled: bool) {
    let author = MaintenanceRequest { by: "root".into(), since: "noon".into(), since_ms: 1 };
    let request = request_id(if is_enabled { 1 } else { 2 });
    fixture.apply_entry(Entry::Maintain { request, subject: subject.clone(), is_enabled, author });
    fixture.sync_state();
}

fn running_in_maintenance(subject: &MaintenanceSubject) -> ExecutorFixture {
    let mut fixture = ExecutorFixture::with_running_groups(&["/srv db"]);
    fixture.enable_stop_all_on_lease_loss();
    set_maintenance(&mut fixture, subject, true);
    fixture.run_and_take_actions(SETTLE_TIME);
    fixture
}

/// Harm: a database starts while an operator is restoring its files, because the lease has lapsed for a moment.
#[test]
fn only_the_members_that_were_running_start_again() {
    for subject in
        [MaintenanceSubject::All, MaintenanceSubject::Group("/srv".into()), MaintenanceSubject::Node(LOCAL_NODE.into())]
    {
        let mut fixture = running_in_maintenance(&subject);
        fixture.running_resources.remove(&ResourceId::from("db"));
        for _ in 0..2 {
            fixture.set_permissions(NO_PERMISSIONS);
            fixture.run_and_take_actions(SETTLE_TIME);
            assert!(fixture.running_ids().is_empty(), "{subject}");
            fixture.set_permissions(ALL_PERMISSIONS);
            assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["start /srv"], "{subject}");
        }
        set_maintenance(&mut fixture, &subject, false);
        assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["start db"], "{subject}");
    }
}

/// Harm: a hanging status delays the stop after the lease has ended, or a guess starts the service again.
#[test]
fn a_service_whose_state_is_unknown_is_stopped_soon_and_stays_stopped() {
    let timed_out = OpOutcome::TimedOut { message: String::new() };
    for (outcome, remark) in [(timed_out, None), (OpOutcome::Ok, Some("no status".to_owned()))] {
        let mut fixture = running_in_maintenance(&MaintenanceSubject::All);
        fixture.set_permissions(NO_PERMISSIONS);
        assert_eq!(fixture.pending_ops(), ["probe /srv", "probe db"]);
        assert!(fixture.running_ops.iter().all(|op| op.timeout <= Duration::from_secs(3)));
        fixture.remark = remark;
        fixture.finish_op("probe db", Some(outcome));
        assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["stop db", "stop /srv"]);
        fixture.set_permissions(ALL_PERMISSIONS);
        assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["start /srv"]);
    }
}
