//! Reviews a change of the files: checks it on every node, shows the diff and the plan, and asks.

use super::ChangeOptions;
use super::cluster::Cluster;
use super::copies;
use super::diff::{changed_files, unified};
use super::guards::{check_bridge, refuse_objections, refuse_risks, validate};
use super::install::{Installed, install};
use crate::configure::{Plan, confirmed, section};
use crate::page::{clean_lines, write_out};
use crate::trouble::{Exit, Trouble};
use hearth_config::{Bridge, Config, Sources};
use hearth_control::ConfigFiles;
use hearth_runtime::{files, with_files};
use std::collections::BTreeSet;
use std::path::Path;

/// The longest comment in the history, in characters.
const COMMENT_MAX: usize = 200;

/// The files that all nodes should have.
pub(super) struct Goal {
    pub(super) files: ConfigFiles,
    pub(super) comment: Option<String>,
    /// A rollback undoes newer changes on purpose.
    pub(super) is_rollback: bool,
}

/// A change that every online node would accept.
pub(super) struct Change {
    pub(super) files: ConfigFiles,
    pub(super) config: Config,
    pub(super) comment: String,
    /// The files that the cluster is running, and the node that they are from.
    pub(super) before: (String, ConfigFiles),
    /// The files that each online node is running.
    running: Vec<(String, ConfigFiles)>,
    pub(super) bridge: Option<Bridge>,
    /// The changes that take effect only after a restart of hearthd.
    pub(super) restart_reasons: Vec<String>,
    pub(super) plan: Plan,
    /// The previous files are restored if a group that was running fails.
    pub(super) may_revert: bool,
    /// Why the change would be refused, which a dry run reports after its diff.
    conflict: Option<String>,
    diff: String,
    /// The referenced files that will be copied, a line each.
    copies: Vec<String>,
    failover: Vec<String>,
    notes: Vec<String>,
    warnings: Vec<String>,
}

pub(super) fn read(directory: &Path) -> Result<Sources, Trouble> {
    files::read(directory)
        .map_err(|error| Trouble::new(Exit::Configuration, format!("cannot read {error}")).help("run it as root"))
}

/// Reviews the change, and carries it out unless it is a dry run or not confirmed.
pub(super) fn run(cluster: &Cluster<'_>, goal: Goal, options: &ChangeOptions) -> Result<Exit, Trouble> {
    if options.json && !options.yes && !options.dry_run {
        return Err(Trouble::new(Exit::Usage, "--json cannot ask for confirmation").help("add --yes or --dry-run"));
    }
    let Some(change) = review(cluster, goal, options).map_err(|trouble| trouble.help("nothing was changed"))? else {
        let text = format!("Nothing to apply: these files are running on {}.\n", cluster.history.online.join(", "));
        write_out(&if options.json { json(cluster, None, None, options) } else { text })?;
        return Ok(Exit::False);
    };
    if !options.json {
        write_out(&change.text())?;
    }
    if let Some(conflict) = &change.conflict {
        return Err(Trouble::new(Exit::Configuration, conflict).help("apply or undo them, or add --force"));
    }
    let mut installed = None;
    if !options.dry_run {
        if !options.yes && !confirmed(true)? {
            return Err(Trouble::new(Exit::False, "not confirmed: nothing was changed").help("in a script, add --yes"));
        }
        if !options.yes {
            require_unchanged(cluster, &change)?;
        }
        installed = Some(install(cluster, &change, options)?);
    }
    match &installed {
        _ if options.json => write_out(&json(cluster, Some(&change), installed.as_ref(), options))?,
        Some(installed) => write_out(&installed.text(cluster))?,
        None => write_out("Dry run: nothing was changed.\n")?,
    };
    let Some(Installed { problem: Some(problem), number, reverted_as, .. }) = installed else { return Ok(Exit::Done) };
    Err(Trouble::new(Exit::Error, problem).help(match reverted_as {
        Some(_) => format!(
            "`hearth history {number}` shows your change, and `hearth rollback {number} --no-revert` applies it again"
        ),
        None => "`hearth why` explains it; `hearth rollback` undoes the change".to_owned(),
    }))
}

/// Refuses to go on if a node has loaded other files while the operator was reading the plan.
fn require_unchanged(cluster: &Cluster<'_>, change: &Change) -> Result<(), Trouble> {
    for (node, files) in &change.running {
        if cluster.running(node)? != *files {
            let trouble =
                Trouble::new(Exit::Error, format!("the files on {node} have changed since the plan was shown"));
            return Err(trouble.help("nothing was changed; run the command again"));
        }
    }
    Ok(())
}

fn parse(cluster: &Cluster<'_>, directory: &Path, files: &ConfigFiles) -> Result<Option<Config>, Trouble> {
    let sources = Sources { nodeinfo: Some(cluster.history.local.clone()), ..with_files(&read(directory)?, files) };
    Ok(hearth_config::parse(&sources, &files::System::new(directory)).config)
}

/// Refuses to return to a version with another node list. That is rarely meant, and changes how failover works.
pub(super) fn require_same_nodes(
    cluster: &Cluster<'_>,
    directory: &Path,
    files: &ConfigFiles,
    number: u64,
) -> Result<(), Trouble> {
    let history = &cluster.history;
    let now: BTreeSet<&str> = history.online.iter().chain(&history.offline).map(String::as_str).collect();
    // The version may not name the local node, but any node that it names can read it.
    let as_node = |node: &&str| {
        let sources = Sources { nodeinfo: Some((*node).to_owned()), ..with_files(&read(directory).ok()?, files) };
        hearth_config::parse(&sources, &files::System::new(directory)).config
    };
    let Some(config) = now.iter().find_map(as_node) else { return Ok(()) };
    let then: BTreeSet<&str> = config.cluster.nodes.iter().map(|node| node.as_str()).collect();
    if then == now {
        return Ok(());
    }
    let text = format!("version {number} has other nodes: {}", Vec::from_iter(then).join(", "));
    Err(Trouble::new(Exit::Configuration, text)
        .help("change the nodes with `hearth node add` or `hearth node remove` first"))
}

/// Returns the reviewed change, or `None` if the cluster is running these files already.
fn review(cluster: &Cluster<'_>, goal: Goal, options: &ChangeOptions) -> Result<Option<Change>, Trouble> {
    let refusal = |text: String| Trouble::new(Exit::Configuration, text);
    let Goal { files, comment, is_rollback } = goal;
    let checks = validate(cluster, &files)?;
    let running: Vec<(&str, ConfigFiles)> =
        cluster.nodes().map(|node| Ok((node, cluster.running(node)?))).collect::<Result<_, Trouble>>()?;
    let overwrites_edits = checks.iter().any(|(_, check)| check.overwrites_edits);
    let copies = copies::planned(&files, &checks, &cluster.history.offline);
    let is_running = running.iter().all(|(_, it)| *it == files) && cluster.history.is_current && copies.is_empty();
    if is_running && !(overwrites_edits && options.force) {
        if !options.json {
            write_out(&section("note", &copies::kept(&checks)))?;
        }
        return Ok(None);
    }
    // A dry run must show its diff even if two nodes have edits, because the refusal refers the operator to it.
    let conflict = checks
        .iter()
        .find(|(_, check)| check.overwrites_edits)
        .map(|(node, _)| format!("the files on {node} have edits that were never applied, and would be overwritten"))
        .filter(|_| !options.force);
    if !options.force {
        refuse_risks(&checks, is_rollback)?;
    }
    if let Some(text) = conflict.clone().filter(|_| !options.dry_run) {
        return Err(
            refusal(text).help("see them with `hearth apply --dry-run` there; apply or undo them, or add --force")
        );
    }
    let config = parse(cluster, &options.directory, &files)?;
    let config = config.ok_or_else(|| refusal("the files have errors; `hearth check` shows them".to_owned()))?;
    let (node, before) = &running[checks.iter().position(|(_, check)| check.is_current).unwrap_or(0)];
    let old = parse(cluster, &options.directory, before)?;
    let bridge = old.as_ref().and_then(|old| {
        hearth_config::bridge((before.ha_cf.as_deref()?, &old.cluster), (files.ha_cf.as_deref()?, &config.cluster))
    });
    let restarts: BTreeSet<&String> = checks.iter().flat_map(|(_, check)| &check.needs_restart).collect();
    let changes_nodes = old.as_ref().filter(|old| old.cluster.nodes != config.cluster.nodes);
    let removes_path =
        old.as_ref().is_some_and(|old| old.cluster.media.iter().any(|it| !config.cluster.media.contains(it)));
    if let Some(node) = cluster
        .history
        .offline
        .first()
        .filter(|_| removes_path && bridge.is_none() && changes_nodes.is_none() && !options.force)
    {
        let text = format!("{node} is offline, and may have only the heartbeat path that this change removes");
        return Err(refusal(text).help(format!("start {node} first, remove it, or add --force")));
    }
    match &bridge {
        Some(bridge) => check_bridge(cluster, bridge, before, changes_nodes.is_some() || !restarts.is_empty())?,
        None => refuse_objections(&checks)?,
    }
    let mut notes: Vec<String> =
        restarts.iter().map(|reason| format!("Takes effect only after a restart: {reason}")).collect();
    notes.extend(
        cluster.history.offline.iter().map(|node| format!("{node} is offline, and gets the files when it returns")),
    );
    for (node, check) in checks.iter().filter(|(_, check)| check.missing.is_some()) {
        let failure = |(name, reason)| format!("{name} fails on {node} ({reason}), so its group will not run there");
        notes.extend(check.failing_checks.iter().map(failure));
    }
    notes.extend(copies::kept(&checks));
    let mut names: BTreeSet<&str> = running.iter().flat_map(|(_, old)| changed_files(old, &files)).collect();
    names.extend(copies.iter().map(|(path, _)| path.as_str()));
    let names = if names.is_empty() { "no file changed".to_owned() } else { Vec::from_iter(names).join(", ") };
    let warnings: BTreeSet<&String> = checks.iter().flat_map(|(_, check)| &check.warnings).collect();
    let plan = Plan::of(cluster.socket, &options.directory, &config)?;
    plan.refuse_stranded(options.force)?;
    let changes_resources =
        old.as_ref().is_none_or(|old| hearth_config::digest(old).1 != hearth_config::digest(&config).1);
    let is_reversible = changes_nodes.is_none() && restarts.is_empty() && cluster.history.can_revert;
    let wants_revert = changes_resources && !options.force && !options.no_revert;
    if wants_revert && !is_reversible {
        notes.push("If a group fails with this change, the change will not be reverted automatically".to_owned());
    }
    Ok(Some(Change {
        comment: crate::page::clean(&comment.unwrap_or(names)).chars().take(COMMENT_MAX).collect(),
        before: ((*node).to_owned(), copies::with_replaced(cluster.with_referenced(before.clone()), &checks)),
        copies: copies.into_iter().map(|(_, line)| line).collect(),
        running: running.iter().map(|(node, files)| ((*node).to_owned(), files.clone())).collect(),
        bridge,
        restart_reasons: restarts.into_iter().cloned().collect(),
        plan,
        diff: diffs(&running, &files),
        failover: changes_nodes.map(|old| crate::node_list::forecast(old, &config).lines).unwrap_or_default(),
        notes,
        warnings: warnings.into_iter().cloned().collect(),
        conflict,
        may_revert: wants_revert && is_reversible,
        files,
        config,
    }))
}

/// Returns one diff for each set of nodes that are running the same files.
fn diffs(running: &[(&str, ConfigFiles)], new: &ConfigFiles) -> String {
    let mut text = String::new();
    for (index, (_, old)) in running.iter().enumerate() {
        if running[..index].iter().all(|(_, other)| other != old) {
            let nodes: Vec<&str> = running.iter().filter(|(_, other)| other == old).map(|(node, _)| *node).collect();
            text.push_str(&unified(old, new, (&format!("running on {}", nodes.join(", ")), "new")));
        }
    }
    text
}

impl Change {
    fn steps(&self) -> Vec<String> {
        let steps = |bridge: &Bridge| [format!("1. {}", bridge.description), "2. the new files".to_owned()];
        self.bridge.iter().flat_map(steps).collect()
    }

    fn text(&self) -> String {
        let warnings: String =
            self.warnings.iter().map(|warning| format!("{}\n\n", clean_lines(warning.trim_end()))).collect();
        let diff = clean_lines(self.diff.trim_end());
        let sections = section("copies", &self.copies)
            + &section("steps", &self.steps())
            + &self.plan.text()
            + &section("failover", &self.failover);
        format!("{warnings}{diff}\n\n{sections}{}", section("note", &self.notes))
    }
}

fn json(
    cluster: &Cluster<'_>,
    change: Option<&Change>,
    installed: Option<&Installed>,
    options: &ChangeOptions,
) -> String {
    let list = |part: fn(&Change) -> Vec<String>| change.map(part).unwrap_or_default();
    let value = serde_json::json!({
        "changed": change.is_some(),
        "dry_run": options.dry_run,
        "version": installed.map(|it| it.number),
        "nodes": cluster.history.online,
        "offline": cluster.history.offline,
        "diff": change.map_or("", |it| &it.diff),
        "copies": list(|it| it.copies.clone()),
        "steps": list(Change::steps),
        "plan": list(|it| it.plan.steps.clone()),
        "pauses": list(|it| it.plan.pauses.clone()),
        "notes": list(|it| [&it.warnings[..], &it.failover, &it.plan.assumptions, &it.notes].concat()),
        "restart_needed": change.is_some_and(|it| !it.restart_reasons.is_empty()),
        "restart_reasons": list(|it| it.restart_reasons.clone()),
        "reverted": installed.is_some_and(|it| it.reverted_as.is_some()),
        "problem": installed.and_then(|it| it.problem.as_ref()),
    });
    format!("{value:#}\n")
}
