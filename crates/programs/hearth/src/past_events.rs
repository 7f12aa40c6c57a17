//! Reads the events of earlier runs (incarnations) of hearthd on this node from the daemon's stored history. If a run
//! has no stored events, its recording is replayed, and only the events that the recording confirms are used.

use crate::connection::DEFAULT_SOCKET;
use crate::replay::confirmed;
use hearth_api::TimelineEvent;
use hearth_display::timeline::DetailFilter;
use hearth_recording::{Record, RecordingReader};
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

/// The source of the events of one run of the daemon.
enum IncarnationSource {
    Stored(Vec<TimelineEvent>),
    /// A run of the daemon that has no stored events, only a recording.
    Recorded {
        id: String,
        version: String,
        /// The files of the recording, oldest first.
        files: Vec<PathBuf>,
    },
}

/// Returns the events before `first`, which is the oldest event that the running daemon has reported. Returns all
/// events if `first` is `None`. `directory` holds the recordings, and must be a child of the state directory.
pub(crate) fn read_events(directory: &Path, first: Option<&TimelineEvent>, query: &EventQuery) -> PastEvents {
    let state_dir = directory.parent().unwrap_or(directory);
    let mut incarnations = match read_incarnations(state_dir, directory) {
        Ok(incarnations) => incarnations,
        Err(error) => {
            let note = match error.kind() {
                ErrorKind::PermissionDenied => "only root can see earlier runs of hearthd".to_owned(),
                _ => format!("earlier runs of hearthd cannot be read from {}: {error}", state_dir.display()),
            };
            return PastEvents { events: Vec::new(), notes: vec![note] };
        }
    };

    let (mut batches, mut count, mut lost, mut versions) = (Vec::new(), 0_usize, 0, BTreeSet::new());
    while let Some(incarnation) = incarnations.pop().filter(|_| query.last.is_none_or(|last| count < last)) {
        let (mut events, version) = match incarnation {
            IncarnationSource::Stored(events) => (events, None),
            IncarnationSource::Recorded { files, version, .. } => (confirmed::confirmed_events(&files), Some(version)),
        };

        let is_current = |first: &&TimelineEvent| events.iter().any(|event| event.incarnation == first.incarnation);
        if let Some(first) = first.filter(is_current) {
            events.retain(|event| event.id < first.id);
            if first.id == 1 {
                continue;
            }
        }

        let reaches_cutoff = events.first().is_some_and(|event| event.wall_ms < query.since_ms);
        events.retain(|event| event.wall_ms >= query.since_ms);
        match version {
            Some(version) => drop(versions.insert(version)),
            None => lost += events.windows(2).map(|pair| pair[1].id - pair[0].id - 1).sum::<u64>(),
        }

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
    let events = batches.into_iter().rev().flatten().skip(excess).collect();
    PastEvents { events, notes: missing_event_notes(versions, lost) }
}

fn missing_event_notes(versions: BTreeSet<String>, lost: u64) -> Vec<String> {
    let recorded = (!versions.is_empty()).then(|| {
        let versions = Vec::from_iter(versions).join(" and ");
        format!(
            "some earlier runs, of hearth {versions}, have no stored events, so their history cannot be exact: only events that \
             their recordings confirm are shown. The log has the others"
        )
    });
    let lost = (lost > 0).then(|| format!("events that could not be stored: {lost}. The log may have them"));
    recorded.into_iter().chain(lost).collect()
}

/// Returns all incarnations that have stored events or a recording, oldest first.
fn read_incarnations(state_dir: &Path, directory: &Path) -> std::io::Result<Vec<IncarnationSource>> {
    let stored = hearth_runtime::history::read(state_dir)?;
    let stored_ids: BTreeSet<String> = stored.iter().filter_map(|events| events[0].incarnation.clone()).collect();
    let mut stored = stored.into_iter().peekable();
    let files = recording_files(directory)
        .or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(Vec::new()) } else { Err(error) })?;

    let mut incarnations = Vec::new();
    for file in files {
        let Ok(bytes) = hearth_runtime::vault::read_recording(&file) else { continue };
        // A file that has only just been created has no header yet.
        let Ok(Some(Ok(Record::Head(head)))) = RecordingReader::new(&bytes).map(|mut reader| reader.next()) else {
            continue;
        };
        let incarnation_id = head.incarnation.to_string();
        match incarnations.last_mut() {
            _ if stored_ids.contains(&incarnation_id) => {}
            Some(IncarnationSource::Recorded { id, files, .. }) if *id == incarnation_id => files.push(file),
            _ => {
                // After a downgrade, an incarnation without stored events follows incarnations that have them.
                while let Some(events) = stored.next_if(|events| events[0].wall_ms < head.wall_ms) {
                    incarnations.push(IncarnationSource::Stored(events));
                }
                incarnations.push(IncarnationSource::Recorded {
                    id: incarnation_id,
                    version: head.version,
                    files: vec![file],
                });
            }
        }
    }

    incarnations.extend(stored.map(IncarnationSource::Stored));
    Ok(incarnations)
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
