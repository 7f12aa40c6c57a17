//! The cable drill: blocks all traffic on an interface of the owner for a while. It measures the interruption for a
//! client on another node, and checks that the cluster detects the fault.

use super::{Drill, SETTLE_TIMEOUT, StepOutcome};
use crate::connection::RESPONSE_TIMEOUT;
use crate::error::{CliError, Exit};
use crate::remote::SshHost;
use crate::status::fetch_status;
use anyhow::{Context, bail};
use clap::Args;
use hearth_api::{GroupView, LinkState, Status};
use hearth_display::{sanitize, shell_quote};
use hearth_runtime::{NetworkSnapshot, TrafficBlock, looks_like_virtual_ip};
use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

/// The part of a drill that runs on the node whose traffic is blocked.
#[derive(Debug, Args)]
pub(crate) struct WithdrawOptions {
    /// Interface to disconnect
    interface: String,
    /// Duration in seconds; 0 only checks whether the interface can be disconnected safely
    #[arg(value_parser = clap::value_parser!(u64).range(..=60))]
    seconds: u64,
}

/// Disconnects an interface of this node, and returns once it is connected again.
pub(crate) fn disconnect_interface(socket: &Path, options: &WithdrawOptions) -> Result<Exit, CliError> {
    let WithdrawOptions { interface, seconds } = options;
    let refusal = |text: String| CliError::new(Exit::Error, text);
    if TrafficBlock::is_unsupported() {
        let text = format!(
            "cannot disconnect {interface}: this kernel has no netdev egress hook (Linux 5.16 or later has it)"
        );
        return Err(refusal(text).help("pull the cable, or disable its switch port"));
    }

    let status = fetch_status(socket, RESPONSE_TIMEOUT)?;
    if !status.is_free_of_faults() {
        return Err(refusal(format!("the cluster is not healthy: {}", status.summary)));
    }
    let network =
        NetworkSnapshot::read().map_err(|error| refusal(format!("cannot list the network interfaces: {error}")))?;
    require_redundant_paths(&status, &network, interface).map_err(|error| CliError::from_error(Exit::Error, error))?;

    if *seconds > 0 {
        let duration = Duration::from_secs(*seconds);
        let block = TrafficBlock::new(interface, duration)
            .map_err(|error| refusal(format!("cannot disconnect {interface}: {error}")))?;
        std::thread::sleep(duration);
        drop(block);
    }
    Ok(Exit::Success)
}

/// Fails unless every peer is reachable over another network without `interface`. Otherwise, this node would be
/// declared dead while it is serving, and could not be reached.
fn require_redundant_paths(status: &Status, network: &NetworkSnapshot, interface: &str) -> anyhow::Result<()> {
    /// The kinds of virtual link that have their own cable, or are stacked on a link that has. Tunnels are excluded,
    /// because a tunnel may use any interface.
    const WIRED_KINDS: [&str; 6] = ["veth", "vlan", "bond", "team", "bridge", "macvlan"];
    let link = network.link(interface).filter(|link| !link.is_loopback());
    let link = link.with_context(|| format!("{interface} does not exist, or is the loopback interface"))?;

    // A virtual MAC has only virtual IPs, so it carries no heartbeats, and is meant to be disconnected with its parent.
    let has_fixed_address =
        |index| network.addresses.iter().any(|address| address.index == index && !looks_like_virtual_ip(address));
    let upper = network
        .links
        .values()
        .filter(|other| other.kind.as_deref() != Some("macvlan") || has_fixed_address(other.index))
        .find(|other| {
            link.master == Some(other.index) || (other.lower == Some(link.index) && !other.is_lower_in_other_netns)
        });
    if let Some(upper) = upper {
        bail!("{interface} is used by {}; name that interface instead", upper.name);
    }

    let is_other_network = |name: &str| {
        name != interface
            && network.link(name).is_some_and(|link| {
                !link.is_loopback() && link.kind.as_deref().is_none_or(|kind| WIRED_KINDS.contains(&kind))
            })
    };
    for node in status.nodes.iter().filter(|node| !node.local) {
        let mut paths = node.links.iter().filter(|path| path.state == LinkState::Up);
        if !paths.any(|path| path.name.split(' ').next().is_some_and(is_other_network)) {
            bail!("{interface} is the only heartbeat path to {}, so that node would take over", node.name);
        }
    }
    Ok(())
}

/// An interface of the group's owner that can be disconnected safely.
#[derive(Debug)]
pub(super) struct CableDrill {
    node: SshHost,
    interface: String,
    duration: Duration,
}

impl CableDrill {
    /// Checks over ssh that the interface of the group's owner can be disconnected safely.
    pub(super) fn prepare(
        group: &GroupView,
        local_node: &str,
        interface: &str,
        seconds: u64,
    ) -> Result<CableDrill, CliError> {
        let node = group.node.as_deref().unwrap_or(local_node);
        if node == local_node {
            let text = format!(
                "{} is running on this node, and a cable drill must be measured from another node",
                group.label()
            );
            return Err(CliError::new(Exit::Error, text).help("run the same command on another node"));
        }

        let (node, interface) = (SshHost::new(node)?, interface.to_owned());
        let cable = CableDrill { node, interface, duration: Duration::from_secs(seconds) };
        cable.disconnect(Duration::ZERO)?;
        Ok(cable)
    }

    fn disconnect(&self, duration: Duration) -> Result<(), CliError> {
        let interface = shell_quote(self.interface.as_ref());
        let script = format!("exec hearth withdraw -- {} {}\n", interface.display(), duration.as_secs());
        self.node.run_script(&script).map(drop)
    }

    /// Describes this step for the confirmation prompt.
    pub(super) fn describe_step(&self) -> String {
        let CableDrill { node, interface, duration } = self;
        format!(
            " Then {} on {} will be disconnected for {} s. The clients of every group that uses it will wait until that group \
             has moved or that time is over. The kernel restores {0} by itself, even if this command is interrupted.",
            sanitize(interface),
            sanitize(node.name()),
            duration.as_secs()
        )
    }
}

impl Drill<'_> {
    /// Disconnects the interface, waits until the cluster is healthy again, and moves the group back if it has failed
    /// over. `all_passed` is true if the earlier steps have passed.
    pub(super) fn disconnect_cable(&self, cable: &CableDrill, all_passed: bool) -> Vec<StepOutcome> {
        let (node, mut owner) = (cable.node.name(), None);
        let text = format!("{} on {node} disconnected for {} s", cable.interface, cable.duration.as_secs());
        let groups_before = self.groups_on(node);
        let mut outcome = self.run_step_without(all_passed.then_some(node), "cable", &text, || {
            self.require_open_window()?;
            if self.current_owner().as_deref() != Some(node) {
                bail!("skipped: {node} is not running the group");
            }

            let end = Instant::now() + cable.duration;
            let result = cable.disconnect(cable.duration);
            // Wait for the full duration even if the ssh command breaks off: the remote node keeps the interface
            // blocked until then.
            std::thread::sleep(end.saturating_duration_since(Instant::now()));
            owner = self.current_owner();
            self.wait_until_healthy()?;
            Ok(result?)
        });

        if owner.as_deref().is_some_and(|owner| owner != node) {
            outcome.note = owner.map(|owner| format!("{owner} took over"));
        } else if outcome.waited_ms.is_some_and(|waited| u128::from(waited) > cable.duration.as_millis() / 2) {
            outcome.failure_reason = Some(format!(
                "{node} did not detect the fault: that needs a `ping` line in ha.cf, and --seconds longer than deadping"
            ));
        }

        let mut outcomes = self.move_back_after(outcome, "reconnected and moved back");
        let mut moved = &groups_before - &self.groups_on(node);
        moved.remove(self.group.label());
        if let Some(last) = outcomes.last_mut().filter(|_| !moved.is_empty()) {
            let note = format!("also moved, and not back on {node}: {}", sanitize(&Vec::from_iter(moved).join(", ")));
            last.note = Some(last.note.take().map_or_else(|| note.clone(), |earlier| format!("{earlier}; {note}")));
        }
        outcomes
    }

    /// Returns the names of the groups that have `node` as their owner.
    fn groups_on(&self, node: &str) -> BTreeSet<String> {
        let groups = fetch_status(self.socket, RESPONSE_TIMEOUT).into_iter().flat_map(|status| status.groups);
        groups.filter(|group| group.node.as_deref() == Some(node)).map(|group| group.label().to_owned()).collect()
    }

    pub(super) fn wait_until_healthy(&self) -> anyhow::Result<()> {
        let started = Instant::now();
        while !fetch_status(self.socket, RESPONSE_TIMEOUT).is_ok_and(|status| status.is_free_of_faults()) {
            if started.elapsed() > SETTLE_TIMEOUT {
                bail!("the cluster is still not healthy after {} s", SETTLE_TIMEOUT.as_secs());
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        Ok(())
    }
}
