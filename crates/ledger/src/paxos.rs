//! A wrapper that makes omnipaxos cloneable and serialisable. omnipaxos is neither, but it is deterministic, so
//! replaying the same calls from the same initial state rebuilds the same instance.
//!
//! An epoch has few calls, because its entries are bounded. Only ticks and election heartbeats continue for as long as
//! the epoch lasts, so they are stored as counts. This loses nothing: a heartbeat request changes no state, a reply
//! counts only for the round that it names, and only the set of a round's replies is evaluated, at the end of the
//! round.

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

/// The length of an omnipaxos election round, in ticks. The controller normally triggers elections with `campaign`;
/// these rounds are the fallback.
const ROUND_TICKS: u64 = 20;
/// The number of ticks after which omnipaxos resends an unanswered message. The channel loses nothing while it is
/// connected, and a duplicate `Prepare` gets a second response, which restarts the synchronisation and discards its
/// progress. The interval is therefore longer than a round takes on the slowest adequate serial line.
const RESEND_TICKS: u64 = 10;
/// The initial capacity of the outgoing message buffer. The default of omnipaxos is tens of thousands.
const OUTGOING_CAPACITY: usize = 64;
/// The number of calls and entries in one epoch beyond which the history is dropped: about 4 MB. Only peers that
/// reconnect endlessly reach it. The instance then cannot be serialised until the next epoch.
const MAX_HISTORY_SIZE: usize = 16_384;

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
    pub voters: u64,
    /// The number of the epoch.
    pub number: u64,
    pub log: EpochLog,
}

/// The serialised form of [`Paxos`].
#[derive(Serialize, Deserialize)]
struct SerializedPaxos<B, H> {
    beginning: B,
    history: H,
}

/// All calls made to an instance, in an order that has the same effect when replayed.
#[derive(Clone, Default, Serialize, Deserialize)]
struct CallHistory {
    calls: Vec<Arc<Call>>,
    /// The number of calls plus the entries that they carry.
    size: usize,
    /// The number of completed election rounds.
    rounds: u64,
    /// The number of ticks in the current round.
    ticks: u64,
    /// The replies of the current round that are not in `calls` yet.
    replies: Vec<ElectionReply>,
    /// The number of ticks in the current round whose messages were collected, and that are not in `calls` yet.
    quiet: u64,
    /// True if there is a tick whose messages have not been collected. It is not in `calls` yet.
    pending: bool,
    /// True if part of the current round is already in `calls`.
    mixed: bool,
}

/// A heartbeat reply without the number of its round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct ElectionReply {
    ballot: Ballot,
    leader: Ballot,
    happy: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Call {
    /// A number of complete election rounds that had these replies and no other calls.
    Rounds(Vec<ElectionReply>, u64),
    /// Replies received in the current round.
    Replies(Vec<ElectionReply>),
    /// A number of ticks, each followed by collecting the outgoing messages.
    Quiet(u64),
    Tick,
    Receive(Box<Message<LogItem>>),
    Append(LogItem),
    Lead,
    Reconnected(u64),
    Reconfigure(u32, Vec<u8>),
    Take,
}

impl Paxos {
    /// Creates an instance from its initial state.
    pub(crate) fn new(init: PaxosInit) -> Paxos {
        let journal = init.log.journal();
        let cluster = ClusterConfig {
            configuration_id: init.number as u32,
            nodes: (1..=init.voters).collect(),
            flexible_quorum: None,
        };
        let server = ServerConfig {
            pid: init.pid,
            election_tick_timeout: ROUND_TICKS,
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
            Err(error) => unreachable!("omnipaxos refused {} voters: {error}", init.voters),
        }
    }

    fn instance(&self) -> &OmniPaxos<LogItem, EpochLog> {
        self.instance.get_or_init(|| {
            let replayed = Paxos::replay(self.init.clone(), self.history.clone().unwrap_or_default());
            replayed.instance.into_inner().unwrap_or_else(|| unreachable!("what is made again lives"))
        })
    }

    fn instance_mut(&mut self) -> &mut OmniPaxos<LogItem, EpochLog> {
        self.instance();
        self.instance.get_mut().unwrap_or_else(|| unreachable!("it was made a line before"))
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
        self.record(CallHistory::tick);
    }

    pub(crate) fn handle_incoming(&mut self, message: Message<LogItem>) {
        let configuration = self.init.number as u32;
        self.record(|history| history.receive(&message, configuration));
        self.instance_mut().handle_incoming(message);
    }

    /// Proposes an entry. Returns true if omnipaxos accepted the proposal.
    pub(crate) fn append(&mut self, item: LogItem) -> bool {
        self.record(|history| history.record_call(1, Call::Append(item.clone())));
        self.instance_mut().append(item).is_ok()
    }

    pub(crate) fn try_become_leader(&mut self) {
        self.record(|history| history.record_call(1, Call::Lead));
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
        self.record(|history| history.record_call(1, Call::Reconnected(pid)));
        self.instance_mut().reconnected(pid);
    }

    /// Proposes the end of the epoch. omnipaxos refuses only if another stop-sign is pending, which serves just as
    /// well.
    pub(crate) fn reconfigure(&mut self, number: u32, metadata: Vec<u8>) {
        self.record(|history| history.record_call(1, Call::Reconfigure(number, metadata.clone())));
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
        self.record(|history| history.drain_outgoing(has_log_messages));
        self.may_have_outgoing = false;
        messages.append(&mut self.outgoing);
    }

    pub(crate) fn accepted_idx(&self) -> usize {
        self.instance().get_accepted_idx()
    }

    /// Returns the number of decided entries. A decided stop-sign counts as one more.
    pub(crate) fn decided(&self) -> usize {
        self.instance().get_decided_idx()
    }

    pub(crate) fn current_leader(&self) -> Option<(u64, bool)> {
        self.instance().get_current_leader()
    }

    pub(crate) fn is_reconfigured(&self) -> Option<StopSign> {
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

    fn record(&mut self, update: impl FnOnce(&mut CallHistory)) {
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
                Call::Rounds(replies, times) => {
                    for _ in 0..*times {
                        paxos.replay_replies(replies, ticks);
                        paxos.replay_quiet_ticks(ROUND_TICKS, &mut ticks);
                    }
                }
                Call::Replies(replies) => paxos.replay_replies(replies, ticks),
                Call::Quiet(times) => paxos.replay_quiet_ticks(*times, &mut ticks),
                Call::Tick => paxos.replay_tick(&mut ticks),
                Call::Receive(message) => paxos.instance_mut().handle_incoming((**message).clone()),
                Call::Append(item) => drop(paxos.append(item.clone())),
                Call::Lead => paxos.try_become_leader(),
                Call::Reconnected(pid) => paxos.reconnected(*pid),
                Call::Reconfigure(number, metadata) => paxos.reconfigure(*number, metadata.clone()),
                Call::Take => paxos.discard_messages(),
            }
        }

        paxos.replay_replies(&history.replies, ticks);
        paxos.replay_quiet_ticks(history.quiet, &mut ticks);
        if history.pending {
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
            let reply = HeartbeatReply { round: (ticks / ROUND_TICKS + 1) as u32, ballot, leader, happy };
            let message = BLEMessage { from: ballot.pid, to: self.init.pid, msg: HeartbeatMsg::Reply(reply) };
            self.instance_mut().handle_incoming(Message::BLE(message));
        }
    }

    fn replay_quiet_ticks(&mut self, times: u64, ticks: &mut u64) {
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
        let Some(history) = self.history.clone() else { unreachable!("whoever clones asks `is_at_rest` first") };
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
    fn tick(&mut self) {
        if self.pending {
            self.flush_round();
        }
        self.pending = true;
        self.ticks += 1;
    }

    fn drain_outgoing(&mut self, has_log_messages: bool) {
        if self.pending {
            self.pending = false;
            self.quiet += 1;
            if self.ticks == ROUND_TICKS {
                self.end_round();
            }
        } else if has_log_messages {
            self.record_call(1, Call::Take);
        }
    }

    fn receive(&mut self, message: &Message<LogItem>, configuration: u32) {
        match message {
            Message::BLE(BLEMessage { msg: HeartbeatMsg::Request(_), .. }) => {}
            Message::BLE(BLEMessage { msg: HeartbeatMsg::Reply(reply), .. }) => {
                if self.pending {
                    self.flush_round();
                }
                let HeartbeatReply { round, ballot, leader, happy } = reply.clone();
                if u64::from(round) == self.rounds + 1 && ballot.config_id == configuration {
                    self.replies.push(ElectionReply { ballot, leader, happy });
                }
            }
            Message::SequencePaxos(inner) => {
                self.record_call(1 + count_entries(inner), Call::Receive(Box::new(message.clone())))
            }
        }
    }

    fn record_call(&mut self, size: usize, call: Call) {
        self.flush_round();
        self.mixed = self.ticks > 0;
        self.push(size, call);
    }

    fn push(&mut self, size: usize, call: Call) {
        self.size += size;
        self.calls.push(call.into());
    }

    /// Moves the buffered replies and ticks of the current round into `calls`.
    fn flush_round(&mut self) {
        if !self.replies.is_empty() {
            let replies = std::mem::take(&mut self.replies);
            self.push(1 + replies.len(), Call::Replies(replies));
            self.mixed = true;
        }
        if self.quiet > 0 {
            let quiet = std::mem::take(&mut self.quiet);
            self.push(1, Call::Quiet(quiet));
            self.mixed = true;
        }
        if std::mem::take(&mut self.pending) {
            self.push(1, Call::Tick);
            self.mixed = true;
        }
        if self.ticks == ROUND_TICKS {
            self.next_round();
        }
    }

    fn end_round(&mut self) {
        if self.mixed || self.quiet != ROUND_TICKS {
            return self.flush_round();
        }

        self.quiet = 0;
        self.replies.sort();
        let replies = std::mem::take(&mut self.replies);
        match self.calls.last_mut().map(Arc::make_mut) {
            Some(Call::Rounds(last, times)) if *last == replies => *times += 1,
            _ => self.push(1 + replies.len(), Call::Rounds(replies, 1)),
        }
        self.next_round();
    }

    fn next_round(&mut self) {
        self.rounds += 1;
        self.ticks = 0;
        self.mixed = false;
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
        SerializedPaxos { beginning: &self.init, history }.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Paxos {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Paxos, D::Error> {
        let serialized = SerializedPaxos::<PaxosInit, CallHistory>::deserialize(deserializer)?;
        if serialized.beginning.pid == 0
            || serialized.beginning.pid > serialized.beginning.voters
            || serialized.beginning.voters < 2
        {
            return Err(serde::de::Error::custom("no such voter"));
        }
        Ok(Paxos::replay(serialized.beginning, serialized.history))
    }
}
