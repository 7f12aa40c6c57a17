//! Checks from periodic samples that two guests never held an exclusive resource together.

use crate::host::event::{Event, NAMES, What};
use anyhow::ensure;

/// Verifies that some guest held `resource`, and that no guest held it both before and after a moment when the other did.
/// A single stale sample is no overlap, because the guests are not sampled at the same instant.
pub fn check_exclusive(events: &[Event], resource: &str) -> anyhow::Result<()> {
    // For each guest, the index of its latest sample if that sample showed the resource.
    let mut holding: [Option<usize>; 2] = [None; 2];
    let mut ever_held = false;
    for (index, event) in events.iter().enumerate() {
        let holds = match &event.what {
            What::Holds(resources) => resources.split(' ').any(|held| held == resource),
            What::Gone | What::Reset => false,
            _ => continue,
        };
        let overlaps = holds && holding[event.who].is_some() && holding[1 - event.who] > holding[event.who];
        ensure!(!overlaps, "{} and {} were both `{resource}`", NAMES[0], NAMES[1]);
        holding[event.who] = holds.then_some(index);
        ever_held |= holds;
    }
    ensure!(ever_held, "no node was ever `{resource}`");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Instant;

    fn passes(samples: &[(usize, &str)]) -> bool {
        let event = |&(who, text): &(usize, &str)| {
            let what = if text == "off" { What::Gone } else { What::Holds(text.into()) };
            Event { at: Instant::now(), who, run: 0, what }
        };
        check_exclusive(&samples.iter().map(event).collect::<Vec<_>>(), "primary").is_ok()
    }

    #[test]
    fn two_primaries_fail_the_scene_and_a_handover_does_not() {
        assert!(!passes(&[(0, "primary mounted"), (1, "primary"), (0, "primary")]));
        assert!(passes(&[(0, "primary"), (1, "primary"), (0, ""), (1, "primary")]));
        assert!(passes(&[(0, "primary"), (0, "off"), (1, "primary"), (1, "off"), (0, "primary")]));
        assert!(!passes(&[(0, "mounted"), (1, "")]), "a probe that never sees the resource proves nothing");
    }
}
