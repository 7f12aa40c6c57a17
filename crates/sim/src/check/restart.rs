//! No needless restart: a node that is healthy, and that the cluster has no reason to disturb, does not stop a resource only
//! to start it again. Faults of other nodes are no reason while a majority remains.

use super::{Blame, Checker, Seen};
use crate::act::{Act, FeatureAct, ProgramMode};
use crate::layout::ms;
use crate::network::Quality;
use crate::shared::PathMode;
use crate::site::Site;
use hearth_controller::Record;
use hearth_types::{GroupId, GroupSpec, OpAction, ResourceId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long after its end a disturbance can still explain a stop: a recurring monitor, a lease, and the stops before it.
const AFTERMATH: Duration = ms(3000);
/// The local daemon or the majority may be missing this long, a third of a lease: enough to replace a daemon.
const BRIDGED: Duration = ms(130);
/// The interval between two samples.
const EVERY: Duration = ms(20);

/// Tracks disturbances, and the stops that none of them explains.
#[derive(Clone, Debug, Default)]
pub struct Restart {
    next_at: Timestamp,
    /// When each node was last disturbed.
    disturbed_at: BTreeMap<usize, Timestamp>,
    /// When each group last had a reason to leave each node.
    displaced_at: BTreeMap<(usize, GroupId), Timestamp>,
    /// Since when each node has lacked its daemon, or a majority of healthy voters.
    unrenewed_since: BTreeMap<usize, Timestamp>,
    /// Nodes that have a duplicate on the network.
    clones: BTreeSet<usize>,
    /// Unexplained stops: the node, the group and the time.
    stopped: BTreeMap<ResourceId, (usize, GroupId, Timestamp)>,
}

impl Checker for Restart {
    fn name(&self) -> &'static str {
        "needless restart"
    }

    fn see(&mut self, site: &Site, seen: &Seen<'_>, blame: &mut Blame<'_>) {
        match seen {
            Seen::Act(act) => {
                if let Act::Clone(node, there) = act {
                    let _ = if *there { self.clones.insert(*node) } else { self.clones.remove(node) };
                }
                if let Act::Stop(node) | Act::Feature(_, FeatureAct::NodeStandby(node, true)) = act {
                    self.disturbed_at.insert(*node, site.now);
                }
                if let Act::Feature(_, FeatureAct::Move(group, _)) = act {
                    self.displaced_at.extend(site.nodes().map(|node| ((node, group.as_str().into()), site.now)));
                }
                if is_intervention(act) {
                    self.disturbed_at.extend(site.nodes().map(|node| (node, site.now)));
                }
                self.sample(site);
                // An act is seen before it takes effect, and a frozen node has no deadline at which to notice it later.
                if let Act::Freeze(node) | Act::Pause(node) = act {
                    self.unrenewed_since.entry(*node).or_insert(site.now);
                }
            }
            // A new daemon gets the disk lock only after deadtime. If its peer is absent, its lease ends before that.
            Seen::Event { node, event } if event.name == "started" && site.layout.tiebreaker_disk => {
                let is_alone = site.nodes().any(|peer| peer != *node && !site.machines[peer].awake());
                self.disturbed_at.extend(is_alone.then_some((*node, site.now)));
            }
            Seen::Deadline { .. } if site.now >= self.next_at => self.sample(site),
            Seen::OpStarted { node, action: OpAction::Stop, spec } if site.machines[*node].kernel.runs(&spec.id) => {
                self.sample(site);
                let record = record_of(site, *node).filter(|record| record.overrides.disabled_by(spec).is_none());
                let Some((group, _)) = record.and_then(|it| it.model.resource(&spec.id)) else { return };
                let is_calm = self.last_reason_at(*node, &group.id).is_none_or(|at| site.now.since(at) > AFTERMATH);
                if is_calm && has_no_other_reason(site, *node, group) {
                    self.stopped.insert(spec.id.clone(), (*node, group.id.clone(), site.now));
                }
            }
            Seen::OpStarted { node, action: OpAction::Start, spec } => {
                let Some((_, group, at)) = self.stopped.remove(&spec.id).filter(|(on, ..)| on == node) else { return };
                if self.last_reason_at(*node, &group).is_none_or(|reason_at| reason_at < at) {
                    let (name, id) = (site.name(*node), &spec.id);
                    blame.that(format!("{name} was healthy, but stopped {id} at {at} and starts it again"));
                }
            }
            _ => {}
        }
    }

    fn sees_inputs(&self) -> bool {
        true
    }
}

impl Restart {
    /// Returns the last time at which something could explain a stop of `group` on `node`.
    fn last_reason_at(&self, node: usize, group: &GroupId) -> Option<Timestamp> {
        self.disturbed_at.get(&node).max(self.displaced_at.get(&(node, group.clone()))).copied()
    }

    fn sample(&mut self, site: &Site) {
        self.next_at = site.now + EVERY;
        let excuse = &site.excuse;
        let is_degraded = site.network.quality.iter().any(|quality| *quality != Quality::GOOD);
        let is_unsettled = is_degraded || !self.clones.is_empty() || excuse.addresses || excuse.believes_lies();
        for node in site.nodes() {
            let groups = record_of(site, node).into_iter().flat_map(|record| &record.model.groups);
            for group in groups.filter(|group| has_reason_to_leave(site, node, group)) {
                self.displaced_at.insert((node, group.id.clone()), site.now);
            }

            let is_renewed = site.machines[node].awake() && (site.is_pair() || has_majority(site, node));
            // A gap is also measured when it ends, because nothing is sampled while all nodes are frozen.
            let since = match is_renewed {
                true => self.unrenewed_since.remove(&node).filter(|_| !is_sole_voter(site, node)),
                false => Some(*self.unrenewed_since.entry(node).or_insert(site.now)),
            };
            let has_expired = since.is_some_and(|since| site.now.since(since) > BRIDGED);
            if is_unsettled || has_expired || !is_healthy(site, node) {
                self.disturbed_at.insert(node, site.now);
            }
        }
    }
}

/// Returns true for commands of an operator, and for faults of resources and of saved state.
fn is_intervention(act: &Act) -> bool {
    matches!(
        act,
        Act::Standby(_)
            | Act::Takeover(_)
            | Act::Failback(_)
            | Act::Clear(_)
            | Act::Fence(..)
            | Act::ConfirmOff(..)
            | Act::Reload(..)
            | Act::List(..)
            | Act::NodeAdd(..)
            | Act::NodeRemove(..)
            | Act::Dies { .. }
            | Act::ByHand { .. }
            | Act::LoseState(_)
            | Act::Restore(_)
            | Act::Feature(_, FeatureAct::StopAll)
    )
}

/// Returns true if the node has power, a working disk, and a daemon that supports the wire version in use.
fn is_fit(site: &Site, node: usize) -> bool {
    let machine = &site.machines[node];
    machine.lives() && machine.disk.works(site.now) && !site.is_outdated(node)
}

fn is_healthy(site: &Site, node: usize) -> bool {
    let machine = &site.machines[node];
    let agents = machine.agents.trouble == 0 && machine.agents.flaws.is_empty();
    let paths = machine.pingable && machine.slot.path == PathMode::Works && !machine.carrier.contains(&false);
    // In a split, this node may be on the side that must give way.
    let mut peers = site.nodes().filter(|peer| *peer != node && site.machines[*peer].awake());
    is_fit(site, node) && !site.is_leaving(node) && agents && paths && peers.all(|peer| site.together(node, peer))
}

/// Returns true if a check or the provider of a group fails on a node, or a command is moving the group away.
fn has_reason_to_leave(site: &Site, node: usize, group: &GroupSpec) -> bool {
    let machine = &site.machines[node];
    let has_provider = || group.resources.iter().any(|spec| machine.config.addressing.providers.contains_key(&spec.id));
    !site.passes_checks(node, &group.id)
        || (machine.programs.provider != ProgramMode::Works && has_provider())
        // A slow disk can delay a move for longer than its aftermath.
        || site.is_moving_away(node, group)
}

fn record_of(site: &Site, node: usize) -> Option<&Record> {
    site.machines[node].controller.as_ref()?.record()
}

/// Returns true if the node is the only voter, and so has no lease that could expire.
pub(super) fn is_sole_voter(site: &Site, node: usize) -> bool {
    record_of(site, node).is_some_and(|record| record.voters.len() == 1)
}

fn has_majority(site: &Site, node: usize) -> bool {
    record_of(site, node).is_some_and(|record| {
        // A voter counts only under the identity that the epoch knows.
        let is_in_epoch = |voter: usize| site.machines[voter].stated.as_ref().is_some_and(|it| it.epoch.is_some());
        let voters = record.voters.iter().filter_map(|voter| site.layout.node(voter.name.as_str()));
        voters.filter(|voter| is_fit(site, *voter) && site.machines[*voter].awake() && is_in_epoch(*voter)).count() * 2
            > record.voters.len()
    })
}

/// Returns true if neither a failure nor a failback can be the reason to stop a member of `group` on `node`.
fn has_no_other_reason(site: &Site, node: usize, group: &GroupSpec) -> bool {
    let has_failed = |id: &ResourceId| site.failed_agents.contains(id) || site.excuse.misleads(id);
    // The preferred node may fail again before the group has started there.
    let may_fail_back = site.layout.auto_failback && group.preferred.first() != Some(&site.layout.names[node]);
    !may_fail_back && !group.resources.iter().any(|spec| has_failed(&spec.id))
}
