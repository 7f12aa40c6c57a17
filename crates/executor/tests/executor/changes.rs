//! Tests of changed definitions of running resources, management modes and `op` options.

use crate::world;
use crate::world::{NO_PERMISSIONS, World, graph, model};
use hearth_cib::Entry;
use hearth_executor::{ExecutorInput, LocalState, NodeContext};
use hearth_types::*;
use std::time::Duration;

const SHORT: Duration = Duration::from_secs(3);
const LONG: Duration = Duration::from_secs(200);
const ORDER: &str = "order o Mandatory: one two";
const NONE: [&str; 0] = [];

/// Returns two groups, of which `one` has an OCF agent with these arguments.
fn with_args(args: &str) -> ResourceModel {
    let mut model = model(&["one", "two"]);
    let spec = &mut model.groups[0].resources[0];
    spec.agent = "ocf:test:Service".into();
    spec.args = args.split_whitespace().map(String::from).collect();
    model
}

fn running(text: &str) -> World {
    let mut world = World::ready(&["one", "two"]);
    world.configure_as(with_args("port=1 level=1"));
    world.stop_all_on_loss();
    ["one", "two"].into_iter().for_each(|group| world.assign(group));
    world.run();
    world.graph(text);
    world.actions(Duration::ZERO);
    world
}

fn unsupported() -> Option<OpOutcome> {
    Some(OpOutcome::Failed { code: Some(3), message: "not reloadable".into() })
}

#[test]
fn meta_attributes_and_the_order_of_parameters_restart_nothing() {
    let mut world = running(ORDER);
    world.configure_as(with_args("level=1 port=1"));
    assert_eq!(world.actions(SHORT), NONE);

    let mut world = World::running(&["disk@a"]);
    let mut changed = model(&["disk@a"]);
    changed.groups[0].resources[0].args.push("CRM_meta_interleave=true".into());
    world.configure_as(changed);
    assert_eq!(world.actions(SHORT), NONE);
}

#[test]
fn a_reload_leaves_dependents_alone() {
    let mut world = running(ORDER);
    world.configure_as(with_args("port=1 level=2 new=1"));
    assert_eq!(world.ops[0].options.changed, ["level", "new"]);
    assert_eq!(world.actions(LONG), ["reload one"]);
    assert_eq!(world.started[0].spec.args, ["port=1", "level=2", "new=1"]);
}

#[test]
fn a_resource_that_cannot_be_reloaded_is_restarted_with_its_dependents() {
    let mut world = running(ORDER);
    world.configure_as(with_args("port=2 level=1"));
    world.finish("reload one", unsupported());
    world.finish("stop two", None);
    assert_eq!(world.ops[0].resource.args, ["port=1", "level=1"]);
    assert_eq!(world.actions(LONG), ["reload one", "stop two", "stop one", "start one", "start two"]);
}

/// Harm: the cluster state arrives before the file that makes the changed resource unmanaged.
#[test]
fn a_change_waits_for_the_files_that_come_with_it() {
    let mut world = running(ORDER);
    world.handle(ExecutorInput::Context(NodeContext { awaits_files: true, ..NodeContext::default() }));
    world.configure_as(with_args("port=2"));
    world.graph("primitive one Dummy meta is-managed=false");
    world.handle(ExecutorInput::Context(NodeContext::default()));
    assert_eq!(world.actions(LONG), NONE);
    world.graph("");
    assert_eq!(world.actions(LONG), ["reload one"]);
}

/// Harm: a database that an administrator has stopped for a repair is started again.
#[test]
fn a_resource_stopped_by_an_operator_stays_stopped_until_management_resumes() {
    let spellings = [
        "primitive one Dummy meta is-managed=false",
        "primitive one Dummy meta maintenance=true",
        "primitive one Dummy meta maintenance=false\ngroup g one meta maintenance=true",
        "rsc_defaults is-managed=false",
        "property maintenance-mode=true",
        "node a attributes maintenance=on",
    ];
    for text in spellings {
        let mut world = running(text);
        world.active.remove(&ResourceId::from("one"));
        assert_eq!(world.actions(LONG), NONE, "{text}");

        world.restart();
        world.graph(text);
        world.admit();
        world.set_permissions(world::ALL_PERMISSIONS);
        assert_eq!(world.actions(LONG), NONE, "{text}, after a restart of the daemon");
        let state = world.cluster_state.states.get(&("one".into(), world::LOCAL.into()));
        assert_ne!(state, Some(&hearth_cib::ResourceState::Started), "{text}");

        // As the planner does for a member whose stop was reported.
        world.assign("one");
        assert_eq!(world.actions(LONG), NONE, "{text}, under a new assignment");
        world.graph("");
        assert_eq!(world.actions(SHORT), ["start one"], "{text}");
    }
}

#[test]
fn unmanaged_is_monitored_and_maintenance_is_not() {
    let mut world = running("primitive one Dummy meta is-managed=false");
    let stopped = world.active.remove_entry(&ResourceId::from("one"));
    world.actions(LONG);
    assert_eq!(world.executor.displayed_state(&"one".into()), LocalState::Failed);
    world.active.extend(stopped);
    assert_eq!(world.actions(LONG), NONE);
    assert_eq!(world.executor.displayed_state(&"one".into()), LocalState::Started);

    let mut world = running("property maintenance-mode=true");
    world.advance(LONG);
    assert_eq!(world.history, NONE);
}

#[test]
fn an_unmanaged_dependent_keeps_its_predecessor_up() {
    let mut world = running(&format!("primitive two Dummy meta is-managed=false\n{ORDER}"));
    world.fail_monitor("one");
    assert_eq!(world.actions(LONG), NONE);
    assert_eq!(world.wait_reason("one").as_deref(), Some("it cannot stop while two is active"));
    world.graph(ORDER);
    assert_eq!(world.actions(SHORT), ["stop two", "stop one", "start one", "start two"]);
}

/// Harm: an instance that died during maintenance is promoted before its own monitor has answered.
#[test]
fn nothing_starts_on_a_predecessor_that_was_not_monitored_since_maintenance() {
    let mut world = World::running(&["disk@a", "disk:promoted"]);
    world.graph("clone disks disk meta promotable=true maintenance=true");
    world.active.clear();
    world.graph("clone disks disk meta promotable=true");
    world.finish("monitor disk:promoted", None);
    assert_eq!(world.pending_ops(), ["monitor disk@a"]);
    assert_eq!(world.actions(SHORT), ["start disk@a", "start disk:promoted"]);
}

#[test]
fn a_removal_waits_for_the_end_of_maintenance() {
    let mut world = running("property maintenance-mode=true");
    world.configure_as(model(&["two"]));
    assert_eq!(world.actions(LONG), NONE);
    world.graph("");
    assert_eq!(world.actions(SHORT), ["stop one"]);
}

/// Harm: maintenance lets a node that has lost its lease keep what another node will start.
#[test]
fn a_lost_lease_and_a_shutdown_stop_unmanaged_resources() {
    let text = format!("property maintenance-mode=true\n{ORDER}");
    let mut world = running(&text);
    world.set_permissions(NO_PERMISSIONS);
    assert_eq!(world.actions(SHORT), ["stop two", "stop one"]);

    let mut world = running(&text);
    world.handle(ExecutorInput::Context(NodeContext { is_releasing: true, ..NodeContext::default() }));
    ["one", "two"].into_iter().for_each(|group| world.unassign(group));
    assert_eq!(world.actions(SHORT), ["stop two", "stop one"]);
}

/// Returns the second, check level and timeout of each monitor of `one` within a minute of its start.
fn monitors(operations: &str) -> Vec<(u64, Option<String>, u64)> {
    let mut world = World::ready(&["one"]);
    world.handle(ExecutorInput::Graph { graph: graph(&format!("primitive one Dummy {operations}")), digest: 1 });
    world.assign("one");
    world.run();
    let (began, mut seen) = (world.now, Vec::new());
    while world.advance_to_deadline() && world.now.since(began) <= Duration::from_secs(60) {
        for op in &world.ops {
            let level = op.options.variables.iter().find(|(name, _)| name == "OCF_CHECK_LEVEL");
            seen.push((world.now.since(began).as_secs(), level.map(|(_, level)| level.clone()), op.timeout.as_secs()));
        }
        world.run();
    }
    seen
}

#[test]
fn each_monitor_has_its_own_interval_level_and_timeout() {
    let seen = monitors("op monitor interval=20 timeout=7 op monitor interval=30 timeout=9 OCF_CHECK_LEVEL=10");
    let count = |level: Option<&str>, timeout| {
        seen.iter().filter(|monitor| (monitor.1.as_deref(), monitor.2) == (level, timeout)).count()
    };
    assert_eq!((count(None, 7), count(Some("10"), 9), seen.len()), (3, 2, 5), "{seen:?}");
}

#[test]
fn a_monitor_can_be_delayed_or_disabled() {
    let seconds: Vec<u64> = monitors("op monitor interval=5 start-delay=50").iter().map(|monitor| monitor.0).collect();
    assert_eq!(seconds, [50, 55, 60]);
    assert_eq!(monitors("op monitor interval=5 enabled=false"), []);
}

/// Harm: the probe of a removed stateless service finds the process of its successor, which is then stopped again and again.
#[test]
fn a_removed_stateless_resource_on_a_lost_node_is_not_probed_here() {
    let mut world = World::ready(&["mail"]);
    world.decide(Entry::Assign { group: "mail".into(), node: world::PEER.into(), reason: "test".into() });
    world.decide(Entry::Lost { node: world::PEER.into(), generation: MembershipGeneration(1) });
    world.assign("mail");
    assert_eq!(world.actions(SHORT), ["start mail"]);
    world.configure(&["mail2"]);
    assert_eq!(world.actions(SHORT), ["stop mail"]);
    assert!(world.cluster_state.orphans.contains_key(&"mail".into()));
    world.advance(LONG);
    assert!(!world.history.iter().any(|action| action == "probe mail"), "{:?}", world.history);
}
