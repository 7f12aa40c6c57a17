//! Describes the scores that count for and against each node.

use super::WhyNotOptions;
use crate::crm_file::{CrmFile, STDIN_NAME};
use crate::error::{CliError, Exit};
use crate::output::quote_argument;
use hearth_display::{OutputStyle, Page, Tone};
use hearth_model::Score;
use hearth_scheduler::score::{NotRunningReason, ScoreComponent, ScoreReason, UnitExplanation};

/// Describes the source of a score component, with the line of its constraint.
pub(super) fn describe_source(reason: &ScoreReason, file: &CrmFile) -> String {
    match reason.constraint() {
        Some(name) => format!("{reason} (line {})", file.line_of(name.range.start)),
        None => reason.to_string(),
    }
}

fn format_score(score: Score, components: &[ScoreComponent], file: &CrmFile) -> String {
    let parts: Vec<String> = components
        .iter()
        .map(|component| format!("{} {}", component.score, describe_source(&component.reason, file)))
        .collect();
    if parts.is_empty() { format!("{score:>6}") } else { format!("{score:>6} = {}", parts.join(" + ")) }
}

/// Describes why a resource is not running, although its group or clone has been assigned to a node.
pub(super) fn describe_not_running(reason: &NotRunningReason) -> String {
    match reason {
        NotRunningReason::Disabled => "it is disabled (target-role, a ticket, or unmanaged)".to_owned(),
        NotRunningReason::Failed => "it has failed too often there".to_owned(),
        NotRunningReason::NotWithGroup => "it cannot run on the node of its group".to_owned(),
        NotRunningReason::PreviousMember => "the previous member of its group is not running".to_owned(),
        NotRunningReason::Predecessor(first) => format!("{first} must start first, and is not running"),
    }
}

/// Finds the placement unit (primitive, group or clone) that contains a resource. Returns the unit's explanation, and
/// the index of the resource among the unit's members.
fn find_unit<'w>(
    name: &str,
    file: &CrmFile,
    explanations: &'w [UnitExplanation],
) -> Result<(&'w UnitExplanation, usize), CliError> {
    let units = file.model.units.iter().zip(explanations);
    let mut matching = units.filter(|(unit, _)| unit.names().any(|id| id.text == name));
    let path = if file.name == STDIN_NAME { "-" } else { &file.name };
    let (unit, explanation) = matching.next().ok_or_else(|| {
        CliError::new(Exit::Usage, format!("unknown resource `{name}` in {}", file.name))
            .help(format!("hearth simulate --config {} lists them", quote_argument(path)))
    })?;
    Ok((explanation, unit.members.iter().position(|member| member.id.text == name).unwrap_or(0)))
}

/// Renders the score of every node with its components, followed by advice.
pub(super) fn render_node_scores(
    options: &WhyNotOptions,
    file: &CrmFile,
    explanations: &[UnitExplanation],
    runs_on: impl Fn(&str) -> Vec<String>,
    style: &OutputStyle,
) -> Result<String, CliError> {
    let (explanation, member) = find_unit(&options.resource, file, explanations)?;
    let target = explanation.nodes.iter().find(|(node, ..)| node.eq_ignore_ascii_case(&options.node));
    let Some((target, score, components)) = target else {
        let error = CliError::new(Exit::Usage, format!("unknown node `{}` in {}", options.node, file.name));
        let nodes: Vec<&str> = explanation.nodes.iter().map(|(node, ..)| node.as_str()).collect();
        return Err(error.help(format!("its nodes are: {}", nodes.join(" "))));
    };

    let unit = file.model.units.iter().find(|unit| unit.id().text == explanation.unit);
    let id = unit.map_or("", |unit| &unit.members[member].id.text);
    let runs_on = runs_on(id);

    let mut page = Page::new(style);
    let name = &options.resource;
    let is_running_there = runs_on.contains(target);
    page.push_line(
        Tone::Heading,
        &format!("{name} {} on {target}:", if is_running_there { "is running" } else { "is not running" }),
    );

    let width = explanation.nodes.iter().map(|(node, ..)| node.len()).max().unwrap_or(0);
    for (node, score, components) in &explanation.nodes {
        let marker = if runs_on.contains(node) { "*" } else { " " };
        page.push(&format!(" {marker} {node:<width$} {}", format_score(*score, components, file))).end_line();
    }

    let best = explanation.nodes.iter().map(|(_, score, _)| *score).max().unwrap_or_default();
    let advice = match (&explanation.not_running[member], is_running_there) {
        (_, true) => format!("* running there{}", if explanation.is_clone { ", as a clone instance" } else { "" }),
        (Some(reason), _) => format!("{name} is not running on any node: {}", describe_not_running(reason)),
        (None, _) if *score == Score::NEVER => {
            let is_ban = |component: &&ScoreComponent| component.score == Score::NEVER;
            match components.iter().find(is_ban).map(|component| &component.reason) {
                Some(ScoreReason::Colocation(id)) => {
                    format!("it follows the other resource of colocation {}; move that resource instead", id.text)
                }
                _ => format!("it is banned from {target}; remove the cause of the -inf score"),
            }
        }
        (None, _) if *score < best => {
            let missing_score = i64::from(best.value()) - i64::from(score.value()) + 1;
            format!(
                "to run it there: location want-{name} {} {}: {target}",
                explanation.unit,
                Score::new(missing_score)
            )
        }
        (None, _) => {
            let unit = &explanation.unit;
            format!(
                "the scores are equal, so the node with fewer resources wins. To run it there: location want-{name} \
                 {unit} 1: {target}"
            )
        }
    };

    page.push(&advice).end_line();
    Ok(page.text().to_owned())
}
