//! Draws the nodes, their groups and their heartbeat paths as one SVG picture.
//!
//! Each heartbeat path is a horizontal line to which every node has a cable. A fault is drawn on the cable of the node that has it.

use crate::html::{Html, tone_class};
use hearth_api::{GroupView, LinkState, NodeView, Status};
use hearth_display::Tone;
use hearth_display::labels::{group_label, is_unplugged, node_label};

/// The most nodes that stay readable. Those with a fault are chosen first.
const MAX_NODES: usize = 4;
const MAX_LINE_CHARS: usize = 27;
/// The width of the column with the names of the paths.
const LABEL_WIDTH: i32 = 110;
const NODE_WIDTH: i32 = 200;
const NODE_HEIGHT: i32 = 54;
const GAP: i32 = 20;

/// Returns the picture, with a text alternative that states the same facts.
pub(super) fn cluster_diagram(status: &Status) -> Html {
    let mut nodes: Vec<&NodeView> = status.nodes.iter().collect();
    nodes.sort_by_key(|node| (!node.local, node_label(status, node).0 == Tone::Good));
    nodes.truncate(MAX_NODES);
    nodes.sort_by_key(|node| &node.name);
    let peer = nodes.iter().filter(|node| !node.local).max_by_key(|node| node.links.len());
    let paths: Vec<&str> = peer.iter().flat_map(|node| &node.links).map(|link| link.name.as_str()).collect();
    let width = LABEL_WIDTH + nodes.len() as i32 * (NODE_WIDTH + GAP) - GAP + 1;
    let path_y = |index: i32| NODE_HEIGHT + GAP * (index + 1);

    let (mut shapes, mut description) = (Html::default(), Vec::new());
    for (index, path) in (0..).zip(&paths) {
        draw_text(&mut shapes, "name", (0, path_y(index) + 4), &shorten(path, 16));
        shapes
            .raw("<path class=idle d=\"M")
            .number(LABEL_WIDTH)
            .raw(" ")
            .number(path_y(index))
            .raw("H")
            .number(width)
            .raw("\"/>");
    }
    for (column, node) in (0..).zip(&nodes) {
        let left = LABEL_WIDTH + column * (NODE_WIDTH + GAP);
        shapes.raw("<g data-node=\"").text(&node.name).raw("\">");
        description.push(draw_node(&mut shapes, status, node, left));
        for (index, path) in (0..).zip(&paths) {
            let tone = cable_tone(status, node, path);
            draw_cable(&mut shapes, tone, left + NODE_WIDTH * (index + 1) / (paths.len() as i32 + 1), path_y(index));
            description.extend((tone == Tone::Bad).then(|| format!("{} is cut off from {path}.", node.name)));
        }
        shapes.raw("</g>");
    }
    if nodes.len() < status.nodes.len() {
        let count = format!("{} of {} nodes", nodes.len(), status.nodes.len());
        draw_text(&mut shapes, "name", (0, GAP), &count);
        description.push(format!("{count} are shown."));
    }

    let mut html = Html::default();
    html.raw("<svg id=diagram role=img aria-label=\"").text(description.join(" ")).raw("\" width=").number(width);
    html.raw(" viewBox=\"0 0 ").number(width).raw(" ").number(path_y(paths.len() as i32) - GAP / 2).raw("\">");
    html.fragment(&shapes).raw("</svg>");
    html
}

/// Draws the box of a node, and returns the sentence that describes it.
fn draw_node(html: &mut Html, status: &Status, node: &NodeView, left: i32) -> String {
    let (tone, state) = node_label(status, node);
    let name_of = |group: &GroupView| match group_label(status, group) {
        (Tone::Good, _) => group.label().to_owned(),
        (_, state) => format!("{} ({state})", group.label()),
    };
    let owned = status.groups.iter().filter(|group| group.node.as_ref() == Some(&node.name));
    let groups = match owned.map(name_of).collect::<Vec<_>>() {
        names if names.is_empty() => "no groups".to_owned(),
        names if names.len() > 3 => format!("{} groups", names.len()),
        names => names.join(", "),
    };

    html.raw("<g class=")
        .raw(tone_class(tone))
        .raw("><rect rx=6 y=1 x=")
        .number(left)
        .raw(" width=")
        .number(NODE_WIDTH);
    html.raw(" height=").number(NODE_HEIGHT - 1).raw(" />");
    for (class, y, text) in [("node", 17, &node.name), ("state", 32, &state), ("groups", 47, &groups)] {
        draw_text(html, class, (left + 10, y), &shorten(text, MAX_LINE_CHARS));
    }
    html.raw("</g>");
    format!("{}: {state}; {groups}.", node.name)
}

/// Returns the state of a node's cable. While the local cable is unplugged, the others are unknown.
fn cable_tone(status: &Status, node: &NodeView, path: &str) -> Tone {
    let is_up = |node: &NodeView| node.links.iter().any(|link| link.name == path && link.state == LinkState::Up);
    let is_heard = if node.local { status.nodes.iter().any(|peer| !peer.local && is_up(peer)) } else { is_up(node) };
    match is_heard {
        true => Tone::Good,
        false if node.local == is_unplugged(status, path) && !node.shut_down => Tone::Bad,
        false => Tone::Dim,
    }
}

/// Draws a cable from a node down to its path. A broken one ends in a cross.
fn draw_cable(html: &mut Html, tone: Tone, x: i32, y: i32) {
    html.raw("<path class=\"cable ")
        .raw(tone_class(tone))
        .raw("\" d=\"M")
        .number(x)
        .raw(" ")
        .number(NODE_HEIGHT)
        .raw("V");
    match tone {
        Tone::Bad => html.number(y - 14).raw("m-4 2l8 8m0-8l-8 8"),
        _ => html.number(y).raw("m-2-2h4v4h-4z"),
    };
    html.raw("\"/>");
}

fn draw_text(html: &mut Html, class: &'static str, (x, y): (i32, i32), text: &str) {
    html.raw("<text class=").raw(class).raw(" x=").number(x).raw(" y=").number(y).raw(">").text(text).raw("</text>");
}

fn shorten(text: &str, max_chars: usize) -> String {
    match text.chars().count() > max_chars {
        true => text.chars().take(max_chars - 1).chain(['…']).collect(),
        false => text.to_owned(),
    }
}
