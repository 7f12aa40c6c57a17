//! When the protocol itself permits two owners (section 8, 1): a full split under `unfenced` or `tiebreaker` ping, a
//! guest that its hypervisor paused, a copy of a disk from a time alone, a fence device that lies, something started by
//! hand. Everything else is a fault.

use crate::layout::ms;
use crate::site::Site;
use hearth_controller::Output;
use hearth_types::{EpochName, Incarnation, MessageNumber, ResourceId, ResourceKind, ResourceSpec, Timestamp};
use hearth_wire::Heartbeat;
use std::collections::{BTreeMap, BTreeSet};

/// What is permitted now.
#[derive(Clone, Debug, Default)]
pub struct Excuse {
    /// Since when there has been no way in some direction between the two machines of a pair; also when there is one again,
    /// until a heartbeat could show that.
    unheard_since: Option<Timestamp>,
    /// When each of the two last got a heartbeat of the other; zero: not since one of them was off.
    pub(crate) heard_at: [Timestamp; 2],
    /// Which one that was.
    heard: [Option<(Incarnation, MessageNumber)>; 2],
    /// Since when one of the two daemons has not heard the other, whatever the reason.
    apart_since: Option<Timestamp>,
    calm_since: Option<Timestamp>,
    /// Which machine reached the ping target during the split.
    reached: Vec<bool>,
    /// Two machines may answer for an address.
    pub addresses: bool,
    /// Two machines may run a script.
    pub scripts: bool,
    /// Two machines may have a file system mounted.
    filesystems: bool,
    /// Resources that somebody started by hand.
    pub resources: BTreeSet<ResourceId>,
    /// Resources whose status lies or lied. That permits no two owners: it only explains what a node does not know.
    pub lied_about: BTreeSet<ResourceId>,
    /// Machines of which a fence device said that they are off, and they are not.
    lies: BTreeMap<usize, Lie>,
    /// Machines of which a record may say in this episode that they run nothing, though they do.
    overlooked: BTreeSet<usize>,
    /// Somebody lost what it had promised, or was given a program that cannot read it.
    pub forgot: bool,
    /// Two machines said what one had promised: neither has all of it.
    pub cloned: bool,
    /// Epochs that came from nothing.
    founded: BTreeSet<EpochName>,
    /// Rises with each episode in which addresses are excused.
    pub episode: u64,
    /// Daemons ran through all of the episode, so that it must be reported in full.
    pub whole: bool,
    runs: Vec<u64>,
}

/// What a fence device said of one machine that runs on.
#[derive(Clone, Debug, Default)]
struct Lie {
    /// What the machine ran, or was believed to run, when it was said, and what it took since from those that it turned off:
    /// this may run there and on another one.
    ran: BTreeSet<ResourceId>,
    /// Since when the machine has been back among the others.
    back_since: Option<Timestamp>,
    /// Who was told so, and may have it in its log.
    told: BTreeSet<usize>,
    /// It is over but for who was told so and is off.
    over: bool,
}

impl Excuse {
    pub(crate) fn new(nodes: usize) -> Excuse {
        Excuse { reached: vec![false; nodes], ..Excuse::default() }
    }

    /// One of a pair gets a heartbeat of the other. The copy that a slow line brings later is no sign of life (R-WIRE-4).
    pub(crate) fn hears(&mut self, node: usize, now: Timestamp, heartbeat: &Heartbeat) {
        if self.heard[node].is_none_or(|(run, number)| run != heartbeat.incarnation || number < heartbeat.number) {
            (self.heard[node], self.heard_at[node]) = (Some((heartbeat.incarnation, heartbeat.number)), now);
        }
    }

    /// Whether anything is excused, or may be soon.
    pub fn is_any(&self) -> bool {
        self.addresses
            || self.scripts
            || self.believes_lies()
            || self.unheard_since.is_some()
            || self.apart_since.is_some()
    }

    /// Whether some machine counts as off by the word of a fence device that lied, or may come to.
    pub fn believes_lies(&self) -> bool {
        self.lies.values().any(|lie| !lie.over)
    }

    /// Whether a resource may run on both machines, because a fence device lied of one of them.
    pub fn lied(&self, one: usize, other: usize, resource: &ResourceId) -> bool {
        [one, other].iter().any(|node| self.lies.get(node).is_some_and(|lie| lie.ran.contains(resource)))
    }

    /// Returns true if two nodes may run a resource of this kind now.
    pub fn permits_two(&self, spec: &ResourceSpec) -> bool {
        match spec.kind {
            ResourceKind::Address(_) => self.addresses,
            ResourceKind::Filesystem { .. } => self.filesystems,
            _ => self.scripts,
        }
    }

    /// Something of this resource is not as the cluster left it.
    pub fn excuses(&self, resource: &ResourceId) -> bool {
        self.resources.contains(resource)
    }

    /// Whether a node may be wrong about what runs of a resource where it is.
    pub fn misleads(&self, resource: &ResourceId) -> bool {
        self.excuses(resource) || self.lied_about.contains(resource)
    }

    /// An epoch is stated that came from nothing. Voters that forgot one can found another beside who remembers it: no
    /// majority is left that could forbid it (R-LEDGER-3). And `strangers` by other files, who never heard of each
    /// other, cannot know that there is another one.
    pub(crate) fn founded(&mut self, epoch: &EpochName, is_pair: bool, strangers: bool) {
        let forbidden = !strangers && (is_pair || !self.forgot);
        if self.founded.insert(epoch.clone()) && self.founded.len() > 1 && !forbidden {
            self.addresses = true;
            (self.scripts, self.filesystems) = (true, true);
            self.whole = false;
            self.episode += 1;
        }
    }

    /// Excuses two owners: nobody can know that this machine still runs something, such as a paused guest.
    pub(crate) fn overlooks(&mut self, node: usize) {
        self.overlooked.insert(node);
        if !self.addresses {
            self.episode += 1;
        }
        self.addresses = true;
        (self.scripts, self.filesystems) = (true, true);
        self.whole = false;
    }
}

/// Excuses one of two that resumes alone from a restored disk, where neither a tiebreaker nor the other daemon can stop it.
/// To be called before the orders are carried out.
pub(crate) fn resumes_by_copy(site: &mut Site, node: usize, orders: &[Output]) {
    let resumes = |order: &Output| matches!(order, Output::Event(event) if event.name == "resumed-alone");
    let by_copy = site.machines[node].disk.is_copy && orders.iter().any(resumes);
    if !by_copy || !site.is_pair() || site.layout.tiebreaker || site.layout.tiebreaker_disk {
        return;
    }
    let Some(other) = [1, 0].get(node).copied() else { return };
    if site.machines[other].powered && !(site.machines[other].awake() && site.together(node, other)) {
        site.excuse.overlooks(other);
    }
}

/// A fence device says that a machine is off. If that has power, nobody could know: what it ran until then is excused, for
/// it and whoever takes it.
pub(crate) fn lie(site: &mut Site, told: usize, victim: usize) {
    if !site.machines[victim].powered {
        return;
    }
    let ran = ran(site, victim);
    let lie = site.excuse.lies.entry(victim).or_default();
    lie.ran.extend(ran);
    lie.told.insert(told);
    (lie.back_since, lie.over) = (None, false);
}

/// A fence device really turns a machine off. What that ran, another one takes of which a device lied: who was turned off
/// still has it in its log that the other one is off, and goes on with what it had.
pub(crate) fn turned_off(site: &mut Site, node: usize) {
    if site.excuse.lies.is_empty() {
        return;
    }
    let ran = ran(site, node);
    for (_, lie) in site.excuse.lies.iter_mut().filter(|(victim, _)| **victim != node) {
        lie.ran.extend(ran.iter().cloned());
    }
}

/// What a machine runs, and what others believe that it runs.
fn ran(site: &Site, node: usize) -> BTreeSet<ResourceId> {
    let name = &site.layout.names[node];
    let records = site.machines.iter().filter_map(|machine| machine.controller.as_ref()?.record());
    let believed = records.flat_map(|record| record.active_on(name)).cloned();
    site.machines[node].kernel.running.keys().cloned().chain(believed).collect()
}

/// Ends what lies excuse: of a machine that has lost its power in truth, and of one that all let in again, once nothing of
/// it runs twice. Until it takes part the word may still be believed, by whoever has it in its log.
fn truth(excuse: &mut Excuse, site: &Site) {
    let agreed = agree(site);
    excuse.lies.retain(|victim, lie| {
        let twice = lie.ran.iter().any(|resource| site.running_on(resource).len() > 1);
        if !site.machines[*victim].powered {
            return false;
        }
        if !agreed || twice || !takes_part(site, *victim) {
            (lie.back_since, lie.over) = (None, false);
            return true;
        }
        lie.over = site.now.since(*lie.back_since.get_or_insert(site.now)) > ms(100);
        !lie.over || lie.told.iter().any(|node| !site.machines[*node].powered)
    });
}

/// Whether a machine takes part by the record of every machine that has power.
fn takes_part(site: &Site, node: usize) -> bool {
    let name = &site.layout.names[node];
    let mut powered = site.nodes().filter(|node| site.machines[*node].powered && !site.is_outside(*node));
    powered.all(|node| {
        let record = site.machines[node].controller.as_ref().and_then(|it| it.record());
        record.and_then(|record| record.nodes.get(name)).is_some_and(|it| it.member.as_str() == "admitted")
    })
}

/// Brings the excuses up to this moment.
pub(crate) fn update(site: &mut Site) {
    let mut excuse = std::mem::take(&mut site.excuse);
    if site.is_pair() {
        pair(&mut excuse, site);
    } else {
        (excuse.unheard_since, excuse.apart_since) = (None, None);
    }
    calm(&mut excuse, site);
    truth(&mut excuse, site);
    site.excuse = excuse;
}

fn pair(excuse: &mut Excuse, site: &Site) {
    let now = site.now;
    let [a, b] = [&site.machines[0], &site.machines[1]];
    let powered = a.powered && b.powered;
    let together = site.together(0, 1);
    let patience = site.layout.timing.deadtime * 3 / 4;
    let apart = powered && !(together && a.awake() && b.awake());
    let silent = now.since(excuse.heard_at[0].min(excuse.heard_at[1]));
    let lasts = apart || (powered && silent > site.layout.timing.keepalive * 2);
    excuse.unheard_since = excuse.unheard_since.or((!together).then_some(now)).filter(|_| lasts);
    // Packets that were lost before it began count into it; who has just booted has lost none.
    let was_heard = !excuse.heard_at.contains(&Timestamp::ZERO);
    let is_over = was_heard && silent > site.layout.timing.deadtime * 19 / 20;
    let is_long = |since: Timestamp| now.since(since) > patience || is_over;
    // Who stood still in a split sends no heartbeat when it is mended: only the network of its addresses can show it.
    let shows = together && site.reaches(0, 1, 0) && site.reaches(1, 0, 0);
    if let Some(since) = excuse.unheard_since.filter(|_| !shows) {
        for (node, machine) in site.machines.iter().enumerate() {
            // Who has gone on alone is bound by no ping node any more (section 3).
            let alone = machine.stated.as_ref().is_some_and(|it| it.voters == 1);
            excuse.reached[node] |= alone || (machine.pingable && machine.carrier[0]);
        }
        let both = match (site.layout.is_exclusive(), site.layout.tiebreaker) {
            // Whoever goes on has fenced the other, or holds the claim.
            (true, _) => false,
            (false, true) => excuse.reached[..2] == [true; 2],
            (false, false) => site.layout.unfenced,
        };
        // Who went on alone before goes on when it comes up in a split.
        let sole = [a, b].iter().any(|machine| machine.stated.as_ref().is_some_and(|it| it.voters == 1));
        // Whose files name three goes on alone no more.
        let may = [a, b].iter().any(|machine| machine.listed.len() <= 2);
        if !excuse.addresses && both && (sole || (may && is_long(since))) {
            excuse.addresses = true;
            excuse.episode += 1;
            excuse.whole = true;
            excuse.runs = vec![a.run, b.run];
        }
    } else {
        excuse.reached.fill(false);
    }
    excuse.apart_since = if apart { excuse.apart_since.or(Some(now)) } else { None };
    let absent = excuse.apart_since.is_some_and(is_long);
    excuse.whole &= excuse.runs == [a.run, b.run] && a.awake() && b.awake();
    let permitted = (site.layout.tiebreaker || site.layout.unfenced || site.layout.tiebreaker_disk)
        && !site.layout.ends_what_is_lost();
    excuse.scripts |= (absent && permitted) || excuse.addresses;
    excuse.filesystems |= (absent && permitted && !site.layout.tiebreaker_disk) || excuse.addresses;
}

/// Ends the excuses once all agree again and nothing runs twice.
fn calm(excuse: &mut Excuse, site: &Site) {
    let now = site.now;
    let absent = excuse.apart_since.is_some_and(|at| now.since(at) > site.layout.timing.deadtime * 3 / 4);
    if !(excuse.addresses || excuse.scripts) || absent || !agree(site) {
        excuse.calm_since = None;
        return;
    }
    let since = *excuse.calm_since.get_or_insert(now);
    if site.doubles() || excuse.overlooked.iter().any(|node| runs_what_was_cleared(excuse, site, *node)) {
        excuse.calm_since = None;
    } else if now.since(since) > ms(100) {
        excuse.addresses = false;
        (excuse.scripts, excuse.filesystems) = (false, false);
        excuse.overlooked.clear();
    }
}

/// Whether a machine still runs what some record takes for ended there.
fn runs_what_was_cleared(excuse: &Excuse, site: &Site, node: usize) -> bool {
    let records = || site.machines.iter().filter_map(|machine| machine.controller.as_ref()?.record());
    let is_cleared = |id: &ResourceId| records().any(|record| record.flag(id, &site.layout.names[node]).is_none());
    site.machines[node].kernel.running.keys().any(|id| !excuse.excuses(id) && is_cleared(id))
}

/// All powered machines run, hear each other and state one epoch of more than one voter.
fn agree(site: &Site) -> bool {
    let mut epochs: BTreeSet<Option<&EpochName>> = BTreeSet::new();
    let counts = |node: usize| site.machines[node].powered && !site.is_outside(node);
    let alone = site.nodes().filter(|node| counts(*node)).count() == 1;
    for node in site.nodes().filter(|node| counts(*node)) {
        let machine = &site.machines[node];
        let Some(stated) = machine.stated.as_ref().filter(|it| machine.awake() && (alone || it.voters > 1)) else {
            return false;
        };
        epochs.insert(stated.epoch.as_ref());
        let apart = |other: usize| counts(other) && !site.together(node, other);
        if (node + 1..site.machines.len()).any(apart) {
            return false;
        }
    }
    epochs.len() == 1 && !epochs.contains(&None)
}
