//! The parser's [`Environment`] on a real node.

use crate::config::host_names::{self, HostNames, Occasion, Resolver};
use hearth_agents::script::Scripts;
use hearth_config::{Environment, InterfaceFacts};
use hearth_types::{AgentClass, NodeName, ResourceSpec};
use nix::ifaddrs::getifaddrs;
use nix::net::if_::InterfaceFlags;
use nix::sys::socket::SockaddrStorage;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// The time in which a plugin must print the names of its parameters. It does not contact its device for that.
const PLUGIN_QUERY_TIMEOUT: Duration = Duration::from_secs(10);

/// The local node as the parser sees it: its interfaces, scripts and files.
#[derive(Clone, Debug)]
pub struct LocalEnvironment {
    pub(super) scripts: Scripts,
    /// The files that are about to be installed, by absolute path, with their bytes and modes.
    pending_files: BTreeMap<PathBuf, (Vec<u8>, u32)>,
    /// The result of the latest [`Environment::interfaces`]. Callers go on to query each name, and reading the whole list
    /// again for each would take minutes on a host with thousands of interfaces.
    listed_interfaces: Arc<Mutex<Option<BTreeMap<String, InterfaceFacts>>>>,
    /// The scripts, programs and files that queries have found.
    used_paths: Arc<Mutex<BTreeSet<PathBuf>>>,
    /// The fallback for host names that do not resolve. Without it, they are errors.
    resolver: Option<Arc<Mutex<Resolver>>>,
    /// True if [`Environment::permission_errors`] should report nothing.
    pub(crate) ignores_permissions: bool,
}

impl LocalEnvironment {
    /// Creates the environment. Scripts in `directory`/resource.d take precedence over all others.
    pub fn new(directory: &Path) -> Self {
        LocalEnvironment {
            scripts: script_locations(directory, NodeName::new("check")),
            pending_files: BTreeMap::new(),
            listed_interfaces: Arc::default(),
            used_paths: Arc::default(),
            resolver: None,
            ignores_permissions: false,
        }
    }

    /// Makes host names that do not resolve fall back on their `known` addresses.
    pub(crate) fn with_known_names(self, occasion: Occasion, known: HostNames) -> Self {
        LocalEnvironment { resolver: Some(Arc::new(Mutex::new(Resolver::new(occasion, known)))), ..self }
    }

    /// Returns the host names that have been requested since [`LocalEnvironment::with_known_names`].
    pub(crate) fn host_names(&self) -> HostNames {
        self.resolver
            .as_ref()
            .map(|it| it.lock().unwrap_or_else(PoisonError::into_inner).used.clone())
            .unwrap_or_default()
    }

    pub(crate) fn scripts(&self) -> &Scripts {
        &self.scripts
    }

    /// Makes later queries behave as if this file had been installed.
    pub(crate) fn assume_installed(&mut self, path: PathBuf, bytes: Vec<u8>, mode: u32) {
        self.pending_files.insert(path, (bytes, mode));
    }

    fn note_use(&self, path: &(impl AsRef<Path> + ?Sized)) {
        self.used_paths.lock().unwrap_or_else(PoisonError::into_inner).insert(path.as_ref().to_owned());
    }

    fn is_pending_program(&self, path: &Path) -> bool {
        self.pending_files.get(path).is_some_and(|(_, mode)| mode & 0o111 != 0)
    }

    /// Returns the script directories in search order, each with the class of its scripts.
    pub fn script_directories(&self) -> Vec<(AgentClass, PathBuf)> {
        let resource = self.scripts.resource_dirs.iter().map(|directory| (AgentClass::Heartbeat, directory.clone()));
        resource.chain(self.scripts.init_dirs.iter().map(|directory| (AgentClass::Lsb, directory.clone()))).collect()
    }

    /// Returns true if a site's own script runs instead of the built-in resource of the same name.
    pub fn is_site_script(&self, resource: &ResourceSpec) -> bool {
        let argument = resource.args.first().map(String::as_str);
        hearth_config::is_site_script(&resource.agent, argument, &self.scripts.ha_dir.display().to_string(), self)
    }

    /// Returns true if a site's own script runs instead of the native `VirtualMAC`.
    pub fn has_virtual_mac_script(&self) -> bool {
        hearth_config::has_virtual_mac_script(self)
    }

    /// Returns true if no script called `name` is installed. A dangling link does not count as missing, because its
    /// target may be on a disk that the group mounts first.
    pub(crate) fn is_script_missing(&self, name: &str) -> bool {
        let is_dangling = |path: &Path| path.is_symlink() && !path.exists();
        let may_appear_later = |directory: &Path| is_dangling(directory) || is_dangling(&directory.join(name));
        self.script(name).is_none()
            && !self.script_directories().iter().any(|(_, directory)| may_appear_later(directory))
    }
}

/// Returns the script locations of this node. `HEARTH_RESOURCE_DIR` overrides the directory of the shipped scripts.
pub(crate) fn script_locations(directory: &Path, node: NodeName) -> Scripts {
    let shipped = std::env::var_os("HEARTH_RESOURCE_DIR").unwrap_or_else(|| "/usr/lib/hearth/resource.d".into());
    Scripts::with_default_dirs(directory, shipped.as_ref(), node)
}

fn is_executable(path: &Path) -> bool {
    std::fs::metadata(path).is_ok_and(|metadata| metadata.is_file() && metadata.permissions().mode() & 0o111 != 0)
}

/// Returns true if the kernel has a module for this file system type, which it will load at the first mount.
fn has_filesystem_module(fstype: &str) -> bool {
    let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let directory = Path::new("/lib/modules").join(release.trim());
    let alias = format!("alias fs-{fstype} ");
    ["modules.alias", "modules.builtin.alias"].iter().any(|name| {
        std::fs::read_to_string(directory.join(name))
            .is_ok_and(|text| text.lines().any(|line| line.starts_with(&alias)))
    })
}

fn to_ip(address: &SockaddrStorage) -> Option<IpAddr> {
    let ipv4 = address.as_sockaddr_in().map(|ipv4| IpAddr::V4(ipv4.ip()));
    ipv4.or_else(|| address.as_sockaddr_in6().map(|ipv6| IpAddr::V6(ipv6.ip())))
}

fn prefix_length(mask: IpAddr) -> u8 {
    match mask {
        IpAddr::V4(mask) => u32::from(mask).count_ones() as u8,
        IpAddr::V6(mask) => u128::from(mask).count_ones() as u8,
    }
}

fn read_interfaces() -> BTreeMap<String, InterfaceFacts> {
    let mut interfaces: BTreeMap<String, InterfaceFacts> = BTreeMap::new();
    for entry in getifaddrs().into_iter().flatten() {
        let facts = interfaces.entry(entry.interface_name.clone()).or_default();
        facts.is_up |= entry.flags.contains(InterfaceFlags::IFF_UP);
        let Some(address) = entry.address.as_ref().and_then(to_ip) else { continue };
        let host_length = if address.is_ipv4() { 32 } else { 128 };
        let length = entry.netmask.as_ref().and_then(to_ip).map_or(host_length, prefix_length);
        facts.has_broadcast |= address.is_ipv4() && entry.flags.contains(InterfaceFlags::IFF_BROADCAST);
        facts.addresses.push((address, length));
    }
    interfaces
}

impl Environment for LocalEnvironment {
    fn host_name(&self) -> String {
        nix::unistd::gethostname().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default()
    }

    fn interface(&self, name: &str) -> Option<InterfaceFacts> {
        match &*self.listed_interfaces.lock().unwrap_or_else(PoisonError::into_inner) {
            Some(listed) => listed.get(name).cloned(),
            None => read_interfaces().remove(name),
        }
    }

    fn interfaces(&self) -> Vec<String> {
        let mut listed = self.listed_interfaces.lock().unwrap_or_else(PoisonError::into_inner);
        listed.insert(read_interfaces()).keys().cloned().collect()
    }

    fn resolve(&self, host: &str) -> Result<Vec<IpAddr>, String> {
        match self.resolver.as_ref().filter(|_| host.parse::<IpAddr>().is_err()) {
            Some(resolver) => resolver.lock().unwrap_or_else(PoisonError::into_inner).resolve(host),
            None => host_names::look_up(host),
        }
    }

    fn script(&self, name: &str) -> Option<(AgentClass, String)> {
        let pending = self.scripts.ha_dir.join("resource.d").join(name);
        let pending = self.is_pending_program(&pending).then_some((AgentClass::Heartbeat, pending));
        let found = pending.or_else(|| self.scripts.locate_agent(name)).inspect(|(_, path)| self.note_use(path));
        found.map(|(class, path)| (class, path.display().to_string()))
    }

    fn scripts(&self) -> Vec<String> {
        self.scripts.agent_names()
    }

    fn is_character_device(&self, path: &str) -> bool {
        std::fs::metadata(path).is_ok_and(|metadata| metadata.file_type().is_char_device())
    }

    fn fence_program(&self, kind: &str) -> Option<String> {
        if !kind.contains('/') && !kind.starts_with("fence_") {
            let library = |directory| format!("{directory}/stonith/plugins/stonith2/{kind}.so");
            let mut libraries = ["/usr/lib", "/usr/lib64", "/usr/local/lib"].map(library).into_iter();
            return libraries.find(|path| Path::new(path).is_file());
        }

        let directories: &[&str] = match kind.strip_prefix("external/") {
            Some(_) => &["/usr/lib/stonith/plugins/", "/usr/local/lib/stonith/plugins/"],
            None => &["/usr/sbin/", "/usr/local/sbin/", "/sbin/"],
        };
        let absolute = Path::new(kind).is_absolute().then(|| kind.to_owned());
        // Any other slash could lead outside the directories.
        let is_plain_name = !kind.trim_start_matches("external/").contains('/');
        let candidates = directories.iter().filter(|_| is_plain_name).map(|directory| format!("{directory}{kind}"));
        absolute
            .into_iter()
            .chain(candidates)
            .find(|path| is_executable(Path::new(path)) || self.is_pending_program(Path::new(path)))
            .inspect(|path| self.note_use(path))
    }

    fn fence_parameter_names(&self, program: &str) -> Result<Vec<String>, String> {
        let query = || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(hearth_agents::fence::query_parameter_names(Path::new(program), PLUGIN_QUERY_TIMEOUT))
        };
        // The caller may be running on another runtime, inside which `block_on` would panic.
        let result = std::thread::scope(|scope| scope.spawn(query).join());
        result.map_err(|_| "the query was aborted".to_owned())?.map_err(|error| format!("{error:#}"))
    }

    fn program_error(&self, path: &str) -> Option<String> {
        if !path.contains('/') {
            let search_path = self.scripts.base_environment().get("PATH")?.clone();
            let mut candidates = std::env::split_paths(&search_path).map(|directory| directory.join(path));
            let found = candidates.find(|path| is_executable(path)).inspect(|path| self.note_use(path));
            return found.is_none().then(|| format!("it is not in {}", search_path.display()));
        }
        self.note_use(path);

        match std::fs::metadata(path) {
            _ if self.is_pending_program(Path::new(path)) => None,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Some("does not exist".to_owned()),
            Err(error) => Some(format!("cannot be accessed: {error}")),
            Ok(metadata) if !metadata.is_file() => Some("is not a file".to_owned()),
            Ok(metadata) if metadata.permissions().mode() & 0o111 == 0 => Some("is not executable".to_owned()),
            Ok(_) => None,
        }
    }

    fn read_file(&self, path: &str) -> Result<String, String> {
        if let Some((bytes, _)) = self.pending_files.get(Path::new(path)) {
            return super::decoded(bytes).map_err(|reason| format!("this is {reason}"));
        }

        self.note_use(path);
        let missing = || std::io::Error::from(nix::errno::Errno::ENOENT);
        let text = super::read_text(Path::new(path)).and_then(|text| text.ok_or_else(missing));
        text.map_err(|error| error.to_string())
    }

    fn permission_errors(&self) -> Vec<(String, String)> {
        let used = self.used_paths.lock().unwrap_or_else(PoisonError::into_inner);
        if self.ignores_permissions { Vec::new() } else { super::permissions::find_errors(&self.scripts, &used) }
    }

    fn can_mount(&self, fstype: &str) -> bool {
        if fstype.contains('/') {
            return false;
        }

        let loaded = std::fs::read_to_string("/proc/filesystems").unwrap_or_default();
        let helpers = ["/sbin/mount.", "/usr/sbin/mount.", "/bin/mount.", "/usr/bin/mount."];
        loaded.split_whitespace().any(|name| name == fstype)
            || helpers.iter().any(|helper| is_executable(Path::new(&format!("{helper}{fstype}"))))
            || has_filesystem_module(fstype)
    }

    fn is_local_address(&self, address: IpAddr) -> bool {
        read_interfaces().values().flat_map(|facts| &facts.addresses).any(|(local, _)| *local == address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: on a host with 5,000 interfaces, the daemon lists all of them 5,000 times before it starts.
    #[test]
    fn querying_the_listed_interfaces_does_not_read_them_again() {
        let environment = LocalEnvironment::new(Path::new("/nonexistent"));
        environment.interfaces();
        environment.listed_interfaces.lock().unwrap().as_mut().unwrap().entry("only listed".into()).or_default();
        assert!(environment.interface("only listed").is_some());

        environment.interfaces();
        assert!(environment.interface("only listed").is_none(), "a new listing replaces the old one");
    }
}
