//! Seeds that show faults which are not fixed yet.
//!
//! The test fails when a listed seed passes, so the list can only shrink.

use hearth_sim::crm;

/// Seeds of `crm::draw`, each with the fault that it shows.
const CRM_FAILURES: [(u64, &str); 5] = [
    (71329, "without stickiness, a group moves when the clone that it prefers becomes unmanaged"),
    (810_083, "adopting several primaries restarts the dependent of one that is not demoted in the end"),
    (810_540, "the dependents of a clone stop although a node in maintenance keeps the clone running"),
    (910_381, "when all nodes shut down in maintenance mode, a group stops before an optional dependent is demoted"),
    (910_585, "at boot, a group is stopped and started again while a clone that affects its node is being promoted"),
];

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
