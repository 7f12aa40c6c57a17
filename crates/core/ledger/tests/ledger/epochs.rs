//! Tests with two log replicas, in which epochs begin, follow each other, diverge and survive restarts.
//!
//! In one file: the tests form a list, and each is independent.

use hearth_cib::Entry;
use hearth_ledger::{DivergenceOffer, EpochRelation, LogMessage, LogOutput, LogParams, ReplicatedLog};
use hearth_types::{EpochName, Incarnation, NodeIdentity, NodeName, PermitKind, Timestamp};
use omnipaxos::ballot_leader_election::Ballot;
use omnipaxos::messages::Message;
use omnipaxos::messages::sequence_paxos::{Decide, PaxosMessage, PaxosMsg};
use std::collections::VecDeque;
use std::time::Duration;

const NODE_NAMES: [&str; 2] = ["a", "b"];

fn node_name(node: usize) -> NodeName {
    NodeName::new(NODE_NAMES[node])
}

fn timestamp_ms(ms: u64) -> Timestamp {
    Timestamp(ms * 1_000_000)
}

fn log_params(node: usize, digest: u64) -> LogParams {
    LogParams {
        local: node_name(node),
        fresh_identity: NodeIdentity(100 + node as u64),
        nodes: vec![node_name(0), node_name(1)],
        digest,
        retry_interval: Duration::from_millis(500),
        seed: node as u64 + 7,
    }
}

/// Two log replicas with their disks, and the messages in flight.
struct TestCluster {
    logs: [ReplicatedLog; 2],
    disks: [(Option<String>, Vec<String>); 2],
    in_flight: VecDeque<(usize, usize, LogMessage)>,
    entered_epochs: [Vec<EpochName>; 2],
}

impl TestCluster {
    fn new() -> TestCluster {
        TestCluster::with_digests([1, 1])
    }

    fn with_digests(digests: [u64; 2]) -> TestCluster {
        let log = |node: usize| ReplicatedLog::restore(log_params(node, digests[node]), None, &[]).expect("no state");
        TestCluster {
            logs: [log(0), log(1)],
            disks: [(None, Vec::new()), (None, Vec::new())],
            in_flight: VecDeque::new(),
            entered_epochs: [Vec::new(), Vec::new()],
        }
    }

    fn drain(&mut self, node: usize) {
        for output in self.logs[node].drain() {
            self.execute_output(node, output);
        }
    }

    fn execute_output(&mut self, node: usize, output: LogOutput) {
        match output {
            LogOutput::Persist { state, lines, .. } => {
                let disk = &mut self.disks[node];
                if let Some(state) = state {
                    *disk = (Some(state.to_string()), Vec::new());
                }
                disk.1.extend(lines);
            }
            LogOutput::Send { message, .. } => self.in_flight.push_back((node, 1 - node, *message)),
            LogOutput::EpochBegan { epoch, .. } => self.entered_epochs[node].push(epoch),
            LogOutput::Applied { .. } => {}
        }
    }

    /// Delivers one message. Returns false if none is in flight.
    fn deliver_message(&mut self) -> bool {
        self.drain(0);
        self.drain(1);
        let Some((from, to, message)) = self.in_flight.pop_front() else { return false };
        self.logs[to].handle(&node_name(from), message);
        true
    }

    fn run_until_idle(&mut self) {
        for _ in 0..30 {
            while self.deliver_message() {}
            self.logs.iter_mut().for_each(ReplicatedLog::tick);
        }
        while self.deliver_message() {}
    }

    fn restart(&mut self, node: usize) {
        let (state, lines) = self.disks[node].clone();
        self.logs[node] =
            ReplicatedLog::restore(log_params(node, 1), state.as_deref(), &lines).expect("the stored state is valid");
        self.in_flight.clear();
    }

    fn poll_founding(&mut self, now: u64) {
        for node in [0, 1] {
            self.logs[node].poll_founding(timestamp_ms(now), &[node_name(1 - node)], false);
        }
    }

    fn with_founded_epoch(digests: [u64; 2]) -> TestCluster {
        let mut cluster = TestCluster::with_digests(digests);
        cluster.poll_founding(1000);
        cluster.run_until_idle();
        cluster
    }

    fn dc(&self) -> usize {
        (0..2).find(|node| self.logs[*node].is_dc()).expect("a DC")
    }

    fn epochs(&self) -> [Option<EpochName>; 2] {
        [self.logs[0].epoch().cloned(), self.logs[1].epoch().cloned()]
    }

    fn assert_same_state(&self) {
        assert!(self.logs[0].cluster_state().is_some());
        assert_eq!(self.logs[0].cluster_state(), self.logs[1].cluster_state());
    }
}

fn configure_entry(nodes: &[usize]) -> Entry {
    let nodes = nodes.iter().map(|node| node_name(*node)).collect();
    Entry::Configure { model: hearth_types::ResourceModel::default(), digest: 5, nodes }
}

#[test]
fn two_nodes_that_propose_at_once_found_one_epoch() {
    // R-JOIN-1: both nodes propose, and their messages cross.
    let mut cluster = TestCluster::new();
    for now in [1000, 2000, 3000, 4000] {
        cluster.poll_founding(now);
        cluster.drain(0);
        cluster.drain(1);
        cluster.deliver_message();
    }
    cluster.run_until_idle();
    cluster.poll_founding(9000);
    cluster.run_until_idle();

    let [a, b] = cluster.epochs();
    assert!(a.is_some());
    assert_eq!(a, b);
    assert_eq!(cluster.entered_epochs[0].len(), 1);
    assert_eq!(cluster.entered_epochs[1].len(), 1);
    cluster.assert_same_state();
}

#[test]
fn an_accepted_proposal_survives_a_restart() {
    // R-JOIN-1: forgetting an accepted proposal would allow two epochs to be founded.
    let mut cluster = TestCluster::new();
    cluster.logs[0].poll_founding(timestamp_ms(1000), &[node_name(1)], false);
    cluster.drain(0);
    cluster.deliver_message(); // B promises
    cluster.drain(1);
    cluster.deliver_message(); // A proposes
    cluster.drain(0);
    cluster.deliver_message(); // B accepts
    cluster.drain(1);
    let accepted = cluster.in_flight.iter().any(|(from, ..)| *from == 1);
    assert!(accepted);
    let proposed = cluster.disks[1].0.clone().unwrap_or_default();
    cluster.restart(1);

    // A dies before it receives the response. B then proposes, and must carry forward the proposal that it accepted.
    cluster.restart(0);
    cluster.logs[1].poll_founding(timestamp_ms(3000), &[node_name(0)], false);
    cluster.logs[1].poll_founding(timestamp_ms(9000), &[node_name(0)], false);
    cluster.run_until_idle();
    let epoch = cluster.epochs()[1].clone().expect("founded");
    assert!(proposed.contains(&epoch.nonce.to_string()), "{epoch} is not the accepted proposal");
    assert_eq!(cluster.epochs()[0], cluster.epochs()[1]);
}

#[test]
fn an_abandoned_epoch_is_not_founded_again_under_its_old_name() {
    // R-JOIN-1: A abandoned its epoch in favour of B's, and B lost its state. If the old epoch were founded again, it
    // would start with an empty cluster state and a voter that no longer exists.
    let mut cluster = TestCluster::with_founded_epoch([1, 1]);
    let old = cluster.epochs()[0].clone();
    cluster.logs[0].abandon_epoch();
    cluster.drain(0);
    cluster.in_flight.clear();

    let fresh = LogParams { fresh_identity: NodeIdentity(201), seed: 99, ..log_params(1, 1) };
    cluster.logs[1] = ReplicatedLog::restore(fresh, None, &[]).expect("no state");
    cluster.poll_founding(20_000);
    cluster.run_until_idle();
    cluster.poll_founding(29_000);
    cluster.run_until_idle();

    assert_ne!(cluster.epochs()[0], old);
    assert!(cluster.logs.iter().all(ReplicatedLog::is_voter));
    cluster.assert_same_state();
}

#[test]
fn nodes_with_different_node_lists_found_no_epoch() {
    // A node makes a promise only to a proposer with the same node list (R-JOIN-1).
    let cluster = TestCluster::with_founded_epoch([1, 2]);
    assert_eq!(cluster.epochs(), [None, None]);
}

#[test]
fn both_voters_apply_the_entries_that_the_dc_proposes() {
    // Only the DC proposes entries, and both voters reach the same cluster state (R-LEDGER-1).
    let mut cluster = TestCluster::with_founded_epoch([1, 1]);
    let dc = cluster.dc();
    assert!(cluster.logs[dc].propose(configure_entry(&[0, 1])));
    assert!(!cluster.logs[1 - dc].propose(Entry::Noop), "only the DC proposes");
    cluster.run_until_idle();
    cluster.assert_same_state();
    assert_eq!(cluster.logs[0].cluster_state().map(|state| state.digest), Some(5));
}

#[test]
fn one_lost_acknowledgement_does_not_freeze_a_pair() {
    // omnipaxos does not resend a lost `Accepted` message, so the DC must provoke a new one (R-LEDGER-8).
    let mut cluster = TestCluster::with_founded_epoch([1, 1]);
    let dc = cluster.dc();
    cluster.logs[dc].propose(configure_entry(&[0, 1]));
    cluster.drain(dc);
    while let Some((from, to, message)) = cluster.in_flight.pop_front() {
        if to != dc {
            cluster.logs[to].handle(&node_name(from), message);
        }
    }

    cluster.drain(1 - dc);
    cluster.in_flight.clear(); // the response is lost
    assert!(cluster.logs[dc].has_undecided_entries());
    cluster.run_until_idle();
    assert!(!cluster.logs[dc].has_undecided_entries());
    cluster.assert_same_state();
}

#[test]
fn a_ballot_of_an_unknown_voter_causes_no_panic() {
    for pid in [0, 3, u64::MAX] {
        let mut cluster = TestCluster::with_founded_epoch([1, 1]);
        let (dc, epoch) = (cluster.dc(), cluster.logs[0].epoch().unwrap().clone());
        // An outdated ballot is rejected with a message to the voter that it names.
        let decide = Decide { n: Ballot { pid, ..Ballot::default() }, seq_num: Default::default(), decided_idx: 0 };
        let (from, to) = (dc as u64 + 1, 2 - dc as u64);
        let message = Message::SequencePaxos(PaxosMessage { from, to, msg: PaxosMsg::Decide(decide) });

        let follower = &mut cluster.logs[1 - dc];
        follower.handle(&node_name(dc), LogMessage::Paxos { epoch, message });
        assert!(!follower.drain().iter().any(|out| matches!(out, LogOutput::Send { .. })));
    }
}

#[test]
fn a_message_with_the_wrong_epoch_or_sender_is_ignored() {
    // A message must be validated before it reaches omnipaxos (R-LEDGER-7).
    let mut cluster = TestCluster::with_founded_epoch([1, 1]);
    let dc = cluster.dc();
    cluster.logs[dc].propose(configure_entry(&[0, 1]));
    cluster.drain(dc);

    let before = cluster.logs[1 - dc].decided_index();
    for (_, to, message) in std::mem::take(&mut cluster.in_flight) {
        // First with the receiver as the sender, which omnipaxos would not notice, and then with the wrong epoch.
        let LogMessage::Paxos { epoch, message } = message else { continue };
        let wrong = EpochName { nonce: epoch.nonce + 1, ..epoch.clone() };
        cluster.logs[to].handle(&node_name(to), LogMessage::Paxos { epoch, message: message.clone() });
        cluster.logs[to].handle(&node_name(dc), LogMessage::Paxos { epoch: wrong, message });
    }

    cluster.drain(1 - dc);
    assert_eq!(cluster.logs[1 - dc].decided_index(), before);
    assert!(!cluster.logs[1 - dc].has_undecided_entries());
}

#[test]
fn a_forced_epoch_includes_the_survivors_accepted_entries() {
    // R-LEDGER-5: the peer may have decided an accepted entry and already confirmed it to a client.
    let mut cluster = TestCluster::with_founded_epoch([1, 1]);
    let dc = cluster.dc();
    let survivor = 1 - dc;
    cluster.logs[dc].propose(configure_entry(&[0, 1]));
    cluster.drain(dc);
    while let Some((from, to, message)) = cluster.in_flight.pop_front() {
        cluster.logs[to].handle(&node_name(from), message);
    }

    // The survivor's acceptance lets the DC decide the entry. The DC then dies before it announces the decision.
    cluster.drain(survivor);
    for (from, to, message) in std::mem::take(&mut cluster.in_flight) {
        cluster.logs[to].handle(&node_name(from), message);
    }
    assert_eq!(cluster.logs[dc].cluster_state().map(|state| state.digest), Some(5));
    assert_ne!(cluster.logs[survivor].cluster_state().map(|state| state.digest), Some(5));

    let before = cluster.logs[survivor].epoch().cloned().expect("an epoch");
    cluster.logs[survivor].force_epoch(PermitKind::Unfenced, Incarnation(0), Vec::new());
    cluster.drain(survivor);
    let log = &cluster.logs[survivor];
    assert!(log.is_sole_voter() && log.is_dc());
    let state = log.cluster_state().expect("a cluster state");
    assert_eq!(state.digest, 5);
    assert_eq!(state.permit, Some(PermitKind::Unfenced));
    assert!(state.descends_from(&before) && state.epoch.number > before.number);
}

#[test]
fn a_forced_epoch_is_durable_before_it_is_announced() {
    // A node that crashes after announcing an epoch must still be in that epoch when it restarts (R-LEDGER-3,
    // R-LEDGER-5).
    let mut cluster = TestCluster::with_founded_epoch([1, 1]);
    cluster.logs[0].force_epoch(PermitKind::Unfenced, Incarnation(0), vec![Entry::Noop]);
    cluster.logs[0].offer_epoch(&node_name(1));
    let outputs = cluster.logs[0].drain();
    let persisted = outputs.iter().position(|output| matches!(output, LogOutput::Persist { state: Some(_), .. }));
    let entered_epochs = outputs.iter().position(|output| matches!(output, LogOutput::EpochBegan { .. }));
    let offered = outputs.iter().position(
        |output| matches!(output, LogOutput::Send { message, .. } if matches!(**message, LogMessage::Offer { .. })),
    );
    assert!(persisted < entered_epochs && persisted < offered, "{outputs:?}");

    for output in outputs {
        cluster.execute_output(0, output);
    }
    let epoch = cluster.epochs()[0].clone();
    cluster.restart(0);
    assert_eq!(cluster.epochs()[0], epoch);
    assert!(cluster.logs[0].is_sole_voter());
}

#[test]
fn a_node_that_was_left_behind_rejoins_and_votes() {
    // R-LEDGER-2, R-JOIN-3: the node first stores the state, which grants no vote. The DC then decides the epoch and
    // offers it.
    let mut cluster = TestCluster::with_founded_epoch([1, 1]);
    cluster.in_flight.clear();
    cluster.logs[0].force_epoch(PermitKind::Unfenced, Incarnation(0), vec![configure_entry(&[0, 1])]);
    let identity = cluster.logs[1].identity();
    cluster.logs[1].abandon_epoch();
    let incarnation = Incarnation(9);
    cluster.logs[0].propose(Entry::Admit { node: node_name(1), identity, incarnation });

    cluster.logs[0].invite_voter(&node_name(1), None);
    cluster.drain(0);
    let stored = cluster.in_flight.pop_back().expect("a Store message");
    cluster.in_flight.clear();
    cluster.logs[1].handle(&node_name(0), stored.2);
    assert!(cluster.logs[1].has_no_epoch() && !cluster.logs[1].is_voter(), "a stored state grants no vote");

    cluster.run_until_idle();
    assert_eq!(cluster.logs[0].cluster_state().map(|state| state.voters.len()), Some(2));
    cluster.assert_same_state();
    assert!(cluster.logs[1].is_voter());
}

#[test]
fn an_epoch_abandoned_by_both_nodes_never_gets_a_second_history() {
    // R-JOIN-1: the accepted proposal is durable and outlives its epoch (see also R-WIRE-6). Either both nodes abandon
    // the epoch and restart, or one of them also loses its disk.
    for loses_disk in [None, Some(0), Some(1)] {
        let mut cluster = TestCluster::with_founded_epoch([1, 1]);
        let dc = cluster.dc();
        cluster.logs[dc].propose(configure_entry(&[0, 1]));
        cluster.run_until_idle();
        let old = cluster.epochs()[0].clone().expect("an epoch");
        for node in [0, 1] {
            cluster.logs[node].abandon_epoch();
            cluster.drain(node);
            if loses_disk == Some(node) {
                cluster.disks[node] = (None, Vec::new());
                let fresh = LogParams { fresh_identity: NodeIdentity(200), ..log_params(node, 1) };
                cluster.logs[node] = ReplicatedLog::restore(fresh, None, &[]).expect("no state");
            } else {
                cluster.restart(node);
            }
        }

        for now in (2000..8000).step_by(100) {
            cluster.poll_founding(now);
            cluster.run_until_idle();
        }

        cluster.assert_same_state();
        let new = cluster.epochs()[0].clone().expect("an epoch");
        assert!(new != old && new.number > old.number, "{loses_disk:?}: {new} after {old}");
        let voters = cluster.logs[0].cluster_state().map(|state| state.voters.clone()).unwrap_or_default();
        for (node, voter) in voters.iter().enumerate() {
            assert_eq!(
                (&voter.name, voter.identity),
                (&node_name(node), cluster.logs[node].identity()),
                "{loses_disk:?}"
            );
        }
    }
}

#[test]
fn an_offer_that_arrives_after_a_forced_epoch_is_ignored() {
    // Both nodes have forced an epoch, so neither epoch descends from the other (R-LEDGER-6).
    let mut cluster = TestCluster::with_founded_epoch([1, 1]);
    let old = cluster.epochs()[0].clone().expect("an epoch");
    cluster.logs[0].force_epoch(PermitKind::Unfenced, Incarnation(0), Vec::new());
    cluster.logs[0].offer_epoch(&node_name(1));
    cluster.drain(0);
    cluster.logs[1].force_epoch(PermitKind::Unfenced, Incarnation(0), Vec::new());
    let local_epoch = cluster.logs[1].epoch().cloned();
    for (from, to, message) in std::mem::take(&mut cluster.in_flight) {
        cluster.logs[to].handle(&node_name(from), message);
    }
    assert_eq!(cluster.logs[1].epoch().cloned(), local_epoch);
    let peer_state = cluster.logs[0].cluster_state().expect("a cluster state");
    assert_eq!(cluster.logs[1].epoch_relation(Some(&peer_state.epoch), &peer_state.ancestors), EpochRelation::Diverged);
    assert_eq!(cluster.logs[0].epoch_relation(Some(&old), &[]), EpochRelation::Behind);
}

#[test]
fn a_node_that_lost_its_state_does_not_vote_as_its_former_identity() {
    // R-LEDGER-3, R-JOIN-5: a voter is a name with its persisted identity.
    let mut cluster = TestCluster::with_founded_epoch([1, 1]);
    cluster.disks[1] = (None, Vec::new());
    let fresh = LogParams { fresh_identity: NodeIdentity(999), ..log_params(1, 1) };
    cluster.logs[1] = ReplicatedLog::restore(fresh, None, &[]).expect("no state");
    cluster.logs[0].offer_epoch(&node_name(1));
    cluster.run_until_idle();
    assert!(cluster.logs[1].has_no_epoch());
    assert!(!cluster.logs[0].has_no_epoch());
}

#[test]
fn both_daemons_restart_at_once_and_agree_again() {
    // Both nodes resume the stored epoch and elect a DC again (R-JOIN-2).
    let mut cluster = TestCluster::with_founded_epoch([1, 1]);
    let dc = cluster.dc();
    cluster.logs[dc].propose(configure_entry(&[0, 1]));
    cluster.run_until_idle();

    cluster.restart(0);
    cluster.restart(1);
    cluster.logs[0].start_election();
    cluster.run_until_idle();

    let dc = cluster.dc();
    assert!(cluster.logs[dc].propose(Entry::Noop));
    cluster.run_until_idle();
    cluster.assert_same_state();
    assert!(!cluster.logs[dc].has_undecided_entries());
}

#[test]
fn a_stop_sign_accepted_by_one_voter_is_decided_after_both_restart() {
    // R-LEDGER-5, R-LEDGER-8: omnipaxos tells a follower to continue one position past the end of the log.
    for remover in [0, 1] {
        let mut cluster = TestCluster::with_founded_epoch([1, 1]);
        cluster.logs[cluster.dc()].propose(configure_entry(&[0, 1]));
        cluster.run_until_idle();
        while cluster.dc() != remover {
            cluster.logs[remover].start_election();
            cluster.run_until_idle();
        }

        assert!(cluster.logs[remover].remove_voters(&[node_name(1 - remover)]));
        cluster.drain(remover);
        cluster.restart(remover);
        cluster.restart(1 - remover);
        // The voter that has not seen the stop-sign becomes the leader.
        cluster.logs[1 - remover].start_election();
        cluster.run_until_idle();
        let voters = cluster.logs[remover].cluster_state().map(|state| state.voters.len());
        assert_eq!(voters, Some(1), "by {remover}");
        assert!(cluster.logs[remover].is_sole_voter());
    }
}

#[test]
fn a_truncated_journal_restores_a_prefix_of_the_log() {
    // R-LEDGER-3: the complete lines before a torn write are valid, and the node continues from there.
    let mut cluster = TestCluster::with_founded_epoch([1, 1]);
    let dc = cluster.dc();
    for _ in 0..3 {
        cluster.logs[dc].propose(Entry::Noop);
        cluster.run_until_idle();
    }

    let lines = cluster.disks[dc].1.clone();
    assert!(lines.len() > 3);
    for keep in 0..lines.len() {
        let (state, _) = cluster.disks[dc].clone();
        let restored = ReplicatedLog::restore(log_params(dc, 1), state.as_deref(), &lines[..keep]);
        let log = restored.unwrap_or_else(|error| panic!("{keep} lines: {error}"));
        assert!(log.decided_index() <= cluster.logs[dc].decided_index());
    }

    let broken = ["{\"entries\": 7".to_owned()];
    assert!(ReplicatedLog::restore(log_params(dc, 1), cluster.disks[dc].0.as_deref(), &broken).is_err());
    assert!(
        ReplicatedLog::restore(log_params(1 - dc, 1), cluster.disks[dc].0.as_deref(), &[]).is_err(),
        "a copied disk"
    );
}

#[test]
fn an_epoch_ends_before_its_log_grows_without_bound() {
    // R-LEDGER-2: each epoch begins with a snapshot of the cluster state.
    let mut cluster = TestCluster::with_founded_epoch([1, 1]);
    let first = cluster.epochs()[0].clone().expect("an epoch");
    let mut longest = 0;
    for round in 0..1100 {
        let dc = cluster.dc();
        cluster.logs[dc].propose(Entry::Noop);
        while cluster.deliver_message() {}
        if round % 50 == 0 {
            cluster.run_until_idle();
        }
        longest = longest.max(cluster.disks[0].1.len());
    }

    cluster.run_until_idle();
    let second = cluster.epochs()[0].clone().expect("an epoch");
    assert!(second.number > first.number, "still in {second}");
    assert_eq!(cluster.epochs()[0], cluster.epochs()[1]);
    assert_eq!(cluster.logs[0].cluster_state().map(|state| state.voters.len()), Some(2));
    assert!(longest < 600, "{longest} journal lines after the state file");
    cluster.assert_same_state();
}

#[test]
fn a_replica_stops_voting_after_a_failed_disk_write() {
    // A node that cannot store its vote must not acknowledge entries (R-LEDGER-3).
    let mut cluster = TestCluster::with_founded_epoch([1, 1]);
    let dc = cluster.dc();
    cluster.logs[1 - dc].stop();
    cluster.logs[dc].propose(configure_entry(&[0, 1]));
    cluster.run_until_idle();
    assert!(cluster.logs[dc].has_undecided_entries(), "one of two voters must not decide");
    assert_eq!(cluster.logs[1 - dc].dc(), None);

    cluster.restart(1 - dc);
    cluster.logs[dc].notify_reconnected(&node_name(1 - dc));
    cluster.run_until_idle();
    cluster.logs[dc].start_election();
    cluster.run_until_idle();
    cluster.assert_same_state();
    assert_eq!(cluster.logs[dc].cluster_state().map(|state| state.digest), Some(5));
}

#[test]
fn exactly_one_of_two_diverged_epochs_wins() {
    // Epochs are ranked by permit, then by connectivity, then by owned resources, and finally by node name
    // (R-LEDGER-6).
    let offer = |node: usize, permit, connectivity, owned_resource_count| DivergenceOffer {
        epoch: EpochName { number: 3, founder: node_name(node), nonce: node as u64 },
        node: node_name(node),
        permit,
        connectivity,
        owned_resource_count,
        running: Vec::new(),
        age_ms: 0,
        idle_ms: None,
    };

    let permits = [None, Some(PermitKind::Unfenced), Some(PermitKind::Tiebreaker), Some(PermitKind::Resigned)];
    for left in permits {
        for right in permits {
            for reach in [(0, 0), (1, 2), (2, 1)] {
                for weight in [(0, 0), (1, 2), (2, 1)] {
                    let a = offer(0, left, reach.0, weight.0);
                    let b = offer(1, right, reach.1, weight.1);
                    assert_ne!(a.wins_against(&b), b.wins_against(&a), "{a:?} {b:?}");
                }
            }
        }
    }

    let strong = offer(1, Some(PermitKind::Resigned), 0, 0);
    assert!(strong.wins_against(&offer(0, Some(PermitKind::Unfenced), 9, 9)));
    assert!(offer(0, None, 1, 1).wins_against(&offer(1, None, 1, 1)));
}

#[test]
fn noop_retries_back_off_on_a_slow_link() {
    // On a slow serial line, a decision takes many timer ticks. A no-op on every tick would saturate the line
    // (R-LEDGER-8).
    let mut cluster = TestCluster::with_founded_epoch([1, 1]);
    let dc = cluster.dc();
    cluster.logs[dc].propose(configure_entry(&[0, 1]));
    cluster.drain(dc);
    let sent = cluster.in_flight.len();
    for _ in 0..16 {
        cluster.logs[dc].tick();
        cluster.drain(dc);
    }

    let noops =
        cluster.in_flight.iter().skip(sent).filter(|(_, _, message)| format!("{message:?}").contains("Noop")).count();
    assert_eq!(noops, 4, "at the ticks 2, 4, 8 and 16");
    assert!(!cluster.logs[dc].is_stuck());
}

#[test]
fn the_first_leader_of_an_epoch_is_not_deposed() {
    // The periodic election of omnipaxos starts with the same ballot as the first explicit election. If the leader used
    // that ballot, the voter with the higher id would replace it after one round. On a slow serial line, nothing would
    // then be decided for seconds.
    let mut cluster = TestCluster::with_founded_epoch([1, 1]);
    let dc = cluster.dc();
    for _ in 0..100 {
        cluster.logs.iter_mut().for_each(ReplicatedLog::tick);
        while cluster.deliver_message() {}
        assert_eq!(cluster.logs[dc].dc(), Some(node_name(dc)));
    }
    assert_eq!(cluster.logs[1 - dc].dc(), Some(node_name(dc)));
}

#[test]
fn the_log_does_not_grow_while_the_other_voter_is_away_for_days() {
    // R-LEDGER-8, R-PAIR-1: without a permit nothing is decided, and the no-op retries must not pile up.
    let mut cluster = TestCluster::with_founded_epoch([1, 1]);
    let dc = cluster.dc();
    cluster.logs[dc].propose(configure_entry(&[0, 1]));
    for _ in 0..3000 {
        cluster.logs[dc].tick();
        cluster.drain(dc);
        cluster.in_flight.clear();
    }

    let disk = &cluster.disks[dc];
    let bytes = disk.0.as_ref().map_or(0, String::len) + disk.1.iter().map(String::len).sum::<usize>();
    assert!(bytes < 64 << 10, "{bytes} bytes");
    assert!(cluster.logs[dc].is_stuck());

    // The voter returns, and a new round decides the entry.
    cluster.restart(1 - dc);
    cluster.logs[dc].start_election();
    cluster.run_until_idle();
    cluster.assert_same_state();
    assert_eq!(cluster.logs[dc].cluster_state().map(|state| state.digest), Some(5));
    assert!(!cluster.logs[dc].is_stuck());
}

#[test]
fn a_stop_sign_with_an_outdated_identity_does_not_hang_the_daemons() {
    // Node c joins under one identity, and rejoins under another while its invitation to vote is pending.
    let mut cluster = TestCluster::with_founded_epoch([1, 1]);
    let (dc, c) = (cluster.dc(), NodeName::new("c"));
    let admit = |identity: u64| Entry::Admit {
        node: c.clone(),
        identity: NodeIdentity(identity),
        incarnation: Incarnation(identity),
    };
    let nodes = vec![node_name(0), node_name(1), c.clone()];
    let configure = Entry::Configure { model: hearth_types::ResourceModel::default(), digest: 5, nodes };
    for entry in [configure, admit(998)] {
        cluster.logs[dc].propose(entry);
    }
    cluster.run_until_idle();

    cluster.logs[dc].invite_voter(&c, None);
    for entry in [Entry::Left { node: c.clone() }, admit(999)] {
        cluster.logs[dc].propose(entry);
    }
    let epoch = cluster.logs[dc].epoch().cloned().expect("an epoch");
    cluster.logs[dc].handle(&c, LogMessage::Stored { epoch });
    cluster.run_until_idle();

    cluster.assert_same_state();
    let state = cluster.logs[dc].cluster_state().expect("a cluster state");
    let voter = state.voters.iter().find(|voter| voter.name == c);
    assert_eq!(voter.map(|voter| voter.identity), Some(NodeIdentity(999)), "c votes under its latest identity");
}

/// R-SYNC-4. Harm: a node trusts a set that its peer has changed in another epoch, and is promoted without the latest writes.
#[test]
fn a_forced_epoch_keeps_the_in_sync_set_only_if_no_other_node_can_have_changed_it() {
    let sample = include_str!("../../../cib/tests/stored/wire-9/in-sync-state.json");
    let state: hearth_cib::ClusterState = serde_json::from_str(sample).unwrap();
    let admitted = state.nodes[&node_name(0)].incarnation;
    for (permit, incarnation, is_kept) in [
        (PermitKind::Fenced, admitted, true),
        (PermitKind::Resigned, admitted, true),
        (PermitKind::Fenced, Incarnation(admitted.0 + 1), false),
        (PermitKind::Unfenced, admitted, false),
    ] {
        let mut cluster = TestCluster::with_founded_epoch([1, 1]);
        let dc = cluster.dc();
        let nodes = vec![node_name(0), node_name(1)];
        cluster.logs[dc].propose(Entry::Configure { model: (*state.model).clone(), digest: 5, nodes });
        let mut support = Vec::new();
        for node in [0, 1] {
            let identity = cluster.logs[node].identity();
            cluster.logs[dc].propose(Entry::Admit { node: node_name(node), identity, incarnation: admitted });
            cluster.logs[dc].propose(Entry::Probed { node: node_name(node), incarnation: admitted });
            support.push(hearth_cib::VersionSupport {
                node: node_name(node),
                incarnation: admitted,
                newest_version: 9,
            });
        }
        cluster.logs[dc].propose(Entry::RaiseWireVersion { version: 9, support });
        let request = hearth_cib::RequestId { origin: node_name(0), incarnation: admitted, number: 1 };
        let resource = state.in_sync.keys().next().unwrap().clone();
        cluster.logs[dc].propose(Entry::Promote {
            request,
            resource: resource.clone(),
            node: node_name(0),
            by: "root".into(),
        });
        cluster.run_until_idle();
        let may_promote =
            |log: &ReplicatedLog| log.cluster_state().unwrap().in_sync[&resource].may_promote(&node_name(0));
        assert!(may_promote(&cluster.logs[0]));

        cluster.logs[0].force_epoch(permit, incarnation, Vec::new());
        assert_eq!(may_promote(&cluster.logs[0]), is_kept, "{permit:?}, {incarnation:?}");
    }
}
