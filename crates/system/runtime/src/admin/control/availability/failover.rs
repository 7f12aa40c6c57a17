//! Builds the sentence about the latest failover for the summary of the status.

use super::{Availability, DAY_MS, Outage, UNOBSERVED_CAUSE};
use hearth_api::{FailoverView, GroupView, RunState, Status};
use jiff::Timestamp;
use jiff::tz::TimeZone;

/// The most milliseconds by which a time from another node's clock is expected to lie in the future.
const CLOCK_TOLERANCE_MS: u64 = 600_000;

/// The most milliseconds by which a failover may end before another one begins, if both are reported together. A group with only
/// an address can be running again before the old owner has noticed the fault for its other groups.
const INCIDENT_TOLERANCE_MS: u64 = 2000;

/// The latest failover of one group.
struct Failover<'a> {
    group: &'a GroupView,
    nodes: &'a FailoverView,
    cause: &'a str,
    /// The time at which the outage began, in milliseconds since 1970.
    from_ms: u64,
    /// The time at which the group was running again, in milliseconds since 1970.
    at_ms: u64,
    /// True if the group has not been interrupted since.
    is_last_outage: bool,
}

impl<'a> Failover<'a> {
    /// Returns the latest failover among a group's outages.
    fn find_latest(group: &'a GroupView, outages: &'a [Outage]) -> Option<Failover<'a>> {
        outages.iter().rev().enumerate().find_map(|(index, outage)| {
            let (nodes, at_ms) = (outage.failover.as_ref()?, outage.to_ms?);
            Some(Failover {
                group,
                nodes,
                cause: &outage.cause,
                from_ms: outage.from_ms,
                at_ms,
                is_last_outage: index == 0,
            })
        })
    }

    /// Returns true if the group is running on the node that took it over.
    fn is_in_effect(&self) -> bool {
        self.group.state == RunState::Started && self.group.node.as_ref() == Some(&self.nodes.to)
    }

    /// Returns true if the status should mention the failover: for a day, and for as long as the failed node stays
    /// offline. If the group has since left the node that took it over, the failover is omitted during an outage, where
    /// it would only distract.
    fn is_worth_reporting(&self, status: &Status) -> bool {
        let is_recent = status.wall_ms.saturating_sub(self.at_ms) < DAY_MS;
        let is_offline =
            || status.nodes.iter().any(|node| node.name == self.nodes.from && !node.online && !node.shut_down);
        match self.is_in_effect() {
            true => is_recent || is_offline(),
            false => is_recent && !status.groups.iter().any(GroupView::is_down),
        }
    }
}

impl Availability {
    /// Returns the sentence about the latest failover, if it is worth reporting. `zone` is called only in that case.
    pub(super) fn describe_failover(&self, status: &Status, zone: impl FnOnce() -> TimeZone) -> Option<String> {
        let failovers =
            status.groups.iter().filter_map(|group| Failover::find_latest(group, &self.groups.get(&group.id)?.outages));
        let failovers: Vec<Failover<'_>> = failovers.collect();

        // A failover that is dated in the future happened before the clock was set back.
        let latest = failovers
            .iter()
            .max_by_key(|failover| (failover.at_ms < status.wall_ms + CLOCK_TOLERANCE_MS, failover.at_ms))
            .filter(|failover| failover.is_worth_reporting(status))?;
        let may_hide_later_one = |outage: &Outage| outage.cause == UNOBSERVED_CAUSE && outage.from_ms >= latest.at_ms;
        // Only groups with a known failover count, because the outage of a clone instance cannot hide one.
        let mut histories = failovers.iter().filter_map(|failover| self.groups.get(&failover.group.id));
        if histories.any(|history| history.outages.iter().any(may_hide_later_one)) {
            return None;
        }

        let is_same_incident = |failover: &&Failover<'_>| {
            failover.nodes.from == latest.nodes.from
                && (latest.from_ms.saturating_sub(INCIDENT_TOLERANCE_MS)..=latest.at_ms).contains(&failover.at_ms)
        };
        let incident: Vec<&Failover<'_>> = failovers.iter().filter(is_same_incident).collect();

        let FailoverView { from, to } = latest.nodes;
        let to =
            if incident.iter().all(|failover| failover.nodes.to == *to) { format!(" to {to}") } else { String::new() };
        let subject = match (incident.len(), latest.is_in_effect() && latest.is_last_outage) {
            (1, false) if status.groups.len() > 1 => format!("The last failover, of {}, was", latest.group.label()),
            (_, false) => "The last failover was".to_owned(),
            (1, true) if status.groups.len() == 1 => "Failed over".to_owned(),
            (1, true) => format!("{} failed over", latest.group.label()),
            (count, true) => format!("{count} groups failed over"),
        };

        let when = format_time(latest.at_ms, status.wall_ms, &zone())?;
        if incident.iter().any(|failover| failover.cause != latest.cause) {
            return Some(format!("{subject} from {from}{to} {when}."));
        }
        // The agent's reason can be long, so it is left out here if the fault is over, or if another sentence quotes it.
        let is_quoted = |reason: &str| status.summary.contains(reason);
        let cause = latest
            .cause
            .split_once(" (")
            .filter(|(_, reason)| status.is_free_of_faults() || is_quoted(reason))
            .map_or(latest.cause, |(cause, _)| cause);
        let conjunction = if cause.starts_with("planned move") { "after a" } else { "because" };
        Some(format!("{subject} from {from}{to} {when} {conjunction} {cause}."))
    }
}

/// Returns `at 17:43 CET`, with the date if that is not today. The zone is named because the reader may be in another one.
fn format_time(at_ms: u64, now_ms: u64, zone: &TimeZone) -> Option<String> {
    let zoned =
        |ms: u64| Some(Timestamp::from_millisecond(i64::try_from(ms).ok()?).ok()?.to_zoned_datetime(zone.clone()));
    let (at, now) = (zoned(at_ms)?, zoned(now_ms)?);
    Some(at.strftime(if at.date() == now.date() { "at %H:%M %Z" } else { "on %b %-d at %H:%M %Z" }).to_string())
}
