//! The base scenarios into which faults are injected: a takeover, a healed split, a standby and a join.

use hearth_sim::layout::{Layout, address, group, ms, script};
use hearth_sim::run::{Run, Step};
use hearth_sim::{Act, Simulator};
use std::time::Duration;

/// A fault-free simulator run that contains one event, such as a takeover or a join.
pub struct BaseScenario {
    /// The name of the scenario, made of the event and the permit. The name also seeds the sampling of cases.
    pub name: String,
    /// The complete run, including its setup.
    pub run: Run,
    /// The time at which the event begins, since the start of the run. Faults are injected from then on.
    pub faults_from: Duration,
}

/// The time after which both nodes are up and idle.
const STARTUP_TIME: Duration = ms(2500);
/// The time that a takeover without fencing needs: deadtime, the wait for the lease, and the resource starts.
const TAKEOVER_TIME: Duration = ms(1500);

/// Returns a pair with one group on each node, and with either a ping tiebreaker or no protection.
pub fn layout(tiebreaker: bool) -> Layout {
    let mut layout = Layout::new(2);
    layout.tiebreaker = tiebreaker;
    layout.unfenced_takeover = tiebreaker.then_some(false);
    layout.variants =
        vec![vec![group(&["a"], vec![address("10.0.0.50"), script("web")]), group(&["b"], vec![address("10.0.0.51")])]];
    layout
}

/// A list of actions, each with the time that passes after it.
type TimedActions = Vec<(Act, Duration)>;

/// Returns the setup actions and the main actions of the named scenario.
fn scenario_acts(name: &str) -> (TimedActions, TimedActions) {
    let power_off_peer = || vec![(Act::PowerOff(1), TAKEOVER_TIME)];
    match name {
        "takeover after power-off" => (Vec::new(), vec![(Act::PowerOff(0), TAKEOVER_TIME)]),
        "takeover after kill" => (Vec::new(), vec![(Act::Kill(0), TAKEOVER_TIME)]),
        "heal" => (vec![(Act::Split(vec![0]), TAKEOVER_TIME)], vec![(Act::Heal, ms(1000))]),
        "standby" => (Vec::new(), vec![(Act::Standby(0), ms(800))]),
        "join" => (power_off_peer(), vec![(Act::Start(1), ms(1000))]),
        _ => ([power_off_peer(), vec![(Act::LoseState(1), ms(10))]].concat(), vec![(Act::Start(1), ms(1000))]),
    }
}

const SCENARIO_NAMES: [&str; 6] =
    ["takeover after power-off", "takeover after kill", "heal", "standby", "join", "join of an empty node"];

/// Returns every scenario under each permit.
pub fn all_scenarios() -> Vec<BaseScenario> {
    let mut scenarios = Vec::new();
    for (tiebreaker, permit) in [(false, "unfenced"), (true, "tiebreaker ping")] {
        // A node whose daemon was killed still reaches its ping nodes, so the tiebreaker does not decide against it.
        for name in SCENARIO_NAMES.into_iter().filter(|name| !(tiebreaker && *name == "takeover after kill")) {
            let (setup, acts) = scenario_acts(name);
            let mut steps = vec![(Act::Start(0), Duration::ZERO), (Act::Start(1), STARTUP_TIME)];
            steps.extend(setup);
            let faults_from = steps.iter().map(|(_, then)| *then).sum();
            steps.extend(acts);

            let steps = steps.into_iter().map(|(act, wait)| Step { act, wait }).collect();
            let run = Run { seed: 1, layout: layout(tiebreaker), steps, lost_nodes: Vec::new(), final_node_list: None };
            scenarios.push(BaseScenario { name: format!("{name}, {permit}"), run, faults_from });
        }
    }
    scenarios
}

/// Returns true if the scenario's event has completed, which shows that its steps really are those of a takeover, a
/// join and so on.
fn has_completed(name: &str, world: &Simulator) -> bool {
    let running_count = |node: usize| world.site.hosts[node].kernel.running.len();
    let voters = |node: usize| world.site.hosts[node].announced.as_ref().map(|stated| stated.voters);
    if name.starts_with("takeover") {
        running_count(1) == 3 && voters(1) == Some(1)
    } else {
        voters(0) == Some(2) && voters(1) == Some(2) && running_count(0) + running_count(1) == 3
    }
}

#[test]
fn each_base_scenario_does_what_its_name_says() {
    for scenario in all_scenarios() {
        let mut world = Simulator::new(scenario.run.layout.clone(), scenario.run.seed, None);
        for step in &scenario.run.steps {
            world.act(&step.act);
            world.run(step.wait);
        }

        let now = hearth_sim::timeline::format_state(&world.site);
        assert!(has_completed(&scenario.name, &world), "{}\n{now}", scenario.name);
        assert!(world.violations.is_empty(), "{}: {:?}", scenario.name, world.violations);
    }
}
