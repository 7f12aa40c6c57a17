//! Every file of tests/cargo/scheduler: facts, the plan with its reasons, and the record after it.
//!
//! `UPDATE_GOLDEN=1` writes the plans anew; what changes is to be read before it is committed. Each plan is also checked
//! for what every plan must be: accepted by the record entry by entry, and final (planning again gives nothing).

use crate::story::{Story, print};
use hearth_scheduler::reason::{Condition, render};
use std::fs;
use std::path::PathBuf;

/// The comment and the given parts, in order, as they were written.
fn parts(text: &str) -> (String, Vec<(String, Vec<String>)>) {
    let mut comment = String::new();
    let mut given: Vec<(String, Vec<String>)> = Vec::new();
    let mut inside = false;
    for line in text.lines() {
        match line.strip_prefix("-- ") {
            Some(title @ ("given" | "then")) => {
                given.push((title.to_string(), Vec::new()));
                inside = true;
            }
            Some(_) => inside = false,
            None if given.is_empty() => comment.push_str(&format!("{line}\n")),
            None if inside => given.last_mut().expect("inside one").1.push(line.to_string()),
            None => {}
        }
    }
    (comment, given)
}

fn play(text: &str) -> String {
    let (comment, given) = parts(text);
    let mut printed = comment;
    let mut story = Story::default();
    for (title, lines) in given {
        printed.push_str(&format!("-- {title}\n"));
        for line in lines {
            printed.push_str(&format!("{line}\n"));
            if !line.trim().is_empty() {
                story.tell(&line);
            }
        }
        let plan = story.plan();
        for action in &plan.actions {
            story.decide(action.entry.clone());
        }
        let again = story.plan();
        assert!(again.actions.is_empty(), "planning again gives {:?}", again.actions);
        printed.push_str(&print(&plan, &story.record));
    }
    printed
}

#[test]
fn every_case_is_planned_as_written() {
    let folder = PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/cargo/scheduler"));
    let mut files: Vec<PathBuf> =
        fs::read_dir(&folder).expect("tests/cargo/scheduler").map(|entry| entry.expect("readable").path()).collect();
    files.retain(|path| path.extension().is_some_and(|extension| extension == "txt"));
    files.sort();
    assert!(files.len() >= 15, "cases are missing: {}", files.len());
    let mut wrong = Vec::new();
    for path in files {
        let written = fs::read_to_string(&path).expect("readable");
        let played = play(&written);
        if played == written {
            continue;
        }
        if std::env::var_os("UPDATE_GOLDEN").is_some() {
            fs::write(&path, &played).expect("writable");
        } else {
            let name = path.file_name().expect("a file").to_string_lossy().into_owned();
            wrong.push(format!("=== {name}: planned now\n{played}"));
        }
    }
    assert!(wrong.is_empty(), "{}\nUPDATE_GOLDEN=1 writes them", wrong.join("\n"));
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
        (Condition::Silent, &["is not sending heartbeats", "sends no heartbeat", "is silent"]),
        (Condition::CannotWrite, &["cannot write its state"]),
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
        (Condition::Standby, &["is in standby"]),
        (Condition::Quarantined, &["is quarantined"]),
        (Condition::CheckFails, &["fails the check"]),
        (Condition::CheckPending, &["has no result of the check"]),
        (Condition::NoLink, &["has no link for", "has no carrier for"]),
        (Condition::LacksAgent, &["lacks"]),
    ];
    for (condition, spellings) in stored {
        for spelling in *spellings {
            let (reason, present) = (format!("a {spelling} x"), format!("a {condition} x"));
            assert_eq!(render(&reason, |_| false), present);
            assert_ne!(render(&reason, |clause| clause.condition == *condition), present);
        }
    }
}

#[test]
fn only_conditions_that_have_ended_are_in_the_past_tense() {
    for (stored, displayed) in [
        ("it is preferred, and a is lost", "it is the preferred node, and a was down"),
        ("b is lost; a has no carrier for ip", "b is down; a had no link for ip"),
        ("a could not start db (error; a is lost)", "a could not start db (error; a is lost)"),
        ("a is online", "a is online"),
    ] {
        assert_eq!(render(stored, |clause| clause.subject == "a"), displayed);
    }
}
