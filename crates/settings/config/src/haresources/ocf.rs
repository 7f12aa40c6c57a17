//! Parameters of OCF agents, and how haresources writes them: `ocf:PROVIDER:TYPE::NAME=VALUE::NAME=VALUE`.

use crate::lex::Word;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;

/// One `NAME=VALUE` with its location in the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OcfParam {
    pub(crate) text: String,
    pub(crate) span: Range<usize>,
}

impl OcfParam {
    /// Returns the name, or an empty string if there is no `=`.
    pub(super) fn name(&self) -> &str {
        self.text.split_once('=').map_or("", |(name, _)| name)
    }

    /// Returns the value. Its span covers the whole parameter if the file has it in quotes.
    pub(super) fn value(&self) -> Word<'_> {
        let text = self.text.split_once('=').map_or("", |(_, value)| value);
        let is_verbatim = self.span.len() == self.text.len();
        Word { text, span: if is_verbatim { self.span.end - text.len()..self.span.end } else { self.span.clone() } }
    }
}

/// Splits `text`, which begins at byte `start` of the file, at each `::` that is followed by `NAME=`. Any other `::`
/// belongs to the value, as in an IPv6 address.
pub(super) fn split_params(text: &str, mut start: usize) -> Vec<OcfParam> {
    let mut params: Vec<OcfParam> = Vec::new();
    for part in text.split("::") {
        let end = start + part.len();
        match params.last_mut() {
            Some(last) if !has_name(part) => {
                last.text.push_str("::");
                last.text.push_str(part);
                last.span.end = end;
            }
            _ if part.is_empty() => {}
            _ => params.push(OcfParam { text: part.into(), span: start..end }),
        }
        start = end + "::".len();
    }
    params
}

/// Returns true if `param` begins with `NAME=`, where NAME is valid for an environment variable.
fn has_name(param: &str) -> bool {
    let is_name_char = |c: char| c.is_ascii_alphanumeric() || c == '_';
    param.split_once('=').is_some_and(|(name, _)| {
        !name.is_empty() && name.chars().all(is_name_char) && !name.starts_with(|c: char| c.is_ascii_digit())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_may_contain_a_double_colon() {
        let split = |text: &'static str| {
            let parsed = split_params(text, 0);
            assert!(parsed.iter().all(|param| text[param.span.clone()] == param.text), "{parsed:?}");
            parsed.into_iter().map(|param| param.text).collect::<Vec<_>>()
        };
        assert_eq!(split("ip=2001:db8::50::nic=eth0"), ["ip=2001:db8::50", "nic=eth0"]);
        assert_eq!(split("options=a=b,c::1x=2"), ["options=a=b,c::1x=2"]);
        assert!(split("").is_empty());
    }
}
