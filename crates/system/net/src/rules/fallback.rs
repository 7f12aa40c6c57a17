//! The address gate for kernels before Linux 6.16 (R-LEASE-8). These refuse a netdev chain for an interface that is missing, so
//! a saved rule set with the netdev table would not load at boot. Before Linux 5.16 they also lack the egress hook.
//!
//! The sets and rules are those of the netdev table, attached to the hooks of IP and ARP. Tables cannot share a set, so each of
//! the two has its own sets and receives its own ticks.
//!
//! ```text
//! table inet hearth-gate {
//!   chain incoming { type filter hook prerouting priority -1000; iif lo return; RULES FOR IP }
//!   chain outgoing { type filter hook postrouting priority 1000; oif lo return; RULES FOR IP }
//!   chain tick { type filter hook output priority -1000; oif != lo return; RULES FOR TICKS }
//! }
//! table arp hearth-gate {
//!   chain incoming { type filter hook input priority -1000; iif lo return; RULES FOR ARP }
//!   chain outgoing { type filter hook output priority 1000; oif lo return; RULES FOR ARP }
//!   chain tick { type filter hook input priority -1000; iif != lo return; RULES FOR TICKS }
//! }
//! ```
//!
//! Frames from packet sockets pass none of these hooks, so their sender must call [`is_address_closed`] first.
//! Packets that are waiting for ARP or neighbour discovery when the gate closes can still leave the node.

use super::{
    ALIVE_SET, ARMED_SET, ARP, ELEMENT, FLAG_KEY, GET_ELEMENT, GateRules, HEARTH_MARK, INCOMING, INET, MARK_PREFIX,
    NftBatch, OUTGOING, SET_NAME, TABLE_NAME, TableFamily, V4, set_element_for,
};
use crate::ScopedIp;
use crate::netlink::{ACK, MessageBuilder, Netlink, REQUEST};
use crate::packet::LOOPBACK_INDEX;
use std::io;

/// The name of both tables. An operator may well have a table `inet hearth` that opens the heartbeat port.
pub const TABLE: &str = "hearth-gate";
const ARP_IN: i32 = 0;
const ARP_OUT: i32 = 1;
const IIF: u32 = libc::NFT_META_IIF as u32;
const OIF: u32 = libc::NFT_META_OIF as u32;

impl NftBatch {
    /// Adds the chains and rules of the selected table, `inet` or `arp`.
    pub(super) fn add_fallback_chains(&mut self, gate: &GateRules) {
        let (incoming, outgoing, ticks, tick_interface) = match self.family {
            ARP => (ARP_IN, ARP_OUT, ARP_IN, IIF),
            _ => (libc::NF_INET_PRE_ROUTING, libc::NF_INET_POST_ROUTING, libc::NF_INET_LOCAL_OUT, OIF),
        };

        for (direction, hook, priority, interface) in
            [(INCOMING, incoming, -1000, IIF), (OUTGOING, outgoing, 1000, OIF)]
        {
            let name = direction.chain;
            self.add_protocol_chain(name, hook, priority);
            gate.virtual_macs.iter().for_each(|interface| self.add_virtual_mac_drop_rules(name, direction, interface));
            if self.family == INET {
                self.skip_other_addresses(name, &gate.addresses, direction.address_offset(V4));
            }
            self.add_rule(name, "loopback", |rule| {
                rule.match_meta(interface, &LOOPBACK_INDEX.to_ne_bytes()).verdict(libc::NFT_RETURN, None);
            });
        }
        self.add_drop_rules();

        self.add_protocol_chain("tick", ticks, -1000);
        self.add_rule("tick", "other interfaces", |rule| {
            rule.load_meta(tick_interface).is_not(&LOOPBACK_INDEX.to_ne_bytes()).verdict(libc::NFT_RETURN, None);
        });
        self.add_rule("tick", "other marks", |rule| {
            let rule = rule.load_meta(libc::NFT_META_MARK as u32);
            rule.masked_differs(&MARK_PREFIX.to_ne_bytes(), &HEARTH_MARK.to_ne_bytes()).verdict(libc::NFT_RETURN, None);
        });
        self.add_renewal_rules(gate.lease);
    }
}

/// Returns true if a gate table has armed the renewal with this number.
pub fn is_armed(socket: &Netlink, table: (TableFamily, &str), number: u32) -> io::Result<bool> {
    set_contains(socket, table, ARMED_SET, &number.to_ne_bytes())
}

/// Returns true if the gate is dropping the traffic of `ip` now. Without the tables, the result is false.
pub fn is_address_closed(socket: &Netlink, ip: ScopedIp) -> io::Result<bool> {
    let (sets, key) = set_element_for(ip);
    let has = |set: &str, key: &[u8]| set_contains(socket, (INET, TABLE), set, key);
    Ok(has(sets.leased, &key)? && !(has(sets.open, &key)? && has(ALIVE_SET, &FLAG_KEY.to_ne_bytes())?))
}

/// Returns true if the latest renewal of a gate table has not expired.
pub fn is_gate_table_open(socket: &Netlink, table: (TableFamily, &str)) -> io::Result<bool> {
    set_contains(socket, table, ALIVE_SET, &FLAG_KEY.to_ne_bytes())
}

/// Looks up one element. An element that has expired counts as missing.
fn set_contains(socket: &Netlink, (family, table): (TableFamily, &str), set: &str, key: &[u8]) -> io::Result<bool> {
    let (sequence, mut request) = (socket.next_sequence(), MessageBuilder::default());
    request.message(GET_ELEMENT, REQUEST | ACK, sequence, &family, |message| {
        message.text(TABLE_NAME, table);
        message.text(SET_NAME, set);
        message.nest(3, |list| list.nest(ELEMENT, |element| element.nest(1, |value| value.attribute(1, key))));
    });
    match socket.commit(request.bytes(), sequence, sequence) {
        Ok(()) => Ok(true),
        // A kernel without nf_tables responds with EINVAL.
        Err(refusal) if matches!(refusal.error.raw_os_error(), Some(libc::ENOENT | libc::EINVAL)) => Ok(false),
        Err(refusal) => Err(refusal.error),
    }
}
