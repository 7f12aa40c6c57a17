//! Builds a rule as a sequence of nf_tables expressions, which pass values to each other in one register.

use super::{
    ALIVE_SET, ARP, AddressFamilySets, BYPASS_SET, Direction, DropReason, ELEMENT, FLAG_KEY, INET, TableFamily, V4,
};
use crate::netlink::MessageBuilder;
use std::time::Duration;

pub(super) const NETWORK_HEADER: u32 = 1;
pub(super) const TRANSPORT_HEADER: u32 = 2;
pub(super) const VALUE: u16 = 1;
pub(super) const REGISTER: u32 = 1;

/// The expressions of a rule, and the family of its table.
pub(super) struct RuleBuilder(pub(super) MessageBuilder, pub(super) TableFamily);

impl RuleBuilder {
    pub(super) fn add_expression(&mut self, name: &str, body: impl FnOnce(&mut MessageBuilder)) -> &mut RuleBuilder {
        self.0.nest(ELEMENT, |expression| {
            expression.text(1, name);
            expression.nest(2, body);
        });
        self
    }

    pub(super) fn load_meta(&mut self, key: u32) -> &mut RuleBuilder {
        self.add_expression("meta", |data| {
            data.number(1, REGISTER);
            data.number(2, key);
        })
    }

    pub(super) fn match_meta(&mut self, key: u32, value: &[u8]) -> &mut RuleBuilder {
        self.load_meta(key).equals(value)
    }

    pub(super) fn equals(&mut self, value: &[u8]) -> &mut RuleBuilder {
        self.compare(libc::NFT_CMP_EQ, value)
    }

    pub(super) fn is_not(&mut self, value: &[u8]) -> &mut RuleBuilder {
        self.compare(libc::NFT_CMP_NEQ, value)
    }

    fn compare(&mut self, operator: i32, value: &[u8]) -> &mut RuleBuilder {
        self.add_expression("cmp", |data| {
            data.number(1, REGISTER);
            data.number(2, operator as u32);
            data.nest(3, |inner| inner.attribute(VALUE, value));
        })
    }

    /// Matches if the register, masked with `mask`, differs from `value`.
    pub(super) fn masked_differs(&mut self, mask: &[u8], value: &[u8]) -> &mut RuleBuilder {
        self.bitwise(mask, &vec![0; mask.len()]).is_not(value)
    }

    /// Replaces the register with `register & mask ^ xor`.
    pub(super) fn bitwise(&mut self, mask: &[u8], xor: &[u8]) -> &mut RuleBuilder {
        self.add_expression("bitwise", |data| {
            data.number(1, REGISTER);
            data.number(2, REGISTER);
            data.number(3, mask.len() as u32);
            data.nest(4, |inner| inner.attribute(VALUE, mask));
            data.nest(5, |inner| inner.attribute(VALUE, xor));
        })
    }

    /// Matches a network protocol in the form from which nft infers the types of the header fields.
    pub(super) fn match_protocol(&mut self, ethertype: u16) -> &mut RuleBuilder {
        match self.1 {
            ARP => self,
            INET => {
                let protocol = if ethertype == V4.protocol { libc::NFPROTO_IPV4 } else { libc::NFPROTO_IPV6 };
                self.match_meta(libc::NFT_META_NFPROTO as u32, &[protocol as u8])
            }
            _ => self.match_meta(libc::NFT_META_PROTOCOL as u32, &ethertype.to_be_bytes()),
        }
    }

    /// Loads a number. It is computed from the packet's mark, because nft cannot parse a rule that looks up a literal.
    pub(super) fn load_constant(&mut self, number: u32) -> &mut RuleBuilder {
        self.load_meta(libc::NFT_META_MARK as u32).bitwise(&[0; 4], &number.to_ne_bytes())
    }

    pub(super) fn load_payload(&mut self, base: u32, offset: u32, length: u32) -> &mut RuleBuilder {
        self.load_into(REGISTER, base, offset, length)
    }

    fn load_into(&mut self, register: u32, base: u32, offset: u32, length: u32) -> &mut RuleBuilder {
        self.add_expression("payload", |data| {
            data.number(1, register);
            data.number(2, base);
            data.number(3, offset);
            data.number(4, length);
        })
    }

    pub(super) fn lookup(&mut self, set: &str, inverted: bool) -> &mut RuleBuilder {
        self.add_expression("lookup", |data| {
            data.text(1, set);
            data.number(2, REGISTER);
            if inverted {
                data.number(5, 1);
            }
        })
    }

    /// Matches if the address at `offset` is leased and closed.
    pub(super) fn leased_and_closed(
        &mut self,
        reason: DropReason,
        family: AddressFamilySets,
        direction: Direction,
        offset: u32,
    ) -> &mut RuleBuilder {
        self.load_key(family, direction, offset)
            .lookup(family.leased, false)
            .match_closed(reason, family, direction, offset)
    }

    /// Matches if the gate is closed for the packet's key in the sets of `family`.
    pub(super) fn match_closed(
        &mut self,
        reason: DropReason,
        family: AddressFamilySets,
        direction: Direction,
        offset: u32,
    ) -> &mut RuleBuilder {
        match reason {
            DropReason::AddressClosed => self.load_key(family, direction, offset).lookup(family.open, true),
            DropReason::LeaseExpired => self.load_constant(FLAG_KEY).lookup(ALIVE_SET, true),
        };
        self.load_constant(FLAG_KEY).lookup(BYPASS_SET, true)
    }

    /// Loads the interface name, the address at `offset`, or both, as the sets of `family` require.
    pub(super) fn load_key(
        &mut self,
        family: AddressFamilySets,
        direction: Direction,
        offset: u32,
    ) -> &mut RuleBuilder {
        if family.has_interface {
            self.load_meta(direction.interface_name);
        }
        if family.length == 0 {
            return self;
        }
        // An interface name fills one register, so the address goes into the next one. A lookup reads both registers as
        // one key.
        self.load_into(REGISTER + u32::from(family.has_interface), NETWORK_HEADER, offset, family.length)
    }

    /// Matches if the destination (or else the source) address belongs to this node. A node that routes or bridges must
    /// still pass the owner's traffic.
    pub(super) fn is_local_address(&mut self, destination: bool) -> &mut RuleBuilder {
        const ADDRESS_TYPE: u32 = 3;
        self.add_expression("fib", |data| {
            data.number(1, REGISTER);
            data.number(2, ADDRESS_TYPE);
            data.number(3, if destination { 2 } else { 1 });
        });
        self.equals(&u32::from(libc::RTN_LOCAL).to_ne_bytes())
    }

    /// Matches packets that a local program sends. The kernel ends the rule at this expression if the packet has no
    /// socket.
    pub(super) fn has_local_socket(&mut self) -> &mut RuleBuilder {
        self.load_meta(libc::NFT_META_SKUID as u32).is_not(&u32::MAX.to_ne_bytes())
    }

    pub(super) fn update_element(&mut self, set: &str, timeout: Duration) -> &mut RuleBuilder {
        self.change_set(libc::NFT_DYNSET_OP_UPDATE, set, timeout)
    }

    /// Adds an element unless it exists.
    pub(super) fn insert_element(&mut self, set: &str, timeout: Duration) -> &mut RuleBuilder {
        self.change_set(libc::NFT_DYNSET_OP_ADD, set, timeout)
    }

    fn change_set(&mut self, operation: i32, set: &str, timeout: Duration) -> &mut RuleBuilder {
        self.add_expression("dynset", |data| {
            data.text(1, set);
            data.number(3, operation as u32);
            data.number(4, REGISTER);
            data.attribute(6, &(timeout.as_millis() as u64).to_be_bytes());
        })
    }

    pub(super) fn drop(&mut self) -> &mut RuleBuilder {
        self.verdict(libc::NF_DROP, None)
    }

    pub(super) fn verdict(&mut self, code: i32, chain: Option<&str>) -> &mut RuleBuilder {
        self.add_expression("immediate", |data| {
            data.number(1, 0);
            data.nest(2, |inner| {
                inner.nest(2, |verdict| {
                    verdict.number(1, code as u32);
                    if let Some(chain) = chain {
                        verdict.text(2, chain);
                    }
                });
            });
        })
    }
}
