//! The steps between two ticks: faults, and the actions of daemons, fence devices and operators.

use super::state::{FenceCommand, Network, Node, PairState, RunState, SavedState};
use super::third_machine::{ProbeHistory, Reach};
use super::world::{Fault, PairModel, Protection, ResourceKind, Safeguard, SafetyProperty, ThirdMachine};
use hearth_fencer::{BlockedResources, PermitEvidence, TakeoverDecision};

/// One transition of the two-node model. A `usize` field is the index of the node that acts or is affected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Tick(Network),
    /// The node's last contact is one tick older than its peer's.
    MissLastHeartbeat(usize),
    PowerLoss(usize),
    DaemonCrash(usize),
    RestartWithOtherGroup(usize),
    Freeze(usize),
    GuestPause(usize),
    /// The node boots, or its daemon starts or resumes.
    Run(usize),
    /// The disk of a node that is off is replaced.
    Restore(usize, SavedState),
    /// An operator tells the node that its peer is off.
    ConfirmOff(usize),
    ThirdMachineFails,
    ThirdMachineRecovers,
    /// A minute has passed since the node's daemon started.
    NetworkWaitEnds(usize),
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
        add(can_tick && self.safety_property == SafetyProperty::OneSurvives, Step::Tick(Network::Filtered));
        let has_owner = state.nodes.iter().any(|node| node.power == RunState::Running && node.serves(self.resource));
        let pulled_cable = if has_owner { Fault::PulledCable } else { Fault::PulledCableWithoutOwner };
        add(can_tick && self.allows_fault(pulled_cable), Step::Tick(Network::DarkCable));
        let was_cut_off = |node: usize| matches!(self.reach(&state.nodes[node]), Reach::Lost | Reach::NotYet);
        let can_open = matches!(state.last_network, Network::SilentPort(node) if was_cut_off(node));
        add(can_tick && can_open, Step::Tick(Network::PortOpening));
        let change = if state.is_third_machine_down { Step::ThirdMachineRecovers } else { Step::ThirdMachineFails };
        add(self.third_machine == ThirdMachine::Failing, change);

        let is_up_to_date =
            state.nodes.iter().all(|node| node.daemon.peer_silence == 0 && node.daemon.since_contact == 0);
        let has_network = state.nodes.iter().all(|node| self.reach(node) == Reach::Unsuspected);
        let is_in_contact = state.is_connected(Network::Up) && is_up_to_date && has_network;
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
        let alone = SavedState::Alone { has_seen_peer: false, is_peer_cleared: true };
        let would_resume = if self.resource == ResourceKind::Data { peer.saved == alone } else { peer.is_alone() };
        let confirmation = if would_resume { Fault::ConfirmOffLastOwner } else { Fault::ConfirmOff };
        let is_reachable = self.reach(local) == Reach::Unsuspected;
        let can_confirm = is_running
            && peer.power == RunState::Off
            && (is_reachable || self.allows_fault(Fault::ConfirmOffWhileCutOff));
        let can_tick = self.can_tick(state);
        // If both nodes keep reaching the third machine and never reach each other, that is a split, which is a
        // separate fault.
        let can_cut = can_tick && state.cut_off_node != Some(1 - node) && state.last_network != Network::PortOpening;
        let has_received_nothing = self.reach(local) == Reach::NotYet;
        let has_other_group = is_running && local.lease > 0;
        let can_lose_probe = state.is_connected(Network::Up) && local.probes.reply_lag == Some(0);

        let faults = [
            (Fault::Split, can_tick, Step::Tick(Network::OneWay(node))),
            (Fault::CarrierLoss, can_cut, Step::Tick(Network::NoCarrier(node))),
            (Fault::SilentPort, can_cut, Step::Tick(Network::SilentPort(node))),
            (Fault::SilentPortAtBoot, can_cut && has_received_nothing, Step::Tick(Network::SilentPort(node))),
            (Fault::LongSilenceAtBoot, is_running && self.awaits_network(local), Step::NetworkWaitEnds(node)),
            (Fault::LostProbe, can_tick && can_lose_probe, Step::Tick(Network::LostProbe(node))),
            (Fault::PowerLoss, true, Step::PowerLoss(node)),
            (Fault::DaemonCrash, is_running, Step::DaemonCrash(node)),
            (Fault::RestartWithOtherGroup, has_other_group && has_received_nothing, Step::RestartWithOtherGroup(node)),
            (Fault::Freeze, is_running, Step::Freeze(node)),
            (Fault::GuestPause, is_running, Step::GuestPause(node)),
            (Fault::LostState, is_off, Step::Restore(node, SavedState::Empty)),
            (Fault::RestoredState, is_off, Step::Restore(node, SavedState::Paired(Some(node)))),
            (Fault::RestoredState, is_off, Step::Restore(node, SavedState::Paired(Some(1 - node)))),
            (Fault::RestoredAloneState, is_off, Step::Restore(node, alone)),
            (confirmation, can_confirm, Step::ConfirmOff(node)),
            (Fault::LyingDevice, local.fence_command.is_some(), Step::FenceLies(node)),
        ];
        for (fault, is_possible, step) in faults {
            let is_spared = node == 1 && self.observes_one_node() && fault != Fault::PowerLoss;
            add(is_possible && self.allows_fault(fault) && !is_spared, step);
        }

        let has_just_met = state.nodes.iter().all(|node| node.daemon.has_had_contact && node.daemon.since_contact == 0);
        add(has_just_met, Step::MissLastHeartbeat(node));
        add(!is_running, Step::Run(node));
        let is_null = self.protection == Protection::NullDevice;
        add(local.fence_command.is_some(), if is_null { Step::FenceLies(node) } else { Step::FenceSucceeds(node) });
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
        add(may_start && !local.daemon.blocks_data, Step::Start(node));
        add(true, Step::Stop(node));

        match self.takeover_decision(state, node) {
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
        self.safety_property != SafetyProperty::OneSurvives || (is_scheduled() && has_had_contact && is_flap_allowed)
    }

    /// Returns the state after `step`.
    pub(super) fn state_after(&self, before: &PairState, step: Step) -> PairState {
        let mut state = *before;
        let nodes = &mut state.nodes;
        match step {
            Step::Tick(network) => self.tick(&mut state, network),
            Step::MissLastHeartbeat(node) => nodes[node].daemon.since_contact = 1,
            Step::PowerLoss(node) => nodes[node].switch_off(),
            Step::DaemonCrash(node) => {
                nodes[node].kill_daemon();
                if !self.enforces(Safeguard::RestartKeepsThirdMachine) {
                    nodes[node].probes = ProbeHistory::default();
                }
            }
            Step::RestartWithOtherGroup(node) => {
                let stays_blocked = nodes[node].daemon.blocks_data && self.enforces(Safeguard::RestartKeepsDataBlocked);
                state = self.state_after(&self.state_after(before, Step::DaemonCrash(node)), Step::Run(node));
                // A daemon that finds anything running does not regard its node as freshly booted.
                let daemon = &mut state.nodes[node].daemon;
                (daemon.has_waited_for_network, daemon.blocks_data) = (true, stays_blocked);
            }
            Step::Freeze(node) => nodes[node].power = RunState::Frozen,
            Step::GuestPause(node) => nodes[node].power = RunState::GuestPaused,
            Step::Run(node) => self.run_daemon(&mut nodes[node]),
            Step::Restore(node, saved) => nodes[node].saved = saved,
            Step::ConfirmOff(node) => {
                let is_cut_off = self.is_isolated(&nodes[node]) || self.awaits_network(&nodes[node]);
                let daemon = &mut nodes[node].daemon;
                (daemon.peer_is_fenced, daemon.is_fence_simulated, daemon.blocks_data) = (true, false, false);
                daemon.is_isolation_overruled |= is_cut_off;
                state.lock_holder = self.uses_disk_lock().then_some(node);
            }
            Step::ThirdMachineFails => state.is_third_machine_down = true,
            Step::ThirdMachineRecovers => state.is_third_machine_down = false,
            Step::NetworkWaitEnds(node) => nodes[node].daemon.has_waited_for_network = true,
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
                let daemon = &mut nodes[node].daemon;
                if !daemon.peer_is_fenced && command.is_some_and(|command| !command.is_outdated) {
                    daemon.peer_is_fenced = true;
                    daemon.is_fence_simulated =
                        self.protection == Protection::NullDevice && self.enforces(Safeguard::NullIsNoProof);
                }
                if step == Step::FenceSucceeds(node) {
                    nodes[1 - node].switch_off();
                }
            }
        }
        state
    }

    fn run_daemon(&self, local: &mut Node) {
        if matches!(local.power, RunState::Off | RunState::NoDaemon) {
            // The flags are set only where they have an effect, which reduces the number of states.
            let (is_data, has_router) =
                (self.resource == ResourceKind::Data, self.third_machine != ThirdMachine::Absent);
            local.daemon.has_inherited_resource = local.is_resource_running && (is_data || has_router);
            local.daemon.blocks_data =
                is_data && has_router && !local.is_resource_running && self.enforces(Safeguard::DataWaitsForNetwork);
        }
        local.power = RunState::Running;
    }

    fn take_over(&self, state: &mut PairState, node: usize) {
        if let Some(TakeoverDecision::Permit { evidence, kind, blocked_resources }) =
            self.takeover_decision(state, node)
        {
            let skips_wait = matches!(blocked_resources, Some(BlockedResources::UntilReset(_)))
                && !self.enforces(Safeguard::WaitForReset);
            let awaits_reset = matches!(blocked_resources, Some(BlockedResources::UntilReset(_))) && !skips_wait;
            let is_peer_cleared = match self.resource {
                ResourceKind::Address => true,
                ResourceKind::Service => !awaits_reset,
                ResourceKind::FileSystem => blocked_resources.is_none() || skips_wait,
                ResourceKind::Data => !awaits_reset && self.clears_data(state, node, kind),
            };
            state.nodes[node].saved =
                SavedState::Alone { has_seen_peer: evidence == PermitEvidence::Released, is_peer_cleared };
        }

        let local = &mut state.nodes[node];
        local.lease = if self.is_isolated(local) { 0 } else { self.lease(node) };
        let daemon = &mut local.daemon;
        daemon.is_confirmed = true;
        daemon.has_seen_peer_epoch = false;
        daemon.peer_has_released = false;
        local.ticks_since_pet = 0;
        local.may_fence = self.has_fence_device();
    }
}
