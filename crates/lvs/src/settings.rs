//! Settings of the kernel without which a director loses connections.

use std::io;
use std::path::Path;

/// What a director needs, with the reason for whoever reads it.
pub const NEEDED: &[(&str, &str, &str)] = &[
    ("net/ipv4/vs/expire_nodest_conn", "1", "connections to a server that is gone end at once"),
    ("net/ipv4/vs/expire_quiescent_template", "1", "persistent clients leave a server that is out"),
    ("net/ipv4/vs/backup_only", "0", "a director that also listens for connections goes on forwarding"),
    ("net/ipv4/vs/sync_threshold", "2 10", "the other director knows a connection before its third packet"),
];

/// FULLNAT needs to know both sides of a connection, also on the machine that only hears of it.
pub const TRACKING: (&str, &str, &str) = ("net/ipv4/vs/conntrack", "1", "FULLNAT translates clients, too");
/// Whoever translates packets must also pass them on.
pub const FORWARD: (&str, &str, &str) = ("net/ipv4/ip_forward", "1", "NAT passes packets on");
/// The same for IPv6.
pub const FORWARD6: (&str, &str, &str) = ("net/ipv6/conf/all/forwarding", "1", "NAT passes packets on");

/// Sets it unless it is so; whether it was changed.
///
/// # Errors
/// There is no such setting, or it may not be written; with its name.
pub fn set(name: &str, wanted: &str) -> io::Result<bool> {
    let path = Path::new("/proc/sys").join(name);
    let named = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
    let now = std::fs::read_to_string(&path).map_err(named)?;
    if now.split_whitespace().eq(wanted.split_whitespace()) {
        return Ok(false);
    }
    std::fs::write(&path, wanted).map_err(named)?;
    Ok(true)
}
