//! Checks from periodic samples that two guests never held an exclusive resource together.

use crate::host::event::{EventKind, GUEST_NAMES, GuestEvent};
use anyhow::ensure;

/// Verifies that some guest held `resource`, and that the two guests never held it at the same time.
///
/// The guests are not sampled at the same instant, so a single stale sample is not an overlap. An overlap is reported
/// only if one guest held the resource both before and after a sample in which the other guest held it.
pub fn check_exclusive(events: &[GuestEvent], resource: &str) -> anyhow::Result<()> {
    // For each guest, the index of its latest sample if that sample showed the resource.
    let mut holding: [Option<usize>; 2] = [None; 2];
    let mut ever_held = false;
    for (index, event) in events.iter().enumerate() {
        let holds = match &event.kind {
            EventKind::Holds(resources) => resources.split(' ').any(|held| held == resource),
            EventKind::PoweredOff | EventKind::Reset => false,
            _ => continue,
        };

        let overlaps = holds && holding[event.guest].is_some() && holding[1 - event.guest] > holding[event.guest];
        ensure!(!overlaps, "{} and {} were both `{resource}`", GUEST_NAMES[0], GUEST_NAMES[1]);
        holding[event.guest] = holds.then_some(index);
        ever_held |= holds;
    }

    ensure!(ever_held, "no node was ever `{resource}`");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Instant;

    fn passes_exclusivity_check(samples: &[(usize, &str)]) -> bool {
        let event = |&(guest, text): &(usize, &str)| {
            let kind = if text == "off" { EventKind::PoweredOff } else { EventKind::Holds(text.into()) };
            GuestEvent { at: Instant::now(), guest, power_cycle: 0, kind }
        };
        check_exclusive(&samples.iter().map(event).collect::<Vec<_>>(), "primary").is_ok()
    }

    #[test]
    fn two_primaries_fail_the_check_and_a_handover_does_not() {
        assert!(!passes_exclusivity_check(&[(0, "primary mounted"), (1, "primary"), (0, "primary")]));
        assert!(passes_exclusivity_check(&[(0, "primary"), (1, "primary"), (0, ""), (1, "primary")]));
        assert!(passes_exclusivity_check(&[(0, "primary"), (0, "off"), (1, "primary"), (1, "off"), (0, "primary")]));
        assert!(
            !passes_exclusivity_check(&[(0, "mounted"), (1, "")]),
            "a probe that never sees the resource proves nothing"
        );
    }
}
