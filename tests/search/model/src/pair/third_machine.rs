//! Models what a node concludes about its own network from the replies of a third machine (R-MEM-11, R-MEM-12).

use super::state::{Network, Node, PairState, RunState};
use super::world::{DEADTIME_TICKS, LEASE_TICKS, PairModel, Safeguard, ThirdMachine};

/// The ticks by which the peer must outlast the third machine before the third machine counts as failed. One lost probe
/// is tolerated.
pub const FORGET_TICKS: u8 = 2;

/// The product's `Reach`: what the third machine shows about a node's network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// The network works, or no third machine is known that could show otherwise.
    Unsuspected,
    /// The peer is late, and the third machine has not answered since.
    Undecided,
    /// The peer and the third machine have been silent for a lease.
    Lost,
    /// The node has a default router, but has received nothing since its daemon started.
    NotYet,
}

/// A daemon's memory of the packets that it has received from any machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct ProbeHistory {
    /// The ticks from the third machine's last reply to the last packet of any machine, at most [`FORGET_TICKS`]. `None`
    /// if nothing has been received.
    pub reply_lag: Option<u8>,
    /// The ticks since the last packet of any machine, at most a lease. They are counted only while a third machine is
    /// known.
    pub silence: u8,
}

impl PairModel {
    pub(super) fn reach(&self, local: &Node) -> Reach {
        match (local.probes.reply_lag, local.probes.silence) {
            _ if self.third_machine == ThirdMachine::Absent => Reach::Unsuspected,
            (None, _) => Reach::NotYet,
            (_, 0) => Reach::Unsuspected,
            (_, LEASE_TICKS..) => Reach::Lost,
            _ => Reach::Undecided,
        }
    }

    /// Returns true if the node must give up its lease.
    pub(super) fn is_isolated(&self, local: &Node) -> bool {
        self.reach(local) == Reach::Lost && !local.daemon.is_isolation_overruled && self.enforces(Safeguard::Isolation)
    }

    /// Returns true if the node has booted, and is still waiting for a packet from any machine.
    pub(super) fn awaits_network(&self, local: &Node) -> bool {
        let daemon = &local.daemon;
        let is_exempt = daemon.has_inherited_resource || daemon.has_waited_for_network || daemon.is_isolation_overruled;
        self.reach(local) == Reach::NotYet && !is_exempt && self.enforces(Safeguard::WaitForNetwork)
    }

    /// Returns true if the node reports `LocalFault::Isolated` to the takeover decision.
    pub(super) fn suspects_own_network(&self, local: &Node) -> bool {
        let is_undecided = self.reach(local) == Reach::Undecided && self.enforces(Safeguard::WaitForReply);
        is_undecided || self.is_isolated(local) || self.awaits_network(local)
    }

    /// Carries out one round of probes of `node`, and records whether a heartbeat has arrived.
    pub(super) fn probe_third_machine(&self, state: &mut PairState, network: Network, node: usize) {
        let local = &state.nodes[node];
        if self.third_machine == ThirdMachine::Absent || !matches!(local.power, RunState::Running | RunState::Frozen) {
            return;
        }

        // A frozen daemon sends no probes, but its socket keeps the heartbeats that arrive. A new daemon accepts only
        // heartbeats that acknowledge its own.
        let has_probed = local.daemon.frozen_for < LEASE_TICKS;
        let is_answered =
            has_probed && state.reaches_third_machine(network, node) && network != Network::LostProbe(node);
        let has_heartbeat = state.receives_heartbeats(network, node)
            && (local.probes.reply_lag.is_some() || state.is_connected(network));
        let (reach_before, was_isolated) = (self.reach(local), self.is_isolated(local));

        let local = &mut state.nodes[node];
        local.probes = self.history_after(local.probes, has_probed, is_answered, has_heartbeat);
        let reach = self.reach(local);
        let daemon = &mut local.daemon;
        if reach == Reach::Unsuspected {
            // The peer may have taken over, and its first heartbeat may arrive later than the first reply.
            if was_isolated && self.enforces(Safeguard::ListenAfterIsolation) {
                (daemon.peer_silence, daemon.is_listening) = (0, true);
            } else if reach_before == Reach::NotYet && self.enforces(Safeguard::DeadtimeAfterFirstReply) {
                daemon.peer_silence = 0;
            }
            (daemon.is_isolation_overruled, daemon.has_waited_for_network) = (false, false);
        }
        daemon.blocks_data &= reach == Reach::NotYet || daemon.peer_silence < DEADTIME_TICKS;
    }

    fn history_after(
        &self,
        old: ProbeHistory,
        has_probed: bool,
        is_answered: bool,
        has_heartbeat: bool,
    ) -> ProbeHistory {
        if is_answered {
            return ProbeHistory { reply_lag: Some(0), silence: 0 };
        }
        if !has_heartbeat {
            let is_known = old.reply_lag.is_some_and(|lag| lag < FORGET_TICKS);
            return ProbeHistory { silence: LEASE_TICKS.min(old.silence + u8::from(is_known)), ..old };
        }

        let added_lag = match self.enforces(Safeguard::OnlyProbesDuringContactCount) {
            _ if !self.enforces(Safeguard::ForgetFailedThirdMachine) => 0,
            true => u8::from(has_probed),
            false => old.silence + 1,
        };
        let lag = old.reply_lag.map_or(FORGET_TICKS, |lag| FORGET_TICKS.min(lag + added_lag));
        ProbeHistory { reply_lag: Some(lag), silence: 0 }
    }
}
