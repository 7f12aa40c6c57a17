//! Builds XML in the format that Pacemaker's tools print.

use jiff::Timestamp;
use jiff::tz::TimeZone;
use std::fmt::Write as _;

/// An element with its descendants.
#[derive(Debug, Default)]
pub(super) struct Element {
    pub name: &'static str,
    attributes: Vec<(&'static str, String)>,
    pub children: Vec<Element>,
}

impl Element {
    pub(super) fn attribute(&self, name: &str) -> Option<&str> {
        self.attributes.iter().find(|(key, _)| *key == name).map(|(_, value)| value.as_str())
    }

    /// Returns the element as a document with an XML declaration.
    pub(super) fn document(&self) -> String {
        format!("<?xml version=\"1.0\"?>\n{}", self.text(0))
    }

    /// Returns the element with one tag on each line, because agents read it with grep and sed.
    pub(super) fn text(&self, depth: usize) -> String {
        let indent = "  ".repeat(depth);
        let mut text = format!("{indent}<{}", self.name);
        for (name, value) in &self.attributes {
            let _ = write!(text, " {name}=\"");
            for ch in value.chars() {
                match ch {
                    '&' => text.push_str("&amp;"),
                    '<' => text.push_str("&lt;"),
                    '>' => text.push_str("&gt;"),
                    '"' => text.push_str("&quot;"),
                    // These characters are invalid in XML, or would be read as a space.
                    ch if ch.is_control() || matches!(ch, '\u{fffe}' | '\u{ffff}') => text.push(' '),
                    ch => text.push(ch),
                }
            }
            text.push('"');
        }

        if self.children.is_empty() {
            return text + "/>\n";
        }
        let children: String = self.children.iter().map(|child| child.text(depth + 1)).collect();
        format!("{text}>\n{children}{indent}</{}>\n", self.name)
    }
}

/// A document being built in document order.
#[derive(Debug, Default)]
pub(super) struct Xml {
    /// The innermost open element.
    current: Element,
    parents: Vec<Element>,
}

impl Xml {
    /// Begins a document with its root element.
    pub(super) fn new(name: &'static str, attributes: &[(&'static str, &str)]) -> Xml {
        let attributes = attributes.iter().map(|(name, value)| (*name, (*value).to_owned())).collect();
        Xml { current: Element { name, attributes, children: Vec::new() }, parents: Vec::new() }
    }

    /// Adds an element without children.
    pub(super) fn empty(&mut self, name: &'static str, attributes: &[(&'static str, &str)]) {
        self.current.children.push(Xml::new(name, attributes).current);
    }

    /// Opens an element, which contains everything that is added until the matching `close`.
    pub(super) fn open(&mut self, name: &'static str, attributes: &[(&'static str, &str)]) {
        self.parents.push(std::mem::replace(&mut self.current, Xml::new(name, attributes).current));
    }

    pub(super) fn close(&mut self) {
        let parent = self.parents.pop().expect("every close has its open");
        let child = std::mem::replace(&mut self.current, parent);
        self.current.children.push(child);
    }

    /// Closes all elements and returns the root.
    pub(super) fn finish(mut self) -> Element {
        while !self.parents.is_empty() {
            self.close();
        }
        self.current
    }
}

/// Returns `"true"` or `"false"`.
pub(super) fn bool_text(value: bool) -> &'static str {
    if value { "true" } else { "false" }
}

/// Formats milliseconds since the Unix epoch as ctime(3) does, in local time.
pub(super) fn format_time(wall_ms: u64) -> String {
    let timestamp = Timestamp::from_millisecond(i64::try_from(wall_ms).unwrap_or(i64::MAX)).unwrap_or(Timestamp::MAX);
    timestamp.to_zoned(TimeZone::system()).strftime("%a %b %e %H:%M:%S %Y").to_string()
}
