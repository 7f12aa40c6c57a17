//! Starts and stops the consecutive addresses of a group together.
//!
//! Addresses do not depend on each other. If each waited for the result of the previous one, a move would need a disk
//! write and a round trip to the DC for every address. The operations are still issued in the group's order, and an
//! address that cannot start holds back the members after it.

use alloc::vec::Vec;
use hearth_model::graph::Action;
use hearth_types::{OpAction, ResourceId, Timestamp};

use crate::evaluation::{GroupProgress, ResourceEvaluation};
use crate::local::LocalResource;
use crate::{Executor, ExecutorOutput};

impl Executor {
    /// Issues `action` for the addresses that wait only for the same action on a neighbouring address.
    pub(crate) fn extend_address_runs(
        &mut self,
        now: Timestamp,
        action: Action,
        evaluation: &mut ResourceEvaluation,
        out: &mut Vec<ExecutorOutput>,
    ) {
        let followers = |progress: &GroupProgress| {
            let (_, leader) = match action {
                Action::Start => progress.first_down.as_ref()?,
                Action::Stop => progress.last_stopping.as_ref()?,
            };
            let leader = self.resources.get(leader).filter(|leader| is_address_in_progress(leader, action))?;
            // This check of the rest of the group also holds for the followers.
            self.order_blocker(leader, action, evaluation).is_none().then(|| self.following_addresses(leader, action))
        };

        for run in evaluation.groups.values().filter_map(followers).collect::<Vec<_>>() {
            for id in run {
                evaluation.address_in_run = Some(id.clone());
                match action {
                    Action::Start => self.start_if_due(now, &id, evaluation, out),
                    Action::Stop => self.stop_if_due(now, &id, evaluation, out),
                }
                if !self.resources.get(&id).is_some_and(|resource| is_address_in_progress(resource, action)) {
                    break;
                }
            }
        }
        evaluation.address_in_run = None;
    }

    /// Returns the addresses that directly follow `leader` in the order of `action`.
    fn following_addresses(&self, leader: &LocalResource, action: Action) -> Vec<ResourceId> {
        let mut members: Vec<&LocalResource> = self.group_members(leader).filter(|member| member.in_model).collect();
        members.sort_by_key(|member| member.position);
        if action == Action::Stop {
            members.reverse();
        }
        let later = members.into_iter().skip_while(|member| member.position != leader.position).skip(1);
        // A restart also waits for indirect dependents, which the leader's check does not cover.
        let may_follow =
            |member: &&LocalResource| member.is_address() && (action == Action::Stop || !member.restarting);
        later.take_while(may_follow).map(|member| member.spec.id.clone()).collect()
    }
}

fn is_address_in_progress(resource: &LocalResource, action: Action) -> bool {
    let action = if action == Action::Start { OpAction::Start } else { OpAction::Stop };
    resource.is_address() && resource.op.as_ref().is_some_and(|op| op.action == action && !op.cancelled)
}
