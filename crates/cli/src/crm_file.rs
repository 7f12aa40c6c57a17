//! A file in crm syntax or XML: read, complained about, and completed by what has to be assumed.

use crate::hearthd_check::{Verdict, check};
use crate::page::{clean, write_configuration};
use crate::trouble::{Exit, Trouble};
use crate::view::counted;
use hearth_crm::{Assumed, Complaint, Level, Places, Translation, assume, is_xml, read as parse};
use hearth_dryrun::Simulation;
use hearth_model::Model;
use hearth_runtime::files::letters;
use std::cell::OnceCell;
use std::fs;
use std::io::Read;
use std::path::Path;

/// More than any cluster has, with everything that Pacemaker remembers of it; whoever gives more gave another file.
const LARGEST: u64 = 16 << 20;

/// Resources times nodes: what a score for each takes is more than a machine should give for an answer.
const MOST: usize = 20_000_000;

/// A file with everything that is known of it.
pub(crate) struct File {
    /// As it was named.
    pub(crate) name: String,
    pub(crate) model: Model,
    pub(crate) assumed: Assumed,
    /// Each with line and column.
    pub(crate) complaints: Vec<(usize, usize, Complaint)>,
    /// Where each line begins, to find one again.
    starts: Vec<usize>,
    /// The file in crm syntax.
    source: Source,
    checked: OnceCell<Verdict>,
}

enum Source {
    Crm(String),
    Xml(Translation),
}

impl Source {
    fn crm_text(&self) -> &str {
        match self {
            Source::Crm(text) => text,
            Source::Xml(translation) => &translation.text,
        }
    }
}

/// The name and the text of a file; `-` is stdin.
pub(crate) fn text_of(path: &Path) -> Result<(String, String), Trouble> {
    let name = if path == Path::new("-") { "stdin".to_owned() } else { path.display().to_string() };
    let text =
        letters(&bytes(path, &name)?).map_err(|why| Trouble::new(Exit::Configuration, format!("{name} is {why}")))?;
    Ok((name, text))
}

/// Reads a file. What is wrong with it is said on stderr; what is left of it is taken.
pub(crate) fn read(path: &Path) -> Result<File, Trouble> {
    let (name, text) = text_of(path)?;
    of_text(name, &text)
}

/// The same of a text.
pub(crate) fn of_text(name: String, text: &str) -> Result<File, Trouble> {
    let (mut model, complaints) = parse(text);
    let now = jiff::Zoned::now();
    model.tell_time(now.timestamp().as_second(), i64::from(now.offset().seconds()));
    let source = if is_xml(text) { Source::Xml(hearth_crm::translate(text)) } else { Source::Crm(text.into()) };
    collect_secrets(source.crm_text());
    let assumed = assume(&mut model, source.crm_text());
    let places = Places::new(text);
    let placed = complaints.into_iter().map(|complaint| {
        let (line, column) = places.of(complaint.at.start);
        (line, column, complaint)
    });
    let ends = text.bytes().enumerate().filter(|(_, byte)| *byte == b'\n').map(|(at, _)| at + 1);
    let starts = std::iter::once(0).chain(ends).collect();
    let file = File { name, model, assumed, complaints: placed.collect(), starts, source, checked: OnceCell::new() };
    for (line, column, complaint) in file.complaints.iter().filter(|(_, _, it)| it.level == Level::Error) {
        let mut wrong = Trouble::new(Exit::Configuration, complaint.title.clone());
        if !complaint.help.is_empty() {
            wrong = wrong.help(&complaint.help);
        }
        wrong.print(&format!("{}:{line}:{column}", file.name));
    }
    if file.model.units.is_empty() {
        let wrong = Trouble::new(Exit::Configuration, format!("{} defines no resources", file.name));
        return Err(wrong.help("an example of crm syntax: primitive www ocf:heartbeat:apache"));
    }
    let (units, nodes) = (file.model.units.len(), file.assumed.nodes.len());
    if units.saturating_mul(nodes) > MOST {
        let text = format!("{}: {units} resources on {nodes} nodes are too many to place", file.name);
        return Err(Trouble::new(Exit::Configuration, text).help("put resources into groups"));
    }
    Ok(file)
}

/// Has the secrets of a text in crm syntax masked in all later output.
pub(crate) fn collect_secrets(text: &str) {
    hearth_runtime::secrets::collect(|secrets| secrets.add_files([(hearth_config::FileKind::Crm, text)]));
}

fn bytes(path: &Path, name: &str) -> Result<Vec<u8>, Trouble> {
    let failed = |error: std::io::Error| {
        Trouble::new(Exit::Configuration, format!("cannot read {name}: {error}"))
            .help("--config takes a file in crm syntax, or `-`: crm configure show | hearth simulate --config -")
    };
    let mut bytes = Vec::new();
    if path == Path::new("-") {
        std::io::stdin().lock().take(LARGEST + 1).read_to_end(&mut bytes).map_err(failed)?;
    } else {
        fs::File::open(path).and_then(|file| file.take(LARGEST + 1).read_to_end(&mut bytes)).map_err(failed)?;
    }
    if bytes.len() as u64 > LARGEST {
        let text =
            format!("{name} is larger than {} MiB, which is too large for a cluster configuration", LARGEST >> 20);
        return Err(Trouble::new(Exit::Configuration, text));
    }
    Ok(bytes)
}

impl File {
    /// Exit code: whether the file itself is right.
    pub(crate) fn verdict(&self) -> Result<Exit, Trouble> {
        let errors = self.complaints.iter().filter(|(_, _, it)| it.level == Level::Error).count();
        if errors == 0 {
            return Ok(Exit::Done);
        }
        let text =
            format!("{} in {}; the output covers only the valid definitions", counted(errors, "error"), self.name);
        Err(Trouble::new(Exit::Configuration, text))
    }

    fn checked(&self) -> &Verdict {
        self.checked.get_or_init(|| check(self.source.crm_text(), &self.assumed.nodes))
    }

    /// Returns a dry run of the file after its first start.
    pub(crate) fn start(&self) -> Simulation {
        Simulation::start(&self.model, &self.assumed.nodes, self.checked().groups.clone())
    }

    /// The line of an offset.
    pub(crate) fn line(&self, offset: usize) -> usize {
        self.starts.partition_point(|start| *start <= offset)
    }

    /// Returns what hearthd would refuse or do differently, each with its line.
    pub(crate) fn beyond_hearthd(&self) -> Vec<(usize, String)> {
        let mut found = self.left_out();
        found.extend(self.objections());
        found.sort();
        found.dedup();
        found
    }

    /// Returns the parts of the XML that its translation lacks, each with its line.
    fn left_out(&self) -> Vec<(usize, String)> {
        let Source::Xml(translation) = &self.source else { return Vec::new() };
        translation.complaints.iter().map(|it| (self.line(it.at.start), with_help(&it.title, &it.help))).collect()
    }

    /// Returns what `hearth check` objects to in the crm syntax, each with its line in the file.
    fn objections(&self) -> Vec<(usize, String)> {
        let mut all = self.checked().objections.clone();
        // Without `node` lines, the real nodes are unknown.
        all.retain(|it| it.code != "unknown-node" || !self.model.nodes.is_empty());
        let located = all.into_iter().map(|it| {
            let offset = it.span.map_or(0, |span| match &self.source {
                Source::Crm(_) => span.start,
                Source::Xml(translation) => translation.origin(span.start).start,
            });
            (self.line(offset), with_help(&it.title, &it.help.unwrap_or_default()))
        });
        let mut located: Vec<_> = located.collect();
        located.sort();
        located
    }

    /// Returns the file in crm syntax.
    pub(crate) fn crm_text(&self) -> &str {
        self.source.crm_text()
    }

    /// Returns its errors, the parts that the translation has left out, and what hearthd will not run, each with its line.
    pub(crate) fn problems(&self) -> Vec<(usize, String)> {
        let errors = self.complaints.iter().filter(|(_, _, it)| it.level == Level::Error);
        let mut all: Vec<(usize, String)> = errors.map(|(line, _, it)| (*line, it.title.clone())).collect();
        if all.is_empty() {
            all = self.objections();
        }
        all.extend(self.left_out());
        all
    }

    /// Fails if the file has errors or its translation is incomplete. Prints each part that is left out.
    fn require_complete(&self) -> Result<Exit, Trouble> {
        let left_out = self.left_out();
        for (line, text) in &left_out {
            Trouble::new(Exit::Configuration, text).print(&format!("{}:{line}", self.name));
        }
        self.verdict()?;
        match left_out.is_empty() {
            true => Ok(Exit::Done),
            false => Err(Trouble::new(Exit::Configuration, format!("the translation of {} is incomplete", self.name))),
        }
    }
}

fn with_help(title: &str, help: &str) -> String {
    if help.is_empty() { title.to_owned() } else { format!("{title} ({help})") }
}

/// `hearth configure to-crm`: prints the file in crm syntax, and warns about what hearthd will not run.
pub(crate) fn translate(path: &Path) -> Result<Exit, Trouble> {
    let file = read(path)?;
    // The comments survive a redirection into resources.crm.
    let comment = |(line, text): &(usize, String)| format!("# INCOMPLETE: line {line} of the XML: {}\n", clean(text));
    write_configuration(&(file.left_out().iter().map(comment).collect::<String>() + file.source.crm_text()))?;
    if file.verdict().is_ok() {
        for (line, text) in file.objections() {
            Trouble::new(Exit::Done, format!("warning: {text}")).print(&format!("{}:{line}", file.name));
        }
    }
    file.require_complete()
}

/// Returns XML in crm syntax. Fails if anything in it is wrong or would be left out.
pub(crate) fn translated(path: &Path, text: &str) -> Result<String, Trouble> {
    let file = of_text(path.display().to_string(), text)?;
    file.require_complete()?;
    Ok(file.source.crm_text().to_owned())
}
