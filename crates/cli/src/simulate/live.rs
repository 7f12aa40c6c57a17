//! `hearth why-not` for a running cluster. The daemon's planner supplies every reason and score.

use super::WhyNotOptions;
use crate::connection::{PATIENCE, ask, misplaced};
use crate::crm_file::{self, File};
use crate::page::{Look, Page, Tone, write_out};
use crate::trouble::{Exit, Trouble};
use hearth_control::{NodeScore, Reply, Request, ScorePart, WhyNode};
use std::path::Path;

pub(super) fn why_not(socket: &Path, options: &WhyNotOptions, look: &Look) -> Result<Exit, Trouble> {
    let name = &options.resource;
    let why = match ask(socket, &Request::Why { resource: name.clone() }, PATIENCE)? {
        Reply::Why { why } => why,
        Reply::Refused { reason, help, quorum: false } => {
            return Err(help.into_iter().fold(Trouble::new(Exit::Usage, reason), Trouble::help));
        }
        other => return Err(misplaced(&other)),
    };
    let Some(wanted) = why.nodes.iter().find(|it| it.node.eq_ignore_ascii_case(&options.node)) else {
        let nodes: Vec<&str> = why.nodes.iter().map(|it| it.node.as_str()).collect();
        let unknown = Trouble::new(Exit::Usage, format!("unknown node `{}`", options.node));
        return Err(unknown.help(format!("the nodes are: {}", nodes.join(" "))));
    };

    // The file only supplies line numbers, so it may be missing or unreadable.
    let text = crate::configure::written(&options.directory).ok();
    let file = text.and_then(|text| crm_file::of_text("resources.crm".to_owned(), &text).ok());

    let mut page = Page::new(look);
    let state = if wanted.chosen { "is assigned to" } else { "is not running on" };
    page.line(Tone::Head, &format!("{name} {state} {}:", wanted.node));
    let width = why.nodes.iter().map(|it| it.node.len()).max().unwrap_or(0);
    for WhyNode { node, chosen, reason, score } in &why.nodes {
        let detail = score.as_ref().map_or_else(|| reason.clone(), |score| sum(score, file.as_ref()));
        page.put(&format!(" {} {node:<width$} {detail}", if *chosen { "*" } else { " " })).end();
    }

    if wanted.chosen || why.nodes.iter().all(|it| !it.chosen) {
        page.put(&why.answer).end();
    } else {
        if wanted.score.is_some() {
            page.put(&format!("{} {}", wanted.node, wanted.reason)).end();
        }
        advice(name, wanted).into_iter().for_each(|advice| page.put(&advice).end());
    }
    write_out(page.text())?;
    Ok(Exit::Done)
}

fn sum(NodeScore { total, parts }: &NodeScore, file: Option<&File>) -> String {
    let describe = |ScorePart { score, source, constraint }: &ScorePart| {
        let line = file.and_then(|file| {
            let written = file.model.constraints.iter().find(|it| Some(&it.id().text) == constraint.as_ref())?;
            Some(format!(" (line {})", file.line(written.id().at.start)))
        });
        format!("{score} {source}{}", line.unwrap_or_default())
    };
    let parts: Vec<String> = parts.iter().map(describe).collect();
    if parts.is_empty() { format!("{total:>6}") } else { format!("{total:>6} = {}", parts.join(" + ")) }
}

/// Returns how to get a resource onto a node that does not have it, if its scores or its reason tell.
fn advice(name: &str, wanted: &WhyNode) -> Option<String> {
    let parts = wanted.score.iter().flat_map(|score| &score.parts);
    match parts.filter(|part| part.score == "-inf").find(|part| part.constraint.is_some()) {
        Some(ScorePart { source, .. }) if source.starts_with("colocation") => {
            Some(format!("it follows the other resource of {source}; move that resource instead"))
        }
        Some(ScorePart { source, .. }) => Some(format!("it is banned from {} by {source}", wanted.node)),
        None => wanted
            .reason
            .starts_with("could run it")
            .then(|| format!("to run it there: hearth move {name} {}", wanted.node)),
    }
}
