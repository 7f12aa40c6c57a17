//! Style, boundaries and promises of the repository, checked by reading it: sizes, forbidden words, the direction of
//! dependencies, purity of the core, requirement ids, decisions.
//!
//! In one file: the checks are short, and share the tables of crates and exceptions.

use crate::root;
use crate::source::{block, code, files, is_word_at, length, line_of, none, read, rust_files, test_parts, words};
use std::collections::{BTreeMap, BTreeSet};

const FILE_LINES: usize = 800;
/// From here on the head of a file says why it is one: `In one file: ...`.
const REASONED_LINES: usize = 500;
const FUNCTION_LINES: usize = 100;

/// Files that may be longer, each with its reason.
const LONG_FILES: &[(&str, &str)] = &[];

/// Functions that may be longer: file, name, reason.
const LONG_FUNCTIONS: &[(&str, &str, &str)] = &[];

/// Test files that may call `sleep`, with the reason: only between looks at something that sends no event, in a loop
/// with a deadline, or as the period of something that is itself the thing under test.
const SLEEPERS: &[(&str, &str)] = &[
    ("crates/agents/tests/reaper.rs", "looks at /proc until a deadline"),
    ("crates/agents/tests/agents/scripts.rs", "looks at /proc until a deadline"),
    ("crates/agents/tests/agents/support.rs", "looks at a file of a script until a deadline"),
    ("tests/namespaces/browser/driver.rs", "looks at a page until a deadline"),
    ("tests/cargo/cli/drill.rs", "keeps a service down for as long as must be measured"),
];

/// The only reason to leave a test to `./run test`, which runs all of them.
const NEEDS_ROOT: &str = "#[ignore = \"needs root: ./run test\"]";
/// The same for a command of its own.
const NEEDS_BROWSER: &str = "#[ignore = \"needs Chromium: ./run browser\"]";

/// Which crates of ours a crate may use, in the order of docs/architecture.md.
const ARROWS: &[(&str, &[&str])] = &[
    ("types", &[]),
    ("model", &["types"]),
    ("crm", &["types", "model"]),
    ("codec", &["types", "model", "crm"]),
    ("wire", &["types"]),
    ("config", &["types", "model", "crm", "codec"]),
    ("director", &["types", "config"]),
    ("control", &["types"]),
    ("cib", &["types", "model", "codec"]),
    ("fencer", &["types"]),
    ("slots", &["types"]),
    ("membership", &["types", "wire"]),
    ("ledger", &["types", "wire", "cib"]),
    ("executor", &["types", "model", "cib"]),
    ("scheduler", &["types", "model", "cib"]),
    ("forecast", &["types", "model", "config", "control", "cib", "fencer", "scheduler"]),
    ("dryrun", &["types", "model", "crm", "config", "cib", "executor", "scheduler"]),
    (
        "controller",
        &[
            "types",
            "wire",
            "model",
            "codec",
            "config",
            "control",
            "membership",
            "cib",
            "ledger",
            "scheduler",
            "fencer",
            "forecast",
            "executor",
        ],
    ),
    ("recording", &["types", "wire", "controller"]),
    ("duties", &["types", "config", "controller"]),
    ("sim", &["types", "wire", "config", "control", "slots", "controller", "duties", "recording"]),
    ("net", &["types"]),
    ("agents", &["types", "net"]),
    ("lvs", &["net", "agents", "director"]),
    ("lab", &["types", "control"]),
    (
        "runtime",
        &[
            "types",
            "wire",
            "config",
            "director",
            "control",
            "slots",
            "controller",
            "duties",
            "recording",
            "net",
            "agents",
            "lvs",
        ],
    ),
    ("hearth", &["cli", "runtime"]),
    (
        "cli",
        &[
            "types",
            "wire",
            "config",
            "control",
            "forecast",
            "model",
            "crm",
            "scheduler",
            "dryrun",
            "controller",
            "recording",
            "runtime",
            "lab",
        ],
    ),
];

/// The parts of the controller, in the order of docs/architecture.md: each uses only those before it.
const PARTS: &[&[&str]] = &[
    &["effects", "later"],
    &["cluster"],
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

/// Crates without the standard library.
const CORE: &[&str] = &[
    "types",
    "wire",
    "config",
    "director",
    "control",
    "membership",
    "cib",
    "model",
    "crm",
    "codec",
    "scheduler",
    "fencer",
    "slots",
    "executor",
    "forecast",
    "dryrun",
];

/// Crates that must be deterministic though they use the standard library.
const DETERMINISTIC: &[&str] = &["ledger", "controller", "duties", "recording", "sim"];

/// Clauses of docs/protocol.md that no test proves, each with its reason. Exactly those marked "(later" there.
const LATER: &[(&str, &str)] = &[];

#[test]
fn files_and_functions_are_short() {
    let mut complaints = Vec::new();
    for path in rust_files() {
        let source = read(&path);
        let lines = length(&source);
        if lines > FILE_LINES && !LONG_FILES.iter().any(|(known, _)| *known == path) {
            complaints
                .push(format!("{path} has {lines} lines, more than {FILE_LINES}: what in it is a thing of its own?"));
        }
        let mut head = source.lines().take_while(|line| line.starts_with("//!"));
        if lines > REASONED_LINES && !head.any(|line| line.contains("In one file:")) {
            complaints.push(format!("{path} has {lines} lines: has it two jobs? If not, its head says why"));
        }
        let code = code(&source);
        for at in words(&code, "fn") {
            let name: String =
                code[at + 2..].trim_start().chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect();
            if name.is_empty() {
                continue;
            }
            let lines = length(&source[at..block(&code, at).end]);
            let listed = LONG_FUNCTIONS.iter().any(|(file, known, _)| *file == path && *known == name);
            if lines > FUNCTION_LINES && !listed {
                let line = line_of(&code, at);
                complaints.push(format!("{path}:{line}: fn {name} has {lines} lines, more than {FUNCTION_LINES}"));
            }
        }
    }
    none(complaints);
}

#[test]
fn rust_files_say_what_they_hold() {
    let silent = rust_files().into_iter().filter(|path| !read(path).trim_start().starts_with("//!"));
    none(silent.map(|path| format!("{path} does not begin with a //! comment on what it holds")).collect());
}

#[test]
fn nothing_is_unfinished_or_switched_off() {
    let banned = ["todo!", "unimplemented!", "#[ignore", "dbg!("];
    let mut complaints = Vec::new();
    for path in rust_files() {
        let source = read(&path);
        let code = code(&source);
        for word in banned {
            for (at, _) in code
                .match_indices(word)
                .filter(|(at, _)| ![NEEDS_ROOT, NEEDS_BROWSER].iter().any(|known| source[*at..].starts_with(known)))
            {
                complaints.push(format!("{path}:{}: {word}", line_of(&code, at)));
            }
        }
    }
    none(complaints);
}

/// A manifest that switches a kind of test off saves compiling what has none, and must hide none.
#[test]
fn what_a_manifest_does_not_test_holds_no_tests() {
    let mut complaints = Vec::new();
    for path in files().into_iter().filter(|path| path.starts_with("crates/") && path.ends_with("/Cargo.toml")) {
        let manifest = read(&path);
        let library = manifest.split("\n[").find(|part| part.starts_with("lib]")).unwrap_or_default();
        let sources = path.replace("Cargo.toml", "src/");
        for source in rust_files().into_iter().filter(|source| source.starts_with(&sources)) {
            let text = read(&source);
            if library.contains("\ntest = false") && !test_parts(&source, &code(&text)).is_empty() {
                complaints.push(format!("{source} has tests, and {path} does not let them run"));
            }
            let fences =
                text.lines().map(str::trim).filter(|line| line.starts_with("/// ```") || line.starts_with("//! ```"));
            let mut openings = fences.step_by(2).map(|line| &line[7..]);
            if library.contains("\ndoctest = false") && openings.any(|language| language != "text") {
                complaints.push(format!("{source} has an example, and {path} does not let it run"));
            }
        }
    }
    none(complaints);
}

#[test]
fn tests_wait_for_events() {
    let mut complaints = Vec::new();
    for path in rust_files().into_iter().filter(|path| !SLEEPERS.iter().any(|(known, _)| known == path)) {
        let code = code(&read(&path));
        for part in test_parts(&path, &code) {
            for (at, _) in code[part.clone()].match_indices("sleep(") {
                let line = line_of(&code, part.start + at);
                complaints.push(format!("{path}:{line}: a test that sleeps hopes; wait for an event with a deadline"));
            }
        }
    }
    none(complaints);
}

/// Paths of somebody's machine, and names of papers that are not in this repository.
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
    let mut complaints = Vec::new();
    for path in files() {
        let text = read(&path);
        for word in &banned {
            if let Some(at) = text.find(word.as_str()) {
                complaints.push(format!("{path}:{}: {word}", line_of(&text, at)));
            }
        }
        if path.ends_with("Cargo.lock") {
            let source = "source = \"";
            let known = "source = \"registry+https://github.com/rust-lang/crates.io-index\"";
            let others = text.lines().filter(|line| line.starts_with(source) && *line != known);
            complaints.extend(others.map(|line| format!("{path}: {line}")));
        }
    }
    none(complaints);
}

/// Names of a manifest's dependencies by section (`dependencies`, `dev-dependencies`, `workspace.dependencies` ...).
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
fn dependencies_point_one_way() {
    let mut complaints = Vec::new();
    for (name, allowed) in ARROWS {
        let path = if *name == "hearth" { "Cargo.toml".to_owned() } else { format!("crates/{name}/Cargo.toml") };
        let sections = dependencies(&read(&path));
        let used = sections.get("dependencies").into_iter().flatten();
        for other in used.filter_map(|other| other.strip_prefix("hearth-")) {
            if !allowed.contains(&other) {
                complaints.push(format!("{path}: {name} uses {other}, which docs/architecture.md does not allow"));
            }
        }
    }
    let known: BTreeSet<String> = ARROWS.iter().map(|(name, _)| format!("crates/{name}/Cargo.toml")).collect();
    let manifests = files().into_iter().filter(|path| path.starts_with("crates/") && path.ends_with("/Cargo.toml"));
    complaints.extend(
        manifests
            .filter(|path| !known.contains(path))
            .map(|path| format!("{path}: a crate that neither docs/architecture.md nor this test knows")),
    );
    none(complaints);
}

/// The modules of its own crate that a source uses: what stands behind each `crate::`.
fn used_parts(code: &str) -> BTreeSet<&str> {
    let names = code.match_indices("crate::").map(|(at, start)| &code[at + start.len()..]);
    let ends = |rest: &str| rest.find(|letter: char| letter != '_' && !letter.is_ascii_lowercase());
    names.filter_map(|rest| Some(&rest[..ends(rest)?])).filter(|name| !name.is_empty()).collect()
}

#[test]
fn parts_of_the_controller_use_only_those_before_them() {
    let (mut complaints, folder) = (Vec::new(), "crates/controller/src/");
    let place = |name: &str| PARTS.iter().position(|parts| parts.contains(&name));
    for path in rust_files().into_iter().filter(|path| path.starts_with(folder) && !path.ends_with("/lib.rs")) {
        let code = code(&read(&path));
        let part = path[folder.len()..].split(['/', '.']).next().unwrap_or_default();
        let Some(own) = place(part) else {
            complaints.push(format!("{path}: a part that neither docs/architecture.md nor this test knows"));
            continue;
        };
        let tests = test_parts(&path, &code).first().map_or(code.len(), |tests| tests.start);
        let later = used_parts(&code[..tests]).into_iter().filter(|name| place(name).is_some_and(|other| other > own));
        complaints.extend(later.map(|other| format!("{path}: {part} uses {other}, which stands behind it")));
    }
    none(complaints);
}

/// Returns the identifier at the start of `text`.
fn identifier(text: &str) -> &str {
    &text[..text.find(|letter: char| letter != '_' && !letter.is_alphanumeric()).unwrap_or(text.len())]
}

/// A part's methods are all in its directory, and no other part can set its fields. `Effects` is the buffer that all write to.
#[test]
fn parts_of_the_controller_own_their_state() {
    let (mut complaints, folder) = (Vec::new(), "crates/controller/src/");
    let part = |path: &str| identifier(&path[folder.len()..]).to_owned();
    let paths = rust_files().into_iter().filter(|path| path.starts_with(folder));
    let sources: Vec<(String, String)> = paths.map(|path| (path.clone(), code(&read(&path)))).collect();
    let definition = |code: &str, name: &str| {
        words(code, name).find(|at| code[..*at].ends_with("struct ") || code[..*at].ends_with("enum "))
    };
    for (path, code) in &sources {
        for line in code.lines().filter(|line| line.starts_with("impl") && !line.contains(" for ")) {
            let name = identifier(line.trim_end_matches(" {").rsplit(' ').next().unwrap_or_default());
            if !sources.iter().any(|(other, code)| part(other) == part(path) && definition(code, name).is_some()) {
                complaints.push(format!("{path}: `impl {name}` is outside the directory that defines {name}"));
            }
        }
    }
    let node = code(&read("crates/controller/src/node/mod.rs"));
    let fields = &node[block(&node, definition(&node, "Node").expect("the node"))];
    let types = fields.split(": ").map(identifier).filter(|name| !name.is_empty() && *name != "Effects");
    assert!(types.clone().count() > 8, "the node has lost its parts");
    for (name, (path, code)) in types.flat_map(|name| sources.iter().map(move |source| (name, source))) {
        if definition(code, name).is_some_and(|at| words(&code[block(code, at)], "pub").next().is_some()) {
            complaints.push(format!("{path}: {name} has a public field"));
        }
    }
    none(complaints);
}

/// Each row of the table names a file and functions in it.
#[test]
fn the_walk_through_a_takeover_leads_through_the_code() {
    let (page, mut complaints, mut steps) = (read("docs/architecture.md"), Vec::new(), 0);
    let walk = page.split("## The peer's heartbeat stops").nth(1).expect("the walk");
    for line in walk.lines() {
        let cells: Vec<&str> = line.split('|').map(|cell| cell.trim().trim_matches('`')).collect();
        let [_, _, file, functions, _] = cells[..] else { continue };
        if !file.ends_with(".rs") {
            continue;
        }
        steps += 1;
        let path =
            if file.contains("/src/") { format!("crates/{file}") } else { format!("crates/controller/src/{file}") };
        let code = code(&read(&path));
        let missing = functions.split("`, `").filter(|name| !words(&code, name).any(|at| code[..at].ends_with("fn ")));
        complaints.extend(missing.map(|name| format!("docs/architecture.md: {path} has no function {name}")));
    }
    assert!(steps > 10, "the walk has lost its steps");
    none(complaints);
}

#[test]
fn every_library_has_a_reason() {
    let text = read("docs/design.md");
    let reasons: BTreeSet<String> = text
        .lines()
        .filter_map(|line| line.strip_prefix("| ")?.split('|').next())
        .flat_map(|cell| cell.split(',').map(|name| name.trim().to_owned()).collect::<Vec<_>>())
        .collect();
    let sections = dependencies(&read("Cargo.toml"));
    let used = sections["workspace.dependencies"].iter().filter(|name| !name.starts_with("hearth-"));
    let nameless = used.filter(|name| !reasons.contains(*name));
    none(nameless.map(|name| format!("Cargo.toml: {name} has no reason in docs/design.md")).collect());
}

#[test]
fn every_library_is_used() {
    let (mut complaints, mut asked) = (Vec::new(), BTreeSet::new());
    let all = rust_files();
    for (name, _) in ARROWS {
        let (path, folders) = match *name {
            "hearth" => {
                ("Cargo.toml".to_owned(), ["crates/cli/main.rs", "crates/daemon/", "tests/"].map(String::from).to_vec())
            }
            name => (format!("crates/{name}/Cargo.toml"), vec![format!("crates/{name}/")]),
        };
        let sources = all.iter().filter(|path| folders.iter().any(|folder| path.starts_with(folder.as_str())));
        let sources: Vec<String> = sources.map(|path| code(&read(path))).collect();
        let sections = dependencies(&read(&path));
        for library in
            sections.iter().filter(|(section, _)| *section != "workspace.dependencies").flat_map(|(_, it)| it)
        {
            let word = match library.as_str() {
                "md-5" => "md5".to_owned(),
                other => other.replace('-', "_"),
            };
            if !sources.iter().any(|source| words(source, &word).next().is_some()) {
                complaints.push(format!("{path}: {library} is used nowhere"));
            }
        }
        asked.extend(
            sections.into_iter().filter(|(section, _)| section != "workspace.dependencies").flat_map(|(_, it)| it),
        );
    }
    asked.extend(dependencies(&read("tests/search/fuzz/Cargo.toml")).into_values().flatten());
    let known = dependencies(&read("Cargo.toml")).remove("workspace.dependencies").unwrap_or_default();
    complaints.extend(known.difference(&asked).map(|library| format!("Cargo.toml: no crate asks for {library}")));
    none(complaints);
}

/// A crate with `no_std` and without `extern crate std` cannot name the standard library: the compiler sees to that.
#[test]
fn the_core_is_pure() {
    let mut complaints = Vec::new();
    for name in CORE {
        let path = format!("crates/{name}/src/lib.rs");
        let head = code(&read(&path));
        for mark in ["#![no_std]", "#![forbid(unsafe_code)]"] {
            if !head.contains(mark) {
                complaints.push(format!("{path}: {mark} is missing"));
            }
        }
    }
    for path in rust_files() {
        let Some(name) = path.strip_prefix("crates/").and_then(|rest| rest.split_once("/src/")).map(|(name, _)| name)
        else {
            continue;
        };
        let code = code(&read(&path));
        let tests = test_parts(&path, &code);
        let mut look = |word: &str, why: &str| {
            for at in words(&code, word).filter(|at| !tests.iter().any(|part| part.contains(at))) {
                complaints.push(format!("{path}:{}: {word}: {why}", line_of(&code, at)));
            }
        };
        if CORE.contains(&name) {
            look("std", "this crate does without the standard library");
        }
        if CORE.contains(&name) || DETERMINISTIC.contains(&name) {
            for word in [
                "HashMap",
                "HashSet",
                "SystemTime",
                "Instant",
                "RandomState",
                "std::env",
                "std::fs",
                "std::process",
                "std::thread",
            ] {
                look(word, "the same inputs must give the same outputs");
            }
        }
    }
    none(complaints);
}

#[test]
fn unsafe_code_is_in_one_module_of_a_crate() {
    let mut complaints = Vec::new();
    for path in rust_files().into_iter().filter(|path| !path.ends_with("/sys.rs") && !path.contains("/sys/")) {
        let code = code(&read(&path));
        let lines = words(&code, "unsafe").map(|at| line_of(&code, at));
        complaints.extend(lines.map(|line| format!("{path}:{line}: unsafe outside of sys.rs")));
    }
    none(complaints);
}

/// Requirement ids in a text, each with its place.
fn requirements(text: &str) -> BTreeMap<String, usize> {
    let mut found = BTreeMap::new();
    for (at, _) in text.match_indices("R-").filter(|(at, _)| is_word_at(text, *at, 1)) {
        let kind: String = text[at + 2..].chars().take_while(char::is_ascii_uppercase).collect();
        let behind = &text[at + 2 + kind.len()..];
        let number: String = behind.strip_prefix('-').unwrap_or("").chars().take_while(char::is_ascii_digit).collect();
        if !kind.is_empty() && !number.is_empty() {
            found.entry(format!("R-{kind}-{number}")).or_insert(line_of(text, at));
        }
    }
    found
}

/// Clauses of docs/protocol.md, and whether each is marked as not built.
fn clauses() -> BTreeMap<String, bool> {
    let text = read("docs/protocol.md");
    let heads = text.lines().filter_map(|line| line.strip_prefix("* R-"));
    heads
        .map(|line| {
            let (id, rest) = line.split_once(' ').expect("a clause has a text");
            (format!("R-{id}"), rest.starts_with("*(later"))
        })
        .collect()
}

#[test]
fn every_built_requirement_has_a_test() {
    let clauses = clauses();
    assert!(clauses.len() > 40, "docs/protocol.md lost its clauses");
    let (mut proven, mut complaints) = (BTreeSet::new(), Vec::new());
    for path in files().into_iter().filter(|path| path != "tests/lint/tidy.rs") {
        let text = read(&path);
        if let Some(code) = path.ends_with(".rs").then(|| code(&text)) {
            let parts = test_parts(&path, &code);
            proven.extend(parts.into_iter().flat_map(|part| requirements(&text[part]).into_keys()));
        } else if path.starts_with("tests/") {
            proven.extend(requirements(&text).into_keys());
        }
        for (id, line) in requirements(&text) {
            if !clauses.contains_key(&id) {
                complaints.push(format!("{path}:{line}: {id} is no clause of docs/protocol.md"));
            }
        }
    }
    let own: BTreeSet<String> = LATER.iter().map(|(id, _)| (*id).to_owned()).collect();
    for (id, later) in &clauses {
        match (later, own.contains(id)) {
            (true, false) => complaints.push(format!("{id} is marked later in docs/protocol.md, but not in this test")),
            (false, true) => complaints.push(format!("{id} is built by docs/protocol.md, but later in this test")),
            (false, false) if !proven.contains(id) => complaints.push(format!("{id} is built, and no test cites it")),
            _ => {}
        }
    }
    none(complaints);
}

/// The anchor that a heading gets, as code hosts make it.
fn anchor(heading: &str) -> String {
    let kept = heading.chars().filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
    kept.map(|c| if c == ' ' { '-' } else { c.to_ascii_lowercase() }).collect()
}

#[test]
fn links_lead_somewhere() {
    let mut complaints = Vec::new();
    for path in files().into_iter().filter(|path| path.ends_with(".md")) {
        let text = read(&path);
        let folder = root().join(&path).parent().expect("a folder").to_path_buf();
        for target in text.match_indices("](").map(|(at, _)| &text[at + 2..]).filter_map(|rest| rest.split(')').next())
        {
            let (file, place) = target.split_once('#').unwrap_or((target, ""));
            if target.contains("://") {
                continue;
            }
            let file = if file.is_empty() { root().join(&path) } else { folder.join(file) };
            if !file.exists() {
                complaints.push(format!("{path}: the link to {target} leads nowhere"));
            } else if !place.is_empty() {
                let page = std::fs::read_to_string(&file).expect("a page is text");
                let mut headings = page.lines().filter(|line| line.starts_with('#'));
                if !headings.any(|line| anchor(line.trim_start_matches('#').trim()) == place) {
                    complaints.push(format!("{path}: {target} names no heading"));
                }
            }
        }
    }
    none(complaints);
}

/// Harm: a page is missing from the site that `./run book` builds, and links to it are broken there.
#[test]
fn the_book_lists_every_page() {
    let summary = read("docs/SUMMARY.md");
    let pages = files().into_iter().filter_map(|path| Some(path.strip_prefix("docs/")?.to_owned()));
    let missing = pages.filter(|page| page.ends_with(".md") && !summary.contains(&format!("]({page})")));
    none(missing.filter(|page| page != "SUMMARY.md").map(|page| format!("docs/SUMMARY.md lacks {page}")).collect());
}

#[test]
fn comments_name_files_that_are_there() {
    let all = files();
    let mut complaints = Vec::new();
    for path in all.iter().filter(|path| path.ends_with(".rs")) {
        let text = read(path);
        for (at, _) in text.match_indices(".rs`") {
            let name = &text[text[..at].rfind('`').map_or(0, |begin| begin + 1)..at + 3];
            let is_it = |file: &String| *file == name || file.ends_with(&format!("/{name}"));
            if !name.contains([' ', '{']) && !all.iter().any(is_it) {
                complaints.push(format!("{path}:{}: there is no {name}", line_of(&text, at)));
            }
        }
    }
    none(complaints);
}

#[test]
fn lists_of_exceptions_are_current() {
    let mut complaints = Vec::new();
    let exists = |path: &str| root().join(path).exists();
    for (path, _) in LONG_FILES.iter().filter(|(path, _)| !exists(path) || length(&read(path)) <= FILE_LINES) {
        complaints.push(format!("{path} is not long"));
    }
    for (path, _) in SLEEPERS.iter().filter(|(path, _)| !exists(path) || !code(&read(path)).contains("sleep(")) {
        complaints.push(format!("{path} does not sleep"));
    }
    for (path, name, _) in LONG_FUNCTIONS.iter().filter(|(path, ..)| !exists(path)) {
        complaints.push(format!("{path} with fn {name} does not exist"));
    }
    none(complaints);
}

#[test]
fn requirement_ids_are_whole_words() {
    assert_eq!(requirements("(R-MEM-1), R-X and XR-MEM-2").into_keys().collect::<Vec<_>>(), ["R-MEM-1"]);
}
