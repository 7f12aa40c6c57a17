//! The Availability section of the status: the fraction of time during which each group was serving clients.

use crate::clock;
use crate::page::{OutputStyle, Page};
use hearth_api::{AvailabilityView, GroupView, Status};

/// The number of groups that are listed individually, starting with the least available.
const GROUPS_SHOWN: usize = 5;
const DAY_MS: u64 = 86_400_000;

/// A period, ending now, for which availability is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AvailabilityWindow {
    /// The last 24 hours.
    Day,
    /// The last 30 days.
    Month,
    /// The last 365 days.
    Year,
}

impl AvailabilityWindow {
    const ALL: [AvailabilityWindow; 3] = [AvailabilityWindow::Day, AvailabilityWindow::Month, AvailabilityWindow::Year];

    /// Returns true if the group has been observed for the whole window. Otherwise, its ratio covers a shorter period.
    pub fn is_fully_observed(self, availability: &AvailabilityView, now_ms: u64) -> bool {
        let days = match self {
            AvailabilityWindow::Day => 1,
            AvailabilityWindow::Month => 30,
            AvailabilityWindow::Year => 365,
        };
        availability.since_ms.saturating_add(days * DAY_MS) <= now_ms
    }

    fn ratio(self, availability: &AvailabilityView) -> f64 {
        match self {
            AvailabilityWindow::Day => availability.day,
            AvailabilityWindow::Month => availability.month,
            AvailabilityWindow::Year => availability.year,
        }
    }
}

/// Returns true if the group has been measured for a day. Before that, one short outage would dominate its ratio, so the
/// ratio should not be shown without the start of the measurement.
pub fn has_meaningful_ratio(availability: &AvailabilityView, now_ms: u64) -> bool {
    AvailabilityWindow::Day.is_fully_observed(availability, now_ms)
}

/// Writes the groups that were down, each with its last outage, and a summary of the other groups.
pub(super) fn write_section(page: &mut Page, status: &Status, style: &OutputStyle) {
    if status.availability.is_empty() {
        return;
    }

    page.push_heading("Availability (day, 30 days, year):");
    let (mut with_outages, without_outages): (Vec<&AvailabilityView>, Vec<&AvailabilityView>) =
        status.availability.iter().partition(|availability| availability.year < 1.0);
    with_outages.sort_by(|a, b| a.year.total_cmp(&b.year));
    for availability in with_outages.iter().take(GROUPS_SHOWN) {
        let group = status.groups.iter().find(|group| group.id == availability.group);
        let label = group.map_or(&*availability.group, GroupView::label);
        let ratios = format_ratios(availability, status, style);
        let last_outage = format_last_outage(availability, style);
        page.push(&format!("  * {label}: {ratios}{last_outage}")).end_line();
    }

    let has_run = |id: &String| status.availability.iter().any(|availability| availability.group == *id);
    let never_run: Vec<&str> = status.groups.iter().filter(|group| !has_run(&group.id)).map(GroupView::label).collect();
    match never_run[..] {
        [] => {}
        [label] => page.push(&format!("  * {label}: has not run yet")).end_line(),
        _ => page.push(&format!("  * {} groups have not run yet", never_run.len())).end_line(),
    }

    let unlisted = status.availability.len() - with_outages.len().min(GROUPS_SHOWN);
    if let Some(worst_unlisted) = with_outages.get(GROUPS_SHOWN) {
        page.push(&format!("  * {unlisted} more: {} or better", format_percent(worst_unlisted.year))).end_line();
    } else if let Some(youngest) = without_outages.iter().max_by_key(|availability| availability.since_ms) {
        let subject = if with_outages.is_empty() && never_run.is_empty() { "all groups" } else { "all others" };
        page.push(&format!("  * {subject}: 100 %{}", since_suffix(AvailabilityWindow::Year, youngest, status, style)))
            .end_line();
    }
}

/// Formats the ratio of each window: `100 %, 99.98 %, 99.99 %`. The list ends with `since DATE` at the first window
/// that is longer than the measurement.
fn format_ratios(availability: &AvailabilityView, status: &Status, style: &OutputStyle) -> String {
    let mut text = String::new();
    for window in AvailabilityWindow::ALL {
        text += if text.is_empty() { "" } else { ", " };
        text += &format_percent(window.ratio(availability));
        let suffix = since_suffix(window, availability, status, style);
        if !suffix.is_empty() {
            return text + &suffix;
        }
    }
    text
}

/// Returns ` since DATE` if the measurement began within the window, and otherwise an empty string.
fn since_suffix(
    window: AvailabilityWindow,
    availability: &AvailabilityView,
    status: &Status,
    style: &OutputStyle,
) -> String {
    if window.is_fully_observed(availability, status.wall_ms) {
        return String::new();
    }
    format!(" since {}", clock::format_date(availability.since_ms, &style.zone))
}

fn format_last_outage(availability: &AvailabilityView, style: &OutputStyle) -> String {
    let Some(outage) = availability.outages.first() else { return String::new() };
    let duration = outage.took_ms.map_or_else(|| "ongoing".to_owned(), clock::format_duration_ms);
    format!("; last outage {}, {duration}: {}", clock::format_date(outage.from_ms, &style.zone), outage.cause)
}

/// Formats a ratio as a percentage. It rounds down, so that a group that has been down never shows 100 %.
pub fn format_percent(ratio: f64) -> String {
    format!("{} %", (ratio * 1e5).floor() / 1e3)
}

#[cfg(test)]
mod tests {
    use super::*;
    use jiff::tz::TimeZone;
    use serde_json::json;

    #[test]
    fn a_group_that_has_not_run_is_listed_by_its_name() {
        let group = json!({ "id": "192.0.2.60", "name": "cache", "state": "starting", "preferred": [], "resources": [], "reason": "" });
        let other =
            AvailabilityView { group: "ip".into(), since_ms: 0, day: 1.0, month: 1.0, year: 1.0, outages: Vec::new() };
        let groups = vec![serde_json::from_value(group).unwrap()];
        let status = Status { groups, availability: vec![other], ..Status::default() };

        let style = OutputStyle { colour: false, is_terminal: false, zone: TimeZone::UTC };
        let mut page = Page::new(&style);
        write_section(&mut page, &status, &style);
        assert!(page.text().contains("* cache: has not run yet"));
    }
}
