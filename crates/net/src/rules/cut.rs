//! A cable that is withdrawn for a while without a hand on it: the kernel lets nothing pass an interface, neither way. Its
//! carrier stays, as when a switch behind it fails.
//!
//! ```text
//! table netdev hearth-drill {                 # flags owner: it ends with the process that made it
//!   set cut { type mark; flags dynamic,timeout; elements = { 1 timeout SPAN } }
//!   chain in  { type filter hook ingress device eth0 priority -2000; 1 @cut drop }
//!   chain out { type filter hook egress device eth0 priority 2000; 1 @cut drop }
//! }
//! ```

use super::{ALL, Batch, CREATE, EGRESS, ELEMENT, INGRESS, MARK_KEY, NETDEV, NEW_ELEMENT, SET_NAME, owned};
use crate::gate::{GateError, commit};
use crate::netlink::Netlink;
use nix::sys::socket::SockProtocol;
use std::io;
use std::time::Duration;

pub(super) const TABLE: &str = "hearth-drill";
/// Holds [`ALL`] while nothing passes.
const CUT: &str = "cut";
const TIMEOUT: u16 = 4;

/// Nothing passes an interface until this is dropped, its process dies, or its time is over: whatever comes first.
pub struct Cut {
    _owner: Netlink,
}

impl Cut {
    /// Returns true if the kernel is known to lack the netdev egress hook, which a cut needs.
    pub fn is_unsupported() -> bool {
        let socket = match Netlink::open(SockProtocol::NetlinkNetFilter, 0) {
            Ok(socket) => socket,
            Err(error) => return error.raw_os_error() == Some(libc::EPROTONOSUPPORT),
        };
        let mut batch = Batch::new(&format!("{TABLE}-try-{}", std::process::id()), socket.sequence());
        batch.table(0);
        batch.chain("out", Some((EGRESS, 0, "lo")));
        batch.delete_table();
        commit(&socket, batch).is_err_and(|error| error.refusal_code() != Some(libc::EPERM))
    }

    /// Nothing passes from now on, for `span` at most: the kernel counts it, also for a process that stands still.
    ///
    /// # Errors
    /// The kernel refuses it, or another one stands; nothing is cut then.
    pub fn new(interface: &str, span: Duration) -> io::Result<Cut> {
        let owner = Netlink::open(SockProtocol::NetlinkNetFilter, 0)?;
        let created = owned::create(&owner, NETDEV, TABLE, |batch| Cut::add_rules(batch, interface, span));
        match created {
            Ok(()) => Ok(Cut { _owner: owner }),
            Err(GateError::Refused { error, .. }) if error.raw_os_error() == Some(libc::EPERM) => {
                Err(io::Error::other("another drill is already blocking traffic, or you are not root"))
            }
            Err(GateError::Refused { what, error }) => {
                Err(io::Error::other(format!("the kernel refused {what}: {error}")))
            }
            Err(other) => Err(io::Error::other(other)),
        }
    }

    fn add_rules(batch: &mut Batch, interface: &str, span: Duration) {
        batch.set(CUT, MARK_KEY, true);
        // None would be for ever.
        let span = (span.as_millis() as u64).max(1);
        batch.add(NEW_ELEMENT, CREATE, "its end".into(), |message| {
            message.text(SET_NAME, CUT);
            message.nest(3, |list| {
                list.nest(ELEMENT, |element| {
                    element.nest(1, |key| key.attribute(1, &ALL.to_ne_bytes()));
                    element.attribute(TIMEOUT, &span.to_be_bytes());
                });
            });
        });
        for (name, hook, priority) in [("in", INGRESS, -2000), ("out", EGRESS, 2000)] {
            batch.chain(name, Some((hook, priority, interface)));
            batch.rule(name, "what passes", |rule| {
                rule.constant(ALL).lookup(CUT, false).drop();
            });
        }
    }
}
