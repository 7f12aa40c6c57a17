//! Random scenarios, which check the invariants at every step and that the node converges to the cluster state.
//!
//! At every step, the fixture checks that no two operations run on one resource. It also checks that nothing starts
//! without permission, an assignment or a required conflict probe, or before the earlier members of its group.

use crate::fixture::{ALL_PERMISSIONS, ExecutorFixture, LOCAL_NODE, NO_PERMISSIONS, resource_model};
use hearth_cib::Entry;
use hearth_executor::{AddressChange, ExecutorInput, Permissions};
use hearth_types::*;
use proptest::prelude::*;
use std::time::Duration;

const TEST_GROUPS: [&str; 3] = ["10.0.0.1 /srv web", "10.0.0.2 10.0.0.4 10.0.0.3 db", "mail"];
const TEST_ADDRESSES: [&str; 4] = ["10.0.0.1", "10.0.0.2", "10.0.0.4", "10.0.0.3"];

#[derive(Clone, Debug)]
enum ScenarioStep {
    Assign(usize),
    Unassign(usize),
    Finish(usize),
    Fail(usize, u8),
    SetPermissions(u8),
    ChangeAddress(usize, u8),
    ConflictProbe(usize, bool),
    ServiceDies(usize),
    DeliverReports,
    SyncState,
    Advance(u16),
    Configure(u8),
    Restart,
    Admit,
    StopAllOnLoss,
}

fn arbitrary_step() -> impl Strategy<Value = ScenarioStep> {
    prop_oneof![
        4 => (0..3usize).prop_map(ScenarioStep::Assign),
        2 => (0..3usize).prop_map(ScenarioStep::Unassign),
        12 => any::<usize>().prop_map(ScenarioStep::Finish),
        4 => (any::<usize>(), 0..3u8).prop_map(|(index, kind)| ScenarioStep::Fail(index, kind)),
        2 => (0..5u8).prop_map(ScenarioStep::SetPermissions),
        2 => (0..TEST_ADDRESSES.len(), 0..5u8).prop_map(|(index, change)| ScenarioStep::ChangeAddress(index, change)),
        2 => (0..TEST_ADDRESSES.len(), any::<bool>()).prop_map(|(index, clear)| ScenarioStep::ConflictProbe(index, clear)),
        2 => any::<usize>().prop_map(ScenarioStep::ServiceDies),
        4 => Just(ScenarioStep::DeliverReports),
        4 => Just(ScenarioStep::SyncState),
        3 => (0..15_000u16).prop_map(ScenarioStep::Advance),
        1 => (0..6u8).prop_map(ScenarioStep::Configure),
        1 => Just(ScenarioStep::Restart),
        2 => Just(ScenarioStep::Admit),
        1 => Just(ScenarioStep::StopAllOnLoss),
    ]
}

/// Returns an edited configuration, with members added, removed or moved, or with other parameters.
fn changed_model(variant: u8) -> ResourceModel {
    let mut model = match variant {
        0 => resource_model(&["10.0.0.1 web", "10.0.0.2 db", "mail"]),
        1 => resource_model(&["/srv 10.0.0.1 web", "10.0.0.2 db", "mail"]),
        2 => resource_model(&["10.0.0.1 /srv", "10.0.0.2 web db", "mail"]),
        3 => resource_model(&["10.0.0.1 /srv web", "mail"]),
        _ => resource_model(&TEST_GROUPS),
    };
    if variant == 5 {
        model.groups[0].resources[2].args = vec!["-x".into()];
    }
    model
}

fn apply_step(fixture: &mut ExecutorFixture, step: &ScenarioStep) {
    match step {
        ScenarioStep::Assign(index) => {
            let group = fixture.cluster_state.model.groups.get(*index).map(|group| group.id.clone());
            if let Some(group) = group {
                fixture.try_apply_entry(Entry::Assign { group, node: LOCAL_NODE.into(), reason: String::new() });
            }
        }
        ScenarioStep::Unassign(index) => {
            let group = fixture.cluster_state.model.groups.get(*index).map(|group| group.id.clone());
            if let Some(group) = group {
                fixture.try_apply_entry(Entry::Unassign { group, reason: String::new() });
            }
        }
        ScenarioStep::Finish(index) if !fixture.running_ops.is_empty() => {
            fixture.finish_op_at(index % fixture.running_ops.len(), None);
        }
        ScenarioStep::Fail(index, kind) if !fixture.running_ops.is_empty() => {
            let outcome = match kind {
                0 => OpOutcome::Failed { code: Some(1), message: "no".into() },
                1 => OpOutcome::TimedOut { message: String::new() },
                _ => OpOutcome::NotRunning,
            };
            let index = index % fixture.running_ops.len();
            let op = &fixture.running_ops[index];
            let is_check = matches!(op.action, OpAction::Probe | OpAction::Monitor);
            // An agent may fail to determine the state, but never reports a running resource as stopped.
            let would_lie = is_check && *kind == 2 && fixture.running_resources.contains_key(&op.resource.id);
            fixture.finish_op_at(index, (!would_lie).then_some(outcome));
        }
        ScenarioStep::SetPermissions(variant) => fixture.set_permissions(match variant {
            0 => NO_PERMISSIONS,
            1 => Permissions {
                may_keep: true,
                may_start: false,
                restart_only: false,
                blocks_data: false,
                not_after: None,
            },
            2 => Permissions {
                may_keep: true,
                may_start: true,
                restart_only: false,
                blocks_data: false,
                not_after: Some(fixture.now + Duration::from_secs(2)),
            },
            _ => ALL_PERMISSIONS,
        }),
        ScenarioStep::ChangeAddress(index, change) => {
            let changes = [
                AddressChange::Removed,
                AddressChange::Expired,
                AddressChange::Silenced,
                AddressChange::LifetimeChanged,
                AddressChange::InterfaceGone,
            ];
            fixture.change_address(TEST_ADDRESSES[*index], changes[usize::from(*change)]);
        }
        ScenarioStep::ConflictProbe(index, clear) => {
            fixture.answer_conflict_probe(TEST_ADDRESSES[*index], (!clear).then_some("aa:bb"))
        }
        ScenarioStep::ServiceDies(index) => {
            let scripts = ["web", "db", "mail", "/srv"];
            fixture.running_resources.remove(&ResourceId::from(scripts[index % scripts.len()]));
        }
        ScenarioStep::DeliverReports => fixture.deliver_reports(),
        ScenarioStep::SyncState => fixture.sync_state(),
        ScenarioStep::Advance(ms) => fixture.advance_time(Duration::from_millis(u64::from(*ms))),
        ScenarioStep::Configure(variant) => {
            let model = changed_model(*variant);
            let nodes = fixture.cluster_state.node_order.clone();
            fixture.try_apply_entry(Entry::Configure { model, digest: u64::from(*variant), nodes });
        }
        ScenarioStep::Restart => fixture.restart_daemon(),
        ScenarioStep::Admit
            if fixture.cluster_state.nodes[&NodeName::from(LOCAL_NODE)].incarnation != fixture.incarnation =>
        {
            fixture.admit_local_node()
        }
        ScenarioStep::StopAllOnLoss => fixture.enable_stop_all_on_lease_loss(),
        _ => {}
    }
}

/// Ends all faults, and lets the node recover.
fn recover_from_faults(fixture: &mut ExecutorFixture) {
    fixture.set_permissions(ALL_PERMISSIONS);
    if fixture.cluster_state.nodes[&NodeName::from(LOCAL_NODE)].incarnation != fixture.incarnation {
        fixture.admit_local_node();
    }
    for address in TEST_ADDRESSES {
        fixture.handle(ExecutorInput::InterfaceChanged { resource: address.into(), present: true });
    }
    for _ in 0..60 {
        fixture.run_until_idle();
        for address in TEST_ADDRESSES {
            if fixture.conflict_probes.contains(&ResourceId::from(address)) {
                fixture.answer_conflict_probe(address, None);
            }
        }
        fixture.run_until_idle();
        fixture.advance_time(Duration::from_secs(6));
    }
    fixture.run_until_idle();
}

/// Checks that exactly the assigned resources are running, with the configured parameters (protocol section 8, 8).
fn check_converged(fixture: &ExecutorFixture) {
    let local = NodeName::from(LOCAL_NODE);
    for (_, spec) in fixture.cluster_state.model.resources() {
        let wanted = fixture.cluster_state.assignment_for(&spec.id, &local).is_some();
        let group = fixture.cluster_state.model.resource(&spec.id).map(|(group, _)| group).expect("in the model");
        let mut before = group.resources.iter().take_while(|member| member.id != spec.id);
        let startable = before.all(|member| fixture.cluster_state.assignment_for(&member.id, &local).is_some());
        match fixture.running_resources.get(&spec.id) {
            Some(running) => {
                assert!(wanted, "{} runs and is not wanted", spec.id);
                assert_eq!(running.args, spec.args, "{} runs with other parameters", spec.id);
            }
            None => assert!(
                !wanted || !startable,
                "{} is wanted and does not run: {:?}",
                spec.id,
                fixture.wait_reason(spec.id.as_str())
            ),
        }
        assert_eq!(
            wanted,
            fixture.cluster_state.active_flag(&spec.id, &local).is_some(),
            "{} has a flag that does not match its assignment",
            spec.id
        );
    }
    assert!(
        fixture.cluster_state.orphaned_resources.is_empty(),
        "an orphan stays: {:?}",
        fixture.cluster_state.orphaned_resources
    );
    assert_eq!(fixture.executor.unconfirmed_reports().count(), 0);
    let is_configured = |id: &&ResourceId| fixture.cluster_state.model.resource(id).is_some();
    assert!(
        fixture.running_resources.keys().all(|id| is_configured(&id)),
        "an unconfigured resource is running: {:?}",
        fixture.running_resources.keys()
    );
}

/// Harm: a replacement starts beside a removed resource that only the probe of a new daemon has revealed.
#[test]
fn a_replacement_waits_for_a_removed_resource_that_a_probe_has_found() {
    use ScenarioStep::*;
    let mut steps = vec![Assign(1), Configure(1), Restart, Fail(237_782_745_967_794_971, 0), Finish(0)];
    steps.push(Finish(595_161_709_123_782_582));
    steps.extend(vec![Finish(0); 5]);

    let mut fixture = ExecutorFixture::probed(&TEST_GROUPS);
    steps.iter().for_each(|step| apply_step(&mut fixture, step));
    recover_from_faults(&mut fixture);
    check_converged(&fixture);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn the_node_converges_to_the_cluster_state(steps in proptest::collection::vec(arbitrary_step(), 1..80)) {
        let mut fixture = ExecutorFixture::probed(&TEST_GROUPS);
        for step in &steps {
            apply_step(&mut fixture, step);
        }
        recover_from_faults(&mut fixture);
        check_converged(&fixture);
    }
}
