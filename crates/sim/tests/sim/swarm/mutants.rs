//! The checkers are checked: each must see a world or a node that breaks its promise, within a stated number of seeds.

use crate::hunt::{hunt, in_parallel};
use hearth_sim::Mutant;
use hearth_sim::swarm::{draw_sparse, draw_without_features};

/// What only a majority of more than two can suffer from: that one forgets, or that time proves what is not so.
const OF_THREE: [Mutant; 3] = [Mutant::IgnoresMarks, Mutant::WatchdogIsLate, Mutant::ForgetsLastPet];

/// What a pair shows soonest, which nothing but the clocks of the two keeps apart.
const OF_TWO: [Mutant; 3] = [Mutant::ClockStops, Mutant::ClockDrifts, Mutant::FencesWithoutToken];

/// Within so many seeds it must be seen.
const WITHIN: u64 = 300;

/// Seeds between two looks whether it was seen.
const PIECE: u64 = 8;

/// What is broken, which checker must see it, and the seed to begin with: those before it show nothing.
const MUST_SEE: [(Mutant, &str, u64); 35] = [
    (Mutant::GateFailsOpen, "one owner", 64),
    (Mutant::StopLies, "one owner", 0),
    (Mutant::ProbeDenies, "one owner", 0),
    (Mutant::ProbeAffirms, "order", 0),
    (Mutant::ClockStops, "one owner", 896),
    (Mutant::ClockDrifts, "one owner", 312),
    (Mutant::VisibleBeforeDurable, "agreement", 456),
    (Mutant::StaleLease, "one owner", 16),
    (Mutant::Impatient, "one owner", 64),
    (Mutant::AcceptsReplays, "authentic", 32),
    (Mutant::AppliesTwice, "agreement", 0),
    (Mutant::CountsByOldList, "agreement", 40),
    (Mutant::StartsOutOfOrder, "order", 0),
    (Mutant::StartsTwice, "double start", 0),
    (Mutant::ForgetsCauses, "cause", 0),
    (Mutant::ReportsLittle, "overlap", 112),
    (Mutant::NeverAnswers, "liveness", 0),
    (Mutant::StatusStandsStill, "status", 0),
    (Mutant::DeadlineSpins, "bounds", 0),
    (Mutant::MovesForever, "moves", 0),
    (Mutant::IgnoresIsolation, "isolated owner", 8),
    (Mutant::IgnoresMarks, "agreement", 72),
    (Mutant::MarksTooEarly, "put back", 0),
    (Mutant::FencesUnconfirmed, "one owner", 24),
    (Mutant::FencesWithoutToken, "fence loop", 328),
    (Mutant::WitnessRuns, "witness", 88),
    (Mutant::PetsWhileUnclean, "isolated owner", 16),
    (Mutant::PetsOnlyOwners, "needless reset", 0),
    (Mutant::WatchdogIsLate, "one owner", 360),
    (Mutant::ForgetsLastPet, "one owner", 64),
    (Mutant::BlocksUnstopped, "unstopped", 0),
    (Mutant::TrustsEachTime, "quarantine", 16),
    (Mutant::NeverForgets, "quarantine", 16),
    (Mutant::LeavesOutTheLast, "never nowhere", 272),
    (Mutant::IgnoresWire, "shown", 0),
];

#[test]
fn the_checkers_see_every_broken_world() {
    let mut blind = Vec::new();
    for (mutant, checker, begin) in MUST_SEE {
        let mut seen = None;
        let mut others = std::collections::BTreeSet::new();
        let two = OF_TWO.contains(&mutant).then_some(2);
        let nodes = OF_THREE.contains(&mutant).then_some(3).or(two);
        for from in (begin..begin + WITHIN).step_by(PIECE as usize) {
            let failed =
                hunt(from..from + PIECE, |seed| draw_without_features(seed, nodes).plain(), Some(mutant), usize::MAX);
            for (seed, verdict) in &failed {
                for complaint in &verdict.complaints {
                    others.insert(complaint.checker);
                    if complaint.checker == checker && seen.is_none() {
                        seen = Some(*seed);
                    }
                }
            }
            if seen.is_some() {
                break;
            }
        }
        println!("{mutant:?}: {checker} at seed {seen:?}; {others:?}");
        if seen.is_none() {
            blind.push(format!("{mutant:?}: not seen by `{checker}` in {WITHIN} seeds, only by {others:?}"));
        }
    }
    assert!(blind.is_empty(), "{}", blind.join("\n"));
}

#[test]
fn the_checkers_of_recovery_see_their_broken_worlds() {
    for (mutant, checker) in [
        (Mutant::NeverTakesOver, "never nowhere"),
        (Mutant::RestartsForPeer, "needless restart"),
        (Mutant::SwitchesActLate, "one survives"),
    ] {
        let sees = |seed| {
            let verdict = hearth_sim::swarm::judge(&draw_sparse(seed, None), Some(mutant));
            verdict.complaints.iter().any(|complaint| complaint.checker == checker).then_some(())
        };
        assert!(!in_parallel(0..WITHIN, sees, 1).is_empty(), "{mutant:?} is not seen by `{checker}` in {WITHIN} seeds");
    }
}
