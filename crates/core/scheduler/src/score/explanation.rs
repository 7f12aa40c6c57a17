//! Explains a placement by listing every score with its source.

use crate::score::allocate::{PlacementFacts, ScoreSource};
use crate::score::indexed::IndexedModel;
use crate::score::orders::{self, StopReason};
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use core::fmt;
use hearth_model::{Name, Score};

/// The source of one component of a node's score.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScoreReason {
    /// A location constraint.
    Location(Name),
    /// A colocation in which this resource is the dependent.
    Colocation(Name),
    /// The preferences of this resource's dependents, through this colocation and those chained to it.
    DependentColocation(Name),
    /// Other nodes are in a better tier.
    Outranked,
    /// The resource is running on the node, so its stickiness is added.
    Stickiness,
    /// The resource has failed too often on the node, or the node has another obstacle.
    Failures,
    /// The node is lost, or in standby.
    Offline,
    /// The cluster is not symmetric, and no location names the node.
    NotNamed,
    /// This location has `resource-discovery=exclusive`, and no such location names the node.
    ExclusiveLocation(Name),
    /// The `#health` attributes of the node.
    Health,
    /// The node lacks capacity.
    Capacity,
    /// The node lacks an instance of this clone, which must start first.
    Predecessor(String),
}

impl ScoreReason {
    /// Returns the constraint that the score comes from.
    pub fn constraint(&self) -> Option<&Name> {
        match self {
            ScoreReason::Location(name)
            | ScoreReason::ExclusiveLocation(name)
            | ScoreReason::Colocation(name)
            | ScoreReason::DependentColocation(name) => Some(name),
            _ => None,
        }
    }
}

impl fmt::Display for ScoreReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ScoreReason::Location(name) => write!(f, "location {}", name.text),
            ScoreReason::Colocation(name) => write!(f, "colocation {}", name.text),
            ScoreReason::DependentColocation(name) => write!(f, "a dependent resource: colocation {}", name.text),
            ScoreReason::Outranked => f.write_str("another node takes precedence"),
            ScoreReason::Stickiness => f.write_str("stickiness (it stays once it is there)"),
            ScoreReason::Failures => f.write_str("a failure or another obstacle on the node"),
            ScoreReason::Offline => f.write_str("the node is offline or drained"),
            ScoreReason::NotNamed => f.write_str("no location constraint names the node (symmetric-cluster=false)"),
            ScoreReason::ExclusiveLocation(name) => {
                write!(f, "location {} names only other nodes (resource-discovery=exclusive)", name.text)
            }
            ScoreReason::Health => f.write_str("node health (node-health-strategy)"),
            ScoreReason::Capacity => f.write_str("not enough capacity (utilization)"),
            ScoreReason::Predecessor(first) => write!(f, "{first} must start first, and is not running there"),
        }
    }
}

/// One component of a node's score.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScoreComponent {
    /// The amount that this component adds to the node's score.
    pub score: Score,
    /// The constraint or condition that contributes this amount.
    pub reason: ScoreReason,
}

/// The reason why a resource is not run although its group or clone has a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NotRunningReason {
    /// The resource is stopped by `target-role` or a missing ticket, or is unmanaged.
    Disabled,
    /// The resource has failed too often on the node.
    Failed,
    /// The resource cannot run on the node of its group.
    NotWithGroup,
    /// An earlier member of its group is not running.
    PreviousMember,
    /// This predecessor must be running first, and is not.
    Predecessor(String),
}

/// The explanation of the node scores of one top-level resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnitExplanation {
    /// The id of the top-level resource.
    pub unit: String,
    /// True if the resource is a clone.
    pub is_clone: bool,
    /// The name, total score and score components of each node, in file order.
    pub nodes: Vec<(String, Score, Vec<ScoreComponent>)>,
    /// For each member, the reason why it is not run although its group or clone has a node.
    pub not_running: Vec<Option<NotRunningReason>>,
}

/// Places the model, and returns the explanation for each top-level resource.
pub(crate) fn explain_placement(indexed: &IndexedModel<'_>, facts: &PlacementFacts) -> Vec<UnitExplanation> {
    let orders::OrderedPlacement { mut allocator, stop_reasons, .. } = orders::place_with_orders(indexed, facts, true);
    let trace = allocator.trace.take().unwrap_or_default();
    let (mut explanations, health) = (Vec::new(), indexed.node_health());

    for (unit, (unit_info, changes)) in indexed.units.iter().zip(trace).enumerate() {
        let mut components = base_components(indexed, facts, unit);
        indexed
            .health_scores(unit, &health)
            .for_each(|(node, score)| components[node].push(score_component(score, ScoreReason::Health)));
        for (node, score, source) in changes {
            let reason = match source {
                ScoreSource::Primary(index) => ScoreReason::Colocation(constraint_id(indexed, index)),
                ScoreSource::Dependent(index) => ScoreReason::DependentColocation(constraint_id(indexed, index)),
                ScoreSource::Capacity => ScoreReason::Capacity,
                ScoreSource::Predecessor(first) => {
                    ScoreReason::Predecessor(indexed.model.units[first].id().text.clone())
                }
            };
            components[node].push(score_component(score, reason));
        }

        let scores = allocator.scores(unit).iter().map(|score| Score::new(i64::from(*score)));
        let nodes = indexed.nodes.iter().zip(scores).zip(components);
        let not_running = stop_reasons[unit_info.members.clone()].iter().map(|down| {
            Some(match (*down)? {
                StopReason::Stopped => NotRunningReason::Disabled,
                StopReason::Failed => NotRunningReason::Failed,
                StopReason::NotWithGroup => NotRunningReason::NotWithGroup,
                StopReason::PreviousMember => NotRunningReason::PreviousMember,
                StopReason::Predecessor(first) => {
                    NotRunningReason::Predecessor(indexed.model.units[first].id().text.clone())
                }
            })
        });
        explanations.push(UnitExplanation {
            unit: indexed.model.units[unit].id().text.clone(),
            is_clone: unit_info.is_clone,
            nodes: nodes.map(|((name, score), components)| (name.clone(), score, components)).collect(),
            not_running: not_running
                .map(|not_running| if unit_info.has_ticket { not_running } else { Some(NotRunningReason::Disabled) })
                .collect(),
        });
    }
    explanations
}

/// Returns, for each node, the score components that do not depend on other resources.
fn base_components(indexed: &IndexedModel<'_>, facts: &PlacementFacts, unit: usize) -> Vec<Vec<ScoreComponent>> {
    let mut components: Vec<Vec<ScoreComponent>> = vec![Vec::new(); indexed.nodes.len()];
    let unit_info = &indexed.units[unit];
    let children = indexed.items[unit_info.item].children.clone();
    // The first member holds the location constraints of its group.
    for item in if children.is_empty() { unit_info.item..unit_info.item + 1 } else { children } {
        let record_location = |node: usize, score, index| {
            components[node].push(score_component(score, ScoreReason::Location(constraint_id(indexed, index))))
        };
        indexed.for_each_preference(&indexed.items[item].locations, false, record_location);

        for (node, index) in indexed.exclusive_bans(item) {
            let ban = ScoreComponent {
                score: Score::NEVER,
                reason: ScoreReason::ExclusiveLocation(constraint_id(indexed, index)),
            };
            if !components[node].contains(&ban) {
                components[node].push(ban);
            }
        }
    }

    for (node, components) in components.iter_mut().enumerate() {
        if indexed.model.properties.symmetric == Some(false) && components.is_empty() {
            components.push(score_component(-crate::score::arithmetic::INFINITY, ScoreReason::NotNamed));
        }
        if facts.outranked.contains(&(unit, node)) {
            components.push(ScoreComponent { score: Score::NEVER, reason: ScoreReason::Outranked });
        }

        let is_running_here = |member: usize| facts.active[member].iter().any(|(current, _)| *current == node);
        let stickiness = unit_info
            .members
            .clone()
            .filter(|member| is_running_here(*member))
            .map(|member| indexed.primitives[member].stickiness.max(0));
        let stickiness = stickiness.fold(0, crate::score::arithmetic::add_scores);
        if stickiness > 0 {
            components.push(score_component(stickiness, ScoreReason::Stickiness));
        }

        if unit_info.members.clone().any(|member| facts.banned.contains(&(member, node))) {
            components.push(score_component(-crate::score::arithmetic::INFINITY, ScoreReason::Failures));
        }
        if !facts.online[node] {
            components.push(score_component(-crate::score::arithmetic::INFINITY, ScoreReason::Offline));
        }
    }
    components
}

fn score_component(score: i32, reason: ScoreReason) -> ScoreComponent {
    ScoreComponent { score: Score::new(i64::from(score)), reason }
}

/// Returns the id of the constraint with this index.
fn constraint_id(indexed: &IndexedModel<'_>, index: usize) -> Name {
    indexed.model.constraints[index].id().clone()
}
