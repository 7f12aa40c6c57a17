//! Each optional feature has a mutant with a deliberate bug. Both the random fault runs and the random crm
//! configurations must detect it.

use crate::seed_search::search_seeds_in_parallel;
use hearth_sim::swarm::{draw_sparse, play_catching_panics};
use hearth_sim::{Mutant, crm};

/// The number of seeds in which a bug must be caught.
const MAX_SEEDS: u64 = 400;

/// A mutant, a substring of the violation that it must cause, and the first seed to try. Earlier seeds do not detect
/// the mutant.
type MutantCase = (Mutant, &'static str, u64);

const FAULT_CASES: [MutantCase; 16] = [
    (Mutant::IgnoresNeeds, "obligations: needs:", 2),
    (Mutant::IgnoresPrefers, "obligations: prefers:", 53),
    (Mutant::SkipsBackupHooks, "obligations: hooks:", 2),
    (Mutant::NeverRequestsAddress, "obligations: provider:", 4),
    (Mutant::StandbyRequestsAddress, "premature: provider:", 4),
    (Mutant::HidesOverdue, "obligations: overdue:", 29),
    (Mutant::NeverDrains, "obligations: anycast:", 12),
    (Mutant::ForgetsStateless, "never nowhere:", 309),
    (Mutant::MakesAllStateless, "one owner:", 4),
    (Mutant::HidesPingLoss, "obligations: ping:", 182),
    (Mutant::MovesNothing, "commands: move:", 50),
    (Mutant::IgnoresStandby, "commands: standby:", 6),
    (Mutant::IgnoresAdoption, "adoption:", 4),
    (Mutant::StopsOneNode, "commands: stop --all:", 13),
    (Mutant::SkipsInstallation, "obligations: apply:", 29),
    (Mutant::TicksTooLong, "invariant:", 0),
];

const CRM_CASES: [MutantCase; 15] = [
    (Mutant::IgnoresNeeds, "obligations: needs:", 2),
    (Mutant::IgnoresPrefers, "obligations: prefers:", 53),
    (Mutant::SkipsBackupHooks, "obligations: hooks:", 2),
    (Mutant::NeverRequestsAddress, "obligations: provider:", 4),
    (Mutant::StandbyRequestsAddress, "premature: provider:", 4),
    (Mutant::HidesOverdue, "obligations: overdue:", 12),
    (Mutant::NeverDrains, "obligations: anycast:", 4),
    (Mutant::MakesAllStateless, "RunsTwice", 99),
    (Mutant::HidesPingLoss, "obligations: ping:", 12),
    (Mutant::MovesNothing, "commands: move:", 45),
    (Mutant::IgnoresStandby, "Misplaced", 0),
    (Mutant::IgnoresAdoption, "NeedlessStop", 4),
    (Mutant::StopsOneNode, "outside of a cluster", 17),
    (Mutant::SkipsInstallation, "obligations: apply:", 16),
    (Mutant::TicksTooLong, "invariant:", 2),
];

/// Requires, for each case, a seed that has the violation with the bug and has none without it.
fn assert_mutants_detected(cases: &[MutantCase], violations: impl Fn(u64, Option<Mutant>) -> Vec<String> + Sync) {
    let mut missed = Vec::new();
    for &(mutant, expected, first) in cases {
        let catches = |seed| {
            let found = violations(seed, Some(mutant)).into_iter().find(|text| text.contains(expected));
            found.filter(|_| violations(seed, None).is_empty())
        };
        match search_seeds_in_parallel(first..first + MAX_SEEDS, catches, 1).pop_first() {
            Some((seed, text)) => println!("{mutant:?} is caught by seed {seed}: {text}"),
            None => missed.push(mutant),
        }
    }

    assert!(missed.is_empty(), "not caught: {missed:?}");
}

#[test]
fn random_faults_catch_a_bug_in_every_feature() {
    assert_mutants_detected(&FAULT_CASES, |seed, mutant| {
        let violations = play_catching_panics(&draw_sparse(seed, None), mutant).violations;
        violations.iter().map(|violation| format!("{}: {}", violation.checker, violation.text)).collect()
    });
}

#[test]
fn random_crm_configurations_catch_a_bug_in_every_feature() {
    assert_mutants_detected(&CRM_CASES, |seed, mutant| {
        crm::play_plan(&crm::draw_plan(seed, None), mutant).violations.iter().map(ToString::to_string).collect()
    });
}
