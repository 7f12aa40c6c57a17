//! Reads the tables of the address gate back from the kernel.

use super::mode::{ALL_GATE_TABLES, TableId};
use crate::netlink::{AttributeIter, Netlink, NetlinkMessage, parse_string_attribute};
use crate::rules::{self, TableFamily};
use std::io;

/// The length of the `nfgenmsg` that precedes the attributes. It includes a counter of all changes to all tables.
const NFGENMSG_LEN: usize = size_of::<TableFamily>();

/// Returns the tables of any mode that exist, each with true if it is active. Copies from a saved rule set are dormant.
pub(super) fn existing_tables(socket: &Netlink) -> io::Result<Vec<(TableId, bool)>> {
    let found = rules::saved::list_tables(socket)?;
    let find = |table: TableId| {
        Some((table, !found.iter().find(|listed| (listed.family, listed.name.as_str()) == table)?.is_dormant))
    };
    Ok(ALL_GATE_TABLES.into_iter().filter_map(find).collect())
}

/// Returns the names of a table's chains in an order in which they can be deleted: base chains before those they jump to.
pub(super) fn chains_in_deletion_order(socket: &Netlink, table: TableId) -> io::Result<Vec<String>> {
    let mut chains = list_objects(socket, table, rules::GET_CHAIN, None)?;
    chains.sort_by_key(|chain| !AttributeIter(chain).any(|(kind, _)| kind == rules::CHAIN_HOOK));
    let names = chains.iter().filter_map(|chain| AttributeIter(chain).find(|(kind, _)| *kind == rules::CHAIN_NAME));
    Ok(names.map(|(_, name)| parse_string_attribute(name)).collect())
}

/// Returns the contents of the gate's tables, except for the sets that change with each renewal.
pub(super) fn static_contents(socket: &Netlink, tables: &[TableId]) -> io::Result<Vec<Vec<u8>>> {
    let mut objects = Vec::new();
    for &table in tables {
        for kind in [rules::GET_TABLE, rules::GET_CHAIN, rules::GET_RULE] {
            objects.extend(list_objects(socket, table, kind, None)?);
        }
        for set in rules::ADDRESS_FAMILIES.map(|family| family.leased) {
            let mut elements = match list_objects(socket, table, rules::GET_ELEMENT, Some(set)) {
                Err(error) if error.raw_os_error() == Some(libc::ENOENT) => Vec::new(),
                result => result?,
            };
            elements.sort();
            objects.extend(elements);
        }
    }
    Ok(objects)
}

/// Returns the attributes that identify a table and its owner. The result is empty if the table does not exist.
pub(super) fn table_attributes(socket: &Netlink, table: TableId) -> io::Result<Vec<Vec<u8>>> {
    /// `NFTA_TABLE_USE`, which counts the table's chains and sets.
    const OBJECT_COUNT: u16 = 3;
    let tables = list_objects(socket, table, rules::GET_TABLE, None)?;
    let attributes = tables.iter().flat_map(|table| AttributeIter(table)).filter(|(kind, _)| *kind != OBJECT_COUNT);
    Ok(attributes.map(|(_, value)| value.to_vec()).collect())
}

/// Returns true if a list entry or an event is about the table.
pub(super) fn concerns_table(message: &NetlinkMessage, (family, name): TableId) -> bool {
    message.body.first() == family.first()
        && message
            .attributes(NFGENMSG_LEN)
            .any(|(kind, value)| kind == rules::TABLE_NAME && parse_string_attribute(value) == name)
}

/// Returns the attributes of each object of one kind in the table.
fn list_objects(socket: &Netlink, table: TableId, kind: u16, set: Option<&str>) -> io::Result<Vec<Vec<u8>>> {
    let (family, name) = table;
    let messages = socket.dump(kind, &family, |request| {
        request.text(rules::TABLE_NAME, name);
        if let Some(set) = set {
            request.text(rules::SET_NAME, set);
        }
    })?;
    Ok(messages
        .iter()
        .filter(|message| concerns_table(message, table))
        .map(|message| message.body[NFGENMSG_LEN..].to_vec())
        .collect())
}
