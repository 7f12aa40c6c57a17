//! The effects of one tick: time passes, heartbeats arrive, and running daemons renew their leases.

use super::state::{Network, Power, Saved, State};
use super::world::{Claim, DEADTIME, Fault, LEASE, Protection, Safeguard, WATCHDOG, World};

impl World {
    /// Returns false if a fence device must first act or fail, because its timeout is about to end.
    pub(super) fn can_tick(&self, state: &State) -> bool {
        let limit = if self.allows(Fault::LateDevice) { 2 * self.turn() } else { self.fence_timeout };
        state.nodes.iter().all(|node| node.command.is_none_or(|command| command.age + 1 < limit))
    }

    pub(super) fn tick(&self, state: &mut State, network: Network) {
        for node in 0..2 {
            self.pass_time(state, network, node);
        }

        state.cut_off = match network {
            Network::NoCarrier(node) | Network::DeadUplink(node) if self.protection == Protection::Ping => Some(node),
            _ => state.cut_off.filter(|_| !state.is_connected(network)),
        };

        let sent = *state;
        let is_running = |node: &usize| sent.nodes[*node].power == Power::Running;
        // After a short pause, the daemon reads its socket before it decides anything.
        let reads = |node: &usize| is_running(node) || (1..LEASE).contains(&sent.nodes[*node].daemon.frozen_for);
        for node in (0..2).filter(reads).filter(|node| sent.receives(network, *node)) {
            self.receive_heartbeat(state, network, node);
        }

        for node in (0..2).filter(is_running) {
            self.query_tiebreaker(state, network, node);
            self.renew_lease(state, network, node);
        }
    }

    fn pass_time(&self, state: &mut State, network: Network, node: usize) {
        let has_carrier = network != Network::NoCarrier(node);
        let reaches_peer_host = network == Network::Up && state.nodes[1 - node].power != Power::Off;
        let local = &mut state.nodes[node];
        if let Some(command) = &mut local.command {
            command.age += u8::from(self.claim == Claim::OneSurvives);
        }

        if matches!(local.power, Power::Off | Power::GuestPaused) {
            return;
        }

        local.lease = local.lease.saturating_sub(1);
        if self.protection == Protection::DiskLockAndWatchdog && local.runs {
            local.unpetted += 1;
            if local.unpetted > WATCHDOG {
                return local.switch_off();
            }
        }

        if local.power == Power::NoDaemon {
            return;
        }

        let daemon = &mut local.daemon;
        let host_answers = reaches_peer_host && self.protection == Protection::Ping;
        daemon.host_answer = if host_answers { LEASE } else { daemon.host_answer.saturating_sub(1) };
        daemon.silence = (DEADTIME + self.extra_wait()).min(daemon.silence + 1);

        // Counting only where it can matter keeps the number of states down.
        let can_fence = local.may_fence && (daemon.has_had_contact || self.allows(Fault::RestartInSplit));
        if self.claim == Claim::OneSurvives && can_fence {
            let period = 2 * self.turn();
            daemon.since_contact += 1;
            if daemon.since_contact >= DEADTIME + 2 * period {
                daemon.since_contact -= period;
            }
        }

        daemon.frozen_for = if local.power == Power::Frozen { LEASE.min(daemon.frozen_for + 1) } else { 0 };
        // Silence that a node could not have observed does not count against its peer (R-MEM-5, R-MEM-7).
        if !has_carrier || daemon.frozen_for == LEASE {
            (daemon.silence, daemon.favoured_for) = (0, None);
            daemon.is_listening = self.keeps(Safeguard::Listening);
        }
        daemon.is_listening &= daemon.silence < DEADTIME + self.extra_wait();
    }

    pub(super) fn receive_heartbeat(&self, state: &mut State, network: Network, node: usize) {
        let sent = *state;
        let (local, peer) = (&mut state.nodes[node], &sent.nodes[1 - node]);
        local.daemon.silence = 0;
        local.daemon.is_retrying = false;
        local.daemon.peer_is_fenced &= !self.keeps(Safeguard::PacketCancelsFence);
        local.daemon.peer_has_released = false;

        if let Some(command) = &mut local.command {
            command.is_outdated = true;
            command.has_seen_contact |= sent.is_connected(network) && self.claim == Claim::OneSurvives;
        }

        match (&mut local.saved, peer.saved) {
            (Saved::Alone { has_heard_peer, .. }, _) => *has_heard_peer = true,
            (Saved::Empty, saved) => local.daemon.has_heard_epoch |= self.has_lock() && saved != Saved::Empty,
            (Saved::Paired(_), Saved::Empty) => local.daemon.peer_has_released = sent.is_connected(network),
            // The peer has continued alone, so this node's epoch is over (R-LEDGER-6).
            (Saved::Paired(_), Saved::Alone { .. }) => (local.daemon.is_confirmed, local.may_fence) = (false, false),
            (Saved::Paired(_), Saved::Paired(_)) => {}
        }

        if !sent.is_connected(network) {
            return;
        }
        local.daemon.since_contact = 0;
        local.daemon.has_had_contact = self.claim == Claim::OneSurvives;
        if sent.is_paired() {
            (local.daemon.is_confirmed, local.daemon.is_listening) = (true, false);
            local.may_fence = self.protection == Protection::Fencing;
        }

        if state.lock == Some(node) && (sent.is_paired() || local.saved == Saved::Empty) {
            state.lock = None;
        }
    }

    fn query_tiebreaker(&self, state: &mut State, network: Network, node: usize) {
        let local = &state.nodes[node];
        let is_favoured = if self.has_lock() {
            let is_needed =
                local.is_alone() || local.daemon.silence >= DEADTIME || (local.runs && !state.is_connected(network));
            let is_free = state.lock.is_none()
                || (!self.keeps(Safeguard::PersistentLock) && state.nodes[1 - node].power != Power::Running);
            if is_needed && is_free && network != Network::NoCarrier(node) {
                state.lock = Some(node);
            }
            state.lock == Some(node)
        } else {
            self.protection == Protection::Ping
                && ![Network::NoCarrier(node), Network::DeadUplink(node)].contains(&network)
        };

        let longest = if self.protection == Protection::DiskLockAndWatchdog { LEASE + WATCHDOG } else { LEASE };
        let longest = longest + self.extra_wait();
        let daemon = &mut state.nodes[node].daemon;
        daemon.favoured_for = is_favoured.then(|| daemon.favoured_for.map_or(0, |age| longest.min(age + 1)));
    }

    /// Applies the table at the beginning of protocol section 3.
    fn renew_lease(&self, state: &mut State, network: Network, node: usize) {
        let is_acknowledged = state.is_connected(network) && state.is_paired();
        let has_carrier = network != Network::NoCarrier(node);
        let local = &mut state.nodes[node];
        let has_tiebreaker = self.has_lock() || self.protection == Protection::Ping;
        let is_entitled = local.is_alone() || !has_tiebreaker || is_acknowledged || local.daemon.favoured_for.is_some();

        if is_entitled && has_carrier && local.daemon.is_confirmed && !local.daemon.is_listening {
            local.lease = self.lease(node);
        } else if !is_entitled && local.lease == 0 && self.protection == Protection::Ping {
            // With only ping nodes as evidence, an expired lease is renewed only after the node has listened
            // (R-LEASE-5).
            (local.daemon.silence, local.daemon.is_listening) = (0, self.keeps(Safeguard::Listening));
        }

        if local.lease > 0 {
            local.unpetted = 0;
        }
    }
}
