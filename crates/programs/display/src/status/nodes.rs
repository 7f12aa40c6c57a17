//! The Node List and Ping Nodes sections of the status.

use super::StatusFilter;
use crate::clock;
use crate::page::{Page, Tone};
use hearth_api::{LinkState, LinkView, NodeState, NodeView, Status};

/// Writes one line for each node in a special state, then the `Online` and `OFFLINE` lists, and then the problems of
/// all nodes.
pub(super) fn write_section(page: &mut Page, status: &Status, filter: StatusFilter) {
    let special: Vec<_> = status.nodes.iter().filter_map(|node| Some((node, special_label(node)?))).collect();
    let names_of = |online: bool| -> Vec<&str> {
        let ordinary = status.nodes.iter().filter(|node| node.online == online && special_label(node).is_none());
        ordinary.map(|node| node.name.as_str()).collect()
    };
    let (online, offline) = (names_of(true), names_of(false));
    let problems: Vec<_> = status.nodes.iter().flat_map(node_problems).collect();
    if filter == StatusFilter::Failed && special.is_empty() && offline.is_empty() && problems.is_empty() {
        return;
    }

    page.push_heading("Node List:");
    for (node, (tone, label)) in special {
        page.push(&format!("  * Node {}: ", node.name)).push_line(tone, &label);
    }
    if !online.is_empty() && filter == StatusFilter::All {
        page.push("  * Online: [ ").push_styled(Tone::Good, &online.join(" ")).push(" ]").end_line();
    }
    if !offline.is_empty() {
        page.push("  * OFFLINE: [ ").push_styled(Tone::Bad, &offline.join(" ")).push(" ]").end_line();
    }
    for line in problems {
        page.push_line(Tone::Warn, &format!("    * {line}"));
    }
}

/// Returns the label of a node that belongs in neither the `Online` nor the `OFFLINE` list.
fn special_label(node: &NodeView) -> Option<(Tone, String)> {
    match (node.unclean, node.online, &node.state) {
        (true, false, _) => Some((Tone::Bad, "UNCLEAN (offline)".to_owned())),
        (true, true, _) => Some((Tone::Bad, "UNCLEAN (online)".to_owned())),
        (false, true, NodeState::Active) if node.standby => Some((Tone::Warn, "standby".to_owned())),
        (false, false, _) if node.standby => Some((Tone::Bad, "OFFLINE (standby)".to_owned())),
        (false, true, NodeState::Active) | (false, false, NodeState::Dead) => None,
        (false, true, state) => Some((Tone::Warn, format!("online ({state})"))),
        (false, false, state) => Some((Tone::Warn, format!("OFFLINE ({state})"))),
    }
}

/// Returns one line for each problem of a node.
fn node_problems(node: &NodeView) -> Vec<String> {
    let mut lines = Vec::new();
    let name = &node.name;
    if let Some(reason) = &node.reason {
        lines.push(format!("{name}: {reason}"));
    }
    if let (false, Some(silence_ms)) = (node.online, node.heard_ms) {
        lines.push(format!("{name}: last heartbeat {} ago", clock::format_duration_ms(silence_ms)));
    }

    if !node.unservable.is_empty() {
        lines.push(format!(
            "{name}: cannot serve {}: its interface has no link or is flapping (check the cable and the switch port)",
            node.unservable.join(", ")
        ));
    }
    if !node.missing_agents.is_empty() {
        lines.push(format!(
            "{name}: {} is not installed or is masked, so groups that need it cannot start there",
            node.missing_agents.join(", ")
        ));
    }
    if let Some((reached, total)) = node.pings
        && reached < total
    {
        lines.push(format!("{name}: reaches {reached} of {total} ping nodes"));
    }

    // All links of an offline node are dead, so they are listed only if they have an error of their own.
    let links = node.links.iter().filter(|link| node.online || link.error.is_some());
    lines.extend(links.filter_map(|link| Some(format!("{name}: link {}: {}", link.name, link_problem(link)?))));
    lines
}

/// The packet loss at which a link is reported, in thousandths: one heartbeat in a hundred.
const NOTABLE_LOSS_PERMILLE: u32 = 10;

fn link_problem(link: &LinkView) -> Option<String> {
    match (&link.error, &link.state, link.loss_permille) {
        (Some(error), state, _) => Some(format!("{state}, {error}")),
        (None, LinkState::Up, loss) if loss < NOTABLE_LOSS_PERMILLE => None,
        (None, LinkState::Up, loss) => Some(format!("up, {}.{} % packet loss", loss / 10, loss % 10)),
        (None, state, _) => Some(state.to_string()),
    }
}

/// Writes the ping nodes and ping groups, and whether this node reaches them.
pub(super) fn write_ping_nodes(page: &mut Page, status: &Status, filter: StatusFilter) {
    let shown: Vec<_> = status.pings.iter().filter(|ping| filter == StatusFilter::All || !ping.reached).collect();
    if shown.is_empty() {
        return;
    }

    page.push_heading(&format!("Ping Nodes (from {}):", status.local));
    for ping in shown {
        page.push(&format!("  * {}: ", ping.name));
        if ping.reached {
            page.push_line(Tone::Good, "reached");
        } else {
            let last_reply = ping.heard_ms.map(|ms| format!(", last answered {} ago", clock::format_duration_ms(ms)));
            page.push_line(Tone::Bad, &format!("DEAD{}", last_reply.unwrap_or_default()));
        }
    }
}
