//! Writes the log to the journal, files or stderr, and turns events into rate-limited log lines.

mod masking;

use anyhow::Context;
use hearth_config::Logging;
use hearth_controller::{Event, Severity};
use masking::MaskingLayer;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tracing::Level;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::dynamic_filter_fn;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::{Layer, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;

/// The maximum number of lines per second. Further lines are counted, and the count is logged in one line.
const MAX_LINES_PER_SECOND: u32 = 200;
const RATE_LIMIT_WINDOW: Duration = Duration::from_secs(1);

/// Writes to standard error, with secrets masked. Unlike `eprint!`, it does not panic if that is a file on a full disk.
pub fn print_error(text: &str) {
    let _ = io::stderr().write_all(crate::secrets::mask(text).as_bytes());
}

/// A log file that can be replaced between two lines. Lines are discarded while there is no file.
#[derive(Clone, Default)]
struct SwappableFile(Arc<Mutex<Option<File>>>);

impl SwappableFile {
    fn file(&self) -> MutexGuard<'_, Option<File>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Write for SwappableFile {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.file().as_mut().map_or(Ok(line.len()), |file| file.write(line))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file().as_mut().map_or(Ok(()), File::flush)
    }
}

impl MakeWriter<'_> for SwappableFile {
    type Writer = SwappableFile;

    fn make_writer(&self) -> SwappableFile {
        self.clone()
    }
}

/// The log files that ha.cf names, opened but not yet in use.
#[derive(Default)]
pub(crate) struct LogFiles {
    debug: bool,
    logfile: Option<File>,
    debugfile: Option<File>,
}

impl LogFiles {
    /// Opens the log file and the debug file. Blocks if a path leads to a slow disk or a pipe.
    ///
    /// # Errors
    /// A one-line message for the operator, which includes the path.
    pub(crate) fn open(logging: &Logging) -> anyhow::Result<LogFiles> {
        Ok(LogFiles {
            debug: logging.debug > 0,
            logfile: open_log_file(logging.logfile.as_deref())?,
            debugfile: open_log_file(logging.debugfile.as_deref())?,
        })
    }
}

/// The current destinations and level of the log.
#[derive(Clone, Default)]
pub(crate) struct Log {
    debug: Arc<AtomicBool>,
    logfile: SwappableFile,
    debugfile: SwappableFile,
}

impl Log {
    /// Initializes logging, and must be called only once. Also returns warnings about settings that could not be
    /// applied, because the daemon starts even without its log file.
    pub(crate) fn start(logging: &Logging) -> (Log, Vec<String>) {
        let mut notes = Vec::new();
        let mut or_note = |file: anyhow::Result<Option<File>>| {
            file.map_err(|error| notes.push(format!("{error:#}"))).unwrap_or_default()
        };
        let log = Log::default();
        log.switch_files(LogFiles {
            debug: logging.debug > 0,
            logfile: or_note(open_log_file(logging.logfile.as_deref())),
            debugfile: or_note(open_log_file(logging.debugfile.as_deref())),
        });

        let mut layers: Vec<Box<dyn Layer<tracing_subscriber::Registry> + Send + Sync>> = Vec::new();
        for (file, logs_all_levels) in [(&log.logfile, false), (&log.debugfile, true)] {
            let (writer, log, target) = (file.clone(), log.clone(), file.clone());
            let filter = dynamic_filter_fn(move |line, _| {
                (logs_all_levels || log.is_enabled(line.level())) && target.file().is_some()
            });
            layers.push(
                MaskingLayer(tracing_subscriber::fmt::layer().with_ansi(false).with_target(false).with_writer(writer))
                    .with_filter(filter.with_max_level_hint(LevelFilter::DEBUG))
                    .boxed(),
            );
        }

        // The journal, or stderr if there is no journal, receives the log in addition to the files.
        let main_log = log.clone();
        let filter =
            dynamic_filter_fn(move |line, _| main_log.is_enabled(line.level())).with_max_level_hint(LevelFilter::DEBUG);
        let journal = std::env::var_os("JOURNAL_STREAM").and_then(|_| tracing_journald::layer().ok());
        match journal {
            Some(journal) => {
                layers.push(MaskingLayer(journal.with_syslog_identifier("hearthd".into())).with_filter(filter).boxed())
            }
            None => layers.push(
                MaskingLayer(
                    tracing_subscriber::fmt::layer().with_target(false).with_ansi(false).with_writer(std::io::stderr),
                )
                .with_filter(filter)
                .boxed(),
            ),
        }

        if tracing_subscriber::registry().with(layers).try_init().is_err() {
            notes.push("logging was already initialized".into());
        }
        (log, notes)
    }

    /// Directs all further lines to these files.
    pub(crate) fn switch_files(&self, files: LogFiles) {
        self.debug.store(files.debug, Ordering::Relaxed);
        *self.logfile.file() = files.logfile;
        *self.debugfile.file() = files.debugfile;
    }

    fn is_enabled(&self, level: &Level) -> bool {
        *level <= if self.debug.load(Ordering::Relaxed) { Level::DEBUG } else { Level::INFO }
    }
}

fn open_log_file(path: Option<&str>) -> anyhow::Result<Option<File>> {
    let Some(path) = path else { return Ok(None) };
    let file = OpenOptions::new().create(true).append(true).mode(0o640).open(path);
    file.map(Some).with_context(|| format!("the log file {path} cannot be written"))
}

/// The numbers of lines that were written and suppressed in the current one-second window.
#[derive(Debug)]
struct RateLimit {
    window_start: Instant,
    written: u32,
    suppressed: u64,
}

impl RateLimit {
    /// Counts a line, and returns true if it may be written. Errors are never suppressed, because operators search for
    /// them afterwards.
    fn admit_line(&mut self, severity: Severity) -> bool {
        let is_admitted = self.written < MAX_LINES_PER_SECOND || severity == Severity::Error;
        self.written += u32::from(is_admitted);
        self.suppressed += u64::from(!is_admitted);
        is_admitted
    }

    /// Returns the time at which suppressed lines must be reported, if there are any.
    fn report_due_at(&self) -> Option<Instant> {
        (self.suppressed > 0).then(|| self.window_start + RATE_LIMIT_WINDOW)
    }

    /// Starts a new window if the current one has ended, and returns the number of lines that it suppressed. Otherwise
    /// returns 0.
    fn advance_window(&mut self, now: Instant) -> u64 {
        if now < self.window_start + RATE_LIMIT_WINDOW {
            return 0;
        }
        (self.window_start, self.written) = (now, 0);
        std::mem::take(&mut self.suppressed)
    }
}

/// Writes events to the log, with a rate limit.
#[derive(Debug)]
pub(crate) struct EventLog {
    limit: RateLimit,
}

impl EventLog {
    pub(crate) fn new() -> EventLog {
        EventLog { limit: RateLimit { window_start: Instant::now(), written: 0, suppressed: 0 } }
    }

    /// Waits until [`EventLog::report_suppressed`] has suppressed lines to report. Never returns if there are none.
    pub(crate) async fn wait_for_suppression_report(&self) {
        match self.limit.report_due_at() {
            Some(due_at) => tokio::time::sleep_until(due_at.into()).await,
            None => std::future::pending().await,
        }
    }

    /// Logs the number of suppressed lines if the current window has ended.
    pub(crate) fn report_suppressed(&mut self) {
        let suppressed = self.limit.advance_window(Instant::now());
        if suppressed > 0 {
            tracing::warn!(suppressed, "{suppressed} log lines were suppressed in the last second");
        }
    }

    /// Logs an event as one line, unless the rate limit has been reached.
    pub(crate) fn write(&mut self, event: &Event) {
        self.report_suppressed();
        if !self.limit.admit_line(event.severity) {
            return;
        }

        let (subject, text) = (&event.subject, &event.text);
        let (id, cause) = (event.id.0, event.cause.map_or(0, |cause| cause.0));
        macro_rules! line {
            ($level:ident) => {
                tracing::$level!(event = %event.name, %subject, id, cause, "{text}")
            };
        }
        match event.severity {
            Severity::Debug => line!(debug),
            Severity::Info => line!(info),
            Severity::Warning => line!(warn),
            Severity::Error => line!(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: a flood of events fills the disk, hides the one error that matters, or drops lines without notice.
    #[test]
    fn flood_is_limited_and_reported_and_hides_no_error() {
        let start = Instant::now();
        let mut limit = RateLimit { window_start: start, written: 0, suppressed: 0 };
        let written = (0..10_000).filter(|_| limit.admit_line(Severity::Warning)).count();
        assert_eq!(written, MAX_LINES_PER_SECOND as usize);
        assert!(limit.admit_line(Severity::Error));
        assert_eq!(
            limit.report_due_at(),
            Some(start + RATE_LIMIT_WINDOW),
            "suppressed lines are reported even without a further event"
        );
        assert_eq!(limit.advance_window(start + RATE_LIMIT_WINDOW / 2), 0);
        assert_eq!(limit.advance_window(start + RATE_LIMIT_WINDOW), 10_000 - u64::from(MAX_LINES_PER_SECOND));
        assert_eq!(limit.report_due_at(), None);
        assert!(limit.admit_line(Severity::Debug));
    }
}
