//! The handler that `dlm_controld` calls for a node that corosync has lost (`fence_all` in dlm.conf). Once that node is
//! proven to be off, its locks are released and GFS2 continues. Hearth decides which node fences, because the dlm
//! daemons of a pair would otherwise fence each other.

use super::drbd::with_retries;
use super::{EXIT_FAILED, ToolError, ToolResult, fetch_status, find_node_by_name, to_tool_error, usage_error};
use crate::connection::{query, reply_error};
use hearth_api::{NodeView, Reply, Request, Status};
use std::io::Read;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// The interval between status queries.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long to wait for the result of a fence command. The daemon enforces the timeouts of the devices, which may be long.
const FENCE_TIMEOUT: Duration = Duration::from_secs(86_400);
/// The maximum delay, in milliseconds, by which corosync may detect a node loss later than Hearth. A node is assumed
/// not to fail twice within this period.
const COROSYNC_LAG_MS: u64 = 60_000;
/// The resolution of dlm's timestamps, which are whole seconds.
const DLM_TIME_RESOLUTION_MS: u64 = 1000;

/// The next step for a node that dlm wants fenced.
#[derive(Debug, PartialEq)]
enum FenceDecision {
    /// The node has already been fenced, so dlm may release its locks.
    Fenced,
    /// Hearth is about to declare the node dead and fence it, or another node will request the fencing.
    Wait,
    /// Hearth sees no reason to fence the node, so this handler must request it.
    RequestFence,
}

/// Reads dlm's request from stdin, and returns once the lost node has been fenced.
pub(super) fn run_fence_handler(socket: &Path) -> ToolResult {
    let mut input = String::new();
    std::io::stdin()
        .read_to_string(&mut input)
        .map_err(|error| ToolError::new(format!("standard input: {error}"), EXIT_FAILED))?;
    let number_field =
        |name: &str| input.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('=')?.parse().ok());
    let (id, lost_s): (u64, u64) = number_field("node").zip(number_field("fail_time")).ok_or_else(|| {
        usage_error(
            "this command is meant for `fence_all` in dlm.conf; it needs node=ID and fail_time=SECONDS on standard input"
                .to_owned(),
        )
    })?;

    let name = corosync_name(id)?;
    loop {
        let status = with_retries(Duration::MAX, || fetch_status(socket))?;
        let node = find_node_by_name(&status, &name).filter(|node| !node.local);
        let node = node.ok_or_else(|| ToolError::new(format!("{name} is not a peer of this node"), EXIT_FAILED))?;
        match decide_fencing(&status, node, lost_s * DLM_TIME_RESOLUTION_MS) {
            FenceDecision::Fenced => return Ok(String::new()),
            FenceDecision::Wait => std::thread::sleep(POLL_INTERVAL),
            FenceDecision::RequestFence => return request_fence(socket, node.name.clone()),
        }
    }
}

fn request_fence(socket: &Path, node: String) -> ToolResult {
    match query(socket, &Request::Fence { node }, FENCE_TIMEOUT).map_err(|error| to_tool_error(&error))? {
        Reply::Done { .. } => Ok(String::new()),
        Reply::Refused { reason, .. } | Reply::Failed { reason, .. } => Err(ToolError::new(reason, EXIT_FAILED)),
        other => Err(to_tool_error(&reply_error(&other))),
    }
}

fn corosync_name(id: u64) -> Result<String, ToolError> {
    let output = Command::new("corosync-cmapctl").arg("nodelist.node.").output();
    let output = output.map_err(|error| ToolError::new(format!("corosync-cmapctl: {error}"), EXIT_FAILED))?;
    find_node_name(&String::from_utf8_lossy(&output.stdout), id).ok_or_else(|| {
        ToolError::new(format!("corosync.conf has no `name` for the node with `nodeid: {id}`"), EXIT_FAILED)
    })
}

/// Returns the name of the node with this id from the output of `corosync-cmapctl`, which has lines such as
/// `nodelist.node.0.nodeid (u32) = 1`.
fn find_node_name(nodes: &str, id: u64) -> Option<String> {
    let values = || {
        nodes.lines().filter_map(|line| {
            let (key, value) = line.split_once(" = ")?;
            key.split(' ').next()?.rsplit_once('.').map(|(node, field)| (node, field, value))
        })
    };
    let (node, ..) = values().find(|(_, field, value)| *field == "nodeid" && value.parse() == Ok(id))?;
    values().find(|(prefix, field, _)| *prefix == node && *field == "name").map(|(.., name)| name.to_owned())
}

/// Decides what to do about a node that corosync lost at the wall time `lost_ms`.
fn decide_fencing(status: &Status, node: &NodeView, lost_ms: u64) -> FenceDecision {
    let to_wall_ms = |ago_ms: u64| status.wall_ms.saturating_sub(ago_ms);
    let last_heartbeat_ms = node.heard_ms.map(to_wall_ms);

    let history = status.fencing.iter().flat_map(|fencing| &fencing.history);
    let fenced_ms =
        history.filter(|entry| entry.fenced && entry.node == node.name).map(|entry| to_wall_ms(entry.ago_ms)).max();
    let is_fenced = fenced_ms.is_some_and(|fenced_ms| {
        let is_after_loss = fenced_ms >= lost_ms;
        let is_within_lag = fenced_ms.saturating_add(COROSYNC_LAG_MS) >= lost_ms;
        let is_silent_since = last_heartbeat_ms.is_none_or(|last_heartbeat_ms| last_heartbeat_ms < fenced_ms);
        is_after_loss || (is_within_lag && is_silent_since)
    });
    if is_fenced {
        return FenceDecision::Fenced;
    }

    // A fence command is carried out without a fencing delay, and dlm asks each node of a pair to fence the other. In a
    // pair, therefore, only the DC may send it.
    let may_request = status.nodes.len() > 2 || status.dc.as_ref() == Some(&status.local);
    let is_lost_only_to_corosync =
        last_heartbeat_ms.is_some_and(|last_heartbeat_ms| last_heartbeat_ms > lost_ms + DLM_TIME_RESOLUTION_MS);
    let may_run = status.resources.iter().any(|resource| resource.may_be_active.contains(&node.name));
    let is_fencing =
        status.nodes.len() == 2 && status.fencing.as_ref().is_some_and(|fencing| !fencing.in_progress.is_empty());
    let hearth_decides = !is_lost_only_to_corosync && (node.online || node.unclean || may_run || is_fencing);
    if may_request && !hearth_decides { FenceDecision::RequestFence } else { FenceDecision::Wait }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_name_by_corosync_node_id() {
        let nodes = "nodelist.node.0.name (str) = a\nnodelist.node.0.nodeid (u32) = 12\nnodelist.node.1.name (str) = b\n\
            nodelist.node.1.nodeid (u32) = 1\nnodelist.node.2.nodeid (u32) = 2\n";
        assert_eq!(find_node_name(nodes, 1).as_deref(), Some("b"));
        assert_eq!(find_node_name(nodes, 12).as_deref(), Some("a"));
        assert_eq!((find_node_name(nodes, 2), find_node_name(nodes, 0)), (None, None));
    }
}
