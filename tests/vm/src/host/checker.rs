//! Checks the invariants that must hold under any fault: only one guest mounts the file system at a time, and no
//! acknowledged line is lost.

use super::event::{EventKind, GUEST_NAMES, GuestEvent, GuestIndex};
use anyhow::bail;
use std::time::{Duration, Instant};

/// A period during which a guest had the shared file system mounted.
#[derive(Clone, Debug)]
struct MountPeriod {
    guest: GuestIndex,
    power_cycle: u32,
    mounted_at: Instant,
    ended_at: Option<Instant>,
}

/// A line that a writer has acknowledged as synced.
#[derive(Clone, Copy, Debug)]
struct AcknowledgedLine {
    number: u64,
    guest: GuestIndex,
    at: Instant,
}

/// The history of mounts and writes on the shared file system, and the violations found in it.
#[derive(Debug, Default)]
pub struct DiskChecker {
    mounts: Vec<MountPeriod>,
    lines: Vec<AcknowledgedLine>,
    violations: Vec<String>,
}

impl DiskChecker {
    /// Records an event, and notes a violation if it contradicts the earlier writes.
    pub fn record_event(&mut self, event: &GuestEvent) {
        match &event.kind {
            EventKind::Mounted => {
                self.mounts.push(MountPeriod {
                    guest: event.guest,
                    power_cycle: event.power_cycle,
                    mounted_at: event.at,
                    ended_at: None,
                });
            }
            EventKind::Unmounted | EventKind::Reset | EventKind::PoweredOff => {
                let is_ended_by_event = |mount: &&mut MountPeriod| {
                    mount.guest == event.guest && mount.power_cycle <= event.power_cycle && mount.ended_at.is_none()
                };
                for mount in self.mounts.iter_mut().filter(is_ended_by_event) {
                    mount.ended_at = Some(event.at);
                }
            }
            EventKind::Opened(number) => {
                let last_number = self.last_acknowledged_line().map_or(0, |line| line.number);
                if *number < last_number {
                    let name = GUEST_NAMES[event.guest];
                    self.violations
                        .push(format!("lost writes: {name} found {number} lines, but {last_number} were acknowledged"));
                }
            }
            EventKind::Wrote(number) => {
                let last_number = self.last_acknowledged_line().map_or(0, |line| line.number);
                if *number <= last_number {
                    let name = GUEST_NAMES[event.guest];
                    self.violations.push(format!("two writers: {name} wrote line {number} after line {last_number}"));
                }
                self.lines.push(AcknowledgedLine { number: *number, guest: event.guest, at: event.at });
            }
            EventKind::WriteFailed(error) => {
                self.violations.push(format!("the writer on {} failed: {error}", GUEST_NAMES[event.guest]))
            }
            EventKind::Booted | EventKind::Holds(_) | EventKind::WatchdogFired | EventKind::PowerRequest(..) => {}
        }
    }

    /// Returns the guest that has the file system mounted, if there is exactly one.
    pub fn owner(&self) -> Option<GuestIndex> {
        let mut open = self.mounts.iter().filter(|mount| mount.ended_at.is_none());
        open.next().filter(|_| open.next().is_none()).map(|mount| mount.guest)
    }

    /// Returns the guest and the time of the first mount after `since`. If `guest` is given, only its mounts count.
    pub fn first_mount_after(&self, guest: Option<GuestIndex>, since: Instant) -> Option<(GuestIndex, Instant)> {
        let mut found = self
            .mounts
            .iter()
            .filter(|mount| mount.mounted_at > since && guest.is_none_or(|guest| mount.guest == guest));
        found.next().map(|mount| (mount.guest, mount.mounted_at))
    }

    /// Returns true if the guest has acknowledged a line after `since`.
    pub fn has_written(&self, guest: GuestIndex, since: Instant) -> bool {
        self.lines.iter().rev().take_while(|line| line.at > since).any(|line| line.guest == guest)
    }

    /// Returns the longest interval between two acknowledged lines that ends after `since`.
    pub fn longest_write_gap(&self, since: Instant) -> Duration {
        let pairs = self.lines.windows(2).filter(|pair| pair[1].at > since);
        pairs.map(|pair| pair[1].at - pair[0].at).max().unwrap_or_default()
    }

    /// Returns the total time after `since` during which two guests had the file system mounted. Current mounts count
    /// until `now`.
    pub fn double_mount_time(&self, since: Instant, now: Instant) -> Duration {
        let mut sum = Duration::ZERO;
        for (index, mount) in self.mounts.iter().enumerate() {
            for other in self.mounts.iter().skip(index + 1).filter(|other| other.guest != mount.guest) {
                let from = mount.mounted_at.max(other.mounted_at).max(since);
                let to = mount.ended_at.unwrap_or(now).min(other.ended_at.unwrap_or(now));
                sum += to.saturating_duration_since(from);
            }
        }
        sum
    }

    /// Returns the number of lines acknowledged after `since`.
    pub fn lines_written(&self, since: Instant) -> usize {
        self.lines.iter().filter(|line| line.at > since).count()
    }

    /// Checks that no violation has been recorded, and that no mounts have overlapped after `since`.
    ///
    /// # Errors
    /// Lists all violations.
    pub fn check_no_violations(&self, since: Instant) -> anyhow::Result<()> {
        let mut violations = self.violations.clone();
        let overlap = self.double_mount_time(since, Instant::now());
        if overlap > Duration::ZERO {
            violations.push(format!("the file system was mounted on two nodes for {overlap:?}"));
        }

        if !violations.is_empty() {
            bail!("{}", violations.join("; "));
        }
        Ok(())
    }

    /// Compares the final content of the file with the acknowledged lines, and returns the number of complete lines.
    ///
    /// # Errors
    /// When a line is missing, duplicated, or was written by another guest.
    pub fn check_file(&self, file: &str) -> anyhow::Result<usize> {
        let file_lines: Vec<&str> = file.split_inclusive('\n').filter(|line| line.ends_with('\n')).collect();
        for (index, line) in file_lines.iter().enumerate() {
            if line.split(' ').next().and_then(|number| number.parse().ok()) != Some(index + 1) {
                bail!("line {} of the file is {line:?}", index + 1);
            }
        }

        for AcknowledgedLine { number, guest, .. } in &self.lines {
            let line = usize::try_from(*number).ok().and_then(|number| file_lines.get(number - 1));
            if line.is_none_or(|line| line.trim_end().split(' ').next_back() != Some(GUEST_NAMES[*guest])) {
                bail!("line {number} was acknowledged to {} but the file has {line:?}", GUEST_NAMES[*guest]);
            }
        }
        Ok(file_lines.len())
    }

    fn last_acknowledged_line(&self) -> Option<&AcknowledgedLine> {
        self.lines.last()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record_all(checker: &mut DiskChecker, start: Instant, events: &[(u64, GuestIndex, EventKind)]) {
        for (ms, guest, kind) in events {
            let at = start + Duration::from_millis(*ms);
            checker.record_event(&GuestEvent { at, guest: *guest, power_cycle: 0, kind: kind.clone() });
        }
    }

    #[test]
    fn double_mount_is_detected_and_measured() {
        let (mut checker, start) = (DiskChecker::default(), Instant::now() - Duration::from_secs(2));
        record_all(
            &mut checker,
            start,
            &[(10, 0, EventKind::Mounted), (500, 1, EventKind::Mounted), (700, 0, EventKind::Reset)],
        );
        assert_eq!(checker.double_mount_time(start, start + Duration::from_secs(1)), Duration::from_millis(200));
        assert!(checker.check_no_violations(start).is_err());
        assert_eq!(checker.owner(), Some(1));
    }

    #[test]
    fn acknowledged_line_that_the_next_writer_lacks_is_a_violation() {
        let (mut checker, start) = (DiskChecker::default(), Instant::now());
        record_all(
            &mut checker,
            start,
            &[(10, 0, EventKind::Wrote(1)), (20, 0, EventKind::Wrote(2)), (900, 1, EventKind::Opened(1))],
        );
        assert!(checker.check_no_violations(start).is_err());
    }

    #[test]
    fn file_is_compared_with_the_acknowledged_lines() {
        let (mut checker, start) = (DiskChecker::default(), Instant::now());
        record_all(&mut checker, start, &[(10, 0, EventKind::Wrote(1)), (20, 1, EventKind::Wrote(2))]);
        assert_eq!(checker.check_file("1 a\n2 b\n3 b\n4").unwrap(), 3);
        assert!(checker.check_file("1 a\n2 a\n").is_err(), "a line from the wrong guest");
        assert!(checker.check_file("1 a\n").is_err(), "a lost line");
        assert!(checker.check_file("1 a\n1 b\n2 b\n").is_err(), "a duplicated line");
        assert_eq!(checker.longest_write_gap(start), Duration::from_millis(10));
    }
}
