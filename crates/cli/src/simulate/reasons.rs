//! What speaks for and against a node, in words.

use super::WhyNotOptions;
use crate::crm_file::File;
use crate::page::{Look, Page, Tone};
use crate::trouble::{Exit, Trouble};
use hearth_model::Score;
use hearth_scheduler::score::{Held, Line, Reason, Why};

/// What a part of a score comes from.
pub(super) fn source(reason: &Reason, file: &File) -> String {
    match reason.constraint() {
        Some(name) => format!("{reason} (line {})", file.line(name.at.start)),
        None => reason.to_string(),
    }
}

fn summed(score: Score, lines: &[Line], file: &File) -> String {
    let parts: Vec<String> =
        lines.iter().map(|line| format!("{} {}", line.score, source(&line.reason, file))).collect();
    if parts.is_empty() { format!("{score:>6}") } else { format!("{score:>6} = {}", parts.join(" + ")) }
}

/// Why a member does not run though it has a place.
pub(super) fn held(held: &Held) -> String {
    match held {
        Held::Off => "it is disabled (target-role, a ticket, or unmanaged)".to_owned(),
        Held::Failed => "it has failed too often there".to_owned(),
        Held::Apart => "it cannot run on the node of its group".to_owned(),
        Held::Member => "the previous member of its group is not running".to_owned(),
        Held::After(first) => format!("{first} must start first, and is not running"),
    }
}

/// The unit that holds a resource, and the resource's place in it.
fn find<'w>(name: &str, file: &File, whys: &'w [Why]) -> Result<(&'w Why, usize), Trouble> {
    let units = file.model.units.iter().zip(whys);
    let mut found = units.filter(|(unit, _)| unit.names().any(|it| it.text == name));
    let (unit, why) = found.next().ok_or_else(|| {
        Trouble::new(Exit::Usage, format!("unknown resource `{name}` in {}", file.name))
            .help(format!("hearth simulate --config {} lists them", file.name))
    })?;
    Ok((why, unit.members.iter().position(|member| member.id.text == name).unwrap_or(0)))
}

/// Every node with its score and what that is made of.
pub(super) fn text(
    options: &WhyNotOptions,
    file: &File,
    whys: &[Why],
    runs_on: impl Fn(&str) -> Vec<String>,
    look: &Look,
) -> Result<String, Trouble> {
    let (why, member) = find(&options.resource, file, whys)?;
    let wanted = why.nodes.iter().find(|(node, ..)| node.eq_ignore_ascii_case(&options.node));
    let Some((wanted, score, lines)) = wanted else {
        let wrong = Trouble::new(Exit::Usage, format!("unknown node `{}` in {}", options.node, file.name));
        let nodes: Vec<&str> = why.nodes.iter().map(|(node, ..)| node.as_str()).collect();
        return Err(wrong.help(format!("its nodes are: {}", nodes.join(" "))));
    };
    let unit = file.model.units.iter().find(|unit| unit.id().text == why.unit);
    let id = unit.map_or("", |unit| &unit.members[member].id.text);
    let runs_on = runs_on(id);
    let mut page = Page::new(look);
    let name = &options.resource;
    let is_there = runs_on.contains(wanted);
    page.line(Tone::Head, &format!("{name} {} on {wanted}:", if is_there { "is running" } else { "is not running" }));
    let width = why.nodes.iter().map(|(node, ..)| node.len()).max().unwrap_or(0);
    for (node, score, lines) in &why.nodes {
        let mark = if runs_on.contains(node) { "*" } else { " " };
        page.put(&format!(" {mark} {node:<width$} {}", summed(*score, lines, file))).end();
    }
    let best = why.nodes.iter().map(|(_, score, _)| *score).max().unwrap_or_default();
    let advice = match (&why.held[member], is_there) {
        (_, true) => format!("* running there{}", if why.is_clone { ", as a clone instance" } else { "" }),
        (Some(reason), _) => format!("{name} is not running on any node: {}", held(reason)),
        (None, _) if *score == Score::NEVER => {
            let closes = |line: &&Line| line.score == Score::NEVER;
            match lines.iter().find(closes).map(|line| &line.reason) {
                Some(Reason::Follows(id)) => {
                    format!("it follows the other resource of colocation {}; move that resource instead", id.text)
                }
                _ => format!("it is banned from {wanted}; remove the cause of the -inf score"),
            }
        }
        (None, _) if *score < best => {
            let more = i64::from(best.value()) - i64::from(score.value()) + 1;
            format!("to run it there: location want-{name} {} {}: {wanted}", why.unit, Score::new(more))
        }
        (None, _) => {
            let unit = &why.unit;
            format!(
                "the scores are equal, so the node with fewer resources wins. To run it there: location want-{name} \
                 {unit} 1: {wanted}"
            )
        }
    };
    page.put(&advice).end();
    Ok(page.text().to_owned())
}
