//! Node health and `clone-min` in dry runs.

use crate::host;
use hearth_forecast::dry_run::{DryRunEvent, InitialState, dry_run};
use hearth_types::NodeName;

/// Loads each configuration in turn, and returns the actions after the last one.
fn actions_after_last_config(files: &[&str]) -> String {
    let configs: Vec<_> = files.iter().map(|crm| host::parse_crm(crm).config.expect("a valid configuration")).collect();
    let events: Vec<_> = configs.iter().map(DryRunEvent::Configure).collect();
    let trace = dry_run(&InitialState::empty(&["a", "b"].map(NodeName::new)), &events, &|_, _| false).unwrap();
    let calls = trace.actions().filter(|call| call.event == files.len() - 1);
    calls.map(|call| format!("{} {} {}", call.action(), call.resource(), call.node)).collect::<Vec<_>>().join(", ")
}

/// Harm: a service starts before its cluster has a majority, or keeps running after the majority is gone.
#[test]
fn a_dependent_runs_only_while_clone_min_instances_do() {
    let crm = "primitive db Dummy\nclone dbs db meta clone-min=2 ordered=true\nprimitive app Dummy\n\
               location l app 5: a\norder o Mandatory: dbs app\n";
    assert_eq!(actions_after_last_config(&[crm]), "start db a, start db b, start app a");
    assert_eq!(actions_after_last_config(&[crm, &format!("{crm}location away dbs -inf: b")]), "stop app a, stop db b");
}

/// Harm: the health monitor is moved off a red node with everything else, so that the node never turns green again.
#[test]
fn only_exempt_resources_stay_on_a_red_node() {
    let crm = "node a attributes #health-disk=green\nnode b\nprimitive web Dummy\nlocation l web inf: a\n\
               primitive probe Dummy\nclone probes probe meta allow-unhealthy-nodes=true\n\
               property node-health-strategy=migrate-on-red\n";
    assert_eq!(actions_after_last_config(&[crm, &crm.replace("green", "yellow")]), "");
    assert_eq!(actions_after_last_config(&[crm, &crm.replace("green", "red")]), "stop web a, start web b");
}

/// Harm: the dependent waits for ever for an instance on its own node, where the predecessor is banned.
#[test]
fn any_instance_satisfies_an_interleaved_order_with_require_all_false() {
    let crm = "primitive x Dummy\nclone xs x\nprimitive y Dummy\nclone ys y meta interleave=true\n\
               location l xs -inf: b\nlocation m ys -inf: a\norder o Mandatory: xs ys require-all=false\n";
    assert_eq!(actions_after_last_config(&[crm]), "start x a, start y b");
}

/// Harm: an upgrade, or a new fence device, moves a healthy service only to balance the count.
#[test]
fn fence_device_affects_initial_placement_but_moves_no_running_resource() {
    let (device, web) = ("primitive f stonith:fence_pdu params pcmk_host_list=a,b\n", "primitive web Dummy\n");
    assert_eq!(actions_after_last_config(&[web]), "start web a");
    assert_eq!(actions_after_last_config(&[&format!("{device}{web}")]), "start web b");
    assert_eq!(actions_after_last_config(&[web, &format!("{device}{web}")]), "");
}

/// Harm: the instances of a banned node are lost, or those that could stay are restarted with their dependents.
#[test]
fn numbered_instances_move_to_a_node_that_may_run_more() {
    let crm = "primitive w Dummy\nclone ws w meta globally-unique=true clone-max=4 clone-node-max=3\n\
               primitive app Dummy\nlocation l app 5: a\norder o Mandatory: ws app\n";
    assert_eq!(actions_after_last_config(&[crm]), "start w a, start w a, start w b, start w b, start app a");
    let banned = format!("{crm}location away ws -inf: b");
    assert_eq!(actions_after_last_config(&[crm, &banned]), "stop w b, stop w b, start w a");
    assert_eq!(actions_after_last_config(&[crm, &banned, crm]), "start w b");
}
