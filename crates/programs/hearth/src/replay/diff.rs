//! Computes the differences between two JSON states of a node.

use serde_json::Value;

/// Returns up to `max_lines` lines of the form `path: before -> after`, ordered by path, and the number of omitted
/// lines.
pub(crate) fn diff_lines(before: &Value, after: &Value, max_lines: usize) -> (Vec<String>, usize) {
    let mut changes = Vec::new();
    collect_changes(&mut String::new(), before, after, &mut changes);
    let omitted = changes.len().saturating_sub(max_lines);
    changes.truncate(max_lines);
    (changes, omitted)
}

/// Returns the value at a dot-separated `path`. An empty path selects the whole state.
pub(crate) fn value_at<'a>(state: &'a Value, path: &str) -> Option<&'a Value> {
    path.split('.').filter(|part| !part.is_empty()).try_fold(state, |value, part| match value {
        Value::Array(list) => list.get(part.parse::<usize>().ok()?),
        value => value.get(part),
    })
}

fn collect_changes(path: &mut String, before: &Value, after: &Value, changes: &mut Vec<String>) {
    if before == after {
        return;
    }

    let parent_len = path.len();
    let mut compare_child = |name: &str, old_value: Option<&Value>, new_value: Option<&Value>| {
        if !path.is_empty() {
            path.push('.');
        }
        path.push_str(name);
        match (old_value, new_value) {
            (Some(old_value), Some(new_value)) => collect_changes(path, old_value, new_value, changes),
            (None, Some(new)) => changes.push(format!("{path}: new: {}", abbreviate(new))),
            (Some(old), None) => changes.push(format!("{path}: removed: {}", abbreviate(old))),
            (None, None) => {}
        }
        path.truncate(parent_len);
    };

    match (before, after) {
        (Value::Object(old_items), Value::Object(new_items)) => {
            let added = new_items.keys().filter(|name| !old_items.contains_key(*name));
            for name in old_items.keys().chain(added) {
                compare_child(name, old_items.get(name), new_items.get(name));
            }
        }
        (Value::Array(old_items), Value::Array(new_items)) => {
            let (prefix_len, removed) = prefix_and_removed(old_items, new_items);
            for index in prefix_len..prefix_len + removed {
                compare_child(&index.to_string(), old_items.get(index), None);
            }

            // Skip the common suffix, and compare the remaining elements pairwise.
            let (mut old_end, mut new_end) = (old_items.len(), new_items.len());
            while old_end > prefix_len + removed
                && new_end > prefix_len
                && old_items[old_end - 1] == new_items[new_end - 1]
            {
                (old_end, new_end) = (old_end - 1, new_end - 1);
            }
            for index in 0..(old_end - prefix_len - removed).max(new_end - prefix_len) {
                let (old, new) = (
                    old_items[..old_end].get(prefix_len + removed + index),
                    new_items[..new_end].get(prefix_len + index),
                );
                if old != new {
                    compare_child(&(prefix_len + index).to_string(), old, new);
                }
            }
        }
        _ => changes.push(format!("{path}: {} -> {}", abbreviate(before), abbreviate(after))),
    }
}

/// Returns the length of the common prefix of two lists, and the number of elements that were removed directly after
/// it.
///
/// This lets a queue be reported as removals and additions, instead of a change at every index.
fn prefix_and_removed(old_items: &[Value], new_items: &[Value]) -> (usize, usize) {
    let prefix_len = old_items.iter().zip(new_items).take_while(|(old, new)| old == new).count();
    let (old_items, new_items) = (&old_items[prefix_len..], &new_items[prefix_len..]);
    let removed = (1..old_items.len()).find(|removed| new_items.starts_with(&old_items[*removed..]));
    (prefix_len, removed.unwrap_or(0))
}

/// Formats a value as JSON, truncated to about one line.
fn abbreviate(value: &Value) -> String {
    const MAX_CHARS: usize = 160;
    let text = value.to_string();
    match text.char_indices().nth(MAX_CHARS) {
        Some((end, _)) => format!("{} ...", &text[..end]),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn changes_additions_and_removals_are_reported_by_path() {
        let before = json!({"a": {"x": 1, "y": [1, 2]}, "b": "same", "c": null});
        let after = json!({"a": {"x": 2, "y": [1]}, "b": "same", "d": [true]});
        let (lines, omitted) = diff_lines(&before, &after, 3);
        assert_eq!(lines, ["a.x: 1 -> 2", "a.y.1: removed: 2", "c: removed: null"]);
        assert_eq!(omitted, 1);
        assert_eq!(value_at(&after, "d.0"), Some(&json!(true)));
    }

    #[test]
    fn queue_is_reported_as_removals_and_additions() {
        let diff = |before: Value, after: Value| diff_lines(&before, &after, 9).0;
        assert_eq!(diff(json!([1, 2, 3, 4]), json!([3, 4, 5])), ["0: removed: 1", "1: removed: 2", "2: new: 5"]);
        assert_eq!(diff(json!([7, 1, 2, 3]), json!([7, 2, 3])), ["1: removed: 1"]);
        assert_eq!(diff(json!([1, 2, 3]), json!([1, 9, 2, 3])), ["1: new: 9"]);
        assert_eq!(diff(json!([1, 2, 3]), json!([1, 8, 3])), ["1: 2 -> 8"]);
        assert_eq!(diff(json!([1, 2]), json!([])), ["0: removed: 1", "1: removed: 2"]);
        assert_eq!(diff(json!([]), json!([1])), ["0: new: 1"]);
        assert_eq!(diff(json!([5, 1, 1]), json!([1, 1, 5])), ["0: removed: 5", "2: new: 5"]);
    }
}
