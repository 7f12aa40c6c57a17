//! Renders the history sections: failovers with the duration of each phase, and the timeline.

use crate::html::{Html, format_time};
use hearth_api::{MoveView, Status, TimelineEvent};
use hearth_display::clock::format_duration_ms;
use hearth_display::labels::{event_sentence, is_important_event};

/// The number of failovers that are visible without expanding the list.
const FAILOVERS_SHOWN: usize = 2;
/// The parts of a move, in their order. Each is also a class in page.css.
const PHASES: [&str; 5] = ["detect", "fence", "decide", "stop", "start"];
/// The limit for the timeline on the page, which shows this many recent events and up to this many important events.
/// `hearth timeline` shows the others.
const MAX_EVENTS: usize = 150;

/// The HTML controls that filter the timeline. page.css applies the three severity filters, so that they also work
/// without a script; page.js applies the search.
const EVENT_FILTERS_HTML: &str = "<div class=filters role=group aria-label=\"Filter events\">\
    <label><input type=radio name=level id=level-important checked>Important</label>\
    <label><input type=radio name=level id=level-warnings>Warnings</label>\
    <label><input type=radio name=level id=level-all>All</label>\
    <input type=search id=search placeholder=Search aria-label=\"Search events\"></div>";

/// Returns the section with failovers and moves, newest first.
pub(super) fn moves_section(status: &Status) -> Html {
    let mut html = Html::default();
    html.raw(
        "<section id=moves aria-labelledby=moves-title><h2 id=moves-title>Failovers and moves</h2><div class=panel>",
    );
    if status.moves.is_empty() {
        html.raw("<p class=note>None so far.</p>");
    }

    let listed = &status.moves;
    let (shown, collapsed) = listed.split_at(listed.len().min(FAILOVERS_SHOWN));
    html.fragment(&failover_bars(status, shown));
    if !collapsed.is_empty() {
        html.raw("<details id=earlier-moves><summary>").text(collapsed.len()).raw(" earlier</summary>");
        html.fragment(&failover_bars(status, collapsed)).raw("</details>");
    }
    html.raw("</div></section>");
    html
}

fn failover_bars(status: &Status, failovers: &[MoveView]) -> Html {
    let mut html = Html::default();
    html.raw("<ol class=moves>");
    for failover in failovers {
        let (outage, total_ms) = (&failover.outage, failover.outage.took_ms.unwrap_or(0));
        let group = status.groups.iter().find(|group| group.id == failover.group);
        html.raw("<li><p><time>").text(format_time(outage.from_ms, status.wall_ms)).raw("</time> <strong>");
        html.text(group.map_or(failover.group.as_str(), |group| group.label()));
        html.raw(if outage.failover.is_some() { " failed over" } else { " moved" });
        html.raw(" to ").text(&failover.to);
        html.raw("</strong> in ")
            .text(format_duration_ms(total_ms))
            .raw("</p><p class=note>")
            .prose(&format!("Cause: {}.", outage.cause));

        html.raw("</p><svg aria-hidden=true viewBox=\"0 0 1000 1\" preserveAspectRatio=none>");
        // Each phase gets a minimum width, so that a short one stays visible.
        let scale = 1000 - 8 * PHASES.len() as u64;
        let duration =
            |name| failover.phases.iter().find(|(phase, _)| phase == name).map(|(_, ms)| (name, *ms.min(&total_ms)));
        let phases = PHASES.into_iter().filter_map(duration);
        let mut left = 0;
        for (name, duration_ms) in phases.clone() {
            let width = (8 + duration_ms * scale / total_ms.max(1)) as i32;
            html.raw("<rect class=").raw(name).raw(" x=").number(left).raw(" width=").number(width).raw(" height=1 />");
            left += width;
        }

        html.raw("</svg><p class=phases>");
        for (name, duration_ms) in phases.clone() {
            html.raw("<span class=")
                .raw(name)
                .raw(">")
                .raw(name)
                .raw(" ")
                .text(format_duration_ms(duration_ms))
                .raw("</span> ");
        }
        html.raw("</p></li>");
    }
    html.raw("</ol>");
    html
}

/// Returns the section with the events, newest first.
pub(super) fn timeline_section(status: &Status, events: &[TimelineEvent]) -> Html {
    let mut html = Html::default();
    html.raw(
        "<section id=timeline aria-labelledby=timeline-title><div class=title><h2 id=timeline-title>Timeline</h2>",
    );
    html.raw(EVENT_FILTERS_HTML)
        .raw("</div><ol id=events class=\"events panel\" tabindex=0 aria-labelledby=timeline-title>");

    let (mut important_count, mut previous_cause) = (0, None);
    for (index, event) in events.iter().rev().enumerate() {
        important_count += usize::from(is_important_event(event));
        if index >= MAX_EVENTS && (!is_important_event(event) || important_count > MAX_EVENTS) {
            continue;
        }

        let (class, severity) = match event.severity.as_str() {
            "error" => ("bad", "<span class=unseen>Error: </span>"),
            "warning" => ("warn", "<span class=unseen>Warning: </span>"),
            _ => ("info", ""),
        };
        html.raw("<li class=\"")
            .raw(class)
            .raw(if is_important_event(event) { "" } else { " detail" })
            .raw("\"><time>");
        html.text(format_time(event.wall_ms, status.wall_ms))
            .raw("</time> <span>")
            .raw(severity)
            .prose(&event_sentence(event));

        // A cause that consecutive events share is shown once.
        let is_new_cause = event.cause != std::mem::replace(&mut previous_cause, event.cause);
        let new_cause_id = event.cause.filter(|_| is_new_cause);
        if let Some(cause) = new_cause_id.and_then(|id| events.iter().find(|other| other.id == id)) {
            html.raw("<span class=cause>Cause: ").text(event_sentence(cause)).raw("</span>");
        }
        html.raw("</span></li>");
    }
    html.raw("</ol><p id=no-events class=note hidden>No events match this filter.</p></section>");
    html
}
