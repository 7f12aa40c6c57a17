//! The controller's part of `hearth node add` and `hearth node remove`: it validates the change, and shuts down a node that is
//! being removed. The files are changed afterwards, and the cluster state follows once all of them agree.

use crate::Severity;
use crate::agreement::message::PeerMessage;
use crate::agreement::{Agreement, RETRY_INTERVAL};
use crate::cluster::Cluster;
use crate::context::Context;
use crate::effects::{Effects, refused};
use hearth_api::{Reply, Request};
use hearth_cib::{ClusterState, MemberState};
use hearth_config::{HeartbeatPath, NodeListChange};
use hearth_types::{Incarnation, NodeName, Timestamp};
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use std::time::Duration;

/// The time that a node that is being removed may take to stop its resources: as long as operations may take, plus a
/// margin.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(600);

/// A `hearth node add` or `hearth node remove` command that an operator gave on this node.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct NodeListCommand {
    token: u64,
    requester: String,
    started_at: Timestamp,
    change: NodeListChange,
    /// The last time at which the node that is being removed was alive and could not be removed yet.
    last_busy_at: Timestamp,
    /// The time of the last request to leave.
    sent_at: Timestamp,
    /// The incarnation of the node being removed that has shut down.
    departed_incarnation: Option<Incarnation>,
}

/// The change of the node list that this node is preparing, if any.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct NodeListChanges {
    command: Option<NodeListCommand>,
}

impl NodeListChanges {
    /// Returns true if no change is in progress.
    pub(crate) fn is_idle(&self) -> bool {
        self.command.is_none()
    }
}

/// Returns the reply to adding a node that every `ha.cf` already lists. Returns `None` for a partial change, which the
/// command should complete.
pub(crate) fn reply_if_already_listed(cluster: &Cluster, change: &NodeListChange) -> Option<Reply> {
    let NodeListChange::Add { node, ucast } = change else { return None };
    let agreed = cluster.cluster_state().is_some_and(|state| state.node_order.contains(node));
    let paths = &cluster.config().cluster.heartbeat_paths;
    let has_path = |(interface, address): &(String, IpAddr)| {
        let interface = cluster.config().addressing.interface_names.local_name(interface);
        paths.iter().any(|path| {
            matches!(path, HeartbeatPath::Ucast { interface: path_interface, peer, .. } if path_interface == interface && peer == address)
        })
    };
    if !agreed || !cluster.config().cluster.nodes.contains(node) || !ucast.iter().all(has_path) {
        return None;
    }

    let is_online = *node == *cluster.local() || cluster.members().is_alive(node);
    let status = if is_online { "and is online" } else { "but offline: start hearthd on it" };
    let text = format!("Nothing to do: {node} is already a node of this cluster, {status}.");
    Some(Reply::Done { text, took_ms: 0, notes: Vec::new() })
}

/// Returns the reply to a completed change, after which ha.cf lists `nodes`.
pub fn node_change_reply(change: &NodeListChange, nodes: &[NodeName], took_ms: u64) -> Reply {
    let names: Vec<&str> = nodes.iter().map(NodeName::as_str).collect();
    match change {
        NodeListChange::Add { node, .. } => {
            let others: Vec<&str> = names.into_iter().filter(|name| *name != node.as_str()).collect();
            let text = format!("{node} has been added to ha.cf on {}.", others.join(", "));
            let files = "copy ha.cf, haresources and authkeys of this node";
            let mut notes = vec![format!("{files} to {node} and start hearthd there; it joins by itself")];
            if others.len() == 2 {
                let both = others.join(" nor ");
                notes.push(format!("until {node} has joined, neither {both} takes over if the other one fails"));
            }
            Reply::Done { text, took_ms, notes }
        }
        NodeListChange::Remove { node, .. } => {
            let text = format!("{node} has been removed; the remaining nodes are {}.", names.join(", "));
            Reply::Done { text, took_ms, notes: Vec::new() }
        }
    }
}

/// Returns the reply to the driver, or `None` while a node that is being removed is still leaving.
fn wait_for_leave(
    agreement: &mut Agreement,
    cluster: &Cluster,
    now: Timestamp,
    command: &mut NodeListCommand,
) -> Option<Reply> {
    let node = command.change.node().clone();
    let objection = cluster.cluster_state().and_then(|state| cluster.removal_refusal_reason(state, &node));
    if matches!(command.change, NodeListChange::Add { .. }) || objection.is_none() {
        // Wait for half a deadtime, so that every node has noticed that the removed node is gone.
        let settle = cluster.config().cluster.timing.deadtime / 2;
        let is_ready =
            matches!(command.change, NodeListChange::Add { .. }) || now.since(command.last_busy_at) >= settle;
        return is_ready
            .then(|| Reply::NodesPrepared { json: serde_json::to_string(&command.change).unwrap_or_default() });
    }

    if now.since(command.started_at) >= LEAVE_TIMEOUT {
        let reason = format!("{node} has not stopped within {} s", LEAVE_TIMEOUT.as_secs());
        let help = Some(format!("see `hearth status` there, then run `hearth node remove {node}` again"));
        return Some(Reply::Failed { reason, help });
    }

    let member = cluster.cluster_state().and_then(|state| state.nodes.get(&node));
    let admitted = member.is_some_and(|member| member.member == MemberState::Admitted);
    command.departed_incarnation = member
        .filter(|member| member.member == MemberState::Left)
        .map(|node| node.incarnation)
        .or(command.departed_incarnation);
    if cluster.members().is_alive(&node) {
        let incarnation = cluster.members().peer(&node).and_then(|peer| peer.incarnation);
        if command.departed_incarnation.is_some() && command.departed_incarnation != incarnation {
            // If the request were repeated, the node would leave and return for as long as this command waits.
            let reason = format!("{node} was stopped, but something started it again before it was removed");
            let help = format!(
                "disable hearthd there (`systemctl disable --now hearthd`), then run `hearth node remove {node}` again"
            );
            return Some(Reply::Failed { reason, help: Some(help) });
        }
        command.last_busy_at = now;
        if now.since(command.sent_at) >= RETRY_INTERVAL {
            command.sent_at = now;
            agreement.send_to(cluster, &node, &PeerMessage::Leave { by: command.requester.clone() });
        }
        return None;
    }

    // The node is silent. If it is still a member, the cluster will declare it lost shortly.
    (!admitted).then(|| refused(objection.unwrap_or_default(), None, false))
}

impl NodeListChanges {
    /// Returns the time at which the command in progress needs to be evaluated again. Heartbeats also trigger an
    /// evaluation.
    pub(crate) fn next_deadline(&self, cluster: &Cluster) -> Option<Timestamp> {
        let command = self.command.as_ref()?;
        Some(command.sent_at.max(command.last_busy_at) + RETRY_INTERVAL).filter(|at| *at > cluster.last_wake_at())
    }

    /// Begins a command that was given on this node.
    pub(crate) fn begin_command(
        &mut self,
        fx: &mut Effects,
        now: Timestamp,
        token: u64,
        change: NodeListChange,
        requester: &str,
    ) {
        let text = match &change {
            NodeListChange::Add { node, .. } => format!("Command accepted: add node {node}, requested by {requester}."),
            NodeListChange::Remove { node, .. } => {
                format!("Command accepted: remove node {node}, requested by {requester}.")
            }
        };
        fx.events.record_cause(now, Severity::Info, "ordered", change.node().clone(), text);

        self.command = Some(NodeListCommand {
            token,
            requester: requester.to_owned(),
            started_at: now,
            change,
            last_busy_at: now,
            sent_at: Timestamp::ZERO,
            departed_incarnation: None,
        });
    }

    /// Validates a change. Returns it with the known addresses of a node that is being removed, or returns a refusal.
    pub(crate) fn validate_change(
        &self,
        cluster: &Cluster,
        writable: Result<&ClusterState, Reply>,
        change: NodeListChange,
    ) -> Result<NodeListChange, Reply> {
        let state = writable?;
        if self.command.is_some() {
            let help = "wait until it has finished; `hearth timeline --follow` shows its progress";
            return Err(refused(
                "another change of the node list is in progress on this node".to_owned(),
                Some(help),
                false,
            ));
        }

        let old = &cluster.config().cluster.nodes;
        let new = change.applied_to(old);
        if let NodeListChange::Remove { node, .. } = &change {
            if *node == *cluster.local() {
                return Err(refused(format!("{node} is the local node"), Some("run it on another node"), false));
            }
            if !old.contains(node) && !state.node_order.contains(node) {
                let names: Vec<&str> = old.iter().map(NodeName::as_str).collect();
                return Err(refused(format!("unknown node {node}; the nodes are: {}", names.join(", ")), None, false));
            }
        }
        if let Some(reason) = hearth_config::node_list_refusal(old, &new) {
            return Err(refused(reason, None, false));
        }

        let is_remaining_peer = |name: &&NodeName| new.contains(name) && **name != *cluster.local();
        if let Some(name) =
            state.node_order.iter().filter(is_remaining_peer).find(|name| !cluster.is_live_member(state, name))
        {
            let reason = format!("{name} is offline, so its ha.cf cannot be updated");
            let help = format!("start hearthd on {name}, or run `hearth node remove {name}` first");
            return Err(refused(reason, Some(&help), false));
        }

        Ok(match change {
            NodeListChange::Remove { node, .. } => {
                NodeListChange::Remove { addresses: cluster.removed_node_addresses(&new), node }
            }
            add @ NodeListChange::Add { .. } => add,
        })
    }

    /// Advances the command that is in progress on this node.
    pub(crate) fn advance_command(&mut self, cx: &mut Context<'_>, agreement: &mut Agreement) {
        let Some(command) = &mut self.command else { return };
        if let Some(reply) = wait_for_leave(agreement, cx.cluster, cx.now, command) {
            cx.fx.reply(command.token, reply, false);
            self.command = None;
        }
    }
}

/// Parses the arguments of `hearth node add` or `hearth node remove`.
pub(crate) fn parse_node_change(request: &Request) -> Result<NodeListChange, Reply> {
    let (node, ucast) = match request {
        Request::NodeAdd { node, ucast } => (node, ucast),
        Request::NodeRemove { node } => {
            return Ok(NodeListChange::Remove { node: NodeName::new(node), addresses: Vec::new() });
        }
        _ => return Err(refused("this request does not change the list of nodes".to_owned(), None, false)),
    };
    let address = |(interface, address): &(String, String)| {
        let refusal = |_| refused(format!("`{address}` is not an IP address"), None, false);
        let parsed = address.parse::<IpAddr>().map_err(refusal)?;
        Ok((interface.clone(), parsed))
    };
    let ucast = ucast.iter().map(address).collect::<Result<Vec<_>, Reply>>()?;
    Ok(NodeListChange::Add { node: NodeName::new(node), ucast })
}
