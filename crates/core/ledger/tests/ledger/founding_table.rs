//! A table of the founding protocol: the effect of every input on a node in each acceptor and proposer state.

use crate::table::{Cells, compare};
use hearth_cib::Voter;
use hearth_ledger::founding::{
    AcceptorState, Founding, FoundingMessage, FoundingOutput, FoundingProposal, FoundingRound,
};
use hearth_types::{EpochName, NodeIdentity, NodeName, Timestamp};
use std::time::Duration;

const NODE_LIST_DIGEST: u64 = 1;
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

fn node_names() -> Vec<NodeName> {
    ["a", "b", "c"].map(NodeName::new).into()
}

fn node_name(text: &str) -> NodeName {
    NodeName::new(text)
}

/// Returns a round of the given proposer.
fn round(count: u64, proposer: &str) -> FoundingRound {
    (count, node_name(proposer))
}

/// Returns a proposal that can be recognised by its founder.
fn proposal(proposer: &str, digest: u64) -> FoundingProposal {
    let epoch = EpochName { number: 1, founder: node_name(proposer), nonce: 5 };
    let voters = node_names().into_iter().map(|name| Voter { name, identity: NodeIdentity(1) }).collect();
    FoundingProposal { epoch, voters, digest }
}

fn abandoned_proposal() -> FoundingProposal {
    let epoch = EpochName { number: 1, founder: node_name("c"), nonce: 99 };
    FoundingProposal { epoch, ..proposal("c", NODE_LIST_DIGEST) }
}

fn new_founding(consent: AcceptorState) -> Founding {
    Founding::new(
        node_name("b"),
        NodeIdentity(2),
        node_names(),
        NODE_LIST_DIGEST,
        consent,
        vec![abandoned_proposal().epoch],
        RETRY_INTERVAL,
    )
}

fn timestamp_ms(ms: u64) -> Timestamp {
    Timestamp(ms * 1_000_000)
}

/// The durable acceptor state of node b. If b has promised round (5, a), the first round that it proposes itself is (6,
/// b).
#[derive(Clone, Copy, Debug)]
enum StoredAcceptorState {
    Nothing,
    Promised,
    Accepted,
    AcceptedAbandoned,
}

/// The state of node b's own attempt to found the epoch.
#[derive(Clone, Copy, Debug)]
enum AttemptState {
    Nothing,
    AwaitsPromises,
    AwaitsAccepts,
    AwaitsPromisesButPromisedHigher,
}

const STORED_STATES: [(StoredAcceptorState, &str); 4] = [
    (StoredAcceptorState::Nothing, "promised nothing"),
    (StoredAcceptorState::Promised, "promised (5, a)"),
    (StoredAcceptorState::Accepted, "consented to a's epoch in (5, a)"),
    (StoredAcceptorState::AcceptedAbandoned, "consented in (5, a) to what it gave up since"),
];

const ATTEMPT_STATES: [(AttemptState, &str); 4] = [
    (AttemptState::Nothing, "asks for nothing"),
    (AttemptState::AwaitsPromises, "asks for promises"),
    (AttemptState::AwaitsAccepts, "asks for consents"),
    (AttemptState::AwaitsPromisesButPromisedHigher, "asks for promises, promised (9, c) since"),
];

/// Returns node b in the given state, and the count of its own round.
fn node_in_state(stored: StoredAcceptorState, attempt: AttemptState) -> (Founding, u64) {
    let consent = match stored {
        StoredAcceptorState::Nothing => AcceptorState::default(),
        StoredAcceptorState::Promised => AcceptorState { promised: Some(round(5, "a")), accepted: None },
        StoredAcceptorState::Accepted => AcceptorState {
            promised: Some(round(5, "a")),
            accepted: Some((round(5, "a"), proposal("a", NODE_LIST_DIGEST))),
        },
        StoredAcceptorState::AcceptedAbandoned => {
            AcceptorState { promised: Some(round(5, "a")), accepted: Some((round(5, "a"), abandoned_proposal())) }
        }
    };

    let mut node = new_founding(consent);
    let local_count = node.acceptor_state.promised.as_ref().map_or(0, |(count, _)| *count) + 1;
    if matches!(attempt, AttemptState::Nothing) {
        return (node, local_count);
    }

    let reachable = [node_name("c")];
    node.poll(timestamp_ms(1000), &reachable, true, 7, &mut Vec::new());
    let promise =
        FoundingMessage::Promise { round: round(local_count, "b"), identity: NodeIdentity(3), accepted: None };
    match attempt {
        AttemptState::Nothing | AttemptState::AwaitsPromises => {}
        AttemptState::AwaitsAccepts => node.handle(&node_name("c"), promise, 7, &mut Vec::new()),
        AttemptState::AwaitsPromisesButPromisedHigher => {
            let prepare = FoundingMessage::Prepare { round: round(9, "c"), digest: NODE_LIST_DIGEST };
            node.handle(&node_name("c"), prepare, 7, &mut Vec::new());
        }
    }
    (node, local_count)
}

fn describe_epoch(proposal: &FoundingProposal) -> String {
    match proposal.epoch.nonce {
        99 => "what was given up".into(),
        7 => "its own epoch".into(),
        _ => format!("{}'s epoch", proposal.epoch.founder),
    }
}

fn describe_round(round: &FoundingRound) -> String {
    format!("({}, {})", round.0, round.1)
}

/// Describes a message. The match is exhaustive, so a new variant has to be added to the table.
fn describe_message(message: &FoundingMessage) -> String {
    match message {
        FoundingMessage::Prepare { round, .. } => format!("prepare {}", describe_round(round)),
        FoundingMessage::Promise { round, accepted: None, .. } => format!("promise {}", describe_round(round)),
        FoundingMessage::Promise { round, accepted: Some((accepted_round, proposal)), .. } => {
            format!(
                "promise {}, having consented to {} in {}",
                describe_round(round),
                describe_epoch(proposal),
                describe_round(accepted_round)
            )
        }
        FoundingMessage::Accept { round, proposal } => {
            format!("accept {} in {}", describe_epoch(proposal), describe_round(round))
        }
        FoundingMessage::Accepted { round } => format!("accepted {}", describe_round(round)),
    }
}

fn describe_output(step: &FoundingOutput) -> String {
    match step {
        FoundingOutput::Persist => "persist".into(),
        FoundingOutput::Send(to, sent) => format!("to {to}: {}", describe_message(sent)),
        FoundingOutput::Founded(proposal) => format!("FOUNDS {}", describe_epoch(proposal)),
    }
}

/// Returns true if the node still reacts to a response to its own round.
fn has_open_attempt(node: &Founding, local_count: u64) -> bool {
    let round = round(local_count, "b");
    let promise = FoundingMessage::Promise { round: round.clone(), identity: NodeIdentity(3), accepted: None };
    [promise, FoundingMessage::Accepted { round }].into_iter().any(|response| {
        let (mut node, mut outputs) = (node.clone(), Vec::new());
        node.handle(&node_name("c"), response, 7, &mut outputs);
        !outputs.is_empty()
    })
}

/// Describes the change of the durable state, the end of an attempt, and the outputs.
fn describe_outcome((before, local_count): (&Founding, u64), after: &Founding, outputs: &[FoundingOutput]) -> String {
    let mut parts = Vec::new();
    if outputs.is_empty() && has_open_attempt(before, local_count) && !has_open_attempt(after, local_count) {
        parts.push("asks no more".into());
    }
    if before.acceptor_state.promised != after.acceptor_state.promised {
        parts.push(format!(
            "promised {}",
            after.acceptor_state.promised.as_ref().map_or("nothing".into(), describe_round)
        ));
    }
    if before.acceptor_state.accepted != after.acceptor_state.accepted {
        let consent = after.acceptor_state.accepted.as_ref();
        parts.push(format!(
            "consents to {}",
            consent.map_or("nothing".into(), |(_, proposal)| describe_epoch(proposal))
        ));
    }
    if !outputs.is_empty() {
        parts.push(format!("[{}]", outputs.iter().map(describe_output).collect::<Vec<_>>().join("; ")));
    }
    if parts.is_empty() { "-".into() } else { parts.join(", ") }
}

type LocalAction = fn(&mut Founding, &mut Vec<FoundingOutput>);

const LOCAL_ACTIONS: [(&str, LocalAction); 9] = [
    ("(its turn, nobody is heard)", |node, out| node.poll(timestamp_ms(60_000), &[], true, 7, out)),
    ("(its turn, all are heard, first look)", |node, out| {
        node.poll(timestamp_ms(60_000), &[node_name("a"), node_name("c")], false, 7, out);
    }),
    ("(its turn, all are heard, later)", |node, out| {
        node.poll(timestamp_ms(60_000), &[node_name("a"), node_name("c")], false, 7, &mut Vec::new());
        node.poll(timestamp_ms(70_000), &[node_name("a"), node_name("c")], false, 7, out);
    }),
    ("(its turn, one of two is heard, initdead runs)", |node, out| {
        node.poll(timestamp_ms(60_000), &[node_name("c")], false, 7, out);
    }),
    ("(its turn, one of two is heard, initdead is over)", |node, out| {
        node.poll(timestamp_ms(60_000), &[node_name("c")], true, 7, out);
    }),
    ("(the epoch is given up)", |node, _| node.forget_proposal()),
    ("(another list is read)", |node, _| node.reconfigure(vec![node_name("b"), node_name("c")], 3)),
    ("(it is another machine from now on)", |node, _| node.set_identity(NodeIdentity(22))),
    ("(killed and started)", |node, _| *node = new_founding(node.acceptor_state.clone())),
];

/// Returns the messages that b may receive, each with its description and sender. `local_count` is the count of b's
/// round.
fn incoming_messages(local_count: u64) -> Vec<(String, &'static str, FoundingMessage)> {
    let accept = |round, proposal| FoundingMessage::Accept { round, proposal };
    let promise = |round, accepted| FoundingMessage::Promise { round, identity: NodeIdentity(3), accepted };
    let mut messages = Vec::new();
    for count in [4, 12] {
        let round = round(count, "c");
        let prepare = |digest| FoundingMessage::Prepare { round: round.clone(), digest };
        messages.push((format!("prepare ({count}, c)"), "c", prepare(NODE_LIST_DIGEST)));
        messages.push((format!("prepare ({count}, c), another list"), "c", prepare(2)));
        messages.push((format!("prepare ({count}, c) by a"), "a", prepare(NODE_LIST_DIGEST)));
        messages.push((
            format!("accept c's epoch in ({count}, c)"),
            "c",
            accept(round.clone(), proposal("c", NODE_LIST_DIGEST)),
        ));
        messages.push((format!("accept ({count}, c), another list"), "c", accept(round.clone(), proposal("c", 2))));
        messages.push((
            format!("accept ({count}, c) by a"),
            "a",
            accept(round.clone(), proposal("c", NODE_LIST_DIGEST)),
        ));
        messages.push((
            format!("accept ({count}, c), what was given up"),
            "c",
            accept(round.clone(), abandoned_proposal()),
        ));
    }

    let earlier = round(3, "a");
    messages.push(("promise of its round".into(), "c", promise(round(local_count, "b"), None)));
    messages.push((
        "promise of its round, a's epoch accepted".into(),
        "c",
        promise(round(local_count, "b"), Some((earlier.clone(), proposal("a", NODE_LIST_DIGEST)))),
    ));
    messages.push((
        "promise of its round, what was given up accepted".into(),
        "c",
        promise(round(local_count, "b"), Some((earlier, abandoned_proposal()))),
    ));
    messages.push(("promise of another round".into(), "c", promise(round(local_count + 7, "b"), None)));
    messages.push(("accepted its round".into(), "c", FoundingMessage::Accepted { round: round(local_count, "b") }));
    messages.push((
        "accepted another round".into(),
        "c",
        FoundingMessage::Accepted { round: round(local_count + 7, "b") },
    ));
    messages
}

/// Checks every transition of the founding protocol against the stored table (R-JOIN-1).
#[test]
fn every_acceptor_state_and_input_matches_the_table() {
    let mut cells = Cells::default();
    for (stored, stored_text) in STORED_STATES {
        for (attempt, attempt_text) in ATTEMPT_STATES {
            let state = format!("{stored_text}; {attempt_text}");
            for (action, perform) in LOCAL_ACTIONS {
                let (mut node, local_count) = node_in_state(stored, attempt);
                let (before, mut outputs) = (node.clone(), Vec::new());
                perform(&mut node, &mut outputs);
                cells.note(&state, action, describe_outcome((&before, local_count), &node, &outputs));
            }

            let (before, local_count) = node_in_state(stored, attempt);
            for (event, from, message) in incoming_messages(local_count) {
                let (mut node, mut outputs) = (before.clone(), Vec::new());
                node.handle(&node_name(from), message, 7, &mut outputs);
                let durable = outputs.first() == Some(&FoundingOutput::Persist);
                assert!(
                    durable || before.acceptor_state == node.acceptor_state,
                    "{state}, {event}: sent before it is durable"
                );
                cells.note(&state, &event, describe_outcome((&before, local_count), &node, &outputs));
            }
        }
    }

    let head = "b of three machines a, b, c founds the first epoch (crates/core/ledger/src/founding.rs): its promise and consent, what it\n\
                asks for; what comes of everything that it hears, and of every (act). [What is written and said, in order.]";
    compare("founding.txt", head, &cells.print("-"));
}
