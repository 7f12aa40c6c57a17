//! The node's bounded history of events and their causes, which is the source of the timeline and `hearth why`.

use crate::{Event, EventId, Severity};
use hearth_api::EventAssignment;
use hearth_types::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// The most events that are kept. At the usual 20 events for a takeover, that is about 200 takeovers and at most 1 MB.
const EVENTS_MAX: usize = 4096;
/// The most events in a chain of causes that an explanation shows.
const MAX_CAUSE_CHAIN_LEN: usize = 64;

/// The prefixes of the events whose default cause is the previous event about the same resource.
const RESOURCE_EVENT_PREFIXES: [&str; 6] = ["resource-", "address-", "start-", "stop-", "monitor-", "probe-"];

/// Failures and operator commands. Like external events, they can be the reason why a group moves.
const ROOT_CAUSE_EVENTS: [&str; 9] = [
    "node-hindered",
    "monitor-failed",
    "start-failed",
    "stop-failed",
    "move-requested",
    "failback-requested",
    "resources-changed",
    "failures-cleared",
    "version-applied",
];

/// The steps from the death of a node to the release of its groups. Each step is caused by the previous one, and can be
/// the reason why a group moves.
pub(crate) const NODE_LOSS_EVENTS: [&str; 9] = [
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

/// The events of this incarnation, oldest first.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct EventLog {
    events: VecDeque<Arc<Event>>,
    last_id: u64,
    /// The newest event of each subject, which is the default cause of the next one.
    latest_by_subject: BTreeMap<String, EventId>,
    /// The newest of [`NODE_LOSS_EVENTS`] for each node that has not reappeared since.
    losses: BTreeMap<String, EventId>,
    /// The newest event that can be the reason why a group moves.
    root_cause: Option<EventId>,
    /// The event that is being handled. It is the cause of the events that are logged meanwhile.
    cause: Option<EventId>,
    /// The events that have not been emitted as outputs yet.
    unemitted: Vec<Event>,
    #[serde(skip)]
    is_muted: bool,
}

impl EventLog {
    /// Logs an event and returns its id. Its cause is the event that is being handled, or else is inferred from its
    /// name and subject.
    pub(crate) fn note(
        &mut self,
        now: Timestamp,
        severity: Severity,
        name: &str,
        subject: impl ToString,
        text: String,
    ) -> EventId {
        if self.is_muted {
            return EventId(self.last_id);
        }
        let subject = subject.to_string();
        self.last_id += 1;
        let id = EventId(self.last_id);

        let is_loss = NODE_LOSS_EVENTS.contains(&name);
        let previous_step = match name {
            "node-appeared" | "node-admitted" => self.losses.remove(&subject).and(None),
            _ if is_loss => self.losses.insert(subject.clone(), id).filter(|_| name != "node-died"),
            _ => None,
        };
        // The failure of a running resource and the appearance of a foreign address have no cause in the history.
        let is_spontaneous = matches!(name, "monitor-failed" | "address-conflict");
        let current = self.cause.filter(|_| !is_spontaneous);
        let cause = previous_step.or(current).or_else(|| match name {
            _ if is_spontaneous => None,
            // A decision about a group follows from the newest root cause, and an action on a resource follows from the
            // preceding event.
            _ if name.starts_with("group-") => self.root_cause,
            _ if RESOURCE_EVENT_PREFIXES.iter().any(|prefix| name.starts_with(prefix)) => self
                .latest_by_subject
                .get(&subject)
                .copied()
                .filter(|id| !self.ends_cause_chain(*id))
                .or(self.root_cause),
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
        if self.latest_by_subject.len() > EVENTS_MAX {
            self.latest_by_subject.clear();
        }
        self.latest_by_subject.insert(subject, id);
        if is_loss || ROOT_CAUSE_EVENTS.contains(&name) {
            self.root_cause = Some(id);
        }
        self.events.push_back(event.clone().into());
        self.unemitted.push(event);
        id
    }

    /// Sets whether new events are discarded.
    pub(crate) fn set_muted(&mut self, is_muted: bool) {
        self.is_muted = is_muted;
    }

    /// Returns true for an event after which its resource is in a steady state, so that the next event begins another
    /// chain of causes.
    fn ends_cause_chain(&self, id: EventId) -> bool {
        let event = self.events.get(self.events.partition_point(|event| event.id < id)).filter(|event| event.id == id);
        event.is_none_or(|event| matches!(&*event.name, "resource-started" | "resource-found" | "resource-adopted"))
    }

    /// Attaches a group assignment to the event that was just logged.
    pub(crate) fn attach_assignment(&mut self, assignment: EventAssignment) {
        if !self.is_muted
            && let (Some(unemitted), Some(kept)) = (self.unemitted.last_mut(), self.events.back_mut())
        {
            unemitted.assignment = Some(Box::new(assignment));
            *kept = Arc::new(unemitted.clone());
        }
    }

    /// Logs an event, and makes it the cause of the following events.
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
        self.root_cause = Some(id);
        id
    }

    /// Sets the cause of the following events, and returns the previous one. With `None`, each cause is inferred from
    /// the event's subject.
    pub(crate) fn set_cause(&mut self, cause: Option<EventId>) -> Option<EventId> {
        std::mem::replace(&mut self.cause, cause)
    }

    /// Returns the newest event about `subject`.
    pub(crate) fn latest_event_of(&self, subject: &str) -> Option<EventId> {
        self.latest_by_subject.get(subject).copied()
    }

    /// Returns the number of the newest event.
    pub(crate) fn newest_event_id(&self) -> u64 {
        self.last_id
    }

    /// Removes and returns the events that have not been emitted yet, oldest first.
    pub(crate) fn take_unemitted(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.unemitted)
    }

    /// Returns true if any event has not been emitted yet.
    pub(crate) fn has_unemitted(&self) -> bool {
        !self.unemitted.is_empty()
    }

    /// Returns the newest `last` events about `subject`, oldest first. `None` lifts the respective restriction.
    pub(crate) fn select_events(&self, subject: Option<&str>, last: Option<usize>) -> Vec<Event> {
        let matching = self.events.iter().filter(|event| subject.is_none_or(|subject| event.subject == subject));
        let all: Vec<&Arc<Event>> = matching.collect();
        let skip = last.map_or(0, |last| all.len().saturating_sub(last));
        all[skip..].iter().map(|event| Event::clone(event)).collect()
    }

    /// Returns the events after `after_id`, oldest first, optionally only those about `subject`.
    pub(crate) fn events_since(&self, subject: Option<&str>, after_id: u64) -> impl Iterator<Item = &Event> {
        let from = self.events.partition_point(|event| event.id.0 <= after_id);
        let newer = self.events.range(from..).map(|event| &**event);
        newer.filter(move |event| subject.is_none_or(|subject| event.subject == subject))
    }

    /// Returns the number of old events that were discarded.
    pub(crate) fn dropped_count(&self) -> u64 {
        self.last_id - self.events.len() as u64
    }

    /// Returns the newest events about `subjects` together with their direct and indirect causes, oldest first.
    pub(crate) fn cause_chain(&self, subjects: &[&str]) -> Vec<Event> {
        let mut chain_ids: Vec<EventId> = self
            .events
            .iter()
            .filter(|event| subjects.contains(&event.subject.as_str()))
            .map(|event| event.id)
            .collect();
        let excess = chain_ids.len().saturating_sub(MAX_CAUSE_CHAIN_LEN / 4);
        chain_ids.drain(..excess);

        let mut next = chain_ids.clone();
        while let Some(id) = next.pop() {
            let cause = self.find(id).and_then(|event| event.cause);
            if let Some(cause) =
                cause.filter(|cause| !chain_ids.contains(cause) && chain_ids.len() < MAX_CAUSE_CHAIN_LEN)
            {
                chain_ids.push(cause);
                next.push(cause);
            }
        }

        chain_ids.sort();
        chain_ids.iter().filter_map(|id| self.find(*id)).map(|event| Event::clone(event)).collect()
    }

    fn find(&self, id: EventId) -> Option<&Arc<Event>> {
        let oldest = self.events.front()?.id.0;
        self.events.get(id.0.checked_sub(oldest)? as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: a move that a failure or a command caused is attributed to the appearance of a node.
    #[test]
    fn move_is_attributed_to_the_latest_failure_or_command() {
        let mut log = EventLog::default();
        let text = String::new;
        log.record_cause(Timestamp::ZERO, Severity::Info, "node-appeared", "b", text());
        log.set_cause(None);
        for (name, subject) in [("start-failed", "web"), ("move-requested", "record"), ("version-applied", "record")] {
            let fact = log.note(Timestamp::ZERO, Severity::Info, name, subject, text());
            log.note(Timestamp::ZERO, Severity::Info, "group-assigned", "10.0.0.50", text());
            let moved = log.take_unemitted().pop().expect("an event");
            assert_eq!(moved.cause, Some(fact), "{name}");
        }
    }

    /// Harm: `hearth why` ends at the fence, and does not explain why the node was fenced.
    #[test]
    fn takeover_is_traced_back_to_the_death_of_the_node() {
        let mut log = EventLog::default();
        let names = ["node-died", "fence-ordered", "node-fenced", "fence-counts"];
        for (name, subject) in
            [("node-lost", "a"), ("node-appeared", "a")].into_iter().chain(names.map(|name| (name, "a")))
        {
            log.note(Timestamp::ZERO, Severity::Info, name, subject, String::new());
            log.note(Timestamp::ZERO, Severity::Info, "link-died", "a", String::new());
        }
        log.note(Timestamp::ZERO, Severity::Info, "group-assigned", "web", String::new());
        let chain: Vec<String> = log.cause_chain(&["web"]).into_iter().map(|event| event.name).collect();
        assert_eq!(chain, [&names[..], &["group-assigned"]].concat());
    }
}
