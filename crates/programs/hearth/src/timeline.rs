//! `hearth timeline`: shows the events of the cluster with their times and causes.

use crate::connection::{Connection, RESPONSE_TIMEOUT, closed_error, reply_error};
use crate::error::{CliError, Exit};
use crate::output::{json_lines, write_stdout};
use crate::past_events::{self, EventQuery};
use clap::Args;
use hearth_api::{BalanceView, Reply, Request, Status, TimelineEvent};
use hearth_display::status::directors::run_dir;
use hearth_display::timeline::{DetailFilter, TimelineRenderer};
use hearth_display::{OutputStyle, Page, Tone, clock};
use hearth_runtime::director::director_views;
use hearth_types::lookup::{NameMatch, closest_matches};
use jiff::ZonedDateTime;
use std::collections::BTreeSet;
use std::path::Path;

#[derive(Debug, Args)]
pub(crate) struct TimelineOptions {
    /// Only events of this node, resource, or group with its members
    pub(crate) subject: Option<String>,
    /// Show only the newest N events
    #[arg(long, short = 'n', value_name = "N")]
    pub(crate) last: Option<usize>,
    /// Only events since this time: `10m`, `2h 30m`, `1d`, `today`, `yesterday`, `14:05`, `2026-11-21T14:05`
    #[arg(long, value_name = "WHEN")]
    pub(crate) since: Option<String>,
    /// Keep showing new events
    #[arg(long, short)]
    pub(crate) follow: bool,
    /// Also show protocol detail, such as epochs and probes
    #[arg(long, short)]
    pub(crate) verbose: bool,
    /// Print one JSON object per line; includes protocol detail
    #[arg(long, short)]
    pub(crate) json: bool,
}

/// Shows events, oldest first.
pub(crate) fn run(socket: &Path, options: &TimelineOptions, style: &OutputStyle) -> Result<Exit, CliError> {
    let since_ms = match &options.since {
        None => 0,
        Some(text) => {
            clock::parse_since(text, &ZonedDateTime::now().with_time_zone(style.zone.clone())).map_err(|reason| {
                CliError::new(Exit::Usage, format!("--since: {reason:#}"))
                    .help("write 10m, 2h 30m, today, yesterday, 14:05, 2026-11-21 or 2026-11-21T14:05")
            })?
        }
    };

    let hides_detail = !options.verbose && !options.json;
    let subjects = options.subject.as_ref().map(|name| BTreeSet::from([name.clone()]));
    let mut query = EventQuery { last: options.last, subjects, since_ms, hides_detail };
    // `--last` counts only the events that are shown. The daemon does not know which events this tool hides, and
    // without a limit it sends only those of its present run.
    let request = Request::Timeline { last: None, subject: None, follow: options.follow };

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

    if let Some(name) = &options.subject
        && let Ok(status) = crate::status::fetch_status(socket, RESPONSE_TIMEOUT)
    {
        let subjects = resolve_subjects(&status, name);
        if subjects.is_none() {
            eprintln!("note: no configured node, group or resource is named `{}`", hearth_display::sanitize(name));
        }
        query.subjects.iter_mut().for_each(|all| all.extend(subjects.iter().flatten().cloned()));
    }

    let mut timeout = Some(RESPONSE_TIMEOUT);
    while let Some(reply) = connection.next_reply(timeout)? {
        let Reply::Timeline { events, dropped } = reply else { return Err(reply_error(&reply)) };
        let first = events.first().cloned();
        let mut batch = EventBatch { dropped: 0, notes: Vec::new(), events };
        batch.events.retain(|event| query.selects_subject(event));
        if hides_detail {
            filter.remove_detail(&mut batch.events);
        }

        // `timeout` is set only for the first reply. Extend that reply with the events of earlier runs of the daemon
        // and with those of the LVS directors.
        if timeout.is_some() {
            let excess = options.last.map_or(0, |last| batch.events.len().saturating_sub(last));
            batch.events.drain(..excess);
            let earlier = earlier_events(recording_dir.as_deref(), first.as_ref(), batch.events.len(), &query);
            // Mention dropped events only if the operator asked for all events.
            let shows_dropped = options.last.is_none() && options.since.is_none() && earlier.events.is_empty();
            let events = earlier.events.into_iter().chain(batch.events).collect();
            batch = EventBatch { dropped: if shows_dropped { dropped } else { 0 }, notes: earlier.notes, events };
            merge_director_events(&mut batch.events, director_views(run_dir(socket)), options);
        }

        batch.events.retain(|event| event.wall_ms >= since_ms);
        if !write_stdout(&render_batch(&batch, &mut renderer, options, style)?)? || !options.follow {
            return Ok(Exit::Success);
        }
        timeout = None;
    }
    Err(closed_error(socket))
}

/// Returns the subjects of the events about `name`, which may be abbreviated. Returns `None` if nothing has that name.
fn resolve_subjects(status: &Status, name: &str) -> Option<Vec<String>> {
    let nodes = status.nodes.iter().filter(|node| node.name == name).map(|_| (Vec::new(), Some(NameMatch::Exact)));
    let resources = status.resources.iter().map(|resource| (vec![&resource.id], NameMatch::of(&resource.id, name)));
    let groups = status.groups.iter().map(|group| {
        let subjects = Vec::from_iter(group.resources.iter().chain([&group.id]));
        (subjects, NameMatch::of_group(&group.id, group.name.as_deref(), name))
    });
    let (_, closest) = closest_matches(nodes.chain(resources).chain(groups))?;
    Some(closest.into_iter().flatten().cloned().collect())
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
        page.push_line(Tone::Dim, &format!("({note})"));
    }
    Ok(page.text().to_owned() + &renderer.render(&batch.events, batch.dropped, style))
}
