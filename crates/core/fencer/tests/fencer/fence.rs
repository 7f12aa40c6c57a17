//! The order and repetition of the commands of one fence.

use hearth_fencer::{DueDevice, Fence, FenceProgress};
use hearth_types::{FenceId, Timestamp};
use std::time::Duration;

const NANOS_PER_SECOND: u64 = 1_000_000_000;

fn at_secs(seconds: u64) -> Timestamp {
    Timestamp(seconds * NANOS_PER_SECOND)
}

fn new_fence(levels: &[&[usize]]) -> Fence {
    Fence::new(at_secs(0), "b".into(), levels.iter().map(|level| level.to_vec()).collect(), Duration::ZERO)
}

fn success() -> Result<String, String> {
    Ok(String::new())
}

fn failed() -> Result<String, String> {
    Err("no power".into())
}

/// Issues a command to the device that is due, and finishes it with `result`.
fn run_due_command(fence: &mut Fence, now: u64, result: Result<String, String>) -> (DueDevice, FenceProgress) {
    let due = fence.due_device(at_secs(now)).unwrap();
    let id = FenceId(1000 + now);
    fence.on_command_issued(at_secs(now), id);
    assert_eq!((fence.due_device(at_secs(900)), fence.due_power_on()), (None, None), "only one command runs at a time");
    let (device, progress) = fence.on_command_finished(at_secs(now), id, &result).unwrap();
    assert_eq!(device, due.device);
    (due, progress)
}

#[test]
fn second_node_does_not_fence_before_its_time_slot() {
    // The node with the second fencing time slot waits for it, so that the nodes do not switch each other off
    // (R-PAIR-2).
    let fence = Fence::new(at_secs(0), "b".into(), [[0].into()].into(), Duration::from_secs(20));
    assert_eq!(fence.due_device(at_secs(19)), None);
    assert_eq!(fence.due_device(at_secs(20)), Some(DueDevice { device: 0, is_whole_level: true }));
    assert_eq!(fence.next_deadline(at_secs(0)), Some(at_secs(20)));
}

#[test]
fn devices_are_tried_in_order_and_retried_with_backoff() {
    let mut fence = new_fence(&[&[3], &[5]]);
    let (mut now, mut used, mut pauses) = (0, Vec::new(), Vec::new());
    for id in 0..20 {
        while fence.due_device(at_secs(now)).is_none() {
            now += 1;
            *pauses.last_mut().unwrap() += 1;
        }
        used.extend(fence.due_device(at_secs(now)).map(|due| due.device));
        fence.on_command_issued(at_secs(now), FenceId(id));
        assert_eq!(fence.due_device(at_secs(now)), None, "only one command runs at a time");
        let progress = if id % 2 == 0 { FenceProgress::Failed } else { FenceProgress::AllFailed };
        assert_eq!(
            fence.on_command_finished(at_secs(now), FenceId(id), &failed()).map(|(_, progress)| progress),
            Some(progress)
        );
        pauses.push(0);
    }

    assert_eq!(used[..4], [3, 5, 3, 5]);
    pauses.retain(|pause| *pause > 0);
    assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 60, 60, 60]);
}

/// Harm: the result of a command from before the node was lost counts as a confirmation, and a resource gets two
/// owners.
#[test]
fn the_result_of_an_older_command_is_ignored() {
    let mut fence = new_fence(&[&[0]]);
    fence.on_command_issued(at_secs(1), FenceId(7));
    assert_eq!(fence.on_command_finished(at_secs(2), FenceId(6), &success()), None);
    assert_eq!(fence.confirmed(), None);
    assert_eq!(fence.on_command_finished(at_secs(2), FenceId(7), &success()), Some((0, FenceProgress::Off)));
    let times = fence.confirmed().map(|confirmation| (confirmation.issued_at, confirmation.confirmed_at));
    assert_eq!(times, Some((at_secs(1), at_secs(2))));
    assert_eq!(fence.due_device(at_secs(900)), None, "a confirmed fence is not repeated");
}

/// Harm: two owners, because the node keeps running on its second power supply.
#[test]
fn both_power_supplies_must_be_confirmed_off() {
    // R-PAIR-1: the devices are sent `off` one after the other, never `reboot`.
    let mut fence = new_fence(&[&[3, 4], &[5]]);
    assert_eq!(
        run_due_command(&mut fence, 1, success()),
        (DueDevice { device: 3, is_whole_level: false }, FenceProgress::PartlyConfirmed)
    );
    assert_eq!((fence.confirmed(), fence.due_power_on()), (None, None));
    assert_eq!(fence.devices_left_off().iter().copied().collect::<Vec<_>>(), [3]);
    assert_eq!(
        run_due_command(&mut fence, 7, success()),
        (DueDevice { device: 4, is_whole_level: false }, FenceProgress::Off)
    );
    let confirmation = fence.confirmed().unwrap();
    assert_eq!(
        (confirmation.issued_at, confirmation.confirmed_at),
        (at_secs(1), at_secs(7)),
        "the confirmation dates from the first command"
    );
    assert_eq!((fence.current_level_devices(), fence.devices_left_off().len()), (&[3, 4][..], 0));
}

/// Harm: two owners, because the node is never without power.
#[test]
fn no_power_supply_is_switched_on_before_both_are_off() {
    let mut fence = new_fence(&[&[3, 4]]);
    run_due_command(&mut fence, 1, success());
    fence.schedule_power_on([3].into());
    assert_eq!(fence.due_power_on(), None, "not before all of the level have confirmed");
    run_due_command(&mut fence, 2, success());
    fence.schedule_power_on([3, 4].into());

    let confirmation = fence.confirmed();
    for (number, result) in [(3, failed()), (4, success())] {
        assert_eq!(fence.due_power_on(), Some(number));
        fence.on_power_on_issued(at_secs(3), FenceId(number as u64));
        assert_eq!(
            (fence.due_device(at_secs(900)), fence.due_power_on()),
            (None, None),
            "only one command runs at a time"
        );
        assert_eq!(
            fence.on_command_finished(at_secs(4), FenceId(number as u64), &result),
            Some((number, FenceProgress::On))
        );
        assert_eq!(fence.confirmed(), confirmation, "switching on does not affect the confirmation");
    }
    assert_eq!(fence.due_power_on(), None);
}

#[test]
fn a_level_fails_with_any_device_and_is_retried_as_a_whole() {
    let mut fence = new_fence(&[&[3, 4], &[5]]);
    run_due_command(&mut fence, 1, success());
    assert_eq!(run_due_command(&mut fence, 2, failed()).1, FenceProgress::Failed);
    assert_eq!(
        run_due_command(&mut fence, 2, failed()),
        (DueDevice { device: 5, is_whole_level: true }, FenceProgress::AllFailed)
    );
    assert_eq!(fence.devices_left_off().len(), 1, "the supply stays off, because the node must still be fenced");
    // A confirmation from the previous round does not count, because the supply may have been switched on since.
    assert_eq!(
        run_due_command(&mut fence, 3, success()),
        (DueDevice { device: 3, is_whole_level: false }, FenceProgress::PartlyConfirmed)
    );
    assert_eq!(run_due_command(&mut fence, 4, failed()).1, FenceProgress::Failed);
    assert_eq!(
        run_due_command(&mut fence, 5, success()),
        (DueDevice { device: 5, is_whole_level: true }, FenceProgress::Off)
    );
    assert_eq!(fence.confirmed().map(|confirmation| confirmation.issued_at), Some(at_secs(5)));
    assert_eq!(fence.devices_left_off().len(), 1, "another level's confirmation switches nothing on");
}

/// Harm: the wrong node is switched off after a reload has reordered the devices.
#[test]
fn device_indices_of_an_old_configuration_are_not_reused() {
    let mut fence = new_fence(&[&[3], &[4]]);
    run_due_command(&mut fence, 1, success());
    assert!(fence.renumber_devices(Some));
    fence.make_due_now(at_secs(2), [[1].into()].into());
    assert_eq!(
        run_due_command(&mut fence, 2, success()),
        (DueDevice { device: 1, is_whole_level: true }, FenceProgress::Off)
    );
}

#[test]
fn an_operator_command_repeats_the_whole_level() {
    let mut fence = new_fence(&[&[3, 4]]);
    run_due_command(&mut fence, 1, success());
    run_due_command(&mut fence, 2, success());
    fence.schedule_power_on([3, 4].into());
    fence.on_power_on_issued(at_secs(3), FenceId(1));
    fence.make_due_now(at_secs(4), [[3, 4].into()].into());
    assert_eq!(
        (fence.confirmed(), fence.due_device(at_secs(4))),
        (None, None),
        "the command to switch on is still running"
    );
    assert_eq!(fence.on_command_finished(at_secs(5), FenceId(1), &success()), Some((3, FenceProgress::On)));
    assert_eq!((fence.confirmed(), fence.due_power_on()), (None, None));
    assert_eq!(
        run_due_command(&mut fence, 5, success()),
        (DueDevice { device: 3, is_whole_level: false }, FenceProgress::PartlyConfirmed)
    );
    assert_eq!(run_due_command(&mut fence, 6, success()).1, FenceProgress::Off);
    assert_eq!(fence.confirmed().map(|confirmation| confirmation.issued_at), Some(at_secs(5)));
}
