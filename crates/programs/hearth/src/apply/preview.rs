//! Describes a reviewed change to the operator: its diff, its plan and its caveats.

use super::diff::{script_diffs, unified_diff};
use crate::error::{CliError, Exit};
use crate::output::format_section;
use crate::plan::{ChangePlan, compare_failover};
use hearth_api::{ChangeReview, ConfigFiles, FileCheck};
use hearth_config::{Sources, differing_directives};
use hearth_display::sanitize_lines;
use hearth_runtime::{files, with_files};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The sections of the description.
#[derive(Default)]
pub(super) struct ChangePreview {
    pub(super) warnings: Vec<String>,
    pub(super) diff: String,
    pub(super) copies: Vec<String>,
    pub(super) steps: Vec<String>,
    pub(super) plan: ChangePlan,
    pub(super) failover: Vec<String>,
    pub(super) notes: Vec<String>,
    /// The changes that take effect only after a restart of hearthd.
    pub(super) restart_reasons: BTreeSet<String>,
}

impl ChangePreview {
    pub(super) fn new(socket: &Path, directory: &Path, review: &ChangeReview) -> Result<ChangePreview, CliError> {
        let ChangeReview { history, files, previous, running, checks, .. } = review;
        let restart_reasons = checks.iter().flat_map(|(_, check)| check.needs_restart.clone()).collect();
        let mut preview = ChangePreview {
            warnings: distinct_warnings(checks),
            diff: render_diffs(running, files) + &script_diffs(previous, files, ("running", "new")),
            copies: review.copies.iter().map(|(path, nodes)| format!("{path} to {}", nodes.join(", "))).collect(),
            steps: review
                .first_step
                .iter()
                .flat_map(|step| [format!("1. {step}"), "2. the new files".to_owned()])
                .collect(),
            plan: ChangePlan::unknown("only root may see the plan"),
            failover: Vec::new(),
            notes: caveats(review, &restart_reasons),
            restart_reasons,
        };
        if !review.has_files() {
            return Ok(preview);
        }

        let sources = Sources { nodeinfo: Some(history.local.clone()), ..super::read_sources(directory)? };
        let parse =
            |texts| hearth_config::parse(&with_files(&sources, texts), &files::LocalEnvironment::new(directory)).config;
        let config = parse(files)
            .ok_or_else(|| CliError::new(Exit::Configuration, "the files have errors; `hearth check` shows them"))?;
        preview.plan = ChangePlan::compute(socket, directory, &config, &review.copies)?;
        if let Some(old) = parse(previous).filter(|old| old.cluster.nodes != config.cluster.nodes) {
            preview.failover = compare_failover(&old, &config).lines;
        }
        Ok(preview)
    }

    pub(super) fn text(&self) -> String {
        let warnings: String =
            self.warnings.iter().map(|warning| format!("{}\n\n", sanitize_lines(warning.trim_end()))).collect();
        let sections = format_section("copies", &self.copies)
            + &format_section("steps", &self.steps)
            + &self.plan.text()
            + &format_section("failover", &self.failover)
            + &format_section("note", &self.notes);
        format!("{warnings}{}\n\n{sections}", sanitize_lines(self.diff.trim_end()))
    }
}

/// Returns notes about the parts of a change that will take effect later, or not on every node.
fn caveats(review: &ChangeReview, restart_reasons: &BTreeSet<String>) -> Vec<String> {
    let mut notes: Vec<String> =
        restart_reasons.iter().map(|reason| format!("Takes effect only after a restart: {reason}")).collect();
    notes.extend(
        review.history.offline.iter().map(|node| format!("{node} is offline, and gets the files when it returns")),
    );
    for (node, check) in review.checks.iter().filter(|(_, check)| check.missing.is_some()) {
        let failure = |(name, reason)| format!("{name} fails on {node} ({reason}), so its group will not run there");
        notes.extend(check.failing_checks.iter().map(failure));
        notes.extend(check.unready.iter().map(|(id, reason)| format!("{id} would not start on {node}: {reason}")));
    }
    notes.extend(kept_difference_notes(review));
    if review.is_irreversible {
        notes.push("If a group fails with this change, the change will not be reverted automatically".to_owned());
    }
    notes
}

/// Returns a note for each referenced file and each ha.cf that will still differ between the nodes.
pub(super) fn kept_difference_notes(review: &ChangeReview) -> Vec<String> {
    let mut nodes: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (node, check) in &review.checks {
        check.differing.iter().for_each(|path| nodes.entry(path).or_default().push(node));
    }
    let note = |(path, nodes): (&str, Vec<&str>)| {
        format!("{path} differs on {}, and is kept; to replace it, delete it there", nodes.join(", "))
    };
    nodes.into_iter().map(note).chain(kept_line_notes(&review.files)).collect()
}

/// Returns the warnings of all nodes, without those that an earlier node has too, possibly on another line. The first check is the
/// local one, and the warnings of the others name their node.
fn distinct_warnings(checks: &[(String, FileCheck)]) -> Vec<String> {
    let (mut warnings, mut titles) = (Vec::new(), BTreeSet::new());
    for (index, (node, check)) in checks.iter().enumerate() {
        let new = check.warnings.iter().filter(|warning| !titles.contains(&warning.lines().next()));
        warnings.extend(new.map(|warning| if index == 0 { warning.clone() } else { format!("On {node}:\n{warning}") }));
        titles.extend(check.warnings.iter().map(|warning| warning.lines().next()));
    }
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
