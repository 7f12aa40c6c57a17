//! What `dlm_controld` calls for a machine that corosync has lost (`fence_all` in dlm.conf): locks are free again, and GFS2 goes on,
//! once that machine is provably off. Hearth fences it in its own order: the daemons of a pair would fence each other.

use super::drbd::patiently;
use super::{Answer, FAILED, lost, node_named, status, usage};
use crate::connection::{ask, misplaced};
use hearth_control::{NodeView, Reply, Request, Status};
use std::io::Read;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// Between two looks at what Hearth knows.
const LOOK: Duration = Duration::from_secs(1);
/// How long to wait for the result of a fence command. The daemon enforces the timeouts of the devices, which may be long.
const FENCING: Duration = Duration::from_secs(86_400);
/// corosync may notice a loss so much later than Hearth. No machine dies twice in that time.
const NOTICED_MS: u64 = 60_000;
/// dlm tells whole seconds.
const SECOND_MS: u64 = 1000;

#[derive(Debug, PartialEq)]
enum Way {
    /// The machine was fenced.
    Fenced,
    /// Hearth is about to judge and to fence it, or another node orders that.
    Wait,
    /// To Hearth nothing is wrong with it, so nobody else would fence it.
    Order,
}

pub(super) fn fence(socket: &Path) -> Answer {
    let mut told = String::new();
    std::io::stdin().read_to_string(&mut told).map_err(|error| (format!("standard input: {error}"), FAILED))?;
    let number = |name: &str| told.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('=')?.parse().ok());
    let (id, lost_s): (u64, u64) = number("node").zip(number("fail_time")).ok_or_else(|| {
        usage(
            "this command is meant for `fence_all` in dlm.conf; it needs node=ID and fail_time=SECONDS on standard input"
                .to_owned(),
        )
    })?;
    let name = corosync_name(id)?;
    loop {
        let status = patiently(Duration::MAX, || status(socket))?;
        let node = node_named(&status, &name).filter(|node| !node.local);
        let node = node.ok_or_else(|| (format!("{name} is not a peer of this node"), FAILED))?;
        match way(&status, node, lost_s * SECOND_MS) {
            Way::Fenced => return Ok(String::new()),
            Way::Wait => std::thread::sleep(LOOK),
            Way::Order => return order(socket, node.name.clone()),
        }
    }
}

fn order(socket: &Path, node: String) -> Answer {
    match ask(socket, &Request::Fence { node }, FENCING).map_err(|trouble| lost(&trouble))? {
        Reply::Done { .. } => Ok(String::new()),
        Reply::Refused { reason, .. } | Reply::Failed { reason, .. } => Err((reason, FAILED)),
        other => Err(lost(&misplaced(&other))),
    }
}

fn corosync_name(id: u64) -> Result<String, (String, u8)> {
    let said = Command::new("corosync-cmapctl").arg("nodelist.node.").output();
    let said = said.map_err(|error| (format!("corosync-cmapctl: {error}"), FAILED))?;
    named(&String::from_utf8_lossy(&said.stdout), id)
        .ok_or_else(|| (format!("corosync.conf has no `name` for the node with `nodeid: {id}`"), FAILED))
}

/// Lines such as `nodelist.node.0.nodeid (u32) = 1`.
fn named(nodes: &str, id: u64) -> Option<String> {
    let values = || {
        nodes.lines().filter_map(|line| {
            let (key, value) = line.split_once(" = ")?;
            key.split(' ').next()?.rsplit_once('.').map(|(node, what)| (node, what, value))
        })
    };
    let (node, ..) = values().find(|(_, what, value)| *what == "nodeid" && value.parse() == Ok(id))?;
    values().find(|(of, what, _)| *of == node && *what == "name").map(|(.., name)| name.to_owned())
}

/// What to do about a machine that corosync had lost at a moment.
fn way(status: &Status, node: &NodeView, lost_ms: u64) -> Way {
    let at = |ago_ms: u64| status.wall_ms.saturating_sub(ago_ms);
    let heard = node.heard_ms.map(at);
    let history = status.fencing.iter().flat_map(|fencing| &fencing.history);
    let fenced = history.filter(|past| past.fenced && past.node == node.name).map(|past| at(past.ago_ms)).max();
    let is_fenced = fenced.is_some_and(|fenced| {
        fenced >= lost_ms || (fenced + NOTICED_MS >= lost_ms && heard.is_none_or(|heard| heard < fenced))
    });
    if is_fenced {
        return Way::Fenced;
    }
    // A fence command waits for no turn, and dlm asks both nodes of a pair to fence the other one: only the DC may send it.
    let may_order = status.nodes.len() > 2 || status.dc.as_ref() == Some(&status.local);
    let only_corosync_lost_it = heard.is_some_and(|heard| heard > lost_ms + SECOND_MS);
    let may_run = status.resources.iter().any(|resource| resource.may_be_active.contains(&node.name));
    let is_fencing = status.nodes.len() == 2 && status.fencing.as_ref().is_some_and(|it| !it.under_way.is_empty());
    let hearth_decides = !only_corosync_lost_it && (node.online || node.unclean || may_run || is_fencing);
    if may_order && !hearth_decides { Way::Order } else { Way::Wait }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn corosync_numbers_its_nodes_as_it_likes() {
        let nodes = "nodelist.node.0.name (str) = a\nnodelist.node.0.nodeid (u32) = 12\nnodelist.node.1.name (str) = b\n\
            nodelist.node.1.nodeid (u32) = 1\nnodelist.node.2.nodeid (u32) = 2\n";
        assert_eq!(named(nodes, 1).as_deref(), Some("b"));
        assert_eq!(named(nodes, 12).as_deref(), Some("a"));
        assert_eq!((named(nodes, 2), named(nodes, 0)), (None, None));
    }
}
