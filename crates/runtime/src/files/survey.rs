//! What of this machine stands against files that are in order: who else starts a service, mounts a disk or has a port.

use hearth_config::{Complaint, Config, FileKind, Level, Medium, Sources};
use hearth_types::{ResourceKind, ResourceSpec, ScriptName};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// Warnings for whoever is about to use these files on this machine, those of [`hearth_config::advice`] among them. It reads;
/// nothing is tried, and no name server is asked.
pub fn survey(sources: &Sources, config: &Config) -> Vec<Complaint> {
    let machine = Machine::this();
    let mut found = hearth_config::advice(sources, config);
    found.extend(machine.services(sources, config));
    found.extend(machine.units(sources, config));
    found.extend(super::agents::parameters(sources, config));
    found.extend(machine.mounts(sources, config));
    found.extend(machine.pings(config));
    found.extend(machine.ports(config));
    found
}

/// What holds services of the cluster back at boot, where it is installed.
const GENERATOR: &str = "usr/lib/systemd/system-generators/hearth-generator";

/// What a resource is started or mounted by besides; the folders lie below `root`.
pub(super) struct Machine {
    pub(super) root: PathBuf,
}

pub(super) fn warning(
    code: &'static str,
    file: FileKind,
    span: Option<Range<usize>>,
    title: String,
    help: String,
) -> Complaint {
    Complaint { level: Level::Warning, code, file, span, title, label: String::new(), help: Some(help), fix: None }
}

pub(super) fn resources(config: &Config) -> impl Iterator<Item = &ResourceSpec> {
    config.resources.groups.iter().flat_map(|group| &group.resources)
}

impl Machine {
    pub(super) fn this() -> Machine {
        Machine::at(Path::new("/"))
    }

    pub(super) fn at(root: &Path) -> Machine {
        Machine { root: root.to_owned() }
    }

    pub(super) fn text(&self, path: &str) -> String {
        let read = super::read_text(&self.root.join(path));
        read.ok().flatten().unwrap_or_default()
    }

    pub(super) fn names(&self, folder: &str) -> Vec<String> {
        let entries = std::fs::read_dir(self.root.join(folder)).into_iter().flatten().flatten();
        entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
    }

    /// A service that the init system starts runs on every machine, whoever has its group.
    fn services(&self, sources: &Sources, config: &Config) -> Vec<Complaint> {
        let mut told = BTreeSet::new();
        let scripts = resources(config).filter(|it| it.kind == ResourceKind::Script && told.insert(it.agent.clone()));
        let mut found: Vec<Complaint> = scripts
            .filter_map(|resource| {
                let off = services_of(&resource.agent).into_iter().find_map(|name| self.at_boot(name))?;
                let title = match self.root.join(GENERATOR).exists() {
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
                let (file, span) = hearth_config::place_of(sources, resource);
                let help = format!("only the cluster may start it; on every node, run: {off}");
                Some(warning("starts-at-boot", file, span, title, help))
            })
            .collect();
        if let Some(off) = self.at_boot("heartbeat") {
            let title = "the old Heartbeat is started at boot: it would use the same port and start the same resources"
                .to_owned();
            found.push(warning("heartbeat-at-boot", FileKind::HaCf, None, title, format!("on every node, run: {off}")));
        }
        found
    }

    /// R-TAKE-3 ends where fstab begins.
    fn mounts(&self, sources: &Sources, config: &Config) -> Vec<Complaint> {
        let table = self.text("etc/fstab");
        let lines = table.lines().filter(|line| !line.trim_start().starts_with('#'));
        let entries: Vec<Vec<&str>> = lines.map(|line| line.split_whitespace().collect()).collect();
        let at_boot = |device: &str, directory: &str| {
            entries.iter().any(|entry| match entry[..] {
                [what, place, _, options, ..] => {
                    let same = what == device || place.trim_end_matches('/') == directory.trim_end_matches('/');
                    same && !options.split(',').any(|option| option == "noauto")
                }
                _ => false,
            })
        };
        let mounted = resources(config).filter_map(|resource| match &resource.kind {
            ResourceKind::Filesystem { device, directory, .. } if at_boot(device, directory) => {
                Some((resource, directory))
            }
            _ => None,
        });
        let complaint = |(resource, directory): (&ResourceSpec, &String)| {
            let title = format!("/etc/fstab mounts {directory} at boot, even if another node owns its group");
            let help = "add `noauto` to its options in /etc/fstab on every node".to_owned();
            let (file, span) = hearth_config::place_of(sources, resource);
            warning("mounted-at-boot", file, span, title, help)
        };
        mounted.map(complaint).collect()
    }

    /// Ping nodes that are other machines of the cluster by /etc/hosts: ha.cf alone does not say it where no line names them.
    fn pings(&self, config: &Config) -> Vec<Complaint> {
        let hosts = self.text("etc/hosts");
        let mut members: BTreeMap<IpAddr, &str> = BTreeMap::new();
        for line in hosts.lines() {
            let mut words = line.split('#').next().unwrap_or("").split_whitespace();
            let Some(address) = words.next().and_then(|word| word.parse::<IpAddr>().ok()) else { continue };
            let names: Vec<String> = words.map(str::to_lowercase).collect();
            let named = |name: &str| names.iter().any(|it| it == name || it.split('.').next() == Some(name));
            if let Some(node) = config.cluster.nodes.iter().find(|node| named(node.as_str())) {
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

    /// R-WIRE: who cannot open its port hears nobody.
    fn ports(&self, config: &Config) -> Vec<Complaint> {
        let ports: BTreeSet<u16> = config.cluster.media.iter().filter_map(port_of).collect();
        let taken = self.sockets(&ports);
        if taken.is_empty() {
            return Vec::new();
        }
        let owners = self.owners(&taken.keys().copied().collect());
        let mut found = BTreeMap::new();
        for (inode, port) in &taken {
            match owners.get(inode) {
                Some((_, name)) if name.starts_with("hearth") => {}
                Some((pid, name)) => drop(found.insert(*port, format!("{name} (process {pid})"))),
                // Others than root do not see whose it is.
                None if nix::unistd::geteuid().is_root() => drop(found.insert(*port, "another program".to_owned())),
                None => {}
            }
        }
        let complaint = |(port, owner): (u16, String)| {
            let title = format!("UDP port {port} is in use by {owner}, so hearthd could not receive heartbeats");
            let help = "stop that program and disable it at boot, or set another `udpport` on every node".to_owned();
            warning("port-taken", FileKind::HaCf, None, title, help)
        };
        found.into_iter().map(complaint).collect()
    }

    /// Sockets that are bound to one of these ports, by their inodes.
    fn sockets(&self, ports: &BTreeSet<u16>) -> BTreeMap<u64, u16> {
        let mut found = BTreeMap::new();
        for table in ["proc/net/udp", "proc/net/udp6"] {
            let text = std::fs::read_to_string(self.root.join(table)).unwrap_or_default();
            for line in text.lines().skip(1) {
                let fields: Vec<&str> = line.split_whitespace().collect();
                let (Some(local), Some(inode)) = (fields.get(1), fields.get(9)) else { continue };
                let port = local.rsplit(':').next().and_then(|port| u16::from_str_radix(port, 16).ok());
                if let (Some(port), Ok(inode)) = (port.filter(|port| ports.contains(port)), inode.parse()) {
                    found.insert(inode, port);
                }
            }
        }
        found
    }

    /// Process and name of whoever has these sockets open.
    fn owners(&self, inodes: &BTreeSet<u64>) -> BTreeMap<u64, (u32, String)> {
        let mut owners = BTreeMap::new();
        let processes = self.names("proc").into_iter().filter_map(|name| name.parse::<u32>().ok());
        for pid in processes {
            let folder = self.root.join(format!("proc/{pid}/fd"));
            for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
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

/// What the init system may call the service that an agent runs.
pub(super) fn services_of(agent: &str) -> Vec<&str> {
    let name = match ScriptName::of(agent) {
        ScriptName::Unit(name) => return vec![name],
        ScriptName::Ocf { kind, .. } => kind,
        ScriptName::Plain(name) => name,
    };
    // Debian's name, and that of others.
    let others: &[&str] = match name {
        "apache" => &["apache2", "httpd"],
        "pgsql" | "pgsqlms" => &["postgresql"],
        "mysql" | "galera" => &["mariadb", "mysqld"],
        "redis" => &["redis-server"],
        "nfsserver" => &["nfs-server", "nfs-kernel-server"],
        "named" => &["bind9"],
        _ => &[],
    };
    [&[name][..], others].concat()
}

fn inode_of(target: &Path) -> Option<u64> {
    target.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()
}

fn port_of(medium: &Medium) -> Option<u16> {
    match medium {
        Medium::Ucast { port, .. }
        | Medium::Bcast { port, .. }
        | Medium::Mcast { port, .. }
        | Medium::Mcast6 { port, .. } => Some(*port),
        Medium::Serial { .. } | Medium::Disk { .. } => None,
    }
}

/// A machine of these files and links, each with what is in it or where it goes.
#[cfg(test)]
pub(super) fn machine(files: &[(&str, &str)], links: &[(&str, &str)]) -> (tempfile::TempDir, Machine) {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| {
        let path = folder.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        path
    };
    files.iter().for_each(|(name, text)| std::fs::write(path(name), text).unwrap());
    links.iter().for_each(|(name, target)| std::os::unix::fs::symlink(target, path(name)).unwrap());
    let root = folder.path().to_owned();
    (folder, Machine { root })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_taken_by_whoever_has_the_socket() {
        let table = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n \
                     1: 00000000:02B6 00000000:0000 07 00000000:00000000 00:00000000 00000000     0        0 4711 2 0 0\n \
                     2: 00000000:0035 00000000:0000 07 00000000:00000000 00:00000000 00000000     0        0 4712 2 0 0\n";
        let files = [("proc/net/udp", table), ("proc/12/comm", "heartbeat\n"), ("proc/13/comm", "other\n")];
        let (_folder, machine) =
            machine(&files, &[("proc/12/fd/3", "socket:[4711]"), ("proc/13/fd/3", "socket:[4712]")]);
        let taken = machine.sockets(&BTreeSet::from([694]));
        assert_eq!(taken, BTreeMap::from([(4711, 694)]));
        let owners = machine.owners(&taken.into_keys().collect());
        assert_eq!(owners, BTreeMap::from([(4711, (12, "heartbeat".to_owned()))]));
    }
}
