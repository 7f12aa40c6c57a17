//! Checks that the rules of protocol section 3 hold in every state of a few small models, and fail without any one
//! condition marked (M).

use hearth_model::{Condition, Rules, format_trace};

/// Returns a search with two leaders, a daemon crash, a rejoin or a renewal, and a lease of two ticks.
fn one_epoch_search() -> Rules {
    Rules::full().in_one_epoch().with_lease(2)
}

/// Returns a search in which a voter is replaced and another leader is deposed, without daemon crashes.
fn two_epoch_search() -> Rules {
    Rules::full().without_crash()
}

/// Checks the model with all rules in force (R-LEASE-1, 3, 4, 5, 12). A model in which little happens would pass too,
/// so the search must also be large and reach its milestones.
#[test]
fn no_state_of_a_small_model_has_two_owners() {
    for (rules, min_states) in [(one_epoch_search(), 500_000), (two_epoch_search(), 900_000)] {
        let result = rules.search(2);
        assert!(
            result.violation_trace.is_none(),
            "two owners:\n{}",
            format_trace(&result.violation_trace.unwrap_or_default())
        );
        assert!(result.states > min_states, "only {} states of {rules:?}", result.states);
        let missing = result.unreached_milestones(&rules);
        assert!(missing.is_empty(), "never seen in {rules:?}: {missing:?}");
    }
}

/// Covers each condition of R-LEASE-1, R-LEASE-3, R-LEASE-4, R-LEASE-5, R-LEASE-12 and R-LEASE-14 that is marked (M).
#[test]
fn omitting_any_marked_condition_causes_two_owners() {
    for condition in Condition::SAFETY_CRITICAL {
        let result = condition.search_without().search(1);
        let trace =
            result.violation_trace.unwrap_or_else(|| panic!("{condition:?} is not needed: {} states", result.states));
        let last = trace.last().expect("the trace is not empty").0;
        assert!(last.has_two_owners() && trace.len() < 30, "{condition:?}\n{}", format_trace(&trace));
        assert!(format_trace(&trace).lines().count() > 5, "{condition:?}\n{}", format_trace(&trace));
    }
}

/// R-LEASE-12: finishing a pending proof before the voters change is not needed for safety, because the rest of the
/// rule ensures that. This test fails if it ever becomes necessary.
#[test]
fn a_proof_that_is_overtaken_by_new_voters_does_not_cause_two_owners() {
    let result = two_epoch_search().without_condition(Condition::ProofFirst).search(2);
    assert!(
        result.violation_trace.is_none(),
        "two owners:\n{}",
        format_trace(&result.violation_trace.unwrap_or_default())
    );
    assert!(result.states > 900_000, "only {} states", result.states);
}
