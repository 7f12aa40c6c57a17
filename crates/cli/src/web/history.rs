//! The sections about the past: failovers with the duration of each phase, and the timeline.

use super::failover::Failover;
use super::html::Html;
use super::page::clock;
use crate::clock::span_ms;
use crate::labels::{event_text, is_important};
use hearth_control::{Status, TimelineEvent};

/// Failovers that are visible at once, and in all.
const FAILOVERS_SHOWN: usize = 2;
const FAILOVERS: usize = 10;
/// The page holds this many of the newest events, and as many important ones. `hearth timeline` shows the others.
const EVENTS: usize = 150;

/// The filters. page.css applies the first three, so that they also work without a script; page.js applies the search.
const FILTERS: &str = "<div class=filters role=group aria-label=\"Filter events\">\
    <label><input type=radio name=level id=level-important checked>Important</label>\
    <label><input type=radio name=level id=level-warnings>Warnings</label>\
    <label><input type=radio name=level id=level-all>All</label>\
    <input type=search id=search placeholder=Search aria-label=\"Search events\"></div>";

/// Returns the section with failovers and moves, newest first.
pub(super) fn moves(status: &Status, failovers: &[Failover]) -> Html {
    let mut html = Html::default();
    html.raw(
        "<section id=moves aria-labelledby=moves-title><h2 id=moves-title>Failovers and moves</h2><div class=panel>",
    );
    if failovers.is_empty() {
        html.raw("<p class=note>None in the recent events of ").text(&status.local).raw(".</p>");
    }
    let kept = &failovers[..failovers.len().min(FAILOVERS)];
    let (shown, folded) = kept.split_at(kept.len().min(FAILOVERS_SHOWN));
    html.piece(&bars(status, shown));
    if !folded.is_empty() {
        html.raw("<details id=earlier-moves><summary>").text(folded.len()).raw(" earlier</summary>");
        html.piece(&bars(status, folded)).raw("</details>");
    }
    html.raw("</div></section>");
    html
}

fn bars(status: &Status, failovers: &[Failover]) -> Html {
    let mut html = Html::default();
    html.raw("<ol class=moves>");
    for failover in failovers {
        let group = status.groups.iter().find(|group| group.id == failover.group);
        html.raw("<li><p><time>").text(clock(failover.wall_ms, status.wall_ms)).raw("</time> <strong>");
        html.text(group.map_or(failover.group.as_str(), |group| group.label()));
        html.raw(if failover.is_fault { " failed over" } else { " moved" });
        if let Some(node) = &failover.node {
            html.raw(" to ").text(node);
        }
        html.raw("</strong> in ").text(span_ms(failover.total_ms())).raw("</p><p class=note>").text(&failover.reason);
        html.raw("</p><svg aria-hidden=true viewBox=\"0 0 1000 1\" preserveAspectRatio=none>");
        // Each phase gets a minimum width, so that a short one stays visible.
        let (mut left, scale) = (0, 1000 - 8 * failover.phases.len() as u64);
        for (name, length) in &failover.phases {
            let width = (8 + length * scale / failover.total_ms().max(1)) as i32;
            html.raw("<rect class=").raw(name).raw(" x=").number(left).raw(" width=").number(width).raw(" height=1 />");
            left += width;
        }
        html.raw("</svg><p class=phases>");
        for (name, length) in &failover.phases {
            html.raw("<span class=").raw(name).raw(">").raw(name).raw(" ").text(span_ms(*length)).raw("</span> ");
        }
        html.raw("</p></li>");
    }
    html.raw("</ol>");
    html
}

/// Returns the section with the events, newest first.
pub(super) fn timeline(status: &Status, events: &[TimelineEvent]) -> Html {
    let mut html = Html::default();
    html.raw(
        "<section id=timeline aria-labelledby=timeline-title><div class=title><h2 id=timeline-title>Timeline</h2>",
    );
    html.raw(FILTERS).raw("</div><ol id=events class=\"events panel\" tabindex=0 aria-labelledby=timeline-title>");
    let (mut important, mut previous_cause) = (0, None);
    for (index, event) in events.iter().rev().enumerate() {
        important += usize::from(is_important(event));
        if index >= EVENTS && (!is_important(event) || important > EVENTS) {
            continue;
        }
        let (class, severity) = match event.severity.as_str() {
            "error" => ("bad", "<span class=unseen>Error: </span>"),
            "warning" => ("warn", "<span class=unseen>Warning: </span>"),
            _ => ("info", ""),
        };
        html.raw("<li class=\"").raw(class).raw(if is_important(event) { "" } else { " detail" }).raw("\"><time>");
        html.text(clock(event.wall_ms, status.wall_ms))
            .raw("</time> <span>")
            .raw(severity)
            .prose(&event_text(status, event));
        // A cause that consecutive events share is shown once.
        let is_new = event.cause != std::mem::replace(&mut previous_cause, event.cause);
        if let Some(cause) = event.cause.filter(|_| is_new).and_then(|id| events.iter().find(|other| other.id == id)) {
            html.raw("<span class=cause>Cause: ").text(event_text(status, cause)).raw("</span>");
        }
        html.raw("</span></li>");
    }
    html.raw("</ol><p id=no-events class=note hidden>No events match this filter.</p></section>");
    html
}
