//! Remembers why the cluster stopped each group, which the cluster state forgets. The outage history needs it.

use hearth_cib::Entry;
use hearth_types::{GroupId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// The time for which a decision can be the cause of a new outage.
const MAX_DECISION_AGE: Duration = Duration::from_secs(10);
/// The time for which a configuration change can be the cause of a new outage. Its restarts may have to wait for
/// dependents.
const MAX_CONFIG_CHANGE_AGE: Duration = Duration::from_secs(60);

/// The latest decision to stop each group, and the latest configuration change.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct StopReasons {
    groups: BTreeMap<GroupId, (Timestamp, String)>,
    configured_at: Option<Timestamp>,
}

impl StopReasons {
    /// Records the reason if the applied log entry stops a group, or the time if it changes the configuration.
    pub(crate) fn record_entry(&mut self, now: Timestamp, entry: &Entry) {
        match entry {
            Entry::Batch(entries) => entries.iter().for_each(|entry| self.record_entry(now, entry)),
            Entry::Unassign { group, reason }
            | Entry::Migrate { group, reason, .. }
            | Entry::Limit { group, reason, first_excluded: Some(_) } => {
                self.groups.insert(group.clone(), (now, reason.clone()));
            }
            Entry::Configure { .. } | Entry::Rewrite { .. } => {
                self.groups.retain(|_, (at, _)| now.since(*at) < MAX_DECISION_AGE);
                self.configured_at = Some(now);
            }
            _ => {}
        }
    }

    /// Returns the reasons of recent decisions by group id.
    pub(crate) fn recent_reasons(&self, now: Timestamp) -> BTreeMap<String, String> {
        let recent = self.groups.iter().filter(|(_, (at, _))| now.since(*at) < MAX_DECISION_AGE);
        recent.map(|(group, (_, reason))| (group.to_string(), reason.clone())).collect()
    }

    /// Returns true if the configuration changed recently.
    pub(crate) fn is_reconfigured(&self, now: Timestamp) -> bool {
        self.configured_at.is_some_and(|at| now.since(at) < MAX_CONFIG_CHANGE_AGE)
    }

    pub(crate) fn is_empty(&self) -> bool {
        *self == StopReasons::default()
    }
}
