//! The faults and commands that concern node checks, hooks, providers, moves, standby, adoption, replication and `hearth apply`.

use super::{ScenarioError, keyword_of, parse_keyword};
use crate::layout::Layout;

/// The behaviour of a hook, or of a provider's program, on one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ProgramMode {
    /// The program works.
    #[default]
    Works,
    /// A hook takes 400 ms. A provider moves the address 800 ms after the request.
    Slow,
    /// Every call fails.
    Fails,
    /// A provider answers queries, but refuses requests. A hook fails.
    ReadOnly,
}

const PROGRAM_MODE_KEYWORDS: [(&str, ProgramMode); 4] = [
    ("works", ProgramMode::Works),
    ("slow", ProgramMode::Slow),
    ("fails", ProgramMode::Fails),
    ("read-only", ProgramMode::ReadOnly),
];

/// The effect of [`super::Act::Feature`] on its node.
#[derive(Clone, Debug, PartialEq)]
pub enum FeatureAct {
    /// Makes the node check with this name pass (true) or fail (false).
    Check(String, bool),
    /// Sets the behaviour of the provider's program.
    Provider(ProgramMode),
    /// Sets the behaviour of all hooks.
    Hook(ProgramMode),
    /// Runs `hearth move` with the given group and destination node.
    Move(String, usize),
    /// Runs `hearth node standby` (true) or `hearth node online` (false) for the given node.
    NodeStandby(usize, bool),
    /// Runs `hearth stop --all`.
    StopAll,
    /// Runs `hearth apply` with the configuration files of the given variant.
    Apply(usize),
    /// Powers the node on. Until its next boot, its daemons start with `--adopt`.
    Adopt,
    /// Another cluster manager has left this group running on the node.
    LeaveRunning(String),
    /// Stalls (true) or resumes (false) all replication to and from the node.
    StallReplication(bool),
    /// Runs `hearth promote` for the given node.
    Promote(usize),
    /// Runs `hearth rebuild`, if the node's data cannot follow the primary.
    Rebuild,
}

impl FeatureAct {
    /// Parses an act from its verb and the arguments that follow the node name. Returns `None` if it is not a feature
    /// act.
    pub(super) fn parse(layout: &Layout, verb: &str, arguments: &[&str]) -> Result<Option<FeatureAct>, ScenarioError> {
        let node = |name: &str| layout.node(name).ok_or_else(|| ScenarioError(format!("unknown node `{name}`")));
        let mode = |token: &str| {
            parse_keyword(&PROGRAM_MODE_KEYWORDS, token)
                .ok_or_else(|| ScenarioError(format!("`{token}` is not one of: works, slow, fails, read-only")))
        };

        Ok(Some(match (verb, arguments) {
            ("check", [name, state @ ("passes" | "fails")]) => {
                FeatureAct::Check((*name).to_owned(), *state == "passes")
            }
            ("provider", [token]) => FeatureAct::Provider(mode(token)?),
            ("hook", [token]) => FeatureAct::Hook(mode(token)?),
            ("move", [group, to]) => FeatureAct::Move((*group).to_owned(), node(to)?),
            ("node-standby", [target]) => FeatureAct::NodeStandby(node(target)?, true),
            ("node-online", [target]) => FeatureAct::NodeStandby(node(target)?, false),
            ("stop-all", []) => FeatureAct::StopAll,
            ("apply", [number]) => {
                let variant = number.parse().ok().filter(|variant| *variant < layout.variants.len());
                FeatureAct::Apply(variant.ok_or_else(|| ScenarioError(format!("no files {number}")))?)
            }
            ("adopt", []) => FeatureAct::Adopt,
            ("found", [group]) => FeatureAct::LeaveRunning((*group).to_owned()),
            ("replication", [state @ ("stalls" | "works")]) => FeatureAct::StallReplication(*state == "stalls"),
            ("promote", [target]) => FeatureAct::Promote(node(target)?),
            ("rebuild", []) => FeatureAct::Rebuild,
            _ => return Ok(None),
        }))
    }

    pub(super) fn text(&self, layout: &Layout, node: usize) -> String {
        let name = &layout.names[node];
        match self {
            FeatureAct::Check(check, true) => format!("check {name} {check} passes"),
            FeatureAct::Check(check, false) => format!("check {name} {check} fails"),
            FeatureAct::Provider(mode) => format!("provider {name} {}", keyword_of(&PROGRAM_MODE_KEYWORDS, mode)),
            FeatureAct::Hook(mode) => format!("hook {name} {}", keyword_of(&PROGRAM_MODE_KEYWORDS, mode)),
            FeatureAct::Move(group, to) => format!("move {name} {group} {}", layout.names[*to]),
            FeatureAct::NodeStandby(target, true) => format!("node-standby {name} {}", layout.names[*target]),
            FeatureAct::NodeStandby(target, false) => format!("node-online {name} {}", layout.names[*target]),
            FeatureAct::StopAll => format!("stop-all {name}"),
            FeatureAct::Apply(variant) => format!("apply {name} {variant}"),
            FeatureAct::StallReplication(true) => format!("replication {name} stalls"),
            FeatureAct::StallReplication(false) => format!("replication {name} works"),
            FeatureAct::Promote(target) => format!("promote {name} {}", layout.names[*target]),
            FeatureAct::Rebuild => format!("rebuild {name}"),
            FeatureAct::Adopt => format!("adopt {name}"),
            FeatureAct::LeaveRunning(group) => format!("found {name} {group}"),
        }
    }
}
