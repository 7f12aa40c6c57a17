//! Generates the section "JSON" of docs/reference/cli.md from the code that writes the JSON.
//!
//! The members of a serialised type are its fields, and the meaning of each is the first paragraph of its doc comment.
//! The members of an object in `json!` are its keys, and a comment before the macro names the command and the path.
//! The comment explains the members that need it, and all that are added later. `?` marks one that may be absent:
//!
//! ```text
//! // JSON of `hearth check --json`: `groups[]`
//! // * `nodes`: The nodes in order of preference.
//! // * `lost`?: The lost node.
//! ```
//!
//! A meaning that only repeats the member's name is left out of the manual.

use crate::items::{Item, join_words};
use crate::page::{doc_list, update_section};
use crate::source::{
    assert_no_violations, extract_code, line_of, literal_ranges, next_block, product_code, rust_files,
};
use std::collections::BTreeMap;
use std::fmt::Write as _;

const PROGRAM: &str = "crates/programs/hearth/src/";
const MARKER: &str = "// JSON of `";
/// The comment before an object that the manual leaves out. The reason follows it.
const OMISSION_MARKER: &str = "// JSON, not in the manual:";

/// The sources that define the serialised types.
const TYPE_SOURCES: [&str; 4] = [
    "crates/core/api/src/",
    "crates/settings/types/src/config_version.rs",
    "crates/settings/types/src/replication.rs",
    "crates/system/runtime/src/config/files/catalog.rs",
];

const STATUS: &str = "hearth status --json";

/// The serialised types that commands print, as command, path and type. A type is described where it is listed here, or
/// else where it first occurs.
const ROOTS: [(&str, &str, &str); 9] = [
    (STATUS, "", "Status"),
    ("hearth timeline --json", "", "TimelineEvent"),
    ("hearth why --json", "", "Explanation"),
    ("hearth lvs --json", "[]", "BalanceView"),
    ("hearth history --json", "versions[]", "ConfigVersion"),
    ("hearth drill --dry-run --json", "nodes[].groups[]", "GroupReadiness"),
    ("hearth agents --json", "[]", "Agent"),
    ("hearth agents NAME --json", "", "Agent"),
    ("hearth agents NAME --json", "", "AgentInfo"),
];

/// The enums whose values the manual explains. It only lists the values of the others.
const EXPLAINED_ENUMS: [&str; 4] = ["Health", "GroupHealth", "AttributeScope", "VersionKind"];

/// The arguments of `#[serde]` that this generator understands.
const SERDE_OPTIONS: [&str; 7] = ["default", "flatten", "rename", "rename_all", "skip", "skip_serializing_if", "tag"];

/// The types that are written as a string, a number or a boolean.
const SCALARS: &str = "bool f64 i32 u8 u16 u32 u64 str String IpAddr NodeName PathBuf";

/// The phrases of doc comments that the manual replaces. It states the units once, in its introduction.
const REPLACEMENTS: [(&str, &str); 6] = [
    (", in milliseconds since 1970", ""),
    (", in milliseconds", ""),
    (" in milliseconds", ""),
    (", in microseconds", ""),
    (" in microseconds", ""),
    ("`None`", "null"),
];

/// The most words of a meaning that may only repeat the member's name.
const MAX_REPETITION_WORDS: usize = 7;

#[derive(Default)]
struct Member {
    name: String,
    /// The sentences that the manual prints, if any.
    meaning: String,
    may_be_absent: bool,
}

/// The members of each object, by command and path. The path of the top level is empty.
type Objects = BTreeMap<String, BTreeMap<String, Vec<Member>>>;

/// Converts a doc comment to the wording of the manual.
fn reword(comment: &str) -> String {
    let mut text = REPLACEMENTS.iter().fold(comment.to_owned(), |text, (old, new)| text.replace(old, new));
    while let Some(start) = text.find(" (R-") {
        text.replace_range(start..=start + text[start..].find(')').unwrap(), "");
    }
    text
}

/// Returns the reworded comment, or an empty string if it only repeats `name`.
fn meaning_of(name: &str, comment: &str) -> String {
    let text = reword(comment);
    let is_named = |word: &str| word.len() > 1 && text.to_lowercase().contains(word.trim_end_matches('s'));
    let is_repetition = name.trim_end_matches("_ms").trim_end_matches("_us").split('_').all(is_named)
        && text.split(' ').count() <= MAX_REPETITION_WORDS
        && !text.contains(['`', ';', ',']);
    if is_repetition { String::new() } else { text }
}

/// Returns the value that serde writes for a variant.
fn variant_value(definition: &Item, variant: &Item) -> String {
    // The macro `state_type!` gives each variant its spelling.
    let spelling = variant.tail.strip_prefix("= ").map(|text| text.trim_matches('"'));
    match (variant.option("serde", "rename").or(spelling), definition.option("serde", "rename_all")) {
        (Some(value), _) => value.to_owned(),
        (None, Some("snake_case")) => join_words(&variant.name, '_'),
        (None, other) => panic!("{}: `rename_all` is {other:?}, which this test does not know", definition.name),
    }
}

/// Lists the values of an enum.
fn describe_values(definition: &Item) -> String {
    let describe = |variant: &Item| match EXPLAINED_ENUMS.contains(&definition.name.as_str()) {
        true => {
            let (first, rest) = variant.summary.trim_end_matches('.').split_at(1);
            format!("`{}` ({}{rest})", variant_value(definition, variant), first.to_lowercase())
        }
        false => format!("`{}`", variant_value(definition, variant)),
    };
    let values: Vec<String> = definition.children.iter().map(describe).collect();
    let (last, others) = values.split_last().expect("a variant");
    format!("{} or {last}.", others.join(", "))
}

/// Walks the serialised types.
struct TypeWalker {
    source: String,
    /// The command and the path under which each struct is described.
    locations: BTreeMap<String, (String, String)>,
    objects: Objects,
}

impl TypeWalker {
    /// Returns the definition of a type, and true if it is a struct.
    fn definition(&self, name: &str) -> (Item, bool) {
        let find = |prefix: &str| self.source.find(&format!("{prefix}{name} {{\n"));
        let at = find("pub struct ").or_else(|| find("pub enum ")).or_else(|| find(".\n    ").map(|at| at + 2));
        let item = Item::parse(&self.source, at.unwrap_or_else(|| panic!("add {name} to TYPE_SOURCES or SCALARS")));
        for argument in item.children.iter().chain([&item]).flat_map(|item| item.arguments("serde")) {
            let is_known = SERDE_OPTIONS.contains(&argument.split(' ').next().unwrap());
            assert!(is_known, "{name}: this test does not know `#[serde({argument})]`");
        }
        (item, find("pub struct ").is_some())
    }

    fn add_struct(&mut self, command: &str, path: &str, definition: &Item) {
        assert!(definition.option("serde", "rename_all").is_none(), "{}: rename each field", definition.name);
        for field in definition.children.iter().filter(|field| field.option("serde", "skip").is_none()) {
            let members = match field.option("serde", "flatten") {
                Some(_) => self.flattened_members(field),
                None => vec![self.member(command, path, field)],
            };
            self.objects.entry(command.to_owned()).or_default().entry(path.to_owned()).or_default().extend(members);
        }
    }

    /// Returns the member for a field, and adds the struct that the field contains.
    fn member(&mut self, command: &str, path: &str, field: &Item) -> Member {
        let name = field.option("serde", "rename").unwrap_or(&field.name).to_owned();
        let is_table_row = command == STATUS && path.is_empty();
        let mut meaning = if is_table_row { reword(&field.summary) } else { meaning_of(&name, &field.summary) };
        let element = field.tail.split(';').next().unwrap().trim_end_matches(['>', ')']);
        let type_name = element.rsplit(['<', '(', '[', ':', ' ']).next().unwrap();

        if !SCALARS.split(' ').any(|scalar| scalar == type_name) {
            let brackets = if field.tail.contains("Vec<") { "[]" } else { "" };
            let inner_path = format!("{path}.{name}{brackets}").trim_start_matches('.').to_owned();
            let addition = match (self.definition(type_name), self.locations.get(type_name)) {
                ((definition, false), _) => describe_values(&definition),
                (_, Some((other, other_path))) if other == command => format!("See `{other_path}`."),
                (_, Some((other, _))) => format!("See `{}`.", other.trim_end_matches(" --json")),
                ((definition, true), None) => {
                    self.locations.insert(type_name.to_owned(), (command.to_owned(), inner_path.clone()));
                    self.add_struct(command, &inner_path, &definition);
                    String::new()
                }
            };
            meaning = format!("{meaning} {addition}").trim().to_owned();
        }
        Member { name, meaning, may_be_absent: field.option("serde", "skip_serializing_if").is_some() }
    }

    /// Returns the tag of a flattened enum, and the fields of its variants.
    fn flattened_members(&self, field: &Item) -> Vec<Member> {
        let (definition, _) = self.definition(&field.tail);
        let name = definition.option("serde", "tag").expect("a flattened enum with a tag").to_owned();
        let mut members = vec![Member { name, meaning: describe_values(&definition), may_be_absent: false }];
        for field in definition.children.iter().flat_map(|variant| &variant.children) {
            if members.iter().all(|member| member.name != field.name) {
                let meaning = meaning_of(&field.name, &field.summary);
                members.push(Member { name: field.name.clone(), meaning, may_be_absent: true });
            }
        }
        members
    }
}

fn objects_of_types() -> Objects {
    let paths = rust_files().into_iter().filter(|path| TYPE_SOURCES.iter().any(|source| path.starts_with(source)));
    let locations = ROOTS.map(|(command, path, name)| (name.to_owned(), (command.to_owned(), path.to_owned())));
    let source = paths.map(|path| product_code(&path)).collect();
    let mut walker = TypeWalker { source, locations: locations.into(), objects: Objects::new() };
    for (command, path, name) in ROOTS {
        walker.add_struct(command, path, &walker.definition(name).0);
    }
    walker.objects
}

/// Returns the members of the first object in `source`. A member of a nested object is called `parent.name`.
fn macro_members(source: &str) -> Vec<Member> {
    let code = extract_code(source);
    let object = next_block(&code, code.find("json!({").expect("an object after the comment") + "json!(".len());
    let mut members = Vec::new();
    for literal in literal_ranges(source).into_iter().filter(|literal| object.contains(&literal.start)) {
        let (name, after) = (source[literal.clone()].trim_matches('"').to_owned(), &code[literal.end..]);
        let before = &code[object.start..literal.start];
        if after.starts_with(':') {
            let is_nested = before.matches('{').count() > before.matches('}').count() + 1;
            let parent = members.iter().rev().map(|member: &Member| &member.name).find(|name| !name.contains('.'));
            let name = parent.filter(|_| is_nested).map_or(name.clone(), |parent| format!("{parent}.{name}"));
            members.push(Member { name, ..Member::default() });
        }
    }
    members
}

/// Adds the objects that a file builds with `json!`.
fn add_macro_objects(file: &str, objects: &mut Objects, violations: &mut Vec<String>) {
    let source = product_code(file);
    let mut previous = 0;
    for (at, _) in extract_code(&source).match_indices("json!({") {
        if ![MARKER, OMISSION_MARKER].iter().any(|marker| source[previous..at].contains(marker)) {
            violations
                .push(format!("{file}:{}: describe this object as tests/lint/json.rs shows", line_of(&source, at)));
        }
        previous = at;
    }
    if source.contains(MARKER) {
        let keys = source.match_indices("\"] = ").filter_map(|(at, _)| source[..at].rsplit('"').next());
        let undescribed = keys.filter(|key| !source.contains(&format!("// * `{key}`")));
        violations.extend(undescribed.map(|key| format!("{file}: describe the member {key} with its object")));
    }

    for part in source.split(MARKER).skip(1) {
        let (head, part) = part.split_once('\n').unwrap();
        let (command, path) = head.split_once('`').unwrap();
        let mut members = macro_members(part);
        for entry in doc_list(part, "//") {
            let (name, text) = entry.split_once(": ").expect("a member and its meaning");
            let (name, may_be_absent) = (name.trim_matches(['`', '?']), name.ends_with('?'));
            match members.iter_mut().find(|member| member.name == name) {
                Some(member) => (member.meaning, member.may_be_absent) = (meaning_of(name, text), may_be_absent),
                None if is_added_later(file, name) => {
                    members.push(Member { name: name.to_owned(), meaning: meaning_of(name, text), may_be_absent })
                }
                None => violations.push(format!("{file}: `{command}` has no member {name}")),
            }
        }
        let path = path.trim_matches([':', ' ', '`']).to_owned();
        objects.entry(command.to_owned()).or_default().entry(path).or_default().extend(members);
    }
}

/// Returns true if a file in the directory of `file` assigns the key `name`, or pairs it with a value.
fn is_added_later(file: &str, name: &str) -> bool {
    let directory = &file[..=file.rfind('/').unwrap()];
    let mut sources =
        rust_files().into_iter().filter(|path| path.starts_with(directory)).map(|path| product_code(&path));
    sources.any(|source| source.contains(&format!("[\"{name}\"] = ")) || source.contains(&format!("(\"{name}\", ")))
}

/// Renders the members of one object: first those that need no explanation, then one on each line.
fn render_object(text: &mut String, path: &str, members: &[Member]) {
    let label = |member: &Member| format!("`{}`{}", member.name, if member.may_be_absent { "?" } else { "" });
    let (plain, explained): (Vec<_>, Vec<_>) = members.iter().partition(|member| member.meaning.is_empty());
    let subject = match path {
        "" => "The object".to_owned(),
        "[]" => "Each element of the array".to_owned(),
        path => format!("`{}`", path.trim_start_matches("[].")),
    };
    let names: Vec<String> = plain.into_iter().map(label).collect();
    let list = match (names.is_empty(), explained.is_empty()) {
        (true, _) => ":".to_owned(),
        (false, true) => format!(" {}.", names.join(", ")),
        (false, false) => format!(" {} and:", names.join(", ")),
    };
    writeln!(text, "\n{subject} has{list}").unwrap();
    for member in explained {
        writeln!(text, "* {}: {}", label(member), member.meaning).unwrap();
    }
}

/// Renders the top level of the status. Scripts read this table, and look for the word "absent" in it.
fn render_status_table(text: &mut String, members: &[Member]) {
    text.push_str("\n| member | meaning |\n| --- | --- |\n");
    for Member { name, meaning, may_be_absent } in members {
        writeln!(text, "| `{name}` | {meaning}{} |", if *may_be_absent { " May be absent." } else { "" }).unwrap();
    }
}

/// Harm: a script relies on a member that the manual describes wrongly, or that may be missing.
#[test]
fn the_manual_describes_every_json_member() {
    let (mut objects, mut violations) = (objects_of_types(), Vec::new());
    for file in rust_files().into_iter().filter(|path| path.starts_with(PROGRAM)) {
        add_macro_objects(&file, &mut objects, &mut violations);
    }
    assert_no_violations(violations);

    // The status table ends at the heading of the timeline.
    let mut commands = Vec::from_iter(&objects);
    commands.sort_by_key(|(command, _)| ROOTS[..2].iter().position(|root| root.0 == *command).unwrap_or(2));
    let mut text = String::new();
    for (command, objects) in commands {
        writeln!(text, "\n### `{command}`").unwrap();
        for (path, members) in objects {
            match (command.as_str(), path.as_str()) {
                (STATUS, "") => render_status_table(&mut text, members),
                _ => render_object(&mut text, path, members),
            }
        }
    }
    update_section("docs/reference/cli.md", "JSON", "### ", &text[1..]);
}

#[test]
fn a_comment_that_only_repeats_the_name_is_left_out() {
    assert_eq!(meaning_of("group", "The id of the group."), "");
    assert_eq!(
        meaning_of("took_ms", "The duration, in milliseconds; `None` at first."),
        "The duration; null at first."
    );
}

#[test]
fn the_members_of_a_macro_include_nested_keys() {
    let source = r#"let it = json!({ "a": f("b"), "c": { "d": 1 }, "e": 2 });"#;
    let names: Vec<String> = macro_members(source).into_iter().map(|member| member.name).collect();
    assert_eq!(names, ["a", "c", "c.d", "e"]);
}
