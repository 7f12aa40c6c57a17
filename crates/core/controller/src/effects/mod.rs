//! Collects the results of an input: the ordered outputs, events and alerts, and flags for work that must be done
//! before the input is complete.

pub(crate) mod alert;
pub(crate) mod alert_queue;
pub(crate) mod conditions;
pub(crate) mod event;
pub(crate) mod event_log;
pub(crate) mod totals;

use crate::effects::alert_queue::Alerts;
use crate::effects::event_log::EventLog;
use crate::{EventId, Output, Severity};
use hearth_api::Reply;
use hearth_types::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The most problems that are remembered at once. Beyond that, all are forgotten and may be logged again.
const MAX_LOGGED_PROBLEMS: usize = 256;

/// The buffer to which every module adds its results. The `node` module acts on them.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Effects {
    pub events: EventLog,
    /// The alerts for the operators.
    pub alerts: Alerts,
    /// The persistent problems that have already been logged, so that each is logged only once.
    logged_problems: BTreeMap<String, EventId>,
    /// The outputs, in the order in which they must be carried out.
    #[serde(skip)]
    pub out: Vec<Output>,
    /// True if a heartbeat must be sent without waiting for the keepalive interval.
    pub heartbeat_now: bool,
    /// True if the local virtual IPs must be announced again.
    pub announce_burst: bool,
    /// True if the cluster state has changed, so that the executor and the planner must be updated.
    pub state_changed: bool,
    /// True if the note for the next daemon of this boot must be rewritten.
    pub boot_note_dirty: bool,
}

impl Effects {
    /// Creates the initial effects of a node, which sends a heartbeat at once and evaluates everything.
    pub(crate) fn new(alerts: Alerts) -> Effects {
        Effects {
            events: EventLog::default(),
            alerts,
            logged_problems: BTreeMap::new(),
            out: Vec::new(),
            heartbeat_now: true,
            announce_burst: false,
            state_changed: true,
            boot_note_dirty: false,
        }
    }

    /// Replies to a request. `more` is true if further replies will follow.
    pub(crate) fn reply(&mut self, token: u64, reply: Reply, more: bool) {
        self.out.push(Output::Reply { token, reply: Box::new(reply), more });
    }

    /// Logs a persistent problem, unless it has already been logged with the same text.
    pub(crate) fn report_problem(
        &mut self,
        now: Timestamp,
        severity: Severity,
        name: &str,
        subject: &str,
        text: String,
    ) {
        let key = format!("{name} {subject} {text}");
        if !self.logged_problems.contains_key(&key) {
            if self.logged_problems.len() > MAX_LOGGED_PROBLEMS {
                self.logged_problems.clear();
            }
            let id = self.events.note(now, severity, name, subject, text);
            self.logged_problems.insert(key, id);
        }
    }
}

/// Returns the reply that refuses a command. `quorum` is true if only the lack of a quorum prevents the command.
pub(crate) fn refused(reason: String, help: Option<&str>, quorum: bool) -> Reply {
    Reply::Refused { reason, help: help.map(str::to_owned), quorum }
}
