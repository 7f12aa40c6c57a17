//! `hearth node add` and `hearth node remove`: makes the same change to `ha.cf` on all nodes, without a configuration version.
//!
//! Every listed node checks that it could change and reload its file, and the change is made only if all of them can. A node that
//! dies in between restarts with the list in its own file, and repeating the command completes the change.

use super::{NodeChangePhase, NodeListChanges, NodeListCommand, node_change_reply};
use crate::agreement::message::{NodeListRequest, NodeListResult, PeerMessage};
use crate::agreement::{Agreement, RETRY_INTERVAL};
use crate::cluster::Cluster;
use crate::effects::refused;
use hearth_api::Reply;
use hearth_config::NodeListChange;
use hearth_types::{NodeName, Timestamp};
use std::net::IpAddr;
use std::time::Duration;

/// The time that nodes may take to check their files. Names in the files may have to be resolved over the network.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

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

pub(crate) fn wait_for_cluster_state(cluster: &Cluster, now: Timestamp, command: &NodeListCommand) -> Option<Reply> {
    if let NodeListChange::Remove { node, .. } = &command.change
        && cluster.cluster_state()?.node_order.contains(node)
    {
        let reason = format!("{node} is removed from ha.cf everywhere, but is still a member");
        let help = Some("see the notes of `hearth status`".to_owned());
        return (now.since(command.phase_since) >= RESPONSE_TIMEOUT).then_some(Reply::Failed { reason, help });
    }
    Some(node_change_reply(
        &command.change,
        &cluster.config().cluster.nodes,
        now.since(command.started_at).as_millis() as u64,
    ))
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

    pub(crate) fn query_all_nodes(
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
