//! Parses crm syntax or its XML form into the model.

mod constraint;
mod cycles;
mod draft;
mod lexer;
mod outline;
mod pasted;
mod pattern;
mod rule;
mod settings;
mod statements;
mod tags;
mod values;
mod xml;

use crate::CrmDiagnostic;
use crate::report::Report;
use draft::Draft;
use hearth_model::Model;
pub use lexer::{Definition, SHELL_COMMANDS, is_keyword, split_tokens};
pub use outline::outline;
pub use xml::{Translation, is_xml, translate};

/// Parses a file, and returns its model and diagnostics. Invalid definitions are reported and omitted, and the model
/// contains all others.
pub fn read(text: &str) -> (Model, alloc::vec::Vec<CrmDiagnostic>) {
    let mut draft = Draft::new(text);
    if !is_xml(text) {
        let definitions = lexer::definitions(text, &mut draft.report);
        statements::read(&mut draft, definitions.iter().map(Definition::located_tokens).collect());
        return draft.finish();
    }

    // XML is parsed by translating it to crm syntax. The positions are then mapped back to the XML.
    let translation = translate(text);
    let mut translated = definitions(&translation.text);
    for range in translated.iter_mut().flat_map(|definition| &mut definition.ranges) {
        *range = translation.origin(range.start);
    }
    statements::read(&mut draft, translated.iter().map(Definition::located_tokens).collect());
    let (model, mut diagnostics) = draft.finish();

    // The translation's own `commit` is not in the XML.
    diagnostics.retain(|diagnostic| diagnostic.code != "shell");
    diagnostics.extend(translation.diagnostics);
    diagnostics.sort_by_key(|diagnostic| diagnostic.range.start);
    (model, diagnostics)
}

/// Returns the definitions of a text in crm syntax, in file order. Comments between definitions are not part of any
/// definition.
pub fn definitions(text: &str) -> alloc::vec::Vec<Definition> {
    lexer::definitions(text, &mut Report::default())
}
