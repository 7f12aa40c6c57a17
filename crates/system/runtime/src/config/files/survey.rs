//! Finds conflicts between a valid configuration and this node: services that start at boot, disks that fstab mounts,
//! and ports that are in use.

use hearth_config::{Config, Diagnostic, FileKind, HeartbeatPath, Level, Sources};
use hearth_types::instance::arguments::is_meta_argument;
use hearth_types::{ResourceKind, ResourceSpec, ScriptName};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// Returns warnings for an operator who is about to use these files on this node, including those of
/// [`hearth_config::advisory_warnings`]. Changes nothing, and queries no name server.
pub fn find_host_conflicts(sources: &Sources, config: &Config) -> Vec<Diagnostic> {
    let host = HostFiles::local();
    let mut warnings = hearth_config::advisory_warnings(sources, config);
    warnings.extend(host.check_services(sources, config));
    warnings.extend(host.check_units(sources, config));
    warnings.extend(super::agents::check_parameters(sources, config));
    warnings.extend(host.check_mounts(sources, config));
    warnings.extend(host.check_ping_nodes(config));
    warnings.extend(host.check_ports(config));
    warnings
}

/// The path of the systemd generator that holds cluster services back at boot.
const GENERATOR_PATH: &str = "usr/lib/systemd/system-generators/hearth-generator";

/// A node's system files, which show what else starts a service or mounts a file system. All paths are relative to
/// `root`.
pub(super) struct HostFiles {
    pub(super) root: PathBuf,
}

pub(super) fn warning(
    code: &'static str,
    file: FileKind,
    span: Option<Range<usize>>,
    title: String,
    help: String,
) -> Diagnostic {
    Diagnostic { level: Level::Warning, code, file, span, title, label: String::new(), help: Some(help), fix: None }
}

pub(super) fn all_resources(config: &Config) -> impl Iterator<Item = &ResourceSpec> {
    config.resources.groups.iter().flat_map(|group| &group.resources)
}

impl HostFiles {
    pub(super) fn local() -> HostFiles {
        HostFiles::with_root(Path::new("/"))
    }

    pub(super) fn with_root(root: &Path) -> HostFiles {
        HostFiles { root: root.to_owned() }
    }

    pub(super) fn read_or_empty(&self, path: &str) -> String {
        let read = super::read_text(&self.root.join(path));
        read.ok().flatten().unwrap_or_default()
    }

    pub(super) fn list_directory(&self, directory: &str) -> Vec<String> {
        let entries = std::fs::read_dir(self.root.join(directory)).into_iter().flatten().flatten();
        entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
    }

    /// Warns about services that the init system starts, because they would run on every node regardless of the group's
    /// owner.
    fn check_services(&self, sources: &Sources, config: &Config) -> Vec<Diagnostic> {
        let mut seen_agents = BTreeSet::new();
        let scripts = all_resources(config)
            .filter(|resource| resource.kind == ResourceKind::Script && seen_agents.insert(resource.agent.clone()));
        let mut warnings: Vec<Diagnostic> = scripts
            .filter_map(|resource| {
                let disable_command = service_names(&resource.agent, &resource.args)
                    .into_iter()
                    .find_map(|name| self.boot_disable_command(name))?;
                let title = match self.root.join(GENERATOR_PATH).exists() {
                    true => {
                        format!(
                            "`{}` is also enabled at boot, but hearth-generator prevents that start",
                            resource.agent
                        )
                    }
                    false => {
                        format!("`{}` is also started at boot, so it would run on every node at once", resource.agent)
                    }
                };
                let (file, span) = hearth_config::locate_resource(sources, resource);
                let help = format!("only the cluster may start it; on every node, run: {disable_command}");
                Some(warning("starts-at-boot", file, span, title, help))
            })
            .collect();

        if let Some(disable_command) = self.boot_disable_command("heartbeat") {
            let title = "the old Heartbeat is started at boot: it would use the same port and start the same resources"
                .to_owned();
            warnings.push(warning(
                "heartbeat-at-boot",
                FileKind::HaCf,
                None,
                title,
                format!("on every node, run: {disable_command}"),
            ));
        }
        warnings
    }

    /// Warns about ping nodes that /etc/hosts identifies as cluster nodes. ha.cf alone does not reveal this unless a
    /// line names their addresses.
    fn check_ping_nodes(&self, config: &Config) -> Vec<Diagnostic> {
        let hosts = self.read_or_empty("etc/hosts");
        let mut members: BTreeMap<IpAddr, &str> = BTreeMap::new();
        for line in hosts.lines() {
            let mut words = line.split('#').next().unwrap_or("").split_whitespace();
            let Some(address) = words.next().and_then(|word| word.parse::<IpAddr>().ok()) else { continue };
            let names: Vec<String> = words.map(str::to_lowercase).collect();
            let has_name =
                |name: &str| names.iter().any(|alias| alias == name || alias.split('.').next() == Some(name));
            if let Some(node) = config.cluster.nodes.iter().find(|node| has_name(node.as_str())) {
                members.insert(address, node.as_str());
            }
        }

        let targets = config.cluster.ping_targets.iter().filter_map(|target| {
            let node = target.addresses.iter().find_map(|address| members.get(address))?;
            let title = format!(
                "the ping node `{}` is {node}, so it stops answering exactly when that node is down",
                target.name
            );
            let help = "use a host outside the cluster instead, such as the router".to_owned();
            Some(warning("own-ping", FileKind::HaCf, None, title, help))
        });
        targets.collect()
    }

    /// Warns about heartbeat ports that another program has bound. A node that cannot open its port receives no
    /// heartbeats (R-WIRE).
    fn check_ports(&self, config: &Config) -> Vec<Diagnostic> {
        let ports: BTreeSet<u16> = config.cluster.heartbeat_paths.iter().filter_map(port_of).collect();
        let bound = self.bound_sockets(&ports);
        if bound.is_empty() {
            return Vec::new();
        }

        let owners = self.socket_owners(&bound.keys().copied().collect());
        let mut owner_by_port = BTreeMap::new();
        for (inode, port) in &bound {
            match owners.get(inode) {
                Some((_, name)) if name.starts_with("hearth") => {}
                Some((pid, name)) => drop(owner_by_port.insert(*port, format!("{name} (process {pid})"))),
                // Only root can see the owner of every socket, so for other users it may be hearthd.
                None if nix::unistd::geteuid().is_root() => {
                    drop(owner_by_port.insert(*port, "another program".to_owned()))
                }
                None => {}
            }
        }

        let to_warning = |(port, owner): (u16, String)| {
            let title = format!("UDP port {port} is in use by {owner}, so hearthd could not receive heartbeats");
            let help = "stop that program and disable it at boot, or set another `udpport` on every node".to_owned();
            warning("port-taken", FileKind::HaCf, None, title, help)
        };
        owner_by_port.into_iter().map(to_warning).collect()
    }

    /// Returns the UDP sockets that are bound to one of `ports`, as a map from inode to port.
    fn bound_sockets(&self, ports: &BTreeSet<u16>) -> BTreeMap<u64, u16> {
        let mut sockets = BTreeMap::new();
        for table in ["proc/net/udp", "proc/net/udp6"] {
            let text = std::fs::read_to_string(self.root.join(table)).unwrap_or_default();
            for line in text.lines().skip(1) {
                let fields: Vec<&str> = line.split_whitespace().collect();
                let (Some(local), Some(inode)) = (fields.get(1), fields.get(9)) else { continue };
                let port = local.rsplit(':').next().and_then(|port| u16::from_str_radix(port, 16).ok());
                if let (Some(port), Ok(inode)) = (port.filter(|port| ports.contains(port)), inode.parse()) {
                    sockets.insert(inode, port);
                }
            }
        }
        sockets
    }

    /// Returns the id and name of the process that has each of these sockets open, by inode.
    fn socket_owners(&self, inodes: &BTreeSet<u64>) -> BTreeMap<u64, (u32, String)> {
        let mut owners = BTreeMap::new();
        let processes = self.list_directory("proc").into_iter().filter_map(|name| name.parse::<u32>().ok());
        for pid in processes {
            let directory = self.root.join(format!("proc/{pid}/fd"));
            for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
                let Ok(target) = std::fs::read_link(entry.path()) else { continue };
                let inode = inode_of(&target).filter(|inode| inodes.contains(inode));
                let Some(inode) = inode else { continue };
                let name = std::fs::read_to_string(self.root.join(format!("proc/{pid}/comm"))).unwrap_or_default();
                owners.insert(inode, (pid, name.trim().to_owned()));
            }
        }
        owners
    }
}

/// The agents that do not replace the service of the same name. They are its clients, or run a further instance beside it.
const CLIENT_AGENTS: [&str; 10] =
    ["compose", "container", "docker", "docker-compose", "iscsi", "lxc", "lxd", "podman", "rsyslog", "syslog-ng"];

/// Returns the names under which the init system may know the service that an agent runs with these arguments.
pub(super) fn service_names<'a>(agent: &'a str, arguments: &[String]) -> Vec<&'a str> {
    // The parameters of an init script can only be those that Hearth adds to a clone.
    let has_arguments = arguments.iter().any(|argument| !is_meta_argument(argument));
    let name = match ScriptName::parse(agent) {
        ScriptName::Unit(name) => return vec![name],
        ScriptName::Ocf { kind, .. } if CLIENT_AGENTS.contains(&kind) => return Vec::new(),
        ScriptName::Plain(name) if has_arguments && CLIENT_AGENTS.contains(&name) => return Vec::new(),
        ScriptName::Ocf { kind: name, .. } | ScriptName::Plain(name) => name,
    };
    // The names in Debian and in other distributions.
    let aliases: &[&str] = match name {
        "apache" => &["apache2", "httpd"],
        "pgsql" | "pgsqlms" => &["postgresql"],
        "mysql" | "galera" => &["mariadb", "mysqld"],
        "redis" => &["redis-server"],
        "nfsserver" => &["nfs-server", "nfs-kernel-server"],
        "named" => &["bind9"],
        _ => &[],
    };
    [&[name][..], aliases].concat()
}

fn inode_of(target: &Path) -> Option<u64> {
    target.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()
}

fn port_of(path: &HeartbeatPath) -> Option<u16> {
    match path {
        HeartbeatPath::Ucast { port, .. }
        | HeartbeatPath::Bcast { port, .. }
        | HeartbeatPath::Mcast { port, .. }
        | HeartbeatPath::Mcast6 { port, .. } => Some(*port),
        HeartbeatPath::Serial { .. } | HeartbeatPath::Disk { .. } => None,
    }
}

/// Creates a fake root directory with these files (path and contents) and links (path and target).
#[cfg(test)]
pub(super) fn fake_host(files: &[(&str, &str)], links: &[(&str, &str)]) -> (tempfile::TempDir, HostFiles) {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| {
        let path = directory.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        path
    };
    files.iter().for_each(|(name, text)| std::fs::write(path(name), text).unwrap());
    links.iter().for_each(|(name, target)| std::os::unix::fs::symlink(target, path(name)).unwrap());
    let root = directory.path().to_owned();
    (directory, HostFiles { root })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_process_that_has_bound_a_port_is_found() {
        let table = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n \
                     1: 00000000:02B6 00000000:0000 07 00000000:00000000 00:00000000 00000000     0        0 4711 2 0 0\n \
                     2: 00000000:0035 00000000:0000 07 00000000:00000000 00:00000000 00000000     0        0 4712 2 0 0\n";
        let files = [("proc/net/udp", table), ("proc/12/comm", "heartbeat\n"), ("proc/13/comm", "other\n")];
        let (_root, host) = fake_host(&files, &[("proc/12/fd/3", "socket:[4711]"), ("proc/13/fd/3", "socket:[4712]")]);
        let bound = host.bound_sockets(&BTreeSet::from([694]));
        assert_eq!(bound, BTreeMap::from([(4711, 694)]));
        let owners = host.socket_owners(&bound.into_keys().collect());
        assert_eq!(owners, BTreeMap::from([(4711, (12, "heartbeat".to_owned()))]));
    }
}
