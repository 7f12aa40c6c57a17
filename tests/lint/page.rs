//! Compares the generated parts of the manual with their sources. `UPDATE_GOLDEN=1` rewrites them.

use crate::root;
use crate::source::read;
use std::sync::Mutex;

/// Serialises the tests that rewrite different sections of one page.
static PAGES: Mutex<()> = Mutex::new(());

/// Checks that the section `## heading` of a page ends with `generated`. The text before the first line that begins
/// with `first` is written by hand.
pub fn update_section(path: &str, heading: &str, first: &str, generated: &str) {
    let _guard = PAGES.lock();
    let mut page = read(path);
    let find = |text: &str, from: usize| page[from..].find(text).map(|at| from + at);
    let section = find(&format!("\n## {heading}\n"), 0).unwrap_or_else(|| panic!("{path} has no section {heading}"));
    let end = find("\n## ", section + 1).unwrap_or(page.len());
    let start = find(&format!("\n{first}"), section).map_or(end, |at| end.min(at + 1));

    if page[start..end] != *generated {
        let is_update = std::env::var_os("UPDATE_GOLDEN").is_some();
        assert!(is_update, "{path}: the section {heading} differs from the code. UPDATE_GOLDEN=1 rewrites it");
        page.replace_range(start..end, generated);
        std::fs::write(root().join(path), page).unwrap();
    }
}

/// Returns the list items in the comment at the start of `source`, each on one line. `prefix` begins each comment line.
pub fn doc_list(source: &str, prefix: &str) -> Vec<String> {
    let mut items = Vec::<String>::new();
    for line in source.lines().map_while(|line| line.trim_start().strip_prefix(prefix)) {
        match (line.strip_prefix(" * "), items.last_mut()) {
            (Some(text), _) => items.push(text.to_owned()),
            (None, Some(item)) if line.starts_with("   ") => item.push_str(&line[2..]),
            _ => {}
        }
    }
    items
}
