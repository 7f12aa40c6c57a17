//! The kernel's settings for one interface, `net.FAMILY.conf.INTERFACE.NAME`.

use anyhow::{Result, bail};
use std::io::ErrorKind;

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
    match std::fs::write(setting_path(family, interface, name), value.to_string()) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            bail!("net.{family}.conf.{interface}.{name} cannot be set to {value} ({error})")
        }
        _ => Ok(()),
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
