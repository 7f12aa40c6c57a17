//! Parses the list of nodes with which a line of haresources begins.

use super::{ResourceReader, looks_like_ipv4, mistakes};
use crate::lex::Word;
use crate::report::error;
use alloc::format;
use alloc::vec::Vec;
use core::ops::Range;
use hearth_types::NodeName;

impl ResourceReader<'_> {
    pub(super) fn parse_preferred_nodes(&mut self, first: &Word<'_>) -> Option<Vec<NodeName>> {
        let (mut preferred, mut nobody) = (Vec::new(), None);
        let mut at = first.span.start;
        for part in first.text.split(',') {
            let span = at..at + part.len();
            at = span.end + 1;
            if part.is_empty() {
                let diagnostic = error("empty-name", first.span.clone(), format!("`{}` has an empty name", first.text));
                let names: Vec<&str> = first.text.split(',').filter(|name| !name.is_empty()).collect();
                self.report.push(diagnostic.help("separate nodes with one comma and no space").fix(names.join(",")));
                return None;
            }

            let node = NodeName::new(part);
            if node.is_nobody() && !self.nodes.all.contains(&node) {
                nobody = Some(node);
                continue;
            }

            // If ha.cf lists only witnesses, that error is reported once, elsewhere.
            if self.nodes.witnesses.contains(&node) && self.nodes.witnesses.len() < self.nodes.all.len() {
                let diagnostic =
                    error("witness-preferred", span, format!("`{part}` is a witness and cannot run resources"));
                let candidates = self.nodes.all.iter().filter(|node| !self.nodes.witnesses.contains(node));
                let candidates = candidates.map(|node| node.as_str()).collect::<Vec<_>>().join(", ");
                self.report.push(diagnostic.label("votes only").help(format!("name one of: {candidates}")));
                return None;
            }

            let cannot_verify = self.nodes.all.is_empty() && !looks_like_ipv4(part) && !part.contains("::");
            if cannot_verify || self.nodes.all.contains(&node) {
                preferred.push(node);
                continue;
            }

            if self.report.count_if_suppressed("unknown-node") || self.report.count_if_suppressed("node-missing") {
                return None;
            }
            let glued = self.nodes.all.iter().find(|n| {
                part.to_lowercase().starts_with(n.as_str()) && part.get(n.as_str().len()..).is_some_and(looks_like_ipv4)
            });
            let node_names = self.nodes.all.iter().map(|n| n.as_str()).collect::<Vec<_>>().join(", ");
            self.report.push(match glued {
                Some(node) => error("glued-node", span, "the node and the address are written as one word")
                    .label("a space is missing")
                    .help(format!("add a space after `{node}`"))
                    .fix(format!("{node} {}", part.get(node.as_str().len()..).unwrap_or(""))),
                None if looks_like_ipv4(part) || part.contains("::") || self.script(part).is_some() => {
                    error("node-missing", span, format!("the line begins with the resource `{part}`, not with a node"))
                        .label("expected a node here")
                        .help(format!(
                            "nodes in ha.cf: {node_names}; to continue the previous line, end that line with `\\`"
                        ))
                }
                None => self.unknown_node_error(part, span, &node_names),
            });
            return None;
        }

        if preferred.is_empty() {
            let diagnostic = error("nobody-alone", first.span.clone(), "no node is allowed to run this group");
            self.report
                .push(diagnostic.help("list the nodes that may run it first: alpha,beta,nobody; or remove the line"));
            return None;
        }
        preferred.extend(nobody);
        Some(preferred)
    }

    fn unknown_node_error(&self, part: &str, span: Range<usize>, node_names: &str) -> crate::Diagnostic {
        let diagnostic = error("unknown-node", span, format!("`{part}` is not a node in ha.cf"));
        if mistakes::is_comment(part) {
            return diagnostic.help("a comment begins with `#`");
        }
        if hearth_crm::is_keyword(part) {
            return diagnostic.help("crm syntax belongs in resources.crm");
        }
        let diagnostic = diagnostic.help(format!("nodes in ha.cf: {node_names}"));
        let short =
            part.split('.').next().and_then(|host| self.nodes.all.iter().find(|node| **node == NodeName::new(host)));
        match short {
            Some(node) => diagnostic.help(format!("write: {node}")).fix(node.as_str()),
            None => diagnostic.suggest_closest(part, self.nodes.all.iter().map(|node| node.as_str())),
        }
    }
}
