//! Which resources an input concerns. What is to be done for a group follows from its own resources, those that it waits for,
//! and a few facts that all groups share: with hundreds of them an input costs no more than those of which something is new.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use hearth_cib::{MemberState, Record};
use hearth_types::{GroupId, OpAction, OpId, ResourceId, ResourceSpec, Timestamp};

use crate::local::{Local, State};
use crate::outbox::admitted;
use crate::{Context, Executor, ExecutorTimer};

/// Groups that are looked at with one input, at some 3 us each: the others wait for the next one, which is due at once. What
/// has lost its right waits for nothing.
const LOOKS: usize = 128;

/// Facts that concern every resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Facts {
    kept: bool,
    stop_everything: bool,
    stop_all_on_loss: bool,
    /// The right to start, and whether it holds at this moment.
    start: (bool, bool),
    only_again: bool,
    /// What the record says of this run of this node.
    node: Option<(MemberState, bool)>,
    probing: bool,
    context: Context,
    node_in_maintenance: bool,
}

/// What is known of one resource without a look at it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Entry {
    due: Option<(Timestamp, ExecutorTimer)>,
    op: Option<OpId>,
    unknown: bool,
    held: bool,
    /// The model does not have it: it is forgotten when nothing is left of it.
    stray: bool,
}

/// Everything by what it is asked for. It follows from the resources, is not kept over a restart, and where it is not there
/// everything is looked at.
#[derive(Clone, Debug, Default)]
pub(crate) struct Index {
    facts: Option<Facts>,
    entries: BTreeMap<ResourceId, Entry>,
    groups: BTreeMap<GroupId, BTreeSet<ResourceId>>,
    /// Groups that are to be looked at.
    touched: BTreeSet<GroupId>,
    /// Some of them were left for the next input.
    behind: bool,
    due: BTreeSet<(Timestamp, ExecutorTimer, ResourceId)>,
    ops: BTreeMap<OpId, ResourceId>,
    unknown: usize,
    held: usize,
    strays: BTreeSet<ResourceId>,
    /// The groups with an action that is waiting for a resource of another group.
    waiters: BTreeMap<ResourceId, BTreeSet<GroupId>>,
    /// The groups with a start that is waiting for a resource that is not assigned to this node.
    restless: BTreeSet<GroupId>,
}

impl Index {
    /// Something of that group is new.
    pub(crate) fn touch(&mut self, group: &GroupId) {
        self.touched.insert(group.clone());
    }

    /// Reconsiders a group with an input that is due at once.
    pub(crate) fn revisit_soon(&mut self, group: &GroupId) {
        self.touch(group);
        self.behind = true;
    }

    /// Reconsiders a group together with the resource that it is waiting for.
    pub(crate) fn add_waiter(&mut self, awaited: &ResourceId, group: &GroupId) {
        self.waiters.entry(awaited.clone()).or_default().insert(group.clone());
    }

    /// Reconsiders a group with the next input, whatever that concerns.
    pub(crate) fn await_any_change(&mut self, group: &GroupId) {
        self.restless.insert(group.clone());
    }

    /// Returns the groups that are waiting for a resource. They register again if they still have to wait.
    pub(crate) fn take_waiters(&mut self, awaited: &ResourceId) -> BTreeSet<GroupId> {
        self.waiters.remove(awaited).unwrap_or_default()
    }

    fn put(&mut self, id: &ResourceId, new: Entry) {
        let old = self.entries.get(id).cloned().unwrap_or_default();
        if old == new {
            self.entries.entry(id.clone()).or_default();
            return;
        }
        if let Some((at, timer)) = old.due {
            self.due.remove(&(at, timer, id.clone()));
        }
        if let Some((at, timer)) = new.due {
            self.due.insert((at, timer, id.clone()));
        }
        old.op.iter().for_each(|op| drop(self.ops.remove(op)));
        new.op.iter().for_each(|op| drop(self.ops.insert(*op, id.clone())));
        self.unknown = self.unknown + usize::from(new.unknown) - usize::from(old.unknown);
        self.held = self.held + usize::from(new.held) - usize::from(old.held);
        match new.stray {
            true => drop(self.strays.insert(id.clone())),
            false => drop(self.strays.remove(id)),
        }
        self.entries.insert(id.clone(), new);
    }

    fn take_out(&mut self, id: &ResourceId, group: &GroupId) {
        self.put(id, Entry::default());
        self.entries.remove(id);
        if let Some(members) = self.groups.get_mut(group) {
            members.remove(id);
            if members.is_empty() {
                self.groups.remove(group);
            }
        }
    }
}

impl Executor {
    /// The next input looks at everything. What is ordered, and when, must be the same without it; for a test that compares.
    pub fn rouse(&mut self) {
        self.index = Index::default();
    }

    /// How many groups were looked at since the beginning: what an input costs.
    pub fn looks(&self) -> u64 {
        self.looks
    }

    /// Something of it is new.
    pub(crate) fn touch(&mut self, id: &ResourceId) {
        if let Some(it) = self.resources.get(id) {
            self.index.touch(&it.group);
        }
    }

    /// The resources of a group, by their names.
    pub(crate) fn members(&self, group: &GroupId) -> impl Iterator<Item = &ResourceId> {
        self.index.groups.get(group).into_iter().flatten()
    }

    /// Whether groups that are to be looked at had to wait.
    pub(crate) fn is_behind(&self) -> bool {
        self.index.behind
    }

    /// Leaves the survey of all groups to the next input if it takes more than one, and returns true if so. The controller
    /// passes several inputs in one turn, and each of them would otherwise cost a full share.
    pub(crate) fn postpone_large_survey(&mut self) -> bool {
        let is_large = self.index.groups.len() > LOOKS;
        self.index.behind |= is_large;
        is_large
    }

    /// The resource of an operation.
    pub(crate) fn of_operation(&self, op: OpId) -> Option<ResourceId> {
        if self.index.facts.is_some() {
            return self.index.ops.get(&op).cloned();
        }
        let is = |it: &Local| it.op.as_ref().is_some_and(|running| running.id == op);
        self.resources.iter().find(|(_, it)| is(it)).map(|(id, _)| id.clone())
    }

    /// Whether anything was not looked at yet.
    pub fn has_unknown(&self) -> bool {
        match self.index.facts {
            Some(_) => self.index.unknown > 0,
            None => self.resources.values().any(|it| it.state == State::Unknown),
        }
    }

    /// Whether anything is not confirmed stopped here.
    pub fn holds_anything(&self) -> bool {
        let held = match self.index.facts {
            Some(_) => self.index.held > 0,
            None => self.resources.values().any(Local::is_held),
        };
        held || !self.adoptable.is_empty()
    }

    /// Whether something runs here as far as anybody has looked, or an earlier daemon of this boot left it running.
    pub fn runs_anything(&self) -> bool {
        !self.adoptable.is_empty() || self.resources.values().any(Local::is_seen)
    }

    /// Takes the record in place of the old one, if they are of one line and the same should run: only what differs is
    /// touched. False: it is to be taken as a new one.
    pub(crate) fn follow(&mut self, record: &Record) -> bool {
        let Some(old) = self.record.take_if(|old| {
            let same = old.maintenance == record.maintenance
                && old.voters == record.voters
                && old.overrides.duplicates == record.overrides.duplicates;
            self.index.facts.is_some() && old.model.is_copy(&record.model) && same
        }) else {
            return false;
        };
        let mut ids: BTreeSet<&ResourceId> =
            record.may_be_active.differing(&old.may_be_active).iter().map(|it| &it.0).collect();
        ids.extend(record.states.differing(&old.states).iter().map(|it| &it.0));
        ids.extend(record.outlooks.differing(&old.outlooks).iter().map(|it| &it.0));
        ids.extend(record.migrations.differing(&old.migrations));
        ids.extend(record.check_wire.differing(&old.check_wire));
        if !self.failing.is_empty() {
            ids.extend(record.failures.differing(&old.failures).iter().map(|it| &it.0));
        }
        let orphans = record.orphans.differing(&old.orphans);
        for id in &orphans {
            let left = self.adoptable.get(*id).map(|left| left.spec.clone());
            let known = record.spec(id).is_some();
            let spec = self.orphan(record, id).filter(|_| record.model.resource(id).is_none()).cloned();
            if let Some(spec) = spec.or(left.filter(|_| !known)) {
                let group = self.known(&spec, &GroupId::from(id.as_str())).group.clone();
                self.index.groups.entry(group).or_default().insert((*id).clone());
            }
        }
        ids.extend(orphans);
        ids.into_iter().for_each(|id| self.touch(id));
        let groups = record.assignments.differing(&old.assignments);
        self.index.touched.extend(groups.into_iter().chain(record.limits.differing(&old.limits)).cloned());
        for id in self.index.strays.clone() {
            self.forget(record, &id);
        }
        self.record = Some(record.clone());
        true
    }

    /// Drops what the record does not know any more, if nothing is left of it here.
    fn forget(&mut self, record: &Record, id: &ResourceId) {
        let Some(it) = self.resources.get(id) else { return };
        if !self.stays(record, id, it) {
            let group = it.group.clone();
            self.remove(id);
            self.index.take_out(id, &group);
        }
    }

    /// Returns a removed resource that this node must watch.
    ///
    /// A stateless one concerns only the nodes on which it may be active. Its flag can remain on a lost node for days, and its
    /// successor runs meanwhile. A probe would mistake the successor for it, and stop it.
    pub(crate) fn orphan<'a>(&self, record: &'a Record, id: &ResourceId) -> Option<&'a ResourceSpec> {
        record.orphans.get(id).filter(|spec| !spec.is_stateless() || record.flag(id, &self.local).is_some())
    }

    /// Whether a resource is one of this node's matters.
    pub(crate) fn stays(&self, record: &Record, id: &ResourceId, it: &Local) -> bool {
        let recorded = it.in_model || self.orphan(record, id).is_some() || record.flag(id, &self.local).is_some();
        recorded || it.op.is_some() || it.holds() || self.adoptable.contains_key(id)
    }

    /// The resources of all groups of which something is new, in their order: nothing follows for the others.
    pub(crate) fn concerned(&mut self, now: Timestamp) -> Vec<ResourceId> {
        while let Some((.., id)) = self.index.due.first().filter(|(at, ..)| *at <= now).cloned() {
            self.touch(&id);
            // It is found anew when it has been looked at.
            let it = Entry { due: None, ..self.index.entries.get(&id).cloned().unwrap_or_default() };
            self.index.put(&id, it);
        }
        let ids = self.members_of(&self.index.touched);
        self.note(&ids);
        let facts = self.facts(now);
        if self.index.facts != Some(facts) {
            if self.index.facts.is_none() {
                self.index = Index::default();
                for (id, it) in &self.resources {
                    self.index.groups.entry(it.group.clone()).or_default().insert(id.clone());
                }
            }
            self.index.touched = self.index.groups.keys().cloned().collect();
            self.note(&self.resources.keys().cloned().collect::<Vec<_>>());
            // With all of them known it may be seen that not everything was looked at yet.
            self.index.facts = Some(self.facts(now));
        }
        let mut turn = core::mem::take(&mut self.index.touched);
        if let Some(next) = turn.iter().nth(LOOKS).filter(|_| self.kept).cloned() {
            self.index.touched = turn.split_off(&next);
        }
        self.index.behind = !self.index.touched.is_empty();
        self.looks += turn.len() as u64;
        self.add_related(&mut turn);
        self.members_of(&turn)
    }

    /// Adds the groups that may be able to act because of a change in these.
    fn add_related(&mut self, groups: &mut BTreeSet<GroupId>) {
        let ids = self.members_of(groups);
        for it in ids.iter().filter_map(|id| self.resources.get(id)).filter(|it| it.spec.is_cloned()) {
            groups.extend(self.roles_of(it).chain(self.copy_of_role(it)).map(|other| other.group.clone()));
        }
        if !self.index.waiters.is_empty() {
            self.members_of(groups).iter().for_each(|id| groups.append(&mut self.index.take_waiters(id)));
        }
        groups.append(&mut self.index.restless);
    }

    /// Returns the resources of these groups, by name.
    pub(crate) fn members_of(&self, groups: &BTreeSet<GroupId>) -> Vec<ResourceId> {
        let groups = groups.iter().filter_map(|group| self.index.groups.get(group));
        let mut ids: Vec<ResourceId> = groups.flatten().cloned().collect();
        ids.sort_unstable();
        ids
    }

    fn facts(&self, now: Timestamp) -> Facts {
        let rights = &self.rights;
        let node = self.record.as_ref().and_then(|record| admitted(record, &self.local, self.incarnation));
        Facts {
            kept: self.kept,
            stop_everything: self.stop_everything,
            stop_all_on_loss: self.policy.stop_all_on_loss,
            start: (rights.start, rights.start && rights.not_after.is_none_or(|limit| now < limit)),
            only_again: rights.only_again,
            node: node.map(|node| (node.member, node.probed)),
            context: self.context,
            node_in_maintenance: self.node_in_maintenance,
            probing: !node.is_some_and(|node| node.probed) && self.has_unknown(),
        }
    }

    /// Notes what these resources are by now.
    pub(crate) fn note(&mut self, ids: &[ResourceId]) {
        for id in ids {
            let Some(it) = self.resources.get(id) else { continue };
            let entry = Entry {
                due: self.deadline(it),
                op: it.op.as_ref().map(|op| op.id),
                unknown: it.state == State::Unknown,
                held: it.is_held(),
                stray: !it.in_model,
            };
            self.index.put(id, entry);
        }
    }

    /// Returns true if the index has this resource's present operation and state. A missing index is rebuilt before it is used.
    pub(crate) fn is_indexed(&self, id: &ResourceId, local: &Local) -> bool {
        let is_current = |entry: &Entry| {
            entry.op == local.op.as_ref().map(|op| op.id)
                && (entry.unknown, entry.held) == (local.state == State::Unknown, local.is_held())
        };
        self.index.facts.is_none() || self.index.behind || self.index.entries.get(id).is_some_and(is_current)
    }

    /// When something is due next, and why.
    pub(crate) fn first_due(&self) -> Option<(Timestamp, ExecutorTimer)> {
        if self.index.behind {
            // A moment later is another input.
            return Some((Timestamp(self.now.0 + 1), ExecutorTimer::Retry));
        }
        self.index.due.first().map(|(at, timer, _)| (*at, *timer))
    }

    /// Whether an address answers here, or is being started to: the gate should let it.
    pub(crate) fn answers(&self, id: &ResourceId) -> bool {
        let ours = self.resources.get(id).is_some_and(|it| {
            let stays = matches!(it.state, State::Running | State::Gone) && !it.doing(OpAction::Stop);
            it.is_address() && (stays || it.doing(OpAction::Start))
        });
        // What the daemon before us held stays open while we look (R-LEASE-8).
        let unseen = || self.adoptable.get(id).is_some_and(|left| left.spec.address().is_some());
        self.kept && (ours || unseen())
    }
}
