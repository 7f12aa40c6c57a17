//! Reads a configuration file in crm syntax or XML and reports its errors. Facts that the file omits, such as the node
//! list, are filled in with assumptions.

use crate::error::{CliError, Exit};
use crate::hearthd_check::{CheckResult, check_resources_crm};
use crate::output::write_configuration;
use hearth_crm::{
    Assumptions, Diagnostic, Level, LineIndex, XmlTranslation, fill_in_assumptions, is_xml, read as parse,
};
use hearth_display::sanitize;
use hearth_display::status::format_count;
use hearth_forecast::dry_run::Simulation;
use hearth_model::{Model, PlacementUnit};
use hearth_runtime::files::decode_text;
use std::cell::OnceCell;
use std::fs;
use std::io::Read;
use std::path::Path;

/// The maximum size of a configuration file. No real configuration is this large, even with Pacemaker's status section,
/// so a larger file must have been passed by mistake.
const MAX_FILE_BYTES: u64 = 16 << 20;

/// The limit for resources × nodes. Beyond it, a score for every pair would cost too much to compute and store.
const MAX_PLACEMENT_SIZE: usize = 20_000_000;

/// The limit for the clone instances beyond one on each node. The cluster state holds about a third as many.
const MAX_EXTRA_INSTANCES: usize = 4096;

/// A parsed file in crm syntax or XML.
pub(crate) struct CrmFile {
    /// The path as given on the command line, or `stdin`.
    pub(crate) name: String,
    pub(crate) model: Model,
    pub(crate) assumptions: Assumptions,
    /// The diagnostics of the parser, each with its line and column.
    pub(crate) diagnostics: Vec<(usize, usize, Diagnostic)>,
    /// The byte offset at which each line begins.
    line_starts: Vec<usize>,
    /// The contents of the file in crm syntax, translated if the original is XML.
    source: CrmSource,
    check_result: OnceCell<CheckResult>,
}

enum CrmSource {
    Crm(String),
    Xml(XmlTranslation),
}

impl CrmSource {
    fn crm_text(&self) -> &str {
        match self {
            CrmSource::Crm(text) => text,
            CrmSource::Xml(translation) => &translation.text,
        }
    }
}

/// The name by which messages refer to the file `-`.
pub(crate) const STDIN_NAME: &str = "stdin";

/// Returns the name and the text of a file. The path `-` means stdin.
pub(crate) fn read_text(path: &Path) -> Result<(String, String), CliError> {
    let name = if path == Path::new("-") { STDIN_NAME.to_owned() } else { path.display().to_string() };
    let text = decode_text(&read_bytes(path, &name)?)
        .map_err(|reason| CliError::new(Exit::Configuration, format!("{name} is {reason}")))?;
    Ok((name, text))
}

/// Reads and parses a file. Prints its errors on stderr, and keeps the valid definitions.
pub(crate) fn read_crm_file(path: &Path) -> Result<CrmFile, CliError> {
    let (name, text) = read_text(path)?;
    parse_crm_file(name, &text)
}

/// Parses the text of a file. Prints its errors on stderr, and keeps the valid definitions.
pub(crate) fn parse_crm_file(name: String, text: &str) -> Result<CrmFile, CliError> {
    let (mut model, diagnostics) = parse(text);
    let now = jiff::ZonedDateTime::now();
    model.resolve_date_rules(now.timestamp().as_second(), i64::from(now.offset().seconds()));

    let source =
        if is_xml(text) { CrmSource::Xml(hearth_crm::translate_xml(text)) } else { CrmSource::Crm(text.into()) };
    collect_secrets(source.crm_text());
    let assumptions = fill_in_assumptions(&mut model, source.crm_text());

    let positions = LineIndex::new(text);
    let located = diagnostics.into_iter().map(|diagnostic| {
        let (line, column) = positions.line_and_column(diagnostic.range().start);
        (line, column, diagnostic)
    });

    let after_newlines = text.bytes().enumerate().filter(|(_, byte)| *byte == b'\n').map(|(offset, _)| offset + 1);
    let line_starts = std::iter::once(0).chain(after_newlines).collect();
    let file = CrmFile {
        name,
        model,
        assumptions,
        diagnostics: located.collect(),
        line_starts,
        source,
        check_result: OnceCell::new(),
    };

    for (line, column, diagnostic) in
        file.diagnostics.iter().filter(|(_, _, diagnostic)| diagnostic.level == Level::Error)
    {
        let mut error = CliError::new(Exit::Configuration, diagnostic.title.clone());
        if let Some(help) = &diagnostic.help {
            error = error.help(help);
        }
        error.print(&format!("{}:{line}:{column}", file.name));
    }

    if file.model.units.is_empty() {
        let error = CliError::new(Exit::Configuration, format!("{} defines no resources", file.name));
        return Err(error.help("an example of crm syntax: primitive www ocf:heartbeat:apache"));
    }

    let (units, nodes) = (file.model.units.len(), file.assumptions.nodes.len());
    let extra_instances = |unit: &PlacementUnit| {
        let meta = unit.meta(&file.model.defaults);
        let limit = |count: Option<u32>, default: usize| count.map_or(default, |count| count as usize);
        let instances = limit(meta.clone_max, nodes).min(nodes.saturating_mul(limit(meta.clone_node_max, 1)));
        if unit.clone.is_some() { instances.saturating_sub(nodes).saturating_mul(unit.members.len()) } else { 0 }
    };
    if file.model.units.iter().map(extra_instances).fold(0, usize::saturating_add) > MAX_EXTRA_INSTANCES {
        let text = format!("{}: the clones have far more instances than the cluster state can hold", file.name);
        return Err(CliError::new(Exit::Configuration, text).help("lower `clone-max` or `clone-node-max`"));
    }
    if units.saturating_mul(nodes) > MAX_PLACEMENT_SIZE {
        let text = format!("{}: {units} resources on {nodes} nodes are too many to place", file.name);
        return Err(CliError::new(Exit::Configuration, text).help("put resources into groups"));
    }
    Ok(file)
}

/// Registers the secrets of a text in crm syntax, so that they are masked in all later output.
pub(crate) fn collect_secrets(text: &str) {
    hearth_runtime::secrets::collect(|secrets| secrets.add_files([(hearth_config::FileKind::Crm, text)]));
}

fn read_bytes(path: &Path, name: &str) -> Result<Vec<u8>, CliError> {
    let read_error = |error: std::io::Error| {
        CliError::new(Exit::Configuration, format!("cannot read {name}: {error}"))
            .help("--config takes a file in crm syntax, or `-`: crm configure show | hearth simulate --config -")
    };

    let mut bytes = Vec::new();
    if path == Path::new("-") {
        std::io::stdin().lock().take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes).map_err(read_error)?;
    } else {
        fs::File::open(path)
            .and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes))
            .map_err(read_error)?;
    }

    if bytes.len() as u64 > MAX_FILE_BYTES {
        let text = format!(
            "{name} is larger than {} MiB, which is too large for a cluster configuration",
            MAX_FILE_BYTES >> 20
        );
        return Err(CliError::new(Exit::Configuration, text));
    }
    Ok(bytes)
}

impl CrmFile {
    /// Fails if the file has errors.
    pub(crate) fn require_no_errors(&self) -> Result<Exit, CliError> {
        let errors = self.diagnostics.iter().filter(|(_, _, diagnostic)| diagnostic.level == Level::Error).count();
        if errors == 0 {
            return Ok(Exit::Success);
        }
        let text =
            format!("{} in {}; the output covers only the valid definitions", format_count(errors, "error"), self.name);
        Err(CliError::new(Exit::Configuration, text))
    }

    fn check_result(&self) -> &CheckResult {
        self.check_result.get_or_init(|| check_resources_crm(self.source.crm_text(), &self.assumptions.nodes))
    }

    /// Starts a dry-run simulation of this configuration, and returns it in the state after the initial start of the
    /// resources.
    pub(crate) fn start_simulation(&self) -> Simulation {
        Simulation::start(&self.model, &self.assumptions.nodes, self.check_result().groups.clone())
    }

    /// Returns the number of the line that contains a byte offset, counted from 1.
    pub(crate) fn line_of(&self, offset: usize) -> usize {
        self.line_starts.partition_point(|start| *start <= offset)
    }

    /// Returns the line of the original file for a byte offset in [`CrmFile::crm_text`].
    pub(crate) fn line_of_crm_offset(&self, offset: usize) -> usize {
        self.line_of(match &self.source {
            CrmSource::Crm(_) => offset,
            CrmSource::Xml(translation) => translation.source_range(offset).start,
        })
    }

    /// Returns a line number and a message for each part of the file that hearthd would refuse or handle differently
    /// from Pacemaker.
    pub(crate) fn unsupported_by_hearthd(&self) -> Vec<(usize, String)> {
        let mut problems = self.untranslated_parts();
        problems.extend(self.check_diagnostics());
        problems.sort();
        problems.dedup();
        problems
    }

    /// Returns a line number and a message for each part of the XML that could not be translated into crm syntax.
    fn untranslated_parts(&self) -> Vec<(usize, String)> {
        let CrmSource::Xml(translation) = &self.source else { return Vec::new() };
        translation
            .diagnostics
            .iter()
            .map(|diagnostic| {
                (self.line_of(diagnostic.range().start), append_help(&diagnostic.title, diagnostic.advice()))
            })
            .collect()
    }

    /// Returns the diagnostics of `hearth check` for the crm syntax, each with its line in the original file.
    fn check_diagnostics(&self) -> Vec<(usize, String)> {
        let mut diagnostics = self.check_result().diagnostics.clone();
        // Without `node` lines, the real nodes are unknown.
        diagnostics.retain(|diagnostic| diagnostic.code != "unknown-node" || !self.model.nodes.is_empty());

        let located = diagnostics.into_iter().map(|diagnostic| {
            let line = diagnostic.span.as_ref().map_or(1, |span| self.line_of_crm_offset(span.start));
            (line, append_help(&diagnostic.title, diagnostic.advice()))
        });
        let mut located: Vec<_> = located.collect();
        located.sort();
        located
    }

    /// Returns the file in crm syntax.
    pub(crate) fn crm_text(&self) -> &str {
        self.source.crm_text()
    }

    /// Returns the errors of the file and the parts that the translation has omitted, each with its line.
    pub(crate) fn problems(&self) -> Vec<(usize, String)> {
        let errors = self.diagnostics.iter().filter(|(_, _, diagnostic)| diagnostic.level == Level::Error);
        let mut problems: Vec<(usize, String)> =
            errors.map(|(line, _, diagnostic)| (*line, diagnostic.title.clone())).collect();
        problems.extend(self.untranslated_parts());
        problems
    }

    /// Fails if the file has errors or its translation is incomplete. Prints each part that is left out.
    fn require_complete(&self) -> Result<Exit, CliError> {
        let untranslated = self.untranslated_parts();
        for (line, text) in &untranslated {
            CliError::new(Exit::Configuration, text).print(&format!("{}:{line}", self.name));
        }

        self.require_no_errors()?;
        match untranslated.is_empty() {
            true => Ok(Exit::Success),
            false => Err(CliError::new(Exit::Configuration, format!("the translation of {} is incomplete", self.name))),
        }
    }
}

fn append_help(title: &str, help: &str) -> String {
    if help.is_empty() { title.to_owned() } else { format!("{title} ({help})") }
}

/// `hearth configure to-crm`: prints the file in crm syntax, and warns about what hearthd will not run.
pub(crate) fn print_as_crm(path: &Path) -> Result<Exit, CliError> {
    let file = read_crm_file(path)?;

    // Report untranslated parts as comments, so that they remain visible if stdout is redirected into resources.crm.
    let comment =
        |(line, text): &(usize, String)| format!("# INCOMPLETE: line {line} of the XML: {}\n", sanitize(text));
    let comments: String = file.untranslated_parts().iter().map(comment).collect();
    write_configuration(&(comments + file.source.crm_text()))?;

    if file.require_no_errors().is_ok() {
        for (line, text) in file.check_diagnostics() {
            CliError::new(Exit::Success, format!("warning: {text}")).print(&format!("{}:{line}", file.name));
        }
    }
    file.require_complete()
}

/// Translates XML into crm syntax. Fails if the XML has errors, or if any part would be omitted.
pub(crate) fn xml_to_crm(path: &Path, text: &str) -> Result<String, CliError> {
    let file = parse_crm_file(path.display().to_string(), text)?;
    file.require_complete()?;
    Ok(file.source.crm_text().to_owned())
}
