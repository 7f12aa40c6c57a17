//! Builds nf_tables transactions of tables, sets, chains and elements. The rules of each table are in a submodule.

pub mod fallback;
mod gate;
pub mod owned;
mod port;
pub mod relay;
mod rule;
pub mod saved;
mod traffic_block;
mod transaction;

use super::netlink::{APPEND, CREATE, MessageBuilder, REQUEST};
use crate::ScopedIp;
use crate::scoped::pad_interface_name;
use rule::RuleBuilder;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};

pub use gate::{ARM_STEP, GateRules, arm_timeout, renewal_steps, tick_mark};
pub use port::PortGuard;
pub use traffic_block::TrafficBlock;
pub use transaction::{GateError, commit_batch};

/// The name of the netdev gate as nft reads it from a saved rule set.
pub const SAVED_GATE_TABLE: &str = "hearth";
/// The name of the netdev gate. [`owned`] explains the trailing space.
pub const OWNED_GATE_TABLE: &str = "hearth ";
/// The table flag with which only the creating socket can change a table, and closing that socket removes it.
const OWNER: u32 = 0x2;
pub const OWNER_PERSIST: u32 = OWNER | 0x4;
/// The highest byte of the packet mark that identifies a gate renewal packet.
const HEARTH_MARK: u32 = 0x4c00_0000;
const MARK_PREFIX: u32 = 0xff00_0000;
/// The `nfgenmsg` that selects a family of tables.
pub type TableFamily = [u8; 4];
pub const INET: TableFamily = [1, 0, 0, 0];
pub const ARP: TableFamily = [3, 0, 0, 0];
pub const NETDEV: TableFamily = [5, 0, 0, 0];
const NFTABLES_SUBSYSTEM: u16 = 10 << 8;
const BATCH_BEGIN: u16 = 0x10;
const BATCH_END: u16 = 0x11;

pub const NEW_TABLE: u16 = NFTABLES_SUBSYSTEM;
pub const GET_TABLE: u16 = NFTABLES_SUBSYSTEM | 1;
pub const DEL_TABLE: u16 = NFTABLES_SUBSYSTEM | 2;
pub const NEW_CHAIN: u16 = NFTABLES_SUBSYSTEM | 3;
pub const GET_CHAIN: u16 = NFTABLES_SUBSYSTEM | 4;
pub const DEL_CHAIN: u16 = NFTABLES_SUBSYSTEM | 5;
pub const NEW_RULE: u16 = NFTABLES_SUBSYSTEM | 6;
pub const GET_RULE: u16 = NFTABLES_SUBSYSTEM | 7;
pub const DEL_RULE: u16 = NFTABLES_SUBSYSTEM | 8;
pub const NEW_SET: u16 = NFTABLES_SUBSYSTEM | 9;
pub const NEW_ELEMENT: u16 = NFTABLES_SUBSYSTEM | 12;
pub const GET_ELEMENT: u16 = NFTABLES_SUBSYSTEM | 13;
pub const DEL_ELEMENT: u16 = NFTABLES_SUBSYSTEM | 14;

/// First attribute of every nf_tables message: the table's name.
pub const TABLE_NAME: u16 = 1;
/// Second attribute of an element list: the set's name.
pub const SET_NAME: u16 = 2;
/// Second attribute of a rule: the chain's name.
const RULE_CHAIN: u16 = 2;
pub const CHAIN_NAME: u16 = 3;
pub const CHAIN_HOOK: u16 = 4;
const ELEMENT: u16 = 1;
const INGRESS: u32 = 0;
const EGRESS: u32 = 1;

/// The data type of a set's elements, as nft(8) numbers it, and their length in bytes.
type KeyType = (u32, u32);
const MARK_KEY: KeyType = (19, 4);
const NAME_KEY: KeyType = (41, 16);

/// A kind of address that the gate filters, with the names of its sets and its offsets in a packet.
#[derive(Clone, Copy)]
pub struct AddressFamilySets {
    pub leased: &'static str,
    pub open: &'static str,
    protocol: u16,
    key: KeyType,
    /// Whether the key begins with an interface name.
    has_interface: bool,
    /// The length of the address in the key.
    length: u32,
    source_offset: u32,
    destination_offset: u32,
}

pub const V4: AddressFamilySets = AddressFamilySets {
    leased: "leased4",
    open: "open4",
    protocol: 0x0800,
    key: (7, 4),
    has_interface: false,
    length: 4,
    source_offset: 12,
    destination_offset: 16,
};
pub const V6: AddressFamilySets = AddressFamilySets {
    leased: "leased6",
    open: "open6",
    protocol: 0x86dd,
    key: (8, 16),
    length: 16,
    source_offset: 8,
    destination_offset: 24,
    ..V4
};
/// IPv6 link-local addresses. The type of a concatenation has six bits for each part.
pub const LINK_LOCAL: AddressFamilySets = AddressFamilySets {
    leased: "leased-link",
    open: "open-link",
    key: (NAME_KEY.0 << 6 | V6.key.0, 32),
    has_interface: true,
    ..V6
};
/// The set of open virtual MAC interfaces. Each interface has its own rules, so no set of leased interfaces is needed.
pub const VIRTUAL_MAC: AddressFamilySets =
    AddressFamilySets { leased: "", open: "open-mac", key: NAME_KEY, length: 0, ..LINK_LOCAL };
/// The families of addresses.
pub const ADDRESS_FAMILIES: [AddressFamilySets; 3] = [V4, V6, LINK_LOCAL];

/// The differences between the rules for received and for sent packets.
#[derive(Clone, Copy, PartialEq)]
struct Direction {
    /// The name of the chain. nft 0.9.8 cannot load a saved chain called `in` or `out`.
    chain: &'static str,
    interface_name: u32,
}

const INCOMING: Direction = Direction { chain: "incoming", interface_name: libc::NFT_META_IIFNAME as u32 };
const OUTGOING: Direction = Direction { chain: "outgoing", interface_name: libc::NFT_META_OIFNAME as u32 };

impl Direction {
    /// Returns the offset of this node's address in the network header.
    fn address_offset(self, family: AddressFamilySets) -> u32 {
        if self == INCOMING { family.destination_offset } else { family.source_offset }
    }
}

/// The nftables set with the numbers of the gate renewals that have been armed. The kernel accepts a renewal packet
/// only if its number is in this set.
const ARMED_SET: &str = "ticks";
/// The set that holds [`FLAG_KEY`] while the node's lease is valid.
const ALIVE_SET: &str = "alive";
/// The set that holds [`FLAG_KEY`] while another table acts as the gate, so that this one drops nothing.
pub const BYPASS_SET: &str = "bypassed";
/// The only element of the sets that serve as boolean flags.
const FLAG_KEY: u32 = 1;

/// A function that selects one of a family's sets.
pub type SetSelector = fn(&AddressFamilySets) -> &'static str;
/// The maximum number of addresses in one message, which keeps their list below 64 KiB.
const ELEMENTS_MAX: usize = 1000;

/// Encodes `text` for use after the first letter of a table or chain name. nft prints these names without quotes.
pub fn encode_identifier(text: &str) -> String {
    let encode = |byte: u8| match byte {
        _ if byte.is_ascii_alphanumeric() || b"._-".contains(&byte) => char::from(byte).to_string(),
        _ => format!("/{byte:02x}"),
    };
    text.bytes().map(encode).collect()
}

/// Returns the bytes of an address in network order.
pub fn octets(ip: IpAddr) -> Vec<u8> {
    match ip {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    }
}

/// Returns the family of an address, and its element in the sets of that family.
fn set_element_for(address: ScopedIp) -> (AddressFamilySets, Vec<u8>) {
    match address.zone {
        Some(zone) => (LINK_LOCAL, [&zone[..], &octets(address.ip)].concat()),
        None => (if address.ip.is_ipv4() { V4 } else { V6 }, octets(address.ip)),
    }
}

/// True if the kernel has refused a lookup in a dynamic set, as Linux before 5.4 does.
///
/// Rules can update a set even without the dynamic flag. The flag is still set where possible, because nft adds it when
/// it loads a saved rule set, and newer kernels refuse that file if the live set lacks the flag.
static LACKS_DYNAMIC_LOOKUPS: AtomicBool = AtomicBool::new(false);

/// Runs `attempt`, and retries it without dynamic sets if the kernel refuses it. If the retry succeeds, all later sets
/// are created without the dynamic flag.
pub fn with_supported_sets<T, E>(attempt: impl Fn() -> Result<T, E>) -> Result<T, E> {
    attempt().or_else(|error| {
        if LACKS_DYNAMIC_LOOKUPS.swap(true, Ordering::Relaxed) {
            return Err(error);
        }
        attempt().inspect_err(|_| LACKS_DYNAMIC_LOOKUPS.store(false, Ordering::Relaxed))
    })
}

/// An atomic nf_tables transaction.
pub struct NftBatch {
    builder: MessageBuilder,
    table: String,
    family: TableFamily,
    first_sequence: u32,
    /// A description of each message, for error reports.
    steps: Vec<String>,
}

impl NftBatch {
    pub fn new(table: &str, first_sequence: u32) -> NftBatch {
        let mut batch = NftBatch {
            builder: MessageBuilder::default(),
            table: table.to_owned(),
            family: NETDEV,
            first_sequence,
            steps: Vec::new(),
        };
        // The kernel reports a failure of the whole transaction with the sequence number of this message. Use a number
        // for which the caller awaits an acknowledgement.
        batch.builder.message(BATCH_BEGIN, REQUEST, first_sequence, &[0, 0, 0, 10], |_| {});
        batch
    }

    /// Directs the following messages to another table.
    pub fn select_table(&mut self, family: TableFamily, table: &str) {
        (self.family, self.table) = (family, table.to_owned());
    }

    /// Ends the transaction. Returns its bytes, the sequence number of its first message, and a description of each
    /// message.
    pub fn finish(mut self) -> (Vec<u8>, u32, Vec<String>) {
        // Acknowledgements of all messages would overflow the socket on a node with a thousand interfaces.
        self.builder.request_acknowledgement();
        self.builder.message(BATCH_END, REQUEST, 0, &[0, 0, 0, 10], |_| {});
        (self.builder.bytes().to_vec(), self.first_sequence, self.steps)
    }

    fn add_message(&mut self, kind: u16, flags: u16, step: String, body: impl FnOnce(&mut MessageBuilder)) {
        let sequence = self.first_sequence + self.steps.len() as u32;
        self.steps.push(step);
        let table = self.table.clone();
        self.builder.message(kind, REQUEST | flags, sequence, &self.family, |message| {
            message.text(TABLE_NAME, &table);
            body(message);
        });
    }

    /// Creates the table, or takes over one whose owner is gone.
    pub fn create_table(&mut self, flags: u32) {
        self.add_message(NEW_TABLE, CREATE, "its table".into(), |message| message.number(2, flags));
    }

    /// Creates a table of the gate, or takes over one whose owner is gone.
    pub fn create_gate_table(&mut self, flags: u32) {
        const USER_DATA: u16 = 6;
        let comment = if self.family == NETDEV { saved::NETDEV_GATE_COMMENT } else { saved::FALLBACK_GATE_COMMENT };
        let comment = comment.as_bytes();
        self.add_message(NEW_TABLE, CREATE, "its table".into(), |message| {
            message.number(2, flags);
            // One entry in the format of libnftnl: type, length and text.
            message.attribute(USER_DATA, &[&[0, comment.len() as u8 + 1], comment, &[0]].concat());
        });
    }

    pub fn delete_table(&mut self) {
        self.add_message(DEL_TABLE, 0, "removing the old table".into(), |_| {});
    }

    /// Deletes a chain and its rules.
    pub fn delete_chain(&mut self, name: &str) {
        self.add_message(DEL_CHAIN, 0, format!("removing the old chain {name}"), |message| {
            message.text(CHAIN_NAME, name)
        });
    }

    /// Deletes all rules of a chain.
    fn flush_chain(&mut self, name: &str) {
        self.add_message(DEL_RULE, 0, format!("emptying the chain {name}"), |message| message.text(RULE_CHAIN, name));
    }

    fn create_set(&mut self, name: &str, key: KeyType, has_timeout: bool) {
        const TIMEOUT: u32 = 0x10;
        const DYNAMIC: u32 = 0x20;

        let flags = if LACKS_DYNAMIC_LOOKUPS.load(Ordering::Relaxed) { TIMEOUT } else { TIMEOUT | DYNAMIC };
        let id = self.steps.len() as u32;
        self.add_message(NEW_SET, CREATE, format!("its set {name}"), |message| {
            message.text(SET_NAME, name);
            message.number(3, if has_timeout { flags } else { 0 });
            message.number(4, key.0);
            message.number(5, key.1);
            message.number(10, id);
            if has_timeout {
                message.nest(9, |description| description.number(1, 65_535));
            }
            // The byte order in which nft(8) lists the elements: 1 is that of the host, and 2 that of the network.
            let byte_order: u32 = if [MARK_KEY, NAME_KEY].contains(&key) { 1 } else { 2 };
            message.attribute(13, &[[0, 4].as_slice(), &byte_order.to_ne_bytes()].concat());
        });
    }

    pub fn flush_set(&mut self, set: &str) {
        self.add_message(DEL_ELEMENT, 0, format!("emptying the set {set}"), |message| message.text(SET_NAME, set));
    }

    /// Adds addresses to the selected set of their family.
    pub fn add_addresses(&mut self, set: SetSelector, addresses: &[ScopedIp]) {
        self.change_addresses(NEW_ELEMENT, set, addresses);
    }

    /// Removes addresses from the selected set of their family. The transaction fails if one of them is not in the set.
    pub fn remove_addresses(&mut self, set: SetSelector, addresses: &[ScopedIp]) {
        self.change_addresses(DEL_ELEMENT, set, addresses);
    }

    /// Makes the set of open virtual MACs hold exactly these interfaces.
    pub fn open_virtual_macs<'a>(&mut self, interfaces: impl Iterator<Item = &'a String>) {
        self.flush_set(VIRTUAL_MAC.open);
        self.change_elements(
            NEW_ELEMENT,
            VIRTUAL_MAC.open,
            &interfaces.map(|name| pad_interface_name(name).to_vec()).collect::<Vec<_>>(),
        );
    }

    /// Stops the gate from dropping packets until the set [`BYPASS_SET`] is flushed.
    pub fn enable_bypass(&mut self) {
        self.change_elements(NEW_ELEMENT, BYPASS_SET, &[FLAG_KEY.to_ne_bytes().to_vec()]);
    }

    fn change_addresses(&mut self, kind: u16, set: SetSelector, ips: &[ScopedIp]) {
        // A link-local address without an interface never starts, and nft could not load an empty name.
        let named = ips.iter().filter(|address| address.zone != Some(pad_interface_name("")));
        let elements: Vec<_> = named.map(|address| set_element_for(*address)).collect();
        for family in ADDRESS_FAMILIES {
            let keys = elements.iter().filter(|(sets, _)| sets.key == family.key).map(|(_, key)| key.clone());
            self.change_elements(kind, set(&family), &keys.collect::<Vec<_>>());
        }
    }

    fn change_elements(&mut self, kind: u16, set: &str, keys: &[Vec<u8>]) {
        let flags = if kind == NEW_ELEMENT { CREATE } else { 0 };
        for chunk in keys.chunks(ELEMENTS_MAX) {
            self.add_message(kind, flags, format!("a change of the set {set}"), |message| {
                message.text(SET_NAME, set);
                message.nest(3, |list| {
                    for key in chunk {
                        list.nest(ELEMENT, |element| element.nest(1, |value| value.attribute(1, key)));
                    }
                });
            });
        }
    }

    fn add_chain(&mut self, name: &str, hook: Option<(u32, i32, &str)>) {
        let step = match hook {
            Some((hook, _, device)) => {
                format!("its {} chain on {device}", if hook == INGRESS { "ingress" } else { "egress" })
            }
            None => format!("its chain {name}"),
        };

        self.add_message(NEW_CHAIN, CREATE, step, |message| {
            message.text(CHAIN_NAME, name);
            let Some((hook, priority, device)) = hook else { return };
            message.nest(CHAIN_HOOK, |inner| {
                inner.number(1, hook);
                inner.number(2, priority as u32);
                inner.text(3, device);
            });
            message.number(5, libc::NF_ACCEPT as u32);
            message.text(7, "filter");
        });
    }

    /// Adds a base chain to an `inet` or `arp` table, whose hooks apply to all interfaces.
    fn add_protocol_chain(&mut self, name: &str, hook: i32, priority: i32) {
        self.add_message(NEW_CHAIN, CREATE, format!("its chain {name}"), |message| {
            message.text(CHAIN_NAME, name);
            message.nest(CHAIN_HOOK, |inner| {
                inner.number(1, hook as u32);
                inner.number(2, priority as u32);
            });
            message.text(7, "filter");
        });
    }

    fn add_rule(&mut self, chain: &str, purpose: &str, body: impl FnOnce(&mut RuleBuilder)) {
        let mut rule = RuleBuilder(MessageBuilder::default(), self.family);
        body(&mut rule);
        self.add_message(NEW_RULE, CREATE | APPEND, format!("its rule for {purpose}"), |message| {
            message.text(RULE_CHAIN, chain);
            message.attribute(4 | 0x8000, rule.0.bytes());
        });
    }
}

/// The reason why the gate drops the traffic of an address.
#[derive(Clone, Copy)]
enum DropReason {
    /// The address is not served on this node.
    AddressClosed,
    /// The gate was not renewed in time, so all addresses are closed.
    LeaseExpired,
}
