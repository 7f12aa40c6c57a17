//! From text to the model: crm syntax, or the XML form of the same.

mod circles;
mod constraint;
mod crm;
mod draft;
mod outline;
mod pasted;
mod pattern;
mod rule;
mod settings;
mod tags;
mod values;
mod words;
mod xml;

use crate::Complaint;
use crate::report::Report;
use draft::Draft;
use hearth_model::Model;
pub use outline::outline;
pub(crate) use values::{boolean, span};
pub use words::{Definition, is_keyword, split_words};
pub use xml::{Translation, is_xml, translate};

/// Reads a file. What is wrong is left out of the model and complained about; the rest is there.
pub fn read(text: &str) -> (Model, alloc::vec::Vec<Complaint>) {
    let mut draft = Draft::new(text);
    if !is_xml(text) {
        let definitions = words::definitions(text, &mut draft.report);
        crm::read(&mut draft, definitions.iter().map(Definition::tokens).collect());
        return draft.finish();
    }
    // XML means what its translation means. Only the positions refer to the XML.
    let translation = translate(text);
    let mut all = definitions(&translation.text);
    all.iter_mut().flat_map(|it| &mut it.spans).for_each(|span| *span = translation.origin(span.start));
    crm::read(&mut draft, all.iter().map(Definition::tokens).collect());
    let (model, mut complaints) = draft.finish();
    // The translation's own `commit` is not in the XML.
    complaints.retain(|complaint| complaint.code != "shell");
    complaints.extend(translation.complaints);
    complaints.sort_by_key(|complaint| complaint.at.start);
    (model, complaints)
}

/// All definitions of a text in crm syntax, in their order; comments between them belong to none.
pub fn definitions(text: &str) -> alloc::vec::Vec<Definition> {
    words::definitions(text, &mut Report::default())
}
