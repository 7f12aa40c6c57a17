//! A cable of the owner that carries nothing for a while: what clients feel on another node, and whether anybody notices.

use super::{Drill, Outcome, SETTLE};
use crate::connection::PATIENCE;
use crate::page::clean;
use crate::remote::{Host, quoted};
use crate::status::fetch;
use crate::trouble::{Exit, Trouble};
use clap::Args;
use hearth_control::{GroupView, Health, LinkState, Status};
use hearth_runtime::{Cut, Snapshot, is_a_daemons};
use std::path::Path;
use std::time::{Duration, Instant};

/// What a drill orders on the node whose cable it is.
#[derive(Debug, Args)]
pub(crate) struct WithdrawOptions {
    /// Interface to disconnect
    interface: String,
    /// Duration in seconds; 0 only checks whether the interface can be disconnected safely
    #[arg(value_parser = clap::value_parser!(u64).range(..=60))]
    seconds: u64,
}

/// Does it on this node, and returns when the cable is back.
pub(crate) fn withdraw(socket: &Path, options: &WithdrawOptions) -> Result<Exit, Trouble> {
    let WithdrawOptions { interface, seconds } = options;
    let refused = |text: String| Trouble::new(Exit::Error, text);
    if Cut::is_unsupported() {
        let text = format!(
            "cannot disconnect {interface}: this kernel has no netdev egress hook (Linux 5.16 or later has it)"
        );
        return Err(refused(text).help("pull the cable, or disable its switch port"));
    }
    let status = fetch(socket, PATIENCE)?;
    if status.health != Health::Ok {
        return Err(refused(format!("the cluster is not healthy: {}", status.summary)));
    }
    let network = Snapshot::read().map_err(|error| refused(format!("cannot list the network interfaces: {error}")))?;
    spared(&status, &network, interface).map_err(refused)?;
    if *seconds > 0 {
        let span = Duration::from_secs(*seconds);
        let cut =
            Cut::new(interface, span).map_err(|error| refused(format!("cannot disconnect {interface}: {error}")))?;
        std::thread::sleep(span);
        drop(cut);
    }
    Ok(Exit::Done)
}

/// Without it every other node must be reached over another network: or this one is given up while it serves, and nobody gets
/// to it.
fn spared(status: &Status, network: &Snapshot, interface: &str) -> Result<(), String> {
    /// What has a cable of its own, or lies on such. A tunnel may go through any.
    const KINDS: [&str; 6] = ["veth", "vlan", "bond", "team", "bridge", "macvlan"];
    let link = network.link(interface).filter(|link| !link.is_loopback());
    let link = link.ok_or_else(|| format!("{interface} does not exist, or is the loopback interface"))?;
    // A virtual MAC has only virtual IPs, so it carries no heartbeats, and is meant to be disconnected with its parent.
    let has_own_address = |index| network.addresses.iter().any(|it| it.index == index && !is_a_daemons(it));
    let above = network
        .links
        .values()
        .filter(|other| other.kind.as_deref() != Some("macvlan") || has_own_address(other.index))
        .find(|other| link.master == Some(other.index) || (other.lower == Some(link.index) && !other.lower_elsewhere));
    if let Some(above) = above {
        return Err(format!("{interface} is used by {}; name that interface instead", above.name));
    }
    let is_other = |name: &str| {
        name != interface
            && network.link(name).is_some_and(|link| {
                !link.is_loopback() && link.kind.as_deref().is_none_or(|kind| KINDS.contains(&kind))
            })
    };
    for node in status.nodes.iter().filter(|node| !node.local) {
        let mut paths = node.links.iter().filter(|path| path.state == LinkState::Up);
        if !paths.any(|path| path.name.split(' ').next().is_some_and(is_other)) {
            return Err(format!(
                "{interface} is the only heartbeat path to {}, so that node would take over",
                node.name
            ));
        }
    }
    Ok(())
}

/// A cable that can be spared.
#[derive(Debug)]
pub(super) struct Cable {
    node: Host,
    interface: String,
    span: Duration,
}

impl Cable {
    /// Asks its node, the owner of the group, over the user's ssh.
    pub(super) fn of(group: &GroupView, here: &str, interface: &str, seconds: u64) -> Result<Cable, Trouble> {
        let node = group.node.as_deref().unwrap_or(here);
        if node == here {
            let text =
                format!("{} is running on this node, and a cable drill must be measured from another node", group.id);
            return Err(Trouble::new(Exit::Error, text).help("run the same command on another node"));
        }
        let (node, interface) = (Host::new(node)?, interface.to_owned());
        let cable = Cable { node, interface, span: Duration::from_secs(seconds) };
        cable.withdraw(Duration::ZERO)?;
        Ok(cable)
    }

    fn withdraw(&self, span: Duration) -> Result<(), Trouble> {
        let interface = quoted(self.interface.as_ref());
        let script = format!("exec hearth withdraw -- {} {}\n", interface.display(), span.as_secs());
        self.node.run(&script).map(drop)
    }

    /// For the question before it begins.
    pub(super) fn foretold(&self) -> String {
        let Cable { node, interface, span } = self;
        format!(
            " Then {} on {} will be disconnected for {} s. Clients that use it will wait until the group has moved or \
             that time is over. The kernel restores {0} by itself, even if this command is interrupted.",
            clean(interface),
            clean(node.name()),
            span.as_secs()
        )
    }
}

impl Drill<'_> {
    /// Withdraws it, waits until all is well again, and brings the group back if it left.
    pub(super) fn cable(&self, cable: &Cable) -> Vec<Outcome> {
        let (node, mut server) = (cable.node.name(), None);
        let text = format!("{} on {node} disconnected for {} s", cable.interface, cable.span.as_secs());
        let mut outcome = self.step("cable", &text, || {
            self.is_in_time()?;
            if self.owner().as_deref() != Some(node) {
                return Err(format!("skipped: {node} is not running the group"));
            }
            let end = Instant::now() + cable.span;
            let ordered = cable.withdraw(cable.span);
            // An order that breaks off ends nothing: its node counts the time.
            std::thread::sleep(end.saturating_duration_since(Instant::now()));
            server = self.owner();
            self.heals().and(ordered.map_err(|trouble| trouble.text))
        });
        if server.as_deref().is_some_and(|server| server != node) {
            outcome.note = server.map(|server| format!("{server} took over"));
        } else if outcome.waited_ms.is_some_and(|waited| u128::from(waited) > cable.span.as_millis() / 2) {
            outcome.trouble = Some(format!(
                "{node} did not detect the fault: that needs a `ping` line in ha.cf, and --seconds longer than deadping"
            ));
        }
        self.and_back(outcome, "reconnected and moved back")
    }

    pub(super) fn heals(&self) -> Result<(), String> {
        let begin = Instant::now();
        while !fetch(self.socket, PATIENCE).is_ok_and(|status| status.health == Health::Ok) {
            if begin.elapsed() > SETTLE {
                return Err(format!("the cluster is still not healthy after {} s", SETTLE.as_secs()));
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        Ok(())
    }
}
