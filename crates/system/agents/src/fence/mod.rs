//! Runs fence devices: programs from fence-agents (options on standard input) and plugins from cluster-glue (options in
//! the environment).
//!
//! Fencing counts as successful only if the device confirms it explicitly: the program exits with 0, a script prints no
//! error, and a power switch does not report that the node is still on. A device that revokes access instead of cutting
//! power must have granted that access before.
//!
//! In one file: the fence actions share the rules for what counts as a confirmation, and must be reviewed together.

mod glue;
mod timeouts;
mod unlisted;

use crate::cancel::Cancel;
use crate::metadata::AgentMetadata;
use crate::process::reason::{first_error, reason_suffix};
use crate::process::{self, Invocation, ProcessResult, Termination};
use anyhow::{Result, bail};
use hearth_types::FenceTask;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The time that a program has to exit after SIGTERM.
const SIGTERM_GRACE: Duration = Duration::from_secs(1);
/// The delay between two attempts of a failed action.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The timeout for powering a node on, if an earlier command had an unknown outcome.
const POWER_ON_TIMEOUT: Duration = Duration::from_secs(5);
/// The exit code of a fence agent's `status` action if the node is off.
const EXIT_POWER_OFF: i32 = 2;
const NO_POWER_STATUS: &str = "the device cannot report a node's power status";

/// Strings whose presence in a program shows that it supports the `metadata` action.
const METADATA_MARKERS: [&str; 3] = ["metadata", "from fencing import", "import fencing"];

/// The calling convention of a fence program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FenceProtocol {
    /// A `fence_*` agent, which reads its options from standard input.
    Agent,
    /// A cluster-glue plugin, which reads its options from the environment.
    Plugin,
}

/// A fence device, as configured for one target node.
#[derive(Clone)]
pub struct FenceDeviceConfig {
    /// The path of the agent or plugin.
    pub program: PathBuf,
    /// The calling convention of the program.
    pub protocol: FenceProtocol,
    /// The parameters that are passed with every action.
    pub params: Vec<(String, String)>,
    /// The device's name for the node. If `None`, the node name is passed, provided that the program has a parameter
    /// for it.
    pub port: Option<String>,
    /// True if no host list names the node, so the device must confirm that it controls the node.
    pub is_unlisted: bool,
    /// The parameter that names the node, or the string `none` to pass no name. If `None`, the program's metadata
    /// decide.
    pub node_argument: Option<String>,
    /// The action names to pass to the program instead of the standard ones.
    pub action_aliases: BTreeMap<String, String>,
    /// The number of attempts for each action, within the command's timeout. An action that is not listed is attempted
    /// once.
    pub max_attempts: BTreeMap<String, u32>,
    /// The program's metadata, if they are available.
    pub metadata: Option<Arc<AgentMetadata>>,
    /// The state that earlier commands to this device have recorded about the node.
    pub history: Arc<DeviceHistory>,
}

/// Facts about one node that commands to a fence device record for use by later commands.
#[derive(Debug, Default)]
pub struct DeviceHistory {
    /// True if the node was registered with the device when the node was last alive. The device no longer reports this
    /// once it has revoked the access.
    pub registered: AtomicBool,
    /// True if a command timed out or the node did not power on again. The node may be off nevertheless.
    pub outcome_unknown: AtomicBool,
    /// True if the device reported the node as off in a check before any fencing.
    pub reported_off: AtomicBool,
    /// True if the device reported the node as off while it was sending heartbeats, so the `status` action cannot be
    /// trusted.
    pub status_unreliable: AtomicBool,
}

/// Runs one fence task on `node`. Always returns, at the latest about `SIGTERM_GRACE` after `timeout`. Only `Ok` is a
/// confirmation; it describes what the device confirmed. Requires the tokio runtime.
///
/// # Errors
/// Returns a one-line reason if the device does not confirm the task.
pub async fn run(device: &FenceDeviceConfig, task: FenceTask, node: &str, timeout: Duration) -> Result<String> {
    let command = FenceCommand { device, node, timeout, deadline: Instant::now() + timeout };
    if task != FenceTask::On {
        command.confirm_target().await?;
    }
    match device.protocol {
        FenceProtocol::Agent => command.run_agent(task).await,
        FenceProtocol::Plugin => command.run_plugin(task).await,
    }
}

/// Checks the configuration for fencing `node` without contacting the device, and returns warnings.
///
/// # Errors
/// Returns the reason if fencing would fail.
pub fn validate_device(device: &FenceDeviceConfig, node: &str) -> Result<Vec<String>> {
    let command = FenceCommand { device, node, timeout: Duration::ZERO, deadline: Instant::now() };
    match (device.protocol, &device.metadata) {
        (FenceProtocol::Agent, _) if device.is_unlisted => command.validate_metadata(command.require_node_parameter()?),
        (FenceProtocol::Agent, Some(metadata)) => command.validate_metadata(metadata),
        _ => Ok(Vec::new()),
    }
}

/// Queries and records the power status of a peer that the device can fence, if the agent supports that.
///
/// # Errors
/// Fails if the device does not report whether the node is on.
pub async fn query_power_status(device: &FenceDeviceConfig, node: &str, timeout: Duration) -> Result<()> {
    let command = FenceCommand { device, node, timeout, deadline: Instant::now() + timeout };
    command.confirm_target().await?;
    if !command.uses_registration() && command.has_status_action() {
        command.record_power_status().await?;
    }
    Ok(())
}

/// Unfences the local node, whose name is `node`, if the device requires that when a node joins. `usable` is true if
/// this node may also use the device for other actions. Returns true if unfencing was required.
///
/// # Errors
/// Returns the reason if unfencing fails.
pub async fn unfence(device: &FenceDeviceConfig, node: &str, usable: bool, timeout: Duration) -> Result<bool> {
    let is_needed = device
        .metadata
        .as_ref()
        .is_some_and(|metadata| metadata.uses_registration() || (usable && metadata.needs_unfencing()));
    if is_needed {
        run(device, FenceTask::On, node, timeout).await?;
    }
    Ok(is_needed)
}

/// Queries the metadata of an agent.
///
/// # Errors
/// Returns the reason if the metadata are unavailable.
pub async fn query_metadata(program: &Path, timeout: Duration) -> Result<AgentMetadata> {
    if !supports_metadata(program) {
        bail!("the agent does not appear to support the metadata action");
    }

    // Some agents read only their arguments, and others only standard input. Never pass arguments alone: an agent that
    // ignores them would run its default action, which is to reboot.
    let (args, stdin) = (vec!["-o".into(), "metadata".into()], Some("action=metadata\n".to_owned()));
    let program = program.to_owned();
    let finished =
        run_fence_program(Invocation { program, args, env: fence_environment(), stdin, timeout, grace: SIGTERM_GRACE })
            .await?;
    AgentMetadata::parse(&finished.stdout)
        .map_err(|reason| finished.exit_code("metadata", timeout).err().unwrap_or(reason))
}

/// Returns the names of the parameters of a cluster-glue plugin, in the plugin's order.
///
/// # Errors
/// The plugin fails, or prints no name.
pub async fn query_parameter_names(plugin: &Path, timeout: Duration) -> Result<Vec<String>> {
    let (program, args) = glue::command_line(plugin, "getconfignames", "");
    let invocation = Invocation { program, args, env: fence_environment(), stdin: None, timeout, grace: SIGTERM_GRACE };
    let finished = run_fence_program(invocation).await?;
    let names: Vec<String> = finished.stdout.split_whitespace().map(str::to_owned).collect();
    match finished.exit_code("getconfignames", timeout)? {
        0 if names.is_empty() => bail!("getconfignames printed no name"),
        0 => Ok(names),
        code => bail!("getconfignames exited with {code}"),
    }
}

/// Returns true if the program mentions `metadata` or imports the fence-agents library. A script that was written for a
/// single switch may treat every unknown action as a power-off command, so it is never queried.
pub fn supports_metadata(program: &Path) -> bool {
    let Ok(text) = std::fs::read(program) else { return false };
    let text = String::from_utf8_lossy(&text);
    METADATA_MARKERS.iter().any(|marker| text.contains(marker))
}

/// One command to a fence device, with its deadline.
struct FenceCommand<'a> {
    device: &'a FenceDeviceConfig,
    node: &'a str,
    timeout: Duration,
    deadline: Instant,
}

impl FenceCommand<'_> {
    async fn run_agent(&self, task: FenceTask) -> Result<String> {
        match task {
            FenceTask::Off => self.power_off().await,
            FenceTask::Reboot if self.uses_registration() => {
                let off = self.power_off().await?;
                Ok(format!("{off}; {} has no access to the shared disks until it rejoins", self.node))
            }
            FenceTask::Reboot if !self.supports_action("reboot") => {
                let off = self.power_off().await?;
                Ok(format!("{off}; the agent does not support reboot, so {} stays off", self.node))
            }
            FenceTask::Reboot
                if self.uses_cycle_method() || self.reboot_is_unverified() || self.needs_verified_off() =>
            {
                let off = self.power_off().await?;
                // If an earlier power-on failed, this one may never complete. Use a short timeout, because the failover
                // of the node's resources is waiting.
                let timeout = if self.device.history.outcome_unknown.load(Ordering::Relaxed) {
                    POWER_ON_TIMEOUT
                } else {
                    self.timeout
                };
                let on = FenceCommand { timeout, deadline: self.deadline.min(Instant::now() + timeout), ..*self };
                Ok(match on.run_action("on").await {
                    Ok(_) => format!("{off}, and the node was powered on again"),
                    Err(reason) => format!("{off}, but the node could not be powered on again: {reason:#}"),
                })
            }
            FenceTask::Reboot => self.reboot().await,
            FenceTask::On => self.run_action("on").await,
            FenceTask::Check => self.check_device().await,
            // A device that only revokes disk access cannot report the power status: a node without access may still be
            // on.
            FenceTask::Status
                if !self.has_status_action()
                    || self.device.history.status_unreliable.load(Ordering::Relaxed)
                    || self
                        .device
                        .metadata
                        .as_ref()
                        .is_some_and(|metadata| metadata.needs_unfencing() || metadata.uses_registration()) =>
            {
                bail!(NO_POWER_STATUS)
            }
            FenceTask::Status => match self.query_is_on().await? {
                false => Ok("the device reports that the node is off".to_owned()),
                true => bail!(hearth_types::fence::NODE_IS_ON),
            },
        }
    }

    async fn run_plugin(&self, task: FenceTask) -> Result<String> {
        match task {
            FenceTask::Off => self.run_action("off").await,
            FenceTask::On => self.run_action("on").await,
            FenceTask::Reboot => self.run_action("reset").await,
            FenceTask::Status => bail!(NO_POWER_STATUS),
            FenceTask::Check => {
                self.run_action("status").await?;
                let hosts = self.invoke_action("gethosts").await?;
                let target = self.device.port.as_deref().unwrap_or(self.node);
                let is_listed =
                    hosts.stdout.split([' ', ',', '\n', '\t']).any(|host| host.eq_ignore_ascii_case(target));
                match hosts.exit_code("gethosts", self.timeout)? {
                    0 if is_listed => Ok(format!("the device is working and can fence {target}")),
                    0 => bail!("the device is working, but gethosts does not list {target}"),
                    code => bail!("gethosts exited with {code}{}", reason_suffix(&hosts)),
                }
            }
        }
    }

    /// Powers the node off and verifies the result with `status`. An agent without that action is trusted.
    async fn power_off(&self) -> Result<String> {
        let node = self.node;
        if !self.supports_action("off") {
            bail!("the agent does not support the action off, so it cannot confirm that {node} is fenced");
        }
        if self.uses_registration() && !self.is_registered().await? {
            bail!("{node} has no key registered on the shared disks, so its access cannot be revoked");
        }

        let history = &self.device.history;
        let is_unreliable = history.status_unreliable.load(Ordering::Relaxed);
        let is_outcome_unknown = history.outcome_unknown.load(Ordering::Relaxed) && self.has_status_action();
        // The previous `off` may have hung after it powered the node off. Query the status first, because a second
        // `off` would hang too.
        if is_outcome_unknown && !is_unreliable && self.reports_off().await {
            return Ok("the device reports that the node is off".to_owned());
        }

        let finished = self.call_with_retries("off").await?;
        if is_unreliable {
            return self.confirm_off_by_output(&finished);
        }
        if self.supports_action("status") {
            self.verify_off(&finished).await
        } else {
            self.confirm_by_output("off", &finished)
        }
    }

    /// Confirms `off` from the agent's output, for a device whose status is unreliable. "Already off" is not a
    /// confirmation.
    fn confirm_off_by_output(&self, finished: &ProcessResult) -> Result<String> {
        if finished.output.to_ascii_lowercase().contains("already off") {
            let node = self.node;
            bail!(
                "the device reports that {node} was already off, as it did while {node} was running: it controls \
                 another machine"
            );
        }
        self.confirm_by_output("off", finished)
    }

    /// Powers the node off and on again. A node that stays off still counts as fenced.
    async fn reboot(&self) -> Result<String> {
        let Some(finished) = self.abort_if_node_stays_off(self.call_with_retries("reboot")).await else {
            return Ok(timeouts::LEFT_OFF_MESSAGE.into());
        };

        let confirmation = self.confirm_by_output("reboot", &finished?);
        let Err(reason) = confirmation else { return confirmation };

        if self.has_status_action() && self.reports_off().await {
            return Ok(format!("the device reports that the node is off; {reason:#}"));
        }
        self.device.history.outcome_unknown.store(true, Ordering::Relaxed);
        Err(reason)
    }

    /// Polls `status` after a confirmed `off`, because some devices confirm an action that they have only begun.
    async fn verify_off(&self, finished: &ProcessResult) -> Result<String> {
        let (deadline, mut is_on) = (self.deadline.min(Instant::now() + timeouts::POWER_OFF_TIMEOUT), false);
        loop {
            match self.invoke_action("status").await?.termination {
                Termination::Exited(EXIT_POWER_OFF) => return Ok("the device reports that the node is off".to_owned()),
                Termination::Exited(0) => is_on = true,
                _ if !is_on => return self.confirm_by_output("off", finished),
                _ => {}
            }
            if Instant::now() + RETRY_DELAY >= deadline {
                bail!("off was confirmed, but the device reports that {} is on", self.node);
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Tests whether fencing would work, as far as possible without powering anything off.
    async fn check_device(&self) -> Result<String> {
        let Some(metadata) = &self.device.metadata else { return self.run_action("monitor").await };
        let mut messages =
            vec![match metadata.supports_action("monitor") || self.device.action_aliases.contains_key("monitor") {
                true => self.run_action("monitor").await?,
                false => "the agent offers no way to test the device".to_owned(),
            }];

        let warnings = self.validate_metadata(metadata)?;
        let node = self.node;
        if self.uses_registration() {
            if !self.is_registered().await? {
                bail!(
                    "{node} has no key registered on the shared disks, so its access could not be revoked; hearthd on \
                     {node} registers a key when it joins"
                );
            }
        } else if !metadata.supports_action("status") {
            messages
                .push("the agent has no status action, so Hearth cannot verify that a fenced node is off".to_owned());
        } else if !self.record_power_status().await? {
            messages.push(format!(
                "the device reports that {node} is off: if the node is running, the configured port \
                belongs to another machine"
            ));
        }

        messages.extend(warnings);
        Ok(messages.join("; "))
    }

    /// Predicts from the metadata alone whether fencing would work, and returns warnings.
    fn validate_metadata(&self, metadata: &AgentMetadata) -> Result<Vec<String>> {
        let mut notes = match (metadata.supports_action("off"), metadata.supports_action("reboot")) {
            (false, false) => bail!("the agent supports neither off nor reboot"),
            (false, true) if self.uses_cycle_method() => {
                bail!("`method=cycle` cannot confirm fencing, and the agent has no off action");
            }
            (true, false) if !self.uses_registration() => {
                vec![format!("the agent does not support reboot, so {} would stay off", self.node)]
            }
            _ => Vec::new(),
        };

        let options = self.action_options("");
        let options: Vec<&str> = options.iter().map(|(name, _)| &**name).filter(|name| *name != "action").collect();
        notes.extend(metadata.check_parameters(&options));
        Ok(notes)
    }

    /// Returns true if the node has a key that can be revoked, or had one when it was last alive.
    async fn is_registered(&self) -> Result<bool> {
        let registered = &self.device.history.registered;
        if !registered.load(Ordering::Relaxed) && self.query_is_on().await? {
            registered.store(true, Ordering::Relaxed);
        }
        Ok(registered.load(Ordering::Relaxed))
    }

    /// Queries and records the power status of a node that should be on. For a device that needs unfencing, "off" may
    /// only mean that the node is locked out, so it is not recorded.
    async fn record_power_status(&self) -> Result<bool> {
        let is_on = self.query_is_on().await?;
        let needs_unfencing = self.device.metadata.as_ref().is_some_and(|metadata| metadata.needs_unfencing());
        self.device.history.reported_off.store(!is_on && !needs_unfencing, Ordering::Relaxed);
        Ok(is_on)
    }

    /// Runs the `status` action, and returns true if the node is on.
    async fn query_is_on(&self) -> Result<bool> {
        let finished = self.invoke_action("status").await?;
        match finished.exit_code("status", self.timeout)? {
            0 => Ok(true),
            EXIT_POWER_OFF => Ok(false),
            code => bail!("status of {} exited with {code}{}", self.node, reason_suffix(&finished)),
        }
    }

    /// Returns true only if the `status` action works and reports that the node is off.
    async fn reports_off(&self) -> bool {
        matches!(self.query_is_on().await, Ok(false))
    }

    /// Runs an action, and fails unless the device confirms it.
    async fn run_action(&self, action: &str) -> Result<String> {
        self.confirm_by_output(action, &self.call_with_retries(action).await?)
    }

    /// Accepts exit code 0 as a confirmation, unless the output of a script reports an error. Scripts often fail to propagate an
    /// exit code. The fence-agents library verifies the power status itself, and also logs errors that it has overcome.
    fn confirm_by_output(&self, action: &str, finished: &ProcessResult) -> Result<String> {
        let is_verified = self.device.metadata.as_ref().is_some_and(|metadata| metadata.verifies_power_off());
        match first_error(&finished.output).filter(|_| !is_verified) {
            Some(reason) => bail!("{action} exited with 0, but reported: {reason}"),
            None => Ok(format!("{action} is confirmed")),
        }
    }

    /// Runs an action until it exits with 0, at most as often as configured.
    async fn call_with_retries(&self, action: &str) -> Result<ProcessResult> {
        let mut attempts_left = self.device.max_attempts.get(action).copied().unwrap_or(1);
        loop {
            let finished = self.invoke_action(action).await?;
            let code = finished.exit_code(action, self.timeout)?;
            if code == 0 {
                return Ok(finished);
            }

            attempts_left = attempts_left.saturating_sub(1);
            // As in Pacemaker, the remaining time must be enough for another attempt.
            let remaining = self.deadline.saturating_duration_since(Instant::now());
            if attempts_left == 0 || remaining < self.timeout.mul_f32(0.3) + RETRY_DELAY {
                bail!("{action} exited with {code}{}", reason_suffix(&finished));
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    fn supports_action(&self, action: &str) -> bool {
        self.device.metadata.as_ref().is_none_or(|metadata| metadata.supports_action(action))
    }

    /// Returns true if the agent's metadata allow the `status` action.
    fn has_status_action(&self) -> bool {
        self.device.metadata.as_ref().is_some_and(|metadata| metadata.supports_action("status"))
    }

    /// Returns true if earlier commands have shown that a verified `off` is more reliable than `reboot`.
    fn needs_verified_off(&self) -> bool {
        let history = &self.device.history;
        self.has_status_action()
            && (history.outcome_unknown.load(Ordering::Relaxed) || history.status_unreliable.load(Ordering::Relaxed))
    }

    fn uses_registration(&self) -> bool {
        self.device.metadata.as_ref().is_some_and(|metadata| metadata.uses_registration())
    }

    /// Returns true for `method=cycle`. Such a device confirms that it received the command, but never that the node
    /// was off.
    fn uses_cycle_method(&self) -> bool {
        let is_cycle = |(name, value): &(String, String)| name == "method" && value.eq_ignore_ascii_case("cycle");
        self.device.protocol == FenceProtocol::Agent && self.device.params.iter().any(is_cycle)
    }

    /// Returns true if a `reboot` without effect would go unnoticed, and `off`, `status` and `on` can replace it.
    /// Returns false if ha.cf configures the `reboot` action, because the operator then wants that action.
    fn reboot_is_unverified(&self) -> bool {
        let FenceDeviceConfig { metadata, action_aliases, max_attempts, .. } = self.device;
        let can_verify =
            |metadata: &AgentMetadata| ["off", "status", "on"].iter().all(|action| metadata.supports_action(action));
        let is_configured = action_aliases.contains_key("reboot") || max_attempts.contains_key("reboot");
        !is_configured
            && metadata.as_ref().is_some_and(|metadata| can_verify(metadata) && !metadata.verifies_power_off())
    }

    /// Returns the options for an action, under the parameter names that the agent uses.
    fn action_options(&self, action: &str) -> Vec<(String, String)> {
        let FenceDeviceConfig { params, port, metadata, node_argument, .. } = self.device;
        let resolve_name = |name: &str| {
            metadata.as_ref().map_or_else(
                || name.to_owned(),
                |metadata| metadata.current_name(metadata.declared_spelling(name)).to_owned(),
            )
        };
        let mut options: Vec<(String, String)> =
            params.iter().map(|(name, value)| (resolve_name(name), value.clone())).collect();

        let node_parameter =
            node_argument.as_deref().or_else(|| metadata.as_ref().and_then(|metadata| metadata.node_parameter()));
        let has_port_param = params.iter().any(|(name, _)| matches!(name.as_str(), "port" | "plug"));
        let node_name = node_parameter.filter(|_| !has_port_param).map(|_| self.node.to_owned());
        if let Some(target) = port.clone().or(node_name).filter(|_| node_parameter != Some("none")) {
            options.push((node_parameter.unwrap_or("port").to_owned(), target));
        }

        options.extend(self.timeout_options());
        options.push(("action".to_owned(), action.to_owned()));
        options
    }

    async fn invoke_action(&self, action: &str) -> Result<ProcessResult> {
        let FenceDeviceConfig { program, protocol, params, port, action_aliases, history, .. } = self.device;
        let powers_off = matches!(action, "off" | "reboot");
        let action = action_aliases.get(action).map_or(action, String::as_str);
        let timeout = self.deadline.saturating_duration_since(Instant::now());

        let (env, stdin, (program, args)) = match protocol {
            FenceProtocol::Agent => {
                let lines = self.action_options(action).into_iter().map(|(name, value)| format!("{name}={value}\n"));
                (fence_environment(), Some(lines.collect()), (program.clone(), Vec::new()))
            }
            FenceProtocol::Plugin => {
                let env = fence_environment()
                    .into_iter()
                    .chain(params.iter().map(|(name, value)| (name.into(), value.into())));
                (env.collect(), None, glue::command_line(program, action, port.as_deref().unwrap_or(self.node)))
            }
        };

        let finished =
            run_fence_program(Invocation { program, args, env, stdin, timeout, grace: SIGTERM_GRACE }).await?;
        if powers_off && matches!(finished.termination, Termination::TimedOut { .. }) {
            history.outcome_unknown.store(true, Ordering::Relaxed);
        }
        Ok(finished)
    }
}

fn fence_environment() -> Vec<(OsString, OsString)> {
    let path = format!("/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:{}", glue::HELPER_DIR);
    // Python's own warnings would be quoted as the reason for a failure.
    vec![("PATH".into(), path.into()), ("LC_ALL".into(), "C".into()), ("PYTHONWARNINGS".into(), "ignore".into())]
}

async fn run_fence_program(invocation: Invocation) -> Result<ProcessResult> {
    Ok(process::run(&invocation, Cancel::never()).await?)
}
