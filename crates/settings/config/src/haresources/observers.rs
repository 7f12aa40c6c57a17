//! `needs::`, `prefers::`, `ready::`, `files::` and `notify::`: the words of a line that are not resources, and act on every node.

use super::ResourceReader;
use crate::Hook;
use crate::lex::Word;
use crate::report::{error, warning};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use hearth_model::graph::{NodeCheck, NodeChecks, Priorities};
use hearth_types::named_script::is_script_name;
use hearth_types::resource::check::{CHECK_KEYWORD, CheckSchedule, HealthCheck};
use hearth_types::{AgentClass, GroupId, OnStopFail, ResourceKind, ResourceSpec};

const NEEDS_KEYWORD: &str = "needs";
pub(super) const PREFERS_KEYWORD: &str = "prefers";
const READY_KEYWORD: &str = "ready";
const FILES_KEYWORD: &str = "files";
const NOTIFY_KEYWORD: &str = "notify";
/// The directories that `files::` must not cover as a whole.
const LOCAL_DIRECTORIES: [&str; 6] = ["/dev", "/etc/ha.d", "/proc", "/run/hearth", "/sys", "/var/lib/hearth"];
/// The maximum length of a check in bytes. Its text is used as the name of a node attribute.
const MAX_CHECK_LEN: usize = 512;
/// The maximum number of distinct checks. Each has an attribute on every node, and the cluster state holds 4,096
/// attributes.
const MAX_NODE_CHECKS: usize = 40;

/// The node checks, hooks and address settings of all groups.
#[derive(Default)]
pub(crate) struct GroupExtensions {
    pub(crate) checks: NodeChecks,
    pub(crate) priorities: Priorities,
    pub(crate) hooks: BTreeMap<GroupId, Vec<Hook>>,
    pub(crate) readiness_tests: BTreeMap<GroupId, Vec<String>>,
    pub(crate) addressing: crate::Addressing,
    check_names: BTreeSet<String>,
}

pub(super) fn keyword<'a>(word: &Word<'a>) -> &'a str {
    word.text.split_once("::").map_or("", |(keyword, _)| keyword)
}

/// Returns the paths of a `files::` word without a slash at their end, and nothing for another word.
pub fn paths_of(word: &str) -> impl Iterator<Item = &str> {
    let paths = word.split_once("::").filter(|(keyword, _)| *keyword == FILES_KEYWORD);
    paths.into_iter().flat_map(|(_, paths)| paths.split("::")).map(|path| path.trim_end_matches('/'))
}

/// Returns true for an absolute path below the root directory whose parts are all plain names.
pub fn is_plain_path(path: &str) -> bool {
    path.strip_prefix('/').is_some_and(|parts| parts.split('/').all(|part| !["", ".", ".."].contains(&part)))
}

impl ResourceReader<'_> {
    /// Returns true for `needs::`, `prefers::`, `ready::`, `files::`, `notify::` and the words for priorities. A site's own script with such
    /// a name is still a resource.
    pub(super) fn is_check_or_hook(&self, word: &Word<'_>) -> bool {
        [NEEDS_KEYWORD, PREFERS_KEYWORD, READY_KEYWORD, FILES_KEYWORD, NOTIFY_KEYWORD]
            .iter()
            .chain(&PRIORITY_KEYWORDS)
            .any(|name| *name == keyword(word))
            && self.script(keyword(word)).is_none()
    }

    /// Returns a placeholder resource for a group that has only hooks. The resource does nothing, but it lets the group
    /// have an owner.
    pub(super) fn placeholder_resource(&mut self, words: &[Word<'_>]) -> Option<ResourceSpec> {
        let word = words.iter().find(|word| keyword(word) == NOTIFY_KEYWORD)?;
        Some(ResourceSpec {
            id: self.unique_id(word.text),
            class: AgentClass::Heartbeat,
            agent: CHECK_KEYWORD.to_string(),
            args: ["true".to_string()].into(),
            kind: ResourceKind::Script,
            exclusive_objects: BTreeSet::new(),
            timeouts: self.defaults.timeouts,
            monitor: None,
            on_stop_fail: OnStopFail::Ignore,
            probe_before_add: self.defaults.wire_check,
            is_declared_data: false,
        })
    }

    pub(crate) fn add_checks_and_hooks(&mut self, group: &GroupId, words: &[Word<'_>]) {
        for word in words {
            self.warn_about_secret(word);
            match keyword(word) {
                NOTIFY_KEYWORD => self.add_hook(group, word),
                FILES_KEYWORD => self.add_shared_paths(group, word),
                kind if PRIORITY_KEYWORDS.contains(&kind) => {}
                kind => self.add_node_check(group, word, kind == NEEDS_KEYWORD),
            }
        }
    }

    fn add_shared_paths(&mut self, group: &GroupId, word: &Word<'_>) {
        let is_local =
            |path: &str| LOCAL_DIRECTORIES.iter().any(|local| format!("{local}/").starts_with(&format!("{path}/")));
        let problem = paths_of(word.text).find_map(|path| match is_plain_path(path) && !path.contains(['*', '?']) {
            true => is_local(path).then(|| format!("{path} holds files that belong to one node")),
            false => Some("`files::` needs full paths below /, without `.`, `..` or a wildcard".into()),
        });
        if let Some(title) = problem {
            let help = "name the directory of one service, as in files::/etc/nginx";
            return self.report.push(error("bad-files", word.span.clone(), title).help(help));
        }
        self.observers.readiness_tests.entry(group.clone()).or_default().push(word.text.to_string());
    }

    fn add_hook(&mut self, group: &GroupId, word: &Word<'_>) {
        let mut parts = word.text.split("::").skip(1).map(str::to_string);
        let program = parts.next().unwrap_or_default();
        let hook = Hook { program, args: parts.collect(), timeout: self.defaults.timeouts.start };
        if hook.program.starts_with('/') {
            self.warn_about_missing_program(word, &hook.program);
        } else if !hook.script_name().is_some_and(is_script_name) || !hook.args.is_empty() {
            let diagnostic = error("bad-notify", word.span.clone(), "`notify::` needs the full path of a program");
            return self.report.push(diagnostic.help("write notify::/etc/ha.d/on-change, or notify::script:NAME"));
        }
        self.observers.hooks.entry(group.clone()).or_default().push(hook);
    }

    fn add_node_check(&mut self, group: &GroupId, word: &Word<'_>, is_required: bool) {
        let (args, span) = (HealthCheck::parse_arguments(word.text), word.span.clone());
        let is_repeated = self
            .observers
            .checks
            .get(group)
            .is_some_and(|checks| checks.iter().any(|check| check.attribute == word.text));
        let is_readiness_test = keyword(word) == READY_KEYWORD;
        self.observers.check_names.extend((!is_readiness_test).then(|| word.text.to_string()));

        let diagnostic = match HealthCheck::parse(&args) {
            Err((reason, help)) => {
                let help = help.replace("check::", &format!("{}::", keyword(word)));
                error("bad-check", span, format!("`{}`: {reason}", word.text)).help(help)
            }
            Ok(_) if word.text.len() > MAX_CHECK_LEN => {
                error("bad-check", span, format!("this check is longer than {MAX_CHECK_LEN} bytes"))
                    .help("put the command into a script")
            }
            Ok(_) if is_repeated => error("bad-check", span, "this line has the same check twice").help("remove one"),
            Ok(_) if self.observers.check_names.len() > MAX_NODE_CHECKS => {
                if self.report.count_if_suppressed("too-many-checks") {
                    return;
                }
                error(
                    "too-many-checks",
                    span,
                    format!("there are more than {MAX_NODE_CHECKS} different needs:: and prefers::"),
                )
                .help("groups may share a check, or one script may test several things")
            }
            Ok(check) => {
                if let HealthCheck::Command { program, .. } = check {
                    self.warn_about_missing_program(word, program);
                }
                if is_readiness_test {
                    return self
                        .observers
                        .readiness_tests
                        .entry(group.clone())
                        .or_default()
                        .push(word.text.to_string());
                }
                let check =
                    NodeCheck { attribute: word.text.to_string(), is_required, schedule: CheckSchedule::default() };
                return self.observers.checks.entry(group.clone()).or_default().push(check);
            }
        };
        self.report.push(diagnostic);
    }

    pub(super) fn warn_about_missing_program(&mut self, word: &Word<'_>, program: &str) {
        if let Some(reason) = self.runs_resources.then(|| self.environment.program_error(program)).flatten() {
            let diagnostic =
                warning("no-program", word.span.clone(), format!("{program} cannot be run on this node: {reason}"));
            self.report.push(diagnostic.help("install it on every node, and make it executable"));
        }
    }
}

pub(super) const PRIORITY_KEYWORD: &str = "priority";

pub(super) const WEIGHT_KEYWORD: &str = "weight";

pub(super) const NOPREEMPT_KEYWORD: &str = "nopreempt";

pub(super) const PRIORITY_KEYWORDS: [&str; 3] = [PRIORITY_KEYWORD, WEIGHT_KEYWORD, NOPREEMPT_KEYWORD];
