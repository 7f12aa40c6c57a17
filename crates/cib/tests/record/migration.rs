//! R-TAKE-11: what moves while it runs may be on two nodes, and is nobody else's until both have had their say.

use crate::cluster::*;
use hearth_cib::*;
use hearth_types::*;

const VM: &str = "ocf:heartbeat:VirtualDomain";

fn migrate(node: &str) -> Entry {
    Entry::Migrate { group: VM.into(), node: node.into(), reason: "test".into() }
}

fn not_migrated() -> ReportKind {
    failed(|code, message| ReportKind::MigrationFailed { code, message })
}

/// It runs on a.
fn running() -> Cluster {
    let mut it = Cluster::new(&[VM, "web"]);
    it.0.wire_version = MIGRATES_FROM;
    it.ok(Cluster::assign(VM, "a"));
    it.says("a", VM, ReportKind::Started);
    it
}

fn stage(it: &Cluster) -> Option<Stage> {
    it.0.migration_of(&VM.into()).map(|it| it.stage)
}

#[test]
fn both_may_have_it_until_the_old_node_has_cleaned_up() {
    let mut it = running();
    it.ok(migrate("b"));
    assert!(it.flagged(VM, "a") && it.flagged(VM, "b"));
    assert_eq!(it.0.assignments[&GroupId::from(VM)].node.as_str(), "b");
    // What the new node sees before it was sent says nothing of what arrives.
    it.says("b", VM, ReportKind::NotRunning);
    assert!(it.flagged(VM, "b"));
    it.says("a", VM, ReportKind::Sent);
    it.says("b", VM, ReportKind::Started);
    assert_eq!(stage(&it), None);
    assert!(it.flagged(VM, "a"), "its stop cleans up");
    it.says("a", VM, ReportKind::Stopped);
    assert!(!it.flagged(VM, "a") && it.flagged(VM, "b"));
}

/// Harm: the virtual machine comes up on the new node after it was started again elsewhere, and both write to its disk.
#[test]
fn what_failed_is_nobodys_before_both_have_stopped_it() {
    // R-TAKE-11
    for by in ["a", "b"] {
        let mut it = running();
        it.ok(migrate("b"));
        if by == "b" {
            it.says("a", VM, ReportKind::Sent);
        }
        it.says(by, VM, not_migrated());
        let early = it.0.applied.0;
        // Not even where it may be already.
        ["a", "b"].iter().for_each(|node| it.refused("R-TAKE-3", Cluster::assign(VM, node)));
        it.says("b", VM, ReportKind::Stopped);
        assert!(it.flagged(VM, "b"), "it may still arrive while the other one has not stopped it");
        it.says("a", VM, ReportKind::Stopped);
        assert_eq!(stage(&it), Some(Stage::Sweeping));
        let old = it.report("b", VM, early, ReportKind::Stopped);
        it.ok(old);
        assert!(it.flagged(VM, "b"), "what was stopped before counts no more");
        ["a", "b"].iter().for_each(|node| it.refused("R-TAKE-3", Cluster::assign(VM, node)));
        it.says("b", VM, ReportKind::Stopped);
        assert_eq!(stage(&it), None);
        it.ok(Cluster::assign(VM, "a"));
    }
}

#[test]
fn who_is_lost_on_the_way_may_have_it() {
    let lose = |it: &mut Cluster, node: &str| {
        let admission = it.0.nodes[&NodeName::from(node)].admission;
        it.ok(Entry::Lost { node: node.into(), admission });
        admission
    };
    let off = |it: &mut Cluster, node: &str, admission| {
        let (how, upto) = ("its power is off".to_owned(), it.0.applied);
        it.ok(Entry::Fenced { node: node.into(), admission, how, upto, request: None });
    };
    // The new one: it is fenced before the old one may go on, which stops first what it was sending.
    let mut it = running();
    it.ok(migrate("b"));
    let admission = lose(&mut it, "b");
    it.says("a", VM, ReportKind::Stopped);
    it.refused("R-TAKE-3", Cluster::assign(VM, "a"));
    off(&mut it, "b", admission);
    it.ok(Cluster::assign(VM, "a"));
    // The old one, while it sends: nobody knows how much has arrived.
    let mut it = running();
    it.ok(migrate("b"));
    let admission = lose(&mut it, "a");
    off(&mut it, "a", admission);
    assert_eq!(stage(&it), Some(Stage::Sweeping));
    it.says("b", VM, ReportKind::Stopped);
    it.ok(Cluster::assign(VM, "b"));
    // The old one, when all was sent: the new one has it.
    let mut it = running();
    it.ok(migrate("b"));
    it.says("a", VM, ReportKind::Sent);
    let admission = lose(&mut it, "a");
    it.says("b", VM, ReportKind::Started);
    assert_eq!(it.0.assignments[&GroupId::from(VM)].node.as_str(), "b");
    off(&mut it, "a", admission);
    assert!(it.flagged(VM, "b") && !it.flagged(VM, "a"));
}

/// Harm: an older daemon could not read its log, and would start what it takes for stopped.
#[test]
fn only_what_runs_alone_and_well_moves_so() {
    let mut it = running();
    it.ok(Cluster::assign("web", "a"));
    it.says("a", "web", ReportKind::Started);
    let web = Entry::Migrate { group: "web".into(), node: "b".into(), reason: "test".into() };
    it.refused("R-TAKE-11", web);
    it.refused("R-TAKE-11", migrate("a"));
    it.says("a", VM, monitor_failed());
    it.refused("R-TAKE-11", migrate("b"));
    it.says("a", VM, ReportKind::Started);
    it.0.wire_version = MIGRATES_FROM - 1;
    it.refused("R-WIRE-6", migrate("b"));
    assert!(!serde_json::to_string(&it.0).unwrap().contains("migration"));
    it.0.wire_version = MIGRATES_FROM;
    it.ok(migrate("b"));
    it.refused("R-TAKE-11", migrate("a"));
    // A plan that changes its mind takes both back.
    it.ok(Cluster::unassign(VM));
    assert_eq!(stage(&it), Some(Stage::Ending));
}

#[test]
fn a_failure_and_a_refusal_name_the_side_of_the_migration() {
    for (node, action) in [("a", OpAction::MigrateTo), ("b", OpAction::MigrateFrom)] {
        let mut it = running();
        it.ok(migrate("b"));
        let refusal = it.0.check_exclusive(it.0.model.group(&VM.into()).unwrap(), &"b".into());
        assert_eq!(refusal, Err(Rejection::MayBeActive { resource: VM.into(), node: "a".into() }));
        it.says(node, VM, not_migrated());
        assert_eq!(it.0.failure_count(&VM.into(), &node.into(), action), 1);
    }
}
