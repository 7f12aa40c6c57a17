//! Plays every file in crates/sim/tests/scenarios, and compares the output with the output recorded in the file.
//! `UPDATE_GOLDEN=1` rewrites the recorded output. A file's expectations and the checkers apply even then.

use hearth_sim::Mutant;
use hearth_sim::scenario::play_scenario;
use std::path::{Path, PathBuf};

/// The maximum length of a scenario file, which keeps scenarios easy to read.
const MAX_SCENARIO_LINES: usize = 150;

fn scenario_files() -> Vec<PathBuf> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scenarios");
    let mut paths: Vec<PathBuf> =
        std::fs::read_dir(directory).expect("crates/sim/tests/scenarios").flatten().map(|entry| entry.path()).collect();
    paths.sort();
    paths
}

/// Describes the first line that differs, and shows both versions of it.
fn first_difference(old: &str, new: &str) -> String {
    let (mut old_lines, mut new_lines) = (old.lines(), new.lines());
    for number in 1.. {
        match (old_lines.next(), new_lines.next()) {
            (None, None) => break,
            (old, new) if old == new => {}
            (old, new) => {
                let (old, new) = (old.unwrap_or("(end)"), new.unwrap_or("(end)"));
                return format!("line {number}\n  written: {old}\n  now:     {new}");
            }
        }
    }
    "line ends".to_owned()
}

#[test]
fn every_scenario_produces_its_recorded_output() {
    let update = std::env::var_os("UPDATE_GOLDEN").is_some();
    let mut failures = Vec::new();
    for file in scenario_files() {
        let name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let recorded = std::fs::read_to_string(&file).expect("a scenario");
        if !recorded.starts_with("# ") {
            failures.push(format!("{name}: does not begin with a comment that names the harm"));
        }

        let played = play_scenario(&recorded, None);
        failures.extend(played.failures.iter().map(|failure| format!("{name}: {failure}")));
        if played.text.lines().count() > MAX_SCENARIO_LINES {
            failures.push(format!("{name}: {} lines, more than {MAX_SCENARIO_LINES}", played.text.lines().count()));
        }

        if played.text != recorded {
            if update {
                std::fs::write(&file, &played.text).expect("a scenario that can be written");
            } else {
                failures.push(format!("{name}: the output differs, {}", first_difference(&recorded, &played.text)));
            }
        }
    }

    assert!(failures.is_empty(), "\n{}\n\nUPDATE_GOLDEN=1 rewrites the recorded output.", failures.join("\n"));
}

/// Verifies that the expectations in a file are really checked.
#[test]
fn an_expectation_that_does_not_hold_fails_the_file() {
    let setup = "cluster a b\ngroup a 10.0.0.50 web\nbegin\n";
    for (line, expected_failure) in [
        ("expect 10.0.0.50 on b", "10.0.0.50 is on a"),
        ("expect web nowhere", "web is on a"),
        ("expect event node-died", "nobody told `node-died`"),
        ("run until node-died within 1s", "did not come about"),
        ("expect web started 2 on a", "web was started 1 times on a"),
        ("expect gap at most 1s", "first comes `watch ADDRESS`"),
        ("watch 10.0.0.50\nstandby a\nrun 1s\nexpect gap at most 0ms", "the longest gap is"),
        ("watch 10.0.0.50\nrun 1s\nexpect gap at least 1ms", "the longest gap is 0ns"),
        ("split a\nrun 2s\nexpect no overlap", "two machines answered for"),
        ("dance", "`dance` is no act"),
    ] {
        let played = play_scenario(&format!("{setup}{line}\n"), None);
        assert!(
            played.failures.iter().any(|failure| failure.contains(expected_failure)),
            "{line}: {:?}",
            played.failures
        );
    }
    assert_eq!(play_scenario(setup, None).failures, Vec::<String>::new());
}

/// Two owners without a permit fail a file, even if the file has no `expect` line for that.
#[test]
fn a_checker_violation_fails_the_file() {
    let source = "cluster a b\ngroup a 10.0.0.50 web\nbegin\nstandby a\nrun 3s\n";
    assert_eq!(play_scenario(source, None).failures, Vec::<String>::new());
    let played = play_scenario(source, Some(Mutant::StopLies));
    assert!(played.failures.iter().any(|failure| failure.contains("web runs on a and b")), "{:?}", played.failures);
    assert!(played.text.contains("!! one owner: web runs on a and b"), "{}", played.text);
}

/// R-LEDGER-3: if the nodes ignore write counters, a node whose disk was restored from an old copy can vote, which
/// undoes decided entries.
#[test]
fn a_restored_disk_undoes_decided_entries_if_write_counters_are_ignored() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scenarios");
    let file = directory.join("disk-put-back-beside-one-that-was-away.txt");
    let source = std::fs::read_to_string(file).expect("a scenario");
    let result = std::panic::catch_unwind(|| play_scenario(&source, Some(Mutant::IgnoresWriteCounters)));
    let message = match result {
        Ok(played) => played.failures.join("; "),
        Err(panic) => panic.downcast_ref::<String>().cloned().unwrap_or_default(),
    };
    assert!(message.contains("different records") || message.contains("overwrite decided entries"), "{message}");
}

/// R-PAIR-1: a configuration in which switching off either of two power supplies counts as a fence leads to two owners.
/// A fencing level with both devices prevents this.
#[test]
fn trusting_one_fence_device_for_two_power_supplies_causes_two_owners() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scenarios");
    let source = std::fs::read_to_string(directory.join("fence-two-supplies.txt")).expect("a scenario");
    let both = "\nsupplies both\n";
    assert!(source.contains(both));
    let played = play_scenario(&source.replace(both, "\nsupplies each\n"), None);
    assert!(played.failures.iter().any(|failure| failure.contains("/srv runs on a and b")), "{:?}", played.failures);
}

/// R-JOIN-4, R-LEASE-1: if the daemons switch to a new node list without checking whether the removed node is still
/// active, clients see the outage that this check prevents.
#[test]
fn removing_an_active_node_without_a_check_causes_an_outage() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scenarios");
    let source = std::fs::read_to_string(directory.join("machine-less-that-serves.txt")).expect("a scenario");
    let played = play_scenario(&source, Some(Mutant::RemovesNodeUnchecked));
    assert!(played.failures.iter().any(|failure| failure.contains("the longest gap is")), "{:?}", played.failures);
}
