//! Random scenarios, which check the invariants at every step and that the node converges to the cluster state.
//!
//! At every step, [`world::World`] checks that no two operations run on one resource, and that nothing starts without
//! permission, an assignment or a required conflict probe, or before the earlier members of its group.

use crate::world::{ALL_PERMISSIONS, LOCAL, NO_PERMISSIONS, World, model};
use hearth_cib::Entry;
use hearth_executor::{AddressChange, ExecutorInput, Permissions};
use hearth_types::*;
use proptest::prelude::*;
use std::time::Duration;

const GROUPS: [&str; 3] = ["10.0.0.1 /srv web", "10.0.0.2 db", "mail"];
const ADDRESSES: [&str; 2] = ["10.0.0.1", "10.0.0.2"];

#[derive(Clone, Debug)]
enum Step {
    Assign(usize),
    Unassign(usize),
    Finish(usize),
    Fail(usize, u8),
    SetPermissions(u8),
    ChangeAddress(usize, u8),
    ConflictProbe(usize, bool),
    Die(usize),
    Deliver,
    SyncState,
    Advance(u16),
    Configure(u8),
    Restart,
    Admit,
    StopAllOnLoss,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (0..3usize).prop_map(Step::Assign),
        2 => (0..3usize).prop_map(Step::Unassign),
        12 => any::<usize>().prop_map(Step::Finish),
        4 => (any::<usize>(), 0..3u8).prop_map(|(index, kind)| Step::Fail(index, kind)),
        2 => (0..5u8).prop_map(Step::SetPermissions),
        2 => (0..2usize, 0..4u8).prop_map(|(index, change)| Step::ChangeAddress(index, change)),
        2 => (0..2usize, any::<bool>()).prop_map(|(index, clear)| Step::ConflictProbe(index, clear)),
        2 => any::<usize>().prop_map(Step::Die),
        4 => Just(Step::Deliver),
        4 => Just(Step::SyncState),
        3 => (0..15_000u16).prop_map(Step::Advance),
        1 => (0..6u8).prop_map(Step::Configure),
        1 => Just(Step::Restart),
        2 => Just(Step::Admit),
        1 => Just(Step::StopAllOnLoss),
    ]
}

/// Returns an edited configuration, with members added, removed or moved, or with other parameters.
fn changed_model(variant: u8) -> ResourceModel {
    let mut model = match variant {
        0 => model(&["10.0.0.1 web", "10.0.0.2 db", "mail"]),
        1 => model(&["/srv 10.0.0.1 web", "10.0.0.2 db", "mail"]),
        2 => model(&["10.0.0.1 /srv", "10.0.0.2 web db", "mail"]),
        3 => model(&["10.0.0.1 /srv web", "mail"]),
        _ => model(&GROUPS),
    };
    if variant == 5 {
        model.groups[0].resources[2].args = vec!["-x".into()];
    }
    model
}

fn apply_step(world: &mut World, step: &Step) {
    match step {
        Step::Assign(index) => {
            let group = world.cluster_state.model.groups.get(*index).map(|group| group.id.clone());
            if let Some(group) = group {
                world.try_decide(Entry::Assign { group, node: LOCAL.into(), reason: String::new() });
            }
        }
        Step::Unassign(index) => {
            let group = world.cluster_state.model.groups.get(*index).map(|group| group.id.clone());
            if let Some(group) = group {
                world.try_decide(Entry::Unassign { group, reason: String::new() });
            }
        }
        Step::Finish(index) if !world.ops.is_empty() => {
            world.finish_at(index % world.ops.len(), None);
        }
        Step::Fail(index, kind) if !world.ops.is_empty() => {
            let outcome = match kind {
                0 => OpOutcome::Failed { code: Some(1), message: "no".into() },
                1 => OpOutcome::TimedOut { message: String::new() },
                _ => OpOutcome::NotRunning,
            };
            let index = index % world.ops.len();
            let op = &world.ops[index];
            let is_check = matches!(op.action, OpAction::Probe | OpAction::Monitor);
            // An agent may fail to determine the state, but never reports a running resource as stopped.
            let would_lie = is_check && *kind == 2 && world.active.contains_key(&op.resource.id);
            world.finish_at(index, (!would_lie).then_some(outcome));
        }
        Step::SetPermissions(variant) => world.set_permissions(match variant {
            0 => NO_PERMISSIONS,
            1 => Permissions { keep: true, start: false, restart_only: false, not_after: None },
            2 => Permissions {
                keep: true,
                start: true,
                restart_only: false,
                not_after: Some(world.now + Duration::from_secs(2)),
            },
            _ => ALL_PERMISSIONS,
        }),
        Step::ChangeAddress(index, change) => {
            let changes = [
                AddressChange::Removed,
                AddressChange::Expired,
                AddressChange::LifetimeChanged,
                AddressChange::InterfaceGone,
            ];
            world.change_address(ADDRESSES[*index], changes[usize::from(*change)]);
        }
        Step::ConflictProbe(index, clear) => {
            world.answer_conflict_probe(ADDRESSES[*index], (!clear).then_some("aa:bb"))
        }
        Step::Die(index) => {
            let scripts = ["web", "db", "mail", "/srv"];
            world.active.remove(&ResourceId::from(scripts[index % scripts.len()]));
        }
        Step::Deliver => world.deliver_reports(),
        Step::SyncState => world.sync_state(),
        Step::Advance(ms) => world.advance(Duration::from_millis(u64::from(*ms))),
        Step::Configure(variant) => {
            let model = changed_model(*variant);
            let nodes = world.cluster_state.node_order.clone();
            world.try_decide(Entry::Configure { model, digest: u64::from(*variant), nodes });
        }
        Step::Restart => world.restart(),
        Step::Admit if world.cluster_state.nodes[&NodeName::from(LOCAL)].incarnation != world.incarnation => {
            world.admit()
        }
        Step::StopAllOnLoss => world.stop_all_on_loss(),
        _ => {}
    }
}

/// Ends all faults, and lets the node recover.
fn heal(world: &mut World) {
    world.set_permissions(ALL_PERMISSIONS);
    if world.cluster_state.nodes[&NodeName::from(LOCAL)].incarnation != world.incarnation {
        world.admit();
    }
    for address in ADDRESSES {
        world.handle(ExecutorInput::InterfaceChanged { resource: address.into(), present: true });
    }
    for _ in 0..60 {
        world.run();
        for address in ADDRESSES {
            if world.conflict_probes.contains(&ResourceId::from(address)) {
                world.answer_conflict_probe(address, None);
            }
        }
        world.run();
        world.advance(Duration::from_secs(6));
    }
    world.run();
}

/// Checks that exactly the assigned resources are running, with the configured parameters (protocol section 8, 8).
fn check_converged(world: &World) {
    let local = NodeName::from(LOCAL);
    for (_, spec) in world.cluster_state.model.resources() {
        let wanted = world.cluster_state.assignment_for(&spec.id, &local).is_some();
        let group = world.cluster_state.model.resource(&spec.id).map(|(group, _)| group).expect("in the model");
        let mut before = group.resources.iter().take_while(|member| member.id != spec.id);
        let startable = before.all(|member| world.cluster_state.assignment_for(&member.id, &local).is_some());
        match world.active.get(&spec.id) {
            Some(running) => {
                assert!(wanted, "{} runs and is not wanted", spec.id);
                assert_eq!(running.args, spec.args, "{} runs with other parameters", spec.id);
            }
            None => assert!(
                !wanted || !startable,
                "{} is wanted and does not run: {:?}",
                spec.id,
                world.wait_reason(spec.id.as_str())
            ),
        }
        assert_eq!(
            wanted,
            world.cluster_state.flag(&spec.id, &local).is_some(),
            "{} has a flag that does not match its assignment",
            spec.id
        );
    }
    assert!(world.cluster_state.orphans.is_empty(), "an orphan stays: {:?}", world.cluster_state.orphans);
    assert_eq!(world.executor.unconfirmed_reports().count(), 0);
    let is_configured = |id: &&ResourceId| world.cluster_state.model.resource(id).is_some();
    assert!(
        world.active.keys().all(|id| is_configured(&id)),
        "an unconfigured resource is running: {:?}",
        world.active.keys()
    );
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn the_node_converges_to_the_cluster_state(steps in proptest::collection::vec(step(), 1..80)) {
        let mut world = World::ready(&GROUPS);
        for step in &steps {
            apply_step(&mut world, step);
        }
        heal(&mut world);
        check_converged(&world);
    }
}
