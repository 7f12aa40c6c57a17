//! Ends and starts keepalived, Heartbeat and Pacemaker without disturbing their resources.

use super::files::{ENDS_ALONE, NEVER_STARTS};
use super::{Outcome, files, system};
use crate::import::blocks::Item;
use crate::import::{LocalFiles, keepalived};
use crate::migrate::protocol::Manager;
use hearth_config::Config;
use nix::sys::signal::Signal;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// How long Pacemaker may take until all nodes have joined.
const JOINED_WITHIN: Duration = Duration::from_secs(180);
/// The temporary keepalived.conf of an undo.
const RETURN_CONF: &str = "/run/hearth-migration.conf";

/// Returns the file that the running keepalived has read.
pub(super) fn keepalived_conf() -> Outcome<PathBuf> {
    let process = system::main_process(Manager::Keepalived.units()[0])?;
    let command =
        process.and_then(|pid| std::fs::read_to_string(format!("/proc/{pid}/cmdline")).ok()).unwrap_or_default();
    let words: Vec<&str> = command.split(['\0', '=']).collect();
    let named = words.windows(2).find(|pair| ["-f", "--use-file"].contains(&pair[0])).map(|pair| pair[1]);
    Ok(named.unwrap_or("/etc/keepalived/keepalived.conf").into())
}

/// Keeps the manager's units from starting, and keeps systemd from stopping their resources when they end.
pub(super) fn inhibit(from: Manager) -> Outcome {
    for unit in from.units() {
        // Pacemaker and Corosync are stopped in order, and need their own stop commands.
        let text = [NEVER_STARTS, if from == Manager::Pacemaker { "" } else { ENDS_ALONE }].concat();
        files::write(&files::drop_in(unit), &text, 0o644)?;
    }
    system::run(&["systemctl", "daemon-reload"]).map(drop)
}

/// Returns the manager's own processes, the main one last. The services that it has started are in the same control group.
pub(super) fn processes(from: Manager) -> Outcome<Vec<i32>> {
    let names: &[&str] = if from == Manager::Keepalived { &["keepalived"] } else { &["heartbeat", "ipfail"] };
    let unit = from.units()[0];
    let read = |pid: i32, file: &str| std::fs::read_to_string(format!("/proc/{pid}/{file}")).unwrap_or_default();
    let is_own = |pid: &i32| {
        // keepalived's children may be called `keepalived_vrrp`.
        let name = read(*pid, "comm");
        names.contains(&name.trim().split('_').next().unwrap_or(""))
            && read(*pid, "cgroup").lines().any(|it| it.ends_with(unit))
    };
    let entries = std::fs::read_dir("/proc").map_err(|error| format!("/proc: {error}"))?;
    let mut all: Vec<i32> =
        entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok()).filter(is_own).collect();
    let main = system::main_process(unit)?;
    if main.is_some_and(|main| !all.contains(&main)) {
        return Err(format!("the main process of {unit} is not {from} itself"));
    }
    all.sort_by_key(|pid| Some(*pid) == main);
    Ok(all)
}

/// Signals processes. One that has ended meanwhile needs no signal.
pub(super) fn signal(processes: &[i32], signal: Signal) {
    for pid in processes {
        let _ = nix::sys::signal::kill(nix::unistd::Pid::from_raw(*pid), signal);
    }
}

/// Gives up this node's resources, as far as that succeeds: the virtual IPs at once, then Heartbeat's services.
pub(super) fn release(from: Manager, config: &Config) {
    let Ok(network) = system::snapshot() else { return };
    let addresses = config.resources.resources().filter_map(|(_, spec)| spec.address());
    for (address, link) in addresses.flat_map(|spec| network.holders(spec)).filter(|(_, link)| !link.is_loopback()) {
        let _ =
            system::run(&["ip", "address", "delete", &format!("{}/{}", address.ip, address.prefix), "dev", &link.name]);
    }
    for group in config.resources.groups.iter().filter(|_| from == Manager::Heartbeat) {
        let _ = system::run(&["/usr/share/heartbeat/ResourceManager", "givegroup", group.id.as_str()]);
    }
}

/// Turns Pacemaker's maintenance mode on, or off once all nodes have joined and probed.
pub(super) fn set_maintenance(is_on: bool, config: &Config) -> Outcome {
    let property = ["crm_attribute", "--type", "crm_config", "--name", "maintenance-mode"];
    if is_on {
        system::run(&[&property[..], &["--update", "true"]].concat())?;
    } else if !system::wait_until(JOINED_WITHIN, || has_joined(config.cluster.nodes.len())) {
        return Err("not all nodes have joined Pacemaker, which stays in maintenance mode".to_owned());
    }
    system::run(&["crm_resource", "--wait", "--timeout", "120s"])?;
    if is_on || config.model.graph.is_in_maintenance() {
        return Ok(());
    }
    system::run(&[&property[..], &["--delete"]].concat()).map(drop)
}

fn has_joined(nodes: usize) -> bool {
    let query = ["cibadmin", "--query", "--no-children", "--xpath", "//node_state[@join='member']"];
    system::run(&query).is_ok_and(|states| states.matches("<node_state").count() >= nodes)
}

/// Starts the manager again, so that it keeps what is running here.
pub(super) fn start(from: Manager) -> Outcome {
    from.units().iter().try_for_each(|unit| files::remove(&files::drop_in(unit)))?;
    system::run(&["systemctl", "daemon-reload"])?;
    let start = || system::run(&[&["systemctl", "start"], from.units()].concat()).map(drop);
    if from != Manager::Keepalived {
        return start();
    }
    // keepalived removes its addresses when it starts, unless it is their owner. A mount shows it such a file for the start, and
    // is gone after a power loss.
    let path = files::progress()?.ok_or("no migration has begun here")?.keepalived_conf;
    let (conf, unit) = (path.to_string_lossy(), from.units()[0]);
    let _ = system::run(&["umount", &conf]);
    if !system::is_active(unit) {
        let node =
            keepalived::Node::read(&system::host_name(), &path, &mut LocalFiles).map_err(|trouble| trouble.text)?;
        let network = system::snapshot()?;
        let is_held = |address| network.holders(address).any(|(_, link)| !link.is_loopback());
        let mut addresses = node.addresses();
        addresses.retain(|_, all| all.iter().copied().any(is_held));
        let mut text = String::new();
        write_as_owner(&node.root, &|name| addresses.contains_key(name), &mut text);
        files::write(Path::new(RETURN_CONF), &text, 0o600)?;
        system::run(&["mount", "--bind", RETURN_CONF, &conf])?;
        let started = start().map(|()| await_master(unit));
        system::run(&["umount", &conf])?;
        files::remove(Path::new(RETURN_CONF))?;
        started?;
    }
    system::run(&["systemctl", "reload", unit]).map(drop)
}

/// Waits until keepalived's VRRP process has read its file and opened its raw sockets (protocol 112).
fn await_master(unit: &str) {
    let has_socket = |file: &str| std::fs::read_to_string(file).is_ok_and(|table| table.contains(":0070 "));
    system::wait_until(Duration::from_secs(5), || {
        has_socket("/proc/net/raw") || has_socket("/proc/net/raw6") || !system::is_active(unit)
    });
}

/// Writes a block of keepalived.conf in which the instances that `is_held` own their addresses. It tracks and notifies nothing.
fn write_as_owner(block: &Item, is_held: &dyn Fn(&str) -> bool, text: &mut String) {
    let is_owner = block.keyword() == "vrrp_instance" && is_held(block.word(1));
    if is_owner {
        text.push_str("state MASTER\npriority 255\n");
    }
    for item in &block.children {
        let keyword = item.keyword();
        let is_replaced = block.keyword() == "vrrp_instance"
            && (keyword == "state" || (is_owner && ["priority", "nopreempt", "preempt_delay"].contains(&keyword)));
        if is_replaced
            || ["$", "@", "include", "track_", "notify", "smtp_alert"].iter().any(|start| keyword.starts_with(start))
        {
            continue;
        }
        let quoted = |word: &String| match word.contains(|it: char| it.is_whitespace() || "#!{}\"'".contains(it)) {
            true => format!("\"{}\"", word.replace('"', "\\\"")),
            false => word.clone(),
        };
        let _ = writeln!(
            text,
            "{}{}",
            item.words.iter().map(quoted).collect::<Vec<_>>().join(" "),
            if item.has_block { " {" } else { "" }
        );
        if item.has_block {
            write_as_owner(item, is_held, text);
            text.push_str("}\n");
        }
    }
}
