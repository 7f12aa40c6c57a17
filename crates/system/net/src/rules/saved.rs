//! Keeps Hearth's tables harmless in a rule set that an operator saves with `nft list ruleset` and loads again.
//!
//! `nft -f` loads a file completely or not at all, so one table that it refuses leaves the node without a firewall. Every rule
//! must therefore be one that nft can print and parse, and every name must be an identifier.

use super::transaction::commit_batch;
use super::{ARP, INET, NETDEV, NftBatch, SAVED_GATE_TABLE, TableFamily, fallback, owned};
use crate::link::NetworkSnapshot;
use crate::marker::looks_like_virtual_ip;
use crate::netlink::{Netlink, parse_string_attribute};
use nix::sys::socket::SockProtocol;
use std::io;

/// The start of the names of the load balancer's tables.
pub const FULLNAT_PREFIX: &str = "hearth-fullnat-";
/// The table flag that disables all chains.
const DORMANT: u32 = 0x1;
/// The comment of the fallback gate's tables, which disables any saved copy of them.
///
/// nft prints the comment between quotes without escaping it, so the listing contains the statement `flags dormant`. A
/// copy that is loaded from the listing therefore filters nothing. An active copy would never be renewed, and would
/// block the virtual IPs even after Hearth has been removed from the node.
pub const FALLBACK_GATE_COMMENT: &str = "Active table of hearthd. A saved copy is disabled by:\"; flags dormant #";
/// The comment of the netdev gate, which also moves a saved copy into the table [`GATE_COPY_TABLE`].
///
/// The copy would otherwise keep the flag `persist` but lose `owner` when nft exits. The next listing would then declare one
/// table twice with different flags, which the kernel refuses.
pub const NETDEV_GATE_COMMENT: &str = "Active table of hearthd. A saved copy is renamed and disabled by:\"; }; \
    delete table netdev hearth; table netdev hearth-saved { flags dormant #";
/// The name of the netdev gate's dormant copy.
pub const GATE_COPY_TABLE: &str = "hearth-saved";

/// A table in the kernel.
pub struct ListedTable {
    pub family: TableFamily,
    pub name: String,
    pub is_dormant: bool,
}

/// Returns the tables of all families.
pub fn list_tables(socket: &Netlink) -> io::Result<Vec<ListedTable>> {
    const FLAGS: u16 = 2;
    let messages = socket.dump(super::GET_TABLE, &TableFamily::default(), |_| {})?;
    let tables = messages.iter().filter_map(|message| {
        let find = |wanted| message.attributes(size_of::<TableFamily>()).find(|(kind, _)| *kind == wanted);
        let flags = u32::from_be_bytes(find(FLAGS)?.1.try_into().ok()?);
        let family = [*message.body.first()?, 0, 0, 0];
        Some(ListedTable {
            family,
            name: parse_string_attribute(find(super::TABLE_NAME)?.1),
            is_dormant: flags & DORMANT != 0,
        })
    });
    Ok(tables.collect())
}

/// Removes the copies of Hearth's tables that the node loaded when it booted. Call this only if no daemon has run since then.
///
/// # Errors
/// The tables cannot be listed or removed. A kernel without nf_tables has none.
pub fn remove_saved_tables() -> io::Result<()> {
    let Ok(socket) = Netlink::open(SockProtocol::NetlinkNetFilter, 0) else { return Ok(()) };
    let tables = match list_tables(&socket) {
        Err(error) if matches!(error.raw_os_error(), Some(libc::EINVAL | libc::EOPNOTSUPP)) => return Ok(()),
        result => result?,
    };

    // The run directory may have been deleted after a crash. The gate is then still silencing that daemon's addresses.
    let has_virtual_ips = NetworkSnapshot::read()?.addresses.iter().any(looks_like_virtual_ip);
    for ListedTable { family, name, is_dormant } in tables {
        let is_saved = match (family, name.as_str()) {
            (NETDEV, SAVED_GATE_TABLE) | (INET | ARP, fallback::TABLE) => is_dormant || !has_virtual_ips,
            (NETDEV, GATE_COPY_TABLE | super::relay::TABLE | super::traffic_block::TABLE)
            | (INET, "hearth_portblock") => true,
            (INET, _) => {
                name.strip_prefix(super::port::PORT_TABLE_PREFIX).is_some_and(|port| port.parse::<u16>().is_ok())
            }
            _ => name.starts_with(FULLNAT_PREFIX),
        };
        if is_saved {
            let mut batch = NftBatch::new(&name, socket.next_sequence());
            batch.select_table(family, &name);
            batch.delete_table();
            owned::ignore_missing(commit_batch(&socket, batch)).map_err(io::Error::other)?;
        }
    }
    Ok(())
}
