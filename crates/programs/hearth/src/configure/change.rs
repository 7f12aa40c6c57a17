//! `hearth configure load`, `edit` and `diff`: check a changed text, show its plan, and distribute it to all nodes at
//! once. If another operator changes the file first, the two changes are merged.

use super::masks::{mask_secrets, restore_secrets};
use super::merge::{DifferenceKind, ObjectDifference, diff_objects, three_way_merge};
use super::text::{ObjectKey, merge_update, object_lines, replace_objects};
use super::{ChangeOptions, read_sources};
use crate::apply::ChangeObserver;
use crate::connection::{Connection, ReceiveOutcome, print_reply};
use crate::error::{CliError, Exit};
use crate::output::{ask_confirmation, write_stdout};
use crate::plan::ChangePlan;
use hearth_api::{Reply, Request};
use hearth_config::{
    Config, Diagnostic, FileKind, Level, Sources, crm_digest, find_changed_device, parse, without_devices,
};
use hearth_display::sanitize;
use hearth_runtime::files;
use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The maximum time for the nodes to write and reload their files.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);
/// The time that the command waits for the groups that the change restarts. The cluster continues to verify the change
/// afterwards.
const VERIFY_TIMEOUT: Duration = Duration::from_secs(300);
/// The time for which each attempt waits for another operator's change to reach this node's file.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum number of submissions while other operators keep changing the file.
const MAX_ATTEMPTS: usize = 10;
/// The code of warnings about settings that hearthd does not implement. They are shown with every change, even if they
/// are not new.
const UNIMPLEMENTED_CODE: &str = "not-yet";
const CONCURRENT_CHANGE_MESSAGE: &str = "resources.crm was changed by someone else in the meantime";

/// A pending change of resources.crm.
struct CrmChange<'a> {
    socket: &'a Path,
    directory: &'a Path,
    /// The name by which diagnostics refer to the new text.
    source_name: String,
    /// The text of resources.crm on which the change is based.
    old_text: String,
    new_text: String,
}

/// The result of checking the configuration with the new text.
struct CheckedChange {
    config: Config,
    /// The warnings to show for the new text.
    warnings: Vec<String>,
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
    let change = CrmChange::from_file(socket, file, update, &options.directory)?;
    change.confirm_and_apply(options, file != Path::new("-"))
}

pub(super) fn diff_file(socket: &Path, file: &Path, update: bool, directory: &Path) -> Result<Exit, CliError> {
    let change = CrmChange::from_file(socket, file, update, directory)?;
    let checked = change.check_config()?;
    if change.show_plan(&checked)?.is_none() {
        write_stdout("nothing differs\n")?;
    }
    Ok(Exit::Success)
}

/// Adds a definition, or replaces the definition with the same name.
pub(super) fn add_definition(socket: &Path, arguments: &[String], options: &ChangeOptions) -> Result<Exit, CliError> {
    let text = super::text::join_arguments(arguments) + "\n";
    CrmChange::from_text(socket, ("definition".to_owned(), text), true, &options.directory)?
        .confirm_and_apply(options, true)
}

/// Removes definitions, and the constraints that refer to them.
pub(super) fn remove_definitions(socket: &Path, ids: &[String], options: &ChangeOptions) -> Result<Exit, CliError> {
    let old_text = read_sources(&options.directory)?.crm.unwrap_or_default();
    let removed = super::text::objects_referring_to(&old_text, ids).map_err(|id| {
        CliError::new(Exit::Negative, format!("resources.crm does not define {}", sanitize(id)))
            .help("`hearth configure show` lists the definitions")
    })?;

    let new_text = replace_objects(&old_text, removed.into_iter().map(|key| (key, None)).collect(), &[]);
    let source_name = "resources.crm after the removal".to_owned();
    CrmChange { socket, directory: &options.directory, source_name, old_text, new_text }
        .confirm_and_apply(options, true)
}

/// Sets the target-role of a resource, group or clone.
pub(super) fn set_role(socket: &Path, id: &str, role: &str, directory: &Path) -> Result<Exit, CliError> {
    let old_text = read_sources(directory)?.crm.unwrap_or_default();
    let (model, _) = hearth_crm::read(&old_text);
    let unit = model.units.iter().find(|unit| unit.names().any(|name| name.text == id));
    let needs_promotion = ["Promoted", "Unpromoted"].iter().any(|name| name.eq_ignore_ascii_case(role));
    if needs_promotion && unit.is_some_and(|unit| unit.meta(&model.defaults).promotable != Some(true)) {
        return Err(CliError::new(Exit::Negative, format!("{} is not a promotable clone", sanitize(id)))
            .help(format!("to define one: hearth configure add ms {0}-clone {0}", sanitize(id))));
    }

    let new_text = super::text::with_target_role(&old_text, id, role).ok_or_else(|| {
        let text = format!("resources.crm does not define a resource {}", sanitize(id));
        CliError::new(Exit::Negative, text)
            .help("resources in haresources have no target-role; use `hearth resource stop` or `hearth resource start`")
    })?;
    let change = CrmChange { socket, directory, source_name: "resources.crm".to_owned(), old_text, new_text };
    change.confirm_and_apply(
        &ChangeOptions { directory: directory.to_owned(), yes: true, force: false, no_revert: false },
        true,
    )
}

/// Opens the whole text, or only the definitions named in `ids`, in the operator's editor, and applies the result.
pub(super) fn edit_definitions(socket: &Path, ids: &[String], options: &ChangeOptions) -> Result<Exit, CliError> {
    let old_text = read_sources(&options.directory)?.crm.unwrap_or_default();
    let keys: Vec<ObjectKey> = super::text::parse_objects(&old_text).into_iter().map(|(key, _)| key).collect();
    let is_named = |key: &&ObjectKey| ids.iter().any(|id| key.rsplit(' ').next() == Some(id.as_str()));
    let chosen: Vec<ObjectKey> = keys.iter().filter(is_named).cloned().collect();
    if let Some(id) = ids.iter().find(|id| !chosen.iter().any(|key| key.rsplit(' ').next() == Some(id.as_str()))) {
        return Err(CliError::new(Exit::Negative, format!("resources.crm does not define {}", sanitize(id))));
    }

    let selection: String = chosen.iter().map(|key| object_lines(&old_text, key)).collect();
    let original: &str = if ids.is_empty() { &old_text } else { &selection };
    let (edited, path) = run_editor(original)?;
    let is_modified = edited != original;
    let new_text = if ids.is_empty() {
        edited
    } else {
        // Definitions that were deleted from the selection are removed, and new ones are added.
        let removed: BTreeMap<ObjectKey, Option<String>> = chosen.into_iter().map(|key| (key, None)).collect();
        let kept = super::text::parse_objects(&edited);
        let removed =
            removed.into_iter().filter(|(key, _)| !kept.iter().any(|(kept_key, _)| kept_key == key)).collect();
        merge_update(&replace_objects(&old_text, removed, &[]), &edited)
    };

    let mut change = CrmChange {
        socket,
        directory: &options.directory,
        source_name: "resources.crm".to_owned(),
        old_text,
        new_text,
    };
    let result = change.restore_masks().and_then(|()| change.confirm_and_apply(options, true));
    if result.is_err() && is_modified {
        // Keep the file, or a single typo would discard all of the operator's work.
        let update = if ids.is_empty() { "" } else { "--update " };
        let remedy = format!(
            "your edits are saved in {0}; correct them, then run `hearth configure load {update}{0}`",
            path.display()
        );
        return result.map_err(|error| error.help(remedy));
    }

    let _ = std::fs::remove_file(&path);
    result
}

/// Runs the operator's editor on a text. Returns the edited text and the temporary file that holds it.
fn run_editor(text: &str) -> Result<(String, PathBuf), CliError> {
    let path = std::env::temp_dir().join(format!("resources-{}.crm", std::process::id()));
    let failed = |error: std::io::Error| CliError::new(Exit::Error, format!("cannot edit {}: {error}", path.display()));
    // The mode keeps other users from reading the file, and `create_new` refuses a file or symlink that already exists.
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path).map_err(failed)?;
    file.write_all(text.as_bytes()).map_err(failed)?;

    let editor = ["VISUAL", "EDITOR"].iter().filter_map(std::env::var_os).find(|editor| !editor.is_empty());
    let editor = editor.unwrap_or_else(|| "vi".into());

    // An editor may be written with options: `code --wait`.
    let mut shell = std::process::Command::new("/bin/sh");
    shell.arg("-c").arg(format!("{} \"$1\"", editor.to_string_lossy())).arg("sh").arg(&path);
    let status = shell.status();

    let edited = std::fs::read(&path).and_then(|bytes| files::decode_text(&bytes).map_err(std::io::Error::other));
    if !status.as_ref().is_ok_and(|status| status.success()) {
        let _ = std::fs::remove_file(&path);
        status.map_err(failed)?;
        let error = CliError::new(Exit::Negative, "the editor failed: nothing was changed");
        return Err(error.help("set EDITOR to another editor"));
    }
    Ok((edited.map_err(failed)?, path))
}

impl<'a> CrmChange<'a> {
    fn from_file(socket: &'a Path, file: &Path, update: bool, directory: &'a Path) -> Result<CrmChange<'a>, CliError> {
        CrmChange::from_text(socket, read_as_crm(file)?, update, directory)
    }

    /// Creates a change from a named text. If `update` is true, the text is merged into the current file instead of
    /// replacing it.
    fn from_text(
        socket: &'a Path,
        (source_name, text): (String, String),
        update: bool,
        directory: &'a Path,
    ) -> Result<CrmChange<'a>, CliError> {
        let old_text = read_sources(directory)?.crm.unwrap_or_default();
        crate::crm_file::collect_secrets(&text);
        let mut change = CrmChange { socket, directory, source_name, old_text, new_text: text };
        change.restore_masks()?;

        if update {
            // Before merging, report the errors that do not depend on other definitions. At this point their positions
            // still refer to the operator's file.
            change.check_syntax()?;
            change.new_text = merge_update(&change.old_text, &change.new_text);
            change.source_name = "resources.crm after the change".to_owned();
        }
        Ok(change)
    }

    /// Replaces the masks that `hearth configure show` printed with the current values.
    fn restore_masks(&mut self) -> Result<(), CliError> {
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

    fn sources(&self) -> Result<Sources, CliError> {
        Ok(Sources { crm: Some(self.new_text.clone()), ..read_sources(self.directory)? })
    }

    /// Reports the errors in the new text that do not depend on other definitions, and fails if there are any.
    fn check_syntax(&self) -> Result<(), CliError> {
        let (_, diagnostics) = hearth_crm::read(&self.new_text);
        let reference_errors = ["no-resource", "no-template"];
        let errors = diagnostics.iter().filter(|diagnostic| diagnostic.level == hearth_crm::Level::Error);
        let errors: Vec<_> = errors.filter(|diagnostic| !reference_errors.contains(&diagnostic.code)).collect();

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

    /// Parses the configuration with the new text, and prints each error with its position.
    fn check_config(&self) -> Result<CheckedChange, CliError> {
        if let Some((offset, id)) = find_changed_device(&self.new_text, &self.old_text) {
            let position = hearth_crm::LineIndex::new(&self.new_text).line_and_column(offset);
            let title = format!("the fence device {id} differs from its definition in this node's resources.crm");
            let help = "fence devices contain passwords, so edit resources.crm directly and run `hearth apply`";
            self.print_error(position, &title, help);
            return Err(self.refusal_error(1));
        }

        let sources = self.sources()?;
        let parsed = parse(&sources, &files::LocalEnvironment::new(self.directory));
        let errors = parsed
            .diagnostics
            .iter()
            .filter(|diagnostic| diagnostic.level == Level::Error || diagnostic.blocks_changes());
        let (crm_errors, other_errors): (Vec<_>, Vec<_>) =
            errors.partition(|diagnostic| diagnostic.file == FileKind::Crm);
        for diagnostic in &crm_errors {
            let position = files::line_and_column(&sources, diagnostic).unwrap_or((1, 1));
            self.print_error(position, &diagnostic.title, diagnostic.advice());
        }

        let old = Sources { crm: Some(self.old_text.clone()), ..read_sources(self.directory)? };
        let old = parse(&old, &files::LocalEnvironment::new(self.directory));
        let is_known =
            |diagnostic: &&Diagnostic| old.diagnostics.iter().any(|earlier| earlier.title == diagnostic.title);
        let warnings = parsed
            .diagnostics
            .iter()
            .filter(|diagnostic| diagnostic.level != Level::Error && diagnostic.file == FileKind::Crm);
        let warnings: Vec<_> =
            warnings.filter(|diagnostic| diagnostic.code == UNIMPLEMENTED_CODE || !is_known(diagnostic)).collect();

        // An agent is probably misspelled if this node lacks it, but has one with a similar name.
        let misspellings: Vec<_> = warnings
            .iter()
            .filter(|diagnostic| diagnostic.code == "unknown-script" && diagnostic.fix.is_some())
            .collect();
        for misspelling in &misspellings {
            let position = files::line_and_column(&sources, misspelling).unwrap_or((1, 1));
            let help = misspelling.help.as_deref().unwrap_or_default();
            self.print_error(
                position,
                &misspelling.title,
                &format!("{help}; if only another node has this device, run the command there"),
            );
        }

        match parsed.config {
            Some(_) if !misspellings.is_empty() || !crm_errors.is_empty() => {
                Err(self.refusal_error(misspellings.len() + crm_errors.len()))
            }
            Some(config) => {
                let warnings = warnings.iter().map(|diagnostic| diagnostic.title.clone()).collect();
                Ok(CheckedChange { config, warnings })
            }
            None if crm_errors.is_empty() => {
                let other_errors: Vec<_> = other_errors.into_iter().cloned().collect();
                eprint!("{}", files::render_diagnostics(&sources, &other_errors, false));
                Err(CliError::new(Exit::Configuration, "other files have errors, so nothing was changed"))
            }
            None => Err(self.refusal_error(crm_errors.len())),
        }
    }

    /// Shows the differences and returns their plan, or `None` if nothing differs.
    fn show_plan(&self, checked: &CheckedChange) -> Result<Option<ChangePlan>, CliError> {
        let differences = diff_objects(&self.old_text, &self.new_text);
        if differences.is_empty() {
            return Ok(None);
        }

        let plan = ChangePlan::compute(self.socket, self.directory, &checked.config, &[])?;
        let descriptions: Vec<String> = differences.iter().map(describe_difference).collect();
        let mut text = format!("changes   {}\n", descriptions.join("\n          "));
        text.push_str(&plan.text());
        for (index, warning) in checked.warnings.iter().enumerate() {
            text.push_str(&format!("{} {}\n", if index == 0 { "note     " } else { "         " }, sanitize(warning)));
        }
        write_stdout(&text)?;
        Ok(Some(plan))
    }

    /// Checks, shows and carries out the change, and waits until the cluster has kept or reverted it.
    fn confirm_and_apply(mut self, options: &ChangeOptions, can_prompt: bool) -> Result<Exit, CliError> {
        let Some(plan) = self.show_plan(&self.check_config()?)? else {
            write_stdout("nothing differs: nothing was changed\n")?;
            return Ok(Exit::Success);
        };

        plan.reject_stranded_groups(options.force).map_err(|error| error.help("nothing was changed"))?;
        if !options.yes && !ask_confirmation("apply", can_prompt)? {
            return Err(
                CliError::new(Exit::Negative, "not confirmed: nothing was changed").help("in a script, add --yes")
            );
        }

        let observer = ChangeObserver::before_change(self.socket).ok().filter(|_| !options.force && !options.no_revert);
        let exit = self.submit_to_cluster(observer.is_some(), options.force)?;
        match observer.as_ref().map(|observer| observer.wait_for_outcome(None, VERIFY_TIMEOUT, true)).transpose()? {
            Some(outcome) if outcome.is_reverted => {
                write_stdout(&format!("The change was reverted on all nodes.\n{}\n", sanitize(&outcome.summary)))?;
                Err(CliError::new(Exit::Error, outcome.problem.unwrap_or_default()).help("to keep it, add --no-revert"))
            }
            _ => Ok(exit),
        }
    }

    /// Submits the new text to the cluster, merged with the changes that others have made meanwhile.
    fn submit_to_cluster(&mut self, may_revert: bool, force: bool) -> Result<Exit, CliError> {
        for _ in 0..MAX_ATTEMPTS {
            if crm_digest(&self.old_text) == crm_digest(&self.new_text) {
                write_stdout("only comments differ, and `hearth configure` does not distribute comments\n")?;
                return Ok(Exit::Success);
            }

            let text = without_devices(&self.new_text);
            let previous = may_revert.then(|| without_devices(&self.old_text));
            let request = Request::Rewrite { before: crm_digest(&self.old_text), text, previous, force };
            let reply = match Connection::open(self.socket, &request)?.receive(Some(WRITE_TIMEOUT))? {
                ReceiveOutcome::Reply(reply) => reply,
                _ => {
                    let text = "hearthd did not respond in time; the change may still take effect";
                    return Err(CliError::new(Exit::Error, text).help("check with `hearth configure diff FILE`"));
                }
            };

            match reply {
                Reply::Conflict => self.merge_concurrent_change()?,
                reply => return print_reply(reply),
            }
        }
        Err(CliError::new(
            Exit::Error,
            "resources.crm keeps being changed by someone else, so your change was not applied",
        )
        .help("try again"))
    }

    /// Merges this change into the text that another operator has submitted in the meantime, and checks the result.
    fn merge_concurrent_change(&mut self) -> Result<(), CliError> {
        let started_at = Instant::now();
        let theirs = loop {
            let theirs = read_sources(self.directory)?.crm.unwrap_or_default();
            if crm_digest(&theirs) != crm_digest(&self.old_text) {
                break theirs;
            }
            if started_at.elapsed() >= PROPAGATION_TIMEOUT {
                // The other change concerns another file, or has not arrived yet.
                return Ok(());
            }
            std::thread::sleep(Duration::from_millis(50));
        };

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
        self.source_name = "resources.crm merged with the other change".to_owned();
        self.check_config().map(drop)
    }
}

fn describe_difference(difference: &ObjectDifference) -> String {
    let key = sanitize(&difference.key);
    match &difference.kind {
        DifferenceKind::New => format!("{key} is new"),
        DifferenceKind::Removed => format!("{key} is removed"),
        DifferenceKind::Changed(names) if names.is_empty() => format!("{key} is changed"),
        DifferenceKind::Changed(names) => format!("{key} ({})", sanitize(&names.join(", "))),
    }
}
