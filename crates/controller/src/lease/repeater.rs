//! Heartbeats while a decision takes long: the driver sends the last one again, under the next number (R-MEM-10).
//!
//! To a peer that is a heartbeat which was made with the last one and came late, so no other rule knows of it.

use crate::Input;
use hearth_config::Timing;
use hearth_types::{MessageNumber, Timestamp};
use hearth_wire::Heartbeat;
use std::sync::Arc;
use std::time::Duration;

/// Stands between a controller and the wire, and sees every heartbeat.
#[derive(Clone, Debug, Default)]
pub struct Repeater {
    last: Option<Last>,
    /// The controller has not been told of a repetition.
    untold: bool,
}

/// The controller's newest heartbeat that has left.
#[derive(Clone, Debug)]
struct Last {
    version: u8,
    heartbeat: Arc<Heartbeat>,
    repetitions: u64,
    keepalive: Duration,
    due: Timestamp,
    /// A node that decides nothing any more must fall silent, or nobody takes over.
    ends: Timestamp,
}

impl Repeater {
    /// Whether a heartbeat of the controller may leave: not if a repetition has used its numbers while it was made.
    pub fn lets_pass(&mut self, now: Timestamp, timing: &Timing, version: u8, heartbeat: &Arc<Heartbeat>) -> bool {
        if let Some(last) = &self.last {
            if Arc::ptr_eq(&last.heartbeat, heartbeat) {
                return true;
            }
            if heartbeat.sequence <= last.heartbeat.sequence + last.repetitions {
                return false;
            }
        }
        let keepalive = timing.keepalive;
        let (due, ends) = (now + keepalive + keepalive / 4, now + timing.lease());
        self.last = Some(Last { version, heartbeat: heartbeat.clone(), repetitions: 0, keepalive, due, ends });
        true
    }

    /// When [`Repeater::repeat`] is wanted, unless the controller beats before.
    pub fn due(&self) -> Option<Timestamp> {
        self.last.as_ref().filter(|last| last.due < last.ends).map(|last| last.due)
    }

    /// The heartbeat that is to go out on every link now, and its wire version.
    pub fn repeat(&mut self, now: Timestamp) -> Option<(u8, Arc<Heartbeat>)> {
        let last = self.last.as_mut().filter(|last| now >= last.due)?;
        if now >= last.ends || now.since(last.due) > last.keepalive / 4 {
            // Whoever asks has stood still, and so has the controller: its own heartbeat is about to come.
            last.due = now + last.keepalive / 4;
            return None;
        }
        last.due = last.due + last.keepalive;
        last.repetitions += 1;
        self.untold = true;
        let (number, sequence) = last.newest();
        Some((last.version, Arc::new(Heartbeat { number, sequence, stall_us: 0, ..(*last.heartbeat).clone() })))
    }

    /// What the controller must be told before any other input. To be asked after the clock was read for that input: the
    /// lease counts from that reading, so it must not be later than a repetition that the controller does not know.
    pub fn untold(&mut self) -> Option<Input> {
        let last = self.last.as_ref().filter(|_| std::mem::take(&mut self.untold))?;
        let (number, sequence) = last.newest();
        Some(Input::Repeated { of: last.heartbeat.number, number, sequence })
    }
}

impl Last {
    fn newest(&self) -> (MessageNumber, u64) {
        (MessageNumber(self.heartbeat.number.0 + self.repetitions), self.heartbeat.sequence + self.repetitions)
    }
}
