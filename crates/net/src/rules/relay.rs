//! The table that separates the traffic that is still handled locally from the requests for an address's next owner
//! (R-TAKE-12).
//!
//! ```text
//! table netdev hearth-relay {                                # flags owner
//!   set given4 { type ipv4_addr; timeout 2s }                # addresses that are being released
//!   chain in-eth0 { type filter hook ingress device eth0 priority -1001;
//!     ip daddr @given4 tcp flags & (syn|rst|ack) != syn fib daddr type local accept
//!     ip daddr @given4 meta pkttype host meta pkttype set other }
//! }
//! ```
//!
//! The kernel drops a packet for "another host" before any other processing, but still delivers it to packet sockets. A
//! single rule therefore decides whether a packet goes to a local service or to the relay's socket. Established
//! connections are served locally for as long as this node has the address.

use super::rule::{NETWORK, REGISTER, Rule, TRANSPORT, VALUE};
use super::{AddressFamilySets, Batch, CREATE, INGRESS, NEW_SET, SET_NAME, SetSelector, V4, V6, identifier};

pub const TABLE: &str = "hearth-relay";
/// The set of addresses that have been released and are being relayed.
pub const RELAYED_SET: SetSelector = |family| if family.length == V4.length { "given4" } else { "given6" };
/// The time after which an address expires from the sets, in case the relay does not remove it.
const TIMEOUT_MS: u64 = 2000;
/// A priority that runs the chain before the address gate.
const PRIORITY: i32 = -1001;
/// `PACKET_HOST` and `PACKET_OTHERHOST` of linux/if_packet.h.
const HOST: u8 = 0;
pub const OTHER_HOST: u8 = 3;

impl Batch {
    /// Adds the sets of the table.
    pub fn relay_sets(&mut self) {
        for (id, family) in (1..).zip([V4, V6]) {
            let set = RELAYED_SET(&family);
            self.add(NEW_SET, CREATE, format!("its set {set}"), |message| {
                const TIMEOUT: u32 = 0x10;
                message.text(SET_NAME, set);
                message.number(3, TIMEOUT);
                message.number(4, family.key.0);
                message.number(5, family.key.1);
                message.number(10, id);
                message.attribute(11, &TIMEOUT_MS.to_be_bytes());
            });
        }
    }

    /// Adds the chain and rules for one interface.
    pub fn relay_chain(&mut self, interface: &str) {
        let name = format!("in-{}", identifier(interface));
        self.chain(&name, Some((INGRESS, PRIORITY, interface)));
        for family in [V4, V6] {
            self.rule(&name, "established connections", |rule| {
                rule.to_relayed_address(family).established_tcp().is_local_address(true).verdict(libc::NF_ACCEPT, None);
            });
            self.rule(&name, "requests for the next owner", |rule| {
                rule.to_relayed_address(family).meta(libc::NFT_META_PKTTYPE as u32, &[HOST]).set_other_host();
            });
        }
    }
}

impl Rule {
    fn to_relayed_address(&mut self, family: AddressFamilySets) -> &mut Rule {
        let rule = self.protocol(family.protocol).load(NETWORK, family.destination_offset, family.length);
        rule.lookup(RELAYED_SET(&family), false)
    }

    /// Matches TCP segments other than the first one of a connection.
    fn established_tcp(&mut self) -> &mut Rule {
        const FLAGS_OFFSET: u32 = 13;
        const SYN: u8 = 0x02;
        const SYN_RST_ACK: u8 = 0x16;
        self.meta(libc::NFT_META_L4PROTO as u32, &[libc::IPPROTO_TCP as u8]).load(TRANSPORT, FLAGS_OFFSET, 1);
        self.differs(&[SYN_RST_ACK], &[SYN])
    }

    fn set_other_host(&mut self) -> &mut Rule {
        self.expression("immediate", |data| {
            data.number(1, REGISTER);
            data.nest(2, |inner| inner.attribute(VALUE, &[OTHER_HOST]));
        });
        self.expression("meta", |data| {
            data.number(2, libc::NFT_META_PKTTYPE as u32);
            data.number(3, REGISTER);
        })
    }
}
