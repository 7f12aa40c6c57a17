//! What follows from an input: outputs in their order, what people are told, and what is to be done before the turn ends.

pub(crate) mod alert;
pub(crate) mod alert_queue;
pub(crate) mod event;
pub(crate) mod event_log;
pub(crate) mod totals;

use crate::effects::alert_queue::Alerts;
use crate::effects::event_log::EventLog;
use crate::{EventId, Output, Severity};
use hearth_control::Reply;
use hearth_types::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Problems that are remembered at once; with more of them each is told again.
const PROBLEMS_MAX: usize = 256;

/// Every part may add to it; `node.rs` sees to it that it is done.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Effects {
    pub events: EventLog,
    /// What people are sent.
    pub alerts: Alerts,
    /// What was told once and lasts.
    problems: BTreeMap<String, EventId>,
    /// What is to be done, in order.
    #[serde(skip)]
    pub out: Vec<Output>,
    /// A heartbeat goes out with this turn.
    pub beat_now: bool,
    /// What is held here is announced anew.
    pub announce_burst: bool,
    /// The record is another one: what runs here and what is planned follow it.
    pub record_changed: bool,
    /// The note for the next daemon of this boot is written anew.
    pub volatile_dirty: bool,
}

impl Effects {
    /// What a node begins with: it says at once that it is there, and judges everything.
    pub(crate) fn begin(alerts: Alerts) -> Effects {
        Effects {
            events: EventLog::default(),
            alerts,
            problems: BTreeMap::new(),
            out: Vec::new(),
            beat_now: true,
            announce_burst: false,
            record_changed: true,
            volatile_dirty: false,
        }
    }

    /// Answers a person. `more`: other answers follow.
    pub(crate) fn reply(&mut self, token: u64, reply: Reply, more: bool) {
        self.out.push(Output::Reply { token, reply: Box::new(reply), more });
    }

    /// Says a problem once for as long as it lasts with the same words.
    pub(crate) fn problem(&mut self, now: Timestamp, severity: Severity, name: &str, subject: &str, text: String) {
        let key = format!("{name} {subject} {text}");
        if !self.problems.contains_key(&key) {
            if self.problems.len() > PROBLEMS_MAX {
                self.problems.clear();
            }
            let id = self.events.note(now, severity, name, subject, text);
            self.problems.insert(key, id);
        }
    }
}

/// The answer to an order that is not carried out. `quorum`: it could be, were enough nodes there.
pub(crate) fn refused(reason: String, help: Option<&str>, quorum: bool) -> Reply {
    Reply::Refused { reason, help: help.map(str::to_owned), quorum }
}
