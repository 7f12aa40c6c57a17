//! Node List and Ping Nodes.

use super::Part;
use crate::clock;
use crate::page::{Page, Tone};
use hearth_control::{LinkState, LinkView, NodeState, NodeView, Status};

/// Nodes that are not as they should be one by one, then `Online` and `OFFLINE` as lists, then what is wrong with them.
pub(crate) fn list(page: &mut Page, status: &Status, part: Part) {
    let single: Vec<_> = status.nodes.iter().filter_map(|node| Some((node, apart(node)?))).collect();
    let of = |online: bool| -> Vec<&str> {
        let plain = status.nodes.iter().filter(|node| node.online == online && apart(node).is_none());
        plain.map(|node| node.name.as_str()).collect()
    };
    let (online, offline) = (of(true), of(false));
    let details: Vec<_> = status.nodes.iter().flat_map(details).collect();
    if part == Part::Failed && single.is_empty() && offline.is_empty() && details.is_empty() {
        return;
    }
    page.heading("Node List:");
    for (node, (tone, words)) in single {
        page.put(&format!("  * Node {}: ", node.name)).line(tone, &words);
    }
    if !online.is_empty() && part == Part::All {
        page.put("  * Online: [ ").tone(Tone::Good, &online.join(" ")).put(" ]").end();
    }
    if !offline.is_empty() {
        page.put("  * OFFLINE: [ ").tone(Tone::Bad, &offline.join(" ")).put(" ]").end();
    }
    for line in details {
        page.line(Tone::Warn, &format!("    * {line}"));
    }
}

/// How a node is shown that belongs into neither list.
fn apart(node: &NodeView) -> Option<(Tone, String)> {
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

/// What is wrong with a node, a line each.
fn details(node: &NodeView) -> Vec<String> {
    let mut lines = Vec::new();
    let name = &node.name;
    if let Some(reason) = &node.reason {
        lines.push(format!("{name}: {reason}"));
    }
    if let (false, Some(heard)) = (node.online, node.heard_ms) {
        lines.push(format!("{name}: last heartbeat {} ago", clock::span_ms(heard)));
    }
    if !node.unservable.is_empty() {
        lines.push(format!(
            "{name}: cannot serve {}: its interface has no link (check the cable and the switch port)",
            node.unservable.join(", ")
        ));
    }
    if !node.lacks.is_empty() {
        lines.push(format!(
            "{name}: {} is not installed, so groups that need it cannot run there",
            node.lacks.join(", ")
        ));
    }
    if let Some((reached, of)) = node.pings
        && reached < of
    {
        lines.push(format!("{name}: reaches {reached} of {of} ping nodes"));
    }
    // Of a node that is gone every link is dead: that is said already.
    let links = node.links.iter().filter(|link| node.online || link.trouble.is_some());
    lines.extend(links.filter_map(|link| Some(format!("{name}: link {}: {}", link.name, link_trouble(link)?))));
    lines
}

/// Loss from which a link is worth a line, in thousandths: a heartbeat in a hundred.
const NOTABLE_LOSS: u32 = 10;

fn link_trouble(link: &LinkView) -> Option<String> {
    match (&link.trouble, &link.state, link.loss_permille) {
        (Some(trouble), state, _) => Some(format!("{state}, {trouble}")),
        (None, LinkState::Up, loss) if loss < NOTABLE_LOSS => None,
        (None, LinkState::Up, loss) => Some(format!("up, {}.{} % packet loss", loss / 10, loss % 10)),
        (None, state, _) => Some(state.to_string()),
    }
}

/// Ping nodes and groups, as this node reaches them.
pub(crate) fn pings(page: &mut Page, status: &Status, part: Part) {
    let shown: Vec<_> = status.pings.iter().filter(|ping| part == Part::All || !ping.reached).collect();
    if shown.is_empty() {
        return;
    }
    page.heading(&format!("Ping Nodes (from {}):", status.local));
    for ping in shown {
        page.put(&format!("  * {}: ", ping.name));
        if ping.reached {
            page.line(Tone::Good, "reached");
        } else {
            let heard = ping.heard_ms.map(|ms| format!(", last answered {} ago", clock::span_ms(ms)));
            page.line(Tone::Bad, &format!("DEAD{}", heard.unwrap_or_default()));
        }
    }
}
