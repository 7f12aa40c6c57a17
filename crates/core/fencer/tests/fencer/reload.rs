//! Fences that outlive a change of the configured devices.

use hearth_fencer::Fence;
use hearth_types::{FenceId, Timestamp};
use std::time::Duration;

/// Returns a fence whose device 0 has failed, and whose device 1 has returned `result`.
fn fence_after(result: Result<String, String>) -> Fence {
    let now = Timestamp::ZERO;
    let mut fence = Fence::new(now, "b".into(), vec![vec![0], vec![1]], Duration::ZERO);
    for (id, result) in [(FenceId(1), Err("no power".into())), (FenceId(2), result)] {
        fence.on_command_issued(now, id);
        assert!(fence.on_command_finished(now, id, &result).is_some());
    }
    fence
}

/// Harm: the confirmation of a disk counts as that of a power switch, so the takeover does not wait for the reset.
#[test]
fn a_confirmation_is_not_credited_to_the_device_that_takes_its_index() {
    let mut fence = fence_after(Ok(String::new()));
    let confirmed_at = fence.confirmed().map(|confirmation| confirmation.confirmed_at);

    assert!(fence.renumber_devices(|index| Some(index + 1)));
    assert_eq!(fence.current_level_devices(), [2]);
    assert_eq!(fence.confirmed().map(|confirmation| confirmation.confirmed_at), confirmed_at);
}

#[test]
fn a_fence_is_discarded_unless_a_remaining_device_has_confirmed_it() {
    assert!(fence_after(Ok(String::new())).renumber_devices(|index| (index == 1).then_some(0)));
    assert!(!fence_after(Ok(String::new())).renumber_devices(|index| (index == 0).then_some(0)));
    assert!(!fence_after(Err("no power".into())).renumber_devices(Some));
}
