//! A cluster in which agents do what they do everywhere: started, hit by a fault, and placed again until it rests.

use crate::cluster::Cluster;
use crate::model::{Constraint, Meta, Model, OnFail, Operation, Primitive, Role, Rule, Test, Wish, Worth};
use crate::orders;
use crate::place::{Facts, Placing, Running};
use crate::plan::{self, Step};
use crate::score::{INFINITY, Score};
use crate::waits;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;

/// Placements after which a cluster that still moves is left alone.
const ROUNDS: usize = 12;
/// What every agent gives each of its copies for promotion.
const PROMOTION: i32 = 10;

/// Where each resource runs, by name, then by node.
pub type Placement = BTreeMap<String, BTreeMap<String, State>>;

/// What a resource is on a node where it runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct State {
    /// Its role.
    pub role: Role,
    /// It failed and is left alone since.
    pub is_blocked: bool,
}

impl State {
    /// As Pacemaker shows it.
    pub fn name(self) -> &'static str {
        match (self.role, self.is_blocked) {
            (Role::Started, false) => "Started",
            (Role::Unpromoted, false) => "Unpromoted",
            (Role::Promoted, false) => "Promoted",
            (Role::Started, true) => "Started (blocked)",
            (Role::Unpromoted, true) => "Unpromoted (blocked)",
            (Role::Promoted, true) => "Promoted (blocked)",
        }
    }
}

/// A cluster that runs the resources of a model.
pub struct Simulation<'a> {
    pub(crate) cluster: Cluster<'a>,
    pub(crate) facts: Facts,
    failures: BTreeMap<(usize, usize), i32>,
    has_quorum: bool,
    /// Agents set scores and attributes by themselves.
    speaks: bool,
    rests: bool,
    steps: Vec<Step>,
}

/// Why something cannot be simulated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// No such node.
    NoNode(String),
    /// No such resource, or no primitive.
    NoResource(String),
}

impl<'a> Simulation<'a> {
    /// A cluster of these nodes in which nothing runs yet.
    pub fn new(model: &'a Model, nodes: &[String]) -> Simulation<'a> {
        let cluster = Cluster::new(model, nodes.to_vec());
        let is_away = |node: usize| cluster.is_set(node, "standby") || cluster.is_set(node, "maintenance");
        let up = (0..nodes.len()).map(|node| !is_away(node)).collect();
        let now = vec![Running::new(); cluster.stopped.len()];
        let facts = Facts {
            keeps_groups_apart: false,
            up,
            now,
            closed: BTreeSet::new(),
            blocked: BTreeSet::new(),
            failed: BTreeSet::new(),
            asked: BTreeMap::new(),
            asked_promoted: BTreeMap::new(),
        };
        let (failures, steps) = (BTreeMap::new(), Vec::new());
        Simulation { cluster, facts, failures, has_quorum: true, speaks: true, rests: false, steps }
    }

    /// The same, and everything is started.
    pub fn start(model: &'a Model, nodes: &[String]) -> Simulation<'a> {
        let mut simulation = Simulation::new(model, nodes);
        simulation.settle();
        simulation
    }

    /// Agents set neither scores nor attributes from now on.
    pub fn hush(&mut self) {
        self.speaks = false;
    }

    /// Whether the cluster may decide.
    pub fn set_quorum(&mut self, has_quorum: bool) {
        self.has_quorum = has_quorum;
    }

    /// Whether nothing was left to do after the last event.
    pub fn rests(&self) -> bool {
        self.rests
    }

    /// What the last event led to, in one of the orders that are right.
    pub fn steps(&self) -> &[Step] {
        &self.steps
    }

    fn node(&self, name: &str) -> Result<usize, Refusal> {
        self.cluster.node(name).ok_or_else(|| Refusal::NoNode(name.to_string()))
    }

    fn member(&self, name: &str) -> Result<usize, Refusal> {
        let found = self.cluster.model.primitives().position(|(_, member)| member.id.text == name);
        found.ok_or_else(|| Refusal::NoResource(name.to_string()))
    }

    /// A node is lost, and known to be. Nothing is placed before [`Simulation::settle`].
    pub fn lose(&mut self, node: &str) -> Result<(), Refusal> {
        let node = self.node(node)?;
        self.drop_node(node);
        Ok(())
    }

    /// A node is there, and may run something.
    pub fn join(&mut self, node: &str) -> Result<(), Refusal> {
        let node = self.node(node)?;
        self.facts.up[node] = true;
        Ok(())
    }

    /// An agent sets its score for promotion.
    pub fn set_promotion(&mut self, resource: &str, node: &str, score: Score) -> Result<(), Refusal> {
        let (member, node, width) = (self.member(resource)?, self.node(node)?, self.cluster.nodes.len());
        let scores = &mut self.cluster.promotion[member];
        scores.resize(width, None);
        scores[node] = Some(score.value());
        Ok(())
    }

    fn drop_node(&mut self, node: usize) {
        self.facts.up[node] = false;
        self.facts.now.iter_mut().for_each(|running| running.retain(|(at, _)| *at != node));
    }

    /// The monitor of a resource answers with that code, on the first node by name where it runs; then everything is placed
    /// again. Gives that node; none: it runs nowhere.
    pub fn fail(&mut self, resource: &str, code: u8) -> Result<Option<String>, Refusal> {
        let (model, at) = (self.cluster.model, self.member(resource)?);
        let name = |(node, _): &&(usize, bool)| self.cluster.rank[*node];
        let Some((node, promoted)) = self.facts.now[at].iter().min_by_key(name).copied() else { return Ok(None) };
        let Some((unit, member)) = model.primitives().nth(at) else { return Ok(None) };
        let promotable = unit.meta(&model.defaults).promotable == Some(true);
        let on_fail = monitor(member, promoted, promotable).and_then(|op| op.on_fail).or(model.operations.on_fail);
        let mut failed = BTreeSet::new();
        match (code, on_fail) {
            // Impaired, but it runs.
            (0 | 190 | 191, _) | (_, Some(OnFail::Ignore)) => {}
            (_, Some(OnFail::Block)) => _ = self.facts.blocked.insert((at, node)),
            (_, Some(OnFail::Fence | OnFail::Standby)) => self.drop_node(node),
            (_, Some(OnFail::Stop)) => self.cluster.stopped[at] = true,
            _ => {
                failed.insert((at, node));
                match code {
                    2 | 4 | 5 => _ = self.facts.closed.insert((at, node)),
                    6 => self.facts.closed.extend((0..self.cluster.nodes.len()).map(|node| (at, node))),
                    _ => self.count(at, node, &unit.meta_of(member, &model.defaults)),
                }
            }
        }
        self.settle_after(&failed);
        Ok(Some(self.cluster.nodes[node].clone()))
    }

    fn count(&mut self, member: usize, node: usize, meta: &Meta) {
        let count = self.failures.entry((member, node)).or_default();
        *count += 1;
        let limit = meta.threshold.map_or(INFINITY, Score::value);
        if 0 < limit && limit <= *count {
            self.facts.closed.insert((member, node));
        }
    }

    /// Places everything until nothing changes any more, with what agents say in between.
    pub fn settle(&mut self) {
        self.settle_after(&BTreeSet::new());
    }

    fn settle_after(&mut self, failed: &BTreeSet<(usize, usize)>) {
        self.rests = false;
        self.steps.clear();
        for round in 0..ROUNDS {
            let failed = if round == 0 { failed } else { &BTreeSet::new() };
            self.facts.failed.clone_from(failed);
            let next = if self.has_quorum { self.place() } else { vec![Running::new(); self.facts.now.len()] };
            let is_same = next == self.facts.now;
            if !is_same || !failed.is_empty() {
                self.steps.extend(plan::steps(&self.cluster, &self.facts.now, &next, failed));
            }
            self.facts.now = next;
            if !self.agents_speak() && is_same {
                self.rests = true;
                break;
            }
        }
    }

    /// Places everything once.
    fn place(&self) -> Vec<Running> {
        let mut placing = Placing::new(&self.cluster, &self.facts, false);
        placing.run();
        let wished = placing.running();
        let mut next = orders::settle(&mut placing).0;
        waits::hold_back(&self.cluster, &self.facts, &wished, &mut next);
        next
    }

    /// Agents set scores for promotion, and attributes that rules ask for; says whether anything is new.
    fn agents_speak(&mut self) -> bool {
        if !self.speaks {
            return false;
        }
        let (mut is_new, width) = (false, self.cluster.nodes.len());
        // Of copies that can be told apart nobody knows what their agents say.
        for piece in self.cluster.pieces.iter().filter(|piece| piece.promotable && !piece.unique) {
            for member in piece.members.clone() {
                let scores = &mut self.cluster.promotion[member];
                scores.resize(width, None);
                for (node, _) in &self.facts.now[member] {
                    if scores[*node].is_none() {
                        (scores[*node], is_new) = (Some(PROMOTION), true);
                    }
                }
            }
        }
        let wanted = asked(self.cluster.model);
        for (name, value) in wanted {
            let nodes: Vec<usize> =
                (0..width).filter(|at| self.facts.up[*at] && self.cluster.written(*at, &name).is_none()).collect();
            let values = self.cluster.learned.entry(name).or_insert_with(|| vec![None; width]);
            for node in nodes {
                is_new |= values[node].replace(value.clone()).is_none();
            }
        }
        is_new
    }

    /// Where everything runs.
    pub fn placement(&self) -> Placement {
        let mut placement = Placement::new();
        let units = self.cluster.model.units.iter().zip(&self.cluster.pieces);
        let members = units.flat_map(|(unit, piece)| unit.members.iter().map(move |member| (member, piece)));
        for (at, ((member, piece), running)) in members.zip(&self.facts.now).enumerate() {
            let role = |promoted| match (piece.promotable, promoted) {
                (_, true) => Role::Promoted,
                (true, false) => Role::Unpromoted,
                (false, false) => Role::Started,
            };
            let nodes = running.iter().map(|(node, promoted)| {
                let is_blocked = self.facts.blocked.contains(&(at, *node));
                (self.cluster.nodes[*node].clone(), State { role: role(*promoted), is_blocked })
            });
            placement.insert(member.id.text.clone(), nodes.collect());
        }
        placement
    }
}

/// The recurring monitor that looks after a copy in that role.
fn monitor(member: &Primitive, promoted: bool, promotable: bool) -> Option<&Operation> {
    let role = match (promoted, promotable) {
        (true, _) => Role::Promoted,
        (_, true) => Role::Unpromoted,
        _ => Role::Started,
    };
    let all = || member.operations.iter().filter(|op| op.action == "monitor" && !op.interval.is_zero());
    all().find(|op| op.role == Some(role)).or_else(|| all().find(|op| op.role.is_none())).or_else(|| all().next())
}

/// Attributes that rules ask for, with the value that agents give them: what `ping` reaches, else 1.
pub(crate) fn asked(model: &Model) -> BTreeMap<String, String> {
    fn of<'a>(rule: &'a Rule, names: &mut BTreeSet<&'a str>) {
        if let Worth::Attribute(name) = &rule.worth {
            names.insert(name);
        }
        for test in &rule.tests {
            match test {
                Test::Rule(inner) => of(inner, names),
                Test::Date(_) => {}
                Test::Defined(name, _) | Test::Compare { attribute: name, .. } => _ = names.insert(name),
            }
        }
    }
    let mut names = BTreeSet::new();
    for constraint in &model.constraints {
        let Constraint::Location(location) = constraint else { continue };
        for wish in &location.wishes {
            if let Wish::Rule(rule) = wish {
                of(rule, &mut names);
            }
        }
    }
    names.retain(|name| !name.starts_with('#'));
    let mut values: BTreeMap<String, String> = names.iter().map(|name| (name.to_string(), "1".to_string())).collect();
    for (_, member) in model.primitives().filter(|(_, member)| matches!(&*member.agent.name, "ping" | "pingd")) {
        let param = |name: &str| member.params.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str());
        let hosts = param("host_list").unwrap_or("x").split_whitespace().count() as i64;
        let each: i64 = param("multiplier").and_then(|text| text.parse().ok()).unwrap_or(1);
        if let Some(value) = values.get_mut(param("name").unwrap_or("pingd")) {
            *value = format!("{}", each.saturating_mul(hosts));
        }
    }
    values
}
