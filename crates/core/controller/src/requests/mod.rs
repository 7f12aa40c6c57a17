//! Tracks the operators' commands in progress. Each is sent to the DC until the cluster state reflects it, and the
//! waiting client then gets the result.

pub(crate) mod names;
mod outcomes;
pub(crate) mod overrides;

use crate::Severity;
use crate::agreement::{Agreement, RETRY_INTERVAL};
use crate::cluster::Cluster;
use crate::context::ContextMut;
use crate::effects::{Effects, refused};
use crate::requests::outcomes::{GroupOutcomes, command_outcome};
use hearth_api::{GroupSelector, Reply, TimelineEvent};
use hearth_cib::{Entry, Override, Rejection, RequestId};
use hearth_scheduler::LiveView;
use hearth_types::{GroupId, GroupSpec, Index, NodeName, Timestamp};
use serde::{Deserialize, Serialize};
use std::fmt::Display;
use std::time::Duration;

/// The most commands that may be pending at once. Further ones are refused. Each usually has an operator waiting at a
/// terminal.
const MAX_PENDING_COMMANDS: usize = 64;
/// The shortest time between two status updates for a watcher.
const WATCH_PERIOD: Duration = Duration::from_millis(100);

/// A command that has been submitted and has not completed yet.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct PendingCommand {
    token: u64,
    pub since: Timestamp,
    pub request: RequestId,
    entry: Entry,
    retry_at: Timestamp,
    pub groups: Vec<GroupId>,
    pub goal: CommandGoal,
    pub wait: bool,
    /// The progress of the command's groups.
    #[serde(skip)]
    pub outcomes: GroupOutcomes,
}

impl PendingCommand {
    fn ends_maintenance(&self) -> bool {
        matches!(self.entry, Entry::Maintain { is_enabled: false, .. })
    }
}

/// The condition under which a command is complete.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum CommandGoal {
    /// The groups are running on this node.
    To(NodeName),
    /// The groups are running on any node but this one.
    AwayFrom(NodeName),
    /// Each group is running on its preferred node.
    Preferred,
    /// The entry that clears failures is applied.
    Applied,
    /// The node is confirmed off.
    Off(NodeName),
    /// The node is no longer quarantined.
    Released(NodeName),
    /// The entry is applied. The string is the text of the reply.
    Message(String),
    /// A change of the overrides has taken effect. `checked` is the last entry at which it had not, and `began` the first.
    Overridden {
        change: Override,
        began: Option<Index>,
        checked: Option<Index>,
        /// The reason for which the DC has undone a drain.
        undo_reason: Option<String>,
    },
}

/// The pending commands, and the clients that follow the status or the timeline.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Requests {
    last_request_number: u64,
    pending: Vec<PendingCommand>,
    watchers: Vec<u64>,
    watched_at: Timestamp,
    watch_due: bool,
    followers: Vec<TimelineFollower>,
    /// The newest event for which a status update has been scheduled.
    last_seen_event: u64,
    /// The index of the newest change to the cluster state that this incarnation has applied.
    last_change_index: Option<Index>,
    last_change_at: Option<Timestamp>,
    /// The takeover commands that this node has recently received while it was a witness.
    deferred: Vec<DeferredTakeover>,
}

/// A takeover command for a node that is a witness according to the cluster state.
///
/// A reload on another node may just have made it an ordinary node. The command is refused only after that change has
/// had time to arrive.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct DeferredTakeover {
    pub token: u64,
    pub which: GroupSelector,
    pub wait: bool,
    pub by: String,
    pub deadline: Timestamp,
}

/// A client that receives every new event, optionally only about one subject.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct TimelineFollower {
    token: u64,
    subject: Option<String>,
    /// The newest event at the time of the client's last update.
    last_event: u64,
}

impl Requests {
    pub(crate) fn next_deadline(&self) -> Option<Timestamp> {
        let watch = (self.watch_due && !self.watchers.is_empty()).then(|| self.watched_at + WATCH_PERIOD);
        let retry = self.pending.iter().map(|pending| pending.retry_at).min();
        let deferred = self.deferred.iter().map(|deferred| deferred.deadline).min();
        watch.into_iter().chain(retry).chain(deferred).min()
    }

    /// Returns true if a pending command ends a maintenance, which the cluster state may not reflect yet.
    pub(crate) fn ends_maintenance(&self) -> bool {
        self.pending.iter().any(PendingCommand::ends_maintenance)
    }

    /// Returns true if no client is waiting, and the event `newest` has already been processed.
    pub(crate) fn is_idle(&self, newest: u64) -> bool {
        let has_no_clients = self.pending.is_empty() && self.watchers.is_empty() && self.followers.is_empty();
        has_no_clients && self.deferred.is_empty() && !self.watch_due && self.last_seen_event == newest
    }
}

/// The log entry that carries out an operator's command, with the condition for its completion.
pub(crate) struct CommandProposal {
    pub request: RequestId,
    pub entry: Entry,
    pub groups: Vec<GroupId>,
    pub goal: CommandGoal,
    /// True if the reply waits until the goal is met.
    pub wait: bool,
    /// The event for the timeline: its severity, name, subject and text.
    pub event: Option<(Severity, &'static str, String, String)>,
}

impl CommandProposal {
    /// Creates a proposal that concerns no group, and is answered once it is applied.
    pub(crate) fn new(request: RequestId, entry: Entry, goal: CommandGoal) -> CommandProposal {
        CommandProposal { request, entry, groups: Vec::new(), goal, wait: true, event: None }
    }

    /// Adds the timeline event that reports `command` as accepted for `subject`.
    pub(crate) fn with_event(self, subject: impl ToString, command: impl Display, requester: &str) -> CommandProposal {
        CommandProposal {
            event: Some((
                Severity::Info,
                "ordered",
                subject.to_string(),
                format!("Command accepted: {command}, requested by {requester}."),
            )),
            ..self
        }
    }
}

impl Requests {
    pub(crate) fn next_request(&mut self, cluster: &Cluster) -> RequestId {
        self.last_request_number += 1;
        RequestId {
            origin: cluster.local().clone(),
            incarnation: cluster.incarnation(),
            number: self.last_request_number,
        }
    }

    /// Records that an entry was applied that counts as a change for the operator.
    pub(crate) fn note_state_change(&mut self, now: Timestamp, index: Index) {
        self.last_change_index = Some(index);
        self.last_change_at = Some(now);
    }

    /// Returns when the change at `index` was applied, or `None` unless it is the newest change that this incarnation
    /// has seen.
    pub(crate) fn changed_at(&self, index: Index) -> Option<Timestamp> {
        self.last_change_at.filter(|_| self.last_change_index == Some(index))
    }

    /// Returns true if nodes are fenced only on an operator's command, because the whole cluster is in maintenance. As
    /// in Pacemaker, a fence would save nothing then. A local command that ends the maintenance counts even before it
    /// is decided.
    pub(crate) fn is_fencing_suspended(&self, cluster: &Cluster) -> bool {
        cluster.is_all_in_maintenance() && !self.ends_maintenance()
    }

    /// Submits the entry of a command to the DC, and tracks the command until it can be answered.
    pub(crate) fn submit_command(
        &mut self,
        cx: &mut ContextMut<'_>,
        agreement: &mut Agreement,
        token: u64,
        proposal: CommandProposal,
    ) {
        let now = cx.now;
        if let Some((severity, name, subject, text)) = proposal.event {
            cx.fx.events.record_cause(now, severity, name, subject, text);
        }
        if self.pending.len() >= MAX_PENDING_COMMANDS {
            return cx.fx.reply(token, refused("too many commands are waiting already".to_owned(), None, false), false);
        }

        agreement.submit_entries(cx.cluster, vec![proposal.entry.clone()]);
        self.pending.push(PendingCommand {
            token,
            since: now,
            request: proposal.request,
            entry: proposal.entry,
            retry_at: now + agreement.dc_retry_interval(cx.cluster, RETRY_INTERVAL),
            groups: proposal.groups,
            goal: proposal.goal,
            wait: proposal.wait,
            outcomes: GroupOutcomes::default(),
        });
    }

    /// Replies to the commands that have completed, and resubmits those that the cluster state does not reflect yet.
    pub(crate) fn answer_completed(
        &mut self,
        cx: &mut ContextMut<'_>,
        agreement: &mut Agreement,
        alive: impl Fn(&Cluster) -> LiveView,
    ) {
        let now = cx.now;
        for mut command in std::mem::take(&mut self.pending) {
            if let Some(reply) = command_outcome(cx.cluster, now, &mut command, || alive(cx.cluster)) {
                cx.fx.reply(command.token, reply, false);
                continue;
            }
            if now >= command.retry_at {
                command.retry_at = now + agreement.dc_retry_interval(cx.cluster, RETRY_INTERVAL);
                if !is_request_applied(cx.cluster, &command.request) {
                    if let Some(reply) = refuse_if_obsolete(cx.cluster, &command.entry) {
                        cx.fx.reply(command.token, reply, false);
                        continue;
                    }
                    agreement.submit_entries(cx.cluster, vec![command.entry.clone()]);
                }
            }
            self.pending.push(command);
        }
    }

    /// Registers a client that receives the status after every event.
    pub(crate) fn add_status_watcher(&mut self, token: u64) {
        self.watchers.push(token);
    }

    /// Schedules a status update for the watchers, because the status has changed without an event.
    pub(crate) fn update_watchers(&mut self) {
        self.watch_due = true;
    }

    /// Registers a client that receives every event after `last_event`, optionally only about `subject`.
    pub(crate) fn add_timeline_follower(&mut self, token: u64, subject: Option<String>, last_event: u64) {
        self.followers.push(TimelineFollower { token, subject, last_event });
    }

    /// Sends new events to the clients that follow the timeline. Returns the tokens of the watchers that are due for a
    /// status update.
    pub(crate) fn update_followers(&mut self, fx: &mut Effects, now: Timestamp) -> Vec<u64> {
        let newest = fx.events.newest_event_id();
        if newest != self.last_seen_event {
            self.watch_due = true;
            self.last_seen_event = newest;
        }

        for follower in self.followers.iter_mut().filter(|follower| follower.last_event != newest) {
            let last_event = std::mem::replace(&mut follower.last_event, newest);
            let events: Vec<TimelineEvent> =
                fx.events.events_since(follower.subject.as_deref(), last_event).map(Into::into).collect();
            if !events.is_empty() {
                let dropped = fx.events.dropped_count();
                fx.reply(follower.token, Reply::Timeline { events, dropped }, true);
            }
        }

        if !self.watch_due || now.since(self.watched_at) < WATCH_PERIOD {
            return Vec::new();
        }
        self.watch_due = false;
        self.watched_at = now;
        self.watchers.clone()
    }

    /// Forgets a client that has disconnected. A command that it has submitted is not withdrawn.
    pub(crate) fn forget_client(&mut self, token: u64) {
        self.watchers.retain(|watcher| *watcher != token);
        self.followers.retain(|follower| follower.token != token);
        // A command that ends a maintenance is still resubmitted, because it may have to wait for a fence.
        self.pending.retain(|pending| pending.token != token || pending.ends_maintenance());
        self.deferred.retain(|deferred| deferred.token != token);
    }

    /// Stores a takeover command that arrived while this node was still a witness, so that it is retried with the next
    /// input.
    pub(crate) fn defer_takeover(&mut self, command: DeferredTakeover) {
        self.deferred.push(command);
    }

    /// Removes and returns the deferred commands.
    pub(crate) fn take_deferred(&mut self) -> Vec<DeferredTakeover> {
        std::mem::take(&mut self.deferred)
    }
}

/// Returns the refusal for a command whose group, resource or node has since been removed from the configuration, or whose
/// target node has been lost. The DC would accept the command's entry never, or long after the operator has given up.
fn refuse_if_obsolete(cluster: &Cluster, entry: &Entry) -> Option<Reply> {
    let mut state = cluster.cluster_state()?.clone();
    let removed = |name: &dyn Display| format!("{name} was removed from the configuration");
    let change = match state.apply(state.applied.next(), entry).err()? {
        Rejection::UnknownGroup { group } => removed(&group),
        Rejection::UnknownNode { node } => removed(&node),
        Rejection::UnknownResource { resource } => removed(&resource),
        Rejection::NotAdmitted { node, .. } | Rejection::NodeUnclean { node, .. } => {
            format!("{node} became unavailable")
        }
        _ => return None,
    };
    let reason = format!("{change} before this command took effect");
    Some(refused(reason, Some("check `hearth status`, then run the command again"), false))
}

pub(crate) fn is_request_applied(cluster: &Cluster, request: &RequestId) -> bool {
    let applied = cluster.cluster_state().and_then(|state| state.requests.get(&request.origin));
    applied.is_some_and(|(incarnation, number)| *incarnation == request.incarnation && *number >= request.number)
}

/// Returns the commands of this epoch that a merge does not restore (R-LEDGER-6).
pub(crate) fn unmergeable_commands(cluster: &Cluster) -> Vec<String> {
    let is_forced = cluster.cluster_state().is_some_and(|state| state.permit.is_some());
    if !is_forced {
        return Vec::new();
    }

    let describe = |entry: &Entry| match entry {
        Entry::Move { by, groups, .. } => {
            let names: Vec<&str> = groups.iter().map(GroupId::as_str).collect();
            Some(format!("{by} of {}", names.join(", ")))
        }
        Entry::Failback { by, .. } => Some(by.clone()),
        Entry::Override { change: change @ Override::Restart(_), by, .. } => Some(format!("{change} by {by}")),
        Entry::Clear { request, .. } => Some(format!("clear {request}")),
        _ => None,
    };
    cluster.replica().entries().flat_map(Entry::flatten_batch).filter_map(describe).collect()
}

impl CommandGoal {
    pub(crate) fn is_met_by(&self, node: &NodeName, group: Option<&GroupSpec>) -> bool {
        match self {
            CommandGoal::To(to) => node == to,
            CommandGoal::AwayFrom(from) => node != from,
            CommandGoal::Preferred => group.is_some_and(|group| group.preferred_nodes.first() == Some(node)),
            CommandGoal::Applied
            | CommandGoal::Off(_)
            | CommandGoal::Released(_)
            | CommandGoal::Message(_)
            | CommandGoal::Overridden { .. } => true,
        }
    }
}
