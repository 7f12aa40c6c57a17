//! Runs the golden files in crates/core/scheduler/tests/cases. Each holds a scenario, the plan with its reasons, and the resulting
//! cluster state.
//!
//! `UPDATE_GOLDEN=1` rewrites the plans; review the changes before committing them. The cluster state must also accept
//! each plan entry by entry, and planning again must yield no action.

use crate::story::{Scenario, format_plan};
use hearth_scheduler::reason::{Condition, render_condition, render_reason};
use std::fs;
use std::path::PathBuf;

/// Returns the leading comment of a case file, and its input sections in order.
fn parse_case(text: &str) -> (String, Vec<(String, Vec<String>)>) {
    let mut comment = String::new();
    let mut given: Vec<(String, Vec<String>)> = Vec::new();
    let mut in_input = false;
    for line in text.lines() {
        match line.strip_prefix("-- ") {
            Some(title @ ("given" | "then")) => {
                given.push((title.to_string(), Vec::new()));
                in_input = true;
            }
            Some(_) => in_input = false,
            None if given.is_empty() => comment.push_str(&format!("{line}\n")),
            None if in_input => given.last_mut().expect("a section has begun").1.push(line.to_string()),
            None => {}
        }
    }
    (comment, given)
}

fn run_case(text: &str) -> String {
    let (comment, given) = parse_case(text);
    let mut printed = comment;
    let mut scenario = Scenario::default();
    for (title, lines) in given {
        printed.push_str(&format!("-- {title}\n"));
        for line in lines {
            printed.push_str(&format!("{line}\n"));
            if !line.trim().is_empty() {
                scenario.apply(&line);
            }
        }

        let plan = scenario.plan();
        for action in &plan.actions {
            scenario.commit(action.entry.clone());
        }

        let again = scenario.plan();
        assert!(again.actions.is_empty(), "planning again gives {:?}", again.actions);
        printed.push_str(&format_plan(&plan, &scenario.cluster_state));
    }
    printed
}

#[test]
fn plans_match_the_golden_files() {
    let directory = PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cases"));
    let mut files: Vec<PathBuf> = fs::read_dir(&directory)
        .expect("crates/core/scheduler/tests/cases")
        .map(|entry| entry.expect("readable").path())
        .collect();
    files.retain(|path| path.extension().is_some_and(|extension| extension == "txt"));
    files.sort();
    assert!(files.len() >= 15, "cases are missing: {}", files.len());

    let mut mismatches = Vec::new();
    for path in files {
        let expected = fs::read_to_string(&path).expect("readable");
        let actual = run_case(&expected);
        if actual == expected {
            continue;
        }
        if std::env::var_os("UPDATE_GOLDEN").is_some() {
            fs::write(&path, &actual).expect("writable");
        } else {
            let name = path.file_name().expect("a file").to_string_lossy().into_owned();
            mismatches.push(format!("=== {name}: planned now\n{actual}"));
        }
    }

    assert!(mismatches.is_empty(), "{}\nUPDATE_GOLDEN=1 writes them", mismatches.join("\n"));
}

/// Harm: a reason that another release stored is not recognised, so the status says that a healthy node is down.
#[test]
fn every_stored_spelling_of_a_condition_is_recognised() {
    let stored: &[(Condition, &[&str])] = &[
        (Condition::Preferred, &["is the preferred node", "is preferred"]),
        (Condition::FailbackOn, &["is on"]),
        (Condition::Scored, &["gives it a score of", "gives it"]),
        (Condition::Reaches, &["reaches"]),
        (Condition::HasMoreGroups, &["has more groups"]),
        (Condition::NotConfigured, &["is not in ha.cf"]),
        (Condition::Witness, &["is a witness"]),
        (Condition::NotAllowed, &["is not one of its allowed nodes", "is not to run it"]),
        (Condition::Down, &["is down", "is lost"]),
        (Condition::ShutDown, &["has shut down cleanly", "has stopped in order"]),
        (Condition::NotJoined, &["has not joined yet"]),
        (Condition::Unclean, &["is unclean:"]),
        (Condition::Silent, &["is not responding", "is not sending heartbeats", "sends no heartbeat", "is silent"]),
        (Condition::CannotWrite, &["cannot write its state"]),
        (Condition::FenceTarget, &["may still be switched off by a fence command"]),
        (Condition::ShuttingDown, &["is shutting down", "is stopping"]),
        (Condition::Maintenance, &["is in maintenance"]),
        (
            Condition::Probing,
            &[
                "is still probing its resources",
                "is still checking what runs there",
                "has not reported yet what runs there",
            ],
        ),
        (Condition::Standby, &["is in standby", "is drained"]),
        (Condition::Quarantined, &["is quarantined"]),
        (Condition::CheckFails, &["fails the check"]),
        (Condition::CheckPending, &["has no result of the check"]),
        (Condition::NoLink, &["has no link for", "has no carrier for"]),
        (Condition::UnstableLink, &["has a recently flapping link for"]),
        (Condition::LacksAgent, &["lacks"]),
    ];
    for (condition, spellings) in stored {
        for spelling in *spellings {
            let (reason, present) =
                (format!("a {spelling} x"), format!("a {} x", render_condition(&condition.to_string())));
            assert_eq!(render_reason(&reason, |_| false), present);
            assert_ne!(render_reason(&reason, |clause| clause.condition == *condition), present);
        }
    }
}

#[test]
fn only_conditions_that_have_ended_are_in_the_past_tense() {
    for (stored, displayed) in [
        ("it is preferred, and a is lost", "it is the preferred node, and a was down"),
        ("b is lost; a has no carrier for ip", "b is down; a had no link for ip"),
        ("a could not start db (error; a is lost)", "a could not start db (error; a is lost)"),
        ("a is in standby; b is in standby", "a was drained; b is drained"),
        ("a is online", "a is online"),
    ] {
        assert_eq!(render_reason(stored, |clause| clause.subject == "a"), displayed);
    }
}
