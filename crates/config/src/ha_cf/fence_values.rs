//! The parameters of a cluster-glue plugin in Heartbeat's form: values without names, in the order that the plugin defines.

use super::HaCfReader;
use super::stonith::FenceParam;
use crate::FenceKind;
use crate::lex::Word;
use crate::report::error;
use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;

/// Returns true if `text` is a list of values for a plugin of type `kind`, and not a list of `NAME=VALUE`.
///
/// A program that is given by its path never takes such a list. Heartbeat has no such type, and reading a configuration
/// must not run an arbitrary program.
pub(super) fn is_value_list(kind: &str, convention: FenceKind, text: &str) -> bool {
    let mut words = text.split_whitespace();
    let has_no_name = words.next().is_some_and(|first| !first.contains('='))
        && words.next().is_none_or(|second| !second.starts_with('='));
    convention == FenceKind::Plugin && !kind.starts_with('/') && has_no_name
}

impl HaCfReader<'_> {
    /// Names the values in `text`, or returns `None` after reporting an error at `span`. As in Heartbeat, quotes have no
    /// meaning, and the last parameter gets the rest of the text. No diagnostic quotes a value.
    pub(super) fn name_values(
        &mut self,
        (kind, program): (&Word<'_>, &str),
        text: &str,
        span: Range<usize>,
    ) -> Option<Vec<FenceParam>> {
        let (title, help) = match self.environment.fence_parameter_names(program) {
            Ok(names) => match split_values(&names, text) {
                Ok(values) => {
                    return Some(
                        names.into_iter().zip(values).map(|(name, value)| (name, value, span.clone())).collect(),
                    );
                }
                Err(title) => {
                    (title, format!("write NAME=VALUE for each parameter, or only the values of: {}", names.join(" ")))
                }
            },
            Err(reason) => (
                format!("`{}` does not report the order of its parameters: {reason}", kind.text),
                "write NAME=VALUE for each parameter".to_owned(),
            ),
        };
        self.report.push(error("bad-stonith", span, title).help(help));
        None
    }
}

/// Returns one value for each name, or the title of an error.
fn split_values(names: &[String], text: &str) -> Result<Vec<String>, String> {
    let is_name = |word: &str| word.starts_with("pcmk_") || names.iter().any(|name| name == word);
    let named = |word: &str| word.split_once('=').is_some_and(|(name, _)| is_name(name));
    if text.split_whitespace().next().is_some_and(is_name) || text.split_whitespace().any(named) {
        return Err("the parameters mix names and values without names".to_owned());
    }

    let (mut rest, mut values) = (text.trim(), Vec::new());
    for (index, name) in names.iter().enumerate() {
        let is_last = index + 1 == names.len();
        let (value, after) = rest.split_once(char::is_whitespace).filter(|_| !is_last).unwrap_or((rest, ""));
        if value.is_empty() {
            return Err(format!("the value of `{name}` is missing"));
        }
        values.push(value.to_owned());
        rest = after.trim_start();
    }
    Ok(values)
}
