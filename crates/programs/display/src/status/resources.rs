//! The Full List of Resources section of the status.

use super::StatusFilter;
use crate::page::{Page, Tone};
use hearth_api::{GroupHealth, GroupView, ResourceView, RunState, Status};

/// Writes the groups in the order of haresources. Their resources are indented below them in start order.
pub(super) fn write_section(page: &mut Page, status: &Status, filter: StatusFilter) {
    let is_shown = |resource: &ResourceView| filter == StatusFilter::All || !is_healthy(status, resource);
    let shown: Vec<(&GroupView, Vec<&ResourceView>)> = status
        .groups
        .iter()
        .map(|group| (group, group_resources(status, group).filter(|resource| is_shown(resource)).collect()))
        .filter(|(_, members): &(_, Vec<_>)| filter == StatusFilter::All || !members.is_empty())
        .collect();

    // A resource that was removed from haresources, but may still be active, belongs to no group.
    let is_grouped = |resource: &ResourceView| status.groups.iter().any(|group| group.resources.contains(&resource.id));
    let orphans: Vec<_> =
        status.resources.iter().filter(|resource| !is_grouped(resource) && is_shown(resource)).collect();
    if filter == StatusFilter::Failed && shown.is_empty() && orphans.is_empty() {
        return;
    }

    page.push_heading(if filter == StatusFilter::All { "Full List of Resources:" } else { "Resources with Problems:" });
    if shown.is_empty() && orphans.is_empty() {
        page.push("  * No resources").end_line();
    }

    for (group, members) in shown {
        page.push(&format!("  * Resource Group: {}:", group.label()));
        if group.state != RunState::Started && !group.reason.is_empty() && group.health != Some(GroupHealth::Spare) {
            page.push_styled(Tone::Warn, &format!(" ({})", group.reason));
        }
        page.end_line();
        for resource in members {
            write_resource(page, status, resource, "    ");
            write_flags(page, status, resource, Some(group));
        }
    }
    for resource in orphans {
        write_resource(page, status, resource, "  ");
        write_flags(page, status, resource, None);
    }
}

fn group_resources<'a>(status: &'a Status, group: &'a GroupView) -> impl Iterator<Item = &'a ResourceView> {
    group.resources.iter().filter_map(|id| status.resources.iter().find(|resource| resource.id == *id))
}

fn write_resource(page: &mut Page, status: &Status, resource: &ResourceView, indent: &str) {
    page.push(&format!("{indent}* {}\t({}):\t ", resource.id, resource.agent));
    let (tone, label) = state_label(status, resource);
    page.push_styled(tone, &label);

    let elsewhere: Vec<_> =
        resource.may_be_active.iter().filter(|node| resource.node.as_ref() != Some(node)).map(String::as_str).collect();
    if !elsewhere.is_empty() {
        page.push_styled(Tone::Bad, &format!(" (may be active on {})", elsewhere.join(", ")));
    }

    // An open address gate is the normal state, so only other states are shown.
    if let Some(gate) = resource.gate.as_deref().filter(|gate| *gate != "open")
        && resource.state == RunState::Started
        && resource.node.as_deref() == Some(status.local.as_str())
    {
        page.push_styled(Tone::Bad, &format!(" (gate {gate})"));
    }
}

/// Ends a resource's line with its maintenance and disabled flags, where Pacemaker users expect them.
fn write_flags(page: &mut Page, status: &Status, resource: &ResourceView, group: Option<&GroupView>) {
    let scopes = [Some("all"), group.map(|group| group.id.as_str()), resource.node.as_deref()];
    if status.maintenance.iter().any(|maintenance| scopes.contains(&Some(maintenance.scope.as_str()))) {
        page.push_styled(Tone::Warn, " (maintenance)");
    }
    if resource.disabled {
        let is_spare = group.is_some_and(|group| group.health == Some(GroupHealth::Spare));
        page.push(if is_spare { " (not needed)" } else { " (disabled)" });
    }
    page.end_line();
}

fn state_label(status: &Status, resource: &ResourceView) -> (Tone, String) {
    let node = resource.node.as_deref().unwrap_or("");
    let unclean = status.nodes.iter().any(|view| view.name == node && view.unclean);
    let (tone, state_name) = match &resource.state {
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
    (if unclean { Tone::Bad } else { tone }, format!("{state_name}{space}{node}{suffix}"))
}

fn is_healthy(status: &Status, resource: &ResourceView) -> bool {
    let (tone, _) = state_label(status, resource);
    tone == Tone::Good && resource.may_be_active.iter().all(|node| resource.node.as_ref() == Some(node))
}
