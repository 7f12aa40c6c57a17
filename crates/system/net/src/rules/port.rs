//! A guard for a listening TCP port. The kernel completes handshakes for a frozen process, so a load balancer's TCP probe
//! would go on selecting a node that has lost its group.
//!
//! ```text
//! table inet hearth-probe-PORT {              # flags owner: it ends with the process that made it
//!   set alive { type mark; flags dynamic,timeout }
//!   chain incoming { type filter hook input priority -10;
//!                    iif lo udp dport PORT meta mark MARK update @alive { 1 timeout LIFETIME } drop
//!                    tcp dport PORT 1 != @alive drop }
//! }
//! ```

use super::rule::TRANSPORT_HEADER;
use super::{ALIVE_SET, FLAG_KEY, INCOMING, INET, MARK_KEY, NftBatch, owned, with_supported_sets};
use crate::netlink::Netlink;
use nix::sys::socket::{SockProtocol, setsockopt, sockopt};
use std::io;
use std::net::{Ipv4Addr, UdpSocket};
use std::time::Duration;

pub(super) const PORT_TABLE_PREFIX: &str = "hearth-probe-";
/// Only a process with `CAP_NET_ADMIN` or `CAP_NET_RAW` can mark a packet, so no other one can keep the port open.
const PORT_RENEWAL_MARK: u32 = 0x4b00_0000;

/// Drops the packets for a TCP port unless [`PortGuard::renew`] was called within a lifetime. Dropping it removes its rules.
pub struct PortGuard {
    owner: Netlink,
    table: String,
    renewal_socket: UdpSocket,
}

impl PortGuard {
    /// Installs the rules. The port is closed until the first renewal.
    ///
    /// # Errors
    /// The kernel refuses them.
    pub fn new(port: u16, lifetime: Duration) -> io::Result<PortGuard> {
        let renewal_socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
        renewal_socket.connect((Ipv4Addr::LOCALHOST, port))?;
        renewal_socket.set_nonblocking(true)?;
        setsockopt(&renewal_socket, sockopt::Mark, &PORT_RENEWAL_MARK)?;

        let owner = Netlink::open(SockProtocol::NetlinkNetFilter, 0)?;
        let table = format!("{PORT_TABLE_PREFIX}{port}");
        with_supported_sets(|| {
            owned::create_owned_table(&owner, INET, &table, |batch| PortGuard::add_rules(batch, port, lifetime))
        })
        .map_err(io::Error::other)?;
        Ok(PortGuard { owner, table, renewal_socket })
    }

    fn add_rules(batch: &mut NftBatch, port: u16, lifetime: Duration) {
        batch.create_set(ALIVE_SET, MARK_KEY, true);
        batch.add_protocol_chain(INCOMING.chain, libc::NF_INET_LOCAL_IN, -10);
        for protocol in [libc::IPPROTO_UDP, libc::IPPROTO_TCP] {
            batch.add_rule(INCOMING.chain, "the port", |rule| {
                let rule = rule.match_meta(libc::NFT_META_L4PROTO as u32, &[protocol as u8]);
                let rule = rule.load_payload(TRANSPORT_HEADER, 2, 2).equals(&port.to_be_bytes());
                if protocol == libc::IPPROTO_TCP {
                    rule.load_constant(FLAG_KEY).lookup(ALIVE_SET, true).drop();
                } else {
                    let rule = rule.match_meta(libc::NFT_META_IIF as u32, &1_u32.to_ne_bytes());
                    let rule = rule.match_meta(libc::NFT_META_MARK as u32, &PORT_RENEWAL_MARK.to_ne_bytes());
                    rule.load_constant(FLAG_KEY).update_element(ALIVE_SET, lifetime).drop();
                }
            });
        }
    }

    /// Keeps the port open for another lifetime.
    ///
    /// # Errors
    /// A firewall on this node has refused the packet.
    pub fn renew(&self) -> io::Result<()> {
        self.renewal_socket.send(&[]).map(drop)
    }
}

impl Drop for PortGuard {
    fn drop(&mut self) {
        if let Err(error) = owned::remove_owned_table(&self.owner, INET, &self.table) {
            tracing::warn!("a probe port may stay blocked, because the nftables table {} remains: {error}", self.table);
        }
    }
}
