//! Keeps one record of each interruption of a group. The status, the alerts, the metrics and the web page read that record.
//!
//! An incident begins with the log entry that interrupts the group, and ends when the group is running again. Every node applies the
//! same entries, so the nodes agree on its cause. A node that was not a member can only estimate what has happened meanwhile.

pub(crate) mod cause;
mod crash_loop;
pub(crate) mod history;
pub(crate) mod incident;
mod progress;
pub(crate) mod records;

use crate::cluster::Cluster;
use crash_loop::Relapses;
use hearth_api::{OutageCause, OutageHistogram};
use hearth_cib::ClusterState;
use hearth_scheduler::Demand;
use hearth_types::{GroupId, NodeName, ResourceId, Timestamp};
use history::{Outage, OutageHistory};
use incident::{Downtime, Incident, IncidentKind};
pub(crate) use progress::Recovery;
use records::Records;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The interval at which the history is saved without a change. After a power failure, an outage is dated from the last save.
const SAVE_INTERVAL: Duration = Duration::from_secs(60);

/// The incidents and the outage history of all groups.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Outages {
    incidents: BTreeMap<GroupId, Incident>,
    groups: BTreeMap<GroupId, GroupTrack>,
    /// `None` until the driver has provided the stored history.
    records: Option<Records>,
    /// The groups that resources.crm wants only partly or not at all, according to the latest review.
    demands: BTreeMap<GroupId, Demand>,
    /// The nodes that have joined, and whose reports still come from their first probes.
    probing_nodes: BTreeSet<NodeName>,
    /// The time at which this node last had a current cluster state, and whether it still has one.
    current_at: Option<(Timestamp, bool)>,
    /// The time until which reports may still describe a period without a quorum.
    catching_up_until: Timestamp,
    /// The digests of the running and the loaded resources when the ids of the groups were last compared.
    digests: (u64, u64),
    next_save_at: Timestamp,
    /// The groups that the next [`Outages::update`] examines.
    #[serde(skip)]
    changed: BTreeSet<GroupId>,
}

/// This node's knowledge of a group's last run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct GroupTrack {
    /// The node on which this daemon last saw the group running.
    node: Option<NodeName>,
    /// The members that were serving clients there. Checks serve nobody.
    served: Vec<ResourceId>,
    /// The group's alias and its members, by which it is recognised if an edit changes its id.
    identity: (Option<String>, Vec<ResourceId>),
    /// The wall time since which this node has not known whether the group is running, in milliseconds since 1970.
    unseen_since_ms: Option<u64>,
    relapses: Relapses,
}

impl Outages {
    /// Continues the history that the previous daemon has saved.
    pub(crate) fn load(&mut self, mut history: OutageHistory, cluster: &Cluster, now: Timestamp) {
        for (id, group) in &mut history.groups {
            self.groups.entry(id.clone()).or_default().unseen_since_ms = Some(history.seen_ms);
            // Release 0.4.0 lists an outage in progress with the finished ones.
            let listed = Arc::make_mut(group).outages.pop_if(|outage| outage.to_ms.is_none());
            let Some(Outage { from_ms, cause, was_disabled, .. }) = history.ongoing.remove(id).or(listed) else {
                continue;
            };
            let downtime = Some(Downtime { estimated_from_ms: Some(from_ms), was_disabled, ..Downtime::default() });
            let incident = Incident::new(None, IncidentKind::Unknown, OutageCause::Stated(cause), Duration::ZERO);
            self.incidents.insert(id.clone(), Incident { downtime, ..incident });
        }
        let records = self.records.insert(Records::default());
        (records.history, records.started_ms) = (history, cluster.wall_ms(now).unwrap_or(0));
        cluster.cluster_state().into_iter().for_each(|state| self.recheck_all(state));
    }

    /// Returns the history if it should be saved now.
    pub(crate) fn take_unsaved(&mut self, cluster: &Cluster, now: Timestamp) -> Option<OutageHistory> {
        let is_due = self.is_current() && now >= self.next_save_at;
        let (records, now_ms) =
            (self.records.as_mut().filter(|records| records.is_unsaved || is_due)?, cluster.wall_ms(now)?);
        if self.current_at.is_some_and(|(_, is_current)| is_current) {
            records.history.seen_ms = now_ms;
            let is_here = |id: &GroupId, track: &GroupTrack| {
                track.node.as_ref() == Some(cluster.local()) && !self.incidents.contains_key(id)
            };
            for (id, _) in self.groups.iter().filter(|(id, track)| is_due && is_here(id, track)) {
                records.edit(id).into_iter().for_each(|history| history.last_ran_ms = Some(now_ms));
            }
        }
        records.is_unsaved = false;
        self.next_save_at = if is_due { now + SAVE_INTERVAL } else { self.next_save_at };
        let ongoing =
            self.incidents.iter().filter_map(|(id, incident)| Some((id.clone(), incident.record(now, now_ms)?)));
        Some(records.snapshot(ongoing.collect()))
    }

    /// Returns the attributes that this node should publish now, each as a group and its records.
    pub(crate) fn take_publications(&mut self, cluster: &Cluster, now: Timestamp) -> Vec<(GroupId, Option<String>)> {
        let state = cluster.cluster_state().filter(|_| self.is_current());
        let publish =
            |(records, state): (&mut Records, _)| records.publish(state, now, cluster.wall_ms(now).unwrap_or(0));
        self.records.as_mut().zip(state).map(publish).unwrap_or_default()
    }

    pub(crate) fn set_demands(&mut self, demands: BTreeMap<GroupId, Demand>) {
        self.changed.extend(self.demands.keys().chain(demands.keys()).cloned());
        self.demands = demands;
    }

    /// Makes the next [`Outages::update`] examine every group.
    fn recheck_all(&mut self, state: &ClusterState) {
        self.changed.extend(state.model.groups.iter().map(|group| &group.id).chain(self.incidents.keys()).cloned());
    }

    /// Returns true if this node is a member with a current cluster state.
    pub(crate) fn is_current(&self) -> bool {
        self.current_at.is_some_and(|(_, is_current)| is_current)
    }

    /// Returns true once the driver has provided the stored history.
    pub(crate) fn has_history(&self) -> bool {
        self.records.is_some()
    }

    pub(crate) fn is_unsaved(&self) -> bool {
        self.records.as_ref().is_some_and(|records| records.is_unsaved)
    }

    pub(crate) fn has_run(&self, group: &GroupId) -> bool {
        self.records.as_ref().is_some_and(|records| records.history.groups.contains_key(group))
    }

    pub(crate) fn recorded_groups(&self) -> impl Iterator<Item = &GroupId> {
        self.records.iter().flat_map(|records| records.history.groups.keys())
    }

    pub(crate) fn demands(&self) -> &BTreeMap<GroupId, Demand> {
        &self.demands
    }

    pub(crate) fn next_deadline(&self) -> Option<Timestamp> {
        self.records.as_ref().filter(|_| self.is_current())?.next_publication()
    }

    /// Returns the incident of a group that the log shows as interrupted.
    pub(crate) fn logged_incident(&self, group: &GroupId) -> Option<&Incident> {
        self.incidents.get(group).filter(|incident| !incident.is_unlogged)
    }

    /// Returns true if a group has failed repeatedly, and has not been running for long enough since to count as recovered.
    pub(crate) fn may_relapse(&self, group: &GroupId, now: Timestamp) -> bool {
        self.groups.get(group).is_some_and(|track| track.relapses.count > 1 && track.relapses.is_current(now))
    }

    /// Returns the number of failures and the latest cause, if a group is in a crash loop.
    pub(crate) fn crash_loop(&self, group: &GroupId, now: Timestamp) -> Option<(u32, &str)> {
        let relapses = Some(&self.groups.get(group)?.relapses).filter(|relapses| relapses.is_current(now))?;
        Some((relapses.count, relapses.loop_cause.as_deref()?))
    }

    /// Returns the time since which a group has been observed and its finished outages, oldest first. `None` if it has never run.
    pub(crate) fn finished(&self, group: &GroupId) -> Option<(u64, impl Iterator<Item = &Outage> + use<'_>)> {
        let records = self.records.as_ref()?;
        Some((records.history.groups.get(group)?.since_ms, records.outages(group)))
    }

    /// Returns the outage in progress. It counts as finished if the group is `running_on` a node, which that node knows before the log.
    pub(crate) fn ongoing(
        &self,
        cluster: &Cluster,
        group: &GroupId,
        running_on: Option<NodeName>,
        now: Timestamp,
    ) -> Option<Outage> {
        let relapses = &self.groups.get(group)?.relapses;
        if let Some((from_ms, cause)) =
            relapses.loop_from_ms.zip(relapses.loop_cause.clone()).filter(|_| relapses.is_current(now))
        {
            return Some(Outage { from_ms, cause, ..Outage::default() });
        }
        let (incident, now_ms) = (self.incidents.get(group)?, cluster.wall_ms(now)?);
        match running_on.filter(|_| incident.downtime.as_ref().is_some_and(|downtime| downtime.is_confirmed)) {
            Some(node) => incident.final_record(Some(&node), &cluster.config().cluster, now, now_ms),
            None => incident.record(now, now_ms),
        }
    }

    pub(crate) fn histograms(&self) -> Vec<OutageHistogram> {
        self.records.iter().flat_map(|records| records.histograms.values()).cloned().collect()
    }
}
