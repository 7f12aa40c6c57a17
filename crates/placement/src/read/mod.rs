//! From text to the model: crm syntax, or the XML form of the same.

mod circles;
mod constraint;
mod crm;
mod draft;
mod pasted;
mod pattern;
mod settings;
mod tags;
mod values;
mod words;
mod xml;

use crate::Complaint;
use crate::model::Model;
use crate::report::Report;
pub(crate) use crm::is_true;
use draft::Draft;
pub(crate) use values::{boolean, span};
pub use words::{Definition, is_keyword, split_words};

/// Reads a file. What is wrong is left out of the model and complained about; the rest is there.
pub fn read(text: &str) -> (Model, alloc::vec::Vec<Complaint>) {
    let mut draft = Draft::new(text);
    if text.trim_start_matches('\u{feff}').trim_start().starts_with('<') {
        xml::read(&mut draft);
    } else {
        let definitions = words::definitions(text, &mut draft.report);
        crm::read(&mut draft, definitions.iter().map(Definition::tokens).collect());
    }
    draft.finish()
}

/// All definitions of a text in crm syntax, in their order; comments between them belong to none.
pub fn definitions(text: &str) -> alloc::vec::Vec<Definition> {
    words::definitions(text, &mut Report::default())
}
