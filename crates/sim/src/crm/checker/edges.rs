//! The requirements of a design, in terms of primitives: order edges, permitted nodes and management modes.

use crate::crm::design::{Constraint, ConstraintTarget, CrmDesign, OrderKind, Role, Score, TopLevelResource};
use crate::crm::journal::Instance;

/// A primitive in a role.
pub type OrderVertex = (String, Role);

/// An order between two vertices.
#[derive(Clone, Debug, PartialEq)]
pub struct OrderEdge {
    pub first: OrderVertex,
    pub then: OrderVertex,
    pub kind: OrderKind,
    /// True if the dependent needs the predecessor on its own node. Otherwise an instance on any node will do.
    pub same_node: bool,
}

impl Instance {
    /// Returns true if this is an instance of the vertex.
    pub fn is_instance_of(&self, (name, role): &OrderVertex) -> bool {
        self.name == *name && self.role == *role
    }
}

impl CrmDesign {
    /// Returns the edges that groups, roles and order constraints imply.
    pub(super) fn edges(&self) -> Vec<OrderEdge> {
        let mut edges = Vec::new();
        let mut add = |first: OrderVertex, then: OrderVertex| {
            edges.push(OrderEdge { first, then, kind: OrderKind::Mandatory, same_node: true });
        };

        for unit in &self.units {
            for (index, member) in unit.members.iter().enumerate() {
                let started = (member.name.clone(), Role::Started);
                for earlier in &unit.members[..index] {
                    add((earlier.name.clone(), Role::Started), started.clone());
                }
                if unit.promoted_max() > 0 {
                    add(started, (member.name.clone(), Role::Promoted));
                }
            }
        }

        for constraint in &self.constraints {
            let Constraint::Order(first, kind, then) = constraint else { continue };
            let (Some(before), Some(after)) = (self.unit(&first.unit), self.unit(&then.unit)) else { continue };
            let interleaves = before.clone.is_some() && after.clone.is_some_and(|clone| clone.interleave);
            let same_node =
                interleaves || self.colocations(after).any(|colocation| colocation == (Score::Always, first));
            for predecessor in before.enabled_members() {
                edges.extend(after.members.iter().map(|dependent| OrderEdge {
                    first: (predecessor.name.clone(), first.role),
                    then: (dependent.name.clone(), then.role),
                    kind: *kind,
                    same_node,
                }));
            }
        }
        edges
    }

    /// Returns true if a chain of orders leads from one top-level resource to another.
    pub(super) fn is_ordered_before(&self, earlier: &str, later: &str) -> bool {
        self.constraints.iter().any(|constraint| {
            let Constraint::Order(first, _, then) = constraint else { return false };
            first.unit == earlier && (then.unit == later || self.is_ordered_before(&then.unit, later))
        })
    }

    /// Returns true if a chain of mandatory orders leads from one top-level resource to another.
    pub(super) fn is_needed_by(&self, earlier: &str, later: &str) -> bool {
        self.constraints.iter().any(|constraint| {
            let Constraint::Order(first, OrderKind::Mandatory, then) = constraint else { return false };
            first.unit == earlier && (then.unit == later || self.is_needed_by(&then.unit, later))
        })
    }

    /// Returns the colocations in which the resource is the dependent.
    pub(super) fn colocations<'a>(
        &'a self,
        unit: &'a TopLevelResource,
    ) -> impl Iterator<Item = (Score, &'a ConstraintTarget)> {
        self.constraints.iter().filter_map(|constraint| match constraint {
            Constraint::Colocation(name, score, with) if *name == unit.name => Some((*score, with)),
            _ => None,
        })
    }

    /// Returns true if a resource may have fewer instances than there are nodes, by itself or through a mandatory colocation.
    pub(super) fn is_limited(&self, unit: &TopLevelResource) -> bool {
        let limits = |(score, with): (Score, &ConstraintTarget)| {
            score == Score::Always
                && (with.role == Role::Promoted
                    || self.unit(&with.unit).is_some_and(|primary| self.is_limited(primary)))
        };
        unit.clone.is_none_or(|clone| clone.max.is_some()) || self.colocations(unit).any(limits)
    }

    /// Returns true if the target is a promoted role, or if mandatory constraints tie it to a promoted role.
    pub(super) fn is_tied_to_promotion(&self, target: &ConstraintTarget) -> bool {
        let is_tied = |constraint: &Constraint| match constraint {
            Constraint::Colocation(unit, Score::Always, first)
            | Constraint::Order(first, OrderKind::Mandatory, ConstraintTarget { unit, role: Role::Started }) => {
                *unit == target.unit && self.is_tied_to_promotion(first)
            }
            _ => false,
        };
        target.role == Role::Promoted || self.constraints.iter().any(is_tied)
    }

    /// Returns true if the primitive is configured and enabled. `target-role=Stopped` disables it when set on the
    /// primitive itself, on an earlier group member, or on the enclosing group or clone.
    pub(super) fn is_enabled(&self, name: &str) -> bool {
        let enables = |unit: &TopLevelResource| {
            !unit.meta.stopped && unit.enabled_members().iter().any(|member| member.name == name)
        };
        self.units.iter().any(enables)
    }

    /// Returns true if the primitive is enabled, and neither a location nor standby bans it from the node.
    pub(super) fn permits_on_node(&self, name: &str, node: usize) -> bool {
        let Some((unit, _)) = self.primitive(name) else { return false };
        let ban = Constraint::Location(unit.name.clone(), Score::Never, node);
        self.is_enabled(name) && self.standby != Some(node) && !self.constraints.contains(&ban)
    }

    /// Returns true if the primitive, or a managed one that it must be colocated with, is not permitted on the node.
    pub(super) fn must_leave_node(&self, name: &str, node: usize) -> bool {
        let colocations = self.primitive(name).into_iter().flat_map(|(unit, _)| self.colocations(unit));
        let primaries = colocations.filter(|(score, _)| *score == Score::Always);
        let mut members = primaries.filter_map(|(_, with)| self.unit(&with.unit)).flat_map(|unit| &unit.members);
        !self.permits_on_node(name, node)
            || members.any(|member| self.is_managed(&member.name, node) && self.must_leave_node(&member.name, node))
    }

    /// Returns true if the primitive must not be monitored on the node.
    pub(super) fn is_in_maintenance(&self, name: &str, node: usize) -> bool {
        let is_set_on_resource =
            self.primitive(name).is_some_and(|(unit, member)| unit.meta.maintenance || member.meta.maintenance);
        is_set_on_resource || self.maintenance_mode || self.node_in_maintenance == Some(node)
    }

    /// Returns true if the cluster may act on the primitive on the node.
    pub(super) fn is_managed(&self, name: &str, node: usize) -> bool {
        let is_set_on_resource =
            self.primitive(name).is_some_and(|(unit, member)| unit.meta.unmanaged || member.meta.unmanaged);
        !is_set_on_resource && !self.is_in_maintenance(name, node)
    }

    /// Returns the names in `units`, plus those of all top-level resources that a chain of constraints connects to
    /// them.
    pub(super) fn connected_resources<'a>(&'a self, mut units: Vec<&'a str>) -> Vec<&'a str> {
        let joins = |units: &[&str], ends: &[&str; 2]| units.contains(&ends[0]) != units.contains(&ends[1]);
        while let Some(ends) = self.constraints.iter().map(Constraint::units).find(|ends| joins(&units, ends)) {
            units.extend(ends);
        }
        units
    }
}
