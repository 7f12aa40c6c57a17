//! The two forms of a fence device's parameters: `NAME=VALUE`, and Heartbeat's values without names, whose order a
//! cluster-glue plugin defines.

use super::reader::HaCfReader;
use crate::fence_device::{FenceParam, open_quotes_error};
use crate::lex::Word;
use crate::report::error;
use crate::{FenceKind, quotes};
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
    /// Parses words of the form `NAME=VALUE`, or returns `None` after reporting an error.
    pub(super) fn parse_named_values(&mut self, params: &[Word<'_>]) -> Option<Vec<FenceParam>> {
        let mut list: Vec<FenceParam> = Vec::new();
        for word in params {
            let Some((key, value)) = word.text.split_once('=').filter(|(key, _)| !key.is_empty()) else {
                let help = "write NAME=VALUE without spaces around `=`, and quote a value that contains spaces; `man \
                    TYPE` and `TYPE -o metadata` list the names";
                self.report.push(error("bad-stonith", word.span.clone(), "expected a parameter here").help(help));
                return None;
            };
            let Some(value) = quotes::parse_quoted_value(value) else {
                self.report.push(open_quotes_error(key, word.span.clone()));
                return None;
            };
            list.push((key.to_owned(), value, word.span.clone()));
        }
        Some(list)
    }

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
