//! `hearth why`: the event that explains the present state, that state, the suitability of each node, and the history.

use crate::args::WhyOptions;
use crate::clock;
use crate::connection::{PATIENCE, ask, misplaced};
use crate::page::{Look, Page, Tone, write_out};
use crate::timeline::{DetailFilter, Drawing, sentence};
use crate::trouble::{Exit, Trouble};
use hearth_control::{Reply, Request, Why};
use std::path::Path;

pub(crate) fn run(socket: &Path, options: &WhyOptions, look: &Look) -> Result<Exit, Trouble> {
    let resource = options.resource.clone().map_or_else(|| most_urgent(socket), Ok)?;
    let why = match ask(socket, &Request::Why { resource }, PATIENCE)? {
        Reply::Why { why } => why,
        other => return Err(misplaced(&other)),
    };
    let text = if options.json {
        let json = serde_json::to_string_pretty(&why)
            .map_err(|error| Trouble::new(Exit::Error, format!("cannot encode the output as JSON: {error}")))?;
        json + "\n"
    } else {
        drawn(&why, look)
    };
    write_out(&text)?;
    Ok(Exit::Done)
}

/// The group that somebody means who names none: the first that does not run, or the only one.
fn most_urgent(socket: &Path) -> Result<String, Trouble> {
    let groups = crate::status::fetch(socket, PATIENCE)?.groups;
    match (groups.iter().find(|group| group.is_down()), &groups[..]) {
        (Some(group), _) | (None, [group]) => Ok(group.id.clone()),
        (None, []) => Err(Trouble::new(Exit::Error, "no groups are configured")),
        (None, [first, ..]) => {
            Err(Trouble::new(Exit::Usage, "every group is running, so specify which group to explain")
                .help(format!("for example: hearth why {}", first.id)))
        }
    }
}

pub(crate) fn drawn(why: &Why, look: &Look) -> String {
    let mut page = Page::new(look);
    if let Some(event) = &why.latest {
        let at = clock::local(event.wall_ms, &look.zone).strftime("%b %-d %H:%M:%S").to_string();
        page.put(&format!("{at}: {}", sentence(event))).end();
    }
    let named = why.answer.contains(&why.subject);
    let answer = if named { why.answer.clone() } else { format!("{}: {}", why.subject, why.answer) };
    page.line(Tone::Head, &answer);
    if !why.nodes.is_empty() {
        page.heading("Nodes, best first:");
        for node in &why.nodes {
            let (tone, has) = if node.chosen { (Tone::Good, " (assigned)") } else { (Tone::Dim, "") };
            page.put("  * ").tone(tone, &format!("{}{has}", node.node)).put(&format!(": {}", node.reason)).end();
        }
    }
    let mut history = why.history.clone();
    DetailFilter::default().apply(&mut history);
    if !history.is_empty() {
        page.heading("Related events:");
    }
    page.text().to_owned() + &Drawing::default().draw(&history, 0, look)
}
