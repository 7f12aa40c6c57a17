//! What agents tell of nodes, from when this node hears it until the record has it.
//!
//! It is taken at once, whether anything can be decided or not: an agent that takes its own score back while it stops must not
//! hang on a node without quorum.

use crate::agreement::Agreement;
use crate::agreement::message::PeerMessage;
use crate::cluster::Cluster;
use crate::effects::{Effects, refused};
use hearth_cib::{ATTRIBUTE_BYTES, ATTRIBUTES_FROM, AttributeChange, Entry, Holder, Record};
use hearth_control::{AttributeOf, AttributeView, Reply};
use hearth_types::{NodeName, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// Most changes that wait for the record at once; an agent has a handful.
const WAITING_MAX: usize = 1024;
/// Between two tries to tell the DC.
const REPEAT: Duration = Duration::from_millis(500);
/// For so long the record must show a value before what was said earlier can be taken for lost on its way.
const SETTLED: Duration = Duration::from_secs(2);
/// Longest time that a change may be held back for others to come.
const HELD_MAX: Duration = Duration::from_secs(3600);

/// What the record does not show yet, and what it never will.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Told {
    /// As a list: the names are no texts.
    waiting: Vec<Waiting>,
    private: BTreeMap<NodeName, BTreeMap<String, String>>,
    /// Number of the newest entry of this run, what it said, and when.
    number: u64,
    said: Vec<AttributeChange>,
    said_at: Timestamp,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Waiting {
    change: AttributeChange,
    /// Others may come before that.
    due_at: Timestamp,
    /// Since when the record has had that value.
    shown_since: Option<Timestamp>,
    /// Number of the first entry that has said it.
    #[serde(default)]
    said_in: Option<u64>,
}

/// One order of an agent.
pub(crate) struct Asked {
    pub of: AttributeOf,
    pub name: String,
    pub value: Option<String>,
    /// How long others may come before it is told.
    pub delay: Duration,
}

impl Told {
    fn put(&mut self, change: AttributeChange, due_at: Timestamp) {
        let known = self.waiting.iter_mut().find(|it| it.change.of == change.of && it.change.name == change.name);
        match known {
            Some(known) if known.change == change => {}
            Some(known) => {
                // The first one says how long others may come.
                let due_at = if known.shown_since.is_some() { due_at } else { known.due_at.min(due_at) };
                *known = Waiting { change, due_at, shown_since: None, said_in: None };
            }
            None => self.waiting.push(Waiting { change, due_at, shown_since: None, said_in: None }),
        }
    }
}

fn holder(of: &AttributeOf) -> Option<Holder> {
    Some(match of {
        AttributeOf::Run { node } => Holder::Run(NodeName::new(node)),
        AttributeOf::Node { node } => Holder::Node(NodeName::new(node)),
        AttributeOf::Capacity { node } => Holder::Capacity(NodeName::new(node)),
        AttributeOf::Set { set } => Holder::Set(set.clone()),
        AttributeOf::Private { .. } => return None,
    })
}

fn shown(holder: &Holder) -> AttributeOf {
    match holder {
        Holder::Run(node) => AttributeOf::Run { node: node.to_string() },
        Holder::Node(node) => AttributeOf::Node { node: node.to_string() },
        Holder::Capacity(node) => AttributeOf::Capacity { node: node.to_string() },
        Holder::Set(set) => AttributeOf::Set { set: set.clone() },
    }
}

impl Told {
    pub(crate) fn take_private(&mut self, from: &NodeName, all: BTreeMap<String, String>) {
        if all.len() <= WAITING_MAX {
            self.private.insert(from.clone(), all);
        }
    }

    /// Whether nothing of this would follow from time alone.
    pub(crate) fn attributes_rest(&self, cluster: &Cluster) -> bool {
        self.attributes_due(cluster).is_none()
    }

    /// When time alone brings something next. What the record cannot have now waits for it to change.
    pub(crate) fn attributes_due(&self, cluster: &Cluster) -> Option<Timestamp> {
        let record = self.record_with_attributes(cluster)?;
        let due = self.waiting.iter().filter_map(|it| match it.shown_since {
            Some(since) => Some(since + SETTLED),
            None if !record.is_news(&it.change) => None,
            None if self.said.contains(&it.change) => Some(it.due_at.max(self.said_at + REPEAT)),
            None => Some(it.due_at),
        });
        due.min()
    }

    /// Whether the record has all that was said here and not held back for others to come.
    pub(crate) fn are_agreed(&self, cluster: &Cluster, now: Timestamp) -> bool {
        let lacks = |record: &Record| self.waiting.iter().any(|it| it.due_at <= now && record.is_news(&it.change));
        !self.record_with_attributes(cluster).is_some_and(lacks)
    }

    /// None: nothing waits, or an older daemon could not read it.
    fn record_with_attributes<'a>(&self, cluster: &'a Cluster) -> Option<&'a Record> {
        cluster.ledger().record().filter(|record| record.wire_version >= ATTRIBUTES_FROM && !self.waiting.is_empty())
    }

    /// All attributes as this node knows them: by the record, and by what it has heard since.
    pub(crate) fn attributes(&self, cluster: &Cluster) -> Vec<AttributeView> {
        let agreed = cluster.ledger().record().into_iter().flat_map(|record| record.attributes.iter());
        let mut all: BTreeMap<(AttributeOf, String), (String, bool)> =
            agreed.map(|(of, name, value)| ((shown(of), name.to_owned()), (value.to_owned(), false))).collect();
        for Waiting { change, .. } in &self.waiting {
            let key = (shown(&change.of), change.name.clone());
            match &change.value {
                Some(value) if all.get(&key).is_some_and(|(agreed, _)| agreed == value) => {}
                Some(value) => drop(all.insert(key, (value.clone(), true))),
                None => drop(all.remove(&key)),
            }
        }
        // What a node kept in memory is gone with it.
        let is_there = |node: &NodeName| *node == *cluster.local() || cluster.members().is_alive(node);
        for (node, private) in self.private.iter().filter(|(node, _)| is_there(node)) {
            let key = |name: &String| (AttributeOf::Private { node: node.to_string() }, name.clone());
            all.extend(private.iter().map(|(name, value)| (key(name), (value.clone(), false))));
        }
        all.into_iter().map(|((of, name), (value, waits))| AttributeView { of, name, value, waits }).collect()
    }

    pub(crate) fn take_attribute(
        &mut self,
        cluster: &Cluster,
        agreement: &mut Agreement,
        fx: &mut Effects,
        now: Timestamp,
        token: u64,
        asked: Asked,
    ) {
        let answer = match self.keep_attribute(cluster, agreement, now, asked) {
            Ok(()) => Reply::Done { text: String::new(), took_ms: 0, notes: Vec::new() },
            Err(reason) => refused(reason, None, false),
        };
        fx.reply(token, answer, false);
    }

    fn keep_attribute(
        &mut self,
        cluster: &Cluster,
        agreement: &mut Agreement,
        now: Timestamp,
        asked: Asked,
    ) -> Result<(), String> {
        let Asked { of, name, value, delay } = asked;
        if name.is_empty() || name.len().max(value.as_ref().map_or(0, String::len)) > ATTRIBUTE_BYTES {
            return Err(format!("an attribute needs a name, and may have at most {ATTRIBUTE_BYTES} bytes"));
        }
        let known = cluster.config().cluster.nodes.iter();
        let holder = holder(&of);
        let node = match (&of, &holder) {
            (AttributeOf::Private { node }, _) => Some(NodeName::new(node)),
            (_, holder) => holder.as_ref().and_then(Holder::node).cloned(),
        };
        if let Some(node) = node.as_ref().filter(|node| !known.clone().any(|it| it == *node)) {
            return Err(format!("unknown node {node}"));
        }
        let Some(of) = holder else {
            let node = node.unwrap_or_else(|| cluster.local().clone());
            let private = self.private.entry(node).or_default();
            match value {
                Some(value) if private.len() < WAITING_MAX => drop(private.insert(name, value)),
                Some(_) => return Err("there are too many private attributes".to_owned()),
                None => drop(private.remove(&name)),
            }
            for peer in cluster.config().cluster.nodes.clone() {
                self.share_private(cluster, agreement, &peer);
            }
            return Ok(());
        };
        let waits = self.waiting.iter().any(|it| it.change.of == of && it.change.name == name);
        let record = cluster.ledger().record();
        if !waits && record.is_some_and(|record| record.attributes.get(&of, &name) == value.as_deref()) {
            return Ok(());
        }
        if !waits && self.waiting.len() >= WAITING_MAX {
            return Err("too many changes are waiting to be committed by the cluster".to_owned());
        }
        self.put(AttributeChange { of, name, value }, now + delay.min(HELD_MAX));
        Ok(())
    }

    /// Sets or removes an attribute of this node that lasts until it leaves.
    pub(crate) fn set_local(&mut self, cluster: &Cluster, now: Timestamp, name: &str, value: Option<String>) {
        let of = Holder::Run(cluster.local().clone());
        let waits = self.waiting.iter().any(|it| it.change.of == of && it.change.name == name);
        if waits || cluster.record().is_some_and(|record| record.attributes.get(&of, name) != value.as_deref()) {
            self.put(AttributeChange { of, name: name.to_owned(), value }, now);
        }
    }

    /// Tells another node what the agents of this one keep in memory alone.
    pub(crate) fn share_private(&self, cluster: &Cluster, agreement: &mut Agreement, peer: &NodeName) {
        let is_read = cluster.ledger().record().is_some_and(|record| record.wire_version >= ATTRIBUTES_FROM);
        if let Some(own) = self.private.get(cluster.local()).filter(|_| is_read && *peer != *cluster.local()).cloned() {
            agreement.send_to(cluster, peer, &PeerMessage::Private(own));
        }
    }

    /// Tells the DC what the record does not show, all in one entry; the newest one holds everything that is left of those
    /// before it.
    pub(crate) fn tell_attributes(&mut self, cluster: &mut Cluster, agreement: &mut Agreement, now: Timestamp) {
        let Some(record) = self.record_with_attributes(cluster).cloned() else { return };
        let local = cluster.local();
        let applied = record.attributes.said_by(local, cluster.incarnation());
        self.waiting.retain_mut(|it| {
            let AttributeChange { of, name, value } = &it.change;
            let shows = record.attributes.get(of, name) == value.as_deref();
            it.shown_since = shows.then(|| it.shown_since.unwrap_or(now));
            // Of another node's run that is over nothing is to be said to its next one.
            let is_over = matches!(of, Holder::Run(node) if node != local && !record.is_admitted(node));
            // Once it was applied, another value is somebody's newer word. Only with a lost node its own are forgotten.
            let is_own = *of == Holder::Run(local.clone()) && record.attributes.get(of, name).is_none();
            let is_overruled = !shows && !is_own && it.said_in.is_some_and(|number| number <= applied);
            !is_over && !is_overruled && it.shown_since.is_none_or(|since| now < since + SETTLED)
        });
        let due = self.waiting.iter().filter(|it| it.shown_since.is_none() && it.due_at <= now);
        let changes: Vec<AttributeChange> = due.map(|it| &it.change).filter(|it| record.is_news(it)).cloned().collect();
        if changes.is_empty() || (changes == self.said && now < self.said_at + REPEAT) {
            return;
        }
        self.number += 1;
        for it in &mut self.waiting {
            if changes.contains(&it.change) {
                it.said_in = it.said_in.or(Some(self.number));
            }
        }
        (self.said, self.said_at) = (changes.clone(), now);
        let (node, incarnation, number) = (cluster.local().clone(), cluster.incarnation(), self.number);
        agreement.submit(cluster, vec![Entry::Attributes { node, incarnation, number, changes }]);
    }
}
