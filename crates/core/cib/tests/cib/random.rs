//! Applies random entries, and checks that no node is assigned a resource that another one may hold.

use crate::cluster::{Cluster, test_model};
use hearth_cib::*;
use hearth_types::*;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

const NODES: [&str; 3] = ["a", "b", "c"];
const RESOURCES: [&str; 6] = ["10.0.0.1", "/srv", "web", "db", "10.0.0.1@2", "mail"];
const GROUPS: [&str; 5] = ["10.0.0.1", "/srv", "db", "10.0.0.1@2", "web"];
const MODELS: [&[&str]; 4] = [
    &["10.0.0.1 web", "/srv mail", "db"],
    &["/srv 10.0.0.1 web", "db", "10.0.0.1@2"],
    &["10.0.0.1@2 mail", "web /srv"],
    &["10.0.0.1 web mail", "10.0.0.1@2 db", "/srv"],
];

fn node_name(i: usize) -> NodeName {
    NODES[i % 3].into()
}

fn arbitrary_report() -> impl Strategy<Value = Entry> {
    let kinds = prop_oneof![
        3 => Just(ReportKind::Started),
        5 => Just(ReportKind::Stopped),
        2 => Just(ReportKind::NotRunning),
        1 => Just(ReportKind::Running),
        1 => Just(ReportKind::StartFailed { code: None, message: "no".into() }),
        1 => Just(ReportKind::StopFailed { code: None, message: "no".into() }),
        1 => Just(ReportKind::MonitorFailed { code: None, message: "no".into() }),
    ];
    (0..3usize, 0..6usize, 0..4u64, kinds, 1..4u64).prop_map(|(node, resource, lag, kind, incarnation)| {
        Entry::Report(Report {
            node: node_name(node),
            incarnation: Incarnation(incarnation),
            number: 0,
            resource: RESOURCES[resource].into(),
            // For now, this holds the number of entries by which the node lags. `number_reports` converts it to an
            // assignment id.
            up_to_assignment: AssignmentId(lag),
            wall_ms: None,
            kind,
        })
    })
}

fn arbitrary_single_entry() -> impl Strategy<Value = Entry> {
    let node = || 0..3usize;
    let group = || (0..GROUPS.len()).prop_map(|i| GroupId::from(GROUPS[i]));
    let text = String::new;
    prop_oneof![
        8 => (group(), node()).prop_map(move |(group, i)| Entry::Assign { group, node: node_name(i), reason: text() }),
        4 => group().prop_map(move |group| Entry::Unassign { group, reason: text() }),
        10 => arbitrary_report(),
        2 => (node(), 1..4u64).prop_map(|(i, incarnation)| Entry::Admit {
            node: node_name(i),
            identity: NodeIdentity(i as u64 + 1),
            incarnation: Incarnation(incarnation),
        }),
        3 => (node(), 1..4u64).prop_map(|(i, incarnation)| Entry::Probed { node: node_name(i), incarnation: Incarnation(incarnation) }),
        1 => (node(), 0..3u64).prop_map(|(i, n)| Entry::Lost { node: node_name(i), generation: MembershipGeneration(n) }),
        1 => (node(), any::<bool>()).prop_map(|(i, node_silent)| Entry::Forced {
            node: node_name(i),
            permit: PermitKind::Unfenced,
            node_silent, kept: [].into()
        }),
        1 => node().prop_map(|i| Entry::Left { node: node_name(i) }),
        1 => node().prop_map(|i| Entry::ConfirmedClean { node: node_name(i) }),
        1 => (node(), 0..6usize).prop_map(move |(i, resource)| Entry::Unclean {
            node: node_name(i),
            reason: text(),
            running: vec![RESOURCES[resource].into()],
            identity: None,
        }),
        1 => (0..MODELS.len(), 2..4usize).prop_map(|(model_index, nodes)| Entry::Configure {
            model: test_model(MODELS[model_index]),
            digest: model_index as u64,
            nodes: (0..nodes).map(node_name).collect(),
        }),
        1 => (node(), 0..6usize, 0..40u64).prop_map(|(i, resource, index)| Entry::FailureExpired {
            resource: RESOURCES[resource].into(),
            node: node_name(i),
            action: OpAction::Start,
            index: Index(index),
        }),
        1 => (8..11u8, 1..4u64, 1..4u64, 8..11u8).prop_map(|(version, a, b, newest_version)| Entry::RaiseWireVersion {
            version,
            support: [a, b]
                .iter()
                .enumerate()
                .map(|(i, incarnation)| VersionSupport { node: node_name(i), incarnation: Incarnation(*incarnation), newest_version })
                .collect(),
        }),
        1 => (1..9u64, any::<bool>()).prop_map(|(number, both)| Entry::Epoch {
            name: crate::cluster::epoch(number),
            voters: (0..if both { 2 } else { 1 }).map(|i| crate::cluster::voter(NODES[i], i as u64 + 1)).collect(),
            permit: None,
        }),
    ]
}

fn arbitrary_entry() -> impl Strategy<Value = Entry> {
    prop_oneof![8 => arbitrary_single_entry(), 1 => proptest::collection::vec(arbitrary_single_entry(), 1..4).prop_map(Entry::Batch)]
}

/// Gives a report the number and the assignment id that its node would use in `state`.
fn number_reports(state: &ClusterState, entry: Entry) -> Entry {
    match entry {
        Entry::Report(mut report) => {
            report.number = state.nodes.get(&report.node).map_or(0, |node| node.last_report_number + 1);
            report.up_to_assignment = AssignmentId(state.applied.0.saturating_sub(report.up_to_assignment.0));
            Entry::Report(report)
        }
        Entry::Batch(entries) => Entry::Batch(entries.into_iter().map(|entry| number_reports(state, entry)).collect()),
        other => other,
    }
}

/// Returns the may-be-active flags that a node's own report or a healed split can set. Only these may flag an exclusive
/// resource on a second node.
fn reported_flags(entry: &Entry) -> BTreeSet<(ResourceId, NodeName)> {
    match entry {
        Entry::Report(report) => BTreeSet::from([(report.resource.clone(), report.node.clone())]),
        Entry::Unclean { node, running, .. } => running.iter().map(|id| (id.clone(), node.clone())).collect(),
        Entry::Batch(entries) => entries.iter().flat_map(reported_flags).collect(),
        _ => BTreeSet::new(),
    }
}

fn exclusive_objects_by_resource(state: &ClusterState) -> BTreeMap<ResourceId, BTreeSet<String>> {
    let specs = state.model.resources().map(|(_, spec)| spec).chain(state.orphaned_resources.values());
    let mut keys: BTreeMap<ResourceId, BTreeSet<String>> = BTreeMap::new();
    for spec in specs {
        keys.entry(spec.id.clone()).or_default().extend(spec.exclusive_objects.iter().cloned());
    }
    keys
}

fn assert_no_second_owner(before: &ClusterState, after: &ClusterState, entry: &Entry) {
    let reported = reported_flags(entry);
    let keys = exclusive_objects_by_resource(after);
    for (flag, id) in after.may_be_active.iter().filter(|(flag, _)| !reported.contains(flag)) {
        let (resource, node) = flag;
        assert!(keys.contains_key(resource), "{resource} may be active, but has no definition");
        if before.may_be_active.get(flag) == Some(id) {
            continue;
        }
        // When a resource is newly flagged, no other resource may be using any of its exclusive objects, on any node
        // and under any id.
        for (other, holder) in after.may_be_active.keys().filter(|other| *other != flag && !reported.contains(other)) {
            let shared = keys[resource].intersection(&keys[other]).next();
            assert!(shared.is_none(), "{resource} given to {node} while {other} may hold {shared:?} on {holder}");
        }
    }

    assert_eq!(after.check_invariants(), Ok(()), "after {entry:?}");
    assert!(after.wire_version >= before.wire_version, "R-WIRE-6: lowered");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 600, failure_persistence: None, ..ProptestConfig::default() })]

    /// No sequence of entries gives an exclusive object to two owners (R-TAKE-3, R-TAKE-9), and two replicas compute
    /// the same state (protocol section 8, invariants 1 and 4).
    #[test]
    fn exclusive_object_is_never_assigned_while_in_use(entries in proptest::collection::vec(arbitrary_entry(), 1..120)) {
        let mut cluster = Cluster::new(MODELS[0]);
        let mut replica = cluster.0.clone();
        for entry in entries {
            let before = cluster.0.clone();
            let entry = number_reports(&before, entry);
            let result = cluster.apply(entry.clone());
            let replica_result = replica.apply(before.applied.next(), &entry);
            prop_assert_eq!(&result, &replica_result);
            assert_no_second_owner(&before, &cluster.0, &entry);
        }

        prop_assert_eq!(format!("{:?}", cluster.0), format!("{replica:?}"));
        let json = serde_json::to_string(&cluster.0).unwrap();
        prop_assert_eq!(serde_json::from_str::<ClusterState>(&json).unwrap(), replica);
    }
}
