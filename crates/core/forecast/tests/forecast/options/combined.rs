//! Tests that random combinations of all obeyed options converge, and that a second plan changes nothing.

use super::{examples, option_spellings, placement_examples};
use crate::host;
use crate::seeds::seeds;
use hearth_config::Diagnostic;
use hearth_crm::{OptionContext, OptionRow, OptionSupport, OptionValues, option_rows};
use hearth_forecast::dry_run::{DryRunEvent, InitialState, dry_run};
use hearth_types::NodeName;
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

/// The configuration template. Each `{CONTEXT}` is a placeholder for the options of that context.
const CRM_TEMPLATE: &str = "\
node a attributes rack=1 {Node} utilization cpu=3
node b attributes rack=2 {Node} utilization cpu=4
node c utilization cpu=2
primitive ip IPaddr2 params ip=10.0.0.50 cidr_netmask=24 nic=eth0 meta {Resource}
primitive x Dummy utilization cpu=2 meta {Resource} op monitor interval=5 {Operation} {Action}
group g ip x meta {Group}
primitive y Dummy utilization cpu=1 meta {Resource}
primitive z Dummy utilization cpu=2 meta {Resource}
primitive w Dummy meta {Resource} op monitor interval=6 {Operation}
clone ws w meta {Clone}
primitive db Dummy meta {Resource}
ms dbs db meta {Clone}
primitive f stonith:fence_pdu params pcmk_host_list=a,b,c {Fence} meta {FenceMeta}
location l1 g {Location} 10: a
location l2 dbs {Location} 20: b
location l3 z rule 5: defined rack {Rule}
colocation c1 SCORE: y g
colocation c2 SCORE: g dbs:Promoted
colocation c3 SCORE: z ws
order o1 dbs:promote g:start {Order}
order o2 ws z {Order}
order o3 Mandatory: ( ws dbs {Set} ) y
property {Property}
rsc_defaults resource-stickiness=STICKINESS
";
/// The number of options that each seed draws.
const OPTIONS_PER_SEED: usize = 5;

/// Returns one of `choices`, which depends only on `key`.
fn pick_by_hash<T: Clone>(key: impl Hash, choices: &[T]) -> T {
    let mut hasher = DefaultHasher::new();
    key.hash(&mut hasher);
    choices[hasher.finish() as usize % choices.len()].clone()
}

fn option_value(row: &OptionRow, key: impl Hash) -> &'static str {
    match row.values {
        OptionValues::Boolean => pick_by_hash(key, &["true", "false"]),
        OptionValues::Count => pick_by_hash(key, &["1", "2", "3"]),
        OptionValues::Number => pick_by_hash(key, &["0", "1", "50", "-5", "INFINITY"]),
        OptionValues::Time => "7",
        _ => {
            placement_examples::example_for(row).or_else(|| examples::example_for(row)).map_or("7", |(value, _)| value)
        }
    }
}

/// Returns a random configuration, and the indices of the option rows that it uses. The first row cycles with the seed,
/// so that every row is used.
fn random_config(seed: u64, rows: &[&OptionRow]) -> (String, Vec<usize>) {
    let indices: Vec<usize> = (0..rows.len()).collect();
    let drawn = (1..OPTIONS_PER_SEED).map(|number| pick_by_hash((seed, number), &indices));
    let used: Vec<usize> = [seed as usize % rows.len()].into_iter().chain(drawn).collect();

    let mut text = CRM_TEMPLATE.replace("STICKINESS", pick_by_hash(seed, &["0", "1", "100"]));
    for number in 0..3 {
        text = text.replacen("SCORE", pick_by_hash((seed, "score", number), &["inf", "inf", "100", "-100", "-inf"]), 1);
    }

    for (number, row) in used.iter().map(|index| rows[*index]).enumerate() {
        let key = (seed, "option", number);
        let offsets: Vec<usize> =
            text.match_indices(&format!("{{{:?}}}", row.context)).map(|(index, _)| index).collect();
        let option = pick_by_hash(key, &option_spellings(row, option_value(row, key))).1;
        // Only the first primitive is an address, which a provider needs.
        let offset =
            if row.names == ["hearth-assigned*"] { offsets[0] } else { pick_by_hash((key, "place"), &offsets) };
        text.insert_str(offset, &format!("{option} "));
    }

    for context in option_rows().map(|row| row.context).collect::<BTreeSet<OptionContext>>() {
        text = text.replace(&format!("{{{context:?}}}"), "");
    }
    (text, used)
}

/// Harm: with some combination of options, resources move back and forth, or every reload restarts one.
#[test]
fn every_combination_of_obeyed_options_converges() {
    let rows: Vec<&OptionRow> =
        option_rows().filter(|row| matches!(row.support, OptionSupport::Obeyed { .. })).collect();
    let nodes = ["a", "b", "c"].map(NodeName::new);
    let (mut failures, mut unused) = (Vec::new(), (0..rows.len()).collect::<BTreeSet<usize>>());
    for seed in seeds(0..3 * rows.len() as u64) {
        let (crm, used) = random_config(seed, &rows);
        let parsed = host::parse_crm_for_nodes("a b c", &crm);
        let is_accepted = !parsed.diagnostics.iter().any(Diagnostic::blocks_changes);
        let Some(config) = parsed.config.filter(|_| is_accepted) else { continue };
        unused.retain(|row| !used.contains(row));

        let (load, wait) = (DryRunEvent::Configure(&config), DryRunEvent::Wait(Duration::from_secs(20)));
        let crash = DryRunEvent::Crash(
            pick_by_hash((seed, "crash"), &["x", "y", "w", "db"]),
            &nodes[pick_by_hash((seed, "node"), &[0, 1, 2])],
        );
        let events = [load, crash, wait, wait, load];
        let trace = dry_run(&InitialState::empty(&nodes), &events, &|_, _| true).expect("the configuration is valid");
        if !trace.is_settled || trace.actions().any(|call| call.event == events.len() - 1) {
            let describe = |call: &hearth_forecast::dry_run::AgentCall| {
                format!("{} {} {} {}", call.event, call.action(), call.resource(), call.node)
            };
            let actions: Vec<String> = trace.actions().take(40).map(describe).collect();
            failures.push(format!("seed {seed} does not converge: {}\n{crm}", actions.join(", ")));
        }
    }

    assert!(failures.is_empty(), "{} seeds fail:\n{}", failures.len(), failures[..failures.len().min(3)].join("\n"));
    let unused: Vec<_> = unused.into_iter().map(|index| (rows[index].names, rows[index].values)).collect();
    assert!(unused.is_empty(), "no accepted configuration has these options: {unused:?}");
}
