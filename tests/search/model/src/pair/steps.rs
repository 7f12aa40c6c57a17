//! The steps between two ticks: faults, and the actions of daemons, fence devices and operators.

use super::state::{FenceCommand, Network, Power, Saved, State};
use super::world::{Claim, Fault, Protection, Resource, Safeguard, World};
use hearth_fencer::{Evidence, TakeoverDecision, Uncleared};

/// One step. The number is the node that acts or is affected.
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
    Restore(usize, Saved),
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
    Fence(usize),
    FenceSucceeds(usize),
    FenceFails(usize),
    FenceLies(usize),
}

impl World {
    /// Returns the steps that are possible in `state`.
    pub(super) fn steps(&self, state: &State) -> Vec<Step> {
        let mut steps = Vec::new();
        let mut add = |is_possible: bool, step: Step| steps.extend(is_possible.then_some(step));

        let can_tick = self.can_tick(state);
        add(can_tick, Step::Tick(Network::Up));
        add(can_tick && self.allows(Fault::Split), Step::Tick(Network::Split));

        let is_up_to_date = state.nodes.iter().all(|node| node.daemon.silence == 0 && node.daemon.since_contact == 0);
        let is_in_contact = state.is_connected(Network::Up) && is_up_to_date;
        // The loser of a split stops before it rejoins (R-LEDGER-6).
        add(is_in_contact && !state.is_paired() && !state.nodes.iter().all(|node| node.runs), Step::Join);

        let can_decide = is_in_contact && state.is_paired() && state.nodes.iter().all(|node| node.daemon.is_confirmed);
        let is_free = can_decide && state.nodes[0].saved == Saved::Paired(None);
        add(can_decide && state.nodes.iter().all(|node| !node.runs), Step::Assign(None));

        for node in 0..2 {
            add(is_free, Step::Assign(Some(node)));
            add(is_free && self.allows(Fault::SplitDuringMove), Step::AssignUnseen(node));
            self.fault_steps(state, node, &mut add);
            self.daemon_steps(state, node, &mut add);
        }
        steps
    }

    fn fault_steps(&self, state: &State, node: usize, add: &mut impl FnMut(bool, Step)) {
        let (local, peer) = (&state.nodes[node], &state.nodes[1 - node]);
        let (is_off, is_running) = (local.power == Power::Off, local.power == Power::Running);
        let uplink = if local.is_alone() { Fault::DeadUplinkWhileAlone } else { Fault::DeadUplink };
        let confirmation = if peer.is_alone() { Fault::ConfirmOffLastOwner } else { Fault::ConfirmOff };
        let alone = Saved::Alone { has_heard_peer: false, is_cleared: true };
        let can_tick = self.can_tick(state);
        // Nodes that reach the ping nodes in turn, and never each other, are in a split.
        let can_cut = can_tick && state.cut_off != Some(1 - node);

        let faults = [
            (Fault::Split, can_tick, Step::Tick(Network::OneWay(node))),
            (Fault::CarrierLoss, can_cut, Step::Tick(Network::NoCarrier(node))),
            (uplink, can_cut, Step::Tick(Network::DeadUplink(node))),
            (Fault::PowerLoss, true, Step::PowerLoss(node)),
            (Fault::DaemonCrash, is_running, Step::DaemonCrash(node)),
            (Fault::Freeze, is_running, Step::Freeze(node)),
            (Fault::GuestPause, is_running, Step::GuestPause(node)),
            (Fault::LostState, is_off, Step::Restore(node, Saved::Empty)),
            (Fault::RestoredState, is_off, Step::Restore(node, Saved::Paired(Some(node)))),
            (Fault::RestoredState, is_off, Step::Restore(node, Saved::Paired(Some(1 - node)))),
            (Fault::RestoredAloneState, is_off, Step::Restore(node, alone)),
            (confirmation, is_running && peer.power == Power::Off, Step::ConfirmOff(node)),
            (Fault::LyingDevice, local.command.is_some(), Step::FenceLies(node)),
        ];
        for (fault, is_possible, step) in faults {
            add(is_possible && self.allows(fault), step);
        }

        let has_just_met = state.nodes.iter().all(|node| node.daemon.has_had_contact && node.daemon.since_contact == 0);
        add(has_just_met, Step::MissLastHeartbeat(node));
        add(!is_running, Step::Run(node));
        add(local.command.is_some(), Step::FenceSucceeds(node));
        add(local.command.is_some(), Step::FenceFails(node));
    }

    fn daemon_steps(&self, state: &State, node: usize, add: &mut impl FnMut(bool, Step)) {
        let local = &state.nodes[node];
        if local.power != Power::Running {
            return;
        }

        let is_assigned =
            local.saved == Saved::Paired(Some(node)) || matches!(local.saved, Saved::Alone { is_cleared: true, .. });
        let may_start = is_assigned && local.lease > 0 && local.daemon.is_confirmed && !local.daemon.is_listening;
        add(may_start, Step::Start(node));
        add(true, Step::Stop(node));

        let is_cut_off = state.cut_off == Some(node) && !self.allows(Fault::DeadUplinkWhileAlone);
        match self.decision(state, node) {
            // Continuing alone without an uplink is the same exception as losing the uplink afterwards.
            Some(TakeoverDecision::Permit { evidence: Evidence::Released | Evidence::Fenced, .. }) if is_cut_off => {}
            Some(TakeoverDecision::Permit { .. } | TakeoverDecision::KeepPermit) => {
                add(state.lock != Some(1 - node), Step::TakeOver(node));
                add(self.allows(Fault::LateLock), Step::TakeOverWithoutLock(node));
            }
            Some(TakeoverDecision::Fence) => add(self.can_fence(state, node), Step::Fence(node)),
            Some(TakeoverDecision::Wait { .. }) | None => {}
        }
    }

    fn can_fence(&self, state: &State, node: usize) -> bool {
        let (local, peer) = (&state.nodes[node], &state.nodes[1 - node]);
        if local.command.is_some() || (!local.may_fence && self.keeps(Safeguard::RightToFence)) {
            return false;
        }

        let has_flapped = peer.command.is_some_and(|command| command.has_seen_contact);
        let is_scheduled = || local.daemon.is_retrying || self.has_turn(state, node);
        let has_had_contact = local.daemon.has_had_contact || self.allows(Fault::RestartInSplit);
        let is_flap_allowed = !has_flapped || self.allows(Fault::FlapDuringFence);
        self.claim == Claim::OneOwner || (is_scheduled() && has_had_contact && is_flap_allowed)
    }

    /// Returns the state after `step`.
    pub(super) fn after(&self, before: &State, step: Step) -> State {
        let mut state = *before;
        let nodes = &mut state.nodes;
        match step {
            Step::Tick(network) => self.tick(&mut state, network),
            Step::MissLastHeartbeat(node) => nodes[node].daemon.since_contact = 1,
            Step::PowerLoss(node) => nodes[node].switch_off(),
            Step::DaemonCrash(node) => nodes[node].end_daemon(),
            Step::Freeze(node) => nodes[node].power = Power::Frozen,
            Step::GuestPause(node) => nodes[node].power = Power::GuestPaused,
            Step::Run(node) => nodes[node].power = Power::Running,
            Step::Restore(node, saved) => nodes[node].saved = saved,
            Step::ConfirmOff(node) => {
                nodes[node].daemon.peer_is_fenced = true;
                state.lock = self.has_lock().then_some(node);
            }
            Step::Join => {
                let owner = nodes.iter().position(|node| node.runs);
                for node in nodes {
                    node.saved = Saved::Paired(owner);
                    node.daemon.has_heard_epoch = false;
                }
                // Joining is an exchange of packets.
                (0..2).for_each(|node| self.receive_heartbeat(&mut state, Network::Up, node));
            }
            Step::Assign(owner) => nodes.iter_mut().for_each(|node| node.saved = Saved::Paired(owner)),
            Step::AssignUnseen(node) => nodes[node].saved = Saved::Paired(Some(node)),
            Step::Start(node) => nodes[node].runs = true,
            Step::Stop(node) => (nodes[node].runs, nodes[node].unpetted) = (false, 0),
            Step::TakeOver(node) => {
                self.take_over(&mut state, node);
                state.lock = self.has_lock().then_some(node);
            }
            Step::TakeOverWithoutLock(node) => self.take_over(&mut state, node),
            Step::Fence(node) => nodes[node].command = Some(FenceCommand::default()),
            Step::FenceFails(node) => {
                nodes[node].command = None;
                nodes[node].daemon.is_retrying = !self.keeps(Safeguard::RetriesTakeTurns);
            }
            Step::FenceSucceeds(node) | Step::FenceLies(node) => {
                let command = nodes[node].command.take();
                nodes[node].daemon.peer_is_fenced |= command.is_some_and(|command| !command.is_outdated);
                if step == Step::FenceSucceeds(node) {
                    nodes[1 - node].switch_off();
                }
            }
        }
        state
    }

    fn take_over(&self, state: &mut State, node: usize) {
        let decision = self.decision(state, node);
        let local = &mut state.nodes[node];
        if let Some(TakeoverDecision::Permit { evidence, uncleared, .. }) = decision {
            let skips_wait =
                matches!(uncleared, Some(Uncleared::UntilReset(_))) && !self.keeps(Safeguard::WaitForReset);
            let is_cleared = uncleared.is_none() || self.resource == Resource::Address || skips_wait;
            local.saved = Saved::Alone { has_heard_peer: evidence == Evidence::Released, is_cleared };
        }

        let daemon = &mut local.daemon;
        daemon.is_confirmed = true;
        daemon.has_heard_epoch = false;
        daemon.peer_has_released = false;
        local.lease = self.lease(node);
        local.unpetted = 0;
        local.may_fence = self.protection == Protection::Fencing;
    }
}
