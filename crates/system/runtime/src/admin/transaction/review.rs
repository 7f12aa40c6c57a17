//! Validates a proposal on every node, and works out how it is installed and how it would be undone.

use super::cluster::ClusterClient;
use super::guards::{await_earlier_verdict, check_transition, require_nodes_accept, validate_files};
use super::proposal::{Proposal, ProposalKind};
use super::transition::{Transition, node_changes, plan_transition, require_matching_settings};
use crate::admin::objections::{Objection, ReviewScope, find_objections, require_no_objections};
use crate::admin::versions::referenced::attach_unedited_copies;
use crate::admin::versions::variants::ClusterFiles;
use hearth_api::{ChangeError, ChangeFlags, ChangeReview, ConfigFiles, FileCheck};
use hearth_config::{Config, config_digests};
use hearth_types::output::{shorten_text, to_single_line};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum length of a comment in the history, in characters.
const MAX_COMMENT_CHARS: usize = 200;

/// A change that every online node would accept.
pub(super) struct ReviewedChange {
    pub(super) review: ChangeReview,
    pub(super) config: Config,
    pub(super) comment: String,
    /// The node from which the previous files are taken.
    pub(super) current_node: String,
    /// The intermediate configuration to install first, if heartbeat paths or timing cannot change in one step.
    pub(super) transition: Option<Transition>,
    /// True if the previous files should be restored when a group that was running fails.
    pub(super) may_revert: bool,
}

pub(super) fn review_change(
    cluster: &ClusterClient<'_>,
    proposal: Proposal,
    options: ChangeFlags,
) -> Result<ReviewedChange, ChangeError> {
    let kind = proposal.kind;
    let reviewed = describe_change(cluster, proposal, options).and_then(|mut change| {
        if change.review.has_changes {
            change.plan_installation(cluster, kind, options)?;
        }
        Ok(change)
    });
    reviewed.map_err(|error| error.help("nothing was changed"))
}

fn describe_change(
    cluster: &ClusterClient<'_>,
    proposal: Proposal,
    options: ChangeFlags,
) -> Result<ReviewedChange, ChangeError> {
    let Proposal { files, current, kind, comment, includes_local_edits } = proposal;
    let history = cluster.history.clone();
    let mut checks = validate_files(cluster, &files)?;
    checks[0].1.overwrites_edits &= !includes_local_edits;
    if matches!(kind, ProposalKind::NodeList | ProposalKind::Resources) {
        // These proposals have kept each node's edited comments.
        checks.iter_mut().for_each(|(_, check)| check.overwrites_edits &= check.equivalent_files.is_none());
    }
    let config = cluster.parse_as(&history.local, &files);
    let config = config.ok_or_else(|| ChangeError::refused("the files have errors; `hearth check` shows them"))?;

    let conflict = checks.iter().find(|(_, check)| check.overwrites_edits).map(|(node, _)| {
        let force = if kind == ProposalKind::NodeList { "" } else { ", or add --force" };
        ChangeError::refused(format!(
            "the files on {node} have edits that were never applied, and would be overwritten"
        ))
        .help(format!("see them with `hearth apply --dry-run` there; apply or undo them{force}"))
    });
    let copies = planned_copies(&files, &checks, &history.offline);
    let mut names: BTreeSet<&str> =
        current.running.iter().flat_map(|(node, old)| changed_files(old, &files.for_node(node))).collect();
    names.extend(copies.iter().map(|(path, _)| path.as_str()));
    let has_changes = !names.is_empty() || !history.is_current || (conflict.is_some() && options.force);
    let names = if names.is_empty() { "no file changed".to_owned() } else { Vec::from_iter(names).join(", ") };

    let (current_node, previous) = previous_files(cluster, &current, &checks);
    let review = ChangeReview {
        fingerprint: hex::encode(Sha256::digest(serde_json::to_vec(&(&current.running, &files)).unwrap_or_default())),
        restores: if let ProposalKind::Rollback(number) = kind { Some(number) } else { None },
        conflict: conflict.filter(|_| has_changes && !options.force),
        running: current.running,
        first_step: None,
        is_irreversible: false,
        installed: None,
        history,
        files,
        previous,
        checks,
        copies,
        has_changes,
    };
    let comment = shorten_text(&to_single_line(&comment.unwrap_or(names)), MAX_COMMENT_CHARS);
    Ok(ReviewedChange { review, config, comment, current_node, transition: None, may_revert: false })
}

impl ReviewedChange {
    /// Applies the guards, and decides on the intermediate version and the revert.
    fn plan_installation(
        &mut self,
        cluster: &ClusterClient<'_>,
        kind: ProposalKind,
        options: ChangeFlags,
    ) -> Result<(), ChangeError> {
        let (ChangeReview { history, files, previous, checks, .. }, new) = (&self.review, &self.config);
        let node_changes = node_changes(cluster, [previous, files]);
        let old = cluster.parse_as(&history.local, previous);
        let is_rollback = matches!(kind, ProposalKind::Rollback(_));
        if !options.force {
            let mut objections = find_objections(checks, old.as_ref(), new);
            objections.retain(|objection| !(is_rollback && matches!(objection, Objection::OutdatedFiles { .. })));
            require_no_objections(&objections, ReviewScope::OnlineNodes)?;
            require_matching_settings(&node_changes)?;
        }
        // The `ucast` lines of a node that joins or has left concern no member.
        let transition = plan_transition(&node_changes, previous).filter(|_| kind != ProposalKind::NodeList);

        let changes_nodes =
            kind == ProposalKind::NodeList || old.as_ref().is_some_and(|old| old.cluster.nodes != new.cluster.nodes);
        let has_other_steps = changes_nodes || checks.iter().any(|(_, check)| !check.needs_restart.is_empty());
        let mut old_paths = old.iter().flat_map(|old| &old.cluster.heartbeat_paths);
        let removes_path = old_paths.any(|path| !new.cluster.heartbeat_paths.contains(path));
        let endangers_offline_nodes = removes_path && transition.is_none() && !changes_nodes && !options.force;
        if let Some(node) = history.offline.first().filter(|_| endangers_offline_nodes) {
            let text = format!("{node} is offline, and may have only the heartbeat path that this change removes");
            return Err(ChangeError::refused(text).help(format!("start {node} first, remove it, or add --force")));
        }
        match &transition {
            Some(step) => check_transition(cluster, step, has_other_steps)?,
            None => require_nodes_accept(checks)?,
        }

        let is_guarded = !options.force && !options.no_revert;
        let wants_revert = is_guarded && old.as_ref().is_none_or(|old| config_digests(old).1 != config_digests(new).1);
        self.may_revert = wants_revert && !has_other_steps;
        let ends_verification = history.is_verifying && (!self.may_revert || transition.is_some());
        if ends_verification && is_guarded && !is_rollback {
            await_earlier_verdict(cluster)?;
        }

        self.review.is_irreversible = wants_revert && !self.may_revert;
        self.review.first_step = transition.as_ref().map(|step| step.description.clone());
        self.transition = transition;
        Ok(())
    }
}

/// Returns a node that has the cluster's current configuration, and the files that would restore it on every node.
fn previous_files(
    cluster: &ClusterClient<'_>,
    current: &ClusterFiles,
    checks: &[(String, FileCheck)],
) -> (String, ConfigFiles) {
    let (node, running) = &current.running[checks.iter().position(|(_, check)| check.is_current).unwrap_or(0)];
    let mut files = current.distribute(running, node);
    let own_files = current.running.iter().zip(checks);
    let own_files =
        own_files.map(|((node, own), (_, check))| (node.clone(), if check.is_current { own } else { running }.clone()));
    files.set_resource_variants(&Vec::from_iter(own_files));

    let mut files = attach_unedited_copies(cluster.directories(), files.for_node(&cluster.history.local));
    let replaced = checks.iter().flat_map(|(_, check)| &check.copies);
    files.referenced.extend(replaced.filter_map(|(path, old)| Some((path.clone(), old.clone()?))));
    (node.clone(), files)
}

/// Returns the names of the files that differ.
fn changed_files(old: &ConfigFiles, new: &ConfigFiles) -> Vec<&'static str> {
    let pairs = old.texts().into_iter().zip(new.texts());
    pairs.filter(|(old, new)| old != new).map(|((name, _), _)| name).collect()
}

/// Returns each referenced file that will be written, with its nodes. The `offline` nodes will get the files that were edited.
fn planned_copies(
    files: &ConfigFiles,
    checks: &[(String, FileCheck)],
    offline: &[String],
) -> Vec<(String, Vec<String>)> {
    let written = checks.iter().flat_map(|(node, check)| check.copies.keys().map(move |path| (path, node)));
    let edited = files.referenced.iter().filter(|(_, file)| file.is_edited);
    let mut nodes: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (path, node) in written.chain(edited.flat_map(|(path, _)| offline.iter().map(move |node| (path, node)))) {
        nodes.entry(path.clone()).or_default().push(node.clone());
    }
    nodes.into_iter().collect()
}
