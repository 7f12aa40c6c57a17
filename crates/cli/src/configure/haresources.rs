//! `hearth configure from-haresources`: prints the groups of haresources in crm syntax.

use super::read;
use crate::page::write_configuration;
use crate::trouble::{Exit, Trouble};
use hearth_config::{Complaint, FileKind, Level, parse, to_crm};
use hearth_runtime::files;
use std::fmt::Write;
use std::path::Path;

pub(super) fn from_haresources(directory: &Path) -> Result<Exit, Trouble> {
    let mut sources = read(directory)?;
    // An existing resources.crm is no part of the translation.
    sources.crm = None;
    let system = files::System::new(directory);
    let parsed = parse(&sources, &system);
    let is_error = |complaint: &&Complaint| complaint.level == Level::Error;
    let Some(config) = parsed.config else {
        let text = format!("{} errors in {}", parsed.complaints.iter().filter(is_error).count(), directory.display());
        return Err(Trouble::new(Exit::Configuration, text).help("`hearth check` shows them"));
    };
    let mut text =
        String::from("# haresources in crm syntax. Save this as resources.crm next to ha.cf, and empty haresources.\n");
    text += &to_crm(&config);

    // Lines of ha.cf may name resources by their words in haresources.
    (sources.haresources, sources.crm) = (Some(String::new()), Some(text.clone()));
    let settings = sources.ha_cf.as_deref().unwrap_or_default();
    for complaint in parse(&sources, &system).complaints.iter().filter(is_error) {
        let Some(span) = complaint.span.as_ref().filter(|_| complaint.file == FileKind::HaCf) else { continue };
        let line = settings.get(..span.start).unwrap_or_default().matches('\n').count() + 1;
        let _ = writeln!(
            text,
            "# Line {line} of ha.cf names a resource of haresources: use its new id, or write an `op` instead."
        );
    }
    write_configuration(&text)?;
    Ok(Exit::Done)
}
