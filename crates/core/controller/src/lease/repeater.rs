//! Keeps heartbeats flowing during a slow decision.
//!
//! Rule R-MEM-10: The driver resends the last heartbeat under the next number, for at most one lease. A repetition
//! neither renews the address gate nor pings the watchdog. A busy node is thus not declared dead, and a hung one falls
//! silent.
//!
//! To a peer, a repeated heartbeat looks like one that was created together with the original and was delayed on the
//! network. The protocol tolerates delays, so no other rule needs to account for repetitions.

use crate::Input;
use hearth_config::Timing;
use hearth_types::{MessageNumber, Timestamp};
use hearth_wire::Heartbeat;
use std::sync::Arc;
use std::time::Duration;

/// A filter between the controller and the network that sees every heartbeat, and can repeat the last one.
#[derive(Clone, Debug, Default)]
pub struct Repeater {
    last: Option<LastHeartbeat>,
    /// True if the controller has not been notified of a repetition yet.
    has_unreported_repetition: bool,
}

/// The controller's most recently sent heartbeat.
#[derive(Clone, Debug)]
struct LastHeartbeat {
    version: u8,
    heartbeat: Arc<Heartbeat>,
    repetitions: u64,
    keepalive: Duration,
    next_repeat_at: Timestamp,
    /// The time at which repetitions stop. A node that no longer makes decisions must fall silent, or no peer would
    /// take over.
    stop_at: Timestamp,
}

impl Repeater {
    /// Returns true if the controller's heartbeat may be sent. Returns false if a repetition has used the same sequence
    /// number while the controller was building the heartbeat.
    pub fn admit_heartbeat(
        &mut self,
        now: Timestamp,
        timing: &Timing,
        version: u8,
        heartbeat: &Arc<Heartbeat>,
    ) -> bool {
        if let Some(last) = &self.last {
            if Arc::ptr_eq(&last.heartbeat, heartbeat) {
                return true;
            }
            if heartbeat.sequence <= last.heartbeat.sequence + last.repetitions {
                return false;
            }
        }

        let keepalive = timing.keepalive;
        let (next_repeat_at, stop_at) = (now + keepalive + keepalive / 4, now + timing.lease());
        self.last = Some(LastHeartbeat {
            version,
            heartbeat: heartbeat.clone(),
            repetitions: 0,
            keepalive,
            next_repeat_at,
            stop_at,
        });
        true
    }

    /// Returns the time at which [`Repeater::repeat_heartbeat`] should be called, unless the controller sends a heartbeat first.
    pub fn next_repeat_at(&self) -> Option<Timestamp> {
        self.last.as_ref().filter(|last| last.next_repeat_at < last.stop_at).map(|last| last.next_repeat_at)
    }

    /// Returns the protocol version and the heartbeat to send on every path, if a repetition is due.
    pub fn repeat_heartbeat(&mut self, now: Timestamp) -> Option<(u8, Arc<Heartbeat>)> {
        let last = self.last.as_mut().filter(|last| now >= last.next_repeat_at)?;
        if now >= last.stop_at || now.since(last.next_repeat_at) > last.keepalive / 4 {
            // The repetition is overdue, so the whole process was paused. The controller is about to send its own
            // heartbeat.
            last.next_repeat_at = now + last.keepalive / 4;
            return None;
        }

        last.next_repeat_at = last.next_repeat_at + last.keepalive;
        last.repetitions += 1;
        self.has_unreported_repetition = true;
        let (number, sequence) = last.newest_numbers();
        Some((last.version, Arc::new(Heartbeat { number, sequence, stall_us: 0, ..(*last.heartbeat).clone() })))
    }

    /// Returns the input that notifies the controller of repeated heartbeats. The controller must receive it before any
    /// other input.
    ///
    /// Call this after reading the clock for that other input. The lease counts from the clock reading, so the
    /// controller must know about every repetition that was sent before the reading.
    pub fn take_repetition_notice(&mut self) -> Option<Input> {
        let last = self.last.as_ref().filter(|_| std::mem::take(&mut self.has_unreported_repetition))?;
        let (number, sequence) = last.newest_numbers();
        Some(Input::HeartbeatRepeated { original: last.heartbeat.number, number, sequence })
    }
}

impl LastHeartbeat {
    fn newest_numbers(&self) -> (MessageNumber, u64) {
        (MessageNumber(self.heartbeat.number.0 + self.repetitions), self.heartbeat.sequence + self.repetitions)
    }
}
