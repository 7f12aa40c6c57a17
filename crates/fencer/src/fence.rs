//! The fencing of one node: which devices are used, in which order, and when they are retried.
//!
//! A level is one device, or several that must all succeed, such as one for each of two power supplies. Several devices
//! are sent `off` one after the other. The node has been without power only when the last one has confirmed, and then
//! they are sent `on`. With `reboot`, the first supply would be on again before the last one was off.
//!
//! No device is sent `on` before its whole level has confirmed, so a confirmation cannot be undone while the others are
//! pending. Whatever a failed level has switched off stays off.

use crate::Turns;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use hearth_types::{FenceId, NodeName, Timestamp};
use serde::{Deserialize, Serialize};

/// The delay after the first round in which every level has failed. It doubles with each further round.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The maximum delay between two rounds.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);

/// A fence command that is in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct FenceCommand {
    id: FenceId,
    device: usize,
    at: Timestamp,
    /// True if the command switches the power on again.
    #[serde(rename = "on")]
    is_power_on: bool,
}

/// The device that should now be commanded to turn the node off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DueDevice {
    /// The index of the device.
    pub device: usize,
    /// True if the device is the only one of its level. Only then may it be sent `reboot` instead of `off`.
    pub is_whole_level: bool,
}

/// The effect of a finished command on the fence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FenceProgress {
    /// Every device of the level has confirmed, so the node is off or has been off.
    Off,
    /// The device has confirmed, but another one of its level must confirm too.
    PartlyConfirmed,
    /// The device has failed, and with it its level. The next level is tried at once.
    Failed,
    /// The last level has failed. The first one is retried after a delay.
    AllFailed,
    /// The command was one to switch the power on again.
    On,
}

/// The confirmation by every device of a level that the node is off or has been off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FenceConfirmation {
    /// The index of the level.
    level: usize,
    /// The time at which the level's first command was issued. The confirmation covers everything that the node did
    /// before.
    #[serde(rename = "ordered_at")]
    pub issued_at: Timestamp,
    /// The time at which the last device confirmed.
    #[serde(rename = "said_at")]
    pub confirmed_at: Timestamp,
}

/// The state of fencing one node. One command runs at a time, and no method blocks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fence {
    target: NodeName,
    /// The levels in order of preference, each with the devices that must all succeed.
    levels: Vec<Vec<usize>>,
    level: usize,
    /// The number of devices of the current level that have confirmed.
    confirmations: usize,
    /// The time at which the level's first command was issued.
    begun_at: Timestamp,
    #[serde(rename = "rounds")]
    failed_rounds: u32,
    next_at: Timestamp,
    running: Option<FenceCommand>,
    failure: Option<String>,
    confirmed: Option<FenceConfirmation>,
    /// The devices that have switched their supply off, for a level that has not been confirmed as a whole.
    left_off: BTreeSet<usize>,
    /// The devices that should switch the power on again, in order.
    #[serde(rename = "on")]
    power_on_queue: Vec<usize>,
    /// The turns in which a round through the levels may start, if the target may be fencing this node too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    turns: Option<Turns>,
}

impl Fence {
    /// Creates a fence whose first command is due after `delay`.
    pub fn new(now: Timestamp, target: NodeName, levels: Vec<Vec<usize>>, delay: Duration) -> Fence {
        Fence {
            target,
            levels,
            level: 0,
            confirmations: 0,
            begun_at: now,
            failed_rounds: 0,
            next_at: now + delay,
            running: None,
            failure: None,
            confirmed: None,
            left_off: BTreeSet::new(),
            power_on_queue: Vec::new(),
            turns: None,
        }
    }

    /// Starts every further round only in one of these turns (R-PAIR-2). A schedule that is already set stays.
    pub fn set_turns(&mut self, turns: Turns) {
        self.turns.get_or_insert(turns);
    }

    /// Returns the earliest time, at or after `now`, for the next command. A turn is long enough for a whole round.
    fn starts_at(&self, now: Timestamp) -> Timestamp {
        let at = self.next_at.max(now);
        self.turns.filter(|_| self.level == 0 && self.confirmations == 0).map_or(at, |turns| turns.next(at))
    }

    fn devices_of_level(&self, level: usize) -> &[usize] {
        self.levels.get(level).map_or(&[], Vec::as_slice)
    }

    /// Returns the device that should turn the node off now, if any.
    pub fn due(&self, now: Timestamp) -> Option<DueDevice> {
        let is_idle = self.running.is_none() && self.confirmed.is_none();
        let level = self.devices_of_level(self.level);
        let device = level.get(self.confirmations).copied().filter(|_| is_idle && self.starts_at(now) == now)?;
        Some(DueDevice { device, is_whole_level: level.len() == 1 })
    }

    /// Records that the command `id` was issued to the device that is due. Does nothing if no device is due.
    pub fn on_command_issued(&mut self, now: Timestamp, id: FenceId) {
        let Some(due) = self.due(now) else { return };
        if self.confirmations == 0 {
            self.begun_at = now;
        }
        self.running = Some(FenceCommand { id, device: due.device, at: now, is_power_on: false });
    }

    /// Schedules `devices` to switch the power on again, in this order. This takes effect only once the fence is
    /// confirmed.
    pub fn schedule_power_on(&mut self, devices: Vec<usize>) {
        self.power_on_queue = if self.confirmed.is_some() { devices } else { Vec::new() };
    }

    /// Returns the device that should switch the power on again now, if any.
    pub fn due_power_on(&self) -> Option<usize> {
        self.power_on_queue.first().copied().filter(|_| self.running.is_none())
    }

    /// Records that the command `id` was issued to the device that is due to switch on. Does nothing if no device is
    /// due.
    pub fn on_power_on_issued(&mut self, now: Timestamp, id: FenceId) {
        let Some(device) = self.due_power_on() else { return };
        self.power_on_queue.remove(0);
        self.running = Some(FenceCommand { id, device, at: now, is_power_on: true });
    }

    /// Handles the result of a command, and returns its device and its effect. Returns `None` if `id` is not the
    /// running command.
    ///
    /// A failed level is followed by the next one, and the last one by a growing delay. Only the confirmation of a
    /// whole level ends the fence.
    pub fn on_finished(
        &mut self,
        now: Timestamp,
        id: FenceId,
        result: &Result<String, String>,
    ) -> Option<(usize, FenceProgress)> {
        let command = self.running.take_if(|command| command.id == id)?;
        let progress = match result {
            _ if command.is_power_on => FenceProgress::On,
            Ok(_) => self.on_device_confirmed(now, command),
            Err(error) => self.on_level_failed(now, error),
        };
        Some((command.device, progress))
    }

    fn on_device_confirmed(&mut self, now: Timestamp, command: FenceCommand) -> FenceProgress {
        let level = self.devices_of_level(self.level).to_vec();
        self.confirmations += 1;
        if self.confirmations < level.len() {
            self.left_off.insert(command.device);
            return FenceProgress::PartlyConfirmed;
        }

        self.left_off.retain(|device| !level.contains(device));
        self.confirmed = Some(FenceConfirmation { level: self.level, issued_at: self.begun_at, confirmed_at: now });
        FenceProgress::Off
    }

    fn on_level_failed(&mut self, now: Timestamp, error: &str) -> FenceProgress {
        self.failure = Some(error.into());
        self.confirmations = 0;
        self.level += 1;
        self.next_at = now;
        if self.level < self.levels.len() {
            return FenceProgress::Failed;
        }

        self.level = 0;
        self.next_at = now + MAX_RETRY_DELAY.min(RETRY_DELAY * (1 << self.failed_rounds.min(16)));
        self.failed_rounds += 1;
        FenceProgress::AllFailed
    }

    /// Makes the fence due at once for an operator's command, without a delay or a turn. A confirmed fence starts again
    /// with the given `levels`.
    pub fn expedite(&mut self, now: Timestamp, levels: Vec<Vec<usize>>) {
        self.next_at = now;
        self.failed_rounds = 0;
        self.turns = None;
        if self.confirmed.take().is_some() {
            (self.level, self.confirmations, self.levels) = (0, 0, levels);
            self.left_off.extend(self.power_on_queue.drain(..));
        }
    }

    /// Delays the next command until at least `until`.
    pub fn postpone(&mut self, until: Timestamp) {
        self.next_at = self.next_at.max(until);
    }

    /// Returns true if some, but not all, devices of the level have confirmed.
    pub fn is_partly_confirmed(&self) -> bool {
        self.confirmed.is_none() && self.confirmations > 0
    }

    /// Returns true if a command is in progress.
    pub fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Returns the device whose command is in progress, if any.
    pub fn device(&self) -> Option<usize> {
        self.running.map(|command| command.device)
    }

    /// Returns the devices of the level that is being tried or has confirmed.
    pub fn level(&self) -> &[usize] {
        self.devices_of_level(self.confirmed.map_or(self.level, |confirmed| confirmed.level))
    }

    /// Returns the confirmation, once a whole level has succeeded.
    pub fn confirmed(&self) -> Option<FenceConfirmation> {
        self.confirmed
    }

    /// Returns the devices that have switched their supply off without completing their level, and will not switch it
    /// on again.
    pub fn left_off(&self) -> &BTreeSet<usize> {
        &self.left_off
    }

    /// Adds the devices that an earlier attempt has left switched off.
    pub fn inherit_left_off(&mut self, left_off: BTreeSet<usize>) {
        self.left_off.extend(left_off);
    }

    /// Carries a confirmed fence over to a new list of devices. `new_index` returns the new index of a device, or `None`
    /// if it was removed. No device is switched on any more, but a running command is still awaited.
    ///
    /// Returns false if the fence must be discarded, because it is not confirmed or a device that confirmed it is gone.
    #[must_use]
    pub fn renumber_devices(&mut self, new_index: impl Fn(usize) -> Option<usize>) -> bool {
        let level: Option<Vec<usize>> = self.level().iter().map(|device| new_index(*device)).collect();
        let (Some(level), Some(confirmation)) = (level, self.confirmed.as_mut()) else { return false };

        // The other levels are not needed, because `expedite` replaces them before the fence starts again.
        self.levels = [level].into();
        (self.level, confirmation.level) = (0, 0);
        if let Some(command) = self.running.as_mut() {
            command.device = new_index(command.device).unwrap_or(command.device);
        }
        self.power_on_queue.clear();
        self.left_off.clear();
        true
    }

    /// Returns the time at which [`Fence::due`] changes without any other event.
    pub fn next_deadline(&self, now: Timestamp) -> Option<Timestamp> {
        let is_waiting = self.running.is_none() && self.confirmed.is_none() && !self.levels.is_empty();
        Some(self.starts_at(now)).filter(|at| is_waiting && *at > now)
    }

    /// Describes the progress for operators. `name` returns the name of a device.
    pub fn describe<'a>(&self, now: Timestamp, name: impl Fn(usize) -> &'a str) -> String {
        let target = &self.target;
        let names = |devices: &[usize]| devices.iter().map(|device| name(*device)).collect::<Vec<_>>().join(" and ");
        let starts_at = self.starts_at(now);
        let wait = starts_at.since(now).as_secs();
        let failed = self.failure.as_ref().map(|error| format!(" (last error: {error})")).unwrap_or_default();

        if self.confirmed.is_some() {
            let level = self.level();
            let verb = if level.len() > 1 { "report" } else { "reports" };
            let on = self.running.map(|command| format!("; {} is switching it on again", name(command.device)));
            return format!("{} {verb} that {target} was switched off{}", names(level), on.unwrap_or_default());
        }

        if let Some(command) = self.running {
            let succeeded = self.level().get(..self.confirmations).filter(|succeeded| !succeeded.is_empty());
            let succeeded = succeeded
                .map(|succeeded| format!("; {} succeeded, and all devices must succeed", names(succeeded)))
                .unwrap_or_default();
            return format!("{target} is being fenced by {}{succeeded}{failed}", name(command.device));
        }

        match self.levels.is_empty() {
            true => format!("{target} must be fenced first, and this node has no fence device for it"),
            false if now < starts_at && self.failure.is_none() => {
                format!("{target} must be fenced first; this node will try in {wait} s")
            }
            false if now < starts_at => {
                format!(
                    "{target} must be fenced first, and every fence device failed; the next attempt is in \
                     {wait} s{failed}"
                )
            }
            false => format!("{target} must be fenced first{failed}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    fn at(seconds: u64) -> Timestamp {
        Timestamp(seconds * SECOND)
    }

    fn fence(levels: &[&[usize]]) -> Fence {
        Fence::new(at(0), "b".into(), levels.iter().map(|level| level.to_vec()).collect(), Duration::ZERO)
    }

    fn success() -> Result<String, String> {
        Ok(String::new())
    }

    fn failed() -> Result<String, String> {
        Err("no power".into())
    }

    /// Issues a command to the device that is due, and finishes it with `result`.
    fn run_due_command(fence: &mut Fence, now: u64, result: Result<String, String>) -> (DueDevice, FenceProgress) {
        let due = fence.due(at(now)).unwrap();
        let id = FenceId(1000 + now);
        fence.on_command_issued(at(now), id);
        assert_eq!((fence.due(at(900)), fence.due_power_on()), (None, None), "only one command runs at a time");
        let (device, progress) = fence.on_finished(at(now), id, &result).unwrap();
        assert_eq!(device, due.device);
        (due, progress)
    }

    #[test]
    fn the_second_node_does_not_fence_before_its_turn() {
        // R-PAIR-2
        let fence = Fence::new(at(0), "b".into(), [[0].into()].into(), Duration::from_secs(20));
        assert_eq!(fence.due(at(19)), None);
        assert_eq!(fence.due(at(20)), Some(DueDevice { device: 0, is_whole_level: true }));
        assert_eq!(fence.next_deadline(at(0)), Some(at(20)));
    }

    #[test]
    fn devices_are_tried_in_order_and_retried_with_backoff() {
        let mut fence = fence(&[&[3], &[5]]);
        let (mut now, mut used, mut pauses) = (0, Vec::new(), Vec::new());
        for id in 0..20 {
            while fence.due(at(now)).is_none() {
                now += 1;
                *pauses.last_mut().unwrap() += 1;
            }
            used.extend(fence.due(at(now)).map(|due| due.device));
            fence.on_command_issued(at(now), FenceId(id));
            assert_eq!(fence.due(at(now)), None, "only one command runs at a time");
            let progress = if id % 2 == 0 { FenceProgress::Failed } else { FenceProgress::AllFailed };
            assert_eq!(
                fence.on_finished(at(now), FenceId(id), &failed()).map(|(_, progress)| progress),
                Some(progress)
            );
            pauses.push(0);
        }

        assert_eq!(used[..4], [3, 5, 3, 5]);
        pauses.retain(|pause| *pause > 0);
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 60, 60, 60]);
    }

    /// Harm: two owners, because a confirmation predates the loss.
    #[test]
    fn the_result_of_an_older_command_is_ignored() {
        let mut fence = fence(&[&[0]]);
        fence.on_command_issued(at(1), FenceId(7));
        assert_eq!(fence.on_finished(at(2), FenceId(6), &success()), None);
        assert_eq!(fence.confirmed(), None);
        assert_eq!(fence.on_finished(at(2), FenceId(7), &success()), Some((0, FenceProgress::Off)));
        assert_eq!(fence.confirmed(), Some(FenceConfirmation { level: 0, issued_at: at(1), confirmed_at: at(2) }));
        assert_eq!(fence.due(at(900)), None, "a confirmed fence is not repeated");
    }

    /// Harm: two owners, because the node keeps running on its second power supply.
    #[test]
    fn both_power_supplies_must_be_confirmed_off() {
        // R-PAIR-1: the devices are sent `off` one after the other, never `reboot`.
        let mut fence = fence(&[&[3, 4], &[5]]);
        assert_eq!(
            run_due_command(&mut fence, 1, success()),
            (DueDevice { device: 3, is_whole_level: false }, FenceProgress::PartlyConfirmed)
        );
        assert_eq!((fence.confirmed(), fence.due_power_on()), (None, None));
        assert_eq!(fence.left_off().iter().copied().collect::<Vec<_>>(), [3]);
        assert_eq!(
            run_due_command(&mut fence, 7, success()),
            (DueDevice { device: 4, is_whole_level: false }, FenceProgress::Off)
        );
        let confirmation = fence.confirmed().unwrap();
        assert_eq!(
            (confirmation.issued_at, confirmation.confirmed_at),
            (at(1), at(7)),
            "the confirmation dates from the first command"
        );
        assert_eq!((fence.level(), fence.left_off().len()), (&[3, 4][..], 0));
    }

    /// Harm: two owners, because the node is never without power.
    #[test]
    fn no_supply_is_switched_on_before_both_are_off() {
        let mut fence = fence(&[&[3, 4]]);
        run_due_command(&mut fence, 1, success());
        fence.schedule_power_on([3].into());
        assert_eq!(fence.due_power_on(), None, "not before all of the level have confirmed");
        run_due_command(&mut fence, 2, success());
        fence.schedule_power_on([3, 4].into());

        let confirmation = fence.confirmed();
        for (number, result) in [(3, failed()), (4, success())] {
            assert_eq!(fence.due_power_on(), Some(number));
            fence.on_power_on_issued(at(3), FenceId(number as u64));
            assert_eq!((fence.due(at(900)), fence.due_power_on()), (None, None), "only one command runs at a time");
            assert_eq!(fence.on_finished(at(4), FenceId(number as u64), &result), Some((number, FenceProgress::On)));
            assert_eq!(fence.confirmed(), confirmation, "switching on does not affect the confirmation");
        }
        assert_eq!(fence.due_power_on(), None);
    }

    #[test]
    fn a_level_fails_with_any_device_and_is_retried_as_a_whole() {
        let mut fence = fence(&[&[3, 4], &[5]]);
        run_due_command(&mut fence, 1, success());
        assert_eq!(run_due_command(&mut fence, 2, failed()).1, FenceProgress::Failed);
        assert_eq!(
            run_due_command(&mut fence, 2, failed()),
            (DueDevice { device: 5, is_whole_level: true }, FenceProgress::AllFailed)
        );
        assert_eq!(fence.left_off().len(), 1, "the supply stays off, because the node must still be fenced");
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
        assert_eq!(fence.confirmed().map(|confirmation| confirmation.issued_at), Some(at(5)));
        assert_eq!(fence.left_off().len(), 1, "another level's confirmation switches nothing on");
    }

    /// Harm: the wrong node is switched off after a reload has reordered the devices.
    #[test]
    fn device_indices_of_an_old_configuration_are_not_reused() {
        let mut fence = fence(&[&[3], &[4]]);
        run_due_command(&mut fence, 1, success());
        assert!(fence.renumber_devices(Some));
        fence.expedite(at(2), [[1].into()].into());
        assert_eq!(
            run_due_command(&mut fence, 2, success()),
            (DueDevice { device: 1, is_whole_level: true }, FenceProgress::Off)
        );
    }

    #[test]
    fn an_operator_command_repeats_the_whole_level() {
        let mut fence = fence(&[&[3, 4]]);
        run_due_command(&mut fence, 1, success());
        run_due_command(&mut fence, 2, success());
        fence.schedule_power_on([3, 4].into());
        fence.on_power_on_issued(at(3), FenceId(1));
        fence.expedite(at(4), [[3, 4].into()].into());
        assert_eq!((fence.confirmed(), fence.due(at(4))), (None, None), "the command to switch on is still running");
        assert_eq!(fence.on_finished(at(5), FenceId(1), &success()), Some((3, FenceProgress::On)));
        assert_eq!((fence.confirmed(), fence.due_power_on()), (None, None));
        assert_eq!(
            run_due_command(&mut fence, 5, success()),
            (DueDevice { device: 3, is_whole_level: false }, FenceProgress::PartlyConfirmed)
        );
        assert_eq!(run_due_command(&mut fence, 6, success()).1, FenceProgress::Off);
        assert_eq!(fence.confirmed().map(|confirmation| confirmation.issued_at), Some(at(5)));
    }
}
