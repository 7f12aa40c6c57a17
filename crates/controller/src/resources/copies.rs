//! What copies of a clone hear of each other (`notify`): which agents are told before and after one of them is started,
//! stopped, promoted or demoted, and in which words.
//!
//! Whoever does the operation asks all nodes that run a copy, and waits for each until its agent has ended, or the node is
//! silent or runs another daemon. What an agent answers changes nothing.
//!
//! Neither question nor answer overtakes the attributes that agents have set before it: it is sent when the record has them,
//! and counts when the record of the other node has come as far. Why: MariaDB's agent names the new primary in an attribute,
//! which all others read when they hear of the promotion.

use crate::agreement::Agreement;
use crate::agreement::message::{Known, Notice, PeerMessage, applied_position};
use crate::cluster::Cluster;
use crate::effects::Effects;
use crate::resources::Resources;
use crate::resources::merged::{can_merge, merged_words};
use crate::resources::notify_variables::{Transition, implied_stops, instances, operation};
use crate::{Output, Severity};
use hearth_cib::{ATTRIBUTES_FROM, Record};
use hearth_executor::LocalState;
use hearth_types::{
    Incarnation, Instance, NodeName, NotifyList, OpAction, OpId, OpOptions, OpOutcome, OpRequest, OpResult, OpTimeouts,
    ResourceId, ResourceSpec, Timestamp,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// First number of an operation that tells an agent something; those of the executor are counted from 1.
const FIRST: u64 = 1 << 62;
/// Between two tries to reach a node that has not answered.
const REPEAT: Duration = Duration::from_secs(1);
/// Nobody is waited for longer: an agent ends before, by its timeout.
const LONGEST: Duration = Duration::from_secs(600);
/// Nor longer for attributes: a node that can have nothing agreed still has to stop its copy.
const AGREED_WITHIN: Duration = Duration::from_secs(5);
/// Answers that are kept for whoever asks again.
const KEPT: usize = 256;

/// One that others are to hear.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Asked {
    notice: Notice,
    /// The executor waits for it.
    waits: Option<(ResourceId, OpAction)>,
    /// Who has not answered yet; none: it waits for the one before it.
    missing: Option<BTreeMap<NodeName, Incarnation>>,
    said_at: Timestamp,
    since: Timestamp,
    /// How far the records of those who answered had come, and when the last one did.
    #[serde(default)]
    answers: (Option<Known>, Timestamp),
}

/// One that waits here for attributes.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Held {
    from: NodeName,
    notice: Notice,
    /// The agent has heard it, and the answer waits; else the agent does.
    is_told: bool,
    since: Timestamp,
}

/// What is being told, here and to others.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Notices {
    number: u64,
    asked: Vec<Asked>,
    /// What agents of this node are hearing now, and who waits for that.
    here: Vec<(OpId, NodeName, Notice)>,
    #[serde(default)]
    held: Vec<Held>,
    answered: VecDeque<(NodeName, Incarnation, u64)>,
    /// Who was demoted last, until another one is promoted: agents take both for one switch.
    demoted: BTreeMap<String, NodeName>,
}

impl Notices {
    /// Whether nobody waits for anybody.
    pub(crate) fn rest(&self) -> bool {
        self.asked.is_empty() && self.here.is_empty() && self.held.is_empty()
    }

    /// A node has told its copy.
    pub(crate) fn take_answer(
        &mut self,
        cluster: &Cluster,
        from: &NodeName,
        (run, number): (Incarnation, u64),
        known: Option<Known>,
    ) {
        let is_it = |asked: &&mut Asked| run == cluster.incarnation() && asked.notice.number == number;
        if let Some(asked) = self.asked.iter_mut().find(is_it)
            && asked.missing.as_mut().is_some_and(|missing| missing.remove(from).is_some())
        {
            asked.answers = (asked.answers.0.max(known), cluster.last_wake_at());
        }
    }

    /// The copy of this node is to hear it.
    pub(crate) fn take_notice(&mut self, now: Timestamp, from: &NodeName, notice: Notice) {
        let here = self.here.iter().map(|(_, asks, it)| (asks, it));
        let mut all = here.chain(self.held.iter().map(|held| (&held.from, &held.notice)));
        if !all.any(|(asks, it)| asks == from && (it.run, it.number) == (notice.run, notice.number)) {
            self.held.push(Held { from: from.clone(), notice, is_told: false, since: now });
        }
    }
}

impl Resources {
    /// All copies are to hear of an operation; the executor waits until they have heard of what is not done yet.
    pub(crate) fn tell_copies(
        &mut self,
        cluster: &Cluster,
        now: Timestamp,
        resource: ResourceId,
        action: OpAction,
        is_done: bool,
    ) {
        let (of, operation) = (Instance::split(resource.as_str()).0.to_owned(), operation(&resource, action));
        let words = self.words(cluster, &resource, action);
        let notices = &mut self.notices;
        notices.number += 1;
        let (run, number, node) = (cluster.incarnation(), notices.number, cluster.local().clone());
        let notice = Notice { run, number, of, operation: operation.to_owned(), node, is_done, words, known: None };
        if !is_done {
            // What it waited for before is not to be done any more.
            notices.asked.retain(|asked| asked.waits.as_ref().is_none_or(|(other, _)| *other != resource));
        }
        let waits = (!is_done).then_some((resource, action));
        notices.asked.push(Asked { notice, waits, missing: None, said_at: now, since: now, answers: (None, now) });
    }

    /// Returns the notification variables for an operation on this node.
    fn words(&self, cluster: &Cluster, resource: &ResourceId, action: OpAction) -> Vec<String> {
        let Some(record) = cluster.ledger().record() else { return Vec::new() };
        let (of, local) = (Instance::split(resource.as_str()).0, cluster.local());
        let instance = Instance::OnNode(local.as_str()).id(of);
        let transition = Transition {
            node: local,
            operation: operation(resource, action),
            is_wanted: cluster.shutdown().is_none() && record.wants(&instance, local).is_some(),
            has_failed: self.executor.local_state(&instance) == LocalState::Failed,
            keeps_role: record.wants(resource, local).is_some() && !self.executor.has_failed_start(resource),
            demoted: self.notices.demoted.get(of),
        };
        transition.variables(of, &instances(cluster, record, of))
    }

    /// Notifies the local instances of the stops that fencing implies, which no agent has performed. `record` is the cluster state
    /// that the executor is about to receive.
    pub(crate) fn notify_implied_stops(&mut self, cluster: &Cluster, record: &Record, now: Timestamp) {
        let Some(previous) = self.executor.cluster_state() else { return };
        for (node, of) in implied_stops(previous, record).filter(|(node, _)| *node != cluster.local()) {
            let transition = Transition {
                node,
                operation: "stop",
                is_wanted: false,
                has_failed: false,
                keeps_role: false,
                demoted: None,
            };
            self.notices.number += 1;
            let notice = Notice {
                run: cluster.incarnation(),
                number: self.notices.number,
                of: of.to_owned(),
                operation: transition.operation.to_owned(),
                node: node.clone(),
                is_done: true,
                words: transition.variables(of, &instances(cluster, record, of)),
                known: None,
            };
            self.notices.take_notice(now, cluster.local(), notice);
        }
    }

    /// An operation as its agent is to be told of it.
    pub(crate) fn with_words(&self, cluster: &Cluster, request: OpRequest) -> OpRequest {
        let changes = matches!(request.action, OpAction::Start | OpAction::Stop);
        if !changes || !request.resource.is_notified() {
            return request;
        }
        let mut resource = ResourceSpec::clone(&request.resource);
        resource.args.extend(self.words(cluster, &resource.id, request.action));
        OpRequest { resource: Arc::new(resource), ..request }
    }

    /// Tells who has not heard it yet. An operation of which all copies have heard; none: there is none.
    pub(crate) fn next_heard(
        &mut self,
        cluster: &Cluster,
        agreement: &mut Agreement,
        fx: &mut Effects,
        now: Timestamp,
    ) -> Option<(ResourceId, OpAction)> {
        if self.told_rights.is_some_and(|rights| !rights.keep) {
            // What is here is stopped at once: nothing stands before that (R-LEASE-5).
            fx.out.extend(self.notices.here.iter().map(|(id, ..)| Output::CancelOp(*id)));
            self.notices.asked.clear();
            for Held { from, notice, .. } in std::mem::take(&mut self.notices.held) {
                self.notices.answer(cluster, agreement, &from, &notice);
            }
            return None;
        }
        self.go_on_with_held(cluster, agreement, fx, now);
        let mut at = 0;
        while let Some(asked) = self.notices.asked.get(at) {
            // One after the other: what follows from the first is to be seen by the second.
            let is_first = !self.notices.asked[..at].iter().any(|other| other.notice.of == asked.notice.of);
            if is_first && self.is_heard(cluster, agreement, fx, now, at) {
                let waits = self.notices.asked.remove(at).waits;
                if waits.is_some() {
                    return waits;
                }
                continue;
            }
            at += 1;
        }
        None
    }

    /// Tells agents, and answers for them, where attributes are not waited for any more.
    fn go_on_with_held(&mut self, cluster: &Cluster, agreement: &mut Agreement, fx: &mut Effects, now: Timestamp) {
        let mut due: VecDeque<Held> = VecDeque::new();
        for held in std::mem::take(&mut self.notices.held) {
            let waits = match held.is_told {
                true => !self.attributes.are_agreed(cluster, now),
                false => applied_position(cluster) < held.notice.known,
            };
            if waits && now < held.since + AGREED_WITHIN {
                self.notices.held.push(held);
            } else if held.is_told {
                self.notices.answer(cluster, agreement, &held.from, &held.notice);
            } else {
                due.push_back(held);
            }
        }
        while let Some(first) = due.pop_front() {
            // While the agent is busy, further notifications gather here.
            if self.notices.here.iter().any(|(.., running)| running.of == first.notice.of) {
                self.notices.held.push(first);
                continue;
            }
            let (merged, rest) = due.into_iter().partition(|held| can_merge(&held.notice, &first.notice));
            due = rest;
            let batch = [first].into_iter().chain::<VecDeque<Held>>(merged).map(|held| (held.from, held.notice));
            self.hear(cluster, agreement, fx, batch.collect());
        }
    }

    /// Whether all copies have heard it; those that have not are told.
    fn is_heard(
        &mut self,
        cluster: &Cluster,
        agreement: &mut Agreement,
        fx: &mut Effects,
        now: Timestamp,
        at: usize,
    ) -> bool {
        let mut asked = self.notices.asked[at].clone();
        let speaks = cluster.ledger().record().is_some_and(|record| record.wire_version >= ATTRIBUTES_FROM);
        let run_of = |node: &NodeName| match *node == *cluster.local() {
            true => Some(cluster.incarnation()),
            false => cluster.members().peer(node).filter(|peer| speaks && peer.is_alive())?.incarnation,
        };
        let is_new = asked.missing.is_none();
        if is_new {
            if !self.attributes.are_agreed(cluster, now) && now < asked.since + AGREED_WITHIN {
                return false;
            }
            asked.notice.known = applied_position(cluster);
        }
        let mut missing = asked.missing.take().unwrap_or_else(|| {
            let copies = cluster.ledger().record().map(|record| instances(cluster, record, &asked.notice.of));
            let active = copies.into_iter().flatten().filter(|it| it.is_active || it.node == cluster.local());
            active.filter_map(|it| Some((it.node.clone(), run_of(it.node)?))).collect()
        });
        missing.retain(|node, run| run_of(node) == Some(*run) && now < asked.since + LONGEST);
        if is_new || asked.said_at + REPEAT <= now {
            asked.said_at = now;
            for node in missing.keys().filter(|node| **node != *cluster.local()) {
                agreement.send_to(cluster, node, &PeerMessage::Notice(Box::new(asked.notice.clone())));
            }
        }
        let own = missing.contains_key(cluster.local()) && is_new;
        let notice = asked.notice.clone();
        asked.missing = Some(missing);
        self.notices.asked[at] = asked;
        if own {
            self.notices.take_notice(now, cluster.local(), notice);
            self.go_on_with_held(cluster, agreement, fx, now);
        }
        let Asked { missing, answers: (known, last_at), .. } = &self.notices.asked[at];
        missing.as_ref().is_some_and(BTreeMap::is_empty)
            && (applied_position(cluster) >= *known || now >= *last_at + AGREED_WITHIN)
    }

    /// Delivers notifications that can be merged to the local instance, if it is running. Each comes with its sender.
    fn hear(&mut self, cluster: &Cluster, agreement: &mut Agreement, fx: &mut Effects, batch: Vec<(NodeName, Notice)>) {
        let Some((_, notice)) = batch.first().cloned() else { return };
        batch.iter().for_each(|(_, notice)| self.notices.track_switchover(notice));
        let id = Instance::OnNode(cluster.local().as_str()).id(&notice.of);
        let runs = matches!(self.executor.local_state(&id), LocalState::Started | LocalState::Failed);
        let spec = cluster.ledger().record().and_then(|record| record.spec(&id)).filter(|_| runs);
        let is_new = |(from, it): &(NodeName, Notice)| {
            spec.is_some() && !self.notices.answered.contains(&(from.clone(), it.run, it.number))
        };
        let (batch, done): (Vec<_>, Vec<_>) = batch.into_iter().partition(is_new);
        done.iter().for_each(|(from, notice)| self.notices.answer(cluster, agreement, from, notice));
        let Some(spec) = spec.filter(|_| !batch.is_empty()) else { return };
        let lists = merged_words(&batch.iter().map(|(_, notice)| notice).collect::<Vec<_>>());
        let resource = spec.with_notification(&notice.operation, notice.is_done, lists);
        let operations = cluster.graph().operations(spec);
        let settings = operations.and_then(|operations| operations.of(OpAction::Notify));
        let variables = operations.map(|operations| operations.variables(settings)).unwrap_or_default();
        let timeout = resource.timeouts.notify.or(settings.and_then(|settings| settings.timeout));
        self.notices.number += 1;
        let op = OpId(FIRST + self.notices.number);
        fx.out.push(Output::StartOp(OpRequest {
            id: op,
            action: OpAction::Notify,
            timeout: timeout.unwrap_or(OpTimeouts::default().monitor),
            resource: Arc::new(resource),
            lifetime: None,
            not_after: None,
            options: OpOptions { variables, ..OpOptions::default() },
        }));
        self.notices.here.extend(batch.into_iter().map(|(from, notice)| (op, from, notice)));
    }

    /// An operation ended. True if it was one that told an agent something.
    pub(crate) fn take_told(&mut self, cluster: &Cluster, fx: &mut Effects, now: Timestamp, result: &OpResult) -> bool {
        let told: Vec<_> = self.notices.here.extract_if(.., |(op, ..)| *op == result.id).collect();
        let Some((.., notice)) = told.first() else { return result.id.0 > FIRST };
        if let OpOutcome::Failed { message, .. } | OpOutcome::TimedOut { message } = &result.outcome {
            let when = if notice.is_done { "after" } else { "before" };
            let text = format!(
                "The notify action of {} failed {when} the {} on {}: {}. The operation continues.",
                notice.of,
                notice.operation,
                notice.node,
                message.trim_end_matches('.')
            );
            fx.events.note(
                now,
                Severity::Warning,
                "notify-failed",
                Instance::OnNode(cluster.local().as_str()).id::<String>(&notice.of),
                text,
            );
        }
        let held = |(_, from, notice)| Held { from, notice, is_told: true, since: now };
        self.notices.held.extend(told.into_iter().map(held));
        true
    }
}

impl Notices {
    /// Remembers a demotion until the promotion that follows it, unless the demoted instance stops. After a stop the promotion is a
    /// failover: PAF would otherwise wait for a shutdown checkpoint that never comes, and refuse every promotion.
    fn track_switchover(&mut self, notice: &Notice) {
        let will_stop =
            NotifyList::decode("stop", &notice.words).instances.iter().any(|(_, node)| *node == notice.node.as_str());
        let ends = match notice.operation.as_str() {
            "demote" if notice.is_done && !will_stop => {
                self.demoted.insert(notice.of.clone(), notice.node.clone());
                false
            }
            "promote" => notice.is_done,
            // Another demotion means that the promotion has failed.
            "demote" => true,
            "stop" => self.demoted.get(&notice.of) == Some(&notice.node),
            _ => false,
        };
        if ends {
            self.demoted.remove(&notice.of);
        }
    }

    fn answer(&mut self, cluster: &Cluster, agreement: &mut Agreement, to: &NodeName, notice: &Notice) {
        let (run, number, known) = (notice.run, notice.number, applied_position(cluster));
        if *to == *cluster.local() {
            return self.take_answer(cluster, to, (run, number), known);
        }
        let answer = (to.clone(), run, number);
        if !self.answered.contains(&answer) {
            self.answered.push_back(answer);
            self.answered.drain(..self.answered.len().saturating_sub(KEPT));
        }
        agreement.send_to(cluster, to, &PeerMessage::NoticeHeard { run, number, known });
    }
}
