//! Decides when the target of a poison pill must have been reset.

use crate::Id;
use crate::blocks::{ResetSettings, StatusBlock, WatchdogKind};
use alloc::format;
use alloc::string::{String, ToString};
use core::time::Duration;
use hearth_types::fence::reset::decode_reset_time;
use hearth_types::{FenceId, NodeName, Timestamp, with_clock_drift};

/// A margin for the watchdog to act and the reset to complete, in addition to the clock drift.
const MARGIN: Duration = Duration::from_secs(1);

/// Returns how long after a pill was written a node with these settings is certain to have stopped all resources that
/// it held.
///
/// From the start of a poll that just missed the pill, the node pets its watchdog for up to `poll_timeout`. The
/// watchdog then takes its reset time, and the clocks may differ by a twentieth (R-LEASE-9).
pub fn time_until_reset(settings: &ResetSettings) -> Duration {
    let millis = u32::try_from(settings.timeout.as_millis()).unwrap_or(u32::MAX);
    let total = settings.poll_timeout.saturating_add(decode_reset_time(millis));
    with_clock_drift(total).saturating_add(MARGIN)
}

/// A poison pill that has been written, but whose effect is not proven yet.
#[derive(Clone, Debug)]
pub(crate) struct PendingFence {
    pub id: FenceId,
    pub target: NodeName,
    /// The boot of the target that must end.
    boot: Id,
    /// The time at which the pill was durable on the disk.
    written_at: Timestamp,
    /// The target's settings with the longest timeouts seen since the pill was written, or `None` if they have not been
    /// read yet.
    settings: Option<ResetSettings>,
}

impl PendingFence {
    pub(crate) fn new(id: FenceId, target: NodeName, boot: Id, written_at: Timestamp) -> PendingFence {
        PendingFence { id, target, boot, written_at, settings: None }
    }

    /// Evaluates a status block of the target that was read after the pill was written. Returns a description of the
    /// proof if the target is fenced.
    pub(crate) fn evaluate(&mut self, now: Timestamp, status: &StatusBlock) -> Option<String> {
        let target = &self.target;
        if status.boot != self.boot {
            return Some(format!("{target} has rebooted since the poison pill was written"));
        }

        // The target may change its timeouts. Use the longest that it has reported since the pill was written.
        let settings = match self.settings {
            Some(before) if time_until_reset(&before) >= time_until_reset(&status.settings) => before,
            _ => status.settings,
        };
        self.settings = Some(settings);

        let wait = time_until_reset(&settings);
        let has_hardware_watchdog =
            settings.watchdog == WatchdogKind::Hardware && status.settings.watchdog == WatchdogKind::Hardware;
        (has_hardware_watchdog && now >= self.written_at + wait).then(|| {
            format!(
                "the poison pill is {} ms old, so {target} has read it or was reset by its watchdog",
                now.since(self.written_at).as_millis()
            )
        })
    }

    /// Returns when elapsed time will prove the fence, or `None` if time alone proves nothing for this target.
    pub(crate) fn proven_at(&self) -> Option<Timestamp> {
        let settings = self.settings.filter(|settings| settings.watchdog == WatchdogKind::Hardware)?;
        Some(self.written_at + time_until_reset(&settings))
    }

    /// Explains to the operator why the fence is not confirmed yet.
    pub(crate) fn describe_wait(&self) -> String {
        match self.settings {
            None => "the slot could not be read again after the poison pill was written".to_string(),
            Some(settings) if settings.watchdog == WatchdogKind::Hardware => {
                format!(
                    "the poison pill was written, but fencing is not confirmed until {:?} have passed",
                    time_until_reset(&settings)
                )
            }
            Some(_) => format!(
                "the poison pill was written, but {} has no hardware watchdog and has not rebooted",
                self.target
            ),
        }
    }
}
