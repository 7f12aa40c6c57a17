//! The generator's own description of a configuration, and its crm text.

use super::parameters::{RELOADING_AGENT, RESTARTING_AGENT, ServiceParams};
use crate::Mutant;
use crate::layout::name as node_name;

/// A generated crm configuration. Colocations and start orders only point from later resources to earlier ones, so they
/// form no cycle.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CrmDesign {
    /// The number of nodes in the cluster.
    pub nodes: usize,
    /// The top-level resources.
    pub units: Vec<TopLevelResource>,
    /// The location, colocation and order constraints.
    pub constraints: Vec<Constraint>,
    /// The default `resource-stickiness`.
    pub stickiness: u32,
    /// The property `maintenance-mode`.
    pub maintenance_mode: bool,
    /// The node that has the attribute `standby`.
    pub standby: Option<usize>,
    /// The node that has the attribute `maintenance`.
    pub node_in_maintenance: Option<usize>,
}

/// A primitive or a group, which may be cloned.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TopLevelResource {
    /// The name by which constraints refer to this resource.
    pub name: String,
    /// The primitives, in start order. The resource is a plain primitive if the first member has the resource's own
    /// name.
    pub members: Vec<Primitive>,
    /// The clone around the members.
    pub clone: Option<CloneOptions>,
    /// The meta attributes of the outermost element.
    pub meta: MetaAttributes,
}

/// A primitive resource.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Primitive {
    /// The id of the primitive.
    pub name: String,
    /// True if the agent can reload the parameter `level`.
    pub reloads: bool,
    /// The instance parameters.
    pub(crate) params: ServiceParams,
    /// True if the text lists the parameters in reverse order.
    pub reverses_params: bool,
    /// True if the primitive is monitored every 1200 ms instead of every second.
    pub slow_monitor: bool,
    /// The meta attributes that apply when the primitive is a member of a group.
    pub meta: MetaAttributes,
}

/// The meta attributes of a clone.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct CloneOptions {
    /// The meta attribute `clone-max`: the maximum number of instances.
    pub max: Option<usize>,
    /// `promoted-max`; 0 if the clone is not promotable.
    pub promoted_max: usize,
    /// The meta attribute `notify`: true if instances are notified of each other's actions.
    pub notify: bool,
    /// The meta attribute `interleave`: true if orders between clones apply separately on each node.
    pub interleave: bool,
    /// The meta attribute `ordered`: true if the instances start one after the other.
    pub ordered: bool,
}

/// Meta attributes that any resource can have.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct MetaAttributes {
    /// True if the resource has `target-role=Stopped`.
    pub stopped: bool,
    /// True if the resource has `is-managed=false`.
    pub unmanaged: bool,
    /// True if the resource has `maintenance=true`.
    pub maintenance: bool,
    /// True if the resource has `stateless=true`.
    pub stateless: bool,
    /// A counter for edits without any effect. If it is not 0, the text has a `migration-threshold` that is too high to
    /// be reached.
    pub revision: u32,
}

/// The role of an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// Running, whether promoted or not.
    Started,
    /// Running in the promoted role.
    Promoted,
}

/// A top-level resource and one of its roles, as named in a constraint.
#[derive(Clone, Debug, PartialEq)]
pub struct ConstraintTarget {
    /// The name of the top-level resource.
    pub unit: String,
    /// The role that the constraint refers to.
    pub role: Role,
}

/// The score of a constraint.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Score {
    /// The score `inf`, which makes the constraint mandatory.
    Always,
    /// The score `-inf`, which forbids the placement.
    Never,
    /// A finite preference.
    Finite(i32),
}

/// The kind of an order constraint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OrderKind {
    /// Mandatory and symmetrical.
    Mandatory,
    /// Mandatory, with `symmetrical=false`.
    StartOnly,
    /// Optional and symmetrical.
    Optional,
}

/// A location, colocation or order constraint.
#[derive(Clone, Debug, PartialEq)]
pub enum Constraint {
    /// A location constraint with its resource, score and node.
    Location(String, Score, usize),
    /// A colocation constraint with its dependent resource, its score and the resource that the dependent follows.
    Colocation(String, Score, ConstraintTarget),
    /// An order constraint with its predecessor, kind and dependent.
    Order(ConstraintTarget, OrderKind, ConstraintTarget),
    /// An order between an action of the first resource and the opposite action of the second, such as a stop before a
    /// start.
    Sequence(String, StopStartOrder, String),
}

/// The properties of an order between a stop and a start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StopStartOrder {
    /// True for `first:stop then:start`, false for `first:start then:stop`.
    pub stops_first: bool,
    /// `kind=Mandatory`; otherwise it is optional.
    pub is_mandatory: bool,
    /// True if the order has `symmetrical=true`, so that it also applies in reverse.
    pub is_symmetrical: bool,
}

impl Constraint {
    /// Returns an id that does not change when other constraints are added or removed.
    pub fn id(&self) -> String {
        match self {
            Constraint::Location(unit, _, node) => format!("{unit}-on-{}", node_name(*node)),
            Constraint::Colocation(unit, _, with) => format!("{unit}-with-{}", with.unit),
            Constraint::Order(first, _, then) => format!("{}-then-{}", first.unit, then.unit),
            Constraint::Sequence(first, _, then) => format!("{first}-before-{then}"),
        }
    }

    /// Returns the names of the two resources in the constraint. A location returns its only resource twice.
    pub fn units(&self) -> [&str; 2] {
        match self {
            Constraint::Location(unit, ..) => [unit, unit],
            Constraint::Colocation(unit, _, with) => [unit, &with.unit],
            Constraint::Order(first, _, then) => [&first.unit, &then.unit],
            Constraint::Sequence(first, _, then) => [first, then],
        }
    }

    /// Returns the constraint in crm syntax.
    pub fn text(&self) -> String {
        let id = self.id();
        let score = |score: &Score| match score {
            Score::Always => "inf".to_owned(),
            Score::Never => "-inf".to_owned(),
            Score::Finite(value) => value.to_string(),
        };
        let action = |target: &ConstraintTarget| match target.role {
            Role::Started => format!("{}:start", target.unit),
            Role::Promoted => format!("{}:promote", target.unit),
        };

        match self {
            Constraint::Location(unit, value, node) => {
                format!("location {id} {unit} {}: {}", score(value), node_name(*node))
            }
            Constraint::Colocation(unit, value, with) => {
                let role = if with.role == Role::Promoted { ":Promoted" } else { "" };
                format!("colocation {id} {}: {unit} {}{role}", score(value), with.unit)
            }
            Constraint::Order(first, kind, then) => {
                let keyword = if *kind == OrderKind::Optional { "Optional" } else { "Mandatory" };
                let symmetry = if *kind == OrderKind::StartOnly { " symmetrical=false" } else { "" };
                format!("order {id} {keyword}: {} {}{symmetry}", action(first), action(then))
            }
            Constraint::Sequence(first, StopStartOrder { stops_first, is_mandatory, is_symmetrical }, then) => {
                let keyword = if *is_mandatory { "Mandatory" } else { "Optional" };
                let (first_action, then_action) = if *stops_first { ("stop", "start") } else { ("start", "stop") };
                format!(
                    "order {id} {keyword}: {first}:{first_action} {then}:{then_action} symmetrical={is_symmetrical}"
                )
            }
        }
    }
}

impl MetaAttributes {
    fn attributes(&self) -> Vec<String> {
        let flags = [
            (self.stopped, "target-role=Stopped".to_owned()),
            (self.unmanaged, "is-managed=false".to_owned()),
            (self.maintenance, "maintenance=true".to_owned()),
            (self.stateless, "stateless=true".to_owned()),
            (self.revision > 0, format!("migration-threshold={}", 1000 + self.revision)),
        ];
        flags.into_iter().filter_map(|(is_set, attribute)| is_set.then_some(attribute)).collect()
    }
}

impl CloneOptions {
    fn attributes(&self) -> Vec<String> {
        let flags = [
            (self.promoted_max > 0, format!("promotable=true promoted-max={}", self.promoted_max)),
            (self.max.is_some(), format!("clone-max={}", self.max.unwrap_or(0))),
            (self.notify, "notify=true".to_owned()),
            (self.interleave, "interleave=true".to_owned()),
            (self.ordered, "ordered=true".to_owned()),
        ];
        flags.into_iter().filter_map(|(is_set, attribute)| is_set.then_some(attribute)).collect()
    }
}

fn meta_clause(attributes: &[String]) -> String {
    if attributes.is_empty() { String::new() } else { format!(" meta {}", attributes.join(" ")) }
}

impl TopLevelResource {
    /// Returns `promoted-max`, or 0 if the resource is not a promotable clone.
    pub fn promoted_max(&self) -> usize {
        self.clone.map_or(0, |clone| clone.promoted_max)
    }

    /// Returns true if the resource is neither a group nor a clone.
    pub fn is_primitive(&self) -> bool {
        self.members[0].name == self.name
    }

    /// Returns the members that precede the first one with `target-role=Stopped`.
    pub fn enabled_members(&self) -> &[Primitive] {
        let first_stopped = self.members.iter().position(|member| member.meta.stopped);
        &self.members[..first_stopped.unwrap_or(self.members.len())]
    }

    fn lines(&self) -> Vec<String> {
        let primitive = |member: &Primitive| {
            let agent = if member.reloads { RELOADING_AGENT } else { RESTARTING_AGENT };
            let (port, level) = (format!("port={}", member.params.port), format!("level={}", member.params.level));
            let params = if member.reverses_params { format!("{level} {port}") } else { format!("{port} {level}") };
            let meta = if self.is_primitive() { self.meta } else { member.meta };
            let meta = meta_clause(&meta.attributes());
            let interval = if member.slow_monitor { "1200ms" } else { "1s" };
            let promoted = if self.promoted_max() > 0 { " op monitor interval=900ms role=Promoted" } else { "" };
            format!("primitive {} {agent} params {params}{meta} op monitor interval={interval}{promoted}", member.name)
        };

        let mut lines: Vec<String> = self.members.iter().map(primitive).collect();
        let members = self.members.iter().map(|member| member.name.as_str()).collect::<Vec<_>>().join(" ");
        let name = &self.name;
        match self.clone {
            None if self.is_primitive() => {}
            None => lines.push(format!("group {name} {members}{}", meta_clause(&self.meta.attributes()))),
            Some(clone) => {
                let meta = meta_clause(&[clone.attributes(), self.meta.attributes()].concat());
                if self.members.len() == 1 {
                    lines.push(format!("clone {name} {members}{meta}"));
                } else {
                    lines.push(format!("group {name}-group {members}"));
                    lines.push(format!("clone {name} {name}-group{meta}"));
                }
            }
        }
        lines
    }
}

impl CrmDesign {
    /// Returns the top-level resource with this name.
    pub fn unit(&self, name: &str) -> Option<&TopLevelResource> {
        self.units.iter().find(|unit| unit.name == name)
    }

    /// Returns every primitive together with the top-level resource that contains it.
    pub fn primitives(&self) -> impl Iterator<Item = (&TopLevelResource, &Primitive)> {
        self.units.iter().flat_map(|unit| unit.members.iter().map(move |member| (unit, member)))
    }

    /// Returns the primitive with this name, together with the top-level resource that contains it.
    pub fn primitive(&self, name: &str) -> Option<(&TopLevelResource, &Primitive)> {
        self.primitives().find(|(_, member)| member.name == name)
    }

    /// Returns the configuration in crm syntax.
    pub fn text(&self) -> String {
        let node = |node: usize| {
            let standby = if self.standby == Some(node) { " standby=on" } else { "" };
            let maintenance = if self.node_in_maintenance == Some(node) { " maintenance=true" } else { "" };
            let keyword = if standby.is_empty() && maintenance.is_empty() { "" } else { " attributes" };
            format!("node {}{keyword}{standby}{maintenance}", node_name(node))
        };

        let mut lines: Vec<String> = (0..self.nodes).map(node).collect();
        lines.extend(self.units.iter().flat_map(TopLevelResource::lines));
        lines.extend(self.constraints.iter().map(Constraint::text));
        lines.push(format!("rsc_defaults resource-stickiness={}", self.stickiness));
        lines.push("op_defaults timeout=2s".to_owned());
        lines.extend(self.maintenance_mode.then(|| "property maintenance-mode=true".to_owned()));
        lines.join("\n") + "\n"
    }

    /// Returns the configuration as a daemon with the defect `mutant` would interpret it.
    pub(super) fn distorted_by(&self, mutant: Option<Mutant>) -> CrmDesign {
        let mut design = self.clone();
        match mutant {
            Some(Mutant::IgnoresOrders) => design
                .constraints
                .retain(|constraint| !matches!(constraint, Constraint::Order(..) | Constraint::Sequence(..))),
            Some(Mutant::IgnoresLocations) => {
                design.constraints.retain(|constraint| !matches!(constraint, Constraint::Location(..)))
            }
            Some(Mutant::IgnoresColocations) => {
                design.constraints.retain(|constraint| !matches!(constraint, Constraint::Colocation(..)));
            }
            Some(Mutant::IgnoresManagement) => (design.maintenance_mode, design.node_in_maintenance) = (false, None),
            _ => {}
        }

        for unit in &mut design.units {
            match (mutant, &mut unit.clone) {
                (Some(Mutant::IgnoresManagement), _) => (unit.meta.unmanaged, unit.meta.maintenance) = (false, false),
                (Some(Mutant::PromotesTooMany), Some(clone)) if clone.promoted_max > 0 => clone.promoted_max += 1,
                (Some(Mutant::StartsOneInstance), Some(clone)) => clone.max = Some(1),
                (Some(Mutant::RestartsForMeta), _) => unit.members[0].params.port += 100 * unit.meta.revision,
                (Some(Mutant::IgnoresParameters), _) => unit.members[0].params = ServiceParams::default(),
                _ => {}
            }
        }
        design
    }
}
