//! Renders a card for each node, with the heartbeat paths from the local node.

use crate::diagram::cluster_diagram;
use crate::html::{Html, tone_class};
use hearth_api::{NodeState, NodeView, RunState, Status};
use hearth_display::Tone;
use hearth_display::clock::format_duration_ms;
use hearth_display::labels::{link_label, node_label};
use hearth_display::status::format_count;

/// Returns the section with all nodes.
pub(super) fn nodes_section(status: &Status) -> Html {
    let mut html = Html::default();
    html.raw("<section id=nodes aria-labelledby=nodes-title><h2 id=nodes-title>Nodes</h2>")
        .fragment(&cluster_diagram(status))
        .raw("<ul class=cards>");
    for node in &status.nodes {
        html.fragment(&node_card(status, node));
    }
    html.raw("</ul></section>");
    html
}

fn node_card(status: &Status, node: &NodeView) -> Html {
    let mut html = Html::default();
    let (tone, state) = node_label(status, node);
    html.raw("<li class=").raw(tone_class(tone)).raw("><div class=title><h3>").text(&node.name);
    html.raw("</h3><p class=state>").text(state).raw("</p></div><p class=note>");

    let running = status
        .groups
        .iter()
        .filter(|group| group.state == RunState::Started && group.node.as_ref() == Some(&node.name));
    let silence_ms = node.heard_ms.filter(|_| node.state == NodeState::Dead);
    match (silence_ms, running.count()) {
        (Some(ago_ms), _) => html.raw("Last heartbeat ").text(format_duration_ms(ago_ms)).raw(" ago"),
        (None, 0) => html.raw("Running no groups"),
        (None, count) => html.raw("Running ").text(format_count(count, "group")),
    };
    html.raw(if node.local { " &middot; serves this page</p>" } else { "</p>" });

    if let Some(reason) = &node.reason {
        html.raw("<p class=note>").text(reason).raw("</p>");
    }

    for (_, reason) in status.node_facts(&node.name).filter(|(fact, _)| fact.unready_group().is_some()) {
        html.raw("<p class=note>").text(reason).raw("</p>");
    }

    html.raw("<ul class=rows aria-label=\"Heartbeat paths\">");
    // The local node lists its interfaces, which matter only when one has failed.
    for link in node.links.iter().filter(|link| !node.local || link_label(status, node, link).0 != Tone::Good) {
        let (tone, state) = link_label(status, node, link);
        html.raw("<li class=").raw(tone_class(tone)).raw("><span>").text(&link.name);
        html.raw("</span> <span class=state>").text(state).raw("</span></li>");
    }
    html.raw("</ul></li>");
    html
}
