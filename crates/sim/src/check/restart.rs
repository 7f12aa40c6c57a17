//! Checks that a healthy node does not stop a resource only to start it again. Faults of other nodes are no reason for
//! a restart while a majority remains.

use super::{Checker, Observation, ViolationReporter};
use crate::act::{Act, FeatureAct, ProgramMode};
use crate::disk_state::PathMode;
use crate::layout::{SERVICE_LINK, ms};
use crate::network::LinkQuality;
use crate::site::Site;
use hearth_controller::ClusterState;
use hearth_types::{GroupId, GroupSpec, OpAction, ResourceId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The time after a disturbance during which a resource stop is still attributed to that disturbance. It covers one
/// recurring monitor, one lease, and the stops of the dependent resources.
const DISTURBANCE_GRACE_PERIOD: Duration = ms(3000);
/// The time for which the local daemon or the majority may be missing. It is a third of a lease, which is enough to
/// replace a daemon.
const TOLERATED_LEASE_GAP: Duration = ms(130);
/// The interval between two samples.
const SAMPLE_INTERVAL: Duration = ms(20);

/// Tracks disturbances, and the stops that none of them explains.
#[derive(Clone, Debug, Default)]
pub struct NeedlessRestartChecker {
    next_sample_at: Timestamp,
    /// When each node was last disturbed.
    disturbed_at: BTreeMap<usize, Timestamp>,
    /// When each group last had a reason to leave each node.
    displaced_at: BTreeMap<(usize, GroupId), Timestamp>,
    /// Since when each node has lacked its daemon, or a majority of healthy voters.
    unrenewed_since: BTreeMap<usize, Timestamp>,
    /// The groups that each node had in its cluster state when it was last sampled.
    groups: BTreeMap<usize, Vec<GroupSpec>>,
    /// Nodes that have a duplicate on the network.
    duplicated_nodes: BTreeSet<usize>,
    /// The unexplained stops, each with its node, group and time.
    unexplained_stops: BTreeMap<ResourceId, (usize, GroupId, Timestamp)>,
}

impl Checker for NeedlessRestartChecker {
    fn name(&self) -> &'static str {
        "needless restart"
    }

    fn observe(&mut self, site: &Site, observation: &Observation<'_>, reporter: &mut ViolationReporter<'_>) {
        match observation {
            Observation::Act(act) => {
                if let Act::Duplicate(node, exists) = act {
                    let _ =
                        if *exists { self.duplicated_nodes.insert(*node) } else { self.duplicated_nodes.remove(node) };
                }
                if let Act::Stop(node)
                | Act::NodeRemove(_, node)
                | Act::Feature(_, FeatureAct::NodeStandby(node, true)) = act
                {
                    self.disturbed_at.insert(*node, site.now);
                }
                if let Act::Feature(_, FeatureAct::Move(group, _)) = act {
                    self.displaced_at.extend(site.nodes().map(|node| ((node, group.as_str().into()), site.now)));
                }
                // An earlier move takes effect when its target returns to service.
                if let Act::Feature(_, FeatureAct::NodeStandby(target, false)) = act {
                    for node in site.nodes() {
                        let groups = groups_moved_to(site, node, *target);
                        self.displaced_at.extend(groups.map(|group| ((node, group.clone()), site.now)));
                    }
                }
                if is_intervention(act) {
                    self.disturbed_at.extend(site.nodes().map(|node| (node, site.now)));
                }
                self.sample_disturbances(site);
                // An act is observed before it takes effect, and a frozen node has no deadline at which the checker
                // could notice it later.
                if let Act::Freeze(node) | Act::Pause(node) = act {
                    self.unrenewed_since.entry(*node).or_insert(site.now);
                }
            }
            // A new daemon gets the disk lock only after deadtime. If its peer is absent, its lease ends before that.
            Observation::Event { node, event } if event.name == "started" && site.layout.tiebreaker_disk => {
                let is_alone = site.nodes().any(|peer| peer != *node && !site.hosts[peer].is_responsive());
                self.disturbed_at.extend(is_alone.then_some((*node, site.now)));
            }
            Observation::Deadline { .. } if site.now >= self.next_sample_at => self.sample_disturbances(site),
            Observation::OpStarted { node, action: OpAction::Stop, spec }
                if site.hosts[*node].kernel.is_running(&spec.id) =>
            {
                self.sample_disturbances(site);
                let state = cluster_state_of(site, *node).filter(|state| state.overrides.disabled_by(spec).is_none());
                let Some((group, _)) = state.and_then(|state| state.model.resource(&spec.id)) else { return };
                let is_undisturbed = self
                    .last_reason_at(*node, &group.id)
                    .is_none_or(|at| site.now.since(at) > DISTURBANCE_GRACE_PERIOD);
                if is_undisturbed && has_no_failure_or_failback(site, *node, group) {
                    self.unexplained_stops.insert(spec.id.clone(), (*node, group.id.clone(), site.now));
                }
            }
            Observation::OpStarted { node, action: OpAction::Start, spec } => {
                let Some((_, group, at)) =
                    self.unexplained_stops.remove(&spec.id).filter(|(stopped_on, ..)| stopped_on == node)
                else {
                    return;
                };
                if self.last_reason_at(*node, &group).is_none_or(|reason_at| reason_at < at) {
                    let (name, id) = (site.name(*node), &spec.id);
                    reporter.report(format!("{name} was healthy, but stopped {id} at {at} and starts it again"));
                }
            }
            _ => {}
        }
    }

    fn observes_inputs(&self) -> bool {
        true
    }
}

impl NeedlessRestartChecker {
    /// Returns the last time at which something could explain a stop of `group` on `node`.
    fn last_reason_at(&self, node: usize, group: &GroupId) -> Option<Timestamp> {
        self.disturbed_at.get(&node).max(self.displaced_at.get(&(node, group.clone()))).copied()
    }

    fn sample_disturbances(&mut self, site: &Site) {
        self.next_sample_at = site.now + SAMPLE_INTERVAL;
        let excuses = &site.excuses;
        let is_unsettled =
            !self.duplicated_nodes.is_empty() || excuses.allows_two_addresses || excuses.has_false_fence();

        for node in site.nodes() {
            let groups = cluster_state_of(site, node).into_iter().flat_map(|state| &state.model.groups);
            let known = self.groups.entry(node).or_default();
            for group in groups.clone().filter(|group| !known.contains(group) || has_reason_to_leave(site, node, group))
            {
                self.displaced_at.insert((node, group.id.clone()), site.now);
            }
            if !groups.clone().eq(known.iter()) {
                *known = groups.cloned().collect();
            }

            let needs_no_peer = site.is_pair() && !has_dropped_tiebreaker(site, node);
            let is_renewed = site.hosts[node].is_responsive() && (needs_no_peer || has_majority(site, node));
            // A gap is also measured when it ends, because nothing is sampled while all nodes are frozen.
            let since = match is_renewed {
                true => self.unrenewed_since.remove(&node).filter(|_| !is_sole_voter(site, node)),
                false => Some(*self.unrenewed_since.entry(node).or_insert(site.now)),
            };
            let has_expired = since.is_some_and(|since| site.now.since(since) > TOLERATED_LEASE_GAP);
            if is_unsettled || has_expired || !is_healthy(site, node) {
                self.disturbed_at.insert(node, site.now);
            }
        }
    }
}

/// Returns true for the commands that can stop any group, and for faults of resources and of saved state.
fn is_intervention(act: &Act) -> bool {
    matches!(
        act,
        Act::Standby(_)
            | Act::Takeover(_)
            | Act::Failback(_)
            | Act::Fence(..)
            | Act::ConfirmOff(..)
            | Act::ResourceDies { .. }
            | Act::StartByHand { .. }
            | Act::LoseState(_)
            | Act::Restore(_)
            | Act::Feature(_, FeatureAct::StopAll)
    )
}

/// Returns true if the node has power, a working disk, and a daemon that supports the wire version in use.
fn is_operational(site: &Site, node: usize) -> bool {
    let host = &site.hosts[node];
    host.is_kernel_running() && host.disk.is_healthy(site.now) && !site.is_outdated(node)
}

fn is_healthy(site: &Site, node: usize) -> bool {
    let host = &site.hosts[node];
    let has_good_agents = host.agents.failure_permille == 0 && host.agents.faults.is_empty();
    let is_good = |link: &usize| site.network.quality[*link] == LinkQuality::GOOD;
    let reaches_ping_nodes = host.pingable && (is_good(&SERVICE_LINK) || !site.layout.has_ping_nodes());
    let has_good_paths = reaches_ping_nodes && host.slot.path == PathMode::Works && host.forwards(SERVICE_LINK);
    let has_good_link =
        |from, to| (0..site.layout.links.len()).filter(is_good).any(|link| site.carries_heartbeats(from, to, link));
    // In a split, this node may be on the side that must give way.
    let mut peers = site.nodes().filter(|peer| *peer != node && site.hosts[*peer].is_responsive());
    let is_isolated = peers.clone().next().is_none() && site.may_count_as_isolated(node);
    let is_connected = !is_isolated
        && peers.all(|peer| site.can_communicate(node, peer) && has_good_link(node, peer) && has_good_link(peer, node));
    is_operational(site, node) && !site.is_shutting_down(node) && has_good_agents && has_good_paths && is_connected
}

/// Returns true if a check or the provider of a group fails on a node, or a command is moving the group away.
fn has_reason_to_leave(site: &Site, node: usize, group: &GroupSpec) -> bool {
    let host = &site.hosts[node];
    let has_provider = || group.resources.iter().any(|spec| host.config.addressing.providers.contains_key(&spec.id));
    !site.passes_checks(node, &group.id)
        || (host.programs.provider != ProgramMode::Works && has_provider())
        // A slow disk can delay a move for longer than the grace period, so check for pending commands too.
        || site.is_moving_away(node, group)
}

/// Returns the groups that a move sends to `target`, according to the cluster state of `node`.
fn groups_moved_to(site: &Site, node: usize, target: usize) -> impl Iterator<Item = &GroupId> {
    let placements = cluster_state_of(site, node).into_iter().flat_map(|state| state.placements.iter());
    let name = &site.layout.names[target];
    placements.filter(move |(_, placement)| placement.to.as_ref() == Some(name)).map(|(group, _)| group)
}

fn cluster_state_of(site: &Site, node: usize) -> Option<&ClusterState> {
    site.hosts[node].controller.as_ref()?.cluster_state()
}

/// Returns true if the node is the only voter, and so has no lease that could expire.
pub(super) fn is_sole_voter(site: &Site, node: usize) -> bool {
    cluster_state_of(site, node).is_some_and(|state| state.voters.len() == 1)
}

/// Returns true if the node has removed its tiebreaker to list a third node, while its peer still relies on that tiebreaker.
fn has_dropped_tiebreaker(site: &Site, node: usize) -> bool {
    let lists_pair = |node: usize| site.hosts[node].node_list.len() == 2;
    (site.layout.tiebreaker || site.layout.tiebreaker_disk) && !lists_pair(node) && site.nodes().any(lists_pair)
}

fn has_majority(site: &Site, node: usize) -> bool {
    cluster_state_of(site, node).is_some_and(|state| {
        // A voter counts only under the identity that the epoch knows.
        let is_in_epoch =
            |voter: usize| site.hosts[voter].announced.as_ref().is_some_and(|announced| announced.epoch.is_some());
        let voters = state.voters.iter().filter_map(|voter| site.layout.node(voter.name.as_str()));
        let is_available =
            |voter: &usize| is_operational(site, *voter) && site.hosts[*voter].is_responsive() && is_in_epoch(*voter);
        // A node ignores the acknowledgements of a voter that its own ha.cf lacks.
        let voters = voters.filter(|voter| site.hosts[node].node_list.contains(&site.layout.names[*voter]));
        voters.filter(is_available).count() * 2 > state.voters.len()
    })
}

/// Returns true if neither a failure nor a failback can be the reason to stop a member of `group` on `node`.
fn has_no_failure_or_failback(site: &Site, node: usize, group: &GroupSpec) -> bool {
    let has_failed = |id: &ResourceId| site.failed_agents.contains(id) || site.excuses.may_be_misreported(id);
    // The preferred node may fail again before the group has started there.
    let may_fail_back = site.layout.auto_failback && site.may_be_outranked(node, group);
    !may_fail_back && !group.resources.iter().any(|spec| has_failed(&spec.id))
}
