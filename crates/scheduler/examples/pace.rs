//! What a plan costs where resources.crm places everything: chains of five, some that keep apart, every third with a preferred
//! node.
//!
//!     cargo run --release -p hearth-scheduler --example pace

#[path = "../tests/scheduler/story/mod.rs"]
#[allow(dead_code, reason = "it tells more than this needs")]
mod story;

use hearth_cib::Entry;
use hearth_model::Rules;
use hearth_scheduler::{plan, plan_for};
use hearth_types::{GroupSpec, NodeName, ResourceModel};
use std::fmt::Write as _;
use std::time::{Duration, Instant};
use story::{Story, spec};

fn text(resources: usize, nodes: usize) -> String {
    let mut text = String::from("rsc_defaults resource-stickiness=1\n");
    for at in 0..resources {
        let _ = writeln!(text, "primitive r{at} Dummy");
        if at % 5 != 0 {
            let score = if at % 7 == 0 { "500" } else { "inf" };
            let _ = writeln!(text, "colocation c{at} {score}: r{at} r{}\norder o{at} inf: r{} r{at}", at - 1, at - 1);
        } else if at > 5 {
            let _ = writeln!(text, "colocation c{at} -200: r{at} r{}", at - 5);
        }
        if at % 3 == 0 {
            let _ = writeln!(text, "location l{at} r{at} 100: n{}", at * 7 % nodes);
        }
    }
    text
}

fn cluster(resources: usize, nodes: usize) -> Story {
    let (model, complaints) = hearth_crm::read(&text(resources, nodes));
    assert!(complaints.is_empty(), "{complaints:?}");
    let group = |id: &str| GroupSpec { id: id.into(), preferred: Vec::new(), resources: vec![spec(id)] };
    let groups = model.units.iter().map(|unit| group(&unit.id().text)).collect();
    let names: Vec<String> = (0..nodes).map(|at| format!("n{at}")).collect();
    let mut story = Story::default();
    story.tell(&format!("nodes {}", names.join(" ")));
    story.tell("reload");
    let nodes = names.iter().map(|name| NodeName::from(name.as_str())).collect();
    story.decide(Entry::Configure { model: ResourceModel { groups, ..Default::default() }, digest: 2, nodes });
    story.view.model.rules = Rules::new(model, 1);
    story.tell(&format!("join {}", names.join(" ")));
    story
}

/// The shortest of a few runs: what else the machine does is not its matter.
fn shortest(run: impl FnMut(usize) -> Duration) -> Duration {
    (0..9).map(run).min().unwrap_or_default()
}

/// What a daemon does when the record has changed. Carries the plan out.
fn go_on(story: &mut Story) -> Duration {
    let begun = Instant::now();
    let all = || story.record.model.groups.iter().map(|group| group.id.clone()).collect();
    let groups = story.course.follow(&story.record, &story.view).unwrap_or_else(all);
    let actions = story.course.plan_for(&groups);
    let took = begun.elapsed();
    actions.into_iter().for_each(|action| story.decide(action.entry));
    took
}

/// The same after a few facts of that kind.
fn after(story: &mut Story, what: &str) -> Duration {
    shortest(|at| {
        let resource = format!("r{}", at * 5);
        let on = story.record.assignments[&resource.as_str().into()].node.to_string();
        story.tell(&format!("report {on} {resource} {what}"));
        let took = go_on(story);
        // What it has decided is a change, too.
        go_on(story);
        took
    })
}

fn main() {
    for (resources, nodes) in [(50, 2), (500, 2), (500, 16), (10_000, 96)] {
        let mut story = cluster(resources, nodes);
        let first = shortest(|_| {
            let begun = Instant::now();
            drop(plan_for(&story.record, &story.view, story.record.model.groups.iter().map(|group| &group.id)));
            begun.elapsed()
        });
        while !plan(&story.record, &story.view).actions.is_empty() {
            go_on(&mut story);
            story.tell("settle");
        }
        go_on(&mut story);
        let told = shortest(|_| {
            let begun = Instant::now();
            drop(plan(&story.record, &story.view));
            begun.elapsed()
        });
        let report = after(&mut story, "stopped");
        let failure = after(&mut story, "start-failed no");
        println!(
            "{resources} resources on {nodes} nodes: first plan {first:?}, after a report {report:?}, after a failed start \
             {failure:?}; with all reasons {told:?}"
        );
    }
}
