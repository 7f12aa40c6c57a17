//! Checks that no orders and no facts make actions wait for each other.

use crate::case::Case;
use hearth_model::graph::Action;
use proptest::prelude::*;
use proptest::sample::select;

const RESOURCES: [&str; 5] = ["a", "b", "c", "d", "e"];
const FACTS: [&str; 8] =
    ["running", "due", "planned", "starting", "failed", "changed", "unwanted", "unwanted withdrawn"];

fn order() -> impl Strategy<Value = String> {
    let end = || (select(&RESOURCES[..]), select(&["start", "stop"][..]));
    (select(&["Mandatory", "Optional", "Serialize"][..]), end(), end(), any::<bool>()).prop_map(
        |(kind, (first, action), (then, then_action), symmetrical)| {
            format!("{kind}: {first}:{action} {then}:{then_action} symmetrical={symmetrical}")
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 3000, failure_persistence: None, ..ProptestConfig::default() })]

    /// Harm: actions wait for each other, and a service stays down although nothing has failed.
    #[test]
    fn every_possible_action_waits_for_one_that_can_begin(
        orders in proptest::collection::vec(order(), 1..7),
        facts in proptest::collection::vec((select(&FACTS[..]), select(&["n1", "n2"][..])), RESOURCES.len()),
        observer in select(&["", "seen by n1"][..]),
    ) {
        let mut text = format!("groups a b | c | d | e\ngroup g a b\n{observer}\n");
        for (number, order) in orders.iter().enumerate() {
            text += &format!("order o{number} {order}\n");
        }
        for (id, (fact, node)) in RESOURCES.iter().zip(facts) {
            text += &format!("{id} on {node} {fact}\n");
        }

        let case = Case::parse(&text);
        for (id, node) in &case.instances {
            for action in [Action::Start, Action::Stop] {
                let first = case.graph.pending(id, node, action).filter(|pending| pending.is_possible);
                let chain = std::iter::successors(first, |pending| {
                    let blocker = pending.blocker.as_ref()?;
                    case.graph.pending(&blocker.resource, blocker.node.as_ref()?, blocker.action)
                });
                let last = chain.take(2 * RESOURCES.len()).last();
                prop_assert!(last.is_none_or(|last| last.blocker.is_none()), "{action:?} of {id}: {last:?}\n{text}");
            }
        }
    }
}
