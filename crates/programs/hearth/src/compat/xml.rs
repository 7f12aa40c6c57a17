//! Builds XML in the format that Pacemaker's tools print.

use jiff::Timestamp;
use jiff::tz::TimeZone;
use std::fmt::Write as _;

/// An XML element with its attributes and children.
#[derive(Debug, Default)]
pub(super) struct XmlElement {
    pub name: &'static str,
    attributes: Vec<(&'static str, String)>,
    pub children: Vec<XmlElement>,
}

impl XmlElement {
    pub(super) fn attribute(&self, name: &str) -> Option<&str> {
        self.attributes.iter().find(|(key, _)| *key == name).map(|(_, value)| value.as_str())
    }

    /// Returns the element as a document with an XML declaration.
    pub(super) fn to_document(&self) -> String {
        format!("<?xml version=\"1.0\"?>\n{}", self.to_text(0))
    }

    /// Returns the element with one tag on each line, because agents read it with grep and sed.
    pub(super) fn to_text(&self, depth: usize) -> String {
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
        let children: String = self.children.iter().map(|child| child.to_text(depth + 1)).collect();
        format!("{text}>\n{children}{indent}</{}>\n", self.name)
    }
}

/// A builder that constructs an XML document in document order.
#[derive(Debug, Default)]
pub(super) struct XmlBuilder {
    /// The innermost open element.
    current: XmlElement,
    parents: Vec<XmlElement>,
}

impl XmlBuilder {
    /// Begins a document with its root element.
    pub(super) fn new(name: &'static str, attributes: &[(&'static str, &str)]) -> XmlBuilder {
        let attributes = attributes.iter().map(|(name, value)| (*name, (*value).to_owned())).collect();
        XmlBuilder { current: XmlElement { name, attributes, children: Vec::new() }, parents: Vec::new() }
    }

    /// Adds an element without children.
    pub(super) fn add_empty(&mut self, name: &'static str, attributes: &[(&'static str, &str)]) {
        self.current.children.push(XmlBuilder::new(name, attributes).current);
    }

    /// Opens an element, which contains everything that is added until the matching `close`.
    pub(super) fn open(&mut self, name: &'static str, attributes: &[(&'static str, &str)]) {
        self.parents.push(std::mem::replace(&mut self.current, XmlBuilder::new(name, attributes).current));
    }

    pub(super) fn close(&mut self) {
        let parent = self.parents.pop().expect("every close has its open");
        let child = std::mem::replace(&mut self.current, parent);
        self.current.children.push(child);
    }

    /// Closes all elements and returns the root.
    pub(super) fn into_root(mut self) -> XmlElement {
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
    timestamp.to_zoned_datetime(TimeZone::system()).strftime("%a %b %e %H:%M:%S %Y").to_string()
}
