//! Compares the pending actions of each case in the tables with the expected ones.

use crate::case::Case;
use hearth_model::graph::Action;

const TABLES: [&str; 4] = [
    include_str!("table.txt"),
    include_str!("interruptions.txt"),
    include_str!("requirements.txt"),
    include_str!("cycles.txt"),
];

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

/// Returns a line of the form `? PROPERTY R on NODE: VALUE`, with the value that the graph has.
fn describe_property(case: &Case, line: &str) -> String {
    let (query, _) = line.rsplit_once(": ").expect("a value");
    let ["?", property, id, "on", node] = query.split(' ').collect::<Vec<_>>()[..] else {
        panic!("invalid query `{query}`");
    };
    let verdict = case.graph.verdict(&id.into(), &node.into()).expect("an instance");
    let value = match property {
        "withdraw" => if verdict.must_be_withdrawn { "yes" } else { "no" }.to_owned(),
        "stop-reason" => {
            let blocker = verdict.stop.as_ref().and_then(|stop| stop.blocker.as_ref());
            blocker.map_or("none".to_owned(), |blocker| format!("{:?}", blocker.kind))
        }
        _ => panic!("unknown property `{property}`"),
    };
    format!("{query}: {value}")
}

#[test]
fn every_case_has_the_expected_actions() {
    let mut mismatches = Vec::new();
    for text in TABLES.iter().flat_map(|table| table.split("\n## ").skip(1)) {
        let (title, body) = text.split_once('\n').unwrap();
        let case = Case::parse(body);
        let mut actual = describe_actions(&case);
        actual.extend(body.lines().filter(|line| line.starts_with('?')).map(|line| describe_property(&case, line)));
        if !body.lines().filter(|line| line.starts_with(['=', '?'])).eq(&actual) {
            mismatches.push(format!("## {title}\n{}", actual.join("\n")));
        }
    }
    assert!(mismatches.is_empty(), "\n{}", mismatches.join("\n\n"));
}
