//! A wrapper that makes omnipaxos cloneable and serialisable. omnipaxos is neither, but it is deterministic, so
//! replaying the same calls from the same initial state rebuilds the same instance.
//!
//! The history of calls stays small, because the number of entries in an epoch is bounded. Only timer ticks and
//! election heartbeats continue for as long as the epoch lasts, so they are stored as counts. That loses no
//! information, for three reasons. A heartbeat request changes no state. A reply counts only for the election round
//! that it names. The replies of a round are evaluated as a set when the round ends, so their order does not matter.

use crate::storage::{EpochLog, Journal, LogItem};
use omnipaxos::ballot_leader_election::Ballot;
use omnipaxos::messages::Message;
use omnipaxos::messages::ballot_leader_election::{BLEMessage, HeartbeatMsg, HeartbeatReply};
use omnipaxos::messages::sequence_paxos::{PaxosMessage, PaxosMsg};
use omnipaxos::storage::StopSign;
use omnipaxos::util::LogEntry;
use omnipaxos::{ClusterConfig, OmniPaxos, ServerConfig};
use serde::{Deserialize, Serialize};
use std::sync::{Arc, OnceLock};

/// The length of an omnipaxos election round, in timer ticks. The controller normally starts elections explicitly;
/// these periodic rounds are the fallback.
const ELECTION_ROUND_TICKS: u64 = 20;
/// The number of timer ticks after which omnipaxos resends an unanswered message.
///
/// Resending early does harm: a duplicate `Prepare` gets a second response, which restarts the log synchronisation
/// from the beginning. It is also unnecessary, because the channel loses nothing while it is connected. The interval is
/// therefore longer than a Paxos round takes on the slowest supported serial line.
const RESEND_TICKS: u64 = 10;
/// The initial capacity of the outgoing message buffer. The default of omnipaxos is tens of thousands.
const OUTGOING_CAPACITY: usize = 64;
/// The maximum number of calls and entries in the call history of one epoch: about 8 MB. The limit is reached only if
/// peers reconnect endlessly. The history is then dropped, and the instance cannot be serialised until the next epoch.
const MAX_HISTORY_SIZE: usize = 32_768;

/// The omnipaxos instance of one epoch. A clone rebuilds its instance on first use, so a clone that is only serialised
/// costs almost nothing.
pub(crate) struct Paxos {
    instance: OnceLock<OmniPaxos<LogItem, EpochLog>>,
    journal: Journal,
    init: PaxosInit,
    history: Option<CallHistory>,
    /// True if omnipaxos may have outgoing messages that have not been collected.
    may_have_outgoing: bool,
    outgoing: Vec<Message<LogItem>>,
}

/// The initial state of an omnipaxos instance.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct PaxosInit {
    pub pid: u64,
    pub voter_count: u64,
    /// The number of the epoch.
    pub epoch_number: u64,
    pub log: EpochLog,
}

/// The serialised form of [`Paxos`].
#[derive(Serialize, Deserialize)]
struct SerializedPaxos<B, H> {
    initial_state: B,
    history: H,
}

/// The calls that were made to an omnipaxos instance. Replaying them in this order rebuilds the same state.
#[derive(Clone, Default, Serialize, Deserialize)]
struct CallHistory {
    calls: Vec<Arc<PaxosCall>>,
    /// The number of calls plus the entries that they carry.
    size: usize,
    /// The number of completed election rounds.
    completed_rounds: u64,
    /// The number of ticks in the current round.
    ticks_in_round: u64,
    /// The replies of the current round that are not in `calls` yet.
    replies: Vec<ElectionReply>,
    /// The number of timer ticks in the current election round that have not been added to `calls` yet. The outgoing
    /// messages were collected after each of them.
    drained_ticks: u64,
    /// True if the outgoing messages of the latest timer tick have not been collected. That tick has not been added to
    /// `calls` yet.
    has_undrained_tick: bool,
    /// True if part of the current round is already in `calls`.
    is_round_partly_recorded: bool,
}

/// A heartbeat reply without the number of its round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct ElectionReply {
    ballot: Ballot,
    leader: Ballot,
    happy: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum PaxosCall {
    /// A number of complete election rounds that had these replies and no other calls.
    Rounds(Vec<ElectionReply>, u64),
    /// Replies received in the current round.
    Replies(Vec<ElectionReply>),
    /// A number of ticks, each followed by collecting the outgoing messages.
    DrainedTicks(u64),
    Tick,
    Receive(Box<Message<LogItem>>),
    Append(LogItem),
    BecomeLeader,
    Reconnected(u64),
    Reconfigure(u32, Vec<u8>),
    TakeOutgoing,
}

impl Paxos {
    /// Creates an instance from its initial state.
    pub(crate) fn new(init: PaxosInit) -> Paxos {
        let journal = init.log.journal();
        let cluster = ClusterConfig {
            configuration_id: init.epoch_number as u32,
            nodes: (1..=init.voter_count).collect(),
            flexible_quorum: None,
        };
        let server = ServerConfig {
            pid: init.pid,
            election_tick_timeout: ELECTION_ROUND_TICKS,
            resend_message_tick_timeout: RESEND_TICKS,
            buffer_size: OUTGOING_CAPACITY,
            ..ServerConfig::default()
        };

        match cluster.build_for_server(server, init.log.clone()) {
            Ok(instance) => {
                let instance = OnceLock::from(instance);
                Paxos {
                    instance,
                    journal,
                    init,
                    history: Some(CallHistory::default()),
                    may_have_outgoing: true,
                    outgoing: Vec::new(),
                }
            }
            // The voters, pid and number come from a validated cluster state, so a refusal is a bug in Hearth.
            Err(error) => unreachable!("omnipaxos refused {} voters: {error}", init.voter_count),
        }
    }

    fn instance(&self) -> &OmniPaxos<LogItem, EpochLog> {
        self.instance.get_or_init(|| {
            let replayed = Paxos::replay(self.init.clone(), self.history.clone().unwrap_or_default());
            replayed.instance.into_inner().unwrap_or_else(|| unreachable!("a replayed instance exists"))
        })
    }

    fn instance_mut(&mut self) -> &mut OmniPaxos<LogItem, EpochLog> {
        self.instance();
        self.instance.get_mut().unwrap_or_else(|| unreachable!("the instance has just been created"))
    }

    /// Returns the journal that the instance's log writes to.
    pub(crate) fn journal(&self) -> Journal {
        self.journal.clone()
    }

    /// Returns true if the instance can be serialised: its history is complete, and no message is pending.
    pub(crate) fn is_idle(&self) -> bool {
        self.history.is_some() && !self.may_have_outgoing
    }

    pub(crate) fn tick(&mut self) {
        self.instance_mut().tick();
        self.update_history(CallHistory::record_tick);
    }

    pub(crate) fn handle_incoming(&mut self, message: Message<LogItem>) {
        let configuration = self.init.epoch_number as u32;
        self.update_history(|history| history.record_message(&message, configuration));
        self.instance_mut().handle_incoming(message);
    }

    /// Returns true if `message` shows that the leader has discarded the promise of this follower.
    ///
    /// A synchronised follower ignores a `Prepare` for the ballot that it has promised, and the leader sends it no entries until
    /// it has responded. It would never learn another decision (R-LEDGER-8).
    pub(crate) fn is_promise_lost(&self, message: &Message<LogItem>) -> bool {
        let Message::SequencePaxos(PaxosMessage { from, msg: PaxosMsg::Prepare(prepare), .. }) = message else {
            return false;
        };
        self.current_leader() == Some((*from, true)) && prepare.n == self.instance().get_promise()
    }

    /// Proposes an entry. Returns true if omnipaxos accepted the proposal.
    pub(crate) fn append(&mut self, item: LogItem) -> bool {
        self.update_history(|history| history.record_call(1, PaxosCall::Append(item.clone())));
        self.instance_mut().append(item).is_ok()
    }

    pub(crate) fn try_become_leader(&mut self) {
        self.update_history(|history| history.record_call(1, PaxosCall::BecomeLeader));
        if self.instance().get_promise().n == 0 {
            // Every voter's election starts with ballot 1, so at the end of the first round the voter with the highest
            // pid would depose a leader with that ballot. Skip the first ballot, and drop the messages that it
            // produces.
            self.collect_outgoing();
            let before = self.outgoing.len();
            self.instance_mut().try_become_leader();
            self.collect_outgoing();
            self.outgoing.truncate(before);
        }
        self.instance_mut().try_become_leader();
    }

    pub(crate) fn reconnected(&mut self, pid: u64) {
        self.update_history(|history| history.record_call(1, PaxosCall::Reconnected(pid)));
        self.instance_mut().reconnected(pid);
    }

    /// Proposes a stop-sign, which ends the epoch. omnipaxos refuses only if another stop-sign is pending. That refusal
    /// is ignored, because the epoch is ending anyway.
    pub(crate) fn reconfigure(&mut self, number: u32, metadata: Vec<u8>) {
        self.update_history(|history| history.record_call(1, PaxosCall::Reconfigure(number, metadata.clone())));
        // omnipaxos requires at least two nodes. The real voters are in the metadata (R-LEDGER-2).
        let configuration = ClusterConfig { configuration_id: number, nodes: vec![1, 2], flexible_quorum: None };
        let _ = self.instance_mut().reconfigure(configuration, Some(metadata));
    }

    /// Appends the outgoing messages to `messages`.
    pub(crate) fn take_outgoing_messages(&mut self, messages: &mut Vec<Message<LogItem>>) {
        if !self.may_have_outgoing {
            // No call was made since the last collection, so there are no messages and nothing to record.
            return;
        }

        self.collect_outgoing();
        // Producing and collecting election messages has no effect on any other state.
        let has_log_messages = self.outgoing.iter().any(|message| !matches!(message, Message::BLE(_)));
        self.update_history(|history| history.record_drain(has_log_messages));
        self.may_have_outgoing = false;
        messages.append(&mut self.outgoing);
    }

    pub(crate) fn accepted_idx(&self) -> usize {
        self.instance().get_accepted_idx()
    }

    /// Returns the number of decided entries. A decided stop-sign counts as one more.
    pub(crate) fn decided_count(&self) -> usize {
        self.instance().get_decided_idx()
    }

    pub(crate) fn current_leader(&self) -> Option<(u64, bool)> {
        self.instance().get_current_leader()
    }

    pub(crate) fn decided_stop_sign(&self) -> Option<StopSign> {
        self.instance().is_reconfigured()
    }

    pub(crate) fn read_decided_suffix(&self, from: usize) -> Option<Vec<LogEntry<LogItem>>> {
        self.instance().read_decided_suffix(from)
    }

    /// Moves the outgoing messages of omnipaxos into this wrapper's buffer.
    fn collect_outgoing(&mut self) {
        let mut outgoing = std::mem::take(&mut self.outgoing);
        self.instance_mut().take_outgoing_messages(&mut outgoing);
        self.outgoing = outgoing;
    }

    fn update_history(&mut self, update: impl FnOnce(&mut CallHistory)) {
        // A clone is rebuilt from its history on first use. Do that before recording this call, or the call would be
        // made twice.
        self.instance();
        self.may_have_outgoing = true;
        if let Some(history) = &mut self.history {
            update(history);
            if history.size > MAX_HISTORY_SIZE {
                self.history = None;
            }
        }
    }

    /// Rebuilds an instance by replaying `history`.
    fn replay(init: PaxosInit, history: CallHistory) -> Paxos {
        // Set aside the pending journal lines, which are unrelated to the replay.
        let pending_lines = init.log.journal().take();
        let mut paxos = Paxos::new(init);
        paxos.history = None;

        // The number of ticks replayed, which determines the election round.
        let mut ticks = 0;
        for call in &history.calls {
            match &**call {
                PaxosCall::Rounds(replies, times) => {
                    for _ in 0..*times {
                        paxos.replay_replies(replies, ticks);
                        paxos.replay_drained_ticks(ELECTION_ROUND_TICKS, &mut ticks);
                    }
                }
                PaxosCall::Replies(replies) => paxos.replay_replies(replies, ticks),
                PaxosCall::DrainedTicks(times) => paxos.replay_drained_ticks(*times, &mut ticks),
                PaxosCall::Tick => paxos.replay_tick(&mut ticks),
                PaxosCall::Receive(message) => paxos.instance_mut().handle_incoming((**message).clone()),
                PaxosCall::Append(item) => drop(paxos.append(item.clone())),
                PaxosCall::BecomeLeader => paxos.try_become_leader(),
                PaxosCall::Reconnected(pid) => paxos.reconnected(*pid),
                PaxosCall::Reconfigure(number, metadata) => paxos.reconfigure(*number, metadata.clone()),
                PaxosCall::TakeOutgoing => paxos.discard_messages(),
            }
        }

        paxos.replay_replies(&history.replies, ticks);
        paxos.replay_drained_ticks(history.drained_ticks, &mut ticks);
        if history.has_undrained_tick {
            paxos.replay_tick(&mut ticks);
        }
        paxos.discard_messages();
        paxos.may_have_outgoing = false;

        // Discard the lines written during the replay, which are already durable.
        paxos.journal.take();
        pending_lines.into_iter().for_each(|line| paxos.journal.push(line));
        paxos.history = Some(history);
        paxos
    }

    fn replay_replies(&mut self, replies: &[ElectionReply], ticks: u64) {
        for &ElectionReply { ballot, leader, happy } in replies {
            let reply = HeartbeatReply { round: (ticks / ELECTION_ROUND_TICKS + 1) as u32, ballot, leader, happy };
            let message = BLEMessage { from: ballot.pid, to: self.init.pid, msg: HeartbeatMsg::Reply(reply) };
            self.instance_mut().handle_incoming(Message::BLE(message));
        }
    }

    fn replay_drained_ticks(&mut self, times: u64, ticks: &mut u64) {
        for _ in 0..times {
            self.replay_tick(ticks);
            self.discard_messages();
        }
    }

    fn replay_tick(&mut self, ticks: &mut u64) {
        self.instance_mut().tick();
        *ticks += 1;
    }

    fn discard_messages(&mut self) {
        self.collect_outgoing();
        self.outgoing.clear();
    }
}

impl Clone for Paxos {
    /// Returns a second instance in the same state, with its own empty journal. The instance must be idle.
    fn clone(&self) -> Paxos {
        let Some(history) = self.history.clone() else { unreachable!("the caller must check `can_be_cloned` first") };
        let mut init = self.init.clone();
        init.log.set_journal(Journal::default());
        let journal = init.log.journal();
        Paxos {
            instance: OnceLock::new(),
            journal,
            init,
            history: Some(history),
            may_have_outgoing: false,
            outgoing: Vec::new(),
        }
    }
}

impl CallHistory {
    fn record_tick(&mut self) {
        if self.has_undrained_tick {
            self.flush_round();
        }
        self.has_undrained_tick = true;
        self.ticks_in_round += 1;
    }

    fn record_drain(&mut self, has_log_messages: bool) {
        if self.has_undrained_tick {
            self.has_undrained_tick = false;
            self.drained_ticks += 1;
            if self.ticks_in_round == ELECTION_ROUND_TICKS {
                self.end_round();
            }
        } else if has_log_messages {
            self.record_call(1, PaxosCall::TakeOutgoing);
        }
    }

    fn record_message(&mut self, message: &Message<LogItem>, configuration: u32) {
        match message {
            Message::BLE(BLEMessage { msg: HeartbeatMsg::Request(_), .. }) => {}
            Message::BLE(BLEMessage { msg: HeartbeatMsg::Reply(reply), .. }) => {
                if self.has_undrained_tick {
                    self.flush_round();
                }
                let HeartbeatReply { round, ballot, leader, happy } = reply.clone();
                if u64::from(round) == self.completed_rounds + 1 && ballot.config_id == configuration {
                    self.replies.push(ElectionReply { ballot, leader, happy });
                }
            }
            Message::SequencePaxos(inner) => {
                self.record_call(1 + count_entries(inner), PaxosCall::Receive(Box::new(message.clone())))
            }
        }
    }

    fn record_call(&mut self, size: usize, call: PaxosCall) {
        self.flush_round();
        self.is_round_partly_recorded = self.ticks_in_round > 0;
        self.push_call(size, call);
    }

    fn push_call(&mut self, size: usize, call: PaxosCall) {
        self.size += size;
        self.calls.push(call.into());
    }

    /// Moves the buffered replies and ticks of the current round into `calls`.
    fn flush_round(&mut self) {
        if !self.replies.is_empty() {
            let replies = std::mem::take(&mut self.replies);
            self.push_call(1 + replies.len(), PaxosCall::Replies(replies));
            self.is_round_partly_recorded = true;
        }
        if self.drained_ticks > 0 {
            let drained_ticks = std::mem::take(&mut self.drained_ticks);
            self.push_call(1, PaxosCall::DrainedTicks(drained_ticks));
            self.is_round_partly_recorded = true;
        }
        if std::mem::take(&mut self.has_undrained_tick) {
            self.push_call(1, PaxosCall::Tick);
            self.is_round_partly_recorded = true;
        }
        if self.ticks_in_round == ELECTION_ROUND_TICKS {
            self.start_next_round();
        }
    }

    fn end_round(&mut self) {
        if self.is_round_partly_recorded || self.drained_ticks != ELECTION_ROUND_TICKS {
            return self.flush_round();
        }

        self.drained_ticks = 0;
        self.replies.sort();
        let replies = std::mem::take(&mut self.replies);
        match self.calls.last_mut().map(Arc::make_mut) {
            Some(PaxosCall::Rounds(last, times)) if *last == replies => *times += 1,
            _ => self.push_call(1 + replies.len(), PaxosCall::Rounds(replies, 1)),
        }
        self.start_next_round();
    }

    fn start_next_round(&mut self) {
        self.completed_rounds += 1;
        self.ticks_in_round = 0;
        self.is_round_partly_recorded = false;
    }
}

/// Returns the number of log entries that a message carries.
fn count_entries(message: &PaxosMessage<LogItem>) -> usize {
    match &message.msg {
        PaxosMsg::Promise(promise) => promise.log_sync.as_ref().map_or(0, |sync| sync.suffix.len()),
        PaxosMsg::AcceptSync(sync) => sync.log_sync.suffix.len(),
        PaxosMsg::AcceptDecide(accept) => accept.entries.len(),
        PaxosMsg::ProposalForward(items) => items.len(),
        _ => 0,
    }
}

impl Serialize for Paxos {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let history =
            self.history.as_ref().ok_or_else(|| serde::ser::Error::custom("this epoch had too many calls"))?;
        SerializedPaxos { initial_state: &self.init, history }.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Paxos {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Paxos, D::Error> {
        let serialized = SerializedPaxos::<PaxosInit, CallHistory>::deserialize(deserializer)?;
        if serialized.initial_state.pid == 0
            || serialized.initial_state.pid > serialized.initial_state.voter_count
            || serialized.initial_state.voter_count < 2
        {
            return Err(serde::de::Error::custom("no such voter"));
        }
        Ok(Paxos::replay(serialized.initial_state, serialized.history))
    }
}
