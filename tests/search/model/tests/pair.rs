//! The two-node model: R-PAIR-1, R-PAIR-2, R-PAIR-3.

use hearth_model::pair;

#[test]
fn each_protection_covers_the_faults_that_the_manual_promises() {
    for (world, expected) in pair::covered() {
        let name = world.name.clone();
        let outcome = world.without_pauses().search(2);
        assert_eq!(outcome.violation, None, "{name}");
        assert!(
            expected.iter().all(|situation| outcome.seen.contains(situation)),
            "{name}: only {:?} occurred",
            outcome.seen
        );
    }
}

/// This is a sample. `./run model` searches all of these worlds.
#[test]
fn exceptions_are_real_and_safeguards_are_needed() {
    for world in pair::exceptions().into_iter().take(3).chain(pair::without_safeguards().into_iter().take(3)) {
        let name = world.name.clone();
        assert!(world.search(1).violation.is_some(), "{name}: no violation");
    }
}
