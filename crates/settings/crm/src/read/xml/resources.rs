//! Translates primitives, templates, groups, clones and bundles.

use super::XmlTranslator;
use super::attributes::section_tokens;
use super::input::XmlElement;
use super::output::token;
use crate::options::{OptionContext, OptionLookup};
use crate::read::keywords::SECTION_KEYWORDS;
use crate::read::values::{parse_agent, parse_role};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use alloc::{format, vec};
use hearth_model::{Agent, Name};

/// The ids of the templates that are copied into their primitives instead of becoming an `rsc_template`.
type ExpandedTemplates<'a> = BTreeSet<&'a str>;

/// Returns true if a `commit` line is needed to keep these resources in order. Without one, the crm parser sorts them
/// by kind: primitives, groups, `ms`, clones.
pub(super) fn needs_commit(resources: &[XmlElement<'_>]) -> bool {
    let rank = |tag: &XmlElement<'_>| {
        ["primitive", "group", "master", "clone"].iter().position(|kind| tag.has_tag_name(*kind))
    };
    !resources.iter().filter_map(rank).is_sorted()
}

/// Returns the group and the clone around a primitive, innermost first.
fn enclosing_resources(primitive: XmlElement<'_>) -> impl Iterator<Item = XmlElement<'_>> {
    primitive.ancestors().skip(1).take_while(|tag| matches!(tag.tag_name().name(), "group" | "clone" | "master"))
}

/// Returns true if NAME=VALUE configures a clone. Old configurations have such options among the clone's parameters.
fn is_clone_option(pair: &Name) -> bool {
    let lookup = pair.text.split_once('=').map(|(name, value)| OptionContext::Clone.lookup(name, value));
    !matches!(lookup, None | Some(OptionLookup::UnknownName))
}

/// Returns the key by which an operation replaces an operation of a template: the action, and whether the role is
/// Promoted.
fn operation_key(op: XmlElement<'_>) -> (Option<&str>, bool) {
    (op.attribute("name"), op.attribute("role").and_then(parse_role) == Some(hearth_model::Role::Promoted))
}

impl<'a> XmlTranslator<'a> {
    /// Translates the content of `<resources>`.
    pub(super) fn translate_resources(&mut self, resources: &[XmlElement<'a>]) {
        let mut users: BTreeMap<&str, Vec<XmlElement<'a>>> = BTreeMap::new();
        for tag in resources.iter().flat_map(XmlElement::descendants).filter(|tag| tag.has_tag_name("primitive")) {
            if let Some(template) = tag.attribute("template") {
                users.entry(template).or_default().push(tag);
            }
        }

        let mut expanded = ExpandedTemplates::new();
        for template in resources.iter().filter(|tag| tag.has_tag_name("template")) {
            let Some(id) = self.input.name_token(*template, "id") else { continue };
            let users = users.get(id.text.as_str()).map_or(&[][..], Vec::as_slice);
            if self.needs_expansion(*template, users) {
                expanded.extend(template.attribute("id"));
                self.output
                    .push_comment(&format!("The template `{}` is copied into the members of this tag.", id.text));
                let members = users.iter().filter_map(|user| self.input.token(*user, "id"));
                let tokens = [token("tag", *template), super::output::with_suffix(id, ":")].into_iter().chain(members);
                let tokens = tokens.collect();
                self.emit_definition(*template, tokens);
            } else if let Some(agent) = self.agent_token(*template) {
                let mut tokens = vec![token("rsc_template", *template), id, agent];
                tokens.extend(self.primitive_body(&[*template]));
                self.emit_definition(*template, tokens);
            }
        }

        for tag in resources.iter().filter(|tag| !tag.has_tag_name("template")) {
            self.translate_resource(*tag, &expanded);
        }
    }

    /// Returns true if a template must be copied into its primitives, because `primitive ID @TEMPLATE` would mean
    /// something other than the XML. In crm syntax, a fence device must name its own agent, and a primitive's values
    /// always override those of its template, regardless of scores and operations.
    fn needs_expansion(&mut self, template: XmlElement<'a>, users: &[XmlElement<'a>]) -> bool {
        let operations: BTreeSet<_> = self.operations(template).into_iter().map(operation_key).collect();
        let is_ranked = |owner: XmlElement<'a>| {
            owner.children().any(|set| set.has_attribute("score") || set.has_attribute("id-ref"))
        };
        let is_special = template.attribute("class") == Some("stonith") || is_ranked(template);

        users.iter().any(|user| {
            is_special
                || is_ranked(*user)
                || self.operations(*user).into_iter().any(|op| operations.contains(&operation_key(op)))
                || enclosing_resources(*user).any(|parent| !self.inherited_sets(parent).is_empty())
        })
    }

    /// Returns the parameter sets that a group or clone passes on to its members.
    fn inherited_sets(&mut self, parent: XmlElement<'a>) -> Vec<XmlElement<'a>> {
        let find = || self.input.children(parent, &["instance_attributes"]);
        let sets = self.inherited_sets_cache.entry(parent.range().start).or_insert_with(find);
        if self.input.charge_nodes(sets.len()) { sets.clone() } else { Vec::new() }
    }

    /// Writes the definitions of a resource's members and then of the resource itself, and returns its name.
    fn translate_resource(&mut self, tag: XmlElement<'a>, expanded: &ExpandedTemplates<'a>) -> Option<Name> {
        let id = self.input.name_token(tag, "id")?;
        let kind = tag.tag_name().name();
        let mut tokens = vec![token(if kind == "master" { "ms" } else { kind }, tag), id.clone()];
        match kind {
            "primitive" => {
                let template = tag.attribute("template").filter(|name| expanded.contains(name));
                let template = template.and_then(|name| self.input.find_by_id("template", name));
                tokens.push(match (template, self.input.token(tag, "template")) {
                    (Some(template), _) => self.agent_token(template)?,
                    (None, Some(name)) => Name { text: format!("@{}", name.text), range: name.range },
                    (None, None) => self.agent_token(tag)?,
                });
                let owners: Vec<_> = template.into_iter().chain([tag]).collect();
                tokens.extend(self.primitive_body(&owners));
            }
            "group" => {
                for member in self.input.children(tag, &["primitive"]) {
                    match member.attribute("id").is_some_and(|id| SECTION_KEYWORDS.contains(&&*id.to_ascii_lowercase()))
                    {
                        true => self.input.reject_element(member, "has a keyword of crm syntax as its id"),
                        false => tokens.extend(self.translate_resource(member, expanded)),
                    }
                }
            }
            "bundle" => tokens.extend(self.bundle_body(tag, expanded)),
            _ => {
                let inner = self.input.child(tag, "primitive").or_else(|| self.input.child(tag, "group"));
                tokens.extend(inner.and_then(|inner| self.translate_resource(inner, expanded)));
            }
        }

        if matches!(kind, "clone" | "master") {
            let sets = self.input.children(tag, &["instance_attributes"]);
            let mut sets = self.attribute_sets([sets].into());
            sets.iter_mut().for_each(|set| set.pairs.retain(is_clone_option));
            sets.retain(|set| !set.pairs.is_empty());
            tokens.extend(section_tokens("params", sets));
        }

        if kind != "primitive" {
            tokens.extend(self.sections_of(tag, "meta_attributes", "meta"));
        }

        self.emit_definition(tag, tokens);
        Some(id)
    }

    /// Returns `CLASS:[PROVIDER:]TYPE`.
    fn agent_token(&mut self, tag: XmlElement<'a>) -> Option<Name> {
        let (class, name) = (self.input.required_token(tag, "class")?.text, self.input.required_token(tag, "type")?);
        // Pacemaker ignores the provider of other classes.
        let provider = self.input.value(tag, "provider").filter(|_| class == "ocf").unwrap_or_default();
        let text = match provider {
            "" => format!("{class}:{}", name.text),
            _ => format!("{class}:{provider}:{}", name.text),
        };

        if parse_agent(&text) != Some(Agent { class, provider: provider.into(), name: name.text }) {
            self.input.reject_element(tag, &format!("has the agent `{text}`, which crm syntax cannot express"));
            return None;
        }
        Some(Name { text, range: name.range })
    }

    /// Returns the section tokens of a primitive or template. `owners` holds the element itself, preceded by its
    /// template if the template is copied into it.
    fn primitive_body(&mut self, owners: &[XmlElement<'a>]) -> Vec<Name> {
        let mut tokens = Vec::new();
        let kinds = [("instance_attributes", "params"), ("meta_attributes", "meta"), ("utilization", "utilization")];
        for (element, keyword) in kinds {
            let mut lists = vec![owners.iter().flat_map(|owner| self.input.children(*owner, &[element])).collect()];
            if keyword == "params" {
                let parents = owners.last().into_iter().flat_map(|primitive| enclosing_resources(*primitive));
                lists.extend(parents.map(|parent| self.inherited_sets(parent)));
            }

            let mut sets = self.attribute_sets(lists);
            for set in sets.iter_mut().filter(|_| keyword == "params") {
                if set
                    .source
                    .parent()
                    .is_some_and(|parent| parent.has_tag_name("clone") || parent.has_tag_name("master"))
                {
                    set.pairs.retain(|pair| !is_clone_option(pair));
                }
                for pair in set.pairs.extract_if(.., |pair| pair.text.starts_with("description=")) {
                    let title = "the parameter `description` is left out: crm syntax reads it as a comment".into();
                    self.input.record_omission(&pair.range, title, "remove it from the XML");
                }
            }

            sets.retain(|set| !set.pairs.is_empty());
            tokens.extend(section_tokens(keyword, sets));
        }

        let mut replaced = BTreeSet::new();
        for owner in owners.iter().rev() {
            let operations = self.operations(*owner);
            for op in &operations {
                match replaced.contains(&operation_key(*op)) {
                    true => self.input.skip(*op),
                    false => tokens.extend(self.operation_tokens(*op).unwrap_or_default()),
                }
            }
            replaced.extend(operations.into_iter().map(operation_key));
        }
        tokens
    }

    fn operations(&mut self, owner: XmlElement<'a>) -> Vec<XmlElement<'a>> {
        let mut found = Vec::new();
        for list in self.input.children(owner, &["operations"]) {
            found.extend(
                self.input.resolve_id_ref(list).map(|list| self.input.children(list, &["op"])).unwrap_or_default(),
            );
        }
        found
    }

    /// Returns `op ACTION OPTIONS [op_params ...]`. The attributes of the element override its meta attributes.
    fn operation_tokens(&mut self, op: XmlElement<'a>) -> Option<Vec<Name>> {
        let mut tokens = vec![token("op", op), self.input.name_token(op, "name")?];
        tokens.extend(self.input.options(op, &["name"]));

        let sets = self.input.children(op, &["meta_attributes"]);
        let mut sets = self.attribute_sets([sets].into());
        for set in &mut sets {
            set.pairs.retain(|pair| pair.text.split_once('=').is_none_or(|(name, _)| !op.has_attribute(name)));
        }

        match sets.iter().all(|set| set.rule.is_empty()) {
            true => tokens.extend(sets.into_iter().flat_map(|set| set.pairs)),
            false => tokens.extend(section_tokens("op_meta", sets)),
        }
        tokens.extend(self.sections_of(op, "instance_attributes", "op_params"));
        Some(tokens)
    }

    /// Returns the sections of a bundle. Hearth refuses bundles, but constraints need their names.
    fn bundle_body(&mut self, bundle: XmlElement<'a>, expanded: &ExpandedTemplates<'a>) -> Vec<Name> {
        let mut tokens = Vec::new();
        for part in self.input.children(bundle, &["docker", "podman", "rkt", "network", "storage"]) {
            let mappings = self.input.children(part, &["port-mapping", "storage-mapping"]);
            for tag in [part].into_iter().chain(mappings) {
                tokens.push(token(tag.tag_name().name(), tag));
                tokens.extend(self.input.options(tag, &[]));
            }
        }

        if let Some(primitive) = self.input.child(bundle, "primitive")
            && let Some(name) = self.translate_resource(primitive, expanded)
        {
            tokens.extend([token("primitive", primitive), name]);
        }
        tokens.extend(self.sections_of(bundle, "instance_attributes", "params"));
        tokens
    }
}
