//! Tells the scoring engine where resources cannot run because of failures.

use super::facts::Groups;
use alloc::collections::BTreeMap;
use hearth_placement::{Present, Score};
use hearth_types::{FailureScope, NodeName, OnFail, OpAction, plain_name};

impl Groups<'_> {
    /// Covers the failures on a node, and the resources for which it has no carrier.
    pub(super) fn close_failed(&self, present: &mut Present<'_>) {
        let view = self.view;
        let place = |name: &NodeName| self.record.node_order.iter().position(|node| node == name);
        for (at, node) in self.record.node_order.iter().enumerate() {
            let unservable = self.record.nodes.get(node).into_iter().flat_map(|node| &node.unservable);
            unservable.for_each(|id| present.close(id.as_str(), at));
            // A group that is already assigned stays, and its address waits for the conflict to end.
            let elsewhere = view.foreign.keys().filter(|id| self.record.wants(id, node).is_none());
            elsewhere.for_each(|id| present.close(id.as_str(), at));
        }
        if self.record.failures.is_empty() {
            return;
        }
        let limits: BTreeMap<&str, i32> = self
            .model
            .primitives()
            .filter_map(|(unit, member)| {
                let limit = unit.meta_of(member, &self.model.defaults).threshold?.value();
                (limit > 0).then_some((&*member.id.text, limit))
            })
            .collect();
        for ((id, node, action), failure) in self.record.failures.iter() {
            let (name, is_right) = plain_name(id.as_str());
            let is_limit = |limit: &i32| u32::try_from(*limit).is_ok_and(|limit| failure.count >= limit);
            let scope = self.record.spec(id).map_or(FailureScope::Instance, |spec| spec.failure_scope(failure.code));
            let closes = match action {
                OpAction::Start => self.record.is_banned_by_start(&view.failing, id, node),
                // Where people want to look first it stays; what is ignored moves nothing.
                OpAction::Monitor if view.failing.on_fail(id) == OnFail::Ignore => false,
                OpAction::Monitor if view.failing.on_fail(id).waits_for_people() => false,
                OpAction::Monitor => scope != FailureScope::Instance || limits.get(name).is_some_and(is_limit),
                _ => false,
            };
            match place(node).filter(|_| closes) {
                Some(_) if scope == FailureScope::Cluster => {
                    (0..self.record.node_order.len()).for_each(|at| present.close(name, at));
                }
                Some(at) if is_right => present.set_promotion(name, at, Score::NEVER),
                Some(at) => present.close(name, at),
                None => {}
            }
        }
    }
}
