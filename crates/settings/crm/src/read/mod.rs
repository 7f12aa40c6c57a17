//! Parses crm syntax or its XML form into the model.

mod constraint;
mod cycles;
mod draft;
mod keywords;
mod lexer;
mod outline;
mod pasted;
mod pattern;
mod rule;
mod settings;
mod statements;
mod tags;
mod tokens;
mod values;
mod xml;

use crate::Diagnostic;
use crate::report::DiagnosticCollector;
use draft::DraftModel;
use hearth_model::Model;
pub use keywords::{SHELL_COMMANDS, is_keyword};
pub use lexer::{Definition, split_tokens};
pub use outline::placement_outline;
pub use xml::{XmlTranslation, is_xml, translate_xml};

/// Parses a file, and returns its model and diagnostics. Invalid definitions are reported and omitted, and the model
/// contains all others.
pub fn read(text: &str) -> (Model, alloc::vec::Vec<Diagnostic>) {
    let mut draft = DraftModel::new(text);
    if !is_xml(text) {
        let definitions = lexer::lex_definitions(text, &mut draft.report);
        statements::read_definitions(&mut draft, definitions.iter().map(Definition::located_tokens).collect());
        return draft.into_model();
    }

    // XML is parsed by translating it to crm syntax. The positions are then mapped back to the XML.
    let translation = translate_xml(text);
    let mut translated = split_definitions(&translation.text);
    for range in translated.iter_mut().flat_map(|definition| &mut definition.ranges) {
        *range = translation.source_range(range.start);
    }
    statements::read_definitions(&mut draft, translated.iter().map(Definition::located_tokens).collect());
    let (model, mut diagnostics) = draft.into_model();

    // The translation may add a `commit` line, which is not in the XML. Drop the note about that shell command.
    diagnostics.retain(|diagnostic| diagnostic.code != "shell");
    diagnostics.extend(translation.diagnostics);
    diagnostics.sort_by_key(|diagnostic| diagnostic.range().start);
    (model, diagnostics)
}

/// Returns the definitions of a text in crm syntax, in file order. Comments between definitions are not part of any
/// definition.
pub fn split_definitions(text: &str) -> alloc::vec::Vec<Definition> {
    lexer::lex_definitions(text, &mut DiagnosticCollector::default())
}

/// Returns the byte ranges of the options in a crm text that Pacemaker ignores, and that [`read`] objects to. Examples
/// are a misspelt name, and a meta attribute among the parameters.
pub fn find_ignored_words(text: &str) -> alloc::vec::Vec<core::ops::Range<usize>> {
    let mut draft = DraftModel::new(text);
    statements::read_definitions(&mut draft, split_definitions(text).iter().map(Definition::located_tokens).collect());
    core::mem::take(&mut draft.report.ignored_words)
}
