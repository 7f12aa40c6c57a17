//! The outages of one group.

use hearth_api::{AvailabilityView, FailoverView, GroupView, Incident, IncidentKind, OutageView, RunState, Status};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

pub(super) const DAY_MS: u64 = 86_400_000;
/// Outages that ended longer ago than this are deleted.
const RETENTION_MS: u64 = 366 * DAY_MS;
/// The maximum number of stored outages for each group. Beyond that, the shortest is deleted.
pub(super) const MAX_OUTAGES: usize = 200;
/// The maximum number of outages for each group in a status.
const MAX_REPORTED_OUTAGES: usize = 5;
/// The cause of an outage whose beginning this node did not observe.
pub(super) const UNOBSERVED_CAUSE: &str = "it was already down when this node joined the cluster";

/// The availability history of one group, from the time when it first ran.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct GroupHistory {
    /// The start of the observation, in milliseconds since the Unix epoch.
    pub since_ms: u64,
    /// The outages, oldest first. The last one may still be in progress.
    pub outages: Vec<Outage>,
    /// The time at which the group was last seen running on this node, in milliseconds since the Unix epoch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_ran_ms: Option<u64>,
    /// True if the group had been taken off this node on request, and was not running yet at the last observation.
    #[serde(skip)]
    pub was_leaving: bool,
    /// The location at which this daemon last saw the group.
    #[serde(skip)]
    pub last_location: Option<Location>,
    /// The time of the last observation before this node was off or frozen, until it has seen the group again.
    #[serde(skip)]
    pub unobserved_since_ms: Option<u64>,
    /// The members that were running when this daemon last saw the group running.
    #[serde(skip)]
    pub last_members: Members,
    /// True from the time at which a clone does not need this instance until it is running again.
    #[serde(skip)]
    pub is_spare: bool,
    /// True if there was an outage that offline nodes have not been informed of.
    #[serde(skip)]
    pub has_unreported_outage: bool,
    /// True if this node should report its outages although it is not the DC, because its peers have inaccurate ones.
    #[serde(skip)]
    pub has_correction: bool,
    /// The start of an outage from just before this daemon's start. The previous daemon may have ended before it reported that.
    #[serde(skip)]
    pub inherited_outage_ms: Option<u64>,
    /// The kind of the last outage's cause, while its incident may still add to that cause.
    #[serde(skip)]
    pub cause_kind: Option<IncidentKind>,
    /// The circumstances of the outage in progress, if it began without a quorum.
    #[serde(skip)]
    pub presumed: Option<PresumedOutage>,
    /// The stop of the group on this node while it was cut off.
    #[serde(skip)]
    pub local_stop: Option<LocalStop>,
    /// The start of the latest outage that only this node has observed, because it was the owner and had no quorum.
    #[serde(skip)]
    pub own_outage_ms: Option<u64>,
    /// The start of the latest wrong report of that outage.
    #[serde(skip)]
    pub corrected_report_ms: Option<u64>,
}

/// The stop of a group on a node that is cut off. Whether it was an outage is known only when the node has returned.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct LocalStop {
    at_ms: u64,
    incident: Option<Incident>,
    /// The membership generation of the node.
    generation: Option<u64>,
}

/// The ids of some members of a group, in their order.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Members {
    all: Vec<String>,
    /// The members other than checks.
    services: Vec<String>,
    /// True if the group has had other members since, even if a rollback has restored these.
    pub is_edited: bool,
}

impl Members {
    pub(super) fn new<'a>(ids: impl IntoIterator<Item = &'a String>, status: &Status) -> Members {
        let all = Vec::from_iter(ids.into_iter().cloned());
        let services = all.iter().filter(|id| !status.internal.checks.contains(*id)).cloned().collect();
        Members { all, services, is_edited: false }
    }
}

/// The beginning of an outage that the nodes could not agree on. The group may have kept running on a silent node.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct PresumedOutage {
    node: String,
    /// The membership generation of that node.
    generation: Option<u64>,
    /// The index of the log.
    applied: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Outage {
    pub from_ms: u64,
    /// The end of the outage; `None` while it is in progress.
    pub to_ms: Option<u64>,
    pub cause: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failover: Option<FailoverView>,
    /// True if the node that recorded the outage was off or frozen for a part of it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_incomplete: bool,
}

/// The node on which a group is running, if any.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Location {
    Node(String),
    Nowhere,
}

impl Location {
    /// Returns the location of a group, or `None` if its node is still `probing` it.
    pub(super) fn of_group(group: &GroupView, probing: &BTreeSet<&str>) -> Option<Location> {
        (!probing.contains(&*group.id)).then(|| match (&group.state, &group.node) {
            (RunState::Started, Some(node)) => Location::Node(node.clone()),
            _ => Location::Nowhere,
        })
    }
}

fn local_generation(status: &Status) -> Option<u64> {
    status.internal.generations.get(&status.local).copied()
}

impl GroupHistory {
    pub(super) fn new(since_ms: u64, location: Location, last_members: Members) -> GroupHistory {
        GroupHistory { since_ms, last_location: Some(location), last_members, ..GroupHistory::default() }
    }

    /// Returns true if a group is incomplete only because members were added or enabled, or its last services were removed. Checks
    /// serve no clients, so they may have been replaced or restarted.
    pub(super) fn is_only_growing(&self, group: &GroupView, status: &Status) -> bool {
        let is_here = matches!(&self.last_location, Some(Location::Node(node)) if group.node.as_ref() == Some(node));
        let keeps_old_members = || {
            let (old, new) = (&self.last_members.services, Members::new(&group.resources, status).services);
            let old = if old.starts_with(&new) { &new } else { old };
            let members = status.resources.iter().filter(|member| member.group == group.id);
            // A new member other than an address restarts the later ones, which only their node sees.
            let services = members.filter(|member| !status.internal.checks.contains(&member.id));
            let kept = services.take_while(|member| old.contains(&member.id) || member.gate.is_some());
            kept.filter(|member| old.contains(&member.id) && member.state == RunState::Started).count() == old.len()
        };
        is_here && (self.last_members.is_edited || group.resources != self.last_members.all) && keeps_old_members()
    }

    /// Updates the time of the last run on this node. `old_node` is where the group was running at the previous observation. A
    /// drill can move it here and back between two observations, which only the new `incident` shows.
    pub(super) fn note_local_run(&mut self, old_node: Option<&String>, incident: Option<&Incident>, status: &Status) {
        let is_leaving = incident.is_some_and(|it| it.node == status.local && it.kind == IncidentKind::Planned);
        if old_node == Some(&status.local) || (is_leaving && !self.was_leaving) {
            self.last_ran_ms = Some(status.wall_ms);
        }
        self.was_leaving = is_leaving && incident.is_some_and(|it| it.ended_at.is_none());
    }

    /// Stops tracking a clone instance that its clone does not currently need, and keeps its history. Returns true if
    /// this ended an outage.
    pub(super) fn suspend_tracking(&mut self, now_ms: u64) -> bool {
        (self.last_location, self.cause_kind, self.presumed, self.unobserved_since_ms) = (None, None, None, None);
        self.is_spare = true;
        let open = self.outages.last_mut().filter(|outage| outage.to_ms.is_none());
        open.map(|outage| outage.to_ms = Some(now_ms.max(outage.from_ms))).is_some()
    }

    /// Ends the outage that is in progress, or adds a new one if there is none. `node` is where this daemon last saw the
    /// group running.
    pub(super) fn record_outage(
        &mut self,
        (from_ms, to_ms): (u64, Option<u64>),
        node: Option<String>,
        incident: Option<&Incident>,
        (group, status): (&GroupView, &Status),
    ) {
        if let Some(last) = self.outages.last_mut().filter(|last| last.to_ms.is_none()) {
            last.to_ms = to_ms.map(|to| to.max(last.from_ms));
            return;
        }

        let is_unshared = |node: &String| !status.quorum && (*node == status.local || group.state == RunState::Blocked);
        self.presumed = node.clone().filter(is_unshared).map(|node| PresumedOutage {
            generation: status.internal.generations.get(&node).copied(),
            node,
            applied: status.applied,
        });
        let is_decided = incident.is_some_and(|incident| incident.kind == IncidentKind::Decision);
        self.cause_kind = (node.is_some() || is_decided).then_some(IncidentKind::Unknown);

        let detection_ms = incident.filter(|_| node.is_some()).map_or(0, |incident| incident.detection_ms);
        // The owner may have rebooted and missed the beginning of the outage, so this node reports it.
        self.has_correction |= detection_ms > 0 && node.as_ref() != Some(&status.local);
        let up_since_ms = self.outages.last().and_then(|last| last.to_ms).unwrap_or(self.since_ms);
        let from_ms = from_ms.saturating_sub(detection_ms).max(up_since_ms.min(from_ms));
        let cause = match node {
            Some(node) => incident.map_or_else(|| format!("it stopped running on {node}"), |it| it.cause.clone()),
            None => UNOBSERVED_CAUSE.to_owned(),
        };
        self.outages.push(Outage { from_ms, to_ms, cause, ..Outage::default() });
    }

    /// Notes that the group is not running, if it was assigned to this node when the node was cut off.
    pub(super) fn note_local_stop(&mut self, group: &GroupView, status: &Status) {
        let was_here = match &self.last_location {
            Some(Location::Node(node)) => *node == status.local,
            Some(Location::Nowhere) => group.node.as_ref() == Some(&status.local),
            None => false,
        };
        if was_here && self.local_stop.is_none() {
            let incident = status.internal.incidents.get(&group.id).filter(|it| it.ended_at.is_none()).cloned();
            self.local_stop = Some(LocalStop { at_ms: status.wall_ms, incident, generation: local_generation(status) });
        }
    }

    /// Begins an outage at the noted stop if this node has remained a member, because no other node has then taken the group
    /// over. That happens if all nodes were cut off. Returns true if it has begun one.
    pub(super) fn confirm_local_stop(&mut self, group: &GroupView, status: &Status) -> bool {
        let stop = self.local_stop.take().filter(|stop| stop.generation == local_generation(status));
        let Some(LocalStop { at_ms, incident, generation }) = stop else { return false };
        self.record_outage((at_ms, None), Some(status.local.clone()), incident.as_ref(), (group, status));
        self.presumed = Some(PresumedOutage { node: status.local.clone(), generation, applied: status.applied });
        (self.last_location, self.unobserved_since_ms) = (Some(Location::Nowhere), None);
        true
    }

    /// Notes that this node has missed a part of the last outage. A peer's report replaces that outage.
    pub(super) fn mark_incomplete(&mut self) {
        self.outages.last_mut().into_iter().for_each(|outage| outage.is_incomplete = true);
    }

    /// Settles a presumed outage once the group is running again, if its previous owner has remained a member. Only that node
    /// knows whether the group was down, so it reports its outage. The others delete theirs, unless the group has moved or the
    /// log shows an interruption. Returns the start of a deleted outage.
    pub(super) fn settle_presumed_outage(&mut self, logged: Option<&Incident>, status: &Status) -> Option<u64> {
        let Some(Location::Node(node)) = &self.last_location else { return None };
        let presumed =
            self.presumed.take().filter(|it| it.generation.as_ref() == status.internal.generations.get(&it.node))?;
        if presumed.node == status.local {
            (self.own_outage_ms, self.has_correction) = (self.outages.last().map(|outage| outage.from_ms), true);
            return None;
        }
        let is_old = |incident: &Incident| incident.ended_at.is_some_and(|index| index <= presumed.applied);
        if presumed.node != *node || !logged.is_none_or(is_old) {
            return None;
        }
        (self.cause_kind, self.has_unreported_outage) = (None, false);
        self.outages.pop().map(|outage| outage.from_ms)
    }

    /// Copies the cause of the last outage from its incident. Returns true if the outage has changed.
    pub(super) fn follow_incident(&mut self, incident: Option<&Incident>) -> bool {
        let (Some(kind), Some(outage)) = (&mut self.cause_kind, self.outages.last_mut()) else { return false };
        let before = outage.clone();
        if let Some(incident) = incident.filter(|incident| incident.kind >= (*kind).max(IncidentKind::Decision)) {
            (*kind, outage.cause) = (incident.kind, incident.cause.clone());
            if let (true, Some(Location::Node(to))) = (incident.is_failover(), &self.last_location) {
                outage.failover =
                    (incident.node != *to).then(|| FailoverView { from: incident.node.clone(), to: to.clone() });
            }
        }
        self.cause_kind.take_if(|_| outage.to_ms.is_some());
        *outage != before
    }

    /// Returns the figures of the group. Unless this node `is_observing` the cluster, an outage in progress may have ended.
    pub(super) fn view(&self, group: &str, now_ms: u64, is_observing: bool) -> AvailabilityView {
        let uptime_ratio = |days: u64| {
            let from_ms = now_ms.saturating_sub(days * DAY_MS).max(self.since_ms);
            let down_ms: u64 = self.outages.iter().map(|outage| outage.overlap_ms(from_ms, now_ms)).sum();
            let total_ms = now_ms.saturating_sub(from_ms).max(1);
            1.0 - down_ms.min(total_ms) as f64 / total_ms as f64
        };

        let to_view = |outage: &Outage| OutageView {
            from_ms: outage.from_ms,
            took_ms: outage.to_ms.map(|to| to.saturating_sub(outage.from_ms)),
            cause: match outage.cause.as_str() {
                UNOBSERVED_CAUSE => format!("{UNOBSERVED_CAUSE}, so the start and the duration are estimates"),
                cause if outage.is_incomplete || (outage.to_ms.is_none() && !is_observing) => {
                    format!(
                        "{cause}; this node missed a part of what happened, so the times and the cause are uncertain"
                    )
                }
                // A hung service fails its check only after two timeouts.
                cause if cause.starts_with("check::") => format!(
                    "{cause}; clients may have waited longer, because the time before that failure is not counted"
                ),
                cause => cause.to_owned(),
            },
            failover: outage.failover.clone(),
        };
        AvailabilityView {
            group: group.to_owned(),
            since_ms: self.since_ms,
            day: uptime_ratio(1),
            month: uptime_ratio(30),
            year: uptime_ratio(365),
            outages: self.outages.iter().rev().take(MAX_REPORTED_OUTAGES).map(to_view).collect(),
        }
    }

    /// Deletes expired outages, and the shortest earlier outage if there are too many.
    pub(super) fn prune_outages(&mut self, now_ms: u64) {
        self.outages.retain(|outage| outage.to_ms.is_none_or(|to| now_ms.saturating_sub(to) < RETENTION_MS));
        if self.outages.len() > MAX_OUTAGES {
            let length = |outage: &Outage| outage.overlap_ms(0, now_ms);
            let shortest = (0..self.outages.len() - 1).min_by_key(|index| length(&self.outages[*index]));
            shortest.map(|index| self.outages.remove(index));
        }
    }
}

impl Outage {
    /// Returns true if the times of the outage are not all from observations.
    pub(super) fn is_estimate(&self) -> bool {
        self.is_incomplete || self.cause == UNOBSERVED_CAUSE
    }

    /// Returns true if two outages share a moment.
    pub(super) fn overlaps(&self, other: &Outage) -> bool {
        other.to_ms.is_none_or(|to| to >= self.from_ms) && self.to_ms.is_none_or(|to| to >= other.from_ms)
    }

    /// Returns how many milliseconds of this outage lie between `from_ms` and `now_ms`.
    fn overlap_ms(&self, from_ms: u64, now_ms: u64) -> u64 {
        self.to_ms.unwrap_or(now_ms).min(now_ms).saturating_sub(self.from_ms.max(from_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Returns true if an edit of a running group's members counts as an outage while only `started` are running.
    fn is_outage(old: &str, new: &str, started: &str) -> bool {
        let words = |text: &str| Vec::from_iter(text.split(' ').map(str::to_owned));
        let member = |id: &String| {
            let state = if words(started).contains(id) { "started" } else { "stopped" };
            json!({ "id": id, "agent": "", "state": state, "group": "web", "may_be_active": [] })
        };
        let resources = serde_json::from_value(words(new).iter().map(member).collect()).unwrap();
        let group = json!({ "id": "web", "state": "starting", "node": "a", "preferred": [], "resources": words(new), "reason": "" });
        let mut status = Status { resources, ..Status::default() };
        status.internal.checks = words("alive healthy").into_iter().collect();
        let history = GroupHistory::new(0, Location::Node("a".into()), Members::new(&words(old), &status));
        !history.is_only_growing(&serde_json::from_value(group).unwrap(), &status)
    }

    /// Harm: after a drill, the dry run reports that the group has never run on the backup node.
    #[test]
    fn a_run_between_two_observations_counts_unless_it_has_failed() {
        let last_run = |kind, ends: &[Option<u64>]| {
            let mut history = GroupHistory::default();
            for (wall_ms, end) in (7..).zip(ends) {
                let incident =
                    json!({ "node": "b", "kind": kind, "cause": "", "has_failed_recovery": false, "ended_at": end });
                let status = Status { local: "b".into(), wall_ms, ..Status::default() };
                history.note_local_run(None, Some(&serde_json::from_value(incident).unwrap()), &status);
            }
            history.last_ran_ms
        };
        assert_eq!(last_run(IncidentKind::Planned, &[Some(9)]), Some(7));
        assert_eq!(last_run(IncidentKind::Planned, &[None, None, Some(9)]), Some(7), "a long stop is no run");
        assert_eq!(last_run(IncidentKind::Fault, &[Some(9)]), None);
    }

    #[test]
    fn an_edit_is_an_outage_only_if_it_interrupts_a_service() {
        assert!(!is_outage("db alive", "db Delay alive", "db"));
        assert!(!is_outage("db Delay alive", "db alive", "db"));
        assert!(!is_outage("db alive", "db healthy", "db"));
        assert!(is_outage("db web alive", "db Delay web alive", "db web"));
        assert!(is_outage("db nginx alive", "db apache2 alive", "db"));
        assert!(is_outage("db web alive", "web alive", "web"));
        assert!(is_outage("db alive", "db alive", "db"));
    }
}
