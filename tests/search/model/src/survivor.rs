//! A model of three nodes and one resource, in which a node can continue without a majority (R-PAIR-7). It calls the
//! product's [`decide_takeover`].
//!
//! All nodes begin in one epoch, in which node 0 owns the resource. The lease model covers that epoch, so here its owner
//! simply runs while it is in contact with another voter. A node that continues alone founds an epoch of its own, and a
//! node that hears such an epoch abandons the old one.

use hearth_fencer::{ClusterSize, PeerEvidence, TakeoverDecision, TakeoverPolicy, TakeoverSituation, decide_takeover};
use hearth_types::Timestamp;
use stateright::{Checker, Model, Property};

const NODES: usize = 3;
/// The number of ticks in `deadtime`. Every connected node hears every other once in each tick.
const DEADTIME_TICKS: u8 = 2;

/// The rules and assumptions of one search.
#[derive(Clone, Copy, Debug)]
pub struct SurvivorModel {
    /// True with `quorum no`.
    pub allows_minority: bool,
    /// True if a node continues only when every absent node is confirmed off, and not just one.
    pub needs_every_confirmation: bool,
    /// True if voters that have just met start nothing until they have heard the third node, or `deadtime` has passed.
    pub listens_after_boot: bool,
    /// True if a node that was confirmed off boots only while the survivor is on and no link is cut, and that stays so
    /// until the node has heard the survivor.
    pub returns_in_contact: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Epoch {
    #[default]
    Original,
    Forced,
    Abandoned,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Node {
    is_off: bool,
    epoch: Epoch,
    is_running: bool,
    /// The ticks for which the node has been in contact with another voter, up to `deadtime`.
    contact: u8,
    /// The ticks since the last heartbeat of each node, up to `deadtime`.
    silence: [u8; NODES],
    has_heard: [bool; NODES],
    confirmed_off: [bool; NODES],
}

/// The state of all nodes and links.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct State {
    nodes: [Node; NODES],
    /// The node whose links are cut.
    cut_off: Option<usize>,
}

/// An event. The numbers are nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Time advances, after every heartbeat that is due has been delivered.
    Tick,
    /// The first node receives a heartbeat of the second.
    Hear(usize, usize),
    /// The node loses power.
    PowerOff(usize),
    /// The node boots.
    Boot(usize),
    /// All links of one node are cut, or all are repaired.
    Cut(Option<usize>),
    /// An operator truthfully confirms on the first node that the second is off.
    ConfirmOff(usize, usize),
    /// The node asks for a permit to continue alone.
    Decide(usize),
    /// The node starts the resource.
    Start(usize),
}

fn others(node: usize) -> impl Iterator<Item = usize> + Clone {
    (0..NODES).filter(move |other| *other != node)
}

impl State {
    fn can_talk(&self, a: usize, b: usize) -> bool {
        !self.nodes[a].is_off && !self.nodes[b].is_off && self.cut_off.is_none_or(|node| node != a && node != b)
    }

    fn has_majority(&self, node: usize) -> bool {
        let is_voter = |node: usize| self.nodes[node].epoch == Epoch::Original;
        let is_in_contact =
            |other: usize| is_voter(other) && self.can_talk(node, other) && self.nodes[node].has_heard[other];
        is_voter(node) && others(node).any(is_in_contact)
    }

    /// Any heartbeat is a sign of life, but its contents count only if the sender has heard the receiver (R-WIRE-4).
    fn receive_heartbeat(&mut self, node: usize, sender: usize) {
        let (sender_epoch, is_fresh) = (self.nodes[sender].epoch, self.nodes[sender].silence[node] == 0);
        let local = &mut self.nodes[node];
        (local.silence[sender], local.confirmed_off[sender]) = (0, false);
        local.has_heard[sender] |= is_fresh;
        if is_fresh && sender_epoch == Epoch::Forced && local.epoch == Epoch::Original {
            local.epoch = Epoch::Abandoned;
        }
    }

    /// Returns true if a node that an operator has confirmed as off is on again, and the confirming node still relies on
    /// the confirmation or has not been heard.
    fn has_return_in_progress(&self) -> bool {
        (0..NODES).any(|node| {
            others(node).filter(|other| !self.nodes[*other].is_off).any(|other| {
                self.nodes[node].confirmed_off[other]
                    || (self.nodes[node].epoch == Epoch::Forced && self.nodes[other].epoch == Epoch::Original)
            })
        })
    }

    fn has_disconnected_return(&self) -> bool {
        let is_survivor_off = self.nodes.iter().any(|node| node.epoch == Epoch::Forced && node.is_off);
        self.has_return_in_progress() && (self.cut_off.is_some() || is_survivor_off)
    }
}

impl SurvivorModel {
    /// The product's rules, under the assumption that the manual states.
    pub const DEFAULT: SurvivorModel = SurvivorModel {
        allows_minority: false,
        needs_every_confirmation: true,
        listens_after_boot: true,
        returns_in_contact: true,
    };

    /// Returns the searches that must find two owners, with their names.
    pub fn failing_variants() -> [(&'static str, SurvivorModel); 4] {
        [
            (
                "a split with `quorum no`",
                SurvivorModel { allows_minority: true, returns_in_contact: false, ..Self::DEFAULT },
            ),
            ("confirmed nodes boot without contact", SurvivorModel { returns_in_contact: false, ..Self::DEFAULT }),
            ("one confirmation is enough", SurvivorModel { needs_every_confirmation: false, ..Self::DEFAULT }),
            ("no listening after a boot", SurvivorModel { listens_after_boot: false, ..Self::DEFAULT }),
        ]
    }

    /// Visits every state. Returns their number, the shortest trace to two owners if there is one, and whether a
    /// survivor has ever served while both other nodes had rejoined it.
    pub fn search(self) -> (usize, Option<Vec<Step>>, bool) {
        let checker = self.checker().spawn_bfs().join();
        let trace = checker.discovery("one owner").map(stateright::Path::into_actions);
        (checker.unique_state_count(), trace, checker.discovery("the others rejoin").is_some())
    }

    fn has_permit(&self, local: &Node, node: usize) -> bool {
        let mut confirmations = others(node).map(|other| local.confirmed_off[other]);
        let is_lost = others(node).all(|other| local.silence[other] == DEADTIME_TICKS);
        let evidence = PeerEvidence {
            lost_at: Timestamp(u64::from(!is_lost)),
            is_fenced: match self.needs_every_confirmation {
                true => confirmations.all(|is_off| is_off),
                false => confirmations.any(|is_off| is_off),
            },
            ..PeerEvidence::after_silence(ClusterSize::Minority)
        };
        let policy = TakeoverPolicy {
            has_fencing: false,
            tiebreaker_ping: false,
            tiebreaker_disk: false,
            // This option must not help a minority.
            allows_unfenced: true,
            allows_unfenced_data: false,
            allows_minority: self.allows_minority,
        };
        let decision = decide_takeover(policy, TakeoverSituation::Survivor, &evidence, Timestamp::ZERO);
        matches!(decision, TakeoverDecision::Permit { .. })
    }

    fn may_start(&self, state: &State, node: usize) -> bool {
        let local = &state.nodes[node];
        let has_listened = !self.listens_after_boot
            || local.contact == DEADTIME_TICKS
            || others(node).all(|other| local.has_heard[other]);
        local.epoch == Epoch::Forced || (node == 0 && state.has_majority(node) && has_listened)
    }

    fn tick(state: &mut State) {
        for node in 0..NODES {
            for other in others(node) {
                if state.can_talk(node, other) {
                    state.receive_heartbeat(other, node);
                    state.receive_heartbeat(node, other);
                } else if !state.nodes[node].is_off {
                    let silence = &mut state.nodes[node].silence[other];
                    *silence = (*silence + 1).min(DEADTIME_TICKS);
                }
            }
            let has_majority = state.has_majority(node);
            let contact = &mut state.nodes[node].contact;
            *contact = if has_majority { (*contact + 1).min(DEADTIME_TICKS) } else { 0 };
        }
    }
}

impl Model for SurvivorModel {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        steps.extend([Step::Tick, Step::Cut(None)]);
        for (node, local) in state.nodes.iter().enumerate() {
            steps.push(Step::Cut(Some(node)));
            if local.is_off {
                steps.push(Step::Boot(node));
                continue;
            }

            steps.push(Step::PowerOff(node));
            steps
                .extend(others(node).filter(|other| state.can_talk(node, *other)).map(|other| Step::Hear(node, other)));
            steps.extend(self.may_start(state, node).then_some(Step::Start(node)));
            // An operator continues on one node only. That node's epoch then decides who joins.
            let may_force = self.allows_minority || state.nodes.iter().all(|node| node.epoch != Epoch::Forced);
            if may_force && local.epoch == Epoch::Original {
                let is_off = |other: &usize| state.nodes[*other].is_off && local.silence[*other] == DEADTIME_TICKS;
                steps.extend(others(node).filter(is_off).map(|other| Step::ConfirmOff(node, other)));
                steps.extend(self.has_permit(local, node).then_some(Step::Decide(node)));
            }
        }
    }

    fn next_state(&self, before: &State, step: Step) -> Option<State> {
        let mut state = before.clone();
        match step {
            Step::Tick => Self::tick(&mut state),
            Step::Hear(node, sender) => state.receive_heartbeat(node, sender),
            Step::PowerOff(node) => {
                state.nodes[node] = Node { is_off: true, epoch: state.nodes[node].epoch, ..Node::default() }
            }
            Step::Boot(node) => state.nodes[node].is_off = false,
            Step::Cut(node) => state.cut_off = node,
            Step::ConfirmOff(node, other) => state.nodes[node].confirmed_off[other] = true,
            Step::Decide(node) => state.nodes[node].epoch = Epoch::Forced,
            Step::Start(node) => state.nodes[node].is_running = true,
        }

        for node in 0..NODES {
            let has_lease = state.nodes[node].epoch == Epoch::Forced || state.has_majority(node);
            state.nodes[node].is_running &= has_lease;
        }
        (!self.returns_in_contact || !state.has_disconnected_return()).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("one owner", |_, state: &State| {
                state.nodes.iter().filter(|node| node.is_running).count() < 2
            }),
            Property::sometimes("the others rejoin", |_, state: &State| {
                state.nodes.iter().all(|node| node.is_running || node.epoch == Epoch::Abandoned)
                    && state.nodes.iter().any(|node| node.is_running)
            }),
        ]
    }
}
