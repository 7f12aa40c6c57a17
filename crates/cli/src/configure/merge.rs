//! What differs between two texts, and what two people changed at the same time.

use super::text::{Key, lines_of, objects, with};
use std::collections::BTreeMap;

/// One object that differs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Difference {
    pub(super) key: Key,
    pub(super) how: How,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum How {
    New,
    Gone,
    /// Names of values that differ; none: something else does.
    Changed(Vec<String>),
}

/// Every object that differs.
pub(super) fn differences(old: &str, new: &str) -> Vec<Difference> {
    let (old, new) = (objects(old), objects(new));
    let before: BTreeMap<&Key, &Vec<String>> = old.iter().map(|(key, words)| (key, words)).collect();
    let after: BTreeMap<&Key, &Vec<String>> = new.iter().map(|(key, words)| (key, words)).collect();
    let gone = old.iter().filter(|(key, _)| !after.contains_key(key));
    let gone = gone.map(|(key, _)| Difference { key: key.clone(), how: How::Gone });
    let rest = new.iter().filter_map(|(key, words)| match before.get(key) {
        None => Some(Difference { key: key.clone(), how: How::New }),
        Some(known) if *known == words => None,
        Some(known) => Some(Difference { key: key.clone(), how: How::Changed(values(known, words)) }),
    });
    rest.chain(gone).collect()
}

fn values(old: &[String], new: &[String]) -> Vec<String> {
    let only = |some: &[String], others: &[String]| -> Vec<String> {
        let names = some.iter().filter(|word| !others.contains(word)).filter_map(|word| word.split_once('='));
        names.map(|(name, _)| name.to_owned()).collect()
    };
    let mut names = only(new, old);
    names.extend(only(old, new));
    names.sort();
    names.dedup();
    names
}

/// What `ours` changed of `base`, put into `theirs`; else the objects that both changed, each in its own way.
pub(super) fn merged(base: &str, ours: &str, theirs: &str) -> Result<String, Vec<Key>> {
    let (mine, others) = (differences(base, ours), differences(base, theirs));
    let both = |one: &&Difference| {
        let same = lines_of(ours, &one.key) == lines_of(theirs, &one.key);
        !same && others.iter().any(|other| other.key == one.key)
    };
    let conflicts: Vec<Key> = mine.iter().filter(both).map(|one| one.key.clone()).collect();
    if !conflicts.is_empty() {
        return Err(conflicts);
    }
    let lines = |one: &Difference| (one.how != How::Gone).then(|| lines_of(ours, &one.key));
    let changes = mine.iter().map(|one| (one.key.clone(), lines(one))).collect();
    let order: Vec<Key> = mine.into_iter().map(|one| one.key).collect();
    Ok(with(theirs, changes, &order))
}

#[cfg(test)]
mod tests {
    use super::*;

    const BASE: &str = "primitive a Dummy params x=1\nprimitive b Dummy\nlocation l a 5: n1\n";

    /// Harm: who saves last takes back what somebody else has changed meanwhile.
    #[test]
    fn two_people_at_once_lose_nothing() {
        let ours = BASE.replace("x=1", "x=2").replace("location l a 5: n1\n", "");
        let theirs = format!("{BASE}primitive c Dummy\n");
        let merged = merged(BASE, &ours, &theirs).unwrap();
        assert_eq!(merged, "primitive a Dummy params x=2\nprimitive b Dummy\nprimitive c Dummy\n");
    }

    #[test]
    fn what_both_changed_is_named() {
        let (ours, theirs) = (BASE.replace("x=1", "x=2"), BASE.replace("x=1", "x=3"));
        assert_eq!(merged(BASE, &ours, &theirs), Err(vec!["primitive a".to_owned()]));
        assert_eq!(merged(BASE, &ours, &ours), Ok(ours.clone()));
    }

    #[test]
    fn a_difference_names_the_values() {
        let changed = differences(BASE, &BASE.replace("x=1", "x=2 y=3"));
        let how = How::Changed(vec!["x".to_owned(), "y".to_owned()]);
        assert_eq!(changed, [Difference { key: "primitive a".to_owned(), how }]);
    }
}
