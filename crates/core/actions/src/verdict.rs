//! The result for each instance: its pending actions, and what they are waiting for.

use alloc::vec;
use alloc::vec::Vec;

use hearth_model::graph::Action;
use hearth_types::{NodeName, ResourceId};

use crate::postponement::PostponedStops;
use crate::solver::{ActionRef, Solver, Wait};

/// The reason for a wait. If an action has several, the earliest variant is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BlockerKind {
    /// A start waits for the stop of a resource that a change has removed.
    Removal,
    /// An action waits for another member of its group.
    Member,
    /// A start waits for a predecessor, or a promotion for its clone instance.
    Predecessor,
    /// A stop waits for that of a dependent.
    Dependent,
    /// An action waits because of an order between a start and a stop, `kind=Serialize`, a colocation or capacity.
    Order,
    /// The stop of a replica waits for the demotion of the primary.
    Demotion,
    /// A start waits for the stop of a dependent that has lost this resource.
    StaleDependent,
    /// A promotion waits for another instance to start and report its score.
    PromotionScore,
    /// A start waits for another owner of one of its exclusive objects to stop.
    Conflict,
    /// A start waits for the instance's own stop.
    OwnStop,
}

impl BlockerKind {
    /// Returns true if the planner must hold the action back. A node keeps the order within a group by itself, and the cluster
    /// state rejects a second owner.
    pub(crate) fn is_outer(self) -> bool {
        !matches!(self, BlockerKind::Member | BlockerKind::Conflict | BlockerKind::OwnStop)
    }
}

/// The action that another action is waiting for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blocker {
    /// The reason for the wait.
    pub kind: BlockerKind,
    /// The resource that must act first.
    pub resource: ResourceId,
    /// The node on which it must do so, or `None` if it is not about to run where it is needed.
    pub node: Option<NodeName>,
    /// The awaited action.
    pub action: Action,
}

/// A start or stop that has not completed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingAction {
    /// The awaited action, or `None` if this one may begin.
    pub blocker: Option<Blocker>,
    /// The awaited action outside the group, or `None` if the planner may release this one.
    pub outer_blocker: Option<Blocker>,
    /// A neighbouring address whose action must have begun first. Addresses do not wait for each other's results, because a
    /// move would then need a write to disk and a round trip for each.
    pub follows: Option<ResourceId>,
    /// False if the action will not happen until an operator intervenes, a node returns or the placement changes.
    pub is_possible: bool,
    /// True if the node can perform the action without a further decision of the planner.
    pub is_released: bool,
}

/// The conclusions about one instance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    /// The node of the instance.
    pub node: NodeName,
    /// True if the instance and the earlier members of its group are running, and will keep running.
    pub is_up: bool,
    /// The pending start.
    pub start: Option<PendingAction>,
    /// The pending stop.
    pub stop: Option<PendingAction>,
    /// A mandatory predecessor that is down or going down.
    pub lost_predecessor: Option<ResourceId>,
    /// True if a mandatory predecessor is not active anywhere that the instance could use it.
    pub has_no_predecessor: bool,
    /// True if the planner must withdraw the instance because of a lost predecessor.
    pub must_be_withdrawn: bool,
    /// A dependent that cannot stop, and so prevents a move, or a restart for a changed definition.
    pub postponed_by: Option<ResourceId>,
}

impl Solver<'_> {
    /// Returns the verdicts for each resource, by rank.
    pub(crate) fn verdicts(&self, postponed: &PostponedStops) -> Vec<Vec<Verdict>> {
        let mut actions: Vec<Option<PendingAction>> = vec![None; 2 * self.slots.len()];
        let mut can_lead = vec![false; actions.len()];
        for action in self.pending_actions() {
            let pending = self.describe_action(action, &can_lead);
            // A start in progress has no waits, but an earlier member may have failed since it began.
            let earlier = self.wait_for_earlier_member(action.slot).filter(|_| action.action == Action::Start);
            let is_followed = |wait: Wait| {
                self.is_in_run(action, &wait, &can_lead)
                    && (!self.has_begun(action) || wait.target().is_some_and(|target| self.has_begun(target)))
            };
            can_lead[self.position(action)] = earlier.is_none_or(is_followed)
                && pending.as_ref().is_some_and(|pending| pending.blocker.is_none() && pending.is_possible);
            actions[self.position(action)] = pending;
        }

        let id = |resource: usize| self.topology.resources[resource].id.clone();
        let mut verdict = |index: usize| {
            let slot = &self.slots[index];
            let mut take = |action| actions[self.position(ActionRef { slot: index, action })].take();
            Verdict {
                node: slot.instance.node.clone(),
                is_up: slot.is_up,
                start: take(Action::Start),
                stop: take(Action::Stop),
                lost_predecessor: slot.lost_predecessor.map(id),
                has_no_predecessor: slot.lost_needs.iter().any(|position| {
                    let need = &self.topology.vertex_of(slot.resource).needs[*position];
                    !self.providers(need, &slot.instance.node).any(|provider| self.slots[provider].instance.is_active())
                }),
                must_be_withdrawn: slot.loss.by_planner && !slot.is_frozen,
                postponed_by: postponed.get(&index).copied().map(id),
            }
        };
        self.members.iter().map(|resource| self.slots_of(*resource).map(&mut verdict).collect()).collect()
    }

    /// Returns true if `action` only has to follow the neighbouring address that it waits for. `can_lead` tells for the position
    /// of each earlier action whether others may follow it.
    fn is_in_run(&self, action: ActionRef, wait: &Wait, can_lead: &[bool]) -> bool {
        (wait.kind, wait.action) == (BlockerKind::Member, action.action)
            && self.resource_of(action.slot).is_in_run_with(&self.topology.resources[wait.resource])
            && wait.target().is_some_and(|target| can_lead[self.position(target)])
    }

    /// Describes an action, unless it may turn out to be needless.
    fn describe_action(&self, action: ActionRef, can_lead: &[bool]) -> Option<PendingAction> {
        let slot = &self.slots[action.slot];
        let node = slot.node(action.action).filter(|_| action.action == Action::Start || slot.must_stop())?;

        let is_in_run = |wait: &&Wait| self.is_in_run(action, wait, can_lead);
        let first = |is_relevant: &dyn Fn(&&Wait) -> bool| {
            let wait = node.waits.iter().filter(is_relevant).min_by_key(|wait| (wait.kind, self.can_complete(wait)))?;
            Some(Blocker {
                kind: wait.kind,
                resource: self.topology.resources[wait.resource].id.clone(),
                node: wait.slot.map(|slot| self.slots[slot].instance.node.clone()),
                action: wait.action,
            })
        };

        Some(PendingAction {
            blocker: first(&|wait| !is_in_run(wait)),
            outer_blocker: first(&|wait| wait.kind.is_outer()),
            follows: node.waits.iter().find(is_in_run).map(|wait| self.topology.resources[wait.resource].id.clone()),
            is_possible: node.is_possible,
            is_released: self.is_released(action),
        })
    }
}
