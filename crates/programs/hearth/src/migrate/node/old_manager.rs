//! Stops and starts keepalived, Heartbeat and Pacemaker without disturbing their resources.

use super::files::{KEEP_CHILDREN_DROP_IN, NEVER_START_DROP_IN};
use super::{agent_state, files, handover, loopback, stand_in, system};
use crate::migrate::protocol::OldManager;
use anyhow::{Context, anyhow, bail};
use hearth_config::{Config, Timing};
use hearth_import::{LocalFiles, Statement, keepalived};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The maximum time for all nodes to join Pacemaker.
const JOIN_TIMEOUT: Duration = Duration::from_secs(180);
/// The command that waits until Pacemaker has nothing left to do.
const SETTLE_COMMAND: [&str; 4] = ["crm_resource", "--wait", "--timeout", "120s"];
/// The temporary keepalived.conf that an undo uses.
const UNDO_CONF_PATH: &str = "/run/hearth-migration.conf";

/// Returns the path of the configuration file that the running keepalived has read.
pub(super) fn keepalived_conf() -> anyhow::Result<PathBuf> {
    let process = system::main_process(OldManager::Keepalived.units()[0])?;
    let command =
        process.and_then(|pid| std::fs::read_to_string(format!("/proc/{pid}/cmdline")).ok()).unwrap_or_default();
    let arguments: Vec<&str> = command.split(['\0', '=']).collect();
    let explicit_path = arguments.windows(2).find(|pair| ["-f", "--use-file"].contains(&pair[0])).map(|pair| pair[1]);
    Ok(explicit_path.unwrap_or("/etc/keepalived/keepalived.conf").into())
}

/// Returns true if the manager itself is running on this node.
pub(super) fn is_running(manager: OldManager) -> bool {
    system::is_unit_active(manager.units()[0]) && !stand_in::is_running(manager)
}

/// Returns the parsed keepalived.conf from which the migration began.
pub(super) fn read_keepalived_conf() -> anyhow::Result<keepalived::KeepalivedNode> {
    let path = files::read_progress()?.context("no migration has begun here")?.keepalived_conf;
    keepalived::KeepalivedNode::read(&system::host_name(), &path, &mut LocalFiles)
}

/// Returns the timers with which the old manager will take over after an undo. keepalived does not follow ha.cf, and
/// starts without its delay.
pub(super) fn takeover_timers(from: OldManager, config: &Config) -> anyhow::Result<Timing> {
    let mut timing = config.cluster.timing;
    if from == OldManager::Keepalived {
        timing.deadtime = read_keepalived_conf()?.shortest_dead_time();
        timing.initdead = timing.deadtime;
    }
    Ok(timing)
}

/// Prevents the manager from starting, and prevents systemd from stopping its resources when its units end.
pub(super) fn inhibit_old_manager(from: OldManager) -> anyhow::Result<()> {
    // A node that reboots during the migration needs the stand-in, which also keeps keepalived from starting.
    let stand_in = if from == OldManager::Keepalived { stand_in::drop_in()? } else { None };
    let no_start = stand_in.as_deref().unwrap_or(NEVER_START_DROP_IN);
    for unit in from.units() {
        // Pacemaker and Corosync are stopped in order, and need their own stop commands.
        let text = [no_start, if from == OldManager::Pacemaker { "" } else { KEEP_CHILDREN_DROP_IN }].concat();
        files::write_file(&files::drop_in_path(unit), &text, 0o644)?;
    }
    if stand_in.is_some() {
        files::enable_old_unit()?;
    }
    system::run_program(&["systemctl", "daemon-reload"]).map(drop)
}

/// Returns the manager's own processes, with the main process last. They are selected by name, because the services
/// that the manager has started are in the same control group.
pub(super) fn manager_processes(from: OldManager) -> anyhow::Result<Vec<i32>> {
    if stand_in::is_running(from) {
        return Ok(Vec::new());
    }

    let names: &[&str] = if from == OldManager::Keepalived { &["keepalived"] } else { &["heartbeat", "ipfail"] };
    let unit = from.units()[0];
    let read = |pid: i32, file: &str| std::fs::read_to_string(format!("/proc/{pid}/{file}")).unwrap_or_default();
    let belongs_to_manager = |pid: &i32| {
        // keepalived's children may be called `keepalived_vrrp`.
        let name = read(*pid, "comm");
        names.contains(&name.trim().split('_').next().unwrap_or(""))
            && read(*pid, "cgroup").lines().any(|line| line.ends_with(unit))
    };

    let entries = std::fs::read_dir("/proc").context("/proc")?;
    let mut pids: Vec<i32> =
        entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok()).filter(belongs_to_manager).collect();

    let main = system::main_process(unit)?;
    if main.is_some_and(|main| !pids.contains(&main)) {
        bail!("the main process of {unit} is not {from} itself");
    }
    pids.sort_by_key(|pid| Some(*pid) == main);
    Ok(pids)
}

/// Releases this node's resources on a best-effort basis: first the virtual IPs, then the rest of their groups.
pub(super) fn release_resources(from: OldManager, config: &Config) {
    let Ok(network) = system::network_snapshot() else { return };
    let addresses = config.resources.resources().filter_map(|(_, spec)| spec.address());
    for (address, link) in addresses.flat_map(|spec| network.find_address(spec)).filter(|(_, link)| !link.is_loopback())
    {
        let _ = system::run_program(&[
            "ip",
            "address",
            "delete",
            &format!("{}/{}", address.ip, address.prefix),
            "dev",
            &link.name,
        ]);
    }

    for group in &config.resources.groups {
        if from == OldManager::Heartbeat {
            let _ = system::run_program(&["/usr/share/heartbeat/ResourceManager", "givegroup", group.id.as_str()]);
        } else if handover::is_held(group, &network) || group.resources.iter().all(|spec| spec.address().is_none()) {
            handover::release_group(config, group);
        }
    }
}

/// Turns Pacemaker's maintenance mode on, or off once all nodes have joined and probed.
pub(super) fn set_maintenance(is_on: bool, config: &Config) -> anyhow::Result<()> {
    let property = ["crm_attribute", "--type", "crm_config", "--name", "maintenance-mode"];
    if is_on {
        system::run_program(&[&property[..], &["--update", "true"]].concat())?;
    } else if system::wait_until(JOIN_TIMEOUT, || have_all_nodes_joined(config.cluster.nodes.len())) {
        system::run_program(&SETTLE_COMMAND)?;
        agent_state::restore()?;
    } else {
        bail!("not all nodes have joined Pacemaker, which stays in maintenance mode");
    }

    system::run_program(&SETTLE_COMMAND)?;
    if is_on || config.model.graph.is_in_maintenance() {
        return Ok(());
    }
    system::run_program(&[&property[..], &["--delete"]].concat()).map(drop)
}

fn have_all_nodes_joined(nodes: usize) -> bool {
    let query = ["cibadmin", "--query", "--no-children", "--xpath", "//node_state[@join='member']"];
    system::run_program(&query).is_ok_and(|states| states.matches("<node_state").count() >= nodes)
}

/// Starts the old manager again in such a way that it keeps the resources that are running on this node.
///
/// Fails if the manager is not running at `deadline`. A start that systemd has already begun is not cancelled.
pub(super) fn start_old_manager(from: OldManager, deadline: Instant) -> anyhow::Result<()> {
    from.units().iter().try_for_each(|unit| files::remove_if_exists(&files::drop_in_path(unit)))?;
    stand_in::remove_unit()?;
    let too_slow = || anyhow!("{from} has not started in time");
    let systemctl = |arguments: &[&str]| {
        // The limit 0 would mean no limit.
        let seconds = format!("{:.3}", deadline.saturating_duration_since(Instant::now()).as_secs_f64() + 0.001);
        let result = system::run_program(&[&["timeout", &seconds, "systemctl"], arguments].concat());
        result.map(drop).map_err(|error| if Instant::now() < deadline { error } else { too_slow() })
    };
    systemctl(&["daemon-reload"])?;
    let start = || systemctl(&[&["start"], from.units()].concat());
    if from != OldManager::Keepalived {
        return start();
    }

    // keepalived removes its addresses when it starts, and adds them again at once only if it is their address owner
    // (priority 255). It is therefore started with a temporary configuration that has this priority. The file is
    // bind-mounted over keepalived.conf, so that it cannot survive a power loss.
    let path = files::read_progress()?.context("no migration has begun here")?.keepalived_conf;
    let (conf, unit) = (path.to_string_lossy(), from.units()[0]);
    let _ = system::run_program(&["umount", &conf]);
    if !system::is_unit_active(unit) {
        let (node, config) = (read_keepalived_conf()?, files::read_local_config()?);
        let network = system::network_snapshot()?;
        let is_held = |address| system::holds_address(&network, address);
        let mut addresses = node.addresses();
        addresses.retain(|_, instance_addresses| instance_addresses.iter().copied().any(is_held));

        let mut text = String::new();
        write_as_address_owner(&node.root, &|name| addresses.contains_key(name), &mut text);

        files::write_file(Path::new(UNDO_CONF_PATH), &text, 0o600)?;
        system::run_program(&["mount", "--bind", UNDO_CONF_PATH, &conf])?;
        let started = loopback::bridge_addresses(&config, deadline, || {
            start().and_then(|()| await_master(unit, deadline).then_some(()).ok_or_else(too_slow))
        });
        system::run_program(&["umount", &conf])?;
        files::remove_if_exists(Path::new(UNDO_CONF_PATH))?;
        // A late keepalived may have read the temporary file, and would then ignore its checks for good.
        started.inspect_err(|_| drop(system::run_program(&["systemctl", "restart", "--no-block", unit])))?;
    }

    system::run_program(&["systemctl", "reload", unit]).map(drop)
}

/// Waits until keepalived's VRRP process has read its file and opened its raw sockets (protocol 112). Returns false
/// if `deadline` passes first.
fn await_master(unit: &str, deadline: Instant) -> bool {
    let has_socket = |file: &str| std::fs::read_to_string(file).is_ok_and(|table| table.contains(":0070 "));
    system::wait_until(deadline.saturating_duration_since(Instant::now()), || {
        has_socket("/proc/net/raw") || has_socket("/proc/net/raw6") || !system::is_unit_active(unit)
    })
}

/// Writes a block of keepalived.conf in which the instances selected by `is_held` are address owners. Tracking,
/// notifications and the delay at the start are omitted.
fn write_as_address_owner(block: &Statement, is_held: &dyn Fn(&str) -> bool, text: &mut String) {
    let is_owner = block.keyword() == "vrrp_instance" && is_held(block.token(1));
    if is_owner {
        text.push_str("state MASTER\npriority 255\n");
    }

    for statement in &block.children {
        let keyword = statement.keyword();
        let is_replaced = block.keyword() == "vrrp_instance"
            && (keyword == "state" || (is_owner && ["priority", "nopreempt", "preempt_delay"].contains(&keyword)));
        let omitted_prefixes = ["$", "@", "include", "track_", "notify", "smtp_alert", "vrrp_startup_delay"];
        if is_replaced || omitted_prefixes.iter().any(|prefix| keyword.starts_with(prefix)) {
            continue;
        }

        let quoted = |token: &String| match token.contains(|ch: char| ch.is_whitespace() || "#!{}\"'".contains(ch)) {
            true => format!("\"{}\"", token.replace('"', "\\\"")),
            false => token.clone(),
        };
        let _ = writeln!(
            text,
            "{}{}",
            statement.tokens.iter().map(quoted).collect::<Vec<_>>().join(" "),
            if statement.has_block { " {" } else { "" }
        );
        if statement.has_block {
            write_as_address_owner(statement, is_held, text);
            text.push_str("}\n");
        }
    }
}

/// Stops the stand-in, but not the services that keepalived's scripts have left in the unit's control group.
pub(super) fn stop_stand_in() -> anyhow::Result<()> {
    let Some(pid) = system::main_process(stand_in::UNIT)?.filter(|_| stand_in::is_running(OldManager::Keepalived))
    else {
        return Ok(());
    };
    inhibit_old_manager(OldManager::Keepalived)?;
    // A negative id selects the process group.
    system::signal_processes(&[-pid], nix::sys::signal::SIGTERM);
    system::run_program(&["systemctl", "stop", stand_in::UNIT]).map(drop)
}
