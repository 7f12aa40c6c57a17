//! The machines outside the cluster, and the driver that probes for them (R-MEM-11). The default router and the ping node are
//! two machines on the service network.

use crate::layout::{SERVICE_LINK, ms, us};
use crate::mutant::Mutant;
use crate::queue::SimEvent;
use crate::rng::Rng;
use crate::site::Site;
use crate::world::Simulator;
use hearth_controller::{Input, THIRD_MACHINE_INTERVAL, ThirdMachineProbe};
use hearth_types::Timestamp;
use std::time::Duration;

/// The interval at which a frozen driver checks whether it can end its round.
const THAW_POLL_INTERVAL: Duration = ms(50);
/// The longest time between the last answer of a third machine and the last packet of a peer for which a node must relate the
/// two losses.
const SAME_FAULT_WITHIN: Duration = ms(2000);
/// The shortest such time for which a node must not relate them.
const SEPARATE_FAULTS_AFTER: Duration = ms(3000);
/// The time that a node needs to notice a silence: the answered round, an unanswered one, and seven urgent ones.
const DETECTION_TIME: Duration = ms(2500);

/// The behaviour of the default router.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RouterMode {
    /// Answers every request at once.
    Works,
    /// Answers after 150 ms, which is longer than an urgent round.
    Slow,
    /// Ignores a third of the requests.
    Lossy,
    /// Answers no request.
    Fails,
}

/// The state of a daemon's probes for third machines.
#[derive(Clone, Debug)]
pub struct ThirdMachineProber {
    interval: Duration,
    /// The number of the current round, which is unique on its host; `None` while the driver does not probe.
    round: Option<u64>,
    round_count: u64,
    is_round_answered: bool,
    has_been_answered: bool,
    /// The last time at which a third machine really answered a probe or a ping since the host booted.
    pub(crate) answered_at: Option<Timestamp>,
    rng: Rng,
}

impl ThirdMachineProber {
    pub(crate) fn new(rng: Rng) -> ThirdMachineProber {
        ThirdMachineProber {
            interval: THIRD_MACHINE_INTERVAL,
            round: None,
            round_count: 0,
            is_round_answered: false,
            has_been_answered: false,
            answered_at: None,
            rng,
        }
    }

    /// Forgets everything that the daemon had in its memory.
    pub(crate) fn reset(&mut self) {
        let (round_count, answered_at) = (self.round_count, self.answered_at);
        *self = ThirdMachineProber { round_count, answered_at, ..ThirdMachineProber::new(self.rng.clone()) };
    }
}

impl Simulator {
    /// Starts or ends the probes, as the configuration that the daemon has just loaded requires.
    pub(crate) fn configure_third_machine_probes(&mut self, node: usize) {
        let host = &mut self.site.hosts[node];
        let needs_probes = host.node_list.len() == 2 || host.config.cluster.permits.without_majority;
        if !needs_probes || host.controller.is_none() {
            (host.prober.round, host.prober.has_been_answered) = (None, false);
        } else if host.prober.round.is_none() {
            self.begin_round(node);
            self.report_silence(node);
        }
    }

    /// Executes [`hearth_controller::Output::ProbeThirdMachines`]. A shorter interval abandons the current round.
    pub(crate) fn pace_third_machine_probes(&mut self, node: usize, interval: Duration) {
        let prober = &mut self.site.hosts[node].prober;
        if self.site.mutant != Some(Mutant::IgnoresProbePace)
            && interval < std::mem::replace(&mut prober.interval, interval)
            && prober.round.is_some()
        {
            self.begin_round(node);
        }
    }

    fn begin_round(&mut self, node: usize) {
        let prober = &mut self.site.hosts[node].prober;
        prober.round_count += 1;
        let (round, interval) = (prober.round_count, prober.interval);
        (prober.round, prober.is_round_answered) = (Some(round), false);
        self.schedule(interval, SimEvent::RoundEnds { node, round });

        let incarnation = self.site.hosts[node].incarnation;
        if let Some(delay) = self.draw_answer_delay(node) {
            self.schedule(delay, SimEvent::ThirdMachineAnswers { node, incarnation });
        }
    }

    /// Returns the time after which the first answer to the requests of one round arrives, or `None` if all are lost.
    fn draw_answer_delay(&mut self, node: usize) -> Option<Duration> {
        let site = &mut self.site;
        let (host, quality) = (&mut site.hosts[node], site.network.quality[SERVICE_LINK]);
        let has_ping_node = site.layout.has_ping_nodes() && host.reaches_ping_node();
        let has_router = site.layout.default_router && host.forwards(SERVICE_LINK);

        let rng = &mut host.prober.rng;
        let router_delay = match site.router {
            RouterMode::Works => Some(Duration::ZERO),
            RouterMode::Slow => Some(ms(150)),
            RouterMode::Lossy => (!rng.chance(333)).then_some(Duration::ZERO),
            RouterMode::Fails => None,
        };
        let delays = [router_delay.filter(|_| has_router), has_ping_node.then_some(Duration::ZERO)];
        // Both the request and its answer can be lost.
        let delay =
            delays.into_iter().flatten().filter(|_| !rng.chance(quality.loss) && !rng.chance(quality.loss)).min();
        Some(delay? + quality.delay * 2 + rng.duration(us(100), us(300)))
    }

    /// Handles the answer of a third machine. A late answer counts for the round in which it arrives.
    pub(crate) fn on_third_machine_answer(&mut self, node: usize, incarnation: u64) {
        let host = &mut self.site.hosts[node];
        let is_open = host.incarnation == incarnation && host.prober.round.is_some() && !host.prober.is_round_answered;
        if is_open && host.is_kernel_running() && host.forwards(SERVICE_LINK) {
            let prober = &mut host.prober;
            (prober.is_round_answered, prober.has_been_answered, prober.answered_at) =
                (true, true, Some(self.site.now));
            self.feed_input(node, Input::ThirdMachinesProbed(ThirdMachineProbe::Answered));
        }
    }

    pub(crate) fn end_round(&mut self, node: usize, round: u64) {
        let host = &self.site.hosts[node];
        if host.prober.round != Some(round) {
            return;
        }
        if !host.is_unfrozen() {
            return self.schedule(THAW_POLL_INTERVAL, SimEvent::RoundEnds { node, round });
        }

        let is_answered = host.prober.is_round_answered;
        // The driver does not wait for the controller, so the next round still has the old interval.
        self.begin_round(node);
        if !is_answered {
            self.report_silence(node);
        }
    }

    fn report_silence(&mut self, node: usize) {
        let has_router = self.site.layout.default_router && self.site.mutant != Some(Mutant::ForgetsDefaultRouter);
        let result = match has_router || self.site.hosts[node].prober.has_been_answered {
            _ if self.site.mutant == Some(Mutant::HidesSilentPort) => ThirdMachineProbe::Answered,
            true => ThirdMachineProbe::Unanswered,
            false => ThirdMachineProbe::NoTarget,
        };
        self.feed_input(node, Input::ThirdMachinesProbed(result));
    }
}

impl Site {
    /// Returns true if a third machine answers each of a node's probes at once.
    pub(crate) fn has_reliable_third_machine(&self, node: usize) -> bool {
        let (host, quality) = (&self.hosts[node], self.network.quality[SERVICE_LINK]);
        let has_router = self.layout.default_router && self.router == RouterMode::Works && host.forwards(SERVICE_LINK);
        (has_router && quality.loss == 0 && quality.delay.is_zero())
            || (self.layout.has_ping_nodes() && host.reaches_ping_node())
    }

    /// Returns true if a node that has no peer may count as isolated, because a third machine that answered until the loss of
    /// the peer no longer answers reliably.
    pub(crate) fn may_count_as_isolated(&self, node: usize) -> bool {
        let host = &self.hosts[node];
        // A daemon inherits from its predecessor that a third machine was answering.
        let is_related = |at: Timestamp| host.last_packet_at.since(at.max(host.started_at)) < SEPARATE_FAULTS_AFTER;
        host.prober.answered_at.is_some_and(is_related) && !self.has_reliable_third_machine(node)
    }

    /// Returns true if the daemon of a pair must know by now that its switch ports forward nothing, and no operator has
    /// overruled that.
    pub(crate) fn must_count_as_isolated(&self, node: usize) -> bool {
        let host = &self.hosts[node];
        let Some(answered_at) = host.prober.answered_at.filter(|_| host.silent_ports[SERVICE_LINK]) else {
            return false;
        };
        let since = answered_at.max(host.last_packet_at).max(host.thawed_at);
        self.hosts.len() == 2
            && host.is_responsive()
            && answered_at >= host.started_at
            && host.last_packet_at.since(answered_at) < SAME_FAULT_WITHIN
            && self.now.since(since) > DETECTION_TIME.max(self.longest_deadtime)
            && !self.excuses.had_duplicate
            && !self.has_confirmed_off(node)
    }
}
