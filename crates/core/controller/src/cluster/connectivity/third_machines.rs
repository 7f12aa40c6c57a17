//! Tells a dead peer from a switch port that has a link but forwards nothing, by the answers of third machines: routers,
//! neighbours and ping nodes (R-MEM-11).

use crate::{THIRD_MACHINE_INTERVAL, ThirdMachineProbe};
use hearth_config::Timing;
use hearth_types::Timestamp;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The time between two rounds of probes while a decision is waiting for their result.
const URGENT_INTERVAL: Duration = Duration::from_millis(50);
/// The time between two rounds while this node is waiting for its network.
const WAITING_INTERVAL: Duration = Duration::from_millis(200);
/// The number of unanswered rounds in a row that packet loss does not explain.
const SILENT_ROUNDS: u32 = 8;

/// What the third machines show about this node's network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reach {
    /// The network works, or no third machine is known that could show otherwise.
    Unsuspected,
    /// The peers are late, and no third machine has answered since.
    Undecided,
    /// The peers are silent, and so are the third machines that answered until then.
    Lost,
    /// This node has a default router, but has received nothing from any machine since its start.
    NotYet,
}

/// The history of the answers from third machines.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ThirdMachines {
    /// True once the driver has reported a round. It does not probe where a majority decides.
    is_probing: bool,
    /// True once a round has expected an answer.
    expects_answer: bool,
    unanswered_rounds: u32,
    first_reached_at: Option<Timestamp>,
    /// The time of the last answer, including those that might have come from a peer.
    reached_at: Option<Timestamp>,
    /// The time of the last answer from a machine that is certainly no peer.
    known_at: Option<Timestamp>,
    /// The time of the first answer after a silence. A peer's heartbeats could not arrive before it.
    returned_at: Timestamp,
}

impl ThirdMachines {
    /// Records a round of probes. `heard_at` is the time of the last packet from any peer, here and below.
    pub(crate) fn record_round(
        &mut self,
        now: Timestamp,
        result: ThirdMachineProbe,
        heard_at: Option<Timestamp>,
        timing: &Timing,
    ) {
        self.is_probing = true;
        self.expects_answer |= result == ThirdMachineProbe::Unanswered;
        match result {
            ThirdMachineProbe::Unanswered | ThirdMachineProbe::NoTarget => {
                self.unanswered_rounds = self.unanswered_rounds.saturating_add(1);
            }
            _ => self.record_answer(now, result == ThirdMachineProbe::Answered, heard_at, timing),
        }
    }

    /// Records an answer. `is_certain` is false if it might have come from a peer.
    pub(crate) fn record_answer(
        &mut self,
        now: Timestamp,
        is_certain: bool,
        heard_at: Option<Timestamp>,
        timing: &Timing,
    ) {
        let reach = self.reach(now, heard_at, timing);
        if reach == Reach::NotYet || (reach != Reach::Unsuspected && self.unanswered_rounds >= SILENT_ROUNDS) {
            self.returned_at = now;
        }
        self.unanswered_rounds = 0;
        (self.first_reached_at, self.reached_at) = (self.first_reached_at.or(Some(now)), Some(now));
        self.known_at = self.reached_at.filter(|_| is_certain).or(self.known_at);
    }

    pub(crate) fn reach(&self, now: Timestamp, heard_at: Option<Timestamp>, timing: &Timing) -> Reach {
        let Some(last_at) = heard_at.max(self.reached_at) else {
            return if self.expects_answer { Reach::NotYet } else { Reach::Unsuspected };
        };
        // A machine that fell silent while others still answered has failed by itself. The margin allows for one lost probe.
        let margin = THIRD_MACHINE_INTERVAL.max(timing.keepalive) * 5 / 2;
        let late_at = heard_at.map_or(Timestamp::ZERO, |at| at + timing.warntime.min(timing.lease()));
        if !self.is_probing || now < late_at || self.known_at.is_none_or(|at| at + margin < last_at) {
            Reach::Unsuspected
        } else if self.unanswered_rounds >= SILENT_ROUNDS && now.since(last_at) >= timing.lease() {
            Reach::Lost
        } else if self.unanswered_rounds > 0 || self.reached_at < Some(late_at) {
            Reach::Undecided
        } else {
            Reach::Unsuspected
        }
    }

    /// Returns the time that the driver should leave between two rounds, or `None` if it does not probe.
    pub(crate) fn interval(&self, reach: Reach) -> Option<Duration> {
        self.is_probing.then_some(match reach {
            Reach::Unsuspected => THIRD_MACHINE_INTERVAL,
            Reach::Undecided => URGENT_INTERVAL,
            Reach::Lost | Reach::NotYet => WAITING_INTERVAL,
        })
    }

    /// Returns true if the driver is probing, and no machine had answered by the time `at`.
    pub(crate) fn had_reached_nobody(&self, at: Timestamp) -> bool {
        self.is_probing && self.first_reached_at.is_none_or(|first| first > at)
    }

    /// Returns the time since which the network has worked, as far as the third machines show.
    pub(crate) fn returned_at(&self) -> Timestamp {
        self.returned_at
    }
}
