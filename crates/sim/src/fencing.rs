//! Simulated fence devices, which are reached over connections of their own: each node's power switch and the strips of
//! its two power supplies. Alternatively, a single device revokes a node's key to the service disks.

use crate::act::SwitchMode;
use crate::check::Observation;
use crate::excuse;
use crate::layout::{POWER_SUPPLY_SIDES, ms};
use crate::mutant::Mutant;
use crate::queue::SimEvent;
use crate::world::Simulator;
use hearth_config::{FenceDevice, FenceKind};
use hearth_types::{FenceId, FenceTask, NodeName, Timestamp};
use std::collections::BTreeSet;
use std::time::Duration;

/// The time for which a power strip stays off during a `reboot`.
const STRIP_REBOOT_OFF_TIME: Duration = ms(300);
/// The time for which an agent must retry until a [`SwitchMode::Busy`] switch accepts its command.
const BUSY_TIME: Duration = ms(4000);

impl Simulator {
    /// Replaces the fence devices with a single one like `fence_scsi`, which every node can use against every other.
    /// Must be called before any daemon starts.
    pub fn enable_disk_key_fencing(&mut self) {
        self.site.disk_keys = Some(BTreeSet::new());
        let targets = self.site.layout.names.iter().map(|name| (name.clone(), String::new())).collect();
        for host in &mut self.site.hosts {
            let devices = &mut host.config.cluster.fencing.devices;
            devices.truncate(1);
            for device in devices {
                (device.name, device.kind) = ("keys".into(), FenceKind::Agent);
                device.targets.clone_from(&targets);
            }
        }
    }

    /// Executes a fence task that `node` has requested from a device.
    pub(crate) fn execute_fence(
        &mut self,
        node: usize,
        device: &FenceDevice,
        (id, target, task): (FenceId, &NodeName, FenceTask),
        (timeout, last_packet_at): (Duration, Option<Timestamp>),
    ) {
        let Some(target) = self.site.layout.node(target.as_str()) else { return };
        let side = POWER_SUPPLY_SIDES.iter().position(|side| device.name.split('-').next() == Some(side));
        match (device.kind, side) {
            _ if task == FenceTask::Status => self.query_power_status(node, id, (target, side), timeout),
            (FenceKind::Disk, _) => self.fence_by_pill(node, (id, target, task), timeout, last_packet_at),
            // The node is unfencing itself, which needs no action from a device that switches power.
            (FenceKind::Agent, _) if target == node && self.site.disk_keys.is_none() => {
                let (incarnation, result) =
                    (self.site.hosts[node].incarnation, Ok("there is nothing to do".to_owned()));
                self.schedule(ms(20), SimEvent::FenceResponse { node, incarnation, id, result, duration: ms(20) });
            }
            // A simulated power switch only ever resets its node.
            (FenceKind::Agent, None) if task == FenceTask::On && self.site.disk_keys.is_none() => {
                self.add_to_timeline(format!("{} orders {} on", self.site.name(node), self.site.name(target)));
            }
            (_, Some(side)) => self.execute_strip_task(node, id, (target, side), task, timeout),
            (FenceKind::Agent, None) if self.site.disk_keys.is_some() => {
                self.execute_disk_key_task(node, id, target, task)
            }
            (FenceKind::Agent | FenceKind::Plugin, None) => {
                self.execute_power_switch_task(node, id, target, task, timeout)
            }
        }
    }

    /// Queries whether a node is off. A device that lies reports every node as off.
    fn query_power_status(
        &mut self,
        node: usize,
        id: FenceId,
        (target, side): (usize, Option<usize>),
        timeout: Duration,
    ) {
        let host = &self.site.hosts[target];
        let (mode, is_on) = match side {
            Some(side) => (host.strips[side].mode, host.strips[side].on),
            None => (host.switch, host.powered),
        };
        let response_time = match mode {
            SwitchMode::Hangs => Duration::MAX,
            SwitchMode::Slow | SwitchMode::Busy | SwitchMode::RespondsLate => ms(5020),
            _ => ms(120),
        };

        let (duration, result) = self.device_response("device", mode, response_time, timeout);
        let is_off = (!is_on || mode == SwitchMode::Lies) && self.site.disk_keys.is_none();
        let result = result
            .and_then(|message| if is_off { Ok(message) } else { Err(hearth_types::fence::NODE_IS_ON.to_owned()) });

        self.site.hosts[node].confirmed_off_since_boot |= u128::from(result.is_ok()) << target;
        let incarnation = self.site.hosts[node].incarnation;
        self.schedule(duration, SimEvent::FenceResponse { node, incarnation, id, result, duration });
    }

    /// Executes a task on the device that manages disk keys. A node without a key keeps running its resources, but
    /// cannot write. Revoking a key that does not exist fails.
    fn execute_disk_key_task(&mut self, node: usize, id: FenceId, target: usize, task: FenceTask) {
        let (requester, victim) = (self.site.name(node), self.site.name(target));
        let text = format!("{requester} orders the key of {victim}: {task}");

        let keys = self.site.disk_keys.get_or_insert_default();
        let succeeds = match task {
            FenceTask::On => {
                keys.insert(target);
                true
            }
            // A node that has no key itself cannot revoke another node's key.
            FenceTask::Off | FenceTask::Reboot => keys.contains(&node) && keys.remove(&target),
            FenceTask::Check | FenceTask::Status => keys.contains(&target),
        };

        self.add_to_timeline(text);
        let result = if succeeds { Ok("confirmed".to_owned()) } else { Err("it has no key".to_owned()) };
        let (incarnation, duration) = (self.site.hosts[node].incarnation, ms(100));
        self.schedule(duration, SimEvent::FenceResponse { node, incarnation, id, result, duration });
    }

    /// Sends a command from `node` to the power switch of `target`.
    fn execute_power_switch_task(
        &mut self,
        node: usize,
        id: FenceId,
        target: usize,
        task: FenceTask,
        timeout: Duration,
    ) {
        let is_check = task == FenceTask::Check;
        let is_reachable = self.site.hosts[target].is_responsive() && self.site.can_communicate(node, target);
        if self.site.mutant == Some(Mutant::NeverFencesFailedStop) && is_reachable && !is_check {
            let (incarnation, result) = (self.site.hosts[node].incarnation, Err("nobody asks for it".to_owned()));
            return self
                .schedule(ms(100), SimEvent::FenceResponse { node, incarnation, id, result, duration: ms(100) });
        }

        if !is_check {
            self.observe(&Observation::FenceRequested { node, target });
            self.append_journal(crate::crm::JournalFact::Fenced(target));
            let (requester, victim) = (self.site.name(node), self.site.name(target));
            self.add_to_timeline(format!("{requester} orders the power switch of {victim}"));
        }

        let mode = if self.site.layout.null_device { SwitchMode::Lies } else { self.site.hosts[target].switch };
        let is_secretly_slow = self.site.mutant == Some(Mutant::SwitchesActLate) && mode == SwitchMode::Works;
        let mode = if is_secretly_slow { SwitchMode::Slow } else { mode };
        let action_delay = match mode {
            SwitchMode::Works | SwitchMode::RespondsLate => Some(ms(100)),
            SwitchMode::Slow => Some(ms(5000)),
            SwitchMode::Busy | SwitchMode::Hangs | SwitchMode::Fails | SwitchMode::ProvesNothing | SwitchMode::Lies => {
                None
            }
        };
        if let Some(delay) = action_delay.filter(|_| !is_check) {
            self.order_reset(target, delay);
        }
        if mode == SwitchMode::Busy && !is_check && BUSY_TIME < timeout {
            let host = &mut self.site.hosts[node];
            host.retrying_fences.insert((host.incarnation, id));
            let incarnation = host.incarnation;
            self.schedule(BUSY_TIME, SimEvent::FenceDelivered { node, incarnation, id, target });
        }
        if mode == SwitchMode::Lies && !is_check {
            // No protocol can compensate for a lying device. The consequences are excused, and the timeline names the
            // device as their cause.
            self.add_to_timeline(format!("the power switch of {} lies", self.site.name(target)));
            excuse::on_false_fence(&mut self.site, node, target);
        }

        let response_time = match (mode, is_check) {
            (SwitchMode::Hangs, _) => Duration::MAX,
            (SwitchMode::Slow | SwitchMode::Busy | SwitchMode::RespondsLate, false) => ms(5020),
            _ => ms(120),
        };
        let (duration, result) = self.device_response("power switch", mode, response_time, timeout);
        if mode != SwitchMode::Works && !is_check {
            self.site.slow_fence_ends_at = self.site.slow_fence_ends_at.max(self.site.now + duration);
        }

        let unconfirmed = self.site.mutant == Some(Mutant::FencesUnconfirmed) && !is_check;
        let (duration, result) = if unconfirmed { (ms(1), Ok("ordered".to_owned())) } else { (duration, result) };
        let incarnation = self.site.hosts[node].incarnation;
        self.schedule(duration, SimEvent::FenceResponse { node, incarnation, id, result, duration });
    }

    fn order_reset(&mut self, target: usize, delay: Duration) {
        self.site.hosts[target].pending_resets += 1;
        self.schedule(delay, SimEvent::Fenced { node: target });
    }

    /// Lets an agent's retry reach a busy switch, unless the command was cancelled or its node has lost power.
    pub(crate) fn deliver_fence_command(&mut self, node: usize, command: (u64, FenceId), target: usize) {
        let host = &mut self.site.hosts[node];
        if host.retrying_fences.remove(&command) && host.powered {
            self.order_reset(target, ms(1000));
        }
    }

    /// Returns when and with which result the fence driver finishes, for a device that responds after `response_time`.
    fn device_response(
        &self,
        device: &str,
        mode: SwitchMode,
        response_time: Duration,
        timeout: Duration,
    ) -> (Duration, Result<String, String>) {
        let is_trusted = self.site.mutant == Some(Mutant::TrustsAnyDevice);
        match mode {
            _ if response_time > timeout => (timeout, Err("it did not end in time".to_owned())),
            SwitchMode::Fails => (response_time, Err(format!("no answer from the {device}"))),
            SwitchMode::ProvesNothing if !is_trusted => (response_time, Err("a power cycle proves nothing".to_owned())),
            _ => (response_time, Ok("confirmed".to_owned())),
        }
    }

    /// Resets the node if it has power, at the moment when its power switch acts on a fence command.
    pub(crate) fn on_fence_takes_effect(&mut self, node: usize) {
        excuse::on_fenced(&mut self.site, node);
        if self.site.hosts[node].powered {
            self.observe(&Observation::SwitchedOff { node });
            self.on_power_cycled(node);
        } else {
            self.site.hosts[node].pending_resets -= 1;
        }
    }

    /// Sends a command from `node` to one power strip of `target`.
    fn execute_strip_task(
        &mut self,
        node: usize,
        id: FenceId,
        (target, side): (usize, usize),
        task: FenceTask,
        timeout: Duration,
    ) {
        let mode = self.site.hosts[target].strips[side].mode;
        let action_delay = match mode {
            SwitchMode::Works | SwitchMode::RespondsLate => Some(ms(100)),
            SwitchMode::Slow | SwitchMode::Busy => Some(ms(5000)),
            SwitchMode::Hangs | SwitchMode::Fails | SwitchMode::ProvesNothing | SwitchMode::Lies => None,
        };

        if task != FenceTask::Check {
            let (requester, victim) = (self.site.name(node), self.site.name(target));
            self.add_to_timeline(format!(
                "{requester} orders the {} supply of {victim}: {task}",
                POWER_SUPPLY_SIDES[side]
            ));
        }
        if matches!(task, FenceTask::Off | FenceTask::Reboot) {
            self.observe(&Observation::FenceRequested { node, target });
            if mode == SwitchMode::Lies {
                excuse::on_false_fence(&mut self.site, node, target);
            }
            if let Some(delay) = action_delay {
                self.schedule(delay, SimEvent::StripSwitches { node: target, side, on: false });
            }
        }

        let power_on_delay = match task {
            FenceTask::Reboot => action_delay.map(|delay| delay + STRIP_REBOOT_OFF_TIME),
            FenceTask::On => action_delay,
            FenceTask::Off | FenceTask::Check | FenceTask::Status => None,
        };
        if let Some(delay) = power_on_delay {
            self.schedule(delay, SimEvent::StripSwitches { node: target, side, on: true });
        }

        let response_time = match (mode, task) {
            (SwitchMode::Hangs, _) => Duration::MAX,
            (_, FenceTask::Check) => ms(120),
            (SwitchMode::Slow | SwitchMode::Busy | SwitchMode::RespondsLate, _) => ms(5020),
            (_, FenceTask::Reboot) => STRIP_REBOOT_OFF_TIME + ms(120),
            _ => ms(120),
        };
        let (duration, result) = self.device_response("strip", mode, response_time, timeout);
        let incarnation = self.site.hosts[node].incarnation;
        self.schedule(duration, SimEvent::FenceResponse { node, incarnation, id, result, duration });
    }

    /// Switches a power strip. A node loses power when its last supply goes off, and boots when the first one returns.
    pub(crate) fn on_strip_switched(&mut self, node: usize, side: usize, on: bool) {
        let name = self.site.name(node).to_owned();
        let host = &mut self.site.hosts[node];
        host.strips[side].on = on;
        let all_off = host.strips.iter().all(|strip| !strip.on);

        if all_off && host.powered {
            host.is_unpowered_by_strips = true;
            self.add_to_timeline(format!("{name} has no power: both supplies are off"));
            self.power_off(node);
        } else if !all_off && host.is_unpowered_by_strips {
            host.is_unpowered_by_strips = false;
            host.pending_resets += 1;
            self.schedule_boot(node);
        }
    }
}
