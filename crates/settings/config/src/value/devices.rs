//! The configuration of fence devices.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use hearth_types::{FenceTask, NodeName};
use serde::{Deserialize, Serialize};

/// Timeouts of a fence device by action: `off`, `reboot`, `on`, `status` or `monitor`.
pub type ActionTimeouts = BTreeMap<String, Duration>;

/// The limit for a command to a shared disk, and for any command with `max_outage`.
const DEFAULT_FENCE_TIME: Duration = Duration::from_secs(20);
const FENCING_TASKS: [FenceTask; 2] = [FenceTask::Off, FenceTask::Reboot];

/// The fence devices (STONITH) and their timeouts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fencing {
    /// The devices in file order, which is also the order in which they are tried.
    pub devices: Vec<FenceDevice>,
    /// The limit for one command to one device (`timeout fence` or `stonith-timeout`, 20 s by default), unless `agent_timeout`
    /// allows more.
    pub timeout: Duration,
    /// The time after the beginning of its turn in which a node of a pair may repeat a failed attempt. It is zero with `timeout
    /// fence` or `max_outage`, which bound the turn.
    pub retry_window: Duration,
    /// True if the node with more resources must have the first turn in every split (`priority-fencing-delay`).
    pub prefers_owner: bool,
    /// The limit for a fence program if the files set no timeout (60 s). It is `None` if they set or imply one.
    pub agent_timeout: Option<Duration>,
    /// The timeouts that the programs' metadata recommend, by device name. They raise the limit only together
    /// with `agent_timeout`. Parsing leaves this empty, because a restarted daemon has no time to wait for the programs.
    pub recommended_timeouts: BTreeMap<String, ActionTimeouts>,
    /// The fencing levels of each node in order of preference (`fencing_topology`). A level lists the indices of
    /// devices that must all succeed. For a node that is not listed, each device is a level of its own.
    pub topology: BTreeMap<NodeName, Vec<Vec<usize>>>,
    /// True if a node of a pair that boots alone may fence a peer that its devices report as powered off (`wait_for_all
    /// no`, R-PAIR-6).
    pub starts_alone: bool,
    /// True if ha.cf of a pair has devices only for fencing the peer. The peer's ha.cf may have their counterparts.
    pub covers_only_peer: bool,
}

impl Default for Fencing {
    fn default() -> Self {
        Fencing {
            devices: Vec::new(),
            timeout: DEFAULT_FENCE_TIME,
            retry_window: Duration::ZERO,
            prefers_owner: false,
            agent_timeout: None,
            recommended_timeouts: BTreeMap::new(),
            topology: BTreeMap::new(),
            starts_alone: false,
            covers_only_peer: false,
        }
    }
}

impl Fencing {
    /// Returns true if both have the same devices, topology and timeouts.
    pub fn has_same_devices(&self, other: &Fencing) -> bool {
        let Fencing {
            devices,
            timeout,
            retry_window: _,
            prefers_owner: _,
            agent_timeout,
            recommended_timeouts: _,
            topology,
            starts_alone: _,
            covers_only_peer: _,
        } = self;
        (devices, timeout, agent_timeout, topology)
            == (&other.devices, &other.timeout, &other.agent_timeout, &other.topology)
    }

    /// Returns true if any device is configured. No weaker permit is used then (R-PAIR-1).
    pub fn is_configured(&self) -> bool {
        !self.devices.is_empty()
    }

    /// Returns true if a device only simulates fencing, so that a confirmed fence may prove nothing.
    pub fn is_simulated(&self) -> bool {
        self.devices.iter().any(FenceDevice::is_null)
    }

    /// Returns the shared disk that is used for poison pills (`stonith disk`), if any.
    pub fn disk(&self) -> Option<&FenceDevice> {
        self.devices.iter().find(|device| device.kind == FenceKind::Disk)
    }

    /// Returns the levels that can fence `target` in order of preference, regardless of which node uses them. A level
    /// lists the indices of devices that must all succeed.
    pub fn configured_levels(&self, target: &NodeName) -> Vec<Vec<usize>> {
        let all = || (0..self.devices.len()).map(|position| Vec::from([position])).collect();
        let mut levels: Vec<Vec<usize>> = self.topology.get(target).cloned().unwrap_or_else(all);
        let covers =
            |position: &usize| self.devices.get(*position).is_some_and(|device| device.targets.contains_key(target));
        let can_power_off = |position: &usize| self.devices.get(*position).is_some_and(|device| !device.is_heuristic());
        levels.retain(|level| level.iter().any(can_power_off) && level.iter().all(covers));
        levels
    }

    /// Returns the levels for `target` in which `user` can use every device.
    pub fn levels(&self, user: &NodeName, target: &NodeName) -> Vec<Vec<usize>> {
        let usable = |position: &usize| self.devices.get(*position).is_some_and(|device| device.is_usable_by(user));
        let mut levels = self.configured_levels(target);
        levels.retain(|level| user != target && level.iter().all(usable));
        levels
    }

    /// Returns the timeout for running `task` on `device`: its own `pcmk_` timeout, or else the longest of `timeout`,
    /// `agent_timeout` and the one that its metadata recommend.
    pub fn timeout_for(&self, device: &FenceDevice, task: FenceTask) -> Duration {
        let default = || match self.agent_timeout.filter(|_| device.kind != FenceKind::Disk) {
            Some(at_least) => {
                self.timeout.max(at_least).max(self.recommended_timeout(device, task).unwrap_or_default())
            }
            None => self.timeout,
        };
        timeout_of(&device.settings.timeouts, task).unwrap_or_else(default)
    }

    fn recommended_timeout(&self, device: &FenceDevice, task: FenceTask) -> Option<Duration> {
        timeout_of(self.recommended_timeouts.get(&device.name)?, task)
    }

    /// Returns the worst-case time for `user` to fence `target`, trying every device in sequence. `pill_time` is how
    /// long a poison pill may take to prove that the target is down.
    pub fn worst_case_time(&self, user: &NodeName, target: &NodeName, pill_time: Duration) -> Duration {
        let device_time = |position: usize| {
            let device = self.devices.get(position)?;
            let time = FENCING_TASKS.into_iter().map(|task| self.timeout_for(device, task)).max()?;
            Some(if device.kind == FenceKind::Disk { time.max(pill_time) } else { time })
        };
        let times = self.levels(user, target).into_iter().flatten().filter_map(device_time);
        times.fold(Duration::ZERO, Duration::saturating_add)
    }

    /// Returns true if the devices that `user` tries first can all report whether `target` is off.
    pub(crate) fn can_query_power(&self, user: &NodeName, target: &NodeName) -> bool {
        let reports_power = |position: &usize| self.devices.get(*position).is_some_and(FenceDevice::can_report_power);
        self.levels(user, target).first().is_some_and(|level| level.iter().all(reports_power))
    }
}

/// A device that can power nodes off.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FenceDevice {
    /// The device type, with a number appended if the type occurs more than once: `fence_ipmilan`, `fence_ipmilan#2`.
    pub name: String,
    /// The full path of the program, or of the block device for a shared disk.
    pub program: String,
    /// The calling convention of the program.
    pub kind: FenceKind,
    /// The only node that can use the device. `None` means that every node can.
    pub user: Option<NodeName>,
    /// The nodes that cannot use the device.
    pub barred: BTreeSet<NodeName>,
    /// The nodes that the device can fence, each with its port or name on the device.
    pub targets: BTreeMap<NodeName, String>,
    /// True if a fenced node is left powered off instead of being rebooted.
    pub stays_off: bool,
    /// The overrides for how the program is called.
    pub settings: FenceSettings,
    /// The parameters that are passed to the program. They are never serialised, because they include passwords.
    #[serde(skip)]
    pub params: Vec<(String, String)>,
}

impl FenceDevice {
    /// Returns true for the plugin `null`, which reports success without switching anything off.
    pub fn is_null(&self) -> bool {
        self.kind == FenceKind::Plugin && matches!(self.program.rsplit('/').next(), Some("null" | "null.so"))
    }

    /// Returns true if the node `user` can use this device.
    pub fn is_usable_by(&self, user: &NodeName) -> bool {
        self.user.as_ref().is_none_or(|only| only == user) && !self.barred.contains(user)
    }
}

impl FenceDevice {
    /// Returns true if the program powers nothing off, but only decides whether the later devices of its level may run
    /// (`fence_heuristics_ping`).
    ///
    /// Used alone, such a device would report a running node as fenced.
    pub fn is_heuristic(&self) -> bool {
        let name = self.program.rsplit('/').next().unwrap_or_default();
        self.kind == FenceKind::Agent && name.starts_with("fence_heuristics_")
    }

    /// Returns true if, judging by its name, the device can report whether a node is powered off. A storage fence
    /// cannot: a node without a key to the disks may still be running.
    pub fn can_report_power(&self) -> bool {
        let name = self.program.rsplit('/').next().unwrap_or_default();
        self.kind == FenceKind::Agent && !self.is_heuristic() && !matches!(name, "fence_scsi" | "fence_mpath")
    }
}

impl core::fmt::Debug for FenceDevice {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("FenceDevice").field("name", &self.name).field("targets", &self.targets).finish_non_exhaustive()
    }
}

/// The `pcmk_*` parameters of a device, which control how its program is called, as in Pacemaker.
///
/// The actions are `off`, `reboot`, `on`, `status` and `monitor`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FenceSettings {
    /// The parameter that names the target (`pcmk_host_argument`). The value `none` passes no name, and `None` uses the
    /// program's default.
    pub host_argument: Option<String>,
    /// The name under which an action is passed to the program, if it differs (`pcmk_monitor_action`).
    pub action_names: BTreeMap<String, String>,
    /// The timeout of each action (`pcmk_off_timeout`). The default is `timeout fence`.
    pub timeouts: ActionTimeouts,
    /// The number of attempts for each action within its timeout (`pcmk_reboot_retries`). The default is one.
    pub tries: BTreeMap<String, u32>,
    /// The targets that no host list names. The device must confirm that it controls one before it fences it.
    pub unlisted: BTreeSet<NodeName>,
}

impl FenceSettings {
    /// Returns true if nothing differs from the defaults.
    pub fn is_default(&self) -> bool {
        *self == FenceSettings::default()
    }
}

fn timeout_of(timeouts: &ActionTimeouts, task: FenceTask) -> Option<Duration> {
    let get = |action: &str| timeouts.get(action).copied();
    match task {
        // `off` and `reboot` fall back to each other's timeout, because Pacemaker may use the other name for the same
        // fencing action.
        FenceTask::Off => get("off").or_else(|| get("reboot")),
        FenceTask::Reboot => get("reboot").or_else(|| get("off")),
        FenceTask::On => get("on"),
        FenceTask::Check => get("monitor"),
        FenceTask::Status => get("status"),
    }
}

/// The calling convention of a fence device.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FenceKind {
    /// A `fence_*` program from fence-agents, which reads its options from standard input, one per line.
    Agent,
    /// A cluster-glue plugin, which takes its options from the environment, and the action and host as arguments.
    Plugin,
    /// A poison pill on a shared disk, whose path replaces the program. The target must either read the pill or be
    /// reset by its watchdog.
    Disk,
}
