//! What a plan rests on, kept for the next one: so a plan costs what has changed, not what is there.

use crate::management::is_in_maintenance;
use crate::steps::Planner;
use crate::steps::sequence::is_sequenced;
use crate::targets::{Target, Targets, Transition, see_again, targets};
use crate::{Alive, Planned};
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use hearth_cib::Record;
use hearth_model::graph::FAILBACK_ATTRIBUTE;
use hearth_types::{GroupId, OnFail};
use serde::{Deserialize, Serialize};

/// Follows the cluster state from plan to plan.
///
/// Only the transition in progress is serialised. The rest is a cache, without which the same is decided.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Course {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    transition: Option<Arc<Transition>>,
    #[serde(skip)]
    by: Option<(Record, Alive)>,
    #[serde(skip)]
    targets: Arc<Targets>,
    /// The promoted roles that have a node to go to. They may be waiting for any group that is starting.
    #[serde(skip)]
    promotions: Vec<GroupId>,
    /// The groups whose actions may be waiting for those of groups that are not their neighbours in `targets`.
    #[serde(skip)]
    sequenced: Vec<GroupId>,
}

/// The placement that resources.crm gives for one cluster state. This is the expensive part of a plan.
#[derive(Clone, Debug)]
pub struct Wished {
    by: (Record, Alive),
    transition: Option<Arc<Transition>>,
    targets: Arc<Targets>,
}

impl Course {
    /// Advances to this cluster state. Returns the groups whose plan may have changed, or `None` for all of them.
    pub fn follow(&mut self, record: &Record, view: &Alive) -> Option<BTreeSet<GroupId>> {
        self.follow_by(record, view, |course| course.placer(record, view)())
    }

    /// Does the same for the cluster state of a placement that [`Course::placer`] has made.
    pub fn take(&mut self, wished: &Wished) -> Option<BTreeSet<GroupId>> {
        self.follow_by(&wished.by.0, &wished.by.1, |_| wished.clone())
    }

    /// Discards the cache, so that the next plan evaluates every group.
    pub fn clear_cache(&mut self) {
        *self = Course { transition: self.transition.take(), ..Course::default() };
    }

    /// Returns a function that places everything for this cluster state. It may be called on another thread.
    pub fn placer(&self, record: &Record, view: &Alive) -> impl FnOnce() -> Wished + Send + use<> {
        let (earlier, by) = (self.transition.clone(), (record.clone(), view.clone()));
        move || {
            let (targets, transition) = targets(&by.0, &by.1, earlier.as_deref());
            Wished { by, transition: transition.map(Arc::new), targets: Arc::new(targets) }
        }
    }

    /// Whether it has followed this record last.
    pub fn is_at(&self, record: &Record, view: &Alive) -> bool {
        let is_same = |by: &Record| (&by.epoch, by.applied) == (&record.epoch, record.applied);
        self.by.as_ref().is_some_and(|(by, there)| is_same(by) && there == view)
    }

    /// Whether [`Course::follow`] would place everything anew; [`Course::placer`] can do that elsewhere.
    pub fn would_place(&self, record: &Record, view: &Alive) -> bool {
        !view.model.rules.is_empty() && self.concerned(record, view).is_none_or(|groups| !self.stands(record, &groups))
    }

    /// The groups of which the record says something else than the one before; none: all of them.
    fn concerned(&self, record: &Record, view: &Alive) -> Option<BTreeSet<GroupId>> {
        // A machine that the plan itself confirms clean is one more for every group.
        let confirms = record.nodes.values().any(|node| node.unclean.is_some() && node.probed);
        let (by, _) = self.by.as_ref().filter(|(_, there)| there == view && !confirms)?;
        let has_switched = |node| is_in_maintenance(record, view, node) != is_in_maintenance(by, view, node);
        let has_readied = |node| record.attribute(node, FAILBACK_ATTRIBUTE) != by.attribute(node, FAILBACK_ATTRIBUTE);
        if record.attributes != by.attributes && record.node_order.iter().any(|it| has_switched(it) || has_readied(it))
        {
            return None;
        }
        if record.attributes != by.attributes && crate::provider::has_changed(record, by) {
            return None;
        }
        let mut groups = record.concerned_since(by)?;
        if !view.model.graph.checks().is_empty() && record.attributes != by.attributes {
            groups.extend(view.model.graph.checks().keys().cloned());
        }
        // With such a failure everything leaves a node.
        (groups.is_empty() || !view.model.failing.has(OnFail::Standby)).then_some(groups)
    }

    fn follow_by(
        &mut self,
        record: &Record,
        view: &Alive,
        place: impl FnOnce(&Course) -> Wished,
    ) -> Option<BTreeSet<GroupId>> {
        let concerned = self.concerned(record, view);
        let stands =
            !view.model.rules.is_empty() && concerned.as_ref().is_some_and(|groups| self.stands(record, groups));
        let wished = (!stands).then(|| place(self));
        self.by = Some((record.clone(), view.clone()));
        let renewed = wished.map(|wished| self.renew(wished));
        let Some(mut concerned) = concerned else {
            let groups = record.model.groups.iter().filter(|group| is_sequenced(&view.model.graph, group));
            self.sequenced = groups.map(|group| group.id.clone()).collect();
            return None;
        };
        if view.model.rules.is_empty() {
            return Some(concerned);
        }
        let changed = renewed.unwrap_or_else(|| see_again(record, view, Arc::make_mut(&mut self.targets), &concerned));
        concerned.extend(changed);
        let around = |target: &Target| target.behind.iter().chain(&target.ahead).cloned().collect::<Vec<_>>();
        let neighbours: Vec<GroupId> =
            concerned.iter().filter_map(|id| self.targets.get(id)).flat_map(around).collect();
        concerned.extend(neighbours);
        self.add_recovering_dependents(record, &mut concerned);
        if !concerned.is_empty() {
            concerned.extend(self.promotions.iter().cloned());
            concerned.extend(self.sequenced.iter().filter(|id| !self.is_at_rest(record, id)).cloned());
        }
        Some(concerned)
    }

    /// Adds the direct and indirect dependents that are assigned but not running. Whether such a group is left to restart in place
    /// depends on all of its predecessors, and one that must move waits for it to stop.
    fn add_recovering_dependents(&self, record: &Record, concerned: &mut BTreeSet<GroupId>) {
        let is_recovering = |id: &&GroupId| {
            let group = record.model.group(id).filter(|_| record.assignments.contains_key(*id));
            group.zip(self.targets.get(*id)).is_some_and(|(group, it)| it.up < record.included_members(group).len())
        };
        let mut open: Vec<GroupId> = concerned.iter().filter(is_recovering).cloned().collect();
        while let Some(id) = open.pop() {
            let dependents = self.targets.get(&id).into_iter().flat_map(|target| &target.behind);
            open.extend(dependents.filter(is_recovering).filter(|it| concerned.insert((*it).clone())).cloned());
        }
    }

    /// Returns true if a group has no start or stop ahead.
    fn is_at_rest(&self, record: &Record, id: &GroupId) -> bool {
        let Some((group, target)) = record.model.group(id).zip(self.targets.get(id)) else { return true };
        match record.assignments.get(id) {
            Some(_) => {
                target.node.is_some() && [target.up, record.included_members(group).len()] == [target.members; 2]
            }
            None => target.node.is_none(),
        }
    }

    /// The actions for these groups, by the record that it has followed last, in the order of the model.
    pub fn plan_for<'a>(&self, groups: impl IntoIterator<Item = &'a GroupId>) -> Vec<Planned> {
        let Some((record, view)) = &self.by else { return Vec::new() };
        Planner::new(record, view).run_for(groups, Some(&self.targets))
    }

    /// Whether everything is wished where it was: nothing has changed but what runs, and that says nothing of promotions.
    fn stands(&self, record: &Record, concerned: &BTreeSet<GroupId>) -> bool {
        let Some((by, _)) = &self.by else { return false };
        let has_roles = |id: &GroupId| self.targets.get(id).is_some_and(|target| target.has_roles);
        record.assignments == by.assignments
            && record.placements == by.placements
            && record.failures == by.failures
            && record.attributes == by.attributes
            && !concerned.iter().any(has_roles)
    }

    /// Gives the groups of which something else is wished than before.
    fn renew(&mut self, wished: Wished) -> Vec<GroupId> {
        let Wished { by: (record, _), transition, targets: next } = wished;
        let is_other =
            |(id, target): &(&GroupId, &Target)| !self.targets.get(*id).is_some_and(|was| was.says_the_same(target));
        let changed = next.iter().filter(is_other).map(|(id, _)| id.clone()).collect();
        let is_due = |(id, target): &(&GroupId, &Target)| {
            !target.instances.is_empty() && target.node.is_some() && !record.assignments.contains_key(id)
        };
        self.promotions = next.iter().filter(is_due).map(|(id, _)| id.clone()).collect();
        (self.transition, self.targets) = (transition, next);
        changed
    }
}
