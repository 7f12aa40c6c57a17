//! Checks that an epoch has only one list of voters, and that all nodes have the same cluster state at each index
//! (docs/internals/protocol.md, section 8, item 4).

use super::{Checker, Observation, ViolationReporter};
use crate::act::Act;
use crate::site::Site;
use hearth_controller::{ClusterState, Voter};
use hearth_types::{EpochName, Index};
use std::collections::{BTreeMap, BTreeSet};

/// Compares the cluster states that have become visible. A state is not visible until its write is durable
/// (R-LEDGER-3).
#[derive(Clone, Debug, Default)]
pub struct AgreementChecker {
    /// The epoch and index of the latest state of each node.
    latest_positions: Vec<Option<(EpochName, Index)>>,
    /// For each node, the incarnation of its daemon and the states that are not visible yet.
    pending_states: Vec<(u64, Vec<ClusterState>)>,
    voters: BTreeMap<EpochName, Vec<Voter>>,
    /// The state at each epoch and index, with the node that had it first. The clones share their unchanged parts.
    states: BTreeMap<(EpochName, Index), (ClusterState, usize)>,
    /// The nodes whose disk was restored from a backup. Decisions that such a node made as the only voter are lost,
    /// because no other node had stored them.
    restored_nodes: BTreeSet<usize>,
}

impl Checker for AgreementChecker {
    fn name(&self) -> &'static str {
        "agreement"
    }

    fn observes_inputs(&self) -> bool {
        true
    }

    fn observe(&mut self, site: &Site, observation: &Observation<'_>, reporter: &mut ViolationReporter<'_>) {
        match observation {
            Observation::Act(Act::Restore(node)) => _ = self.restored_nodes.insert(*node),
            // The cluster state never changes without an output, because there is at least a write.
            Observation::Outputs { node, count, .. } if *count > 0 => {
                self.record_state(site, *node);
                if site.hosts[*node].barrier.is_empty() {
                    self.compare_pending_states(site, *node, reporter);
                }
            }
            Observation::Written { node } if site.hosts[*node].barrier.len() <= 1 => {
                self.compare_pending_states(site, *node, reporter)
            }
            _ => {}
        }
    }
}

impl AgreementChecker {
    fn record_state(&mut self, site: &Site, node: usize) {
        let host = &site.hosts[node];
        if self.latest_positions.len() < site.hosts.len() {
            self.latest_positions.resize_with(site.hosts.len(), || None);
            self.pending_states.resize_with(site.hosts.len(), Default::default);
        }

        let Some(state) = host.controller.as_ref().and_then(|controller| controller.cluster_state()) else { return };
        let unchanged = self.latest_positions[node]
            .as_ref()
            .is_some_and(|(epoch, index)| *index == state.applied && *epoch == state.epoch);
        if unchanged {
            return;
        }

        self.latest_positions[node] = Some((state.epoch.clone(), state.applied));
        let (incarnation, states) = &mut self.pending_states[node];
        if *incarnation != host.incarnation {
            (*incarnation, *states) = (host.incarnation, Vec::new());
        }
        states.push(state.clone());
    }

    /// Compares the pending states of a node, which may now have become visible, with those of the other nodes.
    fn compare_pending_states(&mut self, site: &Site, node: usize, reporter: &mut ViolationReporter<'_>) {
        let Some((incarnation, states)) = self.pending_states.get_mut(node).filter(|(_, states)| !states.is_empty())
        else {
            return;
        };
        let states = std::mem::take(states);
        if *incarnation != site.hosts[node].incarnation || site.hosts[node].disk.failed {
            return;
        }

        for state in states {
            let (epoch, index) = (state.epoch.clone(), state.applied);
            let voters = self.voters.entry(epoch.clone()).or_insert_with(|| state.voters.clone());
            if *voters != state.voters {
                reporter.report(format!("epoch {epoch} has the voters {voters:?} and {:?}", state.voters));
            }

            let key = (epoch, index);
            if state.voters.len() == 1 && self.restored_nodes.contains(&node) {
                self.states.remove(&key);
            }
            match self.states.get(&key) {
                Some((earlier, first)) if *earlier != state => {
                    let (first_name, second_name) = (site.name(*first), site.name(node));
                    reporter.report(format!(
                        "{first_name} and {second_name} have different records at {index:?} of epoch {}",
                        key.0
                    ));
                }
                Some(_) => {}
                None => _ = self.states.insert(key, (state, node)),
            }
        }
    }
}
