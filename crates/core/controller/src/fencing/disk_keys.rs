//! Registers this node's key with the shared disks when it joins. Devices that revoke a node's access to the disks,
//! instead of cutting its power, need that key (R-PAIR-1).
//!
//! Only a device's agent knows whether it needs a registration, and only the driver can query the agent. Every device
//! therefore receives the command, and most have nothing to do. The driver delays resource starts until the
//! registration has ended.

use crate::context::Context;
use crate::fencing::Fencing;
use crate::fencing::results::device_name;
use crate::lease::Lease;
use crate::resources::Resources;
use crate::{Output, Severity};
use hearth_cib::MemberState;
use hearth_config::FenceKind;
use hearth_types::{FenceId, FenceTask, MembershipGeneration, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// The interval after which a failed registration is retried.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// The state of the registration of this node's disk keys.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct KeyRegistration {
    /// True if this daemon has attempted a registration.
    attempted: bool,
    /// The generation of the last registration, or `None` if this node was not a member then.
    generation: Option<MembershipGeneration>,
    /// The running commands, with the index of each device.
    running_commands: BTreeMap<FenceId, usize>,
    /// The error of each fence device that has refused to register this node's key, by device index.
    device_errors: BTreeMap<usize, String>,
    retry_at: Timestamp,
    command_count: u64,
}

impl KeyRegistration {
    pub(super) fn next_deadline(&self) -> Option<Timestamp> {
        (!self.device_errors.is_empty() && self.running_commands.is_empty()).then_some(self.retry_at)
    }

    /// Returns the index and the error of each device that has refused to register this node.
    pub(super) fn refusals(&self) -> impl Iterator<Item = (usize, &str)> {
        self.device_errors.iter().map(|(index, error)| (*index, &**error))
    }
}

impl Fencing {
    /// Handles the result of a device command. Returns true if the command was a key registration.
    pub(crate) fn handle_registration_result(
        &mut self,
        cx: &mut Context<'_>,
        id: FenceId,
        result: &Result<String, String>,
    ) -> bool {
        let Some(index) = self.disk_keys.running_commands.remove(&id) else { return false };
        let (name, local) = (device_name(cx.cluster, index), cx.cluster.local().clone());
        match result {
            Ok(_) => {
                if self.disk_keys.device_errors.remove(&index).is_some() {
                    let text = format!("The fence device {name} has registered this node with the shared disks.");
                    cx.note(Severity::Info, "registered", local, text);
                }
            }
            Err(error) => {
                self.disk_keys.retry_at = cx.now + RETRY_INTERVAL;
                if self.disk_keys.device_errors.insert(index, error.clone()).as_ref() != Some(error) {
                    let text = format!(
                        "The fence device {name} could not register this node with the shared disks: {error}. The \
                         disks may refuse this node, and no other node can fence it. Hearth retries \
                         as long as this node runs only addresses."
                    );
                    cx.fx.events.record_cause(cx.now, Severity::Error, "not-registered", local, text);
                }
            }
        }
        true
    }

    /// Registers this node's keys when the daemon starts, and for each new generation.
    ///
    /// Keys are never registered while a resource that may write to a disk is running. A fenced node that had kept
    /// running would otherwise write to the disks again, alongside the next owner.
    pub(crate) fn register_disk_keys(&mut self, cx: &mut Context<'_>, resources: &Resources, lease: &Lease) {
        let (cluster, now) = (cx.cluster, cx.now);
        if !cluster.config().cluster.fencing.is_configured() || !self.disk_keys.running_commands.is_empty() {
            return;
        }

        let node = cluster.cluster_state().and_then(|state| state.nodes.get(cluster.local()));
        let generation = node.filter(|node| node.member == MemberState::Admitted).map(|node| node.generation);
        let keys = &self.disk_keys;
        let is_new = !keys.attempted || (generation.is_some() && generation != keys.generation);
        let retry_due = !keys.device_errors.is_empty() && now >= keys.retry_at;
        if !(is_new || retry_due) || lease.may_run_disk_writers(resources) {
            return;
        }

        self.disk_keys.attempted = true;
        self.disk_keys.generation = generation;
        for index in 0..cluster.fence_devices().len() {
            let Some(device) = cluster.fence_devices().get(index).cloned() else { return };
            let refused = self.disk_keys.device_errors.contains_key(&index);
            if device.kind != FenceKind::Agent || !device.targets.contains_key(cluster.local()) || !(is_new || refused)
            {
                continue;
            }

            let keys = &mut self.disk_keys;
            // The ids of registration commands count down from `u64::MAX`, so that they never meet those of fences.
            let id = FenceId(u64::MAX - keys.command_count);
            keys.command_count += 1;
            keys.running_commands.insert(id, index);
            let (node, task) = (cluster.local().clone(), FenceTask::On);
            let timeout = cluster.config().cluster.fencing.timeout_for(&device, task);
            cx.fx.out.push(Output::Fence { id, device: Box::new(device), node, task, timeout, last_packet_at: None });
        }
    }
}
