//! Keeps the outage history equal on all nodes.
//!
//! Every node measures each outage, and shows its own draft until one node has published the record in the cluster state. That is
//! the DC, unless it has missed a part of the outage. Every node copies the published records, and no node corrects another.

use super::history::{GroupHistory, Outage, OutageHistory, decode_records};
use hearth_api::OutageHistogram;
use hearth_cib::{AttributeOwner, ClusterState};
use hearth_types::{GroupId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The attribute set that holds the newest records, with one attribute for each group. A node that was off for
/// long misses the earlier records.
const ATTRIBUTE_SET: &str = "hearth-outages";
/// The most groups whose records are published, so that the agents have room for their attributes.
const MAX_PUBLISHED_GROUPS: usize = hearth_cib::MAX_ATTRIBUTES / 4;
/// The time for which the DC collects records, so that the groups of one node, which fail together, are published together.
pub(super) const PUBLICATION_DELAY: Duration = Duration::from_millis(500);

/// Returns the owner of the attributes that hold the records.
pub(crate) fn attribute_set() -> AttributeOwner {
    AttributeOwner::Set(ATTRIBUTE_SET.to_owned())
}

/// The history, and the records that are not part of it yet.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Records {
    pub history: OutageHistory,
    /// The outages that no node has published yet, and the time at which this node will.
    drafts: BTreeMap<GroupId, (Vec<Outage>, Timestamp)>,
    /// The attribute of each group as it was last copied, so that a takeover of many groups does not decode them all again.
    copied: BTreeMap<GroupId, String>,
    /// The durations of the outages that have begun since `started_ms`.
    pub histograms: BTreeMap<GroupId, OutageHistogram>,
    pub started_ms: u64,
    pub is_unsaved: bool,
}

impl Records {
    /// Returns the history of a group for a change, if the group has ever run.
    pub(super) fn edit(&mut self, group: &GroupId) -> Option<&mut GroupHistory> {
        let history = self.history.groups.get_mut(group)?;
        self.is_unsaved = true;
        Some(Arc::make_mut(history))
    }

    /// Returns the finished outages of a group, oldest first.
    pub(super) fn outages(&self, group: &GroupId) -> impl DoubleEndedIterator<Item = &Outage> + use<'_> {
        let drafts = self.drafts.get(group).map_or(&[][..], |(drafts, _)| drafts);
        let published = self.history.groups.get(group).map_or(&[][..], |history| &history.outages);
        published.iter().filter(|outage| !drafts.iter().any(|draft| draft.overlaps(outage))).chain(drafts)
    }

    /// Notes an outage that this node has measured. It will be published at `due_at`, unless another node is faster.
    pub(super) fn add_draft(&mut self, group: &GroupId, outage: Outage, due_at: Timestamp) {
        if self.edit(group).is_some() {
            let (drafts, latest_due_at) = self.drafts.entry(group.clone()).or_insert((Vec::new(), due_at));
            *latest_due_at = due_at.max(*latest_due_at);
            drafts.retain(|draft| !draft.overlaps(&outage));
            drafts.push(outage);
        }
    }

    fn append(&mut self, group: &GroupId, outage: Outage, now_ms: u64) {
        let took_ms = outage.duration_within(0, u64::MAX);
        let counts = !outage.was_disabled && outage.from_ms >= self.started_ms;
        if self.edit(group).is_some_and(|history| history.append(outage, now_ms)) && counts {
            let empty = || OutageHistogram { group: group.to_string(), ..OutageHistogram::default() };
            self.histograms.entry(group.clone()).or_insert_with(empty).record_outage(took_ms);
        }
    }

    /// Copies the new records of a group from the cluster state. Each replaces this node's draft of it.
    pub(super) fn copy_published(&mut self, state: &ClusterState, group: &GroupId, now_ms: u64) {
        let published = self.history.groups.get(group).zip(state.attributes.get(&attribute_set(), group.as_str()));
        let Some((history, value)) =
            published.filter(|(_, value)| self.copied.get(group).is_none_or(|old| old != value))
        else {
            return;
        };
        self.copied.insert(group.clone(), value.to_owned());
        for outage in history.missing_records(value, now_ms) {
            if let Some((drafts, _)) = self.drafts.get_mut(group) {
                // The clocks of the nodes may differ, so the oldest draft is taken for this outage if none overlaps it.
                let count = drafts.iter().rposition(|draft| draft.overlaps(&outage)).unwrap_or(0) + 1;
                drafts.drain(..count);
                if drafts.is_empty() {
                    self.drafts.remove(group);
                }
            }
            self.append(group, outage, now_ms);
        }
    }

    /// Prepares to publish again the failovers that the cluster state has lost, because this node's side has lost a split. They become
    /// estimates, because the other side may have served the clients.
    pub(super) fn restore_lost_failovers(&mut self, state: &ClusterState, now: Timestamp) {
        for (group, history) in &self.history.groups {
            let last = history.outages.last().filter(|last| last.failover.is_some() && !last.phases.is_empty());
            let Some(last) = last.filter(|_| !self.drafts.contains_key(group)) else { continue };
            let published = decode_records(state.attributes.get(&attribute_set(), group.as_str()).unwrap_or_default());
            if !published.iter().any(|outage| outage.overlaps(last)) {
                let owner = state.assignments.get(group).map(|assignment| assignment.node.as_str());
                let failover = last.failover.clone().filter(|nodes| owner == Some(&nodes.to));
                let estimate = Outage { is_incomplete: true, failover, phases: Vec::new(), ..last.clone() };
                self.drafts.insert(group.clone(), (vec![estimate], now + 4 * PUBLICATION_DELAY));
            }
        }
    }

    pub(super) fn next_publication(&self) -> Option<Timestamp> {
        self.drafts.values().map(|(_, due_at)| *due_at).min()
    }

    /// Enters the drafts that are due into the history. Returns the new value of each of their attributes.
    pub(super) fn publish(
        &mut self,
        state: &ClusterState,
        now: Timestamp,
        now_ms: u64,
    ) -> Vec<(GroupId, Option<String>)> {
        if self.next_publication().is_none_or(|due_at| now < due_at) {
            return Vec::new();
        }
        let (set, mut values) = (attribute_set(), Vec::new());
        let mut room = MAX_PUBLISHED_GROUPS.saturating_sub(state.attributes.names_of(set.clone()).count());
        let due = Vec::from_iter(self.drafts.extract_if(.., |_, (_, due_at)| *due_at < now + PUBLICATION_DELAY));
        for (group, (drafts, _)) in due {
            drafts.into_iter().for_each(|outage| self.append(&group, outage, now_ms));
            let is_new = state.attributes.get(&set, group.as_str()).is_none();
            if let Some(history) = self.history.groups.get(&group).filter(|_| room > 0 || !is_new) {
                room -= usize::from(is_new);
                values.push((group, history.attribute_value()));
            }
        }
        let published = state.attributes.names_of(set).map(GroupId::from);
        values.extend(published.filter(|group| state.model.group(group).is_none()).map(|group| (group, None)));
        values
    }

    /// Moves the records of a group to its new id, or deletes them if it has none.
    pub(super) fn rename(&mut self, old: &GroupId, new: Option<&GroupId>) {
        self.is_unsaved = true;
        self.histograms.remove(old);
        self.copied.remove(old);
        self.history
            .groups
            .extend(self.history.groups.get(old).and_then(|history| Some((new?.clone(), history.clone()))));
        self.history.groups.remove(old);
        let drafts = self.drafts.remove(old);
        self.drafts.extend(new.cloned().zip(drafts));
    }

    /// Returns the history with the drafts, for the disk.
    pub(super) fn snapshot(&self, ongoing: BTreeMap<GroupId, Outage>) -> OutageHistory {
        let mut history = OutageHistory { ongoing, ..self.history.clone() };
        for group in self.drafts.keys() {
            let outages = self.outages(group).cloned().collect();
            history.groups.entry(group.clone()).and_modify(|history| Arc::make_mut(history).outages = outages);
        }
        history
    }
}
