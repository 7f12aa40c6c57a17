//! Tests the placement rules with one small configuration each. rules.txt holds Pacemaker's result for each.

use hearth_crm::{Level, read};
use hearth_forecast::dry_run::{Instance, Simulation};
use hearth_model::Role;

/// Formats the placement in the notation of rules.txt.
fn format_placement(simulation: &Simulation) -> String {
    let format_nodes = |nodes: std::collections::BTreeMap<String, Instance>| {
        let suffix = |instance: &Instance| if instance.role == Role::Promoted { "*" } else { "" };
        let marked = nodes.iter().map(|(node, instance)| format!("{node}{}", suffix(instance)));
        let marked = marked.collect::<Vec<_>>().join(",");
        if marked.is_empty() { "-".to_owned() } else { marked }
    };
    let entries = simulation.placement().into_iter().map(|(name, nodes)| format!("{name} {}", format_nodes(nodes)));
    entries.collect::<Vec<_>>().join("  ")
}

fn sorted_parts(line: &str, separator: &str) -> Vec<String> {
    let mut parts: Vec<String> = line.split(separator).map(|part| part.trim().to_owned()).collect();
    parts.sort();
    parts
}

/// Splits the steps into the stops and the starts that follow them. Each half is sorted, because its order does not
/// matter.
fn split_stops_and_starts(steps: &str) -> (Vec<String>, Vec<String>) {
    let starts = steps.find("start").unwrap_or(steps.len());
    (sorted_parts(&steps[..starts], ","), sorted_parts(&steps[starts..], ","))
}

/// Runs one case, and returns a message for each mismatch.
fn run_case(case: &str) -> Vec<String> {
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

    // With `commit`, the text is read as a typed crm session, so that resources keep the order of the text.
    let (model, diagnostics) = read(&format!("{crm}commit\n"));
    let mut mismatches: Vec<String> = diagnostics
        .iter()
        // One case deliberately has a cycle.
        .filter(|diagnostic| diagnostic.level != Level::Note && diagnostic.code != "circle")
        .map(|diagnostic| format!("{title}: {}", diagnostic.title))
        .collect();

    let mut simulation = Simulation::new(&model, &nodes, None);
    let mut has_started = false;
    for event in events {
        let tokens: Vec<&str> = event.split(' ').collect();
        match tokens[..] {
            [">", "start", ..] => {
                for node in nodes.iter().filter(|node| tokens.len() > 2 && !tokens.contains(&node.as_str())) {
                    simulation.lose_node(node).expect("a node");
                }
                simulation.settle();
                has_started = true;
            }
            [">", "join", node] => {
                simulation.join_node(node).expect("a node");
                simulation.settle();
            }
            [">", "lose", node] => {
                simulation.lose_node(node).expect("a node");
                simulation.settle();
            }
            [">", "fail", name, ..] => {
                let code = tokens.get(3).map_or(7, |code| code.parse().expect("a code"));
                assert!(
                    simulation.fail_monitor(name, code).expect("a resource").is_some(),
                    "{title}: the resource is not running"
                );
            }
            [">", "scores", ..] => {
                let scores: Vec<_> = tokens.iter().skip(3).filter_map(|pair| pair.split_once('=')).collect();
                simulation.set_promotion_scores(tokens[2], &scores).expect("nodes");
                if has_started {
                    simulation.settle();
                }
            }
            [">", "rest"] if !simulation.is_settled() => mismatches.push(format!("{title}: the cluster never settles")),
            [">", "rest"] => {}
            ["=", ..] => {
                let actual = format_placement(&simulation);
                if sorted_parts(&actual, "  ") != sorted_parts(&event[2..], "  ") {
                    mismatches.push(format!("{title}: {actual}, expected {}", &event[2..]));
                }
            }
            ["!", ..] => {
                let steps: Vec<String> = simulation.steps().iter().map(ToString::to_string).collect();
                let actual = if steps.is_empty() { "nothing".to_owned() } else { steps.join(", ") };
                if split_stops_and_starts(&actual) != split_stops_and_starts(&event[2..]) {
                    mismatches.push(format!("{title}: {actual}, expected {}", &event[2..]));
                }
            }
            _ => panic!("{title}: unknown event `{event}`"),
        }
    }
    mismatches
}

#[test]
fn places_by_pacemakers_rules() {
    let text = include_str!("rules.txt");
    let cases: Vec<&str> = text.split("\n## ").skip(1).collect();
    assert_eq!(cases.len(), 93, "one of the rules is missing");
    let mismatches: Vec<String> = cases.iter().flat_map(|case| run_case(case)).collect();
    assert!(mismatches.is_empty(), "\n{}\n", mismatches.join("\n"));
}
