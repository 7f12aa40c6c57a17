//! Enforces the rule of each directory of `crates`, which its README states, and checks the manifests.

use crate::source::{assert_no_violations, extract_code, files, find_word, line_of, read, rust_files, test_ranges};
use std::collections::{BTreeMap, BTreeSet};

/// The part of the standard library that the crates of a directory may use.
#[derive(Clone, Copy, PartialEq)]
enum Access {
    /// Nothing: they do not use the standard library.
    None,
    /// The parts of the standard library that give the same outputs for the same inputs.
    Deterministic,
    Any,
}

/// The directories of `crates`, each with its access and the directories whose crates it may use.
const GROUPS: &[(&str, Access, &[&str])] = &[
    ("settings", Access::None, &["settings"]),
    ("core", Access::Deterministic, &["settings", "core"]),
    ("system", Access::Any, &["settings", "core", "system"]),
    ("programs", Access::Any, &["settings", "core", "system", "programs"]),
    ("sim", Access::Deterministic, &["settings", "core"]),
];

const NONDETERMINISTIC_WORDS: &[&str] = &[
    "HashMap",
    "HashSet",
    "SystemTime",
    "Instant",
    "RandomState",
    "TcpStream",
    "UdpSocket",
    "std::env",
    "std::fs",
    "std::os",
    "std::process",
    "std::thread",
];

fn crate_manifests() -> Vec<String> {
    files().into_iter().filter(|path| path.starts_with("crates/") && path.ends_with("/Cargo.toml")).collect()
}

/// Returns the entry of [`GROUPS`] for a path that contains `crates/`.
fn group_of(path: &str) -> (&'static str, Access, &'static [&'static str]) {
    let name = path.split_once("crates/").and_then(|(_, tail)| tail.split(['/', '"']).next());
    *GROUPS.iter().find(|(group, ..)| Some(*group) == name).unwrap_or_else(|| panic!("{path} is in no known directory"))
}

/// Returns the names of a manifest's dependencies by section (`dependencies`, `dev-dependencies`,
/// `workspace.dependencies` ...).
fn dependencies(manifest: &str) -> BTreeMap<String, BTreeSet<String>> {
    let (mut section, mut found) = (String::new(), BTreeMap::<String, BTreeSet<String>>::new());
    for line in manifest.lines() {
        let line = line.trim();
        if let Some(name) = line.strip_prefix('[') {
            section = name.trim_matches(['[', ']']).to_owned();
        } else if let Some((name, _)) = line.split_once(['=', '.']).filter(|_| !line.starts_with('#'))
            && section.ends_with("dependencies")
        {
            found.entry(section.clone()).or_default().insert(name.trim().trim_matches('"').to_owned());
        }
    }
    found
}

#[test]
fn crates_use_only_the_directories_before_theirs() {
    let (workspace, mut violations) = (read("Cargo.toml"), Vec::new());
    for path in crate_manifests() {
        let (group, _, allowed) = group_of(&path);
        let used = dependencies(&read(&path)).remove("dependencies").unwrap_or_default();
        for name in used.iter().filter(|name| name.starts_with("hearth-")) {
            let declaration = workspace.lines().find(|line| line.starts_with(&format!("{name} = ")));
            let (other, ..) = group_of(declaration.expect("a crate of the workspace"));
            if !allowed.contains(&other) {
                violations.push(format!("{path}: crates/{group}/README.md does not allow {name}, which is in {other}"));
            }
        }
    }
    assert_no_violations(violations);
}

/// The compiler ensures that a crate with `no_std` and without `extern crate std` cannot use the standard library.
#[test]
fn settings_and_the_core_perform_no_io() {
    let (sources, mut violations) = (rust_files(), Vec::new());
    for manifest in crate_manifests() {
        let (directory, (_, access, _)) = (manifest.replace("Cargo.toml", "src/"), group_of(&manifest));
        if access == Access::Any {
            continue;
        }

        let root = extract_code(&read(&format!("{directory}lib.rs")));
        let is_no_std = root.contains("#![no_std]");
        if access == Access::None && !is_no_std {
            violations.push(format!("{directory}lib.rs: #![no_std] is missing"));
        }
        if !root.contains("#![forbid(unsafe_code)]") {
            violations.push(format!("{directory}lib.rs: #![forbid(unsafe_code)] is missing"));
        }

        for path in sources.iter().filter(|path| path.starts_with(&directory)) {
            let code = extract_code(&read(path));
            let tests = test_ranges(path, &code);
            for word in NONDETERMINISTIC_WORDS.iter().chain(is_no_std.then_some(&"std")) {
                for at in find_word(&code, word).filter(|at| !tests.iter().any(|part| part.contains(at))) {
                    violations.push(format!(
                        "{path}:{}: {word}: the same inputs must give the same outputs",
                        line_of(&code, at)
                    ));
                }
            }
        }
    }
    assert_no_violations(violations);
}

#[test]
fn every_dependency_is_justified_in_the_design() {
    let text = read("docs/internals/design.md");
    let reasons: BTreeSet<String> = text
        .lines()
        .filter_map(|line| line.strip_prefix("| ")?.split('|').next())
        .flat_map(|cell| cell.split(',').map(|name| name.trim().to_owned()).collect::<Vec<_>>())
        .collect();

    let sections = dependencies(&read("Cargo.toml"));
    let used = sections["workspace.dependencies"].iter().filter(|name| !name.starts_with("hearth-"));
    let unjustified = used.filter(|name| !reasons.contains(*name));
    assert_no_violations(
        unjustified.map(|name| format!("Cargo.toml: {name} has no reason in docs/internals/design.md")).collect(),
    );
}

#[test]
fn every_dependency_is_used() {
    let (mut violations, mut required) = (Vec::new(), BTreeSet::new());
    let all = rust_files();
    for path in crate_manifests().into_iter().chain(["Cargo.toml".to_owned()]) {
        let directories = match path.trim_end_matches("Cargo.toml") {
            "" => vec!["crates/programs/hearth/main.rs", "crates/programs/hearthd/", "tests/"],
            directory => vec![directory],
        };

        let sources = all.iter().filter(|path| directories.iter().any(|directory| path.starts_with(directory)));
        let sources: Vec<String> = sources.map(|path| extract_code(&read(path))).collect();
        let sections = dependencies(&read(&path));

        let crate_sections = sections.iter().filter(|(section, _)| *section != "workspace.dependencies");
        for library in crate_sections.flat_map(|(_, names)| names) {
            let word = match library.as_str() {
                "md-5" => "md5".to_owned(),
                other => other.replace('-', "_"),
            };
            if !sources.iter().any(|source| find_word(source, &word).next().is_some()) {
                violations.push(format!("{path}: {library} is used nowhere"));
            }
        }

        let crate_sections = sections.into_iter().filter(|(section, _)| section != "workspace.dependencies");
        required.extend(crate_sections.flat_map(|(_, names)| names));
    }

    required.extend(dependencies(&read("tests/search/fuzz/Cargo.toml")).into_values().flatten());
    let declared = dependencies(&read("Cargo.toml")).remove("workspace.dependencies").unwrap_or_default();
    violations
        .extend(declared.difference(&required).map(|library| format!("Cargo.toml: no crate depends on {library}")));
    assert_no_violations(violations);
}
