//! Fence devices, as the files name them.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use hearth_types::{FenceTask, NodeName};
use serde::{Deserialize, Serialize};

/// Timeouts of a fence device by action: `off`, `reboot`, `on`, `status` or `monitor`.
pub type ActionTimeouts = BTreeMap<String, Duration>;

/// Devices that can turn machines off (STONITH), and how long one may take.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fencing {
    /// In the order of their lines, which is the order in which they are tried.
    pub devices: Vec<FenceDevice>,
    /// `timeout fence`, by default 20 s: how long one command to one device is expected to take. It is also the limit, unless
    /// `agent_timeout` allows more.
    pub timeout: Duration,
    /// The limit for a fence program where the files set no timeout: 60 s. `None` where they set or imply one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agent_timeout: Option<Duration>,
    /// The timeouts that the programs' meta-data ask for, by device name. They count only together with `agent_timeout`. Parsing
    /// leaves this empty, because a restarted daemon has no time to wait for the programs.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub advised: BTreeMap<String, ActionTimeouts>,
    /// `fencing_topology`: the levels for a machine, first choice first, each with the positions of devices that must all
    /// work. A machine that is not named there has all devices in their order, each alone.
    #[serde(default)]
    pub topology: BTreeMap<NodeName, Vec<Vec<usize>>>,
    /// `wait_for_all no`: one of two that boots alone may fence a peer that its devices call off (R-PAIR-6).
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub starts_alone: bool,
}

impl Default for Fencing {
    fn default() -> Self {
        Fencing {
            devices: Vec::new(),
            timeout: Duration::from_secs(20),
            agent_timeout: None,
            advised: BTreeMap::new(),
            topology: BTreeMap::new(),
            starts_alone: false,
        }
    }
}

impl Fencing {
    /// Whether the devices, their order and their time are the same.
    pub fn has_devices_of(&self, other: &Fencing) -> bool {
        let Fencing { devices, timeout, agent_timeout, advised: _, topology, starts_alone: _ } = self;
        (devices, timeout, agent_timeout, topology)
            == (&other.devices, &other.timeout, &other.agent_timeout, &other.topology)
    }

    /// Whether any device is configured: then no weaker permit is used (R-PAIR-1).
    pub fn is_configured(&self) -> bool {
        !self.devices.is_empty()
    }

    /// The shared disk on which machines are told to end themselves, if there is one (`stonith disk`).
    pub fn disk(&self) -> Option<&FenceDevice> {
        self.devices.iter().find(|device| device.kind == FenceKind::Disk)
    }

    /// The levels for a machine, whoever uses them, first choice first: positions of devices that must all work.
    pub fn written(&self, target: &NodeName) -> Vec<Vec<usize>> {
        let all = || (0..self.devices.len()).map(|position| Vec::from([position])).collect();
        let mut levels: Vec<Vec<usize>> = self.topology.get(target).cloned().unwrap_or_else(all);
        let covers = |position: &usize| self.devices.get(*position).is_some_and(|it| it.targets.contains_key(target));
        let turns_off = |position: &usize| self.devices.get(*position).is_some_and(|it| !it.only_permits());
        levels.retain(|level| level.iter().any(turns_off) && level.iter().all(covers));
        levels
    }

    /// The same of which `user` can use every device.
    pub fn levels(&self, user: &NodeName, target: &NodeName) -> Vec<Vec<usize>> {
        let usable = |position: &usize| self.devices.get(*position).is_some_and(|it| it.is_usable_by(user));
        let mut levels = self.written(target);
        levels.retain(|level| user != target && level.iter().all(usable));
        levels
    }

    /// How long that order to that device may take.
    pub fn time_for(&self, device: &FenceDevice, task: FenceTask) -> Duration {
        self.duration(device, task, self.agent_timeout)
    }

    /// Returns the device's own `pcmk_` timeout, or else the longest of `timeout`, `at_least` and what its meta-data ask for.
    fn duration(&self, device: &FenceDevice, task: FenceTask, at_least: Option<Duration>) -> Duration {
        let default = || {
            if device.kind == FenceKind::Disk || self.agent_timeout.is_none() {
                return self.timeout;
            }
            let advised = self.advised.get(&device.name).and_then(|advised| timeout_of(advised, task));
            self.timeout.max(advised.max(at_least).unwrap_or_default())
        };
        timeout_of(&device.settings.timeouts, task).unwrap_or_else(default)
    }

    /// How long `user` takes at worst to turn `target` off, until it has tried every device one after the other. `pill`: how
    /// long the one on a shared disk may need until it proves something.
    pub fn longest(&self, user: &NodeName, target: &NodeName, pill: Duration) -> Duration {
        self.total(user, target, pill, self.agent_timeout)
    }

    /// Returns how long `target` lets `user` go first in a pair (R-PAIR-2). Unlike [`Fencing::longest`] it leaves out `agent_timeout`:
    /// every failover from a dead owner waits this long, and a device cuts the power well before a slow reboot is confirmed.
    pub fn turn(&self, user: &NodeName, target: &NodeName, pill: Duration) -> Duration {
        self.total(user, target, pill, None)
    }

    fn total(&self, user: &NodeName, target: &NodeName, pill: Duration, at_least: Option<Duration>) -> Duration {
        let longest = |position: usize| {
            let device = self.devices.get(position)?;
            Some(match device.kind {
                FenceKind::Disk => self.timeout.max(pill),
                _ => self.duration(device, FenceTask::Off, at_least).max(self.duration(
                    device,
                    FenceTask::Reboot,
                    at_least,
                )),
            })
        };
        let tried = self.levels(user, target).into_iter().flatten().filter_map(longest);
        tried.fold(Duration::ZERO, Duration::saturating_add)
    }
}

/// One device that can turn machines off.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FenceDevice {
    /// Its type, with a number behind it where the type stands more than once: `fence_ipmilan`, `fence_ipmilan#2`.
    pub name: String,
    /// The program, by its full path; of a shared disk the device.
    pub program: String,
    /// How it is spoken to.
    pub kind: FenceKind,
    /// The only machine that can use it; none: every machine.
    pub user: Option<NodeName>,
    /// Machines that cannot use it.
    #[serde(default)]
    pub barred: BTreeSet<NodeName>,
    /// Machines that it can turn off, with the name of each there.
    pub targets: BTreeMap<NodeName, String>,
    /// Whether a fenced machine is left off.
    pub stays_off: bool,
    /// How its program is spoken to, where that is not the usual way.
    #[serde(default, skip_serializing_if = "FenceSettings::is_usual")]
    pub settings: FenceSettings,
    /// What the program is told besides. Never serialised: among it are passwords.
    #[serde(skip)]
    pub params: Vec<(String, String)>,
}

impl FenceDevice {
    /// Whether that machine can use it.
    pub fn is_usable_by(&self, user: &NodeName) -> bool {
        self.user.as_ref().is_none_or(|only| only == user) && !self.barred.contains(user)
    }
}

impl FenceDevice {
    /// Whether its program turns nothing off (`fence_heuristics_ping`): it only says whether the devices behind it on its level
    /// may. Alone it would prove that a machine is off which runs on.
    pub fn only_permits(&self) -> bool {
        let name = self.program.rsplit('/').next().unwrap_or_default();
        self.kind == FenceKind::Agent && name.starts_with("fence_heuristics_")
    }

    /// Whether it can be asked if a machine is off, as far as its name tells: who has no key to the disks may well be on.
    pub(crate) fn knows_power(&self) -> bool {
        let name = self.program.rsplit('/').next().unwrap_or_default();
        self.kind == FenceKind::Agent && !self.only_permits() && !matches!(name, "fence_scsi" | "fence_mpath")
    }
}

impl core::fmt::Debug for FenceDevice {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("FenceDevice").field("name", &self.name).field("targets", &self.targets).finish_non_exhaustive()
    }
}

/// `pcmk_...` of a device: how its program is spoken to, as Pacemaker does. Actions are `off`, `reboot`, `on`, `status` and
/// `monitor`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FenceSettings {
    /// The parameter that names the machine (`pcmk_host_argument`), `none`: it is told no name; none: as the program says.
    pub argument: Option<String>,
    /// What the program is told for an action (`pcmk_monitor_action`) where that is another word.
    pub words: BTreeMap<String, String>,
    /// How long an action may take (`pcmk_off_timeout`); one that is not named: `timeout fence`.
    pub timeouts: ActionTimeouts,
    /// How often an action that fails is tried within its time (`pcmk_reboot_retries`); one that is not named: once.
    pub tries: BTreeMap<String, u32>,
    /// The targets that no host list names. The device must confirm that it controls one before it fences it.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unlisted: BTreeSet<NodeName>,
}

impl FenceSettings {
    /// Whether nothing is said.
    pub fn is_usual(&self) -> bool {
        *self == FenceSettings::default()
    }
}

fn timeout_of(timeouts: &ActionTimeouts, task: FenceTask) -> Option<Duration> {
    let of = |action: &str| timeouts.get(action).copied();
    match task {
        // What is left off was to be rebooted, by the words of Pacemaker, and the other way round.
        FenceTask::Off => of("off").or_else(|| of("reboot")),
        FenceTask::Reboot => of("reboot").or_else(|| of("off")),
        FenceTask::On => of("on"),
        FenceTask::Check => of("monitor"),
        FenceTask::Status => of("status"),
    }
}

/// How the program of a fence device is spoken to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FenceKind {
    /// `fence_*` of fence-agents: options on standard input, a line each.
    Agent,
    /// A plugin of cluster-glue: options in the environment, action and host as arguments.
    Plugin,
    /// A poison pill on a shared disk, whose path stands for the program: the machine itself must read it, or be reset by
    /// its watchdog.
    Disk,
}
