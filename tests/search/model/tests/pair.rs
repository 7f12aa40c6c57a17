//! The models of the takeover rule: R-PAIR-1, R-PAIR-2, R-PAIR-3, R-PAIR-7, R-TAKE-20, R-MEM-11, R-MEM-12.

use hearth_model::pair;
use hearth_model::survivor::SurvivorModel;

#[test]
fn each_protection_covers_the_faults_that_the_manual_promises() {
    for (world, expected) in pair::quick_searches() {
        let name = world.name.clone();
        let outcome = world.search(2);
        assert_eq!(outcome.violation, None, "{name}");
        assert!(
            expected.iter().all(|situation| outcome.reached_situations.contains(situation)),
            "{name}: only {:?} occurred",
            outcome.reached_situations
        );
    }
}

/// Runs only the first three searches of each kind, without pauses. `./run model` runs all of them.
#[test]
fn exceptions_are_real_and_safeguards_are_needed() {
    for world in pair::exception_searches().into_iter().take(3).chain(pair::safeguard_searches().into_iter().take(3)) {
        let name = world.name.clone();
        assert!(world.without_pauses().search(1).violation.is_some(), "{name}: no violation");
    }
}

#[test]
fn every_rule_for_data_and_silent_ports_is_needed() {
    for world in pair::data_and_network_violations() {
        let name = world.name.clone();
        assert!(world.search(1).violation.is_some(), "{name}: no violation");
    }
}

#[test]
fn a_confirmed_survivor_is_the_only_owner_and_needs_every_safeguard() {
    let (states, violation, have_others_rejoined) = SurvivorModel::DEFAULT.search();
    println!("{states} states");
    assert_eq!((violation, have_others_rejoined), (None, true));

    for (name, model) in SurvivorModel::failing_variants() {
        let violation = model.search().1.unwrap_or_else(|| panic!("{name}: no violation"));
        println!("{name}: {violation:?}");
    }
}
