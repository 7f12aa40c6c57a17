//! Nobody starts what it is shown that another machine runs, whatever a split permits (R-MEM-6, R-MEM-7, R-TAKE-6): the other
//! one answers on the network for the address; its packets arrive and cannot be read; or who starts it has no open medium,
//! and hears nobody. Judged by what machines run and what cables carry.

use super::{Blame, Checker, Seen};
use crate::act::Act;
use crate::layout::LinkKind;
use crate::site::Site;
use hearth_types::{NodeName, OpAction, OpOutcome, ResourceId, ResourceSpec, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

const NO_MEDIUM: &str = "has no open medium itself";
const UNREADABLE: &str = "gets packets of it that it cannot read";

/// When something last befell the cluster.
#[derive(Clone, Debug, Default)]
pub struct Shown {
    befell_at: Timestamp,
    /// Who started what last, and when.
    started: BTreeMap<(usize, ResourceId), Timestamp>,
    /// What a machine had when its port was taken, and in which boot.
    kept: BTreeMap<usize, (u64, BTreeSet<ResourceId>)>,
    /// What each machine really ran when something last befell the cluster.
    ran: Vec<BTreeSet<ResourceId>>,
    /// What has died there since its last start: a machine has that still, and restarts it.
    died: BTreeSet<(usize, ResourceId)>,
}

impl Checker for Shown {
    fn name(&self) -> &'static str {
        "shown"
    }

    fn see(&mut self, site: &Site, seen: &Seen<'_>, blame: &mut Blame<'_>) {
        match seen {
            Seen::Act(act) => {
                self.befell_at = site.now;
                if let Act::Port(node, true) = act {
                    let (machine, name) = (&site.machines[*node], NodeName::new(site.name(*node)));
                    let record = machine.controller.as_ref().and_then(|controller| controller.record());
                    let had = record.into_iter().flat_map(|record| record.active_on(&name)).cloned().collect();
                    self.kept.insert(*node, (machine.boots, had));
                }
                if let Act::Dies { node, resource } = act {
                    self.died.insert((*node, ResourceId::from(resource.as_str())));
                }
                let died = |node: usize, id: &&ResourceId| {
                    site.machines[node].lives() && self.died.contains(&(node, (*id).clone()))
                };
                let has = |node: usize| {
                    let before = self.ran.get(node).into_iter().flatten().filter(|id| died(node, id));
                    site.machines[node].kernel.running.keys().chain(before).cloned().collect()
                };
                self.ran = (0..site.machines.len()).map(has).collect();
            }
            // What has been so for a lease was seen. Two that take the same at once find out right after.
            Seen::OpStarted { node, action: OpAction::Start, spec }
                if site.now.since(self.befell_at) > site.layout.timing.lease() =>
            {
                self.start(site, *node, spec, blame);
            }
            Seen::OpEnded { node, op, outcome: OpOutcome::Ok } if op.action == OpAction::Start => {
                self.started.insert((*node, op.spec.id.clone()), site.now);
                self.died.remove(&(*node, op.spec.id.clone()));
            }
            Seen::OpEnded { node, op, outcome } if op.action == OpAction::Monitor && **outcome != OpOutcome::Ok => {
                self.restarts(site, *node, &op.spec.id);
            }
            _ => {}
        }
    }
}

impl Shown {
    /// What has failed while it ran is restarted, with what runs behind it in its group.
    fn restarts(&mut self, site: &Site, node: usize, failed: &ResourceId) {
        let machine = &site.machines[node];
        let groups = site.layout.variants[machine.variant].iter();
        let behind = groups.flat_map(|group| group.resources.iter().skip_while(|spec| spec.id != *failed));
        for id in behind.map(|spec| &spec.id).filter(|id| machine.kernel.runs(id)) {
            self.died.insert((node, id.clone()));
            self.ran[node].insert(id.clone());
        }
    }

    fn start(&self, site: &Site, node: usize, spec: &ResourceSpec, blame: &mut Blame<'_>) {
        // Cut off, or beside one that it cannot read, it takes nothing over, and keeps, restarts and repairs what it has
        // (R-PAIR-1).
        let keeps = self
            .kept
            .get(&node)
            .is_some_and(|(boot, had)| *boot == site.machines[node].boots && had.contains(&spec.id));
        // To put back an address that answers here all the time, because a look at it failed, takes nothing.
        if spec.address().is_some() && site.machines[node].answers_until(&spec.id) > site.now {
            return;
        }
        let ran = self.ran.get(node).is_some_and(|ran| ran.contains(&spec.id));
        for other in site.nodes().filter(|other| *other != node) {
            let machine = &site.machines[other];
            let started_at = self.started.get(&(other, spec.id.clone()));
            let lately = started_at.is_some_and(|at| site.now.since(*at) < site.layout.timing.lease());
            let serves = spec.address().is_none() || machine.answers_until(&spec.id) > site.now;
            let runs = machine.awake() && machine.kernel.runs(&spec.id) && serves && !lately;
            if !runs
                || site.is_stateless(&spec.id)
                || site.excuse.excuses(&spec.id)
                || site.excuse.lied(node, other, &spec.id)
            {
                continue;
            }
            if let Some(sign) = sign(site, node, other, spec)
                .filter(|sign| !((keeps && *sign == NO_MEDIUM) || (ran && *sign == UNREADABLE)))
            {
                let (name, other) = (site.name(node), site.name(other));
                blame.that(format!("{name} starts {} while {other} runs it, and {sign}", spec.id));
            }
        }
    }
}

/// What shows a machine that another one, which runs something, lives.
fn sign(site: &Site, node: usize, other: usize, spec: &ResourceSpec) -> Option<&'static str> {
    let (own, theirs) = (&site.machines[node], &site.machines[other]);
    let networks = || (0..site.layout.links.len()).filter(|link| site.layout.links[*link] == LinkKind::Network);
    let wired = |link: usize| {
        site.reaches(node, other, link) && site.reaches(other, node, link) && site.network.quality[link].loss == 0
    };
    if own.port_taken && networks().count() == site.layout.links.len() {
        return Some(NO_MEDIUM);
    }
    // Packets that no listed machine is said to have sent may be those of any cluster on that network.
    let is_unread = own.key_in_use != theirs.key_in_use && own.listed.contains(&site.layout.names[other]);
    if is_unread && networks().any(|link| wired(link) && site.carries(other, node, link)) {
        return Some(UNREADABLE);
    }
    (spec.address().is_some() && wired(0)).then_some("sees it answer for that")
}
