//! The node's own history: every event with its cause, bounded, the source of timeline and `hearth why`.

use crate::{Event, EventId, Severity};
use hearth_control::EventAssignment;
use hearth_types::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// Events that are kept: at the usual 20 a takeover about 200 takeovers, 1 MB at most.
const EVENTS_MAX: usize = 4096;
/// Steps of a chain that an explanation shows.
const CHAIN_MAX: usize = 64;

/// Events about a resource that follow from what was last said of it.
const FOLLOWS: [&str; 6] = ["resource-", "address-", "start-", "stop-", "monitor-", "probe-"];

/// What fails and what people have ordered are facts like what comes from outside: groups move for them.
const FACTS: [&str; 8] = [
    "node-hindered",
    "monitor-failed",
    "start-failed",
    "stop-failed",
    "move-requested",
    "failback-requested",
    "resources-changed",
    "failures-cleared",
];

/// The way from the silence of a node to what frees its groups. Each step follows from the one before, and is a fact.
pub(crate) const LOSS: [&str; 9] = [
    "node-died",
    "fence-ordered",
    "fenced-in-part",
    "node-fenced",
    "permit",
    "node-lost",
    "fence-counts",
    "lease-proven",
    "watchdog-proven",
];

/// Events of this incarnation, oldest first.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct EventLog {
    events: VecDeque<Arc<Event>>,
    next: u64,
    /// Newest event of each subject: the default cause of the next one.
    latest: BTreeMap<String, EventId>,
    /// The newest of [`LOSS`] of each node that has not been heard since.
    #[serde(default)]
    losses: BTreeMap<String, EventId>,
    /// The newest fact from outside.
    fact: Option<EventId>,
    /// What is being worked on: the cause of everything that is noted meanwhile.
    cause: Option<EventId>,
    /// Events that were not handed out yet.
    fresh: Vec<Event>,
}

impl EventLog {
    /// Notes an event whose cause is what is being worked on.
    pub(crate) fn note(
        &mut self,
        now: Timestamp,
        severity: Severity,
        name: &str,
        subject: impl ToString,
        text: String,
    ) -> EventId {
        let subject = subject.to_string();
        self.next += 1;
        let id = EventId(self.next);
        let is_loss = LOSS.contains(&name);
        let before = match name {
            "node-appeared" | "node-admitted" => self.losses.remove(&subject).and(None),
            _ if is_loss => self.losses.insert(subject.clone(), id).filter(|_| name != "node-died"),
            _ => None,
        };
        // A failure of something that was running has no cause in the history.
        let current = self.cause.filter(|_| name != "monitor-failed");
        let cause = before.or(current).or_else(|| match name {
            "monitor-failed" => None,
            // A decision about a group follows from the newest fact, what is done from what was decided.
            _ if name.starts_with("group-") => self.fact,
            _ if FOLLOWS.iter().any(|prefix| name.starts_with(prefix)) => {
                self.latest.get(&subject).copied().filter(|id| !self.ends_chain(*id)).or(self.fact)
            }
            _ => None,
        });
        let event = Event {
            id,
            at: now,
            cause,
            severity,
            name: name.to_owned(),
            subject: subject.clone(),
            text,
            assignment: None,
        };
        if self.events.len() == EVENTS_MAX {
            self.events.pop_front();
        }
        if self.latest.len() > EVENTS_MAX {
            self.latest.clear();
        }
        self.latest.insert(subject, id);
        if is_loss || FACTS.contains(&name) {
            self.fact = Some(id);
        }
        self.events.push_back(event.clone().into());
        self.fresh.push(event);
        id
    }

    /// Returns true for an event after which its resource is at rest, so that the next event begins another chain of causes.
    fn ends_chain(&self, id: EventId) -> bool {
        let event = self.events.get(self.events.partition_point(|event| event.id < id)).filter(|event| event.id == id);
        event.is_none_or(|event| matches!(&*event.name, "resource-started" | "resource-found" | "resource-adopted"))
    }

    /// Attaches an assignment to the event that was just noted.
    pub(crate) fn attach(&mut self, assignment: EventAssignment) {
        if let (Some(fresh), Some(kept)) = (self.fresh.last_mut(), self.events.back_mut()) {
            fresh.assignment = Some(Box::new(assignment));
            *kept = Arc::new(fresh.clone());
        }
    }

    /// Notes an event and makes it the cause of what follows.
    pub(crate) fn record_cause(
        &mut self,
        now: Timestamp,
        severity: Severity,
        name: &str,
        subject: impl ToString,
        text: String,
    ) -> EventId {
        let id = self.note(now, severity, name, subject, text);
        self.cause = Some(id);
        self.fact = Some(id);
        id
    }

    /// What follows has this cause; none: that of its subject.
    pub(crate) fn set_cause(&mut self, cause: Option<EventId>) -> Option<EventId> {
        std::mem::replace(&mut self.cause, cause)
    }

    /// The newest event of a subject.
    pub(crate) fn latest_of(&self, subject: &str) -> Option<EventId> {
        self.latest.get(subject).copied()
    }

    /// Number of the newest event.
    pub(crate) fn newest(&self) -> u64 {
        self.next
    }

    /// Events that were not handed out yet, oldest first.
    pub(crate) fn take_fresh(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.fresh)
    }

    /// Whether there are any.
    pub(crate) fn has_fresh(&self) -> bool {
        !self.fresh.is_empty()
    }

    /// Events of a subject, or all; the newest `last`, oldest first.
    pub(crate) fn select(&self, subject: Option<&str>, last: Option<usize>) -> Vec<Event> {
        let matching = self.events.iter().filter(|event| subject.is_none_or(|subject| event.subject == subject));
        let all: Vec<&Arc<Event>> = matching.collect();
        let skip = last.map_or(0, |last| all.len().saturating_sub(last));
        all[skip..].iter().map(|event| Event::clone(event)).collect()
    }

    /// Events of a subject, or all, that are newer than that number, oldest first.
    pub(crate) fn since(&self, subject: Option<&str>, told: u64) -> impl Iterator<Item = &Event> {
        let from = self.events.partition_point(|event| event.id.0 <= told);
        let newer = self.events.range(from..).map(|event| &**event);
        newer.filter(move |event| subject.is_none_or(|subject| event.subject == subject))
    }

    /// How many events were forgotten.
    pub(crate) fn dropped(&self) -> u64 {
        self.next - self.events.len() as u64
    }

    /// The events that led to the newest one of these subjects, and those subjects' own newest, oldest first.
    pub(crate) fn chain(&self, subjects: &[&str]) -> Vec<Event> {
        let mut wanted: Vec<EventId> = self
            .events
            .iter()
            .filter(|event| subjects.contains(&event.subject.as_str()))
            .map(|event| event.id)
            .collect();
        let keep = wanted.len().saturating_sub(CHAIN_MAX / 4);
        wanted.drain(..keep);
        let mut next = wanted.clone();
        while let Some(id) = next.pop() {
            let cause = self.find(id).and_then(|event| event.cause);
            if let Some(cause) = cause.filter(|cause| !wanted.contains(cause) && wanted.len() < CHAIN_MAX) {
                wanted.push(cause);
                next.push(cause);
            }
        }
        wanted.sort();
        wanted.iter().filter_map(|id| self.find(*id)).map(|event| Event::clone(event)).collect()
    }

    fn find(&self, id: EventId) -> Option<&Arc<Event>> {
        let oldest = self.events.front()?.id.0;
        self.events.get(id.0.checked_sub(oldest)? as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: a group that moved because its service failed, or because somebody wanted it, is said to have moved because a node
    /// was heard.
    #[test]
    fn a_group_moves_for_what_failed_or_was_ordered_last() {
        let mut log = EventLog::default();
        let text = String::new;
        log.record_cause(Timestamp::ZERO, Severity::Info, "node-appeared", "b", text());
        log.set_cause(None);
        for (name, subject) in [("start-failed", "web"), ("move-requested", "record")] {
            let fact = log.note(Timestamp::ZERO, Severity::Info, name, subject, text());
            log.note(Timestamp::ZERO, Severity::Info, "group-assigned", "10.0.0.50", text());
            let moved = log.take_fresh().pop().expect("an event");
            assert_eq!(moved.cause, Some(fact), "{name}");
        }
    }

    /// Harm: `hearth why` ends at the fence, and does not say what that was for.
    #[test]
    fn a_takeover_leads_back_to_the_silence_of_the_node() {
        let mut log = EventLog::default();
        let names = ["node-died", "fence-ordered", "node-fenced", "fence-counts"];
        for (name, subject) in [("node-lost", "a"), ("node-appeared", "a")].into_iter().chain(names.map(|it| (it, "a")))
        {
            log.note(Timestamp::ZERO, Severity::Info, name, subject, String::new());
            log.note(Timestamp::ZERO, Severity::Info, "link-died", "a", String::new());
        }
        log.note(Timestamp::ZERO, Severity::Info, "group-assigned", "web", String::new());
        let chain: Vec<String> = log.chain(&["web"]).into_iter().map(|event| event.name).collect();
        assert_eq!(chain, [&names[..], &["group-assigned"]].concat());
    }
}
