//! A table of the log's roles: the effect of every message and local action in each role.

use crate::table::{Cells, compare};
use hearth_cib::{ClusterState, Entry, Voter};
use hearth_ledger::founding::{FoundingMessage, FoundingProposal};
use hearth_ledger::{DivergenceOffer, JoinRequest, LogMessage, LogOutput, LogParams, ReplicatedLog};
use hearth_types::{EpochName, Incarnation, Index, NodeIdentity, NodeName, PermitKind, ResourceModel, Timestamp};
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

/// The digest of the node list, as founding messages carry it.
const FOUNDING_DIGEST: u64 = 1 ^ hearth_types::BASELINE_WIRE_VERSION as u64;

const NODE_NAMES: [&str; 2] = ["a", "b"];

fn node_name(node: usize) -> NodeName {
    NodeName::new(NODE_NAMES[node])
}

fn timestamp_ms(ms: u64) -> Timestamp {
    Timestamp(ms * 1_000_000)
}

fn voter(node: usize) -> Voter {
    Voter { name: node_name(node), identity: NodeIdentity(100 + node as u64) }
}

fn log_params(node: usize) -> LogParams {
    LogParams {
        local: node_name(node),
        fresh_identity: NodeIdentity(100 + node as u64),
        nodes: vec![node_name(0), node_name(1)],
        digest: 1,
        retry_interval: Duration::from_millis(500),
        seed: node as u64 + 7,
    }
}

/// The role of a node in the replicated log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ReplicaRole {
    NoEpoch,
    Abandoned,
    NonVoter,
    SoleVoter,
    Dc,
    Follower,
    Leaderless,
    Stopped,
}

const ROLE_COUNT: usize = 8;

/// Returns the role's description in the table.
fn role_name(role: ReplicaRole) -> &'static str {
    match role {
        ReplicaRole::NoEpoch => "no epoch",
        ReplicaRole::Abandoned => "no epoch, gave one up",
        ReplicaRole::NonVoter => "in an epoch that it does not vote in",
        ReplicaRole::SoleVoter => "sole voter",
        ReplicaRole::Dc => "voter, DC",
        ReplicaRole::Follower => "voter, follows the DC",
        ReplicaRole::Leaderless => "voter, knows no DC",
        ReplicaRole::Stopped => "stopped: a write failed",
    }
}

/// Two log replicas with their disks and the messages in flight. The table records the behaviour of one of the two
/// nodes.
struct RoleFixture {
    replicas: [ReplicatedLog; 2],
    disks: [(Option<String>, Vec<String>); 2],
    messages: VecDeque<(usize, LogMessage)>,
    node_under_test: usize,
    stopped: bool,
    epochs: Vec<EpochName>,
}

impl RoleFixture {
    fn new() -> RoleFixture {
        let log = |node: usize| ReplicatedLog::restore(log_params(node), None, &[]).expect("no state");
        let disks = [(None, Vec::new()), (None, Vec::new())];
        let (messages, epochs) = (VecDeque::new(), Vec::new());
        RoleFixture { replicas: [log(0), log(1)], disks, messages, node_under_test: 0, stopped: false, epochs }
    }

    /// Executes a node's outputs, and returns their descriptions.
    fn drain(&mut self, node: usize) -> Vec<&'static str> {
        let mut descriptions = Vec::new();
        for output in self.replicas[node].drain().into_iter().chain(self.replicas[node].drain_all()) {
            let description = describe_output(&output);
            if descriptions.last() != Some(&description) {
                descriptions.push(description);
            }
            match output {
                LogOutput::Persist { state, lines, .. } => {
                    let disk = &mut self.disks[node];
                    if let Some(state) = state {
                        *disk = (Some(state.to_string()), Vec::new());
                    }
                    disk.1.extend(lines);
                }
                LogOutput::Send { message, .. } => self.messages.push_back((node, *message)),
                LogOutput::EpochBegan { epoch, .. } => self.epochs.push(epoch),
                LogOutput::Applied { .. } => {}
            }
        }
        descriptions
    }

    fn run_until_idle(&mut self) {
        for _ in 0..30 {
            loop {
                self.drain(0);
                self.drain(1);
                let Some((from, message)) = self.messages.pop_front() else { break };
                self.replicas[1 - from].handle(&node_name(from), message);
            }
            self.replicas.iter_mut().for_each(ReplicatedLog::tick);
        }
    }

    fn with_two_voters() -> RoleFixture {
        let mut cluster = RoleFixture::new();
        for node in [0, 1] {
            cluster.replicas[node].poll_founding(timestamp_ms(1000), &[node_name(1 - node)], false);
        }
        cluster.run_until_idle();

        let dc = (0..2).find(|node| cluster.replicas[*node].is_dc()).expect("a DC");
        let nodes = vec![node_name(0), node_name(1)];
        let model = ResourceModel::default();
        assert!(cluster.replicas[dc].propose(Entry::Configure { model, digest: 5, nodes }));
        for node in [0, 1] {
            let (identity, incarnation) = (voter(node).identity, Incarnation(node as u64));
            assert!(cluster.replicas[dc].propose(Entry::Admit { node: node_name(node), identity, incarnation }));
        }
        cluster.run_until_idle();
        cluster.node_under_test = dc;
        cluster
    }

    /// Returns a cluster whose subject node has the given role.
    fn in_role(role: ReplicaRole) -> RoleFixture {
        let mut cluster =
            if role == ReplicaRole::NoEpoch { RoleFixture::new() } else { RoleFixture::with_two_voters() };
        let (dc, other) = (cluster.node_under_test, 1 - cluster.node_under_test);
        match role {
            ReplicaRole::NoEpoch | ReplicaRole::Dc => {}
            ReplicaRole::Abandoned => cluster.replicas[dc].abandon_epoch(),
            ReplicaRole::NonVoter => {
                assert!(cluster.replicas[dc].remove_voters(&[node_name(other)]));
                cluster.run_until_idle();
                cluster.node_under_test = other;
            }
            ReplicaRole::SoleVoter => {
                cluster.replicas[dc].force_epoch(PermitKind::Unfenced, Incarnation(dc as u64), Vec::new())
            }
            ReplicaRole::Follower => cluster.node_under_test = other,
            ReplicaRole::Leaderless => {
                let (state, lines) = cluster.disks[dc].clone();
                cluster.replicas[dc] = ReplicatedLog::restore(log_params(dc), state.as_deref(), &lines)
                    .expect("the stored state is valid");
            }
            ReplicaRole::Stopped => {
                cluster.replicas[dc].stop();
                cluster.stopped = true;
            }
        }

        cluster.drain(0);
        cluster.drain(1);
        cluster.messages.clear();
        assert_eq!(cluster.role(), role);
        cluster
    }

    fn role(&self) -> ReplicaRole {
        let log = &self.replicas[self.node_under_test];
        let dc = log.dc();
        match () {
            () if self.stopped => ReplicaRole::Stopped,
            () if log.has_no_epoch() && !log.abandoned_epochs().is_empty() => ReplicaRole::Abandoned,
            () if log.has_no_epoch() => ReplicaRole::NoEpoch,
            () if !log.is_voter() => ReplicaRole::NonVoter,
            () if log.is_sole_voter() => ReplicaRole::SoleVoter,
            () if log.is_dc() => ReplicaRole::Dc,
            () if dc.is_some() => ReplicaRole::Follower,
            () => ReplicaRole::Leaderless,
        }
    }

    fn epoch(&self) -> EpochName {
        let current = self.replicas[self.node_under_test].epoch().cloned();
        current.or_else(|| self.epochs.last().cloned()).unwrap_or(epoch(1))
    }

    /// Returns an offer of an epoch that either descends from the subject's epoch or has diverged from it.
    fn offer_message(&self, is_successor: bool, voters: &[usize]) -> LogMessage {
        let mut state = ClusterState::new(epoch(50), voters.iter().map(|node| voter(*node)).collect());
        state.ancestors = if is_successor { vec![self.epoch()] } else { vec![epoch(40)] };
        LogMessage::Offer { state: Box::new(state) }
    }

    fn receive(&mut self, message: LogMessage) {
        self.replicas[self.node_under_test].handle(&node_name(1 - self.node_under_test), message);
    }
}

fn epoch(number: u64) -> EpochName {
    EpochName { number, founder: "c".into(), nonce: number }
}

/// Describes an output. This match and the one for messages are exhaustive, so new variants have to be added to the
/// table.
fn describe_output(out: &LogOutput) -> &'static str {
    match out {
        LogOutput::Persist { .. } => "persist",
        LogOutput::Applied { rejection: None, .. } => "apply",
        LogOutput::Applied { rejection: Some(_), .. } => "apply, refused",
        LogOutput::EpochBegan { .. } => "an epoch begins",
        LogOutput::Send { message, .. } => message_name(message),
    }
}

fn message_name(message: &LogMessage) -> &'static str {
    match message {
        LogMessage::Paxos { .. } => "say paxos",
        LogMessage::Founding(FoundingMessage::Prepare { .. }) => "say found: prepare",
        LogMessage::Founding(FoundingMessage::Promise { .. }) => "say found: promise",
        LogMessage::Founding(FoundingMessage::Accept { .. }) => "say found: accept",
        LogMessage::Founding(FoundingMessage::Accepted { .. }) => "say found: accepted",
        LogMessage::Join(_) => "say join",
        LogMessage::Store { .. } => "say store",
        LogMessage::Stored { .. } => "say stored",
        LogMessage::Offer { .. } => "say offer",
        LogMessage::RequestDecided { .. } => "say ask",
        LogMessage::Decided { .. } => "say decided",
        LogMessage::Diverged { .. } => "say rival",
        LogMessage::Resigned { .. } => "say resigned",
    }
}

const MESSAGE_KINDS: usize = 13;

/// Returns the messages that the peer may send, including at least one of every kind.
fn peer_messages(cluster: &RoleFixture) -> Vec<(&'static str, LogMessage)> {
    let (local_epoch, from) = (cluster.epoch(), node_name(1 - cluster.node_under_test));
    let round = (9, from.clone());
    let proposal = |epoch| FoundingProposal { epoch, voters: vec![voter(0), voter(1)], digest: FOUNDING_DIGEST };
    let paxos = |epoch: &EpochName| {
        let mut other = RoleFixture::with_two_voters();
        let node = 1 - cluster.node_under_test;
        other.replicas[node].start_election();
        other.drain(node);
        let found = other.messages.into_iter().find_map(|(_, message)| match message {
            LogMessage::Paxos { message, .. } => Some(LogMessage::Paxos { epoch: epoch.clone(), message }),
            _ => None,
        });
        found.expect("a campaign sends a Paxos message")
    };
    let offer = DivergenceOffer {
        epoch: epoch(40),
        node: from.clone(),
        permit: None,
        connectivity: 1,
        owned_resource_count: 1,
        running: Vec::new(),
        age_ms: 0,
        idle_ms: None,
    };
    let join = JoinRequest {
        identity: NodeIdentity(77),
        incarnation: Incarnation(77),
        possibly_active: Vec::new(),
        highest_epoch_number: 0,
        overlap_ms: None,
        abandoned_epochs: Vec::new(),
    };
    let stored = Box::new(ClusterState::new(epoch(60), vec![voter(1 - cluster.node_under_test)]));
    let base = cluster.replicas[cluster.node_under_test].decided_index();

    vec![
        ("paxos of our epoch", paxos(&local_epoch)),
        ("paxos of another epoch", paxos(&epoch(40))),
        (
            "found: prepare",
            LogMessage::Founding(FoundingMessage::Prepare { round: round.clone(), digest: FOUNDING_DIGEST }),
        ),
        (
            "found: prepare, another list",
            LogMessage::Founding(FoundingMessage::Prepare { round: round.clone(), digest: 2 }),
        ),
        (
            "found: promise that nobody asked for",
            LogMessage::Founding(FoundingMessage::Promise {
                round: round.clone(),
                identity: NodeIdentity(100),
                accepted: None,
            }),
        ),
        (
            "found: accept",
            LogMessage::Founding(FoundingMessage::Accept { round: round.clone(), proposal: proposal(epoch(1)) }),
        ),
        (
            "found: accept of the epoch that we know",
            LogMessage::Founding(FoundingMessage::Accept {
                round: round.clone(),
                proposal: proposal(local_epoch.clone()),
            }),
        ),
        ("found: accepted that nobody asked for", LogMessage::Founding(FoundingMessage::Accepted { round })),
        ("offer of an epoch that follows, with us", cluster.offer_message(true, &[0, 1])),
        ("offer of an epoch that follows, without us", cluster.offer_message(true, &[1 - cluster.node_under_test])),
        ("offer of a rival epoch with us", cluster.offer_message(false, &[0, 1])),
        (
            "offer of the epoch that we know",
            LogMessage::Offer { state: Box::new(ClusterState::new(local_epoch.clone(), vec![voter(0), voter(1)])) },
        ),
        ("store", LogMessage::Store { state: stored }),
        ("stored, though nobody was invited", LogMessage::Stored { epoch: local_epoch.clone() }),
        ("ask", LogMessage::RequestDecided { epoch: local_epoch.clone(), from: Index(1) }),
        ("ask of another epoch", LogMessage::RequestDecided { epoch: epoch(40), from: Index(1) }),
        (
            "decided, the next entry",
            LogMessage::Decided { epoch: local_epoch.clone(), from: base.next(), entries: vec![Entry::Noop] },
        ),
        (
            "decided, with a gap",
            LogMessage::Decided { epoch: local_epoch.clone(), from: base.next().next(), entries: vec![Entry::Noop] },
        ),
        (
            "decided of another epoch",
            LogMessage::Decided { epoch: epoch(40), from: base.next(), entries: vec![Entry::Noop] },
        ),
        ("join", LogMessage::Join(join)),
        ("rival", LogMessage::Diverged { offer, echo: None }),
        ("resigned", LogMessage::Resigned { epoch: local_epoch }),
    ]
}

type LocalAction = fn(&mut RoleFixture) -> bool;

/// The local actions. Each returns true if the log reports that it was carried out.
const LOCAL_ACTIONS: [(&str, LocalAction); 10] = [
    ("(tick)", |cluster| {
        cluster.replicas[cluster.node_under_test].tick();
        false
    }),
    ("(propose)", |cluster| cluster.replicas[cluster.node_under_test].propose(Entry::Noop)),
    ("(campaign)", |cluster| {
        cluster.replicas[cluster.node_under_test].start_election();
        false
    }),
    ("(force, with a permit)", |cluster| {
        cluster.replicas[cluster.node_under_test].force_epoch(
            PermitKind::Unfenced,
            Incarnation(cluster.node_under_test as u64),
            Vec::new(),
        );
        false
    }),
    ("(give the epoch up)", |cluster| {
        cluster.replicas[cluster.node_under_test].abandon_epoch();
        false
    }),
    ("(remove the other voter)", |cluster| {
        let other = node_name(1 - cluster.node_under_test);
        cluster.replicas[cluster.node_under_test].remove_voters(&[other])
    }),
    ("(invite the other)", |cluster| {
        let other = node_name(1 - cluster.node_under_test);
        cluster.replicas[cluster.node_under_test].invite_voter(&other, None);
        false
    }),
    ("(invite the other, and it has stored)", |cluster| {
        let (other, epoch) = (node_name(1 - cluster.node_under_test), cluster.epoch());
        cluster.replicas[cluster.node_under_test].invite_voter(&other, None);
        cluster.receive(LogMessage::Stored { epoch });
        false
    }),
    ("(found the first epoch)", |cluster| {
        let other = node_name(1 - cluster.node_under_test);
        cluster.replicas[cluster.node_under_test].poll_founding(timestamp_ms(9000), std::slice::from_ref(&other), true);
        cluster.replicas[cluster.node_under_test].poll_founding(timestamp_ms(19_000), &[other], true);
        false
    }),
    ("(a write fails)", |cluster| {
        cluster.replicas[cluster.node_under_test].stop();
        cluster.stopped = true;
        false
    }),
];

fn describe_outcome(mut after: RoleFixture, before: ReplicaRole, done: bool) -> String {
    let subject = after.node_under_test;
    let descriptions = after.drain(subject);
    let role = after.role();
    assert!(
        role != ReplicaRole::Stopped || descriptions.is_empty() || before == ReplicaRole::Stopped,
        "output after a write failed: {descriptions:?}"
    );

    let mut parts: Vec<String> = Vec::new();
    if role != before {
        parts.push(format!("-> {}", role_name(role)));
    }
    if done {
        parts.push("done".into());
    }
    if !descriptions.is_empty() {
        parts.push(format!("[{}]", descriptions.join(", ")));
    }
    if parts.is_empty() { "-".into() } else { parts.join("  ") }
}

/// Checks the effect of every input in every replica role against the stored table (R-LEDGER-2, 3, 5, 7, R-JOIN-1).
#[test]
fn every_role_and_input_matches_the_table() {
    let roles = [
        ReplicaRole::NoEpoch,
        ReplicaRole::Abandoned,
        ReplicaRole::NonVoter,
        ReplicaRole::SoleVoter,
        ReplicaRole::Dc,
        ReplicaRole::Follower,
        ReplicaRole::Leaderless,
        ReplicaRole::Stopped,
    ];
    assert_eq!(BTreeSet::from(roles).len(), ROLE_COUNT);
    let (mut cells, mut message_kinds) = (Cells::default(), BTreeSet::new());
    for role in roles {
        for (action, perform) in LOCAL_ACTIONS {
            let mut cluster = RoleFixture::in_role(role);
            let done = perform(&mut cluster);
            cells.note(role_name(role), action, describe_outcome(cluster, role, done));
        }

        for number in 0.. {
            let mut cluster = RoleFixture::in_role(role);
            let Some((event, message)) = peer_messages(&cluster).into_iter().nth(number) else { break };
            message_kinds.insert(message_name(&message));
            cluster.receive(message);
            cells.note(role_name(role), event, describe_outcome(cluster, role, false));
        }
    }

    assert_eq!(message_kinds.len(), MESSAGE_KINDS, "every kind of message is covered");
    let head = "One of two ledgers (crates/core/ledger): what comes of every message, and of every (act) of the node itself.\n\
                -> the role after it, [what is written and said, in order; what stands behind `persist` waits for it].";
    compare("ledger-roles.txt", head, &cells.print("-"));
}
