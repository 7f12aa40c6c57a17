//! Reviews a change of the configuration files: checks it on every node, shows the diff and the plan, and asks for
//! confirmation.

use super::cluster::ClusterClient;
use super::diff::{changed_files, unified_diff};
use super::guards::{check_transition, reject_risky_change, require_nodes_accept, validate_files};
use super::install::{InstalledChange, install_change};
use super::{ChangeOptions, copies};
use crate::error::{CliError, Exit};
use crate::output::{ask_confirmation, format_section, write_stdout};
use crate::plan::{ChangePlan, compare_failover};
use hearth_config::{Config, Sources, TransitionConfig};
use hearth_control::{ConfigFiles, FileCheck};
use hearth_display::sanitize_lines;
use hearth_runtime::{files, with_files};
use std::collections::BTreeSet;
use std::path::Path;

/// The maximum length of a comment in the history, in characters.
const MAX_COMMENT_CHARS: usize = 200;

/// A request to install a set of configuration files on all nodes.
pub(super) struct ChangeRequest {
    pub(super) files: ConfigFiles,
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
    pub(super) transition: Option<TransitionConfig>,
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

fn parse_config(
    cluster: &ClusterClient<'_>,
    directory: &Path,
    files: &ConfigFiles,
) -> Result<Option<Config>, CliError> {
    let sources =
        Sources { nodeinfo: Some(cluster.history.local.clone()), ..with_files(&read_sources(directory)?, files) };
    Ok(hearth_config::parse(&sources, &files::LocalEnvironment::new(directory)).config)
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
    let parse_as = |node: &&str| {
        let sources =
            Sources { nodeinfo: Some((*node).to_owned()), ..with_files(&read_sources(directory).ok()?, files) };
        hearth_config::parse(&sources, &files::LocalEnvironment::new(directory)).config
    };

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
    }
    notes.extend(copies::kept_file_notes(checks));
    notes
}

/// Returns the reviewed change, or `None` if the cluster is running these files already.
fn review_change(
    cluster: &ClusterClient<'_>,
    request: ChangeRequest,
    options: &ChangeOptions,
) -> Result<Option<ReviewedChange>, CliError> {
    let refusal = |text: String| CliError::new(Exit::Configuration, text);
    let ChangeRequest { files, comment, is_rollback } = request;
    let checks = validate_files(cluster, &files)?;
    let running: Vec<(&str, ConfigFiles)> =
        cluster.online_nodes().map(|node| Ok((node, cluster.running_files(node)?))).collect::<Result<_, CliError>>()?;

    let overwrites_edits = checks.iter().any(|(_, check)| check.overwrites_edits);
    let copies = copies::planned_copies(&files, &checks, &cluster.history.offline);
    let is_running =
        running.iter().all(|(_, node_files)| *node_files == files) && cluster.history.is_current && copies.is_empty();
    if is_running && !(overwrites_edits && options.force) {
        if !options.json {
            write_stdout(&format_section("note", &copies::kept_file_notes(&checks)))?;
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

    let config = parse_config(cluster, &options.directory, &files)?;
    let config = config.ok_or_else(|| refusal("the files have errors; `hearth check` shows them".to_owned()))?;
    let current_index = checks.iter().position(|(_, check)| check.is_current).unwrap_or(0);
    let (node, before) = &running[current_index];
    let old = parse_config(cluster, &options.directory, before)?;
    let transition = old.as_ref().and_then(|old| {
        hearth_config::transition_config(
            (before.ha_cf.as_deref()?, &old.cluster),
            (files.ha_cf.as_deref()?, &config.cluster),
        )
    });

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
        Some(transition) => {
            check_transition(cluster, transition, before, changes_nodes.is_some() || !restart_reasons.is_empty())?
        }
        None => require_nodes_accept(&checks)?,
    }

    let mut notes = caveats(&checks, &restart_reasons, &cluster.history.offline);

    let mut names: BTreeSet<&str> = running.iter().flat_map(|(_, old)| changed_files(old, &files)).collect();
    names.extend(copies.iter().map(|(path, _)| path.as_str()));
    let names = if names.is_empty() { "no file changed".to_owned() } else { Vec::from_iter(names).join(", ") };
    let warnings: BTreeSet<&String> = checks.iter().flat_map(|(_, check)| &check.warnings).collect();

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
        previous_files: (
            (*node).to_owned(),
            copies::with_replaced_contents(cluster.with_referenced_files(before.clone()), &checks),
        ),
        copies: copies.into_iter().map(|(_, line)| line).collect(),
        running_files: running.iter().map(|(node, files)| ((*node).to_owned(), files.clone())).collect(),
        transition,
        restart_reasons: restart_reasons.into_iter().cloned().collect(),
        plan,
        diff: render_diffs(&running, &files),
        failover: changes_nodes.map(|old| compare_failover(old, &config).lines).unwrap_or_default(),
        notes,
        warnings: warnings.into_iter().cloned().collect(),
        conflict,
        may_revert: wants_revert && is_reversible,
        files,
        config,
    }))
}

/// Returns one diff for each set of nodes that are running the same files.
fn render_diffs(running: &[(&str, ConfigFiles)], new: &ConfigFiles) -> String {
    let mut text = String::new();
    for (index, (_, old)) in running.iter().enumerate() {
        if running[..index].iter().all(|(_, other)| other != old) {
            let nodes: Vec<&str> = running.iter().filter(|(_, other)| other == old).map(|(node, _)| *node).collect();
            text.push_str(&unified_diff(old, new, (&format!("running on {}", nodes.join(", ")), "new")));
        }
    }
    text
}

impl ReviewedChange {
    fn step_descriptions(&self) -> Vec<String> {
        let steps =
            |transition: &TransitionConfig| [format!("1. {}", transition.description), "2. the new files".to_owned()];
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
