//! `hearth configure from-haresources`: prints the groups of haresources in crm syntax.

use super::read_sources;
use crate::error::{CliError, Exit};
use crate::output::write_configuration;
use hearth_config::{Diagnostic, FileKind, Level, parse, to_crm};
use hearth_runtime::files;
use std::fmt::Write;
use std::path::Path;

pub(super) fn print_haresources_as_crm(directory: &Path) -> Result<Exit, CliError> {
    let mut sources = read_sources(directory)?;
    // An existing resources.crm is not part of the translation.
    sources.crm = None;
    let system = files::LocalEnvironment::new(directory);
    let parsed = parse(&sources, &system);
    let is_error = |diagnostic: &&Diagnostic| diagnostic.level == Level::Error;
    let Some(config) = parsed.config else {
        let text = format!("{} errors in {}", parsed.diagnostics.iter().filter(is_error).count(), directory.display());
        return Err(CliError::new(Exit::Configuration, text).help("`hearth check` shows them"));
    };

    let mut text =
        String::from("# haresources in crm syntax. Save this as resources.crm next to ha.cf, and empty haresources.\n");
    text += &to_crm(&config);

    // Lines of ha.cf may refer to resources by their haresources names, which the translation changes.
    (sources.haresources, sources.crm) = (Some(String::new()), Some(text.clone()));
    let settings = sources.ha_cf.as_deref().unwrap_or_default();
    for diagnostic in parse(&sources, &system).diagnostics.iter().filter(is_error) {
        let Some(range) = diagnostic.span.as_ref().filter(|_| diagnostic.file == FileKind::HaCf) else { continue };
        let line = settings.get(..range.start).unwrap_or_default().matches('\n').count() + 1;
        let _ = writeln!(
            text,
            "# Line {line} of ha.cf names a resource of haresources: use its new id, or write an `op` instead."
        );
    }

    write_configuration(&text)?;
    Ok(Exit::Success)
}
