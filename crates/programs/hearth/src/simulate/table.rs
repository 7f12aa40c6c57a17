//! Renders the result of a simulation as text: each resource with its node and the deciding reason.

use super::reasons::{describe_not_running, describe_source};
use super::{SimulateOptions, SimulationOutcome, list_assumptions};
use crate::crm_file::CrmFile;
use hearth_crm::Level;
use hearth_display::{OutputStyle, Page, Tone};
use hearth_forecast::dry_run::{AgentStep, Instance, SimulatedPlacement, Simulation};
use hearth_model::{Role, Score};
use hearth_scheduler::score::UnitExplanation;

/// The maximum number of steps that are shown. The JSON output has all of them.
const MAX_SHOWN_STEPS: usize = 30;

/// Returns the nodes on which a resource is running, or `-` if there are none.
fn format_nodes(placement: &SimulatedPlacement, name: &str) -> String {
    let Some(nodes) = placement.get(name).filter(|nodes| !nodes.is_empty()) else { return "-".to_owned() };
    let labels = nodes.iter().map(|(node, state)| match state {
        Instance { is_blocked: true, .. } => format!("{node} (blocked)"),
        Instance { role: Role::Promoted, .. } => format!("{node} (promoted)"),
        _ => node.clone(),
    });
    labels.collect::<Vec<_>>().join(", ")
}

/// Returns a short description of what decided the placement of a resource.
fn deciding_reason(
    explanation: &UnitExplanation,
    member: usize,
    placement: &SimulatedPlacement,
    name: &str,
    file: &CrmFile,
) -> String {
    if let Some(reason) = &explanation.not_running[member] {
        return describe_not_running(reason);
    }

    let runs_on = placement.get(name).and_then(|nodes| nodes.keys().next());
    let Some(runs_on) = runs_on else {
        let ban = explanation
            .nodes
            .iter()
            .flat_map(|(.., components)| components)
            .find(|component| component.score == Score::NEVER);
        return ban.map_or_else(
            || "no node may run it".to_owned(),
            |component| format!("banned from every node: {}", describe_source(&component.reason, file)),
        );
    };

    if explanation.is_clone {
        return "one instance on each node that may run it".to_owned();
    }

    let assigned = explanation.nodes.iter().find(|(node, ..)| node == runs_on);
    let components = assigned.map(|(.., components)| &components[..]).unwrap_or_default();
    if let Some(component) =
        components.iter().filter(|component| component.score > Score::default()).max_by_key(|component| component.score)
    {
        return describe_source(&component.reason, file);
    }

    let other_components =
        explanation.nodes.iter().filter(|(node, ..)| node != runs_on).flat_map(|(.., components)| components);
    match other_components
        .filter(|component| component.score < Score::default())
        .min_by_key(|component| component.score)
    {
        Some(component) => {
            format!("other nodes are ruled out or score lower: {}", describe_source(&component.reason, file))
        }
        None => "equal scores, so the node with the fewest resources wins".to_owned(),
    }
}

/// Renders the result of a simulation as text: the placement of each resource, the actions after a fault, and any
/// notes.
pub(super) fn render_simulation_table(
    options: &SimulateOptions,
    file: &CrmFile,
    simulation: &Simulation,
    outcome: &SimulationOutcome,
    style: &OutputStyle,
) -> String {
    let mut page = Page::new(style);
    let lost = options.lost.as_ref().map(|node| format!(" without {node}")).unwrap_or_default();
    let after = options.failed.as_ref().map(|name| format!(" after two failures of {name}")).unwrap_or_default();
    page.push_line(Tone::Heading, &format!("hearthd would run {} like this{lost}{after}:", file.name));

    let names: Vec<&str> = file.model.primitives().map(|(_, member)| member.id.text.as_str()).collect();
    let width = names.iter().map(|name| name.len()).max().unwrap_or(0).min(40);
    let nodes_width = names.iter().map(|name| format_nodes(&outcome.placement, name).len()).max().unwrap_or(0).min(40);
    for (unit, explanation) in file.model.units.iter().zip(simulation.scores()) {
        for (member, primitive) in unit.members.iter().enumerate() {
            let name = &primitive.id.text;
            let location = format_nodes(&outcome.placement, name);
            let tone = if location == "-" { Tone::Warn } else { Tone::Good };
            page.push(&format!("  {name:<width$}  ")).push_styled(tone, &format!("{location:<nodes_width$}"));
            let reason = match unit.is_fence_device() {
                true => "a fence device: every node can use it, and it only counts toward balancing".to_owned(),
                false => deciding_reason(&explanation, member, &outcome.placement, name, file),
            };
            page.push("  ").push_styled(Tone::Dim, &reason).end_line();
        }
    }

    for (index, failure) in outcome.failures.iter().enumerate() {
        let ordinal = if index == 0 { "First" } else { "Second" };
        page.push_heading(&format!("{ordinal} failure, on {}:", failure.node));
        write_steps(&mut page, &failure.steps);
    }
    if options.lost.is_some() && outcome.failures.is_empty() {
        page.push_heading("Actions:");
        write_steps(&mut page, &outcome.steps);
    }

    if !simulation.is_settled() {
        page.push_line(Tone::Warn, "The cluster does not settle: these constraints keep moving resources.");
    }
    write_notes(&mut page, file, &list_assumptions(file, simulation));
    page.text().to_owned()
}

fn write_steps(page: &mut Page, steps: &[AgentStep]) {
    if steps.is_empty() {
        page.push("  nothing").end_line();
    }
    steps.iter().take(MAX_SHOWN_STEPS).for_each(|step| page.push(&format!("  {step}")).end_line());
    if steps.len() > MAX_SHOWN_STEPS {
        page.push(&format!("  and {} more; --json lists all", steps.len() - MAX_SHOWN_STEPS)).end_line();
    }
}

/// Appends the features that hearthd does not support, the assumptions, and the notes and warnings about the file.
fn write_notes(page: &mut Page, file: &CrmFile, assumed: &[String]) {
    let unsupported = file.unsupported_by_hearthd();
    if !unsupported.is_empty() {
        page.push_heading("Not supported by hearthd yet:");
    }
    for (line, text) in unsupported {
        page.push_line(Tone::Warn, &format!("  line {line}: {text}"));
    }

    let notes: Vec<_> =
        file.diagnostics.iter().filter(|(_, _, diagnostic)| diagnostic.level <= Level::Warning).collect();
    if !notes.is_empty() || !assumed.is_empty() {
        page.push_heading("Notes:");
    }
    for text in assumed {
        page.push(&format!("  assumed: {text}")).end_line();
    }
    for (line, _, note) in notes {
        let help = note.help.as_ref().map_or(String::new(), |help| format!(" ({help})"));
        page.push(&format!("  line {line}: {}{help}", note.title)).end_line();
    }
}
