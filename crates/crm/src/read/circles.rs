//! Circles of orders and of infinite colocations: whoever is in one can never be right.

use crate::report::Report;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec;
use alloc::vec::Vec;
use hearth_model::Score;
use hearth_model::{Action, Constraint, Model, Name};

/// For each vertex, its successors with the index of the constraint; `None` links the members of a group.
type Edges = Vec<Vec<(usize, Option<usize>)>>;

/// Reports the first cycle of orders and the first of colocations.
pub(super) fn complain(model: &Model, report: &mut Report) {
    let kinds = [("orders", "wait for each other"), ("colocations", "follow each other")];
    let (by_member, by_unit) = (edges(model, true), edges(model, false));
    for (((kind, verb), by_member), by_unit) in kinds.into_iter().zip(by_member).zip(by_unit) {
        let Some(among_units) = circle(&by_unit) else { continue };
        let (circle, what, help) = match circle(&by_member) {
            Some(circle) => (circle, verb, "remove one of them to break the cycle"),
            None => (
                among_units,
                "put a resource between the members of a group, which Hearth does not support",
                "move that resource into the group, or replace the group with order and colocation constraints",
            ),
        };
        let name = |at: &usize| model.constraints[*at].id();
        let Some(last) = circle.iter().map(name).max_by_key(|name| name.at.start) else { continue };
        let shown: Vec<&str> = circle.iter().take(6).map(|at| name(at).text.as_str()).collect();
        let more = if circle.len() > shown.len() { " ..." } else { "" };
        report.unsupported("circle", &last.at, format!("these {kind} {what}: {}{more}", shown.join(", ")), help);
    }
}

/// Returns the edges of orders and of colocations. A vertex is a primitive if `by_member` is true, and otherwise a unit.
fn edges(model: &Model, by_member: bool) -> [Edges; 2] {
    // For each name: its unit, its first vertex and its last vertex.
    let (mut spans, mut orders) = (BTreeMap::new(), Edges::new());
    for (at, unit) in model.units.iter().enumerate() {
        let first = orders.len();
        let last = if by_member { first + unit.members.len() - 1 } else { first };
        orders.extend((first..last).map(|vertex| vec![(vertex + 1, None)]).chain([Vec::new()]));
        spans.extend(unit.names().map(|name| (name.text.as_str(), (at, first, last))));
        spans.extend(unit.members.iter().zip(first..=last).map(|(it, vertex)| (&*it.id.text, (at, vertex, vertex))));
    }
    let mut colocations = orders.clone();
    let link = |edges: &mut Edges, from: &Name, to: &Name, constraint: usize| {
        if let (Some((unit, _, from)), Some((other, to, _))) = (spans.get(&*from.text), spans.get(&*to.text))
            && unit != other
        {
            edges[*from].push((*to, Some(constraint)));
        }
    };
    for (at, constraint) in model.constraints.iter().enumerate() {
        match constraint {
            Constraint::Order(order) => order.pairs(|pair| {
                // Starts and promotions of one are two things: a clone starts, something else runs, then it is promoted.
                if (pair.action, pair.then_action) == (Action::Start, Action::Start) {
                    link(&mut orders, pair.first, pair.then, at);
                }
            }),
            Constraint::Together(together) if together.score == Score::MUST => together.pairs(|pair| {
                if pair.follower_role == pair.leader_role {
                    link(&mut colocations, pair.leader, pair.follower, at);
                }
            }),
            _ => {}
        }
    }
    [orders, colocations]
}

/// Constraints of a circle, in its order.
fn circle(edges: &Edges) -> Option<Vec<usize>> {
    #[derive(Clone, Copy, PartialEq)]
    enum Seen {
        No,
        OnPath,
        Done,
    }
    let mut seen = vec![Seen::No; edges.len()];
    for start in 0..edges.len() {
        if seen[start] != Seen::No {
            continue;
        }
        // Unit, next edge, constraint that led here.
        let mut path = vec![(start, 0, None)];
        seen[start] = Seen::OnPath;
        while let Some((unit, next, _)) = path.last_mut() {
            let Some((to, constraint)) = edges[*unit].get(*next).copied() else {
                seen[*unit] = Seen::Done;
                path.pop();
                continue;
            };
            *next += 1;
            match seen[to] {
                Seen::Done => {}
                Seen::No => {
                    seen[to] = Seen::OnPath;
                    path.push((to, 0, constraint));
                }
                Seen::OnPath => {
                    let from = path.iter().position(|(unit, ..)| *unit == to)?;
                    let mut found: Vec<usize> =
                        path[from + 1..].iter().filter_map(|(_, _, constraint)| *constraint).collect();
                    found.extend(constraint);
                    found.dedup();
                    return Some(found);
                }
            }
        }
    }
    None
}
