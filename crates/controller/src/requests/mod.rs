//! Orders of people under way: they are said to the DC until the record shows them, and whoever waits hears how they ended.

pub(crate) mod names;
mod outcomes;
pub(crate) mod overrides;

use crate::Severity;
use crate::agreement::{Agreement, REPEAT};
use crate::cluster::Cluster;
use crate::effects::{Effects, refused};
use crate::requests::outcomes::{Outcomes, outcome};
use hearth_cib::{Entry, Override, Rejection, RequestId};
use hearth_control::{Reply, TimelineEvent, Which};
use hearth_scheduler::Alive;
use hearth_types::{GroupId, GroupSpec, Index, NodeName, Timestamp};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Orders that may wait at once; more are refused. Each is a person at a terminal.
const WAITING_MAX: usize = 64;
/// Shortest time between two status lines of one watcher.
const WATCH_PERIOD: Duration = Duration::from_millis(100);

/// An order under way.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Pending {
    token: u64,
    pub since: Timestamp,
    pub request: RequestId,
    entry: Entry,
    repeat_at: Timestamp,
    pub groups: Vec<GroupId>,
    pub goal: Goal,
    pub wait: bool,
    /// What has become of its groups so far.
    #[serde(skip)]
    pub outcomes: Outcomes,
}

impl Pending {
    fn ends_maintenance(&self) -> bool {
        matches!(self.entry, Entry::Maintain { begins: false, .. })
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Goal {
    To(NodeName),
    AwayFrom(NodeName),
    Home,
    Applied,
    /// That node counts as off.
    Off(NodeName),
    /// That node is not quarantined any more.
    Released(NodeName),
    /// This is said once it is applied.
    Said(String),
    /// A change of the overrides has taken effect. `checked` is the last entry at which it had not.
    Overridden {
        change: Override,
        checked: Option<Index>,
    },
}

/// Orders under way and people who watch.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Requests {
    number: u64,
    pending: Vec<Pending>,
    watchers: Vec<u64>,
    watched_at: Timestamp,
    watch_due: bool,
    followers: Vec<Follower>,
    /// The newest event that those who watch were told of.
    seen: u64,
    /// The newest change of the record that was made in this run.
    changed: Option<Index>,
    last_change_at: Option<Timestamp>,
    /// What was asked of a witness a moment ago.
    #[serde(default)]
    early: Vec<Early>,
}

/// A takeover asked of a node that is a witness by the record. A reload elsewhere may just have made it a node, and the record
/// here does not know yet: it is refused when that had time to arrive.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Early {
    pub token: u64,
    pub which: Which,
    pub wait: bool,
    pub by: String,
    pub until: Timestamp,
}

/// Somebody who is told every new event, or every new one about a subject.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Follower {
    token: u64,
    subject: Option<String>,
    /// The newest event that was there when it was told last.
    told: u64,
}

impl Requests {
    pub(crate) fn next_deadline(&self) -> Option<Timestamp> {
        let watch = (self.watch_due && !self.watchers.is_empty()).then(|| self.watched_at + WATCH_PERIOD);
        let repeat = self.pending.iter().map(|pending| pending.repeat_at).min();
        let early = self.early.iter().map(|early| early.until).min();
        watch.into_iter().chain(repeat).chain(early).min()
    }

    /// Whether somebody has ended a maintenance, and the record does not know yet.
    pub(crate) fn ends_maintenance(&self) -> bool {
        self.pending.iter().any(Pending::ends_maintenance)
    }

    /// Whether nobody waits for an answer, and the newest event is no news to who would watch.
    pub(crate) fn rests(&self, newest: u64) -> bool {
        let nobody = self.pending.is_empty() && self.watchers.is_empty() && self.followers.is_empty();
        nobody && self.early.is_empty() && !self.watch_due && self.seen == newest
    }
}

/// What somebody wants to be decided.
pub(crate) struct Wish {
    pub request: RequestId,
    pub entry: Entry,
    pub groups: Vec<GroupId>,
    pub goal: Goal,
    /// Whether the answer comes only when it is done.
    pub wait: bool,
    /// How the timeline tells of it: how grave it is, its name, its subject and the text.
    pub told: Option<(Severity, &'static str, String, String)>,
}

impl Wish {
    /// Of no group, and answered when it is applied.
    pub(crate) fn new(request: RequestId, entry: Entry, goal: Goal) -> Wish {
        Wish { request, entry, groups: Vec::new(), goal, wait: true, told: None }
    }

    /// Told as an order about `subject`.
    pub(crate) fn told(self, subject: impl ToString, what: &str) -> Wish {
        Wish {
            told: Some((
                Severity::Info,
                "ordered",
                subject.to_string(),
                format!("Command accepted: {}.", describe_command(what)),
            )),
            ..self
        }
    }
}

impl Requests {
    pub(crate) fn next_request(&mut self, cluster: &Cluster) -> RequestId {
        self.number += 1;
        RequestId { origin: cluster.local().clone(), incarnation: cluster.incarnation(), number: self.number }
    }

    /// An entry was applied that is a change to people.
    pub(crate) fn note_record_change(&mut self, now: Timestamp, index: Index) {
        self.changed = Some(index);
        self.last_change_at = Some(now);
    }

    /// When that change was made; none: before this run, or nobody here saw it.
    pub(crate) fn changed_at(&self, index: Index) -> Option<Timestamp> {
        self.last_change_at.filter(|_| self.changed == Some(index))
    }

    /// Whether nobody is fenced but by order of a person: there is nothing that a fence would save, as in Pacemaker. Somebody
    /// who has ended the maintenance here need not wait for the record.
    pub(crate) fn fences_rest(&self, cluster: &Cluster) -> bool {
        cluster.rests_all() && !self.ends_maintenance()
    }

    /// Has it decided, and answers when that has come to its end.
    pub(crate) fn order(
        &mut self,
        cluster: &mut Cluster,
        agreement: &mut Agreement,
        fx: &mut Effects,
        now: Timestamp,
        token: u64,
        wish: Wish,
    ) {
        if let Some((severity, name, subject, text)) = wish.told {
            fx.events.record_cause(now, severity, name, subject, text);
        }
        if self.pending.len() >= WAITING_MAX {
            return fx.reply(token, refused("too many commands are waiting already".to_owned(), None, false), false);
        }
        agreement.submit(cluster, vec![wish.entry.clone()]);
        self.pending.push(Pending {
            token,
            since: now,
            request: wish.request,
            entry: wish.entry,
            repeat_at: now + agreement.repeat_to_dc_after(cluster, REPEAT),
            groups: wish.groups,
            goal: wish.goal,
            wait: wish.wait,
            outcomes: Outcomes::default(),
        });
    }

    /// Answers those whose orders have come to their end, and says again what the record does not show.
    pub(crate) fn answer(
        &mut self,
        cluster: &mut Cluster,
        agreement: &mut Agreement,
        fx: &mut Effects,
        now: Timestamp,
        alive: impl Fn(&Cluster) -> Alive,
    ) {
        for mut order in std::mem::take(&mut self.pending) {
            if let Some(answer) = outcome(cluster, now, &mut order, || alive(cluster)) {
                fx.reply(order.token, answer, false);
                continue;
            }
            if now >= order.repeat_at {
                order.repeat_at = now + agreement.repeat_to_dc_after(cluster, REPEAT);
                if !is_applied(cluster, &order.request) {
                    if let Some(reply) = refuse_if_obsolete(cluster, &order.entry) {
                        fx.reply(order.token, reply, false);
                        continue;
                    }
                    agreement.submit(cluster, vec![order.entry.clone()]);
                }
            }
            self.pending.push(order);
        }
    }

    /// Somebody is sent the state whenever something has happened.
    pub(crate) fn watch(&mut self, token: u64) {
        self.watchers.push(token);
    }

    /// Somebody is told every new event about that subject, or about any.
    pub(crate) fn follow(&mut self, token: u64, subject: Option<String>, told: u64) {
        self.followers.push(Follower { token, subject, told });
    }

    /// Tells those who follow the timeline what is new. Gives to whom the state is to be sent now.
    pub(crate) fn tell_followers(&mut self, fx: &mut Effects, now: Timestamp) -> Vec<u64> {
        let newest = fx.events.newest();
        if newest != self.seen {
            self.watch_due = true;
            self.seen = newest;
        }
        for follower in self.followers.iter_mut().filter(|follower| follower.told != newest) {
            let told = std::mem::replace(&mut follower.told, newest);
            let events: Vec<TimelineEvent> =
                fx.events.since(follower.subject.as_deref(), told).map(Into::into).collect();
            if !events.is_empty() {
                let dropped = fx.events.dropped();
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

    /// Whoever waited is gone; what was ordered goes on.
    pub(crate) fn forget(&mut self, token: u64) {
        self.watchers.retain(|known| *known != token);
        self.followers.retain(|follower| follower.token != token);
        // A maintenance that was to end goes on being told: a fence may have to come first.
        self.pending.retain(|pending| pending.token != token || pending.ends_maintenance());
        self.early.retain(|early| early.token != token);
    }

    /// Keeps a command that came too early, to be tried again with the next input.
    pub(crate) fn defer(&mut self, command: Early) {
        self.early.push(command);
    }

    /// Removes and returns the deferred commands.
    pub(crate) fn take_deferred(&mut self) -> Vec<Early> {
        std::mem::take(&mut self.early)
    }
}

/// Returns the displayed form of `COMMAND by USER`, which is the form that the cluster state stores.
fn describe_command(stored: &str) -> String {
    stored.replacen(" by ", ", requested by ", 1)
}

/// Returns the refusal of a command that names something which was removed meanwhile. The DC would never accept its entry.
fn refuse_if_obsolete(cluster: &Cluster, entry: &Entry) -> Option<Reply> {
    let mut record = cluster.ledger().record()?.clone();
    let name = match record.apply(record.applied.next(), entry).err()? {
        Rejection::UnknownGroup { group } => group.to_string(),
        Rejection::UnknownNode { node } => node.to_string(),
        Rejection::UnknownResource { resource } => resource.to_string(),
        _ => return None,
    };
    let reason = format!("{name} was removed from the configuration before this command took effect");
    Some(refused(reason, Some("check `hearth status`, then run the command again"), false))
}

pub(crate) fn is_applied(cluster: &Cluster, request: &RequestId) -> bool {
    let applied = cluster.ledger().record().and_then(|record| record.requests.get(&request.origin));
    applied.is_some_and(|(incarnation, number)| *incarnation == request.incarnation && *number >= request.number)
}

/// Returns the commands of this epoch that a merge does not restore (R-LEDGER-6).
pub(crate) fn requests_of_this_epoch(cluster: &Cluster) -> Vec<String> {
    let forced = cluster.ledger().record().is_some_and(|record| record.permit.is_some());
    if !forced {
        return Vec::new();
    }
    let name = |entry: &Entry| match entry {
        Entry::Move { by, groups, .. } => {
            let names: Vec<&str> = groups.iter().map(GroupId::as_str).collect();
            Some(format!("{by} of {}", names.join(", ")))
        }
        Entry::Failback { by, .. } => Some(by.clone()),
        Entry::Override { change: change @ Override::Restart(_), by, .. } => Some(format!("{change} by {by}")),
        Entry::Clear { request, .. } => Some(format!("clear {request}")),
        _ => None,
    };
    cluster.ledger().entries().flat_map(Entry::parts).filter_map(name).collect()
}

impl Goal {
    pub(crate) fn is_met_by(&self, node: &NodeName, group: Option<&GroupSpec>) -> bool {
        match self {
            Goal::To(to) => node == to,
            Goal::AwayFrom(from) => node != from,
            Goal::Home => group.is_some_and(|group| group.preferred.first() == Some(node)),
            Goal::Applied | Goal::Off(_) | Goal::Released(_) | Goal::Said(_) | Goal::Overridden { .. } => true,
        }
    }
}
