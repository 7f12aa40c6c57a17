//! Tells a dead peer from a switch port that has a link but forwards nothing, by the answers of third machines: routers,
//! neighbours and ping nodes (R-MEM-11).
//!
//! If every third machine fails within about 3 s of the peer, the survivor counts as isolated, and so does a node that
//! is running alone when its last third machine fails. The first ARP or ND packet from another machine ends the
//! isolation.

use crate::{THIRD_MACHINE_INTERVAL, ThirdMachineProbe};
use hearth_config::Timing;
use hearth_types::Timestamp;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The time between two rounds of probes while a decision is waiting for their result.
const URGENT_INTERVAL: Duration = Duration::from_millis(50);
/// The time between two rounds while this node is waiting for its network.
const WAITING_INTERVAL: Duration = Duration::from_millis(200);
/// The time for which a machine stays known after the end of its first unanswered round. That is two rounds after its last answer, so
/// the machine stays known despite a lost probe, but is not blamed together with a peer that fails 3 s later.
const FAILURE_MARGIN: Duration = Duration::from_millis(900);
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
    /// True if a machine has answered that is certainly no peer, and has not been found to have failed by itself.
    is_known: bool,
    /// The time since which the known machines have not answered, although packets from others arrive.
    failing_since: Option<Timestamp>,
    /// The time of the first answer after a silence. A peer's heartbeats could not arrive before it.
    returned_at: Timestamp,
}

impl ThirdMachines {
    /// Continues from the previous daemon of this boot, which knew a third machine, or was still waiting for one.
    pub(crate) fn restore(&mut self, now: Timestamp, is_known: bool, was_waiting: bool) {
        (self.is_probing, self.expects_answer, self.is_known) = (was_waiting, was_waiting, is_known);
        (self.first_reached_at, self.reached_at) = (is_known.then_some(Timestamp::ZERO), is_known.then_some(now));
    }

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
        // Only a round in which other packets arrive shows that a machine has failed, and not the switch port.
        let has_contact = result == ThirdMachineProbe::Ambiguous || now < late_at(heard_at, timing);
        self.is_known = self.is_known(heard_at, timing);
        self.failing_since = has_contact.then(|| self.failing_since.unwrap_or(now));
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
        if is_certain {
            (self.is_known, self.failing_since) = (true, None);
        }
    }

    /// Returns true if the silence of the third machines would show that the network has failed.
    pub(crate) fn is_known(&self, heard_at: Option<Timestamp>, timing: &Timing) -> bool {
        // The margin also allows for the interval of the ping nodes.
        let margin = FAILURE_MARGIN.max(timing.keepalive * 3 / 2);
        self.is_known && self.failing_since.is_none_or(|since| heard_at.max(self.reached_at) < Some(since + margin))
    }

    pub(crate) fn reach(&self, now: Timestamp, heard_at: Option<Timestamp>, timing: &Timing) -> Reach {
        let Some(last_at) = heard_at.max(self.reached_at) else {
            return if self.expects_answer { Reach::NotYet } else { Reach::Unsuspected };
        };
        let late_at = late_at(heard_at, timing);
        if !self.is_probing || now < late_at || !self.is_known(heard_at, timing) {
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

/// Returns the time from which the peers count as late.
fn late_at(heard_at: Option<Timestamp>, timing: &Timing) -> Timestamp {
    heard_at.map_or(Timestamp::ZERO, |at| at + timing.warntime.min(timing.lease()))
}
