//! The stored history of this node: every event of every run of the daemon, as one line of JSON each.
//!
//! The lines go to `events/current.jsonl` in the state directory, which replaces `events/previous.jsonl` when it is
//! full. A dedicated thread writes them, so the daemon never waits for this disk. Events that cannot be queued or
//! written are dropped, and the reader sees the gap in their ids. A line that a crash has truncated is skipped.

use crate::os::clock;
use crate::secrets;
use hearth_api::TimelineEvent;
use hearth_controller::Event;
use hearth_types::Incarnation;
use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender};
use std::time::Duration;

const EVENTS_DIR: &str = "events";
const CURRENT_FILE: &str = "current.jsonl";
const PREVIOUS_FILE: &str = "previous.jsonl";
/// Size at which a file is full: about 16,000 events of 250 bytes, or 800 takeovers.
const MAX_FILE_BYTES: u64 = 4 << 20;
/// The maximum number of events that wait for the disk: about 1 MB.
const QUEUE_CAPACITY: usize = 4096;
/// The time without an event after which the history file is synced. The delay keeps the sync from competing with the
/// replicated log during a failover.
const SYNC_DELAY: Duration = Duration::from_secs(1);
/// How long the daemon waits at exit for the last events to be written.
const FINISH_TIMEOUT: Duration = Duration::from_secs(1);
/// The bytes at the end of the history that the daemon keeps in memory for its clients: about 1,000 events.
const EARLIER_BYTES: u64 = 256 << 10;

/// The newest events of earlier runs, oldest first.
static EARLIER_EVENTS: OnceLock<Vec<TimelineEvent>> = OnceLock::new();
/// The identifier of this run of the daemon.
static INCARNATION: OnceLock<String> = OnceLock::new();

/// Fills in the fields of an event that only the runtime knows: the wall time and the incarnation.
pub(crate) fn stamp_event(event: &mut TimelineEvent) {
    event.wall_ms = clock::wall_ms(hearth_types::Timestamp(event.at_ns));
    event.incarnation = INCARNATION.get().cloned();
}

/// Puts the newest events of earlier runs before `events`, which begin this run, until there are `limit` in all. Never blocks.
pub(crate) fn prepend_earlier_events(events: &mut Vec<TimelineEvent>, limit: usize) {
    let earlier = EARLIER_EVENTS.get().map_or(&[][..], Vec::as_slice);
    let excess = (earlier.len() + events.len()).saturating_sub(limit);
    events.splice(0..0, earlier.iter().skip(excess).cloned());
}

/// Returns the newest stored events, with their passwords masked. An unreadable history counts as empty.
fn read_newest(state: &Path) -> Vec<TimelineEvent> {
    let mut events = read_end(state, EARLIER_BYTES).unwrap_or_default().concat();
    // Earlier releases have stored the passwords of node checks unmasked, and those may no longer be in the configuration.
    let mut found = hearth_config::Secrets::default();
    events.iter().filter(|event| event.subject.contains("::")).for_each(|event| found.add_name(&event.subject));
    events.iter_mut().for_each(|event| mask_event(event, |text| found.mask(text)));
    events
}

fn mask_event(event: &mut TimelineEvent, mask: impl Fn(&str) -> String) {
    (event.subject, event.text) = (mask(&event.subject), mask(&event.text));
    if let Some(assignment) = &mut event.assignment {
        assignment.reason = mask(&assignment.reason);
    }
}

enum HistoryCommand {
    Append(TimelineEvent),
    /// Syncs the history file, and then drops the sender to signal completion.
    Sync(mpsc::Sender<()>),
}

/// The daemon's handle for storing events.
pub(crate) struct EventHistory {
    commands: SyncSender<HistoryCommand>,
}

impl EventHistory {
    /// Starts the writer for the state directory `state`.
    ///
    /// # Errors
    /// The thread cannot be started.
    pub(crate) fn start(state: &Path, incarnation: Incarnation) -> io::Result<EventHistory> {
        INCARNATION.get_or_init(|| incarnation.to_string());
        let (commands, received) = mpsc::sync_channel(QUEUE_CAPACITY);
        let writer = HistoryWriter { directory: state.join(EVENTS_DIR), file: None, max_file_bytes: MAX_FILE_BYTES };
        let thread = std::thread::Builder::new().name("history".into()).stack_size(crate::os::sys::STACK_SIZE);
        let state = state.to_owned();
        thread.spawn(move || {
            EARLIER_EVENTS.get_or_init(|| read_newest(&state));
            writer.run(&received);
        })?;
        Ok(EventHistory { commands })
    }

    /// Queues an event, with passwords masked as in the log. Never blocks.
    pub(crate) fn append(&self, event: &Event) {
        let mut event = TimelineEvent::from(event);
        mask_event(&mut event, secrets::mask);
        stamp_event(&mut event);
        let _ = self.commands.try_send(HistoryCommand::Append(event));
    }

    /// Drops `done` once all queued events are durable, or at once if the queue is full. Never blocks.
    pub(crate) fn sync(&self, done: mpsc::Sender<()>) {
        let _ = self.commands.try_send(HistoryCommand::Sync(done));
    }

    /// Waits a moment for the queued events to become durable.
    pub(crate) fn wait_until_durable(&self) {
        let (done, finished) = mpsc::channel();
        self.sync(done);
        let _ = finished.recv_timeout(FINISH_TIMEOUT);
    }
}

struct HistoryWriter {
    directory: PathBuf,
    /// The current file and its length; `None` before the first event and after an error.
    file: Option<(File, u64)>,
    max_file_bytes: u64,
}

impl HistoryWriter {
    fn run(mut self, commands: &Receiver<HistoryCommand>) {
        let (mut is_dirty, mut is_failing) = (false, false);
        loop {
            let command =
                if is_dirty { commands.recv_timeout(SYNC_DELAY) } else { commands.recv().map_err(Into::into) };
            is_dirty = matches!(command, Ok(HistoryCommand::Append(_)));
            let result = match command {
                Ok(HistoryCommand::Append(event)) => self.append(&event).inspect(|()| is_failing = false),
                Ok(HistoryCommand::Sync(_done)) => self.sync(),
                Err(RecvTimeoutError::Timeout) => self.sync(),
                Err(RecvTimeoutError::Disconnected) => return,
            };

            if let Err(error) = result
                && !std::mem::replace(&mut is_failing, true)
            {
                let directory = self.directory.display();
                tracing::warn!(
                    "events cannot be stored in {directory}: {error}. `hearth timeline` will lack them after a restart"
                );
            }
        }
    }

    fn append(&mut self, event: &TimelineEvent) -> io::Result<()> {
        let mut line = serde_json::to_vec(event)?;
        line.push(b'\n');
        let (mut file, mut length) = self.file.take().map_or_else(|| self.open(), Ok)?;
        if length >= self.max_file_bytes {
            std::fs::rename(self.directory.join(CURRENT_FILE), self.directory.join(PREVIOUS_FILE))?;
            (file, length) = self.open()?;
        }

        file.write_all(&line)?;
        self.file = Some((file, length + line.len() as u64));
        Ok(())
    }

    /// Opens the current file, and terminates a truncated last line so that it does not corrupt the next one.
    fn open(&self) -> io::Result<(File, u64)> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
        let path = self.directory.join(CURRENT_FILE);
        let mut file = OpenOptions::new().read(true).append(true).create(true).mode(0o600).open(path)?;

        let (length, mut last) = (file.metadata()?.len(), *b"\n");
        if length > 0 {
            file.read_exact_at(&mut last, length - 1)?;
        }
        if last != *b"\n" {
            file.write_all(b"\n")?;
        }
        Ok((file, length))
    }

    fn sync(&self) -> io::Result<()> {
        self.file.as_ref().map_or(Ok(()), |(file, _)| file.sync_data())
    }
}

/// Returns the events stored in the state directory `state`, grouped by run. Runs and their events are oldest first.
///
/// # Errors
/// A file exists and cannot be read.
pub fn read(state: &Path) -> io::Result<Vec<Vec<TimelineEvent>>> {
    read_end(state, u64::MAX)
}

/// Like [`read`], but reads only the last `max_bytes` of the history.
fn read_end(state: &Path, mut max_bytes: u64) -> io::Result<Vec<Vec<TimelineEvent>>> {
    let mut read_file = |name: &str| {
        let mut file = match File::open(state.join(EVENTS_DIR).join(name)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            other => other?,
        };
        let mut bytes = Vec::new();
        file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(max_bytes)))?;
        max_bytes -= file.take(max_bytes).read_to_end(&mut bytes)? as u64;
        io::Result::Ok(bytes)
    };

    // Read the current file first. If the files are rotated between the two reads, some events are then read twice, and
    // none is missed. The duplicates are removed below.
    let (current, previous) = (read_file(CURRENT_FILE)?, read_file(PREVIOUS_FILE)?);
    let lines = previous.split(|byte| *byte == b'\n').chain(current.split(|byte| *byte == b'\n'));

    let mut runs: Vec<Vec<TimelineEvent>> = Vec::new();
    for event in lines.filter_map(|line| serde_json::from_slice::<TimelineEvent>(line).ok()) {
        match runs.iter_mut().rfind(|run| run[0].incarnation == event.incarnation) {
            Some(run) => run.push(event),
            None => runs.push(vec![event]),
        }
    }

    for run in &mut runs {
        // Events may be stored out of order: a warning about a slow disk overtakes the events that are waiting for that
        // disk.
        run.sort_by_key(|event| event.id);
        run.dedup_by_key(|event| event.id);
    }
    Ok(runs)
}

#[cfg(test)]
mod tests {
    use super::*;
    use hearth_controller::{EventId, Severity};

    fn event(id: u64, subject: &str) -> Event {
        let (name, text) = ("resource-started".to_owned(), format!("{subject} is running"));
        let at = clock::now();
        Event {
            id: EventId(id),
            at,
            cause: None,
            severity: Severity::Info,
            name,
            subject: subject.to_owned(),
            text,
            assignment: None,
        }
    }

    fn write_events(state: &Path, incarnation: &str, ids: impl IntoIterator<Item = u64>) {
        let mut writer = HistoryWriter { directory: state.join(EVENTS_DIR), file: None, max_file_bytes: 2000 };
        for id in ids {
            writer
                .append(&TimelineEvent { incarnation: Some(incarnation.to_owned()), ..(&event(id, "web")).into() })
                .unwrap();
        }
    }

    fn stored_ids(state: &Path) -> Vec<Vec<u64>> {
        read(state).unwrap().iter().map(|run| run.iter().map(|event| event.id).collect()).collect()
    }

    #[test]
    fn truncated_line_loses_no_other_event() {
        let state = tempfile::tempdir().unwrap();
        write_events(state.path(), "first", [2, 1, 3]);
        let file = OpenOptions::new().write(true).open(state.path().join(EVENTS_DIR).join(CURRENT_FILE)).unwrap();
        file.set_len(file.metadata().unwrap().len() - 9).unwrap();
        write_events(state.path(), "second", [1, 2]);
        assert_eq!(stored_ids(state.path()), [[1, 2], [1, 2]]);
    }

    #[test]
    fn event_flood_keeps_the_newest_and_does_not_fill_the_disk() {
        let state = tempfile::tempdir().unwrap();
        write_events(state.path(), "only", 1..=500);
        let files = std::fs::read_dir(state.path().join(EVENTS_DIR)).unwrap();
        assert!(files.map(|file| file.unwrap().metadata().unwrap().len()).sum::<u64>() < 2 * 2300);
        let kept = stored_ids(state.path()).concat();
        assert!(kept.len() >= 10 && kept.iter().copied().eq(501 - kept.len() as u64..=500), "{kept:?}");
    }

    /// Harm: the web page shows a password that an earlier release has stored, or a long history fills the daemon's memory.
    #[test]
    fn only_the_newest_events_are_kept_for_clients_and_their_passwords_are_masked() {
        let state = tempfile::tempdir().unwrap();
        let mut writer =
            HistoryWriter { directory: state.path().join(EVENTS_DIR), file: None, max_file_bytes: 500_000 };
        for id in 1..=3000 {
            writer.append(&(&event(id, "needs::probe::--password=medlar-77")).into()).unwrap();
        }
        let events = read_newest(state.path());
        assert!((500..2000).contains(&events.len()), "{}", events.len());
        assert!(events.iter().map(|event| event.id).eq(3001 - events.len() as u64..=3000));
        assert!(!format!("{events:?}").contains("medlar"));
    }

    #[test]
    fn stalled_disk_does_not_block_and_no_password_is_queued() {
        let (commands, stalled) = mpsc::sync_channel(1);
        let (history, name) = (EventHistory { commands }, "shop::--password=quince-12");
        secrets::collect_names([name]);
        (1..=3).for_each(|id| history.append(&event(id, name)));
        let Ok(HistoryCommand::Append(queued)) = stalled.try_recv() else { panic!("nothing was queued") };
        assert!(queued.text.starts_with("shop::") && !format!("{queued:?}").contains("quince"), "{queued:?}");
    }
}
