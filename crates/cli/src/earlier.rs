//! Events of earlier runs of hearthd on this node. They are read from the daemon's stored history; a run that has none there is
//! reconstructed from its recording, as far as that is certain.

use crate::connection::DEFAULT_SOCKET;
use crate::replay::confirmed;
use crate::timeline::DetailFilter;
use hearth_control::TimelineEvent;
use hearth_recording::{Item, Reader};
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// Where hearthd records unless it was told otherwise.
const DEFAULT_FOLDER: &str = "/var/lib/hearth/recording";

/// What is wanted of the earlier runs.
#[derive(Clone, Debug)]
pub(crate) struct Wanted {
    /// At most so many, the newest; none: all.
    pub(crate) last: Option<usize>,
    /// Only of this subject.
    pub(crate) subject: Option<String>,
    /// Not before that wall time.
    pub(crate) since: u64,
    /// True to omit protocol detail.
    pub(crate) hides_detail: bool,
}

/// What was found.
#[derive(Debug, Default)]
pub(crate) struct Earlier {
    /// Oldest first.
    pub(crate) events: Vec<TimelineEvent>,
    /// Sentences about events that are or may be missing.
    pub(crate) notes: Vec<String>,
}

/// The usual folder is that of the usual daemon: one with a socket of its own has another, which `HEARTH_RECORDING` names.
pub(crate) fn folder(socket: &Path) -> Option<PathBuf> {
    let usual = || (socket == Path::new(DEFAULT_SOCKET)).then(|| PathBuf::from(DEFAULT_FOLDER));
    std::env::var_os("HEARTH_RECORDING").map(PathBuf::from).or_else(usual)
}

/// One run of the daemon.
enum Run {
    Stored(Vec<TimelineEvent>),
    /// A run without stored events.
    Recorded {
        id: String,
        version: String,
        /// The parts of its recording, oldest first.
        files: Vec<PathBuf>,
    },
}

/// Returns the events before `first`, the oldest that the running daemon has reported, or all events without one. `folder` holds
/// the recordings and lies in the state directory.
pub(crate) fn events(folder: &Path, first: Option<&TimelineEvent>, wanted: &Wanted) -> Earlier {
    let state = folder.parent().unwrap_or(folder);
    let mut runs = match runs(state, folder) {
        Ok(runs) => runs,
        Err(error) => {
            let note = match error.kind() {
                ErrorKind::PermissionDenied => "only root can see earlier runs of hearthd".to_owned(),
                _ => format!("earlier runs of hearthd cannot be read from {}: {error}", state.display()),
            };
            return Earlier { events: Vec::new(), notes: vec![note] };
        }
    };
    let (mut found, mut count, mut lost, mut versions) = (Vec::new(), 0_usize, 0, BTreeSet::new());
    while let Some(run) = runs.pop().filter(|_| wanted.last.is_none_or(|last| count < last)) {
        let (mut events, version) = match run {
            Run::Stored(events) => (events, None),
            Run::Recorded { files, version, .. } => (confirmed::events(&files), Some(version)),
        };
        // An older daemon does not name its run, so an event is recognized by its number and time.
        let is_current = |first: &&TimelineEvent| {
            let is_same = |event: &TimelineEvent| (event.id, event.at_ns) == (first.id, first.at_ns);
            events.iter().any(|event| (first.run.is_some() && event.run == first.run) || is_same(event))
        };
        if let Some(first) = first.filter(is_current) {
            events.retain(|event| event.id < first.id);
            if first.id == 1 {
                continue;
            }
        }
        let is_oldest_wanted = events.first().is_some_and(|event| event.wall_ms < wanted.since);
        events.retain(|event| event.wall_ms >= wanted.since);
        match version {
            Some(version) => drop(versions.insert(version)),
            None => lost += events.windows(2).map(|pair| pair[1].id - pair[0].id - 1).sum::<u64>(),
        }
        events.retain(|event| wanted.subject.as_ref().is_none_or(|subject| event.subject == *subject));
        if wanted.hides_detail {
            DetailFilter::default().apply(&mut events);
        }
        // Earlier releases have stored the passwords of node checks unmasked.
        hearth_runtime::secrets::collect_names(events.iter().map(|event| &event.subject).collect::<BTreeSet<_>>());
        count += events.len();
        found.push(events);
        if is_oldest_wanted {
            break;
        }
    }
    let surplus = wanted.last.map_or(0, |last| count.saturating_sub(last));
    Earlier { events: found.into_iter().rev().flatten().skip(surplus).collect(), notes: notes(versions, lost) }
}

fn notes(versions: BTreeSet<String>, lost: u64) -> Vec<String> {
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

/// Returns all runs that have stored events or a recording, oldest first.
fn runs(state: &Path, folder: &Path) -> std::io::Result<Vec<Run>> {
    let stored = hearth_runtime::history::read(state)?;
    let known: BTreeSet<String> = stored.iter().filter_map(|events| events[0].run.clone()).collect();
    let mut stored = stored.into_iter().peekable();
    let files =
        files(folder).or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(Vec::new()) } else { Err(error) })?;
    let mut runs = Vec::new();
    for file in files {
        let Ok(bytes) = hearth_runtime::vault::recording(&file) else { continue };
        // A part that was only just begun tells nothing.
        let Ok(Some(Ok(Item::Head(head)))) = Reader::new(&bytes).map(|mut reader| reader.next()) else { continue };
        let run = head.incarnation.to_string();
        match runs.last_mut() {
            _ if known.contains(&run) => {}
            Some(Run::Recorded { id, files, .. }) if *id == run => files.push(file),
            _ => {
                // After a downgrade, a run without stored events follows runs that have them.
                while let Some(events) = stored.next_if(|events| events[0].wall_ms < head.wall_ms) {
                    runs.push(Run::Stored(events));
                }
                runs.push(Run::Recorded { id: run, version: head.version, files: vec![file] });
            }
        }
    }
    runs.extend(stored.map(Run::Stored));
    Ok(runs)
}

/// Recordings, oldest first.
pub(crate) fn files(folder: &Path) -> std::io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        let file = entry?.path();
        if file.extension().is_some_and(|extension| extension == "rec") {
            files.push(file);
        }
    }
    files.sort();
    Ok(files)
}
