//! The effects of one tick: time passes, heartbeats arrive, and running daemons renew their leases.

use super::state::{Network, PairState, RunState, SavedState};
use super::world::{
    DEADTIME_TICKS, Fault, LEASE_TICKS, PairModel, Protection, ResourceKind, Safeguard, SafetyProperty, ThirdMachine,
    WATCHDOG_TICKS,
};

impl PairModel {
    /// Returns false if a fence device must first act or fail, because its timeout is about to end.
    pub(super) fn can_tick(&self, state: &PairState) -> bool {
        let limit =
            if self.allows_fault(Fault::LateDevice) { 2 * self.fence_slot_length() } else { self.fence_timeout };
        state.nodes.iter().all(|node| node.fence_command.is_none_or(|command| command.age + 1 < limit))
    }

    pub(super) fn tick(&self, state: &mut PairState, network: Network) {
        let before = *state;
        for node in 0..2 {
            self.pass_time(state, network, node);
        }

        self.record_network(state, network);
        for node in 0..2 {
            self.probe_third_machine(state, network, node);
            self.probe_peer_host(state, network, node);
        }

        let sent = *state;
        let is_running = |node: &usize| sent.nodes[*node].power == RunState::Running;
        // After a short pause, the daemon reads its socket before it decides anything.
        let reads = |node: &usize| is_running(node) || (1..LEASE_TICKS).contains(&sent.nodes[*node].daemon.frozen_for);
        for node in (0..2).filter(reads).filter(|node| sent.receives_heartbeats(network, *node)) {
            self.receive_heartbeat(state, network, node);
            // A node keeps listening while its peer is in another epoch.
            state.nodes[node].daemon.is_listening |=
                before.nodes[node].daemon.is_listening && sent.nodes[1 - node].is_alone();
        }
        for node in (0..2).filter(reads).filter(|node| self.receives_reply(&before, network, *node)) {
            let daemon = &mut state.nodes[node].daemon;
            daemon.peer_silence = 0;
            daemon.is_listening |= before.nodes[node].daemon.is_listening;
        }

        for node in (0..2).filter(is_running) {
            self.query_tiebreaker(state, network, node);
            self.renew_lease(state, network, node);
        }
    }

    /// Records the facts about the network that restrict later faults, or that the property reads.
    fn record_network(&self, state: &mut PairState, network: Network) {
        let has_splits = self.third_machine == ThirdMachine::Absent || self.allows_fault(Fault::Split);
        if self.safety_property == SafetyProperty::SilentNodeWaits {
            let (local, is_silent) = (&mut state.nodes[0], network == Network::SilentPort(0));
            state.last_network = if is_silent { network } else { Network::Up };
            if !is_silent {
                let is_known = local.knew_third_machine || local.power == RunState::Running;
                local.knew_third_machine = is_known && !state.is_third_machine_down;
            }
        } else if !has_splits {
            state.cut_off_node = match network {
                Network::NoCarrier(node) | Network::SilentPort(node) => Some(node),
                _ => state.cut_off_node.filter(|_| !state.is_connected(network)),
            };
            let is_relevant = matches!(network, Network::SilentPort(_) | Network::PortOpening);
            state.last_network = if is_relevant { network } else { Network::Up };
        }
    }

    /// Sends the probe whose reply lets a node borrow the first turn. A probe without a reply could only make the peer yield.
    fn probe_peer_host(&self, state: &mut PairState, network: Network, node: usize) {
        let (local, peer) = (state.nodes[node], state.nodes[1 - node]);
        let is_due = local.power == RunState::Running && local.daemon.since_contact == DEADTIME_TICKS - 1;
        let answers = matches!(network, Network::Up | Network::Filtered)
            && !matches!(peer.power, RunState::Off | RunState::GuestPaused);
        if is_due && answers {
            state.nodes[node].daemon.has_probe_reply = true;
            // A daemon receives probes only while its peer is late.
            state.nodes[1 - node].daemon.was_probed |= peer.daemon.since_contact > 0;
        }
    }

    /// Returns true if `node` counts a probe reply for the peer's address in place of a heartbeat.
    fn receives_reply(&self, state: &PairState, network: Network, node: usize) -> bool {
        let is_counted = self.enforces(Safeguard::RepliesReplaceHeartbeats)
            && (!state.nodes[node].daemon.is_listening || self.enforces(Safeguard::RepliesProlongListening));
        network == Network::DarkCable && state.nodes[1 - node].serves(ResourceKind::Address) && is_counted
    }

    fn pass_time(&self, state: &mut PairState, network: Network, node: usize) {
        let has_carrier = network != Network::NoCarrier(node);
        let reaches_peer_host =
            matches!(network, Network::Up | Network::LostProbe(_)) && state.nodes[1 - node].power != RunState::Off;
        let local = &mut state.nodes[node];
        if let Some(command) = &mut local.fence_command {
            command.age += u8::from(self.safety_property == SafetyProperty::OneSurvives);
        }

        if matches!(local.power, RunState::Off | RunState::GuestPaused) {
            return;
        }

        local.lease = local.lease.saturating_sub(1);
        if self.protection == Protection::DiskLockAndWatchdog && local.is_resource_running {
            local.ticks_since_pet += 1;
            if local.ticks_since_pet > WATCHDOG_TICKS {
                return local.switch_off();
            }
        }

        if local.power == RunState::NoDaemon {
            return;
        }

        let daemon = &mut local.daemon;
        let host_answers = reaches_peer_host && self.protection == Protection::Ping;
        daemon.host_reply_ticks = if host_answers { LEASE_TICKS } else { daemon.host_reply_ticks.saturating_sub(1) };
        daemon.peer_silence = (DEADTIME_TICKS + self.extra_wait()).min(daemon.peer_silence + 1);

        // The time since the last contact is counted only where it can affect fencing, which reduces the number of
        // states.
        let can_fence = local.may_fence && (daemon.has_had_contact || self.allows_fault(Fault::RestartInSplit));
        if self.safety_property == SafetyProperty::OneSurvives && can_fence {
            let period = 2 * self.fence_slot_length();
            daemon.since_contact += 1;
            if daemon.since_contact >= DEADTIME_TICKS + 2 * period {
                daemon.since_contact -= period;
            }
        }

        daemon.frozen_for = if local.power == RunState::Frozen { LEASE_TICKS.min(daemon.frozen_for + 1) } else { 0 };
        // Silence that a node could not have observed does not count against its peer (R-MEM-5, R-MEM-7).
        if !has_carrier || daemon.frozen_for == LEASE_TICKS {
            (daemon.peer_silence, daemon.tiebreaker_won_for) = (0, None);
            daemon.is_listening = self.enforces(Safeguard::Listening);
        }
        daemon.is_listening &= daemon.peer_silence < DEADTIME_TICKS + self.extra_wait();
    }

    pub(super) fn receive_heartbeat(&self, state: &mut PairState, network: Network, node: usize) {
        let sent = *state;
        let (local, peer) = (&mut state.nodes[node], &sent.nodes[1 - node]);
        local.daemon.peer_silence = 0;
        local.daemon.is_retrying = false;
        local.daemon.peer_is_fenced &= !self.enforces(Safeguard::PacketCancelsFence);
        local.daemon.is_fence_simulated &= local.daemon.peer_is_fenced;
        local.daemon.peer_is_reported_off &= !self.enforces(Safeguard::PacketCancelsOffReport);
        local.daemon.peer_has_released = false;
        local.daemon.is_fence_target = self.safety_property == SafetyProperty::OneSurvives
            && peer.fence_command.is_some_and(|command| !command.is_forgotten);

        if let Some(command) = &mut local.fence_command {
            command.is_outdated = true;
            command.has_seen_contact |=
                sent.is_connected(network) && self.safety_property == SafetyProperty::OneSurvives;
        }

        match (&mut local.saved, peer.saved) {
            (SavedState::Alone { has_seen_peer, .. }, _) => *has_seen_peer = true,
            (SavedState::Empty, saved) => {
                local.daemon.has_seen_peer_epoch |= self.uses_disk_lock() && saved != SavedState::Empty
            }
            (SavedState::Paired(_), SavedState::Empty) => local.daemon.peer_has_released = sent.is_connected(network),
            // The peer has continued alone, so this node's epoch is over (R-LEDGER-6).
            (SavedState::Paired(_), SavedState::Alone { .. }) => {
                (local.daemon.is_confirmed, local.may_fence) = (false, false)
            }
            (SavedState::Paired(_), SavedState::Paired(_)) => {}
        }

        if !sent.is_connected(network) {
            return;
        }
        (local.daemon.since_contact, local.daemon.has_probe_reply, local.daemon.was_probed) = (0, false, false);
        local.daemon.has_had_contact = self.safety_property == SafetyProperty::OneSurvives;
        // A sole voter starts nothing until a peer that has returned has stopped its resources and given up its epoch.
        local.daemon.blocks_data &= local.is_alone() && (peer.is_alone() || peer.is_resource_running);
        if sent.is_paired() {
            (local.daemon.is_confirmed, local.daemon.is_listening) = (true, false);
            local.daemon.has_inherited_resource = false;
            local.may_fence = self.has_fence_device();
        }

        if state.lock_holder == Some(node) && (sent.is_paired() || local.saved == SavedState::Empty) {
            state.lock_holder = None;
        }
    }

    fn query_tiebreaker(&self, state: &mut PairState, network: Network, node: usize) {
        let local = &state.nodes[node];
        let is_favoured = if self.uses_disk_lock() {
            let is_needed = local.is_alone()
                || local.daemon.peer_silence >= DEADTIME_TICKS
                || (local.is_resource_running && !state.is_connected(network));
            let is_free = state.lock_holder.is_none()
                || (!self.enforces(Safeguard::PersistentLock) && state.nodes[1 - node].power != RunState::Running);
            if is_needed && is_free && network != Network::NoCarrier(node) {
                state.lock_holder = Some(node);
            }
            state.lock_holder == Some(node)
        } else {
            self.protection == Protection::Ping && state.reaches_third_machine(network, node)
        };

        let longest =
            if self.protection == Protection::DiskLockAndWatchdog { LEASE_TICKS + WATCHDOG_TICKS } else { LEASE_TICKS };
        let longest = longest + self.extra_wait();
        let daemon = &mut state.nodes[node].daemon;
        daemon.tiebreaker_won_for =
            is_favoured.then(|| daemon.tiebreaker_won_for.map_or(0, |age| longest.min(age + 1)));
    }

    /// Renews the node's lease if its protection allows that, following the table at the beginning of protocol section
    /// 3.
    fn renew_lease(&self, state: &mut PairState, network: Network, node: usize) {
        let is_acknowledged = state.is_connected(network) && state.is_paired();
        let has_carrier = network != Network::NoCarrier(node);
        let local = &mut state.nodes[node];
        let has_tiebreaker = self.uses_disk_lock() || self.protection == Protection::Ping;
        let is_entitled =
            local.is_alone() || !has_tiebreaker || is_acknowledged || local.daemon.tiebreaker_won_for.is_some();

        if self.is_isolated(local) {
            local.lease = 0;
        } else if is_entitled && has_carrier && local.daemon.is_confirmed && !local.daemon.is_listening {
            local.lease = self.lease(node);
        } else if !is_entitled && local.lease == 0 && self.protection == Protection::Ping {
            // With only ping nodes as evidence, an expired lease is renewed only after the node has listened
            // (R-LEASE-5).
            (local.daemon.peer_silence, local.daemon.is_listening) = (0, self.enforces(Safeguard::Listening));
        }

        if local.lease > 0 {
            local.ticks_since_pet = 0;
        }
    }
}
