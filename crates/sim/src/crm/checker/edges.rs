//! The requirements of a design, in terms of primitives: order edges, permitted nodes and management modes.

use crate::crm::design::{Constraint, Design, OrderKind, Role, Score, Target, Unit};
use crate::crm::journal::Instance;

/// A primitive in a role.
pub type Vertex = (String, Role);

/// An order between two vertices.
#[derive(Clone, Debug, PartialEq)]
pub struct Edge {
    pub first: Vertex,
    pub then: Vertex,
    pub kind: OrderKind,
    /// True if the dependent needs the predecessor on its own node. Otherwise an instance on any node will do.
    pub same_node: bool,
}

impl Instance {
    /// Returns true if this is an instance of the vertex.
    pub fn is_instance_of(&self, (name, role): &Vertex) -> bool {
        self.name == *name && self.role == *role
    }
}

impl Design {
    /// Returns the edges that groups, roles and order constraints imply.
    pub(super) fn edges(&self) -> Vec<Edge> {
        let mut edges = Vec::new();
        let mut add = |first: Vertex, then: Vertex| {
            edges.push(Edge { first, then, kind: OrderKind::Mandatory, same_node: true });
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
                edges.extend(after.members.iter().map(|dependent| Edge {
                    first: (predecessor.name.clone(), first.role),
                    then: (dependent.name.clone(), then.role),
                    kind: *kind,
                    same_node,
                }));
            }
        }
        edges
    }

    /// Returns the colocations in which the unit is the dependent.
    pub(super) fn colocations<'a>(&'a self, unit: &'a Unit) -> impl Iterator<Item = (Score, &'a Target)> {
        self.constraints.iter().filter_map(|constraint| match constraint {
            Constraint::Colocation(name, score, with) if *name == unit.name => Some((*score, with)),
            _ => None,
        })
    }

    /// Returns true for a promoted role, and for a unit that mandatory colocations tie to one.
    pub(super) fn is_tied_to_promotion(&self, target: &Target) -> bool {
        let is_tied = |(score, with)| score == Score::Always && self.is_tied_to_promotion(with);
        target.role == Role::Promoted || self.unit(&target.unit).is_some_and(|unit| self.colocations(unit).any(is_tied))
    }

    /// Returns true if the primitive is configured, and `target-role=Stopped` is set neither on it, nor on an earlier
    /// member, nor on its unit.
    pub(super) fn is_enabled(&self, name: &str) -> bool {
        let enables =
            |unit: &Unit| !unit.meta.stopped && unit.enabled_members().iter().any(|member| member.name == name);
        self.units.iter().any(enables)
    }

    /// Returns true if the primitive is enabled, and neither a location nor standby bans it from the node.
    pub(super) fn permits(&self, name: &str, node: usize) -> bool {
        let Some((unit, _)) = self.primitive(name) else { return false };
        let ban = Constraint::Location(unit.name.clone(), Score::Never, node);
        self.is_enabled(name) && self.standby != Some(node) && !self.constraints.contains(&ban)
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

    /// Returns the names of the units that a chain of constraints connects with one of `units`, including those.
    pub(super) fn connected<'a>(&'a self, mut units: Vec<&'a str>) -> Vec<&'a str> {
        let joins = |units: &[&str], ends: &[&str; 2]| units.contains(&ends[0]) != units.contains(&ends[1]);
        while let Some(ends) = self.constraints.iter().map(Constraint::units).find(|ends| joins(&units, ends)) {
            units.extend(ends);
        }
        units
    }
}
