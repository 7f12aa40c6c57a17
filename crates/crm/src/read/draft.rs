//! What was read, before names are looked up: both crm syntax and CIB XML fill it.

use super::pattern::Pattern;
use super::tags::{self, Tags};
use crate::report::{Report, UNSUPPORTED_OPTION, nearest};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_model::Score;
use hearth_model::{Constraint, Meta, Model, Name, Primitive, Shell, Unit};

/// Pairs that all sets of a file may mean together: more would only cost time.
const PAIRS: usize = 1_000_000;

/// A resource before it is known what is in what.
pub(super) enum Element {
    Primitive(Primitive),
    Group(Shell, Vec<Name>),
    /// Whether it was called `ms`.
    Clone(Shell, Name, bool),
}

impl Element {
    fn id(&self) -> &Name {
        match self {
            Element::Primitive(primitive) => &primitive.id,
            Element::Group(shell, _) | Element::Clone(shell, ..) => &shell.id,
        }
    }
}

/// A constraint with what is looked up at the end.
pub(super) struct Written {
    pub(super) constraint: Constraint,
    /// A location for all whose names fit.
    pub(super) pattern: Option<Name>,
}

/// Everything of a file.
pub(super) struct Draft<'a> {
    pub(super) text: &'a str,
    pub(super) report: Report,
    pub(super) model: Model,
    pub(super) elements: Vec<Element>,
    pub(super) constraints: Vec<Written>,
    /// Resources count in the order of the text. Else, as when crmsh loads a file: primitives, groups, `ms`, clones.
    pub(super) keeps_order: bool,
    pub(super) node_names: BTreeSet<String>,
    pub(super) tags: Tags,
    /// Sets of properties and defaults.
    pub(super) sets: BTreeSet<String>,
    /// What runs only in something that is refused: what names it is right, and left out.
    pub(super) refused: BTreeSet<String>,
    /// Every name with the first place where it is given.
    ids: BTreeMap<String, usize>,
}

impl<'a> Draft<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Draft {
            text,
            report: Report::default(),
            model: Model::default(),
            elements: Vec::new(),
            constraints: Vec::new(),
            keeps_order: false,
            node_names: BTreeSet::new(),
            tags: Tags::new(),
            sets: BTreeSet::new(),
            refused: BTreeSet::new(),
            ids: BTreeMap::new(),
        }
    }

    /// Whether the name is new; complains if not.
    pub(super) fn claims(&mut self, id: &Name) -> bool {
        if let Some(first) = self.ids.get(&id.text) {
            if !self.report.counts("duplicate-id") {
                let line = self.text[..*first].matches('\n').count() + 1;
                let title = format!("`{}` is already defined on line {line}", id.text);
                self.report.error("duplicate-id", &id.at, title, "rename one of them");
            }
            return false;
        }
        self.ids.insert(id.text.clone(), id.at.start);
        true
    }

    /// A template stands for everything that is made from it, as a tag does.
    pub(super) fn made_from(&mut self, template: &str, id: &Name) {
        self.tags.entry(template.into()).or_default().push(id.clone());
    }

    pub(super) fn element(&mut self, element: Element) {
        if self.claims(element.id()) {
            self.elements.push(element);
        }
    }

    pub(super) fn constraint(&mut self, id: &Name, constraint: Constraint, pattern: Option<Name>) {
        if self.claims(id) {
            self.constraints.push(Written { constraint, pattern });
        }
    }

    fn missing(&mut self, name: &Name, known: &BTreeMap<String, usize>) {
        if self.report.counts("no-resource") {
            return;
        }
        let meant = nearest(&name.text, known.keys().map(String::as_str));
        let meant = meant.map(|meant| format!("; did you mean `{meant}`?")).unwrap_or_default();
        let title = format!("unknown resource `{}`{meant}", name.text);
        self.report.error("no-resource", &name.at, title, "correct the name, or define the resource");
    }

    /// Puts resources into what holds them, and looks up every name.
    pub(super) fn finish(mut self) -> (Model, Vec<crate::Complaint>) {
        if !self.keeps_order {
            self.elements.sort_by_key(|element| match element {
                Element::Primitive(_) => 0,
                Element::Group(..) => 1,
                Element::Clone(_, _, true) => 2,
                Element::Clone(..) => 3,
            });
        }
        let known: BTreeMap<String, usize> =
            self.elements.iter().enumerate().map(|(at, element)| (element.id().text.clone(), at)).collect();
        self.units(&known);
        self.names(&known);
        if self.model.sets.iter().all(|set| set.rule.is_none()) {
            self.model.sets.clear();
        }
        let (properties, operations) = (&mut self.model.properties, &mut self.model.operations);
        properties.action_timeout.take_if(|_| operations.timeout.is_some());
        operations.timeout = operations.timeout.or(properties.action_timeout);
        super::circles::complain(&self.model, &mut self.report);
        (self.model, self.report.finish())
    }

    fn units(&mut self, known: &BTreeMap<String, usize>) {
        let mut elements: Vec<Option<Element>> = core::mem::take(&mut self.elements).into_iter().map(Some).collect();
        // Groups first, in file order, then clones: each takes what it holds.
        let mut groups: BTreeMap<usize, (Shell, Vec<Primitive>)> = BTreeMap::new();
        for at in 0..elements.len() {
            let Some(Element::Group(..)) = &elements[at] else { continue };
            let Some(Element::Group(shell, names)) = elements[at].take() else { continue };
            let mut members = Vec::new();
            for name in &names {
                let place = known.get(&name.text).copied();
                match place.map(|place| elements[place].take()) {
                    Some(Some(Element::Primitive(primitive))) => members.push(primitive),
                    Some(Some(other)) => {
                        elements[place.unwrap_or_default()] = Some(other);
                        let title = format!("`{}` is not a primitive", name.text);
                        self.report.error("bad-member", &name.at, title, "a group can contain only primitives");
                    }
                    Some(None) => self.taken(name),
                    None => self.missing(name, known),
                }
            }
            // A member that is missing has its own diagnostic.
            if names.is_empty() {
                let title = format!("the group `{}` has no members", shell.id.text);
                self.report.error("empty-group", &shell.id.at, title, "write: group ID PRIMITIVE PRIMITIVE");
            } else if members.is_empty() {
                self.refused.insert(shell.id.text);
            } else {
                groups.insert(at, (shell, members));
            }
        }
        let mut clones: BTreeMap<usize, Unit> = BTreeMap::new();
        for at in 0..elements.len() {
            let Some(Element::Clone(..)) = &elements[at] else { continue };
            let Some(Element::Clone(shell, name, _)) = elements[at].take() else { continue };
            let Some(place) = known.get(&name.text).copied() else {
                self.missing(&name, known);
                continue;
            };
            if let Some((group, members)) = groups.remove(&place) {
                clones.insert(at, Unit { clone: Some(shell), group: Some(group), members });
                continue;
            }
            match elements[place].take() {
                Some(Element::Primitive(primitive)) => {
                    clones.insert(at, Unit { clone: Some(shell), group: None, members: [primitive].into() });
                }
                None if self.refused.contains(&name.text) => {}
                other => {
                    elements[place] = other;
                    self.taken(&name);
                }
            }
        }
        for (at, element) in elements.into_iter().enumerate() {
            let alone = |primitive| Unit { clone: None, group: None, members: [primitive].into() };
            let group = groups.remove(&at).map(|(shell, members)| Unit { clone: None, group: Some(shell), members });
            let primitive = match element {
                Some(Element::Primitive(primitive)) => Some(alone(primitive)),
                _ => None,
            };
            self.model.units.extend(clones.remove(&at).or(group).or(primitive));
        }
        self.model.units.retain(|unit| !self.refused.contains(&unit.id().text));
    }

    fn taken(&mut self, name: &Name) {
        let title = format!("`{}` is already in another group or clone", name.text);
        self.report.error("bad-member", &name.at, title, "a resource can be in only one");
    }

    /// Leaves out what names nothing.
    fn names(&mut self, known: &BTreeMap<String, usize>) {
        let exists: BTreeSet<String> =
            self.model.units.iter().flat_map(Unit::names).map(|name| name.text.clone()).collect();
        let mut pairs = 0;
        for mut written in core::mem::take(&mut self.constraints) {
            if let (Some(pattern), Constraint::Location(location)) = (&written.pattern, &mut written.constraint) {
                match Pattern::new(&pattern.text) {
                    Some(mut fits) => {
                        let units = self.model.units.iter().map(Unit::id).filter(|id| fits.matches(&id.text));
                        location.of = units.map(|id| Name { text: id.text.clone(), at: pattern.at.clone() }).collect();
                    }
                    None => {
                        let help = "write a POSIX extended regular expression of at most 1000 characters, without back-references";
                        self.report.error("bad-pattern", &pattern.at, "this pattern is invalid", help);
                    }
                }
            }
            if tags::colocates_two_tags(&written.constraint, &self.tags) {
                let title = "a colocation of two tags or templates is invalid, and Pacemaker ignores it";
                let help = "to keep all their members together, write both as sets: ( A ) ( B )";
                self.report.unsupported(UNSUPPORTED_OPTION, &written.constraint.id().at, title, help);
            }
            tags::expand(&mut written.constraint, &self.tags);
            let missing: Vec<Name> = written
                .constraint
                .resources()
                .into_iter()
                .filter(|name| !exists.contains(&name.text))
                .cloned()
                .collect();
            for name in &missing {
                // What is defined and left out has its own complaint.
                if !known.contains_key(&name.text) && !self.refused.contains(&name.text) {
                    self.missing(name, known);
                }
            }
            pairs += match &written.constraint {
                Constraint::Together(together) => together.count(),
                Constraint::Order(order) => order.count(),
                _ => 0,
            };
            if pairs > PAIRS {
                let title = "the resource sets in this file expand to more than a million pairs";
                self.report.error(
                    "too-many-pairs",
                    &written.constraint.id().at,
                    title,
                    "put the resources into groups",
                );
                return;
            }
            if missing.is_empty() {
                self.model.constraints.push(written.constraint);
            }
        }
    }
}

/// Meta attributes of a clone that was called `ms` or `master`.
pub(super) fn as_promotable(mut meta: Meta) -> Meta {
    meta.promotable = Some(true);
    meta
}

/// A score, or a complaint.
pub(super) fn score(text: &str, at: &core::ops::Range<usize>, report: &mut Report) -> Option<Score> {
    let score = match text.to_ascii_lowercase().as_str() {
        "mandatory" => Some(Score::MUST),
        "advisory" => Some(Score::default()),
        _ => Score::parse(text),
    };
    if score.is_none() && !report.counts("bad-score") {
        report.error("bad-score", at, format!("`{text}` is not a valid score"), "write a number, inf or -inf");
    }
    score
}
