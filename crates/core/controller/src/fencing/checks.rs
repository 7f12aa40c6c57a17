//! Checks periodically that the fence devices work.
//!
//! Rule R-PAIR-4: `hearth check` states which faults the configured permits do not protect against, and so does the
//! status if data can be lost. Both report since when a fence device has been failing.

use crate::alerts::alert_locally;
use crate::cluster::Cluster;
use crate::context::Context;
use crate::effects::alert::{AlertKind, DeviceState};
use crate::effects::alert_queue::Alerts;
use crate::fencing::Fencing;
use crate::fencing::results::device_name;
use crate::{Output, Severity};
use hearth_config::FenceKind;
use hearth_types::{FenceId, FenceTask, NodeName, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;

/// The interval between two checks of a working device, as in Heartbeat.
const DEVICE_CHECK_INTERVAL: Duration = Duration::from_secs(3600);
/// The interval between two checks of a failing device.
const FAILED_CHECK_INTERVAL: Duration = Duration::from_secs(300);
/// The interval between two checks of a shared disk, which is read continuously anyway.
const DISK_CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// The time after which a device without a successful check counts as stale (R-PAIR-4).
const DEVICE_STALE_AFTER: Duration = Duration::from_secs(86_400);

/// The schedule and the results of the checks of one fence device.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct DeviceCheck {
    pub running_command: Option<FenceId>,
    pub due_at: Timestamp,
    pub last_result: Option<(Timestamp, Result<String, String>)>,
    pub last_success_at: Option<Timestamp>,
    /// The time of the last success before the current run of failures, or of the first failure if there was none.
    failing_since: Option<Timestamp>,
    /// The state in the last alert, or `None` if there was no alert or the device has recovered.
    reported_state: Option<DeviceState>,
}

impl DeviceCheck {
    /// Records a result, and returns the state to alert about if it has changed: the device fails, has failed for a
    /// day, or works again.
    fn update_alert_state(&mut self, now: Timestamp, result: &Result<String, String>) -> Option<DeviceState> {
        match result {
            Ok(_) => {
                self.failing_since = None;
                self.reported_state.take().map(|_| DeviceState::Works)
            }
            Err(_) => {
                let since = *self.failing_since.get_or_insert(self.last_success_at.unwrap_or(now));
                let state = if now.since(since) < DEVICE_STALE_AFTER { DeviceState::Fails } else { DeviceState::Stale };
                (self.reported_state.replace(state) != Some(state)).then_some(state)
            }
        }
    }
}

impl Fencing {
    /// Schedules an immediate check of the devices with these indexes.
    pub(crate) fn check_devices_now(&mut self, now: Timestamp, devices: &BTreeSet<usize>) {
        for device in devices {
            self.device_checks.entry(*device).or_default().due_at = now;
        }
    }

    /// Returns the result of the device's last check.
    pub(crate) fn last_check(&self, device: usize) -> Option<&Result<String, String>> {
        self.device_checks.get(&device)?.last_result.as_ref().map(|(_, result)| result)
    }

    /// Returns the value of the forecast's [`hearth_types::NodeFact::CannotFence`] finding, or `None` if every node
    /// can be fenced. A node cannot be fenced if each of its fencing levels has a device that failed its last check.
    pub(crate) fn unfenceable_nodes(&self, cluster: &Cluster) -> Option<String> {
        let fails = |device: &usize| self.last_check(*device).is_some_and(Result::is_err);
        let first = self.device_checks.keys().find(|device| fails(device))?;
        let is_unfenceable = |node: &&NodeName| {
            let levels = cluster.fence_levels(node);
            !levels.is_empty() && levels.iter().all(|level| level.iter().any(fails))
        };

        let targets: Vec<&NodeName> = cluster.config().cluster.nodes.iter().filter(is_unfenceable).collect();
        let device = cluster.fence_levels(targets.first()?).concat().into_iter().find(fails).unwrap_or(*first);
        Some(hearth_forecast::cannot_fence_value(&targets, &device_name(cluster, device)))
    }

    /// Starts the checks that are due, for every device that this node can use (R-PAIR-4).
    pub(super) fn start_due_checks(&mut self, cluster: &Cluster, now: Timestamp, out: &mut Vec<Output>) {
        for index in 0..cluster.fence_devices().len() {
            let Some(device) = cluster.fence_devices().get(index).cloned() else { return };
            let usable = device.is_usable_by(cluster.local());
            let Some(target) = device.targets.keys().find(|target| **target != *cluster.local() && usable).cloned()
            else {
                continue;
            };

            let check = self
                .device_checks
                .entry(index)
                .or_insert_with(|| DeviceCheck { due_at: now, ..DeviceCheck::default() });
            if check.running_command.is_some() || now < check.due_at {
                continue;
            }

            let id = self.next_id();
            if let Some(check) = self.device_checks.get_mut(&index) {
                check.running_command = Some(id);
            }
            let timeout = cluster.config().cluster.fencing.timeout_for(&device, FenceTask::Check);
            let last_packet_at = cluster.last_heard_at(&target);
            out.push(Output::Fence {
                id,
                device: Box::new(device),
                node: target,
                task: FenceTask::Check,
                timeout,
                last_packet_at,
            });
        }
    }

    /// Returns a warning that lists the broken fence devices (R-PAIR-4). The text begins with "But", because the status
    /// appends it to the sentence about unprotected faults.
    pub(crate) fn device_warning(&self, cluster: &Cluster, now: Timestamp) -> Option<String> {
        let mut problems = Vec::new();
        for (index, check) in &self.device_checks {
            let Some(device) = cluster.fence_devices().get(*index) else { continue };
            let hours = |at: Timestamp| now.since(at).as_secs() / 3600;
            let recent_success = check.last_success_at.filter(|at| now.since(*at) < DEVICE_STALE_AFTER);
            let since = match check.last_success_at {
                Some(at) => format!("it last worked {} h ago", hours(at)),
                None => "it has not worked since hearthd started".to_owned(),
            };
            match &check.last_result {
                Some((_, Err(error))) => problems.push(format!("{} does not work ({error}; {since})", device.name)),
                Some(_) if recent_success.is_none() => problems.push(format!("{}: {since}", device.name)),
                _ => {}
            }
        }

        let refusals = self.disk_keys.refusals();
        problems.extend(refusals.map(|(index, error)| {
            format!("{} could not register this node with the shared disks ({error})", device_name(cluster, index))
        }));
        (!problems.is_empty()).then(|| format!("But fence devices are broken: {}.", problems.join("; ")))
    }

    /// Handles the result of a device command. Returns true if the command was a check.
    pub(crate) fn handle_check_result(
        &mut self,
        cx: &mut Context<'_>,
        id: FenceId,
        result: &Result<String, String>,
    ) -> bool {
        let checked = self.device_checks.iter().find(|(_, check)| check.running_command == Some(id));
        let Some(index) = checked.map(|(index, _)| *index) else { return false };
        self.record_check(cx, index, result.clone());
        true
    }

    fn record_check(&mut self, cx: &mut Context<'_>, index: usize, result: Result<String, String>) {
        let now = cx.now;
        let Some(device) = cx.cluster.fence_devices().get(index) else { return };
        let (name, is_disk) = (device.name.clone(), device.kind == FenceKind::Disk);
        let Some(check) = self.device_checks.get_mut(&index) else { return };

        let worked = check.last_result.as_ref().map(|(_, last)| last.is_ok());
        check.running_command = None;
        check.due_at = now
            + match (is_disk, &result) {
                (true, _) => DISK_CHECK_INTERVAL,
                (false, Ok(_)) => DEVICE_CHECK_INTERVAL,
                (false, Err(_)) => FAILED_CHECK_INTERVAL,
            };
        if result.is_ok() {
            check.last_success_at = Some(now);
        }
        check.last_result = Some((now, result.clone()));

        let alert_state = check.update_alert_state(now, &result);
        if let Some(state) = alert_state {
            alert_device(&mut cx.fx.alerts, cx.cluster, now, &name, state, &result);
        }

        match (worked, result) {
            (Some(true), Ok(_)) | (Some(false), Err(_)) => {}
            (_, Ok(_)) => {
                let text = format!("The fence device {name} works.");
                cx.note(Severity::Info, "fence-device-works", name, text);
            }
            (_, Err(error)) => {
                let text = format!("The fence device {name} does NOT work: {error}.");
                cx.note(Severity::Error, "fence-device-fails", name, text);
            }
        }

        for test in &mut self.device_tests {
            test.pending_devices.remove(&index);
        }
    }
}

fn alert_device(
    alerts: &mut Alerts,
    cluster: &Cluster,
    now: Timestamp,
    device: &str,
    state: DeviceState,
    result: &Result<String, String>,
) {
    let error = result.as_ref().err().map(String::as_str).unwrap_or_default();
    let text = match state {
        DeviceState::Fails => format!("The fence device {device} does NOT work: {error}."),
        DeviceState::Stale => format!("The fence device {device} has not worked for a day: {error}."),
        DeviceState::Works => format!("The fence device {device} works again."),
    };
    let kind = AlertKind::FenceDevice { device: device.to_owned(), state };
    alert_locally(alerts, cluster, now, kind, &cluster.local().clone(), text);
}
