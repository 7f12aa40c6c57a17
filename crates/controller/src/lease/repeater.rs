//! Keeps heartbeats flowing during a slow decision: the driver resends the last one under the next number (R-MEM-10).
//!
//! To a peer, a repetition looks like a heartbeat that was created together with the last one and was delayed. No other
//! rule needs to account for it.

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
    has_unreported: bool,
}

/// The controller's most recently sent heartbeat.
#[derive(Clone, Debug)]
struct LastHeartbeat {
    version: u8,
    heartbeat: Arc<Heartbeat>,
    repetitions: u64,
    keepalive: Duration,
    due: Timestamp,
    /// The time at which repetitions stop. A node that no longer makes decisions must fall silent, or no peer would
    /// take over.
    stop_at: Timestamp,
}

impl Repeater {
    /// Returns true if the controller's heartbeat may be sent. It may not if a repetition used its numbers while it was
    /// being created.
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
        let (due, stop_at) = (now + keepalive + keepalive / 4, now + timing.lease());
        self.last =
            Some(LastHeartbeat { version, heartbeat: heartbeat.clone(), repetitions: 0, keepalive, due, stop_at });
        true
    }

    /// Returns the time at which [`Repeater::repeat`] should be called, unless the controller sends a heartbeat first.
    pub fn due(&self) -> Option<Timestamp> {
        self.last.as_ref().filter(|last| last.due < last.stop_at).map(|last| last.due)
    }

    /// Returns the protocol version and the heartbeat to send on every path, if a repetition is due.
    pub fn repeat(&mut self, now: Timestamp) -> Option<(u8, Arc<Heartbeat>)> {
        let last = self.last.as_mut().filter(|last| now >= last.due)?;
        if now >= last.stop_at || now.since(last.due) > last.keepalive / 4 {
            // The caller was paused, and so was the controller, which is about to send its own heartbeat.
            last.due = now + last.keepalive / 4;
            return None;
        }

        last.due = last.due + last.keepalive;
        last.repetitions += 1;
        self.has_unreported = true;
        let (number, sequence) = last.newest_numbers();
        Some((last.version, Arc::new(Heartbeat { number, sequence, stall_us: 0, ..(*last.heartbeat).clone() })))
    }

    /// Returns the notification of repetitions that the controller must receive before any other input.
    ///
    /// Call this after reading the clock for that input. The lease counts from that reading, so the reading must not be
    /// later than a repetition that the controller does not know about.
    pub fn take_unreported(&mut self) -> Option<Input> {
        let last = self.last.as_ref().filter(|_| std::mem::take(&mut self.has_unreported))?;
        let (number, sequence) = last.newest_numbers();
        Some(Input::HeartbeatRepeated { original: last.heartbeat.number, number, sequence })
    }
}

impl LastHeartbeat {
    fn newest_numbers(&self) -> (MessageNumber, u64) {
        (MessageNumber(self.heartbeat.number.0 + self.repetitions), self.heartbeat.sequence + self.repetitions)
    }
}
