//! Propagates scores through colocations: a primary changes the scores of its dependents, and merges their preferences
//! into its own.

use super::{Allocation, Allocator, NextRole, ScoreSource};
use crate::score::arithmetic::{INFINITY, add_scores, scale_score};
use crate::score::indexed::{ColocationEdge, ItemKind};
use alloc::borrow::Cow;
use alloc::vec;
use alloc::vec::Vec;
use hearth_model::Role;

/// The marker score for a node whose positive score would become negative because of a dependent. The node stays
/// excluded while further scores are merged.
const SUPPRESSED_SCORE: i32 = -100 * INFINITY;

/// The options for merging the scores of colocated resources.
#[derive(Clone, Copy)]
pub(super) struct MergeOptions {
    /// True if an item is skipped, along with its own dependents, when its scores would leave no node allowed.
    pub(super) is_optional: bool,
    /// True if negative scores may not ban a node that has a score of zero or more.
    pub(super) only_positive: bool,
    /// True to merge the scores of primaries instead of those of dependents.
    pub(super) toward_primaries: bool,
    /// True if an unmanaged dependent gives its current node an infinite score. This is false when the scores of a
    /// whole clone are merged, because those scores also choose the promoted instance.
    pub(super) pins_unmanaged: bool,
}

/// The chain of colocations that has led to an item.
#[derive(Clone, Copy)]
struct MergePath {
    /// The first constraint of the chain.
    constraint: Option<usize>,
    /// True if the chain binds its two ends. It does not if a colocation is optional, or if two are negative: resources that
    /// avoid the same third one need not run together.
    is_mandatory: bool,
}

/// A step of the depth-first traversal that merges scores.
enum MergeStep {
    /// Visits an item. The fields are the item, the factor for its scores, whether it may be skipped, and the
    /// path to it.
    Enter(usize, f32, bool, MergePath),
    /// Continues with the colocations of a group whose members have been visited.
    AfterGroup(usize, f32, MergePath),
    /// Leaves an item after everything that it leads to has been visited. The flag is true if its own scores were
    /// merged.
    Leave(usize, bool),
}

impl Allocator<'_> {
    /// Applies a colocation to its dependent. A mandatory colocation bans nodes, and an optional one applies unless it
    /// would leave no node allowed.
    pub(super) fn apply_colocation(&mut self, item: usize, index: usize) {
        let edge = self.edge(index);
        let is_traced = self.trace.is_some();
        let is_soft = edge.dependent_role == Some(Role::Promoted) || (-INFINITY < edge.weight && edge.weight < 0);
        let before = (is_traced || is_soft).then(|| self.score_row(item).to_vec());
        self.colocate_with_primary(item, &edge);

        let Some(before) = before else { return };
        if is_soft && !self.score_row(item).iter().any(|score| *score >= 0) {
            self.score_row_mut(item).copy_from_slice(&before);
        }
        if let (Some(constraint), true) = (edge.constraint, is_traced) {
            let after = self.score_row(item).to_vec();
            self.trace_changes(item, &after, &before, ScoreSource::Primary(constraint));
        }
    }

    /// Changes the node scores of a primitive according to the placement of its primary. If the primitive is already
    /// placed, changes its promotion priority instead.
    pub(super) fn colocate_with_primary(&mut self, item: usize, edge: &ColocationEdge) {
        let primary = self.item(edge.primary);
        match primary.kind {
            ItemKind::Primitive => {
                if self.states[edge.primary].is_placed {
                    self.colocate_with_allocation(item, self.states[edge.primary].allocation, edge);
                }
            }
            // A mandatory colocation with a group requires all of its members to run.
            ItemKind::Group if self.states[edge.primary].is_placed => {
                let children = primary.children.clone();
                let child = if edge.weight >= INFINITY { children.end - 1 } else { children.start };
                self.colocate_with_allocation(item, self.states[child].allocation, edge);
            }
            ItemKind::Group => {}
            ItemKind::Clone => self.colocate_with_clone(item, edge),
        }
    }

    /// Applies a colocation whose primary is a single primitive with this allocation.
    pub(super) fn colocate_with_allocation(&mut self, item: usize, primary: Allocation, edge: &ColocationEdge) {
        let (allocation, is_placed) = (self.states[item].allocation, self.states[item].is_placed);
        if is_placed {
            let is_promotable = self.indexed.units[self.item(item).unit].promotable;
            if let (Some(role), true) = (edge.dependent_role, is_promotable) {
                self.colocate_promotion(item, role, primary, edge);
            }
            return;
        }

        let fits =
            |role: Option<Role>, next: NextRole| role.is_none_or(|role| next.matches_role(role) == (edge.weight > 0));
        if !fits(edge.dependent_role, allocation.next_role) || !fits(edge.primary_role, primary.next_role) {
            return;
        }

        let (online, row) = (&self.facts.online, &mut self.score_rows[item * self.node_count..][..self.node_count]);
        let change = |node: usize, score: i32| match primary.node {
            // If the primary has no node, subtract the colocation's weight from the score of every node.
            None if edge.weight > 0 => add_scores(score, -edge.weight),
            Some(primary_node) if primary_node == node && edge.weight < INFINITY => add_scores(score, edge.weight),
            Some(primary_node) if primary_node != node && edge.weight >= INFINITY => -INFINITY,
            _ => score,
        };

        let is_strict = edge.weight.abs() >= INFINITY;
        let has_allowed_node = row.iter().enumerate().any(|(node, score)| online[node] && change(node, *score) >= 0);
        if is_strict || has_allowed_node {
            row.iter_mut().enumerate().for_each(|(node, score)| *score = change(node, *score));
        }
    }

    /// Adds the preferences of a primitive's dependents, each scaled by the weight of its colocation.
    pub(super) fn merge_dependent_scores(&mut self, item: usize, is_instance: bool, pins_unmanaged: bool) {
        let colocations = self.colocations(item).as_primary.clone();
        if colocations.is_empty() {
            return;
        }

        let mut row = self.score_row(item).to_vec();
        // If only one node is allowed, preferences cannot change the choice.
        if !is_instance && row.iter().filter(|score| **score >= 0).count() < 2 {
            return;
        }

        let options = MergeOptions { is_optional: true, only_positive: false, toward_primaries: false, pins_unmanaged };
        for index in colocations {
            let edge = self.edge(index);
            self.merge_colocated_scores(item, edge.dependent, &mut row, edge.factor(), options, edge.constraint);
        }
        self.score_row_mut(item).copy_from_slice(&row);
    }

    /// Adds to `row` the scores of an item and of everything that is transitively colocated with it. Each
    /// anti-colocation on the path inverts the sign. The trace attributes the changes to `receiver` and `constraint`.
    pub(super) fn merge_colocated_scores(
        &mut self,
        receiver: usize,
        item: usize,
        row: &mut [i32],
        factor: f32,
        options: MergeOptions,
        constraint: Option<usize>,
    ) {
        let via = MergePath { constraint, is_mandatory: factor.abs() >= 1.0 };
        let mut stack = vec![MergeStep::Enter(item, factor, options.is_optional, via)];
        let mut merged = vec![0; row.len()];
        while let Some(next) = stack.pop() {
            match next {
                MergeStep::Enter(item, factor, is_optional, via) => {
                    if self.states[item].is_visiting || self.merge_budget == 0 {
                        continue;
                    }
                    self.merge_budget -= 1;
                    self.states[item].is_visiting = true;

                    let entry = self.item(item);
                    if entry.kind == ItemKind::Group {
                        stack.push(MergeStep::Leave(item, false));
                        stack.push(MergeStep::AfterGroup(item, factor, via));
                        stack.push(MergeStep::Enter(entry.children.start, factor, is_optional, via));
                        continue;
                    }

                    // A resource that becomes unmanaged must not drive a clone instance from its node.
                    let repels_instance = factor < 0.0
                        && receiver >= self.indexed.items.len()
                        && self.current_node(receiver) == self.current_node(item);
                    let pin = (options.pins_unmanaged && via.is_mandatory).then_some(if repels_instance {
                        0
                    } else {
                        INFINITY
                    });
                    let has_allowed_node = add_scaled_scores(
                        row,
                        &self.propagated_scores(item, pin),
                        factor,
                        options.only_positive,
                        &mut merged,
                    );
                    if has_allowed_node || !is_optional {
                        if let (Some(constraint), Some(_)) = (via.constraint, &self.trace) {
                            let before = row.to_vec();
                            self.trace_changes(receiver, &merged, &before, ScoreSource::Dependent(constraint));
                        }
                        row.copy_from_slice(&merged);
                    }

                    stack.push(MergeStep::Leave(item, has_allowed_node || !is_optional));
                    if has_allowed_node {
                        self.push_neighbours(item, factor, options, via, &mut stack);
                    }
                }
                MergeStep::AfterGroup(group, factor, via) => {
                    if row.iter().any(|score| *score >= 0) {
                        let last = self.item(group).children.end - 1;
                        self.push_neighbours(
                            if options.toward_primaries { group } else { last },
                            factor,
                            options,
                            via,
                            &mut stack,
                        );
                    }
                }
                MergeStep::Leave(item, counted) => {
                    self.states[item].is_visiting = false;
                    if options.only_positive && counted {
                        row.iter_mut().filter(|score| **score == SUPPRESSED_SCORE).for_each(|score| *score = 1);
                    }
                }
            }
        }
    }

    /// Returns the scores that an item passes on through a colocation. An unmanaged primitive gives its current
    /// node the score `pin`, because it cannot move to follow its primary.
    fn propagated_scores(&self, item: usize, pin: Option<i32>) -> Cow<'_, [i32]> {
        let (entry, mut row) = (self.item(item), Cow::Borrowed(self.score_row(item)));
        let is_fixed = entry.kind == ItemKind::Primitive && self.indexed.unmanaged[entry.members.start];
        if let Some((node, pin)) = is_fixed.then(|| self.current_node(item)).flatten().zip(pin) {
            row.to_mut()[node] = pin;
        }
        row
    }

    /// Pushes the items that are colocated with an item onto the traversal stack.
    fn push_neighbours(
        &self,
        item: usize,
        factor: f32,
        options: MergeOptions,
        via: MergePath,
        stack: &mut Vec<MergeStep>,
    ) {
        let colocations = self.colocations(item);
        let edges = if options.toward_primaries { &colocations.as_dependent } else { &colocations.as_primary };
        for edge in edges.iter().rev().map(|index| self.edge(*index)) {
            let next = if options.toward_primaries { edge.primary } else { edge.dependent };
            let sign = if factor < 0.0 { -1.0 } else { 1.0 };
            let is_negated_twice = factor < 0.0 && edge.weight < 0;
            let is_mandatory = via.is_mandatory && edge.weight.abs() >= INFINITY && !is_negated_twice;
            let via = MergePath { constraint: via.constraint.or(edge.constraint), is_mandatory };
            stack.push(MergeStep::Enter(next, sign * edge.factor(), true, via));
        }
    }

    /// Bans a node for an item, and records the cause in the trace.
    pub(crate) fn ban_node(&mut self, item: usize, node: usize, source: ScoreSource) {
        self.score_row_mut(item)[node] = -INFINITY;
        let unit = self.item(item).unit;
        self.trace_change(unit, node, -INFINITY, source);
    }

    /// Records a change of a node's score in the trace, if tracing is enabled.
    pub(crate) fn trace_change(&mut self, unit: usize, node: usize, score: i32, source: ScoreSource) {
        if let Some(trace) = &mut self.trace {
            trace[unit].push((node, score, source));
        }
    }

    /// Records the differences between two rows of scores, if the item represents its unit.
    fn trace_changes(&mut self, item: usize, row: &[i32], before: &[i32], source: ScoreSource) {
        let unit = self.item(item).unit;
        if self.trace.is_none() || self.representative_item(unit) != item {
            return;
        }
        for (node, (new_score, old_score)) in row.iter().zip(before).enumerate().filter(|(_, (new, old))| new != old) {
            let change = if *new_score <= -INFINITY { -INFINITY } else { *new_score - old_score };
            self.trace_change(unit, node, change, source);
        }
    }
}

/// Writes `row` plus the scaled `other_scores` to `merged`. Returns false if no node would remain allowed.
fn add_scaled_scores(row: &[i32], other_scores: &[i32], factor: f32, only_positive: bool, merged: &mut [i32]) -> bool {
    let all = merged.iter_mut().zip(row).zip(other_scores);
    let mut best = -INFINITY;

    // Fast path for the full weight, which is the most common case. It matters with thousands of resources on a hundred
    // nodes.
    if factor == 1.0 && !only_positive {
        for ((merged, score), other_score) in all {
            *merged = add_scores(*score, *other_score);
            best = best.max(*merged);
        }
        return best >= 0;
    }

    for ((merged, score), other_score) in all {
        let sum = add_scores(*score, scale_score(*other_score, factor));
        *merged = match only_positive && sum < 0 {
            _ if *score == SUPPRESSED_SCORE || (factor < 0.0 && *other_score < 0) => *score,
            true if *score > 0 => SUPPRESSED_SCORE,
            // The node stays allowed, but the dependent cannot use it. If it counted, an instance that loses its promotion
            // score would make a dependent that runs nowhere level the scores of the others.
            true if *score == 0 => {
                *merged = 0;
                continue;
            }
            _ => sum,
        };
        best = best.max(*merged);
    }
    best >= 0
}
