//! Tracks the availability of each group: its outages and their causes, preserved across restarts.
//!
//! Every node records what it observes of the whole cluster, so that no figure is lost with a node. A node observes
//! nothing while it is off. If a group is running when the node returns, the group counts as having been available in
//! the meantime. Otherwise it counts as down since the node's last observation, as after a power cut of the whole
//! cluster. The other nodes report the outages that they saw in the meantime, also to a node that was only frozen.

mod failover;
mod history;
mod shared;

use super::ControlClients;
use super::conditions::ConditionTracker;
use crate::messages::LoopSender;
use crate::os::clock;
use crate::persistence::vault;
use crate::resources::readiness::ReadinessTester;
use hearth_api::{AvailabilityView, GroupHealth, GroupView, Incident, IncidentKind, Reply, Request, RunState, Status};
use hearth_controller::Input;
use history::{DAY_MS, GroupHistory, Location, Members, Outage, UNOBSERVED_CAUSE};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::PoisonError;
use std::time::Duration;
use tokio::time::Instant;

const FILE_NAME: &str = "served";
/// The interval at which the file is saved without a change, to record that the groups are still being observed.
const SAVE_INTERVAL: Duration = Duration::from_secs(60);
/// The minimum time between two evaluations, so that the move of hundreds of groups does not cause one for every event.
const MIN_UPDATE_INTERVAL: Duration = Duration::from_millis(50);
/// The minimum time between two evaluations for each group, because the cost of a status grows with their number.
const UPDATE_INTERVAL_PER_GROUP: Duration = Duration::from_millis(1);
/// The interval between two evaluations while an alert is pending, the history cannot be saved, or a group is unreachable.
/// Only the group's owner gets an event when that last condition ends.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

impl ControlClients {
    /// Triggers a new evaluation of the groups.
    pub(crate) fn notify_state_changed(&self) {
        self.state_changed.notify_one();
    }

    /// Returns the time at which a group was last seen running on this node, in milliseconds since 1970.
    pub(crate) fn last_ran_ms(&self, group: &str) -> Option<u64> {
        self.availability.lock().unwrap_or_else(PoisonError::into_inner).groups.get(group)?.last_ran_ms
    }

    /// Suspends observation while this node is catching up with the cluster after a freeze, or resumes it.
    pub(crate) fn set_paused(&self, is_paused: bool) {
        self.availability.lock().unwrap_or_else(PoisonError::into_inner).set_paused(is_paused);
    }

    /// Updates the availability history from a status, and adds the availability figures and the latest failover to the
    /// status. Every status passes through this function, so none shows a group on its new node without also showing
    /// the failover.
    pub(crate) fn add_history(&self, status: &mut Status) {
        let mut availability = self.availability.lock().unwrap_or_else(PoisonError::into_inner);
        if !is_member(status) {
            availability.observe_as_non_member(status);
        } else if !availability.is_paused {
            availability.is_unsaved |= availability.observe(status);
        }

        status.availability = availability.views(status.wall_ms);
        let mut outages = self.outages.lock().unwrap_or_else(PoisonError::into_inner);
        if is_member(status) && !availability.is_paused {
            outages.observe(&status.groups, &status.availability, status.wall_ms);
        }
        if let Some(counters) = &mut status.counters {
            counters.outages = outages.views();
        }

        if let Some(sentence) = availability.describe_failover(status, jiff::tz::TimeZone::system) {
            let details = status.internal.details.iter().map(String::as_str);
            let sentences: Vec<&str> =
                [&*status.internal.service].into_iter().chain(details).chain([&*sentence]).collect();
            status.summary = sentences.join(" ");
            status.last_failover = Some(sentence);
        }
    }

    /// Observes the groups for as long as the daemon runs, and saves their availability in the state directory.
    ///
    /// The status is requested only after an event or a timeout, because a permanent `Request::Watch` would keep the
    /// node from becoming idle.
    pub(crate) async fn watch_availability(
        self,
        to_loop: LoopSender,
        readiness: ReadinessTester,
        state_dir: PathBuf,
        run_dir: PathBuf,
    ) {
        *self.availability.lock().unwrap_or_else(PoisonError::into_inner) = Availability::open(&state_dir);
        self.state_disk.directories.get_or_init(|| [state_dir.clone(), run_dir]);
        let (mut is_polling, mut conditions) = (false, ConditionTracker::default());
        let mut save_at = Instant::now() + SAVE_INTERVAL;
        loop {
            let wake_at = if is_polling { Instant::now() + POLL_INTERVAL } else { save_at };
            let _ = tokio::time::timeout_at(wake_at, self.state_changed.notified()).await;
            let is_due = Instant::now() >= save_at;
            if is_due {
                save_at = Instant::now() + SAVE_INTERVAL;
                self.state_disk.measure_free_space().await;
            }

            let reply = self.query_controller(&to_loop, Request::Status, "hearthd".into(), SAVE_INTERVAL).await;
            let Some(Reply::Status { status }) = reply else { continue };

            readiness.observe(is_member(&status).then_some(&status));
            conditions.observe(&status, clock::now()).into_iter().for_each(|alert| to_loop.send_input(alert));
            is_polling = has_unreachable_group(&status) || conditions.has_unconfirmed() || !is_member(&status);
            if is_member(&status) {
                let (text, reports) = {
                    let mut availability = self.availability.lock().unwrap_or_else(PoisonError::into_inner);
                    if availability.is_paused {
                        continue;
                    }
                    let is_due = std::mem::take(&mut availability.is_unsaved) || is_due;
                    (
                        is_due.then(|| availability.snapshot_json(clock::wall_ms(clock::now()))),
                        availability.take_reports(&status),
                    )
                };

                for request in reports.into_iter().chain(self.file_report(&status)) {
                    // No client waits for the reply.
                    to_loop.send_input(Input::Request { token: 0, request, by: "hearthd".into() });
                }
                if let Some(text) = text {
                    // Write outside the lock, so that status requests do not wait for the disk.
                    let state_dir = state_dir.clone();
                    let write = move || save_history(&state_dir, &text, crate::secrets::has_secrets_in_names());
                    if !matches!(tokio::task::spawn_blocking(write).await, Ok(Ok(()))) {
                        self.availability.lock().unwrap_or_else(PoisonError::into_inner).is_unsaved = true;
                        is_polling = true;
                    }
                }
            }

            tokio::time::sleep(MIN_UPDATE_INTERVAL.max(UPDATE_INTERVAL_PER_GROUP * status.groups.len() as u32)).await;
        }
    }
}

/// Returns true if a group counts as starting or blocked although all of its resources are running. Such a group is
/// waiting for its address provider or its probe port.
fn has_unreachable_group(status: &Status) -> bool {
    let mut starting: BTreeSet<&str> = status
        .groups
        .iter()
        .filter(|group| matches!(group.state, RunState::Starting | RunState::Blocked))
        .map(|group| group.id.as_str())
        .collect();
    for member in status.resources.iter().filter(|member| member.state != RunState::Started && !member.disabled) {
        starting.remove(member.group.as_str());
    }
    !starting.is_empty()
}

/// Returns true if the local node is a member with a current cluster state. Otherwise it knows nothing about the other nodes.
fn is_member(status: &Status) -> bool {
    status.nodes.iter().any(|node| node.local && node.online) && !status.internal.is_outdated
}

/// Returns the groups with a member whose state on an online node is not known yet.
fn probing_groups(status: &Status) -> BTreeSet<&str> {
    let is_online = |name: &String| status.nodes.iter().any(|node| node.name == *name && node.online);
    let unknown = status
        .resources
        .iter()
        .filter(|resource| resource.state == RunState::Unknown && resource.node.as_ref().is_some_and(is_online));
    let is_unconfirmed = |group: &&GroupView| {
        group.state == RunState::Started
            && group.node.as_ref().is_some_and(|node| status.internal.unprobed_nodes.contains(node))
    };
    let unconfirmed = status.groups.iter().filter(is_unconfirmed).map(|group| group.id.as_str());
    unknown.map(|resource| resource.group.as_str()).chain(unconfirmed).collect()
}

/// Returns the resources that are disabled or not running.
fn stopped_resources(status: &Status) -> BTreeSet<&String> {
    status.resources.iter().filter(|it| it.disabled || it.state != RunState::Started).map(|it| &it.id).collect()
}

/// Returns the time until which a group was running on a node, in milliseconds since 1970. That is the node's last heartbeat,
/// unless the node is online and an incident of this `kind` has stopped the group on purpose.
fn ran_until_ms(status: &Status, name: &str, kind: IncidentKind) -> u64 {
    let is_deliberate = matches!(kind, IncidentKind::Planned | IncidentKind::Decision);
    let node = status.nodes.iter().find(|node| node.name == name).filter(|node| !(node.online && is_deliberate));
    status.wall_ms.saturating_sub(node.and_then(|node| node.heard_ms).unwrap_or(0))
}

/// The availability history of all groups, as stored in the state directory.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Availability {
    /// The time of this node's last observation, in milliseconds since the Unix epoch.
    seen_ms: u64,
    groups: BTreeMap<String, GroupHistory>,
    /// True if this daemon has made an observation since it started or was last frozen.
    #[serde(skip)]
    has_observed: bool,
    /// True while this node's view predates a freeze, and must not be recorded.
    #[serde(skip)]
    is_paused: bool,
    /// The start and end of the last period in which this node observed nothing.
    #[serde(skip)]
    unobserved_period: Option<(u64, u64)>,
    /// The time since which this node has been seeing all nodes online.
    #[serde(skip)]
    all_online_since_ms: Option<u64>,
    /// The index of the log in the previous status.
    #[serde(skip)]
    applied: u64,
    /// The membership generations in the previous status.
    #[serde(skip)]
    generations: BTreeMap<String, u64>,
    /// The groups as of the last change of the configuration.
    #[serde(skip)]
    configured_groups: Vec<GroupView>,
    /// True if the history has changes that have not been saved yet.
    #[serde(skip)]
    is_unsaved: bool,
}

impl Availability {
    /// Loads the history from the state directory. Starts an empty history if the file is missing or unreadable.
    pub(crate) fn open(state_dir: &Path) -> Availability {
        let text =
            std::fs::read_to_string(state_dir.join(FILE_NAME)).ok().and_then(|text| vault::decrypt(state_dir, text));
        let mut availability: Availability = text.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default();
        availability.inherit_last_outages();
        availability
    }

    fn set_paused(&mut self, is_paused: bool) {
        self.is_paused = is_paused;
        self.has_observed &= !is_paused;
    }

    /// Moves the history of each group whose id was changed by a configuration edit to its new id. Returns true if any
    /// history was moved.
    fn follow_renamed_groups(&mut self, status: &Status) -> bool {
        let has_same_contents = self
            .configured_groups
            .iter()
            .map(|group| (&group.name, &group.resources))
            .eq(status.groups.iter().map(|group| (&group.name, &group.resources)));
        let has_same_ids =
            self.configured_groups.iter().map(|group| &group.id).eq(status.groups.iter().map(|group| &group.id));
        if has_same_contents && has_same_ids {
            return false;
        }

        let previous = std::mem::replace(&mut self.configured_groups, status.groups.clone());
        let ids: BTreeSet<&String> = status.groups.iter().map(|group| &group.id).collect();
        let mut has_moved = false;
        for old in previous.iter().filter(|old| !ids.contains(&old.id)) {
            let successor =
                status.groups.iter().find(|new| !self.groups.contains_key(&new.id) && new.is_successor_of(old));
            if let Some((successor, history)) =
                successor.and_then(|successor| Some((successor, self.groups.remove(&old.id)?)))
            {
                self.groups.insert(successor.id.clone(), history);
                has_moved = true;
            }
        }
        has_moved
    }

    /// Renames and deletes histories as the configuration requires. Returns true if any has changed.
    fn follow_configuration(&mut self, status: &Status) -> bool {
        let is_renamed = self.follow_renamed_groups(status);
        let group_count = self.groups.len();
        let configured: BTreeSet<&String> = status.groups.iter().map(|group| &group.id).collect();
        self.groups.retain(|id, _| configured.contains(id));
        is_renamed || self.groups.len() != group_count
    }

    /// Notes the groups that this node has stopped while it is cut off. It knows nothing about the other nodes then.
    fn observe_as_non_member(&mut self, status: &Status) {
        self.has_observed = false;
        for group in status.groups.iter().filter(|group| group.state != RunState::Started) {
            self.groups.get_mut(&group.id).into_iter().for_each(|history| history.note_local_stop(group, status));
        }
    }

    /// Records the current state of the groups. Returns true if the history has changed and should be saved.
    pub(crate) fn observe(&mut self, status: &Status) -> bool {
        let now_ms = status.wall_ms;
        // Tolerate a wall clock that was set back.
        let last_seen_ms = self.seen_ms.min(now_ms);

        let mut changed = !status.internal.is_merging && self.follow_configuration(status);
        let has_resumed = !std::mem::replace(&mut self.has_observed, true);
        for history in self.groups.values_mut().filter(|_| has_resumed) {
            history.unobserved_since_ms.get_or_insert(last_seen_ms);
        }
        let is_any_node_offline = status.nodes.iter().any(|node| !node.online);
        let (probing, previous_index) = (probing_groups(status), std::mem::replace(&mut self.applied, status.applied));
        let is_new = |incident: &&Incident| incident.ended_at.is_none_or(|index| index > previous_index);
        let stopped = stopped_resources(status);
        let running_members =
            |group: &GroupView| Members::new(group.resources.iter().filter(|id| !stopped.contains(id)), status);

        for group in &status.groups {
            if group.health == Some(GroupHealth::Spare) {
                changed |= self.groups.get_mut(&group.id).is_some_and(|history| history.suspend_tracking(now_ms));
                continue;
            }
            let Some(location) = Location::of_group(group, &probing) else { continue };
            let Some(history) = self.groups.get_mut(&group.id) else {
                if location != Location::Nowhere {
                    self.groups.insert(group.id.clone(), GroupHistory::new(now_ms, location, running_members(group)));
                    changed = true;
                }
                continue;
            };
            // A group that was still being probed at the first observation has been unobserved for longer.
            changed |= history.confirm_local_stop(group, status);
            let unobserved_since_ms = history.unobserved_since_ms.take();
            let (has_resumed, last_seen_ms) =
                (unobserved_since_ms.is_some(), unobserved_since_ms.unwrap_or(last_seen_ms));
            if location != Location::Nowhere {
                (history.last_members, history.is_spare) = (running_members(group), false);
            } else if history.is_spare || history.is_only_growing(group, status) {
                history.last_members.is_edited = true;
                continue;
            }

            let is_down = history.outages.last().is_some_and(|last| last.to_ms.is_none());
            // After an unobserved period, ignore the previous location of a running group. That it is running now
            // proves nothing about that period.
            let old = history
                .last_location
                .replace(location.clone())
                .filter(|_| !has_resumed || location == Location::Nowhere);
            let old_node = match &old {
                Some(Location::Node(node)) => Some(node.clone()),
                _ => None,
            };
            let incident = status.internal.incidents.get(&group.id).filter(is_new);
            history.note_local_run(old_node.as_ref(), incident, status);
            let kind = incident.map_or(IncidentKind::Unknown, |incident| incident.kind);

            // If the group had to be started after this node joined, it was down until then. The exception is a group
            // that the cluster was only moving.
            let is_planned = kind == IncidentKind::Decision;
            let was_down = old.is_none() && has_resumed && status.internal.assigned_since_join.contains(&group.id);
            let interval = match (old, location) {
                (None, Location::Node(_)) if was_down && !is_planned => Some((last_seen_ms, Some(now_ms))),
                (None, Location::Nowhere) if is_planned && !is_down => Some((now_ms, None)),
                (Some(old), new) if old == new => None,
                (None, Location::Node(_)) if is_down => Some((last_seen_ms, Some(last_seen_ms))),
                (None, Location::Node(_)) => None,
                (None, Location::Nowhere) => Some((last_seen_ms, None)),
                // Both sides of a split were running the group, so there was no outage.
                (Some(Location::Node(old)), Location::Node(_))
                    if ran_until_ms(status, &old, kind) == now_ms && kind == IncidentKind::Unknown =>
                {
                    None
                }
                (Some(Location::Node(old)), Location::Node(_)) => {
                    Some((ran_until_ms(status, &old, kind), Some(now_ms)))
                }
                (Some(Location::Node(old)), Location::Nowhere) => Some((ran_until_ms(status, &old, kind), None)),
                (Some(Location::Nowhere), _) => Some((now_ms, Some(now_ms))),
            };

            if let Some((from_ms, to_ms)) = interval {
                history.has_unreported_outage |= is_any_node_offline || has_resumed;
                // The observation seems to begin in the future if the clock was set back.
                let from_ms = if history.since_ms <= now_ms { from_ms.max(history.since_ms) } else { from_ms };
                history.record_outage((from_ms, to_ms), old_node, incident, (group, status));
                if let Some(from_ms) = history.settle_presumed_outage(status.internal.incidents.get(&group.id), status)
                {
                    (self.unobserved_period, self.all_online_since_ms) = (Some((from_ms, now_ms)), None);
                }
                history.prune_outages(now_ms);
            }
            if has_resumed && (is_down || interval.is_some()) {
                history.mark_incomplete();
            }
            changed |= history.follow_incident(incident) || interval.is_some();
        }

        if has_resumed {
            (self.unobserved_period, self.all_online_since_ms) = (Some((last_seen_ms, now_ms)), None);
        }
        self.all_online_since_ms = self.all_online_since_ms.or(Some(now_ms)).filter(|_| !is_any_node_offline);
        self.seen_ms = now_ms;
        self.share_with_restarted_peers(status, has_resumed);
        self.merge_recent_reports(status) || changed
    }

    /// Merges the peers' outage reports until a while after all nodes are online. The node that observed the missed period may
    /// join much later, and its report arrives shortly after that. Returns true if the history has changed.
    fn merge_recent_reports(&mut self, status: &Status) -> bool {
        let window_ms = 2 * SAVE_INTERVAL.as_millis() as u64;
        let is_recent = self.all_online_since_ms.is_none_or(|at| status.wall_ms.saturating_sub(at) < window_ms);
        self.unobserved_period.is_some_and(|unobserved| is_recent && self.merge_reports(status, unobserved))
    }

    /// Returns the availability figures of all groups.
    pub(crate) fn views(&self, now_ms: u64) -> Vec<AvailabilityView> {
        self.groups.iter().map(|(group, history)| history.view(group, now_ms, self.has_observed)).collect()
    }

    /// Serializes the history, with `now_ms` as the time of the last observation.
    pub(crate) fn snapshot_json(&mut self, now_ms: u64) -> String {
        self.seen_ms = self.seen_ms.max(now_ms);
        serde_json::to_string(self).unwrap_or_default()
    }
}

/// Replaces the file atomically, so that a power cut leaves either the old or the new version. `encrypt` is needed if
/// names contain passwords.
pub(crate) fn save_history(state_dir: &Path, text: &str, encrypt: bool) -> std::io::Result<()> {
    let text = if encrypt { vault::encrypt(state_dir, text)? } else { text.to_owned() };
    crate::config::files::write_private(&state_dir.join(FILE_NAME), text.as_bytes())
}

#[cfg(test)]
mod tests;
