//! The comparison of a node attribute with the value in a rule.

use alloc::vec::Vec;
use core::cmp::Ordering;
use serde::{Deserialize, Serialize};

/// The format in which a rule parses values that it does not compare as text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum NumberFormat {
    /// `Decimal` if either value contains a point, otherwise `Integer`.
    #[default]
    Inferred,
    /// An integer that is formed by the leading digits, so that 1.9 equals 1.
    Integer,
    /// A floating-point number.
    Decimal,
    /// A version number: 1.10 is greater than 1.9.
    Version,
}

impl NumberFormat {
    /// Compares two values as numbers. Returns `None` if either does not begin with one, or is out of range.
    pub fn compare(self, a: &str, b: &str) -> Option<Ordering> {
        match self {
            NumberFormat::Inferred if a.contains('.') || b.contains('.') => NumberFormat::Decimal.compare(a, b),
            NumberFormat::Inferred | NumberFormat::Integer => Some(parse_integer(a)?.cmp(&parse_integer(b)?)),
            NumberFormat::Decimal => parse_decimal(a)?.partial_cmp(&parse_decimal(b)?),
            NumberFormat::Version => Some(parse_version(a).cmp(&parse_version(b))),
        }
    }
}

/// Returns the length of the digits at the start of a text, with their sign.
fn signed_digits_len(text: &str) -> usize {
    let sign = usize::from(text.starts_with(['+', '-']));
    sign + text[sign..].bytes().take_while(u8::is_ascii_digit).count()
}

fn parse_integer(text: &str) -> Option<i64> {
    let text = text.trim_start();
    text[..signed_digits_len(text)].parse().ok()
}

fn parse_decimal(text: &str) -> Option<f64> {
    let text = text.trim_start();
    let mut end = signed_digits_len(text);
    if let Some(fraction) = text[end..].strip_prefix('.') {
        end += 1 + fraction.bytes().take_while(u8::is_ascii_digit).count();
    }

    let exponent = text[end..].strip_prefix(['e', 'E']).map_or(0, |rest| 1 + signed_digits_len(rest));
    text[..end + exponent].parse().or_else(|_| text[..end].parse()).ok().filter(|number: &f64| number.is_finite())
}

/// Returns the numbers of a version such as `1.10.0`, without trailing zeros. Parsing stops at the first character that
/// is neither a digit nor a dot.
fn parse_version(text: &str) -> Vec<u64> {
    let numeric = text.split(|character: char| !character.is_ascii_digit() && character != '.').next().unwrap_or("");
    let mut numbers: Vec<u64> = numeric.split('.').map(|part| part.parse().unwrap_or(0)).collect();
    while numbers.pop_if(|last| *last == 0).is_some() {}
    numbers
}
