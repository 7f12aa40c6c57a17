//! Tests of changed definitions of running resources, management modes and `op` options.

use crate::fixture;
use crate::fixture::{
    ALL_PERMISSIONS, ExecutorFixture, LOCAL_NODE, NO_PERMISSIONS, PEER_NODE, compile_graph, resource_model,
};
use hearth_cib::Entry;
use hearth_executor::{ExecutorInput, LocalState, NodeContext, Permissions};
use hearth_types::*;
use std::time::Duration;

const SETTLE_TIME: Duration = Duration::from_secs(3);
const SEVERAL_MONITOR_PERIODS: Duration = Duration::from_secs(200);
const ORDER_CONSTRAINT: &str = "order o Mandatory: one two";
const NO_ACTIONS: [&str; 0] = [];

/// Returns two groups, of which `one` has an OCF agent with these arguments.
fn model_with_args(args: &str) -> ResourceModel {
    let mut model = resource_model(&["one", "two"]);
    let spec = &mut model.groups[0].resources[0];
    spec.agent = "ocf:test:Service".into();
    spec.args = args.split_whitespace().map(String::from).collect();
    model
}

fn running_with_graph(text: &str) -> ExecutorFixture {
    let mut fixture = ExecutorFixture::probed(&["one", "two"]);
    fixture.configure_model(model_with_args("port=1 level=1"));
    fixture.enable_stop_all_on_lease_loss();
    ["one", "two"].into_iter().for_each(|group| fixture.assign(group));
    fixture.run_until_idle();
    fixture.load_graph(text);
    fixture.run_and_take_actions(Duration::ZERO);
    fixture
}

fn reload_unsupported() -> Option<OpOutcome> {
    Some(OpOutcome::Failed { code: Some(3), message: "not reloadable".into() })
}

#[test]
fn meta_attributes_and_the_order_of_parameters_restart_nothing() {
    let mut fixture = running_with_graph(ORDER_CONSTRAINT);
    fixture.configure_model(model_with_args("level=1 port=1"));
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), NO_ACTIONS);

    let mut fixture = ExecutorFixture::with_running_groups(&["disk@a"]);
    let mut changed = resource_model(&["disk@a"]);
    changed.groups[0].resources[0].args.push("CRM_meta_interleave=true".into());
    fixture.configure_model(changed);
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), NO_ACTIONS);
}

#[test]
fn a_reload_leaves_dependents_alone() {
    let mut fixture = running_with_graph(ORDER_CONSTRAINT);
    fixture.configure_model(model_with_args("port=1 level=2 new=1"));
    assert_eq!(fixture.running_ops[0].options.changed_parameters, ["level", "new"]);
    assert_eq!(fixture.run_and_take_actions(SEVERAL_MONITOR_PERIODS), ["reload one"]);
    assert_eq!(fixture.saved_started_resources[0].spec.args, ["port=1", "level=2", "new=1"]);
}

#[test]
fn a_resource_that_cannot_be_reloaded_is_restarted_with_its_dependents() {
    let mut fixture = running_with_graph(ORDER_CONSTRAINT);
    fixture.configure_model(model_with_args("port=2 level=1"));
    fixture.finish_op("reload one", reload_unsupported());
    fixture.finish_op("stop two", None);
    assert_eq!(fixture.running_ops[0].resource.args, ["port=1", "level=1"]);
    assert_eq!(
        fixture.run_and_take_actions(SEVERAL_MONITOR_PERIODS),
        ["reload one", "stop two", "stop one", "start one", "start two"]
    );
}

/// Harm: the cluster waits for an hour for a reload that is not due. Meanwhile the command that made the change hangs, and
/// an unrelated failure reverts that change.
#[test]
fn a_change_of_an_unmanaged_resource_does_not_count_as_a_reload_in_progress() {
    for option in ["is-managed=false", "maintenance=true"] {
        let mut fixture = running_with_graph(&format!("primitive one Dummy meta {option}"));
        fixture.configure_model(model_with_args("port=2"));
        assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), NO_ACTIONS);
        assert!(!fixture.executor.is_reloading(), "{option}");

        fixture.load_graph("");
        assert!(fixture.executor.is_reloading(), "{option}");
    }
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
        let mut fixture = running_with_graph(text);
        fixture.running_resources.remove(&ResourceId::from("one"));
        assert_eq!(fixture.run_and_take_actions(SEVERAL_MONITOR_PERIODS), NO_ACTIONS, "{text}");

        fixture.restart_daemon();
        fixture.load_graph(text);
        fixture.admit_local_node();
        fixture.set_permissions(fixture::ALL_PERMISSIONS);
        assert_eq!(
            fixture.run_and_take_actions(SEVERAL_MONITOR_PERIODS),
            NO_ACTIONS,
            "{text}, after a restart of the daemon"
        );
        let state = fixture.cluster_state.states.get(&("one".into(), fixture::LOCAL_NODE.into()));
        assert_ne!(state, Some(&hearth_cib::ResourceState::Started), "{text}");

        // Assign the group again, as the planner does after a member's stop has been reported.
        fixture.assign("one");
        assert_eq!(fixture.run_and_take_actions(SEVERAL_MONITOR_PERIODS), NO_ACTIONS, "{text}, under a new assignment");
        fixture.load_graph("");
        assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["start one"], "{text}");
    }
}

#[test]
fn unmanaged_resources_are_monitored_but_those_in_maintenance_are_not() {
    let mut fixture = running_with_graph("primitive one Dummy meta is-managed=false");
    let stopped = fixture.running_resources.remove_entry(&ResourceId::from("one"));
    fixture.run_and_take_actions(SEVERAL_MONITOR_PERIODS);
    assert_eq!(fixture.executor.displayed_state(&"one".into()), LocalState::Failed);
    fixture.running_resources.extend(stopped);
    assert_eq!(fixture.run_and_take_actions(SEVERAL_MONITOR_PERIODS), NO_ACTIONS);
    assert_eq!(fixture.executor.displayed_state(&"one".into()), LocalState::Started);

    let mut fixture = running_with_graph("property maintenance-mode=true");
    fixture.advance_time(SEVERAL_MONITOR_PERIODS);
    assert_eq!(fixture.op_history, NO_ACTIONS);
}

#[test]
fn an_unmanaged_dependent_keeps_its_predecessor_up() {
    let mut fixture = running_with_graph(&format!("primitive two Dummy meta is-managed=false\n{ORDER_CONSTRAINT}"));
    fixture.fail_monitor("one");
    assert_eq!(fixture.run_and_take_actions(SEVERAL_MONITOR_PERIODS), NO_ACTIONS);
    assert_eq!(fixture.wait_reason("one").as_deref(), Some("it cannot stop while two is active"));
    fixture.load_graph(ORDER_CONSTRAINT);
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["stop two", "stop one", "start one", "start two"]);
}

/// Harm: an instance that died during maintenance is promoted before its own monitor has answered.
#[test]
fn a_dependent_waits_for_the_first_monitor_of_its_predecessor_after_maintenance() {
    let mut fixture = ExecutorFixture::with_running_groups(&["disk@a", "disk:promoted"]);
    fixture.load_graph("clone disks disk meta promotable=true maintenance=true");
    fixture.running_resources.clear();
    fixture.load_graph("clone disks disk meta promotable=true");
    fixture.finish_op("monitor disk:promoted", None);
    assert_eq!(fixture.pending_ops(), ["monitor disk@a"]);
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["start disk@a", "start disk:promoted"]);
}

#[test]
fn a_removal_waits_for_the_end_of_maintenance() {
    let mut fixture = running_with_graph("property maintenance-mode=true");
    fixture.configure_model(resource_model(&["two"]));
    assert_eq!(fixture.run_and_take_actions(SEVERAL_MONITOR_PERIODS), NO_ACTIONS);
    fixture.load_graph("");
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["stop one"]);
}

/// Harm: because of maintenance, a node that has lost its lease keeps running resources that another node will start.
#[test]
fn a_lost_lease_and_a_shutdown_stop_unmanaged_resources() {
    let text = format!("property maintenance-mode=true\n{ORDER_CONSTRAINT}");
    let mut fixture = running_with_graph(&text);
    fixture.set_permissions(NO_PERMISSIONS);
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["stop two", "stop one"]);

    let mut fixture = running_with_graph(&text);
    fixture.handle(ExecutorInput::Context(NodeContext { is_releasing: true, ..NodeContext::default() }));
    ["one", "two"].into_iter().for_each(|group| fixture.unassign(group));
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["stop two", "stop one"]);
}

/// Returns the monitors of resource `one` during the first minute after its start. Each has its start time in seconds,
/// its check level and its timeout.
fn observe_monitors(operations: &str) -> Vec<(u64, Option<String>, u64)> {
    let mut fixture = ExecutorFixture::probed(&["one"]);
    fixture
        .handle(ExecutorInput::Graph { graph: compile_graph(&format!("primitive one Dummy {operations}")), digest: 1 });
    fixture.assign("one");
    fixture.run_until_idle();
    let (began, mut seen) = (fixture.now, Vec::new());
    while fixture.advance_to_deadline() && fixture.now.since(began) <= Duration::from_secs(60) {
        for op in &fixture.running_ops {
            let level = op.options.variables.iter().find(|(name, _)| name == "OCF_CHECK_LEVEL");
            seen.push((
                fixture.now.since(began).as_secs(),
                level.map(|(_, level)| level.clone()),
                op.timeout.as_secs(),
            ));
        }
        fixture.run_until_idle();
    }
    seen
}

#[test]
fn each_monitor_has_its_own_interval_level_and_timeout() {
    let seen = observe_monitors("op monitor interval=20 timeout=7 op monitor interval=30 timeout=9 OCF_CHECK_LEVEL=10");
    let count = |level: Option<&str>, timeout| {
        seen.iter().filter(|monitor| (monitor.1.as_deref(), monitor.2) == (level, timeout)).count()
    };
    assert_eq!((count(None, 7), count(Some("10"), 9), seen.len()), (3, 2, 5), "{seen:?}");
}

#[test]
fn a_monitor_can_be_delayed_or_disabled() {
    let seconds: Vec<u64> =
        observe_monitors("op monitor interval=5 start-delay=50").iter().map(|monitor| monitor.0).collect();
    assert_eq!(seconds, [50, 55, 60]);
    assert_eq!(observe_monitors("op monitor interval=5 enabled=false"), []);
}

/// Harm: the probe of a removed stateless service finds the process of the service that replaced it. That process is
/// then stopped again and again.
#[test]
fn a_removed_stateless_resource_on_a_lost_node_is_not_probed_here() {
    let mut fixture = ExecutorFixture::probed(&["mail"]);
    fixture.apply_entry(Entry::Assign { group: "mail".into(), node: fixture::PEER_NODE.into(), reason: "test".into() });
    fixture.apply_entry(Entry::Lost { node: fixture::PEER_NODE.into(), generation: MembershipGeneration(1) });
    fixture.assign("mail");
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["start mail"]);
    fixture.configure_groups(&["mail2"]);
    assert_eq!(fixture.run_and_take_actions(SETTLE_TIME), ["stop mail"]);
    assert!(fixture.cluster_state.orphaned_resources.contains_key(&"mail".into()));
    fixture.advance_time(SEVERAL_MONITOR_PERIODS);
    assert!(!fixture.op_history.iter().any(|action| action == "probe mail"), "{:?}", fixture.op_history);
}

#[test]
fn a_change_made_while_the_daemon_was_down_is_applied() {
    let mut node = ExecutorFixture::with_running_groups(&["db", "web"]);
    let mut changed = resource_model(&["db", "web"]);
    changed.groups[1].resources[0].args = vec!["-x".into()];
    node.apply_entry(Entry::Configure { model: changed, digest: 3, nodes: vec![LOCAL_NODE.into(), PEER_NODE.into()] });
    node.restart_daemon();
    node.set_permissions(ALL_PERMISSIONS);
    node.admit_local_node();
    node.run_until_idle();
    assert_eq!(node.op_history, ["probe db", "probe web", "stop web", "start web"]);
    assert_eq!(node.running_resources[&ResourceId::from("web")].args, ["-x"]);
}

#[test]
fn a_reload_leaves_unchanged_resources_alone() {
    let mut node = ExecutorFixture::with_running_groups(&["10.0.0.1 web", "db"]);
    let mut changed = resource_model(&["10.0.0.1 web", "db", "10.0.0.9"]);
    changed.groups[0].resources[1].timeouts.stop = Duration::from_secs(5);
    changed.groups[1].resources[0].args = vec!["-x".into()];
    node.configure_model(changed);
    node.run_until_idle();
    assert_eq!(node.op_history, ["stop db", "probe 10.0.0.9", "start db"]);
    assert_eq!(node.running_resources[&ResourceId::from("db")].args, ["-x"]);
}

#[test]
fn a_stop_uses_the_parameters_of_the_start() {
    let mut node = ExecutorFixture::with_running_groups(&["db"]);
    let mut changed = resource_model(&["db"]);
    changed.groups[0].resources[0].args = vec!["-x".into()];
    node.configure_model(changed);
    assert!(node.running_ops[0].resource.args.is_empty(), "stopped as it was started");
    node.finish_op("stop db", None);
    assert_eq!(node.running_ops[0].resource.args, ["-x"]);
}

#[test]
fn reverting_a_change_cancels_the_rest_of_the_restart() {
    let mut node = ExecutorFixture::with_running_groups(&["10.0.0.1 /srv web"]);
    let mut changed = resource_model(&["10.0.0.1 /srv web"]);
    changed.groups[0].resources[1].args = vec!["-x".into()];
    node.configure_model(changed);
    assert_eq!(node.pending_ops(), ["stop web"]);
    node.configure_groups(&["10.0.0.1 /srv web"]);
    node.run_until_idle();
    assert_eq!(node.op_history, ["stop web", "start web"]);
}

#[test]
fn a_restart_for_a_change_waits_for_the_permission_to_start() {
    let mut node = ExecutorFixture::with_running_groups(&["db"]);
    node.set_permissions(Permissions {
        may_keep: true,
        may_start: false,
        restart_only: false,
        blocks_data: false,
        not_after: None,
    });
    let mut changed = resource_model(&["db"]);
    changed.groups[0].resources[0].args = vec!["-x".into()];
    node.configure_model(changed);
    assert_eq!(node.pending_ops(), Vec::<String>::new());
    node.set_permissions(ALL_PERMISSIONS);
    assert_eq!(node.pending_ops(), ["stop db"]);
}

/// A resource that is removed from the configuration stays an orphan until its stop is confirmed (R-TAKE-9).
#[test]
fn a_removed_resource_is_stopped() {
    let mut node = ExecutorFixture::with_running_groups(&["10.0.0.1 web", "db"]);
    node.configure_groups(&["10.0.0.1", "db"]);
    assert!(node.cluster_state.orphaned_resources.contains_key(&"web".into()));
    node.run_until_idle();
    assert_eq!(node.op_history, ["stop web"]);
    assert!(node.cluster_state.orphaned_resources.is_empty());
    assert_eq!(node.running_ids(), ["10.0.0.1", "db"]);
}

#[test]
fn a_new_first_member_does_not_restart_the_group() {
    let mut node = ExecutorFixture::with_running_groups(&["10.0.0.1 web"]);
    node.configure_groups(&["/srv 10.0.0.1 web"]);
    node.run_until_idle();
    assert_eq!(node.op_history, ["probe /srv"]);
    node.assign("/srv");
    node.run_until_idle();
    assert_eq!(node.op_history, ["probe /srv", "start /srv"]);
}
