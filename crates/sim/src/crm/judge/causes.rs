//! The rule that every stop and demotion has a cause.

use super::edges::Edge;
use super::{Circumstance, Judge, Kind, Phase, Violation};
use crate::act::{Act, FeatureAct};
use crate::crm::design::{Constraint, Design, OrderKind, Role, Score};
use crate::crm::event::{Edit, Event, Flag};
use crate::crm::journal::{Action, Instance};
use hearth_types::Timestamp;
use std::collections::BTreeSet;

/// A stickiness that outweighs every finite score that the generator draws.
const STICKY: u32 = 10_000;

/// Which resources the events of an episode allow to move.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Mobility {
    #[default]
    None,
    /// Those that constraints connect with a resource that had to stop.
    Connected,
    All,
}

/// A stop or demotion.
#[derive(Debug)]
pub(super) struct Stop {
    pub at: Timestamp,
    pub instance: Instance,
    /// True if the instance itself had failed, changed or become forbidden.
    is_required: bool,
    /// True if the instance had died before.
    pub is_cleanup: bool,
}

/// What happened in the current episode.
#[derive(Debug, Default)]
pub(super) struct Activity {
    /// The time of the last event.
    pub began: Timestamp,
    /// True if the previous episode was an outage.
    pub follows_outage: bool,
    pub failed: BTreeSet<Instance>,
    pub stops: Vec<Stop>,
    starts: Vec<(Timestamp, Instance)>,
    /// The starts that have succeeded, with the time of their end.
    pub completed: Vec<(Timestamp, Instance)>,
    events: usize,
    is_adoption: bool,
    mobility: Mobility,
}

impl Activity {
    pub fn announce(&mut self, now: Timestamp, event: &Event) {
        let of_edit = |edit: &Edit| match edit {
            Edit::ReverseParams(_) | Edit::Interval(_) | Edit::Threshold(_) | Edit::Notify(_) => Mobility::None,
            Edit::Set(_, Flag::Unmanaged | Flag::Maintenance, true) => Mobility::None,
            Edit::MaintenanceMode(true) | Edit::NodeMaintenance(Some(_)) => Mobility::None,
            Edit::Port(_) | Edit::Level(_) | Edit::Set(_, Flag::Stopped, true) => Mobility::Connected,
            _ => Mobility::All,
        };
        let mobility = match event {
            Event::Act(Act::Ping(..) | Act::Feature(_, FeatureAct::Move(..))) => Mobility::All,
            Event::RestartDaemon(_) | Event::Adoption | Event::Act(_) => Mobility::None,
            Event::Edit(edits) => edits.iter().map(of_edit).max().unwrap_or_default(),
            Event::Repair | Event::Return | Event::Outage(_) => Mobility::All,
            _ => Mobility::Connected,
        };
        self.is_adoption |= matches!(event, Event::Adoption);
        (self.began, self.events, self.mobility) = (now, self.events + 1, self.mobility.max(mobility));
    }
}

impl Judge {
    pub(super) fn record_start(&mut self, instance: &Instance) {
        self.activity.starts.push((self.now, instance.clone()));
    }

    pub(super) fn record_stop(&mut self, instance: &Instance) {
        let Some(state) = self.states.get(instance) else { return };
        let (name, node) = (&instance.name, instance.node);
        let needs_restart = self.design.primitive(name).zip(state.params).is_some_and(|((_, it), params)| {
            params.port != it.params.port || (params.level != it.params.level && !it.reloads)
        });
        let is_required = !matches!(state.phase, Phase::Up | Phase::Starting)
            || (needs_restart && instance.role == Role::Started)
            || state.must_restart
            || !state.broken_edges.is_empty()
            || !self.design.permits(name, node)
            || self.down.contains(&node)
            || self.isolated.contains(&node);
        self.activity.stops.push(Stop {
            at: self.now,
            instance: instance.clone(),
            is_required,
            is_cleanup: !state.is_active(),
        });
    }

    /// Returns the stops of the episode that nothing explains.
    ///
    /// A stop is explained if it was required, if the instance moved while the episode allowed that, or if a mandatory
    /// predecessor went down for one of these reasons.
    pub(super) fn needless_stops(&self) -> Vec<Violation> {
        let activity = &self.activity;
        let required = activity.stops.iter().filter(|stop| stop.is_required).map(|stop| &stop.instance);
        let mut explained: BTreeSet<&Instance> = activity.failed.iter().chain(required).collect();
        let units =
            explained.iter().filter_map(|it| self.design.primitive(&it.name)).map(|(unit, _)| unit.name.as_str());
        let connected = self.design.connected(units.collect());
        let may_move = |instance: &Instance| match activity.mobility {
            Mobility::None => false,
            Mobility::Connected if self.design.stickiness < STICKY => !connected.is_empty(),
            Mobility::Connected => {
                self.design.primitive(&instance.name).is_some_and(|(unit, _)| connected.contains(&unit.name.as_str()))
            }
            Mobility::All => true,
        };
        let stopped = || activity.stops.iter().map(|stop| &stop.instance);
        explained.extend(stopped().filter(|it| may_move(it) && self.has_moved(it)));
        // A predecessor that was added, enabled or is managed again starts under its dependents, which may be restarted for that.
        let started = activity.starts.iter().map(|(_, instance)| instance);
        let was_withheld = |it: &&Instance| {
            let is_first_start = !activity.stops.iter().any(|stop| stop.instance == **it);
            !self.previous.is_enabled(&it.name) || (is_first_start && !self.previous.is_managed(&it.name, it.node))
        };
        explained.extend(started.filter(was_withheld));
        // The dependents of a disabled instance stop first, even if an unmanaged one then keeps that instance running.
        let is_managed = |it: &&Instance| self.design.is_managed(&it.name, it.node);
        explained.extend(self.states.keys().filter(is_managed).filter(|it| !self.design.permits(&it.name, it.node)));
        let is_renumbered = |it: &Instance| {
            let limit = |design: &Design| design.primitive(&it.name).map_or(0, |(unit, _)| unit.promoted_max());
            let is_lowered = limit(&self.design) < limit(&self.previous);
            let is_adopted = activity.is_adoption && limit(&self.design) > 1;
            it.role == Role::Promoted && (is_lowered || is_adopted) && !explained.contains(it)
        };
        let renumbered: Vec<&Stop> = activity.stops.iter().filter(|stop| is_renumbered(&stop.instance)).collect();
        explained.extend(renumbered.iter().map(|stop| &stop.instance));
        let edges = self.restart_edges();
        let follows = |explained: &BTreeSet<&Instance>, dependent: &Instance| {
            let serves =
                |edge: &Edge, it: &Instance| it.is(&edge.first) && (!edge.same_node || it.node == dependent.node);
            edges.iter().any(|edge| dependent.is(&edge.then) && explained.iter().any(|it| serves(edge, it)))
        };
        // Dependents stop first, so the cause may be gone before an instance in the middle of a chain has to stop.
        let chain = || stopped().chain(self.states.keys().filter(is_managed));
        while let Some(next) = chain().find(|it| !explained.contains(it) && follows(&explained, it)) {
            explained.insert(next);
        }
        let violation = |stop: &Stop| {
            let text = format!("{} of {} has no cause", Action::Stop.word(stop.instance.role), stop.instance);
            Violation::new(stop.at, Kind::NeedlessStop, text)
        };
        let needless = activity.stops.iter().filter(|stop| !explained.contains(&stop.instance)).map(violation);
        let hasty = activity.stops.iter().filter(|stop| self.undoes_early_promotion(stop)).map(violation);
        let renumbered =
            renumbered.into_iter().map(|it| violation(it).in_circumstance(Circumstance::RenumberedPromotion, true));
        needless.chain(hasty).chain(renumbered).collect()
    }

    /// Returns the edges along which a restart may spread. A colocation with a promoted role counts as one, also through other
    /// units, because a restarting instance has no promotion score.
    fn restart_edges(&self) -> Vec<Edge> {
        let mut edges: Vec<Edge> = self.edges.iter().filter(|it| it.kind == OrderKind::Mandatory).cloned().collect();
        for constraint in &self.design.constraints {
            let Constraint::Colocation(name, Score::Always, with) = constraint else { continue };
            let Some((unit, first)) = self.design.unit(name).zip(self.design.unit(&with.unit)) else { continue };
            edges.extend(unit.members.iter().filter(|_| self.design.is_tied_to_promotion(with)).map(|member| Edge {
                first: (first.members[0].name.clone(), with.role),
                then: (member.name.clone(), Role::Started),
                kind: OrderKind::Mandatory,
                same_node: true,
            }));
        }
        edges
    }

    /// Returns true unless the instance was merely restarted in place.
    fn has_moved(&self, instance: &Instance) -> bool {
        let clone = self.design.primitive(&instance.name).and_then(|(unit, _)| unit.clone);
        let is_limited = instance.role == Role::Promoted || clone.is_none_or(|clone| clone.max.is_some());
        let is_rival = |it: &Instance| it.name == instance.name && it.role == instance.role && it.node != instance.node;
        let started_elsewhere = self.activity.starts.iter().any(|(_, it)| is_rival(it));
        !self.is_up(&instance.name, instance.role, instance.node) || (is_limited && started_elsewhere)
    }

    /// Returns true if the stop demotes an instance that was promoted while its successor was still starting.
    fn undoes_early_promotion(&self, stop: &Stop) -> bool {
        let Stop { instance, at, is_required, .. } = stop;
        let starts = &self.activity.starts;
        let promotion = starts.iter().find(|(promoted_at, it)| it == instance && promoted_at < at);
        let Some((promoted_at, _)) = promotion.filter(|_| instance.role == Role::Promoted) else { return false };
        let takes_over = |(started_at, it): &(Timestamp, Instance)| {
            let has_ended =
                |(at, other): &(Timestamp, Instance)| other == it && (started_at..promoted_at).contains(&at);
            let had_begun = it.name == instance.name && it.role == Role::Started && started_at <= promoted_at;
            let was_starting = had_begun && !self.activity.completed.iter().any(has_ended);
            was_starting && it.node != instance.node && self.is_up(&it.name, Role::Promoted, it.node)
        };
        // A second event or a failure changes the scores, and with them the best instance.
        self.activity.events == 1 && self.activity.failed.is_empty() && !is_required && starts.iter().any(takes_over)
    }
}
