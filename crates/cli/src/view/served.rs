//! How much of the time the groups were served.

use crate::clock;
use crate::page::{Look, Page};
use hearth_control::{GroupView, ServedView, Status};

/// Groups that are shown, the worst.
const SHOWN: usize = 5;
const DAY_MS: u64 = 86_400_000;

/// Spans back from now for which the share is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Window {
    Day,
    Month,
    Year,
}

impl Window {
    const ALL: [Window; 3] = [Window::Day, Window::Month, Window::Year];

    /// Whether the group has been watched for so long: else the share is one of a shorter time.
    pub(crate) fn is_older(self, served: &ServedView, now_ms: u64) -> bool {
        let days = match self {
            Window::Day => 1,
            Window::Month => 30,
            Window::Year => 365,
        };
        served.since_ms.saturating_add(days * DAY_MS) <= now_ms
    }

    fn share(self, served: &ServedView) -> f64 {
        match self {
            Window::Day => served.day,
            Window::Month => served.month,
            Window::Year => served.year,
        }
    }
}

/// Groups that were down, with the last outage of each, and a word on the others.
pub(super) fn list(page: &mut Page, status: &Status, look: &Look) {
    if status.served.is_empty() {
        return;
    }
    page.heading("Availability (day, 30 days, year):");
    let (mut down, well): (Vec<&ServedView>, Vec<&ServedView>) =
        status.served.iter().partition(|served| served.year < 1.0);
    down.sort_by(|one, other| one.year.total_cmp(&other.year));
    for served in down.iter().take(SHOWN) {
        let group = status.groups.iter().find(|group| group.id == served.group);
        let label = group.map_or(&*served.group, GroupView::label);
        page.put(&format!("  * {label}: {}{}", shares(served, status, look), last(served, look))).end();
    }
    let has_run = |id: &String| status.served.iter().any(|served| served.group == *id);
    let never: Vec<&str> = status.groups.iter().filter(|it| !has_run(&it.id)).map(|it| it.id.as_str()).collect();
    match never[..] {
        [] => {}
        [one] => page.put(&format!("  * {one}: has not run yet")).end(),
        _ => page.put(&format!("  * {} groups have not run yet", never.len())).end(),
    }
    let rest = status.served.len() - down.len().min(SHOWN);
    if let Some(least) = down.get(SHOWN) {
        page.put(&format!("  * {rest} more: {} or better", percent(least.year))).end();
    } else if let Some(youngest) = well.iter().max_by_key(|served| served.since_ms) {
        let whose = if down.is_empty() && never.is_empty() { "all groups" } else { "all others" };
        page.put(&format!("  * {whose}: 100 %{}", since(Window::Year, youngest, status, look))).end();
    }
}

/// `100 %, 99.98 %, 99.99 %`, or `100 %, 99.98 % since` the day on which counting began.
fn shares(served: &ServedView, status: &Status, look: &Look) -> String {
    let mut text = String::new();
    for window in Window::ALL {
        text += if text.is_empty() { "" } else { ", " };
        text += &percent(window.share(served));
        let since = since(window, served, status, look);
        if !since.is_empty() {
            return text + &since;
        }
    }
    text
}

/// When counting began, if that was within the window.
fn since(window: Window, served: &ServedView, status: &Status, look: &Look) -> String {
    if window.is_older(served, status.wall_ms) {
        return String::new();
    }
    format!(" since {}", clock::date(served.since_ms, &look.zone))
}

fn last(served: &ServedView, look: &Look) -> String {
    let Some(outage) = served.outages.first() else { return String::new() };
    let took = outage.took_ms.map_or_else(|| "ongoing".to_owned(), clock::span_ms);
    format!("; last outage {}, {took}: {}", clock::date(outage.from_ms, &look.zone), outage.cause)
}

/// Rounded down: 100 % is said of nothing that was ever down.
pub(crate) fn percent(share: f64) -> String {
    format!("{} %", (share * 1e5).floor() / 1e3)
}
