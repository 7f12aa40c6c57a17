//! The fence drill: really fences a backup node. It measures how long the device takes, and checks that the cluster
//! continues and that the node rejoins.

use super::{Drill, SETTLE_TIMEOUT, StepOutcome};
use crate::connection::RESPONSE_TIMEOUT;
use crate::error::{CliError, Exit};
use crate::output::quote_argument;
use crate::status::fetch_status;
use anyhow::{Context, anyhow, bail};
use hearth_api::{FenceAttemptView, NodeView, Request, Status};
use hearth_display::sanitize;
use std::time::{Duration, Instant};

/// The time limit for a node to rejoin. A large server may test its memory for a quarter of an hour before it boots.
const BOOT_TIMEOUT: Duration = Duration::from_secs(1800);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The name of a node that is running no resources.
#[derive(Debug)]
pub(super) struct IdleNode(String);

impl IdleNode {
    /// Returns the node with this name, if it can be fenced now without interrupting any resource.
    pub(super) fn find(status: &Status, name: &str) -> Result<IdleNode, CliError> {
        let refusal = |text: String| CliError::new(Exit::Error, text);
        let Some(node) = status.nodes.iter().find(|node| node.name.eq_ignore_ascii_case(name)) else {
            let names: Vec<&str> = status.nodes.iter().map(|node| node.name.as_str()).collect();
            let text = format!("unknown node {}; the nodes are: {}", sanitize(name), names.join(", "));
            return Err(CliError::new(Exit::Usage, text));
        };

        let name = &node.name;
        if node.local {
            return Err(refusal(format!("{name} is the local node")).help("run the same command on another node"));
        }

        let has_device = status
            .fencing
            .as_ref()
            .is_some_and(|fencing| fencing.devices.iter().any(|device| device.usable && device.nodes.contains(name)));
        if !has_device {
            return Err(refusal(format!("this node has no fence device for {name}"))
                .help("`hearth check` shows which device fences which node"));
        }

        let active = status.resources.iter().filter(|resource| resource.may_be_active.contains(name));
        let active: Vec<String> = active.map(|resource| sanitize(&resource.id).into_owned()).collect();
        if !active.is_empty() {
            let text = format!("{name} is running {}, and a drill only fences an idle node", active.join(", "));
            return Err(
                refusal(text).help(format!("move its groups away first: hearth move --from {}", quote_argument(name)))
            );
        }

        if !status.maintenance.is_empty() {
            return Err(refusal("maintenance mode is on".to_owned()).help("turn it off with `hearth maintenance off`"));
        }
        Ok(IdleNode(name.clone()))
    }

    /// Describes this step for the confirmation prompt.
    pub(super) fn describe_step(&self) -> String {
        format!(
            " Finally, {0} will be fenced (switched off and on). Until it has booted, it is not available as a backup node.",
            self.0
        )
    }
}

impl Drill<'_> {
    /// Fences the node, and waits until it is a member again.
    pub(super) fn fence_idle_node(&self, idle_node: &IdleNode, all_passed: bool) -> StepOutcome {
        let (name, mut measurements) = (&idle_node.0, Vec::new());
        let outcome = self.run_step_without(all_passed.then_some(name), "fenced", &format!("{name} fenced"), || {
            self.require_open_window()?;
            if !all_passed {
                bail!("skipped because an earlier step failed");
            }

            let before = self.status()?;
            if !before.is_free_of_faults() {
                bail!("skipped: {}", before.summary);
            }
            IdleNode::find(&before, name).context("skipped")?;

            let started = Instant::now();
            self.send_command(&Request::FenceIdle { node: name.clone() })?;
            let attempt = latest_fencing(&self.status()?, name);
            measurements.extend(attempt.as_ref().map(|fence| ("device_ms", fence.took_ms)));

            let is_offline = |node: &NodeView| !node.online;
            if !self.wait_for_node(name, SETTLE_TIMEOUT, is_offline)? {
                bail!("{name} kept sending heartbeats, so its fence device probably switches another machine");
            }

            if attempt.is_some_and(|fence| fence.task == "off" && fence.level.len() < 2) {
                let text = format!(
                    "{name} stays off because its fence device has `action=off`. Switch it on; the \
                    drill is waiting for it"
                );
                CliError::new(Exit::Success, text).print("hearth");
            }

            if !self.wait_for_node(name, BOOT_TIMEOUT, |node| node.online)? {
                bail!("{name} has not rejoined after {} min", BOOT_TIMEOUT.as_secs() / 60);
            }
            measurements.push(("back_ms", started.elapsed().as_millis() as u64));

            self.wait_until_healthy()?;
            let placement = |status: &Status| status.groups.iter().map(|group| group.node.clone()).collect::<Vec<_>>();
            if placement(&self.status()?) == placement(&before) { Ok(()) } else { Err(anyhow!("groups have moved")) }
        });
        StepOutcome { measurements, ..outcome }
    }

    fn status(&self) -> anyhow::Result<Status> {
        Ok(fetch_status(self.socket, RESPONSE_TIMEOUT)?)
    }

    /// Waits until `condition` is true for the node. Returns false after a timeout.
    fn wait_for_node(
        &self,
        name: &str,
        timeout: Duration,
        condition: impl Fn(&NodeView) -> bool,
    ) -> anyhow::Result<bool> {
        let started = Instant::now();
        loop {
            let status = self.status()?;
            if status.nodes.iter().any(|node| node.name == *name && condition(node)) {
                return Ok(true);
            }
            if self.interrupt.is_requested() {
                bail!("interrupted before {name} was back");
            }
            if started.elapsed() > timeout {
                return Ok(false);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

/// Returns the latest attempt in which a fence device confirmed that it had fenced the node.
fn latest_fencing(status: &Status, name: &str) -> Option<FenceAttemptView> {
    let fencing = status.fencing.as_ref()?;
    fencing.history.iter().find(|fence| fence.node == name && fence.fenced).cloned()
}
