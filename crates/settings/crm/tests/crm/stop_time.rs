//! Tests the duration of the longest chain of stops, from which the `self_fence` timeout is derived.

use hearth_model::graph::Graph;
use hearth_types::*;

fn longest_stop_secs(constraints: &str) -> u64 {
    let text = format!(
        "primitive a Dummy op stop timeout=10\nprimitive b Dummy op stop timeout=20\nprimitive c Dummy op stop timeout=40\n{constraints}"
    );

    let group = |name: &str| {
        let spec = ResourceSpec {
            id: name.into(),
            class: AgentClass::Heartbeat,
            agent: "ocf:heartbeat:Dummy".into(),
            args: Vec::new(),
            kind: ResourceKind::Script,
            exclusive_objects: Default::default(),
            timeouts: OpTimeouts::default(),
            monitor: None,
            on_stop_fail: OnStopFail::Block,
            probe_before_add: true,
            is_declared_data: false,
        };
        GroupSpec { id: name.into(), preferred_nodes: Vec::new(), resources: vec![spec] }
    };

    let model = ResourceModel { groups: ["a", "b", "c"].map(group).into(), ..ResourceModel::default() };
    Graph::compile(&hearth_crm::read(&text).0).longest_stop_time(&model).as_secs()
}

/// Guards against the node being reset in the middle of an ordered stop that is still within its timeouts.
#[test]
fn stop_timeouts_of_ordered_resources_are_summed() {
    assert_eq!(longest_stop_secs(""), 40);
    assert_eq!(longest_stop_secs("order o Mandatory: a b c"), 70);
    assert_eq!(longest_stop_secs("order o Mandatory: a b\norder p Optional: a c"), 50);
    assert_eq!(longest_stop_secs("order o Mandatory: a c symmetrical=false"), 40);
}
