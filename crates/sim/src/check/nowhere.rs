//! Never nowhere: where every machine that has power hears the others and nothing is wrong with any of them but cables, an
//! address is served as long as one that may run it has carrier for its clients. Judged by the hardware's truth: how often
//! a port, a machine or a resource has failed may choose among several, and never leaves out the last (R-MEM-7).

use super::{Blame, Checker, Seen};
use crate::act::Act;
use crate::disk::DiskMode;
use crate::layout::ms;
use crate::site::Site;
use hearth_types::{GroupId, GroupSpec, OpOutcome, ResourceId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Until then somebody serves: a daemon that has just been started waits for initdead (1.5 s), a machine that is gone counts
/// as lost after deadtime, and scripts before the address take some 100 ms each.
const SERVED_WITHIN: Duration = ms(4000);
/// Groups are placed in turns: how many in one, and how long it may take.
const TURN: (usize, Duration) = (32, ms(500));
/// Between two looks.
const EVERY: Duration = ms(100);

/// Since when nobody has served what somebody could.
#[derive(Clone, Debug, Default)]
pub struct Nowhere {
    next_at: Timestamp,
    since: BTreeMap<GroupId, Timestamp>,
    /// What an agent has failed with: whether it would work by now nobody can know.
    failed: BTreeSet<ResourceId>,
    /// Copies of machines that are on the network.
    clones: BTreeSet<usize>,
    /// Daemons that were told to stop, by the number of their run.
    leaving: BTreeMap<usize, u64>,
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
                if let Act::Stop(node) = act {
                    self.leaving.insert(*node, site.machines[*node].run);
                }
                self.since.clear();
            }
            Seen::OpEnded { op, outcome, .. } => {
                if matches!(outcome, OpOutcome::Failed { code: Some(_), .. } | OpOutcome::TimedOut { .. }) {
                    self.failed.insert(op.spec.id.clone());
                }
            }
            Seen::Deadline { .. } if site.now >= self.next_at => {
                self.next_at = site.now + EVERY;
                self.look(site, blame);
            }
            _ => {}
        }
    }

    fn sees_inputs(&self) -> bool {
        true
    }
}

impl Nowhere {
    fn look(&mut self, site: &Site, blame: &mut Blame<'_>) {
        let groups = &site.layout.variants[site.machines[0].variant];
        for group in groups {
            let mut addresses = group.resources.iter().filter(|spec| spec.address().is_some());
            let answers = |id: &ResourceId| site.machines.iter().any(|it| it.answers_until(id) > site.now);
            let Some(down) = addresses.find(|spec| !answers(&spec.id)) else {
                self.since.remove(&group.id);
                continue;
            };
            let may = |node: &usize| site.layout.witness != Some(*node) && !self.leaves(site, *node);
            let able = site.nodes().find(|node| site.machines[*node].carrier[0] && may(node));
            let Some(able) = able.filter(|_| self.is_judged(site, group)) else {
                self.since.remove(&group.id);
                continue;
            };
            let since = *self.since.entry(group.id.clone()).or_insert(site.now);
            if site.now.since(since) > SERVED_WITHIN + TURN.1 * (groups.len() / TURN.0) as u32 {
                let (id, name) = (&down.id, site.name(able));
                blame.that(format!("{name} could serve {id}, and nobody has since {since}"));
                self.since.clear();
            }
        }
    }

    fn leaves(&self, site: &Site, node: usize) -> bool {
        self.leaving.get(&node) == Some(&site.machines[node].run)
    }

    /// Whether nothing but cables is in the way of a group.
    fn is_judged(&self, site: &Site, group: &GroupSpec) -> bool {
        let known = |id: &ResourceId| !self.failed.contains(id) && !site.excuse.misleads(id);
        // A copy costs the machine its vote; of three that may be the majority.
        let forgot = site.excuse.forgot || (site.excuse.cloned && !site.is_pair());
        let calm = !site.excuse.is_any() && !forgot && self.clones.is_empty() && site.layout.moving.is_none();
        // Over a serial line alone a cluster needs as long as the line does.
        let networks = || (0..site.layout.links.len()).filter(|link| site.layout.interface(*link).is_some());
        let pass = |from, to| networks().any(|link| site.carries(from, to, link));
        let well = |node: usize| {
            let machine = &site.machines[node];
            // A write that began on a disk that hung ends in its own time.
            let hangs = machine.disk.writing && site.now.since(machine.disk.began_at) > EVERY;
            let disk = machine.disk.mode == DiskMode::Fast && !machine.disk.failed && !hangs;
            let agents = machine.agents.trouble == 0 && machine.agents.flaws.is_empty();
            let files = machine.variant == site.machines[0].variant && machine.package == hearth_wire::NEWEST_VERSION;
            let mut others = site.nodes().filter(|other| *other != node);
            let together = others.all(|other| site.together(node, other) && pass(node, other) && pass(other, node));
            // What a daemon that was told to stop still has is to be down, however long that takes.
            let has = || group.resources.iter().any(|spec| machine.kernel.runs(&spec.id));
            let stays = !self.leaves(site, node) || !has();
            stays && machine.awake() && machine.switching == 0 && disk && agents && files && together
        };
        calm && !is_in_maintenance(site, group)
            && group.resources.iter().all(|spec| known(&spec.id))
            && site.nodes().all(well)
    }
}

/// Whether people work on it by what any machine knows: nothing starts it then (R-TAKE-10).
fn is_in_maintenance(site: &Site, group: &GroupSpec) -> bool {
    let records = site.machines.iter().filter_map(|machine| machine.controller.as_ref()?.record());
    records.into_iter().any(|record| record.maintenance_of(&group.id).is_some())
}
