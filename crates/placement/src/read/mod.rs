//! From text to the model: crm syntax, or the XML form of the same.

mod circles;
mod constraint;
mod crm;
mod draft;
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

/// Reads a file. What is wrong is left out of the model and complained about; the rest is there.
pub fn read(text: &str) -> (Model, alloc::vec::Vec<Complaint>) {
    let mut draft = Draft::new(text);
    if text.trim_start_matches('\u{feff}').trim_start().starts_with('<') {
        xml::read(&mut draft);
    } else {
        crm::read(&mut draft);
    }
    draft.finish()
}

/// One definition of crm syntax.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Definition {
    /// Its lines, as a byte range.
    pub lines: core::ops::Range<usize>,
    /// Its words without quotes; never empty.
    pub words: alloc::vec::Vec<alloc::string::String>,
    /// The byte range of each word, with its quotes.
    pub spans: alloc::vec::Vec<core::ops::Range<usize>>,
}

/// All definitions of a text in crm syntax, in their order; comments between them belong to none.
pub fn definitions(text: &str) -> alloc::vec::Vec<Definition> {
    let definition = |words: alloc::vec::Vec<crate::model::Name>| {
        let (begin, end) = (words[0].at.start, words[words.len() - 1].at.end);
        let begin = text[..begin].rfind('\n').map_or(0, |at| at + 1);
        let end = text[end..].find('\n').map_or(text.len(), |at| end + at + 1);
        let (words, spans) = words.into_iter().map(|word| (word.text, word.at)).unzip();
        Definition { lines: begin..end, words, spans }
    };
    words::definitions(text, &mut Report::default()).into_iter().map(definition).collect()
}
