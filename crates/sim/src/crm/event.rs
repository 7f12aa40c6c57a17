//! Faults, operator actions and configuration edits.

use super::design::{Constraint, CrmDesign, MetaAttributes, Primitive, TopLevelResource};
use std::time::Duration;

/// Events that happen close together. The cluster must become idle before the next episode begins.
#[derive(Clone, Debug, PartialEq)]
pub struct Episode {
    /// The first event.
    pub event: PlanEvent,
    /// A fault that follows after a delay, while the cluster may still be reacting.
    pub overlapping_fault: Option<(Duration, PlanEvent)>,
}

impl From<PlanEvent> for Episode {
    fn from(event: PlanEvent) -> Episode {
        Episode { event, overlapping_fault: None }
    }
}

/// A fault, command or edit. An event that does not apply, such as the crash of a stopped resource, is skipped.
#[derive(Clone, Debug, PartialEq)]
pub enum PlanEvent {
    /// An instance of the primitive dies. The number selects the instance; 0 selects a promoted one, if there is one.
    Crash(String, usize),
    /// Like [`PlanEvent::Crash`], and the primitive then fails to start on that node until [`PlanEvent::Repair`].
    BreakHere(String, usize),
    /// Like [`PlanEvent::Crash`], and the primitive then fails to start on every node.
    BreakEverywhere(String),
    /// All agents work again, and the operator runs `hearth clear`.
    Repair,
    /// A node loses power.
    PowerOff(usize),
    /// `hearth stop` on a node.
    Stop(usize),
    /// A daemon is killed, and its supervisor restarts it.
    RestartDaemon(usize),
    /// The cluster cannot work until [`PlanEvent::Return`], which always follows.
    Outage(Outage),
    /// The network is repaired, and every stopped node is started.
    Return,
    /// The configuration changes.
    DesignEdit(Vec<DesignEdit>),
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
pub enum MetaFlag {
    /// The meta attribute `target-role=Stopped`.
    Stopped,
    /// The meta attribute `is-managed=false`.
    Unmanaged,
    /// The meta attribute `maintenance=true`.
    Maintenance,
}

/// One change of a [`CrmDesign`]. A change of something that does not exist has no effect.
#[derive(Clone, Debug, PartialEq)]
pub enum DesignEdit {
    /// Changes the primitive's parameter `port`, which no agent can reload.
    Port(String),
    /// Changes the primitive's parameter `level`, which some agents can reload.
    Level(String),
    /// Reverses the order of the primitive's parameters.
    ReverseParams(String),
    /// Changes the primitive's monitor interval.
    Interval(String),
    /// Changes the `migration-threshold` of a top-level resource.
    Threshold(String),
    /// Toggles the clone's `notify`.
    Notify(String),
    /// Toggles the clone's `interleave`.
    Interleave(String),
    /// Sets the clone's `clone-max`.
    CloneMax(String, Option<usize>),
    /// Sets the promotable clone's `promoted-max`.
    PromotedMax(String, usize),
    /// Sets or clears a meta attribute of a top-level resource or a group member.
    Set(String, MetaFlag, bool),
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
    /// Adds a top-level resource.
    AddUnit(TopLevelResource),
    /// Removes a top-level resource and its constraints, unless it is the last resource.
    RemoveUnit(String),
    /// Inserts a primitive into the group at this index.
    AddMember(String, usize, Primitive),
    /// Removes a primitive from its group, unless it is the last one.
    RemoveMember(String),
}

impl CrmDesign {
    /// Applies an edit.
    pub fn apply(&mut self, edit: &DesignEdit) {
        match edit {
            DesignEdit::Port(name) => self.edit_primitive(name, |primitive| primitive.params.port += 1),
            DesignEdit::Level(name) => self.edit_primitive(name, |primitive| primitive.params.level += 1),
            DesignEdit::ReverseParams(name) => self.edit_primitive(name, |primitive| primitive.reverses_params ^= true),
            DesignEdit::Interval(name) => self.edit_primitive(name, |primitive| primitive.slow_monitor ^= true),
            DesignEdit::Threshold(name) => self.edit_unit(name, |unit| unit.meta.revision += 1),
            DesignEdit::Notify(name) => {
                self.edit_unit(name, |unit| unit.clone.iter_mut().for_each(|clone| clone.notify ^= true))
            }
            DesignEdit::Interleave(name) => {
                self.edit_unit(name, |unit| unit.clone.iter_mut().for_each(|clone| clone.interleave ^= true));
            }
            DesignEdit::CloneMax(name, max) => {
                self.edit_unit(name, |unit| unit.clone.iter_mut().for_each(|clone| clone.max = *max))
            }
            DesignEdit::PromotedMax(name, max) => self.edit_unit(name, |unit| {
                let promotable = unit.clone.iter_mut().filter(|clone| clone.promoted_max > 0);
                promotable.for_each(|clone| clone.promoted_max = *max);
            }),
            DesignEdit::Set(name, flag, value) => {
                let set = |meta: &mut MetaAttributes| match flag {
                    MetaFlag::Stopped => meta.stopped = *value,
                    MetaFlag::Unmanaged => meta.unmanaged = *value,
                    MetaFlag::Maintenance => meta.maintenance = *value,
                };
                match self.unit(name) {
                    Some(_) => self.edit_unit(name, |unit| set(&mut unit.meta)),
                    None => self.edit_primitive(name, |primitive| set(&mut primitive.meta)),
                }
            }
            DesignEdit::MaintenanceMode(on) => self.maintenance_mode = *on,
            DesignEdit::NodeMaintenance(node) => self.node_in_maintenance = *node,
            DesignEdit::Standby(node) => self.standby = *node,
            DesignEdit::AddConstraint(new) => {
                let is_new = self.constraints.iter().all(|constraint| constraint.id() != new.id());
                if is_new && new.units().iter().all(|name| self.unit(name).is_some()) {
                    self.constraints.push(new.clone());
                }
            }
            DesignEdit::RemoveConstraint(id) => self.constraints.retain(|constraint| constraint.id() != *id),
            DesignEdit::AddUnit(unit) => self.units.push(unit.clone()),
            DesignEdit::RemoveUnit(name) if self.units.len() > 1 => {
                self.units.retain(|unit| unit.name != *name);
                self.constraints.retain(|constraint| !constraint.units().contains(&name.as_str()));
            }
            DesignEdit::RemoveUnit(_) => {}
            DesignEdit::AddMember(name, index, member) => self.edit_unit(name, |unit| {
                if !unit.is_primitive() {
                    unit.members.insert((*index).min(unit.members.len()), member.clone());
                }
            }),
            DesignEdit::RemoveMember(name) => {
                let groups = self.units.iter_mut().filter(|unit| unit.members.len() > 1);
                groups.for_each(|unit| unit.members.retain(|member| member.name != *name));
            }
        }
    }

    fn edit_unit(&mut self, name: &str, edit: impl FnMut(&mut TopLevelResource)) {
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
