//! `hearth configure edit`: lets the operator change resources.crm in an editor.

use super::change::CrmChange;
use super::text::{ObjectKey, merge_update, object_lines, parse_objects, replace_objects};
use super::{ChangeOptions, read_crm};
use crate::error::{CliError, Exit};
use crate::output::quote_argument;
use hearth_display::sanitize;
use hearth_runtime::files;
use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// Opens the whole text, or only the definitions named in `ids`, in the operator's editor, and applies the result.
pub(super) fn edit_definitions(socket: &Path, ids: &[String], options: &ChangeOptions) -> Result<Exit, CliError> {
    let old_text = read_crm(&options.directory)?.unwrap_or_default();
    let keys: Vec<ObjectKey> = parse_objects(&old_text).into_iter().map(|(key, _)| key).collect();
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
        let kept = parse_objects(&edited);
        let removed =
            removed.into_iter().filter(|(key, _)| !kept.iter().any(|(kept_key, _)| kept_key == key)).collect();
        merge_update(&replace_objects(&old_text, removed, &[]), &edited)
    };

    let mut change = CrmChange { source_name: "resources.crm".to_owned(), old_text, new_text };
    let result = change.restore_masks().and_then(|()| change.install(socket, options));
    if result.is_err() && is_modified {
        // Keep the file, or a single typo would discard all of the operator's work.
        let update = if ids.is_empty() { "" } else { "--update " };
        let remedy = format!(
            "your edits are saved in {}; correct them, then run `hearth configure load {update}{}`",
            path.display(),
            quote_argument(&path)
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
