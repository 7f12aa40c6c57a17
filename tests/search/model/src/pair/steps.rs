//! The steps between two ticks: faults, and the actions of daemons, fence devices and operators.

use super::state::{FenceCommand, Network, PairState, RunState, SavedState};
use super::world::{Fault, PairModel, Protection, ResourceKind, Safeguard, SafetyProperty};
use hearth_fencer::{BlockedResources, PermitEvidence, TakeoverDecision};

/// One transition of the two-node model. A `usize` field is the index of the node that acts or is affected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Tick(Network),
    /// The node's last contact is one tick older than its peer's.
    MissLastHeartbeat(usize),
    PowerLoss(usize),
    DaemonCrash(usize),
    Freeze(usize),
    GuestPause(usize),
    /// The node boots, or its daemon starts or resumes.
    Run(usize),
    /// The disk of a node that is off is replaced.
    Restore(usize, SavedState),
    /// An operator tells the node that its peer is off.
    ConfirmOff(usize),
    /// The nodes form an epoch of two.
    Join,
    /// The resource is assigned to a node, or to none after its stop.
    Assign(Option<usize>),
    /// Only the new owner learns of the assignment.
    AssignUnseen(usize),
    Start(usize),
    Stop(usize),
    /// The node continues without its peer.
    TakeOver(usize),
    /// The node continues without its peer before it has written the disk lock.
    TakeOverWithoutLock(usize),
    /// The node's fence device reports that the peer is off.
    ReportOff(usize),
    Fence(usize),
    FenceSucceeds(usize),
    FenceFails(usize),
    FenceLies(usize),
}

impl PairModel {
    /// Returns the steps that are possible in `state`.
    pub(super) fn steps(&self, state: &PairState) -> Vec<Step> {
        let mut steps = Vec::new();
        let mut add = |is_possible: bool, step: Step| steps.extend(is_possible.then_some(step));

        let can_tick = self.can_tick(state);
        add(can_tick, Step::Tick(Network::Up));
        add(can_tick && self.allows_fault(Fault::Split), Step::Tick(Network::Split));
        let has_owner = state.nodes.iter().any(|node| node.power == RunState::Running && node.serves(self.resource));
        let pulled_cable = if has_owner { Fault::PulledCable } else { Fault::PulledCableWithoutOwner };
        add(can_tick && self.allows_fault(pulled_cable), Step::Tick(Network::DarkCable));

        let is_up_to_date =
            state.nodes.iter().all(|node| node.daemon.peer_silence == 0 && node.daemon.since_contact == 0);
        let is_in_contact = state.is_connected(Network::Up) && is_up_to_date;
        // The loser of a split stops before it rejoins (R-LEDGER-6).
        add(
            is_in_contact && !state.is_paired() && !state.nodes.iter().all(|node| node.is_resource_running),
            Step::Join,
        );

        let can_decide = is_in_contact && state.is_paired() && state.nodes.iter().all(|node| node.daemon.is_confirmed);
        let is_free = can_decide && state.nodes[0].saved == SavedState::Paired(None);
        add(can_decide && state.nodes.iter().all(|node| !node.is_resource_running), Step::Assign(None));

        for node in 0..2 {
            add(is_free, Step::Assign(Some(node)));
            add(is_free && self.allows_fault(Fault::SplitDuringMove), Step::AssignUnseen(node));
            self.fault_steps(state, node, &mut add);
            self.daemon_steps(state, node, &mut add);
        }
        steps
    }

    fn fault_steps(&self, state: &PairState, node: usize, add: &mut impl FnMut(bool, Step)) {
        let (local, peer) = (&state.nodes[node], &state.nodes[1 - node]);
        let (is_off, is_running) = (local.power == RunState::Off, local.power == RunState::Running);
        let uplink = if local.is_alone() { Fault::DeadUplinkWhileAlone } else { Fault::DeadUplink };
        let confirmation = if peer.is_alone() { Fault::ConfirmOffLastOwner } else { Fault::ConfirmOff };
        let alone = SavedState::Alone { has_seen_peer: false, is_peer_cleared: true };
        let can_tick = self.can_tick(state);
        // If the nodes reach the ping nodes alternately and never reach each other, that is a split, which is a
        // separate fault.
        let can_cut = can_tick && state.node_without_ping != Some(1 - node);

        let faults = [
            (Fault::Split, can_tick, Step::Tick(Network::OneWay(node))),
            (Fault::CarrierLoss, can_cut, Step::Tick(Network::NoCarrier(node))),
            (uplink, can_cut, Step::Tick(Network::DeadUplink(node))),
            (Fault::PowerLoss, true, Step::PowerLoss(node)),
            (Fault::DaemonCrash, is_running, Step::DaemonCrash(node)),
            (Fault::Freeze, is_running, Step::Freeze(node)),
            (Fault::GuestPause, is_running, Step::GuestPause(node)),
            (Fault::LostState, is_off, Step::Restore(node, SavedState::Empty)),
            (Fault::RestoredState, is_off, Step::Restore(node, SavedState::Paired(Some(node)))),
            (Fault::RestoredState, is_off, Step::Restore(node, SavedState::Paired(Some(1 - node)))),
            (Fault::RestoredAloneState, is_off, Step::Restore(node, alone)),
            (confirmation, is_running && peer.power == RunState::Off, Step::ConfirmOff(node)),
            (Fault::LyingDevice, local.fence_command.is_some(), Step::FenceLies(node)),
        ];
        for (fault, is_possible, step) in faults {
            add(is_possible && self.allows_fault(fault), step);
        }

        let has_just_met = state.nodes.iter().all(|node| node.daemon.has_had_contact && node.daemon.since_contact == 0);
        add(has_just_met, Step::MissLastHeartbeat(node));
        add(!is_running, Step::Run(node));
        add(local.fence_command.is_some(), Step::FenceSucceeds(node));
        add(local.fence_command.is_some(), Step::FenceFails(node));
    }

    fn daemon_steps(&self, state: &PairState, node: usize, add: &mut impl FnMut(bool, Step)) {
        let local = &state.nodes[node];
        if local.power != RunState::Running {
            return;
        }

        let is_assigned = local.saved == SavedState::Paired(Some(node))
            || matches!(local.saved, SavedState::Alone { is_peer_cleared: true, .. });
        let may_start = is_assigned && local.lease > 0 && local.daemon.is_confirmed && !local.daemon.is_listening;
        add(may_start, Step::Start(node));
        add(true, Step::Stop(node));

        let is_cut_off = state.node_without_ping == Some(node) && !self.allows_fault(Fault::DeadUplinkWhileAlone);
        match self.takeover_decision(state, node) {
            // Continuing alone without an uplink is the same exception as losing the uplink afterwards.
            Some(TakeoverDecision::Permit { evidence: PermitEvidence::Released | PermitEvidence::Fenced, .. })
                if is_cut_off => {}
            Some(TakeoverDecision::Permit { .. } | TakeoverDecision::KeepPermit) => {
                add(state.lock_holder != Some(1 - node), Step::TakeOver(node));
                add(self.allows_fault(Fault::LateLock), Step::TakeOverWithoutLock(node));
            }
            Some(TakeoverDecision::Fence) => {
                add(self.can_fence(state, node), Step::Fence(node));
                let uses_slots = self.safety_property == SafetyProperty::OneSurvives;
                add(uses_slots && state.nodes[1 - node].power == RunState::Off, Step::ReportOff(node));
            }
            Some(TakeoverDecision::Wait { .. }) | None => {}
        }
    }

    fn can_fence(&self, state: &PairState, node: usize) -> bool {
        let (local, peer) = (&state.nodes[node], &state.nodes[1 - node]);
        if local.fence_command.is_some() || (!local.may_fence && self.enforces(Safeguard::RightToFence)) {
            return false;
        }

        let has_flapped = peer.fence_command.is_some_and(|command| command.has_seen_contact);
        let is_scheduled =
            || local.daemon.is_retrying || local.daemon.peer_is_reported_off || self.is_in_fence_slot(state, node);
        let has_had_contact = local.daemon.has_had_contact || self.allows_fault(Fault::RestartInSplit);
        let is_flap_allowed = !has_flapped || self.allows_fault(Fault::FlapDuringFence);
        self.safety_property == SafetyProperty::OneOwner || (is_scheduled() && has_had_contact && is_flap_allowed)
    }

    /// Returns the state after `step`.
    pub(super) fn state_after(&self, before: &PairState, step: Step) -> PairState {
        let mut state = *before;
        let nodes = &mut state.nodes;
        match step {
            Step::Tick(network) => self.tick(&mut state, network),
            Step::MissLastHeartbeat(node) => nodes[node].daemon.since_contact = 1,
            Step::PowerLoss(node) => nodes[node].switch_off(),
            Step::DaemonCrash(node) => nodes[node].kill_daemon(),
            Step::Freeze(node) => nodes[node].power = RunState::Frozen,
            Step::GuestPause(node) => nodes[node].power = RunState::GuestPaused,
            Step::Run(node) => nodes[node].power = RunState::Running,
            Step::Restore(node, saved) => nodes[node].saved = saved,
            Step::ConfirmOff(node) => {
                nodes[node].daemon.peer_is_fenced = true;
                state.lock_holder = self.uses_disk_lock().then_some(node);
            }
            Step::Join => {
                let owner = nodes.iter().position(|node| node.is_resource_running);
                for node in nodes {
                    node.saved = SavedState::Paired(owner);
                    node.daemon.has_seen_peer_epoch = false;
                }
                // Joining is an exchange of packets.
                (0..2).for_each(|node| self.receive_heartbeat(&mut state, Network::Up, node));
            }
            Step::Assign(owner) => nodes.iter_mut().for_each(|node| node.saved = SavedState::Paired(owner)),
            Step::AssignUnseen(node) => nodes[node].saved = SavedState::Paired(Some(node)),
            Step::Start(node) => nodes[node].is_resource_running = true,
            Step::Stop(node) => (nodes[node].is_resource_running, nodes[node].ticks_since_pet) = (false, 0),
            Step::TakeOver(node) => {
                self.take_over(&mut state, node);
                state.lock_holder = self.uses_disk_lock().then_some(node);
            }
            Step::TakeOverWithoutLock(node) => self.take_over(&mut state, node),
            Step::ReportOff(node) => nodes[node].daemon.peer_is_reported_off = true,
            Step::Fence(node) => {
                let follows_off_report = nodes[node].daemon.peer_is_reported_off;
                nodes[node].fence_command = Some(FenceCommand { follows_off_report, ..FenceCommand::default() })
            }
            Step::FenceFails(node) => {
                nodes[node].fence_command = None;
                nodes[node].daemon.is_retrying = !self.enforces(Safeguard::RetriesTakeTurns);
            }
            Step::FenceSucceeds(node) | Step::FenceLies(node) => {
                let command = nodes[node].fence_command.take();
                nodes[node].daemon.peer_is_fenced |= command.is_some_and(|command| !command.is_outdated);
                if step == Step::FenceSucceeds(node) {
                    nodes[1 - node].switch_off();
                }
            }
        }
        state
    }

    fn take_over(&self, state: &mut PairState, node: usize) {
        let decision = self.takeover_decision(state, node);
        let local = &mut state.nodes[node];
        if let Some(TakeoverDecision::Permit { evidence, blocked_resources, .. }) = decision {
            let skips_wait = matches!(blocked_resources, Some(BlockedResources::UntilReset(_)))
                && !self.enforces(Safeguard::WaitForReset);
            let is_peer_cleared = blocked_resources.is_none() || self.resource == ResourceKind::Address || skips_wait;
            local.saved = SavedState::Alone { has_seen_peer: evidence == PermitEvidence::Released, is_peer_cleared };
        }

        let daemon = &mut local.daemon;
        daemon.is_confirmed = true;
        daemon.has_seen_peer_epoch = false;
        daemon.peer_has_released = false;
        local.lease = self.lease(node);
        local.ticks_since_pet = 0;
        local.may_fence = self.protection == Protection::Fencing;
    }
}
