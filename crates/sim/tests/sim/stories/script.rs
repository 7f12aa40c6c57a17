//! Plays short scenarios that have no recorded output.

use hearth_sim::Mutant;
use hearth_sim::scenario::play_scenario;

/// A group with a file system, and a group without data. Both prefer node a.
pub const GROUPS: &str = "group a 10.0.0.50 Filesystem::/dev/sdb1::/srv::ext4 db; group a 10.0.0.51 web";

/// Returns the scenario with one command on each line. The seed also shifts the faults against the periodic probes.
fn expand(scenario: &str, seed: u64) -> String {
    let begin = format!("begin; unwatched {}ms", 2000 + seed * 170);
    let text = format!("seed {seed}; {}", scenario.replace("begin", &begin));
    Vec::from_iter(text.split(';').map(str::trim)).join("\n")
}

/// Asserts that a scenario passes with several seeds. Semicolons separate its commands.
#[track_caller]
pub fn play(scenario: &str) {
    for seed in 0..6 {
        let played = play_scenario(&expand(scenario, seed), None);
        assert!(played.failures.is_empty(), "{:#?}\n{}", played.failures, played.text);
    }
}

/// Asserts that a scenario passes, and that with `mutant` some seed fails with a message that contains `harm`.
#[track_caller]
pub fn play_with_mutant(mutant: Mutant, harm: &str, scenario: &str) {
    play(scenario);
    let failures =
        Vec::from_iter((0..6).flat_map(|seed| play_scenario(&expand(scenario, seed), Some(mutant)).failures));
    assert!(failures.iter().any(|failure| failure.contains(harm)), "{mutant:?}: {failures:#?}");
}
