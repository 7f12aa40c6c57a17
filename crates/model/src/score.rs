//! Scores as Pacemaker adds them up.

use core::fmt;
use serde::{Deserialize, Serialize};

/// Infinite: must, or with a minus never.
const INFINITY: i32 = 1_000_000;

/// How much something is wished for. It ends at one million, which is infinite; minus infinity wins over everything.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Score(i32);

impl Score {
    /// Must.
    pub const MUST: Score = Score(INFINITY);
    /// Never.
    pub const NEVER: Score = Score(-INFINITY);

    /// The score of that number, at most infinite.
    pub const fn new(value: i64) -> Score {
        match value {
            1_000_000.. => Score::MUST,
            i64::MIN..=-1_000_000 => Score::NEVER,
            _ => Score(value as i32),
        }
    }

    /// Reads `100`, `-inf`, `INFINITY` and the like, in any case; none: no score.
    pub fn parse(text: &str) -> Option<Score> {
        let (negative, bare) = match text.as_bytes().first()? {
            b'-' => (true, &text[1..]),
            b'+' => (false, &text[1..]),
            _ => (false, text),
        };
        // Pacemaker ignores a fraction.
        let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        let whole = bare.split_once('.').filter(|(_, fraction)| is_number(fraction)).map_or(bare, |(whole, _)| whole);
        let value = if bare.eq_ignore_ascii_case("inf") || bare.eq_ignore_ascii_case("infinity") {
            i64::from(INFINITY)
        } else if is_number(whole) {
            whole.parse().unwrap_or(i64::MAX)
        } else {
            return None;
        };
        Some(Score::new(if negative { -value } else { value }))
    }

    /// As a number, infinite ones as plus or minus one million.
    pub const fn value(self) -> i32 {
        self.0
    }
}

impl fmt::Display for Score {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            INFINITY => f.pad("inf"),
            -1_000_000 => f.pad("-inf"),
            number => fmt::Display::fmt(&number, f),
        }
    }
}
