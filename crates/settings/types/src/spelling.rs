//! Suggests corrections for mistyped names.

use alloc::vec::Vec;

/// The length in bytes above which a word is not considered a mistyped name.
const MAX_WORD_LEN: usize = 64;

/// Returns the name that is closest to `word`, if it is close enough for `word` to be a typo. Differences in case do
/// not count as edits.
pub fn closest_match<'a>(word: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    if word.len() > MAX_WORD_LEN {
        return None;
    }

    let max_distance = (word.chars().count() / 3).clamp(1, 3);
    let lowercase = word.to_lowercase();
    // A character has at most four bytes, so names whose length differs by more than this cannot match.
    let candidates = names.filter(|name| *name != word && name.len().abs_diff(word.len()) <= 4 * max_distance);
    let candidates = candidates
        .map(|name| (edit_distance(&lowercase, &name.to_lowercase()), name))
        .filter(|(distance, _)| *distance <= max_distance);
    candidates.min_by_key(|(distance, _)| *distance).map(|(_, name)| name)
}

/// Returns the optimal string alignment distance, which counts insertions, deletions, substitutions and swaps of
/// adjacent characters.
pub fn edit_distance(a: &str, b: &str) -> usize {
    let (a, b): (Vec<char>, Vec<char>) = (a.chars().collect(), b.chars().collect());
    let mut rows = alloc::vec![(0..=b.len()).collect::<Vec<usize>>()];

    for i in 1..=a.len() {
        let mut row = alloc::vec![i];
        for j in 1..=b.len() {
            let substitution_cost = usize::from(a[i - 1] != b[j - 1]);
            let mut best = (rows[i - 1][j] + 1).min(row[j - 1] + 1).min(rows[i - 1][j - 1] + substitution_cost);
            if i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1] {
                best = best.min(rows[i - 2][j - 2] + 1);
            }
            row.push(best);
        }
        rows.push(row);
    }

    rows[a.len()][b.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typos_are_corrected_but_unrelated_words_are_not() {
        let names = || ["keepalive", "deadtime", "warntime", "node"].into_iter();
        for (word, expected) in
            [("keepalvie", Some("keepalive")), ("Deadtim", Some("deadtime")), ("nod", Some("node")), ("apache", None)]
        {
            assert_eq!(closest_match(word, names()), expected, "{word}");
        }
        assert_eq!((edit_distance("ab", "ba"), edit_distance("", "abc"), edit_distance("größe", "grösse")), (1, 3, 2));
    }
}
