//! Describes the cluster state to the scoring engine, and obtains a placement from it.

use super::restriction::TierRestriction;
use crate::LiveView;
use crate::Obstacle;
use crate::management::management_mode;
use crate::obstacle_search::{NodeObstacles, obstacle_for_group, provider_obstacle, unmet_check};
use crate::score::{Occupancy, ScoringEngine, UnitPlacement};
use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;
use hearth_cib::{ActionForecast, ClusterState, ResourceState};
use hearth_model::graph::Management;
use hearth_model::{Model, PlacementUnit, Score};
use hearth_types::{FailurePolicy, GroupId, GroupSpec, Instance, NodeName, OnFail, ResourceSpec};

/// Returns the promotion score of a primitive on a node, or `None` if its instance there must not be promoted.
///
/// A `master-` attribute in the file applies until the agent has set a value. Agents such as PAF's store in these
/// attributes which node was the primary. An empty value from the agent withdraws the file's score.
pub fn promotion_score(state: &ClusterState, model: &Model, primitive: &str, node: &NodeName) -> Option<Score> {
    let configured = || {
        let definition = model.nodes.iter().find(|entry| entry.name.text.eq_ignore_ascii_case(node.as_str()))?;
        let is_score = |name: &str| name.strip_prefix("master-").and_then(|id| id.split(':').next()) == Some(primitive);
        definition.attributes.iter().find(|(name, _)| is_score(name)).map(|(_, value)| value.as_str())
    };
    state.promotion_score(primitive, node).or_else(configured).filter(|value| !value.is_empty()).and_then(Score::parse)
}

/// Returns true if a node is not a member, and still has resources that cannot fail over yet.
pub(crate) fn awaits_fence(state: &ClusterState, node: &NodeName) -> bool {
    !state.is_admitted(node) && state.awaits_any_stop_on(node)
}

/// The inputs of a placement. It maps the top-level resources of resources.crm to the groups of the cluster state.
#[derive(Clone)]
pub(crate) struct PlacementContext<'a> {
    pub(super) cluster_state: &'a ClusterState,
    pub(super) view: &'a LiveView,
    pub(super) model: &'a Model,
    /// The nodes on which each top-level resource counts as running. These are its assigned nodes, unless a future
    /// state is being examined.
    pub(super) positions: Vec<Occupancy>,
    pub(super) assumptions: PlacementAssumptions,
    /// The clones that lack some of their promotion scores, because instances are starting or nodes are joining.
    pub(super) undecided_clones: &'a [usize],
    /// True if those clones keep their present promotions.
    pub(super) keeps_promotions: bool,
    /// True while the load of the nodes depends on a promotable clone that is starting or recovering from a failure.
    pub(super) suspends_balancing: bool,
    /// The top-level resources whose moves have begun. Neither missing promotion scores nor a changing load cancels them.
    pub(super) moving_units: &'a [usize],
}

/// The ways in which one placement deviates from the cluster state. Top-level resources are identified by their indices
/// in the model.
#[derive(Clone, Default)]
pub(super) struct PlacementAssumptions {
    /// The clones whose instances have lost their promotion scores.
    pub(super) unscored_clones: Vec<usize>,
    /// The clones whose promotion scores choose only the roles.
    pub(super) role_only_clones: Vec<usize>,
    /// The top-level resources that are restricted to certain nodes, each with those nodes.
    pub(super) pinned_units: Vec<(usize, Vec<usize>)>,
}

/// The top-level resources that are placed under additional restrictions, identified by their indices in the model.
#[derive(Clone, Default)]
pub(crate) struct PlacementExceptions {
    /// The top-level resources that may use only some tiers of nodes.
    pub(super) restrictions: Vec<TierRestriction>,
    /// The top-level resources that must leave a node because a colocated dependent has failed there, each with that
    /// node.
    pub(super) evicted_units: Vec<(usize, usize)>,
    /// The top-level resources that must not follow a restricted one, each with the nodes that it may use.
    pub(super) pinned_units: Vec<(usize, Vec<usize>)>,
}

impl<'a> PlacementContext<'a> {
    pub(crate) fn new(state: &'a ClusterState, view: &'a LiveView) -> PlacementContext<'a> {
        let context = PlacementContext {
            cluster_state: state,
            view,
            model: view.model.rules.scored_model(),
            positions: Vec::new(),
            assumptions: PlacementAssumptions::default(),
            undecided_clones: &[],
            keeps_promotions: false,
            suspends_balancing: false,
            moving_units: &[],
        };
        PlacementContext {
            positions: context.model.units.iter().map(|unit| context.current_occupancy(unit)).collect(),
            suspends_balancing: context.model.units.iter().any(|unit| context.is_promotable_recovering(unit)),
            ..context
        }
    }

    /// Returns the id of a clone's instance on a node, or the id of the only group of a resource that is not a clone.
    pub(super) fn group_on(&self, unit: &PlacementUnit, node: &NodeName) -> GroupId {
        match &unit.clone {
            Some(_) => Instance::OnNode(node.as_str()).id(&unit.id().text),
            None => GroupId::from(unit.id().text.as_str()),
        }
    }

    /// Returns the ids of the clone's promoted roles that exist in the cluster state.
    pub(super) fn promoted_roles(&self, unit: &PlacementUnit) -> Vec<GroupId> {
        let role = |number| Instance::Promoted(number).id(&unit.id().text);
        (0..self.cluster_state.node_order.len())
            .map(role)
            .take_while(|id| self.cluster_state.model.group(id).is_some())
            .collect()
    }

    /// Returns true if the cluster state has numbered instances of a clone, instead of one instance for each node.
    pub(super) fn is_numbered(&self, unit: &PlacementUnit) -> bool {
        let first = || self.cluster_state.model.group(&Instance::Numbered(0).id(&unit.id().text));
        unit.has_numbered_instances(&self.model.defaults)
            && first().is_some_and(|group| group.resources[0].is_numbered())
    }

    /// Returns the ids of all groups of a top-level resource. With `promoted`, returns those of its promoted roles
    /// instead.
    pub(super) fn groups_of(&self, unit: &PlacementUnit, promoted: bool) -> Vec<GroupId> {
        match (promoted && unit.clone.is_some(), &unit.clone) {
            (true, _) => self.promoted_roles(unit),
            (false, Some(_)) if self.is_numbered(unit) => {
                let instances = (0..).map(|number| Instance::Numbered(number).id(&unit.id().text));
                instances.take_while(|id| self.cluster_state.model.group(id).is_some()).collect()
            }
            (false, Some(_)) => self.cluster_state.node_order.iter().map(|node| self.group_on(unit, node)).collect(),
            (false, None) => vec![GroupId::from(unit.id().text.as_str())],
        }
    }

    pub(super) fn node_of(&self, group: &GroupId) -> Option<usize> {
        let assignment = self.cluster_state.assignments.get(group)?;
        self.cluster_state.node_order.iter().position(|name| *name == assignment.node)
    }

    /// Applies the scoring rules once. Returns the placement of every top-level resource, and the additional
    /// restrictions that led to it.
    pub(crate) fn place_once(&self) -> (Vec<UnitPlacement>, PlacementExceptions) {
        let mut exceptions = PlacementExceptions::default();
        let placements = self.build_engine(&exceptions).place();
        let placements = self.evict_primaries_of_failed(&mut exceptions, placements);
        (self.place_by_tiers(&mut exceptions, placements), exceptions)
    }

    /// Returns true if a group is running on a node, or is being restarted there.
    pub(super) fn is_running_or_restarting(&self, group: &GroupId, node: &NodeName) -> bool {
        let is_present = |member: &ResourceSpec| {
            let resource_state = self.cluster_state.states.get(&(member.id.clone(), node.clone()));
            matches!(resource_state, Some(ResourceState::Started | ResourceState::Failed | ResourceState::Stale))
        };
        self.cluster_state
            .model
            .group(group)
            .is_some_and(|spec| self.cluster_state.overrides.enabled_members(spec).iter().all(is_present))
    }

    /// Returns an engine that has the current positions, the node attributes and the disabled resources. All its nodes
    /// are still offline.
    pub(super) fn base_engine(&self) -> ScoringEngine<'a> {
        let state = self.cluster_state;
        let names: Vec<_> = state.node_order.iter().map(ToString::to_string).collect();
        let mut engine = ScoringEngine::new(self.model, names);
        engine.set_positions(&self.positions);
        self.set_stalled_instances(&mut engine);
        engine.restrict_promotion_scores(&self.assumptions.role_only_clones);
        for index in self.undecided_clones.iter().filter(|_| self.keeps_promotions) {
            let unit = &self.model.units[*index];
            // If there is a role for every instance, a primary that moves will be promoted on its new node too.
            let (current, roles) = (self.current_occupancy(unit).promoted, self.promoted_roles(unit).len());
            let limit = unit.meta(&self.model.defaults).clone_max.map_or(usize::MAX, |max| max as usize);
            let promotes_all = !current.is_empty() && limit <= roles;
            let primaries = (0..state.node_order.len()).filter(|node| promotes_all || current.contains(node));
            let is_starting = |node: usize| self.is_instance_starting(unit, &state.node_order[node]);
            engine.keep_promotions(*index, primaries.map(|node| (node, is_starting(node))).collect());
        }
        self.pin_units(&mut engine, &self.assumptions.pinned_units);

        let units = self.model.units.iter().zip(&self.positions).enumerate();
        let units =
            units.filter(|(index, _)| !self.assumptions.unscored_clones.contains(index)).map(|(_, entry)| entry);
        for (unit, position) in units.filter(|(unit, _)| unit.clone.is_some() && !self.is_numbered(unit)) {
            let nodes = position.nodes.iter().map(|node_index| (*node_index, &state.node_order[*node_index]));
            for (node_index, node) in
                nodes.filter(|(_, node)| self.is_running_or_restarting(&self.group_on(unit, node), node))
            {
                for name in unit.members.iter().map(|member| &member.id.text) {
                    if let Some(score) = promotion_score(state, self.model, name, node) {
                        engine.set_promotion_score(name, node_index, score);
                    }
                }
            }
        }

        let node_attributes = state.attributes.iter().filter_map(|(holder, name, _)| Some((holder.node()?, name)));
        for (node, name) in node_attributes {
            let node_index = state.node_order.iter().position(|candidate| candidate == node);
            if let Some((node_index, value)) = node_index.zip(state.attribute(node, name)) {
                engine.set_attribute(node_index, name, value);
            }
        }

        state.overrides.disabled.keys().for_each(|name| engine.disable_resource(name));
        engine
    }

    fn pin_units(&self, engine: &mut ScoringEngine<'_>, pins: &[(usize, Vec<usize>)]) {
        for (unit, nodes) in pins {
            (0..self.cluster_state.node_order.len())
                .filter(|node_index| !nodes.contains(node_index))
                .for_each(|node_index| engine.exclude_node(*unit, node_index));
        }
    }

    fn set_stalled_instances(&self, engine: &mut ScoringEngine<'_>) {
        let state = self.cluster_state;
        let stalled = state.action_forecasts.iter().filter(|(_, forecast)| **forecast == ActionForecast::Stalled);
        let limits = state.group_limits.iter();
        let held =
            limits.filter_map(|(group, first)| Some((first.clone(), state.assignments.get(group)?.node.clone())));
        for key in &stalled.map(|(key, _)| key.clone()).chain(held).collect::<Vec<_>>() {
            let must_start = matches!(
                state.states.get(key),
                None | Some(ResourceState::Stopped | ResourceState::Failed | ResourceState::Stale)
            );
            let node_index = state.node_order.iter().position(|node| *node == key.1);
            if let Some((spec, node_index)) = state.spec(&key.0).zip(node_index).filter(|_| must_start) {
                engine.set_stalled(spec.primitive(), node_index, spec.is_promoted_role());
            }
        }
    }

    pub(super) fn is_unmanaged(&self, unit: &PlacementUnit) -> bool {
        let state = self.cluster_state;
        self.groups_of(unit, false).iter().all(|id| {
            state.model.group(id).is_some_and(|group| management_mode(state, self.view, group) != Management::Managed)
        })
    }

    /// Returns an engine with all inputs for a placement.
    pub(crate) fn build_engine(&self, exceptions: &PlacementExceptions) -> ScoringEngine<'a> {
        let mut engine = self.base_engine();
        for (index, unit) in self.model.units.iter().enumerate() {
            if self.is_unmanaged(unit) {
                engine.suspend_target_role(index);
                if !self.positions[index].nodes.is_empty() {
                    engine.set_unmanaged(index);
                }
            }
        }

        self.set_node_states(&mut engine);
        self.postpone_preferred_moves(&mut engine);
        self.ban_failed_nodes(&mut engine);
        self.ban_ineligible_nodes(&mut engine);
        exceptions.evicted_units.iter().for_each(|(unit, node_index)| {
            engine.ban_resource(&self.model.units[*unit].members[0].id.text, *node_index)
        });
        exceptions.restrictions.iter().for_each(|restriction| restriction.apply(&mut engine));
        self.pin_units(&mut engine, &exceptions.pinned_units);
        engine
    }

    /// Returns, for each node, the obstacle that keeps it from running any resource.
    pub(super) fn node_wide_obstacles(&self) -> Vec<Option<Obstacle>> {
        let (state, view) = (self.cluster_state, self.view);
        let empty_group = GroupSpec { id: GroupId::from(""), preferred_nodes: Vec::new(), resources: Vec::new() };
        let evaluate = |view: &LiveView| -> Vec<Option<Obstacle>> {
            let obstacle_of =
                |name| obstacle_for_group(&NodeObstacles::evaluate(state, view, name), state, view, &empty_group, name);
            state.node_order.iter().map(obstacle_of).collect()
        };

        let obstacles = evaluate(view);
        // If every node has an obstacle, ignore `on-fail=standby`: a node with a failure is better than none.
        if obstacles.iter().all(Option::is_some) && view.model.failure_policy.uses_response(OnFail::Standby) {
            let mut lenient = view.clone();
            lenient.model.failure_policy = FailurePolicy::default();
            return evaluate(&lenient);
        }
        obstacles
    }

    /// Bans a group from the nodes on which one of its required checks does not pass. Also bans the nodes that have a
    /// problem with the provider of its virtual IP, if a better node exists.
    fn ban_ineligible_nodes(&self, engine: &mut ScoringEngine<'_>) {
        let (state, view) = (self.cluster_state, self.view);
        let has_providers = crate::provider::has_provider_reports(state);
        if view.model.graph.checks().is_empty() && !has_providers {
            return;
        }

        let general = self.node_wide_obstacles();
        for (unit, position) in self.model.units.iter().zip(&self.positions).filter(|(unit, _)| unit.clone.is_none()) {
            let Some(group) = state.model.group(&unit.id().text.as_str().into()) else { continue };
            let (mut last_resorts, mut has_better) = (Vec::new(), false);
            for (node_index, node) in state.node_order.iter().enumerate() {
                match unmet_check(state, view, group, node) {
                    Some(unmet) if unmet.eviction().is_none() && position.nodes.contains(&node_index) => {}
                    Some(_) => engine.ban_resource(&unit.members[0].id.text, node_index),
                    None if has_providers && provider_obstacle(state, view, group, node).is_some() => {
                        last_resorts.push(node_index)
                    }
                    None => has_better |= general[node_index].is_none(),
                }
            }

            last_resorts
                .into_iter()
                .filter(|_| has_better)
                .for_each(|node_index| engine.ban_resource(&unit.members[0].id.text, node_index));
        }
    }

    fn set_node_states(&self, engine: &mut ScoringEngine<'_>) {
        let mut suspends_balancing = self.suspends_balancing;
        for (node_index, obstacle) in self.node_wide_obstacles().iter().enumerate() {
            match obstacle {
                None => engine.set_online(node_index),
                // The groups on this node wait until the obstacle has gone.
                Some(obstacle) if obstacle.eviction().is_none() => engine.freeze_node(node_index),
                Some(_) => {}
            }

            let (state, node) = (self.cluster_state, &self.cluster_state.node_order[node_index]);
            suspends_balancing |= match state.is_admitted(node) {
                true => obstacle.as_ref().is_some_and(|obstacle| obstacle.eviction().is_none()),
                false => awaits_fence(state, node),
            };
        }

        // No preference may move a unit with a broken script, because its stop would fail.
        for (index, unit) in self.model.units.iter().enumerate() {
            if self.groups_of(unit, false).iter().any(|id| self.cluster_state.broken_script(id).is_some()) {
                engine.raise_stickiness(index, Score::MUST.value());
            }
        }

        // The load that decides between nodes with equal scores is about to change.
        if suspends_balancing {
            self.resting_units().for_each(|unit| engine.raise_stickiness(unit, 1));
        }
    }
}
