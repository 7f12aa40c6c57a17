//! The rule that every stop and demotion has a cause.

use super::actions::LOCAL_ACTION_DELAY;
use super::edges::OrderEdge;
use super::{InstancePhase, JournalChecker, Violation, ViolationKind};
use crate::act::{Act, FeatureAct};
use crate::crm::design::{Constraint, ConstraintTarget, OrderKind, Role, Score};
use crate::crm::event::{DesignEdit, MetaFlag, PlanEvent};
use crate::crm::journal::{AgentAction, Instance};
use crate::layout::ms;
use hearth_types::Timestamp;
use std::collections::BTreeSet;
use std::time::Duration;

/// A stickiness that outweighs every finite score that the generator draws.
const DOMINANT_STICKINESS: u32 = 10_000;

/// The longest time that the notifications before an action take.
const NOTIFICATION_TIME: Duration = ms(250);

/// The resources that the events of an episode allow to move.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Mobility {
    #[default]
    None,
    /// Only the resources that constraints connect with a resource that had to stop.
    Connected,
    All,
}

/// A stop or demotion.
#[derive(Debug)]
pub(super) struct RecordedStop {
    pub at: Timestamp,
    pub instance: Instance,
    /// True if the instance itself had failed, changed or become forbidden.
    is_required: bool,
    /// True if the instance had died before.
    pub is_cleanup: bool,
}

/// The stops, starts and failures of the current episode.
#[derive(Debug, Default)]
pub(super) struct EpisodeActivity {
    /// The time of the last event.
    pub last_event_at: Timestamp,
    /// True if the previous episode was an outage.
    pub follows_outage: bool,
    pub failed_instances: BTreeSet<Instance>,
    /// The group members that were absent at the beginning, although a later member was active.
    pub missing_members: BTreeSet<Instance>,
    /// The instances whose restart was waiting for an unmanaged dependent before the last edit.
    pub postponed_restarts: BTreeSet<Instance>,
    pub stops: Vec<RecordedStop>,
    starts: Vec<(Timestamp, Instance)>,
    /// The starts that have succeeded, with the time of their end.
    pub completed_starts: Vec<(Timestamp, Instance)>,
    /// The starts that have failed, with the time at which their cleanup ended, and the instances whose promotion has failed.
    pub failed_starts: Vec<(Timestamp, Instance)>,
    event_count: usize,
    mobility: Mobility,
}

impl EpisodeActivity {
    pub fn on_event(&mut self, now: Timestamp, event: &PlanEvent) {
        let mobility_of = |edit: &DesignEdit| match edit {
            DesignEdit::ReverseParams(_)
            | DesignEdit::Interval(_)
            | DesignEdit::Threshold(_)
            | DesignEdit::Notify(_) => Mobility::None,
            DesignEdit::Set(_, MetaFlag::Unmanaged | MetaFlag::Maintenance, true) => Mobility::None,
            DesignEdit::MaintenanceMode(true) | DesignEdit::NodeMaintenance(Some(_)) => Mobility::None,
            DesignEdit::Port(_) | DesignEdit::Level(_) | DesignEdit::Set(_, MetaFlag::Stopped, true) => {
                Mobility::Connected
            }
            _ => Mobility::All,
        };

        let mobility = match event {
            PlanEvent::Act(Act::Ping(..) | Act::Feature(_, FeatureAct::Move(..))) => Mobility::All,
            PlanEvent::RestartDaemon(_) | PlanEvent::Adoption | PlanEvent::Act(_) => Mobility::None,
            PlanEvent::DesignEdit(edits) => edits.iter().map(mobility_of).max().unwrap_or_default(),
            PlanEvent::Repair | PlanEvent::Return | PlanEvent::Outage(_) => Mobility::All,
            _ => Mobility::Connected,
        };
        (self.last_event_at, self.event_count, self.mobility) =
            (now, self.event_count + 1, self.mobility.max(mobility));
    }
}

impl JournalChecker {
    /// Returns the group members that are absent although a later member is active, as an unmanaged dependent can cause.
    pub(super) fn missing_members(&self) -> BTreeSet<Instance> {
        let earlier = self.states.keys().flat_map(|later| {
            let members = self.design.primitive(&later.name).into_iter().flat_map(|(unit, _)| &unit.members);
            let members = members.take_while(|member| member.name != later.name);
            members.map(|member| Instance { name: member.name.clone(), ..later.clone() })
        });
        earlier.filter(|instance| !self.states.contains_key(instance)).collect()
    }

    pub(super) fn record_start(&mut self, instance: &Instance) {
        self.activity.starts.push((self.now, instance.clone()));
        // A vacant promoted role is tried again after a delay. That changes the placement as `hearth clear` would.
        if instance.role == Role::Promoted && self.failed_promotions.contains(&(instance.name.clone(), instance.node)) {
            self.activity.mobility = Mobility::All;
        }
    }

    pub(super) fn record_stop(&mut self, instance: &Instance) {
        let Some(state) = self.states.get(instance) else { return };
        let (name, node) = (&instance.name, instance.node);
        let needs_restart = self.design.primitive(name).zip(state.params).is_some_and(|((_, primitive), params)| {
            params.port != primitive.params.port || (params.level != primitive.params.level && !primitive.reloads)
        });

        let is_required = !matches!(state.phase, InstancePhase::Up | InstancePhase::Starting)
            || (needs_restart && instance.role == Role::Started)
            || state.must_restart
            || self.activity.postponed_restarts.remove(instance)
            || !state.broken_edges.is_empty()
            || self.design.must_leave_node(name, node)
            || self.awaits_primary_after_outage(name)
            || self.down_nodes.contains(&node)
            || self.isolated_nodes.contains(&node);

        self.activity.stops.push(RecordedStop {
            at: self.now,
            instance: instance.clone(),
            is_required,
            is_cleanup: !state.is_active(),
        });
    }

    /// Returns true if a primitive must run with a resource that depends on a primary, and the primaries that an outage has
    /// stopped are still restarting.
    fn awaits_primary_after_outage(&self, name: &str) -> bool {
        let is_promoted = |instance: &Instance| instance.role == Role::Promoted;
        let mut colocations =
            self.design.primitive(name).into_iter().flat_map(|(unit, _)| self.design.colocations(unit));
        self.activity.follows_outage
            && !self.states.keys().any(is_promoted)
            && !self.activity.starts.iter().any(|(_, started)| is_promoted(started))
            && colocations.any(|(score, with)| score == Score::Always && self.design.is_tied_to_promotion(with))
    }

    /// Returns the instances that are older than a mandatory predecessor, and whose restart an unmanaged dependent is preventing.
    pub(super) fn postponed_restarts(&self) -> BTreeSet<Instance> {
        let postponed = self.states.iter().filter(|(instance, state)| {
            let is_younger = |edge: &OrderEdge| {
                let oldest = self.predecessors(edge, instance.node).map(|(_, state)| state.since).min();
                edge.kind == OrderKind::Mandatory && instance.is_instance_of(&edge.then) && oldest > Some(state.since)
            };
            self.design.is_managed(&instance.name, instance.node)
                && self.edges.iter().any(is_younger)
                && !self.can_stop(instance)
        });
        postponed.map(|(instance, _)| instance.clone()).collect()
    }

    /// Returns the stops of the episode that nothing explains.
    ///
    /// A stop is explained if it was required, if the instance moved while the episode allowed that, or if a mandatory
    /// predecessor went down for one of these reasons.
    pub(super) fn needless_stops(&self) -> Vec<Violation> {
        let activity = &self.activity;
        let required = activity.stops.iter().filter(|stop| stop.is_required).map(|stop| &stop.instance);
        let mut explained: BTreeSet<&Instance> = activity.failed_instances.iter().chain(required).collect();
        // The dependents of a disabled instance stop first, even if an unmanaged one then keeps that instance running.
        // The maintenance of one node does not suspend the `target-role` of a clone.
        let is_managed = |Instance { name, node, .. }: &&Instance| {
            let is_cloned = self.design.primitive(name).is_some_and(|(unit, _)| unit.clone.is_some());
            self.design.is_managed(name, *node) || (is_cloned && self.design.node_in_maintenance == Some(*node))
        };
        explained.extend(
            self.states
                .keys()
                .filter(is_managed)
                .filter(|instance| self.design.must_leave_node(&instance.name, instance.node)),
        );

        let primitives = explained.iter().filter_map(|instance| self.design.primitive(&instance.name));
        let units = primitives.map(|(unit, _)| unit.name.as_str());
        let connected = self.design.connected_resources(units.collect());

        let may_move = |instance: &Instance| match activity.mobility {
            Mobility::None => false,
            Mobility::Connected if self.design.stickiness < DOMINANT_STICKINESS => !connected.is_empty(),
            Mobility::Connected => {
                self.design.primitive(&instance.name).is_some_and(|(unit, _)| connected.contains(&unit.name.as_str()))
            }
            Mobility::All => true,
        };
        let stopped = || activity.stops.iter().map(|stop| &stop.instance);
        explained.extend(stopped().filter(|instance| may_move(instance) && self.has_moved(instance)));

        // When a predecessor is added, enabled or managed again, it starts while its dependents are running, and they
        // may be restarted for that.
        let started = activity.starts.iter().map(|(_, instance)| instance);
        let was_withheld = |instance: &&Instance| {
            let is_first_start = !activity.stops.iter().any(|stop| stop.instance == **instance);
            !self.previous_design.is_enabled(&instance.name)
                || activity.missing_members.contains(instance)
                || (is_first_start && !self.previous_design.is_managed(&instance.name, instance.node))
        };
        explained.extend(started.filter(was_withheld));

        let is_overtaken = |stop: &&RecordedStop| may_move(&stop.instance) && self.is_overtaken_by_failure(stop);
        explained.extend(activity.stops.iter().filter(is_overtaken).map(|stop| &stop.instance));
        self.add_dependents(&mut explained);

        let violation = |stop: &RecordedStop| {
            let text = format!("{} of {} has no cause", AgentAction::Stop.ocf_name(stop.instance.role), stop.instance);
            Violation::new(stop.at, ViolationKind::NeedlessStop, text)
        };
        let needless = activity.stops.iter().filter(|stop| !explained.contains(&stop.instance)).map(violation);
        let premature = activity.stops.iter().filter(|stop| self.undoes_early_promotion(stop)).map(violation);
        needless.chain(premature).collect()
    }

    /// Adds the instances that have to stop together with those in the set.
    fn add_dependents<'a>(&'a self, instances: &mut BTreeSet<&'a Instance>) {
        let edges = self.restart_edges();
        let follows = |instances: &BTreeSet<&Instance>, dependent: &Instance| {
            let serves = |edge: &OrderEdge, predecessor: &Instance| {
                predecessor.is_instance_of(&edge.first) && (!edge.same_node || predecessor.node == dependent.node)
            };
            edges.iter().any(|edge| {
                dependent.is_instance_of(&edge.then) && instances.iter().any(|predecessor| serves(edge, predecessor))
            })
        };
        // Dependents stop first, so the cause may be gone before an instance in the middle of a chain has to stop.
        let is_managed = |instance: &&Instance| self.design.is_managed(&instance.name, instance.node);
        let stopped = || self.activity.stops.iter().map(|stop| &stop.instance);
        let chain = || stopped().chain(self.states.keys().filter(is_managed));
        while let Some(next) = chain().find(|instance| !instances.contains(instance) && follows(instances, instance)) {
            instances.insert(next);
        }
    }

    /// Returns true if, between a stop and the next start of its instance, another resource that affects its placement
    /// has failed to start, or has recovered from a failure with a promotion score on which others depend. The planner could
    /// foresee neither when it began the move.
    fn is_overtaken_by_failure(&self, stop: &RecordedStop) -> bool {
        let (activity, design) = (&self.activity, &self.design);
        let restart = activity.starts.iter().find(|(at, started)| *started == stop.instance && *at > stop.at);
        let Some(((restarted_at, _), (unit, _))) = restart.zip(design.primitive(&stop.instance.name)) else {
            return false;
        };

        // A group leaves its node as a whole, beginning with its last member. The instances of a clone with notifications
        // are withdrawn together, but each stop waits for the notifications of the others.
        let is_of_group = |other: &&RecordedStop| {
            (other.instance.node == stop.instance.node || unit.clone.is_some_and(|clone| clone.notify))
                && unit.members.iter().any(|member| member.name == other.instance.name)
        };
        let began_at = activity.stops.iter().find(is_of_group).map_or(stop.at, |first| first.at);
        // The notification before that stop also queues behind those that follow the starts of the clone.
        let is_queued = |(at, started): &&(Timestamp, Instance)| {
            unit.clone.is_some_and(|clone| clone.notify)
                && unit.members.iter().any(|member| member.name == started.name)
                && (*at..=*at + NOTIFICATION_TIME * design.nodes as u32).contains(&began_at)
        };
        let began_at = activity.completed_starts.iter().find(is_queued).map_or(began_at, |(at, _)| *at);
        let delay = self.decision_delay(&stop.instance);
        // Without stickiness, the number of resources on each node also decides.
        let connected = design.connected_resources(vec![&unit.name]);
        let relevant_unit = |(at, other): &(Timestamp, Instance)| {
            let (other_unit, _) = design.primitive(&other.name).filter(|_| other.role == Role::Started)?;
            let was_stopped = activity.stops.iter().any(|earlier| earlier.instance == *other && earlier.at <= stop.at);
            let is_meanwhile = *at + delay >= began_at && (at <= restarted_at || was_stopped);
            let has_influence = design.stickiness == 0 || connected.contains(&other_unit.name.as_str());
            let is_destination = stop.instance.role == Role::Promoted
                && activity.failed_starts.contains(&(*at, other.clone()))
                && other.node != stop.instance.node;
            (is_meanwhile && has_influence && (other_unit != unit || is_destination)).then_some(&other_unit.name)
        };
        let is_followed = |clone: &String| {
            let options = design.unit(clone).and_then(|unit| unit.clone);
            let is_placed_by_score = options.is_some_and(|clone| clone.promoted_max > 0 && clone.max.is_some());
            design.constraints.iter().any(|constraint| match constraint {
                Constraint::Colocation(_, _, first) | Constraint::Order(first, OrderKind::Mandatory, _) => {
                    first.unit == *clone && (first.role == Role::Promoted || is_placed_by_score)
                }
                _ => false,
            })
        };
        // A resource may have made room for a failover, which then goes to the instance that replaces the lost one.
        let is_failing_over = |(score, with): (Score, &ConstraintTarget)| {
            let is_member =
                |instance: &Instance| design.primitive(&instance.name).is_some_and(|(unit, _)| unit.name == with.unit);
            score == Score::Never
                && design.is_tied_to_promotion(with)
                && activity.starts.iter().any(|(_, started)| is_member(started))
        };
        let has_made_room = !activity.failed_instances.is_empty() && design.colocations(unit).any(is_failing_over);
        let recoveries = activity
            .completed_starts
            .iter()
            .filter(|(_, started)| has_made_room || activity.failed_instances.contains(started));
        activity.failed_starts.iter().any(|start| relevant_unit(start).is_some())
            || recoveries.filter_map(relevant_unit).any(is_followed)
    }

    /// Returns the longest time from a decision to its action. The journal does not show the notifications in between.
    fn decision_delay(&self, instance: &Instance) -> Duration {
        let clone = self.design.primitive(&instance.name).and_then(|(unit, _)| unit.clone);
        if clone.is_some_and(|clone| clone.notify) { NOTIFICATION_TIME } else { LOCAL_ACTION_DELAY }
    }

    /// Returns the order edges along which a restart may propagate. A direct or indirect colocation with a promoted
    /// role counts as such an edge, because an instance has no promotion score while it restarts.
    fn restart_edges(&self) -> Vec<OrderEdge> {
        let mut edges: Vec<OrderEdge> =
            self.edges.iter().filter(|edge| edge.kind == OrderKind::Mandatory).cloned().collect();
        // A dependent can be on another node than its predecessor despite a colocation: if an edit has just added that,
        // or if the dependent was unmanaged. It then stops with the predecessor, unless another instance can serve it.
        let is_cloned = |name: &str| self.design.primitive(name).is_some_and(|(unit, _)| unit.clone.is_some());
        for edge in &mut edges {
            edge.same_node &= is_cloned(&edge.first.0) && self.binding_edges.contains(edge);
        }
        edges.extend(self.former_edges.iter().cloned());

        for constraint in &self.design.constraints {
            let Constraint::Colocation(name, Score::Always, with) = constraint else { continue };
            let Some((unit, first)) = self.design.unit(name).zip(self.design.unit(&with.unit)) else { continue };
            edges.extend(unit.members.iter().filter(|_| self.design.is_tied_to_promotion(with)).map(|member| {
                OrderEdge {
                    first: (first.members[0].name.clone(), with.role),
                    then: (member.name.clone(), Role::Started),
                    kind: OrderKind::Mandatory,
                    same_node: self.previous_design.constraints.contains(constraint),
                }
            }));
        }
        edges
    }

    /// Returns true unless the instance was merely restarted in place.
    fn has_moved(&self, instance: &Instance) -> bool {
        let unit = self.design.primitive(&instance.name).map(|(unit, _)| unit);
        let is_limited = instance.role == Role::Promoted || unit.is_none_or(|unit| self.design.is_limited(unit));
        let is_other_instance = |other: &Instance| {
            other.name == instance.name && other.role == instance.role && other.node != instance.node
        };
        let started_elsewhere = self.activity.starts.iter().any(|(_, started)| is_other_instance(started));
        !self.is_up(&instance.name, instance.role, instance.node) || (is_limited && started_elsewhere)
    }

    /// Returns true if the stop demotes an instance that was promoted on a new node while its successor was still starting.
    fn undoes_early_promotion(&self, stop: &RecordedStop) -> bool {
        let RecordedStop { instance, at, is_required, .. } = stop;
        let starts = &self.activity.starts;
        let promotion = starts.iter().find(|(promoted_at, started)| started == instance && promoted_at < at);
        let Some((promoted_at, _)) = promotion.filter(|_| instance.role == Role::Promoted) else { return false };

        // A promotion does not wait for a node that has yet to join.
        let had_joined = |node: usize| {
            let is_sign_of_life = |(at, started): &(Timestamp, Instance)| {
                started.node == node && *at + self.decision_delay(instance) <= *promoted_at
            };
            !self.activity.follows_outage || starts.iter().any(is_sign_of_life)
        };
        let takes_over = |(started_at, started): &(Timestamp, Instance)| {
            let has_ended =
                |(at, other): &(Timestamp, Instance)| other == started && (started_at..promoted_at).contains(&at);
            let had_begun = started.name == instance.name && started.role == Role::Started && started_at <= promoted_at;
            let was_starting =
                had_begun && had_joined(started.node) && !self.activity.completed_starts.iter().any(has_ended);
            was_starting && started.node != instance.node && self.is_up(&started.name, Role::Promoted, started.node)
        };

        let is_new_node = !self.activity.stops.iter().any(|stop| stop.instance == *instance && stop.at < *promoted_at);
        // A second event or a failure changes the scores, and with them the best instance.
        self.activity.event_count == 1
            && self.activity.failed_instances.is_empty()
            && !is_required
            && is_new_node
            && starts.iter().any(takes_over)
    }
}
