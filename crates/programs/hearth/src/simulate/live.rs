//! `hearth why RESOURCE NODE` for a running cluster. The daemon's planner supplies every reason and score.

use super::WhyNotOptions;
use crate::connection::{RESPONSE_TIMEOUT, query, reply_error};
use crate::crm_file::{self, CrmFile};
use crate::error::{CliError, Exit};
use crate::output::{quote_argument, write_stdout};
use hearth_api::{NodeScore, PlacementCandidate, Reply, Request, ScorePart};
use hearth_display::{OutputStyle, Page, Tone};
use std::path::Path;

pub(super) fn query_why_not(socket: &Path, options: &WhyNotOptions, style: &OutputStyle) -> Result<Exit, CliError> {
    let name = &options.resource;
    let explanation = match query(socket, &Request::Why { resource: name.clone() }, RESPONSE_TIMEOUT)? {
        Reply::Why { why: explanation } => explanation,
        Reply::Refused { reason, help, quorum: false } => {
            return Err(help.into_iter().fold(CliError::new(Exit::Usage, reason), CliError::help));
        }
        other => return Err(reply_error(&other)),
    };

    let Some(target) = explanation.nodes.iter().find(|candidate| candidate.node.eq_ignore_ascii_case(&options.node))
    else {
        let nodes: Vec<&str> = explanation.nodes.iter().map(|candidate| candidate.node.as_str()).collect();
        let error = CliError::new(Exit::Usage, format!("unknown node `{}`", options.node));
        return Err(error.help(format!("the nodes are: {}", nodes.join(" "))));
    };

    // The file only supplies line numbers, so it may be missing or unreadable.
    let text = crate::configure::read_crm_text(&options.directory).ok();
    let file = text.and_then(|text| crm_file::parse_crm_file("resources.crm".to_owned(), &text).ok());

    let mut page = Page::new(style);
    let state = if target.chosen { "is assigned to" } else { "is not running on" };
    page.push_line(Tone::Heading, &format!("{name} {state} {}:", target.node));

    let width = explanation.nodes.iter().map(|candidate| candidate.node.len()).max().unwrap_or(0);
    for PlacementCandidate { node, chosen, reason, score } in &explanation.nodes {
        let detail = score.as_ref().map_or_else(|| reason.clone(), |score| format_score(score, file.as_ref()));
        let node = if score.is_some() { format!("{node:<width$}") } else { format!("{node}:") };
        page.push(&format!(" {} {node} {detail}", if *chosen { "*" } else { " " })).end_line();
    }

    if target.chosen || explanation.nodes.iter().all(|candidate| !candidate.chosen) {
        page.push(&explanation.answer).end_line();
    } else {
        if target.score.is_some() {
            page.push(&format!("{} {}", target.node, target.reason)).end_line();
        }
        placement_advice(name, target).into_iter().for_each(|advice| page.push(&advice).end_line());
    }
    write_stdout(page.text())?;
    Ok(Exit::Success)
}

fn format_score(NodeScore { total, parts }: &NodeScore, file: Option<&CrmFile>) -> String {
    let describe = |ScorePart { score, source, constraint }: &ScorePart| {
        let line = file.and_then(|file| {
            let definition =
                file.model.constraints.iter().find(|definition| Some(&definition.id().text) == constraint.as_ref())?;
            Some(format!(" (line {})", file.line_of(definition.id().range.start)))
        });
        format!("{score} {source}{}", line.unwrap_or_default())
    };
    let parts: Vec<String> = parts.iter().map(describe).collect();
    if parts.is_empty() { format!("{total:>6}") } else { format!("{total:>6} = {}", parts.join(" + ")) }
}

/// Returns advice on how to run a resource on the node `target`, if its scores or its reason suggest any.
fn placement_advice(name: &str, target: &PlacementCandidate) -> Option<String> {
    let parts = target.score.iter().flat_map(|score| &score.parts);
    match parts.filter(|part| part.score == "-inf").find(|part| part.constraint.is_some()) {
        Some(ScorePart { source, .. }) if source.starts_with("colocation") => {
            Some(format!("it follows the other resource of {source}; move that resource instead"))
        }
        Some(ScorePart { source, .. }) => Some(format!("it is banned from {} by {source}", target.node)),
        None => target
            .reason
            .starts_with("could run it")
            .then(|| format!("to run it there: hearth move {} {}", quote_argument(name), quote_argument(&target.node))),
    }
}
