//! Never nowhere: a group runs, without an operator, whenever the nodes that are up could run it. That is judged while those
//! nodes are healthy apart from their cables and hear each other, and docs/split-brain.md promises a failover from the nodes
//! that are down. Past failures may choose among several nodes, but never exclude the last one (R-MEM-7).

use super::obligations::is_steady;
use super::{Blame, Checker, Seen};
use crate::act::{Act, SwitchMode};
use crate::layout::{Supplies, ms};
use crate::shared::PathMode;
use crate::site::Site;
use hearth_types::{GroupId, GroupSpec, ResourceKind, ResourceSpec, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The time within which a group must run: initdead (1.5 s) or deadtime, and about 100 ms for each script. A cluster with a
/// longer deadtime gets three of those.
const SERVED_WITHIN: Duration = ms(4000);
/// Groups are placed in batches: the size of one, and how long it may take.
const BATCH: (usize, Duration) = (32, ms(500));
/// The interval between two checks.
const EVERY: Duration = ms(100);

/// Tracks since when each group could have been running.
#[derive(Clone, Debug, Default)]
pub struct Nowhere {
    next_at: Timestamp,
    since: BTreeMap<GroupId, Timestamp>,
    /// The nodes that had power at the last check. A power switch changes that without an act.
    up: Vec<usize>,
    /// Nodes that have a duplicate on the network.
    clones: BTreeSet<usize>,
    /// The boot in which each node has joined the cluster, and so has acquired the right to fence (R-PAIR-3).
    joined_in: BTreeMap<usize, u64>,
    /// The node that has taken the disk lock since both nodes were last in contact. It keeps the lock while it is off.
    lock_holder: Option<usize>,
}

impl Checker for Nowhere {
    fn name(&self) -> &'static str {
        "never nowhere"
    }

    fn see(&mut self, site: &Site, seen: &Seen<'_>, blame: &mut Blame<'_>) {
        match seen {
            Seen::Act(Act::Pull { .. } | Act::Plug { .. }) => {}
            Seen::Act(act) => {
                if let Act::Clone(node, there) = act {
                    let _ = if *there { self.clones.insert(*node) } else { self.clones.remove(node) };
                }
                self.since.clear();
            }
            Seen::Event { node, event } => match &*event.name {
                "confirmed" | "epoch-began" => _ = self.joined_in.insert(*node, site.machines[*node].boots),
                "gives-way" => _ = self.joined_in.remove(node),
                "claimed" => self.lock_holder = Some(*node),
                _ => {}
            },
            Seen::Deadline { .. } if site.now >= self.next_at => {
                self.next_at = site.now + EVERY;
                self.check(site, blame);
            }
            _ => {}
        }
    }

    fn sees_inputs(&self) -> bool {
        true
    }
}

impl Nowhere {
    fn check(&mut self, site: &Site, blame: &mut Blame<'_>) {
        let (up, down): (Vec<usize>, Vec<usize>) = site.nodes().partition(|node| site.machines[*node].powered);
        if std::mem::replace(&mut self.up, up.clone()) != up {
            self.since.clear();
        }
        if self.lock_holder.is_some() && is_steady(site) {
            self.lock_holder = None;
        }
        let Some(first) = up.first().map(|node| &site.machines[*node]) else { return self.since.clear() };
        let groups = &site.layout.variants[first.variant];
        let is_served = |spec: &ResourceSpec| match spec.address() {
            Some(_) => site.machines.iter().any(|machine| machine.answers_until(&spec.id) > site.now),
            None => site.machines.iter().any(|machine| machine.kernel.runs(&spec.id)),
        };
        let may_run = |node: &&usize| site.layout.witness != Some(**node) && !site.is_leaving(**node);
        let is_in_standby = |node: usize| up.iter().any(|observer| site.is_in_standby(*observer, node));
        for group in groups {
            let is_fit = |node: usize| site.machines[node].carrier[0] && site.passes_needs(node, &group.id);
            let able = up.iter().filter(may_run).find(|node| is_fit(**node) && !is_in_standby(**node));
            let missing = group.resources.iter().find(|spec| !is_served(spec));
            let Some((missing, able)) = missing.zip(able).filter(|_| self.is_judged(site, group, &up, &down)) else {
                self.since.remove(&group.id);
                continue;
            };
            let since = *self.since.entry(group.id.clone()).or_insert(site.now);
            // A watchdog proves a node off only after its timeout, and the last pet may have come with the loss.
            let reset = site.layout.reset_after().filter(|_| !down.is_empty()).unwrap_or_default() * 5 / 2;
            let within = SERVED_WITHIN.max(site.longest_deadtime * 3);
            // The survivor of a fenced pair may have to wait for the turn of the node that is down.
            let settings = &site.machines[*able].config.cluster;
            let turn = |node: &usize| settings.fencing.turn(&site.layout.names[*node], &settings.local, Duration::ZERO);
            let turn = down.first().filter(|_| site.is_pair()).map_or(Duration::ZERO, turn);
            if site.now.since(since) > within + turn + reset + BATCH.1 * (groups.len() / BATCH.0) as u32 {
                let (id, name) = (&missing.id, site.name(*able));
                blame.that(format!("{name} could serve {id}, and nobody has since {since}"));
                self.since.clear();
            }
        }
    }

    /// Returns true if only cables, and nodes that the cluster can do without, are in the way of a group.
    fn is_judged(&self, site: &Site, group: &GroupSpec, up: &[usize], down: &[usize]) -> bool {
        let is_sound = |spec: &ResourceSpec| !site.failed_agents.contains(&spec.id) && !site.excuse.misleads(&spec.id);
        // A duplicate costs the node its vote; of three that may be the majority.
        let forgot = site.excuse.forgot || (site.excuse.cloned && !site.is_pair());
        let calm = !site.excuse.is_any() && !forgot && self.clones.is_empty() && site.layout.moving.is_none();
        // Over a serial line alone a cluster needs as long as the line does.
        let networks = || (0..site.layout.links.len()).filter(|link| site.layout.interface(*link).is_some());
        let pass = |from, to| networks().any(|link| site.carries(from, to, link));
        let is_healthy = |node: usize| {
            let machine = &site.machines[node];
            let disk = machine.disk.works(site.now);
            let agents = machine.agents.trouble == 0 && machine.agents.flaws.is_empty();
            let files = machine.variant == site.machines[up[0]].variant && !site.is_outdated(node);
            let mut others = up.iter().copied().filter(|other| *other != node);
            let together = others.all(|other| site.together(node, other) && pass(node, other) && pass(other, node));
            // A daemon that was told to stop may take any time to stop its resources.
            let has = || group.resources.iter().any(|spec| machine.kernel.runs(&spec.id));
            let stays = !site.is_leaving(node) || !has();
            stays && machine.awake() && machine.switching == 0 && disk && agents && files && together
        };
        let records = || up.iter().filter_map(|node| site.machines[*node].controller.as_ref()?.record());
        // Maintenance (R-TAKE-10), a stopped resource and a group that the cluster has not agreed on yet are an operator's business.
        let is_wanted = records().all(|it| {
            let is_enabled = it.overrides.enabled_members(group).len() == group.resources.len();
            is_enabled && it.maintenance_of(&group.id).is_none() && it.model.group(&group.id).is_some()
        });
        // Constraints and `on_fail` may ask for a resource to stay down. The checkers in `crm` judge the former.
        let may_stay_down = !site.layout.crm.is_empty()
            || (!site.layout.failing.is_empty() && records().any(|it| !it.failures.is_empty()));
        calm && is_wanted
            && !may_stay_down
            && group.resources.iter().all(is_sound)
            && up.iter().copied().all(is_healthy)
            && site.now >= site.slow_fence_ends_at
            && (down.is_empty() || (!self.must_wait(site, up[0], down) && is_failover_promised(site, group, up, down)))
    }

    /// Returns true if the survivor of a pair must wait for an operator, because it lacks the disk lock or the right to fence.
    fn must_wait(&self, site: &Site, survivor: usize, down: &[usize]) -> bool {
        let has_joined = self.joined_in.get(&survivor) == Some(&site.machines[survivor].boots);
        let lacks_right = site.is_pair() && site.layout.is_fenced() && !has_joined;
        lacks_right || self.lock_holder.is_some_and(|holder| down.contains(&holder))
    }
}

/// Returns true if the tables of docs/split-brain.md promise that the nodes that are `up` run `group` without the others.
fn is_failover_promised(site: &Site, group: &GroupSpec, up: &[usize], down: &[usize]) -> bool {
    let layout = &site.layout;
    // The simulator can tell only of plain power switches whether they would work.
    let has_switches = layout.stonith && layout.supplies == Supplies::One && site.keys.is_none();
    let can_fence = has_switches && down.iter().all(|node| site.machines[*node].switch == SwitchMode::Works);
    let is_member = |node: &usize| {
        let machine = &site.machines[*node];
        // After a boot, a node may have to wait for nodes that it has not heard (R-PAIR-3, R-JOIN-1).
        let has_met = down.iter().all(|other| machine.has_been_member_with(*other));
        has_met && machine.carrier.iter().all(|has_carrier| *has_carrier) && !machine.deaf && !machine.port_taken
    };
    if !up.iter().all(is_member) || (layout.is_fenced() && !can_fence) {
        return false;
    }
    let has = |is_kind: fn(&ResourceSpec) -> bool| group.resources.iter().any(is_kind);
    if !site.is_pair() {
        let has_majority = |node: &usize| {
            let record = site.machines[*node].controller.as_ref().and_then(|controller| controller.record());
            record.is_some_and(|record| {
                let voters = record.voters.iter().filter_map(|voter| layout.node(voter.name.as_str()));
                voters.filter(|voter| up.contains(voter)).count() * 2 > record.voters.len()
            })
        };
        return up.iter().all(has_majority)
            && (can_fence || !has(|spec| spec.address().is_none() && !spec.owns.is_empty()));
    }
    let survivor = &site.machines[up[0]];
    let has_filesystem = has(|spec| matches!(spec.kind, ResourceKind::Filesystem { .. }));
    match () {
        () if can_fence => true,
        () if layout.tiebreaker_disk => survivor.slot.path == PathMode::Works && !has_filesystem,
        () if layout.tiebreaker => survivor.pingable,
        () => layout.unfenced,
    }
}
