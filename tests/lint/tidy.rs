//! Checks the style and structure of the repository by reading it: sizes, forbidden words, the layers of the
//! controller, and links.

use crate::root;
use crate::source::{
    assert_no_violations, count_nonblank_lines, extract_code, files, find_word, line_of, next_block, read, rust_files,
    test_ranges,
};
use std::collections::BTreeSet;

const MAX_FILE_LINES: usize = 800;
/// The length above which a file's header must justify it with `In one file: ...`.
const MAX_UNJUSTIFIED_LINES: usize = 500;
const MAX_FUNCTION_LINES: usize = 100;

/// The files that may exceed `MAX_FILE_LINES`, each with the reason.
const LONG_FILES: &[(&str, &str)] = &[];

/// The functions that may exceed `MAX_FUNCTION_LINES`, as file, name and reason.
const LONG_FUNCTIONS: &[(&str, &str, &str)] = &[];

/// The test files that may call `sleep`, each with the reason. Sleeping is allowed only in a loop with a deadline that
/// polls something without events, or when the duration itself is under test.
const TESTS_ALLOWED_TO_SLEEP: &[(&str, &str)] = &[
    ("crates/system/agents/tests/reaper.rs", "polls /proc until a deadline"),
    ("crates/system/agents/tests/agents/checks.rs", "delays the responses of a slow server"),
    ("crates/system/agents/tests/agents/scripts.rs", "polls /proc until a deadline"),
    ("crates/system/agents/tests/agents/support.rs", "polls a script's file until a deadline"),
    ("tests/namespaces/browser/driver.rs", "polls a page until a deadline"),
    ("tests/cargo/cli/drill.rs", "keeps a service down for as long as must be measured"),
    ("tests/cargo/cli/roll.rs", "delays the response of a slow daemon"),
];

/// The attribute that leaves a test to `./run test` or `./run test-core`. Apart from the browser tests, no other test may
/// be ignored.
const NEEDS_ROOT: &str = "#[ignore = \"needs root: ./run test\"]";
/// The attribute that leaves a test to `./run browser`.
const NEEDS_BROWSER: &str = "#[ignore = \"needs Chromium: ./run browser\"]";

/// The top-level modules of the controller, in layers as in docs/internals/architecture.md. A module may not use a
/// later layer.
const CONTROLLER_LAYERS: &[&[&str]] = &[
    &["effects", "background"],
    &["cluster"],
    &["context"],
    &["outages"],
    &["alerts"],
    &["agreement"],
    &["requests"],
    &["resources"],
    &["lease"],
    &["fencing"],
    &["epoch"],
    &["dc"],
    &["admin"],
    &["report"],
    &["idle", "verifier"],
    &["node"],
    &["start", "controller", "checkpoint", "invariants", "input", "output"],
];

#[test]
fn files_and_functions_are_short() {
    let mut violations = Vec::new();
    for path in rust_files() {
        let source = read(&path);
        let lines = count_nonblank_lines(&source);
        if lines > MAX_FILE_LINES && !LONG_FILES.iter().any(|(listed, _)| *listed == path) {
            violations.push(format!("{path} has {lines} lines, more than {MAX_FILE_LINES}: split it"));
        }

        let mut header = source.lines().take_while(|line| line.starts_with("//!"));
        if lines > MAX_UNJUSTIFIED_LINES && !header.any(|line| line.contains("In one file:")) {
            violations
                .push(format!("{path} has {lines} lines: split it, or justify it in its header with `In one file:`"));
        }

        let code = extract_code(&source);
        for at in find_word(&code, "fn") {
            let name: String =
                code[at + 2..].trim_start().chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect();
            if name.is_empty() {
                continue;
            }

            let lines = count_nonblank_lines(&source[at..next_block(&code, at).end]);
            let is_exempt = LONG_FUNCTIONS.iter().any(|(file, function, _)| *file == path && *function == name);
            if lines > MAX_FUNCTION_LINES && !is_exempt {
                let line = line_of(&code, at);
                violations.push(format!("{path}:{line}: fn {name} has {lines} lines, more than {MAX_FUNCTION_LINES}"));
            }
        }
    }

    assert_no_violations(violations);
}

#[test]
fn every_rust_file_has_a_module_comment() {
    let undocumented = rust_files().into_iter().filter(|path| !read(path).trim_start().starts_with("//!"));
    assert_no_violations(
        undocumented.map(|path| format!("{path} does not begin with a //! comment that describes it")).collect(),
    );
}

#[test]
fn nothing_is_unfinished_or_switched_off() {
    let banned = ["todo!", "unimplemented!", "#[ignore", "dbg!("];
    let mut violations = Vec::new();
    for path in rust_files() {
        let source = read(&path);
        let code = extract_code(&source);
        for word in banned {
            let is_allowed =
                |at: usize| [NEEDS_ROOT, NEEDS_BROWSER].iter().any(|allowed| source[at..].starts_with(allowed));
            for (at, _) in code.match_indices(word).filter(|(at, _)| !is_allowed(*at)) {
                violations.push(format!("{path}:{}: {word}", line_of(&code, at)));
            }
        }
    }
    assert_no_violations(violations);
}

/// A manifest may disable unit tests or doctests to save compile time, but only if the crate has none.
#[test]
fn no_manifest_disables_existing_tests() {
    let mut violations = Vec::new();
    for path in files().into_iter().filter(|path| path.starts_with("crates/") && path.ends_with("/Cargo.toml")) {
        let manifest = read(&path);
        let library = manifest.split("\n[").find(|part| part.starts_with("lib]")).unwrap_or_default();
        let sources = path.replace("Cargo.toml", "src/");

        for source in rust_files().into_iter().filter(|source| source.starts_with(&sources)) {
            let text = read(&source);
            if library.contains("\ntest = false") && !test_ranges(&source, &extract_code(&text)).is_empty() {
                violations.push(format!("{source} has tests, and {path} does not let them run"));
            }

            let fences =
                text.lines().map(str::trim).filter(|line| line.starts_with("/// ```") || line.starts_with("//! ```"));
            let mut openings = fences.step_by(2).map(|line| &line[7..]);
            if library.contains("\ndoctest = false") && openings.any(|language| language != "text") {
                violations.push(format!("{source} has an example, and {path} does not let it run"));
            }
        }
    }
    assert_no_violations(violations);
}

#[test]
fn tests_wait_for_events_instead_of_sleeping() {
    let mut violations = Vec::new();
    for path in rust_files().into_iter().filter(|path| !TESTS_ALLOWED_TO_SLEEP.iter().any(|(listed, _)| listed == path))
    {
        let code = extract_code(&read(&path));
        for part in test_ranges(&path, &code) {
            for (at, _) in code[part.clone()].match_indices("sleep(") {
                let line = line_of(&code, part.start + at);
                violations.push(format!("{path}:{line}: do not sleep in a test; wait for an event with a deadline"));
            }
        }
    }
    assert_no_violations(violations);
}

/// Forbids paths on a developer's host, and names of documents that are not in this repository.
#[test]
fn nothing_points_outside_of_the_repository() {
    let banned = [
        ["/wo", "rk/"].concat(),
        ["shared/", "design"].concat(),
        ["shared/", "reference"].concat(),
        ["/tmp/", "brief"].concat(),
        ["/root/", ".cargo"].concat(),
        ["peers", ".md"].concat(),
    ];

    let mut violations = Vec::new();
    for path in files() {
        let text = read(&path);
        for word in &banned {
            if let Some(at) = text.find(word.as_str()) {
                violations.push(format!("{path}:{}: {word}", line_of(&text, at)));
            }
        }

        if path.ends_with("Cargo.lock") {
            let source = "source = \"";
            let crates_io = "source = \"registry+https://github.com/rust-lang/crates.io-index\"";
            let others = text.lines().filter(|line| line.starts_with(source) && *line != crates_io);
            violations.extend(others.map(|line| format!("{path}: {line}")));
        }
    }
    assert_no_violations(violations);
}

/// Returns the modules of its own crate that a source file uses: the name after each `crate::`.
fn used_modules(code: &str) -> BTreeSet<&str> {
    let names = code.match_indices("crate::").map(|(at, start)| &code[at + start.len()..]);
    let ends = |tail: &str| tail.find(|character: char| character != '_' && !character.is_ascii_lowercase());
    names.filter_map(|tail| Some(&tail[..ends(tail)?])).filter(|name| !name.is_empty()).collect()
}

#[test]
fn parts_of_the_controller_use_only_those_before_them() {
    let (mut violations, directory) = (Vec::new(), "crates/core/controller/src/");
    let layer_of = |name: &str| CONTROLLER_LAYERS.iter().position(|parts| parts.contains(&name));

    for path in rust_files().into_iter().filter(|path| path.starts_with(directory) && !path.ends_with("/lib.rs")) {
        let code = extract_code(&read(&path));
        let part = path[directory.len()..].split(['/', '.']).next().unwrap_or_default();
        let Some(layer) = layer_of(part) else {
            violations.push(format!("{path}: a part that neither docs/internals/architecture.md nor this test knows"));
            continue;
        };

        let tests = test_ranges(&path, &code).first().map_or(code.len(), |tests| tests.start);
        let later =
            used_modules(&code[..tests]).into_iter().filter(|name| layer_of(name).is_some_and(|other| other > layer));
        violations.extend(later.map(|other| format!("{path}: {part} uses {other}, which is in a later layer")));
    }
    assert_no_violations(violations);
}

/// Returns the identifier at the start of `text`.
fn leading_identifier(text: &str) -> &str {
    &text[..text.find(|character: char| character != '_' && !character.is_alphanumeric()).unwrap_or(text.len())]
}

/// Checks that each top-level module of the controller defines all methods of its types, and that no other module can
/// set their fields. The exception is `Effects`, the buffer to which all modules write.
#[test]
fn parts_of_the_controller_own_their_state() {
    let (mut violations, directory) = (Vec::new(), "crates/core/controller/src/");
    let part = |path: &str| leading_identifier(&path[directory.len()..]).to_owned();
    let paths = rust_files().into_iter().filter(|path| path.starts_with(directory));
    let sources: Vec<(String, String)> = paths.map(|path| (path.clone(), extract_code(&read(&path)))).collect();

    let definition = |code: &str, name: &str| {
        find_word(code, name)
            .find(|at| ["struct ", "enum ", "type "].iter().any(|keyword| code[..*at].ends_with(keyword)))
    };

    for (path, code) in &sources {
        for line in code.lines().filter(|line| line.starts_with("impl") && !line.contains(" for ")) {
            let name = leading_identifier(
                line.split_once("> ").filter(|_| line.starts_with("impl<")).map_or(&line[5..], |(_, tail)| tail),
            );
            if !sources.iter().any(|(other, code)| part(other) == part(path) && definition(code, name).is_some()) {
                violations.push(format!("{path}: `impl {name}` is outside the directory that defines {name}"));
            }
        }
    }

    let node = extract_code(&read("crates/core/controller/src/node/mod.rs"));
    let fields = &node[next_block(&node, definition(&node, "Node").expect("the node"))];
    let types = fields.split(": ").map(leading_identifier).filter(|name| !name.is_empty() && *name != "Effects");
    assert!(types.clone().count() > 8, "too few parts were found in `Node`");
    for (name, (path, code)) in types.flat_map(|name| sources.iter().map(move |source| (name, source))) {
        if definition(code, name).is_some_and(|at| find_word(&code[next_block(code, at)], "pub").next().is_some()) {
            violations.push(format!("{path}: {name} has a public field"));
        }
    }
    assert_no_violations(violations);
}

/// Harm: a part changes the replicated log in a way that an auditor of `cluster/replica.rs` does not see.
#[test]
fn only_the_replica_changes_the_replicated_log() {
    let (mut violations, owner) = (Vec::new(), "crates/core/controller/src/cluster/replica.rs");
    for path in rust_files().into_iter().filter(|path| path.starts_with("crates/core/controller/src/") && path != owner)
    {
        let code = extract_code(&read(&path));
        let lines = find_word(&code, "ReplicatedLog").map(|at| line_of(&code, at));
        violations.extend(lines.map(|line| format!("{path}:{line}: use `Replica` instead of `ReplicatedLog`")));
    }

    // The compiler does the rest, as long as the field is private and is never lent out mutably.
    let code = extract_code(&read(owner));
    let fields = &code[next_block(&code, code.find("struct Replica").expect("the replica"))];
    if find_word(fields, "pub").next().is_some() {
        violations.push(format!("{owner}: Replica has a public field"));
    }
    for loan in ["mut ReplicatedLog", "&mut self.log", "DerefMut"].into_iter().filter(|loan| code.contains(loan)) {
        violations.push(format!("{owner}: `{loan}` lends the log out for changes"));
    }
    assert_no_violations(violations);
}

/// Each row of the two walkthroughs in docs/internals/architecture.md names a file and functions, which must exist.
#[test]
fn the_walkthroughs_name_existing_functions() {
    let (page, mut violations, mut steps) = (read("docs/internals/architecture.md"), Vec::new(), 0);
    let walk = page.split("## A heartbeat through the code").nth(1).expect("the walk");

    for line in walk.lines() {
        let cells: Vec<&str> = line.split('|').map(|cell| cell.trim().trim_matches('`')).collect();
        let [_, _, file, functions, _] = cells[..] else { continue };
        if !file.ends_with(".rs") {
            continue;
        }

        steps += 1;
        let path = format!("crates/{}{file}", if file.contains("/src/") { "" } else { "core/controller/src/" });
        let code = extract_code(&read(&path));
        let missing =
            functions.split("`, `").filter(|name| !find_word(&code, name).any(|at| code[..at].ends_with("fn ")));
        violations.extend(missing.map(|name| format!("docs/internals/architecture.md: {path} has no function {name}")));
    }

    assert!(steps > 25, "too few steps were found in the walkthroughs");
    assert_no_violations(violations);
}

#[test]
fn unsafe_code_is_in_one_module_of_a_crate() {
    let mut violations = Vec::new();
    for path in rust_files().into_iter().filter(|path| !path.ends_with("/sys.rs") && !path.contains("/sys/")) {
        let code = extract_code(&read(&path));
        let lines = find_word(&code, "unsafe").map(|at| line_of(&code, at));
        violations.extend(lines.map(|line| format!("{path}:{line}: unsafe outside of sys.rs")));
    }
    assert_no_violations(violations);
}

/// Returns the anchor that code hosting sites generate for a heading.
fn heading_anchor(heading: &str) -> String {
    let kept = heading.chars().filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
    kept.map(|c| if c == ' ' { '-' } else { c.to_ascii_lowercase() }).collect()
}

#[test]
fn markdown_links_are_valid() {
    let mut violations = Vec::new();
    for path in files().into_iter().filter(|path| path.ends_with(".md")) {
        let text = read(&path);
        let directory = root().join(&path).parent().expect("a parent directory").to_path_buf();
        let targets = text.match_indices("](").filter_map(|(at, _)| text[at + 2..].split(')').next());
        for target in targets {
            let (file, fragment) = target.split_once('#').unwrap_or((target, ""));
            if target.contains("://") {
                continue;
            }

            let file = if file.is_empty() { root().join(&path) } else { directory.join(file) };
            if !file.exists() {
                violations.push(format!("{path}: the link to {target} is broken"));
            } else if !fragment.is_empty() {
                let page = std::fs::read_to_string(&file).expect("a page is text");
                let mut headings = page.lines().filter(|line| line.starts_with('#'));
                if !headings.any(|line| heading_anchor(line.trim_start_matches('#').trim()) == fragment) {
                    violations.push(format!("{path}: {target} names no heading"));
                }
            }
        }
    }
    assert_no_violations(violations);
}

/// Harm: a checker keeps excusing a violation after the manual has stopped telling operators about it.
#[test]
fn every_excuse_quotes_the_manual() {
    let words = |markdown: String| {
        let parts = markdown.split("](").enumerate();
        let text: String =
            parts.map(|(at, part)| part.split_once(')').filter(|_| at > 0).map_or(part, |it| it.1)).collect();
        text.replace("**", "").replace('[', "").split_whitespace().collect::<Vec<_>>().join(" ")
    };
    let pages = files().into_iter().filter(|path| path.starts_with("docs/") && !path.starts_with("docs/internals/"));
    let manual: String = pages.filter(|path| path.ends_with(".md")).map(|path| words(read(&path))).collect();

    let page = read("tests/README.md");
    let section = page.split("\n### ").find(|section| section.starts_with("Excuses")).expect("the table of excuses");
    let cells = section.lines().filter_map(|row| row.strip_suffix(" |")?.rsplit(" | ").next());
    let quotations = cells.filter_map(|cell| Some(cell.split_once('"')?.1.rsplit_once('"')?.0));
    let quotations: Vec<&str> = quotations.flat_map(|text| text.split("\"; \"")).collect();
    assert!(quotations.len() > 20, "too few quotations were found");
    let missing = quotations.into_iter().filter(|text| !manual.contains(text));
    assert_no_violations(missing.map(|text| format!("tests/README.md: the manual lacks \"{text}\"")).collect());
}

/// Harm: a page is missing from the site that `./run book` builds, and links to it are broken there.
#[test]
fn the_book_lists_every_page() {
    let summary = read("docs/SUMMARY.md");
    let pages = files().into_iter().filter_map(|path| Some(path.strip_prefix("docs/")?.to_owned()));
    let missing = pages.filter(|page| page.ends_with(".md") && !summary.contains(&format!("]({page})")));
    assert_no_violations(
        missing.filter(|page| page != "SUMMARY.md").map(|page| format!("docs/SUMMARY.md lacks {page}")).collect(),
    );
}

/// Harm: the manual grows until nobody reads it.
#[test]
fn the_manual_has_at_most_45_000_words() {
    let pages = files().into_iter().filter(|path| path.starts_with("docs/") && path.ends_with(".md"));
    let words: usize = pages.map(|path| read(&path).split_whitespace().count()).sum();
    assert!(words <= 45_000, "the manual has {words} words: leave something out");
}

#[test]
fn comments_name_only_existing_files() {
    let all = files();
    let mut violations = Vec::new();
    for path in all.iter().filter(|path| path.ends_with(".rs")) {
        let text = read(path);
        for (at, _) in text.match_indices(".rs`") {
            let name = &text[text[..at].rfind('`').map_or(0, |begin| begin + 1)..at + 3];
            let is_match = |file: &String| *file == name || file.ends_with(&format!("/{name}"));
            if !name.contains([' ', '{']) && !all.iter().any(is_match) {
                violations.push(format!("{path}:{}: there is no {name}", line_of(&text, at)));
            }
        }
    }
    assert_no_violations(violations);
}

#[test]
fn lists_of_exceptions_are_current() {
    let mut violations = Vec::new();
    let exists = |path: &str| root().join(path).exists();

    let is_short = |path: &str| !exists(path) || count_nonblank_lines(&read(path)) <= MAX_FILE_LINES;
    for (path, _) in LONG_FILES.iter().filter(|(path, _)| is_short(path)) {
        violations.push(format!("{path} is not long"));
    }

    let sleeps = |path: &str| exists(path) && extract_code(&read(path)).contains("sleep(");
    for (path, _) in TESTS_ALLOWED_TO_SLEEP.iter().filter(|(path, _)| !sleeps(path)) {
        violations.push(format!("{path} does not sleep"));
    }

    for (path, name, _) in LONG_FUNCTIONS.iter().filter(|(path, ..)| !exists(path)) {
        violations.push(format!("{path} with fn {name} does not exist"));
    }
    assert_no_violations(violations);
}
