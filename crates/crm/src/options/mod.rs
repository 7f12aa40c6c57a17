//! The option table: every option of Pacemaker 2.1 and 3, and whether Hearth obeys it, ignores it with a note or a warning, or refuses it.
//!
//! The readers have no other list of option names, and the reference in docs/crm-options.md is generated from this table.

mod cluster;
mod resources;

use crate::duration::parse_duration;
use alloc::string::String;
use alloc::vec::Vec;
use hearth_model::Score;
use hearth_model::{Meta, Model, Operation, parse_boolean};

/// The kind of definition or section in which an option appears.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Context {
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

impl Context {
    /// Returns the context whose options also apply in this one.
    fn parent(self) -> Option<Context> {
        match self {
            Context::Group | Context::Clone => Some(Context::Resource),
            Context::OperationDefaults => Some(Context::Operation),
            _ => None,
        }
    }

    /// Returns the rows that apply in this context: its own, then those of its parent.
    pub fn rows(self) -> impl Iterator<Item = &'static OptionRow> + Clone {
        let contexts = core::iter::successors(Some(self), |context| context.parent());
        contexts.flat_map(|context| option_rows().filter(move |row| row.context == context))
    }

    /// Finds the row for `name=value`. The case of letters is ignored, and the first matching row wins.
    pub fn lookup(self, name: &str, value: &str) -> Lookup {
        let mut candidates = self.rows().filter(|row| row.has_name(name));
        if let Some(row) = candidates.clone().find(|row| row.values.contains(value)) {
            return Lookup::Found(row);
        }

        let mut expected: Vec<&str> = candidates.clone().flat_map(|row| row.values.descriptions()).collect();
        let Some(last) = expected.pop() else { return Lookup::UnknownName };
        let expected = if expected.is_empty() { last.into() } else { [&expected.join(", "), last].join(" or ") };
        Lookup::InvalidValue { expected, is_fatal: candidates.any(|row| row.is_strict) }
    }
}

/// The result of looking up an option.
#[derive(Clone, Debug)]
pub enum Lookup {
    /// The row for this name and value.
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

/// The values that a row applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Values {
    /// Any text.
    Any,
    /// Any spelling of true or false.
    Boolean,
    /// Any spelling of this boolean.
    Is(bool),
    /// A non-negative integer.
    Count,
    /// An integer or infinity, with an optional sign.
    Number,
    /// A duration.
    Time,
    /// Zero, with or without a unit of time.
    Zero,
    /// One of these synonyms.
    Keywords(&'static [&'static str]),
}

impl Values {
    fn contains(self, value: &str) -> bool {
        match self {
            Values::Any => true,
            Values::Boolean => parse_boolean(value).is_some(),
            Values::Is(expected) => parse_boolean(value) == Some(expected),
            Values::Count => value.parse::<u32>().is_ok(),
            Values::Number => Score::parse(value).is_some(),
            Values::Time => parse_duration(value).is_some(),
            Values::Zero => parse_duration(value).is_some_and(|time| time.is_zero()),
            Values::Keywords(keywords) => keywords.iter().any(|keyword| keyword.eq_ignore_ascii_case(value)),
        }
    }

    fn descriptions(self) -> Vec<&'static str> {
        match self {
            Values::Any => ["any text"].into(),
            Values::Boolean => ["true", "false"].into(),
            Values::Is(value) => [if value { "true" } else { "false" }].into(),
            Values::Count => ["a whole number"].into(),
            Values::Number => ["a number", "INFINITY"].into(),
            Values::Time => ["a duration such as 30s"].into(),
            Values::Zero => ["0"].into(),
            Values::Keywords(keywords) => [keywords[0]].into(),
        }
    }
}

/// The level of support that Hearth has for an option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Support {
    /// The option takes effect.
    Obeyed {
        /// A description of the effect, for the manual.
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
    /// Ignoring the option could do what the operator has forbidden.
    Refused {
        /// Advice on what the operator can write instead.
        remedy: &'static str,
    },
}

/// The function that stores a valid value in the model.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Setter {
    /// Nothing is stored, or the reader of that context interprets the value.
    None,
    Meta(fn(&mut Meta, &str)),
    Operation(fn(&mut Operation, &str)),
    Property(fn(&mut Model, &str)),
}

/// One option, or one value of an enumerated option.
#[derive(Clone, Copy, Debug)]
pub struct OptionRow {
    /// The name, followed by other names that are treated alike. A final `*` matches any suffix.
    pub names: &'static [&'static str],
    /// The context in which the option appears.
    pub context: Context,
    /// The values that this row applies to.
    pub values: Values,
    /// The level of support for this option and these values.
    pub support: Support,
    pub(crate) setter: Setter,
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

    const fn meta(self, set: fn(&mut Meta, &str)) -> OptionRow {
        OptionRow { setter: Setter::Meta(set), ..self }
    }

    const fn operation(self, set: fn(&mut Operation, &str)) -> OptionRow {
        OptionRow { setter: Setter::Operation(set), ..self }
    }

    const fn property(self, set: fn(&mut Model, &str)) -> OptionRow {
        OptionRow { setter: Setter::Property(set), ..self }
    }

    const fn strict(self) -> OptionRow {
        OptionRow { is_strict: true, ..self }
    }
}

type Names = &'static [&'static str];

const fn row(context: Context, names: Names, values: Values, support: Support) -> OptionRow {
    OptionRow { names, context, values, support, setter: Setter::None, is_strict: false }
}

const fn obeyed(context: Context, names: Names, values: Values, effect: &'static str) -> OptionRow {
    row(context, names, values, Support::Obeyed { effect })
}

const fn harmless(context: Context, names: Names, values: Values, note: &'static str) -> OptionRow {
    row(context, names, values, Support::Harmless { note })
}

const fn ignored(context: Context, names: Names, values: Values, note: &'static str) -> OptionRow {
    row(context, names, values, Support::Ignored { note })
}

const fn refused(context: Context, names: Names, values: Values, remedy: &'static str) -> OptionRow {
    row(context, names, values, Support::Refused { remedy })
}

/// The note for the default value of an option that Hearth cannot vary.
const DEFAULT: &str = "this is the default, and Hearth always behaves this way";

/// Returns every row of the table.
pub fn option_rows() -> impl Iterator<Item = &'static OptionRow> + Clone {
    let tables = [
        resources::META,
        resources::OPERATIONS,
        cluster::PROPERTIES,
        cluster::NODES,
        cluster::CONSTRAINTS,
        cluster::FENCING,
    ];
    tables.into_iter().flatten()
}
