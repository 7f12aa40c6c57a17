//! Derives keepalive and deadtime from `max_outage` and `worst_pause`, two values that operators know (R-LEASE-10).

use crate::budget::{DEFAULT_DEADTIME, MIN_DEADTIME_KEEPALIVES, fencing_delay_without_proof};
use crate::ha_cf::{HaCf, min_serial_keepalive};
use crate::report::{Report, error, note, warning};
use crate::{SCHEDULING_ALLOWANCE, TAKEOVER_REACTION_TIME, Timing, fencing_delay, lease_budget};
use alloc::format;
use alloc::string::String;
use core::ops::Range;
use core::time::Duration;

/// The shortest derived keepalive. More frequent heartbeats cost more than they gain.
const KEEPALIVE_MIN: Duration = Duration::from_millis(20);
/// The number of keepalives per deadtime, unless a long pause requires more.
const DEFAULT_DEADTIME_KEEPALIVES: u32 = 10;

/// Sets keepalive and deadtime from `max_outage` and `worst_pause`.
///
/// The deadtime is the longest that the outage allows. The keepalive is the default, or shorter if the pause requires
/// it.
pub(crate) fn derive_timing(file: &mut HaCf, report: &mut Report) {
    let configured = |name: &str| file.durations.get(name).cloned();
    let (outage, pause) = (configured("max_outage"), configured("worst_pause"));
    let Some((_, span)) = outage.clone().or(pause.clone()) else { return };

    let mut conflicting =
        ["keepalive", "deadtime"].into_iter().filter_map(|name| configured(name).map(|(_, span)| (name, span)));
    if let Some((name, at)) = conflicting.next() {
        let diagnostic = error(
            "time-twice",
            at,
            format!("`{name}` cannot be set, because it is derived from `max_outage` and `worst_pause`"),
        );
        return report
            .push(diagnostic.help("remove the line, or set keepalive and deadtime instead of those two options"));
    }

    let (outage, pause) = (outage.map(|(time, _)| time), pause.map_or(Duration::ZERO, |(time, _)| time));
    let Some(outage) = outage else {
        return store_timing(file, report, span, DEFAULT_DEADTIME.max(min_deadtime_for_pause(pause)), pause);
    };

    let ((mut fence_time, deadtimes), (fence_time_without_proof, _)) =
        (fencing_delay(&file.cluster), fencing_delay_without_proof(&file.cluster));
    let deadtime_after = |fence_time: Duration| outage.saturating_sub(fence_time + TAKEOVER_REACTION_TIME) / deadtimes;
    let tolerates = |deadtime| {
        tolerated_stall(file.cluster.timing, deadtime, KEEPALIVE_MIN).is_some_and(|max_stall| max_stall >= pause)
    };
    if !tolerates(deadtime_after(fence_time)) && tolerates(deadtime_after(fence_time_without_proof)) {
        // Existing configurations of this kind must remain valid, so this is only a warning.
        let title = format!("`max_outage` {outage:?} cannot be met if a node has to be fenced by poison pill");
        let diagnostic = warning("outage-without-pill", span.clone(), title);
        let diagnostic = diagnostic
            .label(format!("fencing may take {fence_time:?}, including the wait for the other node to fence first"));
        report.push(diagnostic.help(
            "raise `max_outage`, shorten the watchdog timeout, or configure a power switch above `stonith disk`",
        ));
        fence_time = fence_time_without_proof;
    }

    let deadtime = deadtime_after(fence_time);
    if !tolerates(deadtime) {
        let serial_keepalive = min_serial_keepalive(file).unwrap_or_default();
        let needed = min_deadtime_for_pause(pause).max(serial_keepalive * MIN_DEADTIME_KEEPALIVES) * deadtimes
            + fence_time
            + TAKEOVER_REACTION_TIME;
        let for_pauses = if pause.is_zero() { String::new() } else { format!(" for pauses of {pause:?}") };
        let remaining = if deadtime.is_zero() { String::from("no time") } else { format!("only {deadtime:?}") };
        let title =
            format!("`max_outage` {outage:?} is too short{for_pauses}: it leaves {remaining} to detect a dead node");
        let label = format!("fencing alone may take {fence_time:?}");
        let diagnostic =
            error("outage-too-short", span, title).label(if fence_time.is_zero() { String::new() } else { label });
        let shorter =
            if fence_time.is_zero() { "" } else { ", or lower `timeout fence` to what the device really needs" };
        return report.push(diagnostic.help(format!("write: max_outage {}ms{shorter}", needed.as_millis())));
    }
    store_timing(file, report, span, deadtime, pause);
}

/// Returns how long a node may stall without effect under this timing, or `None` if it must not stall at all.
fn tolerated_stall(timing: Timing, deadtime: Duration, keepalive: Duration) -> Option<Duration> {
    let timing = Timing { keepalive, deadtime, ..timing };
    (deadtime >= keepalive * MIN_DEADTIME_KEEPALIVES).then(|| lease_budget(&timing).max_stall()).flatten()
}

/// Returns the shortest deadtime that tolerates `pause` with the default keepalive, rounded up to 10 ms.
fn min_deadtime_for_pause(pause: Duration) -> Duration {
    let tens = ((pause + SCHEDULING_ALLOWANCE) * 2).as_millis().div_ceil(10);
    Duration::from_millis(u64::try_from(tens * 10).unwrap_or(u64::MAX))
}

fn store_timing(file: &mut HaCf, report: &mut Report, span: Range<usize>, deadtime: Duration, pause: Duration) {
    let serial_keepalive = min_serial_keepalive(file).unwrap_or_default();
    let preferred =
        (deadtime / DEFAULT_DEADTIME_KEEPALIVES).max(serial_keepalive).min(deadtime / MIN_DEADTIME_KEEPALIVES);
    // Solves `tolerated_stall(deadtime, keepalive) >= pause` for the keepalive.
    let slack = tolerated_stall(file.cluster.timing, deadtime, KEEPALIVE_MIN).unwrap_or_default().saturating_sub(pause);
    let keepalive = preferred.min(KEEPALIVE_MIN + slack / 2);
    let keepalive = Duration::from_millis(u64::try_from(keepalive.as_millis()).unwrap_or(u64::MAX));

    let title = format!("keepalive {keepalive:?} and deadtime {deadtime:?} are derived from this setting");
    let diagnostic = note("times-derived", span.clone(), title);
    report.push(diagnostic.help("no action is needed; `hearth check` shows the resulting failover times"));
    file.durations.insert("keepalive", (keepalive, span.clone()));
    file.durations.insert("deadtime", (deadtime, span));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tolerates_pause(deadtime: Duration, pause: Duration) -> bool {
        let zero = Duration::ZERO;
        let timing = Timing {
            keepalive: zero,
            deadtime: zero,
            warntime: zero,
            initdead: zero,
            is_initdead_explicit: false,
            deadping: zero,
            carrier_grace: zero,
            failure_timeout: None,
        };
        tolerated_stall(timing, deadtime, deadtime / DEFAULT_DEADTIME_KEEPALIVES).is_some_and(|stall| stall >= pause)
    }

    #[test]
    fn derived_timing_tolerates_the_configured_pause() {
        for pause in (0..5000).step_by(70).map(Duration::from_millis) {
            let deadtime = min_deadtime_for_pause(pause);
            assert!(tolerates_pause(deadtime, pause), "{pause:?} in {deadtime:?}");
            let shorter = deadtime - Duration::from_millis(20);
            assert!(!tolerates_pause(shorter, pause), "{pause:?} in {shorter:?}");
        }
    }
}
