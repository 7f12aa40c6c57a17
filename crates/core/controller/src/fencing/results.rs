//! Handles the results of fence commands, and switches a node on again after a level of several devices has switched it
//! off (R-PAIR-1, R-TAKE-1).

use crate::alerts::alert_locally;
use crate::cluster::Cluster;
use crate::context::Context;
use crate::effects::alert::AlertKind;
use crate::fencing::Fencing;
use crate::{Output, Severity};
use hearth_api::FenceAttemptView;
use hearth_config::FenceKind;
use hearth_fencer::{Fence, FenceProgress};
use hearth_types::{FenceId, FenceTask, NodeName, Timestamp};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The number of finished commands that are remembered.
const MAX_FENCE_HISTORY: usize = 64;

/// A command to a fence device. It names its devices, because their indexes can change if the configuration is reloaded
/// while it runs.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct FenceCommand {
    pub task: FenceTask,
    pub device: String,
    /// All devices of the level, including this one. Each of them must succeed.
    pub level: Vec<String>,
}

/// A finished command to a fence device, as the fencing history keeps it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct FenceAttempt {
    pub node: NodeName,
    command: FenceCommand,
    finished_at: Timestamp,
    result: Result<String, String>,
    duration: Duration,
    /// True if this result completed the confirmation that the node was off.
    confirmed_off: bool,
}

impl FenceAttempt {
    /// Returns the time of the result, if it confirmed that the node was off.
    pub(crate) fn fenced_at(&self) -> Option<Timestamp> {
        self.confirmed_off.then_some(self.finished_at)
    }

    /// Returns the attempt as the status shows it. The device `null` never counts as having fenced a node.
    pub(crate) fn status_view(&self, cluster: &Cluster, now: Timestamp) -> FenceAttemptView {
        let is_null =
            cluster.fence_devices().iter().any(|device| device.name == self.command.device && device.is_null());
        FenceAttemptView {
            node: self.node.to_string(),
            device: self.command.device.clone(),
            task: self.command.task.to_string(),
            level: self.command.level.clone(),
            fenced: self.confirmed_off && !is_null,
            done: self.result.is_ok(),
            response: self.result.clone().unwrap_or_else(|error| error),
            ago_ms: now.since(self.finished_at).as_millis() as u64,
            took_ms: self.duration.as_millis() as u64,
        }
    }
}

pub(crate) fn device_name(cluster: &Cluster, index: usize) -> String {
    cluster.fence_devices().get(index).map(|device| device.name.clone()).unwrap_or_default()
}

fn left_off_device_names(cluster: &Cluster, fence: &Fence) -> String {
    fence.devices_left_off().iter().map(|index| device_name(cluster, *index)).collect::<Vec<_>>().join(" and ")
}

/// Warns if an abandoned fence has left a power supply switched off. That happens when only some devices of a fencing
/// level succeeded.
pub(crate) fn warn_if_left_off(cx: &mut Context<'_>, node: &NodeName, fence: &Fence) {
    let names = left_off_device_names(cx.cluster, fence);
    if !names.is_empty() {
        let text = format!("A power supply of {node} is still off after fencing with {names}. Switch it on yourself.");
        cx.fx.events.record_cause(cx.now, Severity::Warning, "left-off", node, text);
    }
}

impl Fencing {
    /// Returns the severity, name and text of the event for a finished command.
    fn describe_result(
        &self,
        cluster: &Cluster,
        node: &NodeName,
        command: &FenceCommand,
        ended: FenceProgress,
        result: &Result<String, String>,
    ) -> (Severity, &'static str, String) {
        let FenceCommand { device, level, .. } = command;
        let devices = level.join(" and ");
        match (ended, result) {
            (FenceProgress::On, Ok(_)) => {
                (Severity::Info, "switched-on", format!("The fence device {device} has switched {node} on again."))
            }
            (FenceProgress::On, Err(error)) => {
                let text = format!(
                    "The fence device {device} could not switch {node} on again: {error}. Switch it on yourself."
                );
                (Severity::Error, "switch-on-failed", text)
            }
            (FenceProgress::PartlyConfirmed, _) => {
                let text = format!(
                    "The fence device {device} has switched {node} off; fencing is complete when {devices} have succeeded."
                );
                (Severity::Info, "fenced-in-part", text)
            }
            (FenceProgress::Off, _) if self.is_confirmation_simulated(cluster, node) => (
                Severity::Warning,
                "node-fenced",
                format!("{node} was not fenced: the device `null` switches nothing off."),
            ),
            (FenceProgress::Off, _) => {
                (Severity::Warning, "node-fenced", format!("{node} was fenced: confirmed by {devices}."))
            }
            (FenceProgress::Failed | FenceProgress::AllFailed, _) => {
                let error = result.as_ref().err().map(String::as_str).unwrap_or_default();
                let left_off_note = self.fences.get(node).filter(|_| level.len() > 1);
                let left_off_note = left_off_note
                    .map(|target| left_off_device_names(cluster, &target.fence))
                    .filter(|names| !names.is_empty());
                let left_off_note = left_off_note
                    .map(|names| format!(" The power supply that {names} switched off stays off."))
                    .unwrap_or_default();
                (
                    Severity::Error,
                    "fence-failed",
                    format!("The fence device {device} could not fence {node}: {error}.{left_off_note}"),
                )
            }
        }
    }

    /// Schedules the commands that switch `node` on again, after every device of the level has confirmed that it was
    /// off. Devices that are configured to stay off are skipped, and so are disks, which cannot switch anything on.
    fn schedule_power_on_commands(&mut self, cluster: &Cluster, node: &NodeName) {
        let can_switch_on = |index: &usize| {
            let device = cluster.config().cluster.fencing.devices.get(*index);
            device.is_some_and(|device| !device.stays_off && device.kind != FenceKind::Disk)
        };
        if let Some(target) = self.fences.get_mut(node) {
            let devices = target.fence.current_level_devices().iter().copied().filter(can_switch_on).collect();
            target.fence.schedule_power_on(devices);
        }
    }

    /// Issues the due commands that switch a fenced node on again. They neither use up the right to fence nor prove
    /// anything, because a node that was off may safely boot.
    pub(crate) fn issue_power_on_commands(&mut self, cx: &mut Context<'_>) {
        let (cluster, now) = (cx.cluster, cx.now);
        for node in self.fences.keys().cloned().collect::<Vec<_>>() {
            let Some(target) = self.fences.get(&node) else { continue };
            let Some(index) = target.fence.due_power_on() else { continue };
            let level = target.fence.current_level_devices().iter().map(|index| device_name(cluster, *index)).collect();
            let Some(device) = cluster.fence_devices().get(index).cloned() else { continue };

            let (id, task) = (self.next_id(), FenceTask::On);
            if let Some(target) = self.fences.get_mut(&node) {
                target.fence.on_power_on_issued(now, id);
                target.last_command = Some(FenceCommand { task, device: device.name.clone(), level });
            }

            let text = format!("The fence device {} is switching {node} on again.", device.name);
            cx.note(Severity::Info, "switch-on-ordered", &node, text);
            let (timeout, last_packet_at) =
                (cluster.config().cluster.fencing.timeout_for(&device, task), cluster.last_heard_at(&node));
            cx.fx.out.push(Output::Fence { id, device: Box::new(device), node, task, timeout, last_packet_at });
        }
    }

    /// Handles the result of a command to a fence device.
    pub(crate) fn handle_fence_result(
        &mut self,
        cx: &mut Context<'_>,
        id: FenceId,
        result: Result<String, String>,
        duration: Duration,
    ) {
        let (cluster, now) = (cx.cluster, cx.now);
        if self.handle_registration_result(cx, id, &result) || self.handle_check_result(cx, id, &result) {
            return;
        }

        let mut found = None;
        for (node, target) in &mut self.fences {
            if let Some((_, ended)) = target.fence.on_command_finished(now, id, &result) {
                found = target.last_command.clone().map(|command| (node.clone(), command, ended));
            }
        }
        // No match means that the command was cancelled, or that the devices have changed since it was issued.
        let Some((node, command, ended)) = found else { return };

        let (severity, name, text) = self.describe_result(cluster, &node, &command, ended, &result);
        let (task, failed) = (command.task, severity == Severity::Error);
        if ended == FenceProgress::Off {
            self.cancelled_until.remove(&node);
        }
        if severity == Severity::Info {
            cx.note(severity, name, &node, text);
        } else {
            cx.fx.events.record_cause(now, severity, name, &node, text.clone());
            alert_locally(&mut cx.fx.alerts, cluster, now, AlertKind::Fence { task, done: !failed }, &node, text);
        }

        if matches!(ended, FenceProgress::Off | FenceProgress::Failed | FenceProgress::AllFailed) {
            cx.fx.alerts.totals.count_fence(&node, ended == FenceProgress::Off);
        }
        if ended == FenceProgress::Off && command.level.len() > 1 {
            self.schedule_power_on_commands(cluster, &node);
        }

        if self.history.len() == MAX_FENCE_HISTORY {
            self.history.pop_front();
        }
        let confirmed_off = ended == FenceProgress::Off;
        self.history.push_back(FenceAttempt {
            node: node.clone(),
            command,
            finished_at: now,
            result: result.clone(),
            duration,
            confirmed_off,
        });

        let is_final = matches!(ended, FenceProgress::Off | FenceProgress::AllFailed);
        if is_final && self.manual_requests.contains_key(&node) {
            self.finished_requests.push((node, result));
        }
    }
}
