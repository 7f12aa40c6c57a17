//! Tests how node checks influence the placement of a group of haresources.

use crate::story::Scenario;
use hearth_cib::{AttributeChange, AttributeOwner, Entry, RequestId};
use hearth_model::graph::{Graph, NodeCheck, NodePriority};
use hearth_types::NodeName;

fn cluster_with_check(is_required: bool) -> Scenario {
    let mut scenario = Scenario::default();
    ["nodes a b", "group a web", "reload", "join a b"].into_iter().for_each(|fact| scenario.apply(fact));
    let check = NodeCheck { attribute: "proxy".into(), is_required, schedule: Default::default() };
    scenario.view.model.graph = Graph::default().with_checks([("web".into(), vec![check])].into());
    scenario
}

/// Reports a node's check result, lets the cluster settle, and returns the owner of the group `web`.
fn report_check_result(scenario: &mut Scenario, node: &str, result: Option<&str>) -> Option<String> {
    let node = NodeName::from(node);
    let incarnation = scenario.cluster_state.nodes[&node].incarnation;
    let number = scenario.cluster_state.attributes.last_update_number(&node, incarnation) + 1;
    let change = AttributeChange {
        owner: AttributeOwner::Transient(node.clone()),
        name: "proxy".into(),
        value: result.map(Into::into),
    };
    scenario.commit(Entry::Attributes { node, incarnation, number, changes: vec![change] });
    settle_and_get_owner(scenario)
}

fn settle_and_get_owner(scenario: &mut Scenario) -> Option<String> {
    for _ in 0..3 {
        scenario.plan().actions.into_iter().for_each(|action| scenario.commit(action.entry));
        scenario.apply("settle");
    }
    scenario.cluster_state.assignments.get(&"web".into()).map(|assignment| assignment.node.to_string())
}

#[test]
fn failed_required_check_moves_the_group_but_a_missing_result_does_not() {
    let mut scenario = cluster_with_check(true);
    assert_eq!(report_check_result(&mut scenario, "b", Some("no")), None);
    assert_eq!(report_check_result(&mut scenario, "a", Some("yes")).as_deref(), Some("a"));
    assert_eq!(report_check_result(&mut scenario, "b", Some("yes")).as_deref(), Some("a"));
    assert_eq!(report_check_result(&mut scenario, "a", None).as_deref(), Some("a"));
    assert_eq!(report_check_result(&mut scenario, "a", Some("no")).as_deref(), Some("b"));
    assert_eq!(report_check_result(&mut scenario, "b", Some("no")), None);
}

#[test]
fn failed_preferred_check_moves_the_group_but_never_stops_it() {
    let mut scenario = cluster_with_check(false);
    assert_eq!(report_check_result(&mut scenario, "b", Some("no")), None, "the first placement waits for every result");
    assert_eq!(report_check_result(&mut scenario, "a", Some("yes")).as_deref(), Some("a"));
    assert_eq!(report_check_result(&mut scenario, "b", Some("yes")).as_deref(), Some("a"));
    assert_eq!(report_check_result(&mut scenario, "a", Some("no")).as_deref(), Some("b"));
    assert_eq!(report_check_result(&mut scenario, "b", Some("no")).as_deref(), Some("b"));
}

/// Harm: the service is down until a check on the standby has failed often enough.
#[test]
fn group_starts_on_its_healthy_preferred_node_without_other_check_results() {
    for is_required in [true, false] {
        assert_eq!(report_check_result(&mut cluster_with_check(is_required), "a", Some("yes")).as_deref(), Some("a"));
        assert_eq!(
            report_check_result(&mut cluster_with_check(is_required), "b", Some("yes")),
            None,
            "the group prefers a"
        );
    }
}

/// Harm: the address stays with a dead service because it was once adopted or failed back there.
#[test]
fn only_an_operators_move_overrides_a_preferred_check() {
    for (by, owner) in [
        ("takeover by root", "a"),
        ("move by root", "a"),
        ("takeover by root as a drill", "a"),
        ("move by root as a drill", "b"),
        ("failback by root", "b"),
        ("adoption", "b"),
    ] {
        let mut scenario = cluster_with_check(false);
        report_check_result(&mut scenario, "a", Some("no"));
        assert_eq!(report_check_result(&mut scenario, "b", Some("yes")).as_deref(), Some("b"));
        let origin = NodeName::from("a");
        let request = RequestId { incarnation: scenario.cluster_state.nodes[&origin].incarnation, origin, number: 1 };
        let (groups, to) = (vec!["web".into()], Some("a".into()));
        scenario.commit(Entry::Move { request, groups, to, away_from: None, by: by.into() });
        assert_eq!(settle_and_get_owner(&mut scenario).as_deref(), Some(owner), "{by}");
    }
}

#[test]
fn a_blocked_port_delays_a_failback_but_no_failover() {
    let mut scenario = cluster_with_check(true);
    report_check_result(&mut scenario, "a", Some("no"));
    report_check_result(&mut scenario, "b", Some("yes"));
    scenario.view.blocked_ports.insert(("web".into(), "a".into()));
    report_check_result(&mut scenario, "a", Some("yes"));
    scenario.apply("failback all");
    assert_eq!(settle_and_get_owner(&mut scenario).as_deref(), Some("b"));
    assert_eq!(report_check_result(&mut scenario, "b", Some("no")).as_deref(), Some("a"));
}

fn cluster_with_priorities(bases: [u8; 2], weight: i16, preempts: [bool; 2]) -> Scenario {
    let mut scenario = cluster_with_check(false);
    let model = hearth_types::ResourceModel::clone(&scenario.cluster_state.model);
    scenario.cluster_state.model =
        hearth_types::ResourceModel { auto_failback: hearth_types::AutoFailback::On, ..model }.into();
    let node = |index: usize| {
        let weights = [("proxy".into(), weight)].into();
        (NodeName::from(["a", "b"][index]), NodePriority { base: bases[index], preempts: preempts[index], weights })
    };
    let priorities = [("web".into(), [node(0), node(1)].into())].into();
    scenario.view.model.graph = scenario.view.model.graph.clone().with_priorities(priorities);
    scenario
}

/// Returns the owner after each of these steps: both checks pass; that of a fails; both fail; both pass again.
fn owners_by_priority(bases: [u8; 2], weight: i16, preempts: [bool; 2]) -> String {
    let mut scenario = cluster_with_priorities(bases, weight, preempts);
    report_check_result(&mut scenario, "a", Some("yes"));
    let mut owners = [("b", "yes"), ("a", "no"), ("b", "no")]
        .map(|(node, result)| report_check_result(&mut scenario, node, Some(result)).unwrap())
        .concat();
    report_check_result(&mut scenario, "b", Some("yes"));
    owners += &report_check_result(&mut scenario, "a", Some("yes")).unwrap();
    owners
}

#[test]
fn only_a_preempting_node_with_a_higher_priority_takes_the_group() {
    assert_eq!(owners_by_priority([101, 100], 2, [true, true]), "abaa");
    assert_eq!(owners_by_priority([110, 100], -10, [true, true]), "aaaa", "a tie moves nothing");
    assert_eq!(owners_by_priority([100, 100], -5, [true, true]), "abbb");
    assert_eq!(owners_by_priority([255, 254], -20, [true, true]), "aaaa");
    assert_eq!(owners_by_priority([110, 100], -20, [false, true]), "abbb");
    assert_eq!(owners_by_priority([110, 100], -20, [true, false]), "aaaa");
}

/// Harm: the group stops for its return, starts on the node with the higher priority again, and so on for ever.
#[test]
fn a_drill_returns_to_a_lower_priority_unless_that_would_be_preempted() {
    for (preempts, owner) in [(false, "b"), (true, "a")] {
        let mut scenario = cluster_with_priorities([110, 100], -20, [preempts; 2]);
        report_check_result(&mut scenario, "a", Some("yes"));
        assert_eq!(report_check_result(&mut scenario, "b", Some("yes")).as_deref(), Some("a"));

        let origin = NodeName::from("a");
        let request = RequestId { incarnation: scenario.cluster_state.nodes[&origin].incarnation, origin, number: 1 };
        let (groups, by) = (vec!["web".into()], "move by root as a drill".into());
        scenario.commit(Entry::Move { request, groups, to: Some("b".into()), away_from: None, by });
        assert_eq!(settle_and_get_owner(&mut scenario).as_deref(), Some(owner));
        assert!(scenario.plan().actions.is_empty());
    }
}

#[test]
fn weights_are_summed_before_the_result_is_limited() {
    let effective = |base, failing: &[&str]| {
        let weights = [("bonus".into(), 50), ("penalty".into(), -120)].into();
        NodePriority { base, preempts: true, weights }.effective(|check| !failing.contains(&check))
    };
    assert_eq!(effective(100, &[]), 150);
    assert_eq!(effective(100, &["bonus"]), 100);
    assert_eq!(effective(100, &["penalty"]), 30);
    assert_eq!(effective(100, &["bonus", "penalty"]), 1);
    assert_eq!(effective(250, &[]), 254);
    assert_eq!(effective(250, &["penalty"]), 180);
    assert_eq!(effective(255, &["bonus", "penalty"]), 255);
}
