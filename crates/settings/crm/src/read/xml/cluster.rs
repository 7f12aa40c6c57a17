//! Translates nodes, tags, fencing levels, properties, defaults and alerts.

use super::XmlTranslator;
use super::input::XmlElement;
use super::output::{token, with_suffix};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use alloc::{format, vec};
use hearth_model::Name;

impl<'a> XmlTranslator<'a> {
    pub(super) fn translate_node(&mut self, tag: XmlElement<'a>) {
        let Some(name) = self.input.name_token(tag, "uname") else { return };
        let kind = self.input.value(tag, "type").filter(|kind| !matches!(*kind, "member" | "normal"));
        if tag.attribute("score") == Some("0") {
            self.input.mark_used(tag, &["score"]);
        }

        let name = with_suffix(name, &kind.map(|kind| format!(":{kind}")).unwrap_or_default());
        let mut tokens = vec![token("node", tag), name];
        tokens.extend(self.sections_of(tag, "instance_attributes", "attributes"));
        tokens.extend(self.sections_of(tag, "utilization", "utilization"));
        self.emit_definition(tag, tokens);
    }

    pub(super) fn translate_tag(&mut self, tag: XmlElement<'a>) {
        let Some(id) = self.input.name_token(tag, "id") else { return };
        let mut tokens = vec![token("tag", tag), with_suffix(id, ":")];
        let members = self.input.children(tag, &["obj_ref"]);
        tokens.extend(members.into_iter().filter_map(|member| self.input.name_token(member, "id")));
        self.emit_definition(tag, tokens);
    }

    /// Translates the fencing levels into `fencing_topology TARGET: LEVEL LEVEL ...`. XML levels with the same target
    /// and index are merged.
    pub(super) fn translate_fencing_topology(&mut self, levels: &[XmlElement<'a>]) {
        let mut targets: BTreeMap<String, (Name, BTreeMap<u32, Name>)> = BTreeMap::new();
        for tag in levels {
            let Some((target, index, devices)) = self.fencing_level(*tag) else { continue };
            let (_, levels) = targets.entry(target.text.clone()).or_insert((target, BTreeMap::new()));
            levels.entry(index).and_modify(|level| level.text += &format!(",{}", devices.text)).or_insert(devices);
        }

        let Some(section) = levels.first().and_then(XmlElement::parent).filter(|_| !targets.is_empty()) else { return };
        let mut tokens = vec![token("fencing_topology", section)];
        for (target, levels) in targets.into_values() {
            tokens.extend([target].into_iter().chain(levels.into_values()));
        }
        self.emit_definition(section, tokens);
    }

    fn fencing_level(&mut self, tag: XmlElement<'a>) -> Option<(Name, u32, Name)> {
        let target = if let Some(pattern) = self.input.value(tag, "target-pattern") {
            token(format!("pattern:{pattern}"), tag)
        } else if let Some(attribute) = self.input.value(tag, "target-attribute") {
            token(format!("attr:{attribute}={}", self.input.required_token(tag, "target-value")?.text), tag)
        } else {
            with_suffix(self.input.name_token(tag, "target")?, ":")
        };

        let Ok(index) = self.input.required_token(tag, "index")?.text.parse() else {
            self.input.reject_element(tag, "has an invalid index");
            return None;
        };

        let mut devices = self.input.required_token(tag, "devices")?;
        devices.text = devices.text.split([',', ' ']).filter(|name| !name.is_empty()).collect::<Vec<_>>().join(",");
        Some((target, index, devices))
    }

    /// Writes one `property`, `rsc_defaults` or `op_defaults` definition for each set.
    pub(super) fn translate_settings(&mut self, keyword: &str, sets: Vec<XmlElement<'a>>) {
        let sets = self.attribute_sets([sets].into());
        let is_single = sets.len() == 1;
        for set in sets {
            let mut tokens = vec![token(keyword, set.source)];
            if !is_single || !set.rule.is_empty() {
                let Some(id) = self.input.name_token(set.source, "id") else { continue };
                tokens.push(with_suffix(id, ":"));
            }
            tokens.extend(set.rule.into_iter().chain(set.pairs));
            self.emit_definition(set.source, tokens);
        }
    }

    /// Writes `alert ID PATH [attributes ...] [meta ...] [select ...] [to RECIPIENT]...`.
    pub(super) fn translate_alert(&mut self, tag: XmlElement<'a>) {
        let (Some(id), Some(path)) = (self.input.name_token(tag, "id"), self.input.required_token(tag, "path")) else {
            return;
        };
        let mut tokens = vec![token("alert", tag), id, path];
        tokens.extend(self.alert_sections(tag));

        if let Some(select) = self.input.child(tag, "select") {
            tokens.push(token("select", select));
            let kinds = ["select_nodes", "select_fencing", "select_resources", "select_attributes"];
            for kind in self.input.children(select, &kinds) {
                tokens.push(token(kind.tag_name().name().trim_start_matches("select_"), kind));
                let attributes = self.input.children(kind, &["attribute"]);
                let names = attributes.into_iter().filter_map(|attribute| self.input.required_token(attribute, "name"));
                let names: Vec<Name> = names.collect();
                if !names.is_empty() {
                    tokens.extend(in_braces(names, kind));
                }
            }
        }

        for recipient in self.input.children(tag, &["recipient"]) {
            let Some(value) = self.input.required_token(recipient, "value") else { continue };
            tokens.push(token("to", recipient));
            match self.alert_sections(recipient) {
                sections if sections.is_empty() => tokens.push(value),
                sections => tokens.extend(in_braces([value].into_iter().chain(sections).collect(), recipient)),
            }
        }

        self.emit_definition(tag, tokens);
    }

    fn alert_sections(&mut self, tag: XmlElement<'a>) -> Vec<Name> {
        let mut tokens = self.sections_of(tag, "instance_attributes", "attributes");
        tokens.extend(self.sections_of(tag, "meta_attributes", "meta"));
        tokens
    }
}

fn in_braces(tokens: Vec<Name>, source: XmlElement<'_>) -> impl Iterator<Item = Name> {
    [token("{", source)].into_iter().chain(tokens).chain([token("}", source)])
}
