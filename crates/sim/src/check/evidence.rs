//! Checks that a node never starts a resource despite evidence that another node is running it, whatever a split
//! permits (R-MEM-6, R-MEM-7, R-TAKE-6).
//!
//! There are three kinds of evidence. The other node answers for the address, or its packets arrive but cannot be
//! authenticated, or the starting node has no open heartbeat path and so could not receive heartbeats anyway. The
//! checker uses what the hosts really run and the links really carry.

use super::{Checker, Observation, ViolationReporter};
use crate::act::Act;
use crate::layout::LinkKind;
use crate::site::Site;
use hearth_types::{NodeName, OpAction, OpOutcome, ResourceId, ResourceSpec, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

const NO_OPEN_PATH: &str = "has no open medium itself";
const UNAUTHENTICATED_PACKETS: &str = "gets packets of it that it cannot read";

/// Tracks which resources each node had before the latest act.
#[derive(Clone, Debug, Default)]
pub struct IgnoredEvidenceChecker {
    last_act_at: Timestamp,
    /// The time of the last successful start of each resource on each node.
    started_at_by_resource: BTreeMap<(usize, ResourceId), Timestamp>,
    /// The boot number and the resources of each node at the time when its heartbeat port was taken.
    active_at_port_loss: BTreeMap<usize, (u64, BTreeSet<ResourceId>)>,
    /// The resources that each node was really running at the latest act.
    running_at_last_act: Vec<BTreeSet<ResourceId>>,
    /// The resources that have died since their last start. Their node still owns them, and restarts them.
    crashed_resources: BTreeSet<(usize, ResourceId)>,
}

impl Checker for IgnoredEvidenceChecker {
    fn name(&self) -> &'static str {
        "shown"
    }

    fn observe(&mut self, site: &Site, observation: &Observation<'_>, reporter: &mut ViolationReporter<'_>) {
        match observation {
            Observation::Act(act) => {
                self.last_act_at = site.now;
                if let Act::OccupyPort(node, true) = act {
                    let (host, name) = (&site.hosts[*node], NodeName::new(site.name(*node)));
                    let state = host.controller.as_ref().and_then(|controller| controller.cluster_state());
                    let active =
                        state.into_iter().flat_map(|state| state.resources_active_on(&name)).cloned().collect();
                    self.active_at_port_loss.insert(*node, (host.boots, active));
                }
                if let Act::ResourceDies { node, resource } = act {
                    self.crashed_resources.insert((*node, ResourceId::from(resource.as_str())));
                }

                let has_died = |node: usize, id: &&ResourceId| {
                    site.hosts[node].is_kernel_running() && self.crashed_resources.contains(&(node, (*id).clone()))
                };
                let resources_of = |node: usize| {
                    let before =
                        self.running_at_last_act.get(node).into_iter().flatten().filter(|id| has_died(node, id));
                    site.hosts[node].kernel.running.keys().chain(before).cloned().collect()
                };
                self.running_at_last_act = (0..site.hosts.len()).map(resources_of).collect();
            }
            // Evidence that has existed for a whole lease must have been noticed. Two nodes that start the same
            // resource at once find out right afterwards.
            Observation::OpStarted { node, action: OpAction::Start, spec }
                if site.now.since(self.last_act_at) > site.layout.timing.lease() =>
            {
                self.check_start(site, *node, spec, reporter);
            }
            Observation::OpEnded { node, op, outcome: OpOutcome::Ok } if op.action == OpAction::Start => {
                self.started_at_by_resource.insert((*node, op.spec.id.clone()), site.now);
                self.crashed_resources.remove(&(*node, op.spec.id.clone()));
            }
            Observation::OpEnded { node, op, outcome }
                if op.action == OpAction::Monitor && **outcome != OpOutcome::Ok =>
            {
                self.expect_restart(site, *node, &op.spec.id);
            }
            _ => {}
        }
    }
}

impl IgnoredEvidenceChecker {
    /// Records that a failed resource will be restarted, together with the running members that follow it in its group.
    fn expect_restart(&mut self, site: &Site, node: usize, failed: &ResourceId) {
        let host = &site.hosts[node];
        let groups = site.layout.variants[host.variant].iter();
        let dependents = groups.flat_map(|group| group.resources.iter().skip_while(|spec| spec.id != *failed));
        for id in dependents.map(|spec| &spec.id).filter(|id| host.kernel.is_running(id)) {
            self.crashed_resources.insert((node, id.clone()));
            self.running_at_last_act[node].insert(id.clone());
        }
    }

    fn check_start(&self, site: &Site, node: usize, spec: &ResourceSpec, reporter: &mut ViolationReporter<'_>) {
        // A node that is cut off, or cannot authenticate its peer, takes nothing over. It still keeps, restarts and
        // repairs its own resources (R-PAIR-1).
        let held = self.active_at_port_loss.get(&node);
        let was_held = held.is_some_and(|(boot, active)| *boot == site.hosts[node].boots && active.contains(&spec.id));
        // Adding an address again after a failed monitor is not a takeover if the address has answered here all along.
        if spec.address().is_some() && site.hosts[node].answers_until(&spec.id) > site.now {
            return;
        }
        let was_running = self.running_at_last_act.get(node).is_some_and(|running| running.contains(&spec.id));

        for other in site.nodes().filter(|other| *other != node) {
            let host = &site.hosts[other];
            let started_at = self.started_at_by_resource.get(&(other, spec.id.clone()));
            let is_recent = started_at.is_some_and(|at| site.now.since(*at) < site.layout.timing.lease());
            let serves = spec.address().is_none() || host.answers_until(&spec.id) > site.now;
            let is_running = host.is_responsive() && host.kernel.is_running(&spec.id) && serves && !is_recent;
            let is_excused =
                site.excuses.was_started_by_hand(&spec.id) || site.excuses.is_falsely_fenced(node, other, &spec.id);
            if !is_running || site.is_stateless(&spec.id) || is_excused {
                continue;
            }
            let Some(evidence) = find_evidence(site, node, other, spec) else { continue };
            let is_restart =
                (was_held && evidence == NO_OPEN_PATH) || (was_running && evidence == UNAUTHENTICATED_PACKETS);
            if !is_restart {
                let (name, other) = (site.name(node), site.name(other));
                reporter.report(format!("{name} starts {} while {other} runs it, and {evidence}", spec.id));
            }
        }
    }
}

/// Describes the evidence that `node` has that `other` may be alive and running the resource, if there is any.
fn find_evidence(site: &Site, node: usize, other: usize, spec: &ResourceSpec) -> Option<&'static str> {
    let (local, peer) = (&site.hosts[node], &site.hosts[other]);
    let networks = || (0..site.layout.links.len()).filter(|link| site.layout.links[*link] == LinkKind::Network);
    let is_lossless = |link: usize| {
        site.reaches(node, other, link) && site.reaches(other, node, link) && site.network.quality[link].loss == 0
    };

    if local.port_taken && networks().count() == site.layout.links.len() {
        return Some(NO_OPEN_PATH);
    }
    // Packets that do not claim to come from a listed node may belong to any cluster on the network.
    let is_unreadable =
        local.uses_wrong_key != peer.uses_wrong_key && local.node_list.contains(&site.layout.names[other]);
    if is_unreadable && networks().any(|link| is_lossless(link) && site.carries_heartbeats(other, node, link)) {
        return Some(UNAUTHENTICATED_PACKETS);
    }
    (spec.address().is_some() && is_lossless(0)).then_some("sees it answer for that")
}
