//! Delivers clone notifications (`notify`) to the agents, before and after an instance is started, stopped, promoted or
//! demoted.
//!
//! The node that performs the operation notifies every node that runs an instance. It waits for each one until that
//! node's agent has finished, or the node has died or restarted. The agent's result has no effect on the operation.
//!
//! Neither a notification nor its acknowledgement overtakes the attributes that agents have set before it. It is sent
//! once the cluster state has those attributes, and takes effect once the receiver has applied the log equally far.
//! This matters because MariaDB's agent names the new primary in an attribute, which the other instances read when they
//! are notified of the promotion.
//!
//! An instance that is starting during a promotion was started without a primary. It is notified after its start, or it would never
//! replicate. The promotion does not wait for that.

use crate::agreement::Agreement;
use crate::agreement::message::{CloneNotice, LogPosition, PeerMessage, applied_position};
use crate::cluster::Cluster;
use crate::context::Context;
use crate::effects::Effects;
use crate::resources::Resources;
use crate::resources::merged_notices::{can_merge_notices, merged_variables};
use crate::resources::notify_variables::{InstanceTransition, clone_instances, implied_stops, ocf_operation_name};
use crate::{Output, Severity};
use hearth_cib::ClusterState;
use hearth_executor::LocalState;
use hearth_types::{
    Incarnation, Instance, NodeName, NotifyList, OpAction, OpId, OpOptions, OpOutcome, OpRequest, OpResult, OpTimeouts,
    ResourceId, ResourceSpec, Timestamp,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// The first id for notify operations. The executor counts the ids of its operations from 1, so they cannot collide.
const FIRST_NOTIFY_OP_ID: u64 = 1 << 62;
/// The interval between retransmissions to a node that has not acknowledged a notification.
const NOTICE_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The longest wait for an acknowledgement. An agent's own timeout expires earlier.
const ACK_TIMEOUT: Duration = Duration::from_secs(600);
/// The longest wait for attributes to be decided. A node without a quorum must still be able to stop its instance.
const ATTRIBUTE_TIMEOUT: Duration = Duration::from_secs(5);
/// The most acknowledgements that are remembered, so that a retransmitted notification is not delivered twice.
const MAX_REMEMBERED_ACKS: usize = 256;

/// A notification that this node is sending to the instances of a clone.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct OutgoingNotice {
    notice: CloneNotice,
    /// The operation that the executor holds back until all instances are notified.
    blocked_operation: Option<(ResourceId, OpAction)>,
    /// The nodes that have not acknowledged yet, or `None` while the notification has not been sent.
    unacknowledged: Option<BTreeMap<NodeName, Incarnation>>,
    sent_at: Timestamp,
    since: Timestamp,
    /// The highest log position in the acknowledgements, and the time of the last one.
    ack_progress: (Option<LogPosition>, Timestamp),
}

/// A received notification that is waiting for attributes to be decided or applied.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct HeldNotice {
    from: NodeName,
    notice: CloneNotice,
    /// True if the agent has been notified and the acknowledgement is waiting. Otherwise the delivery is waiting.
    is_delivered: bool,
    since: Timestamp,
}

/// The outgoing and incoming notifications that are in progress.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct CloneNotices {
    last_number: u64,
    outgoing: Vec<OutgoingNotice>,
    /// The notify operations that are running on this node, each with the sender that is waiting for it.
    running: Vec<(OpId, NodeName, CloneNotice)>,
    held: Vec<HeldNotice>,
    acknowledged: VecDeque<(NodeName, Incarnation, u64)>,
    /// The node that was demoted last in each clone, until another is promoted. Agents treat the two operations as one
    /// switchover.
    demoted: BTreeMap<String, NodeName>,
}

impl CloneNotices {
    /// Returns true if no notification is in progress.
    pub(crate) fn is_idle(&self) -> bool {
        self.outgoing.is_empty() && self.running.is_empty() && self.held.is_empty()
    }

    /// Handles a node's acknowledgement that its instance was notified.
    pub(crate) fn handle_ack(
        &mut self,
        cluster: &Cluster,
        from: &NodeName,
        (incarnation, number): (Incarnation, u64),
        position: Option<LogPosition>,
    ) {
        let is_match =
            |outgoing: &&mut OutgoingNotice| incarnation == cluster.incarnation() && outgoing.notice.number == number;
        if let Some(outgoing) = self.outgoing.iter_mut().find(is_match)
            && outgoing.unacknowledged.as_mut().is_some_and(|unacknowledged| unacknowledged.remove(from).is_some())
        {
            outgoing.ack_progress = (outgoing.ack_progress.0.max(position), cluster.last_wake_at());
        }
    }

    /// Queues a notification for the local instance, unless it is already queued or being delivered.
    pub(crate) fn handle_notice(&mut self, now: Timestamp, from: &NodeName, notice: CloneNotice) {
        let running = self.running.iter().map(|(_, sender, other)| (sender, other));
        let mut all = running.chain(self.held.iter().map(|held| (&held.from, &held.notice)));
        if !all.any(|(sender, other)| {
            sender == from && (other.incarnation, other.number) == (notice.incarnation, notice.number)
        }) {
            self.held.push(HeldNotice { from: from.clone(), notice, is_delivered: false, since: now });
        }
    }
}

impl Resources {
    /// Queues a notification about an operation for all instances. If the operation is not done yet, the executor waits
    /// until all are notified.
    pub(crate) fn notify_instances(
        &mut self,
        cluster: &Cluster,
        now: Timestamp,
        resource: ResourceId,
        action: OpAction,
        is_done: bool,
    ) {
        let (primitive, operation) =
            (Instance::split(resource.as_str()).0.to_owned(), ocf_operation_name(&resource, action));
        let variables = self.notify_variables(cluster, &resource, action);
        let notices = &mut self.notices;
        notices.last_number += 1;
        let (incarnation, number, node) = (cluster.incarnation(), notices.last_number, cluster.local().clone());
        let notice = CloneNotice {
            incarnation,
            number,
            primitive,
            operation: operation.to_owned(),
            node,
            is_done,
            variables,
            position: None,
        };

        if !is_done {
            // This operation supersedes the one that the resource was waiting for.
            notices
                .outgoing
                .retain(|outgoing| outgoing.blocked_operation.as_ref().is_none_or(|(other, _)| *other != resource));
        }
        let blocked_operation = (!is_done).then_some((resource, action));
        notices.outgoing.push(OutgoingNotice {
            notice,
            blocked_operation,
            unacknowledged: None,
            sent_at: now,
            since: now,
            ack_progress: (None, now),
        });
    }

    /// Returns the notification variables for an operation on this node.
    fn notify_variables(&self, cluster: &Cluster, resource: &ResourceId, action: OpAction) -> Vec<String> {
        let Some(state) = cluster.cluster_state() else { return Vec::new() };
        let (primitive, local) = (Instance::split(resource.as_str()).0, cluster.local());
        let instance = Instance::OnNode(local.as_str()).id(primitive);
        let transition = InstanceTransition {
            node: local,
            operation: ocf_operation_name(resource, action),
            should_run: cluster.shutdown().is_none() && state.assignment_for(&instance, local).is_some(),
            has_failed: self.executor.local_state(&instance) == LocalState::Failed,
            keeps_role: state.assignment_for(resource, local).is_some() && !self.executor.has_failed_start(resource),
            demoted: self.notices.demoted.get(primitive),
        };
        transition.variables(primitive, &clone_instances(cluster, state, primitive))
    }

    /// Notifies the local clone instances of the stops that fencing implies, which no agent has performed. `state` is
    /// the cluster state that the executor is about to receive.
    pub(crate) fn notify_implied_stops(&mut self, cluster: &Cluster, state: &ClusterState, now: Timestamp) {
        let Some(previous) = self.executor.cluster_state() else { return };
        for (node, primitive) in implied_stops(previous, state).filter(|(node, _)| *node != cluster.local()) {
            let transition = InstanceTransition {
                node,
                operation: "stop",
                should_run: false,
                has_failed: false,
                keeps_role: false,
                demoted: None,
            };
            self.notices.last_number += 1;
            let notice = CloneNotice {
                incarnation: cluster.incarnation(),
                number: self.notices.last_number,
                primitive: primitive.to_owned(),
                operation: transition.operation.to_owned(),
                node: node.clone(),
                is_done: true,
                variables: transition.variables(primitive, &clone_instances(cluster, state, primitive)),
                position: None,
            };
            self.notices.handle_notice(now, cluster.local(), notice);
        }
    }

    /// Adds the notification variables to a start or stop of an instance that uses notifications.
    pub(crate) fn with_notify_variables(&self, cluster: &Cluster, request: OpRequest) -> OpRequest {
        let is_start_or_stop = matches!(request.action, OpAction::Start | OpAction::Stop);
        if !is_start_or_stop || !request.resource.is_notified() {
            return request;
        }
        let mut resource = ResourceSpec::clone(&request.resource);
        resource.args.extend(self.notify_variables(cluster, &resource.id, request.action));
        OpRequest { resource: Arc::new(resource), ..request }
    }

    /// Advances all notifications. Returns an operation that may proceed because all instances have been notified, if
    /// there is one.
    pub(crate) fn poll_notifications(
        &mut self,
        cx: &mut Context<'_>,
        agreement: &mut Agreement,
    ) -> Option<(ResourceId, OpAction)> {
        if self.executor_permissions.is_some_and(|permissions| !permissions.may_keep) {
            // The lease has ended. The local resources must stop at once, and no notification may delay that
            // (R-LEASE-5).
            cx.fx.out.extend(self.notices.running.iter().map(|(id, ..)| Output::CancelOp(*id)));
            self.notices.outgoing.clear();
            for HeldNotice { from, notice, .. } in std::mem::take(&mut self.notices.held) {
                self.notices.acknowledge_notice(cx.cluster, agreement, &from, &notice);
            }
            return None;
        }

        self.advance_held_notices(cx, agreement);
        let mut index = 0;
        while let Some(outgoing) = self.notices.outgoing.get(index) {
            // The notifications for one clone are sent one at a time, so that each sees the effects of the previous
            // one.
            let is_first =
                !self.notices.outgoing[..index].iter().any(|other| other.notice.primitive == outgoing.notice.primitive);
            if is_first && self.advance_outgoing_notice(cx, agreement, index) {
                let blocked_operation = self.notices.outgoing.remove(index).blocked_operation;
                if blocked_operation.is_some() {
                    return blocked_operation;
                }
                continue;
            }
            index += 1;
        }
        None
    }

    /// Delivers or acknowledges the held notifications that no longer need to wait for attributes.
    fn advance_held_notices(&mut self, cx: &mut Context<'_>, agreement: &mut Agreement) {
        let (cluster, now) = (cx.cluster, cx.now);
        let mut due: VecDeque<HeldNotice> = VecDeque::new();
        for held in std::mem::take(&mut self.notices.held) {
            if !held.is_delivered && is_promotion(&held.notice) && self.is_instance_starting(cluster, &held.notice) {
                self.notices.hold_until_started(cluster, agreement, held);
                continue;
            }
            let must_wait = match held.is_delivered {
                true => !self.attributes.are_changes_committed(cluster, now),
                false => applied_position(cluster) < held.notice.position,
            };
            if must_wait && now < held.since + ATTRIBUTE_TIMEOUT {
                self.notices.held.push(held);
            } else if held.is_delivered {
                self.notices.acknowledge_notice(cluster, agreement, &held.from, &held.notice);
            } else {
                due.push_back(held);
            }
        }

        while let Some(first) = due.pop_front() {
            // While the agent is handling an earlier notification, hold this one so that it can be merged with later
            // ones.
            if self.notices.running.iter().any(|(.., current)| current.primitive == first.notice.primitive) {
                self.notices.held.push(first);
                continue;
            }
            let (merged, remaining) = due.into_iter().partition(|held| can_merge_notices(&held.notice, &first.notice));
            due = remaining;
            let batch = [first].into_iter().chain::<VecDeque<HeldNotice>>(merged).map(|held| (held.from, held.notice));
            self.deliver_notices(cluster, agreement, cx.fx, batch.collect());
        }
    }

    fn is_instance_starting(&self, cluster: &Cluster, notice: &CloneNotice) -> bool {
        self.executor.local_state(&Instance::OnNode(cluster.local().as_str()).id(&notice.primitive))
            == LocalState::Starting
    }

    /// Sends the outgoing notification at `index` to the nodes that have not acknowledged it. Returns true once it is
    /// complete.
    fn advance_outgoing_notice(&mut self, cx: &mut Context<'_>, agreement: &mut Agreement, index: usize) -> bool {
        let (cluster, now) = (cx.cluster, cx.now);
        let mut outgoing = self.notices.outgoing[index].clone();
        let incarnation_of = |node: &NodeName| match *node == *cluster.local() {
            true => Some(cluster.incarnation()),
            false => {
                cluster.members().peer(node).filter(|peer| !cluster.has_no_epoch() && peer.is_alive())?.incarnation
            }
        };

        let is_new = outgoing.unacknowledged.is_none();
        if is_new {
            // An instance that starts after this notification must find the new primary in the cluster state.
            let awaits_report = is_promotion(&outgoing.notice)
                && outgoing.notice.is_done
                && self.executor.unconfirmed_reports().next().is_some();
            let is_committed = !awaits_report && self.attributes.are_changes_committed(cluster, now);
            if !is_committed && now < outgoing.since + ATTRIBUTE_TIMEOUT {
                return false;
            }
            outgoing.notice.position = applied_position(cluster);
        }

        let mut unacknowledged = outgoing.unacknowledged.take().unwrap_or_else(|| {
            let all_instances =
                cluster.cluster_state().map(|state| clone_instances(cluster, state, &outgoing.notice.primitive));
            let active = all_instances.into_iter().flatten().filter(|instance| {
                instance.is_active
                    || instance.node == cluster.local()
                    || (instance.may_be_active && is_promotion(&outgoing.notice))
            });
            active.filter_map(|instance| Some((instance.node.clone(), incarnation_of(instance.node)?))).collect()
        });
        unacknowledged.retain(|node, incarnation| {
            incarnation_of(node) == Some(*incarnation) && now < outgoing.since + ACK_TIMEOUT
        });

        if is_new || outgoing.sent_at + NOTICE_RETRY_INTERVAL <= now {
            outgoing.sent_at = now;
            for node in unacknowledged.keys().filter(|node| **node != *cluster.local()) {
                agreement.send_to(cluster, node, &PeerMessage::CloneNotice(Box::new(outgoing.notice.clone())));
            }
        }

        let notifies_local = unacknowledged.contains_key(cluster.local()) && is_new;
        let notice = outgoing.notice.clone();
        outgoing.unacknowledged = Some(unacknowledged);
        self.notices.outgoing[index] = outgoing;
        if notifies_local {
            self.notices.handle_notice(now, cluster.local(), notice);
            self.advance_held_notices(cx, agreement);
        }

        let OutgoingNotice { unacknowledged, ack_progress: (position, last_at), .. } = &self.notices.outgoing[index];
        unacknowledged.as_ref().is_some_and(BTreeMap::is_empty)
            && (applied_position(cluster) >= *position || now >= *last_at + ATTRIBUTE_TIMEOUT)
    }

    /// Delivers notifications that can be merged to the local instance, if it is running. Each comes with its sender.
    fn deliver_notices(
        &mut self,
        cluster: &Cluster,
        agreement: &mut Agreement,
        fx: &mut Effects,
        batch: Vec<(NodeName, CloneNotice)>,
    ) {
        let Some((_, notice)) = batch.first().cloned() else { return };
        batch.iter().for_each(|(_, notice)| self.notices.track_switchover(notice));
        let id = Instance::OnNode(cluster.local().as_str()).id(&notice.primitive);
        let is_running = matches!(self.executor.local_state(&id), LocalState::Started | LocalState::Failed);
        let spec = cluster.cluster_state().and_then(|state| state.spec(&id)).filter(|_| is_running);

        let is_new = |(from, notice): &(NodeName, CloneNotice)| {
            spec.is_some() && !self.notices.acknowledged.contains(&(from.clone(), notice.incarnation, notice.number))
        };
        let (batch, done): (Vec<_>, Vec<_>) = batch.into_iter().partition(is_new);
        done.iter().for_each(|(from, notice)| self.notices.acknowledge_notice(cluster, agreement, from, notice));
        let Some(spec) = spec.filter(|_| !batch.is_empty()) else { return };

        let lists = merged_variables(&batch.iter().map(|(_, notice)| notice).collect::<Vec<_>>());
        let resource = spec.with_notification(&notice.operation, notice.is_done, lists);
        let operations = cluster.graph().operations(spec);
        let settings = operations.and_then(|operations| operations.get(OpAction::Notify));
        let variables = operations.map(|operations| operations.variables(settings)).unwrap_or_default();
        let timeout = resource.timeouts.notify.or(settings.and_then(|settings| settings.timeout));

        self.notices.last_number += 1;
        let op = OpId(FIRST_NOTIFY_OP_ID + self.notices.last_number);
        fx.out.push(Output::StartOp(OpRequest {
            id: op,
            action: OpAction::Notify,
            timeout: timeout.unwrap_or(OpTimeouts::default().monitor),
            resource: Arc::new(resource),
            lifetime: None,
            not_after: None,
            options: OpOptions { variables, ..OpOptions::default() },
        }));
        self.notices.running.extend(batch.into_iter().map(|(from, notice)| (op, from, notice)));
    }

    /// Handles the result of an operation. Returns true if it was a notify operation, which the executor must not see.
    pub(crate) fn handle_notify_result(&mut self, cx: &mut Context<'_>, result: &OpResult) -> bool {
        let delivered: Vec<_> = self.notices.running.extract_if(.., |(op, ..)| *op == result.id).collect();
        let Some((.., notice)) = delivered.first() else { return result.id.0 > FIRST_NOTIFY_OP_ID };
        if let OpOutcome::Failed { message, .. } | OpOutcome::TimedOut { message } = &result.outcome {
            let when = if notice.is_done { "after" } else { "before" };
            let text = format!(
                "The notify action of {} failed {when} the {} on {}: {}. The operation continues.",
                notice.primitive,
                notice.operation,
                notice.node,
                message.trim_end_matches('.')
            );
            cx.note(
                Severity::Warning,
                "notify-failed",
                Instance::OnNode(cx.cluster.local().as_str()).id::<String>(&notice.primitive),
                text,
            );
        }

        let held = |(_, from, notice)| HeldNotice { from, notice, is_delivered: true, since: cx.now };
        self.notices.held.extend(delivered.into_iter().map(held));
        true
    }
}

fn is_promotion(notice: &CloneNotice) -> bool {
    notice.operation == "promote"
}

impl CloneNotices {
    /// Acknowledges a peer's notification, and keeps it as one that this node has sent to itself.
    fn hold_until_started(&mut self, cluster: &Cluster, agreement: &mut Agreement, mut held: HeldNotice) {
        if held.from != *cluster.local() {
            self.acknowledge_notice(cluster, agreement, &held.from, &held.notice);
            self.last_number += 1;
            held.from = cluster.local().clone();
            (held.notice.incarnation, held.notice.number) = (cluster.incarnation(), self.last_number);
        }
        self.held.push(held);
    }

    /// Remembers a demotion until the promotion that follows it, unless the demoted instance stops. After a stop the promotion is a
    /// failover: PAF would otherwise wait for a shutdown checkpoint that never comes, and refuse every promotion.
    fn track_switchover(&mut self, notice: &CloneNotice) {
        let will_stop = NotifyList::decode("stop", &notice.variables)
            .instances
            .iter()
            .any(|(_, node)| *node == notice.node.as_str());
        let ends_switchover = match notice.operation.as_str() {
            "demote" if notice.is_done && !will_stop => {
                self.demoted.insert(notice.primitive.clone(), notice.node.clone());
                false
            }
            "promote" => notice.is_done,
            // Another demotion means that the promotion has failed.
            "demote" => true,
            "stop" => self.demoted.get(&notice.primitive) == Some(&notice.node),
            _ => false,
        };
        if ends_switchover {
            self.demoted.remove(&notice.primitive);
        }
    }

    fn acknowledge_notice(
        &mut self,
        cluster: &Cluster,
        agreement: &mut Agreement,
        to: &NodeName,
        notice: &CloneNotice,
    ) {
        let (incarnation, number, position) = (notice.incarnation, notice.number, applied_position(cluster));
        if *to == *cluster.local() {
            return self.handle_ack(cluster, to, (incarnation, number), position);
        }

        let key = (to.clone(), incarnation, number);
        if !self.acknowledged.contains(&key) {
            self.acknowledged.push_back(key);
            self.acknowledged.drain(..self.acknowledged.len().saturating_sub(MAX_REMEMBERED_ACKS));
        }
        agreement.send_to(cluster, to, &PeerMessage::NoticeAck { incarnation, number, position });
    }
}
