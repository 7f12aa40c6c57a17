//! Random crm configurations under faults and live edits.

use crate::seed_search::search_seeds_in_parallel;
use crate::seeds::seeds;
use crate::swarm::runs::requested_node_count;
use hearth_sim::Mutant;
use hearth_sim::crm::{CrmPlan, PlanOutcome, ViolationKind, draw_plan, format_failure_report, play_plan, shrink_plan};
use std::collections::BTreeMap;
use std::ops::Range;

/// The seeds of an ordinary run.
const DEFAULT_SEEDS: Range<u64> = 0..60;

/// The range of seeds in which every mutant must be detected.
const DETECTION_SEEDS: Range<u64> = 0..200;

/// Writes the report and the daemons' events to a file, and returns its path.
fn save_failure_report(plan: &CrmPlan, outcome: &PlanOutcome) -> String {
    let path = format!("{}/crm-seed-{}.txt", env!("CARGO_TARGET_TMPDIR"), plan.seed);
    let text = format!("{}\nThe daemons' events:\n\n{}", format_failure_report(plan, outcome), outcome.daemon_log);
    std::fs::write(&path, text).expect("the target directory is writable");
    path
}

/// `HEARTH_SURVEY=1` lists every failing seed instead of shrinking the first.
#[test]
fn whatever_fails_or_is_edited_the_daemons_obey_the_crm_configuration() {
    let survey = std::env::var("HEARTH_SURVEY").is_ok();
    let seeds = seeds(DEFAULT_SEEDS);
    println!("crm seeds {seeds:?}");

    let find_failure = |seed| {
        let outcome = play_plan(&draw_plan(seed, requested_node_count()), None);
        outcome.has_failed().then_some(outcome)
    };
    let failed: BTreeMap<u64, PlanOutcome> =
        search_seeds_in_parallel(seeds, find_failure, if survey { usize::MAX } else { 1 });
    let first_failures = || failed.iter().filter_map(|(seed, outcome)| Some((*seed, outcome.violations.first()?)));

    if survey {
        for (seed, violation) in first_failures() {
            println!(
                "{seed}: {violation} ({})",
                save_failure_report(&draw_plan(seed, requested_node_count()), &failed[&seed])
            );
        }
        assert!(failed.is_empty(), "{} seeds failed", failed.len());
    }

    if let Some((seed, violation)) = first_failures().next() {
        let shrunk = shrink_plan(&draw_plan(seed, requested_node_count()), violation.kind);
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

/// The seeds that once exposed a bug, each with a description of that bug.
const REGRESSIONS: [(u64, &str); 50] = [
    (28, "when all nodes shut down at once, the last clone instances stop before a dependent that is moving"),
    (56, "after a blackout, a node promotes its instance while the DC is withdrawing the role"),
    (78, "a primary is demoted when a node with a resource that is colocated with its clone enters maintenance"),
    (83, "a resource that moves after a failed start does not wait for its optional predecessor"),
    (179, "the dependent of an unmanaged clone stops when the predecessor of that clone restarts"),
    (195, "an optional order of stops is not kept while the nodes shut down one after the other"),
    (216, "a primary is demoted while the daemon restarts on a node that has lost its ping nodes"),
    (217, "a primary is demoted when its colocated dependent becomes unmanaged"),
    (262, "a group does not start after an interleaved clone that can run on only one node"),
    (338, "when a clone is managed again, its dependent starts and is restarted at once"),
    (1021, "the restart of a clone never begins, because each node waits for the dependents on the other"),
    (1039, "a group moves when its colocated dependent becomes unmanaged"),
    (1050, "a clone runs on a node where the interleaved clone that it is colocated with cannot"),
    (1055, "a failover waits for ever to stop a resource whose start has failed"),
    (1121, "an instance of an interleaved clone stays down although another node could run it"),
    (1204, "after a blackout, a clone never starts, because each node waits for the dependents on the other"),
    (1263, "a group runs on a node where the interleaved clone that it is colocated with cannot"),
    (2075, "a later member of a group restarts although the group's predecessor with `symmetrical=false` is down"),
    (3127, "raising `promoted-max` restarts a dependent of the promoted role"),
    (3128, "after a failed restart, a group never moves, because an indirect dependent on its node is not stopped"),
    (3147, "a planned stop does not wait for a start that is ordered before it"),
    (50093, "a group that an operator has moved stops with a predecessor whose order has `symmetrical=false`"),
    (60047, "after a blackout, a dependent starts because its stopping predecessor is assigned again"),
    (60118, "a restart of the daemon restarts a group on another node that prefers to run with a local one"),
    (70307, "a change stops a dependent although another one on a node in maintenance prevents the restart"),
    (70364, "a change stops the dependents of a group although an unmanaged member prevents the restart"),
    (70424, "a replica waits for ever for the demotion of a moved primary that is restarting with its predecessor"),
    (70583, "a replica waits for ever for the demotion of an adopted primary that is restarting with its predecessor"),
    (71169, "the stop of a failed instance waits for a start that is waiting for that instance"),
    (71560, "a dead primary is shown as promoted while an unmanaged dependent prevents its demotion"),
    (71625, "all instances of a clone stop because a new one lacks a predecessor with `symmetrical=false`"),
    (72053, "a restart of the primary's daemon, or an unmanaged group that prefers it, restarts a dependent"),
    (72104, "the maintenance of a node starts an instance beyond `clone-max`"),
    (800_116, "the checker finds no cause for the stop of a colocated dependent whose predecessor is on another node"),
    (810_817, "with `symmetrical=false`, a restarted instance waits on a node that its predecessor has left"),
    (2089, "a planned stop waits for ever for a dependent that another node has already stopped for a restart"),
    (2244, "after maintenance, a later member keeps running although an earlier one is started again"),
    (2329, "the restart of a clone never begins while its dependent clone has an unmanaged instance"),
    (2483, "a clone does not restart if the demotion waits for a start that needs the clone"),
    (2969, "without a lease, a stop waits for a start that is ordered before it, but will not happen"),
    (3003, "a start does not wait for the stop of a group whose first member has already stopped"),
    (3597, "a node does not shut down if the orders between two stateless groups form a cycle"),
    (4247, "a promotion does not wait for an optional predecessor whose last member is disabled"),
    (60286, "after a blackout, a start overlaps that of an optional predecessor which is about to move"),
    (70649, "a later member starts during the withdrawn start of an optional predecessor on another node"),
    (71242, "a dependent is not restarted if a new instance starts before the death of the only other one is detected"),
    (
        800_160,
        "a failed primary stops during a start that is ordered before that stop, if other orders connect the two",
    ),
    (810_023, "a group is not restarted after its predecessor if an unmanaged dependent has delayed its stop"),
    (810_946, "after a blackout, a start overlaps that of an optional predecessor whose group has an unmanaged member"),
    (910_285, "when the nodes shut down in quick succession, a stop overlaps a start that is ordered before it"),
];

#[test]
fn no_fixed_seed_fails_again() {
    // Several of these bugs show only if a restarting instance loses its promotion score.
    let plan = |seed| CrmPlan { keeps_promotion_scores: false, ..draw_plan(seed, None) };
    let fails = |seed| play_plan(&plan(seed), None).has_failed();
    let failing_seeds: Vec<_> = REGRESSIONS.iter().filter(|(seed, _)| fails(*seed)).collect();
    assert!(failing_seeds.is_empty(), "{failing_seeds:#?}");
}

/// Further seeds that once exposed a bug. They are played as they are drawn.
const REGRESSIONS_AS_DRAWN: &[(u64, &str)] = &[
    (4, "adopting two primaries demotes one and promotes it again"),
    (199, "a dependent is promoted again while a node in maintenance is shutting down with its predecessor"),
    (372, "lowering `promoted-max` demotes the instance that remains the primary"),
    (443, "a resource stops because a restarting primary has no promotion score"),
    (509, "a primary is demoted because only one instance of another clone has reported its score"),
    (785, "a new DC moves resources back to the node that is shutting down"),
    (931, "a demotion does not wait for an optional dependent that its node is restarting"),
    (989, "a primary leaves the node with more ping nodes because another resource cannot run there"),
    (
        2015,
        "with `symmetrical=false`, an interleaved instance is not promoted although only its start needs the predecessor",
    ),
    (2127, "at boot, a resource is stopped to even out a load that the next promotion score changes"),
    (2206, "a move that restarts a promotable clone is cancelled and begun again for ever"),
    (3424, "the move of a clone with `clone-max=1` is cancelled while the new instance is starting"),
    (3845, "an adopted resource moves from one primary to the other"),
    (4276, "a start does not wait for an optional predecessor whose node is still probing"),
    (4301, "a node starts an instance after it has completed its shutdown, and leaves it running"),
    (8585, "a demotion does not wait for a removed dependent while the new file is being written"),
    (9051, "the dependent of a disabled member stops before its own dependent on another node"),
    (9114, "a resource stays on a node without ping nodes only because its predecessor cannot leave that node"),
    (70300, "the restart of a promotable clone restarts an unrelated group"),
    (71329, "without stickiness, a group moves when the clone that it prefers becomes unmanaged"),
    (810_083, "adopting several primaries restarts the dependent of one that is not demoted in the end"),
    (810_540, "the checker finds no cause for the stops that follow from a colocation with a disabled group"),
    (910_585, "at boot, a group is stopped and started again while a clone that affects its node is being promoted"),
];

#[test]
fn no_fixed_seed_fails_again_as_drawn() {
    let fails = |seed| play_plan(&draw_plan(seed, None), None).has_failed();
    let failing_seeds: Vec<_> = REGRESSIONS_AS_DRAWN.iter().filter(|(seed, _)| fails(*seed)).collect();
    assert!(failing_seeds.is_empty(), "{failing_seeds:#?}");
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
