//! Formats the history and the current state of a simulation for failure reports.

use crate::site::Site;
use hearth_controller::Severity;
use hearth_types::Timestamp;
use std::fmt::Write as _;

/// Returns the acts and the nodes' events since `from`, in order of real time. Debug events are included only on
/// request.
pub fn format_events(site: &Site, from: Timestamp, include_debug: bool) -> String {
    let mut lines: Vec<(Timestamp, usize, String)> = Vec::new();
    for (at, text) in site.timeline.iter().filter(|(at, _)| *at >= from) {
        lines.push((*at, 0, format!("==== {text}")));
    }
    for (node, host) in site.hosts.iter().enumerate() {
        for logged in host.events.iter().filter(|logged| logged.at >= from) {
            if include_debug || logged.event.severity > Severity::Debug {
                lines.push((logged.at, node + 1, format!("{}: {}", site.name(node), logged.event.text)));
            }
        }
    }

    lines.sort_by_key(|(at, node, _)| (*at, *node));
    lines.iter().map(|(at, _, line)| format!("{at} {line}\n")).collect()
}

/// Returns the resources that are really running on each node, and the status that each daemon reports.
pub fn format_state(site: &Site) -> String {
    let mut text = String::new();
    for node in site.nodes() {
        let host = &site.hosts[node];
        let services = host.kernel.services.keys().map(String::as_str);
        let running: Vec<&str> = host.kernel.running.keys().map(|id| id.as_str()).chain(services).collect();
        let power = if host.powered { "on" } else { "off" };
        // Writing to a string cannot fail.
        let _ = writeln!(text, "{}: power {power}, really runs: {}", site.name(node), running.join(", "));

        let Some(status) = site.status(node) else { continue };
        let _ = writeln!(text, "   says: {} DC {:?}", status.summary, status.dc);
        for view in &status.nodes {
            let reason = view.reason.as_deref().unwrap_or("");
            let _ = writeln!(text, "   node {} {} {reason}", view.name, view.state);
        }
        for view in &status.groups {
            let _ = writeln!(text, "   group {} {} on {:?}: {}", view.id, view.state, view.node, view.reason);
        }
        for note in &status.notes {
            let _ = writeln!(text, "   {note}");
        }
    }
    text
}
