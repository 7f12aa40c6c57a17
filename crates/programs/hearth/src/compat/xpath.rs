//! The subset of XPath that agents pass to `cibadmin --xpath`: paths of element names, with tests on attributes.

use super::xml::XmlElement;
use std::collections::BTreeSet;

/// The supported syntax, for messages.
pub(super) const SUPPORTED_SYNTAX: &str = "/NAME, //NAME and *, with [@A], [@A='V'], [@A!='V'], [starts-with(@A,'V')] and [contains(@A,'V')], joined by `and` or `or`";

/// A parsed XPath expression.
#[derive(Debug)]
pub(super) struct XPath<'a>(Vec<LocationStep<'a>>);

#[derive(Debug)]
struct LocationStep<'a> {
    /// True for `//`, which selects descendants at any depth.
    matches_descendants: bool,
    name: &'a str,
    /// All predicates must hold. Each is a list of alternatives, and each alternative is a list of tests that must all hold.
    predicates: Vec<Vec<Vec<AttributeTest<'a>>>>,
}

#[derive(Debug)]
struct AttributeTest<'a> {
    attribute: &'a str,
    compare: fn(&str, &str) -> bool,
    value: &'a str,
}

impl<'a> XPath<'a> {
    /// Parses an expression. Returns `None` for anything but the [`SUPPORTED_SYNTAX`] syntax.
    pub(super) fn parse(text: &'a str) -> Option<XPath<'a>> {
        let (mut parser, mut steps) = (XPathParser(text.trim()), Vec::new());
        while steps.is_empty() || !parser.0.is_empty() {
            let matches_descendants = parser.skip("//").is_some();
            if !matches_descendants {
                parser.skip("/")?;
            }

            let name = parser.skip("*").or_else(|| parser.parse_name())?;
            let mut predicates = Vec::new();
            while parser.skip("[").is_some() {
                predicates.push(parser.parse_predicate()?);
            }
            steps.push(LocationStep { matches_descendants, name, predicates });
        }
        Some(XPath(steps))
    }

    /// Returns the matching elements in document order.
    pub(super) fn select<'e>(&self, root: &'e XmlElement) -> Vec<&'e XmlElement> {
        let mut found = Vec::new();
        self.visit(root, &BTreeSet::from([0]), &mut found);
        found
    }

    /// Visits an element and its descendants. `candidates` holds the indices of the steps that the element may match.
    fn visit<'e>(&self, element: &'e XmlElement, candidates: &BTreeSet<usize>, found: &mut Vec<&'e XmlElement>) {
        let mut next: BTreeSet<usize> =
            candidates.iter().copied().filter(|index| self.0[*index].matches_descendants).collect();
        next.extend(candidates.iter().filter(|index| self.0[**index].matches(element)).map(|index| index + 1));
        if next.remove(&self.0.len()) {
            found.push(element);
        }
        element.children.iter().for_each(|child| self.visit(child, &next, found));
    }
}

impl LocationStep<'_> {
    fn matches(&self, element: &XmlElement) -> bool {
        let holds = |test: &AttributeTest<'_>| {
            element.attribute(test.attribute).is_some_and(|actual| (test.compare)(actual, test.value))
        };
        (self.name == "*" || self.name == element.name)
            && self.predicates.iter().all(|predicate| predicate.iter().any(|tests| tests.iter().all(holds)))
    }
}

/// The parser of an XPath expression. It holds the remaining unparsed text.
struct XPathParser<'a>(&'a str);

impl<'a> XPathParser<'a> {
    fn skip(&mut self, token: &'static str) -> Option<&'a str> {
        self.0 = self.0.trim_start().strip_prefix(token)?;
        Some(token)
    }

    fn parse_name(&mut self) -> Option<&'a str> {
        let end = self.0.find(|ch: char| !ch.is_ascii_alphanumeric() && !"-_".contains(ch)).unwrap_or(self.0.len());
        let name;
        (name, self.0) = self.0.split_at(end);
        (!name.is_empty()).then_some(name)
    }

    fn parse_literal(&mut self) -> Option<&'a str> {
        let quote = self.skip("'").or_else(|| self.skip("\""))?;
        let value;
        (value, self.0) = self.0.split_once(quote)?;
        Some(value)
    }

    /// Parses a predicate after its opening bracket.
    fn parse_predicate(&mut self) -> Option<Vec<Vec<AttributeTest<'a>>>> {
        let (mut alternatives, mut tests) = (Vec::new(), Vec::new());
        loop {
            tests.push(self.parse_test()?);
            if self.skip("and").is_none() {
                alternatives.push(std::mem::take(&mut tests));
                if self.skip("or").is_none() {
                    return self.skip("]").map(|_| alternatives);
                }
            }
        }
    }

    fn parse_test(&mut self) -> Option<AttributeTest<'a>> {
        let function = self.skip("starts-with(").or_else(|| self.skip("contains("));
        self.skip("@")?;
        let attribute = self.parse_name()?;

        let operator = match function {
            Some(_) => self.skip(",").and(function)?,
            None => self.skip("=").or_else(|| self.skip("!=")).unwrap_or_default(),
        };

        let compare: fn(&str, &str) -> bool = match operator {
            "=" => |actual, value| actual == value,
            "!=" => |actual, value| actual != value,
            "contains(" => |actual, value| actual.contains(value),
            "starts-with(" => |actual, value| actual.starts_with(value),
            _ => return Some(AttributeTest { attribute, compare: |_, _| true, value: "" }),
        };

        let value = self.parse_literal()?;
        if function.is_some() {
            self.skip(")")?;
        }
        Some(AttributeTest { attribute, compare, value })
    }
}

#[cfg(test)]
mod tests {
    use super::super::xml::XmlBuilder;
    use super::XPath;

    #[test]
    fn supported_paths_match_and_others_are_refused() {
        let mut xml = XmlBuilder::new("a", &[("id", "0")]);
        xml.open("b", &[("id", "1"), ("up", "yes")]);
        xml.open("b", &[("id", "2")]);
        xml.add_empty("c", &[("id", "3"), ("name", "db-x]")]);
        xml.close();
        xml.close();
        xml.add_empty("c", &[("id", "4"), ("name", "web")]);
        let root = xml.into_root();

        for (path, ids) in [
            ("/a", "0"),
            ("/b", ""),
            ("/a/*", "14"),
            ("//b//c", "3"),
            ("//b[@up]/c", ""),
            ("//b[@up = 'yes']//c[@name=\"db-x]\"]", "3"),
            ("//c[starts-with(@name, 'db-')]", "3"),
            ("//*[@id!='3' and contains(@name,'b') or @up][@id]", "14"),
        ] {
            let found = XPath::parse(path).expect(path).select(&root);
            assert_eq!(found.iter().filter_map(|element| element.attribute("id")).collect::<String>(), ids, "{path}");
        }

        for path in ["", "a", "/", "//c/@name", "//c[1]", "//c[@name='x'", "//b|//c", "//c/..", "count(//c)"] {
            assert!(XPath::parse(path).is_none(), "{path}");
        }
    }
}
