//! Why a resource is where it is, or is not: every score with what it comes from.

use crate::score::cluster::Cluster;
use crate::score::orders::{self, Down};
use crate::score::place::{Because, Facts};
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use core::fmt;
use hearth_model::Name;
use hearth_model::Score;

/// What a part of a score comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    /// A location.
    Location(Name),
    /// A colocation that it follows.
    Follows(Name),
    /// What those would like who follow it, through this colocation and others.
    Followed(Name),
    /// Other nodes are in a better tier.
    Demoted,
    /// It runs there.
    Stickiness,
    /// It failed there too often.
    Failures,
    /// The node is lost, or in standby.
    Away,
    /// The cluster is not symmetric, and no location names the node.
    NotNamed,
    /// The `#health` attributes of the node.
    Health,
    /// The node has no room.
    Room,
    /// It needs a copy of that one beside it.
    Beside(String),
}

impl Reason {
    /// Returns the constraint that the score comes from.
    pub fn constraint(&self) -> Option<&Name> {
        match self {
            Reason::Location(name) | Reason::Follows(name) | Reason::Followed(name) => Some(name),
            _ => None,
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reason::Location(name) => write!(f, "location {}", name.text),
            Reason::Follows(name) => write!(f, "colocation {}", name.text),
            Reason::Followed(name) => write!(f, "a dependent resource: colocation {}", name.text),
            Reason::Demoted => f.write_str("another node takes precedence"),
            Reason::Stickiness => f.write_str("stickiness (it is running there)"),
            Reason::Failures => f.write_str("a failure or another obstacle on the node"),
            Reason::Away => f.write_str("the node is offline or in standby"),
            Reason::NotNamed => f.write_str("no location constraint names the node (symmetric-cluster=false)"),
            Reason::Health => f.write_str("node health (node-health-strategy)"),
            Reason::Room => f.write_str("not enough capacity (utilization)"),
            Reason::Beside(first) => write!(f, "{first} must start first, and is not running there"),
        }
    }
}

/// A part of a score.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    /// How much.
    pub score: Score,
    /// From what.
    pub reason: Reason,
}

/// Why something has a place and does not run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Held {
    /// It is not to run: `target-role`, a ticket, or nobody manages it.
    Off,
    /// It has failed too often there.
    Failed,
    /// It cannot run where its group does.
    Apart,
    /// The member before it in its group does not run.
    Member,
    /// That one must run first, and does not.
    After(String),
}

/// Every score of what is placed as one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Why {
    /// Its name.
    pub unit: String,
    /// Whether it runs as copies.
    pub is_clone: bool,
    /// Nodes in file order: name, score, what it is made of.
    pub nodes: Vec<(String, Score, Vec<Line>)>,
    /// By member, why it does not run though it has a place.
    pub held: Vec<Option<Held>>,
}

/// A placement with everything that it comes from, for each unit of the model.
pub(crate) fn told(cluster: &Cluster<'_>, facts: &Facts) -> Vec<Why> {
    let orders::Outcome { mut placing, down, .. } = orders::place(cluster, facts, true);
    let story = placing.story.take().unwrap_or_default();
    let (mut all, health) = (Vec::new(), cluster.node_health());
    for (unit, (piece, told)) in cluster.pieces.iter().zip(story).enumerate() {
        let mut lines = own_lines(cluster, facts, unit);
        cluster.health_scores(unit, &health).for_each(|(node, score)| lines[node].push(line(score, Reason::Health)));
        for (node, score, because) in told {
            let reason = match because {
                Because::Follows(at) => Reason::Follows(id(cluster, at)),
                Because::Followed(at) => Reason::Followed(id(cluster, at)),
                Because::Room => Reason::Room,
                Because::Beside(first) => Reason::Beside(cluster.model.units[first].id().text.clone()),
            };
            lines[node].push(line(score, reason));
        }
        let scores = placing.scores(unit).iter().map(|score| Score::new(i64::from(*score)));
        let nodes = cluster.nodes.iter().zip(scores).zip(lines);
        let held = down[piece.members.clone()].iter().map(|down| {
            Some(match (*down)? {
                Down::Stopped => Held::Off,
                Down::Failed => Held::Failed,
                Down::Apart => Held::Apart,
                Down::Member => Held::Member,
                Down::After(first) => Held::After(cluster.model.units[first].id().text.clone()),
            })
        });
        all.push(Why {
            unit: cluster.model.units[unit].id().text.clone(),
            is_clone: piece.is_clone,
            nodes: nodes.map(|((name, score), lines)| (name.clone(), score, lines)).collect(),
            held: held.map(|held| if piece.has_ticket { held } else { Some(Held::Off) }).collect(),
        });
    }
    all
}

/// What counts before others are looked at, by node.
fn own_lines(cluster: &Cluster<'_>, facts: &Facts, unit: usize) -> Vec<Vec<Line>> {
    let mut lines: Vec<Vec<Line>> = vec![Vec::new(); cluster.nodes.len()];
    let piece = &cluster.pieces[unit];
    let parts = cluster.items[piece.item].parts.clone();
    // The first member has what is said of its group.
    for item in if parts.is_empty() { piece.item..piece.item + 1 } else { parts } {
        let found = |node: usize, score, at| lines[node].push(line(score, Reason::Location(id(cluster, at))));
        cluster.wishes(&cluster.items[item].locations, false, found);
    }
    for (node, lines) in lines.iter_mut().enumerate() {
        if cluster.model.properties.symmetric == Some(false) && lines.is_empty() {
            lines.push(line(-crate::score::arithmetic::INFINITY, Reason::NotNamed));
        }
        if facts.demoted.contains(&(unit, node)) {
            lines.push(Line { score: Score::NEVER, reason: Reason::Demoted });
        }
        let is_here = |member: usize| facts.now[member].iter().any(|(at, _)| *at == node);
        let sticky = piece.members.clone().filter(|member| is_here(*member)).map(|it| cluster.traits[it].sticky.max(0));
        let sticky = sticky.fold(0, crate::score::arithmetic::add);
        if sticky > 0 {
            lines.push(line(sticky, Reason::Stickiness));
        }
        if piece.members.clone().any(|member| facts.closed.contains(&(member, node))) {
            lines.push(line(-crate::score::arithmetic::INFINITY, Reason::Failures));
        }
        if !facts.up[node] {
            lines.push(line(-crate::score::arithmetic::INFINITY, Reason::Away));
        }
    }
    lines
}

fn line(score: i32, reason: Reason) -> Line {
    Line { score: Score::new(i64::from(score)), reason }
}

/// The name of a constraint.
fn id(cluster: &Cluster<'_>, at: usize) -> Name {
    cluster.model.constraints[at].id().clone()
}
