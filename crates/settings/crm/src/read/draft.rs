//! The intermediate result of parsing, in which names are not resolved yet. Both crm syntax and CIB XML produce it.

use super::pattern::ResourcePattern;
use super::tags::{self, Tags};
use crate::report::{DiagnosticCollector, UNSUPPORTED_OPTION_CODE, closest_match};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_model::{CollectiveResource, Constraint, MetaAttributes, Model, Name, PlacementUnit, Primitive, Score};

/// The maximum number of pairs that the resource sets of a file may expand to. The limit bounds the processing time.
const MAX_CONSTRAINT_PAIRS: usize = 1_000_000;

/// A resource definition whose members are still unresolved names.
pub(super) enum UnresolvedResource {
    Primitive(Primitive),
    Group(CollectiveResource, Vec<Name>),
    /// A clone with the name of the cloned resource. The flag is true if it was defined with `ms`.
    Clone(CollectiveResource, Name, bool),
}

impl UnresolvedResource {
    fn id(&self) -> &Name {
        match self {
            UnresolvedResource::Primitive(primitive) => &primitive.id,
            UnresolvedResource::Group(collective, _) | UnresolvedResource::Clone(collective, ..) => &collective.id,
        }
    }
}

/// A constraint whose resource names are resolved after the whole file has been read.
pub(super) struct UnresolvedConstraint {
    pub(super) constraint: Constraint,
    /// The pattern of a location constraint that applies to all resources with a matching name.
    pub(super) pattern: Option<Name>,
}

/// All definitions and diagnostics that have been read from a file so far.
pub(super) struct DraftModel<'a> {
    pub(super) text: &'a str,
    pub(super) report: DiagnosticCollector,
    pub(super) model: Model,
    pub(super) elements: Vec<UnresolvedResource>,
    pub(super) constraints: Vec<UnresolvedConstraint>,
    /// True if resources keep their order in the text. Otherwise, they are sorted as crmsh sorts a file that it loads:
    /// primitives, groups, `ms`, clones.
    pub(super) keeps_order: bool,
    pub(super) node_names: BTreeSet<String>,
    pub(super) tags: Tags,
    /// The names of the sets of properties and defaults that have been read.
    pub(super) settings_sets: BTreeSet<String>,
    /// The resources that exist only inside a refused definition. A constraint that names one is omitted without a
    /// further diagnostic.
    pub(super) refused_resources: BTreeSet<String>,
    /// The byte offset at which each id was first defined.
    id_offsets: BTreeMap<String, usize>,
}

impl<'a> DraftModel<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        DraftModel {
            text,
            report: DiagnosticCollector::default(),
            model: Model::default(),
            elements: Vec::new(),
            constraints: Vec::new(),
            keeps_order: false,
            node_names: BTreeSet::new(),
            tags: Tags::new(),
            settings_sets: BTreeSet::new(),
            refused_resources: BTreeSet::new(),
            id_offsets: BTreeMap::new(),
        }
    }

    /// Registers an id, and returns true if it is new. Reports a duplicate.
    pub(super) fn register_id(&mut self, id: &Name) -> bool {
        if let Some(first) = self.id_offsets.get(&id.text) {
            if !self.report.count_if_suppressed("duplicate-id") {
                let line = self.text[..*first].matches('\n').count() + 1;
                let title = format!("`{}` is already defined on line {line}", id.text);
                self.report.error("duplicate-id", &id.range, title, "rename one of them");
            }
            return false;
        }
        self.id_offsets.insert(id.text.clone(), id.range.start);
        true
    }

    /// Records that the primitive `id` uses a template. A constraint that names the template applies to all primitives
    /// that use it, as if the template were a tag.
    pub(super) fn add_template_user(&mut self, template: &str, id: &Name) {
        self.tags.entry(template.into()).or_default().push(id.clone());
    }

    pub(super) fn add_element(&mut self, element: UnresolvedResource) {
        if self.register_id(element.id()) {
            self.elements.push(element);
        }
    }

    pub(super) fn add_constraint(&mut self, id: &Name, constraint: Constraint, pattern: Option<Name>) {
        if self.register_id(id) {
            self.constraints.push(UnresolvedConstraint { constraint, pattern });
        }
    }

    fn report_unknown_resource(&mut self, name: &Name, element_index: &BTreeMap<String, usize>) {
        if self.report.count_if_suppressed("no-resource") {
            return;
        }
        let suggestion = closest_match(&name.text, element_index.keys().map(String::as_str));
        let suggestion = suggestion.map(|suggestion| format!("; did you mean `{suggestion}`?")).unwrap_or_default();
        let title = format!("unknown resource `{}`{suggestion}", name.text);
        self.report.error("no-resource", &name.range, title, "correct the name, or define the resource");
    }

    /// Assembles groups and clones, resolves all names, and returns the model with its diagnostics.
    pub(super) fn into_model(mut self) -> (Model, Vec<crate::Diagnostic>) {
        if !self.keeps_order {
            self.elements.sort_by_key(|element| match element {
                UnresolvedResource::Primitive(_) => 0,
                UnresolvedResource::Group(..) => 1,
                UnresolvedResource::Clone(_, _, true) => 2,
                UnresolvedResource::Clone(..) => 3,
            });
        }

        let element_index: BTreeMap<String, usize> =
            self.elements.iter().enumerate().map(|(index, element)| (element.id().text.clone(), index)).collect();
        self.build_units(&element_index);
        self.resolve_constraints(&element_index);

        if self.model.sets.iter().all(|set| set.rule.is_none()) {
            self.model.sets.clear();
        }

        let (properties, operations) = (&mut self.model.properties, &mut self.model.operations);
        properties.action_timeout.take_if(|_| operations.timeout.is_some());
        operations.timeout = operations.timeout.or(properties.action_timeout);

        super::cycles::report_cycles(&self.model, &mut self.report);
        (self.model, self.report.into_diagnostics())
    }

    /// Moves the primitives into their groups and clones, and stores the resulting placement units in the model.
    fn build_units(&mut self, element_index: &BTreeMap<String, usize>) {
        let mut elements: Vec<Option<UnresolvedResource>> =
            core::mem::take(&mut self.elements).into_iter().map(Some).collect();
        // Groups take their members out of `elements` first, in file order. Clones follow, because a clone may contain
        // a group.
        let mut groups: BTreeMap<usize, (CollectiveResource, Vec<Primitive>)> = BTreeMap::new();
        for index in 0..elements.len() {
            let Some(UnresolvedResource::Group(..)) = &elements[index] else { continue };
            let Some(UnresolvedResource::Group(collective, names)) = elements[index].take() else { continue };
            let mut members = Vec::new();
            for name in &names {
                let position = element_index.get(&name.text).copied();
                match position.map(|position| elements[position].take()) {
                    Some(Some(UnresolvedResource::Primitive(primitive))) => members.push(primitive),
                    Some(Some(other)) => {
                        elements[position.unwrap_or_default()] = Some(other);
                        let title = format!("`{}` is not a primitive", name.text);
                        self.report.error("bad-member", &name.range, title, "a group can contain only primitives");
                    }
                    Some(None) => self.report_already_contained(name),
                    None => self.report_unknown_resource(name, element_index),
                }
            }

            // Report only a group that lists no members. Each unknown member has already been reported above.
            if names.is_empty() {
                let title = format!("the group `{}` has no members", collective.id.text);
                self.report.error("empty-group", &collective.id.range, title, "write: group ID PRIMITIVE PRIMITIVE");
            } else if members.is_empty() {
                self.refused_resources.insert(collective.id.text);
            } else {
                groups.insert(index, (collective, members));
            }
        }

        let mut clones: BTreeMap<usize, PlacementUnit> = BTreeMap::new();
        for index in 0..elements.len() {
            let Some(UnresolvedResource::Clone(..)) = &elements[index] else { continue };
            let Some(UnresolvedResource::Clone(collective, name, _)) = elements[index].take() else { continue };
            let Some(position) = element_index.get(&name.text).copied() else {
                self.report_unknown_resource(&name, element_index);
                continue;
            };
            if let Some((group, members)) = groups.remove(&position) {
                clones.insert(index, PlacementUnit { clone: Some(collective), group: Some(group), members });
                continue;
            }
            match elements[position].take() {
                Some(UnresolvedResource::Primitive(primitive)) => {
                    clones.insert(
                        index,
                        PlacementUnit { clone: Some(collective), group: None, members: [primitive].into() },
                    );
                }
                None if self.refused_resources.contains(&name.text) => {}
                other => {
                    elements[position] = other;
                    self.report_already_contained(&name);
                }
            }
        }

        for (index, element) in elements.into_iter().enumerate() {
            let standalone = |primitive| PlacementUnit { clone: None, group: None, members: [primitive].into() };
            let group = groups.remove(&index).map(|(collective, members)| PlacementUnit {
                clone: None,
                group: Some(collective),
                members,
            });
            let primitive = match element {
                Some(UnresolvedResource::Primitive(primitive)) => Some(standalone(primitive)),
                _ => None,
            };
            self.model.units.extend(clones.remove(&index).or(group).or(primitive));
        }

        self.model.units.retain(|unit| !self.refused_resources.contains(&unit.id().text));
    }

    fn report_already_contained(&mut self, name: &Name) {
        let title = format!("`{}` is already in another group or clone", name.text);
        self.report.error("bad-member", &name.range, title, "a resource can be in only one");
    }

    /// Expands patterns and tags, and adds the constraints to the model. Omits a constraint that names a missing
    /// resource.
    fn resolve_constraints(&mut self, element_index: &BTreeMap<String, usize>) {
        let existing: BTreeSet<String> =
            self.model.units.iter().flat_map(PlacementUnit::names).map(|name| name.text.clone()).collect();
        let mut pair_count = 0;
        for mut unresolved in core::mem::take(&mut self.constraints) {
            if let (Some(pattern), Constraint::Location(location)) = (&unresolved.pattern, &mut unresolved.constraint) {
                match ResourcePattern::new(&pattern.text) {
                    Some(mut matcher) => {
                        let units =
                            self.model.units.iter().map(PlacementUnit::id).filter(|id| matcher.matches(&id.text));
                        location.resources =
                            units.map(|id| Name { text: id.text.clone(), range: pattern.range.clone() }).collect();
                    }
                    None => {
                        let help = "write a POSIX extended regular expression of at most 1000 characters, without back-references";
                        self.report.error("bad-pattern", &pattern.range, "this pattern is invalid", help);
                    }
                }
            }

            if tags::colocates_two_tags(&unresolved.constraint, &self.tags) {
                let title = "a colocation of two tags or templates is invalid, and Pacemaker ignores it";
                let help = "to keep all their members together, write both as sets: ( A ) ( B )";
                self.report.unsupported(UNSUPPORTED_OPTION_CODE, &unresolved.constraint.id().range, title, help);
            }
            tags::expand_tags(&mut unresolved.constraint, &self.tags);

            let missing: Vec<Name> = unresolved
                .constraint
                .resources()
                .into_iter()
                .filter(|name| !existing.contains(&name.text))
                .cloned()
                .collect();
            for name in &missing {
                // A resource that is defined but was omitted already has a diagnostic.
                if !element_index.contains_key(&name.text) && !self.refused_resources.contains(&name.text) {
                    self.report_unknown_resource(name, element_index);
                }
            }

            pair_count += match &unresolved.constraint {
                Constraint::Colocation(colocation) => colocation.pair_count(),
                Constraint::Order(order) => order.pair_count(),
                _ => 0,
            };
            if pair_count > MAX_CONSTRAINT_PAIRS {
                let title = "the resource sets in this file expand to more than a million pairs";
                self.report.error(
                    "too-many-pairs",
                    &unresolved.constraint.id().range,
                    title,
                    "put the resources into groups",
                );
                return;
            }

            if missing.is_empty() {
                self.model.constraints.push(unresolved.constraint);
            }
        }
    }
}

/// Marks the meta attributes of a clone that was defined with `ms` or `master` as promotable.
pub(super) fn as_promotable(mut meta: MetaAttributes) -> MetaAttributes {
    meta.promotable = Some(true);
    meta
}

/// Parses a score, and reports an invalid one.
pub(super) fn parse_score(
    text: &str,
    range: &core::ops::Range<usize>,
    report: &mut DiagnosticCollector,
) -> Option<Score> {
    let score = match text.to_ascii_lowercase().as_str() {
        "mandatory" => Some(Score::MUST),
        "advisory" => Some(Score::default()),
        _ => Score::parse(text),
    };
    if score.is_none() && !report.count_if_suppressed("bad-score") {
        report.error("bad-score", range, format!("`{text}` is not a valid score"), "write a number, inf or -inf");
    }
    score
}
