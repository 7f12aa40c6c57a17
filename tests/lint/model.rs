//! Keeps each rule of the resource model in one place.

use crate::source::{
    assert_no_violations, extract_code, find_word, line_of, literal_ranges, next_block, read, rust_files, test_ranges,
};

/// The directories in which an `@` can only belong to the id of a clone instance. Others also handle systemd units and URLs.
const DIRECTORIES_WITHOUT_AT_SIGNS: [&str; 2] = ["crates/settings/model/", "crates/core/"];

/// A source file of the product.
struct SourceFile {
    path: String,
    text: String,
    /// The text with comments and literals blanked.
    code: String,
}

impl SourceFile {
    /// Returns a violation for each position that is outside the file's tests.
    fn violations_at(&self, positions: impl Iterator<Item = usize>, remedy: &str) -> Vec<String> {
        let tests = test_ranges(&self.path, &self.code);
        let in_product = positions.filter(|at| !tests.iter().any(|part| part.contains(at)));
        in_product.map(|at| format!("{}:{}: {remedy}", self.path, line_of(&self.code, at))).collect()
    }
}

/// Checks the product's sources, apart from those below the paths in `owners`. The simulator is left out, because it
/// plays the agents and checks the product independently.
fn check_product_sources(owners: &[&str], find: impl Fn(&SourceFile) -> Vec<String>) {
    let paths = rust_files();
    let is_below =
        |path: &str, owner: &str| path.strip_prefix("crates/").is_some_and(|relative| relative.starts_with(owner));
    assert!(owners.iter().all(|owner| paths.iter().any(|path| is_below(path, owner))), "{owners:?} has moved");

    let is_product = |path: &String| is_below(path, "") && path.contains("/src/") && !path.ends_with("/tests.rs");
    let others = paths.into_iter().filter(is_product);
    let others = others.filter(|path| !owners.iter().chain(&["sim/"]).any(|owner| is_below(path, owner)));
    let sources =
        others.map(|path| (read(&path), path)).map(|(text, path)| SourceFile { code: extract_code(&text), path, text });
    assert_no_violations(sources.flat_map(|source| find(&source)).collect());
}

#[test]
fn one_module_encodes_clone_instances() {
    check_product_sources(&["settings/types/src/instance"], |source| {
        let is_strict = DIRECTORIES_WITHOUT_AT_SIGNS.iter().any(|directory| source.path.starts_with(directory));
        let encodes = |literal: &str| {
            ["CRM_meta", ":promoted"].iter().any(|marker| literal.contains(marker))
                || (is_strict && literal.contains('@'))
        };
        let found = literal_ranges(&source.text).into_iter().filter(|range| encodes(&source.text[range.clone()]));
        source.violations_at(found.map(|range| range.start), "use `Instance` or `instance::arguments` of hearth_types")
    });
}

/// Order constraints are expanded in one place. The crm parser is exempt, because it inspects the constraints as
/// written to produce diagnostics.
#[test]
fn one_function_expands_orders() {
    check_product_sources(
        &["settings/model/src/ordered.rs", "settings/model/src/model.rs", "settings/crm/"],
        |source| {
            let found = source.code.match_indices("Constraint::Order(").map(|(at, _)| at);
            let reads_fields = |at: &usize| !source.code[*at..].starts_with("Constraint::Order(_)");
            source.violations_at(found.filter(reads_fields), "use `ordered_pairs`")
        },
    );
}

/// A struct must hold the whole `CompiledModel`, and not only its `Rules`. The serialised forms of earlier releases are
/// exempt.
#[test]
fn the_parts_of_the_model_stay_together() {
    let owners = [
        "settings/model/",
        "settings/config/src/value/recorded.rs",
        "core/controller/src/report/answers.rs",
        "core/forecast/src/dry_run/mod.rs",
    ];
    check_product_sources(&owners, |source| {
        let has_rules = |at: &usize| find_word(&source.code[next_block(&source.code, *at)], "Rules").next().is_some();
        source.violations_at(find_word(&source.code, "struct").filter(has_rules), "hold a `CompiledModel`")
    });
}

/// Harm: one part of a node follows the agreed model while another follows the local files.
#[test]
fn one_function_falls_back_to_the_local_model() {
    let code = extract_code(&read("crates/core/controller/src/cluster/graph.rs"));
    assert_eq!(code.matches("AgreedGraph::model").count() + code.matches(".model()").count(), 1);
}

/// Harm: a misspelled state compiles, and never matches.
#[test]
fn states_are_not_compared_with_strings() {
    // The states in `agents` are those of systemd units.
    check_product_sources(&["system/agents/"], |source| {
        let is_compared = |(at, field): &(usize, &str)| {
            let before = source.text[..*at].rsplit('\n').next().unwrap_or_default();
            let after = &source.text[at + field.len()..];
            let is_matched =
                after.starts_with(".as_str()") && (before.contains("match ") || before.contains("matches!("));
            is_matched || after.starts_with(" == \"") || after.starts_with(" != \"")
        };

        let fields = [".state", ".health"].into_iter().flat_map(|field| source.code.match_indices(field));
        source.violations_at(fields.filter(is_compared).map(|(at, _)| at), "use a variant of the state's enum")
    });
}
