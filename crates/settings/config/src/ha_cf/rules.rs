//! The properties of a directive: its form, its scope and its reload rule.

use super::reader::{HaCfReader, Line};
use crate::{ClusterConfig, Config};
use alloc::string::String;

/// A function that stores the values of a line, or reports why they are invalid.
pub(super) type Parser = fn(&mut HaCfReader<'_>, &Line<'_>);

/// A directive of ha.cf.
pub(crate) struct Directive {
    pub(crate) name: &'static str,
    pub(super) parse: Parser,
    pub(crate) scope: Scope,
    pub(crate) reload: Reload,
    /// True if the directive may occur more than once.
    pub(crate) is_repeatable: bool,
    /// True if the directive takes exactly one word.
    pub(super) is_single_valued: bool,
    /// True if the values may contain any character.
    pub(super) is_free_form: bool,
    /// True if quotes join words, and protect `#`.
    pub(crate) has_quoted_values: bool,
}

impl Directive {
    pub(super) const fn repeatable(self) -> Directive {
        Directive { is_repeatable: true, ..self }
    }

    pub(super) const fn single(self) -> Directive {
        Directive { is_single_valued: true, ..self }
    }

    pub(super) const fn free_form(self) -> Directive {
        Directive { is_free_form: true, ..self }
    }

    pub(super) const fn quoted(self) -> Directive {
        Directive { is_free_form: true, has_quoted_values: true, ..self }
    }
}

/// Returns a directive that may occur once, with any number of values.
pub(super) const fn directive(name: &'static str, scope: Scope, reload: Reload, parse: Parser) -> Directive {
    let (is_repeatable, is_single_valued, is_free_form, has_quoted_values) = (false, false, false, false);
    Directive { name, parse, scope, reload, is_repeatable, is_single_valued, is_free_form, has_quoted_values }
}

/// Whether a directive may differ between nodes.
pub(crate) enum Scope {
    /// A setting that must be equal on all nodes. The function returns the text that it adds to the digest which nodes
    /// compare. For the default it returns `None`, so that older daemons compute the same digest.
    Equal(fn(&ClusterConfig) -> Option<String>),
    /// A setting that must be equal on all nodes, and that `digest.rs` hashes itself. A new directive uses `Equal`.
    Hashed,
    /// A change is copied to all nodes, but nodes with different values still form a cluster.
    Shared,
    /// A line with a node's own devices, paths or peers. Every node needs the same number of them, so a line stays
    /// on its node only if the other file has a counterpart.
    Paired,
    /// A setting that concerns only the local node.
    Local,
}

/// The rule by which a reload applies or refuses a change.
pub(crate) struct Reload {
    /// The name under which the change is listed, and a function that detects it. Directives may share both.
    pub(crate) change: Option<(&'static str, Comparison<bool>)>,
    /// Returns the reason if the change needs a restart.
    pub(crate) refusal: Comparison<Option<String>>,
}

/// A function of the old and the new configuration.
type Comparison<T> = fn(&Config, &Config) -> T;

impl Reload {
    /// The change is applied. It shows as a change of the nodes, heartbeat paths or resources, if it has an effect.
    pub(super) const IMPLIED: Reload = Reload { change: None, refusal: |_, _| None };

    /// Returns the rule for a change that is applied, and listed as `label`.
    pub(super) const fn applied(label: &'static str, differs: Comparison<bool>) -> Reload {
        Reload { change: Some((label, differs)), ..Reload::IMPLIED }
    }

    /// Returns the rule for a change that is refused whenever `refusal` returns a reason.
    pub(super) const fn refused(refusal: Comparison<Option<String>>) -> Reload {
        Reload::IMPLIED.unless(refusal)
    }

    pub(super) const fn unless(self, refusal: Comparison<Option<String>>) -> Reload {
        Reload { refusal, ..self }
    }
}
