//! Checks that a node on which a stop has failed is fenced, provided that its power switch works and another node could
//! take over (R-TAKE-8). The checker uses what is really running, and applies only while there is no other fault.

use super::{Checker, Observation, ViolationReporter};
use crate::act::{Act, SwitchMode};
use crate::disk::DiskMode;
use crate::layout::ms;
use crate::site::Site;
use hearth_types::{OpAction, OpOutcome, ResourceId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The time from the failed stop to the fence command: a deadtime, and possibly the election of another DC before it.
const FENCE_REQUEST_TIMEOUT: Duration = ms(4000);
/// The number of times that one node may be fenced before the loop limit applies.
const FENCES_MAX: u32 = 3;

/// Tracks the failed stops, each with its incarnation and the time since which there has been no other fault.
#[derive(Clone, Debug, Default)]
pub struct FailedStopChecker {
    stuck_resources: BTreeMap<(usize, ResourceId), (u64, Timestamp)>,
    /// The resources of any kind whose last stop has failed, each with its node and incarnation.
    failed_stops: BTreeMap<(usize, ResourceId), u64>,
    fence_counts: BTreeMap<usize, u32>,
    /// The nodes that have a duplicate on the network. The cluster ignores both hosts.
    duplicated_nodes: BTreeSet<usize>,
}

impl Checker for FailedStopChecker {
    fn name(&self) -> &'static str {
        "unstopped"
    }

    fn observe(&mut self, site: &Site, observation: &Observation<'_>, reporter: &mut ViolationReporter<'_>) {
        if let Observation::Act(Act::Duplicate(node, exists)) = observation {
            _ = if *exists { self.duplicated_nodes.insert(*node) } else { self.duplicated_nodes.remove(node) };
        }
        if let Observation::OpEnded { node, op, outcome } = observation
            && op.action == OpAction::Stop
        {
            let key = (*node, op.spec.id.clone());
            match outcome {
                OpOutcome::Failed { .. } | OpOutcome::TimedOut { .. } => {
                    _ = self.failed_stops.insert(key, op.incarnation)
                }
                _ => _ = self.failed_stops.remove(&key),
            }
        }

        match observation {
            // An operator who clears a failure has checked the resource, and a node that is shutting down cleanly is
            // not fenced.
            Observation::Act(Act::Clear(_) | Act::Release(..) | Act::Stop(_) | Act::Reload(..)) => {
                self.stuck_resources.clear()
            }
            Observation::Act(_) => self.stuck_resources.values_mut().for_each(|(_, since)| *since = site.now),
            Observation::FenceRequested { target, .. } => {
                *self.fence_counts.entry(*target).or_default() += 1;
                self.stuck_resources.retain(|(node, _), _| node != target);
                self.failed_stops.retain(|(node, _), _| node != target);
            }
            Observation::OpEnded { node, op, outcome }
                if op.action == OpAction::Stop && op.spec.address().is_none() =>
            {
                let failed = matches!(outcome, OpOutcome::Failed { .. } | OpOutcome::TimedOut { .. });
                let key = (*node, op.spec.id.clone());
                if !failed {
                    self.stuck_resources.remove(&key);
                } else if site.layout.stonith
                    && op.incarnation == site.hosts[*node].incarnation
                    && !site.is_shutting_down(*node)
                {
                    self.stuck_resources.entry(key).or_insert((op.incarnation, site.now));
                }
            }
            Observation::Outputs { .. } if !self.stuck_resources.is_empty() => {
                self.check_fencing_deadline(site, reporter)
            }
            _ => {}
        }
    }

    fn observes_inputs(&self) -> bool {
        true
    }
}

impl FailedStopChecker {
    fn check_fencing_deadline(&mut self, site: &Site, reporter: &mut ViolationReporter<'_>) {
        self.stuck_resources.retain(|(node, resource), (incarnation, _)| {
            let host = &site.hosts[*node];
            host.incarnation == *incarnation && host.kernel.is_running(resource) && !site.is_shutting_down(*node)
        });
        self.failed_stops.retain(|(node, _), incarnation| site.hosts[*node].incarnation == *incarnation);

        let nodes: BTreeSet<usize> =
            self.stuck_resources.keys().chain(self.failed_stops.keys()).map(|(node, _)| *node).collect();
        // If stops have failed on two nodes, neither is fenced.
        let is_only_node = nodes.len() == 1;
        let must_fence = is_only_node
            && self.duplicated_nodes.is_empty()
            && site.cleared_at.is_none()
            && nodes.iter().all(|node| can_be_fenced(site, *node));

        for ((node, resource), (_, since)) in &mut self.stuck_resources {
            let is_below_limit = self.fence_counts.get(node).is_none_or(|fences| *fences < FENCES_MAX);
            if !must_fence || !is_below_limit || !is_configured_everywhere(site, resource) {
                *since = site.now;
            } else if site.now.since(*since) > FENCE_REQUEST_TIMEOUT {
                let name = site.name(*node);
                reporter.report(format!("{resource} does not stop on {name}, and that node is not fenced"));
                *since = site.now;
            }
        }
    }
}

fn is_configured_everywhere(site: &Site, resource: &ResourceId) -> bool {
    let is_configured_on = |node: usize| {
        let mut groups = site.layout.variants[site.hosts[node].variant].iter();
        groups.any(|group| group.resources.iter().any(|spec| spec.id == *resource))
    };
    site.nodes().all(is_configured_on) && !site.excuses.may_be_misreported(resource)
}

/// Returns true if all nodes are healthy, connected and in one epoch, and a node that is neither a witness nor in
/// standby could take over from `stuck`.
fn can_be_fenced(site: &Site, stuck: usize) -> bool {
    let others = || site.nodes().filter(|node| *node != stuck);
    let has_backup = others().any(|node| site.layout.witness != Some(node) && !site.is_in_standby(stuck, node));
    let epoch = |node: usize| site.hosts[node].announced.as_ref().and_then(|announced| announced.epoch.as_ref());
    let is_member = |node: usize| site.hosts[node].announced.as_ref().is_some_and(|announced| announced.is_member);

    let is_healthy = |node: usize| {
        let host = &site.hosts[node];
        let has_good_hardware = host.carrier.iter().all(|carrier| *carrier) && host.disk.mode == DiskMode::Fast;
        let is_operational = host.switch == SwitchMode::Works
            && host.pending_resets == 0
            && !site.is_outdated(node)
            && !site.is_shutting_down(node);
        host.is_responsive() && !host.disk.failed && has_good_hardware && is_operational && epoch(node).is_some()
    };

    let share_epoch = site.nodes().all(|node| is_healthy(node) && epoch(node) == epoch(stuck));
    let are_connected = || others().all(|node| site.can_communicate(node, stuck) && is_member(node));
    let has_fixed_node_list = site.final_node_list.is_none() && site.layout.changing_node.is_none();
    has_backup && share_epoch && are_connected() && !site.excuses.is_active() && has_fixed_node_list
}
