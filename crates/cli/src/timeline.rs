//! `hearth timeline`: what happened, when, and what led to it.

mod filter;

pub(crate) use filter::DetailFilter;

use crate::args::TimelineOptions;
use crate::clock;
use crate::connection::{Connection, PATIENCE, closed, misplaced};
use crate::earlier::{self, Wanted};
use crate::labels::{event_text, is_about_group};
use crate::lvs::run_folder;
use crate::page::{Look, Page, Tone, write_out};
use crate::trouble::{Exit, Trouble};
use hearth_control::{BalanceView, Reply, Request, Status, TimelineEvent};
use hearth_runtime::director::views;
use jiff::Zoned;
use jiff::civil::Date;
use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::time::Duration;

/// The longest wait for the names of the groups. Without them, events show the ids.
const NAMES_TIMEOUT: Duration = Duration::from_secs(1);

/// Shows events, oldest first.
pub(crate) fn run(socket: &Path, options: &TimelineOptions, look: &Look) -> Result<Exit, Trouble> {
    let since = match &options.since {
        None => 0,
        Some(text) => clock::since(text, &Zoned::now().with_time_zone(look.zone.clone())).map_err(|reason| {
            Trouble::new(Exit::Usage, format!("--since: {reason}"))
                .help("write 10m, 2h 30m, 14:05, 2026-11-21 or 2026-11-21T14:05")
        })?,
    };
    let hides_detail = !options.verbose && !options.json;
    let wanted = Wanted { last: options.last, subject: options.subject.clone(), since, hides_detail };
    // `--last` counts the events that are shown, and the daemon does not know which those are.
    let last = options.last.filter(|_| !hides_detail);
    let request = Request::Timeline { last, subject: options.subject.clone(), follow: options.follow };
    let mut filter = DetailFilter::default();
    let folder = earlier::folder(socket);
    let mut drawing = Drawing::default();
    let mut connection = match Connection::open(socket, &request) {
        Ok(connection) => connection,
        Err(trouble) => {
            // Who asks why the daemon is gone is told what it has seen.
            let told = before(folder.as_deref(), None, 0, &wanted);
            write_out(&shown(&told, &mut drawing, options, look)?)?;
            return Err(trouble);
        }
    };
    let mut within = Some(PATIENCE);
    while let Some(reply) = connection.reply(within)? {
        let Reply::Timeline { events, dropped } = reply else { return Err(misplaced(&reply)) };
        let first = events.first().cloned();
        let mut told = Told { dropped: 0, notes: Vec::new(), events };
        if hides_detail {
            filter.apply(&mut told.events);
        }
        if within.is_some() {
            let surplus =
                options.last.filter(|_| hides_detail).map_or(0, |last| told.events.len().saturating_sub(last));
            told.events.drain(..surplus);
            let earlier = before(folder.as_deref(), first.as_ref(), told.events.len(), &wanted);
            // Only who asked for all of them misses those.
            let all = options.last.is_none() && options.since.is_none() && earlier.events.is_empty();
            let events = earlier.events.into_iter().chain(told.events).collect();
            told = Told { dropped: if all { dropped } else { 0 }, notes: earlier.notes, events };
            add_real_servers(&mut told.events, views(run_folder(socket)), options);
        }
        told.events.retain(|event| event.wall_ms >= since);
        if !options.json && drawing.status.is_none() && told.events.iter().any(is_about_group) {
            drawing.status = crate::status::fetch(socket, NAMES_TIMEOUT).ok();
        }
        if !write_out(&shown(&told, &mut drawing, options, look)?)? || !options.follow {
            return Ok(Exit::Done);
        }
        within = None;
    }
    Err(closed(socket))
}

/// Directors keep what they saw of real servers themselves; it is put between the daemon's events by the time.
fn add_real_servers(events: &mut Vec<TimelineEvent>, directors: Vec<BalanceView>, options: &TimelineOptions) {
    let is_wanted =
        |event: &TimelineEvent| options.subject.as_ref().is_none_or(|it| event.subject.contains(it.as_str()));
    let more = directors.into_iter().filter(|director| director.owns).flat_map(|director| director.events);
    let before = events.len();
    events.extend(more.filter(is_wanted));
    if events.len() > before {
        // The daemon's own stay in their order.
        events.sort_by_key(|event| event.wall_ms);
        // A director's event counts as part of the run during which it happened.
        let mut run = events.iter().find_map(|event| event.run.clone());
        for event in events.iter_mut() {
            match event.id {
                0 => event.run.clone_from(&run),
                _ => run.clone_from(&event.run),
            }
        }
        let most = options.last.unwrap_or(events.len());
        events.drain(..events.len().saturating_sub(most));
    }
}

/// What is shown at once.
struct Told {
    /// Older events that were not kept.
    dropped: u64,
    /// Why others are or may be missing.
    notes: Vec<String>,
    events: Vec<TimelineEvent>,
}

/// Returns the wanted events before `first`, the oldest one from the running daemon, which supplied `count` of them.
fn before(folder: Option<&Path>, first: Option<&TimelineEvent>, count: usize, wanted: &Wanted) -> Told {
    let left = wanted.last.map(|last| last.saturating_sub(count));
    let reached = first.is_some_and(|first| first.wall_ms < wanted.since);
    let Some(folder) = folder.filter(|_| left != Some(0) && !reached) else {
        return Told { dropped: 0, notes: Vec::new(), events: Vec::new() };
    };
    let found = earlier::events(folder, first, &Wanted { last: left, ..wanted.clone() });
    Told { dropped: 0, notes: found.notes, events: found.events }
}

fn shown(told: &Told, drawing: &mut Drawing, options: &TimelineOptions, look: &Look) -> Result<String, Trouble> {
    if options.json {
        told.notes.iter().for_each(|note| eprintln!("note: {}", crate::page::clean_lines(note)));
        return json_lines(&told.events);
    }
    let mut page = Page::new(look);
    for note in &told.notes {
        page.line(Tone::Dim, &format!("({note})"));
    }
    Ok(page.text().to_owned() + &drawing.draw(&told.events, told.dropped, look))
}

pub(crate) fn json_lines(events: &[TimelineEvent]) -> Result<String, Trouble> {
    let mut text = String::new();
    for event in events {
        let line = serde_json::to_string(event)
            .map_err(|error| Trouble::new(Exit::Error, format!("cannot encode the output as JSON: {error}")))?;
        text.push_str(&line);
        text.push('\n');
    }
    Ok(text)
}

/// Returns the text of an event, preceded by its subject if the text does not name that.
pub(crate) fn sentence(event: &TimelineEvent) -> String {
    // Events about the whole cluster have the subject `record`, and those about a group may call it by its alias.
    let named =
        matches!(&*event.subject, "" | "record") || is_about_group(event) || event.text.contains(&event.subject);
    if named { event.text.clone() } else { format!("{}: {}", event.subject, event.text) }
}

/// Deeper chains are drawn at this depth: a line must still fit a terminal.
const DEEPEST: usize = 8;
/// Events whose depth is remembered while following; a cause is seldom further back.
const REMEMBERED: usize = 10_000;

/// What has been drawn so far, as far as the next event's line depends on it.
#[derive(Debug, Default)]
pub(crate) struct Drawing {
    /// The source of the groups' names, if a daemon is running.
    status: Option<Status>,
    day: Option<Date>,
    run: Option<String>,
    last_id: u64,
    last_ns: Option<u64>,
    depths: BTreeMap<u64, usize>,
    order: VecDeque<u64>,
}

impl Drawing {
    /// Lines for `events`, continuing what was drawn before: time, time since the event above, severity, and the
    /// sentence, indented under its cause. `dropped` older ones were not kept.
    pub(crate) fn draw(&mut self, events: &[TimelineEvent], dropped: u64, look: &Look) -> String {
        let mut page = Page::new(look);
        if dropped > 0 {
            page.line(Tone::Dim, &format!("({dropped} older events were not kept)"));
        }
        for event in events {
            self.one(&mut page, event, look);
        }
        page.text().to_owned()
    }

    fn one(&mut self, page: &mut Page, event: &TimelineEvent, look: &Look) {
        if event.id > 0 && (event.run != self.run || event.id <= self.last_id) {
            // Another run of hearthd: its events are numbered from 1 again.
            *self = Drawing { status: self.status.take(), day: self.day, run: event.run.clone(), ..Drawing::default() };
        }
        self.last_id = if event.id > 0 { event.id } else { self.last_id };
        let at = clock::local(event.wall_ms, &look.zone);
        if self.day != Some(at.date()) {
            self.day = Some(at.date());
            page.line(Tone::Head, &at.strftime("%a %b %e %Y (%Z)").to_string());
        }
        // On the node's own clock: a step of the wall clock is no span. A new incarnation may count anew.
        let delta = match self.last_ns.and_then(|before| event.at_ns.checked_sub(before)) {
            Some(span) => format!("+{}", clock::span(span)),
            None => String::new(),
        };
        self.last_ns = Some(event.at_ns);
        let cause = event.cause.and_then(|cause| self.depths.get(&cause).copied());
        let depth = cause.map_or(0, |depth| (depth + 1).min(DEEPEST));
        self.remember(event.id, depth);

        let (tone, mark) = match event.severity.as_str() {
            "error" => (Some(Tone::Bad), "E"),
            "warning" => (Some(Tone::Warn), "W"),
            _ => (None, " "),
        };
        page.put(&at.strftime("%H:%M:%S.%3f").to_string());
        page.tone(Tone::Dim, &format!(" {delta:>14}")).put(&format!(" {mark} "));
        page.put(&"   ".repeat(depth.saturating_sub(1))).put(if depth > 0 { "-> " } else { "" });
        let sentence = self.status.as_ref().map_or_else(|| sentence(event), |status| event_text(status, event));
        match tone {
            Some(tone) => page.tone(tone, &sentence),
            None => page.put(&sentence),
        };
        page.end();
    }

    fn remember(&mut self, id: u64, depth: usize) {
        if self.depths.insert(id, depth).is_none() {
            self.order.push_back(id);
        }
        if self.order.len() > REMEMBERED
            && let Some(oldest) = self.order.pop_front()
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
            run: None,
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
    fn following_for_ever_keeps_a_bounded_memory() {
        let look = Look { colour: false, terminal: false, zone: TimeZone::UTC };
        let mut drawing = Drawing::default();
        for id in 0..3 * REMEMBERED as u64 {
            drawing.draw(&[event(id, id.checked_sub(1))], 0, &look);
        }
        assert_eq!(drawing.depths.len(), REMEMBERED);
        assert_eq!(drawing.order.len(), REMEMBERED);
    }

    #[test]
    fn a_group_is_shown_by_its_name() {
        let reply = serde_json::from_str(include_str!("../../../tests/cargo/cli/replies/healthy.json")).unwrap();
        let Reply::Status { mut status } = reply else { panic!("not a status") };
        (status.groups[0].id, status.groups[0].name) = ("web".into(), Some("shop".into()));
        let assigned = TimelineEvent { name: "group-assigned".into(), run: Some("1".into()), ..event(1, None) };
        let look = Look { colour: false, terminal: false, zone: TimeZone::UTC };
        let mut drawing = Drawing { status: Some(*status), ..Drawing::default() };
        let text = drawing.draw(&[assigned, event(2, None)], 0, &look);
        assert!(text.contains("shop moved") && text.ends_with("web moved\n"), "{text}");
    }

    #[test]
    fn a_control_character_never_reaches_the_terminal() {
        let look = Look { colour: true, terminal: true, zone: TimeZone::UTC };
        let mut hostile = event(1, None);
        hostile.text = "web \x1b]0;owned\x07 \u{202e}moved\n".to_owned();
        let text = Drawing::default().draw(&[hostile], 0, &look);
        assert!(!text.contains("\x1b]") && !text.contains('\x07') && !text.contains('\u{202e}'), "{text:?}");
    }
}
