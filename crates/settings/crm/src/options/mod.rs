//! The option table: every option of Pacemaker 2.1 and 3, and whether Hearth obeys it, ignores it with a note or a warning, or refuses it.
//!
//! The readers have no other list of option names, and the reference in docs/reference/crm-options.md is generated from
//! this table.

mod cluster;
mod resources;

use crate::duration::parse_duration;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_model::{MetaAttributes, Model, Operation, Score, parse_boolean};

/// The kind of definition or section in which an option appears.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OptionContext {
    /// A meta attribute of any resource.
    Resource,
    /// A meta attribute of a group.
    Group,
    /// A meta attribute of a clone, or one in `rsc_defaults`.
    Clone,
    /// The action of an operation; it has no value.
    Action,
    /// An attribute of an operation.
    Operation,
    /// An attribute in `op_defaults`.
    OperationDefaults,
    /// A cluster property.
    Property,
    /// A node attribute with a special meaning.
    Node,
    /// An attribute of a location constraint.
    Location,
    /// An attribute of a colocation constraint.
    Colocation,
    /// An attribute of an order constraint.
    Order,
    /// An attribute of a resource set in a constraint.
    Set,
    /// A built-in node attribute in a rule; it has no value.
    Rule,
    /// A parameter of a fence device that is meant for the cluster manager.
    Fence,
    /// A meta attribute of a fence device.
    FenceMeta,
}

impl OptionContext {
    /// Returns the context whose options also apply in this one.
    fn parent(self) -> Option<OptionContext> {
        match self {
            OptionContext::Group | OptionContext::Clone => Some(OptionContext::Resource),
            OptionContext::OperationDefaults => Some(OptionContext::Operation),
            _ => None,
        }
    }

    /// Returns the rows that apply in this context: its own, then those of its parent.
    pub fn rows(self) -> impl Iterator<Item = &'static OptionRow> + Clone {
        let contexts = core::iter::successors(Some(self), |context| context.parent());
        contexts.flat_map(|context| option_rows().filter(move |row| row.context == context))
    }

    /// Finds the row for `name=value`. The case of letters is ignored, and the first matching row wins.
    pub fn lookup(self, name: &str, value: &str) -> OptionLookup {
        let mut candidates = self.rows().filter(|row| row.has_name(name));
        if let Some(row) = candidates.clone().find(|row| row.values.contains(value)) {
            return OptionLookup::Found(row);
        }

        let mut expected: Vec<&str> = candidates.clone().flat_map(|row| row.values.descriptions()).collect();
        let Some(last) = expected.pop() else { return OptionLookup::UnknownName };
        let expected = if expected.is_empty() { last.into() } else { [&expected.join(", "), last].join(" or ") };
        OptionLookup::InvalidValue { expected, is_fatal: candidates.any(|row| row.is_strict) }
    }
}

/// The result of looking up an option.
#[derive(Clone, Debug)]
pub enum OptionLookup {
    /// The row of the option table that matches the name and the value.
    Found(&'static OptionRow),
    /// The name is known, but no row has this value.
    InvalidValue {
        /// The valid values, as a phrase.
        expected: String,
        /// Whether the daemon must not start with the invalid value.
        is_fatal: bool,
    },
    /// No option has this name in this context.
    UnknownName,
}

/// The option values that a row of the option table matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OptionValues {
    /// Matches any value.
    Any,
    /// Matches any spelling of true or false.
    Boolean,
    /// Matches any spelling of the given boolean value.
    Is(bool),
    /// A non-negative integer.
    Count,
    /// An integer or infinity, with an optional sign.
    Number,
    /// Matches a duration, such as `30s`.
    Time,
    /// Zero, with or without a unit of time.
    Zero,
    /// Matches any of the listed keywords, which are synonyms.
    Keywords(&'static [&'static str]),
}

impl OptionValues {
    fn contains(self, value: &str) -> bool {
        match self {
            OptionValues::Any => true,
            OptionValues::Boolean => parse_boolean(value).is_some(),
            OptionValues::Is(expected) => parse_boolean(value) == Some(expected),
            OptionValues::Count => value.parse::<u32>().is_ok(),
            OptionValues::Number => Score::parse(value).is_some(),
            OptionValues::Time => parse_duration(value).is_some(),
            OptionValues::Zero => parse_duration(value).is_some_and(|time| time.is_zero()),
            OptionValues::Keywords(keywords) => keywords.iter().any(|keyword| keyword.eq_ignore_ascii_case(value)),
        }
    }

    fn descriptions(self) -> Vec<&'static str> {
        match self {
            OptionValues::Any => ["any text"].into(),
            OptionValues::Boolean => ["true", "false"].into(),
            OptionValues::Is(value) => [if value { "true" } else { "false" }].into(),
            OptionValues::Count => ["a whole number"].into(),
            OptionValues::Number => ["a number", "INFINITY"].into(),
            OptionValues::Time => ["a duration such as 30s"].into(),
            OptionValues::Zero => ["0"].into(),
            OptionValues::Keywords(keywords) => [keywords[0]].into(),
        }
    }
}

/// The level of support that Hearth has for an option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OptionSupport {
    /// The option takes effect.
    Obeyed {
        /// A description of the effect. The manual shows it where Pacemaker's own description does not apply.
        effect: &'static str,
    },
    /// The option changes nothing, and ignoring it is safe.
    Harmless {
        /// A description of Hearth's fixed behaviour.
        note: &'static str,
    },
    /// The option changes nothing, so the cluster behaves differently than under Pacemaker. This causes a warning.
    Ignored {
        /// A description of how Hearth behaves instead.
        note: &'static str,
    },
    /// Hearth refuses the option, because ignoring it could make the cluster do something that the operator has
    /// forbidden.
    Refused {
        /// Advice on what the operator can write instead.
        remedy: &'static str,
    },
}

/// The function that stores a valid value in the model.
#[derive(Clone, Copy, Debug)]
pub(crate) enum OptionSetter {
    /// The table stores nothing. If the value matters, the parser for the option's context interprets it.
    None,
    Meta(fn(&mut MetaAttributes, &str)),
    Operation(fn(&mut Operation, &str)),
    Property(fn(&mut Model, &str)),
}

/// A row of the option table. It describes one option, or one value of an enumerated option.
#[derive(Clone, Copy, Debug)]
pub struct OptionRow {
    /// The name, followed by other names that are treated alike. A final `*` matches any suffix.
    pub names: &'static [&'static str],
    /// The context in which the option appears.
    pub context: OptionContext,
    /// The values that this row applies to.
    pub values: OptionValues,
    /// The level of support for this option and these values.
    pub support: OptionSupport,
    pub(crate) setter: OptionSetter,
    /// True if an invalid value prevents the daemon from starting. Otherwise, such a value only blocks configuration
    /// changes.
    is_strict: bool,
}

impl OptionRow {
    fn has_name(&self, name: &str) -> bool {
        self.names.iter().any(|pattern| match pattern.strip_suffix('*') {
            Some(prefix) => name.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix)),
            None => pattern.eq_ignore_ascii_case(name),
        })
    }

    const fn sets_meta(self, set: fn(&mut MetaAttributes, &str)) -> OptionRow {
        OptionRow { setter: OptionSetter::Meta(set), ..self }
    }

    const fn sets_operation(self, set: fn(&mut Operation, &str)) -> OptionRow {
        OptionRow { setter: OptionSetter::Operation(set), ..self }
    }

    const fn sets_property(self, set: fn(&mut Model, &str)) -> OptionRow {
        OptionRow { setter: OptionSetter::Property(set), ..self }
    }

    const fn strict(self) -> OptionRow {
        OptionRow { is_strict: true, ..self }
    }
}

type OptionNames = &'static [&'static str];

const fn option_row(
    context: OptionContext,
    names: OptionNames,
    values: OptionValues,
    support: OptionSupport,
) -> OptionRow {
    OptionRow { names, context, values, support, setter: OptionSetter::None, is_strict: false }
}

const fn obeyed_row(
    context: OptionContext,
    names: OptionNames,
    values: OptionValues,
    effect: &'static str,
) -> OptionRow {
    option_row(context, names, values, OptionSupport::Obeyed { effect })
}

const fn harmless_row(
    context: OptionContext,
    names: OptionNames,
    values: OptionValues,
    note: &'static str,
) -> OptionRow {
    option_row(context, names, values, OptionSupport::Harmless { note })
}

const fn ignored_row(
    context: OptionContext,
    names: OptionNames,
    values: OptionValues,
    note: &'static str,
) -> OptionRow {
    option_row(context, names, values, OptionSupport::Ignored { note })
}

const fn refused_row(
    context: OptionContext,
    names: OptionNames,
    values: OptionValues,
    remedy: &'static str,
) -> OptionRow {
    option_row(context, names, values, OptionSupport::Refused { remedy })
}

/// The note for the default value of an option that Hearth cannot vary.
const DEFAULT_NOTE: &str = "this is the default, and Hearth always behaves this way";

/// Returns every row of the option table.
pub fn option_rows() -> impl Iterator<Item = &'static OptionRow> + Clone {
    let tables = [
        resources::META_ATTRIBUTE_ROWS,
        resources::OPERATION_ROWS,
        cluster::PROPERTY_ROWS,
        cluster::NODE_ATTRIBUTE_ROWS,
        cluster::CONSTRAINT_ROWS,
        cluster::FENCE_DEVICE_ROWS,
    ];
    tables.into_iter().flatten()
}
