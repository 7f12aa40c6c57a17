//! The sets, chains and rules of the address gate (R-LEASE-8, R-LEASE-13, R-LEASE-16).
//!
//! In nft(8) syntax, for IPv4:
//!
//! ```text
//! table netdev hearth {                       # flags owner,persist
//!   set leased4  { type ipv4_addr }           # every address of the cluster state
//!   set open4    { type ipv4_addr }           # those that this node may serve while its lease lasts
//!   set open-mac { type ifname }              # the virtual MACs of those addresses
//!   set alive    { type mark; flags dynamic,timeout }       # 1, while the lease lasts
//!   set ticks    { type ipv4_addr; flags dynamic,timeout }  # numbers of armed ticks
//!   set bypassed { type mark; flags dynamic,timeout }       # 1, while another table is the gate
//!   chain incoming { ip daddr != BLOCK return; ip daddr != @leased4 return
//!                    ip daddr @leased4 SHUT fib daddr type local drop
//!                    arp daddr ip @leased4 SHUT arp saddr ip != @leased4 drop }
//!   chain outgoing { ip saddr != BLOCK return; ip saddr != @leased4 return
//!                    ip saddr @leased4 SHUT fib saddr type local drop
//!                    ip saddr @leased4 SHUT meta skuid != 4294967295 drop
//!                    arp saddr ip @leased4 SHUT drop }
//!   chain incoming-eth0 { type filter hook ingress device eth0 priority -1000; jump incoming }
//!   chain outgoing-eth0 { type filter hook egress device eth0 priority 1000; jump outgoing }
//!   chain outgoing-vmac { type filter hook egress device vmac priority 1000; oifname vmac SHUT drop; ... }
//!   chain tick { type filter hook egress device lo priority -1001;
//!               meta mark 0x4c000000|L<<4   update @ticks { ip saddr timeout L/16 } drop
//!               meta mark 0x4c000000|L<<4|n ip saddr @ticks update @alive { 1 timeout n*L/16 } drop }
//! }
//! ```
//!
//! SHUT abbreviates two rules: one matches a key that is not in its open set, and one matches if 1 is not in @alive. A
//! renewal of the gate (a *tick*) therefore costs the same for one address as for hundreds. BLOCK is the smallest
//! network that contains all of @leased4. IPv6 has the same rules for IP. They also drop neighbour advertisements,
//! whose source is the advertised address.
//!
//! The chains of an interface depend on neither the addresses nor the lease. A host may have thousands of them, and the
//! kernel takes long enough to replace those that the heartbeats would be late.
//!
//! A tick consists of two marked packets, whose source address is the tick's number: the first arms the tick, and the
//! second renews the gate. The renewal counts only if its number was armed at most a sixteenth of a lease earlier. The
//! daemon reads the clock between the two, so a renewal cannot be later than that, however long the daemon was frozen.
//! The numbers differ because the kernel collects expired elements only about once a second, and accepts few copies of
//! one key until then.
//!
//! A packet may still be queued when its address is removed, and its source is then no longer local. Packets that have
//! a socket are therefore dropped too, or a thawed service would send its last response while another node is serving.
//!
//! An announcement passes `incoming`, because it comes from the new owner and this node must learn from it. It is never answered,
//! because `outgoing` drops by sender.

use super::rule::{NETWORK_HEADER, RuleBuilder};
use super::{
    ADDRESS_FAMILIES, ALIVE_SET, ARMED_SET, ARP, AddressFamilySets, BYPASS_SET, Direction, DropReason, EGRESS,
    FLAG_KEY, HEARTH_MARK, INCOMING, INET, INGRESS, LINK_LOCAL, MARK_KEY, NETDEV, NftBatch, OUTGOING, V4, V6,
    VIRTUAL_MAC, encode_identifier,
};
use crate::scoped::{ScopedIp, pad_interface_name};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

/// The number of renewal steps. A tick renews the gate for 1/16 to 15/16 of the lease.
const RENEWAL_STEP_COUNT: u32 = 15;
/// The shortest usable timeout. The kernel counts in jiffies of up to 10 ms, and a timeout of less than one jiffy would
/// never expire.
const MIN_ELEMENT_TIMEOUT: Duration = Duration::from_millis(10);
/// The offsets of the IPv4 addresses in an ARP packet.
const ARP_SENDER_OFFSET: u32 = 14;
const ARP_TARGET_OFFSET: u32 = 24;
const HOUR: Duration = Duration::from_secs(3600);
const DROP_REASONS: [DropReason; 2] = [DropReason::AddressClosed, DropReason::LeaseExpired];

/// The configuration from which the rules of the address gate are built.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GateRules {
    pub addresses: BTreeSet<ScopedIp>,
    /// The interfaces that get chains. They need not exist.
    pub interfaces: BTreeSet<String>,
    /// The interfaces that pass no traffic at all while they are closed.
    pub virtual_macs: BTreeSet<String>,
    pub lease: Duration,
}

impl NftBatch {
    /// Adds the sets, chains and rules of the gate to the selected table.
    pub fn add_gate(&mut self, gate: &GateRules) {
        self.create_set(ARMED_SET, V4.key, true);
        self.create_set(ALIVE_SET, MARK_KEY, true);
        self.create_set(BYPASS_SET, MARK_KEY, true);
        self.flush_set(BYPASS_SET);
        self.create_set(VIRTUAL_MAC.open, VIRTUAL_MAC.key, false);

        for family in ADDRESS_FAMILIES {
            self.create_set(family.leased, family.key, false);
            self.create_set(family.open, family.key, false);
        }
        self.set_leased_addresses(gate);

        match self.family {
            NETDEV => self.add_netdev_chains(gate),
            _ => self.add_fallback_chains(gate),
        }
    }

    /// Adapts an existing netdev table to other addresses or another lease, and keeps the chains of its interfaces.
    pub fn replace_shared_rules(&mut self, gate: &GateRules) {
        self.set_leased_addresses(gate);
        for chain in [INCOMING.chain, OUTGOING.chain, "tick"] {
            self.flush_chain(chain);
        }
        self.add_shared_rules(gate);
    }

    fn set_leased_addresses(&mut self, gate: &GateRules) {
        ADDRESS_FAMILIES.iter().for_each(|family| self.flush_set(family.leased));
        self.add_addresses(|family| family.leased, &gate.addresses.iter().copied().collect::<Vec<_>>());
    }

    fn add_netdev_chains(&mut self, gate: &GateRules) {
        self.add_chain(INCOMING.chain, None);
        self.add_chain(OUTGOING.chain, None);
        self.add_chain("tick", Some((EGRESS, -1001, "lo")));
        self.add_shared_rules(gate);

        for interface in gate.interfaces.union(&gate.virtual_macs) {
            self.add_interface_chains(gate, interface);
        }
    }

    /// Fills the chains of the netdev table that belong to no filtered interface.
    fn add_shared_rules(&mut self, gate: &GateRules) {
        for direction in [INCOMING, OUTGOING] {
            self.skip_other_addresses(direction.chain, &gate.addresses, direction.address_offset(V4));
        }
        self.add_drop_rules();

        self.add_renewal_rules(gate.lease);
    }

    /// Adds the chains that attach the netdev table to an interface.
    pub fn add_interface_chains(&mut self, gate: &GateRules, interface: &str) {
        for (direction, hook, priority) in [(INCOMING, INGRESS, -1000), (OUTGOING, EGRESS, 1000)] {
            let name = interface_chain_name(direction, interface);
            self.add_chain(&name, Some((hook, priority, interface)));
            if gate.virtual_macs.contains(interface) {
                self.add_virtual_mac_drop_rules(&name, direction, interface);
            }
            self.add_rule(&name, "its chains", |rule| {
                rule.verdict(libc::NFT_JUMP, Some(direction.chain));
            });
        }
    }

    /// Deletes the chains that [`NftBatch::add_interface_chains`] has added.
    pub fn delete_interface_chains(&mut self, interface: &str) {
        for direction in [INCOMING, OUTGOING] {
            self.delete_chain(&interface_chain_name(direction, interface));
        }
    }

    /// Lets IPv4 packets leave `chain` early unless the address at `offset` is leased. Most packets then pass one rule instead of
    /// ten, and that rule needs no set lookup.
    pub(super) fn skip_other_addresses(&mut self, chain: &str, addresses: &BTreeSet<ScopedIp>, offset: u32) {
        if let Some((mask, network)) = covering_network(addresses) {
            self.add_rule(chain, "other networks", |rule| {
                let rule = rule.match_protocol(V4.protocol).load_payload(NETWORK_HEADER, offset, V4.length);
                rule.masked_differs(&mask.to_be_bytes(), &network.to_be_bytes()).verdict(libc::NFT_RETURN, None);
            });
        }
        self.add_rule(chain, "other addresses", |rule| {
            let rule = rule.match_protocol(V4.protocol).load_payload(NETWORK_HEADER, offset, V4.length);
            rule.lookup(V4.leased, true).verdict(libc::NFT_RETURN, None);
        });
    }

    pub(super) fn add_renewal_rules(&mut self, lease: Duration) {
        let family = self.family;
        let load_number = |rule: &mut RuleBuilder, step| {
            rule.match_meta(libc::NFT_META_MARK as u32, &tick_mark(lease, step).to_ne_bytes());
            match family {
                ARP => rule.load_payload(NETWORK_HEADER, ARP_SENDER_OFFSET, 4),
                _ => rule.match_protocol(V4.protocol).load_payload(NETWORK_HEADER, V4.source_offset, 4),
            };
        };

        self.add_rule("tick", "arming", |rule| {
            load_number(rule, ARM_STEP);
            rule.update_element(ARMED_SET, arm_timeout(lease)).drop();
        });
        // Put the longest steps first, because nearly every renewal uses one of them.
        for (step, duration) in renewal_steps(lease).rev() {
            self.add_rule("tick", "marks", |rule| {
                load_number(rule, step);
                // An update changes when an element expires, but not its listed timeout. The kernel refuses a saved element
                // that expires later than its timeout, so the element is created with one that is longer than any lease.
                rule.lookup(ARMED_SET, false)
                    .load_constant(FLAG_KEY)
                    .insert_element(ALIVE_SET, HOUR)
                    .load_constant(FLAG_KEY)
                    .update_element(ALIVE_SET, duration)
                    .drop();
            });
        }
    }

    /// Adds the rules that silence a closed virtual MAC. One frame from it would make the switch send the clients to this node.
    pub(super) fn add_virtual_mac_drop_rules(&mut self, chain: &str, direction: Direction, interface: &str) {
        for reason in DROP_REASONS {
            self.add_rule(chain, "a virtual MAC", |rule| {
                let rule = rule.load_key(VIRTUAL_MAC, direction, 0).equals(&pad_interface_name(interface));
                rule.match_closed(reason, VIRTUAL_MAC, direction, 0).drop();
            });
        }
    }

    /// Adds the rules that silence a closed address, for the protocols that the selected table sees.
    pub(super) fn add_drop_rules(&mut self) {
        if self.family != INET {
            self.add_arp_drop_rules();
        }
        if self.family == ARP {
            return;
        }
        self.add_ip_drop_rules(V4);
        self.add_ip_drop_rules(V6);
        if self.family == NETDEV {
            // The frames of a VLAN also pass the hooks of its parent, where the same link-local address is another one.
            const LINK_LAYER: u32 = 0;
            for direction in [INCOMING, OUTGOING] {
                for tag in [libc::ETH_P_8021Q, libc::ETH_P_8021AD] {
                    self.add_rule(direction.chain, "VLANs", |rule| {
                        rule.load_payload(LINK_LAYER, 12, 2)
                            .equals(&(tag as u16).to_be_bytes())
                            .verdict(libc::NFT_RETURN, None);
                    });
                }
            }
        }
        self.add_ip_drop_rules(LINK_LOCAL);
    }

    fn add_ip_drop_rules(&mut self, family: AddressFamilySets) {
        for reason in DROP_REASONS {
            self.add_rule(INCOMING.chain, "packets to an address", |rule| {
                rule.match_protocol(family.protocol)
                    .leased_and_closed(reason, family, INCOMING, family.destination_offset)
                    .is_local_address(true)
                    .drop();
            });
            self.add_rule(OUTGOING.chain, "packets from an address", |rule| {
                rule.match_protocol(family.protocol)
                    .leased_and_closed(reason, family, OUTGOING, family.source_offset)
                    .is_local_address(false)
                    .drop();
            });
            self.add_rule(OUTGOING.chain, "packets of programs here", |rule| {
                rule.match_protocol(family.protocol)
                    .leased_and_closed(reason, family, OUTGOING, family.source_offset)
                    .has_local_socket()
                    .drop();
            });
        }
    }

    fn add_arp_drop_rules(&mut self) {
        for reason in DROP_REASONS {
            self.add_rule(INCOMING.chain, "ARP requests", |rule| {
                let rule = rule.match_protocol(0x0806).leased_and_closed(reason, V4, INCOMING, ARP_TARGET_OFFSET);
                rule.load_payload(NETWORK_HEADER, ARP_SENDER_OFFSET, 4).lookup(V4.leased, true).drop();
            });
            self.add_rule(OUTGOING.chain, "ARP replies", |rule| {
                rule.match_protocol(0x0806).leased_and_closed(reason, V4, OUTGOING, ARP_SENDER_OFFSET).drop();
            });
        }
    }
}

fn interface_chain_name(direction: Direction, interface: &str) -> String {
    format!("{}-{}", direction.chain, encode_identifier(interface))
}

/// Returns the mask and first address of the smallest network that contains all IPv4 addresses in the set. Returns
/// `None` if there are none, or if only 0.0.0.0/0 contains them.
fn covering_network(addresses: &BTreeSet<ScopedIp>) -> Option<(u32, u32)> {
    let mut numbers =
        addresses.iter().filter_map(|address| if let IpAddr::V4(ip) = address.ip { Some(ip.to_bits()) } else { None });
    let first = numbers.next()?;
    let host_bits = u32::BITS - (first ^ numbers.next_back().unwrap_or(first)).leading_zeros();
    u32::MAX.checked_shl(host_bits).map(|mask| (mask, first & mask))
}

/// The step number of the first packet of a gate renewal, which only arms the renewal.
pub const ARM_STEP: u32 = 0;

/// Returns the packet mark that renews the gate for `step` sixteenths of the lease, or that arms a tick.
///
/// The mark includes the lease duration (20 bits of milliseconds). A table that a daemon with another lease has left
/// therefore never renews for longer than intended.
pub fn tick_mark(lease: Duration, step: u32) -> u32 {
    HEARTH_MARK | (lease.as_millis() as u32 & 0xf_ffff) << 4 | step
}

/// Returns the available renewal steps, shortest first, with the time for which each keeps the gate open. The times are
/// sixteenths of the lease, rounded down to whole milliseconds.
pub fn renewal_steps(lease: Duration) -> impl DoubleEndedIterator<Item = (u32, Duration)> {
    (1..=RENEWAL_STEP_COUNT)
        .map(move |step| (step, lease_sixteenths(lease, step)))
        .filter(|(_, duration)| *duration >= MIN_ELEMENT_TIMEOUT)
}

/// Returns the maximum time between the packet that arms a gate renewal and the packet that completes it.
pub fn arm_timeout(lease: Duration) -> Duration {
    lease_sixteenths(lease, 1).max(MIN_ELEMENT_TIMEOUT)
}

fn lease_sixteenths(lease: Duration, count: u32) -> Duration {
    Duration::from_millis((lease.as_millis() * u128::from(count) / 16) as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: a leased address lies outside the covering network, and answers on a node that has lost it.
    #[test]
    fn covering_network_is_the_smallest_that_contains_all_addresses() {
        let network_of = |texts: &[&str]| {
            covering_network(&texts.iter().map(|text| text.parse::<IpAddr>().unwrap().into()).collect())
        };
        assert_eq!(network_of(&["10.0.0.50"]), Some((0xffff_ffff, 0x0a00_0032)));
        assert_eq!(network_of(&["10.0.0.51", "fd00::1", "10.0.0.50"]), Some((0xffff_fffe, 0x0a00_0032)));
        assert_eq!(network_of(&["10.0.0.255", "10.0.1.0", "10.0.0.7"]), Some((0xffff_fe00, 0x0a00_0000)));
        assert_eq!(network_of(&["10.0.0.1", "127.0.0.1"]), Some((0x8000_0000, 0)));
        assert_eq!(network_of(&["10.0.0.1", "192.0.2.1"]), None);
        assert_eq!(network_of(&["fd00::1"]), None);
    }
}
