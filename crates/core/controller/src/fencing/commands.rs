//! Operator commands for unreachable nodes: `hearth fence`, `hearth fence test` and `hearth node confirm-off`.
//!
//! Rule R-PAIR-5: To test a device, an operator may fence a live member that runs nothing. The drill is cancelled if a
//! resource is assigned to that node, because it would then interrupt the service.

use crate::Severity;
use crate::agreement::Agreement;
use crate::cluster::Cluster;
use crate::context::{Context, ContextMut};
use crate::effects::{Effects, refused};
use crate::fencing::{DeviceTest, Fencing};
use crate::lease::Lease;
use crate::requests::{CommandGoal, CommandProposal, Requests};
use hearth_api::Reply;
use hearth_cib::{ClusterState, Entry, MemberState};
use hearth_membership::Liveness;
use hearth_types::{MembershipGeneration, NodeName, ResourceId, Timestamp};
use std::collections::BTreeSet;

/// Resolves `name` to another node of the cluster, or returns a refusal.
fn resolve_peer(cluster: &Cluster, name: &str) -> Result<NodeName, Reply> {
    let node = NodeName::new(name);
    if node == *cluster.local() {
        let help = "run it on another node";
        return Err(refused(format!("{node} is the local node"), Some(help), false));
    }

    // A node that was removed from `ha.cf` can still block a failover through the agreed node list.
    let agreed = cluster.cluster_state().is_some_and(|state| state.nodes.contains_key(&node));
    if !agreed && !cluster.config().cluster.nodes.contains(&node) {
        let names: Vec<&str> = cluster.config().cluster.nodes.iter().map(NodeName::as_str).collect();
        return Err(refused(format!("unknown node {node}; the nodes are: {}", names.join(", ")), None, false));
    }
    Ok(node)
}

/// Returns the node's generation if the cluster state marks it as lost, or as unclean without being a member.
fn lost_generation(cluster: &Cluster, node: &NodeName) -> Option<MembershipGeneration> {
    let node_state = cluster.cluster_state()?.nodes.get(node)?;
    (node_state.member == MemberState::Lost || node_state.is_unclean_before_joining()).then_some(node_state.generation)
}

impl Fencing {
    /// Handles `hearth fence NODE`. The reply is sent when the fence has ended.
    pub(crate) fn request_manual_fence(
        &mut self,
        cx: &mut Context<'_>,
        token: u64,
        node: NodeName,
        requester: &str,
    ) -> Result<(), Reply> {
        let (cluster, now) = (cx.cluster, cx.now);
        if cluster.fence_levels(&node).is_empty() {
            let help = format!("switch {node} off yourself, then run `hearth node confirm-off {node}`");
            let reason = format!("this node has no fence device for {node}");
            return Err(refused(reason, Some(&help), false));
        }
        if let Some(reason) = self.fence_refusal(cluster, &node) {
            let help = format!("start {node}; or switch it off yourself, then run `hearth node confirm-off {node}`");
            let reason = format!("this node may not fence {node}: {reason}");
            return Err(refused(reason, Some(&help), false));
        }

        cx.fx.events.record_cause(
            now,
            Severity::Info,
            "ordered",
            &node,
            format!("Command accepted: fence {node}, requested by {requester}."),
        );
        let generation = lost_generation(cluster, &node).filter(|_| cluster.is_majority_mode());
        self.fence_immediately(cluster, now, &node, generation);
        self.manual_requests.entry(node).or_default().push((token, now));
        Ok(())
    }

    /// Returns true if `node` is the target of a fencing drill, is a member, and runs no resources. Such a node may be
    /// fenced although it is alive.
    pub(crate) fn is_idle_drill(&self, cluster: &Cluster, node: &NodeName) -> bool {
        let idle = |state: &ClusterState| state.is_admitted(node) && state.resources_active_on(node).next().is_none();
        self.drill_targets.contains(node) && self.fences.contains_key(node) && cluster.cluster_state().is_some_and(idle)
    }

    /// Handles `hearth drill --fence NODE` (R-PAIR-5).
    pub(crate) fn start_fence_drill(
        &mut self,
        cx: &mut Context<'_>,
        state: &ClusterState,
        (token, name): (u64, &str),
        requester: &str,
    ) -> Result<(), Reply> {
        let node = resolve_peer(cx.cluster, name)?;
        if !cx.cluster.members().is_alive(&node) || !state.is_admitted(&node) {
            let help = "`hearth status` shows the reason";
            return Err(refused(
                format!("{node} is not an online member, and a drill needs a complete cluster"),
                Some(help),
                false,
            ));
        }
        if let Some(resource) = state.resources_active_on(&node).next() {
            let help = format!("`hearth move --from {node}` moves all groups off that node");
            return Err(refused(format!("{node} is running {resource}"), Some(&help), false));
        }

        self.request_manual_fence(cx, token, node.clone(), &format!("{requester} as a drill"))?;
        self.drill_targets.insert(node);
        Ok(())
    }

    /// Handles `hearth fence test NODE`.
    pub(crate) fn start_device_test(&mut self, cx: &mut Context<'_>, request_token: u64, name: &str) {
        let (cluster, now) = (cx.cluster, cx.now);
        let node = match resolve_peer(cluster, name) {
            Ok(node) => node,
            Err(reply) => return cx.fx.reply(request_token, reply, false),
        };

        let pending_devices = cluster.fence_levels(&node).into_iter().flatten().collect();
        if cluster.fence_levels(&node).is_empty() {
            let help = format!("add a line to ha.cf: stonith_host * TYPE ... pcmk_host_list={node}");
            let reason = format!("this node has no fence device for {node}");
            return cx.fx.reply(request_token, refused(reason, Some(&help), false), false);
        }

        self.check_devices_now(now, &pending_devices);
        self.device_tests.push(DeviceTest { request_token, node, requested_at: now, pending_devices });
    }

    /// Accepts an operator's confirmation that `node`, which has never joined, is off. Only the DC accepts the
    /// confirmation, because it is the DC's first plan that waits for the node.
    fn confirm_unjoined_node_off(&mut self, cx: &mut Context<'_>, node: NodeName, requester: &str) -> Reply {
        if !cx.cluster.is_dc() {
            let help = "run the command on the node that `hearth status` shows as the current DC";
            return refused(
                format!("at the moment, only the DC can accept a confirmation that {node} is off"),
                Some(help),
                false,
            );
        }

        self.record_confirmation(cx.fx, cx.now, &node, requester);
        Reply::Done {
            text: format!("{node} is confirmed off; services will start without it."),
            took_ms: 0,
            notes: Vec::new(),
        }
    }

    fn device_test_reply(&self, cluster: &Cluster, now: Timestamp, test: &DeviceTest) -> Reply {
        let (mut working, mut failing) = (Vec::new(), Vec::new());
        let devices: BTreeSet<usize> = cluster.fence_levels(&test.node).into_iter().flatten().collect();
        for index in devices {
            let Some(device) = cluster.config().cluster.fencing.devices.get(index) else { continue };
            match self.last_check(index) {
                Some(Ok(response)) => working.push(format!("{}: {response}", device.name)),
                Some(Err(reason)) => failing.push(format!("{}: {reason}", device.name)),
                None => failing.push(format!("{}: no response", device.name)),
            }
        }

        let node = &test.node;
        if failing.is_empty() {
            let text = format!("Every fence device of {node} works: {}.", working.join("; "));
            return Reply::Done { text, took_ms: now.since(test.requested_at).as_millis() as u64, notes: Vec::new() };
        }
        let reason = format!("fencing {node} might fail: {}", failing.join("; "));
        Reply::Failed { reason, help: Some("run the device's program by hand with the same parameters".to_owned()) }
    }
}

/// Resolves `name` to a peer that has been silent for long enough to count as lost, or returns a refusal.
///
/// `is_confirmed_off` is true if an operator knows that the peer is off. Only heartbeats contradict that: signs of life
/// (R-MEM-6) and this node's own links do not matter, and a node without quorum does not wait for `initdead`.
pub(crate) fn resolve_silent_peer(
    lease: &Lease,
    cluster: &Cluster,
    now: Timestamp,
    name: &str,
    is_confirmed_off: bool,
) -> Result<NodeName, Reply> {
    let (node, members) = (resolve_peer(cluster, name)?, cluster.members());
    let liveness = members.peer(&node).map(|peer| peer.liveness);
    let never_seen = liveness == Some(Liveness::NeverSeen);
    // A short local stall postpones the deadline of every peer, even of one that is already dead.
    let needs_only_silence = liveness == Some(Liveness::Dead) || (never_seen && !cluster.has_quorum());
    let silent_at = match is_confirmed_off && needs_only_silence {
        true => members.silent_since(&node) + cluster.config().cluster.timing.deadtime,
        false => members.silence_deadline(&node),
    };
    let lost_at = if is_confirmed_off { silent_at } else { members.lost_at(&node) };
    let try_again = || format!("try again in {} s", lost_at.since(now).as_millis().div_ceil(1000));
    if never_seen && now < silent_at {
        let reason = format!("{node} has sent no heartbeat since this node started, and may still be booting");
        return Err(refused(reason, Some(&try_again()), false));
    }

    if members.is_alive(&node) {
        let help = "to stop it, run `hearth stop` there".to_owned();
        return Err(refused(format!("{node} is not off: it is still sending heartbeats"), Some(&help), false));
    }
    if now < lost_at {
        let reason = format!("{node} is sending no heartbeats, but does not count as lost yet");
        return Err(refused(reason, Some(&format!("{}; `hearth status` shows any signs of life", try_again())), false));
    }

    if !is_confirmed_off && lease.is_cut_off(cluster) {
        let (cause, suspects) = crate::lease::isolation::describe_isolation(cluster);
        let help = format!("check {suspects} first; if {node} is off, run `hearth node confirm-off {node}`");
        let reason = format!("no {cause}, so it cannot tell whether {node} is off");
        return Err(refused(reason, Some(&help), false));
    }
    Ok(node)
}

impl Fencing {
    /// Replies to the requests for a fence, a device test or a confirmation that have finished.
    pub(crate) fn reply_to_operators(&mut self, cx: &mut ContextMut<'_>, agreement: &mut Agreement, lease: &Lease) {
        let elapsed_ms = |since: Timestamp| cx.now.since(since).as_millis() as u64;
        for (node, result) in std::mem::take(&mut self.finished_requests) {
            self.drill_targets.remove(&node);
            let confirmation = "its fence device confirmed a manual fence command".to_owned();
            if result.is_ok() && cx.cluster.is_majority_mode() && lost_generation(cx.cluster, &node).is_some() {
                let entry = self.fenced_entry(cx.cluster, &node, confirmation);
                agreement.submit_entries(cx.cluster, entry.into_iter().collect());
            }
            for (token, since) in self.manual_requests.remove(&node).unwrap_or_default() {
                let reply = match &result {
                    Ok(response) => {
                        let text = format!("{node} was fenced: {response}.");
                        Reply::Done { text, took_ms: elapsed_ms(since), notes: Vec::new() }
                    }
                    Err(reason) => {
                        let help = format!("switch it off yourself, then run `hearth node confirm-off {node}`");
                        Reply::Failed { reason: format!("{node} was not fenced: {reason}"), help: Some(help) }
                    }
                };
                cx.fx.reply(token, reply, false);
            }
        }

        for request in std::mem::take(&mut self.confirmation_requests) {
            let (node, token, since) = &request;
            let may_be_active =
                cx.cluster.cluster_state().is_some_and(|state| state.resources_active_on(node).next().is_some());
            if cx.cluster.is_sole_voter() && lease.confirmed() && !may_be_active {
                let text = format!("{node} is confirmed off; this node continues without it.");
                let warning =
                    "Boot the other nodes only where they can reach this node, or they will start the services too.";
                let notes = cx.cluster.has_three_or_more_nodes().then(|| warning.to_owned()).into_iter().collect();
                let reply = Reply::Done { text, took_ms: elapsed_ms(*since), notes };
                cx.fx.reply(*token, reply, false);
            } else if cx.cluster.has_three_or_more_nodes() && cx.cluster.has_quorum() && lease.confirmed() {
                let reason = "another node has returned, so the cluster has a majority again".to_owned();
                let help = Some(format!("if `hearth status` is still waiting for {node}, repeat the command"));
                cx.fx.reply(*token, Reply::Failed { reason, help }, false);
            } else if self.operator_confirmations.contains_key(node) {
                self.confirmation_requests.push(request);
            } else {
                let reason = format!("{node} is not off: a heartbeat from it has arrived");
                cx.fx.reply(*token, Reply::Failed { reason, help: None }, false);
            }
        }

        for test in std::mem::take(&mut self.device_tests) {
            if test.pending_devices.is_empty() {
                let reply = self.device_test_reply(cx.cluster, cx.now, &test);
                cx.fx.reply(test.request_token, reply, false);
            } else {
                self.device_tests.push(test);
            }
        }
    }

    /// Handles `hearth node confirm-off`, an operator's confirmation that `node` is off.
    ///
    /// Returns `None` if the confirmation must be proposed as a log entry, `Some(Err(_))` with an immediate reply, or
    /// `Some(Ok(()))` if the reply follows later. `overruled` lists the virtual IPs whose probe replies the command has
    /// overruled.
    pub(crate) fn confirm_off(
        &mut self,
        cx: &mut Context<'_>,
        lease: &Lease,
        (token, node): (u64, &NodeName),
        (requester, overruled): (&str, &[ResourceId]),
    ) -> Option<Result<(), Reply>> {
        let (cluster, now) = (cx.cluster, cx.now);
        if self.is_fenceable_unjoined(cluster, node)
            || self.unjoined_with_signs_of_life(cluster).any(|(name, _)| name == *node)
        {
            return Some(Err(self.confirm_unjoined_node_off(cx, node.clone(), requester)));
        }

        let may_be_active =
            cluster.cluster_state().is_some_and(|state| state.resources_active_on(node).next().is_some());
        let can_decide = cluster.is_majority_mode() || (cluster.is_sole_voter() && lease.confirmed());
        if !may_be_active && !lease.blocks_data() && can_decide {
            let addresses = Vec::from_iter(overruled.iter().map(ResourceId::as_str)).join(", ");
            let text = match overruled {
                [] => format!("Nothing is waiting for {node}, so no confirmation is needed."),
                _ => format!("{node} is confirmed off; the replies for {addresses} no longer prevent a start."),
            };
            return Some(Err(Reply::Done { text, took_ms: 0, notes: Vec::new() }));
        }
        if cluster.is_majority_mode() {
            return None;
        }

        self.record_confirmation(cx.fx, now, node, requester);
        self.confirmation_requests.push((node.clone(), token, now));
        Some(Ok(()))
    }

    /// Handles `hearth node confirm-off` on a node without a majority, which continues once every absent node is
    /// confirmed (R-PAIR-7). An error is the immediate reply; otherwise the reply follows later.
    pub(crate) fn confirm_off_in_minority(
        &mut self,
        cx: &mut Context<'_>,
        (token, node): (u64, &NodeName),
        requester: &str,
    ) -> Result<(), Reply> {
        let alive_peers = cx.cluster.members().peers().filter(|(_, peer)| peer.is_alive());
        let mut heartbeats = alive_peers.filter_map(|(_, peer)| peer.last_heartbeat.as_ref());
        if let Some(heartbeat) = heartbeats.find(|heartbeat| heartbeat.reports_alive(node)) {
            let reason = format!("{node} is not off: {} is receiving its heartbeats", heartbeat.from);
            return Err(refused(reason, Some("check the heartbeat links"), false));
        }

        self.record_confirmation(cx.fx, cx.now, node, requester);
        let Some(next) = cx.cluster.absent_nodes().into_iter().find(|absent| !self.is_confirmed_by_operator(absent))
        else {
            self.confirmation_requests.push((node.clone(), token, cx.now));
            return Ok(());
        };
        let text = format!(
            "{node} is confirmed off. This node has no majority, so it continues only if {next} is off too: run `hearth \
             node confirm-off {next}` on this node."
        );
        Err(Reply::Done { text, took_ms: 0, notes: Vec::new() })
    }

    fn record_confirmation(&mut self, fx: &mut Effects, now: Timestamp, node: &NodeName, requester: &str) {
        let confirmation = format!("confirmed by {requester}");
        let text = format!("{node} is off: {confirmation}.");
        fx.events.record_cause(now, Severity::Warning, "confirmed-off", node, text);
        self.operator_confirmations.insert(node.clone(), confirmation);
    }

    /// Builds the request that records an operator's confirmation that a lost node is off, in a cluster of three or
    /// more.
    pub(crate) fn confirm_off_request(
        cluster: &Cluster,
        requests: &mut Requests,
        node: NodeName,
        requester: &str,
    ) -> Result<CommandProposal, Reply> {
        let Some((generation, state)) = lost_generation(cluster, &node).zip(cluster.cluster_state()) else {
            let reason = format!("{node} has not been declared lost, so its groups stay there");
            return Err(refused(reason, Some("see `hearth status`"), false));
        };

        let (request, confirmation) = (requests.next_request(cluster), format!("confirmed by {requester}"));
        let event = (Severity::Warning, "confirmed-off", node.to_string(), format!("{node} is off: {confirmation}."));
        // An operator's confirmation covers the log up to now.
        let up_to_index = state.applied;
        let entry =
            Entry::Fenced { node: node.clone(), generation, confirmation, up_to_index, request: Some(request.clone()) };
        Ok(CommandProposal { event: Some(event), ..CommandProposal::new(request, entry, CommandGoal::Off(node)) })
    }
}
