//! Detects cycles of order constraints and of mandatory colocations, which can never be satisfied.

use crate::report::DiagnosticCollector;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use alloc::{format, vec};
use hearth_model::{Action, Constraint, Model, Name, Score};

/// A directed graph. For each vertex, it lists the successors with the index of the constraint that creates the edge.
/// The index is `None` for an edge between members of a group.
type AdjacencyList = Vec<Vec<(usize, Option<usize>)>>;

/// Reports the first cycle among the order constraints, and the first cycle among the mandatory colocations.
pub(super) fn report_cycles(model: &Model, report: &mut DiagnosticCollector) {
    let kinds = [("orders", "wait for each other"), ("colocations", "follow each other")];
    let (by_member, by_unit) = (build_graphs(model, true), build_graphs(model, false));
    for (((kind, verb), by_member), by_unit) in kinds.into_iter().zip(by_member).zip(by_unit) {
        let Some(unit_cycle) = find_cycle(&by_unit) else { continue };
        let (cycle, problem, help) = match find_cycle(&by_member) {
            Some(circle) => (circle, verb, "remove one of them to break the cycle"),
            None => (
                unit_cycle,
                "put a resource between the members of a group, which Hearth does not support",
                "move that resource into the group, or replace the group with order and colocation constraints",
            ),
        };

        let constraint_id = |index: &usize| model.constraints[*index].id();
        let Some(last) = cycle.iter().map(constraint_id).max_by_key(|name| name.range.start) else { continue };
        let shown: Vec<&str> = cycle.iter().take(6).map(|index| constraint_id(index).text.as_str()).collect();
        let ellipsis = if cycle.len() > shown.len() { " ..." } else { "" };
        report.unsupported(
            "circle",
            &last.range,
            format!("these {kind} {problem}: {}{ellipsis}", shown.join(", ")),
            help,
        );
    }
}

/// Builds the graph of order constraints and the graph of colocations. A vertex is a primitive if `by_member` is true,
/// and otherwise a whole placement unit (standalone primitive, group or clone).
fn build_graphs(model: &Model, by_member: bool) -> [AdjacencyList; 2] {
    // `vertices` maps each resource name to the index of its placement unit, its first vertex and its last vertex.
    let (mut vertices, mut orders) = (BTreeMap::new(), AdjacencyList::new());
    for (unit_index, unit) in model.units.iter().enumerate() {
        let first = orders.len();
        let last = if by_member { first + unit.members.len() - 1 } else { first };
        orders.extend((first..last).map(|vertex| vec![(vertex + 1, None)]));
        orders.push(Vec::new());

        vertices.extend(unit.names().map(|name| (name.text.as_str(), (unit_index, first, last))));
        vertices.extend(
            unit.members
                .iter()
                .zip(first..=last)
                .map(|(member, vertex)| (&*member.id.text, (unit_index, vertex, vertex))),
        );
    }

    let mut colocations = orders.clone();
    let link =
        |graph: &mut AdjacencyList, (from_unit, _, from): (usize, usize, usize), (to_unit, to, _), constraint| {
            if from_unit != to_unit {
                graph[from].push((to, Some(constraint)));
            }
        };

    let resolve = |name: &Name| vertices.get(&*name.text).copied();
    for (index, constraint) in model.constraints.iter().enumerate() {
        match constraint {
            // Only starts are linked. A promotion is a separate action, so it is valid to start a clone, then another
            // resource, and then to promote the clone.
            Constraint::Order(order) => order.for_each_pair(
                |name, action| resolve(name).filter(|_| action == Action::Start),
                |first, then, _| link(&mut orders, first, then, index),
            ),
            Constraint::Colocation(colocation) if colocation.score == Score::MUST => colocation.for_each_pair(
                |name, role| Some((resolve(name)?, role)),
                |(dependent, dependent_role), (primary, primary_role)| {
                    if dependent_role == primary_role {
                        link(&mut colocations, primary, dependent, index);
                    }
                },
            ),
            _ => {}
        }
    }
    [orders, colocations]
}

/// Finds a cycle by depth-first search, and returns the indexes of its constraints in the order of the cycle.
fn find_cycle(graph: &AdjacencyList) -> Option<Vec<usize>> {
    #[derive(Clone, Copy, PartialEq)]
    enum VisitState {
        Unvisited,
        OnPath,
        Done,
    }

    let mut states = vec![VisitState::Unvisited; graph.len()];
    for start in 0..graph.len() {
        if states[start] != VisitState::Unvisited {
            continue;
        }

        // Each entry holds a vertex, the index of its next edge, and the constraint that led to the vertex.
        let mut path = vec![(start, 0, None)];
        states[start] = VisitState::OnPath;
        while let Some((vertex, next_edge, _)) = path.last_mut() {
            let Some((to, constraint)) = graph[*vertex].get(*next_edge).copied() else {
                states[*vertex] = VisitState::Done;
                path.pop();
                continue;
            };
            *next_edge += 1;
            match states[to] {
                VisitState::Done => {}
                VisitState::Unvisited => {
                    states[to] = VisitState::OnPath;
                    path.push((to, 0, constraint));
                }
                VisitState::OnPath => {
                    let cycle_start = path.iter().position(|(vertex, ..)| *vertex == to)?;
                    let mut cycle: Vec<usize> =
                        path[cycle_start + 1..].iter().filter_map(|(_, _, constraint)| *constraint).collect();
                    cycle.extend(constraint);
                    cycle.dedup();
                    return Some(cycle);
                }
            }
        }
    }
    None
}
