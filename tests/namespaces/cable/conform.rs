//! Real daemons obey random crm configurations through random events, judged by the log of their agent.
//!
//! The configurations and the judge are those of the simulator ([`hearth_sim::crm`]). The daemons' status only tells the test
//! when to go on. `HEARTH_CONFORM=FROM..TO` selects other seeds.

mod agent_log;
mod draw;
mod play;
mod rules;

use std::ops::Range;

/// The seeds of an ordinary run. Any three consecutive seeds play every kind of event.
const SEEDS: Range<u64> = 0..3;

fn seeds() -> Range<u64> {
    let Ok(text) = std::env::var("HEARTH_CONFORM") else { return SEEDS };
    let range = text.split_once("..").and_then(|(from, to)| Some(from.parse().ok()?..to.parse().ok()?));
    range.filter(|range| !range.is_empty()).expect("HEARTH_CONFORM is FROM..TO, with FROM below TO")
}

/// Harm: the simulator and `hearth simulate` keep a constraint that the real daemon breaks.
#[test]
#[ignore = "needs root: ./run test"]
fn real_daemons_obey_random_crm_configurations() {
    let fails = |seed: &u64| {
        let result = play::play(&draw::draw(*seed));
        match &result {
            Ok(()) => println!("seed {seed}: ok"),
            Err(report) => println!("seed {seed} FAILED. To repeat: ./run conform {seed}..{}\n{report}", seed + 1),
        }
        result.is_err()
    };
    let failed: Vec<u64> = seeds().filter(fails).collect();
    assert!(failed.is_empty(), "these seeds failed: {failed:?}");
}
