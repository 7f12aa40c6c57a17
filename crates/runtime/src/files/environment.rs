//! The machine as the parser asks about it.

use hearth_agents::script::Scripts;
use hearth_config::{Environment, InterfaceFacts};
use hearth_types::{AgentClass, NodeName, ResourceSpec};
use nix::ifaddrs::getifaddrs;
use nix::net::if_::InterfaceFlags;
use nix::sys::socket::SockaddrStorage;
use std::collections::BTreeMap;
use std::net::{IpAddr, ToSocketAddrs};
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// This machine, with the configuration folder whose resource.d comes first. Each question is asked anew.
#[derive(Clone, Debug)]
pub struct System {
    scripts: Scripts,
    /// The files that are about to be installed, by absolute path, with their bytes and modes.
    pending: BTreeMap<PathBuf, (Vec<u8>, u32)>,
}

impl System {
    /// The machine, with the scripts of `directory`/resource.d before all others.
    pub fn new(directory: &Path) -> Self {
        System { scripts: scripts(directory, NodeName::new("check")), pending: BTreeMap::new() }
    }

    /// Answers from now on as if this file had been installed.
    pub(crate) fn assume(&mut self, path: PathBuf, bytes: Vec<u8>, mode: u32) {
        self.pending.insert(path, (bytes, mode));
    }

    fn is_pending_program(&self, path: &Path) -> bool {
        self.pending.get(path).is_some_and(|(_, mode)| mode & 0o111 != 0)
    }

    /// Folders of scripts in order of search, and the class of what lies there.
    pub fn folders(&self) -> Vec<(AgentClass, PathBuf)> {
        let resource = self.scripts.resource_dirs.iter().map(|folder| (AgentClass::Heartbeat, folder.clone()));
        resource.chain(self.scripts.init_dirs.iter().map(|folder| (AgentClass::Lsb, folder.clone()))).collect()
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

    /// Whether there is no such script. One whose link leads nowhere now may lie on a disk that its group mounts first.
    pub(crate) fn lacks(&self, name: &str) -> bool {
        let leads_nowhere = |path: &Path| path.is_symlink() && !path.exists();
        let comes_later = |folder: &Path| leads_nowhere(folder) || leads_nowhere(&folder.join(name));
        self.script(name).is_none() && !self.folders().iter().any(|(_, folder)| comes_later(folder))
    }
}

/// Where this machine has its scripts. `HEARTH_RESOURCE_DIR` replaces the folder of those that are shipped.
pub(crate) fn scripts(directory: &Path, node: NodeName) -> Scripts {
    let shipped = std::env::var_os("HEARTH_RESOURCE_DIR").unwrap_or_else(|| "/usr/lib/hearth/resource.d".into());
    Scripts::usual(directory, shipped.as_ref(), node)
}

fn is_executable(path: &Path) -> bool {
    std::fs::metadata(path).is_ok_and(|facts| facts.is_file() && facts.permissions().mode() & 0o111 != 0)
}

/// Whether the kernel has a module for file systems of that type, which it loads when one is mounted.
fn is_module(fstype: &str) -> bool {
    let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let folder = Path::new("/lib/modules").join(release.trim());
    let alias = format!("alias fs-{fstype} ");
    ["modules.alias", "modules.builtin.alias"].iter().any(|name| {
        std::fs::read_to_string(folder.join(name)).is_ok_and(|text| text.lines().any(|line| line.starts_with(&alias)))
    })
}

fn ip(address: &SockaddrStorage) -> Option<IpAddr> {
    let four = address.as_sockaddr_in().map(|four| IpAddr::V4(four.ip()));
    four.or_else(|| address.as_sockaddr_in6().map(|six| IpAddr::V6(six.ip())))
}

fn ones(mask: IpAddr) -> u8 {
    match mask {
        IpAddr::V4(mask) => u32::from(mask).count_ones() as u8,
        IpAddr::V6(mask) => u128::from(mask).count_ones() as u8,
    }
}

fn all() -> BTreeMap<String, InterfaceFacts> {
    let mut found: BTreeMap<String, InterfaceFacts> = BTreeMap::new();
    for entry in getifaddrs().into_iter().flatten() {
        let facts = found.entry(entry.interface_name.clone()).or_default();
        facts.is_up |= entry.flags.contains(InterfaceFlags::IFF_UP);
        let Some(address) = entry.address.as_ref().and_then(ip) else { continue };
        let length = entry.netmask.as_ref().and_then(ip).map_or(if address.is_ipv4() { 32 } else { 128 }, ones);
        facts.has_broadcast |= address.is_ipv4() && entry.flags.contains(InterfaceFlags::IFF_BROADCAST);
        facts.addresses.push((address, length));
    }
    found
}

impl Environment for System {
    fn host_name(&self) -> String {
        nix::unistd::gethostname().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default()
    }

    fn interface(&self, name: &str) -> Option<InterfaceFacts> {
        all().remove(name)
    }

    fn interfaces(&self) -> Vec<String> {
        all().into_keys().collect()
    }

    fn resolve(&self, host: &str) -> Result<Vec<IpAddr>, String> {
        let mut found: Vec<IpAddr> = Vec::new();
        for address in (host, 0).to_socket_addrs().map_err(|error| error.to_string())? {
            if !found.contains(&address.ip()) {
                found.push(address.ip());
            }
        }
        Ok(found)
    }

    fn script(&self, name: &str) -> Option<(AgentClass, String)> {
        let pending = self.scripts.ha_dir.join("resource.d").join(name);
        let pending = self.is_pending_program(&pending).then_some((AgentClass::Heartbeat, pending));
        pending.or_else(|| self.scripts.file_of(name)).map(|(class, path)| (class, path.display().to_string()))
    }

    fn scripts(&self) -> Vec<String> {
        self.scripts.names()
    }

    fn is_character_device(&self, path: &str) -> bool {
        std::fs::metadata(path).is_ok_and(|facts| facts.file_type().is_char_device())
    }

    fn fence_program(&self, kind: &str) -> Option<String> {
        if !kind.contains('/') && !kind.starts_with("fence_") {
            let library = |directory| format!("{directory}/stonith/plugins/stonith2/{kind}.so");
            let mut libraries = ["/usr/lib", "/usr/lib64", "/usr/local/lib"].map(library).into_iter();
            return libraries.find(|path| Path::new(path).is_file());
        }
        let folders: &[&str] = match kind.strip_prefix("external/") {
            Some(_) => &["/usr/lib/stonith/plugins/", "/usr/local/lib/stonith/plugins/"],
            None => &["/usr/sbin/", "/usr/local/sbin/", "/sbin/"],
        };
        let full = Path::new(kind).is_absolute().then(|| kind.to_owned());
        // Any other slash would leave the folders.
        let plain = !kind.trim_start_matches("external/").contains('/');
        let found = folders.iter().filter(|_| plain).map(|folder| format!("{folder}{kind}"));
        full.into_iter()
            .chain(found)
            .find(|path| is_executable(Path::new(path)) || self.is_pending_program(Path::new(path)))
    }

    fn not_a_program(&self, path: &str) -> Option<String> {
        if !path.contains('/') {
            let search = self.scripts.surroundings().get("PATH")?.clone();
            let is_found = std::env::split_paths(&search).any(|directory| is_executable(&directory.join(path)));
            return (!is_found).then(|| format!("it is not in {}", search.display()));
        }
        match std::fs::metadata(path) {
            _ if self.is_pending_program(Path::new(path)) => None,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Some("does not exist".to_owned()),
            Err(error) => Some(format!("cannot be accessed: {error}")),
            Ok(facts) if !facts.is_file() => Some("is not a file".to_owned()),
            Ok(facts) if facts.permissions().mode() & 0o111 == 0 => Some("is not executable".to_owned()),
            Ok(_) => None,
        }
    }

    fn text(&self, path: &str) -> Result<String, String> {
        if let Some((bytes, _)) = self.pending.get(Path::new(path)) {
            return super::decoded(bytes).map_err(|why| format!("this is {why}"));
        }
        let missing = || std::io::Error::from(nix::errno::Errno::ENOENT);
        let text = super::read_text(Path::new(path)).and_then(|text| text.ok_or_else(missing));
        text.map_err(|error| error.to_string())
    }

    fn mounts(&self, fstype: &str) -> bool {
        if fstype.contains('/') {
            return false;
        }
        let loaded = std::fs::read_to_string("/proc/filesystems").unwrap_or_default();
        let helpers = ["/sbin/mount.", "/usr/sbin/mount.", "/bin/mount.", "/usr/bin/mount."];
        loaded.split_whitespace().any(|known| known == fstype)
            || helpers.iter().any(|helper| is_executable(Path::new(&format!("{helper}{fstype}"))))
            || is_module(fstype)
    }

    fn is_local_address(&self, address: IpAddr) -> bool {
        all().values().flat_map(|facts| &facts.addresses).any(|(own, _)| *own == address)
    }
}
