//! Runs the programs of fence devices on the main thread's runtime, and reports their results.

use crate::messages::LoopSender;
use crate::os::clock;
use anyhow::{anyhow, bail};
use hearth_agents::fence::{self, DeviceHistory, FenceDeviceConfig, FenceProtocol};
use hearth_agents::metadata::AgentMetadata;
use hearth_config::{ClusterConfig, FenceDevice, FenceKind, FenceSettings, Fencing};
use hearth_controller::Input;
use hearth_types::{FenceId, FenceTask, NodeName, Timestamp};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::task::AbortHandle;

/// How long an agent may take to print its metadata.
const METADATA_TIMEOUT: Duration = Duration::from_secs(10);
/// The shorter limit that applies when a node must be fenced and the metadata is not cached yet.
const URGENT_METADATA_TIMEOUT: Duration = Duration::from_secs(2);

type MetadataResult = Result<Arc<AgentMetadata>, Arc<anyhow::Error>>;

/// The metadata of fence agents, by program. Every device check refreshes it, so that fencing does not have to wait for
/// it.
#[derive(Clone, Default)]
pub(crate) struct MetadataCache(Arc<Mutex<BTreeMap<PathBuf, MetadataResult>>>);

impl MetadataCache {
    /// Drops the cached metadata of programs that none of `devices` uses.
    pub(crate) fn retain_devices(&self, devices: &[FenceDevice]) {
        let mut cache = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        cache.retain(|program, _| devices.iter().any(|device| Path::new(&device.program) == program));
    }

    /// Returns the metadata of a program, and queries the program unless the cached result is good enough for `task`.
    async fn get_or_query(&self, program: &Path, task: FenceTask) -> MetadataResult {
        let cached = self.0.lock().unwrap_or_else(PoisonError::into_inner).get(program).cloned();
        // A check always queries again. Unfencing retries a failed query, because the metadata tells whether this node
        // needs unfencing.
        let is_usable = |cached: &MetadataResult| task != FenceTask::Check && (task != FenceTask::On || cached.is_ok());
        if let Some(cached) = cached.filter(is_usable) {
            return cached;
        }

        let timeout = match task {
            FenceTask::Check | FenceTask::On | FenceTask::Status => METADATA_TIMEOUT,
            FenceTask::Off | FenceTask::Reboot => URGENT_METADATA_TIMEOUT,
        };
        let result = fence::query_metadata(program, timeout).await.map(Arc::new).map_err(Arc::new);
        self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(program.to_owned(), result.clone());
        result
    }
}

/// For each device and target node: the time of the node's last heartbeat, and the results of the commands since then.
type DeviceHistories = BTreeMap<(String, NodeName), (Option<Timestamp>, Arc<DeviceHistory>)>;
/// The time at which a routine check last reported a node as off, by device and target node.
type OffReports = BTreeMap<(String, NodeName), Timestamp>;

/// The maximum age of a heartbeat that proves that a node was running when a device reported it as off.
const RECENT_HEARTBEAT_AGE: Duration = Duration::from_secs(1);

/// Tracks the results of earlier fence commands, and the unfencing of this node.
///
/// Unfencing applies to devices that revoke disk access instead of cutting power. Resources must not start on those
/// disks before it has finished.
#[derive(Clone, Default)]
pub(crate) struct FenceTracker {
    /// The number of commands in progress that are unfencing this node.
    unfencing_count: Arc<watch::Sender<usize>>,
    histories: Arc<Mutex<DeviceHistories>>,
    off_reports: Arc<Mutex<OffReports>>,
    running_commands: Arc<Mutex<BTreeMap<FenceId, AbortHandle>>>,
}

impl FenceTracker {
    /// Drops the command history of all fence devices that are not in `devices`.
    pub(crate) fn retain_devices(&self, devices: &[FenceDevice]) {
        let mut histories = self.histories.lock().unwrap_or_else(PoisonError::into_inner);
        histories.retain(|(name, _), _| devices.iter().any(|device| device.name == *name));
    }

    /// Kills the program of a command, if it is still running. No result is reported.
    pub(crate) fn cancel_command(&self, id: FenceId) {
        self.running_commands.lock().unwrap_or_else(PoisonError::into_inner).get(&id).inspect(|task| task.abort());
    }

    /// Waits until no device is unfencing this node.
    pub(crate) async fn wait_for_unfencing(&self) {
        // This fails only if the sender has been dropped, and `self` holds the sender.
        let _ = self.unfencing_count.subscribe().wait_for(|count| *count == 0).await;
    }

    /// Returns the results of a device's commands for `node` since the node's last heartbeat. A repeated command relies
    /// on them.
    ///
    /// The device's power status is marked as unreliable if the node has sent a heartbeat after a check reported it as
    /// off.
    fn device_history(
        &self,
        device: &str,
        node: &NodeName,
        last_heartbeat_at: Option<Timestamp>,
    ) -> Arc<DeviceHistory> {
        let key = (device.to_owned(), node.clone());
        let reported_off_at = self.off_reports.lock().unwrap_or_else(PoisonError::into_inner).get(&key).copied();

        let mut histories = self.histories.lock().unwrap_or_else(PoisonError::into_inner);
        let entry = histories.entry(key).or_default();
        if entry.0 != last_heartbeat_at {
            *entry = (last_heartbeat_at, Arc::default());
        }

        let is_unreliable =
            reported_off_at.is_some_and(|off_at| last_heartbeat_at.is_some_and(|last_heard| last_heard > off_at));
        entry.1.status_unreliable.store(is_unreliable, Ordering::Relaxed);
        entry.1.clone()
    }

    /// Records whether a device check reported `node` as off.
    fn record_check(&self, device: &str, node: &NodeName, history: &DeviceHistory) {
        let mut off_reports = self.off_reports.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (device.to_owned(), node.clone());
        if history.reported_off.load(Ordering::Relaxed) {
            off_reports.insert(key, clock::now());
        } else {
            off_reports.remove(&key);
        }
    }
}

/// A command from the controller to a fence device.
pub(crate) struct FenceCommand {
    pub(crate) id: FenceId,
    pub(crate) node: NodeName,
    pub(crate) task: FenceTask,
    pub(crate) timeout: Duration,
    /// The time of the target's last heartbeat, if there has been one.
    pub(crate) last_heartbeat_at: Option<Timestamp>,
}

/// Starts a fence command in the background. The result is reported as `Input::FenceFinished`.
///
/// The device's parameters, which may be secret, come from the running configuration. Needs the tokio runtime.
pub(crate) fn start_fence_command(
    cluster: &ClusterConfig,
    requested: &FenceDevice,
    command: FenceCommand,
    (metadata_cache, tracker): (&MetadataCache, &FenceTracker),
    to_loop: LoopSender,
) {
    // The controller's copy of the device (`requested`) and `cluster` are updated separately. A reload may have changed
    // the device since the command was issued.
    let configured = cluster.fencing.devices.iter().find(|device| is_same_device(device, requested));
    let history = match command.task {
        // If the node has never sent a heartbeat, it cannot be expected to have registered its key yet.
        FenceTask::Check => Arc::new(DeviceHistory {
            registered: command.last_heartbeat_at.is_none().into(),
            ..DeviceHistory::default()
        }),
        _ => tracker.device_history(&requested.name, &command.node, command.last_heartbeat_at),
    };
    let other_targets = other_targets_to_check(cluster, configured, &command);
    let agent = configured.and_then(|device| to_agent_device(device, &command.node, history));

    let local_use = (command.node == cluster.local).then(|| requested.is_usable_by(&cluster.local));
    if local_use.is_some() {
        tracker.unfencing_count.send_modify(|count| *count += 1);
    }

    let mut running = tracker.running_commands.lock().unwrap_or_else(PoisonError::into_inner);
    let (metadata_cache, tracker, name) = (metadata_cache.clone(), tracker.clone(), requested.name.clone());
    let id = command.id;
    let task = tokio::spawn(async move {
        let started_at = Instant::now();
        let result = match agent {
            Some(device) if command.task == FenceTask::Check => {
                check_device(device, other_targets, &command, (&metadata_cache, &tracker), &name).await
            }
            Some(device) => run_agent(device, &command, local_use, &metadata_cache, &tracker).await,
            None => Err(anyhow!("the configuration changed in the meantime")),
        };

        if local_use.is_some() {
            tracker.unfencing_count.send_modify(|count| *count -= 1);
        }
        let result = result.map_err(|error| format!("{error:#}"));
        to_loop.send_input(Input::FenceFinished { id, result, duration: started_at.elapsed() });
    });
    running.retain(|_, task| !task.is_finished());
    running.insert(id, task.abort_handle());
}

/// For a device check, returns the device as configured for each of its other remote targets. Returns nothing for other
/// tasks.
fn other_targets_to_check(
    cluster: &ClusterConfig,
    device: Option<&FenceDevice>,
    command: &FenceCommand,
) -> Vec<(NodeName, FenceDeviceConfig)> {
    let device = device.filter(|_| command.task == FenceTask::Check);
    let targets = device.into_iter().flat_map(|device| device.targets.keys().map(move |target| (device, target)));
    let others = targets.filter(|(_, target)| **target != command.node && **target != cluster.local);
    others
        .filter_map(|(device, target)| Some((target.clone(), to_agent_device(device, target, Arc::default())?)))
        .collect()
}

/// Checks that a device works for each of its targets. One wrong port among many is found only by querying that port.
async fn check_device(
    device: FenceDeviceConfig,
    other_targets: Vec<(NodeName, FenceDeviceConfig)>,
    command: &FenceCommand,
    (metadata_cache, tracker): (&MetadataCache, &FenceTracker),
    name: &str,
) -> anyhow::Result<String> {
    let (node, history) = (&command.node, device.history.clone());
    let is_running = command.last_heartbeat_at.is_some_and(|at| clock::now().since(at) < RECENT_HEARTBEAT_AGE);
    let message = run_agent(device, command, None, metadata_cache, tracker).await?;
    tracker.record_check(name, node, &history);
    if is_running && history.reported_off.load(Ordering::Relaxed) {
        bail!("it reports {node} as off while {node} is running: it controls another machine, or none");
    }

    for (target, mut device) in other_targets {
        if device.protocol == FenceProtocol::Agent {
            device.metadata = metadata_cache.get_or_query(&device.program, FenceTask::Reboot).await.ok();
        }
        fence::query_power_status(&device, target.as_str(), command.timeout).await?;
        tracker.record_check(name, &target, &device.history);
    }
    Ok(message)
}

/// Runs one command of a fence agent or plugin.
///
/// `local_use` is `Some` if the target is this node, which means unfencing. Its value is true if this node may also use
/// the device for other commands.
async fn run_agent(
    mut device: FenceDeviceConfig,
    command: &FenceCommand,
    local_use: Option<bool>,
    metadata_cache: &MetadataCache,
    tracker: &FenceTracker,
) -> anyhow::Result<String> {
    let FenceCommand { node, task, timeout, .. } = command;
    let mut note = String::new();
    if device.protocol == FenceProtocol::Agent {
        match metadata_cache.get_or_query(&device.program, *task).await {
            Ok(metadata) => device.metadata = Some(metadata),
            Err(reason) if local_use.is_some() && fence::supports_metadata(&device.program) => bail!("{reason:#}"),
            Err(reason) if *task == FenceTask::Check => note = format!("; its metadata could not be read: {reason:#}"),
            Err(_) => {}
        }
    }

    if let Some(is_usable) = local_use {
        let was_unfenced = fence::unfence(&device, node.as_str(), is_usable, *timeout).await?;
        return Ok(if was_unfenced { "on is confirmed" } else { "there is nothing to do" }.to_owned());
    }

    if *task == FenceTask::Check && device.metadata.as_ref().is_some_and(|metadata| metadata.uses_registration()) {
        // This node cannot revoke another node's key until its own key is registered.
        let _ = tokio::time::timeout(*timeout, tracker.wait_for_unfencing()).await;
    }
    fence::run(&device, *task, node.as_str(), *timeout).await.map(|message| message + &note)
}

/// Returns true if two devices are equal apart from their parameters.
fn is_same_device(left: &FenceDevice, right: &FenceDevice) -> bool {
    *left == FenceDevice { params: left.params.clone(), ..right.clone() }
}

/// Describes a device for the agent runner, with `node` as the target. Returns `None` for a disk, which has no program.
fn to_agent_device(device: &FenceDevice, node: &NodeName, history: Arc<DeviceHistory>) -> Option<FenceDeviceConfig> {
    let configured_port = device.targets.get(node).filter(|port| !port.is_empty()).cloned();
    // A device with several targets must be told which one is meant, even if its metadata declares no parameter for
    // that.
    let has_port_param = device.params.iter().any(|(name, _)| matches!(name.as_str(), "port" | "plug"));
    let FenceSettings { host_argument, action_names, tries: max_attempts, unlisted, .. } = device.settings.clone();
    let default_port = (device.targets.len() > 1 && !has_port_param).then(|| node.to_string());

    Some(FenceDeviceConfig {
        program: (&device.program).into(),
        protocol: match device.kind {
            FenceKind::Agent => FenceProtocol::Agent,
            FenceKind::Plugin => FenceProtocol::Plugin,
            FenceKind::Disk => return None,
        },
        params: device.params.clone(),
        port: configured_port.or(default_port),
        // A heuristic agent powers nothing off, so it cannot fence the wrong node and needs no confirmation of its
        // target.
        is_unlisted: unlisted.contains(node) && !device.is_heuristic(),
        node_argument: host_argument,
        action_aliases: action_names,
        max_attempts,
        metadata: None,
        history,
    })
}

/// Predicts from the metadata of the locally installed fence agents whether fencing would work.
///
/// Returns one sentence for each finding. No device is contacted.
pub fn preview_fencing(fencing: &Fencing) -> Vec<String> {
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else { return Vec::new() };
    let (metadata_cache, mut lines) = (MetadataCache::default(), Vec::new());
    for configured in &fencing.devices {
        let program = Path::new(&configured.program);
        if configured.kind == FenceKind::Agent
            && fence::supports_metadata(program)
            && let Err(reason) = runtime.block_on(metadata_cache.get_or_query(program, FenceTask::Check))
        {
            lines.push(format!("{}: cannot read the metadata of its program: {reason}", configured.name));
        }

        if let Some(advised) =
            fencing.recommended_timeouts.get(&configured.name).and_then(|timeouts| timeouts.get("off"))
        {
            let (name, allowed) = (&configured.name, fencing.timeout_for(configured, FenceTask::Reboot));
            lines.push(match allowed < *advised {
                true => {
                    format!(
                        "{name}: its metadata recommends {advised:?}, but the configured timeout is only {allowed:?}"
                    )
                }
                false => format!("{name}: its metadata recommends {advised:?}; its timeout is {allowed:?}"),
            });
        }

        for target in configured.targets.keys() {
            let agent = to_agent_device(configured, target, Arc::default())
                .filter(|device| device.protocol == FenceProtocol::Agent);
            let Some(mut device) = agent else { continue };
            device.metadata = runtime.block_on(metadata_cache.get_or_query(&device.program, FenceTask::Reboot)).ok();
            let name = &configured.name;
            lines.extend(match fence::validate_device(&device, target.as_str()) {
                Ok(notes) => notes.into_iter().map(|note| format!("{name} for {target}: {note}")).collect(),
                Err(reason) => vec![format!("{name} would NOT fence {target}: {reason:#}")],
            });
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: a wrongly configured device confirms fencing, and the service has two owners (R-PAIR-1). A node that
    /// really is off is also reported as off, so only a later heartbeat proves the report wrong.
    #[test]
    fn device_that_reported_a_running_node_as_off_is_not_trusted() {
        let (tracker, node) = (FenceTracker::default(), NodeName::from("b".to_owned()));
        let is_unreliable = |last_heartbeat_at| {
            tracker.device_history("pdu", &node, Some(last_heartbeat_at)).status_unreliable.load(Ordering::Relaxed)
        };
        let before = clock::now();
        tracker.record_check("pdu", &node, &DeviceHistory { reported_off: true.into(), ..DeviceHistory::default() });
        assert!(!is_unreliable(before));
        assert!(is_unreliable(clock::now() + Duration::from_secs(1)));
        tracker.record_check("pdu", &node, &DeviceHistory::default());
        assert!(!is_unreliable(clock::now() + Duration::from_secs(1)), "a correct check restores trust");
    }
}
