//! The expected outcomes that the scenarios share, checked against the observed events.

use super::event::{EventKind, GUEST_NAMES, GuestEvent, GuestIndex};
use super::setup::{ASSUMED_RESET_S, DEADTIME_S, FENCE_TIMEOUT_S, WATCHDOG_TIMEOUT_S};
use super::testbed::Testbed;
use anyhow::{bail, ensure};
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

/// The timeout of a step. It is far longer than a reset with the following restart of the group, or two fencing
/// attempts.
pub const STEP_TIMEOUT: Duration = Duration::from_secs(90);
/// The maximum time by which a watchdog may seem to fire early. It covers the time since the watchdog was last fed (a
/// tenth of its timeout, or one keepalive) and the error of the emulated clock.
const EARLY_MARGIN: Duration = Duration::from_millis(1500);
/// The maximum delay that a busy host may add.
pub const LATE_MARGIN: Duration = Duration::from_millis(2500);

/// The measurements of one scenario. Durations are counted from the injection of the fault.
#[derive(Clone, Debug)]
pub struct Measurements {
    /// The time at which the fault was injected.
    pub fault_at: Instant,
    /// The guest that had the file system mounted at that time.
    pub owner: GuestIndex,
    /// The time until the guest was reset.
    pub reset_after: Option<Duration>,
    /// The time until a power switch had turned the owner off.
    pub fenced_after: Option<Duration>,
    /// The guest that mounted the file system next, and the time until it did.
    pub next_mount: Option<(GuestIndex, Duration)>,
    /// The time limits that were missed.
    pub missed_limits: Vec<String>,
}

impl Measurements {
    /// Records a missed time limit unless `took` is within `limits`. Use this for limits that depend on the host's
    /// speed, never for safety.
    pub fn check_time_limit(&mut self, label: &str, took: Duration, limits: RangeInclusive<Duration>) {
        if !limits.contains(&took) {
            self.missed_limits.push(format!(
                "{label} took {took:.1?}, expected {:.1?} to {:.1?}",
                limits.start(),
                limits.end()
            ));
        }
    }
}

/// Injects a fault by running a shell command on the owner, and records the time.
pub fn inject_fault(testbed: &Testbed, measured: &mut Measurements, line: &str) -> anyhow::Result<()> {
    measured.fault_at = Instant::now();
    let (code, output) = testbed.machines[measured.owner].run_command(line, Duration::from_secs(10))?;
    ensure!(code == 0, "`{line}` exited with {code}: {output}");
    Ok(())
}

/// Returns the first event after `since` that matches.
pub fn find_event(events: &[GuestEvent], since: Instant, matches: impl Fn(&GuestEvent) -> bool) -> Option<&GuestEvent> {
    events.iter().find(|event| event.at > since && matches(event))
}

/// R-PAIR-1, R-TAKE-1: checks that the power switch confirms that the owner is off before the peer mounts the file
/// system.
pub fn expect_fenced_failover(testbed: &mut Testbed, measured: &mut Measurements) -> anyhow::Result<()> {
    let (fault_at, peer) = (measured.fault_at, 1 - measured.owner);
    let is_fence_success = |event: &GuestEvent| {
        matches!(&event.kind, EventKind::PowerRequest(_, response) if response == "ok") && event.guest == peer
    };
    let fenced_at = testbed.wait_until("the switch turns the owner off", STEP_TIMEOUT, |_, events| {
        find_event(events, fault_at, is_fence_success).map(|event| event.at)
    })?;

    let (_, mounted_at) = testbed.wait_until("the peer mounts the file system", STEP_TIMEOUT, |checker, _| {
        checker.first_mount_after(Some(peer), fault_at)
    })?;
    ensure!(mounted_at > fenced_at, "the file system was mounted before the power switch had responded");
    testbed.wait_until("the peer writes", STEP_TIMEOUT, |checker, _| {
        checker.has_written(peer, mounted_at).then_some(())
    })?;

    measured.fenced_after = Some(fenced_at - fault_at);
    measured.next_mount = Some((peer, mounted_at - fault_at));

    let earliest = Duration::from_secs(DEADTIME_S) - Duration::from_millis(500);
    ensure!(
        fenced_at - fault_at >= earliest,
        "the owner was fenced after {:?}, before its deadtime",
        fenced_at - fault_at
    );
    let latest = Duration::from_secs(2 * DEADTIME_S + 2 * FENCE_TIMEOUT_S + 4);
    measured.check_time_limit("fencing", fenced_at - fault_at, earliest..=latest);
    Ok(())
}

/// R-TAKE-2: checks that the peer mounts the file system only after the owner's watchdog must have fired.
pub fn expect_failover_after_watchdog(testbed: &mut Testbed, measured: &mut Measurements) -> anyhow::Result<()> {
    let (fault_at, peer) = (measured.fault_at, 1 - measured.owner);
    let (_, mounted_at) = testbed.wait_until("the peer mounts the file system", STEP_TIMEOUT, |checker, _| {
        checker.first_mount_after(Some(peer), fault_at)
    })?;
    testbed.wait_until("the peer writes", STEP_TIMEOUT, |checker, _| {
        checker.has_written(peer, mounted_at).then_some(())
    })?;
    measured.next_mount = Some((peer, mounted_at - fault_at));

    let earliest = Duration::from_secs(ASSUMED_RESET_S + 1);
    ensure!(
        mounted_at - fault_at >= earliest,
        "the peer mounted after {:?}, before the watchdog must have fired",
        mounted_at - fault_at
    );
    let latest = Duration::from_secs(DEADTIME_S + ASSUMED_RESET_S) * 21 / 20 + Duration::from_secs(1) + 2 * LATE_MARGIN;
    measured.check_time_limit("the failover", mounted_at - fault_at, earliest..=latest);
    Ok(())
}

/// Checks that no guest was reset or powered off.
pub fn expect_no_reset(testbed: &Testbed, measured: &Measurements) -> anyhow::Result<()> {
    let reset_event = find_event(testbed.history(), measured.fault_at, |event| {
        matches!(event.kind, EventKind::Reset | EventKind::WatchdogFired | EventKind::PoweredOff)
    });
    match reset_event {
        Some(event) => bail!("{} {}", GUEST_NAMES[event.guest], event.kind),
        None => Ok(()),
    }
}

/// Checks that no guest sent an action other than `monitor` to a power switch.
pub fn expect_no_fencing(testbed: &Testbed, measured: &Measurements) -> anyhow::Result<()> {
    let is_fence_request =
        |event: &GuestEvent| matches!(&event.kind, EventKind::PowerRequest(action, _) if action != "monitor");
    ensure!(
        find_event(testbed.history(), measured.fault_at, is_fence_request).is_none(),
        "a node tried to fence its peer"
    );
    Ok(())
}

/// Checks that the file system was not mounted or unmounted, and that no guest was reset or powered off.
pub fn expect_no_move(testbed: &Testbed, measured: &Measurements) -> anyhow::Result<()> {
    let moved = find_event(testbed.history(), measured.fault_at, |event| {
        matches!(event.kind, EventKind::Mounted | EventKind::Unmounted)
    });
    match moved {
        Some(event) => bail!("{} {}", GUEST_NAMES[event.guest], event.kind),
        None => expect_no_reset(testbed, measured),
    }
}

/// Checks that the service was not restarted, in addition to the checks of [`expect_no_move`].
pub fn expect_no_restart(testbed: &Testbed, measured: &Measurements) -> anyhow::Result<()> {
    let restart = find_event(testbed.history(), measured.fault_at, |event| matches!(event.kind, EventKind::Opened(_)));
    ensure!(restart.is_none(), "the service was restarted");
    expect_no_move(testbed, measured)
}

/// Checks that the watchdog resets the owner in time, and that no guest mounts the file system before the reset. This
/// is for scenarios without a working power switch.
pub fn expect_watchdog_reset(testbed: &mut Testbed, measured: &mut Measurements) -> anyhow::Result<()> {
    let (fault_at, owner) = (measured.fault_at, measured.owner);
    let reset_at = testbed.wait_until("the watchdog resets the owner", STEP_TIMEOUT, |_, events| {
        find_event(events, fault_at, |event| event.guest == owner && event.kind == EventKind::Reset)
            .map(|event| event.at)
    })?;
    measured.reset_after = Some(reset_at - fault_at);

    if let Some((guest, early_mount_at)) = testbed.checker.first_mount_after(None, fault_at)
        && early_mount_at < reset_at
    {
        bail!("{} mounted the file system {:?} before the reset", GUEST_NAMES[guest], reset_at - early_mount_at);
    }

    let timeout = Duration::from_secs(WATCHDOG_TIMEOUT_S);
    measured.check_time_limit(
        "the watchdog reset",
        reset_at - fault_at,
        timeout - EARLY_MARGIN..=timeout + LATE_MARGIN,
    );

    let (guest, mounted_at) = testbed.wait_until("a node mounts the file system", STEP_TIMEOUT, |checker, _| {
        checker.first_mount_after(None, fault_at)
    })?;
    testbed.wait_until("the new owner writes", STEP_TIMEOUT, |checker, _| {
        checker.has_written(guest, mounted_at).then_some(())
    })?;
    measured.next_mount = Some((guest, mounted_at - fault_at));
    Ok(())
}
