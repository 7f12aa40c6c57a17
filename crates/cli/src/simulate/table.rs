//! The outcome for people: each resource with its node and what decided.

use super::reasons::{held, source};
use super::{Outcome, SimulateOptions, assumptions};
use crate::crm_file::File;
use crate::page::{Look, Page, Tone};
use hearth_crm::Level;
use hearth_dryrun::{Instance, Placement, Simulation, Step};
use hearth_model::{Role, Score};
use hearth_scheduler::score::Why;

/// Steps that are shown; the JSON form has all.
const STEPS: usize = 30;

/// Where one resource runs.
fn nodes(placement: &Placement, name: &str) -> String {
    let Some(nodes) = placement.get(name).filter(|nodes| !nodes.is_empty()) else { return "-".to_owned() };
    let shown = nodes.iter().map(|(node, state)| match state {
        Instance { is_blocked: true, .. } => format!("{node} (blocked)"),
        Instance { role: Role::Promoted, .. } => format!("{node} (promoted)"),
        _ => node.clone(),
    });
    shown.collect::<Vec<_>>().join(", ")
}

/// What decided, in a few words.
fn reason(why: &Why, member: usize, placement: &Placement, name: &str, file: &File) -> String {
    if let Some(reason) = &why.held[member] {
        return held(reason);
    }
    let runs_on = placement.get(name).and_then(|nodes| nodes.keys().next());
    let Some(runs_on) = runs_on else {
        let closing = why.nodes.iter().flat_map(|(.., lines)| lines).find(|line| line.score == Score::NEVER);
        return closing.map_or_else(
            || "no node may run it".to_owned(),
            |line| format!("banned from every node: {}", source(&line.reason, file)),
        );
    };
    if why.is_clone {
        return "one instance on each node that may run it".to_owned();
    }
    let here = why.nodes.iter().find(|(node, ..)| node == runs_on);
    let lines = here.map(|(.., lines)| &lines[..]).unwrap_or_default();
    if let Some(line) = lines.iter().filter(|line| line.score > Score::default()).max_by_key(|line| line.score) {
        return source(&line.reason, file);
    }
    let closing = why.nodes.iter().filter(|(node, ..)| node != runs_on).flat_map(|(.., lines)| lines);
    match closing.filter(|line| line.score < Score::default()).min_by_key(|line| line.score) {
        Some(line) => format!("other nodes are ruled out or score lower: {}", source(&line.reason, file)),
        None => "equal scores, so the node with the fewest resources wins".to_owned(),
    }
}

/// The whole answer.
pub(super) fn text(
    options: &SimulateOptions,
    file: &File,
    simulation: &Simulation,
    outcome: &Outcome,
    look: &Look,
) -> String {
    let mut page = Page::new(look);
    let lost = options.lost.as_ref().map(|node| format!(" without {node}")).unwrap_or_default();
    let after = options.failed.as_ref().map(|name| format!(" after two failures of {name}")).unwrap_or_default();
    page.line(Tone::Head, &format!("hearthd would run {} like this{lost}{after}:", file.name));
    let names: Vec<&str> = file.model.primitives().map(|(_, member)| member.id.text.as_str()).collect();
    let width = names.iter().map(|name| name.len()).max().unwrap_or(0).min(40);
    let places = names.iter().map(|name| nodes(&outcome.placement, name).len()).max().unwrap_or(0).min(40);
    for (unit, why) in file.model.units.iter().zip(simulation.scores()) {
        for (member, primitive) in unit.members.iter().enumerate() {
            let name = &primitive.id.text;
            let at = nodes(&outcome.placement, name);
            let tone = if at == "-" { Tone::Warn } else { Tone::Good };
            page.put(&format!("  {name:<width$}  ")).tone(tone, &format!("{at:<places$}"));
            let reason = match unit.is_fence_device() {
                true => "a fence device: every node can use it, and it only counts toward balancing".to_owned(),
                false => reason(&why, member, &outcome.placement, name, file),
            };
            page.put("  ").tone(Tone::Dim, &reason).end();
        }
    }
    for (number, failure) in outcome.failures.iter().enumerate() {
        let word = if number == 0 { "First" } else { "Second" };
        page.heading(&format!("{word} failure, on {}:", failure.node));
        steps(&mut page, &failure.steps);
    }
    if options.lost.is_some() && outcome.failures.is_empty() {
        page.heading("Actions:");
        steps(&mut page, &outcome.steps);
    }
    if !simulation.is_settled() {
        page.line(Tone::Warn, "The cluster does not settle: these constraints keep moving resources.");
    }
    rest(&mut page, file, &assumptions(file, simulation));
    page.text().to_owned()
}

fn steps(page: &mut Page, steps: &[Step]) {
    if steps.is_empty() {
        page.put("  nothing").end();
    }
    steps.iter().take(STEPS).for_each(|step| page.put(&format!("  {step}")).end());
    if steps.len() > STEPS {
        page.put(&format!("  and {} more; --json lists all", steps.len() - STEPS)).end();
    }
}

/// What was assumed, what hearthd does not do, and what is to be known.
fn rest(page: &mut Page, file: &File, assumed: &[String]) {
    let beyond = file.beyond_hearthd();
    if !beyond.is_empty() {
        page.heading("Not supported by hearthd yet:");
    }
    for (line, text) in beyond {
        page.line(Tone::Warn, &format!("  line {line}: {text}"));
    }
    let notes: Vec<_> = file.complaints.iter().filter(|(_, _, it)| it.level <= Level::Warning).collect();
    if !notes.is_empty() || !assumed.is_empty() {
        page.heading("Notes:");
    }
    for text in assumed {
        page.put(&format!("  assumed: {text}")).end();
    }
    for (line, _, note) in notes {
        let help = if note.help.is_empty() { String::new() } else { format!(" ({})", note.help) };
        page.put(&format!("  line {line}: {}{help}", note.title)).end();
    }
}
