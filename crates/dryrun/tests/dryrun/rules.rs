//! The rules of placement, one small configuration each: rules.txt says what Pacemaker does with them.

use hearth_crm::{Level, read};
use hearth_dryrun::{Instance, Simulation};
use hearth_model::Role;

/// Where everything runs, in the words of rules.txt.
fn shown(simulation: &Simulation) -> String {
    let where_ = |nodes: std::collections::BTreeMap<String, Instance>| {
        let mark = |state: &Instance| if state.role == Role::Promoted { "*" } else { "" };
        let marked = nodes.iter().map(|(node, state)| format!("{node}{}", mark(state)));
        let marked = marked.collect::<Vec<_>>().join(",");
        if marked.is_empty() { "-".to_owned() } else { marked }
    };
    let all = simulation.placement().into_iter().map(|(name, nodes)| format!("{name} {}", where_(nodes)));
    all.collect::<Vec<_>>().join("  ")
}

fn sorted(line: &str, by: &str) -> Vec<String> {
    let mut parts: Vec<String> = line.split(by).map(|part| part.trim().to_owned()).collect();
    parts.sort();
    parts
}

/// Stops come before starts, and of those alike the order is free.
fn in_halves(steps: &str) -> (Vec<String>, Vec<String>) {
    let starts = steps.find("start").unwrap_or(steps.len());
    (sorted(&steps[..starts], ","), sorted(&steps[starts..], ","))
}

/// Plays one case; a word for each thing that is not as it should be.
fn play(case: &str) -> Vec<String> {
    let title = case.lines().next().unwrap_or("");
    let (mut crm, mut nodes, mut events) = (String::new(), vec!["n1".to_owned(), "n2".into(), "n3".into()], Vec::new());
    for line in case.lines().skip(1) {
        match line.split_once(' ') {
            Some(("dummies", names)) => names.split(' ').for_each(|name| crm += &format!("primitive {name} Dummy\n")),
            Some(("nodes", names)) => nodes = names.split(' ').map(str::to_owned).collect(),
            Some((">" | "=" | "!", _)) => events.push(line),
            _ => crm += &format!("{line}\n"),
        }
    }
    // Typed, so that resources count in the order of the text.
    let (model, complaints) = read(&format!("{crm}commit\n"));
    let mut wrong: Vec<String> = complaints
        .iter()
        // One case is a circle.
        .filter(|complaint| complaint.level != Level::Note && complaint.code != "circle")
        .map(|complaint| format!("{title}: {}", complaint.title))
        .collect();
    let mut simulation = Simulation::new(&model, &nodes, None);
    let mut has_begun = false;
    for event in events {
        let words: Vec<&str> = event.split(' ').collect();
        match words[..] {
            [">", "start", ..] => {
                for node in nodes.iter().filter(|node| words.len() > 2 && !words.contains(&node.as_str())) {
                    simulation.lose(node).expect("a node");
                }
                simulation.settle();
                has_begun = true;
            }
            [">", "join", node] => {
                simulation.join(node).expect("a node");
                simulation.settle();
            }
            [">", "lose", node] => {
                simulation.lose(node).expect("a node");
                simulation.settle();
            }
            [">", "fail", name, ..] => {
                let code = words.get(3).map_or(7, |code| code.parse().expect("a code"));
                assert!(simulation.fail(name, code).expect("a resource").is_some(), "{title}: it runs nowhere");
            }
            [">", "scores", ..] => {
                let scores: Vec<_> = words.iter().skip(3).filter_map(|pair| pair.split_once('=')).collect();
                simulation.set_promotion_scores(words[2], &scores).expect("nodes");
                if has_begun {
                    simulation.settle();
                }
            }
            [">", "rest"] if !simulation.is_settled() => wrong.push(format!("{title}: it never comes to rest")),
            [">", "rest"] => {}
            ["=", ..] => {
                let have = shown(&simulation);
                if sorted(&have, "  ") != sorted(&event[2..], "  ") {
                    wrong.push(format!("{title}: {have}, and not {}", &event[2..]));
                }
            }
            ["!", ..] => {
                let steps: Vec<String> = simulation.steps().iter().map(ToString::to_string).collect();
                let have = if steps.is_empty() { "nothing".to_owned() } else { steps.join(", ") };
                if in_halves(&have) != in_halves(&event[2..]) {
                    wrong.push(format!("{title}: {have}, and not {}", &event[2..]));
                }
            }
            _ => panic!("{title}: what is `{event}`?"),
        }
    }
    wrong
}

#[test]
fn places_by_pacemakers_rules() {
    let text = include_str!("rules.txt");
    let cases: Vec<&str> = text.split("\n## ").skip(1).collect();
    assert_eq!(cases.len(), 92, "one of the rules is missing");
    let wrong: Vec<String> = cases.iter().flat_map(|case| play(case)).collect();
    assert!(wrong.is_empty(), "\n{}\n", wrong.join("\n"));
}
