//! Measures the cost of a plan when resources.crm places all resources. They form chains of five, some chains are
//! anti-colocated, and every third resource has a preferred node.
//!
//!     cargo run --release -p hearth-scheduler --example pace

#[path = "../tests/scheduler/story/mod.rs"]
#[allow(dead_code, reason = "the benchmark uses only part of the test helpers")]
mod story;

use hearth_cib::Entry;
use hearth_model::Rules;
use hearth_scheduler::{plan, plan_for};
use hearth_types::{GroupSpec, NodeName, ResourceModel};
use std::fmt::Write as _;
use std::time::{Duration, Instant};
use story::{Scenario, resource_spec};

fn crm_text(resources: usize, nodes: usize) -> String {
    let mut text = String::from("rsc_defaults resource-stickiness=1\n");
    for i in 0..resources {
        let _ = writeln!(text, "primitive r{i} Dummy");
        if i % 5 != 0 {
            let score = if i % 7 == 0 { "500" } else { "inf" };
            let _ = writeln!(text, "colocation c{i} {score}: r{i} r{}\norder o{i} inf: r{} r{i}", i - 1, i - 1);
        } else if i > 5 {
            let _ = writeln!(text, "colocation c{i} -200: r{i} r{}", i - 5);
        }
        if i % 3 == 0 {
            let _ = writeln!(text, "location l{i} r{i} 100: n{}", i * 7 % nodes);
        }
    }
    text
}

fn build_cluster(resources: usize, nodes: usize) -> Scenario {
    let (model, diagnostics) = hearth_crm::read(&crm_text(resources, nodes));
    assert!(diagnostics.is_empty(), "{diagnostics:?}");

    let group = |id: &str| GroupSpec { id: id.into(), preferred_nodes: Vec::new(), resources: vec![resource_spec(id)] };
    let groups = model.units.iter().map(|unit| group(&unit.id().text)).collect();
    let names: Vec<String> = (0..nodes).map(|i| format!("n{i}")).collect();

    let mut scenario = Scenario::default();
    scenario.apply(&format!("nodes {}", names.join(" ")));
    scenario.apply("reload");
    let nodes = names.iter().map(|name| NodeName::from(name.as_str())).collect();
    scenario.commit(Entry::Configure { model: ResourceModel { groups, ..Default::default() }, digest: 2, nodes });
    scenario.view.model.rules = Rules::new(model, 1);
    scenario.apply(&format!("join {}", names.join(" ")));
    scenario
}

/// Returns the shortest of several runs, which filters out other load on the host.
fn shortest_duration(run: impl FnMut(usize) -> Duration) -> Duration {
    (0..9).map(run).min().unwrap_or_default()
}

/// Plans as a daemon does after a change of the cluster state, and commits the actions. Returns the time spent
/// planning.
fn plan_and_commit(scenario: &mut Scenario) -> Duration {
    let start = Instant::now();
    let all = || scenario.cluster_state.model.groups.iter().map(|group| group.id.clone()).collect();
    let groups = scenario.planner.advance(&scenario.cluster_state, &scenario.view).unwrap_or_else(all);
    let actions = scenario.planner.plan_for(&groups);
    let elapsed = start.elapsed();
    actions.into_iter().for_each(|action| scenario.commit(action.entry));
    elapsed
}

/// Completes all starts and stops, until the planner has nothing more to do.
fn converge(scenario: &mut Scenario) {
    scenario.apply("settle");
    while !plan(&scenario.cluster_state, &scenario.view).actions.is_empty() {
        plan_and_commit(scenario);
        scenario.apply("settle");
    }
    plan_and_commit(scenario);
}

/// Returns the planning time after a resource report of this kind.
fn time_after_report(scenario: &mut Scenario, kind: &str) -> Duration {
    shortest_duration(|i| {
        let resource = format!("r{}", i * 5);
        // An earlier failure may have displaced this resource too.
        if !scenario.cluster_state.assignments.contains_key(&resource.as_str().into()) {
            converge(scenario);
        }
        let owner = scenario.cluster_state.assignments[&resource.as_str().into()].node.to_string();
        scenario.apply(&format!("report {owner} {resource} {kind}"));
        let elapsed = plan_and_commit(scenario);
        // The committed actions change the cluster state too.
        plan_and_commit(scenario);
        elapsed
    })
}

fn main() {
    for (resources, nodes) in [(50, 2), (500, 2), (500, 16), (10_000, 96)] {
        let mut scenario = build_cluster(resources, nodes);
        let first = shortest_duration(|_| {
            let start = Instant::now();
            drop(plan_for(
                &scenario.cluster_state,
                &scenario.view,
                scenario.cluster_state.model.groups.iter().map(|group| &group.id),
            ));
            start.elapsed()
        });

        converge(&mut scenario);

        let explained = shortest_duration(|_| {
            let start = Instant::now();
            drop(plan(&scenario.cluster_state, &scenario.view));
            start.elapsed()
        });

        let report = time_after_report(&mut scenario, "stopped");
        let failure = time_after_report(&mut scenario, "start-failed no");
        println!(
            "{resources} resources on {nodes} nodes: first plan {first:?}, after a report {report:?}, after a failed start \
             {failure:?}; with all reasons {explained:?}"
        );
    }
}
