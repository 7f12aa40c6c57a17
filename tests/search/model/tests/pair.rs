//! The two-node model: R-PAIR-1, R-PAIR-2, R-PAIR-3.

use hearth_model::pair;

#[test]
fn each_protection_covers_the_faults_that_the_manual_promises() {
    for (world, expected) in pair::covered() {
        let name = world.name.clone();
        let outcome = world.without_pauses().search(2);
        assert_eq!(outcome.violation, None, "{name}");
        assert!(expected.iter().all(|it| outcome.seen.contains(it)), "{name}: only {:?} occurred", outcome.seen);
    }
}

#[test]
fn every_exception_is_real_and_every_safeguard_is_needed() {
    for world in pair::exceptions().into_iter().chain(pair::without_safeguards()) {
        let name = world.name.clone();
        assert!(world.search(1).violation.is_some(), "{name}: no violation");
    }
}
