//! `hearth node add` and `hearth node remove`: one command on one node makes the same change to `ha.cf` on all nodes.
//!
//! A node that is being removed first shuts down cleanly. Every listed node then checks that it could change and reload
//! its file, and the change is made only if all of them can. This does not change the cluster state, which follows once
//! all files agree. A node that dies in between restarts with the list in its own file, and repeating the command
//! completes the change.

use crate::agreement::message::{NodeListRequest, NodeListResult, PeerMessage};
use crate::agreement::{Agreement, RETRY_INTERVAL};
use crate::cluster::Cluster;
use crate::effects::{Effects, refused};
use crate::{Output, Severity};
use hearth_cib::{ClusterState, MemberState};
use hearth_config::{HeartbeatPath, NodeListChange};
use hearth_control::Reply;
use hearth_types::{Incarnation, NodeName, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// The time that nodes may take to check their files. Names in the files may have to be resolved over the network.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// The time that a node that is being removed may take to stop its resources: as long as operations may take, plus a
/// margin.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(600);

/// The first protocol version in which every daemon supports these commands. An older daemon drops the requests
/// (R-WIRE-6).
const MIN_PROTOCOL_VERSION: u8 = 4;

/// The phase of a `hearth node add` or `hearth node remove` command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum NodeChangePhase {
    /// The node that is being removed stops its resources.
    Leaving,
    /// Every node checks that it could make the change.
    #[serde(rename = "Trying")]
    Validating,
    /// Every node makes the change.
    #[serde(rename = "Doing")]
    Committing,
    /// The files have been changed, and the command waits for the cluster state to adopt the new node list.
    Agreeing,
}

/// A `hearth node add` or `hearth node remove` command that an operator gave on this node.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct NodeListCommand {
    token: u64,
    #[serde(rename = "by")]
    requester: String,
    #[serde(rename = "since")]
    started_at: Timestamp,
    change: NodeListChange,
    phase: NodeChangePhase,
    phase_since: Timestamp,
    #[serde(rename = "said")]
    responses: BTreeMap<NodeName, NodeListResult>,
    #[serde(rename = "asked_at")]
    sent_at: Timestamp,
    /// The incarnation of the node being removed that has shut down.
    #[serde(rename = "left")]
    departed_incarnation: Option<Incarnation>,
}

/// The state of node list changes on this node, both as coordinator and as participant.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct NodeListChanges {
    #[serde(rename = "order")]
    command: Option<NodeListCommand>,
    #[serde(rename = "number")]
    command_number: u64,
    /// The newest request for the local files: its sender, the request, the driver's task id, and the result.
    #[serde(rename = "asked")]
    request: Option<(NodeName, NodeListRequest, u64, Option<NodeListResult>)>,
    #[serde(rename = "tasks")]
    last_task_id: u64,
    /// The tasks to pass to the driver: the id, the change, and whether to commit it.
    #[serde(rename = "wanted")]
    pending_tasks: Vec<(u64, NodeListChange, bool)>,
}

impl NodeListChanges {
    /// Returns true if no change is in progress.
    pub(crate) fn is_idle(&self) -> bool {
        let answered = self.request.as_ref().is_none_or(|(_, _, _, response)| response.is_some());
        self.command.is_none() && answered && self.pending_tasks.is_empty()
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

/// Evaluates the nodes' responses. Returns a reply if the command has failed, and advances to the next phase when all
/// nodes have responded.
fn evaluate_responses(now: Timestamp, command: &mut NodeListCommand, nodes: &[NodeName]) -> Option<Reply> {
    let retry_hint = "fix that, then run the same command again: nodes that already have the change are not affected";
    let failed = command.responses.iter().find_map(|(name, response)| Some((name, response.as_ref().err()?)));
    let commit = command.phase == NodeChangePhase::Committing;
    if let Some((name, error)) = failed {
        return Some(match commit {
            false => refused(format!("{name}: {error}"), Some("nothing was changed"), false),
            true => {
                let reason = format!("{name} still has the old node list, others may have the new one: {error}");
                Reply::Failed { reason, help: Some(retry_hint.to_owned()) }
            }
        });
    }

    let silent: Vec<&str> =
        nodes.iter().filter(|name| !command.responses.contains_key(*name)).map(NodeName::as_str).collect();
    if !silent.is_empty() {
        let reason = format!("{} did not answer within {} s", silent.join(", "), RESPONSE_TIMEOUT.as_secs());
        return (now.since(command.phase_since) >= RESPONSE_TIMEOUT).then(|| match commit {
            false => refused(reason, Some("nothing was changed; see `hearth status`"), false),
            true => Reply::Failed { reason, help: Some(retry_hint.to_owned()) },
        });
    }

    let mut digests = command.responses.iter();
    let first = digests.next()?;
    if let Some((other, _)) = digests.find(|(_, response)| *response != first.1) {
        let reason = format!("ha.cf of {} and of {other} would differ", first.0);
        return Some(refused(
            reason,
            Some("`hearth status` shows what must match; correct that, then try again"),
            false,
        ));
    }

    command.responses.clear();
    command.sent_at = Timestamp::ZERO;
    command.phase_since = now;
    command.phase = if commit { NodeChangePhase::Agreeing } else { NodeChangePhase::Committing };
    None
}

fn wait_for_cluster_state(cluster: &Cluster, now: Timestamp, command: &NodeListCommand) -> Option<Reply> {
    let took_ms = now.since(command.started_at).as_millis() as u64;
    let names: Vec<&str> = cluster.config().cluster.nodes.iter().map(NodeName::as_str).collect();
    match &command.change {
        NodeListChange::Add { node, .. } => {
            let others: Vec<&str> = names.into_iter().filter(|name| *name != node.as_str()).collect();
            let text = format!("{node} has been added to ha.cf on {}.", others.join(", "));
            let files = "copy ha.cf, haresources and authkeys of this node";
            let mut notes = vec![format!("{files} to {node} and start hearthd there; it joins by itself")];
            if others.len() == 2 {
                let both = others.join(" nor ");
                notes.push(format!("until {node} has joined, neither {both} takes over if the other one fails"));
            }
            Some(Reply::Done { text, took_ms, notes })
        }
        NodeListChange::Remove { node, .. } => {
            let state = cluster.cluster_state()?;
            if !state.node_order.contains(node) {
                let text = format!("{node} has been removed; the remaining nodes are {}.", names.join(", "));
                return Some(Reply::Done { text, took_ms, notes: Vec::new() });
            }
            let reason = format!("{node} is removed from ha.cf everywhere, but is still a member");
            let help = Some("see the notes of `hearth status`".to_owned());
            (now.since(command.phase_since) >= RESPONSE_TIMEOUT).then_some(Reply::Failed { reason, help })
        }
    }
}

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
        if matches!(command.change, NodeListChange::Add { .. }) || now.since(command.phase_since) >= settle {
            command.phase = NodeChangePhase::Validating;
            command.phase_since = now;
            command.sent_at = Timestamp::ZERO;
        }
        return None;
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
        command.phase_since = now;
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
    /// Records a node's response for the command that is in progress on this node.
    pub(crate) fn handle_response(&mut self, from: &NodeName, number: u64, commit: bool, response: NodeListResult) {
        let current = self.command_number;
        let Some(command) = self.command.as_mut().filter(|_| number == current) else { return };
        if commit == (command.phase == NodeChangePhase::Committing)
            && command.phase <= NodeChangePhase::Committing
            && command.phase != NodeChangePhase::Leaving
        {
            command.responses.insert(from.clone(), response);
        }
    }

    /// Returns the time at which the command in progress needs to be evaluated again. Heartbeats also trigger an
    /// evaluation.
    pub(crate) fn next_deadline(&self, cluster: &Cluster) -> Option<Timestamp> {
        let command = self.command.as_ref()?;
        Some(command.sent_at.max(command.phase_since) + RETRY_INTERVAL).filter(|at| *at > cluster.last_wake_at())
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

        self.command_number += 1;
        self.command = Some(NodeListCommand {
            token,
            requester: requester.to_owned(),
            started_at: now,
            change,
            phase: NodeChangePhase::Leaving,
            phase_since: now,
            responses: BTreeMap::new(),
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

        let is_involved =
            |name: &&NodeName| is_remaining_peer(name) || (*name == change.node() && cluster.members().is_alive(name));
        let newest_version =
            |name: &NodeName| Some(cluster.members().peer(name)?.last_heartbeat.as_ref()?.supported_versions.1);
        let outdated = |name: &NodeName| {
            newest_version(name).filter(|newest| *newest < MIN_PROTOCOL_VERSION).map(|newest| (name.clone(), newest))
        };
        if let Some((name, newest)) = state.node_order.iter().filter(is_involved).find_map(outdated) {
            let reason = format!("hearthd on {name} is too old for this command (protocol version {newest})");
            let help =
                format!("upgrade hearthd on {name}, or change ha.cf on every node and run `hearth reload` there");
            return Err(refused(reason, Some(&help), false));
        }

        Ok(match change {
            NodeListChange::Remove { node, .. } => {
                NodeListChange::Remove { addresses: cluster.removed_node_addresses(&new), node }
            }
            add @ NodeListChange::Add { .. } => add,
        })
    }

    /// Handles a request from this or another node to check or change the local files. A repeated request receives the
    /// same response.
    pub(crate) fn handle_request(
        &mut self,
        cluster: &Cluster,
        agreement: &mut Agreement,
        from: &NodeName,
        request: NodeListRequest,
    ) {
        let previous = self.request.as_ref().filter(|(sender, previous, _, _)| (sender, previous) == (from, &request));
        if let Some(response) = previous.map(|(_, _, _, response)| response.clone()) {
            if let Some(response) = response {
                self.send_response(cluster, agreement, from, request, response);
            }
            return;
        }

        self.last_task_id += 1;
        let (id, mut change, commit) = (self.last_task_id, request.change.clone(), request.commit);
        if let NodeListChange::Remove { node, addresses } = &mut change {
            // Keep the `ucast` lines for addresses that, as far as this node knows, belong to a remaining node.
            let others = cluster.config().cluster.nodes.iter().filter(|name| *name != node);
            let in_use: Vec<IpAddr> = others.flat_map(|name| cluster.addresses_of(name)).collect();
            addresses.retain(|address| !in_use.contains(address));
        }

        self.request = Some((from.clone(), request, id, None));
        self.pending_tasks.push((id, change, commit));
    }

    /// Handles the driver's result of checking or changing the files.
    pub(crate) fn handle_task_result(
        &mut self,
        cluster: &Cluster,
        agreement: &mut Agreement,
        id: u64,
        result: NodeListResult,
    ) {
        let Some((from, request, task, response)) = self.request.as_mut() else { return };
        if *task != id {
            return;
        }
        *response = Some(result.clone());
        let (from, request) = (from.clone(), request.clone());
        self.send_response(cluster, agreement, &from, request, result);
    }

    fn send_response(
        &mut self,
        cluster: &Cluster,
        agreement: &mut Agreement,
        from: &NodeName,
        request: NodeListRequest,
        response: NodeListResult,
    ) {
        if *from == *cluster.local() {
            return self.handle_response(from, request.number, request.commit, response);
        }
        agreement.send_to(
            cluster,
            from,
            &PeerMessage::ListResponse {
                incarnation: request.incarnation,
                number: request.number,
                commit: request.commit,
                result: response,
            },
        );
    }

    /// Advances the command that is in progress on this node.
    pub(crate) fn advance_command(
        &mut self,
        cluster: &Cluster,
        agreement: &mut Agreement,
        fx: &mut Effects,
        now: Timestamp,
    ) {
        if let Some(mut command) = self.command.take() {
            let reply = loop {
                let before = command.phase;
                let reply = match command.phase {
                    NodeChangePhase::Leaving => wait_for_leave(agreement, cluster, now, &mut command),
                    NodeChangePhase::Validating | NodeChangePhase::Committing => {
                        self.query_all_nodes(cluster, agreement, now, &mut command)
                    }
                    NodeChangePhase::Agreeing => wait_for_cluster_state(cluster, now, &command),
                };
                if reply.is_some() || command.phase == before {
                    break reply;
                }
            };
            match reply {
                Some(reply) => fx.reply(command.token, reply, false),
                None => self.command = Some(command),
            }
        }

        let pending_tasks = std::mem::take(&mut self.pending_tasks);
        fx.out.extend(pending_tasks.into_iter().map(|(id, change, commit)| Output::ChangeNodeList {
            id,
            change,
            commit,
        }));
    }

    fn query_all_nodes(
        &mut self,
        cluster: &Cluster,
        agreement: &mut Agreement,
        now: Timestamp,
        command: &mut NodeListCommand,
    ) -> Option<Reply> {
        let names = command.change.applied_to(&cluster.config().cluster.nodes);
        let agreed = cluster.cluster_state().map(|state| state.node_order.clone()).unwrap_or_default();
        let nodes: Vec<NodeName> = names.into_iter().filter(|name| agreed.contains(name)).collect();

        let commit = command.phase == NodeChangePhase::Committing;
        if let Some(reply) = evaluate_responses(now, command, &nodes) {
            return Some(reply);
        }
        if commit != (command.phase == NodeChangePhase::Committing) {
            // All nodes have responded, so the next phase begins at once.
            return None;
        }

        if now.since(command.sent_at) < RETRY_INTERVAL && command.sent_at > Timestamp::ZERO {
            return None;
        }
        command.sent_at = now;
        let request = NodeListRequest {
            incarnation: cluster.incarnation(),
            number: self.command_number,
            change: command.change.clone(),
            commit,
        };
        for name in nodes.iter().filter(|name| !command.responses.contains_key(*name)) {
            if *name == *cluster.local() {
                self.handle_request(cluster, agreement, name, request.clone());
            } else {
                agreement.send_to(cluster, name, &PeerMessage::ListRequest(request.clone()));
            }
        }
        None
    }
}

/// Parses the arguments of `hearth node add`.
pub(crate) fn parse_node_addition(node: &str, ucast: &[(String, String)]) -> Result<NodeListChange, Reply> {
    let address = |(interface, address): &(String, String)| {
        let refusal = |_| refused(format!("`{address}` is not an IP address"), None, false);
        let parsed = address.parse::<IpAddr>().map_err(refusal)?;
        Ok((interface.clone(), parsed))
    };
    let ucast = ucast.iter().map(address).collect::<Result<Vec<_>, Reply>>()?;
    Ok(NodeListChange::Add { node: NodeName::new(node), ucast })
}
