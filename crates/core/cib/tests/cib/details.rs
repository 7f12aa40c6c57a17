//! Tests which data individual entries keep or remove, and the names in their rejections.

use crate::cluster::*;
use hearth_cib::*;
use hearth_types::*;

fn node_state<'a>(cluster: &'a Cluster, name: &str) -> &'a NodeState {
    &cluster.0.nodes[&NodeName::from(name)]
}

fn admit_entry(name: &str, identity: u64, incarnation: u64) -> Entry {
    Entry::Admit { node: name.into(), identity: NodeIdentity(identity), incarnation: Incarnation(incarnation) }
}

fn declare_lost(cluster: &mut Cluster, name: &str) {
    cluster.apply_ok(Entry::Lost { node: name.into(), generation: node_state(cluster, name).generation });
}

/// Harm: a restarted daemon's reports are dropped as repeats, or a repeated report is applied twice.
#[test]
fn report_numbers_restart_only_with_a_new_incarnation() {
    let mut cluster = Cluster::new(&["one"]);
    cluster.apply_report("b", "one", ReportKind::NotRunning);
    cluster.apply_ok(admit_entry("b", 2, 20));
    assert_eq!(node_state(&cluster, "b").last_report_number, 1);
    cluster.apply_ok(admit_entry("b", 2, 21));
    assert_eq!(node_state(&cluster, "b").last_report_number, 0);
}

/// Harm: restarting the owner's daemon moves its groups to a node that seems to reach more ping targets.
#[test]
fn ping_results_outlast_a_restart_but_not_a_loss() {
    let mut cluster = Cluster::new(&["one"]);
    cluster.0.nodes.get_mut(&NodeName::from("b")).unwrap().ping_counts = (1, 1);
    cluster.apply_ok(admit_entry("b", 2, 21));
    assert_eq!(node_state(&cluster, "b").ping_counts, (1, 1));
    declare_lost(&mut cluster, "b");
    cluster.apply_ok(admit_entry("b", 2, 22));
    assert_eq!(node_state(&cluster, "b").ping_counts, (0, 0));
}

#[test]
fn joining_or_leaving_clears_only_the_results_of_that_node() {
    let mut cluster = Cluster::new(&["one", "two"]);
    cluster.apply_ok(Cluster::assign("two", "a"));
    cluster.apply_report("a", "two", ReportKind::Started);
    cluster.apply_report("a", "one", start_failed());
    cluster.apply_report("b", "one", start_failed());

    cluster.apply_ok(admit_entry("b", 2, 21));
    let failed: Vec<&str> = cluster.0.failures.keys().map(|(_, node, _)| node.as_str()).collect();
    assert_eq!(failed, ["a"]);
    cluster.apply_ok(Entry::Left { node: "b".into() });
    assert!(cluster.0.is_started(&"two".into(), &"a".into()));
    assert!(cluster.0.states.keys().all(|(_, node)| node.as_str() == "a"));
}

#[test]
fn removing_a_resource_clears_only_its_own_failures() {
    let mut cluster = Cluster::new(&["one", "two"]);
    cluster.apply_ok(Cluster::assign("one", "a"));
    cluster.apply_report("a", "one", ReportKind::Started);
    cluster.apply_report("b", "two", start_failed());

    cluster.apply_ok(Entry::Configure { model: test_model(&["two"]), digest: 2, nodes: cluster.0.node_order.clone() });
    cluster.apply_report("a", "one", stop_failed());
    cluster.apply_report("a", "one", ReportKind::Stopped);
    let failed: Vec<&str> = cluster.0.failures.keys().map(|(id, ..)| id.as_str()).collect();
    assert_eq!(failed, ["two"]);
}

#[test]
fn an_epoch_has_at_most_seven_voters() {
    for (count, expected) in [(7, Ok(())), (8, Err(Rejection::Voters { count: 8 }))] {
        let voters = (0..count).map(|i| voter(&format!("n{i}"), 100 + i)).collect();
        assert_eq!(Cluster::new(&["one"]).apply(Entry::Epoch { name: epoch(2), voters, permit: None }), expected);
    }
}

/// Harm: a resource that the operator has stopped is started before the maintenance ends.
#[test]
fn maintenance_allows_assigning_only_a_fully_running_group() {
    let failed_probe = failure_report(|code, message| ReportKind::ProbeFailed { code, message });
    for (version, second, is_adopted) in [
        (6, ReportKind::Running, true),
        (6, ReportKind::NotRunning, false),
        (6, failed_probe, false),
        (5, ReportKind::Running, false),
    ] {
        let mut cluster = Cluster::new(&["one two"]);
        cluster.0.wire_version = version;
        let author = MaintenanceRequest { by: "root".into(), since: "noon".into(), since_ms: 1 };
        cluster.apply_ok(Entry::Maintain {
            request: cluster.request_id(1),
            subject: MaintenanceSubject::All,
            is_enabled: true,
            author,
        });

        cluster.apply_report("a", "one", ReportKind::Running);
        cluster.apply_report("a", "two", second);
        assert_eq!(cluster.apply(Cluster::assign("one", "a")).is_ok(), is_adopted);
    }
}

#[test]
fn only_an_active_resource_can_be_stale() {
    let mut cluster = Cluster::new(&["one"]);
    let state = |cluster: &Cluster| cluster.0.states.get(&("one".into(), "a".into())).copied();
    cluster.apply_report("a", "one", ReportKind::Stale);
    assert_eq!(state(&cluster), None);
    cluster.apply_ok(Cluster::assign("one", "a"));
    cluster.apply_report("a", "one", ReportKind::Stale);
    assert_eq!(state(&cluster), Some(ResourceState::Stale));
}

#[test]
fn a_key_conflict_inside_a_group_names_the_other_owner() {
    let cluster = Cluster::new(&["one"]);
    let group = &test_model(&["web 10.0.0.1 10.0.0.1@2"]).groups[0];
    let Err(Rejection::KeyInUse { resource, other, .. }) = cluster.0.check_no_second_owner(group, &"a".into()) else {
        panic!()
    };
    assert_eq!([resource.as_str(), other.as_str()], ["10.0.0.1@2", "10.0.0.1"]);
}

/// Harm: a node stays unclean although it was fenced, or a stored log yields another state after an upgrade.
#[test]
fn a_fence_makes_a_node_clean_only_from_its_wire_version_on() {
    for (version, is_clean) in [(5, true), (4, false)] {
        let mut cluster = Cluster::new(&["one"]);
        cluster.0.wire_version = version;
        cluster.apply_ok(Entry::Unclean {
            node: "b".into(),
            reason: "split".into(),
            running: Vec::new(),
            identity: None,
        });
        declare_lost(&mut cluster, "b");
        let (generation, up_to_index) = (node_state(&cluster, "b").generation, cluster.0.applied);
        cluster.apply_ok(Entry::Fenced {
            node: "b".into(),
            generation,
            confirmation: "test".into(),
            up_to_index,
            request: None,
        });
        assert_eq!(node_state(&cluster, "b").unclean.is_none(), is_clean);
    }
}

/// Harm: the old device of an edited resource is given away while it may still be in use, or is never released.
#[test]
fn old_objects_are_released_only_after_the_only_instance_has_restarted() {
    for (version, has_restarted, is_also_on_peer, is_removed, is_released) in [
        (7, true, false, false, true),
        (6, true, false, false, false),
        (7, false, false, false, false),
        (7, true, true, false, false),
        (7, true, false, true, false),
    ] {
        let mut cluster = Cluster::new(&["one"]);
        cluster.0.wire_version = version;
        cluster.apply_ok(Cluster::assign("one", "a"));
        if is_also_on_peer {
            cluster.apply_report("b", "one", ReportKind::Running);
        }

        let mut model = test_model(&[if is_removed { "two" } else { "one" }]);
        model.groups[0].resources[0].exclusive_objects = ["another device".to_owned()].into();
        cluster.apply_ok(Entry::Configure { model, digest: 2, nodes: vec!["a".into(), "b".into()] });
        if has_restarted {
            cluster.apply_report("a", "one", ReportKind::Stale);
        }
        cluster.apply_report("a", "one", ReportKind::Started);
        assert_eq!(cluster.0.orphaned_resources.is_empty(), is_released);
    }
}
