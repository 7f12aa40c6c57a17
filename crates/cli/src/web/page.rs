//! The page: the headline first, then groups and nodes beside failovers and the timeline.

use super::failover::failovers;
use super::fleet::Member;
use super::groups::groups;
use super::history::{moves, timeline};
use super::html::{Html, class};
use super::nodes::nodes;
use crate::clock::local;
use crate::labels::{cluster_label, failure_text};
use hearth_control::{Health, Status, TimelineEvent};
use jiff::tz::TimeZone;

/// All that is on the page.
#[derive(Clone, Debug)]
pub(crate) struct View {
    /// The status, or why there is none.
    pub(crate) status: Result<Status, String>,
    /// Oldest first.
    pub(crate) events: Vec<TimelineEvent>,
    /// Other clusters, worst first.
    pub(crate) fleet: Vec<Member>,
    /// When, milliseconds since 1970.
    pub(crate) wall_ms: u64,
}

/// The whole document around `main`.
pub(crate) fn document(main: &str) -> String {
    const HEAD: &str = "<!doctype html><html lang=en><head><meta charset=utf-8>\
        <meta name=viewport content=\"width=device-width, initial-scale=1\"><meta name=color-scheme content=\"light dark\">\
        <title>Hearth</title><link rel=stylesheet href=\"page.css\"><link rel=icon href=\"data:,\">\
        <noscript><meta http-equiv=refresh content=5></noscript><script src=\"page.js\" defer></script></head>\
        <body><p id=link role=status></p><main>";
    [HEAD, main, "</main></body></html>\n"].concat()
}

/// The same as a file that nobody serves.
pub(crate) fn still(main: &str) -> String {
    const HEAD: &str = "<!doctype html><html lang=en><head><meta charset=utf-8>\
        <meta name=viewport content=\"width=device-width, initial-scale=1\"><title>Hearth</title><style>";
    [HEAD, include_str!("page.css"), "</style></head><body><main>", main, "</main></body></html>\n"].concat()
}

/// Returns the content of `main`. page.js replaces each `header` and `section` when it changes.
pub(crate) fn main(view: &View) -> Html {
    let mut html = Html::default();
    match &view.status {
        Ok(status) => {
            html.piece(&head(status, view.wall_ms)).piece(&fleet(&view.fleet));
            html.raw("<div class=columns><div>").piece(&attention(status)).piece(&groups(status)).piece(&nodes(status));
            html.raw("</div><div class=past>");
            html.piece(&moves(status, &failovers(&view.events, &status.groups, &status.served)));
            html.piece(&timeline(status, &view.events)).raw("</div></div>");
        }
        Err(error) => {
            html.raw("<header id=head class=bad><div class=title><h1>No status</h1><p class=note>");
            html.text(timestamp(view.wall_ms)).raw("</p></div><p class=summary role=status>").text(error);
            html.raw("</p><p class=note>Services may still be running. Check the other nodes.</p></header>");
            html.piece(&fleet(&view.fleet));
        }
    }
    html
}

fn head(status: &Status, wall_ms: u64) -> Html {
    let mut html = Html::default();
    let (tone, headline) = cluster_label(status);
    html.raw("<header id=head class=").raw(class(tone)).raw("><div class=title><h1>").raw(headline);
    html.raw("</h1><p class=note>Cluster ").text(&status.cluster).raw(" &middot; as seen by ").text(&status.local);
    html.raw(" &middot; ")
        .text(timestamp(wall_ms))
        .raw("</p></div><p class=summary role=status>")
        .prose(&status.summary);
    html.raw("</p><p class=note>").prose(&status.protection).raw("</p></header>");
    html
}

/// Returns the section with the other clusters, worst first.
fn fleet(members: &[Member]) -> Html {
    let mut html = Html::default();
    if members.is_empty() {
        return html;
    }
    html.raw("<section id=fleet aria-labelledby=fleet-title><h2 id=fleet-title>Other clusters</h2><ul class=cards>");
    for member in members {
        let (class, state) = match &member.health {
            Health::Ok => ("good", "healthy"),
            Health::Degraded => ("warn", "degraded"),
            other => ("bad", other.as_str()),
        };
        html.raw("<li class=").raw(class).raw("><div class=title><h3><a href=\"").text(&member.url).raw("\">");
        html.text(&member.name).raw("</a></h3><p class=state>").text(state).raw("</p></div><p>");
        html.prose(&member.summary).raw("</p></li>");
    }
    html.raw("</ul></section>");
    html
}

/// Returns the section with failures and notes, which is empty if there are none.
fn attention(status: &Status) -> Html {
    let mut list = Html::default();
    for failure in &status.failures {
        list.raw("<li class=bad><strong>").text(&failure.resource).raw("</strong>: ");
        list.text(failure_text(failure)).raw("</li>");
    }
    for wait in &status.waiting {
        list.raw("<li class=warn><strong>").text(&wait.resource).raw("</strong> is waiting: ");
        list.prose(&wait.reason).raw("</li>");
    }
    let devices = status.fencing.iter().flat_map(|fencing| &fencing.devices);
    for device in devices.filter(|device| device.works == Some(false)) {
        list.raw("<li class=bad>Fence device <strong>").text(&device.name).raw("</strong> is not working: ");
        list.text(device.said.as_deref().unwrap_or_default()).raw("</li>");
    }
    for note in &status.notes {
        list.raw("<li class=warn>").prose(note).raw("</li>");
    }
    let mut html = Html::default();
    html.raw("<section id=attention aria-labelledby=attention-title>");
    if list != Html::default() {
        html.raw("<h2 id=attention-title>Needs attention</h2><ul class=panel>").piece(&list).raw("</ul>");
    }
    html.raw("</section>");
    html
}

fn timestamp(wall_ms: u64) -> String {
    local(wall_ms, &TimeZone::system()).strftime("%Y-%m-%d %H:%M:%S %Z").to_string()
}

/// Formats a time in the local zone, with the date unless that is today's.
pub(super) fn clock(wall_ms: u64, now_ms: u64) -> String {
    let zone = TimeZone::system();
    let time = local(wall_ms, &zone);
    let is_today = time.date() == local(now_ms, &zone).date();
    time.strftime(if is_today { "%H:%M:%S" } else { "%Y-%m-%d %H:%M:%S" }).to_string()
}
