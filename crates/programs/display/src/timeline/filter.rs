//! Hides the events that only someone who debugs the cluster protocol needs.

use hearth_api::TimelineEvent;
use std::collections::BTreeMap;

/// Routine steps of the protocol. An event that is not listed is shown, and so is every warning and error.
const PROTOCOL_EVENTS: [&str; 9] = [
    "confirmed",
    "epoch-began",
    "lease-over",
    "listening",
    "node-appeared",
    "node-probed",
    "node-renewed",
    "node-watched",
    "wire-raised",
];
/// Pairs of a fault event and the event that ends the fault. The second event is also logged at every start, where it
/// is routine.
const FAULT_RECOVERY_EVENTS: [(&str, &str); 2] = [("link-died", "link-up"), ("carrier-lost", "carrier-up")];

/// A filter that hides protocol detail among the events of one incarnation of the daemon.
#[derive(Debug, Default)]
pub struct DetailFilter {
    /// The number of faults that have not ended, by their name and subject.
    open_faults: BTreeMap<(&'static str, String), usize>,
}

impl DetailFilter {
    /// Removes the protocol detail from `events`. Successive calls must pass the events in chronological order.
    pub fn remove_detail(&mut self, events: &mut Vec<TimelineEvent>) {
        let mut hidden = BTreeMap::new();
        events.retain_mut(|event| {
            // If an event's cause is hidden, attach the event to its nearest visible cause.
            event.cause = event.cause.and_then(|cause| hidden.get(&cause).copied().unwrap_or(Some(cause)));
            let is_shown = self.is_shown(event);
            if !is_shown {
                hidden.insert(event.id, event.cause);
            }
            is_shown
        });
    }

    fn is_shown(&mut self, event: &TimelineEvent) -> bool {
        let name = event.name.as_str();
        if let Some((fault, _)) = FAULT_RECOVERY_EVENTS.into_iter().find(|(fault, end)| [*fault, *end].contains(&name))
        {
            let open = self.open_faults.entry((fault, event.subject.clone())).or_default();
            let is_shown = name == fault || *open > 0;
            *open = if name == fault { *open + 1 } else { open.saturating_sub(1) };
            return is_shown;
        }

        match event.severity.as_str() {
            "debug" => false,
            "info" => !PROTOCOL_EVENTS.contains(&name),
            _ => true,
        }
    }
}
