//! `hearth report`: one archive for a support case, without keys and passwords, which `hearth replay` opens.

mod archive;
mod configuration;
mod recording;

use crate::connection::{PATIENCE, ask};
use crate::earlier;
use crate::page::{Look, clean, write_out};
use crate::status::fetch;
use crate::trouble::{Exit, Trouble};
use crate::view::{Part, status_text};
use archive::{Archive, Content, Finished};
use clap::Args;
use configuration::Configuration;
use hearth_control::{Reply, Request};
use hearth_recording::{Item, Reader};
use jiff::tz::TimeZone;
use recording::Recording;
use std::fmt::Write as _;
use std::fs::File;
use std::io::{IsTerminal, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Of recordings, and of each log, at most so much: the newest.
const RECORDINGS: usize = 64 << 20;
const LOG: u64 = 8 << 20;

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

/// Collects everything that is there, and says what is not.
pub(crate) fn run(socket: &Path, options: &ReportOptions) -> Result<Exit, Trouble> {
    let mut archive = Archive::default();
    let look = Look { colour: false, terminal: false, zone: TimeZone::system() };
    let configuration = Configuration::collect(&options.directory, &mut archive);
    let mut node = said(Command::new("uname").arg("-n"));
    match fetch(socket, PATIENCE) {
        Ok(status) => {
            node.clone_from(&status.local);
            status.resources.iter().for_each(|resource| _ = archive.secrets.add_text(&resource.id));
            archive.add("status.txt", Content::Text(status_text(&status, Part::All, &look).into()));
            archive.add("status.json", Content::Json(serde_json::json!(status)));
        }
        Err(trouble) => archive.omit("the status", &trouble.text),
    }
    add_timeline(socket, &mut archive);
    add_recordings(socket, &mut archive);
    add_logs(options, &configuration, &mut archive);
    archive.add("versions.txt", Content::Text(versions().into()));
    let report = archive.finish();
    let name = || {
        let at = jiff::Timestamp::now().to_zoned(look.zone.clone()).strftime("%Y%m%d-%H%M%S").to_string();
        format!("hearth-{}-{at}.tar", node.trim()).into()
    };
    let file = options.file.clone().unwrap_or_else(name);
    if file.as_os_str() == "-" {
        print(&report.tar)?;
        eprint!("{}", summary(&report, &configuration, Path::new("FILE")));
    } else {
        write(&report.tar, &file)?;
        write_out(&summary(&report, &configuration, &file))?;
    }
    Ok(Exit::Done)
}

/// Adds the events of the running daemon and of earlier runs.
fn add_timeline(socket: &Path, archive: &mut Archive) {
    let current = match ask(socket, &Request::Timeline { last: None, subject: None, follow: false }, PATIENCE) {
        Ok(Reply::Timeline { events, .. }) => events,
        Ok(_) => Vec::new(),
        Err(trouble) => {
            archive.omit("the events of the running daemon", &trouble.text);
            Vec::new()
        }
    };
    let all = earlier::Wanted { last: None, subject: None, since: 0, hides_detail: false };
    let earlier = earlier::folder(socket).map(|folder| earlier::events(&folder, current.first(), &all));
    let events = earlier.unwrap_or_default().events.into_iter().chain(current);
    let events = events.inspect(|event| archive.secrets.add_name(&event.subject));
    let events: Vec<_> = events.map(|event| serde_json::json!(event)).collect();
    if !events.is_empty() {
        archive.add("timeline.jsonl", Content::JsonLines(events));
    }
}

/// Adds one file for each of the newest runs.
fn add_recordings(socket: &Path, archive: &mut Archive) {
    let Some(folder) = earlier::folder(socket) else { return };
    let mut files = match earlier::files(&folder) {
        Ok(files) => files,
        Err(error) => return archive.omit("recordings", &format!("{}: {error}", folder.display())),
    };
    let (mut runs, mut size) = (Vec::<(_, Vec<Vec<u8>>, PathBuf)>::new(), 0);
    while let Some(file) = files.pop() {
        let Ok(bytes) = hearth_runtime::vault::recording(&file) else { continue };
        size += bytes.len();
        if size > RECORDINGS {
            break;
        }
        // A part that was only just begun tells nothing.
        let Ok(Some(Ok(Item::Head(head)))) = Reader::new(&bytes).map(|mut reader| reader.next()) else { continue };
        match runs.last_mut() {
            Some((run, parts, _)) if *run == head.incarnation => parts.insert(0, bytes),
            _ => runs.push((head.incarnation, vec![bytes], file)),
        }
    }
    for (_, parts, file) in runs {
        let name = format!("recording/{}", file.file_name().unwrap_or_default().display());
        match Recording::decode(&parts) {
            Ok(recording) => archive.add(&name, Content::Recording(recording)),
            Err(error) => archive.omit(&name, &error.to_string()),
        }
    }
}

/// Adds the journal of hearthd and of the kernel, also from before the last boot, and the log files that ha.cf names.
fn add_logs(options: &ReportOptions, configuration: &Configuration, archive: &mut Archive) {
    let since = format!("--since={}", options.since);
    for (name, of) in [("journal.txt", "--unit=hearthd"), ("kernel.txt", "_TRANSPORT=kernel")] {
        let words = ["--quiet", "--output=short-iso", "--no-pager", &since, of];
        // A machine without journalctl has no journal.
        let Ok(output) = Command::new("journalctl").args(words).output() else { break };
        if !output.stdout.is_empty() {
            archive.add(name, Content::Text(output.stdout));
        } else if !output.status.success() {
            archive.omit(name, &clean(String::from_utf8_lossy(&output.stderr).trim().trim_end_matches('.')));
        }
    }
    for (directive, file) in &configuration.logs {
        match end_of(file) {
            Ok(bytes) => archive.add(&format!("{directive}.txt"), Content::Text(bytes)),
            Err(error) => archive.omit(&file.display().to_string(), &error.to_string()),
        }
    }
}

/// Describes what the report contains and what it lacks, and how to open it.
fn summary(report: &Finished, configuration: &Configuration, file: &Path) -> String {
    let file = file.display();
    let promise = if configuration.unreadable.is_empty() { ", without keys and passwords" } else { "" };
    let mut text = format!("{file}: {} files{promise}.{}\n", report.names.len(), report.notes);
    for path in &configuration.unreadable {
        let path = path.display();
        let _ = writeln!(
            text,
            "Warning: {path} is unreadable, so the logs were not checked for its secrets; run this as root."
        );
    }
    text.push_str("Review the archive before you share it: it contains host names and addresses.\n");
    let runs = report.names.iter().filter(|name| name.ends_with(".rec")).count();
    if runs > 0 {
        let _ = writeln!(text, "To replay its newest recording: hearth replay {file}");
    }
    if runs > 1 {
        let _ =
            writeln!(text, "Earlier runs of hearthd: tar xf {file}; hearth replay hearth-report/recording/NUMBER.rec");
    }
    text
}

/// Writes the archive to stdout, for a caller on another machine.
fn print(tar: &[u8]) -> Result<(), Trouble> {
    let mut stdout = std::io::stdout();
    if stdout.is_terminal() {
        let trouble = Trouble::new(Exit::Usage, "refusing to write an archive to a terminal");
        return Err(trouble.help("write: hearth report - >report.tar"));
    }
    let written = stdout.write_all(tar).and_then(|()| stdout.flush());
    written.map_err(|error| Trouble::new(Exit::Error, format!("cannot write the archive: {error}")))
}

fn write(tar: &[u8], file: &Path) -> Result<(), Trouble> {
    let opened = File::options().write(true).create_new(true).mode(0o600).open(file);
    opened.and_then(|mut file| file.write_all(tar)).map_err(|error| {
        Trouble::new(Exit::Error, format!("cannot write {}: {error}", file.display()))
            .help("name another file: hearth report /tmp/report.tar")
    })
}

/// Returns the last whole lines of a log file. A partial first line could begin in the middle of a password.
fn end_of(path: &Path) -> std::io::Result<Vec<u8>> {
    let metadata = path.metadata()?;
    if !metadata.is_file() {
        return Err(std::io::Error::other("it is not a regular file"));
    }
    let (mut file, mut bytes) = (File::open(path)?, Vec::new());
    let start = file.seek(SeekFrom::Start(metadata.len().saturating_sub(LOG)))?;
    file.take(LOG).read_to_end(&mut bytes)?;
    let partial = bytes.iter().position(|byte| *byte == b'\n').filter(|_| start > 0);
    Ok(bytes.split_off(partial.map_or(0, |end| end + 1)))
}

/// What a program says on stdout; nothing if it cannot.
fn said(command: &mut Command) -> String {
    command.output().map(|output| String::from_utf8_lossy(&output.stdout).into_owned()).unwrap_or_default()
}

fn versions() -> String {
    let system = std::fs::read_to_string("/etc/os-release").unwrap_or_default();
    let programs = said(Command::new("hearthd").arg("--version")) + &said(Command::new("uname").arg("-a"));
    format!("hearth {}\n{programs}{system}", crate::version())
}
