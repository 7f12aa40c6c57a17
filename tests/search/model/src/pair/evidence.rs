//! Translates the model's state into the inputs of the product's `decide_takeover`, `releases_data` and `FenceTimeSlots`.

use super::state::{PairState, RunState, SavedState};
use super::world::{DEADTIME_TICKS, LEASE_TICKS, PairModel, Protection, Safeguard, WATCHDOG_TICKS};
use hearth_fencer::{
    ClusterSize, DiskLock, FenceTimeSlots, HostProbe, LocalFault, PeerEvidence, PingResult, PolicyMismatch,
    TakeoverDecision, TakeoverPolicy, TakeoverSituation, TimeSlotInputs, decide_takeover, releases_data,
};
use hearth_types::{PermitKind, Timestamp};
use std::time::Duration;

/// The current time. The state holds only ages, so any time that is later than all of them will do.
const NOW: Timestamp = Timestamp(1_000_000_000_000);

fn ticks_to_duration(count: u8) -> Duration {
    Duration::from_secs(count.into())
}

/// Returns the end of a wait of `length` ticks that began `age` ticks ago.
fn end_of_wait(length: u8, age: u8) -> Timestamp {
    NOW.saturating_sub(ticks_to_duration(age)) + ticks_to_duration(length)
}

/// Returns the situation in which `node` has to decide whether to continue without its peer, or `None` if there is
/// nothing to decide.
pub fn takeover_situation(state: &PairState, node: usize) -> Option<TakeoverSituation> {
    let local = &state.nodes[node];
    match local.saved {
        _ if local.power != RunState::Running => None,
        SavedState::Empty => Some(TakeoverSituation::FirstStart),
        SavedState::Alone { is_peer_cleared, .. } if local.daemon.is_confirmed => {
            (!is_peer_cleared).then_some(TakeoverSituation::LostAgain)
        }
        SavedState::Alone { has_seen_peer: false, .. } => Some(TakeoverSituation::Reboot),
        SavedState::Alone { .. } | SavedState::Paired(_) => Some(TakeoverSituation::Survivor),
    }
}

impl PairModel {
    /// Returns the product's takeover decision for `node`, or `None` if the node has nothing to decide.
    pub(super) fn takeover_decision(&self, state: &PairState, node: usize) -> Option<TakeoverDecision> {
        Some(decide_takeover(self.policy(), takeover_situation(state, node)?, &self.evidence(state, node), NOW))
    }

    /// Returns true if `node` regards the data as unused on its peer once it has continued with `permit`.
    pub(super) fn clears_data(&self, state: &PairState, node: usize, permit: PermitKind) -> bool {
        let local = &state.nodes[node];
        let trusts_state = local.daemon.is_confirmed
            || local.daemon.has_inherited_resource
            || !self.enforces(Safeguard::BootedNodeDoubtsState);
        let is_unflagged = match local.saved {
            // A node that resumes its own epoch changes no flag, whatever its permit is.
            SavedState::Alone { is_peer_cleared, has_seen_peer: false } if !local.daemon.is_confirmed => {
                return is_peer_cleared;
            }
            SavedState::Alone { is_peer_cleared, .. } => is_peer_cleared,
            SavedState::Paired(Some(owner)) => owner == node,
            SavedState::Paired(None) => !self.enforces(Safeguard::UnassignedDataWaits),
            SavedState::Empty => false,
        };
        // Missed writes only withdraw the consent, and no search for two owners of data has the consent.
        let is_released = releases_data(self.policy(), permit, false) || !self.enforces(Safeguard::DataNeedsProof);
        is_released || (is_unflagged && trusts_state)
    }

    fn policy(&self) -> TakeoverPolicy {
        TakeoverPolicy {
            has_fencing: self.has_fence_device(),
            tiebreaker_ping: self.protection == Protection::Ping,
            tiebreaker_disk: self.uses_disk_lock(),
            allows_unfenced: self.protection != Protection::Manual,
            allows_unfenced_data: self.has_consent,
            allows_minority: false,
        }
    }

    fn evidence(&self, state: &PairState, node: usize) -> PeerEvidence {
        let daemon = &state.nodes[node].daemon;
        let has_watchdog = self.protection == Protection::DiskLockAndWatchdog;
        let isolation = self.suspects_own_network(&state.nodes[node]).then_some(LocalFault::Isolated);
        PeerEvidence {
            local_fault: daemon.is_listening.then_some(LocalFault::Listening).or(isolation),
            cluster_size: ClusterSize::Pair,
            has_resigned: daemon.peer_has_released,
            // A heartbeat moves `lost_at`, and so does a probe reply while the cable is dark. Other signs of life can
            // only delay a takeover, so safety must not need them.
            sign_of_life: None,
            host_probe: if daemon.host_reply_ticks > 0 {
                HostProbe::Answering { until: end_of_wait(daemon.host_reply_ticks, 0) }
            } else {
                HostProbe::Silent
            },
            lost_at: end_of_wait(DEADTIME_TICKS + self.extra_wait(), daemon.peer_silence),
            is_fenced: daemon.peer_is_fenced,
            is_fence_simulated: daemon.is_fence_simulated,
            policy_mismatch: daemon.has_seen_peer_epoch.then_some(PolicyMismatch::NeedsNoLock),
            pings: daemon
                .tiebreaker_won_for
                .map_or(PingResult::Minority, |age| PingResult::Majority { stable_at: end_of_wait(LEASE_TICKS, age) }),
            disk_lock: daemon.tiebreaker_won_for.map(|age| DiskLock {
                lease_expires_at: end_of_wait(LEASE_TICKS + self.extra_wait(), age),
                reset_at: has_watchdog.then(|| end_of_wait(LEASE_TICKS + self.extra_wait() + WATCHDOG_TICKS, age)),
            }),
        }
    }

    /// Returns true if the product's fencing time slots allow `node` to send a fence command now.
    pub(super) fn is_in_fence_slot(&self, state: &PairState, node: usize) -> bool {
        let local = &state.nodes[node];
        let has_first_slot = if let SavedState::Paired(Some(owner)) = local.saved { owner != node } else { node == 0 };
        let yields = has_first_slot && local.daemon.was_probed && self.enforces(Safeguard::ProbedNodeYields);
        let slots = FenceTimeSlots::new(TimeSlotInputs {
            origin: end_of_wait(DEADTIME_TICKS, local.daemon.since_contact),
            local_slot_length: ticks_to_duration(self.fence_slot_length()),
            peer_slot_length: ticks_to_duration(self.fence_slot_length()),
            has_first_slot,
            // Any other reason to skip a slot leaves a subset of the same slots, so this is the worst case.
            skips_slot: yields || (local.daemon.is_fence_target && self.enforces(Safeguard::TargetYields)),
            borrows_slot: !has_first_slot && local.daemon.has_probe_reply,
            start_window: ticks_to_duration(LEASE_TICKS),
        });
        slots.next_start_time(NOW) == NOW
    }
}
