//! Decides between a built-in resource and a site's own script of the same name.

use crate::Environment;
use alloc::format;
use hearth_types::VirtualMac;

/// The resources that manage virtual servers. Two of them have the names of Heartbeat's scripts.
const BALANCER_AGENTS: &[&str] = &["ldirectord", "LVSSyncDaemonSwap", "balance"];

/// The e-mail address of ldirectord's author, which identifies the stock ldirectord program and its init script. The
/// built-in resource replaces those on purpose, so a package that is still installed does not count as a site's own
/// script.
const STOCK_LDIRECTORD_MARKER: &str = "horms@verge.net.au";

/// A line of the `VirtualMAC` script that release 0.2.0 shipped, and that sites may have copied to resource.d.
const SHIPPED_VIRTUAL_MAC_MARKER: &str = "# Creates the interface NAME with its own MAC address on PARENT.";

/// Returns true if a site's own script runs instead of the native `VirtualMAC`.
pub fn has_virtual_mac_script(environment: &dyn Environment) -> bool {
    let is_shipped =
        |path: &str| environment.read_file(path).is_ok_and(|text| text.contains(SHIPPED_VIRTUAL_MAC_MARKER));
    environment.script(VirtualMac::AGENT).is_some_and(|(_, path)| !is_shipped(&path))
}

/// Returns true if the daemon implements a resource of that name, so that no script needs to be installed.
pub fn is_built_in(agent: &str) -> bool {
    BALANCER_AGENTS.contains(&agent)
}

/// Returns true if a site's own script in resource.d or init.d runs instead of the built-in resource `agent`.
///
/// `argument` is the resource's first argument and `directory` the configuration directory: `balance::NAME` stays built
/// in where `NAME.balance` exists.
pub fn is_site_script(agent: &str, argument: Option<&str>, directory: &str, environment: &dyn Environment) -> bool {
    let Some((_, path)) = is_built_in(agent).then(|| environment.script(agent)).flatten() else { return false };
    // The lookup falls back to an OCF agent or a systemd unit of that name.
    if path.ends_with(".service") || path.ends_with(&format!("/resource.d/heartbeat/{agent}")) {
        return false;
    }

    if agent == "balance" {
        let name = argument.unwrap_or_default();
        let paths = match name.starts_with('/') {
            true => alloc::vec![format!("{name}.balance")],
            false => alloc::vec![format!("{directory}/{name}.balance"), format!("{directory}/conf/{name}.balance")],
        };
        return !paths.iter().any(|path| environment.read_file(path).is_ok());
    }
    !environment.read_file(&path).is_ok_and(|text| text.contains(STOCK_LDIRECTORD_MARKER))
}
