//! Fence devices: the power switch of each machine, and the strips of its two power supplies, as the others use them, on wires
//! of their own. Or instead of both a device that takes away a machine's key to the disks.

use crate::act::SwitchMode;
use crate::check::Seen;
use crate::excuse;
use crate::layout::{SIDES, ms};
use crate::mutant::Mutant;
use crate::power::BOOT;
use crate::queue::What;
use crate::world::World;
use hearth_config::{FenceDevice, FenceKind};
use hearth_types::{FenceId, FenceTask, NodeName, Timestamp};
use std::collections::BTreeSet;
use std::time::Duration;

/// Between off and on of a strip that is told `reboot`.
const STRIP_PAUSE: Duration = ms(300);

/// A power strip of one supply.
#[derive(Clone, Copy, Debug)]
pub struct Strip {
    /// Its supply has power.
    pub on: bool,
    /// How it is.
    pub mode: SwitchMode,
}

impl World {
    /// Before anything starts: the only fence device is one as `fence_scsi`, which all use for all.
    pub fn fence_by_keys(&mut self) {
        self.site.keys = Some(BTreeSet::new());
        let all = self.site.layout.names.iter().map(|name| (name.clone(), String::new())).collect();
        for machine in &mut self.site.machines {
            let devices = &mut machine.config.cluster.fencing.devices;
            devices.truncate(1);
            for device in devices {
                (device.name, device.kind) = ("keys".into(), FenceKind::Agent);
                device.targets.clone_from(&all);
            }
        }
    }

    /// A machine orders a fence device to do something to another one.
    pub(crate) fn use_device(
        &mut self,
        node: usize,
        device: &FenceDevice,
        (id, target, task): (FenceId, &NodeName, FenceTask),
        (timeout, heard_at): (Duration, Option<Timestamp>),
    ) {
        let Some(target) = self.site.layout.node(target.as_str()) else { return };
        let side = SIDES.iter().position(|side| device.name.split('-').next() == Some(side));
        match (device.kind, side) {
            _ if task == FenceTask::Status => self.ask_status(node, id, (target, side), timeout),
            (FenceKind::Disk, _) => self.pill(node, (id, target, task), timeout, heard_at),
            // An agent is asked to let its own machine in, and one that switches power has nothing to do for that.
            (FenceKind::Agent, _) if target == node && self.site.keys.is_none() => {
                let (run, result) = (self.site.machines[node].run, Ok("there is nothing to do".to_owned()));
                self.push(ms(20), What::FenceSaid { node, run, id, result, took: ms(20) });
            }
            (_, Some(side)) => self.use_strip(node, id, (target, side), task, timeout),
            (FenceKind::Agent, None) if self.site.keys.is_some() => self.use_keys(node, id, target, task),
            (FenceKind::Agent | FenceKind::Plugin, None) => self.fence(node, id, target, task, timeout),
        }
    }

    /// A device is asked whether a machine is off. One that lies calls every machine off.
    fn ask_status(&mut self, node: usize, id: FenceId, (target, side): (usize, Option<usize>), timeout: Duration) {
        let machine = &self.site.machines[target];
        let (mode, is_on) =
            side.map_or((machine.switch, machine.powered), |side| (machine.strips[side].mode, machine.strips[side].on));
        let answers_in = match mode {
            SwitchMode::Hangs => Duration::MAX,
            SwitchMode::Slow | SwitchMode::SaysLate => ms(5020),
            _ => ms(120),
        };
        let (took, result) = self.word("device", mode, answers_in, timeout);
        let is_off = (!is_on || mode == SwitchMode::Lies) && self.site.keys.is_none();
        let result = result
            .and_then(|said| if is_off { Ok(said) } else { Err("the device reports that the node is on".to_owned()) });
        self.site.machines[node].told_off_since_boot |= u128::from(result.is_ok()) << target;
        let run = self.site.machines[node].run;
        self.push(took, What::FenceSaid { node, run, id, result, took });
    }

    /// What ran on a machine that has lost its key runs on, and writes nothing. Nothing can be taken away from one without.
    fn use_keys(&mut self, node: usize, id: FenceId, target: usize, task: FenceTask) {
        let (one, other) = (self.site.name(node), self.site.name(target));
        let text = format!("{one} orders the key of {other}: {task}");
        let keys = self.site.keys.get_or_insert_default();
        let done = match task {
            FenceTask::On => {
                keys.insert(target);
                true
            }
            // Who has none itself can take none away.
            FenceTask::Off | FenceTask::Reboot => keys.contains(&node) && keys.remove(&target),
            FenceTask::Check | FenceTask::Status => keys.contains(&target),
        };
        self.tell(text);
        let result = if done { Ok("confirmed".to_owned()) } else { Err("it has no key".to_owned()) };
        let (run, took) = (self.site.machines[node].run, ms(100));
        self.push(took, What::FenceSaid { node, run, id, result, took });
    }

    /// A machine orders the power switch of another one.
    fn fence(&mut self, node: usize, id: FenceId, target: usize, task: FenceTask, timeout: Duration) {
        let harmless = task == FenceTask::Check;
        let talks = self.site.machines[target].awake() && self.site.together(node, target);
        if self.site.mutant == Some(Mutant::BlocksUnstopped) && talks && !harmless {
            let (run, result) = (self.site.machines[node].run, Err("nobody asks for it".to_owned()));
            return self.push(ms(100), What::FenceSaid { node, run, id, result, took: ms(100) });
        }
        if !harmless {
            self.see(&Seen::FenceOrdered { node, target });
            self.log(crate::crm::Fact::Fenced(target));
            let (one, other) = (self.site.name(node), self.site.name(target));
            self.tell(format!("{one} orders the power switch of {other}"));
        }
        let mode = self.site.machines[target].switch;
        let is_secretly_slow = self.site.mutant == Some(Mutant::SwitchesActLate) && mode == SwitchMode::Works;
        let mode = if is_secretly_slow { SwitchMode::Slow } else { mode };
        let acts_in = match mode {
            SwitchMode::Works | SwitchMode::SaysLate => Some(ms(100)),
            SwitchMode::Slow => Some(ms(5000)),
            SwitchMode::Hangs | SwitchMode::Fails | SwitchMode::ProvesNothing | SwitchMode::Lies => None,
        };
        if let Some(span) = acts_in.filter(|_| !harmless) {
            self.site.machines[target].switching += 1;
            self.push(span, What::Fenced { node: target });
        }
        if mode == SwitchMode::Lies && !harmless {
            // The one thing that nobody can make good: what is built on its word is excused, and named as its fault.
            self.tell(format!("the power switch of {} lies", self.site.name(target)));
            excuse::lie(&mut self.site, node, target);
        }
        let answers_in = match (mode, harmless) {
            (SwitchMode::Hangs, _) => Duration::MAX,
            (SwitchMode::Slow | SwitchMode::SaysLate, false) => ms(5020),
            _ => ms(120),
        };
        let (took, result) = self.word("power switch", mode, answers_in, timeout);
        if mode != SwitchMode::Works && !harmless {
            self.site.slow_fence_ends_at = self.site.slow_fence_ends_at.max(self.site.now + took);
        }
        let unconfirmed = self.site.mutant == Some(Mutant::FencesUnconfirmed) && !harmless;
        let (took, result) = if unconfirmed { (ms(1), Ok("ordered".to_owned())) } else { (took, result) };
        let run = self.site.machines[node].run;
        self.push(took, What::FenceSaid { node, run, id, result, took });
    }

    /// What comes of an order that a device would answer after that span, by whoever drives it, and when.
    fn word(
        &self,
        device: &str,
        mode: SwitchMode,
        answers_in: Duration,
        timeout: Duration,
    ) -> (Duration, Result<String, String>) {
        let believed = self.site.mutant == Some(Mutant::BelievesAnyDevice);
        match mode {
            _ if answers_in > timeout => (timeout, Err("it did not end in time".to_owned())),
            SwitchMode::Fails => (answers_in, Err(format!("no answer from the {device}"))),
            SwitchMode::ProvesNothing if !believed => (answers_in, Err("a power cycle proves nothing".to_owned())),
            _ => (answers_in, Ok("confirmed".to_owned())),
        }
    }

    /// The switch acts: a machine that has power is reset.
    pub(crate) fn fenced(&mut self, node: usize) {
        excuse::turned_off(&mut self.site, node);
        if self.site.machines[node].powered {
            self.see(&Seen::SwitchedOff { node });
            self.switched(node);
        } else {
            self.site.machines[node].switching -= 1;
        }
    }

    /// A machine orders the strip of one supply of another one.
    fn use_strip(
        &mut self,
        node: usize,
        id: FenceId,
        (target, side): (usize, usize),
        task: FenceTask,
        timeout: Duration,
    ) {
        let mode = self.site.machines[target].strips[side].mode;
        let acts_in = match mode {
            SwitchMode::Works | SwitchMode::SaysLate => Some(ms(100)),
            SwitchMode::Slow => Some(ms(5000)),
            SwitchMode::Hangs | SwitchMode::Fails | SwitchMode::ProvesNothing | SwitchMode::Lies => None,
        };
        if task != FenceTask::Check {
            let (one, other) = (self.site.name(node), self.site.name(target));
            self.tell(format!("{one} orders the {} supply of {other}: {task}", SIDES[side]));
        }
        if matches!(task, FenceTask::Off | FenceTask::Reboot) {
            self.see(&Seen::FenceOrdered { node, target });
            if mode == SwitchMode::Lies {
                excuse::lie(&mut self.site, node, target);
            }
            acts_in.into_iter().for_each(|span| self.push(span, What::Strip { node: target, side, on: false }));
        }
        let on_in = match task {
            FenceTask::Reboot => acts_in.map(|span| span + STRIP_PAUSE),
            FenceTask::On => acts_in,
            FenceTask::Off | FenceTask::Check | FenceTask::Status => None,
        };
        on_in.into_iter().for_each(|span| self.push(span, What::Strip { node: target, side, on: true }));
        let answers_in = match (mode, task) {
            (SwitchMode::Hangs, _) => Duration::MAX,
            (_, FenceTask::Check) => ms(120),
            (SwitchMode::Slow | SwitchMode::SaysLate, _) => ms(5020),
            (_, FenceTask::Reboot) => STRIP_PAUSE + ms(120),
            _ => ms(120),
        };
        let (took, result) = self.word("strip", mode, answers_in, timeout);
        let run = self.site.machines[node].run;
        self.push(took, What::FenceSaid { node, run, id, result, took });
    }

    /// A strip acts: a machine loses power with its last supply, and boots with the first one that is back.
    pub(crate) fn strip_switched(&mut self, node: usize, side: usize, on: bool) {
        let name = self.site.name(node).to_owned();
        let machine = &mut self.site.machines[node];
        machine.strips[side].on = on;
        let none = machine.strips.iter().all(|strip| !strip.on);
        if none && machine.powered {
            machine.dark = true;
            self.tell(format!("{name} has no power: both supplies are off"));
            self.power_off(node);
        } else if !none && machine.dark {
            machine.dark = false;
            machine.switching += 1;
            self.push(BOOT, What::Boot { node });
        }
    }
}
