//! Reviews a change of the configuration files: checks it on every node, shows the diff and the plan, and asks for
//! confirmation.

use super::cluster::ClusterClient;
use super::diff::{changed_files, unified_diff};
use super::guards::{check_transition, reject_risky_change, require_nodes_accept, validate_files};
use super::install::{InstalledChange, install_change};
use super::transition::{Transition, node_changes, plan_transition, require_matching_settings};
use super::{ChangeOptions, copies};
use crate::error::{CliError, Exit};
use crate::output::{ask_confirmation, format_section, write_stdout};
use crate::plan::{ChangePlan, compare_failover};
use hearth_config::{Config, HaCfChange, Sources, differing_directives};
use hearth_control::{ConfigFiles, FileCheck};
use hearth_display::sanitize_lines;
use hearth_runtime::{ClusterFiles, files, with_files};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The maximum length of a comment in the history, in characters.
const MAX_COMMENT_CHARS: usize = 200;

/// A request to install a set of configuration files on all nodes.
pub(super) struct ChangeRequest {
    /// The new files, with an ha.cf for every node.
    pub(super) files: ConfigFiles,
    pub(super) current: ClusterFiles,
    /// True if [`with_local_paths`] has added lines, so that the files differ from those that the operator has edited.
    pub(super) has_added_lines: bool,
    pub(super) comment: Option<String>,
    /// True for a rollback, which undoes newer changes on purpose.
    pub(super) is_rollback: bool,
}

/// A change that every online node would accept.
pub(super) struct ReviewedChange {
    pub(super) files: ConfigFiles,
    pub(super) config: Config,
    pub(super) comment: String,
    /// The name of a node that has the current configuration, and the files that it was running before the change.
    pub(super) previous_files: (String, ConfigFiles),
    /// The files that each online node is running.
    running_files: Vec<(String, ConfigFiles)>,
    /// The intermediate configuration to install first, if heartbeat paths or timing cannot change in one step.
    pub(super) transition: Option<Transition>,
    /// The changes that take effect only after a restart of hearthd.
    pub(super) restart_reasons: Vec<String>,
    pub(super) plan: ChangePlan,
    /// True if the previous files should be restored when a group that was running fails.
    pub(super) may_revert: bool,
    /// The reason why the change would be refused because of unapplied edits on a node. A dry run reports the reason
    /// after the diff.
    conflict: Option<String>,
    diff: String,
    /// One line for each referenced file that will be copied.
    copies: Vec<String>,
    failover: Vec<String>,
    notes: Vec<String>,
    warnings: Vec<String>,
}

pub(super) fn read_sources(directory: &Path) -> Result<Sources, CliError> {
    files::read_sources(directory)
        .map_err(|error| CliError::new(Exit::Configuration, format!("cannot read {error}")).help("run it as root"))
}

/// Reviews the change, and carries it out unless it is a dry run or not confirmed.
pub(super) fn review_and_install(
    cluster: &ClusterClient<'_>,
    request: ChangeRequest,
    options: &ChangeOptions,
) -> Result<Exit, CliError> {
    if options.json && !options.yes && !options.dry_run {
        return Err(CliError::new(Exit::Usage, "--json cannot ask for confirmation").help("add --yes or --dry-run"));
    }

    let Some(change) = review_change(cluster, request, options).map_err(|error| error.help("nothing was changed"))?
    else {
        let text = format!("Nothing to apply: these files are running on {}.\n", cluster.history.online.join(", "));
        write_stdout(&if options.json { render_json(cluster, None, None, options) } else { text })?;
        return Ok(Exit::Negative);
    };

    if !options.json {
        write_stdout(&change.render_text())?;
    }
    if let Some(conflict) = &change.conflict {
        return Err(CliError::new(Exit::Configuration, conflict).help("apply or undo them, or add --force"));
    }

    let mut installed = None;
    if !options.dry_run {
        if !options.yes && !ask_confirmation(true)? {
            return Err(
                CliError::new(Exit::Negative, "not confirmed: nothing was changed").help("in a script, add --yes")
            );
        }
        if !options.yes {
            require_files_unchanged(cluster, &change)?;
        }
        installed = Some(install_change(cluster, &change, options)?);
    }

    match &installed {
        _ if options.json => write_stdout(&render_json(cluster, Some(&change), installed.as_ref(), options))?,
        Some(installed) => write_stdout(&installed.text(cluster))?,
        None => write_stdout("Dry run: nothing was changed.\n")?,
    };

    let Some(InstalledChange { problem: Some(problem), version_number, reverted_as, .. }) = installed else {
        return Ok(Exit::Success);
    };
    let remedy = match reverted_as {
        Some(_) => format!(
            "`hearth history {version_number}` shows your change, and `hearth rollback {version_number} --no-revert` applies it again"
        ),
        None => "`hearth why` explains it; `hearth rollback` undoes the change".to_owned(),
    };
    Err(CliError::new(Exit::Error, problem).help(remedy))
}

/// Fails if a node has loaded other files while the operator was reading the plan.
fn require_files_unchanged(cluster: &ClusterClient<'_>, change: &ReviewedChange) -> Result<(), CliError> {
    for (node, files) in &change.running_files {
        if cluster.running_files(node)? != *files {
            let error =
                CliError::new(Exit::Error, format!("the files on {node} have changed since the plan was shown"));
            return Err(error.help("nothing was changed; run the command again"));
        }
    }
    Ok(())
}

/// Parses `files` as `node` would, but with the interfaces and programs of this node. Returns `None` if they have errors.
pub(super) fn parse_config_as(node: &str, directory: &Path, files: &ConfigFiles) -> Result<Option<Config>, CliError> {
    let sources = Sources { nodeinfo: Some(node.to_owned()), ..with_files(&read_sources(directory)?, files) };
    Ok(hearth_config::parse(&sources, &files::LocalEnvironment::new(directory)).config)
}

/// Returns `files` with a `ucast` line for this node on each new heartbeat path that lacks one.
pub(super) fn with_local_paths(
    cluster: &ClusterClient<'_>,
    current: &ClusterFiles,
    directory: &Path,
    files: &ConfigFiles,
) -> Result<ConfigFiles, CliError> {
    let local = &cluster.history.local;
    let texts = current.running_on(local).and_then(|old| old.ha_cf.as_deref()).zip(files.ha_cf.as_deref());
    let Some((old, new)) = texts.filter(|(old, new)| old != new) else { return Ok(files.clone()) };
    let Some(config) = parse_config_as(local, directory, files)? else { return Ok(files.clone()) };
    let environment = files::LocalEnvironment::new(directory);
    let ha_cf = hearth_config::with_local_ucast_lines(HaCfChange { old, new }, &config, &environment);
    Ok(ConfigFiles { ha_cf: Some(ha_cf), ..files.clone() })
}

/// Refuses to return to a version with a different node list. That is rarely intended, and it changes how failover
/// works.
pub(super) fn require_same_nodes(
    cluster: &ClusterClient<'_>,
    directory: &Path,
    files: &ConfigFiles,
    number: u64,
) -> Result<(), CliError> {
    let history = &cluster.history;
    let current_nodes: BTreeSet<&str> = history.online.iter().chain(&history.offline).map(String::as_str).collect();
    // The version may not list the local node, but it can be parsed as any node that it does list.
    let parse_as = |node: &&str| parse_config_as(node, directory, files).ok()?;
    let Some(config) = current_nodes.iter().find_map(parse_as) else { return Ok(()) };
    let version_nodes: BTreeSet<&str> = config.cluster.nodes.iter().map(|node| node.as_str()).collect();
    if version_nodes == current_nodes {
        return Ok(());
    }

    let text = format!("version {number} has other nodes: {}", Vec::from_iter(version_nodes).join(", "));
    Err(CliError::new(Exit::Configuration, text)
        .help("change the nodes with `hearth node add` or `hearth node remove` first"))
}

/// Returns notes about the parts of a change that will take effect later, or not on every node.
fn caveats(checks: &[(&str, FileCheck)], restart_reasons: &BTreeSet<&String>, offline: &[String]) -> Vec<String> {
    let mut notes: Vec<String> =
        restart_reasons.iter().map(|reason| format!("Takes effect only after a restart: {reason}")).collect();
    notes.extend(offline.iter().map(|node| format!("{node} is offline, and gets the files when it returns")));
    for (node, check) in checks.iter().filter(|(_, check)| check.missing.is_some()) {
        let failure = |(name, reason)| format!("{name} fails on {node} ({reason}), so its group will not run there");
        notes.extend(check.failing_checks.iter().map(failure));
        notes.extend(check.unready.iter().map(|(id, reason)| format!("{id} would not start on {node}: {reason}")));
    }
    notes.extend(copies::kept_file_notes(checks));
    notes
}

/// Returns the warnings of all nodes, without those that an earlier node has too, possibly on another line.
fn distinct_warnings(checks: &[(&str, FileCheck)]) -> Vec<String> {
    let mut warnings: Vec<String> = Vec::new();
    for (_, check) in checks {
        let is_new = |new: &&String| warnings.iter().all(|earlier| earlier.lines().next() != new.lines().next());
        let new: Vec<String> = check.warnings.iter().filter(is_new).cloned().collect();
        warnings.extend(new);
    }
    warnings.sort();
    warnings
}

/// Returns a note for each set of nodes whose ha.cf will differ from the local one.
fn kept_line_notes(files: &ConfigFiles) -> Vec<String> {
    let mut nodes: BTreeMap<Vec<&str>, Vec<&str>> = BTreeMap::new();
    for variant in &files.variants {
        let directives = differing_directives(files.ha_cf.as_deref().unwrap_or_default(), &variant.text);
        nodes.entry(directives).or_default().extend(variant.nodes.iter().map(String::as_str));
    }
    let note = |(directives, nodes): (Vec<&str>, Vec<&str>)| {
        let (nodes, directives) = (nodes.join(", "), directives.join(", "));
        format!(
            "ha.cf on {nodes} differs in {directives}, and each node keeps its own lines; to change one, edit it on its node"
        )
    };
    nodes.into_iter().filter(|(directives, _)| !directives.is_empty()).map(note).collect()
}

/// Returns the reviewed change, or `None` if the cluster is running these files already.
fn review_change(
    cluster: &ClusterClient<'_>,
    request: ChangeRequest,
    options: &ChangeOptions,
) -> Result<Option<ReviewedChange>, CliError> {
    let refusal = |text: String| CliError::new(Exit::Configuration, text);
    let ChangeRequest { files, current, has_added_lines, comment, is_rollback } = request;
    let (local, running) = (&cluster.history.local, &current.running);
    let mut checks = validate_files(cluster, &files)?;
    checks[0].1.overwrites_edits &= !has_added_lines;

    let overwrites_edits = checks.iter().any(|(_, check)| check.overwrites_edits);
    let copies = copies::planned_copies(&files, &checks, &cluster.history.offline);
    let is_running = running.iter().all(|(node, old)| *old == files.for_node(node));
    if is_running && cluster.history.is_current && copies.is_empty() && !(overwrites_edits && options.force) {
        if !options.json {
            write_stdout(&format_section(
                "note",
                &[copies::kept_file_notes(&checks), kept_line_notes(&files)].concat(),
            ))?;
        }
        return Ok(None);
    }

    // A dry run reports the conflict only after showing the diff, because the refusal tells the operator to use
    // `--dry-run` to see the edits. That must work even if two nodes have edits.
    let conflict = checks
        .iter()
        .find(|(_, check)| check.overwrites_edits)
        .map(|(node, _)| format!("the files on {node} have edits that were never applied, and would be overwritten"))
        .filter(|_| !options.force);
    if !options.force {
        reject_risky_change(&checks, is_rollback)?;
    }
    if let Some(text) = conflict.clone().filter(|_| !options.dry_run) {
        return Err(
            refusal(text).help("see them with `hearth apply --dry-run` there; apply or undo them, or add --force")
        );
    }

    let config = parse_config_as(local, &options.directory, &files)?;
    let config = config.ok_or_else(|| refusal("the files have errors; `hearth check` shows them".to_owned()))?;
    let current_index = checks.iter().position(|(_, check)| check.is_current).unwrap_or(0);
    let (node, before) = &running[current_index];
    let before = current.distribute(before, node).for_node(local);
    let old = parse_config_as(local, &options.directory, &before)?;
    let node_changes = node_changes(cluster, &options.directory, [&before, &files])?;
    if !options.force {
        require_matching_settings(&node_changes)?;
    }
    let transition = plan_transition(&node_changes, &before);

    let restart_reasons: BTreeSet<&String> = checks.iter().flat_map(|(_, check)| &check.needs_restart).collect();
    let changes_nodes = old.as_ref().filter(|old| old.cluster.nodes != config.cluster.nodes);
    let removes_path = old.as_ref().is_some_and(|old| {
        old.cluster.heartbeat_paths.iter().any(|path| !config.cluster.heartbeat_paths.contains(path))
    });
    let endangers_offline_nodes = removes_path && transition.is_none() && changes_nodes.is_none() && !options.force;
    if let Some(node) = cluster.history.offline.first().filter(|_| endangers_offline_nodes) {
        let text = format!("{node} is offline, and may have only the heartbeat path that this change removes");
        return Err(refusal(text).help(format!("start {node} first, remove it, or add --force")));
    }

    match &transition {
        Some(step) => check_transition(cluster, step, changes_nodes.is_some() || !restart_reasons.is_empty())?,
        None => require_nodes_accept(&checks)?,
    }

    let mut notes = [caveats(&checks, &restart_reasons, &cluster.history.offline), kept_line_notes(&files)].concat();

    let mut names: BTreeSet<&str> =
        running.iter().flat_map(|(node, old)| changed_files(old, &files.for_node(node))).collect();
    names.extend(copies.iter().map(|(path, _)| path.as_str()));
    let names = if names.is_empty() { "no file changed".to_owned() } else { Vec::from_iter(names).join(", ") };

    let plan = ChangePlan::compute(cluster.socket, &options.directory, &config)?;
    plan.reject_stranded_groups(options.force)?;

    let changes_resources =
        old.as_ref().is_none_or(|old| hearth_config::config_digests(old).1 != hearth_config::config_digests(&config).1);
    let is_reversible = changes_nodes.is_none() && restart_reasons.is_empty() && cluster.history.can_revert;
    let wants_revert = changes_resources && !options.force && !options.no_revert;
    if wants_revert && !is_reversible {
        notes.push("If a group fails with this change, the change will not be reverted automatically".to_owned());
    }

    Ok(Some(ReviewedChange {
        comment: hearth_display::sanitize(&comment.unwrap_or(names)).chars().take(MAX_COMMENT_CHARS).collect(),
        previous_files: (node.clone(), copies::with_replaced_contents(cluster.with_referenced_files(before), &checks)),
        copies: copies.into_iter().map(|(_, line)| line).collect(),
        running_files: running.clone(),
        transition,
        restart_reasons: restart_reasons.into_iter().cloned().collect(),
        plan,
        diff: render_diffs(running, &files),
        failover: changes_nodes.map(|old| compare_failover(old, &config).lines).unwrap_or_default(),
        notes,
        warnings: distinct_warnings(&checks),
        conflict,
        may_revert: wants_revert && is_reversible,
        files,
        config,
    }))
}

/// Returns one diff for each set of nodes whose files change in the same way.
fn render_diffs(running: &[(String, ConfigFiles)], new: &ConfigFiles) -> String {
    let mut diffs: Vec<(String, Vec<&str>, &ConfigFiles)> = Vec::new();
    for (node, old) in running {
        let diff = unified_diff(old, &new.for_node(node), ("", ""));
        match diffs.iter_mut().find(|(other, ..)| *other == diff) {
            Some((_, nodes, _)) => nodes.push(node),
            None => diffs.push((diff, vec![node], old)),
        }
    }
    let render = |(_, nodes, old): &(String, Vec<&str>, &ConfigFiles)| {
        unified_diff(old, &new.for_node(nodes[0]), (&format!("running on {}", nodes.join(", ")), "new"))
    };
    diffs.iter().map(render).collect()
}

impl ReviewedChange {
    fn step_descriptions(&self) -> Vec<String> {
        let steps = |transition: &Transition| [format!("1. {}", transition.description), "2. the new files".to_owned()];
        self.transition.iter().flat_map(steps).collect()
    }

    fn render_text(&self) -> String {
        let warnings: String =
            self.warnings.iter().map(|warning| format!("{}\n\n", sanitize_lines(warning.trim_end()))).collect();
        let diff = sanitize_lines(self.diff.trim_end());
        let sections = format_section("copies", &self.copies)
            + &format_section("steps", &self.step_descriptions())
            + &self.plan.text()
            + &format_section("failover", &self.failover);
        format!("{warnings}{diff}\n\n{sections}{}", format_section("note", &self.notes))
    }
}

fn render_json(
    cluster: &ClusterClient<'_>,
    change: Option<&ReviewedChange>,
    installed: Option<&InstalledChange>,
    options: &ChangeOptions,
) -> String {
    let list = |field: fn(&ReviewedChange) -> Vec<String>| change.map(field).unwrap_or_default();
    let value = serde_json::json!({
        "changed": change.is_some(),
        "dry_run": options.dry_run,
        "version": installed.map(|installed| installed.version_number),
        "nodes": cluster.history.online,
        "offline": cluster.history.offline,
        "diff": change.map_or("", |change| &change.diff),
        "copies": list(|change| change.copies.clone()),
        "steps": list(ReviewedChange::step_descriptions),
        "plan": list(|change| change.plan.steps.clone()),
        "pauses": list(|change| change.plan.pauses.clone()),
        "notes": list(|change| [&change.warnings[..], &change.failover, &change.plan.assumptions, &change.notes].concat()),
        "restart_needed": change.is_some_and(|change| !change.restart_reasons.is_empty()),
        "restart_reasons": list(|change| change.restart_reasons.clone()),
        "reverted": installed.is_some_and(|installed| installed.reverted_as.is_some()),
        "problem": installed.and_then(|installed| installed.problem.as_ref()),
    });
    format!("{value:#}\n")
}
