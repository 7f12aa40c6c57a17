//! Overrides and limits.

use crate::cluster::*;
use hearth_cib::*;
use hearth_types::*;

fn new_cluster() -> Cluster {
    Cluster::new(&["disk db web"])
}

fn override_entry(cluster: &Cluster, change: Override) -> Entry {
    Entry::Override { request: cluster.request_id(cluster.0.applied.0), change, by: "root".into(), guard: None }
}

fn limit_entry(from: Option<&str>) -> Entry {
    Entry::Limit { group: "disk".into(), first_excluded: from.map(Into::into), reason: "test".into() }
}

fn configure_groups(cluster: &mut Cluster, groups: &[&str]) {
    cluster.apply_ok(Entry::Configure { model: test_model(groups), digest: 2, nodes: cluster.0.node_order.clone() });
}

fn assigned_resources(cluster: &Cluster) -> Vec<&str> {
    let ids = cluster.0.model.resources().map(|(_, spec)| &spec.id);
    ids.filter(|id| cluster.0.assignment_for(id, &"a".into()).is_some()).map(ResourceId::as_str).collect()
}

/// Harm: lifting a limit starts a member without the check that it is not active elsewhere.
#[test]
fn lifting_a_limit_starts_nothing_until_the_next_assignment() {
    let mut cluster = new_cluster();
    cluster.apply_ok(limit_entry(Some("db")));
    cluster.apply_ok(Cluster::assign("disk", "a"));
    assert_eq!((assigned_resources(&cluster), cluster.is_flagged("db", "a")), (vec!["disk"], false));
    cluster.apply_report("b", "web", ReportKind::Running);
    cluster.apply_ok(limit_entry(None));
    assert_eq!(assigned_resources(&cluster), ["disk"]);
    cluster.assert_rejected("R-TAKE-3", Cluster::assign("disk", "a"));
}

#[test]
fn excluded_resources_stay_flagged_as_active() {
    let mut cluster = new_cluster();
    cluster.apply_ok(Cluster::assign("disk", "a"));
    cluster.apply_ok(limit_entry(Some("db")));
    assert_eq!((assigned_resources(&cluster), cluster.is_flagged("web", "a")), (vec!["disk"], true));
}

#[test]
fn restart_override_ends_when_the_resource_stops() {
    let mut cluster = new_cluster();
    cluster.apply_ok(override_entry(&cluster, Override::Restart(vec!["db".into()])));
    assert!(cluster.0.overrides.is_empty(), "the resource was not running");
    cluster.apply_ok(Cluster::assign("disk", "a"));
    cluster.apply_ok(override_entry(&cluster, Override::Restart(vec!["db".into()])));
    assert_eq!(cluster.0.overrides.restarting.len(), 1);
    cluster.apply_report("a", "db", ReportKind::Stopped);
    assert!(cluster.0.overrides.is_empty());
}

/// Harm: an edit of a disabled group starts part of it, or a resource that is added again later stays stopped.
#[test]
fn overrides_follow_changes_of_the_configuration() {
    let mut cluster = new_cluster();
    cluster.apply_ok(override_entry(&cluster, Override::Disable(["disk", "db", "web"].map(Into::into).to_vec())));
    configure_groups(&mut cluster, &["volume disk db", "mail"]);
    assert_eq!(cluster.0.overrides.disabled.keys().collect::<Vec<_>>(), ["db", "disk", "volume"]);
    configure_groups(&mut cluster, &["mail"]);
    assert!(cluster.0.overrides.is_empty());
}

/// Harm: after an upgrade a node cannot read its log, or starts a resource that `multiple-active` has stopped.
#[test]
fn stored_failure_responses_of_protocol_version_6_are_read() {
    let reports: Vec<ReportKind> = serde_json::from_str(include_str!("../stored/wire-6/reports.json")).unwrap();
    let failed = ReportKind::ActionFailed { action: OpAction::Start, code: Some(1), message: "no such volume".into() };
    assert_eq!(reports, [failed, ReportKind::Unexpected { response: MultipleActive::StopOnly }]);
    let overrides: Overrides = serde_json::from_str(include_str!("../stored/wire-6/overrides.json")).unwrap();
    assert_eq!(overrides.duplicates_of(&"db".into(), MultipleActive::StopOnly).unwrap().nodes.len(), 2);
}
