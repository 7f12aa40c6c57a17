//! `hearth timeline`: shows the events of the cluster with their times and causes.

mod filter;

pub(crate) use filter::DetailFilter;

use crate::args::TimelineOptions;
use crate::connection::{Connection, RESPONSE_TIMEOUT, closed_error, reply_error};
use crate::error::{CliError, Exit};
use crate::output::write_stdout;
use crate::past_events::{self, EventQuery};
use hearth_control::{BalanceView, Reply, Request, Status, TimelineEvent};
use hearth_display::labels::{event_sentence, event_text, is_about_group};
use hearth_display::status::directors::run_dir;
use hearth_display::{OutputStyle, Page, Tone, clock};
use hearth_runtime::director::views;
use jiff::Zoned;
use jiff::civil::Date;
use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::time::Duration;

/// The longest wait for the names of the groups. Without them, events show the ids.
const NAMES_TIMEOUT: Duration = Duration::from_secs(1);

/// Shows events, oldest first.
pub(crate) fn run(socket: &Path, options: &TimelineOptions, style: &OutputStyle) -> Result<Exit, CliError> {
    let since_ms = match &options.since {
        None => 0,
        Some(text) => clock::parse_since(text, &Zoned::now().with_time_zone(style.zone.clone())).map_err(|reason| {
            CliError::new(Exit::Usage, format!("--since: {reason:#}"))
                .help("write 10m, 2h 30m, 14:05, 2026-11-21 or 2026-11-21T14:05")
        })?,
    };

    let hides_detail = !options.verbose && !options.json;
    let query = EventQuery { last: options.last, subject: options.subject.clone(), since_ms, hides_detail };
    // `--last` counts the events that are shown, and the daemon does not know which those are.
    let last = options.last.filter(|_| !hides_detail);
    let request = Request::Timeline { last, subject: options.subject.clone(), follow: options.follow };

    let mut filter = DetailFilter::default();
    let recording_dir = past_events::recording_dir(socket);
    let mut renderer = TimelineRenderer::default();
    let mut connection = match Connection::open(socket, &request) {
        Ok(connection) => connection,
        Err(error) => {
            // The daemon is not reachable. Show its stored events, which may explain why.
            let batch = earlier_events(recording_dir.as_deref(), None, 0, &query);
            write_stdout(&render_batch(&batch, &mut renderer, options, style)?)?;
            return Err(error);
        }
    };

    let mut timeout = Some(RESPONSE_TIMEOUT);
    while let Some(reply) = connection.next_reply(timeout)? {
        let Reply::Timeline { events, dropped } = reply else { return Err(reply_error(&reply)) };
        let first = events.first().cloned();
        let mut batch = EventBatch { dropped: 0, notes: Vec::new(), events };
        if hides_detail {
            filter.apply(&mut batch.events);
        }

        // Only the first reply has a timeout. It is extended with the events of earlier incarnations and of the
        // directors.
        if timeout.is_some() {
            let excess =
                options.last.filter(|_| hides_detail).map_or(0, |last| batch.events.len().saturating_sub(last));
            batch.events.drain(..excess);
            let earlier = earlier_events(recording_dir.as_deref(), first.as_ref(), batch.events.len(), &query);
            // Mention dropped events only if the operator asked for all events.
            let shows_dropped = options.last.is_none() && options.since.is_none() && earlier.events.is_empty();
            let events = earlier.events.into_iter().chain(batch.events).collect();
            batch = EventBatch { dropped: if shows_dropped { dropped } else { 0 }, notes: earlier.notes, events };
            merge_director_events(&mut batch.events, views(run_dir(socket)), options);
        }

        batch.events.retain(|event| event.wall_ms >= since_ms);
        if !options.json && renderer.status.is_none() && batch.events.iter().any(is_about_group) {
            renderer.status = crate::status::fetch(socket, NAMES_TIMEOUT).ok();
        }
        if !write_stdout(&render_batch(&batch, &mut renderer, options, style)?)? || !options.follow {
            return Ok(Exit::Success);
        }
        timeout = None;
    }
    Err(closed_error(socket))
}

/// Merges the directors' events about real servers into the daemon's events, in order of time. Directors keep these
/// events themselves.
fn merge_director_events(events: &mut Vec<TimelineEvent>, directors: Vec<BalanceView>, options: &TimelineOptions) {
    let is_wanted =
        |event: &TimelineEvent| options.subject.as_ref().is_none_or(|subject| event.subject.contains(subject.as_str()));
    let director_events =
        directors.into_iter().filter(|director| director.is_owner).flat_map(|director| director.events);
    let daemon_count = events.len();
    events.extend(director_events.filter(is_wanted));
    if events.len() > daemon_count {
        // The sort is stable, so the daemon's events keep their order.
        events.sort_by_key(|event| event.wall_ms);

        // A director's event, which has the id 0, belongs to the incarnation during which it happened.
        let mut incarnation = events.iter().find_map(|event| event.incarnation.clone());
        for event in events.iter_mut() {
            match event.id {
                0 => event.incarnation.clone_from(&incarnation),
                _ => incarnation.clone_from(&event.incarnation),
            }
        }

        let limit = options.last.unwrap_or(events.len());
        events.drain(..events.len().saturating_sub(limit));
    }
}

/// A set of events that is printed at once.
struct EventBatch {
    /// The number of older events that the daemon did not keep.
    dropped: u64,
    /// Notes that explain why other events are or may be missing.
    notes: Vec<String>,
    events: Vec<TimelineEvent>,
}

/// Returns the selected events before `first`, which is the oldest event from the running daemon. The daemon has
/// already supplied `count` events.
fn earlier_events(
    recording_dir: Option<&Path>,
    first: Option<&TimelineEvent>,
    count: usize,
    query: &EventQuery,
) -> EventBatch {
    let remaining = query.last.map(|last| last.saturating_sub(count));
    let reached_cutoff = first.is_some_and(|first| first.wall_ms < query.since_ms);
    let Some(recording_dir) = recording_dir.filter(|_| remaining != Some(0) && !reached_cutoff) else {
        return EventBatch { dropped: 0, notes: Vec::new(), events: Vec::new() };
    };
    let found = past_events::read_events(recording_dir, first, &EventQuery { last: remaining, ..query.clone() });
    EventBatch { dropped: 0, notes: found.notes, events: found.events }
}

fn render_batch(
    batch: &EventBatch,
    renderer: &mut TimelineRenderer,
    options: &TimelineOptions,
    style: &OutputStyle,
) -> Result<String, CliError> {
    if options.json {
        batch.notes.iter().for_each(|note| eprintln!("note: {}", hearth_display::sanitize_lines(note)));
        return json_lines(&batch.events);
    }

    let mut page = Page::new(style);
    for note in &batch.notes {
        page.line(Tone::Dim, &format!("({note})"));
    }
    Ok(page.text().to_owned() + &renderer.render(&batch.events, batch.dropped, style))
}

pub(crate) fn json_lines(events: &[TimelineEvent]) -> Result<String, CliError> {
    let mut text = String::new();
    for event in events {
        let line = serde_json::to_string(event)
            .map_err(|error| CliError::new(Exit::Error, format!("cannot encode the output as JSON: {error}")))?;
        text.push_str(&line);
        text.push('\n');
    }
    Ok(text)
}

/// The maximum indentation of a chain of causes, so that a line still fits in a terminal.
const MAX_DEPTH: usize = 8;
/// The number of events whose depth is remembered while following. A cause is seldom further back.
const MAX_TRACKED_EVENTS: usize = 10_000;

/// Renders events as lines, and keeps the state from earlier events that the next line depends on.
#[derive(Debug, Default)]
pub(crate) struct TimelineRenderer {
    /// The source of the groups' names, if a daemon is running.
    status: Option<Status>,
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
    pub(crate) fn render(&mut self, events: &[TimelineEvent], dropped: u64, style: &OutputStyle) -> String {
        let mut page = Page::new(style);
        if dropped > 0 {
            page.line(Tone::Dim, &format!("({dropped} older events were not kept)"));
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
                status: self.status.take(),
                day: self.day,
                incarnation: event.incarnation.clone(),
                ..TimelineRenderer::default()
            };
        }
        self.last_id = if event.id > 0 { event.id } else { self.last_id };

        let at = clock::local_time(event.wall_ms, &style.zone);
        if self.day != Some(at.date()) {
            self.day = Some(at.date());
            page.line(Tone::Heading, &at.strftime("%a %b %e %Y (%Z)").to_string());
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

        let sentence = self.status.as_ref().map_or_else(|| event_sentence(event), |status| event_text(status, event));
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
    fn a_group_is_shown_by_its_name() {
        let reply = serde_json::from_str(include_str!("../../../tests/cargo/cli/replies/healthy.json")).unwrap();
        let Reply::Status { mut status } = reply else { panic!("not a status") };
        (status.groups[0].id, status.groups[0].name) = ("web".into(), Some("shop".into()));
        let assigned = TimelineEvent { name: "group-assigned".into(), incarnation: Some("1".into()), ..event(1, None) };
        let style = OutputStyle { colour: false, is_terminal: false, zone: TimeZone::UTC };
        let mut renderer = TimelineRenderer { status: Some(*status), ..TimelineRenderer::default() };
        let text = renderer.render(&[assigned, event(2, None)], 0, &style);
        assert!(text.contains("shop moved") && text.ends_with("web moved\n"), "{text}");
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
