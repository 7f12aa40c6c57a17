//! Tests of the checkers: each must detect a mutant that breaks its rule, within a given number of seeds.

use crate::seed_search::{find_failing_seeds, search_seeds_in_parallel};
use hearth_sim::layout::{Layout, address, group, ms};
use hearth_sim::swarm::{draw_replication, draw_sparse, draw_without_features};
use hearth_sim::{Act, Mutant, Simulator};

/// The mutants that need three or more nodes, because they make a voter forget its state or break the timed proof that
/// a lease has expired.
const THREE_NODE_MUTANTS: [Mutant; 3] = [Mutant::IgnoresWriteCounters, Mutant::WatchdogIsLate, Mutant::ForgetsLastPet];

/// The mutants that are detected soonest in a pair, where only the timing of the two nodes prevents two owners.
const PAIR_MUTANTS: [Mutant; 2] = [Mutant::ClockDrifts, Mutant::FencesWithoutToken];

/// The number of seeds in which a mutant must be detected.
const MAX_SEEDS: u64 = 300;

/// The number of seeds that are run before the results are inspected.
const BATCH_SIZE: u64 = 8;

/// Each mutant, the checker that must detect it, and the first seed to try. Earlier seeds do not detect the mutant.
const MUTANT_CASES: [(Mutant, &str, u64); 34] = [
    (Mutant::GateFailsOpen, "one owner", 64),
    (Mutant::StopLies, "one owner", 0),
    (Mutant::ProbesReportStopped, "one owner", 0),
    (Mutant::ProbesReportRunning, "order", 0),
    (Mutant::ClockDrifts, "one owner", 312),
    (Mutant::VisibleBeforeDurable, "agreement", 456),
    (Mutant::StaleLease, "one owner", 16),
    (Mutant::ShortDeadtime, "one owner", 64),
    (Mutant::AcceptsReplays, "authentic", 32),
    (Mutant::AppliesTwice, "agreement", 0),
    (Mutant::CountsByOldList, "agreement", 40),
    (Mutant::StartsOutOfOrder, "order", 0),
    (Mutant::StartsTwice, "double start", 0),
    (Mutant::ForgetsCauses, "cause", 0),
    (Mutant::UnderreportsOverlap, "overlap", 112),
    (Mutant::NeverAnswers, "liveness", 0),
    (Mutant::StaleStatus, "status", 0),
    (Mutant::DeadlineSpins, "bounds", 0),
    (Mutant::MovesForever, "moves", 0),
    (Mutant::IgnoresIsolation, "isolated owner", 8),
    (Mutant::IgnoresWriteCounters, "agreement", 72),
    (Mutant::AdvancesWriteCounterEarly, "put back", 0),
    (Mutant::FencesUnconfirmed, "one owner", 24),
    (Mutant::FencesWithoutToken, "fence loop", 328),
    (Mutant::WitnessRuns, "witness", 88),
    (Mutant::PetsWhileUnclean, "isolated owner", 16),
    (Mutant::PetsOnlyOwners, "needless reset", 0),
    (Mutant::WatchdogIsLate, "one owner", 360),
    (Mutant::ForgetsLastPet, "one owner", 64),
    (Mutant::NeverFencesFailedStop, "unstopped", 0),
    (Mutant::SkipsQuarantine, "quarantine", 16),
    (Mutant::NeverExpiresFailures, "quarantine", 16),
    (Mutant::ExcludesLastNode, "never nowhere", 272),
    (Mutant::IgnoresProbeResponses, "shown", 0),
];

#[test]
fn the_checkers_detect_every_mutant() {
    let mut missed = Vec::new();
    for (mutant, checker, first_seed) in MUTANT_CASES {
        let mut detected_at = None;
        let mut reporting_checkers = std::collections::BTreeSet::new();
        let pair_size = PAIR_MUTANTS.contains(&mutant).then_some(2);
        let nodes = THREE_NODE_MUTANTS.contains(&mutant).then_some(3).or(pair_size);

        for from in (first_seed..first_seed + MAX_SEEDS).step_by(BATCH_SIZE as usize) {
            let draw = |seed| draw_without_features(seed, nodes).without_timing_changes();
            let failed = find_failing_seeds(from..from + BATCH_SIZE, draw, Some(mutant), usize::MAX);
            for (seed, verdict) in &failed {
                for violation in &verdict.violations {
                    reporting_checkers.insert(violation.checker);
                    if violation.checker == checker && detected_at.is_none() {
                        detected_at = Some(*seed);
                    }
                }
            }
            if detected_at.is_some() {
                break;
            }
        }

        println!("{mutant:?}: {checker} at seed {detected_at:?}; {reporting_checkers:?}");
        if detected_at.is_none() {
            missed.push(format!(
                "{mutant:?}: not detected by `{checker}` in {MAX_SEEDS} seeds, only by {reporting_checkers:?}"
            ));
        }
    }
    assert!(missed.is_empty(), "{}", missed.join("\n"));
}

/// Only the clock tells a thawed owner that its lease has ended if it neither receives heartbeats nor can probe for its address.
/// Random faults rarely combine these conditions.
#[test]
fn a_clock_that_stops_during_a_freeze_causes_two_owners() {
    let has_two_owners = |seed, mutant| {
        let mut layout = Layout::new(3);
        layout.variants = vec![vec![group(&["a"], vec![address("10.0.0.50")])]];
        let mut world = Simulator::with_healthy_cluster(layout, seed, mutant);
        world.act(&Act::Freeze(0));
        world.act(&Act::Split(vec![0]));
        world.run(ms(1500));
        world.act(&Act::Thaw(0));
        world.run(ms(1000));
        world.violations.iter().any(|violation| violation.checker == "one owner")
    };
    for seed in 0..BATCH_SIZE {
        assert_eq!([None, Some(Mutant::ClockStops)].map(|it| has_two_owners(seed, it)), [false, true], "seed {seed}");
    }
}

#[test]
fn the_recovery_checkers_detect_their_mutants() {
    for (mutant, checker) in [
        (Mutant::NeverTakesOver, "never nowhere"),
        (Mutant::RestartsForPeer, "needless restart"),
        (Mutant::SwitchesActLate, "one survives"),
    ] {
        let detects = |seed| {
            let verdict = hearth_sim::swarm::play_catching_panics(&draw_sparse(seed, None), Some(mutant));
            verdict.violations.iter().any(|violation| violation.checker == checker).then_some(())
        };
        assert!(
            !search_seeds_in_parallel(0..MAX_SEEDS, detects, 1).is_empty(),
            "{mutant:?} is not detected by `{checker}` in {MAX_SEEDS} seeds"
        );
    }
}

/// R-SYNC-2: each order that the driver must keep is needed.
#[test]
fn the_checker_of_acknowledged_writes_detects_its_mutants() {
    for mutant in [Mutant::StopsWaitingEarly, Mutant::ConfirmsEarly] {
        let detects = |seed| {
            let verdict = hearth_sim::swarm::play_catching_panics(&draw_replication(seed, None), Some(mutant));
            verdict.violations.iter().any(|violation| violation.checker == "lost write").then_some(())
        };
        assert!(!search_seeds_in_parallel(0..MAX_SEEDS, detects, 1).is_empty(), "{mutant:?} is not detected");
    }
}
