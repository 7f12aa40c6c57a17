//! Tests every safety rule of a takeover.
//!
//! In one file: this is a flat list of independent tests.

use crate::cluster::{Cluster, epoch, monitor_failed, start_failed, stop_failed, test_model, voter};
use hearth_cib::*;
use hearth_types::*;
use std::collections::BTreeSet;

/// A group moves only after its old node has confirmed the stop of every exclusive resource (R-TAKE-3).
#[test]
fn a_file_system_is_never_assigned_to_two_nodes() {
    let mut cluster = Cluster::new(&["/srv web"]);
    cluster.apply_ok(Cluster::assign("/srv", "a"));
    cluster.assert_rejected("R-TAKE-5", Cluster::assign("/srv", "b"));
    cluster.apply_ok(Cluster::unassign("/srv"));
    cluster.assert_rejected("R-TAKE-3", Cluster::assign("/srv", "b"));
    cluster.apply_report("a", "web", ReportKind::Stopped);
    cluster.assert_rejected("R-TAKE-3", Cluster::assign("/srv", "b"));
    cluster.apply_report("a", "/srv", ReportKind::Stopped);
    cluster.apply_ok(Cluster::assign("/srv", "b"));
    assert!(cluster.is_flagged("/srv", "b") && !cluster.is_flagged("/srv", "a"));
}

/// A stop report clears only the may-be-active flag of the assignment under which the stop was issued (R-TAKE-1).
#[test]
fn a_late_stop_report_does_not_clear_a_newer_assignment() {
    let mut cluster = Cluster::new(&["web"]);
    cluster.apply_ok(Cluster::assign("web", "a"));
    let first = cluster.0.applied.0;
    cluster.apply_ok(Cluster::unassign("web"));
    cluster.apply_ok(Cluster::assign("web", "a"));
    let late = cluster.report_entry("a", "web", first, ReportKind::Stopped);
    cluster.apply_ok(late);
    assert!(cluster.is_flagged("web", "a"));
    cluster.apply_ok(Cluster::unassign("web"));
    cluster.assert_rejected("R-TAKE-3", Cluster::assign("web", "b"));
}

/// Only the admitted incarnation of a node can confirm a stop (R-TAKE-1).
#[test]
fn a_report_of_an_old_incarnation_is_rejected() {
    let mut cluster = Cluster::new(&["web"]);
    cluster.apply_ok(Cluster::assign("web", "a"));
    let old = cluster.report_entry("a", "web", cluster.0.applied.0, ReportKind::Stopped);
    cluster.apply_ok(Entry::Admit { node: "a".into(), identity: NodeIdentity(1), incarnation: Incarnation(77) });
    cluster.assert_rejected("R-TAKE-1", old);
    assert!(cluster.is_flagged("web", "a"));
}

#[test]
fn reports_are_applied_once_and_in_order() {
    let mut cluster = Cluster::new(&["web"]);
    cluster.apply_ok(Cluster::assign("web", "a"));
    let report = cluster.report_entry("a", "web", cluster.0.applied.0, monitor_failed());
    cluster.apply_ok(report.clone());
    cluster.assert_rejected("R-TAKE-1", report);
    assert_eq!(cluster.0.failure_count(&"web".into(), &"a".into(), OpAction::Monitor), 1);

    let Entry::Report(mut early) = cluster.report_entry("a", "web", cluster.0.applied.0, ReportKind::Stopped) else {
        unreachable!()
    };
    early.number += 1;
    cluster.assert_rejected("R-TAKE-1", Entry::Report(early));
    assert!(cluster.is_flagged("web", "a"));
}

/// A node receives no group until it is a member and has probed its resources (R-TAKE-1).
#[test]
fn a_group_is_assigned_only_to_a_probed_member() {
    let mut cluster = Cluster::new(&["web"]);
    cluster.apply_ok(Entry::Lost { node: "b".into(), generation: MembershipGeneration(1) });
    cluster.assert_rejected("R-TAKE-1", Cluster::assign("web", "b"));

    cluster.apply_ok(Entry::Admit { node: "b".into(), identity: NodeIdentity(2), incarnation: Incarnation(21) });
    cluster.assert_rejected("R-TAKE-4", Cluster::assign("web", "b"));
    cluster.assert_rejected("R-TAKE-1", Entry::Probed { node: "b".into(), incarnation: Incarnation(20) });
    cluster.apply_ok(Entry::Probed { node: "b".into(), incarnation: Incarnation(21) });
    cluster.apply_ok(Cluster::assign("web", "b"));

    cluster.assert_rejected("R-LEASE-3", Entry::Lost { node: "b".into(), generation: MembershipGeneration(1) });
    cluster.assert_rejected("R-JOIN-5", Cluster::assign("web", "c"));
    cluster.apply_ok(Entry::Lost { node: "b".into(), generation: MembershipGeneration(2) });
    assert!(cluster.0.assignments.is_empty());
    assert!(cluster.is_flagged("web", "b"), "the loss of a node does not prove a stop");
}

/// After a failed stop, an exclusive resource may still be active and must not start elsewhere (R-TAKE-8).
#[test]
fn a_failed_stop_blocks_the_start_on_another_node() {
    let mut cluster = Cluster::new(&["web mail"]);
    cluster.apply_ok(Cluster::assign("web", "a"));
    cluster.apply_ok(Cluster::unassign("web"));
    cluster.apply_report("a", "web", stop_failed());
    assert_eq!(cluster.0.states[&("web".into(), "a".into())], ResourceState::Blocked);
    cluster.assert_rejected("R-TAKE-3", Cluster::assign("web", "b"));
    cluster.apply_report("a", "mail", stop_failed());
    assert!(!cluster.is_flagged("mail", "a"), "a resource without keys may be given up");
}

/// R-TAKE-1: `on_stop_fail ignore` never clears an exclusive resource.
#[test]
fn an_ignored_stop_failure_does_not_clear_an_exclusive_resource() {
    let mut cluster = Cluster::new(&[]);
    let mut ignoring = test_model(&["/srv"]);
    ignoring.groups[0].resources[0].on_stop_fail = OnStopFail::Ignore;
    cluster.apply_ok(Entry::Configure { model: ignoring, digest: 2, nodes: vec!["a".into(), "b".into()] });
    cluster.apply_ok(Cluster::assign("/srv", "a"));
    cluster.apply_report("a", "/srv", stop_failed());
    assert!(cluster.is_flagged("/srv", "a"));
}

/// A failed start stays in the cluster state, with its exit code, until an operator clears it (R-TAKE-8).
#[test]
fn a_failed_start_is_recorded_until_it_is_cleared() {
    let mut cluster = Cluster::new(&["web"]);
    cluster.apply_ok(Cluster::assign("web", "a"));
    cluster.apply_report("a", "web", start_failed());
    assert!(!cluster.is_flagged("web", "a"));
    let key = ("web".into(), "a".into(), OpAction::Start);
    assert_eq!((cluster.0.failures[&key].count, cluster.0.failures[&key].code), (1, Some(1)));
    cluster.apply_ok(Entry::Clear { request: cluster.request_id(1), subject: ClearSubject::Resource("web".into()) });
    assert!(cluster.0.failures.is_empty());
}

#[test]
fn long_agent_output_is_truncated() {
    let mut cluster = Cluster::new(&["web"]);
    let message = "ä".repeat(100_000) + "the end";
    cluster.apply_report("a", "web", ReportKind::StartFailed { code: None, message });
    let kept = &cluster.0.failures.values().next().unwrap().message;
    assert!(kept.len() <= 512 && kept.ends_with("the end"));
}

/// Two resources that use the same IP address cannot both be assigned (R-TAKE-9).
#[test]
fn an_address_is_exclusive_even_under_two_ids() {
    let mut cluster = Cluster::new(&["10.0.0.1", "10.0.0.1@2"]);
    cluster.apply_ok(Cluster::assign("10.0.0.1", "a"));
    cluster.assert_rejected("R-TAKE-9", Cluster::assign("10.0.0.1@2", "b"));
    cluster.assert_rejected("R-TAKE-9", Cluster::assign("10.0.0.1@2", "a"));
    let mut cluster = Cluster::new(&["10.0.0.1 10.0.0.1@2"]);
    cluster.assert_rejected("R-TAKE-9", Cluster::assign("10.0.0.1", "a"));
}

/// The address of a removed resource cannot be assigned under a new id until the old resource has stopped (R-TAKE-9).
#[test]
fn a_removed_resource_holds_its_address_until_it_stops() {
    let mut cluster = Cluster::new(&["10.0.0.1 web"]);
    cluster.apply_ok(Cluster::assign("10.0.0.1", "a"));
    let nodes = vec!["a".into(), "b".into()];
    cluster.apply_ok(Entry::Configure { model: test_model(&["10.0.0.1@2"]), digest: 2, nodes });
    assert_eq!(cluster.0.orphaned_resources.len(), 2);

    cluster.assert_rejected("R-TAKE-9", Cluster::assign("10.0.0.1@2", "b"));
    cluster.apply_report("a", "10.0.0.1", ReportKind::Stopped);
    assert_eq!(cluster.0.orphaned_resources.len(), 1, "kept until its last flag is cleared, and no longer");
    cluster.apply_ok(Cluster::assign("10.0.0.1@2", "b"));
    cluster.apply_report("a", "web", ReportKind::Stopped);
    assert!(cluster.0.orphaned_resources.is_empty() && cluster.0.states.keys().all(|(id, _)| id.as_str() != "web"));
}

#[test]
fn changed_exclusive_objects_require_a_new_assignment() {
    let mut cluster = Cluster::new(&["/srv", "/old"]);
    cluster.apply_ok(Cluster::assign("/srv", "a"));
    let mut changed = test_model(&["/srv", "/old"]);
    changed.groups[0].resources[0].exclusive_objects = BTreeSet::from(["mount:/new".to_string()]);
    changed.groups[1].resources[0].exclusive_objects = BTreeSet::from(["mount:/srv".to_string()]);
    cluster.apply_ok(Entry::Configure { model: changed, digest: 2, nodes: vec!["a".into(), "b".into()] });

    cluster.assert_rejected("R-TAKE-9", Cluster::assign("/old", "b"));
    assert!(cluster.0.assignments.is_empty(), "the new keys must be checked again");
    cluster.apply_ok(Cluster::assign("/srv", "a"));
}

/// Each permit releases only the resources that protocol section 5 lists in the column "resources cleared".
#[test]
fn a_permit_clears_only_what_the_protocol_allows() {
    for (permit, silent, file_system_cleared, needs_probe) in [
        (PermitKind::Unfenced, false, false, true),
        (PermitKind::Unfenced, true, true, true),
        (PermitKind::Tiebreaker, false, false, true),
        (PermitKind::Resigned, false, true, false),
    ] {
        let mut cluster = Cluster::new(&["10.0.0.1 /srv web", "10.0.0.2"]);
        cluster.apply_ok(Cluster::assign("10.0.0.1", "b"));
        cluster.apply_ok(Cluster::assign("10.0.0.2", "a"));
        let forced = Entry::Forced { node: "b".into(), permit, node_silent: silent, kept: [].into() };
        cluster.assert_rejected("R-LEDGER-5", forced.clone());
        cluster.continue_alone();
        cluster.apply_ok(forced);

        assert!(!cluster.is_flagged("10.0.0.1", "b") && !cluster.is_flagged("web", "b"));
        assert_eq!(cluster.is_flagged("/srv", "b"), !file_system_cleared, "{permit} {silent}");
        assert_eq!(cluster.0.needs_address_probe.contains(&"10.0.0.1".into()), needs_probe, "{permit}: R-TAKE-6");
        assert!(!cluster.0.needs_address_probe.contains(&"10.0.0.2".into()), "node a holds this address");
        assert_eq!(cluster.apply(Cluster::assign("10.0.0.1", "a")).is_ok(), file_system_cleared);
    }
}

/// With more than two nodes, a permit needs a sole voter or a decided loss (R-LEDGER-4, R-PAIR-7).
#[test]
fn a_permit_for_a_member_of_three_is_rejected_unless_this_node_is_the_sole_voter() {
    let mut cluster = Cluster::new(&["web"]);
    let nodes = vec!["a".into(), "b".into(), "c".into()];
    cluster.apply_ok(Entry::Configure { model: test_model(&["web"]), digest: 2, nodes });
    let permit = Entry::Forced { node: "b".into(), permit: PermitKind::Unfenced, node_silent: true, kept: [].into() };
    cluster.assert_rejected("R-LEDGER-4", permit.clone());

    cluster.continue_alone();
    cluster.apply_ok(permit);
}

#[test]
fn a_required_address_probe_lasts_until_the_address_is_started() {
    let mut cluster = Cluster::new(&["10.0.0.1"]);
    cluster.apply_ok(Cluster::assign("10.0.0.1", "b"));
    cluster.continue_alone();
    cluster.apply_ok(Entry::Forced {
        node: "b".into(),
        permit: PermitKind::Unfenced,
        node_silent: false,
        kept: [].into(),
    });
    let nodes = vec!["a".into(), "b".into()];
    cluster.apply_ok(Entry::Configure { model: test_model(&["10.0.0.1@2"]), digest: 2, nodes });
    assert!(
        cluster.0.needs_address_probe.contains(&"10.0.0.1@2".into()),
        "the probe belongs to the address, not to the id"
    );
    cluster.apply_ok(Cluster::assign("10.0.0.1@2", "a"));
    cluster.apply_report("a", "10.0.0.1@2", ReportKind::Started);
    assert!(cluster.0.needs_address_probe.is_empty());
}

/// After a split heals, the losing node receives no group until it has confirmed that its resources have stopped
/// (R-LEDGER-6).
#[test]
fn the_loser_of_a_split_is_unclean_until_it_has_stopped() {
    let mut cluster = Cluster::new(&["10.0.0.1 web"]);
    cluster.continue_alone();
    cluster.apply_ok(Entry::Forced {
        node: "b".into(),
        permit: PermitKind::Unfenced,
        node_silent: true,
        kept: [].into(),
    });
    cluster.apply_ok(Cluster::assign("10.0.0.1", "a"));
    let running = vec!["10.0.0.1".into(), "web".into(), "unheard-of".into()];
    cluster.apply_ok(Entry::Unclean { node: "b".into(), reason: "split".into(), running, identity: None });

    assert!(cluster.is_flagged("10.0.0.1", "a") && cluster.is_flagged("10.0.0.1", "b"));
    cluster.assert_rejected("R-LEAVE-1", Entry::ConfirmedClean { node: "b".into() });
    cluster.join_node("b", 2);
    cluster.assert_rejected("R-LEDGER-6", Cluster::assign("10.0.0.1", "b"));

    cluster.apply_report("b", "10.0.0.1", ReportKind::Stopped);
    cluster.apply_report("b", "web", ReportKind::Stopped);
    cluster.apply_ok(Entry::ConfirmedClean { node: "b".into() });
    cluster.assert_rejected("R-LEDGER-6", Entry::ConfirmedClean { node: "b".into() });
    assert!(cluster.is_flagged("10.0.0.1", "a"), "the winner's resources are not affected");
}

/// R-TAKE-1: a node that was marked as unclean for some resources may be running more by now.
#[test]
fn unclean_node_can_report_further_running_resources() {
    let mut cluster = Cluster::new(&["10.0.0.1 web", "mail"]);
    cluster.continue_alone();
    cluster.apply_ok(Entry::Forced {
        node: "b".into(),
        permit: PermitKind::Unfenced,
        node_silent: true,
        kept: [].into(),
    });
    let is_unclean_with = |cluster: &Cluster, running: &[&str]| {
        let running: Vec<ResourceId> = running.iter().map(|id| (*id).into()).collect();
        cluster.0.is_unclean_with(&"b".into(), &running)
    };
    assert!(!is_unclean_with(&cluster, &[]) && !is_unclean_with(&cluster, &["web"]));
    cluster.apply_ok(Entry::Unclean {
        node: "b".into(),
        reason: "split".into(),
        running: vec!["web".into()],
        identity: None,
    });
    assert!(is_unclean_with(&cluster, &["web", "unheard-of"]) && !is_unclean_with(&cluster, &["web", "mail"]));
}

/// A node that has lost its state can join under its new identity, although it has reported running resources
/// (R-LEDGER-3, R-JOIN-5).
#[test]
fn a_node_with_a_new_identity_is_not_locked_out_by_its_own_flags() {
    let mut cluster = Cluster::new(&["10.0.0.1 web"]);
    cluster.continue_alone();
    cluster.apply_ok(Entry::Forced {
        node: "b".into(),
        permit: PermitKind::Unfenced,
        node_silent: true,
        kept: [].into(),
    });
    let new = NodeIdentity(77);
    cluster.apply_ok(Entry::Unclean {
        node: "b".into(),
        reason: "split".into(),
        running: vec!["web".into()],
        identity: Some(new),
    });

    let other = Entry::Admit { node: "b".into(), identity: NodeIdentity(78), incarnation: Incarnation(9) };
    cluster.assert_rejected("R-JOIN-5", other);
    cluster.apply_ok(Entry::Admit { node: "b".into(), identity: new, incarnation: Incarnation(9) });
}

/// A clean shutdown is recorded only after all of the node's resources have stopped (R-LEAVE-1).
#[test]
fn a_node_cannot_leave_while_a_resource_may_be_active() {
    let mut cluster = Cluster::new(&["web"]);
    cluster.apply_ok(Cluster::assign("web", "b"));
    cluster.assert_rejected("R-LEAVE-1", Entry::Left { node: "b".into() });
    cluster.apply_report("b", "web", ReportKind::Stopped);
    cluster.apply_ok(Entry::Left { node: "b".into() });
    assert!(cluster.0.assignments.is_empty());
    cluster.assert_rejected("R-TAKE-1", Cluster::assign("web", "b"));
}

/// R-TAKE-4: a probe finds a resource running on a node to which it is not assigned.
#[test]
fn a_resource_found_by_a_probe_is_not_started_elsewhere() {
    let mut cluster = Cluster::new(&["web"]);
    cluster.apply_report("b", "web", ReportKind::Running);
    cluster.assert_rejected("R-TAKE-3", Cluster::assign("web", "a"));
    cluster.apply_report("b", "web", ReportKind::Stopped);
    cluster.apply_report("b", "web", ReportKind::ProbeFailed { code: None, message: "timed out".into() });
    cluster.assert_rejected("R-TAKE-3", Cluster::assign("web", "a"));
}

/// A node name cannot be bound to a new identity while the old one votes or may be running resources (R-JOIN-5).
#[test]
fn another_identity_cannot_take_a_name_in_use() {
    let mut cluster = Cluster::new(&["web"]);
    let other = Entry::Admit { node: "b".into(), identity: NodeIdentity(9), incarnation: Incarnation(90) };
    cluster.assert_rejected("R-JOIN-5", other.clone());
    cluster.assert_rejected(
        "R-JOIN-5",
        Entry::Epoch { name: epoch(2), voters: vec![voter("a", 1), voter("b", 9)], permit: None },
    );

    cluster.apply_ok(Cluster::assign("web", "b"));
    cluster.apply_ok(Entry::Lost { node: "b".into(), generation: MembershipGeneration(1) });
    cluster.continue_alone();
    cluster.assert_rejected("R-JOIN-5", other.clone());

    // Once the old identity has no vote and no flag, a node that has lost its disk may rejoin as a new member
    // (R-LEDGER-3).
    cluster.apply_ok(Entry::Forced {
        node: "b".into(),
        permit: PermitKind::Unfenced,
        node_silent: true,
        kept: [].into(),
    });
    cluster.apply_ok(other);
}

/// A node cannot be removed from the configuration while it votes or may be running resources (R-LEDGER-4).
#[test]
fn a_node_with_resources_cannot_be_removed() {
    let mut cluster = Cluster::new(&["web"]);
    cluster.apply_ok(Cluster::assign("web", "b"));
    let without = Entry::Configure { model: test_model(&["web"]), digest: 1, nodes: vec!["a".into()] };
    cluster.assert_rejected("R-LEDGER-4", without.clone());
    cluster.continue_alone();
    cluster.assert_rejected("R-LEDGER-4", without);
}

/// A new epoch must have a higher number than the current one (R-LEDGER-5).
#[test]
fn epoch_numbers_must_increase() {
    let mut cluster = Cluster::new(&["web"]);
    cluster.assert_rejected("R-LEDGER-5", Entry::Epoch { name: epoch(1), voters: vec![voter("a", 1)], permit: None });
    cluster.assert_rejected("R-LEDGER-2", Entry::Epoch { name: epoch(2), voters: vec![], permit: None });
    for number in 2..20 {
        cluster.apply_ok(Entry::Epoch { name: epoch(number), voters: vec![voter("a", 1)], permit: None });
    }
    assert_eq!(cluster.0.ancestors.len(), MAX_ANCESTORS);
    assert!(
        cluster.0.descends_from(&epoch(19))
            && cluster.0.descends_from(&epoch(11))
            && !cluster.0.descends_from(&epoch(20))
    );
}

/// A repeated request, or one from an old incarnation, is rejected (R-LEDGER-9).
#[test]
fn a_request_is_applied_only_once() {
    let mut cluster = Cluster::new(&["web"]);
    let standby = |request: RequestId| Entry::Move {
        request,
        groups: vec!["web".into()],
        to: Some("b".into()),
        away_from: None,
        by: "standby by root".into(),
    };

    let request = cluster.request_id(1);
    cluster.apply_ok(standby(request.clone()));
    cluster.apply_ok(Entry::Failback {
        request: cluster.request_id(2),
        groups: vec!["web".into()],
        by: "failback by root".into(),
    });
    cluster.assert_rejected("R-LEDGER-9", standby(request));

    let mut old = cluster.request_id(3);
    old.incarnation = Incarnation(1);
    cluster.assert_rejected("R-LEDGER-9", standby(old));
    cluster.apply_ok(Entry::Admit { node: "a".into(), identity: NodeIdentity(1), incarnation: Incarnation(11) });
    cluster.apply_ok(Entry::Clear {
        request: RequestId { origin: "a".into(), incarnation: Incarnation(11), number: 1 },
        subject: ClearSubject::All,
    });
}

/// Harm: an old move command pulls the group back each time a cable is reconnected.
#[test]
fn a_placement_ends_when_a_fault_moves_the_group_elsewhere() {
    let request_move = |cluster: &mut Cluster, number, to: Option<&str>, away_from: Option<&str>| {
        let (request, groups) = (cluster.request_id(number), vec!["web".into()]);
        let (to, away_from) = (to.map(Into::into), away_from.map(Into::into));
        cluster.apply_ok(Entry::Move { request, groups, to, away_from, by: "an order".into() });
        assert_eq!(cluster.0.placements.len(), 1);
    };

    let mut cluster = Cluster::new(&["web"]);
    request_move(&mut cluster, 1, Some("b"), None);
    cluster.apply_ok(Cluster::assign("web", "b"));
    cluster.apply_ok(Cluster::assign("web", "b"));
    assert_eq!(cluster.0.placements.len(), 1, "the placement lasts after the move");
    cluster.apply_ok(Entry::Unassign { group: "web".into(), reason: "b has no carrier".into() });
    assert_eq!(cluster.0.placements.len(), 1, "the group may still return to b");
    cluster.apply_report("b", "web", ReportKind::Stopped);
    cluster.apply_ok(Cluster::assign("web", "a"));
    assert!(cluster.0.placements.is_empty(), "a fault ends a move to a node");

    request_move(&mut cluster, 2, None, Some("a"));
    cluster.apply_ok(Cluster::assign("web", "a"));
    assert_eq!(cluster.0.placements.len(), 1, "reassigning in place keeps the placement");
    cluster.apply_ok(Entry::Unassign { group: "web".into(), reason: "a has no carrier".into() });
    cluster.apply_report("a", "web", ReportKind::Stopped);
    cluster.apply_ok(Cluster::assign("web", "b"));
    assert_eq!(cluster.0.placements.len(), 1, "the assignment satisfies the placement");
    cluster.apply_ok(Entry::Unassign { group: "web".into(), reason: "b has no carrier".into() });
    cluster.apply_report("b", "web", ReportKind::Stopped);
    cluster.apply_ok(Cluster::assign("web", "a"));
    assert!(cluster.0.placements.is_empty(), "a fault ends a move away from a node");
}

#[test]
fn a_placement_ends_with_a_failed_start_a_lost_node_or_a_clear() {
    let request_move = |cluster: &mut Cluster, number| {
        let request = cluster.request_id(number);
        let groups = vec!["web".into()];
        cluster.apply_ok(Entry::Move { request, groups, to: Some("b".into()), away_from: None, by: "takeover".into() });
        assert_eq!(cluster.0.placements.len(), 1);
    };

    let mut cluster = Cluster::new(&["web"]);
    request_move(&mut cluster, 1);
    cluster.apply_ok(Cluster::assign("web", "b"));
    cluster.apply_report("b", "web", start_failed());
    assert!(cluster.0.placements.is_empty(), "the start failed on the destination");

    request_move(&mut cluster, 2);
    cluster.apply_ok(Entry::Lost { node: "b".into(), generation: MembershipGeneration(1) });
    assert!(cluster.0.placements.is_empty(), "the node is lost");

    cluster.join_node("b", 2);
    request_move(&mut cluster, 3);
    cluster.apply_ok(Entry::Clear { request: cluster.request_id(4), subject: ClearSubject::Group("web".into()) });
    assert!(cluster.0.placements.is_empty(), "the group was cleared");

    cluster.apply_ok(Entry::Lost { node: "b".into(), generation: MembershipGeneration(2) });
    let request = cluster.request_id(5);
    let (groups, to) = (vec!["web".into()], Some("b".into()));
    cluster.assert_rejected("R-TAKE-1", Entry::Move { request, groups, to, away_from: None, by: "takeover".into() });
}

#[test]
fn a_batch_is_applied_completely_or_not_at_all() {
    let mut cluster = Cluster::new(&["web", "db"]);
    cluster.assert_rejected("R-JOIN-5", Entry::Batch(vec![Cluster::assign("web", "a"), Cluster::assign("db", "c")]));
    cluster.assert_rejected("R-LEDGER-1", Entry::Batch(vec![Entry::Batch(vec![])]));
    cluster.apply_ok(Entry::Batch(vec![Cluster::assign("web", "a"), Cluster::assign("db", "b")]));
    assert_eq!(cluster.0.assignments.len(), 2);
}

#[test]
fn an_index_is_applied_only_once() {
    let mut cluster = Cluster::new(&["web"]);
    let index = cluster.0.applied;
    let before = cluster.0.clone();
    assert!(cluster.0.apply(index, &Cluster::assign("web", "a")).is_err());
    assert_eq!(cluster.0, before);
}

#[test]
fn a_reload_of_one_group_does_not_affect_another() {
    let mut cluster = Cluster::new(&["10.0.0.1 web", "db"]);
    cluster.apply_ok(Cluster::assign("10.0.0.1", "a"));
    cluster.apply_ok(Cluster::assign("db", "b"));
    let before = cluster.0.clone();
    let nodes = vec!["a".into(), "b".into()];
    cluster.apply_ok(Entry::Configure { model: test_model(&["/srv 10.0.0.1 web", "db"]), digest: 2, nodes });

    assert_eq!(cluster.0.may_be_active, before.may_be_active);
    assert_eq!(cluster.0.assignments[&"db".into()], before.assignments[&"db".into()]);
    assert_eq!(
        cluster.0.assignments[&"/srv".into()].node,
        NodeName::from("a"),
        "the group keeps its node under its new id"
    );
    assert_eq!(cluster.0.assignment_for(&"web".into(), &"a".into()), before.assignment_for(&"web".into(), &"a".into()));
    assert_eq!(cluster.0.assignment_for(&"/srv".into(), &"a".into()), None, "until the next assignment covers it");
    cluster.apply_ok(Cluster::assign("/srv", "a"));
    assert!(cluster.0.assignment_for(&"/srv".into(), &"a".into()).is_some());
}

#[test]
fn states_and_entries_survive_serialisation() {
    let mut cluster = Cluster::new(&["10.0.0.1 /srv web", "mail"]);
    cluster.apply_ok(Cluster::assign("10.0.0.1", "b"));
    cluster.apply_report("b", "web", monitor_failed());
    let unservable = BTreeSet::from(["10.0.0.1".into()]);
    cluster.apply_ok(Entry::Connectivity { node: "a".into(), unservable, pings: (1, 2) });
    cluster.continue_alone();
    cluster.apply_ok(Entry::Unclean {
        node: "b".into(),
        reason: "split".into(),
        running: vec!["web".into()],
        identity: None,
    });

    let json = serde_json::to_string(&cluster.0).unwrap();
    let decoded: ClusterState = serde_json::from_str(&json).unwrap();
    assert_eq!((format!("{decoded:?}"), &decoded), (format!("{:?}", cluster.0), &cluster.0));

    let bytes = minicbor_serde::to_vec(&cluster.0).unwrap();
    let decoded: ClusterState = minicbor_serde::from_slice(&bytes).unwrap();
    assert_eq!(decoded, cluster.0);

    let entry = Entry::Batch(vec![cluster.report_entry("b", "web", 3, start_failed()), Entry::Noop]);
    let bytes = minicbor_serde::to_vec(&entry).unwrap();
    assert_eq!(minicbor_serde::from_slice::<Entry>(&bytes).unwrap(), entry);
    assert_eq!(serde_json::from_str::<Entry>(&serde_json::to_string(&entry).unwrap()).unwrap(), entry);
}

fn raise_version_entry(version: u8, support: &[(&str, u64, u8)]) -> Entry {
    let to_support = |&(node, incarnation, newest_version): &(&str, u64, u8)| VersionSupport {
        node: node.into(),
        incarnation: Incarnation(incarnation),
        newest_version,
    };
    Entry::RaiseWireVersion { version, support: support.iter().map(to_support).collect() }
}

/// R-WIRE-6: a node that cannot read the next version would receive no heartbeats, and take over the resources of live
/// nodes.
#[test]
fn the_wire_version_is_raised_only_if_every_node_supports_it() {
    let mut cluster = Cluster::new(&["web"]);
    assert_eq!(cluster.0.wire_version, 8);
    let both = [("a", 10, 9), ("b", 20, 9)];
    cluster.assert_rejected("R-WIRE-6", raise_version_entry(9, &both[..1]));
    cluster.assert_rejected("R-WIRE-6", raise_version_entry(9, &[("a", 10, 9), ("b", 20, 8)]));
    cluster.assert_rejected("R-WIRE-6", raise_version_entry(9, &[("a", 10, 9), ("b", 77, 9)]));
    cluster.assert_rejected("R-WIRE-6", raise_version_entry(10, &[("a", 10, 12), ("b", 20, 12)]));
    cluster.assert_rejected("R-WIRE-6", raise_version_entry(8, &both));

    // The admitted incarnation may be a different release than the one that reported support.
    cluster.apply_ok(Entry::Admit { node: "b".into(), identity: NodeIdentity(2), incarnation: Incarnation(21) });
    cluster.assert_rejected("R-WIRE-6", raise_version_entry(9, &both));
    cluster.apply_ok(raise_version_entry(9, &[("a", 10, 9), ("b", 21, 10)]));
    assert_eq!(cluster.0.wire_version, 9);
    cluster.assert_rejected("R-WIRE-6", raise_version_entry(9, &[("a", 10, 9), ("b", 21, 9)]));
    cluster.assert_rejected("R-WIRE-6", raise_version_entry(8, &[("a", 10, 9), ("b", 21, 9)]));
}

/// R-WIRE-6, R-TAKE-1, R-TAKE-6: the batch that replaces `Fenced` for older daemons has the same effect.
#[test]
fn the_fence_batch_for_older_daemons_also_requires_an_address_probe() {
    let mut cluster = Cluster::new(&["10.0.0.1 web"]);
    let nodes: Vec<NodeName> = ["a", "b", "c"].map(NodeName::from).to_vec();
    cluster.apply_ok(Entry::Configure { model: test_model(&["10.0.0.1 web"]), digest: 2, nodes });
    cluster.join_node("c", 3);
    let voters = vec![voter("a", 1), voter("b", 2), voter("c", 3)];
    cluster.apply_ok(Entry::Epoch { name: epoch(2), voters, permit: None });
    cluster.apply_ok(Cluster::assign("10.0.0.1", "b"));
    let node = NodeName::from("b");
    let (generation, incarnation) = (cluster.0.nodes[&node].generation, cluster.0.nodes[&node].incarnation);
    cluster.apply_ok(Entry::Lost { node: node.clone(), generation });

    let mut newer = Cluster(cluster.0.clone());
    newer.apply_ok(Entry::Fenced {
        node: node.clone(),
        generation,
        confirmation: "said".into(),
        up_to_index: Index(0),
        request: None,
    });
    let batch = |generation: MembershipGeneration| {
        let addresses = BTreeSet::from(["10.0.0.1".into()]);
        Entry::Batch(vec![
            Entry::Leased { node: node.clone(), incarnation, epoch: epoch(2) },
            Entry::LeaseExpired { node: node.clone(), generation, addresses },
            Entry::Resigned { node: node.clone(), generation },
        ])
    };

    cluster.assert_rejected("R-LEASE-3", batch(generation.next()));
    cluster.apply_ok(batch(generation));
    for cluster in [&cluster, &newer] {
        assert!(cluster.0.may_be_active.is_empty() && !cluster.0.nodes[&node].uses_lease);
        assert!(cluster.0.needs_address_probe.iter().eq([&ResourceId::from("10.0.0.1")]));
    }
}

/// A node may report a running resource after it was lost. A fence clears that may-be-active flag only if the fence was
/// confirmed after the report (R-TAKE-1).
#[test]
fn a_later_fence_clears_flags_that_were_set_after_the_loss() {
    let mut cluster = Cluster::new(&["10.0.0.1"]);
    let node = NodeName::from("b");
    let generation = cluster.0.nodes[&node].generation;
    cluster.apply_ok(Entry::Lost { node: node.clone(), generation });
    let running = vec!["10.0.0.1".into()];
    cluster.apply_ok(Entry::Unclean { node: node.clone(), reason: "too old".into(), running, identity: None });

    let unclean_at = cluster.0.applied;
    let fenced = |up_to_index: Index| Entry::Fenced {
        node: node.clone(),
        generation,
        confirmation: "said".into(),
        up_to_index,
        request: None,
    };
    cluster.apply_ok(fenced(Index(unclean_at.0 - 1)));
    assert!(cluster.is_flagged("10.0.0.1", "b"), "the confirmation predates the flag");
    cluster.apply_ok(fenced(unclean_at));
    assert!(!cluster.is_flagged("10.0.0.1", "b"));
}

fn failure_expired(node: &str, action: OpAction, index: Index) -> Entry {
    Entry::FailureExpired { resource: "web".into(), node: node.into(), action, index }
}

/// An expiry entry applies only to the failure that it names, and only from wire version 3 on (R-TAKE-8, R-WIRE-6).
#[test]
fn a_newer_failure_does_not_expire_with_an_older_one() {
    let mut cluster = Cluster::new(&["web"]);
    let failed = |message: &str| ReportKind::MonitorFailed { code: Some(1), message: message.into() };
    cluster.apply_ok(cluster.report_entry("a", "web", 0, failed("first")));
    let first = cluster.0.applied;
    cluster.assert_rejected("R-TAKE-8", failure_expired("b", OpAction::Monitor, first));
    cluster.assert_rejected("R-TAKE-8", failure_expired("a", OpAction::Start, first));

    cluster.apply_ok(cluster.report_entry("a", "web", 0, failed("second")));
    let second = cluster.0.applied;
    cluster.assert_rejected("R-TAKE-8", failure_expired("a", OpAction::Monitor, first));
    assert_eq!(cluster.0.failure_count(&"web".into(), &"a".into(), OpAction::Monitor), 2);
    cluster.apply_ok(failure_expired("a", OpAction::Monitor, second));
    assert_eq!(cluster.0.failure_count(&"web".into(), &"a".into(), OpAction::Monitor), 0);
    cluster.assert_rejected("R-TAKE-8", failure_expired("a", OpAction::Monitor, second));
}

/// R-TAKE-8: a resource that could not be stopped may still be active, however much time has passed.
#[test]
fn failed_stops_and_probes_never_expire() {
    let mut cluster = Cluster::new(&["web"]);
    cluster.apply_ok(cluster.report_entry(
        "a",
        "web",
        0,
        ReportKind::StopFailed { code: None, message: "hangs".into() },
    ));
    let index = cluster.0.applied;
    cluster.assert_rejected("R-TAKE-8", failure_expired("a", OpAction::Stop, index));
    assert_eq!(cluster.0.states[&("web".into(), "a".into())], ResourceState::Blocked);

    cluster.apply_ok(cluster.report_entry(
        "a",
        "web",
        0,
        ReportKind::ProbeFailed { code: None, message: "hangs".into() },
    ));
    let index = cluster.0.applied;
    cluster.assert_rejected("R-TAKE-8", failure_expired("a", OpAction::Probe, index));
}

/// A `StopForced` report only describes how the resource was stopped. A separate report confirms the stop (R-TAKE-8).
#[test]
fn a_forced_stop_report_clears_no_flag() {
    let mut cluster = Cluster::new(&["web"]);
    cluster.apply_ok(Cluster::assign("web", "a"));
    let flag = cluster.0.active_flag(&"web".into(), &"a".into());
    let forced = ReportKind::StopForced { message: "KILL sent to web".into() };
    cluster.apply_ok(cluster.report_entry("a", "web", cluster.0.applied.0, forced));
    assert_eq!(cluster.0.active_flag(&"web".into(), &"a".into()), flag);
    let failure = &cluster.0.failures[&("web".into(), "a".into(), OpAction::Stop)];
    assert_eq!((failure.count, &*failure.message), (1, "had to be forced: KILL sent to web"));
    assert_eq!(cluster.0.states.get(&("web".into(), "a".into())), None);
}

/// R-WIRE-6: an absent node may return with an older release.
#[test]
fn the_wire_version_is_not_raised_while_a_node_is_absent() {
    let mut cluster = Cluster::new(&["web"]);
    cluster.continue_alone();
    cluster.apply_ok(Entry::Forced {
        node: "b".into(),
        permit: PermitKind::Unfenced,
        node_silent: true,
        kept: [].into(),
    });
    cluster.assert_rejected("R-TAKE-1", raise_version_entry(9, &[("a", 10, 9), ("b", 20, 9)]));
    cluster.apply_ok(Entry::Admit { node: "b".into(), identity: NodeIdentity(2), incarnation: Incarnation(21) });
    cluster.apply_ok(raise_version_entry(9, &[("a", 10, 9), ("b", 21, 9)]));
}

/// R-WIRE-6. Harm: an old stored state never reaches the version that the planner relies on, or a newer one is lowered.
#[test]
fn a_new_epoch_raises_an_older_state_to_version_8() {
    for (stored, raised) in [(1, 8), (7, 8), (8, 8), (9, 9)] {
        let mut cluster = Cluster::new(&["web"]);
        cluster.0.wire_version = stored;
        assert_eq!(cluster.0.needs_upgrade(), stored < 8);
        cluster.apply_ok(Entry::Epoch { name: epoch(2), voters: cluster.0.voters.clone(), permit: None });
        assert_eq!((cluster.0.wire_version, cluster.0.needs_upgrade()), (raised, false));
    }
}
