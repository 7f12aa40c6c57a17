//! The subcommands of `hearth configure` that change resources.crm: they produce the new text, and have the daemon review and
//! install it. If another operator changes the file first, the two changes are merged.

use super::masks::{mask_secrets, restore_secrets};
use super::merge::{diff_objects, three_way_merge};
use super::text::{merge_update, object_lines, replace_objects};
use super::{ChangeOptions, read_crm, read_sources};
use crate::error::{CliError, Exit};
use crate::output::{format_section, quote_argument, write_stdout};
use crate::plan::ChangePlan;
use hearth_api::ChangeSource;
use hearth_config::{FileKind, Level, Sources, crm_digest, find_changed_device, parse, without_devices};
use hearth_display::sanitize;
use hearth_runtime::{files, poll_until_ok};
use std::path::Path;
use std::time::Duration;

/// The time for which each attempt waits for another operator's change to reach this node's file.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum number of submissions while other operators keep changing the file.
const MAX_ATTEMPTS: usize = 10;
const CONCURRENT_CHANGE_MESSAGE: &str = "resources.crm was changed by someone else in the meantime";

/// A pending change of resources.crm.
pub(super) struct CrmChange {
    /// The name by which diagnostics refer to the new text.
    pub(super) source_name: String,
    /// The text of resources.crm on which the change is based.
    pub(super) old_text: String,
    pub(super) new_text: String,
}

/// Returns the name of a file and its text in crm syntax. XML is translated.
fn read_as_crm(path: &Path) -> Result<(String, String), CliError> {
    let (name, text) = crate::crm_file::read_text(path)?;
    match hearth_crm::is_xml(&text) {
        true => Ok((name, crate::crm_file::xml_to_crm(path, &text)?)),
        false => Ok((name, text)),
    }
}

pub(super) fn load_file(socket: &Path, file: &Path, update: bool, options: &ChangeOptions) -> Result<Exit, CliError> {
    CrmChange::from_text(read_as_crm(file)?, update, &options.directory)?.install(socket, options)
}

/// Shows the plan for loading a file. It asks no other node, so that it also works without quorum.
pub(super) fn diff_file(socket: &Path, file: &Path, update: bool, directory: &Path) -> Result<Exit, CliError> {
    let change = CrmChange::from_text(read_as_crm(file)?, update, directory)?;
    if !change.show_differences()? {
        return write_stdout("nothing differs\n").map(|_| Exit::Success);
    }

    let sources = Sources { crm: Some(change.new_text), ..read_sources(directory)? };
    let mut parsed = parse(&sources, &files::LocalEnvironment::new(directory));
    parsed.diagnostics.retain(|diagnostic| diagnostic.file == FileKind::Crm || diagnostic.level == Level::Error);
    eprint!("{}", files::render_diagnostics(&sources, &parsed.diagnostics, false));
    let config = parsed.config.filter(|_| !parsed.diagnostics.iter().any(|diagnostic| diagnostic.blocks_changes()));
    let config = config.ok_or_else(|| CliError::new(Exit::Configuration, "the files would have errors"))?;
    write_stdout(&ChangePlan::compute(socket, directory, &config, &[])?.text()).map(|_| Exit::Success)
}

/// Adds a definition, or replaces the definition with the same name.
pub(super) fn add_definition(socket: &Path, arguments: &[String], options: &ChangeOptions) -> Result<Exit, CliError> {
    let text = super::text::join_arguments(arguments) + "\n";
    CrmChange::from_text(("definition".to_owned(), text), true, &options.directory)?.install(socket, options)
}

/// Removes definitions, and the constraints that refer to them.
pub(super) fn remove_definitions(socket: &Path, ids: &[String], options: &ChangeOptions) -> Result<Exit, CliError> {
    let old_text = read_crm(&options.directory)?.unwrap_or_default();
    let removed = super::text::objects_referring_to(&old_text, ids).map_err(|id| {
        CliError::new(Exit::Negative, format!("resources.crm does not define {}", sanitize(id)))
            .help("`hearth configure show` lists the definitions")
    })?;

    let new_text = replace_objects(&old_text, removed.into_iter().map(|key| (key, None)).collect(), &[]);
    let source_name = "resources.crm after the removal".to_owned();
    CrmChange { source_name, old_text, new_text }.install(socket, options)
}

/// Sets the target-role of a resource, group or clone.
pub(super) fn set_role(socket: &Path, id: &str, role: &str, directory: &Path) -> Result<Exit, CliError> {
    let old_text = read_crm(directory)?.unwrap_or_default();
    let (model, _) = hearth_crm::read(&old_text);
    let unit = model.units.iter().find(|unit| unit.names().any(|name| name.text == id));
    let needs_promotion = ["Promoted", "Unpromoted"].iter().any(|name| name.eq_ignore_ascii_case(role));
    if needs_promotion && unit.is_some_and(|unit| unit.meta(&model.defaults).promotable != Some(true)) {
        return Err(CliError::new(Exit::Negative, format!("{} is not a promotable clone", sanitize(id)))
            .help(format!("to define one: hearth configure add ms {0}-clone {0}", quote_argument(id))));
    }

    let new_text = super::text::with_target_role(&old_text, id, role).ok_or_else(|| {
        let text = format!("resources.crm does not define a resource {}", sanitize(id));
        CliError::new(Exit::Negative, text)
            .help("resources in haresources have no target-role; use `hearth resource stop` or `hearth resource start`")
    })?;
    let options = ChangeOptions { directory: directory.to_owned(), yes: true, force: false, no_revert: false };
    CrmChange { source_name: "resources.crm".to_owned(), old_text, new_text }.install(socket, &options)
}

impl CrmChange {
    /// Creates a change from a named text. If `update` is true, the text is merged into the current file instead of
    /// replacing it.
    fn from_text((source_name, text): (String, String), update: bool, directory: &Path) -> Result<CrmChange, CliError> {
        let old_text = read_crm(directory)?.unwrap_or_default();
        crate::crm_file::collect_secrets(&text);
        let mut change = CrmChange { source_name, old_text, new_text: text };
        change.restore_masks()?;

        if update {
            // Before merging, report the errors that do not depend on other definitions. At this point their positions
            // still refer to the operator's file.
            change.check_syntax(&["no-resource", "no-template"])?;
            change.new_text = merge_update(&change.old_text, &change.new_text);
            change.source_name = "resources.crm after the change".to_owned();
        }
        Ok(change)
    }

    /// Replaces the masks that `hearth configure show` printed with the current values.
    pub(super) fn restore_masks(&mut self) -> Result<(), CliError> {
        self.new_text = restore_secrets(&self.new_text, &self.old_text).map_err(|unknown| {
            let line_index = hearth_crm::LineIndex::new(&self.new_text);
            for mask in &unknown {
                let title = format!(
                    "`{}` of {} is masked with stars, and resources.crm has no matching value to keep",
                    mask.parameter, mask.object
                );
                let help = "replace the stars with the real value, or use `hearth configure edit`, which masks nothing";
                self.print_error(line_index.line_and_column(mask.offset), &title, help);
            }
            self.refusal_error(unknown.len())
        })?;
        Ok(())
    }

    /// Reports the syntax errors that the new text adds, except those with the `ignored` codes, and fails if there are any. The
    /// daemon would find them too, but it does not know their positions in the operator's file.
    fn check_syntax(&self, ignored: &[&str]) -> Result<(), CliError> {
        let [known, mut errors] = [&self.old_text, &self.new_text].map(|text| hearth_crm::read(text).1);
        errors.retain(|error| error.level == hearth_crm::Level::Error && !ignored.contains(&error.code));
        errors.retain(|error| known.iter().all(|old| old.title != error.title));

        let line_index = hearth_crm::LineIndex::new(&self.new_text);
        for diagnostic in &errors {
            self.print_error(
                line_index.line_and_column(diagnostic.range().start),
                &diagnostic.title,
                diagnostic.advice(),
            );
        }
        if errors.is_empty() { Ok(()) } else { Err(self.refusal_error(errors.len())) }
    }

    fn print_error(&self, (line, column): (usize, usize), title: &str, help: &str) {
        let mut error = CliError::new(Exit::Configuration, title);
        if !help.is_empty() {
            error = error.help(help);
        }
        error.print(&format!("{}:{line}:{column}", self.source_name));
    }

    fn refusal_error(&self, errors: usize) -> CliError {
        let errors = hearth_display::status::format_count(errors, "error");
        CliError::new(Exit::Configuration, format!("{errors} in {}: nothing was changed", self.source_name))
    }

    /// Shows which definitions differ, and returns false if none does. Fails if the new text cannot be submitted as it is.
    fn show_differences(&self) -> Result<bool, CliError> {
        if let Some((offset, id)) = find_changed_device(&self.new_text, &self.old_text) {
            let position = hearth_crm::LineIndex::new(&self.new_text).line_and_column(offset);
            let title = format!("the fence device {id} differs from its definition in this node's resources.crm");
            let help = "fence devices contain passwords, so edit resources.crm directly and run `hearth apply`";
            self.print_error(position, &title, help);
            return Err(self.refusal_error(1));
        }
        self.check_syntax(&[])?;

        let differences = Vec::from_iter(diff_objects(&self.old_text, &self.new_text).iter().map(ToString::to_string));
        write_stdout(&format_section("changes", &differences))?;
        Ok(!differences.is_empty())
    }

    /// Has the daemon review and install the new text, merged with the changes that others make meanwhile.
    pub(super) fn install(mut self, socket: &Path, options: &ChangeOptions) -> Result<Exit, CliError> {
        if !self.show_differences()? {
            return write_stdout("nothing differs: nothing was changed\n").map(|_| Exit::Success);
        }

        for _ in 0..MAX_ATTEMPTS {
            let before = crm_digest(&self.old_text);
            if before == crm_digest(&self.new_text) {
                write_stdout("only comments or fence devices differ, and `hearth configure` changes neither\n")?;
                return Ok(Exit::Success);
            }
            let source = ChangeSource::Resources { before, text: without_devices(&self.new_text) };
            match crate::apply::install_resources(socket, source, options) {
                Err(error) if error.is_overtaken => self.merge_concurrent_change(&options.directory)?,
                result => return result.map(|_| Exit::Success),
            }
        }
        let text = "resources.crm keeps being changed by someone else, so your change was not applied";
        Err(CliError::new(Exit::Error, text).help("try again"))
    }

    /// Merges this change into the text that another operator has submitted in the meantime.
    fn merge_concurrent_change(&mut self, directory: &Path) -> Result<(), CliError> {
        let read_changed = || -> Result<_, CliError> {
            let text = read_crm(directory)?.unwrap_or_default();
            Ok(if crm_digest(&text) == crm_digest(&self.old_text) { Err(()) } else { Ok(text) })
        };
        // The other change may concern another file, or may not have arrived yet.
        let Ok(theirs) = poll_until_ok(PROPAGATION_TIMEOUT, read_changed)? else { return Ok(()) };

        let merged = three_way_merge(&self.old_text, &self.new_text, &theirs).map_err(|keys| {
            let mut text = format!("{CONCURRENT_CHANGE_MESSAGE}; the changes conflict, so yours was not applied");
            for key in &keys {
                text.push_str(&format!("\ntheirs: {}", mask_secrets(&object_lines(&theirs, key)).trim_end()));
                text.push_str(&format!("\nyours:  {}", mask_secrets(&object_lines(&self.new_text, key)).trim_end()));
            }
            CliError::new(Exit::Negative, text).help("merge the two versions, and load the result")
        })?;

        write_stdout("someone else changed resources.crm in the meantime; both changes are kept\n")?;
        (self.old_text, self.new_text) = (theirs, merged);
        Ok(())
    }
}
