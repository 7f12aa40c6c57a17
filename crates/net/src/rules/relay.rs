//! The table that parts what is answered here from what the next owner of an address gets (R-TAKE-12).
//!
//! ```text
//! table netdev hearth-relay {                                # flags owner
//!   set given4 { type ipv4_addr; timeout 2s }                # addresses that are given up, or were just now
//!   chain in-eth0 { type filter hook ingress device eth0 priority -1001;
//!     ip daddr @given4 tcp flags & (syn|rst|ack) != syn fib daddr type local accept
//!     ip daddr @given4 meta pkttype host meta pkttype set other }
//! }
//! ```
//!
//! The kernel drops a packet for "another host" before it looks at anything else in it, but shows it to packet sockets. So one
//! rule decides for each: a program here gets it, or the socket that listens for such packets. Connections that stand come to
//! their end here while the address is here.

use super::rule::{NETWORK, REGISTER, Rule, TRANSPORT, VALUE};
use super::saved::identifier;
use super::{Batch, CREATE, Family, INGRESS, InFamily, NEW_SET, SET_NAME, V4, V6};

pub const TABLE: &str = "hearth-relay";
/// Addresses that were given up.
pub const GIVEN: InFamily = |family| if family.length == V4.length { "given4" } else { "given6" };
/// They leave the sets by themselves, should nobody take them out.
const TIMEOUT_MS: u64 = 2000;
/// Before the gate.
const PRIORITY: i32 = -1001;
/// `PACKET_HOST` and `PACKET_OTHERHOST` of linux/if_packet.h.
const HOST: u8 = 0;
pub const OTHER_HOST: u8 = 3;

impl Batch {
    /// Adds the sets of the table.
    pub fn relay(&mut self) {
        for (id, family) in (1..).zip([V4, V6]) {
            let set = GIVEN(&family);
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

    /// Its rules for one interface.
    pub fn relay_on(&mut self, interface: &str) {
        let name = format!("in-{}", identifier(interface));
        self.chain(&name, Some((INGRESS, PRIORITY, interface)));
        for family in [V4, V6] {
            self.rule(&name, "established connections", |rule| {
                rule.at_given(family).goes_on().local(true).verdict(libc::NF_ACCEPT, None);
            });
            self.rule(&name, "requests for the next owner", |rule| {
                rule.at_given(family).meta(libc::NFT_META_PKTTYPE as u32, &[HOST]).for_another_host();
            });
        }
    }
}

impl Rule {
    fn at_given(&mut self, family: Family) -> &mut Rule {
        let rule = self.protocol(family.protocol).load(NETWORK, family.destination, family.length);
        rule.lookup(GIVEN(&family), false)
    }

    /// TCP, and not the first packet of a connection.
    fn goes_on(&mut self) -> &mut Rule {
        const FLAGS_AT: u32 = 13;
        const SYN: u8 = 0x02;
        const SYN_RST_ACK: u8 = 0x16;
        self.meta(libc::NFT_META_L4PROTO as u32, &[libc::IPPROTO_TCP as u8]).load(TRANSPORT, FLAGS_AT, 1);
        self.differs(&[SYN_RST_ACK], &[SYN])
    }

    fn for_another_host(&mut self) -> &mut Rule {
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
