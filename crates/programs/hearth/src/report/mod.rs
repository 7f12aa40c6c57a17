//! `hearth report`: writes one archive for a support case, without keys and passwords. `hearth replay` can open the
//! archive.

mod archive;
mod configuration;
pub(crate) mod recording;

use crate::connection::{RESPONSE_TIMEOUT, query};
use crate::error::{CliError, Exit};
use crate::output::{quote_argument, write_stdout};
use crate::past_events;
use crate::status::fetch_status;
use archive::{FinishedReport, ReportArchive, ReportContent};
use clap::Args;
use configuration::ConfigFacts;
use hearth_api::{Reply, Request};
use hearth_display::status::{StatusFilter, status_text};
use hearth_display::{OutputStyle, sanitize};
use hearth_recording::StoredHead;
use jiff::tz::TimeZone;
use recording::Recording;
use std::fmt::Write as _;
use std::fs::File;
use std::io::{IsTerminal, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The size limit for all recordings together. The newest ones are kept.
const MAX_RECORDING_BYTES: usize = 64 << 20;
/// The size limit for each log file. The end of the file is kept.
const MAX_LOG_BYTES: u64 = 8 << 20;

#[derive(Debug, Args)]
pub(crate) struct ReportOptions {
    /// File to write; `-` writes to stdout [default: hearth-NODE-TIME.tar in the current directory]
    pub(crate) file: Option<PathBuf>,
    /// Directory of ha.cf, haresources and authkeys
    #[arg(long, short, value_name = "DIR", default_value = "/etc/ha.d")]
    pub(crate) directory: PathBuf,
    /// Include the system journal from this time on, in the format of `journalctl --since`
    #[arg(long, value_name = "WHEN", default_value = "-3 days", allow_hyphen_values = true)]
    pub(crate) since: String,
}

/// Collects everything that is available into an archive, and reports what is missing.
pub(crate) fn run(socket: &Path, options: &ReportOptions) -> Result<Exit, CliError> {
    let mut archive = ReportArchive::default();
    let style = OutputStyle { colour: false, is_terminal: false, zone: TimeZone::system() };
    let configuration = ConfigFacts::collect(&options.directory, &mut archive);

    let mut node = command_output(Command::new("uname").arg("-n"));
    match fetch_status(socket, RESPONSE_TIMEOUT) {
        Ok(status) => {
            node.clone_from(&status.local);
            for resource in &status.resources {
                archive.secrets.add_text(&resource.id);
                archive.secrets.add_unknown_arguments(None, &resource.id);
            }
            archive.add_file("status.txt", ReportContent::Text(status_text(&status, StatusFilter::All, &style).into()));
            archive.add_file("status.json", ReportContent::Json(serde_json::json!(status)));
        }
        Err(error) => archive.note_omission("the status", &error.text),
    }

    add_timeline(socket, &mut archive);
    add_recordings(socket, &mut archive);
    add_logs(options, &configuration, &mut archive);
    archive.add_file("versions.txt", ReportContent::Text(collect_versions().into()));
    let report = archive.mask_and_pack();

    let default_name = || {
        let timestamp =
            jiff::Timestamp::now().to_zoned_datetime(style.zone.clone()).strftime("%Y%m%d-%H%M%S").to_string();
        format!("hearth-{}-{timestamp}.tar", node.trim()).into()
    };
    let file = options.file.clone().unwrap_or_else(default_name);
    if file.as_os_str() == "-" {
        write_to_stdout(&report.tar)?;
        eprint!("{}", render_summary(&report, &configuration, Path::new("FILE")));
    } else {
        write_to_file(&report.tar, &file)?;
        write_stdout(&render_summary(&report, &configuration, &file))?;
    }
    Ok(Exit::Success)
}

/// Adds the events of the running daemon and of its earlier incarnations.
fn add_timeline(socket: &Path, archive: &mut ReportArchive) {
    let current = match query(socket, &Request::Timeline { last: None, subject: None, follow: false }, RESPONSE_TIMEOUT)
    {
        Ok(Reply::Timeline { events, .. }) => events,
        Ok(_) => Vec::new(),
        Err(error) => {
            archive.note_omission("the events of the running daemon", &error.text);
            Vec::new()
        }
    };

    let all_events = past_events::EventQuery { last: None, subjects: None, since_ms: 0, hides_detail: false };
    let earlier = past_events::recording_dir(socket)
        .map(|directory| past_events::read_events(&directory, current.first(), &all_events));
    let events = earlier.unwrap_or_default().events.into_iter().chain(current);
    let events = events.inspect(|event| {
        archive.secrets.add_name(&event.subject);
        archive.secrets.add_unknown_arguments(None, &event.subject);
    });
    let events: Vec<_> = events.map(|event| serde_json::json!(event)).collect();
    if !events.is_empty() {
        archive.add_file("timeline.jsonl", ReportContent::JsonLines(events));
    }
}

/// Adds the recordings of the most recent runs of hearthd to the archive, one file for each run.
fn add_recordings(socket: &Path, archive: &mut ReportArchive) {
    let Some(directory) = past_events::recording_dir(socket) else { return };
    let mut files = match past_events::recording_files(&directory) {
        Ok(files) => files,
        Err(error) => return archive.note_omission("recordings", &format!("{}: {error}", directory.display())),
    };

    let (mut incarnations, mut size) = (Vec::<(_, Vec<Vec<u8>>, PathBuf)>::new(), 0);
    while let Some(file) = files.pop() {
        let Ok(bytes) = hearth_runtime::vault::read_recording(&file) else { continue };
        size += bytes.len();
        if size > MAX_RECORDING_BYTES {
            break;
        }

        // A file that has only just been created has no header yet.
        let Some(head) = StoredHead::read(&bytes) else { continue };
        match incarnations.last_mut() {
            Some((incarnation, parts, _)) if *incarnation == head.incarnation => parts.insert(0, bytes),
            _ => incarnations.push((head.incarnation, vec![bytes], file)),
        }
    }

    for (_, parts, file) in incarnations {
        let name = format!("recording/{}", file.file_name().unwrap_or_default().display());
        match Recording::decode(&parts) {
            Ok(recording) => archive.add_file(&name, ReportContent::Recording(recording)),
            Err(error) => archive.note_omission(&name, &error.to_string()),
        }
    }
}

/// Adds the journal of hearthd and of the kernel, also from before the last boot, and the log files that ha.cf names.
fn add_logs(options: &ReportOptions, configuration: &ConfigFacts, archive: &mut ReportArchive) {
    let since = format!("--since={}", options.since);
    for (name, filter) in [("journal.txt", "--unit=hearthd"), ("kernel.txt", "_TRANSPORT=kernel")] {
        let arguments = ["--quiet", "--output=short-iso", "--no-pager", &since, filter];
        // A host without journalctl has no journal.
        let Ok(output) = Command::new("journalctl").args(arguments).output() else { break };
        if !output.stdout.is_empty() {
            archive.add_file(name, ReportContent::Text(output.stdout));
        } else if !output.status.success() {
            archive
                .note_omission(name, &sanitize(String::from_utf8_lossy(&output.stderr).trim().trim_end_matches('.')));
        }
    }

    for (directive, file) in &configuration.log_files {
        match read_log_tail(file) {
            Ok(bytes) => archive.add_file(&format!("{directive}.txt"), ReportContent::Text(bytes)),
            Err(error) => archive.note_omission(&file.display().to_string(), &error.to_string()),
        }
    }
}

/// Describes what the report contains and what it lacks, and how to open it.
fn render_summary(report: &FinishedReport, configuration: &ConfigFacts, file: &Path) -> String {
    let masking_note = if configuration.unreadable_files.is_empty() { ", without keys and passwords" } else { "" };
    let mut text = format!("{}: {} files{masking_note}.{}\n", file.display(), report.names.len(), report.notes);
    for path in &configuration.unreadable_files {
        let path = path.display();
        let _ = writeln!(
            text,
            "Warning: {path} is unreadable, so the logs were not checked for its secrets; run this as root."
        );
    }

    text.push_str("Review the archive before you share it: it contains host names and addresses.\n");
    let incarnations = report.names.iter().filter(|name| name.ends_with(".rec")).count();
    let file = quote_argument(file);
    if incarnations > 0 {
        let _ = writeln!(text, "To replay its newest recording: hearth replay {file}");
    }
    if incarnations > 1 {
        let _ =
            writeln!(text, "Earlier runs of hearthd: tar xf {file}; hearth replay hearth-report/recording/NUMBER.rec");
    }
    text
}

/// Writes the archive to stdout, for a caller on another host.
fn write_to_stdout(tar: &[u8]) -> Result<(), CliError> {
    let mut stdout = std::io::stdout();
    if stdout.is_terminal() {
        let error = CliError::new(Exit::Usage, "refusing to write an archive to a terminal");
        return Err(error.help("write: hearth report - >report.tar"));
    }
    let written = stdout.write_all(tar).and_then(|()| stdout.flush());
    written.map_err(|error| CliError::new(Exit::Error, format!("cannot write the archive: {error}")))
}

fn write_to_file(tar: &[u8], file: &Path) -> Result<(), CliError> {
    let opened = File::options().write(true).create_new(true).mode(0o600).open(file);
    opened.and_then(|mut file| file.write_all(tar)).map_err(|error| {
        CliError::new(Exit::Error, format!("cannot write {}: {error}", file.display()))
            .help("name another file: hearth report /tmp/report.tar")
    })
}

/// Returns the last whole lines of a log file. A partial first line could begin in the middle of a password.
fn read_log_tail(path: &Path) -> std::io::Result<Vec<u8>> {
    let metadata = path.metadata()?;
    if !metadata.is_file() {
        return Err(std::io::Error::other("it is not a regular file"));
    }

    let (mut file, mut bytes) = (File::open(path)?, Vec::new());
    let start = file.seek(SeekFrom::Start(metadata.len().saturating_sub(MAX_LOG_BYTES)))?;
    file.take(MAX_LOG_BYTES).read_to_end(&mut bytes)?;
    let first_line_end = bytes.iter().position(|byte| *byte == b'\n').filter(|_| start > 0);
    Ok(bytes.split_off(first_line_end.map_or(0, |end| end + 1)))
}

/// Returns the stdout of a command, or an empty string if it cannot be run.
fn command_output(command: &mut Command) -> String {
    command.output().map(|output| String::from_utf8_lossy(&output.stdout).into_owned()).unwrap_or_default()
}

fn collect_versions() -> String {
    let system = std::fs::read_to_string("/etc/os-release").unwrap_or_default();
    let programs =
        command_output(Command::new("hearthd").arg("--version")) + &command_output(Command::new("uname").arg("-a"));
    format!("hearth {}\n{programs}{system}", crate::version())
}
