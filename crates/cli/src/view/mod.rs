//! The status in the layout that users of `crm status` know: one `Status`, drawn section by section.

pub(crate) mod directors;
mod fencing;
mod nodes;
mod resources;
mod served;
mod trouble;

pub(crate) use served::{Window, percent};

use crate::clock;
use crate::page::{Look, Page, Tone};
use hearth_control::{GroupView, Health, Status};
use hearth_types::lookup::{Match, closest};
use std::net::IpAddr;

/// How much is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    /// Everything.
    All,
    /// What is not as it should be.
    Failed,
}

/// The status as text; the first line is what matters most, the second is the forecast (R-PAIR-4).
pub(crate) fn status_text(status: &Status, part: Part, look: &Look) -> String {
    let mut page = Page::new(look);
    let tone = match status.health {
        Health::Ok => Tone::Good,
        Health::Degraded => Tone::Warn,
        _ => Tone::Bad,
    };
    page.line(tone, &status.summary);
    page.line(Tone::Dim, &status.protection);
    if part == Part::All {
        summary(&mut page, status, look);
    }
    nodes::list(&mut page, status, part);
    nodes::pings(&mut page, status, part);
    fencing::list(&mut page, status, part);
    resources::list(&mut page, status, part);
    if part == Part::All {
        served::list(&mut page, status, look);
    }
    directors::list(&mut page, status, part);
    trouble::waiting(&mut page, status);
    trouble::failures(&mut page, status, look);
    trouble::notes(&mut page, status);
    page.text().to_owned()
}

fn summary(page: &mut Page, status: &Status, look: &Look) {
    page.heading("Cluster Summary:");
    let commit = status.commit.as_ref().map(|commit| format!(", commit {commit}")).unwrap_or_default();
    page.put(&format!("  * Cluster: {} (hearth {}{commit})", status.cluster, status.version)).end();
    let dc = status.dc.as_deref().unwrap_or("NONE");
    page.put(&format!("  * Current DC: {dc} - "));
    if status.quorum {
        page.put("partition with quorum").end();
    } else {
        page.line(Tone::Bad, "partition WITHOUT quorum");
    }
    if let Some(epoch) = &status.epoch {
        page.put(&format!("  * Epoch: {}, voters [ {} ]", epoch.name, epoch.voters.join(" ")));
        if let Some(permit) = &epoch.permit {
            page.tone(Tone::Warn, &format!(", without its peer (permit: {permit})"));
        }
        page.end();
    }
    page.put(&format!("  * Last updated: {} on {}", clock::date(status.wall_ms, &look.zone), status.local)).end();
    if let Some(change) = &status.last_change {
        let at = match change.wall_ms {
            0 => "before hearthd started here".to_owned(),
            at => clock::date(at, &look.zone),
        };
        page.put(&format!("  * Last change:  {at}: {}", change.text)).end();
    }
    page.put(&format!("  * {} configured", counted(status.nodes.len(), "node"))).end();
    page.put(&format!("  * {} configured", counted(status.resources.len(), "resource instance"))).end();
}

/// Returns the groups that a name matches most closely, by themselves or through a member. Failing that, any substring will do,
/// except for an address: part of one could be the address of a group that has been removed.
pub(crate) fn named<'a>(status: &'a Status, name: &str) -> Vec<&'a GroupView> {
    let matched = |group: &'a GroupView| {
        let members = group.resources.iter().filter_map(|id| Match::of(id, name));
        (group, members.chain(Match::of_group(&group.id, group.name.as_deref(), name)).min())
    };
    let is_address = name.parse::<IpAddr>().is_ok();
    let contains =
        |group: &&GroupView| !is_address && group.resources.iter().chain([&group.id]).any(|id| id.contains(name));
    closest(status.groups.iter().map(matched))
        .map_or_else(|| status.groups.iter().filter(contains).collect(), |it| it.1)
}

/// `1 node`, `2 nodes`.
pub(crate) fn counted(count: usize, thing: &str) -> String {
    format!("{count} {thing}{}", if count == 1 { "" } else { "s" })
}
