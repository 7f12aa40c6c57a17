//! Compares two versions of resources.crm, and merges concurrent changes.

use super::text::{ObjectKey, object_lines, parse_objects, replace_objects};
use std::collections::BTreeMap;
use std::fmt;

/// An object of resources.crm that differs between two versions of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ObjectDifference {
    pub(super) key: ObjectKey,
    pub(super) kind: DifferenceKind,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum DifferenceKind {
    New,
    Removed,
    /// The object was changed. Holds the names of the options whose values differ, and is empty if the change affects
    /// no option.
    Changed(Vec<String>),
}

impl fmt::Display for ObjectDifference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = &self.key;
        match &self.kind {
            DifferenceKind::New => write!(f, "{key} is new"),
            DifferenceKind::Removed => write!(f, "{key} is removed"),
            DifferenceKind::Changed(names) if names.is_empty() => write!(f, "{key} is changed"),
            DifferenceKind::Changed(names) => write!(f, "{key} ({})", names.join(", ")),
        }
    }
}

/// Returns every object that was added, changed or removed.
pub(super) fn diff_objects(old: &str, new: &str) -> Vec<ObjectDifference> {
    let (old, new) = (parse_objects(old), parse_objects(new));
    let before: BTreeMap<&ObjectKey, &Vec<String>> = old.iter().map(|(key, tokens)| (key, tokens)).collect();
    let after: BTreeMap<&ObjectKey, &Vec<String>> = new.iter().map(|(key, tokens)| (key, tokens)).collect();

    let removed = old.iter().filter(|(key, _)| !after.contains_key(key));
    let removed = removed.map(|(key, _)| ObjectDifference { key: key.clone(), kind: DifferenceKind::Removed });
    let added_or_changed = new.iter().filter_map(|(key, tokens)| match before.get(key) {
        None => Some(ObjectDifference { key: key.clone(), kind: DifferenceKind::New }),
        Some(old_tokens) if *old_tokens == tokens => None,
        Some(old_tokens) => Some(ObjectDifference {
            key: key.clone(),
            kind: DifferenceKind::Changed(changed_option_names(old_tokens, tokens)),
        }),
    });
    added_or_changed.chain(removed).collect()
}

fn changed_option_names(old: &[String], new: &[String]) -> Vec<String> {
    let names_only_in = |tokens: &[String], others: &[String]| -> Vec<String> {
        let names = tokens.iter().filter(|token| !others.contains(token)).filter_map(|token| token.split_once('='));
        names.map(|(name, _)| name.to_owned()).collect()
    };
    let mut names = names_only_in(new, old);
    names.extend(names_only_in(old, new));
    names.sort();
    names.dedup();
    names
}

/// Applies the changes from `base` to `ours` to the text `theirs`. Fails with the objects that both sides have changed
/// differently.
pub(super) fn three_way_merge(base: &str, ours: &str, theirs: &str) -> Result<String, Vec<ObjectKey>> {
    let (our_changes, their_changes) = (diff_objects(base, ours), diff_objects(base, theirs));

    let is_conflict = |change: &&ObjectDifference| {
        let same = object_lines(ours, &change.key) == object_lines(theirs, &change.key);
        !same && their_changes.iter().any(|other| other.key == change.key)
    };
    let conflicts: Vec<ObjectKey> = our_changes.iter().filter(is_conflict).map(|change| change.key.clone()).collect();
    if !conflicts.is_empty() {
        return Err(conflicts);
    }

    let lines =
        |change: &ObjectDifference| (change.kind != DifferenceKind::Removed).then(|| object_lines(ours, &change.key));
    let changes = our_changes.iter().map(|change| (change.key.clone(), lines(change))).collect();
    let order: Vec<ObjectKey> = our_changes.into_iter().map(|change| change.key).collect();
    Ok(replace_objects(theirs, changes, &order))
}

#[cfg(test)]
mod tests {
    use super::*;

    const BASE_CRM: &str = "primitive a Dummy params x=1\nprimitive b Dummy\nlocation l a 5: n1\n";

    /// Guards against the operator who saves last undoing a change that another operator has made in the meantime.
    #[test]
    fn concurrent_changes_are_both_kept() {
        let ours = BASE_CRM.replace("x=1", "x=2").replace("location l a 5: n1\n", "");
        let theirs = format!("{BASE_CRM}primitive c Dummy\n");
        let merged = three_way_merge(BASE_CRM, &ours, &theirs).unwrap();
        assert_eq!(merged, "primitive a Dummy params x=2\nprimitive b Dummy\nprimitive c Dummy\n");
    }

    #[test]
    fn conflicting_objects_are_reported() {
        let (ours, theirs) = (BASE_CRM.replace("x=1", "x=2"), BASE_CRM.replace("x=1", "x=3"));
        assert_eq!(three_way_merge(BASE_CRM, &ours, &theirs), Err(vec!["primitive a".to_owned()]));
        assert_eq!(three_way_merge(BASE_CRM, &ours, &ours), Ok(ours.clone()));
    }

    #[test]
    fn a_difference_lists_the_changed_options() {
        let changed = diff_objects(BASE_CRM, &BASE_CRM.replace("x=1", "x=2 y=3"));
        let kind = DifferenceKind::Changed(vec!["x".to_owned(), "y".to_owned()]);
        assert_eq!(changed, [ObjectDifference { key: "primitive a".to_owned(), kind }]);
    }
}
