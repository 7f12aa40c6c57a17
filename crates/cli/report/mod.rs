//! `hearth report`: one archive for a support case, without keys and passwords, which `hearth replay` opens.

mod recording;
mod tar;

use crate::connection::{PATIENCE, ask};
use crate::earlier;
use crate::page::{Look, clean, write_out};
use crate::status::fetch;
use crate::trouble::{Exit, Trouble};
use crate::view::{Part, status_text};
use clap::Args;
use hearth_config::{FileKind, Hidden, masked};
use hearth_control::{Reply, Request};
use hearth_recording::{Item, Reader};
use jiff::tz::TimeZone;
use std::fmt::Write as _;
use std::fs::File;
use std::io::{IsTerminal, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use tar::Tar;

/// Of recordings, and of each log, at most so much: the newest.
const RECORDINGS: usize = 64 << 20;
const LOG: u64 = 8 << 20;

#[derive(Debug, Args)]
pub(crate) struct ReportOptions {
    /// Where to write it; `-`: to stdout [default: hearth-NODE-TIME.tar in this directory]
    pub(crate) file: Option<PathBuf>,
    /// Directory of ha.cf, haresources and authkeys
    #[arg(long, short, value_name = "DIR", default_value = "/etc/ha.d")]
    pub(crate) directory: PathBuf,
    /// How far back the system's journal is taken, as `journalctl --since` has it
    #[arg(long, value_name = "WHEN", default_value = "-3 days", allow_hyphen_values = true)]
    pub(crate) since: String,
}

/// Collects everything that is there, and says what is not.
pub(crate) fn run(socket: &Path, options: &ReportOptions) -> Result<Exit, Trouble> {
    let mut report = Report::default();
    let look = Look { colour: false, terminal: false, zone: TimeZone::system() };
    report.configuration(&options.directory);
    let mut node = said(Command::new("uname").arg("-n"));
    match fetch(socket, PATIENCE) {
        Ok(status) => {
            node.clone_from(&status.local);
            report.hidden.learn(status.resources.iter().map(|resource| resource.id.as_str()));
            report.add("status.txt", &status_text(&status, Part::All, &look));
            report.add("status.json", &serde_json::to_string_pretty(&status).unwrap_or_default());
        }
        Err(trouble) => report.lacks("the status", &trouble.text),
    }
    match ask(socket, &Request::Timeline { last: None, subject: None, follow: false }, PATIENCE) {
        Ok(Reply::Timeline { events, .. }) => report.add("timeline.jsonl", &crate::timeline::json_lines(&events)?),
        Ok(_) => {}
        Err(trouble) => report.lacks("the timeline", &trouble.text),
    }
    report.recordings(socket);
    report.logs(options);
    report.add("versions.txt", &versions());
    let name = || {
        let at = jiff::Timestamp::now().to_zoned(look.zone.clone()).strftime("%Y%m%d-%H%M%S").to_string();
        format!("hearth-{}-{at}.tar", node.trim()).into()
    };
    let file = options.file.clone().unwrap_or_else(name);
    if file.as_os_str() == "-" {
        return report.print();
    }
    let text = report.summary(&file);
    report.write(&file)?;
    write_out(&text)?;
    Ok(Exit::Done)
}

/// The newest run in a report; none if the file is no report.
pub(crate) fn newest_recording(file: &Path) -> Option<Result<Vec<u8>, Trouble>> {
    // Whatever else is named here may be of any size.
    let mut head = Vec::new();
    File::open(file).ok()?.take(512).read_to_end(&mut head).ok()?;
    tar::files(&head)?;
    let bytes = std::fs::read(file).ok()?;
    let recordings = tar::files(&bytes)?.into_iter().filter(|(name, _)| name.ends_with(".rec"));
    let lacking = || Trouble::new(Exit::Error, format!("{}: there is no recording in this report", file.display()));
    Some(recordings.max().map(|(_, bytes)| bytes.to_vec()).ok_or_else(lacking))
}

#[derive(Default)]
struct Report {
    tar: Tar,
    files: usize,
    /// Recordings among them.
    runs: usize,
    /// Lines on what is not there.
    missing: String,
    /// Passwords in names, which the log may repeat.
    hidden: Hidden,
}

impl Report {
    fn add(&mut self, name: &str, text: &str) {
        let mut bytes = text.as_bytes().to_vec();
        self.hidden.hide(&mut bytes);
        self.add_bytes(name, &bytes);
    }

    fn add_bytes(&mut self, name: &str, bytes: &[u8]) {
        self.files += 1;
        self.tar.add(&format!("hearth-report/{name}"), bytes, jiff::Timestamp::now().as_second().unsigned_abs());
    }

    fn lacks(&mut self, what: &str, why: &str) {
        let _ = write!(self.missing, "\nWithout {what}: {why}.");
    }

    /// The files, with stars for what is secret in them; of the keys only that they are there, and by which methods.
    fn configuration(&mut self, directory: &Path) {
        for (name, kind) in [
            ("ha.cf", FileKind::HaCf),
            ("haresources", FileKind::Haresources),
            ("authkeys", FileKind::Authkeys),
            ("resources.crm", FileKind::Crm),
        ] {
            match std::fs::read(directory.join(name)) {
                Ok(bytes) => {
                    let text = String::from_utf8_lossy(&bytes);
                    if kind == FileKind::Haresources {
                        self.hidden.learn(text.split_whitespace());
                    }
                    self.add(&format!("ha.d/{name}"), &masked(kind, &text));
                }
                Err(error) if kind == FileKind::Crm && error.kind() == std::io::ErrorKind::NotFound => {}
                Err(error) => self.lacks(name, &error.to_string()),
            }
        }
    }

    /// One file for each run, the newest ones.
    fn recordings(&mut self, socket: &Path) {
        let Some(folder) = earlier::folder(socket) else { return };
        let mut files = match earlier::files(&folder) {
            Ok(files) => files,
            Err(error) => return self.lacks("recordings", &format!("{}: {error}", folder.display())),
        };
        let (mut runs, mut size) = (Vec::<(_, Vec<u8>, PathBuf)>::new(), 0);
        while let Some(file) = files.pop() {
            let Ok(bytes) = hearth_runtime::vault::recording(&file) else { continue };
            size += bytes.len();
            if size > RECORDINGS {
                break;
            }
            // A part that was only just begun tells nothing.
            let Ok(Some(Ok(Item::Head(head)))) = Reader::new(&bytes).map(|mut reader| reader.next()) else { continue };
            match runs.last_mut() {
                Some((run, parts, _)) if *run == head.incarnation => drop(parts.splice(0..0, bytes)),
                _ => runs.push((head.incarnation, bytes, file)),
            }
        }
        for (_, bytes, file) in runs {
            let name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
            match recording::holds_passwords(&bytes) {
                Ok(false) => {
                    self.runs += 1;
                    self.add_bytes(&format!("recording/{name}"), &bytes);
                }
                Ok(true) => self.lacks(&name, "names of resources in it hold passwords"),
                Err(error) => self.lacks(&name, &error),
            }
        }
    }

    /// The journal of hearthd and of the kernel, also from before the last boot, and the files that ha.cf names.
    fn logs(&mut self, options: &ReportOptions) {
        let since = format!("--since={}", options.since);
        for (name, of) in [("journal.txt", "--unit=hearthd"), ("kernel.txt", "_TRANSPORT=kernel")] {
            let words = ["--quiet", "--output=short-iso", "--no-pager", &since, of];
            // A machine without journalctl has no journal.
            let Ok(output) = Command::new("journalctl").args(words).output() else { break };
            if !output.stdout.is_empty() {
                self.add(name, &String::from_utf8_lossy(&output.stdout));
            } else if !output.status.success() {
                self.lacks(name, &clean(String::from_utf8_lossy(&output.stderr).trim().trim_end_matches('.')));
            }
        }
        let text = std::fs::read_to_string(options.directory.join("ha.cf")).unwrap_or_default();
        for line in text.lines() {
            if let [directive @ ("logfile" | "debugfile"), file] = line.split_whitespace().collect::<Vec<_>>()[..] {
                match end_of(Path::new(file)) {
                    Ok(text) => self.add(&format!("{directive}.txt"), &text),
                    Err(error) => self.lacks(file, &error.to_string()),
                }
            }
        }
    }

    /// What is in it and what is not, and how to open it.
    fn summary(&self, file: &Path) -> String {
        let file = file.display();
        let mut text = format!("{file}: {} files, without keys and passwords.{}\n", self.files, self.missing);
        text.push_str("Look through it before you give it away: names and addresses are in it.\n");
        if self.runs > 0 {
            let _ = writeln!(text, "Its newest recording: hearth replay {file}");
        }
        if self.runs > 1 {
            let _ = writeln!(
                text,
                "Earlier runs of hearthd: tar xf {file}; hearth replay hearth-report/recording/NUMBER.rec"
            );
        }
        text
    }

    /// For whoever calls from another machine.
    fn print(self) -> Result<Exit, Trouble> {
        let mut stdout = std::io::stdout();
        if stdout.is_terminal() {
            let trouble = Trouble::new(Exit::Usage, "an archive is nothing to read on a terminal");
            return Err(trouble.help("write: hearth report - >report.tar"));
        }
        let text = self.summary(Path::new("FILE"));
        let written = stdout.write_all(&self.tar.finish()).and_then(|()| stdout.flush());
        written.map_err(|error| Trouble::new(Exit::Error, format!("cannot write the archive: {error}")))?;
        eprint!("{text}");
        Ok(Exit::Done)
    }

    fn write(self, file: &Path) -> Result<(), Trouble> {
        let mut options = File::options();
        let written = options.write(true).create_new(true).mode(0o600).open(file);
        written.and_then(|mut file| file.write_all(&self.tar.finish())).map_err(|error| {
            Trouble::new(Exit::Error, format!("cannot write {}: {error}", file.display()))
                .help("name another file: hearth report /tmp/report.tar")
        })
    }
}

fn end_of(path: &Path) -> std::io::Result<String> {
    let mut file = File::open(path)?;
    let length = file.metadata()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(LOG)))?;
    let mut bytes = Vec::new();
    file.take(LOG).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// What a program says on stdout; nothing if it cannot.
fn said(command: &mut Command) -> String {
    command.output().map(|output| String::from_utf8_lossy(&output.stdout).into_owned()).unwrap_or_default()
}

fn versions() -> String {
    let system = std::fs::read_to_string("/etc/os-release").unwrap_or_default();
    let programs = said(Command::new("hearthd").arg("--version")) + &said(Command::new("uname").arg("-a"));
    format!("hearth {}\n{programs}{system}", env!("CARGO_PKG_VERSION"))
}
