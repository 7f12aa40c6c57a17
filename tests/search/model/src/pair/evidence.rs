//! Translates the model's state for the product's `decide` and `Turns`.

use super::state::{Power, Saved, State};
use super::world::{DEADTIME, LEASE, Protection, WATCHDOG, World};
use hearth_fencer::{
    ClusterSize, DiskLock, HostProbe, LocalFault, OtherRules, PeerEvidence, Pings, Situation, TakeoverDecision,
    TakeoverPolicy, TurnInputs, Turns, decide,
};
use hearth_types::Timestamp;
use std::time::Duration;

/// The current time. The state holds only ages, so any time that is later than all of them will do.
const NOW: Timestamp = Timestamp(1_000_000_000_000);

fn ticks(count: u8) -> Duration {
    Duration::from_secs(count.into())
}

/// Returns the end of a wait of `length` ticks that began `age` ticks ago.
fn end_of(length: u8, age: u8) -> Timestamp {
    NOW.before(ticks(age)) + ticks(length)
}

/// Returns why `node` needs a decision, or `None` if it needs none.
pub fn situation(state: &State, node: usize) -> Option<Situation> {
    let local = &state.nodes[node];
    match local.saved {
        _ if local.power != Power::Running => None,
        Saved::Empty => Some(Situation::FirstStart),
        Saved::Alone { is_cleared, .. } if local.daemon.is_confirmed => (!is_cleared).then_some(Situation::LostAgain),
        Saved::Alone { has_heard_peer: false, .. } => Some(Situation::Reboot),
        Saved::Alone { .. } | Saved::Paired(_) => Some(Situation::Survivor),
    }
}

impl World {
    /// Returns the product's decision for `node`, or `None` if it needs none.
    pub(super) fn decision(&self, state: &State, node: usize) -> Option<TakeoverDecision> {
        let policy = TakeoverPolicy {
            fencing: self.protection == Protection::Fencing,
            tiebreaker_ping: self.protection == Protection::Ping,
            tiebreaker_disk: self.has_lock(),
            unfenced: self.protection != Protection::Manual,
        };
        Some(decide(policy, situation(state, node)?, &self.evidence(state, node), NOW))
    }

    fn evidence(&self, state: &State, node: usize) -> PeerEvidence {
        let daemon = &state.nodes[node].daemon;
        let has_watchdog = self.protection == Protection::DiskLockAndWatchdog;
        PeerEvidence {
            local_fault: daemon.is_listening.then_some(LocalFault::Listening),
            size: ClusterSize::Pair,
            released: daemon.peer_has_released,
            // A heartbeat moves `lost_at`. Other signs of life can only delay a takeover, so safety must not need them.
            sign_of_life: None,
            host: if daemon.host_answer > 0 {
                HostProbe::Answering { until: end_of(daemon.host_answer, 0) }
            } else {
                HostProbe::Silent
            },
            lost_at: end_of(DEADTIME + self.extra_wait(), daemon.silence),
            fenced: daemon.peer_is_fenced,
            other_rules: daemon.has_heard_epoch.then_some(OtherRules::NeedsNoLock),
            pings: daemon.favoured_for.map_or(Pings::Minority, |age| Pings::Majority { stable_at: end_of(LEASE, age) }),
            lock: daemon.favoured_for.map(|age| DiskLock {
                lease_expires_at: end_of(LEASE + self.extra_wait(), age),
                reset_at: has_watchdog.then(|| end_of(LEASE + self.extra_wait() + WATCHDOG, age)),
            }),
        }
    }

    /// Returns true if the product's schedule lets `node` give a fence command now.
    pub(super) fn has_turn(&self, state: &State, node: usize) -> bool {
        let local = &state.nodes[node];
        let is_first = if let Saved::Paired(Some(owner)) = local.saved { owner == node } else { node == 0 };
        let turns = Turns::new(TurnInputs {
            origin: end_of(DEADTIME, local.daemon.since_contact),
            local_turn: ticks(self.turn()),
            peer_turn: ticks(self.turn()),
            is_first,
            // A node that is not connected has fewer of the same turns.
            is_connected: true,
            tolerance: ticks(LEASE),
        });
        turns.next(NOW) == NOW
    }
}
