//! Translation of a CIB, as `cibadmin -Q` and `pcs cluster cib` print it, into crm syntax.
//!
//! The translation is purely syntactic. Options are interpreted only by the crm parser, so the XML and its translation
//! always mean the same. The XML is read through a wrapper that reports every element and attribute that the
//! translation did not use.

mod attributes;
mod cluster;
mod constraints;
mod input;
mod output;
mod resources;
mod rules;

use crate::Diagnostic;
use crate::report::DiagnosticCollector;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::ops::Range;
use input::{TrackedXml, XmlElement};
use output::CrmTextBuilder;
use roxmltree::{Document, Error};

/// Attributes of `<cib>` that describe the document or the running cluster, not the configuration.
const DOCUMENT_ATTRIBUTES: [&str; 12] = [
    "admin_epoch",
    "epoch",
    "num_updates",
    "validate-with",
    "crm_feature_set",
    "have-quorum",
    "dc-uuid",
    "cib-last-written",
    "update-origin",
    "update-client",
    "update-user",
    "execution-date",
];

/// The result of translating a CIB from XML into crm syntax.
#[derive(Clone, Debug, Default)]
pub struct XmlTranslation {
    /// The definitions, one per line.
    pub text: String,
    /// Diagnostics for everything that the text omits, with positions in the XML. The translation is complete if this
    /// is empty.
    pub diagnostics: Vec<Diagnostic>,
    /// The offset of each token in the text, in ascending order, with its source in the XML.
    origins: Vec<(usize, Range<usize>)>,
}

impl XmlTranslation {
    /// Returns the part of the XML that the token at this offset of the text came from.
    pub fn source_range(&self, offset: usize) -> Range<usize> {
        let after = self.origins.partition_point(|(start, _)| *start <= offset);
        self.origins.get(after.saturating_sub(1)).map_or(0..0, |(_, origin)| origin.clone())
    }
}

/// Returns true if the text is XML rather than crm syntax.
pub fn is_xml(text: &str) -> bool {
    text.trim_start().starts_with('<')
}

/// Translates a CIB into crm syntax. The status section is not configuration, and is skipped.
pub fn translate_xml(xml: &str) -> XmlTranslation {
    let mut report = DiagnosticCollector::default();
    let mut translation = XmlTranslation::default();
    match Document::parse(xml) {
        Ok(document) => {
            let mut translator = XmlTranslator {
                input: TrackedXml::new(&document),
                output: CrmTextBuilder::default(),
                inherited_sets_cache: BTreeMap::new(),
            };
            if let Some(configuration) = translator.find_configuration(document.root_element(), &mut report) {
                translator.translate_configuration(configuration);
                translator.input.report_unused(&mut report);
                (translation.text, translation.origins) = translator.output.into_parts();
            }
        }
        Err(error) => report_syntax_error(xml, &error, &mut report),
    }

    XmlTranslation { diagnostics: report.into_diagnostics(), ..translation }
}

fn report_syntax_error(text: &str, error: &Error, report: &mut DiagnosticCollector) {
    let position = error.pos();
    let preceding_lines = text.split_inclusive('\n').take((position.row as usize).saturating_sub(1));
    let line_start: usize = preceding_lines.map(str::len).sum();
    let column = text[line_start..].char_indices().nth((position.col as usize).saturating_sub(1));
    let offset = column.map_or(text.len(), |(offset, _)| line_start + offset);

    let title = match error {
        Error::DtdDetected => "a DOCTYPE is not supported".to_string(),
        other => format!("this XML is malformed or incomplete: {other}"),
    };
    report.error("bad-xml", &(offset..offset), title, "export it again: cibadmin -Q > FILE");
}

/// The state of one translation. Each kind of definition has its methods in a module of its own.
struct XmlTranslator<'a> {
    input: TrackedXml<'a>,
    output: CrmTextBuilder,
    /// The parameter sets of groups and clones, cached by the element's offset so that a large group is searched only
    /// once.
    inherited_sets_cache: BTreeMap<usize, Vec<XmlElement<'a>>>,
}

impl<'a> XmlTranslator<'a> {
    fn find_configuration(&mut self, root: XmlElement<'a>, report: &mut DiagnosticCollector) -> Option<XmlElement<'a>> {
        let found = match root.tag_name().name() {
            "cib" => {
                self.input.mark_used(root, &DOCUMENT_ATTRIBUTES);
                self.input.children(root, &["status"]).into_iter().for_each(|status| self.input.skip(status));
                self.input.child(root, "configuration")
            }
            "configuration" => Some(root),
            _ => None,
        };

        if found.is_none() {
            let title = format!("`<{}>` contains no cluster configuration", root.tag_name().name());
            report.error("bad-xml", &root.range(), title, "export it with: cibadmin -Q > FILE");
        }
        found
    }

    /// Returns the elements with one of these names in all sections called `section`.
    fn section_elements(
        &mut self,
        configuration: XmlElement<'a>,
        section: &str,
        names: &[&str],
    ) -> Vec<XmlElement<'a>> {
        let sections = self.input.children(configuration, &[section]);
        sections.into_iter().flat_map(|tag| self.input.children(tag, names)).collect()
    }

    fn translate_configuration(&mut self, configuration: XmlElement<'a>) {
        for node in self.section_elements(configuration, "nodes", &["node"]) {
            self.translate_node(node);
        }

        let kinds = ["template", "primitive", "group", "clone", "master", "bundle"];
        let resources = self.section_elements(configuration, "resources", &kinds);
        self.translate_resources(&resources);

        for tag in self.section_elements(configuration, "tags", &["tag"]) {
            self.translate_tag(tag);
        }

        let kinds = ["rsc_location", "rsc_colocation", "rsc_order", "rsc_ticket"];
        for constraint in self.section_elements(configuration, "constraints", &kinds) {
            self.translate_constraint(constraint);
        }

        let levels = self.section_elements(configuration, "fencing-topology", &["fencing-level"]);
        self.translate_fencing_topology(&levels);

        for (section, set, keyword) in [
            ("crm_config", "cluster_property_set", "property"),
            ("rsc_defaults", "meta_attributes", "rsc_defaults"),
            ("op_defaults", "meta_attributes", "op_defaults"),
        ] {
            let sets = self.section_elements(configuration, section, &[set]);
            self.translate_settings(keyword, sets);
        }

        for alert in self.section_elements(configuration, "alerts", &["alert"]) {
            self.translate_alert(alert);
        }

        // Mark the `<acls>` element as used, so that an empty section is not reported. Its children cannot be
        // translated, and each of them is reported as omitted.
        self.section_elements(configuration, "acls", &[]);

        if resources::needs_commit(&resources) {
            self.output.push_comment("`commit` keeps the resources in this order, which decides ties in placement.");
            self.emit_definition(configuration, [output::token("commit", configuration)].into());
        }
    }

    /// Writes the definition that `source` translates to, after the description and the comments of `source`.
    fn emit_definition(&mut self, source: XmlElement<'a>, tokens: Vec<hearth_model::Name>) {
        for comment in self.input.comments(source) {
            self.output.push_comment(comment);
        }

        for token in self.output.push_definition(tokens) {
            let name = token.text.split_once('=').map_or("this value".to_string(), |(name, _)| format!("`{name}`"));
            let title = format!("{name} contains a character that crm syntax cannot express, and is left out");
            self.input.record_omission(
                &token.range,
                title,
                "remove line breaks, control characters and invisible characters",
            );
        }
    }
}
