//! What the DC plans: only for groups of which something has changed since they were planned last, and only so many with one
//! input, so that no beat waits for a decision about hundreds of others. Where resources.crm puts each of many is worked out
//! by the driver.

use crate::cluster::Cluster;
use crate::dc::Dc;
use crate::dc::adoption::{pin_if_adopted, propose_adoptions};
use crate::dc::throttle::Throttle;
use crate::effects::Effects;
use crate::fencing::Fencing;
use crate::later::{Later, is_large};
use crate::requests::Requests;
use crate::{Output, Severity};
use hearth_cib::Record;
use hearth_scheduler::{Alive, Course, Wished};
use hearth_types::{GroupId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Groups that are looked at with one input: at some 3 us each a few tenths of a millisecond.
const LOOKS: usize = 128;
/// Entries that are proposed with one input: each is applied, written down and said.
const ENTRIES: usize = 32;
/// Placements in a row that may be out of date when they come. The next one is made here, or none might ever be used.
const OUTDATED: u32 = 4;

/// The progress of planning. A checkpoint leaves out what can be found again by planning for all groups.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Plans {
    /// By what all others were planned.
    course: Course,
    throttle: Throttle,
    /// Groups that are to be looked at, by their places in the model.
    #[serde(skip)]
    open: BTreeSet<usize>,
    /// When the last input came that brought a plan, and what it may still cost.
    #[serde(skip)]
    at: Timestamp,
    #[serde(skip)]
    looks: usize,
    #[serde(skip)]
    entries: usize,
    /// The rest waits for nothing but the next input.
    #[serde(skip)]
    goes_on: bool,
    /// The placement that the driver works on, and whether it has said that it is done.
    #[serde(skip)]
    asked: Option<(Later<Wished>, bool)>,
    /// How many were ordered since the last one was used.
    #[serde(skip)]
    tries: u32,
    /// Groups that were looked at since the beginning.
    #[serde(skip)]
    pub looked: u64,
}

impl Plans {
    fn begin(&mut self, now: Timestamp) {
        if self.at != now {
            (self.at, self.looks, self.entries) = (now, LOOKS, ENTRIES);
        }
    }

    /// Whether no group waits for its turn.
    pub(crate) fn are_made(&self) -> bool {
        self.open.is_empty() && self.asked.is_none()
    }

    fn concern(&mut self, record: &Record, groups: Option<BTreeSet<GroupId>>) {
        match groups {
            Some(groups) => self.open.extend(groups.iter().filter_map(|id| record.model.position(id))),
            None => self.open = (0..record.model.groups.len()).collect(),
        }
    }

    /// Goes on to this record. False: the driver is to place everything first, which `order` tells it.
    fn follow(&mut self, record: &Record, alive: &Alive, order: impl FnOnce(Later<Wished>)) -> bool {
        if let Some((wished, _)) = self.asked.take() {
            let groups = self.course.take(wished.get());
            self.concern(record, groups);
            if self.course.is_at(record, alive) {
                self.tries = 0;
                return true;
            }
        }
        if is_large(record) && self.tries < OUTDATED && self.course.would_place(record, alive) {
            let wished = Later::new(self.course.placer(record, alive));
            (self.asked, self.tries) = (Some((wished.clone(), false)), self.tries + 1);
            order(wished);
            return false;
        }
        self.tries = 0;
        let groups = self.course.follow(record, alive);
        self.concern(record, groups);
        true
    }

    /// Returns true if groups that the throttle has deferred may be planned now.
    fn has_due_groups(&self) -> bool {
        self.throttle.due_at().is_some_and(|at| at <= self.at)
    }

    /// The groups whose turn it is.
    fn next(&mut self, record: &Record, alive: &Alive) -> Vec<GroupId> {
        let released = self.throttle.release(self.at, record, alive);
        self.concern(record, Some(released));
        let left = self.open.iter().nth(self.looks).copied().map(|at| self.open.split_off(&at)).unwrap_or_default();
        let places = std::mem::replace(&mut self.open, left);
        self.looks -= places.len();
        self.looked += places.len() as u64;
        let groups = places.iter().filter_map(|at| record.model.groups.get(*at));
        let mut groups = groups.map(|group| group.id.clone()).collect();
        self.throttle.defer(self.at, &mut groups);
        groups
    }
}

impl Dc {
    /// When planning goes on by itself.
    pub(crate) fn plans_due(&self, cluster: &Cluster) -> Option<Timestamp> {
        // A moment later is another input.
        let next_input = self.plans.goes_on.then_some(Timestamp(cluster.last_wake_at().0 + 1));
        next_input.or(self.plans.throttle.due_at().filter(|at| *at > cluster.last_wake_at()))
    }

    /// The driver has made the placement of that number.
    pub(crate) fn take_planned(&mut self, number: u64) {
        if let Some((_, is_done)) = self.plans.asked.as_mut().filter(|_| number == self.placements) {
            *is_done = true;
        }
    }

    /// This node does not lead: what it had planned by is of no use to it any more.
    pub(crate) fn forget_plans(&mut self) {
        if self.planned.take().is_some() || !self.plans.are_made() {
            self.plans = Plans { looked: self.plans.looked, ..Plans::default() };
        }
    }

    /// Whether a node that is read from a checkpoint plans as this one does, by [`Dc::take_up_plans`]. In a small cluster it
    /// looks at all groups at once, and comes to the same.
    pub(crate) fn can_be_taken_up(&self, cluster: &Cluster) -> bool {
        let Some(record) = cluster.record_with_pending().filter(|record| is_large(record)) else { return true };
        self.plans.are_made() && (self.planned.is_none() || self.is_planned(cluster, record))
    }

    /// Finds again what a checkpoint leaves out.
    pub(crate) fn take_up_plans(&mut self, cluster: &Cluster) {
        let Some(record) = cluster.record_with_pending().filter(|record| is_large(record)) else { return };
        if let Some((_, alive, _)) = self.planned.as_mut() {
            alive.model = cluster.planning_model();
            self.plans.course.follow(record, alive);
        }
    }

    pub(crate) fn propose_plan(
        &mut self,
        cluster: &mut Cluster,
        requests: &mut Requests,
        fencing: &mut Fencing,
        fx: &mut Effects,
    ) {
        self.plans.begin(cluster.last_wake_at());
        self.plans.goes_on = false;
        if propose_adoptions(cluster, requests, fencing, fx) {
            return;
        }
        let Some(record) = cluster.record_with_pending() else { return };
        let is_done = self.is_planned(cluster, record) && self.plans.are_made() && !self.plans.has_due_groups();
        if is_done || fencing.waits_for_unseen(cluster, fx) {
            return;
        }
        if cluster.ledger().undecided() >= ENTRIES || matches!(self.plans.asked, Some((_, false))) {
            // What is decided, or placed, brings the next input.
            return;
        }
        if self.plans.looks == 0 || self.plans.entries == 0 {
            self.plans.goes_on = true;
            return;
        }
        let Some(record) = cluster.record_with_pending().cloned() else { return };
        let alive = self.alive(cluster);
        let order = |wished| {
            self.placements += 1;
            fx.out.push(Output::Plan { number: self.placements, wished });
        };
        if !self.plans.follow(&record, &alive, order) {
            return;
        }
        let groups = self.plans.next(&record, &alive);
        let mut actions = self.plans.course.plan_for(&groups).into_iter();
        self.planned = Some((record.applied, alive, record.epoch.clone()));
        for action in actions.by_ref().take(self.plans.entries) {
            self.plans.entries -= 1;
            if let Some(group) = self.plans.throttle.count(self.plans.at, &action.entry) {
                let text = format!(
                    "The placement of {group} keeps changing, so further changes are delayed by up to a second. Look for a \
                     check or an attribute that flaps; `hearth why {group}` shows the latest reason."
                );
                fx.events.note(self.plans.at, Severity::Warning, "planning-throttled", group, text);
            }
            pin_if_adopted(cluster, requests, &action.entry);
            cluster.propose(action.entry);
        }
        if actions.next().is_some() {
            // What was left out is found again among these.
            self.plans.open.extend(groups.iter().filter_map(|id| record.model.position(id)));
        }
        self.plans.goes_on = !self.plans.are_made();
    }

    /// Whether the plan was made for this record and for those who are there now.
    fn is_planned(&self, cluster: &Cluster, record: &Record) -> bool {
        let Some((applied, there, epoch)) = &self.planned else { return false };
        let (nodes, model) = (&cluster.config().cluster.nodes, cluster.planning_model());
        *applied == record.applied
            && *epoch == record.epoch
            && there.leaving == *cluster.leaving()
            && there.without_disk.iter().all(|name| nodes.contains(name))
            && nodes.iter().all(|name| there.without_disk.contains(name) == cluster.says_it_cannot_write(name))
            && there.quarantined == self.quarantined(cluster)
            && there.foreign == cluster.foreign_addresses()
            && there.blocked_ports == cluster.blocked_failbacks()
            && there.model.rules == model.rules
            && there.model.failing == model.failing
            && cluster.others().all(|name| there.alive.contains(name) == cluster.is_there(name))
    }

    /// Plans again with the next input, even if the cluster state has not changed.
    pub(crate) fn replan(&mut self) {
        self.planned = None;
    }

    /// Discards the planner's progress, so that it evaluates every group.
    pub(crate) fn reset_plans(&mut self) {
        let Plans { mut course, throttle, .. } = std::mem::take(&mut self.plans);
        course.clear_cache();
        self.plans = Plans { course, throttle, ..Plans::default() };
    }
}
