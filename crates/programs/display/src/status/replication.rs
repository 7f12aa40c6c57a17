//! The section on replicated resources.

use super::StatusFilter;
use crate::page::{Page, Tone};
use hearth_api::{ReplicaView, Status};
use hearth_types::replication::ServerState;

fn describe(replica: &ReplicaView) -> String {
    let role = match replica.state {
        ServerState::Streaming => "replica",
        ServerState::NeedsRebuild => "needs `hearth rebuild`",
        state => state.as_str(),
    };
    let lag = match replica.lag_bytes.map(|bytes| bytes >> 20) {
        None => String::new(),
        Some(0) => ", lag below 1 MiB".to_owned(),
        Some(mebibytes) => format!(", lag up to {mebibytes} MiB"),
    };
    let problem = replica.problem.as_ref().map(|problem| format!(": {problem}")).unwrap_or_default();
    format!("    * {}: {role}, {}{lag}{problem}", replica.node, if replica.in_sync { "in sync" } else { "NOT in sync" })
}

pub(super) fn write_section(page: &mut Page, status: &Status, filter: StatusFilter) {
    let is_healthy = |replica: &ReplicaView| replica.in_sync && replica.problem.is_none();
    let views = Vec::from_iter(
        status.replication.iter().filter(|view| filter == StatusFilter::All || !view.nodes.iter().all(is_healthy)),
    );
    if !views.is_empty() {
        page.push_heading("Replication:");
    }
    for view in views {
        page.push(&format!("  * {}:", view.group)).end_line();
        for replica in &view.nodes {
            page.push_line(if is_healthy(replica) { Tone::Good } else { Tone::Warn }, &describe(replica));
        }
    }
}
