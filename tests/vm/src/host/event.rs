//! The events that the harness observes, with timestamps from the harness's clock.

use std::fmt;
use std::time::Instant;

/// The index of a guest in the testbed and in [`GUEST_NAMES`].
pub type GuestIndex = usize;
/// The node names of the guests. The third guest is the witness, if the setup has one.
pub const GUEST_NAMES: [&str; 3] = ["a", "b", "w"];

/// An observation about one guest.
#[derive(Clone, Debug)]
pub struct GuestEvent {
    /// The time at which the harness received or caused the event.
    pub at: Instant,
    /// The guest that the event concerns.
    pub guest: GuestIndex,
    /// The number of times that the guest had been powered on before its current QEMU process.
    pub power_cycle: u32,
    /// The kind of event, with its details.
    pub kind: EventKind,
}

/// The kinds of events that the harness observes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EventKind {
    /// The guest's init process has started.
    Booted,
    /// The guest has mounted the shared file system.
    Mounted,
    /// The guest has unmounted the shared file system.
    Unmounted,
    /// A writer has opened the file, whose last complete line has this number.
    Opened(u64),
    /// The line with this number has been written and synced.
    Wrote(u64),
    /// The writer has failed with this error.
    WriteFailed(String),
    /// A periodic sample of the exclusive resources that the guest holds, separated by spaces.
    Holds(String),
    /// The hardware watchdog has expired.
    WatchdogFired,
    /// The guest was reset, so none of its earlier processes is running.
    Reset,
    /// The guest has no power: its QEMU process has exited.
    PoweredOff,
    /// The guest sent a request to the power switch. The fields are the requested action and the switch's response.
    PowerRequest(String, String),
}

impl fmt::Display for EventKind {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            EventKind::Booted => out.write_str("has booted"),
            EventKind::Mounted => out.write_str("mounted the file system"),
            EventKind::Unmounted => out.write_str("unmounted the file system"),
            EventKind::Opened(number) => write!(out, "starts writing after line {number}"),
            EventKind::Wrote(number) => write!(out, "wrote line {number}"),
            EventKind::WriteFailed(error) => write!(out, "cannot write: {error}"),
            EventKind::Holds(resources) => write!(out, "holds: {resources}"),
            EventKind::WatchdogFired => out.write_str("had its watchdog expire"),
            EventKind::Reset => out.write_str("was reset"),
            EventKind::PoweredOff => out.write_str("has no power"),
            EventKind::PowerRequest(action, response) => write!(out, "sent `{action}` to the power switch: {response}"),
        }
    }
}
