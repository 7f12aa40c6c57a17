//! The lines of ha.cf that differ between nodes on purpose, and how a change on one node reaches the file of another.
//!
//! A line is *node-specific* if its directive may differ between nodes, and the other node's file lacks the line. Such
//! a line is neither copied nor overwritten, and an edit of it stays on its node. All other lines follow the change.

use crate::ha_cf::{Directive, Scope, find_directive};
use crate::lex::{strip_comment, words};
use crate::quotes::split_quoted_words;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// A change from one text of ha.cf to another, both as one node has them.
#[derive(Clone, Copy, Debug)]
pub struct HaCfChange<'a> {
    /// The text before the change.
    pub old: &'a str,
    /// The text after the change.
    pub new: &'a str,
}

impl HaCfChange<'_> {
    /// Returns the text that a node whose ha.cf is `other` should have after the change. That is the new text itself,
    /// unless the two nodes have node-specific lines.
    pub fn apply_to(&self, other: &str) -> String {
        let [old, new, theirs] = [self.old, self.new, other].map(split_lines);
        let specific = SpecificLines::find(&old, &new, &theirs);
        if specific.pairs.is_empty() && specific.ours.iter().chain(&specific.theirs).all(|line| line.is_comment()) {
            return self.new.into();
        }

        let edits = find_edits(&old, &new);
        let mut merged: Vec<&Line<'_>> = Vec::new();
        for line in &new {
            let original = edits.iter().find(|(_, edited)| *edited == line).map_or(line, |(original, _)| original);
            if let Some(same) = theirs.iter().find(|same| *same == line) {
                // Their spelling and comment stay, unless the change has touched the line.
                merged.push(if old.iter().any(|old| old.text == line.text) { same } else { line });
            } else if let Some((_, counterpart)) = specific.pairs.iter().find(|(ours, _)| *ours == original) {
                merged.push(counterpart);
            } else if !specific.ours.contains(&original) && !specific.theirs.iter().any(|kept| kept.excludes(line)) {
                merged.push(line);
            }
        }

        let mut position = 0;
        for line in theirs.iter().filter(|line| !line.words.is_empty()) {
            if specific.theirs.contains(&line) {
                merged.insert(position, line);
                position += 1;
            } else if let Some(index) = merged.iter().position(|merged| *merged == line) {
                position = index + 1;
            }
        }

        if self.old == self.new && settings(merged.iter().copied()) == settings(theirs.iter()) {
            return other.into();
        }
        merged.iter().map(|line| format!("{}\n", line.text)).collect()
    }
}

/// Returns the directives of the lines that only one of two files has, in alphabetical order.
pub fn differing_directives(a: &str, b: &str) -> Vec<&'static str> {
    let (a, b) = (split_lines(a), split_lines(b));
    let differing = a.iter().chain(&b).filter(|line| !a.contains(line) || !b.contains(line));
    let directives: alloc::collections::BTreeSet<_> = differing.filter_map(|line| line.directive).collect();
    directives.into_iter().collect()
}

/// A line of ha.cf. Two lines are equal if they differ only in spacing, the case of the directive, or a trailing comment.
#[derive(Debug)]
struct Line<'a> {
    /// The line as it is written, without the line feed.
    text: &'a str,
    directive: Option<&'static str>,
    /// The values of the directive, or all words of a line that has none.
    words: Vec<&'a str>,
}

impl PartialEq for Line<'_> {
    fn eq(&self, other: &Self) -> bool {
        (self.directive, &self.words) == (other.directive, &other.words)
    }
}

impl Line<'_> {
    fn is_comment(&self) -> bool {
        self.text.trim_start().starts_with('#')
    }

    fn entry(&self) -> Option<&'static Directive> {
        self.directive.and_then(find_directive)
    }

    fn scope(&self) -> Option<&'static Scope> {
        self.entry().map(|entry| &entry.scope)
    }

    /// Returns true if both lines could be the same setting as two nodes write it.
    fn is_counterpart_of(&self, other: &Line<'_>) -> bool {
        self.directive == other.directive
            && match self.directive {
                Some("stonith" | "stonith_host" | "respawn") => true,
                Some("mcast" | "mcast6") => self.words.get(1..3) == other.words.get(1..3),
                _ => self.words.len() == other.words.len(),
            }
    }

    /// Returns true if a file cannot have both lines.
    fn excludes(&self, other: &Line<'_>) -> bool {
        self.directive == other.directive && self.entry().is_some_and(|entry| !entry.is_repeatable)
    }

    /// Returns true if this line can be an edited form of `old`. A `ucast` line with another interface and another peer
    /// is a new heartbeat path instead, and an `env` line with another name is a new variable.
    fn can_be_edit_of(&self, old: &Line<'_>) -> bool {
        let shares_word = || self.words.iter().zip(&old.words).any(|(a, b)| a.split('=').next() == b.split('=').next());
        self.directive.is_some()
            && self.directive == old.directive
            && (!matches!(self.directive, Some("ucast" | "ucast6" | "env")) || shares_word())
    }
}

/// The node-specific lines of the node that has made a change (ours) and of another node (theirs).
struct SpecificLines<'a> {
    /// Our lines of [`Scope::Paired`], each with its counterpart in their file.
    pairs: Vec<(&'a Line<'a>, &'a Line<'a>)>,
    /// Our comments and lines of [`Scope::Local`].
    ours: Vec<&'a Line<'a>>,
    /// Their comments and lines of [`Scope::Local`].
    theirs: Vec<&'a Line<'a>>,
}

impl<'a> SpecificLines<'a> {
    fn find(old: &'a [Line<'a>], new: &[Line<'_>], other: &'a [Line<'a>]) -> SpecificLines<'a> {
        let mut ours: Vec<_> = old.iter().filter(|line| !other.contains(line)).collect();
        // A line that the change adds to our file is no longer specific to theirs.
        let mut theirs: Vec<_> = other.iter().filter(|line| !old.contains(line) && !new.contains(line)).collect();

        let pairs =
            pair_lines(&ours, &theirs, |a, b| matches!(a.scope(), Some(Scope::Paired)) && a.is_counterpart_of(b));
        for lines in [&mut ours, &mut theirs] {
            lines.retain(|line| line.is_comment() || matches!(line.scope(), Some(Scope::Local)));
        }
        SpecificLines { pairs, ours, theirs }
    }
}

fn split_lines(text: &str) -> Vec<Line<'_>> {
    let parse = |text| {
        let tokens = words(strip_comment(text), 0, true);
        let entry = tokens.first().and_then(|word| find_directive(word.text));
        let directive = entry.map(|entry| entry.name);
        let tokens = match entry {
            // A quoted password may contain `#`.
            Some(entry) if entry.has_quoted_values => split_quoted_words(text, 0),
            Some(_) => tokens,
            None => words(text, 0, false),
        };
        Line { text, directive, words: tokens.iter().skip(directive.iter().len()).map(|word| word.text).collect() }
    };
    text.split_terminator('\n').map(parse).collect()
}

/// Returns each line that the change has edited, with its new form.
fn find_edits<'a>(old: &'a [Line<'a>], new: &'a [Line<'a>]) -> Vec<(&'a Line<'a>, &'a Line<'a>)> {
    let removed: Vec<_> = old.iter().filter(|line| !new.contains(line)).collect();
    let added: Vec<_> = new.iter().filter(|line| !old.contains(line)).collect();
    pair_lines(&removed, &added, |removed, added| added.can_be_edit_of(removed))
}

/// Pairs lines that `fit` in the order of their files, but first those that have the same first value.
fn pair_lines<'a>(
    left: &[&'a Line<'a>],
    right: &[&'a Line<'a>],
    fit: impl Fn(&Line<'_>, &Line<'_>) -> bool,
) -> Vec<(&'a Line<'a>, &'a Line<'a>)> {
    let (mut left, mut right, mut pairs) = (left.to_vec(), right.to_vec(), Vec::new());
    for needs_same_value in [true, false] {
        left.retain(|a| {
            let is_match = |b: &&Line<'_>| fit(a, b) && (!needs_same_value || a.words.first() == b.words.first());
            let Some(index) = right.iter().position(is_match) else { return true };
            pairs.push((*a, right.remove(index)));
            false
        });
    }
    pairs
}

/// Returns the lines that have a directive, grouped by it.
fn settings<'a>(lines: impl Iterator<Item = &'a Line<'a>>) -> Vec<&'a Line<'a>> {
    let mut lines: Vec<_> = lines.filter(|line| line.directive.is_some()).collect();
    lines.sort_by_key(|line| line.directive);
    lines
}
