//! The transition table of a node's membership: the effect of every entry in every state.

use crate::cluster::{Cluster, epoch, test_model, voter};
use crate::table::{Cells, compare, decisions, flag, input};
use hearth_cib::*;
use hearth_types::*;
use std::collections::BTreeSet;

const B: &str = "b";

/// Returns the name of a state in the table. The match is exhaustive, so a new state must be added to the table.
fn member_name(state: MemberState) -> &'static str {
    match state {
        MemberState::NeverJoined => "out",
        MemberState::Admitted => "admitted",
        MemberState::Lost => "lost",
        MemberState::Left => "left",
    }
}

/// Returns the name of an entry in the table. The match is exhaustive, so a new entry must be added here and to
/// [`entries_for_node_b`].
fn entry_name(entry: &Entry) -> &'static str {
    match entry {
        Entry::Noop => "noop",
        Entry::Configure { .. } => "configure",
        Entry::Graph { .. } => "graph",
        Entry::Admit { .. } => "admit",
        Entry::Probed { .. } => "probed",
        Entry::Forced { .. } => "forced",
        Entry::Lost { .. } => "lost",
        Entry::Renew { .. } => "renew",
        Entry::Leased { .. } => "leased",
        Entry::LeaseExpired { .. } => "proven",
        Entry::WatchdogStatus { .. } => "watched",
        Entry::WatchdogReset { .. } => "reset",
        Entry::Resigned { .. } => "resigned",
        Entry::Fenced { .. } => "fenced",
        Entry::Left { .. } => "left",
        Entry::Unclean { .. } => "unclean",
        Entry::ConfirmedClean { .. } => "confirmed",
        Entry::Assign { .. } => "assign",
        Entry::Migrate { .. } => "migrate",
        Entry::Unassign { .. } => "unassign",
        Entry::Limit { .. } => "limit",
        Entry::Override { .. } => "override",
        Entry::Report(_) => "report",
        Entry::Connectivity { .. } => "standing",
        Entry::Attributes { .. } => "attributes",
        Entry::Move { .. } => "move",
        Entry::Failback { .. } => "failback",
        Entry::EndPlacement { .. } => "end a placement",
        Entry::Clear { .. } => "clear",
        Entry::Maintain { .. } => "maintain",
        Entry::Rewrite { .. } => "rewrite",
        Entry::Version { .. } => "version",
        Entry::Verify { .. } => "verify",
        Entry::Verified { .. } => "verified",
        Entry::FailureExpired { .. } => "aged",
        Entry::InSync { .. } => "in sync",
        Entry::Promote { .. } => "promote",
        Entry::RaiseWireVersion { .. } => "raise the wire version",
        Entry::Epoch { .. } => "epoch",
        Entry::Batch(_) => "batch",
    }
}

const ENTRY_KIND_COUNT: usize = 40;

fn attribute(owner: AttributeOwner) -> Vec<AttributeChange> {
    vec![AttributeChange { owner, name: "x".into(), value: Some("1".into()) }]
}

/// Returns every entry that concerns node b, in valid and invalid variants.
fn entries_for_node_b(cluster: &Cluster) -> Vec<(&'static str, Entry)> {
    [membership_entries(cluster), other_entries(cluster), replication_entries(cluster)].concat()
}

/// Returns the entries for an in-sync set that does not exist.
fn replication_entries(cluster: &Cluster) -> Vec<(&'static str, Entry)> {
    let report = crate::in_sync::stamp_entry(cluster, B, 1, true);
    vec![("without a set", report), ("without a set", crate::in_sync::promote_entry(cluster, B))]
}

/// Returns the entries that configure, admit or remove node b.
fn membership_entries(cluster: &Cluster) -> Vec<(&'static str, Entry)> {
    let node = cluster.0.nodes[&NodeName::from(B)].clone();
    let (identity, incarnation) = (node.identity.unwrap_or(NodeIdentity(2)), node.incarnation);
    let (generation, name) = (node.generation, || NodeName::from(B));
    let addresses = BTreeSet::from([ResourceId::from("10.0.0.1")]);

    vec![
        ("", Entry::Noop),
        (
            "that keeps it",
            Entry::Configure { model: test_model(&["10.0.0.1 web"]), digest: 2, nodes: node_list(cluster, true) },
        ),
        (
            "without it",
            Entry::Configure { model: test_model(&["10.0.0.1 web"]), digest: 2, nodes: node_list(cluster, false) },
        ),
        ("the same run", Entry::Admit { node: name(), identity, incarnation }),
        ("another run", Entry::Admit { node: name(), identity, incarnation: Incarnation(77) }),
        ("another machine", Entry::Admit { node: name(), identity: NodeIdentity(99), incarnation: Incarnation(77) }),
        ("", Entry::Probed { node: name(), incarnation }),
        ("another run", Entry::Probed { node: name(), incarnation: Incarnation(77) }),
        ("", Entry::Forced { node: name(), permit: PermitKind::Unfenced, node_silent: true, kept: [].into() }),
        ("", Entry::Lost { node: name(), generation }),
        (
            "an older admission",
            Entry::Lost { node: name(), generation: MembershipGeneration(generation.0.wrapping_sub(1)) },
        ),
        ("", Entry::Renew { node: name(), generation }),
        (
            "an older admission",
            Entry::Renew { node: name(), generation: MembershipGeneration(generation.0.wrapping_sub(1)) },
        ),
        ("", Entry::Leased { node: name(), incarnation, epoch: cluster.0.epoch.clone() }),
        ("another epoch", Entry::Leased { node: name(), incarnation, epoch: epoch(99) }),
        ("", Entry::LeaseExpired { node: name(), generation, addresses }),
        ("", Entry::WatchdogStatus { node: name(), incarnation, timeout_ms: Some(9000) }),
        ("by nothing any more", Entry::WatchdogStatus { node: name(), incarnation, timeout_ms: None }),
        ("another run", Entry::WatchdogStatus { node: name(), incarnation: Incarnation(77), timeout_ms: Some(9000) }),
        ("", Entry::WatchdogReset { node: name(), generation }),
        ("", Entry::Resigned { node: name(), generation }),
        (
            "",
            Entry::Fenced {
                node: name(),
                generation,
                confirmation: "said".into(),
                up_to_index: Index(0),
                request: None,
            },
        ),
        (
            "an older admission",
            Entry::Fenced {
                node: name(),
                generation: MembershipGeneration(generation.0.wrapping_sub(1)),
                confirmation: "said".into(),
                up_to_index: Index(0),
                request: None,
            },
        ),
        ("", Entry::Left { node: name() }),
        ("", Entry::Unclean { node: name(), reason: "split".into(), running: vec!["web".into()], identity: None }),
        ("", Entry::ConfirmedClean { node: name() }),
    ]
}

/// Returns the entries for the resources, attributes, commands and epochs of node b.
fn other_entries(cluster: &Cluster) -> Vec<(&'static str, Entry)> {
    let name = || NodeName::from(B);
    let node = &cluster.0.nodes[&name()];
    let (identity, incarnation) = (node.identity.unwrap_or(NodeIdentity(2)), node.incarnation);
    let request = |number| RequestId { origin: name(), incarnation, number };
    let next = epoch(cluster.0.epoch.number + 1);
    let without: Vec<Voter> = cluster.0.voters.iter().filter(|voter| voter.name != name()).cloned().collect();
    let support =
        |newest_version| vec![VersionSupport { node: "a".into(), incarnation: Incarnation(10), newest_version }];

    vec![
        ("", Cluster::assign("10.0.0.1", B)),
        ("to it", Entry::Migrate { group: "10.0.0.1".into(), node: name(), reason: "test".into() }),
        ("", Cluster::unassign("10.0.0.1")),
        ("stopped", cluster.report_entry(B, "web", cluster.0.applied.0, ReportKind::Stopped)),
        ("running", cluster.report_entry(B, "web", cluster.0.applied.0, ReportKind::Running)),
        (
            "of its run",
            Entry::Attributes {
                node: name(),
                incarnation,
                number: 1,
                changes: attribute(AttributeOwner::Transient(name())),
            },
        ),
        (
            "that stay",
            Entry::Attributes {
                node: name(),
                incarnation,
                number: 1,
                changes: attribute(AttributeOwner::Node(name())),
            },
        ),
        ("", Entry::Connectivity { node: name(), unservable: BTreeSet::new(), pings: (1, 1) }),
        (
            "to it",
            Entry::Move {
                request: request(1),
                groups: vec!["10.0.0.1".into()],
                to: Some(name()),
                away_from: None,
                by: "root".into(),
            },
        ),
        ("", Entry::Failback { request: request(1), groups: vec!["10.0.0.1".into()], by: "root".into() }),
        ("", Entry::EndPlacement { group: "10.0.0.1".into(), index: cluster.0.applied, failed_check: None }),
        ("", Entry::Clear { request: request(1), subject: ClearSubject::All }),
        ("it", maintenance_entry(request(1))),
        ("", Entry::Version { request: request(1), version: crate::versions::test_version(1, 7) }),
        (
            "standby",
            Entry::Override { request: request(1), change: Override::Standby(name()), by: "root".into(), guard: None },
        ),
        ("", Entry::Limit { group: "10.0.0.1".into(), first_excluded: Some("web".into()), reason: "test".into() }),
        ("", Entry::Graph { digest: cluster.0.digest, source: Default::default() }),
        ("", rewrite_entry(request(1))),
        ("", Entry::Verify { fallback: RevertTarget::BeforeVersion { number: 1, id: 7 } }),
        ("", Entry::Verified { began_at_index: cluster.0.applied, revert_reason: None, wall_ms: 0 }),
        (
            "of it",
            Entry::FailureExpired {
                resource: "web".into(),
                node: name(),
                action: OpAction::Start,
                index: cluster.0.applied,
            },
        ),
        ("that it cannot speak", Entry::RaiseWireVersion { version: cluster.0.wire_version + 1, support: support(9) }),
        ("with it", Entry::Epoch { name: next.clone(), voters: with_node_b(&without, identity), permit: None }),
        ("without it", Entry::Epoch { name: next.clone(), voters: without.clone(), permit: None }),
        (
            "with another machine",
            Entry::Epoch { name: next, voters: with_node_b(&without, NodeIdentity(99)), permit: None },
        ),
        ("inside a batch", Entry::Batch(vec![Entry::Batch(Vec::new())])),
    ]
}

/// Returns the entry that puts node b into maintenance.
fn maintenance_entry(request: RequestId) -> Entry {
    let author = MaintenanceRequest { by: "root".into(), since: "noon".into(), since_ms: 0 };
    Entry::Maintain { request, subject: MaintenanceSubject::Node(B.into()), is_enabled: true, author }
}

/// Returns an entry that replaces resources.crm.
fn rewrite_entry(request: RequestId) -> Entry {
    Entry::Rewrite { request, base_digest: 1, digest: 2, text: "primitive web Dummy".into(), by: "root".into() }
}

fn with_node_b(others: &[Voter], identity: NodeIdentity) -> Vec<Voter> {
    others.iter().cloned().chain([voter(B, identity.0)]).collect()
}

fn node_list(cluster: &Cluster, includes_b: bool) -> Vec<NodeName> {
    cluster.0.node_order.iter().filter(|name| includes_b || name.as_str() != B).cloned().collect()
}

/// Returns a cluster of `count` voters in which node b has not joined yet.
fn new_cluster(count: usize) -> Cluster {
    let names: Vec<NodeName> = ["a", "b", "c"][..count].iter().map(|name| (*name).into()).collect();
    let voters = names.iter().enumerate().map(|(i, name)| voter(name.as_str(), i as u64 + 1)).collect();
    let mut cluster = Cluster(ClusterState::new(epoch(1), voters));
    cluster.apply_ok(Entry::Configure { model: test_model(&["10.0.0.1 web"]), digest: 1, nodes: names.clone() });
    for (i, name) in names.iter().enumerate().filter(|(_, name)| name.as_str() != B) {
        cluster.join_node(name.as_str(), i as u64 + 1);
    }
    cluster
}

type StateSetup = fn(&mut Cluster);

/// Every state of node b, each reached by the shortest sequence of entries.
const NODE_STATE_SETUPS: [StateSetup; 10] = [
    |_| {},
    |cluster| {
        cluster.apply_ok(Entry::Admit { node: B.into(), identity: NodeIdentity(2), incarnation: Incarnation(20) })
    },
    |cluster| cluster.join_node(B, 2),
    |cluster| {
        cluster.join_node(B, 2);
        cluster.apply_ok(Cluster::assign("10.0.0.1", B));
    },
    |cluster| {
        cluster.join_node(B, 2);
        cluster.apply_ok(Entry::Lost { node: B.into(), generation: MembershipGeneration(1) });
    },
    |cluster| {
        cluster.join_node(B, 2);
        cluster.apply_ok(Cluster::assign("10.0.0.1", B));
        cluster.apply_ok(Entry::Lost { node: B.into(), generation: MembershipGeneration(1) });
    },
    |cluster| {
        cluster.join_node(B, 2);
        let lease = Entry::Leased { node: B.into(), incarnation: Incarnation(20), epoch: cluster.0.epoch.clone() };
        let _ = cluster.apply(lease);
        cluster.apply_ok(Cluster::assign("10.0.0.1", B));
        cluster.apply_ok(Entry::Lost { node: B.into(), generation: MembershipGeneration(1) });
    },
    |cluster| {
        cluster.join_node(B, 2);
        cluster.apply_ok(Entry::Left { node: B.into() });
    },
    |cluster| {
        cluster.join_node(B, 2);
        cluster.apply_ok(Entry::Unclean {
            node: B.into(),
            reason: "split".into(),
            running: vec!["web".into()],
            identity: None,
        });
    },
    |cluster| {
        cluster.join_node(B, 2);
        cluster.apply_ok(Entry::Lost { node: B.into(), generation: MembershipGeneration(1) });
        cluster.apply_ok(Entry::Unclean {
            node: B.into(),
            reason: "split".into(),
            running: vec!["web".into()],
            identity: None,
        });
    },
];

fn describe_node(state: &ClusterState) -> String {
    let name = NodeName::from(B);
    let Some(node) = state.nodes.get(&name) else { return "not in the record".into() };
    let marks = [
        (node.has_probed, "probed"),
        (node.uses_lease, "leased"),
        (node.unclean.is_some(), "unclean"),
        (state.resources_active_on(&name).next().is_some(), "may run something"),
        (state.voters.iter().any(|voter| voter.name == name), "votes"),
    ];
    let marks = marks.into_iter().filter(|(is_set, _)| *is_set).map(|(_, mark)| mark);
    std::iter::once(member_name(node.member)).chain(marks).collect::<Vec<_>>().join(", ")
}

/// Describes a rejection for the table, including the rule id with which its message ends.
fn describe_rejection(rejection: &Rejection) -> String {
    let text = rejection.to_string();
    let rule = text.rsplit_once(" (").map_or(text.as_str(), |(_, rule)| rule.trim_end_matches(')'));
    let reason = match rejection {
        Rejection::NotAdmitted { .. } => "does not take part",
        Rejection::NotProbed { .. } => "not probed",
        Rejection::NodeUnclean { .. } => "unclean",
        Rejection::Identity { .. } => "another machine",
        Rejection::Incarnation { .. } => "another run",
        Rejection::WrongGeneration { .. } => "another admission",
        Rejection::StillActive { .. } | Rejection::MayBeActive { .. } => "may run something",
        Rejection::StillVoter { .. } | Rejection::NodeInUse { .. } => "votes, or may run something",
        Rejection::NotAPair { .. } => "no pair",
        Rejection::NoLeases { .. } => "no leases in this epoch",
        Rejection::NotLost { .. } => "not lost",
        Rejection::NotLeased { .. } => "keeps things without a lease",
        Rejection::NoWatchdog { .. } => "nothing resets it",
        _ => "",
    };
    format!("refused: {reason}{}{rule}", if reason.is_empty() { "" } else { ", " })
}

#[test]
fn member_transitions_match_the_table() {
    let mut tried: BTreeSet<&str> = BTreeSet::new();
    let mut text = String::new();
    let mut states: BTreeSet<&str> = BTreeSet::new();

    for (count, votes) in [(2, true), (2, false), (3, true), (3, false)] {
        let mut cells = Cells::default();
        for setup in NODE_STATE_SETUPS {
            let mut before = new_cluster(count);
            setup(&mut before);
            if !votes {
                let voters = before.0.voters.iter().filter(|voter| voter.name.as_str() != B).cloned().collect();
                before.apply_ok(Entry::Epoch { name: epoch(2), voters, permit: None });
            }

            states.insert(member_name(before.0.nodes[&NodeName::from(B)].member));
            for (variant, entry) in entries_for_node_b(&before) {
                tried.insert(entry_name(&entry));
                let mut after = Cluster(before.0.clone());
                let verdict = after.apply(entry.clone());
                let outcome = match verdict {
                    Err(rejection) => describe_rejection(&rejection),
                    Ok(()) if describe_node(&after.0) == describe_node(&before.0) => "-".into(),
                    Ok(()) => format!("-> {}", describe_node(&after.0)),
                };
                let event = if variant.is_empty() {
                    entry_name(&entry).into()
                } else {
                    format!("{} {variant}", entry_name(&entry))
                };
                cells.note(&describe_node(&before.0), &event, outcome);
            }
        }

        let leases = if count == 3 && votes { ", leases bind" } else { "" };
        text += &format!("== {count} machines, b {}{leases}: ", if votes { "votes" } else { "does not vote" });
        text += &cells.print("-");
        text.push('\n');
    }

    assert_eq!(tried.len(), ENTRY_KIND_COUNT, "every entry is tried");
    assert_eq!(states.len(), 4, "every state of a member");
    let head = "Machine b in the record (crates/core/cib): what comes of every entry in every state of it.\n\
                -> the state after it; refused: why, and by which clause. `10.0.0.1 web` is one group, nothing runs on a.";
    compare("cib-member.txt", head, text.trim_end_matches('\n'));
}

/// Checks the column "resources cleared" of protocol section 5, and which addresses still need a probe.
#[test]
fn permits_clear_active_flags_as_the_table_specifies() {
    let kinds = ["10.0.0.1", "/srv", "web"];
    // The match is exhaustive, so a new permit must be added to this test.
    let permit_name = |permit: PermitKind| match permit {
        PermitKind::Unfenced
        | PermitKind::Tiebreaker
        | PermitKind::Watchdog
        | PermitKind::Resigned
        | PermitKind::Fenced => permit.to_string(),
    };
    let permits =
        [PermitKind::Unfenced, PermitKind::Tiebreaker, PermitKind::Watchdog, PermitKind::Resigned, PermitKind::Fenced];
    let inputs = [
        input("permit", &permits.map(permit_name)),
        // With the permit `watchdog`, this input means that the node has provably been reset.
        flag("b silent, or reset"),
        input("resource", &["address", "file system", "script"]),
        input("machines", &["2", "3"]),
        flag("b votes"),
    ];

    let text = decisions(&inputs, "what becomes of it", |indices| {
        let &[permit, silent, kind, nodes, votes] = indices else { unreachable!("five inputs") };
        let names = ["a", "b", "c"][..nodes + 2].iter().map(|name| (*name).into()).collect();
        let mut cluster = Cluster(ClusterState::new(epoch(1), vec![voter("a", 1), voter("b", 2)]));
        cluster.apply_ok(Entry::Configure { model: test_model(&[kinds[kind]]), digest: 1, nodes: names });
        cluster.join_node("a", 1);
        cluster.join_node("b", 2);
        cluster.apply_ok(Cluster::assign(kinds[kind], B));

        if votes == 0 {
            cluster.apply_ok(Entry::Epoch {
                name: epoch(2),
                voters: vec![voter("a", 1)],
                permit: Some(permits[permit]),
            });
        }
        let forced =
            Entry::Forced { node: B.into(), permit: permits[permit], node_silent: silent == 1, kept: [].into() };
        if let Err(rejection) = cluster.apply(forced) {
            return describe_rejection(&rejection);
        }

        let needs_probe = cluster.0.needs_address_probe.contains(&ResourceId::from(kinds[kind]));
        match (cluster.is_flagged(kinds[kind], B), needs_probe) {
            (true, _) => "may still be active on b: waits for its word".into(),
            (false, true) => "free once the wire is silent".into(),
            (false, false) => "free".into(),
        }
    });

    let head = "What a permit clears of the machine that is lost (protocol section 5, crates/core/cib).";
    compare("permits-clear.txt", head, &text);
}

/// Compares the effect of a lease expiry entry in every state with the stored table. At most virtual IPs are released
/// (R-LEASE-4, R-TAKE-2).
#[test]
fn lease_expiry_clears_active_flags_as_the_table_specifies() {
    let inputs = [
        input("voters", &["2", "3"]),
        input("b is", &["admitted", "lost", "lost, admitted again", "left"]),
        flag("leased"),
        input("names admission", &["its own", "another"]),
        input("resource", &["10.0.0.1", "/srv", "web"]),
        flag("assigned after the loss"),
    ];

    let text = decisions(&inputs, "what becomes of it", |indices| {
        let &[voters, member, leased, generation_choice, kind, late] = indices else { unreachable!("six inputs") };
        let id = ["10.0.0.1", "/srv", "web"][kind];
        let mut cluster = Cluster(ClusterState::new(epoch(1), vec![voter("a", 1), voter("b", 2), voter("c", 3)]));
        let names = ["a", "b", "c"].map(NodeName::from).to_vec();
        cluster.apply_ok(Entry::Configure { model: test_model(&[id]), digest: 1, nodes: names });
        for (number, name) in [(1, "a"), (2, "b"), (3, "c")] {
            cluster.join_node(name, number);
        }

        if leased == 1 {
            cluster.apply_ok(Entry::Leased { node: B.into(), incarnation: Incarnation(20), epoch: epoch(1) });
        }
        if member != 3 {
            cluster.apply_ok(Cluster::assign(id, B));
        }
        match member {
            0 => {}
            3 => cluster.apply_ok(Entry::Left { node: B.into() }),
            _ => cluster.apply_ok(Entry::Lost { node: B.into(), generation: MembershipGeneration(1) }),
        }
        if member == 2 {
            cluster.join_node(B, 2);
        }
        if voters == 0 {
            cluster.apply_ok(Entry::Epoch { name: epoch(2), voters: vec![voter("a", 1), voter("c", 3)], permit: None });
        }
        if late == 1 {
            cluster.0.may_be_active.insert((id.into(), B.into()), AssignmentId(cluster.0.applied.0 + 1));
        }

        let current = cluster.0.nodes[&NodeName::from(B)].generation;
        let generation = if generation_choice == 0 { current } else { MembershipGeneration(current.0 + 1) };
        if let Err(rejection) =
            cluster.apply(Entry::LeaseExpired { node: B.into(), generation, addresses: [id.into()].into() })
        {
            return describe_rejection(&rejection);
        }
        match (cluster.is_flagged(id, B), cluster.0.needs_address_probe.contains(&ResourceId::from(id))) {
            (true, _) => "may still be active on b".into(),
            (false, true) => "free once the wire is silent".into(),
            (false, false) => "free".into(),
        }
    });

    let head = "What time alone clears of a lost machine (R-LEASE-4, R-TAKE-2): the entry `proven` in every record.";
    compare("proof-by-time.txt", head, &text);
}
