//! The properties that the searches check, and the model checker's view of the model.

use super::evidence::takeover_situation;
use super::state::{Network, Node, PairState, RunState, SavedState};
use super::steps::Step;
use super::third_machine::FORGET_TICKS;
use super::world::{DEADTIME_TICKS, Fault, PairModel, ResourceKind, SafetyProperty};
use hearth_fencer::{PermitEvidence, TakeoverDecision, TakeoverSituation};
use hearth_types::PermitKind;
use stateright::{Checker, HasDiscoveries, Model, Property};

/// The name of the safety property that a search checks.
const SAFETY_PROPERTY_NAME: &str = "the claim";

/// The result of a search.
#[derive(Debug)]
pub struct PairSearchResult {
    /// The number of different states that were visited.
    pub states: usize,
    /// A trace to a state that violates the claim.
    pub violation: Option<String>,
    /// The permits and situations that have occurred. They show that the search was not trivial.
    pub reached_situations: Vec<&'static str>,
}

impl Model for PairModel {
    type State = PairState;
    type Action = Step;

    fn init_states(&self) -> Vec<PairState> {
        vec![PairState::both_off()]
    }

    fn actions(&self, state: &PairState, steps: &mut Vec<Step>) {
        // A trace should end at its first violation.
        if self.is_property_met(state) {
            steps.extend(self.steps(state));
        }
    }

    fn next_state(&self, state: &PairState, step: Step) -> Option<PairState> {
        Some(self.state_after(state, step)).filter(|after| after != state)
    }

    fn properties(&self) -> Vec<Property<PairModel>> {
        vec![
            Property::always(SAFETY_PROPERTY_NAME, PairModel::is_property_met),
            Property::sometimes("fenced", |world: &PairModel, state| world.grants_permit(state, PermitKind::Fenced)),
            Property::sometimes("resigned", |world: &PairModel, state| {
                world.grants_permit(state, PermitKind::Resigned)
            }),
            Property::sometimes("watchdog", |world: &PairModel, state| {
                world.grants_permit(state, PermitKind::Watchdog)
            }),
            Property::sometimes("tiebreaker", |world: &PairModel, state| {
                world.grants_permit(state, PermitKind::Tiebreaker)
            }),
            Property::sometimes("unfenced", |world: &PairModel, state| {
                world.grants_permit(state, PermitKind::Unfenced)
            }),
            Property::sometimes("saved permit", |world: &PairModel, state| {
                world.takeover_decision(state, 0) == Some(TakeoverDecision::KeepPermit)
            }),
            Property::sometimes("lost again", |_, state| {
                takeover_situation(state, 0) == Some(TakeoverSituation::LostAgain)
            }),
            Property::sometimes("data waits", |world: &PairModel, state: &PairState| {
                let is_waiting = takeover_situation(state, 0) == Some(TakeoverSituation::LostAgain);
                world.resource == ResourceKind::Data && is_waiting && state.nodes[1].is_resource_running
            }),
            Property::sometimes("isolated", |world: &PairModel, state: &PairState| world.is_isolated(&state.nodes[0])),
            Property::sometimes("data blocked after boot", |_, state: &PairState| {
                state.nodes[0].daemon.blocks_data && state.nodes[0].lease > 0 && state.nodes[1].is_resource_running
            }),
            Property::sometimes("working pair", |_, state| is_working_pair(state)),
            Property::sometimes("working pair without router", |_, state: &PairState| {
                is_working_pair(state) && state.is_third_machine_down && state.nodes[0].probes.reply_lag == Some(0)
            }),
            Property::sometimes("fence after off report", |_, state: &PairState| {
                state.nodes.iter().any(|node| node.fence_command.is_some_and(|command| command.follows_off_report))
            }),
            Property::sometimes("borrowed turn", |_, state: &PairState| {
                let Node { daemon, fence_command, .. } = state.nodes[1];
                fence_command.is_some()
                    && daemon.has_probe_reply
                    && daemon.since_contact == DEADTIME_TICKS
                    && !daemon.peer_is_reported_off
                    && state.nodes[1].saved == SavedState::Paired(Some(1))
            }),
            Property::sometimes("second node fences", |world: &PairModel, state: &PairState| {
                state.nodes[1].fence_command.is_some()
                    && state.nodes[1].daemon.since_contact > 2 * world.fence_slot_length()
            }),
        ]
    }
}

/// Returns true if both daemons are running in one epoch, and no fence command is under way.
fn is_working_pair(state: &PairState) -> bool {
    state.is_paired() && state.nodes.iter().all(|node| node.power == RunState::Running && node.fence_command.is_none())
}

impl PairModel {
    fn is_property_met(&self, state: &PairState) -> bool {
        match self.safety_property {
            SafetyProperty::OneOwner => !state.nodes.iter().all(|node| node.serves(self.resource)),
            SafetyProperty::OneSurvives => !state.has_fence_race(),
            SafetyProperty::SilentNodeWaits => !self.acts_behind_silent_port(state),
            SafetyProperty::PowerLossFailsOver => !is_working_pair(state) || self.fails_over_to(state, 0),
        }
    }

    /// Returns true if a node that knew a third machine can take over or fence although its port is silent.
    fn acts_behind_silent_port(&self, state: &PairState) -> bool {
        let Network::SilentPort(node) = state.last_network else { return false };
        let has_resigned = matches!(
            self.takeover_decision(state, node),
            Some(TakeoverDecision::Permit { evidence: PermitEvidence::Released, .. })
        );
        let is_decision = |step: &Step| [Step::TakeOver(node), Step::Fence(node)].contains(step);
        state.nodes[node].knew_third_machine && !has_resigned && self.steps(state).iter().any(is_decision)
    }

    /// Plays a power loss of the peer from `state`, and returns true if `node` can start the resource after deadtime.
    /// The network works from now on, and the third machine stays up or down.
    fn fails_over_to(&self, state: &PairState, node: usize) -> bool {
        let pass_time = |state: PairState, ticks: u8| {
            (0..ticks).fold(state, |state, _| self.state_after(&state, Step::Tick(Network::Up)))
        };

        let mut state = pass_time(*state, FORGET_TICKS);
        state.is_third_machine_down |= self.allows_fault(Fault::CommonPowerLoss);
        state = pass_time(self.state_after(&state, Step::PowerLoss(1 - node)), DEADTIME_TICKS);
        for step in [Step::Fence(node), Step::FenceSucceeds(node), Step::TakeOver(node)] {
            if self.steps(&state).contains(&step) {
                state = self.state_after(&state, step);
            }
        }
        state.nodes[node].is_alone() && self.steps(&state).contains(&Step::Start(node))
    }

    fn grants_permit(&self, state: &PairState, permit: PermitKind) -> bool {
        matches!(self.takeover_decision(state, 0), Some(TakeoverDecision::Permit { kind, .. }) if kind == permit)
    }

    /// Visits every reachable state, or stops at the first violation. With one thread, the trace is among the shortest.
    pub fn search(self, threads: usize) -> PairSearchResult {
        let names: Vec<&'static str> = self.properties().iter().map(|property| property.name).collect();
        let at_violation = HasDiscoveries::AnyOf([SAFETY_PROPERTY_NAME].into());
        let checker = self.checker().threads(threads).finish_when(at_violation).spawn_bfs().join();

        let describe = |steps: Vec<Step>| steps.iter().map(|step| format!("{step:?}")).collect::<Vec<_>>().join(", ");
        PairSearchResult {
            states: checker.unique_state_count(),
            violation: checker.discovery(SAFETY_PROPERTY_NAME).map(|path| describe(path.into_actions())),
            reached_situations: names.into_iter().filter(|name| checker.discovery(name).is_some()).collect(),
        }
    }
}
