//! Determines which actions are pending: an instance stops for a cause of its own, or because it loses a mandatory
//! predecessor.

use crate::solver::{Interruption, Node, Slot, Solver};
use alloc::vec::Vec;

use hearth_types::NodeName;

use crate::topology::Need;
use crate::{Control, Instance, Phase, Presence, StopCause};

impl Slot<'_> {
    /// Returns true if running dependents can rely on the instance.
    fn serves_dependents(&self) -> bool {
        let is_present = matches!(self.instance.phase, Phase::Running | Phase::Unknown)
            || self.cause == Some(StopCause::Repair)
            || self.instance.is_migrating;
        is_present && !self.effect.is_some() && self.instance.presence != Presence::Lost
    }

    /// Returns true if the instance is restarting. The dependents on its node are probably using it, so they restart too, even if
    /// other instances are running.
    pub(crate) fn is_restarting(&self) -> bool {
        let Slot { instance, cause, loss, effect, .. } = self;
        // The planner may have withdrawn a promoted role just before it learnt that its instance had died.
        let has_died = instance.is_active() && loss.by_node && loss.is_unplanned;
        effect.is_some()
            && (*cause == Some(StopCause::Failure) || has_died || (instance.is_active() && instance.is_wanted))
    }
}

impl Solver<'_> {
    pub(crate) fn propagate_interruptions(&mut self) {
        for slot in 0..self.slots.len() {
            if self.is_ignored(slot) {
                let slot = &mut self.slots[slot];
                (slot.cause, slot.is_up) = (None, false);
                continue;
            }

            if self.slots[slot].instance.presence != Presence::Lost {
                self.find_losses(slot);
            }
            self.derive_effects(slot);
            self.derive_actions(slot);
        }
    }

    /// Returns true if an executor expects no action of an instance on another node.
    fn is_ignored(&self, slot: usize) -> bool {
        self.topology.observer.is_some()
            && !matches!(self.slots[slot].instance.presence, Presence::Online | Presence::Leaving)
    }

    fn find_losses(&mut self, slot: usize) {
        let (resource, node) = (self.resource_of(slot), &self.slots[slot].instance.node);
        let (mut loss, mut lost_predecessor, mut lost_needs) = (Interruption::NONE, None, Vec::new());
        let mut add = |predecessor: usize, interruption: Interruption| {
            if interruption.is_some() {
                loss |= interruption;
                lost_predecessor.get_or_insert(predecessor);
            }
        };

        for (position, need) in self.topology.vertices[resource.vertex].needs.iter().enumerate() {
            if let Some(interruption) = self.loss_of(need, self.slots[slot].instance).filter(|_| need.propagates) {
                add(self.preferred_provider(need, node), interruption);
                lost_needs.push(position);
            }
        }

        // The other members return while the stop of a removed one keeps failing.
        let removed = resource.former_predecessors.iter().filter_map(|former| self.slot_on(*former, node));
        for former in removed.map(|former| &self.slots[former]) {
            let is_present = !matches!(former.instance.phase, Phase::Stopped | Phase::Unknown);
            if former.cause.is_some() && is_present && former.instance.control == Control::Managed {
                add(former.resource, Interruption::RESTART);
            }
        }

        let mut earlier = core::iter::successors(resource.previous, |index| self.topology.resources[*index].previous);
        if let Some(member) = earlier.find_map(|index| self.slot_on(index, node)).map(|member| &self.slots[member]) {
            add(member.lost_predecessor.unwrap_or(member.resource), member.member_effect);
        }

        let down_member = resource.previous.and_then(|previous| {
            let Some(member) = self.slot_on(previous, node).map(|member| &self.slots[member]) else {
                return Some(previous);
            };
            if member.keeps_running(member.stop.is_some()) { member.down_member } else { Some(previous) }
        });

        let slot = &mut self.slots[slot];
        (slot.loss, slot.lost_predecessor, slot.lost_needs, slot.down_member) =
            (loss, lost_predecessor, lost_needs, down_member);
    }

    /// Returns the resource that best explains why a need of an instance on `node` is not met.
    pub(crate) fn preferred_provider(&self, need: &Need, node: &NodeName) -> usize {
        let relevance = |resource: &usize| {
            let slots = || self.slots_on(*resource, need.same_node.then_some(node)).map(|slot| &self.slots[slot]);
            let is_here = self.topology.resources[*resource].home.as_ref() == Some(node)
                || slots().any(|slot| slot.instance.node == *node && slot.instance.is_wanted);
            (slots().any(|slot| slot.is_up), !slots().any(|slot| slot.instance.is_wanted), !is_here)
        };
        self.topology.providers(need).min_by_key(relevance).expect("a need has a provider")
    }

    /// Returns how the providers of a need interrupt a dependent, or `None` if they are serving it.
    fn loss_of(&self, need: &Need, dependent: &Instance) -> Option<Interruption> {
        let node = &dependent.node;
        // A failure is noticed late. An instance that is younger than the dependent and the failed instance may have started
        // only after that failure.
        let restarts = self.providers(need, node).map(|slot| &self.slots[slot]).filter(|slot| slot.is_restarting());
        let oldest_restart = restarts.map(|slot| slot.instance.assigned_at.max(dependent.assigned_at)).min();
        let oldest_restart = oldest_restart.filter(|_| need.choice.is_none() && dependent.phase == Phase::Running);
        let is_too_young = |provider: &Slot<'_>| oldest_restart.is_some_and(|at| provider.instance.assigned_at > at);

        let (mut local, mut is_unplanned) = (Interruption::NONE, false);
        let (mut is_served, mut restarts_here, mut is_active_elsewhere) = (false, false, false);
        for provider in self.providers(need, node).map(|provider| &self.slots[provider]) {
            is_served |= provider.serves_dependents() && !is_too_young(provider);
            is_unplanned |= provider.effect.is_unplanned;
            if provider.instance.node == *node {
                local |= provider.effect;
                restarts_here |= provider.is_restarting() && need.choice.is_none();
            } else {
                is_active_elsewhere |= provider.instance.is_active() && provider.instance.presence != Presence::Lost;
            }
        }
        if is_served && !restarts_here {
            return None;
        }

        // An executor does not know the planner's targets. It predicts only the consequences of unplanned stops, and the stops
        // on a node that is shutting down.
        let is_known = is_unplanned || dependent.presence == Presence::Leaving || self.topology.observer.is_none();
        let by_planner = local.by_planner || (!is_served && (is_active_elsewhere || !local.by_node));
        Some(Interruption { by_node: local.by_node, by_planner: by_planner && is_known, is_unplanned })
    }

    fn derive_effects(&mut self, index: usize) {
        let (is_local, is_pinned) = (self.is_local(index), self.resource_of(index).is_pinned);
        let is_removed = self.resource_of(index).group.is_none();
        let slot = &mut self.slots[index];
        let instance = slot.instance;

        let mut effect = match instance.control {
            Control::Unmanaged => Interruption::NONE,
            // A node that shuts down gives up its unmanaged groups too.
            _ if slot.cause == Some(StopCause::Placement) => slot.loss,
            control if control == Control::Pinned || is_pinned => Interruption { by_planner: false, ..slot.loss },
            _ => slot.loss,
        };
        let has_no_own_cause = matches!(slot.cause, None | Some(StopCause::Undecided));
        slot.is_frozen = slot.loss.is_some() && !effect.is_some() && has_no_own_cause;
        if !effect.is_some() {
            effect = Interruption::NONE;
        } else if !instance.is_assigned && !is_local {
            effect = Interruption { by_node: false, by_planner: true, ..effect };
        }

        slot.member_effect = slot.loss;
        match slot.cause {
            Some(StopCause::Change | StopCause::Failure) => {
                effect |= Interruption::RESTART;
                slot.member_effect |= Interruption::RESTART;
            }
            // The later members of the group have causes of their own.
            Some(StopCause::Placement)
                if !matches!(instance.phase, Phase::Stopped | Phase::Unknown)
                    && !instance.is_migrating
                    && slot.held_by.is_none() =>
            {
                effect |= Interruption { by_node: is_local, by_planner: !is_local, is_unplanned: false };
            }
            _ => {}
        }
        // The planner has released neither the stop of a removed resource, nor that of an instance which is still wanted.
        effect.is_unplanned |=
            is_local && effect.by_node && (is_removed || (instance.is_wanted && instance.is_active()));
        slot.effect = effect;
    }

    fn derive_actions(&mut self, index: usize) {
        let slot = &mut self.slots[index];
        let instance = slot.instance;
        let has_stop = instance.is_active() && (slot.cause.is_some() || slot.loss.is_some());
        let stays_up = slot.keeps_running(has_stop);
        let has_start = instance.phase == Phase::Starting || (slot.is_expected_to_run() && !stays_up);

        slot.is_frozen &= has_stop;
        slot.is_up = stays_up && slot.down_member.is_none() && instance.presence != Presence::Lost;
        slot.stop = has_stop.then(Node::default);
        slot.start = (has_start && instance.control != Control::Unmanaged).then(Node::default);
    }
}
