//! The keywords of crm syntax.

/// The keywords that begin a definition.
pub(super) const DEFINITION_KEYWORDS: [&str; 24] = [
    "node",
    "primitive",
    "group",
    "clone",
    "ms",
    "master",
    "bundle",
    "location",
    "colocation",
    "collocation",
    "order",
    "rsc_template",
    "rsc_ticket",
    "rsc_defaults",
    "op_defaults",
    "property",
    "fencing_topology",
    "tag",
    "alert",
    "role",
    "user",
    "acl_target",
    "acl_group",
    "modgroup",
];

/// Commands of the crm shell that are often pasted with a configuration, and that change nothing.
pub const SHELL_COMMANDS: [&str; 9] = ["commit", "quit", "exit", "end", "bye", "cd", "up", "verify", "show"];

/// Returns true if a definition can begin with this token. The comparison ignores case.
pub fn is_keyword(token: &str) -> bool {
    DEFINITION_KEYWORDS.iter().any(|keyword| keyword.eq_ignore_ascii_case(token))
}

/// The keywords that begin a section of a definition.
pub(super) const SECTION_KEYWORDS: [&str; 8] =
    ["params", "meta", "utilization", "operations", "op", "attributes", "op_params", "op_meta"];
