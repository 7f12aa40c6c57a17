//! Compares the pending actions of each case in `table.txt` with the expected ones.

use crate::case::Case;
use hearth_model::graph::Action;

fn describe_actions(case: &Case) -> Vec<String> {
    let mut lines = Vec::new();
    for (action, verb) in [(Action::Stop, "stop"), (Action::Start, "start")] {
        for (id, node) in &case.instances {
            let Some(pending) = case.graph.pending(id, node, action) else { continue };
            let blocker = pending.blocker.iter().map(|blocker| format!(" after {}", blocker.resource));
            let leader = pending.follows.iter().map(|leader| format!(" with {leader}"));
            let never = (!pending.is_possible).then(|| " (impossible)".to_owned());
            lines.push(format!("= {verb} {id} on {node}{}", blocker.chain(leader).chain(never).collect::<String>()));
        }
    }
    lines
}

#[test]
fn every_case_has_the_expected_actions() {
    let mut mismatches = Vec::new();
    for text in include_str!("table.txt").split("\n## ").skip(1) {
        let (title, body) = text.split_once('\n').unwrap();
        let actual = describe_actions(&Case::parse(body));
        if !body.lines().filter(|line| line.starts_with('=')).eq(&actual) {
            mismatches.push(format!("## {title}\n{}", actual.join("\n")));
        }
    }
    assert!(mismatches.is_empty(), "\n{}", mismatches.join("\n\n"));
}
