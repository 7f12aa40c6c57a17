//! What a file says: resources, what is wished for them, and defaults. `None` means that it is not written.

use crate::date::{Defaults, When};
pub use crate::recovery::{MultipleActive, OnFail};
use crate::score::Score;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// A name and where it stands.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Name {
    /// The name.
    pub text: String,
    /// Byte range in the file.
    pub at: Range<usize>,
}

/// NAME=VALUE, as written.
pub type Pairs = Vec<(String, String)>;

/// Everything that a file says.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Model {
    /// Nodes in file order; empty where the file names none.
    pub nodes: Vec<Node>,
    /// What is placed as one, in file order.
    pub units: Vec<Unit>,
    /// Constraints in file order.
    pub constraints: Vec<Constraint>,
    /// `rsc_defaults`.
    pub defaults: Meta,
    /// `op_defaults`.
    pub operations: Operation,
    /// All sets of both, where one of them depends on a rule: what stands first counts.
    pub sets: Vec<Defaults>,
    /// Cluster properties.
    pub properties: Properties,
}

/// Properties that change where something runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Properties {
    /// `symmetric-cluster`: without a location nothing forbids a node.
    pub symmetric: Option<bool>,
    /// `maintenance-mode`.
    pub maintenance: Option<bool>,
    /// `stop-all-resources`.
    pub stop_all: Option<bool>,
    /// `stonith-enabled`.
    pub fencing: Option<bool>,
    /// `placement-strategy`.
    pub strategy: Strategy,
    /// `default-action-timeout`, if it is the source of the default timeout in [`Model::operations`].
    pub action_timeout: Option<Duration>,
    /// `node-health-*`.
    pub health: crate::NodeHealth,
}

/// What utilization means.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Strategy {
    /// Nothing.
    #[default]
    Default,
    /// Nodes without room are closed.
    Utilization,
    /// The same, and as few nodes as possible are used.
    Minimal,
    /// The same, and the node with most room is taken.
    Balanced,
}

/// A node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Node {
    /// Its name.
    pub name: Name,
    /// Its attributes.
    pub attributes: Pairs,
    /// What it has room for.
    pub room: Vec<(String, i64)>,
}

/// What is placed as one: a primitive, a group, or a clone of either.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Unit {
    /// The clone around it.
    pub clone: Option<Shell>,
    /// The group around its members.
    pub group: Option<Shell>,
    /// What runs, in start order; never empty.
    pub members: Vec<Primitive>,
}

/// A group or a clone without what is in it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Shell {
    /// Its name.
    pub id: Name,
    /// Its meta attributes.
    pub meta: Meta,
}

impl Unit {
    /// The name of the outermost.
    pub fn id(&self) -> &Name {
        self.clone.as_ref().or(self.group.as_ref()).map_or(&self.members[0].id, |shell| &shell.id)
    }

    /// Every name that means it or a part of it.
    pub fn names(&self) -> impl Iterator<Item = &Name> {
        let shells = self.clone.iter().chain(&self.group).map(|shell| &shell.id);
        shells.chain(self.members.iter().map(|member| &member.id))
    }

    /// Meta attributes of the outermost, defaults included.
    pub fn meta(&self, defaults: &Meta) -> Meta {
        let own = self.clone.as_ref().or(self.group.as_ref()).map_or(&self.members[0].meta, |shell| &shell.meta);
        own.over(defaults)
    }

    /// Members that are to run: those before the first that is not to. Where that is the first of all, the whole unit rests.
    pub fn running(&self, defaults: &Meta) -> &[Primitive] {
        let is_stopped = |member: &Primitive| self.meta_of(member, defaults).target == Some(Target::Stopped);
        match self.members.iter().position(is_stopped) {
            None | Some(0) => &self.members,
            Some(end) => &self.members[..end],
        }
    }

    /// Meta attributes of a member: its own, else those around it, else the defaults.
    pub fn meta_of(&self, member: &Primitive, defaults: &Meta) -> Meta {
        let mut meta = member.meta.clone();
        for shell in self.group.iter().chain(&self.clone) {
            meta = meta.over(&shell.meta);
        }
        meta.over(defaults)
    }
}

/// One thing that runs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Primitive {
    /// Its name.
    pub id: Name,
    /// Its agent.
    pub agent: Agent,
    /// Parameters of the agent.
    pub params: Pairs,
    /// Meta attributes.
    pub meta: Meta,
    /// Operations.
    pub operations: Vec<Operation>,
    /// What it takes of a node's room.
    pub needs: Vec<(String, i64)>,
}

/// Who runs it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Agent {
    /// `ocf`, `lsb`, `systemd`, `service`, `stonith`.
    pub class: String,
    /// `heartbeat`, `linbit` ...; empty but for `ocf`.
    pub provider: String,
    /// `IPaddr2` ...
    pub name: String,
}

/// An operation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Operation {
    /// `monitor`, `start` ...
    pub action: String,
    /// Its period; zero: only when it is needed.
    pub interval: Duration,
    /// The longest that it may take.
    pub timeout: Option<Duration>,
    /// For copies in that role only.
    pub role: Option<Role>,
    /// What its failure means.
    pub on_fail: Option<OnFail>,
    /// `enabled`; false turns a recurring monitor off.
    pub enabled: Option<bool>,
    /// `start-delay`: the wait before a recurring monitor first runs.
    pub start_delay: Option<Duration>,
    /// Parameters that the agent receives for this operation only, such as `OCF_CHECK_LEVEL`.
    pub params: Pairs,
}

/// What a resource is to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Target {
    /// Running, and promoted where that is possible.
    Started,
    /// Not running.
    Stopped,
    /// Running, and promoted nowhere.
    Unpromoted,
    /// As `Started`.
    Promoted,
}

/// A role of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Role {
    /// Runs.
    Started,
    /// Runs, and is not promoted.
    Unpromoted,
    /// The one that serves.
    Promoted,
}

/// Meta attributes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Meta {
    /// `target-role`.
    pub target: Option<Target>,
    /// `is-managed`.
    pub managed: Option<bool>,
    /// `maintenance`.
    pub maintenance: Option<bool>,
    /// `priority`.
    pub priority: Option<Score>,
    /// `resource-stickiness`.
    pub stickiness: Option<Score>,
    /// `migration-threshold`.
    pub threshold: Option<Score>,
    /// `failure-timeout`.
    pub failure_timeout: Option<Duration>,
    /// `multiple-active`.
    pub multiple_active: Option<MultipleActive>,
    /// `allow-migrate`.
    pub migrates: Option<bool>,
    /// `stateless`.
    pub stateless: Option<bool>,
    /// `allow-unhealthy-nodes`.
    pub allows_unhealthy: Option<bool>,
    /// `promotable`.
    pub promotable: Option<bool>,
    /// `promoted-max`.
    pub promoted_max: Option<u32>,
    /// `clone-max`.
    pub copies: Option<u32>,
    /// `clone-min`.
    pub min_instances: Option<u32>,
    /// `clone-node-max`.
    pub per_node: Option<u32>,
    /// `interleave`.
    pub interleave: Option<bool>,
    /// `ordered`.
    pub ordered: Option<bool>,
    /// `notify`.
    pub notify: Option<bool>,
    /// `globally-unique`.
    pub unique: Option<bool>,
    /// Attributes that only the agent interprets; it receives them as `OCF_RESKEY_CRM_meta_NAME`.
    pub custom: Pairs,
    /// `hearth-needs`, `hearth-prefers`, `hearth-notify`, `hearth-assigned` and `hearth-probe`, each as a word of haresources.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub extensions: Vec<String>,
}

impl Meta {
    /// These, and where something is not written what stands below them.
    pub fn over(&self, below: &Meta) -> Meta {
        Meta {
            target: self.target.or(below.target),
            managed: self.managed.or(below.managed),
            maintenance: self.maintenance.or(below.maintenance),
            priority: self.priority.or(below.priority),
            stickiness: self.stickiness.or(below.stickiness),
            threshold: self.threshold.or(below.threshold),
            failure_timeout: self.failure_timeout.or(below.failure_timeout),
            multiple_active: self.multiple_active.or(below.multiple_active),
            migrates: self.migrates.or(below.migrates),
            stateless: self.stateless.or(below.stateless),
            allows_unhealthy: self.allows_unhealthy.or(below.allows_unhealthy),
            min_instances: self.min_instances.or(below.min_instances),
            promotable: self.promotable.or(below.promotable),
            promoted_max: self.promoted_max.or(below.promoted_max),
            copies: self.copies.or(below.copies),
            per_node: self.per_node.or(below.per_node),
            interleave: self.interleave.or(below.interleave),
            ordered: self.ordered.or(below.ordered),
            notify: self.notify.or(below.notify),
            unique: self.unique.or(below.unique),
            custom: {
                let is_overridden = |name: &String| self.custom.iter().any(|(own, _)| own == name);
                below.custom.iter().filter(|(name, _)| !is_overridden(name)).chain(&self.custom).cloned().collect()
            },
            extensions: below.extensions.iter().chain(&self.extensions).cloned().collect(),
        }
    }
}

/// What is wished for resources.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Constraint {
    /// Where they run.
    Location(Location),
    /// With whom they run.
    Together(Together),
    /// After whom they start.
    Order(Order),
    /// They run only while the cluster has a ticket, which none has at its start.
    Ticket(Name, Vec<Name>),
}

impl Constraint {
    /// Its name.
    pub fn id(&self) -> &Name {
        match self {
            Constraint::Location(location) => &location.id,
            Constraint::Together(together) => &together.id,
            Constraint::Order(order) => &order.id,
            Constraint::Ticket(id, _) => id,
        }
    }

    /// Returns every resource that the constraint names.
    pub fn resources(&self) -> Vec<&Name> {
        fn of<Q>(parts: &Parts<Q>) -> Vec<&Name> {
            match parts {
                Parts::Pair((a, _), (b, _)) => [a, b].into(),
                Parts::Sets(sets) => sets.iter().flat_map(|set| &set.members).collect(),
            }
        }
        match self {
            Constraint::Location(location) => location.of.iter().collect(),
            Constraint::Together(together) => of(&together.parts),
            Constraint::Order(order) => of(&order.parts),
            Constraint::Ticket(_, of) => of.iter().collect(),
        }
    }
}

/// Where resources run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Location {
    /// Its name.
    pub id: Name,
    /// Whom it is about.
    pub of: Vec<Name>,
    /// Only in that role.
    pub role: Option<Role>,
    /// What is wished.
    pub wishes: Vec<Wish>,
    /// Nodes that no such location names are closed (`resource-discovery=exclusive`).
    #[serde(default)]
    pub exclusive: bool,
    /// The nodes that it names do not probe the resources (`resource-discovery=never`).
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub never_probes: bool,
}

/// One wish for a place.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Wish {
    /// For a node.
    Node(Score, Name),
    /// For every node that fits a rule.
    Rule(Rule),
}

/// A wish for every node whose attributes fit.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Rule {
    /// Only in that role.
    pub role: Option<Role>,
    /// What it is worth.
    pub worth: Worth,
    /// One test that holds is enough.
    pub any: bool,
    /// Its tests.
    pub tests: Vec<Test>,
}

/// What a rule is worth.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Worth {
    /// This.
    Score(Score),
    /// The value of that attribute.
    Attribute(String),
}

/// A test on a node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Test {
    /// Whether it has an attribute, or has it not.
    Defined(String, bool),
    /// Whether an attribute is as wanted.
    Compare {
        /// The attribute; `#uname` is the node's name.
        attribute: String,
        /// How.
        how: Comparison,
        /// With what.
        value: String,
        /// As text, even if both are numbers.
        as_text: bool,
        /// How the values are read otherwise.
        #[serde(default)]
        numbers: crate::Numbers,
    },
    /// Another rule.
    Rule(Rule),
    /// The time.
    Date(When),
}

/// How two values are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Comparison {
    /// `eq`
    Equal,
    /// `ne`
    Other,
    /// `lt`
    Less,
    /// `lte`
    AtMost,
    /// `gt`
    More,
    /// `gte`
    AtLeast,
}

/// Members of a constraint: two, or sets of any number.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Parts<Q> {
    /// `a b`
    Pair((Name, Option<Q>), (Name, Option<Q>)),
    /// Three and more, and whatever stands in brackets.
    Sets(Vec<Set<Q>>),
}

/// Resources of one constraint that are treated alike.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Set<Q> {
    /// Who.
    pub members: Vec<Name>,
    /// In which role, or with which action.
    pub what: Option<Q>,
    /// Each depends on its neighbour.
    pub sequential: bool,
    /// All have to run, not only one.
    pub all: bool,
}

/// With whom resources run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Together {
    /// Its name.
    pub id: Name,
    /// How much; below zero they keep apart.
    pub score: Score,
    /// Who.
    pub parts: Parts<Role>,
}

/// After whom resources start.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Order {
    /// Its name.
    pub id: Name,
    /// How strict.
    pub kind: Kind,
    /// Whether stops go the other way round.
    pub and_back: bool,
    /// Who.
    pub parts: Parts<Action>,
}

/// How strict an order is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    /// The second never runs without the first.
    Mandatory,
    /// Only if both start or stop anyway.
    Optional,
    /// Never at the same time.
    Serialize,
}

/// What an order waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// A start.
    Start,
    /// A stop.
    Stop,
    /// A promotion.
    Promote,
    /// Its end.
    Demote,
}

impl Model {
    /// Every primitive with its unit.
    pub fn primitives(&self) -> impl Iterator<Item = (&Unit, &Primitive)> {
        self.units.iter().flat_map(|unit| unit.members.iter().map(move |member| (unit, member)))
    }
}
