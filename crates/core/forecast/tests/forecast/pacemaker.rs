//! Compares Hearth with Pacemaker 2.1.5 on random configurations, at a first start and after the loss of a node. Each
//! line of pacemaker.jsonl is one case.
//!
//! The cases are more tangled than real configurations. Those that differ have colocations with clones, or chains of
//! colocations through resources that are not running.

use hearth_crm::{Level, read};
use hearth_forecast::dry_run::Simulation;
use serde_json::Value;

/// The number of the 300 cases that must match Pacemaker. Raise it whenever more of them do.
const MIN_MATCHES_AT_START: usize = 295;
/// The number of the 300 cases that must match Pacemaker after the loss of a node. In case "3 158", Hearth could reach
/// Pacemaker's result only by demoting the instance that it has just promoted.
const MIN_MATCHES_AFTER_LOSS: usize = 295;

fn matches_placement(simulation: &Simulation, expected: &Value) -> bool {
    let placement = simulation.placement();
    let expected = expected.as_object().expect("a placement");
    placement.len() == expected.len()
        && placement.iter().all(|(name, nodes)| {
            let expected = expected[name].as_object().expect("nodes");
            nodes.len() == expected.len()
                && nodes.iter().all(|(node, role)| expected.get(node) == Some(&role.to_string().into()))
        })
}

#[test]
fn places_random_configurations_as_pacemaker_does() {
    let (mut differ_at_start, mut differ_after_loss) = (Vec::new(), Vec::new());
    for line in include_str!("pacemaker.jsonl").lines() {
        let case: Value = serde_json::from_str(line).expect("JSON");
        // With `commit`, the text is read as a typed crm session, so that resources keep the order of the text.
        let (model, diagnostics) = read(&format!("{}commit\n", case["crm"].as_str().expect("text")));
        assert!(diagnostics.iter().all(|diagnostic| diagnostic.level != Level::Error), "{diagnostics:?}");

        let nodes =
            case["nodes"].as_array().expect("nodes").iter().map(|node| node.as_str().expect("a name").to_owned());
        let mut simulation = Simulation::start(&model, &nodes.collect::<Vec<_>>(), None);
        differ_at_start.extend((!matches_placement(&simulation, &case["first"])).then(|| case["case"].to_string()));

        simulation.lose_node(case["lost"].as_str().expect("a node")).expect("the node exists");
        simulation.settle();
        differ_after_loss.extend((!matches_placement(&simulation, &case["after"])).then(|| case["case"].to_string()));
    }

    let agrees =
        300 - differ_at_start.len() >= MIN_MATCHES_AT_START && 300 - differ_after_loss.len() >= MIN_MATCHES_AFTER_LOSS;
    assert!(
        agrees,
        "these differ from Pacemaker: {differ_at_start:?} at the first start, and {differ_after_loss:?} after the loss"
    );
}
