//! The kernel's settings for one interface, `net.FAMILY.conf.INTERFACE.NAME`.

use crate::link_request::send_link_request;
use anyhow::{Result, bail};
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::PathBuf;

/// The IPv4 settings that netlink can change, with their `IPV4_DEVCONF_*` numbers of linux/ip.h.
const NETLINK_SETTINGS: [(&str, u16); 5] =
    [("rp_filter", 8), ("arp_filter", 13), ("arp_announce", 18), ("arp_ignore", 19), ("promote_secondaries", 20)];
/// `IFLA_INET_CONF` of linux/if_link.h.
const INET_CONF: u16 = 1;

/// Returns a setting, or `None` if the kernel lacks the setting, the protocol or the interface.
pub(crate) fn read(family: &str, interface: &str, name: &str) -> Result<Option<u32>> {
    match std::fs::read_to_string(setting_path(family, interface, name)) {
        Ok(text) => Ok(Some(text.trim().parse().unwrap_or(0))),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => bail!("net.{family}.conf.{interface}.{name} cannot be read: {error}"),
    }
}

/// Changes a setting if it exists and has another value.
pub(crate) fn set(family: &str, interface: &str, name: &str, value: u32) -> Result<()> {
    if read(family, interface, name)?.is_none_or(|current| current == value) {
        return Ok(());
    }
    match write(family, interface, name, value) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            bail!("net.{family}.conf.{interface}.{name} cannot be set to {value} ({error})")
        }
        _ => Ok(()),
    }
}

/// Writes a setting. Container runtimes mount /proc/sys read-only, so netlink is used there if it has the setting.
fn write(family: &str, interface: &str, name: &str, value: u32) -> io::Result<()> {
    let result = std::fs::write(setting_path(family, interface, name), value.to_string());
    let is_read_only = result.as_ref().is_err_and(|error| error.kind() == ErrorKind::ReadOnlyFilesystem);
    match NETLINK_SETTINGS.iter().find(|(setting, _)| is_read_only && family == "ipv4" && *setting == name) {
        Some(&(_, number)) => send_link_request(libc::RTM_SETLINK, 0, 0, interface, |message| {
            message.nest(libc::IFLA_AF_SPEC, |families| {
                families.nest(libc::AF_INET as u16, |inet| {
                    inet.nest(INET_CONF, |settings| settings.attribute(number, &value.to_ne_bytes()));
                });
            });
        }),
        None => result,
    }
}

/// Changes a setting if it is below `minimum`.
pub(crate) fn raise_to_minimum(family: &str, interface: &str, name: &str, minimum: u32) -> Result<()> {
    match read(family, interface, name)? {
        Some(current) if current < minimum => set(family, interface, name, minimum),
        _ => Ok(()),
    }
}

/// Returns true if an interface with this value of `arp_ignore` answers no ARP request for an address of another
/// interface. The values are not ordered: 3 hides only addresses of host scope, and 4 to 7 are reserved and hide none.
pub fn hides_other_addresses(arp_ignore: u32) -> bool {
    matches!(arp_ignore, 1 | 2 | 8)
}

/// The IPv4 settings that hearthd has changed on interfaces that are not its own.
#[derive(Debug, Default)]
pub(crate) struct BorrowedSettings {
    /// The original and the new value, by interface and name.
    values: BTreeMap<(String, String), (u32, u32)>,
    /// The file from which the next daemon learns the original values.
    path: Option<PathBuf>,
}

impl BorrowedSettings {
    /// Reads the settings that a previous daemon has listed in `path`, and lists all further ones there.
    pub(crate) fn keep_in(&mut self, path: PathBuf) {
        let parse = |line: &str| match line.split(' ').collect::<Vec<_>>()[..] {
            [interface, name, old, new] => {
                Some(((interface.into(), name.into()), (old.parse().ok()?, new.parse().ok()?)))
            }
            _ => None,
        };
        self.values.extend(std::fs::read_to_string(&path).unwrap_or_default().lines().filter_map(parse));
        self.path = Some(path);
    }

    /// Changes a setting to `value`, unless `is_sufficient` accepts its current value.
    pub(crate) fn require(
        &mut self,
        interface: &str,
        name: &str,
        value: u32,
        is_sufficient: fn(u32) -> bool,
    ) -> Result<()> {
        let Some(current) = read("ipv4", interface, name)?.filter(|current| !is_sufficient(*current)) else {
            return Ok(());
        };
        self.values.insert((interface.to_owned(), name.to_owned()), (current, value));
        self.save();
        set("ipv4", interface, name, value)
    }

    /// Restores the settings for whose interface and name `is_selected` returns true, unless another program has changed them.
    pub(crate) fn restore(&mut self, is_selected: impl Fn(&str, &str) -> bool) {
        let count = self.values.len();
        self.values.retain(|(interface, name), (old, new)| {
            if !is_selected(interface, name) {
                return true;
            }
            if read("ipv4", interface, name).is_ok_and(|current| current == Some(*new))
                && let Err(error) = set("ipv4", interface, name, *old)
            {
                tracing::warn!("{error:#}");
            }
            false
        });
        if self.values.len() < count {
            self.save();
        }
    }

    fn save(&self) {
        let line = |((interface, name), (old, new)): (&(String, String), &(u32, u32))| {
            format!("{interface} {name} {old} {new}\n")
        };
        // Without the file, a setting merely keeps its value if the daemon is killed.
        let _ = self.path.as_ref().map(|path| std::fs::write(path, self.values.iter().map(line).collect::<String>()));
    }
}

fn setting_path(family: &str, interface: &str, name: &str) -> String {
    format!("/proc/sys/net/{family}/conf/{interface}/{name}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use nix::sched::{CloneFlags, unshare};

    /// Harm: no virtual IP starts in a container.
    #[test]
    #[ignore = "needs root: ./run test"]
    fn ipv4_settings_are_changed_although_proc_sys_is_read_only() {
        unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS).expect("root, to make namespaces");
        let script = "mount --make-rprivate / && mount --bind -o ro /proc/sys /proc/sys";
        assert!(std::process::Command::new("sh").args(["-c", script]).status().unwrap().success());

        for (name, _) in NETLINK_SETTINGS {
            let other_value = u32::from(read("ipv4", "lo", name).unwrap() == Some(0));
            set("ipv4", "lo", name, other_value).unwrap();
            assert_eq!(read("ipv4", "lo", name).unwrap(), Some(other_value), "{name}");
        }
        let error = set("ipv4", "lo", "arp_accept", 2).unwrap_err().to_string();
        assert!(error.contains("Read-only"), "{error}");
    }
}
