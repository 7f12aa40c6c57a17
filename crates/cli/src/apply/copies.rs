//! Describes what a change does to the scripts and other files that the configuration refers to.

use hearth_control::{ConfigFiles, FileCheck};
use std::collections::BTreeMap;

/// The result of checking a change on each online node.
type NodeFileChecks<'a> = [(&'a str, FileCheck)];

/// Maps each file path to the nodes on which it occurs. `paths` extracts the paths from the check result of one node.
fn nodes_by_path<'a>(
    checks: &'a NodeFileChecks<'a>,
    paths: fn(&FileCheck) -> Vec<&String>,
) -> BTreeMap<&'a str, Vec<&'a str>> {
    let mut nodes: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (node, check) in checks {
        paths(check).into_iter().for_each(|path| nodes.entry(path).or_default().push(node));
    }
    nodes
}

/// Returns the path of each file that will be written on some node, with a line that describes the copy. The `offline`
/// nodes will get the files that were edited.
pub(super) fn planned_copies(
    files: &ConfigFiles,
    checks: &NodeFileChecks<'_>,
    offline: &[String],
) -> Vec<(String, String)> {
    let mut nodes = nodes_by_path(checks, |check| check.copies.keys().collect());
    for (path, _) in files.referenced.iter().filter(|(_, file)| file.is_edited && !offline.is_empty()) {
        nodes.entry(path).or_default().extend(offline.iter().map(String::as_str));
    }
    nodes.into_iter().map(|(path, nodes)| (path.to_owned(), format!("{path} to {}", nodes.join(", ")))).collect()
}

/// Returns a note for each referenced file that has different contents on some node and will not be overwritten there.
pub(super) fn kept_file_notes(checks: &NodeFileChecks<'_>) -> Vec<String> {
    let note = |(path, nodes): (&str, Vec<&str>)| {
        format!("{path} differs on {}, and is kept; to replace it, delete it there", nodes.join(", "))
    };
    nodes_by_path(checks, |check| check.differing.iter().collect()).into_iter().map(note).collect()
}

/// Adds the old contents of the referenced files that the change will overwrite to `before`, so that a revert or
/// rollback can restore them.
pub(super) fn with_replaced_contents(mut before: ConfigFiles, checks: &NodeFileChecks<'_>) -> ConfigFiles {
    let replaced = checks.iter().flat_map(|(_, check)| &check.copies);
    before.referenced.extend(replaced.filter_map(|(path, old)| Some((path.clone(), old.clone()?))));
    before
}
