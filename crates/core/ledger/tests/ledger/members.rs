//! Tests of a learner, which is a member without a vote (R-LEDGER-2): what it accepts, and what it must never send.

use hearth_cib::{ClusterState, Entry, Voter};
use hearth_ledger::founding::FoundingMessage;
use hearth_ledger::{LogMessage, LogOutput, LogParams, ReplicatedLog};
use hearth_types::{EpochName, Incarnation, Index, NodeIdentity, NodeName, ResourceModel};
use std::time::Duration;

const NODE_NAMES: [&str; 4] = ["a", "b", "c", "d"];

fn node_name(node: usize) -> NodeName {
    NodeName::new(NODE_NAMES[node])
}

fn identity(node: usize) -> NodeIdentity {
    NodeIdentity(100 + node as u64)
}

fn voters(nodes: &[usize]) -> Vec<Voter> {
    nodes.iter().map(|node| Voter { name: node_name(*node), identity: identity(*node) }).collect()
}

fn epoch(number: u64) -> EpochName {
    EpochName { number, founder: node_name(0), nonce: number }
}

/// Returns a cluster state three entries into the epoch, in which a, b and c vote and d has joined.
fn initial_state() -> ClusterState {
    let mut state = ClusterState::new(epoch(1), voters(&[0, 1, 2]));
    let nodes = (0..4).map(node_name).collect();
    let configure = Entry::Configure { model: ResourceModel::default(), digest: 5, nodes };
    let admit = |node: usize| Entry::Admit {
        node: node_name(node),
        identity: identity(node),
        incarnation: Incarnation(node as u64),
    };
    for entry in [configure, admit(0), admit(3)] {
        let index = state.applied.next();
        state.apply(index, &entry).expect("applies");
    }
    state
}

/// Returns the log of node d after it has entered the epoch of `initial_state` as a learner.
fn learner_log() -> ReplicatedLog {
    let params = LogParams {
        local: node_name(3),
        fresh_identity: identity(3),
        nodes: (0..3).map(node_name).collect(),
        digest: 1,
        retry_interval: Duration::from_millis(500),
        seed: 7,
    };
    let mut log = ReplicatedLog::restore(params, None, &[]).expect("no state");
    log.handle(&node_name(0), LogMessage::Offer { state: Box::new(initial_state()) });
    assert!(log.is_learner() && log.is_member() && !log.is_voter());
    log.drain();
    log
}

fn sent_messages(log: &mut ReplicatedLog) -> Vec<LogMessage> {
    let as_message = |output| if let LogOutput::Send { message, .. } = output { Some(*message) } else { None };
    log.drain().into_iter().filter_map(as_message).collect()
}

#[test]
fn a_learner_never_offers_its_mid_epoch_state_as_the_start_of_the_log() {
    // Node c was absent when the epoch began. If it used the learner's mid-epoch state as the start of its log, the
    // epoch would have two different histories.
    let mut log = learner_log();
    log.offer_epoch(&node_name(2));
    let prepare = FoundingMessage::Prepare { round: (1, node_name(2)), digest: 1 };
    log.handle(&node_name(2), LogMessage::Founding(prepare));
    log.handle(&node_name(2), LogMessage::RequestDecided { epoch: epoch(1), from: Index(1) });
    assert_eq!(sent_messages(&mut log).len(), 0, "a node without a log must not respond");
}

#[test]
fn decided_entries_are_applied_in_order_and_once() {
    let mut log = learner_log();
    let decided = |from: u64, count: usize| LogMessage::Decided {
        epoch: epoch(1),
        from: Index(from),
        entries: vec![Entry::Noop; count],
    };

    log.handle(&node_name(1), decided(5, 1));
    assert_eq!(log.decided_index(), Index(3), "entries after a gap are not applied");
    log.handle(&node_name(1), decided(2, 3));
    assert_eq!(log.decided_index(), Index(4));
    log.handle(&node_name(2), decided(4, 1));
    assert_eq!(log.decided_index(), Index(4));

    log.request_decided(&node_name(1));
    let sent = sent_messages(&mut log);
    assert!(matches!(&sent[..], [LogMessage::RequestDecided { from: Index(5), .. }]), "{sent:?}");
}

/// Harm: a node gets only one response for each heartbeat, or duplicate responses start ever more requests.
#[test]
fn a_full_response_causes_one_request_for_more() {
    let mut log = learner_log();
    let full = LogMessage::Decided { epoch: epoch(1), from: Index(4), entries: vec![Entry::Noop; 32] };
    log.handle(&node_name(1), full.clone());
    log.handle(&node_name(2), full);
    let sent = sent_messages(&mut log);
    assert!(matches!(&sent[..], [LogMessage::RequestDecided { from: Index(36), .. }]), "{sent:?}");
}

#[test]
fn an_invited_learner_votes_only_after_the_new_epoch_is_offered() {
    let mut log = learner_log();
    log.handle(&node_name(0), LogMessage::Store { state: Box::new(initial_state()) });
    let sent = sent_messages(&mut log);
    assert!(matches!(&sent[..], [LogMessage::Stored { .. }]), "{sent:?}");
    assert!(!log.is_voter(), "a stored state grants no vote");

    let mut next = initial_state();
    let entry = Entry::Epoch { name: epoch(2), voters: voters(&[0, 1, 3]), permit: None };
    next.apply(next.applied.next(), &entry).expect("applies");
    log.handle(&node_name(0), LogMessage::Offer { state: Box::new(next) });
    assert!(log.is_voter() && !log.is_learner());
}

#[test]
fn a_node_that_the_next_epoch_omits_continues_as_a_learner() {
    // A member that is not a voter of the next epoch stays in it as a learner (R-LEDGER-4). There are two exceptions:
    // an epoch of two voters, where no lease would make the learner release its resources, and a node whose identity
    // has changed.
    for (voter_indices, identity_index, is_member) in
        [(vec![0, 1, 2], 3, true), (vec![0, 1], 3, false), (vec![0, 1, 2], 2, false)]
    {
        let mut log = learner_log();
        let mut next = initial_state();
        let entry = Entry::Epoch { name: epoch(2), voters: voters(&voter_indices), permit: None };
        next.apply(next.applied.next(), &entry).expect("applies");
        if let Some(node) = next.nodes.get_mut(&node_name(3)) {
            node.identity = Some(identity(identity_index));
        }
        log.handle(&node_name(0), LogMessage::Offer { state: Box::new(next) });
        assert_eq!(log.epoch() == Some(&epoch(2)), is_member, "{voter_indices:?} {identity_index}");
    }
}
