//! Renders a `Status` section by section, in the layout of `crm status`.

mod availability;
pub mod directors;
mod fencing;
mod headline;
mod nodes;
mod problems;
mod replication;
mod resources;

pub use availability::{AvailabilityWindow, format_percent, has_meaningful_ratio};

use crate::clock;
use crate::page::{OutputStyle, Page, Tone};
use hearth_api::{GroupView, Status};
use hearth_types::lookup::{NameMatch, closest_matches};
use std::net::IpAddr;

/// A filter that selects the parts of the status to show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatusFilter {
    /// Show the complete status.
    All,
    /// Show only problems.
    Failed,
}

/// Renders the status as text. It begins with the summary and the forecast (R-PAIR-4), in short lines.
pub fn status_text(status: &Status, filter: StatusFilter, style: &OutputStyle) -> String {
    let mut page = Page::new(style);
    headline::write_section(&mut page, status, filter);
    render_sections(page, status, filter, style)
}

/// Renders the status for `crm_mon`. Scripts parse that output, so it has no commit, and the summary and the forecast
/// take exactly one line each.
pub fn crm_mon_text(status: &Status, style: &OutputStyle) -> String {
    let mut page = Page::new(style);
    page.push_line(headline::health_tone(status), &status.summary);
    page.push_line(Tone::Dim, &status.protection);
    render_sections(page, &Status { commit: None, ..status.clone() }, StatusFilter::All, style)
}

/// Appends everything below the headline, and returns the whole text.
fn render_sections(mut page: Page, status: &Status, filter: StatusFilter, style: &OutputStyle) -> String {
    if filter == StatusFilter::All {
        write_summary(&mut page, status, style);
    }
    nodes::write_section(&mut page, status, filter);
    nodes::write_ping_nodes(&mut page, status, filter);
    fencing::write_section(&mut page, status, filter);
    resources::write_section(&mut page, status, filter);
    replication::write_section(&mut page, status, filter);
    if filter == StatusFilter::All {
        availability::write_section(&mut page, status, style);
    }
    directors::write_section(&mut page, status, filter);
    problems::write_waiting_addresses(&mut page, status);
    problems::write_failures(&mut page, status, style);
    problems::write_notes(&mut page, status);

    page.text().to_owned()
}

fn write_summary(page: &mut Page, status: &Status, style: &OutputStyle) {
    page.push_heading("Cluster Summary:");
    let commit = status.commit.as_ref().map(|commit| format!(", commit {commit}")).unwrap_or_default();
    page.push(&format!("  * Cluster: {} (hearth {}{commit})", status.cluster, status.version)).end_line();

    let dc = status.dc.as_deref().unwrap_or("NONE");
    page.push(&format!("  * Current DC: {dc} - "));
    if status.quorum {
        page.push("partition with quorum").end_line();
    } else {
        page.push_line(Tone::Bad, "partition WITHOUT quorum");
    }

    if let Some(epoch) = &status.epoch {
        page.push(&format!("  * Epoch: {}, voters [ {} ]", epoch.name, epoch.voters.join(" ")));
        if let Some(permit) = &epoch.permit {
            page.push_styled(Tone::Warn, &format!(", without its peer (permit: {permit})"));
        }
        page.end_line();
    }

    page.push(&format!("  * Last updated: {} on {}", clock::format_date(status.wall_ms, &style.zone), status.local))
        .end_line();
    if let Some(change) = &status.last_change {
        let changed_at = match change.wall_ms {
            0 => "before hearthd started here".to_owned(),
            wall_ms => clock::format_date(wall_ms, &style.zone),
        };
        page.push(&format!("  * Last change:  {changed_at}: {}", change.text)).end_line();
    }

    page.push(&format!("  * {} configured", format_count(status.nodes.len(), "node"))).end_line();
    page.push(&format!("  * {} configured", format_count(status.resources.len(), "resource instance"))).end_line();
}

/// Returns the groups that match `name` most closely, either directly or through one of their resources.
///
/// If there is no such match, any substring matches, unless `name` is an IP address: the address of a removed group
/// could be a substring of another address.
pub fn find_groups<'a>(status: &'a Status, name: &str) -> Vec<&'a GroupView> {
    let best_match = |group: &'a GroupView| {
        let members = group.resources.iter().filter_map(|id| NameMatch::of(id, name));
        (group, members.chain(NameMatch::of_group(&group.id, group.name.as_deref(), name)).min())
    };

    let is_address = name.parse::<IpAddr>().is_ok();
    let contains_name =
        |group: &&GroupView| !is_address && group.resources.iter().chain([&group.id]).any(|id| id.contains(name));
    closest_matches(status.groups.iter().map(best_match))
        .map_or_else(|| status.groups.iter().filter(contains_name).collect(), |best| best.1)
}

/// Formats a count with a singular or plural noun: `1 node`, `2 nodes`.
pub fn format_count(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
