//! Checks that real daemons obey random crm configurations during random events, by evaluating the log of their agent.
//!
//! The configurations and the checker are those of the simulator ([`hearth_sim::crm`]). The test uses the daemons'
//! status only to decide when to continue. `HEARTH_CONFORM=FROM..TO` selects other seeds.

mod agent_log;
mod draw;
mod play;
mod rules;

use std::ops::Range;

/// The default seeds. Any three consecutive seeds cover every kind of event.
const DEFAULT_SEEDS: Range<u64> = 0..3;

fn seeds() -> Range<u64> {
    let Ok(text) = std::env::var("HEARTH_CONFORM") else { return DEFAULT_SEEDS };
    let range = text.split_once("..").and_then(|(from, to)| Some(from.parse().ok()?..to.parse().ok()?));
    range.filter(|range| !range.is_empty()).expect("HEARTH_CONFORM is FROM..TO, with FROM below TO")
}

/// Harm: the simulator and `hearth simulate` honour a constraint that the real daemon violates.
#[test]
#[ignore = "needs root: ./run test"]
fn real_daemons_obey_random_crm_configurations() {
    let seed_fails = |seed: &u64| {
        let result = play::run_plan(&draw::generate_plan(*seed));
        match &result {
            Ok(()) => println!("seed {seed}: ok"),
            Err(report) => println!("seed {seed} FAILED. To repeat: ./run conform {seed}..{}\n{report}", seed + 1),
        }
        result.is_err()
    };
    let failed: Vec<u64> = seeds().filter(seed_fails).collect();
    assert!(failed.is_empty(), "these seeds failed: {failed:?}");
}
