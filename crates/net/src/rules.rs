//! Transactions of nf_tables: tables, sets, chains and their elements. The rules of each table are in a file of their own.

mod cut;
pub mod fallback;
mod gate;
pub mod owned;
mod port;
pub mod relay;
mod rule;
pub mod saved;

use super::netlink::{ACK, APPEND, Builder, CREATE, REQUEST};
use crate::ScopedIp;
use crate::scoped::padded;
use rule::Rule;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};

pub use cut::Cut;
pub use gate::{ARM, GateRules, armed_for, holds, mark};
pub use port::PortGuard;

/// The name of the netdev gate in a saved rule set, and in earlier releases.
pub const TABLE: &str = "hearth";
/// The name of the netdev gate. [`owned`] explains the blank.
pub const OWNED_TABLE: &str = "hearth ";
/// The table flag with which only the creating socket can change a table, and closing that socket removes it.
const OWNER: u32 = 0x2;
pub const OWNER_PERSIST: u32 = OWNER | 0x4;
/// The highest byte of every mark of a tick.
const HEARTH_MARK: u32 = 0x4c00_0000;
const MARK_PREFIX: u32 = 0xff00_0000;
/// The `nfgenmsg` that selects a family of tables.
pub type TableFamily = [u8; 4];
pub const INET: TableFamily = [1, 0, 0, 0];
pub const ARP: TableFamily = [3, 0, 0, 0];
pub const NETDEV: TableFamily = [5, 0, 0, 0];
const SUBSYSTEM: u16 = 10 << 8;
const BEGIN: u16 = 0x10;
const END: u16 = 0x11;

pub const NEW_TABLE: u16 = SUBSYSTEM;
pub const GET_TABLE: u16 = SUBSYSTEM | 1;
pub const DEL_TABLE: u16 = SUBSYSTEM | 2;
pub const NEW_CHAIN: u16 = SUBSYSTEM | 3;
pub const GET_CHAIN: u16 = SUBSYSTEM | 4;
pub const DEL_CHAIN: u16 = SUBSYSTEM | 5;
pub const NEW_RULE: u16 = SUBSYSTEM | 6;
pub const GET_RULE: u16 = SUBSYSTEM | 7;
pub const NEW_SET: u16 = SUBSYSTEM | 9;
pub const NEW_ELEMENT: u16 = SUBSYSTEM | 12;
pub const GET_ELEMENT: u16 = SUBSYSTEM | 13;
pub const DEL_ELEMENT: u16 = SUBSYSTEM | 14;

/// First attribute of every nf_tables message: the table's name.
pub const TABLE_NAME: u16 = 1;
/// Second attribute of an element list: the set's name.
pub const SET_NAME: u16 = 2;
pub const CHAIN_NAME: u16 = 3;
pub const CHAIN_HOOK: u16 = 4;
const ELEMENT: u16 = 1;
const INGRESS: u32 = 0;
const EGRESS: u32 = 1;

/// The data type of a set's elements, as nft(8) numbers it, and their length in bytes.
type Key = (u32, u32);
const MARK_KEY: Key = (19, 4);
const NAME_KEY: Key = (41, 16);

/// One kind of thing that the gate silences, with its sets.
#[derive(Clone, Copy)]
pub struct Family {
    pub leased: &'static str,
    pub open: &'static str,
    protocol: u16,
    key: Key,
    /// Whether the key begins with an interface name.
    has_interface: bool,
    /// The length of the address in the key.
    length: u32,
    source: u32,
    destination: u32,
}

pub const V4: Family = Family {
    leased: "leased4",
    open: "open4",
    protocol: 0x0800,
    key: (7, 4),
    has_interface: false,
    length: 4,
    source: 12,
    destination: 16,
};
pub const V6: Family = Family {
    leased: "leased6",
    open: "open6",
    protocol: 0x86dd,
    key: (8, 16),
    length: 16,
    source: 8,
    destination: 24,
    ..V4
};
/// IPv6 link-local addresses. The type of a concatenation has six bits for each part.
pub const LINK_LOCAL: Family = Family {
    leased: "leased-link",
    open: "open-link",
    key: (NAME_KEY.0 << 6 | V6.key.0, 32),
    has_interface: true,
    ..V6
};
/// The interfaces of virtual MACs. Each has its own rules, so there is no set of the leased ones.
pub const VIRTUAL_MAC: Family = Family { leased: "", open: "open-mac", key: NAME_KEY, length: 0, ..LINK_LOCAL };
/// The families of addresses.
pub const FAMILIES: [Family; 3] = [V4, V6, LINK_LOCAL];

/// The differences between the rules for received and for sent packets.
#[derive(Clone, Copy, PartialEq)]
struct Direction {
    chain: &'static str,
    interface_name: u32,
}

const INCOMING: Direction = Direction { chain: "in", interface_name: libc::NFT_META_IIFNAME as u32 };
const OUTGOING: Direction = Direction { chain: "out", interface_name: libc::NFT_META_OIFNAME as u32 };

impl Direction {
    /// Returns the offset of this node's address in the network header.
    fn address(self, family: Family) -> u32 {
        if self == INCOMING { family.destination } else { family.source }
    }
}

/// Numbers of ticks whose mark may come.
const ARMED: &str = "ticks";
/// Holds [`ALL`] while the machine may serve anything.
const ALIVE: &str = "alive";
/// Holds [`ALL`] while another table is the gate, and this one drops nothing.
pub const BYPASS: &str = "bypass";
const ALL: u32 = 1;

/// One of the sets that each family has.
pub type InFamily = fn(&Family) -> &'static str;
/// Addresses in one message: a list of them is shorter than 64 KiB.
const ELEMENTS_MAX: usize = 1000;

/// The bytes of an address in network order.
pub fn octets(ip: IpAddr) -> Vec<u8> {
    match ip {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    }
}

/// Returns the family of an address, and its element in the sets of that family.
fn element(address: ScopedIp) -> (Family, Vec<u8>) {
    match address.zone {
        Some(zone) => (LINK_LOCAL, [&zone[..], &octets(address.ip)].concat()),
        None => (if address.ip.is_ipv4() { V4 } else { V6 }, octets(address.ip)),
    }
}

/// Whether the kernel has refused a lookup in a dynamic set, as Linux before 5.4 does. Rules can update a set without that flag.
/// But nft adds the flag when it loads a saved rule set, and newer kernels refuse the file if the live set lacks it.
static LACKS_DYNAMIC_LOOKUPS: AtomicBool = AtomicBool::new(false);

/// Runs `attempt`. If the kernel refuses it, runs it again without dynamic sets, and keeps to that if it helps.
pub fn with_supported_sets<T, E>(attempt: impl Fn() -> Result<T, E>) -> Result<T, E> {
    attempt().or_else(|error| {
        if LACKS_DYNAMIC_LOOKUPS.swap(true, Ordering::Relaxed) {
            return Err(error);
        }
        attempt().inspect_err(|_| LACKS_DYNAMIC_LOOKUPS.store(false, Ordering::Relaxed))
    })
}

/// A transaction: all of it or nothing.
pub struct Batch {
    builder: Builder,
    table: String,
    family: TableFamily,
    first: u32,
    what: Vec<String>,
}

impl Batch {
    pub fn new(table: &str, first: u32) -> Batch {
        let mut batch =
            Batch { builder: Builder::default(), table: table.to_owned(), family: NETDEV, first, what: Vec::new() };
        // The kernel reports a failure of the whole transaction with the number of this message, so it must be an awaited one.
        batch.builder.message(BEGIN, REQUEST, first, &[0, 0, 0, 10], |_| {});
        batch
    }

    /// Directs the following messages to another table.
    pub fn select(&mut self, family: TableFamily, table: &str) {
        (self.family, self.table) = (family, table.to_owned());
    }

    /// Ends it: the bytes, the number of the first message, and what each message is about.
    pub fn finish(mut self) -> (Vec<u8>, u32, Vec<String>) {
        self.builder.message(END, REQUEST, 0, &[0, 0, 0, 10], |_| {});
        (self.builder.bytes().to_vec(), self.first, self.what)
    }

    fn add(&mut self, kind: u16, flags: u16, what: String, body: impl FnOnce(&mut Builder)) {
        let sequence = self.first + self.what.len() as u32;
        self.what.push(what);
        let table = self.table.clone();
        self.builder.message(kind, REQUEST | ACK | flags, sequence, &self.family, |message| {
            message.text(TABLE_NAME, &table);
            body(message);
        });
    }

    /// Makes the table, or takes over one whose owner is gone.
    pub fn table(&mut self, flags: u32) {
        self.add(NEW_TABLE, CREATE, "its table".into(), |message| message.number(2, flags));
    }

    /// Creates a table of the gate, or takes over one whose owner is gone.
    pub fn gate_table(&mut self, flags: u32) {
        const USER_DATA: u16 = 6;
        let comment = saved::GATE_COMMENT.as_bytes();
        self.add(NEW_TABLE, CREATE, "its table".into(), |message| {
            message.number(2, flags);
            // One entry in the format of libnftnl: type, length and text.
            message.attribute(USER_DATA, &[&[0, comment.len() as u8 + 1], comment, &[0]].concat());
        });
    }

    pub fn delete_table(&mut self) {
        self.add(DEL_TABLE, 0, "removing the old table".into(), |_| {});
    }

    pub fn delete_chain(&mut self, name: &str) {
        self.add(DEL_CHAIN, 0, format!("removing the old chain {name}"), |message| message.text(CHAIN_NAME, name));
    }

    fn set(&mut self, name: &str, key: Key, timed: bool) {
        const TIMEOUT: u32 = 0x10;
        const DYNAMIC: u32 = 0x20;
        let flags = if LACKS_DYNAMIC_LOOKUPS.load(Ordering::Relaxed) { TIMEOUT } else { TIMEOUT | DYNAMIC };
        let id = self.what.len() as u32;
        self.add(NEW_SET, CREATE, format!("its set {name}"), |message| {
            message.text(SET_NAME, name);
            message.number(3, if timed { flags } else { 0 });
            message.number(4, key.0);
            message.number(5, key.1);
            message.number(10, id);
            if timed {
                message.nest(9, |description| description.number(1, 65_535));
            }
            // The byte order in which nft(8) lists the elements: 1 is that of the host, and 2 that of the network.
            let order: u32 = if [MARK_KEY, NAME_KEY].contains(&key) { 1 } else { 2 };
            message.attribute(13, &[[0, 4].as_slice(), &order.to_ne_bytes()].concat());
        });
    }

    pub fn flush(&mut self, set: &str) {
        self.add(DEL_ELEMENT, 0, format!("emptying the set {set}"), |message| message.text(SET_NAME, set));
    }

    /// Puts addresses into one of the sets of their families.
    pub fn put_in(&mut self, set: InFamily, addresses: &[ScopedIp]) {
        self.addresses(NEW_ELEMENT, set, addresses);
    }

    /// Takes them out; one that is not in it fails the transaction.
    pub fn take_out(&mut self, set: InFamily, addresses: &[ScopedIp]) {
        self.addresses(DEL_ELEMENT, set, addresses);
    }

    /// Makes the set of open virtual MACs hold exactly these interfaces.
    pub fn open_virtual_macs<'a>(&mut self, interfaces: impl Iterator<Item = &'a String>) {
        self.flush(VIRTUAL_MAC.open);
        self.elements(NEW_ELEMENT, VIRTUAL_MAC.open, &interfaces.map(|name| padded(name).to_vec()).collect::<Vec<_>>());
    }

    /// Stops the gate from dropping packets until the set [`BYPASS`] is flushed.
    pub fn bypass(&mut self) {
        self.elements(NEW_ELEMENT, BYPASS, &[ALL.to_ne_bytes().to_vec()]);
    }

    fn addresses(&mut self, kind: u16, set: InFamily, addresses: &[ScopedIp]) {
        // A link-local address without an interface never starts, and nft could not load an empty name.
        let named = addresses.iter().filter(|address| address.zone != Some(padded("")));
        let elements: Vec<_> = named.map(|address| element(*address)).collect();
        for family in FAMILIES {
            let keys = elements.iter().filter(|(of, _)| of.key == family.key).map(|(_, key)| key.clone());
            self.elements(kind, set(&family), &keys.collect::<Vec<_>>());
        }
    }

    fn elements(&mut self, kind: u16, set: &str, keys: &[Vec<u8>]) {
        let flags = if kind == NEW_ELEMENT { CREATE } else { 0 };
        for some in keys.chunks(ELEMENTS_MAX) {
            self.add(kind, flags, format!("a change of the set {set}"), |message| {
                message.text(SET_NAME, set);
                message.nest(3, |list| {
                    for key in some {
                        list.nest(ELEMENT, |element| element.nest(1, |value| value.attribute(1, key)));
                    }
                });
            });
        }
    }

    fn chain(&mut self, name: &str, hook: Option<(u32, i32, &str)>) {
        let what = match hook {
            Some((hook, _, device)) => {
                format!("its {} chain on {device}", if hook == INGRESS { "ingress" } else { "egress" })
            }
            None => format!("its chain {name}"),
        };
        self.add(NEW_CHAIN, CREATE, what, |message| {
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
    fn protocol_chain(&mut self, name: &str, hook: i32, priority: i32) {
        self.add(NEW_CHAIN, CREATE, format!("its chain {name}"), |message| {
            message.text(CHAIN_NAME, name);
            message.nest(CHAIN_HOOK, |inner| {
                inner.number(1, hook as u32);
                inner.number(2, priority as u32);
            });
            message.text(7, "filter");
        });
    }

    fn rule(&mut self, chain: &str, what: &str, body: impl FnOnce(&mut Rule)) {
        let mut rule = Rule(Builder::default(), self.family);
        body(&mut rule);
        self.add(NEW_RULE, CREATE | APPEND, format!("its rule for {what}"), |message| {
            message.text(2, chain);
            message.attribute(4 | 0x8000, rule.0.bytes());
        });
    }
}

/// Why an address must not answer.
#[derive(Clone, Copy)]
enum Shut {
    /// It is not served here.
    Address,
    /// Nothing is: no mark came in time.
    All,
}
