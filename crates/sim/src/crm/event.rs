//! Faults, operator actions and configuration edits.

use super::design::{Constraint, Design, Meta, Primitive, Unit};
use std::time::Duration;

/// Events that happen close together. The cluster must become idle before the next episode begins.
#[derive(Clone, Debug, PartialEq)]
pub struct Episode {
    /// The first event.
    pub event: Event,
    /// A fault that follows after a delay, while the cluster may still be reacting.
    pub overlap: Option<(Duration, Event)>,
}

impl From<Event> for Episode {
    fn from(event: Event) -> Episode {
        Episode { event, overlap: None }
    }
}

/// A fault, command or edit. An event that does not apply, such as the crash of a stopped resource, is skipped.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// An instance of the primitive dies. The number selects the instance; 0 selects a promoted one, if there is one.
    Crash(String, usize),
    /// Like [`Event::Crash`], and the primitive then fails to start on that node until [`Event::Repair`].
    BreakHere(String, usize),
    /// Like [`Event::Crash`], and the primitive then fails to start on every node.
    BreakEverywhere(String),
    /// All agents work again, and the operator runs `hearth clear`.
    Repair,
    /// A node loses power.
    PowerOff(usize),
    /// `hearth stop` on a node.
    Stop(usize),
    /// A daemon is killed, and its supervisor restarts it.
    RestartDaemon(usize),
    /// The cluster cannot work until [`Event::Return`], which always follows.
    Outage(Outage),
    /// The network is repaired, and every stopped node is started.
    Return,
    /// The configuration changes.
    Edit(Vec<Edit>),
    /// `hearth resource restart` of a primitive.
    Restart(String),
    /// A fault or command that concerns one of the optional features.
    Act(crate::Act),
    /// All daemons are replaced by new ones that have no stored state and start with `--adopt`.
    Adoption,
}

/// A fault of the whole cluster.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Outage {
    /// Every node loses power.
    PowerFailure,
    /// Every node except this one loses power.
    LostMajority(usize),
    /// This node is cut off from the others.
    Partition(usize),
    /// `hearth stop` on every node, beginning with this one, with this pause in between.
    Shutdown(usize, Duration),
    /// `hearth stop --all` on this node.
    StopAll(usize),
}

/// A boolean meta attribute.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Flag {
    /// `target-role=Stopped`.
    Stopped,
    /// `is-managed=false`.
    Unmanaged,
    /// `maintenance=true`.
    Maintenance,
}

/// One change of a [`Design`]. A change of something that does not exist has no effect.
#[derive(Clone, Debug, PartialEq)]
pub enum Edit {
    /// Changes the primitive's parameter `port`, which no agent can reload.
    Port(String),
    /// Changes the primitive's parameter `level`, which some agents can reload.
    Level(String),
    /// Reverses the order of the primitive's parameters.
    ReverseParams(String),
    /// Changes the primitive's monitor interval.
    Interval(String),
    /// Changes the unit's `migration-threshold`.
    Threshold(String),
    /// Toggles the clone's `notify`.
    Notify(String),
    /// Toggles the clone's `interleave`.
    Interleave(String),
    /// Sets the clone's `clone-max`.
    CloneMax(String, Option<usize>),
    /// Sets the promotable clone's `promoted-max`.
    PromotedMax(String, usize),
    /// Sets or clears a flag of a unit or a group member.
    Set(String, Flag, bool),
    /// Sets `maintenance-mode`.
    MaintenanceMode(bool),
    /// Selects the node that has the attribute `maintenance`.
    NodeMaintenance(Option<usize>),
    /// Selects the node that has the attribute `standby`.
    Standby(Option<usize>),
    /// Adds a constraint, unless one with the same id exists.
    AddConstraint(Constraint),
    /// Removes the constraint with this id.
    RemoveConstraint(String),
    /// Adds a unit.
    AddUnit(Unit),
    /// Removes a unit with its constraints, unless it is the last one.
    RemoveUnit(String),
    /// Inserts a primitive into the group at this index.
    AddMember(String, usize, Primitive),
    /// Removes a primitive from its group, unless it is the last one.
    RemoveMember(String),
}

impl Design {
    /// Applies an edit.
    pub fn apply(&mut self, edit: &Edit) {
        match edit {
            Edit::Port(name) => self.edit_primitive(name, |primitive| primitive.params.port += 1),
            Edit::Level(name) => self.edit_primitive(name, |primitive| primitive.params.level += 1),
            Edit::ReverseParams(name) => self.edit_primitive(name, |primitive| primitive.reversed ^= true),
            Edit::Interval(name) => self.edit_primitive(name, |primitive| primitive.slow_monitor ^= true),
            Edit::Threshold(name) => self.edit_unit(name, |unit| unit.meta.revision += 1),
            Edit::Notify(name) => {
                self.edit_unit(name, |unit| unit.clone.iter_mut().for_each(|clone| clone.notify ^= true))
            }
            Edit::Interleave(name) => {
                self.edit_unit(name, |unit| unit.clone.iter_mut().for_each(|clone| clone.interleave ^= true));
            }
            Edit::CloneMax(name, max) => {
                self.edit_unit(name, |unit| unit.clone.iter_mut().for_each(|clone| clone.max = *max))
            }
            Edit::PromotedMax(name, max) => self.edit_unit(name, |unit| {
                let promotable = unit.clone.iter_mut().filter(|clone| clone.promoted_max > 0);
                promotable.for_each(|clone| clone.promoted_max = *max);
            }),
            Edit::Set(name, flag, value) => {
                let set = |meta: &mut Meta| match flag {
                    Flag::Stopped => meta.stopped = *value,
                    Flag::Unmanaged => meta.unmanaged = *value,
                    Flag::Maintenance => meta.maintenance = *value,
                };
                match self.unit(name) {
                    Some(_) => self.edit_unit(name, |unit| set(&mut unit.meta)),
                    None => self.edit_primitive(name, |primitive| set(&mut primitive.meta)),
                }
            }
            Edit::MaintenanceMode(on) => self.maintenance_mode = *on,
            Edit::NodeMaintenance(node) => self.node_in_maintenance = *node,
            Edit::Standby(node) => self.standby = *node,
            Edit::AddConstraint(new) => {
                let is_new = self.constraints.iter().all(|constraint| constraint.id() != new.id());
                if is_new && new.units().iter().all(|name| self.unit(name).is_some()) {
                    self.constraints.push(new.clone());
                }
            }
            Edit::RemoveConstraint(id) => self.constraints.retain(|constraint| constraint.id() != *id),
            Edit::AddUnit(unit) => self.units.push(unit.clone()),
            Edit::RemoveUnit(name) if self.units.len() > 1 => {
                self.units.retain(|unit| unit.name != *name);
                self.constraints.retain(|constraint| !constraint.units().contains(&name.as_str()));
            }
            Edit::RemoveUnit(_) => {}
            Edit::AddMember(name, index, member) => self.edit_unit(name, |unit| {
                if !unit.is_primitive() {
                    unit.members.insert((*index).min(unit.members.len()), member.clone());
                }
            }),
            Edit::RemoveMember(name) => {
                let groups = self.units.iter_mut().filter(|unit| unit.members.len() > 1);
                groups.for_each(|unit| unit.members.retain(|member| member.name != *name));
            }
        }
    }

    fn edit_unit(&mut self, name: &str, edit: impl FnMut(&mut Unit)) {
        self.units.iter_mut().filter(|unit| unit.name == name).for_each(edit);
    }

    fn edit_primitive(&mut self, name: &str, edit: impl FnMut(&mut Primitive)) {
        self.units
            .iter_mut()
            .flat_map(|unit| &mut unit.members)
            .filter(|primitive| primitive.name == name)
            .for_each(edit);
    }
}
