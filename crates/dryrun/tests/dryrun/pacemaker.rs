//! Random configurations, placed by Pacemaker 2.1.5 at a first start and after the loss of a node: pacemaker.jsonl has one a
//! line. They are more tangled than what people write. Where this differs, colocations go against clones, or through what
//! does not run.

use hearth_crm::{Level, read};
use hearth_dryrun::Simulation;
use serde_json::Value;

/// Of 300, how many come out as in Pacemaker. Raise it whenever more do.
const FIRST: usize = 295;
/// In "3 158", Hearth could reach Pacemaker's result only by demoting the instance that it has just promoted.
const LOST: usize = 295;

fn is_placed(simulation: &Simulation, wanted: &Value) -> bool {
    let placement = simulation.placement();
    let wanted = wanted.as_object().expect("a placement");
    placement.len() == wanted.len()
        && placement.iter().all(|(name, nodes)| {
            let wanted = wanted[name].as_object().expect("nodes");
            nodes.len() == wanted.len()
                && nodes.iter().all(|(node, role)| wanted.get(node) == Some(&role.to_string().into()))
        })
}

#[test]
fn places_random_configurations_as_pacemaker_does() {
    let (mut first, mut lost) = (Vec::new(), Vec::new());
    for line in include_str!("pacemaker.jsonl").lines() {
        let case: Value = serde_json::from_str(line).expect("JSON");
        // Typed, so that resources count in the order of the text.
        let (model, complaints) = read(&format!("{}commit\n", case["crm"].as_str().expect("text")));
        assert!(complaints.iter().all(|complaint| complaint.level != Level::Error), "{complaints:?}");
        let nodes =
            case["nodes"].as_array().expect("nodes").iter().map(|node| node.as_str().expect("a name").to_owned());
        let mut simulation = Simulation::start(&model, &nodes.collect::<Vec<_>>(), None);
        first.extend((!is_placed(&simulation, &case["first"])).then(|| case["case"].to_string()));
        simulation.lose(case["lost"].as_str().expect("a node")).expect("it is there");
        simulation.settle();
        lost.extend((!is_placed(&simulation, &case["after"])).then(|| case["case"].to_string()));
    }
    let agrees = 300 - first.len() >= FIRST && 300 - lost.len() >= LOST;
    assert!(agrees, "these differ from Pacemaker: {first:?} at the first start, and {lost:?} after the loss");
}
