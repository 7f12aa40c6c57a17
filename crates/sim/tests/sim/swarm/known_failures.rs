//! Seeds that show faults which are not fixed yet. The other tests skip the crm seeds.
//!
//! The test fails when a listed seed passes, so the list can only shrink.

use hearth_sim::crm;
use hearth_sim::swarm::{Run, draw_run, draw_sparse, play_catching_panics};

/// Seeds of `crm::draw`, each with the fault that it shows.
const CRM_FAILURES: [(u64, &str); 12] = [
    (60286, "after a blackout, a start overlaps that of an optional predecessor which is about to move"),
    (70649, "a later member starts during the withdrawn start of an optional predecessor on another node"),
    (71242, "a dependent is not restarted if a new instance starts before the death of the only other one is detected"),
    (71329, "without stickiness, a group moves when the clone that it prefers becomes unmanaged"),
    (
        800_160,
        "a failed primary stops during a start that is ordered before that stop, if other orders connect the two",
    ),
    (810_023, "a group is not restarted after its predecessor if an unmanaged dependent has delayed its stop"),
    (810_083, "adopting several primaries restarts the dependent of one that is not demoted in the end"),
    (810_540, "the dependents of a clone stop although a node in maintenance keeps the clone running"),
    (810_946, "after a blackout, a start overlaps that of an optional predecessor whose group has an unmanaged member"),
    (910_285, "when the nodes shut down in quick succession, a stop overlaps a start that is ordered before it"),
    (910_381, "when all nodes shut down in maintenance mode, a group stops before an optional dependent is demoted"),
    (910_585, "at boot, a group is stopped and started again while a clone that affects its node is being promoted"),
];

/// A generator of haresources clusters.
type Generator = fn(u64, Option<usize>) -> Run;

/// Seeds of the haresources generators, each with the checker that fails and the fault that it shows.
const HARESOURCES_FAILURES: [(Generator, u64, &str, &str); 4] = [
    (draw_run, 12_311_078, "one survives", "after contact with a duplicate, a node fences during its peer's turn"),
    (draw_run, 12_311_601, "needless restart", "a stop that a hung disk delays takes effect after its cause ended"),
    (draw_run, 12_316_738, "needless restart", "a peer restarts a group if `stop --all` runs on a node as it thaws"),
    (draw_sparse, 12_329_903, "needless restart", "a stop that awaits a quorum takes effect after its cause ended"),
];

/// Returns true if a seed of `crm::draw` is known to fail.
pub fn is_known_crm_failure(seed: u64) -> bool {
    CRM_FAILURES.iter().any(|(listed, _)| *listed == seed)
}

#[test]
fn every_listed_crm_seed_still_fails() {
    // Most of these faults are races, so each configuration is played with several sets of network delays.
    let fails_with = |seed: u64, delays: u64| {
        let plan = crm::CrmPlan { seed: seed + (delays << 32), ..crm::draw_plan(seed, None) };
        crm::play_plan(&plan, None).failures().next().is_some()
    };
    let passes = |seed| !(0..30).any(|delays| fails_with(seed, delays));
    let passing: Vec<_> = CRM_FAILURES.iter().filter(|(seed, _)| passes(*seed)).collect();
    assert!(passing.is_empty(), "remove these from CRM_FAILURES: {passing:#?}");
}

#[test]
fn every_listed_haresources_seed_still_fails() {
    for (draw, seed, checker, fault) in HARESOURCES_FAILURES {
        let violations = play_catching_panics(&draw(seed, None), None).violations;
        let still_fails = violations.iter().any(|violation| violation.checker == checker);
        assert!(still_fails, "remove {seed} ({fault}) from HARESOURCES_FAILURES: {violations:?}");
    }
}
