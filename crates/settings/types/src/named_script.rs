//! Commands that ha.cf defines under a name, for use as checks and hooks.

use crate::NodeName;
use alloc::string::String;
use alloc::vec::Vec;

/// The prefix with which a check or a hook refers to a named script, as in `needs::script:proxy`.
pub const SCRIPT_PREFIX: &str = "script:";
/// The name of the stand-in process, which scripts from keepalived stop to give up an address.
pub const STAND_IN_PROCESS: &str = "keepalived";
/// The check that makes a group depend on the stand-in.
pub const STAND_IN_CHECK: &str = "needs::process:keepalived";

/// One `script` line of ha.cf. Several lines may have the same name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamedScript {
    /// The name that follows [`SCRIPT_PREFIX`] in haresources.
    pub name: String,
    /// The only node on which the line applies.
    pub node: Option<NodeName>,
    /// The only state, such as `MASTER`, for which a hook runs the line.
    pub state: Option<String>,
    /// The user. The default is `keepalived_script` if that user exists, and otherwise root.
    pub user: Option<String>,
    /// The group. The default is the user's primary group.
    pub group: Option<String>,
    /// True if the line is skipped when it would run a program with root's rights that other users can change.
    pub is_secure: bool,
    /// The name or the path of the program.
    pub program: String,
    /// The arguments of the program.
    pub arguments: Vec<ScriptArgument>,
}

/// An argument of a named script.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScriptArgument {
    /// A text that is passed unchanged.
    Text(String),
    /// `$STATE`: the state that a hook reports.
    State,
    /// `$PRIORITY`: the node's priority for the hook's group.
    Priority,
}

/// Returns true if a script may have this name. `script:80` would be a port of the host `script`.
pub fn is_script_name(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_alphabetic())
        && name.chars().all(|character| character.is_ascii_alphanumeric() || "_-.".contains(character))
}
