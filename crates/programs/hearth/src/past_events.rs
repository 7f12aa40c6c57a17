//! Reads the events of earlier runs (incarnations) of hearthd on this node from the daemon's stored history.

use crate::connection::DEFAULT_SOCKET;
use hearth_api::TimelineEvent;
use hearth_display::timeline::DetailFilter;
use hearth_recording::StoredHead;
use hearth_runtime::vault::read_recording;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// The default directory of hearthd's recordings.
const DEFAULT_RECORDING_DIR: &str = "/var/lib/hearth/recording";

/// A selection of events from earlier incarnations.
#[derive(Clone, Debug)]
pub(crate) struct EventQuery {
    /// The maximum number of events, of which the newest are kept. `None` selects all.
    pub(crate) last: Option<usize>,
    /// If set, only events with one of these subjects are selected.
    pub(crate) subjects: Option<BTreeSet<String>>,
    /// The earliest wall time, in milliseconds since 1970.
    pub(crate) since_ms: u64,
    /// True to omit protocol detail.
    pub(crate) hides_detail: bool,
}

impl EventQuery {
    pub(crate) fn selects_subject(&self, event: &TimelineEvent) -> bool {
        self.subjects.as_ref().is_none_or(|subjects| subjects.contains(&event.subject))
    }
}

/// The events that were found in earlier incarnations.
#[derive(Debug, Default)]
pub(crate) struct PastEvents {
    /// The events, oldest first.
    pub(crate) events: Vec<TimelineEvent>,
    /// Notes for the operator that explain which events are or may be missing.
    pub(crate) notes: Vec<String>,
}

/// Returns the directory of the recordings: `HEARTH_RECORDING` if it is set, or the default directory if `socket` is
/// the default socket. A daemon with another socket also records elsewhere, so its directory is unknown.
pub(crate) fn recording_dir(socket: &Path) -> Option<PathBuf> {
    let default_dir = || (socket == Path::new(DEFAULT_SOCKET)).then(|| PathBuf::from(DEFAULT_RECORDING_DIR));
    std::env::var_os("HEARTH_RECORDING").map(PathBuf::from).or_else(default_dir)
}

/// Returns the events before `first`, which is the oldest event that the running daemon has reported. Returns all
/// events if `first` is `None`. `directory` holds the recordings, and must be a child of the state directory.
pub(crate) fn read_events(directory: &Path, first: Option<&TimelineEvent>, query: &EventQuery) -> PastEvents {
    let state_dir = directory.parent().unwrap_or(directory);
    let mut incarnations = match hearth_runtime::history::read(state_dir) {
        Ok(incarnations) => incarnations,
        Err(error) => {
            let note = match error.kind() {
                ErrorKind::PermissionDenied => "only root can see earlier runs of hearthd".to_owned(),
                _ => format!("earlier runs of hearthd cannot be read from {}: {error}", state_dir.display()),
            };
            return PastEvents { events: Vec::new(), notes: vec![note] };
        }
    };

    let stored_runs = incarnations.iter().map(|events| &events[0]).chain(first);
    let stored_runs: BTreeSet<String> = stored_runs.filter_map(|event| event.incarnation.clone()).collect();

    let (mut batches, mut count, mut lost) = (Vec::new(), 0_usize, 0);
    while let Some(mut events) = incarnations.pop().filter(|_| query.last.is_none_or(|last| count < last)) {
        let is_current = |first: &&TimelineEvent| events.iter().any(|event| event.incarnation == first.incarnation);
        if let Some(first) = first.filter(is_current) {
            events.retain(|event| event.id < first.id);
            if first.id == 1 {
                continue;
            }
        }

        let reaches_cutoff = events.first().is_some_and(|event| event.wall_ms < query.since_ms);
        events.retain(|event| event.wall_ms >= query.since_ms);
        lost += events.windows(2).map(|pair| pair[1].id - pair[0].id - 1).sum::<u64>();

        events.retain(|event| query.selects_subject(event));
        if query.hides_detail {
            DetailFilter::default().remove_detail(&mut events);
        }

        // Earlier releases have stored the passwords of node checks unmasked.
        hearth_runtime::secrets::collect_names(events.iter().map(|event| &event.subject).collect::<BTreeSet<_>>());
        count += events.len();
        batches.push(events);
        if reaches_cutoff {
            break;
        }
    }

    let excess = query.last.map_or(0, |last| count.saturating_sub(last));
    let events: Vec<TimelineEvent> = batches.into_iter().rev().flatten().skip(excess).collect();

    // Older runs do not matter if the operator has received as many events as requested.
    let oldest = events.first().filter(|_| query.last == Some(events.len()));
    let since_ms = oldest.map_or(query.since_ms, |event| event.wall_ms);
    let recorded = has_other_recorded_run(directory, &stored_runs, since_ms)
        .then(|| "some earlier runs of hearthd have a recording, but no stored events. See the log".to_owned());
    let lost = (lost > 0).then(|| format!("events that could not be stored: {lost}. The log may have them"));
    PastEvents { events, notes: recorded.into_iter().chain(lost).collect() }
}

/// Returns true if a file of a recording begins at or after `since_ms`, and belongs to none of `runs`.
fn has_other_recorded_run(directory: &Path, runs: &BTreeSet<String>, since_ms: u64) -> bool {
    let files = recording_files(directory).unwrap_or_default();
    let mut heads = files.iter().filter_map(|file| StoredHead::read(&read_recording(file).ok()?));
    heads.any(|head| head.wall_ms >= since_ms && !runs.contains(&head.incarnation.to_string()))
}

/// Returns the recording files in a directory, oldest first.
pub(crate) fn recording_files(directory: &Path) -> std::io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let file = entry?.path();
        if file.extension().is_some_and(|extension| extension == "rec") {
            files.push(file);
        }
    }
    files.sort();
    Ok(files)
}
