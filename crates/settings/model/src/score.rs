//! Placement scores, with Pacemaker's notion of infinity.

use core::fmt;
use serde::{Deserialize, Serialize};

/// The magnitude at which a score is infinite: mandatory if positive, and a ban if negative.
const INFINITY: i32 = 1_000_000;

/// The strength of a preference. Scores saturate at one million, which means infinity. Minus infinity outweighs
/// everything else.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Score(i32);

impl Score {
    /// `INFINITY`, which makes a preference mandatory.
    pub const MUST: Score = Score(INFINITY);
    /// `-INFINITY`, which is a ban.
    pub const NEVER: Score = Score(-INFINITY);

    /// Creates a score, saturating at plus or minus infinity.
    pub const fn new(value: i64) -> Score {
        match value {
            1_000_000.. => Score::MUST,
            i64::MIN..=-1_000_000 => Score::NEVER,
            _ => Score(value as i32),
        }
    }

    /// Parses a score such as `100`, `-inf` or `INFINITY`, ignoring case. Returns `None` if the text is not a score.
    pub fn parse(text: &str) -> Option<Score> {
        let (negative, unsigned) = match text.as_bytes().first()? {
            b'-' => (true, &text[1..]),
            b'+' => (false, &text[1..]),
            _ => (false, text),
        };

        // Pacemaker ignores a fraction.
        let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        let whole =
            unsigned.split_once('.').filter(|(_, fraction)| is_number(fraction)).map_or(unsigned, |(whole, _)| whole);
        let value = if unsigned.eq_ignore_ascii_case("inf") || unsigned.eq_ignore_ascii_case("infinity") {
            i64::from(INFINITY)
        } else if is_number(whole) {
            whole.parse().unwrap_or(i64::MAX)
        } else {
            return None;
        };

        Some(Score::new(if negative { -value } else { value }))
    }

    /// Returns the numeric value. Infinite scores are plus or minus one million.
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
