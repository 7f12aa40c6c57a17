//! The interface of the scoring engine: describe the current state of the nodes, then compute the placement.

use super::converge::UnitPlacement;
use crate::score::allocate::{ActiveNodes, PlacementFacts};
use crate::score::converge::{Arrangement, Occupancy, converge};
use crate::score::explanation::{self, UnitExplanation};
use crate::score::indexed::IndexedModel;
use crate::score::orders;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use hearth_model::{Model, PlacementUnit, Score};

/// The scoring engine for one model. Nodes are identified by their index, and all of them are offline initially.
pub struct ScoringEngine<'a> {
    indexed: IndexedModel<'a>,
    facts: PlacementFacts,
    members: BTreeMap<&'a str, usize>,
}

impl<'a> ScoringEngine<'a> {
    /// Creates an engine that places `model` on these nodes.
    pub fn new(model: &'a Model, nodes: Vec<String>) -> ScoringEngine<'a> {
        let indexed = IndexedModel::new(model, nodes);
        let (online, active) = (vec![false; indexed.nodes.len()], vec![ActiveNodes::new(); indexed.stopped.len()]);
        let banned = BTreeSet::new();
        let (outranked, promotion_ranks) = (BTreeSet::new(), BTreeMap::new());
        let members = model.primitives().enumerate().map(|(index, (_, member))| (&*member.id.text, index)).collect();
        let facts = PlacementFacts {
            online,
            frozen_nodes: BTreeSet::new(),
            active,
            stalled: BTreeSet::new(),
            banned,
            outranked,
            promotion_ranks,
            role_only_clones: Vec::new(),
            provisional_primaries: BTreeMap::new(),
        };
        ScoringEngine { indexed, facts, members }
    }

    /// Allows a node to run resources, unless the file puts it in standby or maintenance.
    pub fn set_online(&mut self, node: usize) {
        self.facts.online[node] = !self.indexed.is_attribute_true(node, "standby");
        if self.indexed.is_attribute_true(node, "maintenance") {
            self.freeze_node(node);
        }
    }

    /// Replaces the nodes on which each top-level resource is running, in the order of the model.
    pub fn set_positions(&mut self, positions: &[Occupancy]) {
        for (unit_info, Occupancy { nodes, promoted }) in self.indexed.units.iter().zip(positions) {
            let all = nodes.iter().chain(promoted.iter().filter(|node| !nodes.contains(node)));
            let mut running: ActiveNodes = all.map(|node| (*node, promoted.contains(node))).collect();
            running.sort_unstable();
            self.facts.active[unit_info.members.clone()].fill(running);
        }
    }

    /// Records that a resource, or its promoted role, is assigned to a node but is stopped there and cannot start.
    pub fn set_stalled(&mut self, resource: &str, node: usize, promoted: bool) {
        if let Some(index) = self.members.get(resource) {
            self.facts.stalled.insert((*index, node, promoted));
        }
    }

    /// Bans a resource from a node.
    pub fn ban_resource(&mut self, resource: &str, node: usize) {
        if let Some(index) = self.members.get(resource) {
            self.facts.banned.insert((*index, node));
        }
    }

    /// Restricts a node to the resources that are already running there.
    pub fn freeze_node(&mut self, node: usize) {
        self.facts.online[node] = true;
        self.facts.frozen_nodes.insert(node);
        let is_elsewhere = |running: &ActiveNodes| !running.iter().any(|(current, _)| *current == node);
        let all = self.facts.active.iter().enumerate().filter(|(_, running)| is_elsewhere(running));
        self.facts.banned.extend(all.map(|(index, _)| (index, node)));
    }

    /// Treats a resource as if it had `target-role=Stopped`.
    pub fn disable_resource(&mut self, resource: &str) {
        if let Some(index) = self.members.get(resource) {
            self.indexed.stopped[*index] = true;
        }
    }

    /// Ignores `target-role=Stopped` for a top-level resource that Hearth will not actually stop, so that its
    /// dependents keep their nodes.
    pub fn suspend_target_role(&mut self, unit: usize) {
        self.indexed.stopped[self.indexed.units[unit].members.clone()].fill(false);
    }

    /// Treats a top-level resource as if it had `is-managed=false`.
    pub fn set_unmanaged(&mut self, unit: usize) {
        let unit_info = &mut self.indexed.units[unit];
        unit_info.managed = false;
        self.indexed.unmanaged[unit_info.members.clone()].fill(true);
    }

    /// Excludes a node for a top-level resource because the caller prefers other nodes, such as those in a better tier.
    pub fn exclude_node(&mut self, unit: usize, node: usize) {
        self.facts.outranked.insert((unit, node));
    }

    /// Lets the instances on nodes with a lower `rank` be promoted first, whatever their scores.
    pub fn rank_promotion(&mut self, unit: usize, node: usize, rank: usize, is_requested: bool) {
        self.facts.promotion_ranks.insert((unit, node), (rank, is_requested));
    }

    /// Sets the promotion score that the agent has reported for its instance on a node.
    pub fn set_promotion_score(&mut self, resource: &str, node: usize, score: Score) {
        let Some(index) = self.members.get(resource) else { return };
        let scores = &mut self.indexed.promotion_scores[*index];
        scores.resize(self.indexed.nodes.len(), None);
        scores[node] = Some(score.value());
    }

    /// Makes the promotion scores of these clones decide only which instances are promoted. By default, the scores also
    /// influence the nodes of the instances.
    pub fn restrict_promotion_scores(&mut self, units: &[usize]) {
        self.facts.role_only_clones = units.to_vec();
    }

    /// Promotes a clone only on the nodes in `primaries`. The flag is true where no promotion score is needed.
    pub fn keep_promotions(&mut self, unit: usize, primaries: BTreeMap<usize, bool>) {
        self.facts.provisional_primaries.insert(unit, primaries);
    }

    /// Raises the stickiness of the members of a top-level resource to at least `minimum`.
    pub fn raise_stickiness(&mut self, unit: usize, minimum: i32) {
        let members = &mut self.indexed.primitives[self.indexed.units[unit].members.clone()];
        members.iter_mut().for_each(|primitive| primitive.stickiness = primitive.stickiness.max(minimum));
    }

    /// Sets a node attribute that an agent or an operator has set at run time.
    pub fn set_attribute(&mut self, node: usize, name: &str, value: &str) {
        let node_count = self.indexed.nodes.len();
        let values = self.indexed.dynamic_attributes.entry(name.into()).or_insert_with(|| vec![None; node_count]);
        values[node] = Some(value.into());
    }

    /// Returns the stable placement of every top-level resource, in the order of the model.
    pub fn place_stable(mut self) -> Vec<UnitPlacement> {
        let position = |running: &ActiveNodes| Occupancy {
            nodes: running.iter().map(|(node, _)| *node).collect(),
            promoted: running.iter().filter(|(_, promoted)| *promoted).map(|(node, _)| *node).collect(),
        };
        let occupied = |(unit, placement): (&PlacementUnit, &UnitPlacement)| match unit.is_fence_device() {
            true => Occupancy::default(),
            false => Occupancy { nodes: placement.nodes.clone(), promoted: placement.promoted.clone() },
        };

        let units = self.indexed.units.iter();
        let start: Vec<Occupancy> =
            units.map(|unit_info| position(&self.facts.active[unit_info.members.start])).collect();
        let place_once = |positions: &[Occupancy]| {
            self.set_positions(positions);
            let placements = self.place();
            Arrangement {
                positions: self.indexed.model.units.iter().zip(&placements).map(occupied).collect(),
                placements,
            }
        };
        converge(&start, place_once).placements
    }

    /// Applies the scoring rules once, and returns the placement of every top-level resource in the order of the model.
    /// See [`converge`].
    pub fn place(&self) -> Vec<UnitPlacement> {
        let orders::OrderedPlacement { allocator, running, .. } =
            orders::place_with_orders(&self.indexed, &self.facts, false);
        let mut places = Vec::new();
        for (unit, unit_info) in self.indexed.units.iter().enumerate() {
            let members = &running[unit_info.members.clone()];
            let count = |node: usize| {
                members.iter().take_while(|running| running.iter().any(|(current, _)| *current == node)).count()
            };
            let nodes: Vec<usize> = members[0].iter().map(|(node, _)| *node).collect();

            // The last member that should run is promoted only where all members are.
            let enabled = unit_info.members.clone().take_while(|member| !self.indexed.stopped[*member]).count();
            let promoted = members[enabled.saturating_sub(1)].iter().filter(|(_, promoted)| *promoted);

            let row = allocator.scores(unit);
            places.push(UnitPlacement {
                promoted: promoted.map(|(node, _)| *node).collect(),
                members: nodes.iter().map(|node| count(*node)).collect(),
                nodes,
                scores: row.iter().map(|score| Score::new(i64::from(*score))).collect(),
            });
        }
        places
    }

    /// Returns the node scores of each top-level resource, with their sources.
    pub fn explain(&self) -> Vec<UnitExplanation> {
        explanation::explain_placement(&self.indexed, &self.facts)
    }
}
