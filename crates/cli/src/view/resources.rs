//! Full List of Resources.

use super::Part;
use crate::page::{Page, Tone};
use hearth_control::{GroupHealth, GroupView, ResourceView, RunState, Status};

/// Groups in haresources order, members indented under them in start order.
pub(crate) fn list(page: &mut Page, status: &Status, part: Part) {
    let wanted = |resource: &ResourceView| part == Part::All || !is_well(status, resource);
    let shown: Vec<(&GroupView, Vec<&ResourceView>)> = status
        .groups
        .iter()
        .map(|group| (group, members(status, group).filter(|resource| wanted(resource)).collect()))
        .filter(|(_, members): &(_, Vec<_>)| part == Part::All || !members.is_empty())
        .collect();
    // What was taken out of haresources and may still be active belongs to no group.
    let grouped = |resource: &ResourceView| status.groups.iter().any(|group| group.resources.contains(&resource.id));
    let orphans: Vec<_> = status.resources.iter().filter(|resource| !grouped(resource) && wanted(resource)).collect();
    if part == Part::Failed && shown.is_empty() && orphans.is_empty() {
        return;
    }
    page.heading(if part == Part::All { "Full List of Resources:" } else { "Resources with Problems:" });
    if shown.is_empty() && orphans.is_empty() {
        page.put("  * No resources").end();
    }
    for (group, members) in shown {
        page.put(&format!("  * Resource Group: {}:", group.label()));
        if group.state != RunState::Started && !group.reason.is_empty() && group.health != Some(GroupHealth::Spare) {
            page.tone(Tone::Warn, &format!(" ({})", group.reason));
        }
        page.end();
        for resource in members {
            one(page, status, resource, "    ");
            end(page, status, resource, Some(group));
        }
    }
    for resource in orphans {
        one(page, status, resource, "  ");
        end(page, status, resource, None);
    }
}

fn members<'a>(status: &'a Status, group: &'a GroupView) -> impl Iterator<Item = &'a ResourceView> {
    group.resources.iter().filter_map(|id| status.resources.iter().find(|resource| resource.id == *id))
}

fn one(page: &mut Page, status: &Status, resource: &ResourceView, indent: &str) {
    page.put(&format!("{indent}* {}\t({}):\t ", resource.id, resource.agent));
    let (tone, words) = state(status, resource);
    page.tone(tone, &words);
    let elsewhere: Vec<_> =
        resource.may_be_active.iter().filter(|node| resource.node.as_ref() != Some(node)).map(String::as_str).collect();
    if !elsewhere.is_empty() {
        page.tone(Tone::Bad, &format!(" (may be active on {})", elsewhere.join(", ")));
    }
    // A gate that lets the address answer is what everybody expects.
    if let Some(gate) = resource.gate.as_deref().filter(|gate| *gate != "open")
        && resource.state == RunState::Started
        && resource.node.as_deref() == Some(status.local.as_str())
    {
        page.tone(Tone::Bad, &format!(" (gate {gate})"));
    }
}

/// People who know Pacemaker look here for what rests.
fn end(page: &mut Page, status: &Status, resource: &ResourceView, group: Option<&GroupView>) {
    let names = [Some("all"), group.map(|group| group.id.as_str()), resource.node.as_deref()];
    if status.maintenance.iter().any(|it| names.contains(&Some(it.of.as_str()))) {
        page.tone(Tone::Warn, " (maintenance)");
    }
    if resource.disabled {
        let is_spare = group.is_some_and(|group| group.health == Some(GroupHealth::Spare));
        page.put(if is_spare { " (not needed)" } else { " (disabled)" });
    }
    page.end();
}

fn state(status: &Status, resource: &ResourceView) -> (Tone, String) {
    let node = resource.node.as_deref().unwrap_or("");
    let unclean = status.nodes.iter().any(|view| view.name == node && view.unclean);
    let (tone, word) = match &resource.state {
        RunState::Started => (Tone::Good, "Started"),
        RunState::Starting => (Tone::Warn, "Starting"),
        RunState::Stopping => (Tone::Warn, "Stopping"),
        RunState::Stopped if resource.disabled => (Tone::Good, "Stopped"),
        RunState::Stopped => (Tone::Bad, "Stopped"),
        RunState::Failed => (Tone::Bad, "FAILED"),
        RunState::Blocked => (Tone::Bad, "FAILED (blocked)"),
        RunState::Unknown => (Tone::Warn, "Unknown"),
        other => (Tone::Warn, other.as_str()),
    };
    let space = if node.is_empty() { "" } else { " " };
    let suffix = if unclean { " (UNCLEAN)" } else { "" };
    (if unclean { Tone::Bad } else { tone }, format!("{word}{space}{node}{suffix}"))
}

fn is_well(status: &Status, resource: &ResourceView) -> bool {
    let (tone, _) = state(status, resource);
    tone == Tone::Good && resource.may_be_active.iter().all(|node| resource.node.as_ref() == Some(node))
}
