//! Overrides and limits.

use crate::cluster::*;
use hearth_cib::*;
use hearth_types::*;

fn cluster() -> Cluster {
    let mut it = Cluster::new(&["disk db web"]);
    it.0.wire_version = OVERRIDES_FROM;
    it
}

fn overriding(it: &Cluster, change: Override) -> Entry {
    Entry::Override { request: it.request(it.0.applied.0), change, by: "root".into() }
}

fn limit(from: Option<&str>) -> Entry {
    Entry::Limit { group: "disk".into(), from: from.map(Into::into), reason: "test".into() }
}

fn configure(it: &mut Cluster, groups: &[&str]) {
    it.ok(Entry::Configure { model: model(groups), digest: 2, nodes: it.0.node_order.clone() });
}

fn wanted(it: &Cluster) -> Vec<&str> {
    let ids = it.0.model.resources().map(|(_, spec)| &spec.id);
    ids.filter(|id| it.0.wants(id, &"a".into()).is_some()).map(ResourceId::as_str).collect()
}

/// Harm: a daemon of the last release cannot read its own log.
#[test]
fn an_older_daemon_never_meets_them() {
    let mut it = cluster();
    it.0.wire_version = OVERRIDES_FROM - 1;
    it.refused("R-WIRE-6", overriding(&it, Override::Standby("a".into())));
    it.refused("R-WIRE-6", limit(Some("db")));
    let text = serde_json::to_string(&it.0).unwrap();
    assert!(!text.contains("overrides") && !text.contains("limits"), "{text}");
}

/// Harm: lifting a limit starts a member without the check that it is not active elsewhere.
#[test]
fn only_an_assignment_starts_the_members_that_a_limit_releases() {
    let mut it = cluster();
    it.ok(limit(Some("db")));
    it.ok(Cluster::assign("disk", "a"));
    assert_eq!((wanted(&it), it.flagged("db", "a")), (vec!["disk"], false));
    it.says("b", "web", ReportKind::Running);
    it.ok(limit(None));
    assert_eq!(wanted(&it), ["disk"]);
    it.refused("R-TAKE-3", Cluster::assign("disk", "a"));
}

#[test]
fn a_limit_clears_no_flag() {
    let mut it = cluster();
    it.ok(Cluster::assign("disk", "a"));
    it.ok(limit(Some("db")));
    assert_eq!((wanted(&it), it.flagged("web", "a")), (vec!["disk"], true));
}

#[test]
fn a_restart_ends_with_the_stop() {
    let mut it = cluster();
    it.ok(overriding(&it, Override::Restart(vec!["db".into()])));
    assert!(it.0.overrides.is_empty(), "it was not running");
    it.ok(Cluster::assign("disk", "a"));
    it.ok(overriding(&it, Override::Restart(vec!["db".into()])));
    assert_eq!(it.0.overrides.restarting.len(), 1);
    it.says("a", "db", ReportKind::Stopped);
    assert!(it.0.overrides.is_empty());
}

/// Harm: an edit of a disabled group starts part of it, or a resource that is added again later stays stopped.
#[test]
fn overrides_follow_changes_of_the_configuration() {
    let mut it = cluster();
    it.ok(overriding(&it, Override::Disable(["disk", "db", "web"].map(Into::into).to_vec())));
    configure(&mut it, &["volume disk db", "mail"]);
    assert_eq!(it.0.overrides.disabled.keys().collect::<Vec<_>>(), ["db", "disk", "volume"]);
    configure(&mut it, &["mail"]);
    assert!(it.0.overrides.is_empty());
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
