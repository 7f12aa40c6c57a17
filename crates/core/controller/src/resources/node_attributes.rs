//! Holds the attribute changes that agents make, from their arrival on this node until the cluster state has them.
//!
//! A change is accepted at once, even without a quorum. An agent that withdraws its own score while it stops must not
//! hang on a node without a quorum.

use crate::agreement::Agreement;
use crate::agreement::message::PeerMessage;
use crate::cluster::Cluster;
use crate::context::Context;
use crate::effects::refused;
use hearth_api::{AttributeScope, AttributeView, Reply};
use hearth_cib::{AttributeChange, AttributeOwner, Attributes, ClusterState, Entry, MAX_ATTRIBUTE_BYTES, MemberState};
use hearth_types::{Incarnation, NodeName, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// The most changes that may be pending at once. An agent makes only a handful.
const MAX_PENDING_ATTRIBUTES: usize = 1024;
/// The interval between retransmissions to the DC.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// How long the cluster state must show a value before earlier updates can be assumed lost, and no longer in transit.
const ATTRIBUTE_SETTLE_TIME: Duration = Duration::from_secs(2);
/// The longest time for which a change may be delayed to be batched with later ones.
const MAX_BATCH_DELAY: Duration = Duration::from_secs(3600);

/// The attribute changes that the cluster state does not show yet, and the private attributes, which it never stores.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct PendingAttributes {
    /// The pending changes. This is a list because its keys are not strings, as a serialized map would require.
    waiting: Vec<PendingChange>,
    private: BTreeMap<NodeName, BTreeMap<String, String>>,
    /// The number of the newest attribute entry that this incarnation has submitted.
    last_entry_number: u64,
    submitted: Vec<AttributeChange>,
    submitted_at: Timestamp,
    /// The DC that this node knew at that time. Another one has not received the changes.
    submitted_to: Option<NodeName>,
    /// The latest evaluation of `waiting`, unless that has changed since. Hundreds of changes may be waiting during a move.
    #[serde(skip)]
    evaluation: Option<Evaluation>,
}

/// The inputs and the results of an evaluation of the pending changes. Repeating it before `valid_until` would change nothing.
#[derive(Clone, Debug)]
struct Evaluation {
    attributes: Attributes,
    members: Vec<(NodeName, MemberState)>,
    incarnation: Incarnation,
    dc: Option<NodeName>,
    deadline: Option<Timestamp>,
    valid_until: Option<Timestamp>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct PendingChange {
    change: AttributeChange,
    /// The time until which the change is delayed to be batched with later ones.
    due_at: Timestamp,
    /// The time since which the cluster state has had this value.
    committed_since: Option<Timestamp>,
    /// The number of the first entry that included this change.
    first_submitted_in: Option<u64>,
}

/// An agent's request to set or delete an attribute.
pub(crate) struct AttributeRequest {
    pub scope: AttributeScope,
    pub name: String,
    pub value: Option<String>,
    /// How long the change is delayed to be batched with later ones.
    pub delay: Duration,
}

/// The reason why a change to an attribute is refused.
#[derive(Debug, thiserror::Error)]
enum AttributeError {
    #[error("an attribute needs a name, and may have at most {MAX_ATTRIBUTE_BYTES} bytes")]
    InvalidLength,
    #[error("unknown node {0}")]
    UnknownNode(NodeName),
    #[error("there are too many private attributes")]
    TooManyPrivate,
    #[error("too many changes are waiting to be committed by the cluster")]
    TooManyPending,
}

impl PendingAttributes {
    fn enqueue_change(&mut self, change: AttributeChange, due_at: Timestamp) {
        let existing = self
            .waiting
            .iter_mut()
            .find(|pending| pending.change.owner == change.owner && pending.change.name == change.name);
        match existing {
            Some(existing) if existing.change == change => return,
            Some(existing) => {
                // A later change to the same attribute does not extend the delay of the first one.
                let due_at = if existing.committed_since.is_some() { due_at } else { existing.due_at.min(due_at) };
                *existing = PendingChange { change, due_at, committed_since: None, first_submitted_in: None };
            }
            None => {
                self.waiting.push(PendingChange { change, due_at, committed_since: None, first_submitted_in: None })
            }
        }
        self.evaluation = None;
    }
}

fn member_states(state: &ClusterState) -> impl Iterator<Item = (NodeName, MemberState)> {
    state.nodes.iter().map(|(name, node)| (name.clone(), node.member))
}

fn attribute_owner(of: &AttributeScope) -> Option<AttributeOwner> {
    Some(match of {
        AttributeScope::Run { node } => AttributeOwner::Transient(NodeName::new(node)),
        AttributeScope::Node { node } => AttributeOwner::Node(NodeName::new(node)),
        AttributeScope::Capacity { node } => AttributeOwner::Capacity(NodeName::new(node)),
        AttributeScope::Set { set } => AttributeOwner::Set(set.clone()),
        AttributeScope::Private { .. } => return None,
    })
}

fn attribute_scope(holder: &AttributeOwner) -> AttributeScope {
    match holder {
        AttributeOwner::Transient(node) => AttributeScope::Run { node: node.to_string() },
        AttributeOwner::Node(node) => AttributeScope::Node { node: node.to_string() },
        AttributeOwner::Capacity(node) => AttributeScope::Capacity { node: node.to_string() },
        AttributeOwner::Set(set) => AttributeScope::Set { set: set.clone() },
    }
}

impl PendingAttributes {
    pub(crate) fn store_private_attributes(&mut self, from: &NodeName, attributes: BTreeMap<String, String>) {
        if attributes.len() <= MAX_PENDING_ATTRIBUTES {
            self.private.insert(from.clone(), attributes);
        }
    }

    /// Returns true if no pending change has a deadline.
    pub(crate) fn is_idle(&self, cluster: &Cluster) -> bool {
        self.next_deadline(cluster).is_none()
    }

    /// Returns the next deadline of a pending change. A change that the cluster state cannot accept now has none, and
    /// waits for that state to change.
    pub(crate) fn next_deadline(&self, cluster: &Cluster) -> Option<Timestamp> {
        let state = self.state_if_pending(cluster)?;
        if let Some(evaluation) = self.current_evaluation(cluster) {
            return evaluation.deadline;
        }
        let due = self.waiting.iter().filter_map(|pending| match pending.committed_since {
            Some(since) => Some(since + ATTRIBUTE_SETTLE_TIME),
            None if !state.is_effective_attribute_change(&pending.change) => None,
            None if self.submitted.contains(&pending.change) => {
                Some(pending.due_at.max(self.submitted_at + RETRY_INTERVAL))
            }
            None => Some(pending.due_at),
        });
        due.min()
    }

    /// Returns true if the cluster state has all local changes, except those that are deliberately delayed.
    pub(crate) fn are_changes_committed(&self, cluster: &Cluster, now: Timestamp) -> bool {
        let lacks_change = |state: &ClusterState| {
            self.waiting
                .iter()
                .any(|pending| pending.due_at <= now && state.is_effective_attribute_change(&pending.change))
        };
        !self.state_if_pending(cluster).is_some_and(lacks_change)
    }

    /// Returns the latest evaluation if its inputs have not changed.
    fn current_evaluation(&self, cluster: &Cluster) -> Option<&Evaluation> {
        let (evaluation, state) = self.evaluation.as_ref().zip(cluster.cluster_state())?;
        let is_current = evaluation.attributes == state.attributes
            && member_states(state).eq(evaluation.members.iter().cloned())
            && (evaluation.incarnation, &evaluation.dc) == (cluster.incarnation(), &cluster.known_dc());
        is_current.then_some(evaluation)
    }

    /// Returns the cluster state, or `None` if no change is pending.
    fn state_if_pending<'a>(&self, cluster: &'a Cluster) -> Option<&'a ClusterState> {
        cluster.cluster_state().filter(|_| !self.waiting.is_empty())
    }

    /// Returns all attributes as this node knows them: those in the cluster state, overlaid with the pending changes
    /// and the private attributes.
    pub(crate) fn attributes(&self, cluster: &Cluster) -> Vec<AttributeView> {
        let agreed = cluster.cluster_state().into_iter().flat_map(|state| state.attributes.iter());
        let mut attributes: BTreeMap<(AttributeScope, String), (String, bool)> = agreed
            .map(|(of, name, value)| ((attribute_scope(of), name.to_owned()), (value.to_owned(), false)))
            .collect();

        for PendingChange { change, .. } in &self.waiting {
            let key = (attribute_scope(&change.owner), change.name.clone());
            match &change.value {
                Some(value) if attributes.get(&key).is_some_and(|(agreed, _)| agreed == value) => {}
                Some(value) => drop(attributes.insert(key, (value.clone(), true))),
                None => drop(attributes.remove(&key)),
            }
        }

        // Private attributes exist only in memory, so they disappear with their node.
        let is_alive = |node: &NodeName| *node == *cluster.local() || cluster.members().is_alive(node);
        for (node, private) in self.private.iter().filter(|(node, _)| is_alive(node)) {
            let key = |name: &String| (AttributeScope::Private { node: node.to_string() }, name.clone());
            attributes.extend(private.iter().map(|(name, value)| (key(name), (value.clone(), false))));
        }
        attributes
            .into_iter()
            .map(|((of, name), (value, is_pending))| AttributeView { of, name, value, is_pending })
            .collect()
    }

    pub(crate) fn handle_request(
        &mut self,
        cx: &mut Context<'_>,
        agreement: &mut Agreement,
        token: u64,
        request: AttributeRequest,
    ) {
        let reply = match self.accept_change(cx.cluster, agreement, cx.now, request) {
            Ok(()) => Reply::Done { text: String::new(), took_ms: 0, notes: Vec::new() },
            Err(error) => refused(error.to_string(), None, false),
        };
        cx.fx.reply(token, reply, false);
    }

    fn accept_change(
        &mut self,
        cluster: &Cluster,
        agreement: &mut Agreement,
        now: Timestamp,
        request: AttributeRequest,
    ) -> Result<(), AttributeError> {
        let AttributeRequest { scope, name, value, delay } = request;
        if name.is_empty() || name.len().max(value.as_ref().map_or(0, String::len)) > MAX_ATTRIBUTE_BYTES {
            return Err(AttributeError::InvalidLength);
        }

        let nodes = cluster.config().cluster.nodes.iter();
        let holder = attribute_owner(&scope);
        let node = match (&scope, &holder) {
            (AttributeScope::Private { node }, _) => Some(NodeName::new(node)),
            (_, holder) => holder.as_ref().and_then(AttributeOwner::node).cloned(),
        };
        if let Some(node) = node.as_ref().filter(|node| !nodes.clone().any(|name| name == *node)) {
            return Err(AttributeError::UnknownNode(node.clone()));
        }

        let Some(owner) = holder else {
            let node = node.unwrap_or_else(|| cluster.local().clone());
            let private = self.private.entry(node).or_default();
            match value {
                Some(value) if private.len() < MAX_PENDING_ATTRIBUTES => drop(private.insert(name, value)),
                Some(_) => return Err(AttributeError::TooManyPrivate),
                None => drop(private.remove(&name)),
            }
            for peer in cluster.config().cluster.nodes.clone() {
                self.send_private_attributes(cluster, agreement, &peer);
            }
            return Ok(());
        };

        let is_pending =
            self.waiting.iter().any(|pending| pending.change.owner == owner && pending.change.name == name);
        let state = cluster.cluster_state();
        if !is_pending && state.is_some_and(|state| state.attributes.get(&owner, &name) == value.as_deref()) {
            return Ok(());
        }
        if !is_pending && self.waiting.len() >= MAX_PENDING_ATTRIBUTES {
            return Err(AttributeError::TooManyPending);
        }
        // A value that a probe has set decides whether a running resource is adopted.
        let delay = if cluster.adoptions().is_in_progress() { Duration::ZERO } else { delay.min(MAX_BATCH_DELAY) };
        self.enqueue_change(AttributeChange { owner, name, value }, now + delay);
        Ok(())
    }

    /// Sets or removes an attribute of this node that lasts until it leaves.
    pub(crate) fn set_local_attribute(&mut self, cluster: &Cluster, now: Timestamp, name: &str, value: Option<String>) {
        let owner = AttributeOwner::Transient(cluster.local().clone());
        match cluster.cluster_state() {
            Some(state) => self.set_attribute(state, now, owner, name, value),
            None if self.is_pending(&owner, name) => {
                self.enqueue_change(AttributeChange { owner, name: name.to_owned(), value }, now)
            }
            None => {}
        }
    }

    fn is_pending(&self, owner: &AttributeOwner, name: &str) -> bool {
        self.waiting.iter().any(|pending| pending.change.owner == *owner && pending.change.name == name)
    }

    /// Sets or removes an attribute, unless `state` shows that value and no other change is pending.
    pub(crate) fn set_attribute(
        &mut self,
        state: &ClusterState,
        now: Timestamp,
        owner: AttributeOwner,
        name: &str,
        value: Option<String>,
    ) {
        if self.is_pending(&owner, name) || state.attributes.get(&owner, name) != value.as_deref() {
            self.enqueue_change(AttributeChange { owner, name: name.to_owned(), value }, now);
        }
    }

    /// Sends this node's private attributes to `peer`.
    pub(crate) fn send_private_attributes(&self, cluster: &Cluster, agreement: &mut Agreement, peer: &NodeName) {
        if let Some(private) =
            self.private.get(cluster.local()).filter(|_| !cluster.has_no_epoch() && *peer != *cluster.local()).cloned()
        {
            agreement.send_to(cluster, peer, &PeerMessage::PrivateAttributes(private));
        }
    }

    /// Submits the changes that the cluster state does not show yet to the DC, as one entry. Each entry includes all
    /// changes of earlier entries that are still pending.
    pub(crate) fn submit_pending_changes(&mut self, cluster: &mut Cluster, agreement: &mut Agreement, now: Timestamp) {
        if self.current_evaluation(cluster).is_some_and(|it| it.valid_until.is_none_or(|until| now < until)) {
            return;
        }
        self.evaluation = None;
        let Some(state) = self.state_if_pending(cluster).cloned() else { return };
        let (incarnation, dc) = (cluster.incarnation(), cluster.known_dc());
        self.submit_due_changes(cluster, &state, agreement, now);

        let deadline = self.next_deadline(cluster);
        let delayed = self.waiting.iter().map(|pending| pending.due_at).filter(|at| *at > now);
        let valid_until = delayed.chain(deadline).min();
        let members = member_states(&state).collect();
        self.evaluation =
            Some(Evaluation { attributes: state.attributes, members, incarnation, dc, deadline, valid_until });
    }

    fn submit_due_changes(
        &mut self,
        cluster: &mut Cluster,
        state: &ClusterState,
        agreement: &mut Agreement,
        now: Timestamp,
    ) {
        let local = cluster.local();
        let applied = state.attributes.last_update_number(local, cluster.incarnation());

        self.waiting.retain_mut(|pending| {
            let AttributeChange { owner, name, value } = &pending.change;
            let is_shown = state.attributes.get(owner, name) == value.as_deref();
            pending.committed_since = is_shown.then(|| pending.committed_since.unwrap_or(now));
            // A change for another node's ended incarnation must not be applied to its next one.
            let has_holder_left =
                matches!(owner, AttributeOwner::Transient(node) if node != local && !state.is_admitted(node));
            // Once a change has been applied, a different value is a newer update by another node, and must not be
            // overwritten. The exception is a missing attribute of this node, which was dropped when the node was lost.
            let is_forgotten_local =
                *owner == AttributeOwner::Transient(local.clone()) && state.attributes.get(owner, name).is_none();
            let is_overruled =
                !is_shown && !is_forgotten_local && pending.first_submitted_in.is_some_and(|number| number <= applied);
            !has_holder_left
                && !is_overruled
                && pending.committed_since.is_none_or(|since| now < since + ATTRIBUTE_SETTLE_TIME)
        });

        let due = self.waiting.iter().filter(|pending| pending.committed_since.is_none() && pending.due_at <= now);
        let changes: Vec<AttributeChange> = due
            .map(|pending| &pending.change)
            .filter(|pending| state.is_effective_attribute_change(pending))
            .cloned()
            .collect();
        let dc = cluster.known_dc();
        let is_in_transit = changes == self.submitted && (dc.is_none() || dc == self.submitted_to);
        if changes.is_empty() || (is_in_transit && now < self.submitted_at + RETRY_INTERVAL) {
            return;
        }

        self.last_entry_number += 1;
        for pending in &mut self.waiting {
            if changes.contains(&pending.change) {
                pending.first_submitted_in = pending.first_submitted_in.or(Some(self.last_entry_number));
            }
        }
        (self.submitted, self.submitted_at, self.submitted_to) = (changes.clone(), now, dc);
        let (node, incarnation, number) = (cluster.local().clone(), cluster.incarnation(), self.last_entry_number);
        agreement.submit_entries(cluster, vec![Entry::Attributes { node, incarnation, number, changes }]);
    }
}
