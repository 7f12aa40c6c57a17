//! Section 8, 4: one epoch name has one list of voters, and every node's record at an index is the same.

use super::{Blame, Checker, Seen};
use crate::act::Act;
use crate::site::Site;
use hearth_controller::{Record, Voter};
use hearth_types::{EpochName, Index};
use std::collections::{BTreeMap, BTreeSet};

/// What nodes have had on record, as far as anybody can have seen it: what waits behind a write is not (R-LEDGER-3).
#[derive(Clone, Debug, Default)]
pub struct Agreement {
    /// By machine.
    newest: Vec<Option<(EpochName, Index)>>,
    /// By machine, of the run of its daemon: not visible yet.
    pending: Vec<(u64, Vec<Record>)>,
    voters: BTreeMap<EpochName, Vec<Voter>>,
    /// Who had it first. Copies share what is equal in them.
    records: BTreeMap<(EpochName, Index), (Record, usize)>,
    /// Machines whose disk somebody put back: what one of them decided as the only voter nobody else knew.
    put_back: BTreeSet<usize>,
}

impl Checker for Agreement {
    fn name(&self) -> &'static str {
        "agreement"
    }

    fn sees_inputs(&self) -> bool {
        true
    }

    fn see(&mut self, site: &Site, seen: &Seen<'_>, blame: &mut Blame<'_>) {
        match seen {
            Seen::Act(Act::Restore(node)) => _ = self.put_back.insert(*node),
            // No record changes and says nothing: there is a write at least.
            Seen::Outputs { node, count, .. } if *count > 0 => {
                self.note(site, *node);
                if site.machines[*node].held.is_empty() {
                    self.settle(site, *node, blame);
                }
            }
            Seen::Written { node } if site.machines[*node].held.len() <= 1 => self.settle(site, *node, blame),
            _ => {}
        }
    }
}

impl Agreement {
    fn note(&mut self, site: &Site, node: usize) {
        let machine = &site.machines[node];
        if self.newest.len() < site.machines.len() {
            self.newest.resize_with(site.machines.len(), || None);
            self.pending.resize_with(site.machines.len(), Default::default);
        }
        let Some(record) = machine.controller.as_ref().and_then(|it| it.record()) else { return };
        let unchanged =
            self.newest[node].as_ref().is_some_and(|(epoch, at)| *at == record.applied && *epoch == record.epoch);
        if unchanged {
            return;
        }
        self.newest[node] = Some((record.epoch.clone(), record.applied));
        let (run, states) = &mut self.pending[node];
        if *run != machine.run {
            (*run, *states) = (machine.run, Vec::new());
        }
        states.push(record.clone());
    }

    /// Everything that a node has had on record in this run may have been seen.
    fn settle(&mut self, site: &Site, node: usize, blame: &mut Blame<'_>) {
        let Some((run, states)) = self.pending.get_mut(node).filter(|(_, states)| !states.is_empty()) else { return };
        let states = std::mem::take(states);
        if *run != site.machines[node].run || site.machines[node].disk.failed {
            return;
        }
        for record in states {
            let (epoch, at) = (record.epoch.clone(), record.applied);
            let known = self.voters.entry(epoch.clone()).or_insert_with(|| record.voters.clone());
            if *known != record.voters {
                blame.that(format!("epoch {epoch} has the voters {known:?} and {:?}", record.voters));
            }
            let key = (epoch, at);
            if record.voters.len() == 1 && self.put_back.contains(&node) {
                self.records.remove(&key);
            }
            match self.records.get(&key) {
                Some((known, first)) if *known != record => {
                    let (one, other) = (site.name(*first), site.name(node));
                    blame.that(format!("{one} and {other} have different records at {at:?} of epoch {}", key.0));
                }
                Some(_) => {}
                None => _ = self.records.insert(key, (record, node)),
            }
        }
    }
}
