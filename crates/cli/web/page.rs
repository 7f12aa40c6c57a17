//! The page: what matters first, then where everything is and why, then what happened.

use super::failover::{Failover, failovers};
use super::fleet::Member;
use super::html::Html;
use super::map::map;
use crate::clock::{local, span_ms};
use crate::view::{Window, percent};
use hearth_control::{GroupView, ServedView, Status, TimelineEvent};
use jiff::Zoned;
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

/// Events on the page; `hearth timeline` shows the others.
const EVENTS: usize = 60;
/// Failovers on the page.
const FAILOVERS: usize = 10;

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

/// What changes, in sections that are replaced one by one.
pub(crate) fn main(view: &View) -> Html {
    let mut html = Html::default();
    match &view.status {
        Ok(status) => {
            html.piece(&head(status, view.wall_ms)).piece(&fleet(&view.fleet)).piece(&attention(status));
            html.piece(&groups(status)).piece(&map(status));
            html.piece(&moves(&failovers(&view.events, &status.groups, &status.served))).piece(&timeline(&view.events));
        }
        Err(trouble) => {
            html.raw("<header id=head class=failed><h1>No answer</h1><p class=summary role=status>").text(trouble);
            html.raw("</p><p>Services may run all the same: look at the other nodes.</p><p class=time>")
                .text(clock(view.wall_ms))
                .raw("</p></header>")
                .piece(&fleet(&view.fleet));
        }
    }
    html
}

fn head(status: &Status, wall_ms: u64) -> Html {
    let mut html = Html::default();
    let (tone, word) = match status.health.as_str() {
        "ok" => ("ok", "All is well"),
        "degraded" => ("degraded", "Degraded"),
        _ => ("failed", "Failed"),
    };
    html.raw("<header id=head class=").raw(tone).raw("><h1>").raw(word).raw("</h1><p class=summary role=status>");
    html.text(&status.summary).raw("</p><p>").text(&status.protection).raw("</p><p class=time>Cluster ");
    html.text(&status.cluster).raw(", seen by ").text(&status.local).raw(". As of ");
    html.text(zoned(wall_ms).strftime("%Y-%m-%d %H:%M:%S %Z")).raw("</p></header>");
    html
}

/// Other clusters, worst first.
fn fleet(members: &[Member]) -> Html {
    let mut html = Html::default();
    if members.is_empty() {
        return html;
    }
    html.raw("<section id=fleet aria-labelledby=fleet-title><h2 id=fleet-title>Other clusters</h2><ul class=cards>");
    for member in members {
        html.raw("<li class=\"").raw(tone(&member.health)).raw("\"><h3><a href=\"").text(&member.url).raw("\">");
        html.text(&member.name).raw("</a></h3><p class=state>").text(&member.health).raw("</p><p>");
        html.text(&member.summary).raw("</p></li>");
    }
    html.raw("</ul></section>");
    html
}

/// What somebody should look at; nothing if there is nothing.
fn attention(status: &Status) -> Html {
    let mut list = Html::default();
    for failure in &status.failures {
        list.raw("<li><strong>").text(&failure.resource).raw("</strong> failed to ").text(&failure.action);
        list.raw(" on ")
            .text(&failure.node)
            .text(format!(" ({}x): ", failure.count))
            .text(&failure.message)
            .raw("</li>");
    }
    for wait in &status.waiting {
        list.raw("<li><strong>").text(&wait.resource).raw("</strong> waits: ").text(&wait.reason).raw("</li>");
    }
    for note in &status.notes {
        list.raw("<li>").text(note).raw("</li>");
    }
    let devices = status.fencing.iter().flat_map(|fencing| &fencing.devices);
    for device in devices.filter(|device| device.works == Some(false)) {
        list.raw("<li>Fence device <strong>").text(&device.name).raw("</strong> does not work: ");
        list.text(device.said.as_deref().unwrap_or_default()).raw("</li>");
    }
    let mut html = Html::default();
    html.raw("<section id=attention aria-labelledby=attention-title>");
    if list != Html::default() {
        html.raw("<h2 id=attention-title>To look at</h2><ul>").piece(&list).raw("</ul>");
    }
    html.raw("</section>");
    html
}

fn groups(status: &Status) -> Html {
    let mut html = Html::default();
    html.raw("<section id=groups aria-labelledby=groups-title><h2 id=groups-title>Groups</h2><ul class=cards>");
    let is_well = |group: &&GroupView| !group.is_down();
    let (well, ill): (Vec<_>, Vec<_>) = status.groups.iter().partition(is_well);
    for group in ill.into_iter().chain(well) {
        let tone = if group.is_wanted() { tone(&group.state) } else { "good" };
        html.raw("<li class=\"").raw(tone).raw("\"><h3>").text(group.label()).raw("</h3><p class=state>");
        html.text(&group.state);
        if let Some(node) = &group.node {
            html.raw(" on <strong>").text(node).raw("</strong>");
        }
        html.raw("</p><p>").text(&group.reason).raw("</p>");
        if let Some(served) = status.served.iter().find(|served| served.group == group.id) {
            html.piece(&availability(served, status.wall_ms));
        }
        html.raw("<details id=\"of-").text(&group.id).raw("\"><summary>");
        html.text(group.resources.len()).raw(if group.resources.len() == 1 { " resource" } else { " resources" });
        html.raw("<span class=unseen> of ").text(&group.id);
        html.raw("</span></summary><ol>");
        for resource in status.resources.iter().filter(|resource| resource.group == group.id) {
            html.raw("<li>").text(&resource.id).raw(" <span class=state>").text(&resource.state).raw("</span></li>");
        }
        html.raw("</ol></details></li>");
    }
    html.raw("</ul></section>");
    html
}

/// How much of the time it was served, and when it was not.
fn availability(served: &ServedView, now_ms: u64) -> Html {
    let mut html = Html::default();
    html.raw("<p class=why>Served ").text(percent(served.month));
    if Window::Month.is_older(served, now_ms) {
        html.raw(" of the last 30 days</p>");
    } else {
        html.raw(" since ").text(zoned(served.since_ms).strftime("%Y-%m-%d %H:%M")).raw("</p>");
    }
    if !served.outages.is_empty() {
        html.raw("<details id=\"down-").text(&served.group).raw("\"><summary>Last outages<span class=unseen> of ");
        html.text(&served.group).raw("</span></summary><ol>");
        for outage in &served.outages {
            html.raw("<li><time>").text(clock(outage.from_ms)).raw("</time> <strong>");
            html.text(outage.took_ms.map_or_else(|| "not over".to_owned(), span_ms)).raw("</strong>: ");
            html.text(&outage.cause).raw("</li>");
        }
        html.raw("</ol></details>");
    }
    html
}

/// Failovers and moves, newest first, each with what its time was spent on.
fn moves(failovers: &[Failover]) -> Html {
    let mut html = Html::default();
    html.raw("<section id=moves aria-labelledby=moves-title><h2 id=moves-title>Failovers and moves</h2>");
    if failovers.is_empty() {
        html.raw("<p>None that this run of the daemon saw.</p>");
    }
    html.raw("<ol class=moves>");
    for failover in failovers.iter().take(FAILOVERS) {
        html.raw("<li><p><time>").text(clock(failover.wall_ms)).raw("</time> ").text(&failover.text);
        html.raw(" <strong>").text(span_ms(failover.total_ms())).raw("</strong></p><p class=phases>");
        for (name, length) in &failover.phases {
            // A bar is as long as its phase, but for what would be too short to see or too long to fit.
            html.raw("<span class=").raw(name).raw("><svg aria-hidden=true width=\"");
            html.number((length / 20).clamp(2, 200) as i32).raw("\" height=8><rect width=\"100%\" height=8 /></svg>");
            html.raw(name).raw(" ").text(span_ms(*length)).raw("</span> ");
        }
        html.raw("</p></li>");
    }
    html.raw("</ol></section>");
    html
}

fn timeline(events: &[TimelineEvent]) -> Html {
    let mut html = Html::default();
    html.raw(
        "<section id=timeline aria-labelledby=timeline-title><h2 id=timeline-title>Timeline</h2><ol class=events>",
    );
    let mut above = None;
    for event in events.iter().rev().take(EVENTS) {
        let (tone, word) = match event.severity.as_str() {
            "error" => ("bad", "Error: "),
            "warning" => ("warn", "Warning: "),
            _ => ("plain", ""),
        };
        html.raw("<li class=").raw(tone).raw("><time>").text(clock(event.wall_ms)).raw("</time> <span>").raw(word);
        html.text(&event.text);
        // What many events follow from is said once.
        let is_new = event.cause != std::mem::replace(&mut above, event.cause);
        let cause = event.cause.and_then(|id| events.iter().find(|other| other.id == id));
        if let Some(cause) = cause.filter(|_| is_new) {
            html.raw("<span class=why>after: ").text(&cause.text).raw("</span>");
        }
        html.raw("</span></li>");
    }
    html.raw("</ol></section>");
    html
}

fn tone(state: &str) -> &'static str {
    match state {
        "ok" | "started" => "good",
        "degraded" | "starting" | "stopping" => "warn",
        _ => "bad",
    }
}

/// Time where this process runs.
fn zoned(wall_ms: u64) -> Zoned {
    local(wall_ms, &TimeZone::system())
}

fn clock(wall_ms: u64) -> String {
    zoned(wall_ms).strftime("%Y-%m-%d %H:%M:%S").to_string()
}
