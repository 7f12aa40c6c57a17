//! What single entries keep and forget, and the names in their refusals.

use crate::cluster::*;
use hearth_cib::*;
use hearth_types::*;

fn node<'a>(it: &'a Cluster, name: &str) -> &'a NodeRecord {
    &it.0.nodes[&NodeName::from(name)]
}

fn admit(name: &str, identity: u64, incarnation: u64) -> Entry {
    Entry::Admit { node: name.into(), identity: NodeIdentity(identity), incarnation: Incarnation(incarnation) }
}

fn lose(it: &mut Cluster, name: &str) {
    it.ok(Entry::Lost { node: name.into(), admission: node(it, name).admission });
}

/// Harm: a restarted daemon's reports are dropped as repeats, or a repeated report is applied twice.
#[test]
fn only_a_new_daemon_numbers_its_reports_from_the_start() {
    let mut it = Cluster::new(&["one"]);
    it.says("b", "one", ReportKind::NotRunning);
    it.ok(admit("b", 2, 20));
    assert_eq!(node(&it, "b").reported, 1);
    it.ok(admit("b", 2, 21));
    assert_eq!(node(&it, "b").reported, 0);
}

/// Harm: restarting the owner's daemon moves its groups to a node that seems to reach more ping targets.
#[test]
fn ping_results_outlast_a_restart_but_not_a_loss() {
    let mut it = Cluster::new(&["one"]);
    it.0.nodes.get_mut(&NodeName::from("b")).unwrap().pings = (1, 1);
    it.ok(admit("b", 2, 21));
    assert_eq!(node(&it, "b").pings, (1, 1));
    lose(&mut it, "b");
    it.ok(admit("b", 2, 22));
    assert_eq!(node(&it, "b").pings, (0, 0));
}

#[test]
fn a_node_that_joins_or_leaves_takes_only_its_own_results_along() {
    let mut it = Cluster::new(&["one", "two"]);
    it.ok(Cluster::assign("two", "a"));
    it.says("a", "two", ReportKind::Started);
    it.says("a", "one", start_failed());
    it.says("b", "one", start_failed());
    it.ok(admit("b", 2, 21));
    let failed: Vec<&str> = it.0.failures.keys().map(|(_, on, _)| on.as_str()).collect();
    assert_eq!(failed, ["a"]);
    it.ok(Entry::Left { node: "b".into() });
    assert!(it.0.is_started(&"two".into(), &"a".into()));
    assert!(it.0.states.keys().all(|(_, on)| on.as_str() == "a"));
}

#[test]
fn a_removed_resource_takes_only_its_own_failures_along() {
    let mut it = Cluster::new(&["one", "two"]);
    it.ok(Cluster::assign("one", "a"));
    it.says("a", "one", ReportKind::Started);
    it.says("b", "two", start_failed());
    it.ok(Entry::Configure { model: model(&["two"]), digest: 2, nodes: it.0.node_order.clone() });
    it.says("a", "one", stop_failed());
    it.says("a", "one", ReportKind::Stopped);
    let failed: Vec<&str> = it.0.failures.keys().map(|(id, ..)| id.as_str()).collect();
    assert_eq!(failed, ["two"]);
}

#[test]
fn an_epoch_has_at_most_seven_voters() {
    for (count, expected) in [(7, Ok(())), (8, Err(Rejection::Voters { count: 8 }))] {
        let voters = (0..count).map(|at| voter(&format!("n{at}"), 100 + at)).collect();
        assert_eq!(Cluster::new(&["one"]).apply(Entry::Epoch { name: epoch(2), voters, permit: None }), expected);
    }
}

/// Harm: the end of maintenance is anticipated, and something starts that the operator had stopped.
#[test]
fn maintenance_allows_only_the_assignment_of_a_group_that_is_running_whole() {
    let failed_probe = failed(|code, message| ReportKind::ProbeFailed { code, message });
    for (version, second, is_adopted) in [
        (OVERRIDES_FROM, ReportKind::Running, true),
        (OVERRIDES_FROM, ReportKind::NotRunning, false),
        (OVERRIDES_FROM, failed_probe, false),
        (OVERRIDES_FROM - 1, ReportKind::Running, false),
    ] {
        let mut it = Cluster::new(&["one two"]);
        it.0.wire_version = version;
        let order = Maintenance { by: "root".into(), since: "noon".into(), since_ms: 1 };
        it.ok(Entry::Maintain { request: it.request(1), subject: MaintenanceSubject::All, begins: true, order });
        it.says("a", "one", ReportKind::Running);
        it.says("a", "two", second);
        assert_eq!(it.apply(Cluster::assign("one", "a")).is_ok(), is_adopted);
    }
}

#[test]
fn only_an_active_resource_can_be_stale() {
    let mut it = Cluster::new(&["one"]);
    let state = |it: &Cluster| it.0.states.get(&("one".into(), "a".into())).copied();
    it.says("a", "one", ReportKind::Stale);
    assert_eq!(state(&it), None);
    it.ok(Cluster::assign("one", "a"));
    it.says("a", "one", ReportKind::Stale);
    assert_eq!(state(&it), Some(ResourceState::Stale));
}

#[test]
fn a_key_conflict_inside_a_group_names_the_other_owner() {
    let it = Cluster::new(&["one"]);
    let group = &model(&["web 10.0.0.1 10.0.0.1@2"]).groups[0];
    let Err(Rejection::KeyInUse { resource, other, .. }) = it.0.check_exclusive(group, &"a".into()) else { panic!() };
    assert_eq!([resource.as_str(), other.as_str()], ["10.0.0.1@2", "10.0.0.1"]);
}

/// Harm: a node stays unclean although it was fenced, or an older daemon computes another cluster state.
#[test]
fn a_fence_makes_a_node_clean_from_the_version_that_says_so() {
    for (version, is_clean) in [(CLEAN_WHEN_OFF_FROM, true), (CLEAN_WHEN_OFF_FROM - 1, false)] {
        let mut it = Cluster::new(&["one"]);
        it.0.wire_version = version;
        it.ok(Entry::Unclean { node: "b".into(), reason: "split".into(), running: Vec::new(), identity: None });
        lose(&mut it, "b");
        let (admission, upto) = (node(&it, "b").admission, it.0.applied);
        it.ok(Entry::Fenced { node: "b".into(), admission, how: "test".into(), upto, request: None });
        assert_eq!(node(&it, "b").unclean.is_none(), is_clean);
    }
}
