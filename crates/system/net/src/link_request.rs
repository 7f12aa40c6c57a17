//! Requests that create, change or delete an interface.

use crate::link::LINK_HEADER_LEN;
use crate::netlink::{ACK, MessageBuilder, Netlink, REQUEST};
use nix::sys::socket::SockProtocol;
use std::io;

/// Sends a request for the interface `name`, and sets `interface_flags` on it. The socket is not shared, because a deletion
/// would delay the operations on addresses.
pub(crate) fn send_link_request(
    kind: u16,
    flags: u16,
    interface_flags: u32,
    name: &str,
    body: impl FnOnce(&mut MessageBuilder),
) -> io::Result<()> {
    let netlink = Netlink::open(SockProtocol::NetlinkRoute, 0)?;
    let mut header = [0; LINK_HEADER_LEN];
    header[8..].copy_from_slice([interface_flags.to_ne_bytes(); 2].as_flattened());
    let (sequence, mut builder) = (netlink.next_sequence(), MessageBuilder::default());
    builder.message(kind, REQUEST | ACK | flags, sequence, &header, |message| {
        message.text(libc::IFLA_IFNAME, name);
        body(message);
    });
    netlink.commit(builder.bytes(), sequence, sequence).map_err(|refusal| refusal.error)
}
