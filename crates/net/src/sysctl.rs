//! The kernel's settings for one interface, `net.FAMILY.conf.INTERFACE.NAME`.

use crate::link_request::send_link_request;
use anyhow::{Result, bail};
use std::io::{self, ErrorKind};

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

/// Sets `arp_ignore` to 1, unless its value already hides the addresses of other interfaces.
pub(crate) fn enable_arp_ignore(interface: &str) -> Result<()> {
    match read("ipv4", interface, "arp_ignore")? {
        Some(current) if !hides_other_addresses(current) => set("ipv4", interface, "arp_ignore", 1),
        _ => Ok(()),
    }
}

/// Fails if the value of `arp_ignore` for all interfaces defeats that of `interface`. The kernel uses the higher one.
pub(crate) fn check_arp_ignore(interface: &str) -> Result<()> {
    match (read("ipv4", "all", "arp_ignore")?, read("ipv4", interface, "arp_ignore")?) {
        (Some(all), Some(own)) if all > own && !hides_other_addresses(all) => {
            bail!("net.ipv4.conf.all.arp_ignore is {all}, which overrides the value of {interface} (set it to 0 or 1)")
        }
        _ => Ok(()),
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
