//! How much of the time each group was served: outages with their causes, kept over restarts.
//!
//! Every node writes down what it sees of the whole cluster, so that a lost node takes no figure with it. While a node is
//! off it sees nothing: if the group runs somewhere when it is back, it was served meanwhile; if it runs nowhere, it has
//! been down since the node last looked, as after a power cut of all. What other nodes saw meanwhile they tell it, also when
//! it was only frozen.

mod cause;
mod failover;
mod shared;

use super::Askers;
use super::conditions::Conditions;
use crate::messages::Post;
use crate::{clock, vault};
use cause::{Diagnosis, Evidence, FailureCounts};
use hearth_control::{FailoverView, GroupHealth, GroupView, OutageView, Reply, Request, RunState, ServedView, Status};
use hearth_controller::Input;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::PoisonError;
use std::time::Duration;

const FILE: &str = "served";
/// So often it is written down that the groups are still watched.
const REST: Duration = Duration::from_secs(60);
/// Shortest time between two looks: where hundreds of groups move, each event is no reason for one.
const PAUSE: Duration = Duration::from_millis(50);
/// The time between two evaluations while an alert is pending or a group is unreachable. Only its owner has an event when that ends.
const POLL_EVERY: Duration = Duration::from_secs(1);
const DAY: u64 = 86_400_000;
/// Older outages are forgotten.
const KEPT: u64 = 366 * DAY;
/// Outages of one group that are kept; the shortest of more go first.
const OUTAGES: usize = 200;
/// Outages of one group that are told.
const TOLD: usize = 5;

impl Askers {
    /// Something happened: time to look at the groups.
    pub(crate) fn happened(&self) {
        self.happened.notify_one();
    }

    /// This node did not run for a while, and asks how things stand; or that is over.
    pub(crate) fn paused(&self, begins: bool) {
        self.served.lock().unwrap_or_else(PoisonError::into_inner).paused(begins);
    }

    /// Updates the history from a status, and adds the availability figures and the latest failover to it. Every status passes
    /// through here, so none shows a group on its new node without the failover.
    pub(super) fn add_history(&self, status: &mut Status) {
        let mut served = self.served.lock().unwrap_or_else(PoisonError::into_inner);
        if !is_member(status) {
            served.has_looked = false;
        } else if !served.is_paused {
            served.is_unsaved |= served.look(status);
        }
        status.served = served.views(status.wall_ms);
        let mut outages = self.outages.lock().unwrap_or_else(PoisonError::into_inner);
        if is_member(status) && !served.is_paused {
            outages.observe(&status.groups, &status.served, status.wall_ms);
        }
        if let Some(counters) = &mut status.counters {
            counters.outages = outages.views();
        }
        if let Some(sentence) = served.describe_failover(status, jiff::tz::TimeZone::system) {
            let rest = status.internal.details.iter().map(String::as_str);
            let sentences: Vec<&str> = [&*status.internal.service, &sentence].into_iter().chain(rest).collect();
            status.summary = sentences.join(" ");
        }
    }

    /// Watches the groups for as long as the daemon runs, and writes down in its state folder how much of the time they were
    /// served. It asks only after an event: a watcher would keep a node at rest from its rest.
    pub(crate) async fn watch_availability(self, post: Post, folder: PathBuf, run: PathBuf) {
        *self.served.lock().unwrap_or_else(PoisonError::into_inner) = Availability::open(&folder);
        self.state_disk.directories.get_or_init(|| [folder.clone(), run]);
        let (mut is_polling, mut conditions) = (false, Conditions::default());
        loop {
            let limit = if is_polling { POLL_EVERY } else { REST };
            let is_due = tokio::time::timeout(limit, self.happened.notified()).await.is_err() && !is_polling;
            if is_due {
                self.state_disk.measure().await;
            }
            let (token, mut answer) = self.register();
            post.input(Input::Request { token, request: Request::Status, by: "hearthd".into() });
            let told = tokio::time::timeout(REST, answer.recv()).await;
            self.forget(token);
            let Ok(Some((reply, _))) = told else { continue };
            let Reply::Status { status } = *reply else { continue };
            conditions.observe(&status, clock::now()).into_iter().for_each(|alert| post.input(alert));
            is_polling = has_unreachable_group(&status) || conditions.is_pending();
            if is_member(&status) {
                let (text, told) = {
                    let mut served = self.served.lock().unwrap_or_else(PoisonError::into_inner);
                    if served.is_paused {
                        continue;
                    }
                    let is_due = std::mem::take(&mut served.is_unsaved) || is_due;
                    (is_due.then(|| served.text(clock::wall_ms(clock::now()))), served.tell(&status))
                };
                for request in told {
                    // Nobody waits for the answer: an older daemon has no place for it.
                    post.input(Input::Request { token: 0, request, by: "hearthd".into() });
                }
                if let Some(text) = text {
                    // Who asks for the status does not wait for the disk. One that does not take it costs a figure.
                    let folder = folder.clone();
                    let write = move || save(&folder, &text, crate::secrets::are_in_names());
                    let _ = tokio::task::spawn_blocking(write).await;
                }
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// Returns true if a group counts as starting or blocked although all of its members run: it waits for its provider or its probe port.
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

/// Returns true if the local node is a member. Otherwise it knows nothing about the other nodes.
fn is_member(status: &Status) -> bool {
    status.nodes.iter().any(|node| node.local && node.online)
}

/// One group, from when it first ran.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Served {
    /// Since when it is watched, milliseconds since 1970.
    since_ms: u64,
    /// Oldest first; the last one may go on.
    outages: Vec<Outage>,
    /// Where this daemon saw it last.
    #[serde(skip)]
    seen: Option<Place>,
    /// There was an outage of which nodes that were off do not know.
    #[serde(skip)]
    is_untold: bool,
    /// True if a peer has reported an outage for a time in which this node saw the group running.
    #[serde(skip)]
    has_correction: bool,
    /// The diagnosis of the last outage, while later facts may still add to it.
    #[serde(skip)]
    diagnosis: Option<Diagnosis>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Outage {
    from_ms: u64,
    /// None: it goes on.
    to_ms: Option<u64>,
    cause: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    failover: Option<FailoverView>,
}

/// Where a group runs.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Place {
    On(String),
    Nowhere,
}

impl Place {
    /// Returns `None` if the group is among those that their node is still `probing`.
    fn of(group: &GroupView, probing: &BTreeSet<&str>) -> Option<Place> {
        if let (RunState::Started, Some(node)) = (&group.state, &group.node) {
            return Some(Place::On(node.clone()));
        }
        (!probing.contains(&*group.id)).then_some(Place::Nowhere)
    }
}

/// Returns the groups with a member whose state on an online node is not known yet.
fn probing_groups(status: &Status) -> BTreeSet<&str> {
    let is_online = |name: &String| status.nodes.iter().any(|node| node.name == *name && node.online);
    let unknown =
        status.resources.iter().filter(|it| it.state == RunState::Unknown && it.node.as_ref().is_some_and(is_online));
    unknown.map(|resource| resource.group.as_str()).collect()
}

impl Served {
    /// Stops counting for an instance that its clone does not need, and keeps its history. Returns true if an outage ended.
    fn suspend(&mut self, now_ms: u64) -> bool {
        (self.seen, self.diagnosis) = (None, None);
        let open = self.outages.last_mut().filter(|outage| outage.to_ms.is_none());
        open.map(|outage| outage.to_ms = Some(now_ms.max(outage.from_ms))).is_some()
    }
}

impl Outage {
    /// Milliseconds of it that lie between two moments.
    fn within(&self, from_ms: u64, now_ms: u64) -> u64 {
        self.to_ms.unwrap_or(now_ms).min(now_ms).saturating_sub(self.from_ms.max(from_ms))
    }
}

/// What was seen so far.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Availability {
    /// When this node last looked.
    seen_ms: u64,
    groups: BTreeMap<String, Served>,
    /// Whether this daemon has looked since it began, or did not run for a while.
    #[serde(skip)]
    has_looked: bool,
    /// What this node knows is from before such a pause, and not worth a look.
    #[serde(skip)]
    is_paused: bool,
    /// From when to when it saw nothing.
    #[serde(skip)]
    blind: Option<(u64, u64)>,
    /// The first time after that at which all nodes were online.
    #[serde(skip)]
    reunited_ms: Option<u64>,
    /// The failures in the previous status.
    #[serde(skip)]
    failures: FailureCounts,
    /// The groups as of the last change of the configuration.
    #[serde(skip)]
    configured: Vec<GroupView>,
    /// True if the file lacks a change.
    #[serde(skip)]
    is_unsaved: bool,
}

impl Availability {
    /// What is in the state folder; nothing if there is none, or one that cannot be read: figures begin anew.
    pub(crate) fn open(folder: &Path) -> Availability {
        let text = std::fs::read_to_string(folder.join(FILE)).ok().and_then(|text| vault::open(folder, text));
        text.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default()
    }

    fn paused(&mut self, begins: bool) {
        self.is_paused = begins;
        self.has_looked &= !begins;
    }

    /// Moves the history of a group whose id has changed with an edit. Returns true if there was one.
    fn follow_edits(&mut self, status: &Status) -> bool {
        if self
            .configured
            .iter()
            .map(|it| (&it.name, &it.resources))
            .eq(status.groups.iter().map(|it| (&it.name, &it.resources)))
            && self.configured.iter().map(|it| &it.id).eq(status.groups.iter().map(|it| &it.id))
        {
            return false;
        }
        let earlier = std::mem::replace(&mut self.configured, status.groups.clone());
        let ids: BTreeSet<&String> = status.groups.iter().map(|group| &group.id).collect();
        let mut has_moved = false;
        for old in earlier.iter().filter(|old| !ids.contains(&old.id)) {
            let heir = status.groups.iter().find(|new| !self.groups.contains_key(&new.id) && new.succeeds(old));
            if let Some((heir, served)) = heir.and_then(|heir| Some((heir, self.groups.remove(&old.id)?))) {
                self.groups.insert(heir.id.clone(), served);
                has_moved = true;
            }
        }
        has_moved
    }

    /// Takes note of the groups as they are now; says whether something changed that is worth a write.
    pub(crate) fn look(&mut self, status: &Status) -> bool {
        let now_ms = status.wall_ms;
        // A clock that was set back changes nothing.
        let before = self.seen_ms.min(now_ms);
        let is_renamed = !status.internal.is_merging && self.follow_edits(status);
        let known = self.groups.len();
        let configured: BTreeSet<&String> = status.groups.iter().map(|group| &group.id).collect();
        self.groups.retain(|id, _| configured.contains(id) || status.internal.is_merging);
        let mut changed = is_renamed || self.groups.len() != known;
        let is_back = !std::mem::replace(&mut self.has_looked, true);
        let is_missed = status.nodes.iter().any(|node| !node.online);
        // What ran on a node did so at least until that was heard last.
        let heard = |name: &String| {
            let node = status.nodes.iter().find(|node| node.name == *name);
            now_ms.saturating_sub(node.and_then(|node| node.heard_ms).unwrap_or(0))
        };
        let (probing, evidence) = (probing_groups(status), Evidence::collect(status, &mut self.failures));
        for group in &status.groups {
            if group.health == Some(GroupHealth::Spare) {
                changed |= self.groups.get_mut(&group.id).is_some_and(|served| served.suspend(now_ms));
                continue;
            }
            let Some(place) = Place::of(group, &probing) else { continue };
            let Some(served) = self.groups.get_mut(&group.id) else {
                if place != Place::Nowhere {
                    let served = Served { since_ms: now_ms, seen: Some(place), ..Served::default() };
                    self.groups.insert(group.id.clone(), served);
                    changed = true;
                }
                continue;
            };
            let is_down = served.outages.last().is_some_and(|last| last.to_ms.is_none());
            // That it runs somewhere says nothing of the time in which nobody looked.
            let old = served.seen.replace(place.clone()).filter(|_| !is_back || place == Place::Nowhere);
            let old_node = match &old {
                Some(Place::On(node)) => Some(node.clone()),
                _ => None,
            };
            let diagnose = || evidence.diagnose(group, old_node.clone());
            // A group that had to be started after this node joined was down until then, unless the cluster was only moving it.
            let is_planned = status.internal.stop_reasons.contains_key(&group.id);
            let was_down = old.is_none() && is_back && status.internal.assigned_since_join.contains(&group.id);
            let span = match (old, place) {
                (None, Place::On(_)) if was_down && !is_planned => Some((before, Some(now_ms))),
                (None, Place::Nowhere) if is_planned && !is_down => Some((now_ms, None)),
                (Some(old), new) if old == new => None,
                (None, Place::On(_)) if is_down => Some((before, Some(before))),
                (None, Place::On(_)) => None,
                (None, Place::Nowhere) => Some((before, None)),
                // It was served on both sides of a split.
                (Some(Place::On(old)), Place::On(_)) if heard(&old) == now_ms && !diagnose().0.is_explained() => None,
                (Some(Place::On(old)), Place::On(_)) => Some((heard(&old), Some(now_ms))),
                (Some(Place::On(old)), Place::Nowhere) => Some((heard(&old), None)),
                (Some(Place::Nowhere), _) => Some((now_ms, Some(now_ms))),
            };
            if let Some((from_ms, to_ms)) = span {
                served.is_untold |= is_missed || is_back;
                served.note(from_ms, to_ms, diagnose);
                served.forget(now_ms);
            }
            changed |= served.update_cause(&evidence, group) || span.is_some();
        }
        if is_back {
            (self.blind, self.reunited_ms) = (Some((before, now_ms)), None);
        }
        self.reunited_ms = self.reunited_ms.or((!is_missed).then_some(now_ms));
        // The node that was running during that time may join much later, and its report follows a moment after that.
        let late = 2 * REST.as_millis() as u64;
        if let Some(blind) = self.blind.filter(|_| self.reunited_ms.is_none_or(|at| now_ms.saturating_sub(at) < late)) {
            changed |= self.learn(status, blind);
        }
        self.seen_ms = now_ms;
        changed
    }

    /// The figures of all groups.
    pub(crate) fn views(&self, now_ms: u64) -> Vec<ServedView> {
        self.groups.iter().map(|(group, served)| served.view(group, now_ms)).collect()
    }

    /// What a file of it holds, if the last look was at `now_ms`.
    pub(crate) fn text(&mut self, now_ms: u64) -> String {
        self.seen_ms = self.seen_ms.max(now_ms);
        serde_json::to_string(self).unwrap_or_default()
    }
}

/// Writes it down whole, so that a power cut leaves the old or the new. Names may hold passwords.
pub(crate) fn save(folder: &Path, text: &str, seal: bool) -> std::io::Result<()> {
    let text = if seal { vault::close(folder, text)? } else { text.to_owned() };
    crate::files::write_private(&folder.join(FILE), text.as_bytes())
}

impl Served {
    /// Ends the outage that goes on, or adds one.
    fn note(&mut self, from_ms: u64, to_ms: Option<u64>, diagnose: impl FnOnce() -> (Diagnosis, String)) {
        match self.outages.last_mut().filter(|last| last.to_ms.is_none()) {
            Some(last) => last.to_ms = to_ms.map(|to| to.max(last.from_ms)),
            None => {
                let from_ms = from_ms.max(self.since_ms);
                let (diagnosis, cause) = diagnose();
                self.diagnosis = Some(diagnosis);
                self.outages.push(Outage { from_ms, to_ms, cause, failover: None });
            }
        }
    }

    fn view(&self, group: &str, now_ms: u64) -> ServedView {
        let share = |days: u64| {
            let from_ms = now_ms.saturating_sub(days * DAY).max(self.since_ms);
            let down: u64 = self.outages.iter().map(|outage| outage.within(from_ms, now_ms)).sum();
            let all = now_ms.saturating_sub(from_ms).max(1);
            1.0 - down.min(all) as f64 / all as f64
        };
        let told = |outage: &Outage| OutageView {
            from_ms: outage.from_ms,
            took_ms: outage.to_ms.map(|to| to.saturating_sub(outage.from_ms)),
            cause: outage.cause.clone(),
            failover: outage.failover.clone(),
        };
        ServedView {
            group: group.to_owned(),
            since_ms: self.since_ms,
            day: share(1),
            month: share(30),
            year: share(365),
            outages: self.outages.iter().rev().take(TOLD).map(told).collect(),
        }
    }

    fn forget(&mut self, now_ms: u64) {
        self.outages.retain(|outage| outage.to_ms.is_none_or(|to| now_ms.saturating_sub(to) < KEPT));
        if self.outages.len() > OUTAGES {
            let length = |outage: &Outage| outage.within(0, now_ms);
            let shortest = (0..self.outages.len() - 1).min_by_key(|at| length(&self.outages[*at]));
            shortest.map(|at| self.outages.remove(at));
        }
    }
}

#[cfg(test)]
mod tests;
