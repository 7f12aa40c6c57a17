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

use super::rule::{NETWORK_HEADER, REGISTER, RuleBuilder, TRANSPORT_HEADER, VALUE};
use super::{AddressFamilySets, CREATE, INGRESS, NEW_SET, NftBatch, SET_NAME, SetSelector, V4, V6, encode_identifier};

pub const TABLE: &str = "hearth-relay";
/// The set of addresses that have been released and are being relayed.
pub const RELAYED_SET: SetSelector = |family| if family.length == V4.length { "given4" } else { "given6" };
/// The time after which an address expires from the sets, in case the relay does not remove it.
const ELEMENT_TIMEOUT_MS: u64 = 2000;
/// A priority that runs the chain before the address gate.
const RELAY_CHAIN_PRIORITY: i32 = -1001;
/// `PACKET_HOST` and `PACKET_OTHERHOST` of linux/if_packet.h.
const HOST: u8 = 0;
pub const OTHER_HOST: u8 = 3;

impl NftBatch {
    /// Adds the sets of the table.
    pub fn add_relay_sets(&mut self) {
        for (id, family) in (1..).zip([V4, V6]) {
            let set = RELAYED_SET(&family);
            self.add_message(NEW_SET, CREATE, format!("its set {set}"), |message| {
                const TIMEOUT: u32 = 0x10;
                message.text(SET_NAME, set);
                message.number(3, TIMEOUT);
                message.number(4, family.key.0);
                message.number(5, family.key.1);
                message.number(10, id);
                message.attribute(11, &ELEMENT_TIMEOUT_MS.to_be_bytes());
            });
        }
    }

    /// Adds the chain and rules for one interface.
    pub fn add_relay_chain(&mut self, interface: &str) {
        let name = format!("in-{}", encode_identifier(interface));
        self.add_chain(&name, Some((INGRESS, RELAY_CHAIN_PRIORITY, interface)));
        for family in [V4, V6] {
            self.add_rule(&name, "established connections", |rule| {
                rule.match_relayed_address(family)
                    .established_tcp()
                    .is_local_address(true)
                    .verdict(libc::NF_ACCEPT, None);
            });
            self.add_rule(&name, "requests for the next owner", |rule| {
                rule.match_relayed_address(family).match_meta(libc::NFT_META_PKTTYPE as u32, &[HOST]).set_other_host();
            });
        }
    }
}

impl RuleBuilder {
    fn match_relayed_address(&mut self, family: AddressFamilySets) -> &mut RuleBuilder {
        let rule =
            self.match_protocol(family.protocol).load_payload(NETWORK_HEADER, family.destination_offset, family.length);
        rule.lookup(RELAYED_SET(&family), false)
    }

    /// Matches TCP segments other than the first one of a connection.
    fn established_tcp(&mut self) -> &mut RuleBuilder {
        const FLAGS_OFFSET: u32 = 13;
        const SYN: u8 = 0x02;
        const SYN_RST_ACK: u8 = 0x16;
        self.match_meta(libc::NFT_META_L4PROTO as u32, &[libc::IPPROTO_TCP as u8]).load_payload(
            TRANSPORT_HEADER,
            FLAGS_OFFSET,
            1,
        );
        self.masked_differs(&[SYN_RST_ACK], &[SYN])
    }

    fn set_other_host(&mut self) -> &mut RuleBuilder {
        self.add_expression("immediate", |data| {
            data.number(1, REGISTER);
            data.nest(2, |inner| inner.attribute(VALUE, &[OTHER_HOST]));
        });
        self.add_expression("meta", |data| {
            data.number(2, libc::NFT_META_PKTTYPE as u32);
            data.number(3, REGISTER);
        })
    }
}
