//! The weights of real servers, which `hearth lvs` stores in the cluster state.

use crate::stories::cluster::{A, B, IP, TestCluster, address, group, ms};
use hearth_api::{AttributeScope, Request};
use hearth_controller::Output;
use std::collections::BTreeMap;

/// The property set and its values, as release 0.5.0 stores them.
const STORED_SAMPLE: &str = include_str!("../../stored/wire-9/weights.json");

/// Harm: after a reboot or an upgrade, a director sends clients to a drained server.
#[test]
fn stored_weights_reach_the_directors_after_a_power_failure() {
    let mut sets: BTreeMap<String, BTreeMap<String, String>> = serde_json::from_str(STORED_SAMPLE).unwrap();
    let (set, weights) = sets.pop_first().unwrap();
    assert_eq!(weights["192.0.2.12:80"], hearth_api::CONFIGURED_WEIGHT);

    let mut cluster = TestCluster::new(2, vec![group(&["a"], vec![address(IP)])]).start_serving();
    for (name, weight) in weights.clone() {
        let of = AttributeScope::Set { set: set.clone() };
        cluster.request_and_wait(A, Request::Attribute { of, name, value: Some(weight), delay_ms: 0 });
    }
    cluster.run(ms(1000));

    [A, B].into_iter().for_each(|node| cluster.power_off(node));
    cluster.outputs = Some(Vec::new());
    cluster.start_all();
    let has_weights = |cluster: &TestCluster, node| {
        cluster.outputs_of(node).any(|(_, output)| matches!(output, Output::SetWeights(sent) if *sent == weights))
    };
    cluster.wait_for(ms(5000), "both nodes pass on the weights", |it| has_weights(it, A) && has_weights(it, B));
}
