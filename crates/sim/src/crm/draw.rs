//! Generates a crm configuration and its events from a seed.

use super::design::{
    CloneOptions, Constraint, ConstraintTarget, CrmDesign, OrderKind, Primitive, Role, Score, StopStartOrder,
    TopLevelResource,
};
use super::event::{DesignEdit, Episode, MetaFlag, Outage, PlanEvent};
use super::play::CrmPlan;
use crate::Rng;
use crate::layout::ms;

/// The most node losses in a plan. The third loss quarantines a node, which the checker does not model.
const NODE_LOSSES_MAX: usize = 2;

/// Returns the plan of a seed. `nodes` fixes the size of the cluster.
pub fn draw_plan(seed: u64, nodes: Option<usize>) -> CrmPlan {
    let mut rng = Rng::new(seed, "crm");
    let drawn = *rng.pick(&[2, 2, 2, 2, 2, 2, 3, 3, 3, 3, 4, 5]);
    let stickiness = *rng.pick(&[0, 1, 100, 10_000, 10_000]);
    let design = CrmDesign { nodes: nodes.unwrap_or(drawn), stickiness, ..CrmDesign::default() };
    let mut generator = PlanGenerator { rng, design, name_count: 0, losses: 0, episodes: Vec::new() };
    for _ in 0..2 + generator.rng.index(4) {
        generator.draw_new_resource().iter().for_each(|edit| generator.design.apply(edit));
    }

    let mut design = generator.design.clone();
    add_sequences(&mut design, &mut Rng::new(seed, "sequences"));

    let mut boundaries = Vec::new();
    while generator.episodes.len() < 8 {
        boundaries.push(generator.episodes.len());
        generator.add_incident(true);
    }

    let PlanGenerator { mut rng, episodes, .. } = generator;
    let mut plan = CrmPlan {
        seed,
        design,
        episodes,
        uses_load: rng.chance(700),
        driver_monitors: rng.chance(500),
        uses_overrides: rng.chance(500),
        keeps_promotion_scores: rng.chance(400),
        features: None,
        environment: Default::default(),
    };
    super::features::add_features_to_plan(&mut plan, &boundaries);
    plan
}

/// Adds order constraints between stops and starts. They may point in any direction, so the actions may wait for each
/// other in a cycle.
fn add_sequences(design: &mut CrmDesign, rng: &mut Rng) {
    for _ in 0..*rng.pick(&[0, 0, 1, 1, 2, 3]) {
        let (first, then) = (rng.pick(&design.units).name.clone(), rng.pick(&design.units).name.clone());
        let sequence = StopStartOrder {
            stops_first: rng.chance(600),
            is_mandatory: rng.chance(500),
            is_symmetrical: rng.chance(400),
        };
        if first != then {
            design.apply(&DesignEdit::AddConstraint(Constraint::Sequence(first, sequence, then)));
        }
    }
}

struct PlanGenerator {
    rng: Rng,
    /// The configuration after the edits drawn so far.
    design: CrmDesign,
    name_count: usize,
    losses: usize,
    episodes: Vec<Episode>,
}

impl PlanGenerator {
    fn pick_node(&mut self) -> usize {
        self.rng.index(self.design.nodes)
    }

    fn pick_resource(&mut self) -> TopLevelResource {
        self.rng.pick(&self.design.units).clone()
    }

    fn pick_primitive(&mut self) -> String {
        let unit = self.pick_resource();
        self.rng.pick(&unit.members).name.clone()
    }

    fn new_primitive(&mut self) -> Primitive {
        self.name_count += 1;
        Primitive { name: format!("p{}", self.name_count), reloads: self.rng.chance(700), ..Primitive::default() }
    }

    /// Returns the edits that add a top-level resource and its constraints.
    fn draw_new_resource(&mut self) -> Vec<DesignEdit> {
        let kinds = [(1, false, 0), (1, false, 0), (2, false, 0), (3, false, 0), (1, true, 0), (2, true, 0)];
        let promotable = [(1, true, 1), (1, true, 1), (1, true, 2)];
        let early = self.design.units.len() < 2;
        let kinds: &[_] = if self.rng.chance(if early { 350 } else { 80 }) { &promotable } else { &kinds };
        let (size, is_clone, promoted_max) = *self.rng.pick(kinds);

        let members: Vec<Primitive> = (0..size).map(|_| self.new_primitive()).collect();
        let clone = is_clone.then(|| CloneOptions {
            max: self.rng.chance(150).then_some((self.design.nodes - 1).max(promoted_max)),
            promoted_max,
            notify: self.rng.chance(300),
            interleave: self.rng.chance(600),
            ordered: self.rng.chance(100),
        });

        let prefix = match (is_clone, size) {
            (true, _) => "c",
            (false, 1) => "p",
            (false, _) => "g",
        };
        let unit = TopLevelResource {
            name: format!("{prefix}{}", self.name_count),
            members,
            clone,
            ..TopLevelResource::default()
        };

        let mut constraints = Vec::new();
        if self.rng.chance(500) {
            constraints.push(self.draw_location(&unit));
        }
        for chance in [850, 250] {
            if !self.design.units.is_empty() && self.rng.chance(chance) {
                let earlier = self.pick_resource();
                constraints.extend(self.draw_relation(&earlier, &unit, chance == 850));
            }
        }

        [DesignEdit::AddUnit(unit)].into_iter().chain(constraints.into_iter().map(DesignEdit::AddConstraint)).collect()
    }

    fn draw_location(&mut self, unit: &TopLevelResource) -> Constraint {
        let score = *self.rng.pick(&[Score::Never, Score::Finite(50), Score::Finite(200), Score::Finite(200)]);
        Constraint::Location(unit.name.clone(), score, self.pick_node())
    }

    /// Returns a colocation, an order or both between two resources. Each resource gets at most one mandatory
    /// colocation, so that colocations never contradict each other.
    fn draw_relation(
        &mut self,
        first: &TopLevelResource,
        then: &TopLevelResource,
        may_colocate: bool,
    ) -> Vec<Constraint> {
        let is_promoted = first.promoted_max() > 0 && then.clone.is_none() && self.rng.chance(850);
        let target = ConstraintTarget {
            unit: first.name.clone(),
            role: if is_promoted { Role::Promoted } else { Role::Started },
        };

        let mut constraints = Vec::new();
        if may_colocate && (first.clone.is_some() || then.clone.is_none()) && self.rng.chance(700) {
            let score = match self.rng.below(10) {
                0 if first.clone.is_none() => Score::Never,
                1 => Score::Finite(100),
                _ => Score::Always,
            };
            constraints.push(Constraint::Colocation(then.name.clone(), score, target.clone()));
        }

        if constraints.is_empty() || self.rng.chance(850) {
            let kind = match self.rng.below(10) {
                0 | 1 => OrderKind::Optional,
                2 => OrderKind::StartOnly,
                _ => OrderKind::Mandatory,
            };
            let promotes = then.promoted_max() > 0 && first.clone.is_none() && self.rng.chance(400);
            let role = if promotes { Role::Promoted } else { Role::Started };
            constraints.push(Constraint::Order(target, kind, ConstraintTarget { unit: then.name.clone(), role }));
        }
        constraints
    }

    fn draw_crash(&mut self) -> PlanEvent {
        PlanEvent::Crash(self.pick_primitive(), self.rng.index(3))
    }

    /// Returns true, and counts the loss, if another node may be lost.
    fn may_lose_node(&mut self) -> bool {
        self.losses += 1;
        self.losses <= NODE_LOSSES_MAX
    }

    fn push_fault(&mut self, event: PlanEvent) {
        let overlapping_fault = self.rng.chance(150).then(|| (self.rng.duration(ms(0), ms(1500)), self.draw_crash()));
        self.episodes.push(Episode { event, overlapping_fault });
    }

    fn push_edit(&mut self, edits: Vec<DesignEdit>) {
        edits.iter().for_each(|edit| self.design.apply(edit));
        self.episodes.push(PlanEvent::DesignEdit(edits).into());
    }

    /// Adds an event and the one that reverses it. If `outermost`, another incident may happen between the two.
    fn add_incident(&mut self, outermost: bool) {
        match self.rng.below(if outermost { 22 } else { 14 }) {
            0 if outermost => {
                let name = self.pick_primitive();
                self.push_fault(PlanEvent::Restart(name));
            }
            0..=2 => {
                let crash = self.draw_crash();
                self.push_fault(crash);
            }
            3 | 4 => {
                let name = self.pick_primitive();
                let edit = if self.rng.chance(600) { DesignEdit::Port(name) } else { DesignEdit::Level(name) };
                self.push_edit(vec![edit]);
            }
            5 | 6 => {
                let edit = self.cosmetic_edit();
                self.push_edit(vec![edit]);
            }
            7..=9 => {
                let edits = self.structural_edit();
                self.push_edit(edits);
            }
            10 => {
                let node = self.pick_node();
                self.push_fault(PlanEvent::RestartDaemon(node));
            }
            11 | 12 => self.add_outage(),
            13 | 14 => {
                let node = self.pick_node();
                let loses_power = self.rng.chance(500) && self.may_lose_node();
                self.push_fault(if loses_power { PlanEvent::PowerOff(node) } else { PlanEvent::Stop(node) });
                self.add_nested_incident(outermost, 500);
                self.push_fault(PlanEvent::Return);
            }
            15 | 16 => {
                let (name, instance) = (self.pick_primitive(), self.rng.index(3));
                let everywhere = self.rng.chance(300);
                self.push_fault(if everywhere {
                    PlanEvent::BreakEverywhere(name)
                } else {
                    PlanEvent::BreakHere(name, instance)
                });
                self.add_nested_incident(true, 200);
                self.push_fault(PlanEvent::Repair);
            }
            17 | 18 => self.add_disabling(),
            _ => self.add_unmanaging(),
        }
    }

    fn add_nested_incident(&mut self, allowed: bool, permille: u64) {
        if allowed && self.rng.chance(permille) {
            self.add_incident(false);
        }
    }

    fn add_outage(&mut self) {
        let node = self.pick_node();
        let outage = match self.rng.below(5) {
            0 if self.may_lose_node() => Outage::PowerFailure,
            1 | 2 if self.design.nodes > 2 && self.may_lose_node() => Outage::LostMajority(node),
            3 if self.may_lose_node() => Outage::Partition(node),
            _ => Outage::Shutdown(node, *self.rng.pick(&[ms(0), ms(200), ms(3000)])),
        };
        self.episodes.push(PlanEvent::Outage(outage).into());
    }

    /// Returns an edit that must not stop anything.
    fn cosmetic_edit(&mut self) -> DesignEdit {
        let unit = self.pick_resource();
        match self.rng.below(if unit.clone.is_some() { 6 } else { 3 }) {
            0 => DesignEdit::Threshold(unit.name),
            1 => DesignEdit::ReverseParams(self.pick_primitive()),
            2 => DesignEdit::Interval(self.pick_primitive()),
            3 => DesignEdit::Notify(unit.name),
            _ => DesignEdit::Interleave(unit.name),
        }
    }

    fn structural_edit(&mut self) -> Vec<DesignEdit> {
        let unit = self.pick_resource();
        let index = self.design.units.iter().position(|candidate| *candidate == unit).unwrap_or(0);
        match self.rng.below(9) {
            0 => vec![DesignEdit::RemoveUnit(unit.name)],
            1 | 2 if !self.design.constraints.is_empty() => {
                vec![DesignEdit::RemoveConstraint(self.rng.pick(&self.design.constraints).id())]
            }
            3 => vec![DesignEdit::AddConstraint(self.draw_location(&unit))],
            4 if index > 0 => {
                let first = self.design.units[self.rng.index(index)].clone();
                let follows = |constraint: &Constraint| matches!(constraint, Constraint::Colocation(name, ..) if *name == unit.name);
                let may_colocate = !self.design.constraints.iter().any(follows);
                self.draw_relation(&first, &unit, may_colocate).into_iter().map(DesignEdit::AddConstraint).collect()
            }
            5 | 6 if unit.promoted_max() > 0 && unit.clone.is_some_and(|clone| clone.max.is_none()) => {
                vec![DesignEdit::PromotedMax(unit.name.clone(), 3 - unit.promoted_max())]
            }
            5 if unit.members.len() > 1 => {
                let index = self.rng.index(unit.members.len() + 1);
                vec![DesignEdit::AddMember(unit.name, index, self.new_primitive())]
            }
            6 if unit.members.len() > 2 => vec![DesignEdit::RemoveMember(self.rng.pick(&unit.members).name.clone())],
            5..=7 if unit.clone.is_some() => {
                let max = (self.design.nodes - self.rng.index(2)).max(unit.promoted_max());
                vec![DesignEdit::CloneMax(unit.name, Some(max))]
            }
            _ => self.draw_new_resource(),
        }
    }

    /// Returns the name of a top-level resource, or that of a member other than the first if the resource is an
    /// uncloned group.
    fn unit_or_member(&mut self, unit: &TopLevelResource) -> String {
        if unit.clone.is_none() && unit.members.len() > 1 && self.rng.chance(400) {
            self.rng.pick(&unit.members[1..]).name.clone()
        } else {
            unit.name.clone()
        }
    }

    fn add_disabling(&mut self) {
        let unit = self.pick_resource();
        let name = self.unit_or_member(&unit);
        let (begin, end) = match self.rng.below(3) {
            0 => (DesignEdit::Standby(Some(self.pick_node())), DesignEdit::Standby(None)),
            _ => (
                DesignEdit::Set(name.clone(), MetaFlag::Stopped, true),
                DesignEdit::Set(name, MetaFlag::Stopped, false),
            ),
        };
        self.push_edit(vec![begin]);
        self.add_nested_incident(true, 300);
        self.push_edit(vec![end]);
    }

    /// Suspends management, gives the cluster a reason to act, and resumes management.
    fn add_unmanaging(&mut self) {
        let unit = self.pick_resource();
        let name = self.unit_or_member(&unit);
        let flag = |flag| (DesignEdit::Set(name.clone(), flag, true), DesignEdit::Set(name.clone(), flag, false));
        let (begin, end) = match self.rng.below(6) {
            0..=2 => flag(MetaFlag::Unmanaged),
            3 => flag(MetaFlag::Maintenance),
            4 => (DesignEdit::MaintenanceMode(true), DesignEdit::MaintenanceMode(false)),
            _ => (DesignEdit::NodeMaintenance(Some(self.pick_node())), DesignEdit::NodeMaintenance(None)),
        };

        let member = self.rng.pick(&unit.members).name.clone();
        let mut ends = vec![end];
        if self.rng.chance(100) {
            self.push_edit(vec![begin, DesignEdit::Port(member)]);
        } else {
            self.push_edit(vec![begin]);
            match self.rng.below(6) {
                0 | 1 => self.episodes.push(PlanEvent::Crash(member, self.rng.index(3)).into()),
                2 => self.push_edit(vec![DesignEdit::Port(member)]),
                3 => {
                    self.push_edit(vec![DesignEdit::Set(unit.name.clone(), MetaFlag::Stopped, true)]);
                    ends.push(DesignEdit::Set(unit.name, MetaFlag::Stopped, false));
                }
                _ => self.add_incident(false),
            }
        }
        ends.into_iter().for_each(|end| self.push_edit(vec![end]));
    }
}
