//! Random crm configurations under faults and live edits.

use crate::seed_search::search_seeds_in_parallel;
use crate::seeds::seeds;
use crate::swarm::runs::requested_node_count;
use hearth_sim::Mutant;
use hearth_sim::crm::{
    CrmPlan, PlanOutcome, ViolationKind, draw_environment, draw_plan, format_failure_report, play_plan, shrink_plan,
};
use std::collections::BTreeMap;
use std::ops::Range;

/// The seeds of an ordinary run.
const DEFAULT_SEEDS: Range<u64> = 0..60;

/// The range of seeds in which every mutant must be detected.
const DETECTION_SEEDS: Range<u64> = 0..200;

/// Writes the report and the daemons' events to a file, and returns its path.
pub(super) fn save_failure_report(plan: &CrmPlan, outcome: &PlanOutcome) -> String {
    let path = format!("{}/crm-seed-{}.txt", env!("CARGO_TARGET_TMPDIR"), plan.seed);
    let text = format!("{}\nThe daemons' events:\n\n{}", format_failure_report(plan, outcome), outcome.daemon_log);
    std::fs::write(&path, text).expect("the target directory is writable");
    path
}

fn draw(seed: u64) -> CrmPlan {
    draw_environment(draw_plan(seed, requested_node_count()))
}

/// `HEARTH_SURVEY=1` lists every failing seed instead of shrinking the first.
#[test]
fn whatever_fails_or_is_edited_the_daemons_obey_the_crm_configuration() {
    let survey = std::env::var("HEARTH_SURVEY").is_ok();
    let seeds = seeds(DEFAULT_SEEDS);
    println!("crm seeds {seeds:?}");

    let find_failure = |seed| {
        let outcome = play_plan(&draw(seed), None);
        outcome.has_failed().then_some(outcome)
    };
    let failed: BTreeMap<u64, PlanOutcome> =
        search_seeds_in_parallel(seeds, find_failure, if survey { usize::MAX } else { 1 });
    let first_failures = || failed.iter().filter_map(|(seed, outcome)| Some((*seed, outcome.violations.first()?)));

    if survey {
        for (seed, violation) in first_failures() {
            println!("{seed}: {violation} ({})", save_failure_report(&draw(seed), &failed[&seed]));
        }
        assert!(failed.is_empty(), "{} seeds failed", failed.len());
    }

    if let Some((seed, violation)) = first_failures().next() {
        let shrunk = shrink_plan(&draw(seed), violation.kind);
        let outcome = play_plan(&shrunk, None);
        let size = requested_node_count().map_or_else(String::new, |nodes| format!("HEARTH_NODES={nodes} "));

        panic!(
            "crm seed {seed}: {violation}\nTo repeat: {size}HEARTH_SEEDS={seed}..{} ./run swarm\n\n\
             The smallest failing run found:\n{}\nWith the daemons' events: {}",
            seed + 1,
            format_failure_report(&shrunk, &outcome),
            save_failure_report(&shrunk, &outcome)
        );
    }
}

/// Harm: a group stops before an optional dependent is demoted. That is a race, so the network delays vary.
#[test]
fn a_shutdown_of_all_nodes_in_maintenance_mode_keeps_the_order() {
    for delays in 0..30 {
        let plan = CrmPlan { seed: 910_381 + (delays << 32), ..draw_plan(910_381, None) };
        assert_eq!(play_plan(&plan, None).violations, [], "delays {delays}");
    }
}

/// Each mutant, with the kinds of violation that it must cause.
const MUTANTS: [(Mutant, &[ViolationKind]); 13] = [
    (Mutant::StopLies, &[ViolationKind::RunsTwice]),
    (Mutant::PromotesTooMany, &[ViolationKind::TooManyPromoted]),
    (Mutant::StartsTwice, &[ViolationKind::OverlappingActions]),
    (
        Mutant::IgnoresOrders,
        &[
            ViolationKind::EarlyStart,
            ViolationKind::EarlyStop,
            ViolationKind::OutOfSequence,
            ViolationKind::NotRestarted,
        ],
    ),
    (Mutant::RestartsForMeta, &[ViolationKind::NeedlessStop]),
    (Mutant::IgnoresManagement, &[ViolationKind::UnmanagedTouched]),
    (Mutant::MonitorsFail, &[ViolationKind::Restless]),
    (Mutant::StartsOneInstance, &[ViolationKind::NotRunning]),
    (Mutant::IgnoresLocations, &[ViolationKind::Misplaced]),
    (Mutant::IgnoresColocations, &[ViolationKind::Misplaced]),
    (Mutant::IgnoresParameters, &[ViolationKind::StaleParameters]),
    (Mutant::StaleStatus, &[ViolationKind::WrongStatus, ViolationKind::WrongHealth]),
    (Mutant::GivesNoReasons, &[ViolationKind::WrongReason]),
];

#[test]
fn the_crm_checker_catches_every_mutant() {
    let mut missed = Vec::new();
    for (mutant, kinds) in MUTANTS {
        let mut unseen = kinds.to_vec();
        for seed in DETECTION_SEEDS {
            let plan = draw_plan(seed, None);
            let outcome = play_plan(&plan, Some(mutant));
            let is_seen = |outcome: &PlanOutcome, kind: ViolationKind| {
                outcome.violations.iter().any(|violation| violation.kind == kind)
            };
            // A violation that also occurs without the mutant proves nothing.
            unseen.retain(|kind| !is_seen(&outcome, *kind) || is_seen(&play_plan(&plan, None), *kind));
            if unseen.is_empty() {
                println!("{mutant:?} is caught by seed {seed}");
                break;
            }
        }
        missed.extend(unseen.into_iter().map(|kind| (mutant, kind)));
    }

    assert!(missed.is_empty(), "not caught: {missed:?}");
}
