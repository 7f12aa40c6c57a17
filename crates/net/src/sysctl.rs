//! The kernel's settings for one interface, `net.FAMILY.conf.INTERFACE.NAME`.

use anyhow::{Result, bail};
use std::io::ErrorKind;

/// Returns a setting, or `None` if the kernel lacks the setting, the protocol or the interface.
pub(crate) fn read(family: &str, interface: &str, name: &str) -> Result<Option<u32>> {
    match std::fs::read_to_string(path(family, interface, name)) {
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
    match std::fs::write(path(family, interface, name), value.to_string()) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            bail!("net.{family}.conf.{interface}.{name} cannot be set to {value} ({error})")
        }
        _ => Ok(()),
    }
}

/// Changes a setting if it is below `minimum`.
pub(crate) fn raise(family: &str, interface: &str, name: &str, minimum: u32) -> Result<()> {
    match read(family, interface, name)? {
        Some(current) if current < minimum => set(family, interface, name, minimum),
        _ => Ok(()),
    }
}

fn path(family: &str, interface: &str, name: &str) -> String {
    format!("/proc/sys/net/{family}/conf/{interface}/{name}")
}
