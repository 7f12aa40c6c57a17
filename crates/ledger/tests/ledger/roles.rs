//! A table of the log's roles: the effect of every message and local action in each role.

use crate::table::{Cells, compare};
use hearth_cib::{ClusterState, Entry, Voter};
use hearth_ledger::founding::{FoundingMessage, Proposal};
use hearth_ledger::{DivergenceOffer, JoinRequest, LogMessage, LogOutput, LogParams, ReplicatedLog};
use hearth_types::{EpochName, Incarnation, Index, NodeIdentity, NodeName, PermitKind, ResourceModel, Timestamp};
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

const NAMES: [&str; 2] = ["a", "b"];

fn name(node: usize) -> NodeName {
    NodeName::new(NAMES[node])
}

fn at(ms: u64) -> Timestamp {
    Timestamp(ms * 1_000_000)
}

fn voter(node: usize) -> Voter {
    Voter { name: name(node), identity: NodeIdentity(100 + node as u64) }
}

fn params(node: usize) -> LogParams {
    LogParams {
        local: name(node),
        fresh_identity: NodeIdentity(100 + node as u64),
        nodes: vec![name(0), name(1)],
        digest: 1,
        retry: Duration::from_millis(500),
        seed: node as u64 + 7,
    }
}

/// The role of a node in the replicated log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Role {
    NoEpoch,
    Abandoned,
    LeftOut,
    Sole,
    Dc,
    Follower,
    Leaderless,
    Stopped,
}

const ROLE_COUNT: usize = 8;

/// Returns the role's description in the table.
fn role_name(role: Role) -> &'static str {
    match role {
        Role::NoEpoch => "no epoch",
        Role::Abandoned => "no epoch, gave one up",
        Role::LeftOut => "in an epoch that it does not vote in",
        Role::Sole => "sole voter",
        Role::Dc => "voter, DC",
        Role::Follower => "voter, follows the DC",
        Role::Leaderless => "voter, knows no DC",
        Role::Stopped => "stopped: a write failed",
    }
}

/// Two log replicas with their disks and the messages in flight. The table describes the node `subject`.
struct RoleFixture {
    replicas: [ReplicatedLog; 2],
    disks: [(Option<String>, Vec<String>); 2],
    messages: VecDeque<(usize, LogMessage)>,
    subject: usize,
    stopped: bool,
    epochs: Vec<EpochName>,
}

impl RoleFixture {
    fn new() -> RoleFixture {
        let log = |node: usize| ReplicatedLog::restore(params(node), None, &[]).expect("no state");
        let disks = [(None, Vec::new()), (None, Vec::new())];
        let (messages, epochs) = (VecDeque::new(), Vec::new());
        RoleFixture { replicas: [log(0), log(1)], disks, messages, subject: 0, stopped: false, epochs }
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

    fn run(&mut self) {
        for _ in 0..30 {
            loop {
                self.drain(0);
                self.drain(1);
                let Some((from, message)) = self.messages.pop_front() else { break };
                self.replicas[1 - from].handle(&name(from), message);
            }
            self.replicas.iter_mut().for_each(ReplicatedLog::tick);
        }
    }

    fn with_two_voters() -> RoleFixture {
        let mut cluster = RoleFixture::new();
        for node in [0, 1] {
            cluster.replicas[node].poll_founding(at(1000), &[name(1 - node)], false);
        }
        cluster.run();

        let dc = (0..2).find(|node| cluster.replicas[*node].is_dc()).expect("a DC");
        let nodes = vec![name(0), name(1)];
        let model = ResourceModel::default();
        assert!(cluster.replicas[dc].propose(Entry::Configure { model, digest: 5, nodes }));
        for node in [0, 1] {
            let (identity, incarnation) = (voter(node).identity, Incarnation(node as u64));
            assert!(cluster.replicas[dc].propose(Entry::Admit { node: name(node), identity, incarnation }));
        }
        cluster.run();
        cluster.subject = dc;
        cluster
    }

    /// Returns a cluster whose subject node has the given role.
    fn in_role(role: Role) -> RoleFixture {
        let mut cluster = if role == Role::NoEpoch { RoleFixture::new() } else { RoleFixture::with_two_voters() };
        let (dc, other) = (cluster.subject, 1 - cluster.subject);
        match role {
            Role::NoEpoch | Role::Dc => {}
            Role::Abandoned => cluster.replicas[dc].abandon_epoch(),
            Role::LeftOut => {
                assert!(cluster.replicas[dc].remove_voters(&[name(other)]));
                cluster.run();
                cluster.subject = other;
            }
            Role::Sole => cluster.replicas[dc].force_epoch(PermitKind::Unfenced, Vec::new()),
            Role::Follower => cluster.subject = other,
            Role::Leaderless => {
                let (state, lines) = cluster.disks[dc].clone();
                cluster.replicas[dc] =
                    ReplicatedLog::restore(params(dc), state.as_deref(), &lines).expect("the stored state is valid");
            }
            Role::Stopped => {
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

    fn role(&self) -> Role {
        let log = &self.replicas[self.subject];
        let dc = log.dc();
        match () {
            () if self.stopped => Role::Stopped,
            () if log.has_no_epoch() && !log.abandoned_epochs().is_empty() => Role::Abandoned,
            () if log.has_no_epoch() => Role::NoEpoch,
            () if !log.is_voter() => Role::LeftOut,
            () if log.is_sole_voter() => Role::Sole,
            () if log.is_dc() => Role::Dc,
            () if dc.is_some() => Role::Follower,
            () => Role::Leaderless,
        }
    }

    fn epoch(&self) -> EpochName {
        let current = self.replicas[self.subject].epoch().cloned();
        current.or_else(|| self.epochs.last().cloned()).unwrap_or(epoch(1))
    }

    /// Returns an offer of an epoch that either descends from the subject's epoch or has diverged from it.
    fn offer_message(&self, is_successor: bool, voters: &[usize]) -> LogMessage {
        let mut state = ClusterState::new(epoch(50), voters.iter().map(|node| voter(*node)).collect());
        state.ancestors = if is_successor { vec![self.epoch()] } else { vec![epoch(40)] };
        LogMessage::Offer { state: Box::new(state) }
    }

    fn receive(&mut self, message: LogMessage) {
        self.replicas[self.subject].handle(&name(1 - self.subject), message);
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
fn messages(cluster: &RoleFixture) -> Vec<(&'static str, LogMessage)> {
    let (local_epoch, from) = (cluster.epoch(), name(1 - cluster.subject));
    let round = (9, from.clone());
    let proposal = |epoch| Proposal { epoch, voters: vec![voter(0), voter(1)], digest: 1 };
    let paxos = |epoch: &EpochName| {
        let mut other = RoleFixture::with_two_voters();
        let node = 1 - cluster.subject;
        other.replicas[node].campaign();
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
        reach: 1,
        weight: 1,
        running: Vec::new(),
        age_ms: 0,
        idle_ms: None,
    };
    let join = JoinRequest {
        identity: NodeIdentity(77),
        incarnation: Incarnation(77),
        may_run: Vec::new(),
        number_seen: 0,
        overlap_ms: None,
        abandoned_epochs: Vec::new(),
    };
    let stored = Box::new(ClusterState::new(epoch(60), vec![voter(1 - cluster.subject)]));
    let base = cluster.replicas[cluster.subject].decided();

    vec![
        ("paxos of our epoch", paxos(&local_epoch)),
        ("paxos of another epoch", paxos(&epoch(40))),
        ("found: prepare", LogMessage::Founding(FoundingMessage::Prepare { round: round.clone(), digest: 1 })),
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
        ("offer of an epoch that follows, without us", cluster.offer_message(true, &[1 - cluster.subject])),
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

type Action = fn(&mut RoleFixture) -> bool;

/// The local actions. Each returns true if the log reports that it was carried out.
const ACTIONS: [(&str, Action); 10] = [
    ("(tick)", |cluster| {
        cluster.replicas[cluster.subject].tick();
        false
    }),
    ("(propose)", |cluster| cluster.replicas[cluster.subject].propose(Entry::Noop)),
    ("(campaign)", |cluster| {
        cluster.replicas[cluster.subject].campaign();
        false
    }),
    ("(force, with a permit)", |cluster| {
        cluster.replicas[cluster.subject].force_epoch(PermitKind::Unfenced, Vec::new());
        false
    }),
    ("(give the epoch up)", |cluster| {
        cluster.replicas[cluster.subject].abandon_epoch();
        false
    }),
    ("(remove the other voter)", |cluster| {
        let other = name(1 - cluster.subject);
        cluster.replicas[cluster.subject].remove_voters(&[other])
    }),
    ("(invite the other)", |cluster| {
        let other = name(1 - cluster.subject);
        cluster.replicas[cluster.subject].invite(&other, None);
        false
    }),
    ("(invite the other, and it has stored)", |cluster| {
        let (other, epoch) = (name(1 - cluster.subject), cluster.epoch());
        cluster.replicas[cluster.subject].invite(&other, None);
        cluster.receive(LogMessage::Stored { epoch });
        false
    }),
    ("(found the first epoch)", |cluster| {
        let other = name(1 - cluster.subject);
        cluster.replicas[cluster.subject].poll_founding(at(9000), std::slice::from_ref(&other), true);
        cluster.replicas[cluster.subject].poll_founding(at(19_000), &[other], true);
        false
    }),
    ("(a write fails)", |cluster| {
        cluster.replicas[cluster.subject].stop();
        cluster.stopped = true;
        false
    }),
];

fn outcome(mut after: RoleFixture, before: Role, done: bool) -> String {
    let subject = after.subject;
    let descriptions = after.drain(subject);
    let role = after.role();
    assert!(
        role != Role::Stopped || descriptions.is_empty() || before == Role::Stopped,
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

/// R-LEDGER-2, 3, 5, 7, R-JOIN-1
#[test]
fn every_role_and_input_matches_the_table() {
    let roles = [
        Role::NoEpoch,
        Role::Abandoned,
        Role::LeftOut,
        Role::Sole,
        Role::Dc,
        Role::Follower,
        Role::Leaderless,
        Role::Stopped,
    ];
    assert_eq!(BTreeSet::from(roles).len(), ROLE_COUNT);
    let (mut cells, mut message_kinds) = (Cells::default(), BTreeSet::new());
    for role in roles {
        for (action, perform) in ACTIONS {
            let mut cluster = RoleFixture::in_role(role);
            let done = perform(&mut cluster);
            cells.note(role_name(role), action, outcome(cluster, role, done));
        }

        for number in 0.. {
            let mut cluster = RoleFixture::in_role(role);
            let Some((event, message)) = messages(&cluster).into_iter().nth(number) else { break };
            message_kinds.insert(message_name(&message));
            cluster.receive(message);
            cells.note(role_name(role), event, outcome(cluster, role, false));
        }
    }

    assert_eq!(message_kinds.len(), MESSAGE_KINDS, "every kind of message is covered");
    let head = "One of two ledgers (crates/ledger): what comes of every message, and of every (act) of the node itself.\n\
                -> the role after it, [what is written and said, in order; what stands behind `persist` waits for it].";
    compare("ledger-roles.txt", head, &cells.print("-"));
}
