//! Injects faults into hosts, and undoes them.

use crate::lab::{Lab, Net, OBSERVER_MAC, format_mac};
use anyhow::Context;
use nix::sys::signal::Signal;
use std::fmt::Write as _;
use std::io::Write as _;
use std::process::Stdio;
use std::sync::PoisonError;

/// The direction in which packets are dropped, seen from the host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Direction {
    /// Packets that are sent to the host.
    In,
    /// Packets that the host sends.
    Out,
}

impl Direction {
    /// Both directions.
    pub const BOTH: [Self; 2] = [Self::In, Self::Out];
}

impl Lab {
    /// Unplugs a host from the given networks, so that its interfaces lose their carrier. Returns the time just before
    /// the fault.
    ///
    /// # Errors
    /// Fails if the host is powered off.
    pub fn pull_cables(&self, name: &str, nets: &[Net]) -> anyhow::Result<u64> {
        self.set_link_state(name, nets, "down")
    }

    /// Plugs a host's cables back in. Returns the time just before the links come up.
    ///
    /// # Errors
    /// Fails if the host is powered off.
    pub fn reconnect_cables(&self, name: &str, nets: &[Net]) -> anyhow::Result<u64> {
        self.set_link_state(name, nets, "up")
    }

    fn set_link_state(&self, name: &str, nets: &[Net], state: &str) -> anyhow::Result<u64> {
        let mut commands = String::new();
        for net in nets {
            for end in self.far_end(name, *net).filter(|peer| self.is_powered_on(peer)).into_iter().chain([name]) {
                writeln!(commands, "link set {} {state}", self.switch_port(end, *net)?)?;
            }
        }
        let at = crate::now();
        self.switch().run_ip_batch(&commands, false)?;
        Ok(at)
    }

    /// Drops a host's packets in the switch, while its interfaces keep their carrier. Returns the time just before the
    /// fault.
    ///
    /// # Errors
    /// Fails if the switch's filter cannot be changed.
    pub fn drop_packets(&self, name: &str, nets: &[Net], directions: &[Direction]) -> anyhow::Result<u64> {
        let mut rules = Vec::new();
        for net in nets {
            let port = self.switch_port(name, *net)?;
            rules.extend(directions.iter().map(|direction| match direction {
                Direction::In => format!("oifname \"{port}\""),
                Direction::Out => format!("iifname \"{port}\""),
            }));
        }
        self.add_drop_rules(rules)
    }

    /// Drops all packets between two hosts, on all networks. The other hosts can still reach both. Returns the time
    /// just before the fault.
    ///
    /// # Errors
    /// Fails if the switch's filter cannot be changed.
    pub fn partition(&self, first: &str, second: &str) -> anyhow::Result<u64> {
        let mut rules = Vec::new();
        for net in Net::ALL {
            let (first, second) = (self.switch_port(first, net)?, self.switch_port(second, net)?);
            rules.push(format!("iifname \"{first}\" oifname \"{second}\""));
            rules.push(format!("iifname \"{second}\" oifname \"{first}\""));
        }
        self.add_drop_rules(rules)
    }

    /// Drops all packets between the hosts in `side` and the other hosts. The client can still reach both sides. Returns the
    /// time just before the fault.
    ///
    /// # Errors
    /// Fails if the switch's filter cannot be changed.
    pub fn split(&self, side: &[String]) -> anyhow::Result<u64> {
        let mut ports = [String::new(), String::new()];
        for name in self.host_names() {
            for net in Net::ALL {
                write!(ports[usize::from(side.contains(&name))], "\"{}\",", self.switch_port(&name, net)?)?;
            }
        }
        let rule = |from: usize| format!("iifname {{ {} }} oifname {{ {} }}", ports[from], ports[1 - from]);
        self.add_drop_rules(vec![rule(0), rule(1)])
    }

    fn add_drop_rules(&self, rules: Vec<String>) -> anyhow::Result<u64> {
        self.drop_rules.lock().unwrap_or_else(PoisonError::into_inner).extend(rules);
        let at = crate::now();
        self.install_drop_rules()?;
        Ok(at)
    }

    /// Undoes every [`Lab::drop_packets`], [`Lab::partition`] and [`Lab::split`]. Returns the time just before packets pass again.
    ///
    /// # Errors
    /// Fails if the switch's filter cannot be changed.
    pub fn heal(&self) -> anyhow::Result<u64> {
        self.drop_rules.lock().unwrap_or_else(PoisonError::into_inner).clear();
        let at = crate::now();
        self.install_drop_rules()?;
        Ok(at)
    }

    /// Replaces the switch's nftables filter with the current drop rules. Frames for the observer are never forwarded.
    pub(crate) fn install_drop_rules(&self) -> anyhow::Result<()> {
        let mut rules = format!(
            "table bridge lab\ndelete table bridge lab\ntable bridge lab {{\n chain pass {{\n  type filter hook forward \
             priority 0;\n  ether daddr {} drop\n",
            format_mac(OBSERVER_MAC)
        );
        for rule in self.drop_rules.lock().unwrap_or_else(PoisonError::into_inner).iter() {
            writeln!(rules, "  {rule} drop")?;
        }
        rules.push_str(" }\n}\n");

        let mut command = crate::namespaces::nsenter();
        command.args(["-t", &self.switch().pid().to_string(), "-n", "--", "nft", "-f", "-"]);
        let mut child = command
            .stdin(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .context("cannot run nsenter (package util-linux)")?;
        if let Some(mut stdin) = child.stdin.take() {
            // If nft has already exited, its error is reported below.
            let _ = stdin.write_all(rules.as_bytes());
        }

        let output = child.wait_with_output()?;
        // Like a shell, nsenter exits with 127 if it cannot find the program.
        if output.status.code() == Some(127) {
            anyhow::bail!("cables cannot be cut without the program nft\ninstall the package nftables");
        }
        if !output.status.success() {
            anyhow::bail!("the switch's filter: {}", String::from_utf8_lossy(&output.stderr).trim());
        }
        Ok(())
    }

    /// Stops every process of a host, while its kernel keeps running. Returns the time just before the freeze.
    ///
    /// # Errors
    /// Fails if the host is powered off, or its processes cannot be stopped.
    pub fn freeze(&self, name: &str) -> anyhow::Result<u64> {
        let at = crate::now();
        self.host(name)?.freeze()?;
        Ok(at)
    }

    /// Resumes the processes of a frozen host. Returns the time just before they resume.
    ///
    /// # Errors
    /// Fails if the host is powered off.
    pub fn thaw(&self, name: &str) -> anyhow::Result<u64> {
        let at = crate::now();
        self.host(name)?.thaw();
        Ok(at)
    }

    /// Sends SIGKILL to the daemon of a host, and also to its supervisor if `include_supervisor` is true. Returns the
    /// time just before the signal is sent.
    ///
    /// # Errors
    /// Fails if no supervised daemon is running.
    pub fn kill_daemon(&self, name: &str, include_supervisor: bool) -> anyhow::Result<u64> {
        let host = self.host(name)?;
        let processes: Vec<_> = host.processes().into_iter().filter(|process| process.name == "hearthd").collect();
        let is_hearthd = |parent: i32| processes.iter().any(|process| process.pid == parent);
        let (daemons, supervisors): (Vec<_>, Vec<_>) = processes.iter().partition(|process| is_hearthd(process.parent));

        let at = crate::now();
        // Kill the supervisor first, because it would restart the daemon.
        let targets: Vec<_> =
            if include_supervisor { supervisors.into_iter().chain(daemons).collect() } else { daemons };
        if targets.is_empty() {
            anyhow::bail!("no supervised daemon runs on {name}");
        }

        for process in targets {
            host.signal(process, Signal::SIGKILL)?;
        }
        Ok(at)
    }
}
