//! Renders events as lines of text, with their times and causes.

mod filter;

pub use filter::DetailFilter;

use crate::clock;
use crate::labels::event_sentence;
use crate::page::{OutputStyle, Page, Tone};
use hearth_api::TimelineEvent;
use jiff::civil::Date;
use std::collections::{BTreeMap, VecDeque};

/// The maximum indentation of a chain of causes, so that a line still fits in a terminal.
const MAX_DEPTH: usize = 8;
/// The number of events whose depth is remembered while following. A cause is seldom further back.
const MAX_TRACKED_EVENTS: usize = 10_000;

/// Renders events as lines, and keeps the state from earlier events that the next line depends on.
#[derive(Debug, Default)]
pub struct TimelineRenderer {
    day: Option<Date>,
    incarnation: Option<String>,
    last_id: u64,
    last_ns: Option<u64>,
    depths: BTreeMap<u64, usize>,
    tracked_ids: VecDeque<u64>,
}

impl TimelineRenderer {
    /// Renders one line for each event, continuing the earlier output. A line has the time, the time since the previous
    /// event, the severity, and the text, which is indented below its cause. `dropped` is the number of older events
    /// that were not kept.
    pub fn render(&mut self, events: &[TimelineEvent], dropped: u64, style: &OutputStyle) -> String {
        let mut page = Page::new(style);
        if dropped > 0 {
            page.push_line(Tone::Dim, &format!("({dropped} older events were not kept)"));
        }
        for event in events {
            self.render_event(&mut page, event, style);
        }
        page.text().to_owned()
    }

    fn render_event(&mut self, page: &mut Page, event: &TimelineEvent, style: &OutputStyle) {
        if event.id > 0 && (event.incarnation != self.incarnation || event.id <= self.last_id) {
            // A new incarnation of hearthd numbers its events from 1 again.
            *self = TimelineRenderer {
                day: self.day,
                incarnation: event.incarnation.clone(),
                ..TimelineRenderer::default()
            };
        }
        self.last_id = if event.id > 0 { event.id } else { self.last_id };

        let at = clock::local_time(event.wall_ms, &style.zone);
        if self.day != Some(at.date()) {
            self.day = Some(at.date());
            page.push_line(Tone::Heading, &at.strftime("%a %b %e %Y (%Z)").to_string());
        }

        // Use the node's monotonic clock, so that a step of the wall clock does not appear as elapsed time. That clock
        // may restart with a new incarnation.
        let delta = match self.last_ns.and_then(|previous_ns| event.at_ns.checked_sub(previous_ns)) {
            Some(elapsed) => format!("+{}", clock::format_duration(elapsed)),
            None => String::new(),
        };
        self.last_ns = Some(event.at_ns);

        let cause_depth = event.cause.and_then(|cause_depth| self.depths.get(&cause_depth).copied());
        let depth = cause_depth.map_or(0, |depth| (depth + 1).min(MAX_DEPTH));
        self.record_depth(event.id, depth);

        let (tone, marker) = match event.severity.as_str() {
            "error" => (Some(Tone::Bad), "E"),
            "warning" => (Some(Tone::Warn), "W"),
            _ => (None, " "),
        };

        page.push(&at.strftime("%H:%M:%S.%3f").to_string());
        page.push_styled(Tone::Dim, &format!(" {delta:>14}")).push(&format!(" {marker} "));
        page.push(&"   ".repeat(depth.saturating_sub(1))).push(if depth > 0 { "-> " } else { "" });

        let sentence = event_sentence(event);
        match tone {
            Some(tone) => page.push_styled(tone, &sentence),
            None => page.push(&sentence),
        };
        page.end_line();
    }

    fn record_depth(&mut self, id: u64, depth: usize) {
        if self.depths.insert(id, depth).is_none() {
            self.tracked_ids.push_back(id);
        }
        if self.tracked_ids.len() > MAX_TRACKED_EVENTS
            && let Some(oldest) = self.tracked_ids.pop_front()
        {
            self.depths.remove(&oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jiff::tz::TimeZone;

    fn event(id: u64, cause: Option<u64>) -> TimelineEvent {
        TimelineEvent {
            incarnation: None,
            id,
            wall_ms: id,
            at_ns: id * 1_000_000,
            cause,
            severity: "info".to_owned(),
            name: "x".to_owned(),
            subject: "web".to_owned(),
            text: "web moved".to_owned(),
            assignment: None,
        }
    }

    #[test]
    fn following_uses_bounded_memory() {
        let style = OutputStyle { colour: false, is_terminal: false, zone: TimeZone::UTC };
        let mut renderer = TimelineRenderer::default();
        for id in 0..3 * MAX_TRACKED_EVENTS as u64 {
            renderer.render(&[event(id, id.checked_sub(1))], 0, &style);
        }
        assert_eq!(renderer.depths.len(), MAX_TRACKED_EVENTS);
        assert_eq!(renderer.tracked_ids.len(), MAX_TRACKED_EVENTS);
    }

    #[test]
    fn a_control_character_never_reaches_the_terminal() {
        let style = OutputStyle { colour: true, is_terminal: true, zone: TimeZone::UTC };
        let mut hostile = event(1, None);
        hostile.text = "web \x1b]0;owned\x07 \u{202e}moved\n".to_owned();
        let text = TimelineRenderer::default().render(&[hostile], 0, &style);
        assert!(!text.contains("\x1b]") && !text.contains('\x07') && !text.contains('\u{202e}'), "{text:?}");
    }
}
