//! Explores every interleaving of the founding of the first epoch (R-JOIN-1) among three nodes, with concurrent
//! proposers, restarts that lose volatile state, and failed links. At most one epoch may be founded.

use hearth_ledger::founding::{AcceptorState, Founding, FoundingMessage, FoundingOutput, FoundingProposal};
use hearth_types::{EpochName, NodeIdentity, NodeName, Timestamp};
use std::collections::{BTreeMap, HashSet, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

const NODE_NAMES: [&str; 3] = ["a", "b", "c"];
const NODE_LIST_DIGEST: u64 = 1;

fn node_names() -> Vec<NodeName> {
    NODE_NAMES.map(NodeName::new).into()
}

fn node_index(name: &NodeName) -> usize {
    node_names().iter().position(|candidate| candidate == name).expect("one of the three")
}

fn new_founding(node: usize, acceptor: AcceptorState) -> Founding {
    let (identity, retry) = (NodeIdentity(node as u64), Duration::from_millis(500));
    Founding::new(node_names()[node].clone(), identity, node_names(), NODE_LIST_DIGEST, acceptor, Vec::new(), retry)
}

/// Three nodes, the ordered messages in flight between them, and the events that may still occur.
#[derive(Clone)]
struct FoundingModel {
    nodes: Vec<Founding>,
    links: BTreeMap<(usize, usize), VecDeque<FoundingMessage>>,
    founded: Vec<Option<FoundingProposal>>,
    /// For each node, how many more times it may propose.
    proposals_left: [usize; 3],
    restarts_left: [usize; 3],
    /// The peers that each node can reach. A message is delivered only if both ends list each other.
    reachable: [Vec<usize>; 3],
    trace: Vec<String>,
}

impl FoundingModel {
    fn new(proposals_left: [usize; 3], restarts_left: [usize; 3], reachable: [Vec<usize>; 3]) -> FoundingModel {
        FoundingModel {
            nodes: (0..3).map(|node| new_founding(node, AcceptorState::default())).collect(),
            links: BTreeMap::new(),
            founded: vec![None; 3],
            proposals_left,
            restarts_left,
            reachable,
            trace: Vec::new(),
        }
    }

    /// Returns a hash of everything that determines the future behaviour.
    fn digest(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        let nodes = serde_json::to_string(&self.nodes).expect("nodes serialise");
        let links: Vec<_> = self.links.iter().filter(|(_, queue)| !queue.is_empty()).collect();
        let links = serde_json::to_string(&links).expect("messages serialise");
        (nodes, links, self.proposals_left, self.restarts_left).hash(&mut hasher);
        self.founded
            .iter()
            .map(|proposal| proposal.as_ref().map(|proposal| proposal.epoch.nonce))
            .collect::<Vec<_>>()
            .hash(&mut hasher);
        hasher.finish()
    }

    fn execute_outputs(&mut self, node: usize, outputs: Vec<FoundingOutput>) {
        for output in outputs {
            match output {
                FoundingOutput::Persist => {}
                FoundingOutput::Send(to, message) => {
                    let to = node_index(&to);
                    if self.reachable[node].contains(&to) && self.reachable[to].contains(&node) {
                        self.links.entry((node, to)).or_default().push_back(message);
                    }
                }
                FoundingOutput::Founded(proposal) => {
                    self.trace.push(format!(
                        "{} founds {}",
                        NODE_NAMES[node],
                        NODE_NAMES[node_index(&proposal.epoch.founder)]
                    ));
                    self.founded[node] = Some(proposal);
                }
            }
        }
    }

    /// Returns every state that can follow this one in a single step.
    fn successors(&self) -> Vec<FoundingModel> {
        let mut successors = Vec::new();
        for ((from, to), _) in self.links.iter().filter(|(_, queue)| !queue.is_empty()) {
            let mut next = self.clone();
            let message =
                next.links.get_mut(&(*from, *to)).and_then(VecDeque::pop_front).expect("the queue is not empty");
            next.trace.push(format!("{} receives from {} {message:?}", NODE_NAMES[*to], NODE_NAMES[*from]));
            // A node that is in an epoch offers that epoch, and no longer handles founding messages.
            if next.founded[*to].is_none() {
                let mut outputs = Vec::new();
                next.nodes[*to].handle(&node_names()[*from], message, *to as u64 + 100, &mut outputs);
                next.execute_outputs(*to, outputs);
            }
            successors.push(next);
        }

        for (node, name) in NODE_NAMES.into_iter().enumerate() {
            if self.proposals_left[node] > 0 && self.founded[node].is_none() {
                let mut next = self.clone();
                next.proposals_left[node] -= 1;
                next.trace.push(format!("{name} proposes"));
                let peers: Vec<NodeName> =
                    next.reachable[node].iter().map(|peers| node_names()[*peers].clone()).collect();
                let (mut outputs, tries) = (Vec::new(), next.proposals_left[node] as u64);
                let now = Timestamp(1_000_000_000_000 * (10 - tries));
                // The first poll starts the retry timer, and the second one proposes.
                next.nodes[node].poll(now, &peers, true, node as u64, &mut outputs);
                next.nodes[node].poll(now + Duration::from_secs(10), &peers, true, node as u64, &mut outputs);
                next.execute_outputs(node, outputs);
                successors.push(next);
            }

            if self.restarts_left[node] > 0 && self.founded[node].is_none() {
                let mut next = self.clone();
                next.restarts_left[node] -= 1;
                next.trace.push(format!("{name} is killed and started"));
                next.nodes[node] = new_founding(node, next.nodes[node].acceptor_state.clone());
                next.links.retain(|(from, to), _| *from != node && *to != node);
                successors.push(next);
            }
        }
        successors
    }

    fn epochs(&self) -> Vec<&EpochName> {
        let mut epochs: Vec<_> = self.founded.iter().flatten().map(|proposal| &proposal.epoch).collect();
        epochs.dedup();
        epochs
    }
}

/// Checks every reachable state. Returns the number of states, and the number in which an epoch was founded.
fn explore_all_states(first: FoundingModel) -> (usize, usize) {
    let (mut seen, mut pending, mut founded) = (HashSet::from([first.digest()]), vec![first], 0);
    while let Some(model) = pending.pop() {
        assert!(model.epochs().len() <= 1, "two first epochs:\n  {}", model.trace.join("\n  "));
        founded += usize::from(!model.epochs().is_empty());
        pending.extend(model.successors().into_iter().filter(|next| seen.insert(next.digest())));
    }
    (seen.len(), founded)
}

fn fully_connected() -> [Vec<usize>; 3] {
    [vec![1, 2], vec![0, 2], vec![0, 1]]
}

/// Harm: a node counts its own acceptance after it has promised a higher round to another node, so both find a
/// majority. The result is two clusters, and two owners of every resource (R-JOIN-1).
#[test]
fn a_proposer_is_bound_by_its_own_promise() {
    let (states, founded) = explore_all_states(FoundingModel::new([1, 1, 0], [0; 3], [vec![1, 2], vec![0], vec![0]]));
    assert!(founded > 0, "none of {states} states founds an epoch");
}

/// At most one first epoch is founded, however the proposals and restarts interleave (R-JOIN-1).
#[test]
fn concurrent_proposers_among_three_nodes_found_the_same_epoch() {
    for (proposals_left, restarts_left) in [
        ([1, 1, 0], [0, 0, 0]),
        ([1, 0, 1], [1, 0, 0]),
        ([0, 1, 1], [0, 0, 1]),
        ([1, 1, 0], [1, 1, 1]),
        ([2, 1, 0], [0, 0, 0]),
    ] {
        let (states, founded) =
            explore_all_states(FoundingModel::new(proposals_left, restarts_left, fully_connected()));
        println!("{proposals_left:?} {restarts_left:?}: {states} states, an epoch in {founded}");
        assert!(founded > 0);
    }
}

/// Only one epoch is decided even if not all nodes can reach each other (R-JOIN-1).
#[test]
fn one_epoch_is_founded_when_two_of_three_nodes_cannot_reach_each_other() {
    for (proposals_left, restarts_left) in
        [([1, 1, 1], [0, 0, 0]), ([0, 2, 1], [0, 0, 0]), ([0, 1, 1], [1, 0, 0]), ([0, 2, 2], [1, 1, 1])]
    {
        let (states, founded) =
            explore_all_states(FoundingModel::new(proposals_left, restarts_left, [vec![1, 2], vec![0], vec![0]]));
        println!("{proposals_left:?} {restarts_left:?}: {states} states, an epoch in {founded}");
        assert!(founded > 0);
    }
}
