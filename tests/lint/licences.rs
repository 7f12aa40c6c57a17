//! Checks the licences and origins of all dependencies. These are the rules of deny.toml, for hosts without cargo-deny.
//!
//! The test reads what cargo resolves from the committed Cargo.lock, so it fetches nothing that the build has not
//! fetched.

use serde_json::Value;
use std::collections::BTreeSet;
use std::process::Command;

/// The licences that shipped code may have.
const ALLOWED_LICENCES: &[&str] = &[
    "0BSD",
    "Apache-2.0",
    "BSD-2-Clause",
    "BSD-3-Clause",
    "BlueOak-1.0.0",
    "CC0-1.0",
    "ISC",
    "MIT",
    "MPL-2.0",
    "NCSA",
    "Unicode-3.0",
    "Unlicense",
    "Zlib",
];

/// The crates that must not be used, even indirectly, each with the reason.
const BANNED_CRATES: &[(&str, &str)] = &[
    ("openssl-sys", "no C library beyond libc"),
    ("aws-lc-sys", "no C library beyond libc"),
    ("libdbus-sys", "no C library beyond libc"),
    ("libudev-sys", "no C library beyond libc"),
    ("postcard", "breaks when a field is added (docs/internals/design.md)"),
    ("bincode", "breaks when a field is added (docs/internals/design.md)"),
];

/// The manifests of the product and of the separate model workspace, each with a number of packages that its graph must
/// exceed.
const MANIFESTS: &[(&str, usize)] = &[("Cargo.toml", 20), ("tests/search/model/Cargo.toml", 10)];

fn metadata(manifest: &str) -> Value {
    let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".to_owned());
    let output = Command::new(cargo)
        .args(["metadata", "--format-version", "1", "--locked", "--filter-platform", "x86_64-unknown-linux-gnu"])
        .args(["--manifest-path", manifest])
        .current_dir(crate::root())
        .output()
        .expect("cargo can be started");
    assert!(output.status.success(), "cargo metadata: {}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).expect("JSON from cargo metadata")
}

fn string_field<'a>(value: &'a Value, key: &str) -> &'a str {
    value[key].as_str().unwrap_or_default()
}

/// Returns the packages that the workspace uses on this platform.
fn packages(metadata: &Value) -> Vec<&Value> {
    let nodes = metadata["resolve"]["nodes"].as_array().expect("a resolved graph");
    let used: BTreeSet<&str> = nodes.iter().map(|node| string_field(node, "id")).collect();
    let all = metadata["packages"].as_array().expect("packages");
    all.iter().filter(|package| used.contains(string_field(package, "id"))).collect()
}

/// Returns true if a licence expression permits an allowed choice. `OR` needs one allowed side, and `AND` needs both.
/// `/` is the old spelling of `OR`.
fn is_licence_allowed(expression: &str) -> bool {
    let spaced = expression.replace('/', " OR ").replace('(', " ( ").replace(')', " ) ");
    let tokens: Vec<&str> = spaced.split_whitespace().collect();
    let mut position = 0;
    let allowed = parse_or(&tokens, &mut position);
    allowed && position == tokens.len()
}

fn parse_or(tokens: &[&str], position: &mut usize) -> bool {
    let mut allowed = parse_and(tokens, position);
    while tokens.get(*position) == Some(&"OR") {
        *position += 1;
        allowed |= parse_and(tokens, position);
    }
    allowed
}

fn parse_and(tokens: &[&str], position: &mut usize) -> bool {
    let mut allowed = parse_term(tokens, position);
    while tokens.get(*position) == Some(&"AND") {
        *position += 1;
        allowed &= parse_term(tokens, position);
    }
    allowed
}

fn parse_term(tokens: &[&str], position: &mut usize) -> bool {
    let Some(token) = tokens.get(*position) else { return false };
    *position += 1;

    if *token == "(" {
        let allowed = parse_or(tokens, position);
        let closed = tokens.get(*position) == Some(&")");
        *position += 1;
        return allowed && closed;
    }

    if tokens.get(*position) == Some(&"WITH") {
        // An exception only grants more rights.
        *position += 2;
    }
    ALLOWED_LICENCES.contains(token)
}

#[test]
fn every_dependency_has_an_allowed_licence_and_origin() {
    let graphs: Vec<Value> = MANIFESTS.iter().map(|(manifest, _)| metadata(manifest)).collect();
    let mut violations = Vec::new();
    let mut all = Vec::new();
    for (graph, (manifest, min_packages)) in graphs.iter().zip(MANIFESTS) {
        let packages = packages(graph);
        assert!(packages.len() > *min_packages, "{manifest}: cargo metadata names only {} packages", packages.len());
        all.extend(packages);
    }

    for package in all {
        let (name, version, licence) =
            (string_field(package, "name"), string_field(package, "version"), string_field(package, "license"));
        if !is_licence_allowed(licence) {
            violations.push(format!("{name} {version}: licence `{licence}`"));
        }
        if let Some((_, reason)) = BANNED_CRATES.iter().find(|(banned, _)| *banned == name) {
            violations.push(format!("{name} {version} is banned: {reason}"));
        }
        let source = package["source"].as_str();
        if source.is_some_and(|source| source != "registry+https://github.com/rust-lang/crates.io-index") {
            violations
                .push(format!("{name} {version} does not come from crates.io: {}", string_field(package, "source")));
        }
    }

    assert!(violations.is_empty(), "\n{}\n", violations.join("\n"));
}

#[test]
fn licence_expressions_are_parsed_correctly() {
    for good in [
        "MIT",
        "MIT/Apache-2.0",
        "Apache-2.0 OR GPL-3.0",
        "(MIT OR GPL-2.0) AND Unicode-3.0",
        "Apache-2.0 WITH LLVM-exception",
    ] {
        assert!(is_licence_allowed(good), "{good}");
    }
    for bad in ["", "GPL-3.0", "MIT AND GPL-2.0", "(MIT OR ISC", "MIT ISC", "LGPL-2.1 WITH exception"] {
        assert!(!is_licence_allowed(bad), "{bad}");
    }
}
