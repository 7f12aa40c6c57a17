//! Transitions between epochs: ordinary changes of voters, forced epochs, and offers to nodes that are behind.

use crate::durable::NextEpoch;
use crate::message::{JoinRequest, LogMessage};
use crate::replicated_log::{EpochRelation, ReplicatedLog};
use hearth_cib::{ClusterState, Entry, Voter};
use hearth_types::{EpochName, Incarnation, NodeName, PermitKind};

impl ReplicatedLog {
    /// Returns how a peer's epoch, given with its lineage, relates to this node's epoch.
    pub fn epoch_relation(&self, epoch: Option<&EpochName>, lineage: &[EpochName]) -> EpochRelation {
        let (Some(peer_epoch), Some(state)) = (epoch, &self.cluster_state) else { return EpochRelation::Same };
        if *peer_epoch == state.epoch {
            EpochRelation::Same
        } else if lineage.contains(&state.epoch) {
            EpochRelation::Ahead
        } else if state.ancestors.contains(peer_epoch) {
            EpochRelation::Behind
        } else {
            EpochRelation::Diverged
        }
    }

    fn next_epoch_name(&mut self) -> EpochName {
        let nonce = self.take_nonce();
        EpochName {
            number: self.durable.highest_epoch_number.saturating_add(1),
            founder: self.params.local.clone(),
            nonce,
        }
    }

    /// Ends the epoch by consensus and starts one with the given voters (R-LEDGER-4). Only the DC may call this.
    pub(crate) fn change_voters(&mut self, voters: Vec<Voter>) {
        let next = NextEpoch { epoch: self.next_epoch_name(), voters };
        if self.is_sole_voter() {
            self.enter_next_epoch(next);
            return;
        }

        let Some(paxos) = self.paxos.as_mut() else { return };
        let metadata = serde_json::to_vec(&next).unwrap_or_default();
        paxos.reconfigure(next.epoch.number as u32, metadata);
        self.apply_decided();
    }

    /// Removes voters that are leaving cleanly or are lost (R-LEAVE-1, R-LEDGER-4). Returns false if this node is not
    /// the DC, if none of `nodes` is a voter, or if no voter would remain.
    pub fn remove_voters(&mut self, nodes: &[NodeName]) -> bool {
        let voters: Vec<Voter> = self.voters().iter().filter(|voter| !nodes.contains(&voter.name)).cloned().collect();
        if voters.len() == self.voters().len() || voters.is_empty() || !self.is_dc() {
            return false;
        }
        self.change_voters(voters);
        true
    }

    /// Returns the voters of the next epoch while a change of voters is in progress (R-LEASE-12). A change is in
    /// progress if this node has accepted its stop-sign but has not seen it decided. Otherwise the list is empty.
    pub fn pending_voters(&self) -> Vec<NodeName> {
        let next = self.paxos.as_ref().and_then(|_| self.accepted_next_epoch());
        next.map(|next| next.voters.into_iter().map(|voter| voter.name).collect()).unwrap_or_default()
    }

    /// Returns the epoch that the accepted stop-sign names, whether or not that is decided.
    fn accepted_next_epoch(&self) -> Option<NextEpoch> {
        let stopsign = self.durable.epoch.as_ref()?.log.stopsign()?;
        serde_json::from_slice(stopsign.metadata.as_deref()?).ok()
    }

    /// Starts the next epoch from a snapshot of the cluster state, once the end of the current one is decided. Returns
    /// false if the decided list of voters is invalid; the current epoch has then ended without a successor.
    pub(crate) fn enter_next_epoch(&mut self, mut next: NextEpoch) -> bool {
        let Some(mut state) = self.cluster_state.clone() else { return false };
        for voter in &mut next.voters {
            // The node may have rejoined with a new identity between the proposal and the decision of the stop-sign. It
            // votes under its current identity once it is offered the epoch.
            let current_identity = state.nodes.get(&voter.name).and_then(|node| node.identity);
            voter.identity = current_identity.unwrap_or(voter.identity);
        }

        // A node that stays alone still depends on its permit, which decides a later split (R-LEDGER-6).
        let permit = state.permit.filter(|_| next.voters.len() == 1);
        let entry = Entry::Epoch { name: next.epoch.clone(), voters: next.voters.clone(), permit };
        if state.apply(state.applied.next(), &entry).is_err() {
            return false;
        }

        let was_dc = self.is_dc();
        self.enter_epoch(state);
        if was_dc && self.is_voter() {
            for voter in next.voters {
                if voter.name != self.params.local {
                    self.offer_epoch(&voter.name);
                }
            }
            self.start_election();
        }
        true
    }

    /// Starts an epoch in which this node is the only voter (R-LEDGER-5). The caller must hold the permit.
    ///
    /// Every entry and stop-sign that this node has accepted is treated as decided. `entries` become the first entries
    /// of the new epoch. `incarnation` is that of this daemon.
    pub fn force_epoch(&mut self, permit: PermitKind, incarnation: Incarnation, entries: Vec<Entry>) {
        self.apply_decided();
        self.apply_accepted();

        let local_voter = Voter { name: self.params.local.clone(), identity: self.durable.identity };
        if let Some(next) = self.accepted_next_epoch().filter(|next| next.voters.contains(&local_voter)) {
            self.enter_next_epoch(next);
        }

        let name = self.next_epoch_name();
        let state = match self.cluster_state.clone() {
            None => self.inherit_from_abandoned(ClusterState {
                permit: Some(permit),
                ..ClusterState::new(name, vec![local_voter])
            }),
            Some(mut state) => {
                // No other node can have changed an in-sync set if it needed this node's vote, has never fenced this node,
                // and is now off (R-SYNC-4).
                let has_seen_all_changes = matches!(permit, PermitKind::Fenced | PermitKind::Resigned)
                    && !state.has_leases()
                    && state.voters.contains(&local_voter)
                    && state.nodes.get(&local_voter.name).is_some_and(|node| node.incarnation == incarnation);
                if !has_seen_all_changes {
                    state.recover_in_sync_sets();
                }

                let entry = Entry::Epoch { name, voters: vec![local_voter], permit: Some(permit) };
                if state.apply(state.applied.next(), &entry).is_err() {
                    return;
                }
                if permit == PermitKind::Unfenced && state.node_order.len() > 2 {
                    self.disown_ancestors(&mut state);
                }
                state
            }
        };

        self.enter_epoch(state);
        // Stamp the accepted entries with time zero. In a later merge, they must count as older than any change that
        // the peer has made alone.
        self.update_stamps(0);
        self.pending_invitation = None;
        for entry in entries {
            self.propose(entry);
        }
    }

    /// Makes a forced epoch unrelated to the one that it ends. A majority may still be running in that epoch, and would
    /// otherwise yield to this node and lose its changes (R-PAIR-7).
    fn disown_ancestors(&mut self, state: &mut ClusterState) {
        if let Some((parent, older)) = std::mem::take(&mut state.ancestors).split_first() {
            // This node discards the entries that it has accepted there, so it must never vote there again.
            self.durable.abandon_epoch(parent.clone(), older);
            self.founding.abandoned_epochs.clone_from(&self.durable.abandoned_epochs);
        }
    }

    /// Returns true if this node is not in any epoch.
    pub fn has_no_epoch(&self) -> bool {
        self.cluster_state.is_none()
    }

    /// Abandons the current epoch. This is needed if the epoch was superseded, or lost the comparison with a diverged
    /// epoch. The operators' changes are retained (R-LEDGER-10).
    ///
    /// The node then has no epoch until it joins a different one. It must not return to the abandoned epoch, because it
    /// would vote there without the entries that it had accepted (R-LEDGER-3).
    pub fn abandon_epoch(&mut self) {
        self.retain_changes();
        if let Some(state) = &self.cluster_state {
            self.durable.abandon_epoch(state.epoch.clone(), &state.ancestors);
            self.founding.abandoned_epochs.clone_from(&self.durable.abandoned_epochs);
        }

        self.durable.epoch = None;
        self.durable.staged_state = None;
        // Founding the same proposal again would create a second epoch with the same name (R-JOIN-1).
        self.founding.forget_proposal();
        // The peers' write counters are no longer needed: a rolled-back disk cannot harm an epoch that has ended. The
        // voters of the next epoch will report their counters again.
        self.write_counters.forget_all(&mut self.durable);
        self.durable.acceptor_state = self.founding.acceptor_state.clone();

        self.needs_rewrite = true;
        self.load_epoch();
        self.flush();
    }

    /// Sends a join request to `node`.
    pub fn request_join(&mut self, node: &NodeName, join: JoinRequest) {
        self.send(node, LogMessage::Join(join));
    }

    /// Invites `node` to become a voter; it must store the cluster state first (R-LEDGER-2). If `replaced` is given,
    /// that node's vote passes to `node` (R-LEDGER-4). Does nothing unless this node is the DC.
    pub fn invite_voter(&mut self, node: &NodeName, replaced: Option<&NodeName>) {
        let Some(state) = self.cluster_state.clone().filter(|_| self.is_dc()) else { return };
        self.pending_invitation = Some((node.clone(), replaced.cloned()));
        self.flush();
        self.send(node, LogMessage::Store { state: Box::new(state) });
    }

    pub(crate) fn handle_store_request(&mut self, from: &NodeName, state: ClusterState) {
        let epoch = state.epoch.clone();
        self.observe_epoch_number(epoch.number);
        if self.cluster_state.is_some() {
            // A learner has already stored the epoch when it entered it.
            if self.is_learner() && self.epoch() == Some(&epoch) {
                self.send(from, LogMessage::Stored { epoch });
            }
            return;
        }

        self.durable.staged_state = Some(state);
        self.needs_rewrite = true;
        self.flush();
        self.send(from, LogMessage::Stored { epoch });
    }

    /// Handles the confirmation that an invited node has stored the cluster state, by starting an epoch in which it is
    /// a voter. The node votes under the identity with which it asked to join.
    pub(crate) fn handle_store_confirmation(&mut self, from: &NodeName, epoch: &EpochName) {
        let inviting = self.pending_invitation.clone().filter(|(node, _)| node == from);
        let is_invited = inviting.is_some() && self.epoch() == Some(epoch) && self.is_dc();
        let identity =
            self.cluster_state.as_ref().and_then(|state| state.nodes.get(from)).and_then(|node| node.identity);
        if !is_invited {
            return;
        }
        let Some(identity) = identity else { return };

        self.pending_invitation = None;
        let replaced = inviting.and_then(|(_, replaced)| replaced);
        let mut voters = self.voters().to_vec();
        // A node that restarted without its state replaces its former identity.
        voters.retain(|voter| voter.name != *from && Some(&voter.name) != replaced.as_ref());
        voters.push(Voter { name: from.clone(), identity });
        voters.sort();
        self.change_voters(voters);
    }

    /// Offers the current epoch to a node that is behind. A learner makes no offer, because its base state is from the
    /// middle of the epoch: a voter that started from there would number its entries differently from the other voters.
    pub fn offer_epoch(&mut self, node: &NodeName) {
        let Some(stored_epoch) = self.durable.epoch.as_ref().filter(|_| !self.is_learner()) else { return };
        let state = Box::new(stored_epoch.base_state.clone());
        self.flush();
        self.send(node, LogMessage::Offer { state });
    }

    /// Enters an offered epoch if this node is a voter or learner in it, and the epoch descends from the current one
    /// (if any).
    pub(crate) fn handle_offer(&mut self, state: ClusterState) {
        self.observe_epoch_number(state.epoch.number);
        let local_voter = Voter { name: self.params.local.clone(), identity: self.durable.identity };
        let is_successor = match &self.cluster_state {
            None => true,
            Some(current) => state.epoch != current.epoch && state.ancestors.contains(&current.epoch),
        };

        // A node must not vote in an epoch whose accepted entries it has discarded. It may still be a learner there.
        let may_vote = state.voters.contains(&local_voter) && !self.durable.abandoned_epochs.contains(&state.epoch);
        if is_successor && (may_vote || self.would_be_learner(&state)) {
            if self.cluster_state.is_none() {
                // Discard the write counters from earlier epochs. The node that admitted this one may have lost its
                // data from those epochs, but no voter has lost anything in the offered epoch.
                self.write_counters.forget_all(&mut self.durable);
            }
            self.enter_epoch(state);
        }
    }
}
