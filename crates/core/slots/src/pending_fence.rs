//! Decides when the target of a poison pill must have been reset.

use crate::RandomId;
use crate::blocks::{ResetSettings, StatusBlock, WatchdogKind};
use alloc::format;
use alloc::string::{String, ToString};
use core::time::Duration;
use hearth_types::fence::reset::decode_reset_time;
use hearth_types::{FenceId, NodeName, Timestamp, with_clock_drift};

/// A margin for the watchdog to act and the reset to complete, in addition to the clock drift.
const RESET_MARGIN: Duration = Duration::from_secs(1);

/// Returns the time after which the target of a poison pill has certainly stopped its resources, counted from when the
/// pill was written.
///
/// In the worst case, the target began a poll just before the pill was written and missed it. It then pets its watchdog
/// for up to `poll_timeout`, and the watchdog needs its reset time to fire. Another 5 % is added for clock drift
/// (R-LEASE-9).
pub fn time_until_reset(settings: &ResetSettings) -> Duration {
    let millis = u32::try_from(settings.reset_timeout.as_millis()).unwrap_or(u32::MAX);
    let total = settings.poll_timeout.saturating_add(decode_reset_time(millis));
    with_clock_drift(total).saturating_add(RESET_MARGIN)
}

/// A fence operation whose poison pill has been written, but whose target is not yet proven to have been reset.
#[derive(Clone, Debug)]
pub(crate) struct PendingFence {
    pub id: FenceId,
    pub target: NodeName,
    /// The target's boot id when the pill was written. A different boot id proves that the target has rebooted.
    target_boot_id: RandomId,
    /// The time at which the pill was durable on the disk.
    written_at: Timestamp,
    /// The target's settings with the longest timeouts seen since the pill was written, or `None` if they have not been
    /// read yet.
    reset_settings: Option<ResetSettings>,
}

impl PendingFence {
    pub(crate) fn new(id: FenceId, target: NodeName, target_boot_id: RandomId, written_at: Timestamp) -> PendingFence {
        PendingFence { id, target, target_boot_id, written_at, reset_settings: None }
    }

    /// Evaluates a status block of the target that was read after the pill was written. Returns a description of the
    /// proof if the target is fenced.
    pub(crate) fn check_fenced(&mut self, now: Timestamp, status: &StatusBlock) -> Option<String> {
        let target = &self.target;
        if status.boot_id != self.target_boot_id {
            return Some(format!("{target} has rebooted since the poison pill was written"));
        }

        // The target may change its timeouts. Use the longest that it has reported since the pill was written.
        let settings = match self.reset_settings {
            Some(before) if time_until_reset(&before) >= time_until_reset(&status.settings) => before,
            _ => status.settings,
        };
        self.reset_settings = Some(settings);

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

    /// Returns the time at which the target's hardware watchdog must have reset it. Returns `None` if the target has no
    /// hardware watchdog, or if its settings are not known yet.
    pub(crate) fn proven_at(&self) -> Option<Timestamp> {
        let settings = self.reset_settings.filter(|settings| settings.watchdog == WatchdogKind::Hardware)?;
        Some(self.written_at + time_until_reset(&settings))
    }

    /// Explains to the operator why the fence is not confirmed yet.
    pub(crate) fn describe_pending_reason(&self) -> String {
        match self.reset_settings {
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
