//! Reports events about real servers: keeps the most recent ones for the timeline, and runs the programs of `alert`
//! lines.

use crate::os::clock;
use crate::os::clock::local_time;
use hearth_agents::alert;
use hearth_api::TimelineEvent;
use hearth_config::Alerts;
use hearth_director::DirectorEvent;
use std::collections::{BTreeMap, VecDeque};
use std::ffi::OsString;
use std::path::Path;
use std::time::Duration;
use tokio::sync::mpsc;

/// The number of events that are kept for the timeline.
const MAX_RECENT_EVENTS: usize = 200;
/// The maximum number of events that wait while alert programs run. Further events appear only in the log and the
/// timeline.
const MAX_QUEUED_ALERTS: usize = 64;
/// Events within this time are reported together, because a failed switch takes many servers down at once.
const BATCH_WINDOW: Duration = Duration::from_secs(1);
/// The maximum number of events that one alert lists. Further events are only counted.
const MAX_EVENTS_PER_ALERT: usize = 10;

/// The store of a director's recent events, which also passes them to the alert programs.
pub(super) struct EventReporter {
    recent: VecDeque<TimelineEvent>,
    queue: Option<mpsc::Sender<DirectorEvent>>,
}

impl EventReporter {
    /// Creates a reporter for the programs in `alerts`. `base_environment` holds the variables that all scripts on this
    /// node get. Must be called inside the tokio runtime.
    pub(super) fn new(file: &str, alerts: Alerts, base_environment: BTreeMap<String, OsString>) -> EventReporter {
        let queue = (!alerts.scripts.is_empty()).then(|| {
            let (queue, events) = mpsc::channel(MAX_QUEUED_ALERTS);
            tokio::spawn(deliver_alerts(file.to_owned(), alerts, base_environment, events));
            queue
        });
        EventReporter { recent: VecDeque::new(), queue }
    }

    /// Logs and stores an event. Only the owner sends an alert, because the standby observes the same event.
    pub(super) fn report(&mut self, event: DirectorEvent, is_owner: bool) {
        if event.is_warning {
            tracing::warn!("{}", event.text);
        } else {
            tracing::info!("{}", event.text);
        }

        let now = clock::now();
        self.recent.push_back(TimelineEvent {
            // The event is not part of the daemon's numbering.
            incarnation: None,
            id: 0,
            wall_ms: clock::wall_us(now) / 1000,
            at_ns: now.0,
            cause: None,
            severity: if event.is_warning { "warning" } else { "info" }.into(),
            name: event.name.into(),
            subject: event.subject.clone(),
            text: event.text.clone(),
            assignment: None,
        });
        if self.recent.len() > MAX_RECENT_EVENTS {
            self.recent.pop_front();
        }

        if let Some(queue) = self.queue.as_ref().filter(|_| is_owner) {
            // If the queue is full, the alert is dropped, so that a hung program delays only alerts.
            let _ = queue.try_send(event);
        }
    }

    /// Returns the stored events, oldest first.
    pub(super) fn events(&self) -> Vec<TimelineEvent> {
        self.recent.iter().cloned().collect()
    }
}

async fn deliver_alerts(
    file: String,
    alerts: Alerts,
    base_environment: BTreeMap<String, OsString>,
    mut events: mpsc::Receiver<DirectorEvent>,
) {
    let receivers: Vec<(&str, Option<&str>)> = alerts.receivers().collect();
    while let Some(first) = events.recv().await {
        tokio::time::sleep(BATCH_WINDOW).await;
        let mut batch = vec![first];
        while let Ok(event) = events.try_recv() {
            batch.push(event);
        }

        for (name, text, is_bad) in summarise_events(&batch) {
            for (program, recipient) in &receivers {
                let environment = alert_environment(&base_environment, &file, (name, &text, is_bad), *recipient);
                if let Err(reason) = alert::run(Path::new(program), environment, alerts.timeout).await {
                    tracing::warn!("{program} failed to deliver the alert `{name}`: {reason:#}");
                }
            }
        }
    }
}

/// Returns the name, text and severity of one alert for each kind of event, in order of first occurrence.
fn summarise_events(events: &[DirectorEvent]) -> Vec<(&'static str, String, bool)> {
    let mut names: Vec<&'static str> = Vec::new();
    for event in events.iter().filter(|event| event.name != "table-put-right") {
        if !names.contains(&event.name) {
            names.push(event.name);
        }
    }

    let summarise_kind = |name| {
        let same_kind: Vec<&DirectorEvent> = events.iter().filter(|event| event.name == name).collect();
        let mut text =
            same_kind.iter().take(MAX_EVENTS_PER_ALERT).map(|event| event.text.as_str()).collect::<Vec<_>>().join("; ");
        if same_kind.len() > MAX_EVENTS_PER_ALERT {
            text += &format!("; and {} more", same_kind.len() - MAX_EVENTS_PER_ALERT);
        }
        (name, text, same_kind[0].is_warning)
    };
    names.into_iter().map(summarise_kind).collect()
}

fn alert_environment(
    base_environment: &BTreeMap<String, OsString>,
    file: &str,
    (name, text, is_bad): (&str, &str, bool),
    recipient: Option<&str>,
) -> Vec<(OsString, OsString)> {
    let node = base_environment.get("HA_CURHOST").map(|node| node.to_string_lossy().into_owned()).unwrap_or_default();
    let wall_us = clock::wall_us(clock::now());
    let (code, state, description) = if is_bad { ("1", "4", "error") } else { ("0", "0", "ok") };

    let alert_variables = [
        ("CRM_alert_kind", "resource".to_owned()),
        ("CRM_alert_rsc", file.to_owned()),
        ("CRM_alert_task", "monitor".to_owned()),
        ("CRM_alert_rc", code.to_owned()),
        ("CRM_alert_target_rc", "0".to_owned()),
        ("CRM_alert_status", state.to_owned()),
        ("CRM_alert_desc", description.to_owned()),
        ("CRM_alert_node", node.clone()),
        ("CRM_alert_version", env!("CARGO_PKG_VERSION").to_owned()),
        ("CRM_alert_recipient", recipient.unwrap_or_default().to_owned()),
        ("CRM_alert_timestamp", local_time(wall_us)),
        ("CRM_alert_timestamp_epoch", (wall_us / 1_000_000).to_string()),
        ("CRM_alert_timestamp_usec", (wall_us % 1_000_000).to_string()),
        ("HEARTH_alert_name", name.to_owned()),
        ("HEARTH_alert_text", text.replace('\0', "")),
        ("HEARTH_alert_from", node),
    ];

    let base = base_environment.iter().map(|(name, value)| (name.into(), value.clone()));
    base.chain(alert_variables.map(|(name, value)| (name.into(), value.into()))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: a switch fails, and the operator gets a thousand messages.
    #[test]
    fn simultaneous_events_are_combined_into_one_alert() {
        let event = |name, number: usize| DirectorEvent {
            name,
            subject: String::new(),
            text: format!("server {number}"),
            is_warning: true,
        };
        let mut batch: Vec<DirectorEvent> = (0..12).map(|number| event("real-server-down", number)).collect();
        batch.push(event("virtual-server-lost", 99));
        let alerts = summarise_events(&batch);
        assert_eq!(
            alerts.iter().map(|(name, ..)| *name).collect::<Vec<_>>(),
            ["real-server-down", "virtual-server-lost"]
        );
        assert!(alerts[0].1.starts_with("server 0; server 1; ") && alerts[0].1.ends_with("server 9; and 2 more"));
    }
}
