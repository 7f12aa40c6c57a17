//! Simulates a pulled cable for a drill: the kernel drops all traffic of an interface in both directions for a limited
//! time. The carrier stays up, as it does when a switch further along the path fails.
//!
//! ```text
//! table netdev hearth-drill {                 # flags owner: it ends with the process that made it
//!   set cut { type mark; flags dynamic,timeout; elements = { 1 timeout SPAN } }
//!   chain incoming { type filter hook ingress device eth0 priority -2000; 1 @cut drop }
//!   chain outgoing { type filter hook egress device eth0 priority 2000; 1 @cut drop }
//! }
//! ```

use super::transaction::{GateError, commit_batch};
use super::{
    CREATE, EGRESS, ELEMENT, FLAG_KEY, INCOMING, INGRESS, MARK_KEY, NETDEV, NEW_ELEMENT, NftBatch, OUTGOING, SET_NAME,
    owned,
};
use crate::netlink::Netlink;
use nix::sys::socket::SockProtocol;
use std::io;
use std::time::Duration;

pub(super) const TABLE: &str = "hearth-drill";
/// The set that holds [`FLAG_KEY`] while traffic is blocked.
const BLOCK_SET: &str = "cut";
const ELEMENT_TIMEOUT: u16 = 4;

/// A block on all traffic of an interface. It ends when this value is dropped, its process dies, or its duration has
/// passed.
pub struct TrafficBlock {
    _owner: Netlink,
}

impl TrafficBlock {
    /// Returns true if the kernel is known to lack the netdev egress hook, which a block needs.
    pub fn is_unsupported() -> bool {
        let socket = match Netlink::open(SockProtocol::NetlinkNetFilter, 0) {
            Ok(socket) => socket,
            Err(error) => return error.raw_os_error() == Some(libc::EPROTONOSUPPORT),
        };

        let mut batch = NftBatch::new(&format!("{TABLE}-try-{}", std::process::id()), socket.next_sequence());
        batch.create_table(0);
        batch.add_chain(OUTGOING.chain, Some((EGRESS, 0, "lo")));
        batch.delete_table();
        commit_batch(&socket, batch).is_err_and(|error| error.refusal_code() != Some(libc::EPERM))
    }

    /// Blocks the interface for at most `duration`. The kernel keeps the time, so the block also ends if the process
    /// freezes.
    ///
    /// # Errors
    /// Fails without blocking anything if the kernel refuses the rules, or another block is installed.
    pub fn new(interface: &str, duration: Duration) -> io::Result<TrafficBlock> {
        let owner = Netlink::open(SockProtocol::NetlinkNetFilter, 0)?;
        let created = owned::create_owned_table(&owner, NETDEV, TABLE, |batch| {
            TrafficBlock::add_rules(batch, interface, duration)
        });
        match created {
            Ok(()) => Ok(TrafficBlock { _owner: owner }),
            Err(GateError::Refused { error, .. }) if error.raw_os_error() == Some(libc::EPERM) => {
                Err(io::Error::other("another drill is already blocking traffic, or you are not root"))
            }
            Err(GateError::Refused { step, error }) => {
                Err(io::Error::other(format!("the kernel refused {step}: {error}")))
            }
            Err(other) => Err(io::Error::other(other)),
        }
    }

    fn add_rules(batch: &mut NftBatch, interface: &str, duration: Duration) {
        batch.create_set(BLOCK_SET, MARK_KEY, true);

        // A timeout of zero would never expire.
        let duration_ms = (duration.as_millis() as u64).max(1);
        batch.add_message(NEW_ELEMENT, CREATE, "its end".into(), |message| {
            message.text(SET_NAME, BLOCK_SET);
            message.nest(3, |list| {
                list.nest(ELEMENT, |element| {
                    element.nest(1, |key| key.attribute(1, &FLAG_KEY.to_ne_bytes()));
                    element.attribute(ELEMENT_TIMEOUT, &duration_ms.to_be_bytes());
                });
            });
        });

        for (name, hook, priority) in [(INCOMING.chain, INGRESS, -2000), (OUTGOING.chain, EGRESS, 2000)] {
            batch.add_chain(name, Some((hook, priority, interface)));
            batch.add_rule(name, "what passes", |rule| {
                rule.load_constant(FLAG_KEY).lookup(BLOCK_SET, false).drop();
            });
        }
    }
}
