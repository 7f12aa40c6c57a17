//! The finished outages of each group. Their serialised form is stored in the file `served` and in the cluster state.

use hearth_api::{AvailabilityView, FailoverView, MoveView, OutageCause, OutageView};
use hearth_cib::MAX_ATTRIBUTE_BYTES;
use hearth_types::GroupId;
use hearth_types::output::shorten_text;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Not;
use std::sync::Arc;

pub(crate) const DAY_MS: u64 = 86_400_000;
/// Outages that ended longer ago than this are deleted.
const RETENTION_MS: u64 = 366 * DAY_MS;
/// The maximum number of stored outages for each group. Beyond that, the shortest is deleted.
const MAX_OUTAGES: usize = 200;
/// The maximum number of outages for each group in a status.
const MAX_REPORTED_OUTAGES: usize = 5;
/// The number of characters to which a cause is cut if its record would not fit into an attribute.
const SHORT_CAUSE_CHARS: usize = 80;

/// The outage history of all groups. The driver stores it, and passes it to the next daemon.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct OutageHistory {
    /// The time at which this node last knew the state of the cluster, in milliseconds since 1970.
    pub(super) seen_ms: u64,
    pub(crate) groups: BTreeMap<GroupId, Arc<GroupHistory>>,
    /// The outages that were in progress when the history was saved.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) ongoing: BTreeMap<GroupId, Outage>,
}

impl OutageHistory {
    /// Returns the time at which a group was last running on this node, in milliseconds since 1970.
    pub fn last_ran_ms(&self, group: &str) -> Option<u64> {
        self.groups.get(&GroupId::from(group))?.last_ran_ms
    }
}

/// The history of one group, from the time when it first ran.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct GroupHistory {
    /// The start of the observation, in milliseconds since 1970.
    pub since_ms: u64,
    /// The outages in the order in which they have ended, whatever the clocks showed.
    pub outages: Vec<Outage>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_ran_ms: Option<u64>,
}

/// The record of one interruption.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Outage {
    pub from_ms: u64,
    /// The end of the outage; `None` while it is in progress.
    pub to_ms: Option<u64>,
    pub cause: String,
    /// The nodes, if a fault has moved the group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failover: Option<FailoverView>,
    /// True if no DC has observed the whole outage.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub is_incomplete: bool,
    /// The new node, if a command or the planner has moved the group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moved_to: Option<String>,
    /// The durations of the parts of a move, in milliseconds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub phases: Vec<(String, u64)>,
    /// True if the group was disabled during the outage.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub was_disabled: bool,
}

impl Outage {
    /// Returns true if nothing is known about the beginning of the outage. Release 0.4.0 marks that only by the cause.
    pub(crate) fn is_unobserved(&self) -> bool {
        self.cause == OutageCause::Unobserved.to_string()
    }

    pub(super) fn is_estimate(&self) -> bool {
        self.is_incomplete || self.is_unobserved()
    }

    /// Returns true if two records describe the same time. An estimate begins where the last record ends, and earlier releases
    /// have stored records without a duration.
    pub(super) fn overlaps(&self, other: &Outage) -> bool {
        let precedes = |first: &Outage, next: &Outage| {
            first.to_ms == Some(first.from_ms) && next.to_ms != first.to_ms && next.is_estimate()
        };
        (self.from_ms == other.from_ms && !precedes(self, other) && !precedes(other, self))
            || (other.to_ms > Some(self.from_ms) && self.to_ms > Some(other.from_ms))
    }

    /// Returns true if this record makes the `published` one redundant. Only an estimate gives way, and a crash loop grows.
    fn covers(&self, published: &Outage) -> bool {
        match self.from_ms == published.from_ms {
            true => self.to_ms >= published.to_ms,
            false => !self.is_estimate() && self.overlaps(published),
        }
    }

    /// Returns how many milliseconds of this outage lie between `from_ms` and `now_ms`.
    pub(super) fn duration_within(&self, from_ms: u64, now_ms: u64) -> u64 {
        self.to_ms.unwrap_or(now_ms).min(now_ms).saturating_sub(self.from_ms.max(from_ms))
    }

    fn view(&self) -> OutageView {
        let remark = if self.is_unobserved() {
            ", so the start and the duration are estimates"
        } else if self.is_incomplete {
            "; the cluster could not observe all of it, so the times are uncertain"
        } else if self.cause.starts_with("check::") {
            // A hung service fails its check only after two timeouts.
            "; clients may have waited longer, because the time before that failure is not counted"
        } else {
            ""
        };
        OutageView {
            from_ms: self.from_ms,
            took_ms: self.to_ms.map(|to| to.saturating_sub(self.from_ms)),
            cause: format!("{}{remark}", self.cause),
            failover: self.failover.clone(),
            is_estimate: self.is_estimate(),
        }
    }

    /// Returns the node on which the outage has ended, if the group has moved.
    pub(crate) fn destination(&self) -> Option<&String> {
        self.failover.as_ref().map(|nodes| &nodes.to).or(self.moved_to.as_ref())
    }

    pub(crate) fn move_view(&self, group: &GroupId) -> Option<MoveView> {
        Some(MoveView {
            group: group.to_string(),
            to: self.destination()?.clone(),
            outage: self.view(),
            phases: self.phases.clone(),
        })
    }
}

impl GroupHistory {
    /// Appends a record in place of those that it overlaps. Returns true if there were none.
    pub(super) fn append(&mut self, outage: Outage, now_ms: u64) -> bool {
        let count = self.outages.len();
        self.outages.retain(|known| !known.overlaps(&outage));
        let is_new = self.outages.len() == count;
        self.outages.retain(|known| now_ms.saturating_sub(known.to_ms.unwrap_or(now_ms)) < RETENTION_MS);
        if self.outages.len() >= MAX_OUTAGES {
            let shortest =
                (0..self.outages.len()).min_by_key(|index| self.outages[*index].duration_within(0, u64::MAX));
            shortest.map(|index| self.outages.remove(index));
        }
        self.outages.push(outage);
        is_new
    }

    /// Returns the records in the value of an attribute that are newer than any that this history has.
    pub(super) fn missing_records(&self, value: &str, now_ms: u64) -> Vec<Outage> {
        let mut published = decode_records(value);
        // The observation seems to begin in the future if the clock was set back.
        published.retain(|outage| outage.to_ms.is_some_and(|to| to > self.since_ms || self.since_ms > now_ms));
        let known = published.iter().rposition(|outage| self.outages.iter().any(|local| local.covers(outage)));
        published.split_off(known.map_or(0, |index| index + 1))
    }

    /// Serialises as many of the newest records as fit into an attribute.
    pub(super) fn attribute_value(&self) -> Option<String> {
        let encode =
            |outages: &[Outage]| serde_json::to_string(outages).ok().filter(|text| text.len() <= MAX_ATTRIBUTE_BYTES);
        let longest = (0..self.outages.len()).rev().map_while(|first| encode(&self.outages[first..])).last();
        let newest = self.outages.last()?;
        longest
            .or_else(|| encode(&[Outage { cause: shorten_text(&newest.cause, SHORT_CAUSE_CHARS), ..newest.clone() }]))
    }
}

/// Returns the records in the value of an attribute, oldest first.
pub(super) fn decode_records(value: &str) -> Vec<Outage> {
    serde_json::from_str(value).unwrap_or_default()
}

/// Returns the availability of a group that has been observed since `since_ms`. `outages` are oldest first.
pub(crate) fn availability(group: &GroupId, since_ms: u64, outages: &[&Outage], now_ms: u64) -> AvailabilityView {
    let uptime_ratio = |days: u64| {
        let from_ms = now_ms.saturating_sub(days * DAY_MS).max(since_ms);
        let down_ms: u64 = outages.iter().map(|outage| outage.duration_within(from_ms, now_ms)).sum();
        let total_ms = now_ms.saturating_sub(from_ms).max(1);
        1.0 - down_ms.min(total_ms) as f64 / total_ms as f64
    };
    AvailabilityView {
        group: group.to_string(),
        since_ms,
        day: uptime_ratio(1),
        month: uptime_ratio(30),
        year: uptime_ratio(365),
        outages: outages.iter().rev().take(MAX_REPORTED_OUTAGES).map(|outage| outage.view()).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: the blackout that follows an upgrade takes the place of the last stored outage.
    #[test]
    fn an_estimate_does_not_replace_the_record_at_whose_end_it_begins() {
        let stored = Outage { from_ms: 1000, to_ms: Some(1000), cause: "move by root".into(), ..Outage::default() };
        let blackout = |to_ms| Outage { from_ms: 1000, to_ms: Some(to_ms), is_incomplete: true, ..Outage::default() };
        let mut history = GroupHistory { outages: vec![stored.clone()], ..GroupHistory::default() };
        assert!(history.append(blackout(5000), 9000) && !history.append(blackout(6000), 9000));
        assert_eq!(history.outages, [stored, blackout(6000)]);
    }
}
