//! Reads the fields of a struct or the variants of an enum, with their doc comments and attributes.
//!
//! The reader relies on the layout that rustfmt gives them, so that the checks need no parser.

use crate::source::{extract_code, next_block};

/// A struct or an enum, or one of its fields or variants.
#[derive(Default)]
pub struct Item {
    pub name: String,
    /// The rest of the line after the name, such as the type of a field.
    pub tail: String,
    /// The first paragraph of the doc comment, on one line.
    pub summary: String,
    /// The arguments of each attribute, such as `("serde", "rename = \"wire\"")`.
    arguments: Vec<(String, String)>,
    pub children: Vec<Item>,
}

impl Item {
    /// Parses the definition whose first line contains the offset `at` of `source`.
    pub fn parse(source: &str, at: usize) -> Item {
        let start = source[..at].rfind("\n\n").map_or(0, |blank| blank + 2);
        let end = next_block(&extract_code(source), at).end;
        parse_items(&mut source[start..end].lines().map(str::trim)).pop().expect("a definition")
    }

    /// Returns the arguments of all attributes that are called `attribute`.
    pub fn arguments(&self, attribute: &str) -> impl Iterator<Item = &str> {
        self.arguments.iter().filter(move |(name, _)| name == attribute).map(|(_, argument)| argument.as_str())
    }

    /// Returns the value of `#[attribute(key = "value")]`, or an empty string for `#[attribute(key)]`.
    pub fn option(&self, attribute: &str, key: &str) -> Option<&str> {
        let mut options =
            self.arguments(attribute).map(|argument| argument.split_once(" = ").unwrap_or((argument, "")));
        options.find(|(name, _)| *name == key).map(|(_, value)| value.trim_matches('"'))
    }
}

/// Parses items up to the end of the enclosing block.
fn parse_items<'a>(lines: &mut impl Iterator<Item = &'a str>) -> Vec<Item> {
    let (mut items, mut item, mut has_summary) = (Vec::new(), Item::default(), false);
    while let Some(line) = lines.next().filter(|line| !line.starts_with('}')) {
        if let Some(text) = line.strip_prefix("///") {
            has_summary |= text.is_empty();
            if !has_summary {
                item.summary.push_str(if item.summary.is_empty() { text.trim_start() } else { text });
            }
        } else if let Some(attribute) = line.strip_prefix("#[") {
            assert!(line.ends_with(']'), "write this attribute on one line: {line}");
            let (name, arguments) = attribute.trim_end_matches([')', ']']).split_once('(').unwrap_or_default();
            item.arguments.extend(arguments.split(", ").map(|argument| (name.to_owned(), argument.to_owned())));
        } else if !line.is_empty() && !line.starts_with("//") && !line.ends_with("! {") {
            let keywords = ["pub ", "pub(crate) ", "struct ", "enum "];
            let line = keywords.iter().fold(line, |line, keyword| line.trim_start_matches(keyword));
            let (name, tail) = line.split_at(line.find([':', ' ', '(', ',']).unwrap_or(line.len()));
            (item.name, item.tail) = (name.to_owned(), tail.trim_matches([':', ' ', ',']).to_owned());
            if line.ends_with('{') {
                item.children = parse_items(lines);
            }
            items.push(std::mem::take(&mut item));
            has_summary = false;
        }
    }
    items
}

/// Converts `NeedsRebuild` to `needs_rebuild`, or to `needs-rebuild`.
pub fn join_words(name: &str, separator: char) -> String {
    let mut text = String::new();
    for character in name.chars() {
        text.extend((character.is_ascii_uppercase() && !text.is_empty()).then_some(separator));
        text.push(character.to_ascii_lowercase());
    }
    text
}
