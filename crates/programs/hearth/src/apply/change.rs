//! Has the daemon review a change, asks the operator for confirmation, and follows the installed change to its outcome.

use super::ChangeOptions;
use super::cluster::ClusterClient;
use super::preview::{ChangePreview, kept_difference_notes};
use super::verify::{ChangeObserver, ChangeOutcome};
use crate::connection::{query, reply_error};
use crate::error::{CliError, Exit};
use crate::output::{ask_confirmation, format_section, write_stdout};
use hearth_api::{ChangeFlags, ChangeRequest, ChangeReview, ChangeSource, Reply, Request};
use hearth_display::sanitize;
use std::path::Path;
use std::time::Duration;

/// The time limit for the daemon's review or installation, each of whose steps has a shorter limit of its own.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(600);

/// Reviews the change, and carries it out unless it is a dry run or not confirmed.
pub(super) fn review_and_install(
    socket: &Path,
    source: ChangeSource,
    comment: Option<String>,
    options: &ChangeOptions,
) -> Result<Exit, CliError> {
    if options.json && !options.yes && !options.dry_run {
        return Err(CliError::new(Exit::Usage, "--json cannot ask for confirmation").help("add --yes or --dry-run"));
    }
    let print = |text: &str| write_stdout(if options.json { "" } else { text });
    // This fails sooner than the transaction if the daemon hangs.
    ClusterClient::open(socket, true)?;

    // Like `crm configure` and `pcs`, `hearth configure` succeeds without waiting for new resources to start.
    let awaits_plan = !matches!(source, ChangeSource::Resources { .. });
    let flags = ChangeFlags { force: options.force, no_revert: options.no_revert };
    let request = ChangeRequest { source, comment, options: flags, confirmed: None };
    let review = submit(socket, request.clone())?;
    if let (Some(number), None) = (review.restores, &review.conflict) {
        print(&format!("Returning to version {number}.\n\n"))?;
    }
    if !review.has_changes {
        print(&format_section("note", &kept_difference_notes(&review)))?;
        print(&format!("Nothing to apply: these files are running on {}.\n", review.history.online.join(", ")))?;
        return print_json(&review, &ChangePreview::default(), None, options).map(|()| Exit::Negative);
    }

    let preview = ChangePreview::new(socket, &options.directory, &review)?;
    if review.conflict.is_none() || options.dry_run {
        print(&preview.text())?;
    }
    if let Some(conflict) = review.conflict {
        return Err(conflict.help("nothing was changed").into());
    }
    if options.dry_run {
        print("Dry run: nothing was changed.\n")?;
        return print_json(&review, &preview, None, options).map(|()| Exit::Success);
    }
    if !options.yes && !ask_confirmation("apply")? {
        return Err(CliError::new(Exit::Negative, "not confirmed: nothing was changed").help("in a script, add --yes"));
    }

    let observer = ChangeObserver::before_change(socket)?;
    let review = submit(socket, ChangeRequest { confirmed: Some(review.fingerprint), ..request })?;
    let outcome = if preview.restart_reasons.is_empty() {
        observer.wait_for_outcome(
            awaits_plan.then_some(&preview.plan.started_groups),
            Duration::from_secs(options.timeout),
            !options.json,
        )?
    } else {
        let summary = "It takes effect when you restart hearthd, on one node after the other.".to_owned();
        ChangeOutcome { summary, problem: None, is_reverted: false }
    };
    print_json(&review, &preview, Some(&outcome), options)?;

    let (number, nodes, summary) =
        (review.installed.unwrap_or_default(), review.history.online.join(", "), sanitize(&outcome.summary));
    let remedy = if outcome.is_reverted {
        let next = ClusterClient::open(socket, false)?.history.versions.last().map_or(0, |revert| revert.number);
        print(&format!(
            "Version {number} was reverted: version {next} restores the previous files on {nodes}.\n{summary}\n"
        ))?;
        format!(
            "`hearth history {number}` shows your change, and `hearth rollback {number} --no-revert` applies it again"
        )
    } else {
        print(&format!("Version {number} is installed on {nodes}.\n{summary}\n"))?;
        "`hearth why` explains it; `hearth rollback` undoes the change".to_owned()
    };
    outcome.problem.map_or(Ok(Exit::Success), |problem| Err(CliError::new(Exit::Error, problem).help(remedy)))
}

fn submit(socket: &Path, request: ChangeRequest) -> Result<ChangeReview, CliError> {
    match query(socket, &Request::Change { change: Box::new(request) }, TRANSACTION_TIMEOUT)? {
        Reply::Change { review } => Ok(*review),
        other => Err(reply_error(&other)),
    }
}

/// Prints the result if the operator has asked for JSON.
fn print_json(
    review: &ChangeReview,
    preview: &ChangePreview,
    outcome: Option<&ChangeOutcome>,
    options: &ChangeOptions,
) -> Result<(), CliError> {
    let notes = [&preview.warnings[..], &preview.failover, &preview.plan.assumptions, &preview.notes].concat();
    // JSON of `hearth apply --json`
    // * `changed`: False if the cluster already runs these files.
    // * `version`: The installed version, or null. It is set even if the change was `reverted`.
    // * `nodes`: The online nodes; `offline` lists the others.
    // * `copies`: Sentences about further files that the nodes receive.
    // * `steps`: The stages of a change that needs two.
    // * `plan`: Sentences about the actions on resources.
    // * `pauses`: Sentences about the groups that will be interrupted.
    // * `restart_needed`: True if hearthd must be restarted.
    // * `problem`: Why the plan was not reached, or null.
    let value = serde_json::json!({
        "changed": review.has_changes,
        "dry_run": options.dry_run,
        "version": review.installed,
        "nodes": review.history.online,
        "offline": review.history.offline,
        "diff": preview.diff,
        "copies": preview.copies,
        "steps": preview.steps,
        "plan": preview.plan.steps,
        "pauses": preview.plan.pauses,
        "notes": notes,
        "restart_needed": !preview.restart_reasons.is_empty(),
        "restart_reasons": preview.restart_reasons,
        "reverted": outcome.is_some_and(|outcome| outcome.is_reverted),
        "problem": outcome.and_then(|outcome| outcome.problem.as_ref()),
    });
    if options.json { write_stdout(&format!("{value:#}\n")).map(drop) } else { Ok(()) }
}
