//! The helper's access to its host: programs, systemd, addresses and UDP ports.

use anyhow::{Context, anyhow};
use hearth_runtime::{NetworkSnapshot, ScopedIp};
use nix::sys::signal::Signal;
use std::collections::BTreeSet;
use std::fs::File;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

pub(super) const SEARCH_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The time that the test of the heartbeat paths waits for all peers.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// Runs a program, and returns its standard output. Fails if the program exits with an error.
pub(super) fn run_program(argv: &[&str]) -> anyhow::Result<String> {
    let output = Command::new(argv[0]).args(&argv[1..]).env("PATH", SEARCH_PATH).stdin(Stdio::null()).output();
    let output = output.with_context(|| format!("{} cannot be run", argv[0]))?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => Err(anyhow!("`{}` failed: {}", argv.join(" "), String::from_utf8_lossy(&output.stderr).trim())),
    }
}

/// Polls until `is_met` returns true. Returns false if `timeout` expires first.
pub(super) fn wait_until(timeout: Duration, mut is_met: impl FnMut() -> bool) -> bool {
    let started_at = Instant::now();
    while !is_met() {
        if started_at.elapsed() >= timeout {
            return false;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    true
}

/// Returns a lock that only one helper holds at a time.
pub(super) fn acquire_helper_lock(timeout: Duration) -> anyhow::Result<File> {
    let file = File::create("/run/hearth-migration.lock").context("this needs root")?;
    let is_locked = wait_until(timeout, || file.try_lock().is_ok());
    if is_locked { Ok(file) } else { Err(anyhow!("another `hearth migrate` is using this node")) }
}

pub(super) fn is_unit_active(unit: &str) -> bool {
    run_program(&["systemctl", "is-active", "--quiet", unit]).is_ok()
}

/// Returns the main process of a unit, or `None` if it has none.
pub(super) fn main_process(unit: &str) -> anyhow::Result<Option<i32>> {
    let text = run_program(&["systemctl", "show", "--property=MainPID", "--value", unit])?;
    Ok(text.trim().parse().ok().filter(|pid| *pid > 0))
}

pub(super) fn network_snapshot() -> anyhow::Result<NetworkSnapshot> {
    NetworkSnapshot::read().context("the addresses cannot be listed")
}

/// Returns true if this node has the address. The loopback interface does not count, because real servers have it there.
pub(super) fn holds_address(network: &NetworkSnapshot, address: impl Into<ScopedIp>) -> bool {
    network.find_address(address).any(|(_, link)| !link.is_loopback())
}

pub(super) fn host_name() -> String {
    nix::unistd::gethostname().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default()
}

/// Opens the ports of the heartbeat paths.
pub(super) fn open_heartbeat_ports(paths: &[(String, u16)]) -> anyhow::Result<Vec<UdpSocket>> {
    let open = |port: u16| {
        let socket = UdpSocket::bind((Ipv6Addr::UNSPECIFIED, port))
            .or_else(|_| UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port)))?;
        socket.set_nonblocking(true).map(|()| socket)
    };
    let ports: BTreeSet<u16> = paths.iter().map(|(_, port)| *port).collect();
    ports.into_iter().map(|port| open(port).with_context(|| format!("UDP port {port} cannot be opened"))).collect()
}

/// Sends this node's name to `targets`, and returns the other names that arrive, until there are `count` of them.
pub(super) fn probe_paths(sockets: &[UdpSocket], targets: &[SocketAddr], count: usize) -> Vec<String> {
    let (local_name, mut received) = (host_name(), BTreeSet::new());
    wait_until(PROBE_TIMEOUT, || {
        for socket in sockets {
            // Send errors are ignored. An unreachable node is detected because it does not receive this name.
            targets.iter().for_each(|target| drop(socket.send_to(local_name.as_bytes(), target)));
            let mut name = [0; 255];
            let names = std::iter::from_fn(|| {
                socket.recv(&mut name).ok().map(|length| String::from_utf8_lossy(&name[..length]).into_owned())
            });
            received.extend(names.take(1000).filter(|name| *name != local_name));
        }
        received.len() >= count
    });
    received.into_iter().collect()
}

/// Sends a signal to processes. Errors are ignored, because a process that has exited needs no signal.
pub(super) fn signal_processes(processes: &[i32], signal: Signal) {
    for pid in processes {
        let _ = nix::sys::signal::kill(nix::unistd::Pid::from_raw(*pid), signal);
    }
}
