//! Overrides and limits.

use crate::cluster::*;
use hearth_cib::*;
use hearth_types::*;

fn new_cluster() -> Cluster {
    let mut cluster = Cluster::new(&["disk db web"]);
    cluster.0.wire_version = OVERRIDES_WIRE_VERSION;
    cluster
}

fn overriding(cluster: &Cluster, change: Override) -> Entry {
    Entry::Override { request: cluster.request(cluster.0.applied.0), change, by: "root".into() }
}

fn limit(from: Option<&str>) -> Entry {
    Entry::Limit { group: "disk".into(), from: from.map(Into::into), reason: "test".into() }
}

fn configure(cluster: &mut Cluster, groups: &[&str]) {
    cluster.apply_ok(Entry::Configure { model: model(groups), digest: 2, nodes: cluster.0.node_order.clone() });
}

fn wanted(cluster: &Cluster) -> Vec<&str> {
    let ids = cluster.0.model.resources().map(|(_, spec)| &spec.id);
    ids.filter(|id| cluster.0.assignment_for(id, &"a".into()).is_some()).map(ResourceId::as_str).collect()
}

/// Harm: a daemon of the last release cannot read its own log.
#[test]
fn overrides_and_limits_require_their_wire_version() {
    let mut cluster = new_cluster();
    cluster.0.wire_version = OVERRIDES_WIRE_VERSION - 1;
    cluster.assert_rejected("R-WIRE-6", overriding(&cluster, Override::Standby("a".into())));
    cluster.assert_rejected("R-WIRE-6", limit(Some("db")));
    let text = serde_json::to_string(&cluster.0).unwrap();
    assert!(!text.contains("overrides") && !text.contains("limits"), "{text}");
}

/// Harm: lifting a limit starts a member without the check that it is not active elsewhere.
#[test]
fn only_an_assignment_starts_the_members_that_a_limit_releases() {
    let mut cluster = new_cluster();
    cluster.apply_ok(limit(Some("db")));
    cluster.apply_ok(Cluster::assign("disk", "a"));
    assert_eq!((wanted(&cluster), cluster.is_flagged("db", "a")), (vec!["disk"], false));
    cluster.apply_report("b", "web", ReportKind::Running);
    cluster.apply_ok(limit(None));
    assert_eq!(wanted(&cluster), ["disk"]);
    cluster.assert_rejected("R-TAKE-3", Cluster::assign("disk", "a"));
}

#[test]
fn a_limit_clears_no_flag() {
    let mut cluster = new_cluster();
    cluster.apply_ok(Cluster::assign("disk", "a"));
    cluster.apply_ok(limit(Some("db")));
    assert_eq!((wanted(&cluster), cluster.is_flagged("web", "a")), (vec!["disk"], true));
}

#[test]
fn a_restart_ends_with_the_stop() {
    let mut cluster = new_cluster();
    cluster.apply_ok(overriding(&cluster, Override::Restart(vec!["db".into()])));
    assert!(cluster.0.overrides.is_empty(), "the resource was not running");
    cluster.apply_ok(Cluster::assign("disk", "a"));
    cluster.apply_ok(overriding(&cluster, Override::Restart(vec!["db".into()])));
    assert_eq!(cluster.0.overrides.restarting.len(), 1);
    cluster.apply_report("a", "db", ReportKind::Stopped);
    assert!(cluster.0.overrides.is_empty());
}

/// Harm: an edit of a disabled group starts part of it, or a resource that is added again later stays stopped.
#[test]
fn overrides_follow_changes_of_the_configuration() {
    let mut cluster = new_cluster();
    cluster.apply_ok(overriding(&cluster, Override::Disable(["disk", "db", "web"].map(Into::into).to_vec())));
    configure(&mut cluster, &["volume disk db", "mail"]);
    assert_eq!(cluster.0.overrides.disabled.keys().collect::<Vec<_>>(), ["db", "disk", "volume"]);
    configure(&mut cluster, &["mail"]);
    assert!(cluster.0.overrides.is_empty());
}

/// Harm: after an upgrade a node cannot read its log, or starts a resource that `multiple-active` has stopped.
#[test]
fn stored_failure_responses_of_protocol_version_6_are_read() {
    let reports: Vec<ReportKind> =
        serde_json::from_str(include_str!("../../../../tests/cargo/stored/wire-6/reports.json")).unwrap();
    let failed = ReportKind::ActionFailed { action: OpAction::Start, code: Some(1), message: "no such volume".into() };
    assert_eq!(reports, [failed, ReportKind::Unexpected { response: MultipleActive::StopOnly }]);
    let overrides: Overrides =
        serde_json::from_str(include_str!("../../../../tests/cargo/stored/wire-6/overrides.json")).unwrap();
    assert_eq!(overrides.duplicates_of(&"db".into(), MultipleActive::StopOnly).unwrap().nodes.len(), 2);
}
