//! Seeds that show faults which are not fixed yet. The other tests skip them.
//!
//! These tests fail when a listed seed passes, so the list can only shrink.

use crate::swarm::regressions::with_script;
use hearth_sim::crm;
use hearth_sim::swarm::{draw_run, play_catching_panics};

/// Seeds of `crm::draw`, each with the fault that it shows.
const CRM_FAILURES: [(u64, &str); 7] = [
    (2075, "a later member of a group restarts although the group's predecessor with `symmetrical=false` is down"),
    (2102, "without stickiness, other resources stop and return while a restarting primary has no promotion score"),
    (2127, "without stickiness, a resource stops and returns before the first promotion score appears"),
    (3147, "a stop does not wait for a start that is ordered before it"),
    (60047, "after a blackout, a dependent starts briefly because its stopping predecessor is assigned again"),
    (60206, "a resource restarts when the move that its failing dependent has caused is abandoned"),
    (60286, "after a blackout, a start overlaps that of an optional predecessor which is about to move"),
];

/// Returns true if a seed of `crm::draw` is known to fail.
pub fn is_known_crm_failure(seed: u64) -> bool {
    CRM_FAILURES.iter().any(|(listed, _)| *listed == seed)
}

#[test]
fn every_listed_seed_still_fails() {
    // Most of these faults are races, so each configuration is played with several sets of network delays.
    let fails_with = |seed: u64, delays: u64| {
        let plan = crm::CrmPlan { seed: seed + (delays << 32), ..crm::draw_plan(seed, None) };
        crm::play_plan(&plan, None).failures().next().is_some()
    };
    let passes = |seed| !(0..30).any(|delays| fails_with(seed, delays));
    let passing: Vec<_> = CRM_FAILURES.iter().filter(|(seed, _)| passes(*seed)).collect();
    assert!(passing.is_empty(), "remove these from CRM_FAILURES: {passing:#?}");
}

/// Reproduces an open bug. An adopting daemon is killed before the cluster state has a configuration. The next daemon
/// knows only the group members that the first one had found, and stops them before it learns that a later member is
/// running.
#[test]
fn found_resources_are_still_stopped_out_of_order() {
    let script = "adopt b
         found b 10.0.0.50
         start a
         run 5994us
         start b
         run 13730us
         kill b
         start b
         run 1578496us";
    let violations = play_catching_panics(&with_script(draw_run(1361, None), script), None).violations;
    assert!(violations.iter().any(|violation| violation.checker == "order"), "{violations:?}");
}
