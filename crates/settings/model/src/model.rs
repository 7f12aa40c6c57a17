//! The parsed form of resources.crm: resources, constraints and defaults. `None` means that an option is not set.
//!
//! In one file: these types are the parts of one serialised structure, and refer to each other.

use crate::date::DateExpression;
pub use crate::recovery::{MultipleActive, OnFail};
use crate::score::Score;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// An identifier, with its position in the file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Name {
    /// The identifier as written.
    pub text: String,
    /// The byte range in the file.
    #[serde(rename = "at")]
    pub range: Range<usize>,
}

/// A list of `NAME=VALUE` pairs, as written.
pub type NameValuePairs = Vec<(String, String)>;

/// The complete contents of a resources.crm file.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Model {
    /// The node definitions in file order. The list is empty if the file has none.
    pub nodes: Vec<Node>,
    /// The top-level resources in file order.
    pub units: Vec<PlacementUnit>,
    /// The constraints in file order.
    pub constraints: Vec<Constraint>,
    /// The default meta attributes of all resources (`rsc_defaults`).
    pub defaults: MetaAttributes,
    /// The default settings of all operations (`op_defaults`).
    pub operations: Operation,
    /// All sets of `rsc_defaults` and `op_defaults`, if any of them depends on a rule. Earlier sets take precedence.
    pub sets: Vec<DefaultsSet>,
    /// Cluster properties.
    pub properties: ClusterProperties,
}

/// The cluster properties that affect placement.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterProperties {
    /// `symmetric-cluster`: if true, a resource may run on every node that no location constraint bans.
    pub symmetric: Option<bool>,
    /// True if the whole cluster is in maintenance (`maintenance-mode`).
    pub maintenance: Option<bool>,
    /// True if every resource should be stopped (`stop-all-resources`).
    pub stop_all: Option<bool>,
    /// True if fencing is enabled (`stonith-enabled`).
    pub fencing: Option<bool>,
    /// The effect of utilization on placement (`placement-strategy`).
    pub strategy: PlacementStrategy,
    /// `default-action-timeout`, if it is the source of the default timeout in [`Model::operations`].
    pub action_timeout: Option<Duration>,
    /// The properties that turn node health into scores (`node-health-*`).
    pub health: crate::NodeHealth,
}

/// The effect of utilization on placement (`placement-strategy`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlacementStrategy {
    /// Utilization is ignored.
    #[default]
    Default,
    /// Nodes without enough free capacity are excluded.
    Utilization,
    /// Nodes without enough free capacity are excluded, and as few nodes as possible are used.
    Minimal,
    /// Nodes without enough free capacity are excluded, and the node with the most free capacity is preferred.
    Balanced,
}

/// A node definition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Node {
    /// The node's name.
    pub name: Name,
    /// The node attributes that the file sets.
    pub attributes: NameValuePairs,
    /// The node's capacity for each utilization attribute.
    #[serde(rename = "room")]
    pub capacity: Vec<(String, i64)>,
}

/// A top-level resource, which is placed as a whole: a primitive, a group, or a clone of either.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PlacementUnit {
    /// The enclosing clone, if this top-level resource is cloned.
    pub clone: Option<CollectiveResource>,
    /// The enclosing group, if the members form one.
    pub group: Option<CollectiveResource>,
    /// The primitives in start order. There is at least one.
    pub members: Vec<Primitive>,
}

/// The id and meta attributes of a collective resource, which is a group or a clone.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CollectiveResource {
    /// The id of the group or clone.
    pub id: Name,
    /// The meta attributes that are set on the group or clone itself.
    pub meta: MetaAttributes,
}

impl PlacementUnit {
    /// Returns the id of the outermost resource: the clone, the group or the only primitive.
    pub fn id(&self) -> &Name {
        self.clone.as_ref().or(self.group.as_ref()).map_or(&self.members[0].id, |collective| &collective.id)
    }

    /// Returns the ids of the clone, the group and all members.
    pub fn names(&self) -> impl Iterator<Item = &Name> {
        let collectives = self.clone.iter().chain(&self.group).map(|collective| &collective.id);
        collectives.chain(self.members.iter().map(|member| &member.id))
    }

    /// Returns the meta attributes of the outermost resource, with the defaults applied.
    pub fn meta(&self, defaults: &MetaAttributes) -> MetaAttributes {
        let meta =
            self.clone.as_ref().or(self.group.as_ref()).map_or(&self.members[0].meta, |collective| &collective.meta);
        meta.with_fallback(defaults)
    }

    /// Returns the members before the first one with `target-role=Stopped`. If that is the first member, the whole
    /// top-level resource is stopped, and all members are returned.
    pub fn enabled_members(&self, defaults: &MetaAttributes) -> &[Primitive] {
        let is_stopped = |member: &Primitive| self.meta_of(member, defaults).target == Some(TargetRole::Stopped);
        match self.members.iter().position(is_stopped) {
            None | Some(0) => &self.members,
            Some(end) => &self.members[..end],
        }
    }

    /// Returns the effective meta attributes of a member. It inherits unset ones from its group, its clone and the
    /// defaults, in that order.
    pub fn meta_of(&self, member: &Primitive, defaults: &MetaAttributes) -> MetaAttributes {
        let mut meta = member.meta.clone();
        for collective in self.group.iter().chain(&self.clone) {
            meta = meta.with_fallback(&collective.meta);
        }
        meta.with_fallback(defaults)
    }
}

/// A primitive resource, which one agent manages.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Primitive {
    /// The resource id.
    pub id: Name,
    /// The resource agent.
    pub agent: Agent,
    /// The parameters for the agent.
    pub params: NameValuePairs,
    /// The meta attributes that are set on the primitive itself.
    pub meta: MetaAttributes,
    /// The `op` definitions.
    pub operations: Vec<Operation>,
    /// The amount of each utilization attribute that the resource consumes.
    #[serde(rename = "needs")]
    pub utilization: Vec<(String, i64)>,
}

/// The class, provider and name of a resource agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Agent {
    /// The agent class: `ocf`, `lsb`, `systemd`, `service` or `stonith`.
    pub class: String,
    /// The OCF provider, such as `heartbeat` or `linbit`. It is empty for other classes.
    pub provider: String,
    /// The name of the agent, such as `IPaddr2`.
    pub name: String,
}

/// An `op` definition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Operation {
    /// The action, such as `monitor` or `start`.
    pub action: String,
    /// The interval, or zero if the operation does not recur.
    pub interval: Duration,
    /// The maximum duration of the operation.
    pub timeout: Option<Duration>,
    /// The role of the clone instances to which the operation is restricted.
    pub role: Option<Role>,
    /// The response to a failure (`on-fail`).
    pub on_fail: Option<OnFail>,
    /// False if a recurring monitor is turned off (`enabled`).
    pub enabled: Option<bool>,
    /// `start-delay`: the wait before a recurring monitor first runs.
    pub start_delay: Option<Duration>,
    /// Parameters that the agent receives for this operation only, such as `OCF_CHECK_LEVEL`.
    pub params: NameValuePairs,
}

/// The value of `target-role`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TargetRole {
    /// The resource should run, and be promoted if possible.
    Started,
    /// The resource should be stopped.
    Stopped,
    /// The resource should run, but no instance should be promoted.
    Unpromoted,
    /// The resource should run, and be promoted if possible. This is equivalent to `Started`.
    Promoted,
}

/// The role of a resource or clone instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Role {
    /// The instance is running, in any role.
    Started,
    /// The instance is running and is not promoted.
    Unpromoted,
    /// The instance is running and is promoted.
    Promoted,
}

/// The meta attributes of a resource.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MetaAttributes {
    /// The role that the resource should have (`target-role`).
    pub target: Option<TargetRole>,
    /// False if Hearth must not start, stop or move the resource (`is-managed`).
    pub managed: Option<bool>,
    /// True if the resource is neither monitored nor managed (`maintenance`).
    pub maintenance: Option<bool>,
    /// The priority of the resource; resources with a higher one are placed first (`priority`).
    pub priority: Option<Score>,
    /// The score that is added to the node where the resource is running (`resource-stickiness`).
    pub stickiness: Option<Score>,
    /// The number of failures on a node after which the resource moves away (`migration-threshold`).
    pub threshold: Option<Score>,
    /// The time after which a failure expires (`failure-timeout`).
    pub failure_timeout: Option<Duration>,
    /// The response to finding the resource running on several nodes (`multiple-active`).
    pub multiple_active: Option<MultipleActive>,
    /// True if the resource can move by live migration (`allow-migrate`).
    pub migrates: Option<bool>,
    /// True if the resource is declared to have no state (`stateless`).
    pub stateless: Option<bool>,
    /// True if the resource is declared to hold data (`data`).
    pub data: Option<bool>,
    /// True if the resource may run on nodes with a negative health score (`allow-unhealthy-nodes`).
    pub allows_unhealthy: Option<bool>,
    /// True if instances of the clone can be promoted (`promotable`).
    pub promotable: Option<bool>,
    /// The maximum number of promoted instances (`promoted-max`).
    pub promoted_max: Option<u32>,
    /// The maximum number of clone instances in the cluster (`clone-max`).
    #[serde(rename = "copies")]
    pub clone_max: Option<u32>,
    /// The number of instances that must be running before resources that are ordered after the clone may start
    /// (`clone-min`).
    pub min_instances: Option<u32>,
    /// The maximum number of clone instances on one node (`clone-node-max`).
    #[serde(rename = "per_node")]
    pub clone_node_max: Option<u32>,
    /// True if each instance depends only on the instance of another clone on the same node (`interleave`).
    pub interleave: Option<bool>,
    /// True if the clone's instances start and stop one after another (`ordered`).
    pub ordered: Option<bool>,
    /// True if the agents are notified before and after operations on the clone's instances (`notify`).
    pub notify: Option<bool>,
    /// True if the clone's instances are distinct from each other (`globally-unique`).
    pub unique: Option<bool>,
    /// Attributes that only the agent interprets; it receives them as `OCF_RESKEY_CRM_meta_NAME`.
    pub custom: NameValuePairs,
    /// `hearth-needs`, `hearth-prefers`, `hearth-ready`, `hearth-notify`, `hearth-assigned` and `hearth-probe`, each as a token in
    /// haresources syntax.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub extensions: Vec<String>,
}

impl MetaAttributes {
    /// Returns these attributes, with the unset ones taken from `fallback`.
    pub fn with_fallback(&self, fallback: &MetaAttributes) -> MetaAttributes {
        MetaAttributes {
            target: self.target.or(fallback.target),
            managed: self.managed.or(fallback.managed),
            maintenance: self.maintenance.or(fallback.maintenance),
            priority: self.priority.or(fallback.priority),
            stickiness: self.stickiness.or(fallback.stickiness),
            threshold: self.threshold.or(fallback.threshold),
            failure_timeout: self.failure_timeout.or(fallback.failure_timeout),
            multiple_active: self.multiple_active.or(fallback.multiple_active),
            migrates: self.migrates.or(fallback.migrates),
            stateless: self.stateless.or(fallback.stateless),
            data: self.data.or(fallback.data),
            allows_unhealthy: self.allows_unhealthy.or(fallback.allows_unhealthy),
            min_instances: self.min_instances.or(fallback.min_instances),
            promotable: self.promotable.or(fallback.promotable),
            promoted_max: self.promoted_max.or(fallback.promoted_max),
            clone_max: self.clone_max.or(fallback.clone_max),
            clone_node_max: self.clone_node_max.or(fallback.clone_node_max),
            interleave: self.interleave.or(fallback.interleave),
            ordered: self.ordered.or(fallback.ordered),
            notify: self.notify.or(fallback.notify),
            unique: self.unique.or(fallback.unique),
            custom: {
                let is_overridden = |name: &String| self.custom.iter().any(|(key, _)| key == name);
                fallback.custom.iter().filter(|(name, _)| !is_overridden(name)).chain(&self.custom).cloned().collect()
            },
            extensions: fallback.extensions.iter().chain(&self.extensions).cloned().collect(),
        }
    }
}

/// A constraint on the placement or ordering of resources.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Constraint {
    /// A location constraint, which scores nodes for resources.
    Location(Location),
    /// A colocation constraint, which keeps resources together or apart.
    #[serde(rename = "Together")]
    Colocation(Colocation),
    /// An order constraint, which sequences the actions of resources.
    Order(OrderConstraint),
    /// A ticket constraint, with its id and its resources. They run only while the cluster holds the ticket, and a
    /// cluster starts without tickets.
    Ticket(Name, Vec<Name>),
}

impl Constraint {
    /// Returns the id of the constraint.
    pub fn id(&self) -> &Name {
        match self {
            Constraint::Location(location) => &location.id,
            Constraint::Colocation(colocation) => &colocation.id,
            Constraint::Order(order) => &order.id,
            Constraint::Ticket(id, _) => id,
        }
    }

    /// Returns every resource that the constraint names.
    pub fn resources(&self) -> Vec<&Name> {
        fn names<Q>(parts: &ConstraintMembers<Q>) -> Vec<&Name> {
            match parts {
                ConstraintMembers::Pair((a, _), (b, _)) => [a, b].into(),
                ConstraintMembers::Sets(sets) => sets.iter().flat_map(|set| &set.members).collect(),
            }
        }
        match self {
            Constraint::Location(location) => location.resources.iter().collect(),
            Constraint::Colocation(colocation) => names(&colocation.parts),
            Constraint::Order(order) => names(&order.parts),
            Constraint::Ticket(_, resources) => resources.iter().collect(),
        }
    }
}

/// A location constraint.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Location {
    /// The constraint id.
    pub id: Name,
    /// The resources to which the constraint applies.
    #[serde(rename = "of")]
    pub resources: Vec<Name>,
    /// The role to which the constraint is restricted.
    pub role: Option<Role>,
    /// The node scores and rules.
    #[serde(rename = "wishes")]
    pub preferences: Vec<LocationPreference>,
    /// True if nodes that no exclusive location constraint names are banned (`resource-discovery=exclusive`).
    #[serde(default)]
    pub exclusive: bool,
    /// True if the nodes that the constraint names do not probe the resources (`resource-discovery=never`).
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub never_probes: bool,
}

/// One entry of a location constraint.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum LocationPreference {
    /// A score for one node.
    Node(Score, Name),
    /// A score for every node that matches a rule.
    Rule(Rule),
}

/// A rule, which gives a score to every node whose attributes match.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Rule {
    /// The role to which the rule is restricted.
    pub role: Option<Role>,
    /// The score of a matching node.
    #[serde(rename = "worth")]
    pub score: RuleScore,
    /// True if one matching expression is enough (`or`). Otherwise all must match (`and`).
    pub any: bool,
    /// The expressions that are evaluated for each node.
    pub tests: Vec<RuleExpression>,
}

/// The score that a rule gives to a matching node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RuleScore {
    /// A fixed score.
    Score(Score),
    /// The value of this node attribute (`score-attribute`).
    Attribute(String),
}

/// An expression in a rule.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum RuleExpression {
    /// Tests that a node attribute is defined (true) or is not defined (false).
    Defined(String, bool),
    /// Compares a node attribute with a value.
    Compare {
        /// The attribute; `#uname` is the node's name.
        attribute: String,
        /// The comparison operator.
        #[serde(rename = "how")]
        comparison: Comparison,
        /// The value with which the attribute is compared.
        value: String,
        /// True if the values are compared as text, even if both are numbers.
        as_text: bool,
        /// How the values are parsed unless `as_text` is set.
        #[serde(default)]
        numbers: crate::NumberFormat,
    },
    /// A nested rule.
    Rule(Rule),
    /// Tests the current date and time.
    Date(DateExpression),
}

/// The comparison operator of a rule expression.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Comparison {
    /// The attribute equals the value (`eq`).
    Equal,
    /// The attribute differs from the value (`ne`).
    #[serde(rename = "Other")]
    NotEqual,
    /// The attribute is less than the value (`lt`).
    Less,
    /// The attribute is less than or equal to the value (`lte`).
    AtMost,
    /// The attribute is greater than the value (`gt`).
    #[serde(rename = "More")]
    Greater,
    /// The attribute is greater than or equal to the value (`gte`).
    AtLeast,
}

/// The resources of a colocation or order constraint. `Q` is the role or action that qualifies a resource.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ConstraintMembers<Q> {
    /// Exactly two resources, as in `a b`.
    Pair((Name, Option<Q>), (Name, Option<Q>)),
    /// Resource sets, which are used for three or more resources and for anything in brackets.
    Sets(Vec<ResourceSet<Q>>),
}

/// A resource set in a constraint.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ResourceSet<Q> {
    /// The resources in the order in which they are written.
    pub members: Vec<Name>,
    /// The role or action of all members.
    #[serde(rename = "what")]
    pub qualifier: Option<Q>,
    /// True if each member depends on the previous one (`sequential`).
    pub sequential: bool,
    /// True if all members must be running, and false if one is enough (`require-all`).
    #[serde(rename = "all")]
    pub require_all: bool,
}

/// A colocation constraint.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Colocation {
    /// The constraint id.
    pub id: Name,
    /// The strength of the colocation. A negative score keeps the resources apart.
    pub score: Score,
    /// The resources, with their roles.
    pub parts: ConstraintMembers<Role>,
}

/// An order constraint.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct OrderConstraint {
    /// The constraint id.
    pub id: Name,
    /// How strictly the order is enforced.
    pub kind: OrderKind,
    /// True if the opposite actions run in the opposite order (`symmetrical`).
    #[serde(rename = "and_back")]
    pub symmetrical: bool,
    /// The resources, with their actions.
    pub parts: ConstraintMembers<Action>,
}

/// The `kind` of an order constraint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OrderKind {
    /// The second resource never runs without the first.
    Mandatory,
    /// The order applies only if both resources are starting or stopping anyway.
    Optional,
    /// The actions never run at the same time.
    Serialize,
}

/// An action that an order constraint names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// The start of the resource.
    Start,
    /// The stop of the resource.
    Stop,
    /// The promotion of a clone instance.
    Promote,
    /// The demotion of a clone instance.
    Demote,
}

impl Model {
    /// Returns every primitive, together with the top-level resource that contains it.
    pub fn primitives(&self) -> impl Iterator<Item = (&PlacementUnit, &Primitive)> {
        self.units.iter().flat_map(|unit| unit.members.iter().map(move |member| (unit, member)))
    }
}

/// A set of resource and operation defaults, which may depend on a rule.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DefaultsSet {
    /// The rule under which the set applies. Without a rule, it always applies.
    pub rule: Option<Rule>,
    /// `rsc_defaults`.
    pub meta: MetaAttributes,
    /// `op_defaults`.
    pub operation: Operation,
}
