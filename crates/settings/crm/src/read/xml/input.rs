//! Provides access to the XML and records which parts were used, so that nothing can be dropped silently.

use crate::report::DiagnosticCollector;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;
use hearth_model::Name;
use roxmltree::{Document, Node};

/// An XML element.
pub(super) type XmlElement<'a> = Node<'a, 'a>;

/// The maximum number of bytes that references (`id-ref`, templates, inherited parameters) may add to a document.
const MAX_EXPANSION_BYTES: usize = 32 << 20;
/// The cost of visiting one XML node, counted against [`MAX_EXPANSION_BYTES`], in bytes.
const XML_NODE_COST_BYTES: usize = 16;
const OMISSION_REMEDY: &str =
    "remove it from the XML, or run `hearth configure to-crm FILE` and complete the result by hand";

/// An XML document, with a record of the parts that the translation has used.
pub(super) struct TrackedXml<'a> {
    root: XmlElement<'a>,
    /// The elements by name and id. Among duplicates, the first one is used.
    elements_by_id: BTreeMap<(&'a str, &'a str), XmlElement<'a>>,
    /// The start offsets of the elements, attributes and comments that have been used.
    used_offsets: BTreeSet<usize>,
    /// The start offsets of the elements whose content needs no translation, or has been reported as a whole.
    skipped_offsets: BTreeSet<usize>,
    /// The title and remedy of each explicit omission, by its byte range.
    omissions: BTreeMap<(usize, usize), (String, &'static str)>,
    /// The number of bytes that may still be read. At zero, all elements appear to have no content and no attributes.
    remaining_bytes: usize,
}

impl<'a> TrackedXml<'a> {
    pub(super) fn new(document: &'a Document<'a>) -> Self {
        let (root, mut elements_by_id) = (document.root_element(), BTreeMap::new());
        for tag in root.descendants().filter(|tag| !tag.has_attribute("id-ref")) {
            if let Some(id) = tag.attribute("id") {
                elements_by_id.entry((tag.tag_name().name(), id)).or_insert(tag);
            }
        }

        let (used_offsets, skipped_offsets, omissions) =
            ([root.range().start].into(), BTreeSet::new(), BTreeMap::new());
        TrackedXml {
            root,
            elements_by_id,
            used_offsets,
            skipped_offsets,
            omissions,
            remaining_bytes: MAX_EXPANSION_BYTES + 8 * root.range().len(),
        }
    }

    /// Counts XML nodes against the budget. Returns false if it is exhausted.
    pub(super) fn charge_nodes(&mut self, nodes: usize) -> bool {
        self.remaining_bytes = self.remaining_bytes.saturating_sub(XML_NODE_COST_BYTES * nodes);
        self.remaining_bytes > 0
    }

    /// Counts the children of an element against the budget. Returns false if it is exhausted.
    fn charge_children(&mut self, tag: XmlElement<'a>) -> bool {
        self.remaining_bytes > 0 && self.charge_nodes(tag.children().count())
    }

    /// Returns the child elements that have one of these names, in document order.
    pub(super) fn children(&mut self, tag: XmlElement<'a>, names: &[&str]) -> Vec<XmlElement<'a>> {
        if !self.charge_children(tag) {
            return Vec::new();
        }
        let found: Vec<_> = tag.children().filter(|child| names.contains(&child.tag_name().name())).collect();
        self.used_offsets.extend(found.iter().map(|child| child.range().start));
        found
    }

    /// Returns the first child element with this name. Further children with the name are not marked as used, so they
    /// are reported as omitted.
    pub(super) fn child(&mut self, tag: XmlElement<'a>, name: &str) -> Option<XmlElement<'a>> {
        if !self.charge_children(tag) {
            return None;
        }

        let found = tag.children().find(|child| child.has_tag_name(name))?;
        self.used_offsets.insert(found.range().start);
        Some(found)
    }

    /// Returns the value of an attribute.
    pub(super) fn value(&mut self, tag: XmlElement<'a>, key: &str) -> Option<&'a str> {
        let attribute = tag.attribute_node(key)?;
        self.used_offsets.insert(attribute.range().start);
        self.remaining_bytes = self.remaining_bytes.saturating_sub(attribute.value().len());
        (self.remaining_bytes > 0).then(|| attribute.value())
    }

    /// Returns the value of an attribute as a token.
    pub(super) fn token(&mut self, tag: XmlElement<'a>, key: &str) -> Option<Name> {
        let range = tag.attribute_node(key)?.range_value();
        Some(Name { text: self.value(tag, key)?.into(), range })
    }

    /// Returns an attribute as the token `KEY=VALUE`.
    pub(super) fn option(&mut self, tag: XmlElement<'a>, key: &str) -> Option<Name> {
        let range = tag.attribute_node(key)?.range();
        Some(Name { text: format!("{key}={}", self.value(tag, key)?), range })
    }

    /// Returns all attributes except the id, the description and those named in `except`, as `KEY=VALUE` tokens.
    pub(super) fn options(&mut self, tag: XmlElement<'a>, except: &[&str]) -> Vec<Name> {
        let keys = tag.attributes().map(|attribute| attribute.name());
        let keys = keys.filter(|key| !matches!(*key, "id" | "description") && !except.contains(key));
        keys.filter_map(|key| self.option(tag, key)).collect()
    }

    /// Returns a required attribute. If it is missing, the element is reported as omitted.
    pub(super) fn required_token(&mut self, tag: XmlElement<'a>, key: &str) -> Option<Name> {
        let found = self.token(tag, key);
        if found.is_none() {
            self.reject_element(tag, &format!("has no `{key}` attribute"));
        }
        found
    }

    /// Returns a required attribute that holds the name of an object. Rejects the element if the name contains
    /// characters that have a meaning in crm syntax.
    pub(super) fn name_token(&mut self, tag: XmlElement<'a>, key: &str) -> Option<Name> {
        let name = self.required_token(tag, key)?;
        let is_syntax = |character: char| character.is_whitespace() || "=:,/$()[]{}".contains(character);
        if name.text.is_empty() || name.text.contains(is_syntax) {
            self.reject_element(
                tag,
                &format!("has the {key} `{}`, which is not a valid name", name.text.escape_debug()),
            );
            return None;
        }
        Some(name)
    }

    /// Returns the element of this kind that has this id.
    pub(super) fn find_by_id(&self, kind: &'a str, id: &'a str) -> Option<XmlElement<'a>> {
        self.elements_by_id.get(&(kind, id)).copied()
    }

    /// Follows the `id-ref` of an element, if it has one. Reports a dangling reference.
    pub(super) fn resolve_id_ref(&mut self, tag: XmlElement<'a>) -> Option<XmlElement<'a>> {
        let Some(id) = self.value(tag, "id-ref") else { return Some(tag) };
        let found = self.find_by_id(tag.tag_name().name(), id);
        if found.is_none() {
            self.reject_element(tag, &format!("refers to `{id}`, which does not exist"));
        }
        found
    }

    /// Marks attributes that have no effect in Pacemaker as used.
    pub(super) fn mark_used(&mut self, tag: XmlElement<'a>, keys: &[&str]) {
        keys.iter().for_each(|key| _ = self.value(tag, key));
    }

    /// Marks an element as used, with all of its content.
    pub(super) fn skip(&mut self, tag: XmlElement<'a>) {
        self.skipped_offsets.insert(tag.range().start);
    }

    /// Reports an element as omitted. `reason` continues the sentence "The element ...".
    pub(super) fn reject_element(&mut self, tag: XmlElement<'a>, reason: &str) {
        self.skip(tag);
        self.record_omission(
            &tag.range(),
            format!("{} is left out: it {reason}", describe_element(tag)),
            OMISSION_REMEDY,
        );
    }

    /// Reports a part of the document as omitted. The part is reported once, however often it is referenced.
    pub(super) fn record_omission(&mut self, range: &Range<usize>, title: String, help: &'static str) {
        self.omissions.entry((range.start, range.end)).or_insert((title, help));
    }

    /// Returns the comments directly before and inside an element, and its descriptions. Each text is returned only
    /// once.
    pub(super) fn comments(&mut self, tag: XmlElement<'a>) -> Vec<&'a str> {
        let mut nodes: Vec<_> = tag.prev_siblings().skip(1).take_while(|node| !node.is_element()).collect();
        nodes.reverse();

        let mut comments = Vec::new();
        for node in nodes.into_iter().chain(tag.descendants()) {
            let comment = node.text().filter(|_| node.is_comment()).map(|text| (node.range().start, text));
            let description =
                node.attribute_node("description").map(|attribute| (attribute.range().start, attribute.value()));
            if let Some((start, text)) = comment.or(description)
                && self.used_offsets.insert(start)
            {
                comments.push(text);
            }
        }
        comments
    }

    /// Reports the explicit omissions, and every element, attribute and text that has not been used.
    pub(super) fn report_unused(self, report: &mut DiagnosticCollector) {
        if self.remaining_bytes == 0 {
            let title = format!("the references in this XML expand to more than {} MiB", MAX_EXPANSION_BYTES >> 20);
            return report.error("bad-xml", &self.root.range(), title, "use fewer `id-ref` attributes");
        }

        for ((start, end), (title, help)) in &self.omissions {
            report.unsupported("left-out", &(*start..*end), title, help);
        }

        let mut omit = |range: Range<usize>, subject: String| {
            report.unsupported(
                "left-out",
                &range,
                format!("{subject} is left out: Hearth has no equivalent"),
                OMISSION_REMEDY,
            );
        };

        // The end of the last element whose content is not to be examined.
        let mut skip_until = 0;
        for node in self.root.descendants() {
            let range = node.range();
            if range.start < skip_until || node.is_comment() {
                continue;
            }
            if !node.is_element() {
                if node.is_pi() || node.text().is_some_and(|text| !text.trim().is_empty()) {
                    omit(
                        range,
                        format!("the text inside {}", node.parent_element().map(describe_element).unwrap_or_default()),
                    );
                }
            } else if self.skipped_offsets.contains(&range.start) {
                skip_until = range.end;
            } else if !self.used_offsets.contains(&range.start) {
                skip_until = range.end;
                omit(range, describe_element(node));
            } else {
                // An unused `id` attribute is not reported, because it only identifies the XML element and has no other
                // effect.
                let is_unused =
                    |attribute: &roxmltree::Attribute<'_, '_>| !self.used_offsets.contains(&attribute.range().start);
                for attribute in node.attributes().filter(|attribute| attribute.name() != "id").filter(is_unused) {
                    omit(
                        attribute.range(),
                        format!("the attribute `{}` of {}", attribute.name(), describe_element(node)),
                    );
                }
            }
        }
    }
}

/// Returns the name and the id of an element, for messages.
fn describe_element(tag: XmlElement<'_>) -> String {
    match tag.attribute("id") {
        Some(id) => format!("`<{} id=\"{}\">`", tag.tag_name().name(), id.escape_debug()),
        None => format!("`<{}>`", tag.tag_name().name()),
    }
}
