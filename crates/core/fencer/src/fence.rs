//! The fencing of one node: which devices are used, in which order, and when they are retried.
//!
//! A fencing level is one device, or several devices that must all succeed, such as one for each of two power supplies.
//! The devices of such a level are sent `off` one after the other. The node is known to be without power only when the
//! last device has confirmed, and only then are the devices sent `on`. With `reboot`, the first supply would be on
//! again before the last one was off.
//!
//! No device is sent `on` before its whole level has confirmed, so a confirmation cannot be undone while the others are
//! pending. Whatever a failed level has switched off stays off.

use crate::FenceTimeSlots;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use hearth_types::{FenceId, NodeName, Timestamp};
use serde::{Deserialize, Serialize};

/// The delay before the first retry, after every fencing level has failed. It doubles with each further retry.
const INITIAL_RETRY_DELAY: Duration = Duration::from_secs(1);
/// The maximum delay before the fencing levels are retried.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);

/// A fence command that is in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct FenceCommand {
    id: FenceId,
    device: usize,
    issued_at: Timestamp,
    /// True if the command switches the power on again.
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
    /// The device has failed, so its whole level has failed. The next level is tried at once.
    Failed,
    /// The last level has failed. The first one is retried after a delay.
    AllFailed,
    /// A command to switch the power on again has finished.
    On,
}

/// The confirmation by every device of a level that the node is off or has been off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FenceConfirmation {
    /// The index of the level.
    level: usize,
    /// The time at which the level's first command was issued. The confirmation proves that everything that the node
    /// started before this time has stopped.
    pub issued_at: Timestamp,
    /// The time at which the last device confirmed.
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
    level_started_at: Timestamp,
    failed_rounds: u32,
    not_before: Timestamp,
    running_command: Option<FenceCommand>,
    last_error: Option<String>,
    confirmed: Option<FenceConfirmation>,
    /// The devices that have cut the node's power, although the rest of their level has not confirmed.
    devices_left_off: BTreeSet<usize>,
    /// The devices that should switch the power on again, in order.
    power_on_queue: Vec<usize>,
    /// The time slots in which this node may start a fencing attempt. They are set if the target may be fencing this
    /// node too.
    time_slots: Option<FenceTimeSlots>,
    /// True while the target is known to have been off since its last heartbeat. It cannot fence back, so no slot applies.
    is_target_off: bool,
}

impl Fence {
    /// Creates a fence whose first command is due after `delay`.
    pub fn new(now: Timestamp, target: NodeName, levels: Vec<Vec<usize>>, delay: Duration) -> Fence {
        Fence {
            target,
            levels,
            level: 0,
            confirmations: 0,
            level_started_at: now,
            failed_rounds: 0,
            not_before: now + delay,
            running_command: None,
            last_error: None,
            confirmed: None,
            devices_left_off: BTreeSet::new(),
            power_on_queue: Vec::new(),
            time_slots: None,
            is_target_off: false,
        }
    }

    /// Restricts the start of every further fencing attempt to the time slots that `compute` returns (R-PAIR-2). Does nothing if
    /// time slots are already set.
    pub fn set_time_slots(&mut self, compute: impl FnOnce() -> Option<FenceTimeSlots>) {
        self.time_slots = self.time_slots.or_else(compute);
    }

    /// Returns the time slots, if any are set.
    pub fn time_slots(&self) -> Option<FenceTimeSlots> {
        self.time_slots
    }

    /// Forgets the time slots, so that [`Fence::set_time_slots`] computes them again.
    pub fn clear_time_slots(&mut self) {
        self.time_slots = None;
    }

    /// Records whether the devices have reported the target as off since its last heartbeat (R-PAIR-2).
    pub fn set_target_off(&mut self, is_off: bool) {
        self.is_target_off = is_off;
    }

    /// Returns how long the next attempt is delayed only because it must wait for a time slot.
    pub fn wait_for_time_slot(&self, now: Timestamp) -> Duration {
        self.next_deadline(now).map_or(Duration::ZERO, |at| at.since(self.not_before.max(now)))
    }

    /// Returns the earliest time, at or after `now`, for the next command. Only the first command of an attempt waits
    /// for a time slot, because a slot is long enough to try all levels.
    fn next_command_at(&self, now: Timestamp) -> Timestamp {
        let at = self.not_before.max(now);
        self.time_slots
            .filter(|_| self.level == 0 && self.confirmations == 0 && !self.is_target_off)
            .map_or(at, |time_slots| time_slots.next_start_time(at))
    }

    fn devices_of_level(&self, level: usize) -> &[usize] {
        self.levels.get(level).map_or(&[], Vec::as_slice)
    }

    /// Returns the device that should turn the node off now, if any.
    pub fn due_device(&self, now: Timestamp) -> Option<DueDevice> {
        let is_idle = self.running_command.is_none() && self.confirmed.is_none();
        let level = self.devices_of_level(self.level);
        let device = level.get(self.confirmations).copied().filter(|_| is_idle && self.next_command_at(now) == now)?;
        Some(DueDevice { device, is_whole_level: level.len() == 1 })
    }

    /// Records that the command `id` was issued to the device that is due. Does nothing if no device is due.
    pub fn on_command_issued(&mut self, now: Timestamp, id: FenceId) {
        let Some(due) = self.due_device(now) else { return };
        if self.confirmations == 0 {
            self.level_started_at = now;
        }
        self.running_command = Some(FenceCommand { id, device: due.device, issued_at: now, is_power_on: false });
    }

    /// Schedules `devices` to switch the power on again, in this order. This takes effect only once the fence is
    /// confirmed.
    pub fn schedule_power_on(&mut self, devices: Vec<usize>) {
        self.power_on_queue = if self.confirmed.is_some() { devices } else { Vec::new() };
    }

    /// Returns the device that should switch the power on again now, if any.
    pub fn due_power_on(&self) -> Option<usize> {
        self.power_on_queue.first().copied().filter(|_| self.running_command.is_none())
    }

    /// Records that the command `id` was issued to the device that is due to switch on. Does nothing if no device is
    /// due.
    pub fn on_power_on_issued(&mut self, now: Timestamp, id: FenceId) {
        let Some(device) = self.due_power_on() else { return };
        self.power_on_queue.remove(0);
        self.running_command = Some(FenceCommand { id, device, issued_at: now, is_power_on: true });
    }

    /// Handles the result of a command, and returns its device and its effect. Returns `None` if `id` is not the
    /// running command.
    ///
    /// When a level fails, the next level is tried. When the last level fails, all levels are retried after a growing
    /// delay. The fence is complete only when a whole level has confirmed.
    pub fn on_command_finished(
        &mut self,
        now: Timestamp,
        id: FenceId,
        result: &Result<String, String>,
    ) -> Option<(usize, FenceProgress)> {
        let command = self.running_command.take_if(|command| command.id == id)?;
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
            self.devices_left_off.insert(command.device);
            return FenceProgress::PartlyConfirmed;
        }

        self.devices_left_off.retain(|device| !level.contains(device));
        self.confirmed =
            Some(FenceConfirmation { level: self.level, issued_at: self.level_started_at, confirmed_at: now });
        FenceProgress::Off
    }

    fn on_level_failed(&mut self, now: Timestamp, error: &str) -> FenceProgress {
        self.last_error = Some(error.into());
        self.confirmations = 0;
        self.level += 1;
        self.not_before = now;
        if self.level < self.levels.len() {
            return FenceProgress::Failed;
        }

        self.level = 0;
        self.not_before = now + MAX_RETRY_DELAY.min(INITIAL_RETRY_DELAY * (1 << self.failed_rounds.min(16)));
        self.failed_rounds += 1;
        FenceProgress::AllFailed
    }

    /// Makes the next command due immediately, ignoring the retry delay and the time slots. This is used when an
    /// operator requests the fence. If the fence was already confirmed, it starts again with the given `levels`.
    pub fn make_due_now(&mut self, now: Timestamp, levels: Vec<Vec<usize>>) {
        self.not_before = now;
        self.failed_rounds = 0;
        self.time_slots = None;
        if self.confirmed.take().is_some() {
            (self.level, self.confirmations, self.levels) = (0, 0, levels);
            self.devices_left_off.extend(self.power_on_queue.drain(..));
        }
    }

    /// Delays the next command until at least `until`.
    pub fn postpone_until(&mut self, until: Timestamp) {
        self.not_before = self.not_before.max(until);
    }

    /// Returns true if some, but not all, devices of the level have confirmed.
    pub fn is_partly_confirmed(&self) -> bool {
        self.confirmed.is_none() && self.confirmations > 0
    }

    /// Returns true if a command is in progress.
    pub fn is_running(&self) -> bool {
        self.running_command.is_some()
    }

    /// Returns the id of the command in progress, unless that command only switches the power on.
    pub fn running_off_command(&self) -> Option<FenceId> {
        self.running_command.filter(|command| !command.is_power_on).map(|command| command.id)
    }

    /// Returns the device whose command is in progress, if any.
    pub fn running_device(&self) -> Option<usize> {
        self.running_command.map(|command| command.device)
    }

    /// Returns the devices of the level that is being tried or has confirmed.
    pub fn current_level_devices(&self) -> &[usize] {
        self.devices_of_level(self.confirmed.map_or(self.level, |confirmed| confirmed.level))
    }

    /// Returns the confirmation, once a whole level has succeeded.
    pub fn confirmed(&self) -> Option<FenceConfirmation> {
        self.confirmed
    }

    /// Returns the devices that have cut the node's power although their level did not complete. Hearth will not switch
    /// them on again.
    pub fn devices_left_off(&self) -> &BTreeSet<usize> {
        &self.devices_left_off
    }

    /// Adds the devices that an earlier attempt has left switched off.
    pub fn inherit_devices_left_off(&mut self, left_off: BTreeSet<usize>) {
        self.devices_left_off.extend(left_off);
    }

    /// Carries a confirmed fence over to a new list of devices. `new_index` returns the new index of a device, or `None`
    /// if it was removed. No device is switched on any more, but a running command is still awaited.
    ///
    /// Returns false if the fence must be discarded, because it is not confirmed or a device that confirmed it is gone.
    #[must_use]
    pub fn renumber_devices(&mut self, new_index: impl Fn(usize) -> Option<usize>) -> bool {
        let level: Option<Vec<usize>> = self.current_level_devices().iter().map(|device| new_index(*device)).collect();
        let (Some(level), Some(confirmation)) = (level, self.confirmed.as_mut()) else { return false };

        // The other levels are not needed, because `make_due_now` replaces them before the fence starts again.
        self.levels = [level].into();
        (self.level, confirmation.level) = (0, 0);
        if let Some(command) = self.running_command.as_mut() {
            command.device = new_index(command.device).unwrap_or(command.device);
        }
        self.power_on_queue.clear();
        self.devices_left_off.clear();
        true
    }

    /// Returns the time at which [`Fence::due_device`] changes without any other event.
    pub fn next_deadline(&self, now: Timestamp) -> Option<Timestamp> {
        let is_waiting = self.running_command.is_none() && self.confirmed.is_none() && !self.levels.is_empty();
        Some(self.next_command_at(now)).filter(|at| is_waiting && *at > now)
    }

    /// Describes the progress for operators. `name` returns the name of a device.
    pub fn describe_progress<'a>(&self, now: Timestamp, name: impl Fn(usize) -> &'a str) -> String {
        let target = &self.target;
        let names = |devices: &[usize]| devices.iter().map(|device| name(*device)).collect::<Vec<_>>().join(" and ");
        let starts_at = self.next_command_at(now);
        let wait = starts_at.since(now).as_secs();
        let failed = self.last_error.as_ref().map(|error| format!(" (last error: {error})")).unwrap_or_default();

        if self.confirmed.is_some() {
            let level = self.current_level_devices();
            let verb = if level.len() > 1 { "report" } else { "reports" };
            let on = self.running_command.map(|command| format!("; {} is switching it on again", name(command.device)));
            return format!("{} {verb} that {target} was switched off{}", names(level), on.unwrap_or_default());
        }

        if let Some(command) = self.running_command {
            let succeeded =
                self.current_level_devices().get(..self.confirmations).filter(|succeeded| !succeeded.is_empty());
            let succeeded = succeeded
                .map(|succeeded| format!("; {} succeeded, and all devices must succeed", names(succeeded)))
                .unwrap_or_default();
            return format!("{target} is being fenced by {}{succeeded}{failed}", name(command.device));
        }

        match self.levels.is_empty() {
            true => format!("{target} must be fenced first, and this node has no fence device for it"),
            false if now < starts_at && self.last_error.is_none() => {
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
