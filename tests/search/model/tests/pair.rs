//! The two-node model: R-PAIR-1, R-PAIR-2, R-PAIR-3.

use hearth_model::pair;

#[test]
fn each_protection_covers_the_faults_that_the_manual_promises() {
    for (world, expected) in pair::covered_fault_searches() {
        let name = world.name.clone();
        let outcome = world.without_pauses().search(2);
        assert_eq!(outcome.violation, None, "{name}");
        assert!(
            expected.iter().all(|situation| outcome.reached_situations.contains(situation)),
            "{name}: only {:?} occurred",
            outcome.reached_situations
        );
    }
}

/// Runs only the first three searches of each kind. `./run model` runs all of them.
#[test]
fn exceptions_are_real_and_safeguards_are_needed() {
    for world in pair::exception_searches().into_iter().take(3).chain(pair::safeguard_searches().into_iter().take(3)) {
        let name = world.name.clone();
        assert!(world.search(1).violation.is_some(), "{name}: no violation");
    }
}
