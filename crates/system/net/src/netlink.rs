//! The parts of netlink that rtnetlink and nf_tables share: message headers, attributes and sockets.

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{
    AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, bind, getsockname, recv, send, setsockopt,
    socket, sockopt,
};
use socket2::{SockFilter, SockRef};
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The time to wait for a response. The kernel responds at once, so this only keeps a caller from hanging forever.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The size of the buffer for events that arrive while their reader is busy, in bytes.
const RECEIVE_BUFFER_BYTES: usize = 4 << 20;

/// The `NLM_F_REQUEST` message flag.
pub const REQUEST: u16 = libc::NLM_F_REQUEST as u16;
/// The `NLM_F_ACK` message flag.
pub const ACK: u16 = libc::NLM_F_ACK as u16;
/// The `NLM_F_CREATE` message flag.
pub const CREATE: u16 = libc::NLM_F_CREATE as u16;
/// The `NLM_F_REPLACE` message flag.
pub const REPLACE: u16 = libc::NLM_F_REPLACE as u16;
/// The `NLM_F_APPEND` message flag.
pub const APPEND: u16 = libc::NLM_F_APPEND as u16;
/// The `NLM_F_DUMP` message flag.
pub const DUMP: u16 = libc::NLM_F_DUMP as u16;
/// The flag that marks a dump as inconsistent, because the list changed while it was being read.
const DUMP_INTERRUPTED: u16 = 0x10;
const NESTED: u16 = 0x8000;
const TYPE_MASK: u16 = 0x3fff;
const HEADER_LEN: usize = 16;
const FLAGS_OFFSET: usize = 6;
/// The offset of the header field that holds the port of the socket whose request caused the message.
const PORT_OFFSET: u32 = 12;
const ERROR: u16 = libc::NLMSG_ERROR as u16;
const DONE: u16 = libc::NLMSG_DONE as u16;

/// One or more netlink messages being written.
#[derive(Default)]
pub struct MessageBuilder {
    bytes: Vec<u8>,
    /// The offset of the last message.
    last_start: usize,
}

impl MessageBuilder {
    /// Appends one message; `header` is the family's fixed part, `body` adds attributes.
    pub fn message(
        &mut self,
        kind: u16,
        flags: u16,
        sequence: u32,
        header: &[u8],
        body: impl FnOnce(&mut MessageBuilder),
    ) {
        let start = self.bytes.len();
        self.last_start = start;
        self.bytes.extend_from_slice(&0u32.to_ne_bytes());
        self.bytes.extend_from_slice(&kind.to_ne_bytes());
        self.bytes.extend_from_slice(&flags.to_ne_bytes());
        self.bytes.extend_from_slice(&sequence.to_ne_bytes());
        self.bytes.extend_from_slice(&0u32.to_ne_bytes());
        self.bytes.extend_from_slice(header);
        self.pad();

        body(self);
        let length = (self.bytes.len() - start) as u32;
        self.bytes[start..start + 4].copy_from_slice(&length.to_ne_bytes());
    }

    /// Makes the last message request an acknowledgement.
    pub(crate) fn request_acknowledgement(&mut self) {
        let offset = self.last_start + FLAGS_OFFSET;
        if let Some(flags) = u16_at(&self.bytes, offset) {
            self.bytes[offset..offset + 2].copy_from_slice(&(flags | ACK).to_ne_bytes());
        }
    }

    /// Appends an attribute.
    pub fn attribute(&mut self, kind: u16, value: &[u8]) {
        self.bytes.extend_from_slice(&((value.len() + 4) as u16).to_ne_bytes());
        self.bytes.extend_from_slice(&kind.to_ne_bytes());
        self.bytes.extend_from_slice(value);
        self.pad();
    }

    /// Appends a NUL-terminated string attribute.
    pub fn text(&mut self, kind: u16, value: &str) {
        let mut bytes = value.as_bytes().to_vec();
        bytes.push(0);
        self.attribute(kind, &bytes);
    }

    /// Appends a number in network byte order, which nf_tables uses for all numbers.
    pub fn number(&mut self, kind: u16, value: u32) {
        self.attribute(kind, &value.to_be_bytes());
    }

    /// Appends a nested attribute, whose contents `body` writes.
    pub fn nest(&mut self, kind: u16, body: impl FnOnce(&mut MessageBuilder)) {
        let start = self.bytes.len();
        self.attribute(kind | NESTED, &[]);
        body(self);
        let length = (self.bytes.len() - start) as u16;
        self.bytes[start..start + 2].copy_from_slice(&length.to_ne_bytes());
    }

    fn pad(&mut self) {
        while !self.bytes.len().is_multiple_of(4) {
            self.bytes.push(0);
        }
    }

    /// Returns the encoded messages.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }
}

/// A message from the kernel.
#[derive(Clone, Debug)]
pub struct NetlinkMessage {
    /// The message type.
    pub kind: u16,
    /// The sequence number of the request that the message belongs to.
    pub sequence: u32,
    /// The netlink port of the socket that caused the message, or 0 for the kernel itself.
    pub port: u32,
    /// The bytes after the netlink header.
    pub body: Vec<u8>,
    flags: u16,
}

impl NetlinkMessage {
    /// Returns the negative error number of an acknowledgement or of the end of a list, or 0 for success. A list that the
    /// kernel could not finish ends with an error, and must not be mistaken for a complete one.
    fn error(&self) -> Option<i32> {
        matches!(self.kind, ERROR | DONE).then(|| u32_at(&self.body, 0).unwrap_or_default() as i32)
    }

    /// Returns the attributes that follow a fixed header of `header_len` bytes.
    pub fn attributes(&self, header_len: usize) -> AttributeIter<'_> {
        AttributeIter(self.body.get(header_len..).unwrap_or_default())
    }
}

/// An iterator over attributes, which yields the type (without flags) and value of each.
#[derive(Clone)]
pub struct AttributeIter<'a>(pub &'a [u8]);

impl<'a> Iterator for AttributeIter<'a> {
    type Item = (u16, &'a [u8]);
    fn next(&mut self) -> Option<Self::Item> {
        let length = usize::from(u16_at(self.0, 0)?);
        let kind = u16_at(self.0, 2)? & TYPE_MASK;
        let value = self.0.get(4..length)?;
        self.0 = self.0.get(length.next_multiple_of(4)..).unwrap_or_default();
        Some((kind, value))
    }
}

/// Reads a native-endian `u16` at `offset`, or returns `None` if `bytes` is too short.
pub fn u16_at(bytes: &[u8], offset: usize) -> Option<u16> {
    Some(u16::from_ne_bytes(bytes.get(offset..offset + 2)?.try_into().ok()?))
}

/// Reads a native-endian `u32` at `offset`, or returns `None` if `bytes` is too short.
pub fn u32_at(bytes: &[u8], offset: usize) -> Option<u32> {
    Some(u32::from_ne_bytes(bytes.get(offset..offset + 4)?.try_into().ok()?))
}

/// Decodes a string attribute up to its terminating NUL.
pub fn parse_string_attribute(value: &[u8]) -> String {
    String::from_utf8_lossy(value.split(|byte| *byte == 0).next().unwrap_or_default()).into_owned()
}

/// A netlink socket.
#[derive(Debug)]
pub struct Netlink {
    fd: OwnedFd,
    port: u32,
    sequence: AtomicU32,
    /// Allows one request at a time, so that no caller reads the response to another's request.
    request_lock: Mutex<()>,
    /// The receive buffer. It is allocated once, because zeroing it costs more than a read that finds nothing.
    buffer: Mutex<Vec<u8>>,
}

impl Netlink {
    /// Opens a socket; `groups` is the mask of event groups to join.
    pub fn open(protocol: SockProtocol, groups: u32) -> io::Result<Netlink> {
        let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
        let fd = socket(AddressFamily::Netlink, SockType::Raw, flags, protocol)?;
        // Best effort: without CAP_NET_ADMIN in the first user namespace the force variant is refused and the default stays.
        if setsockopt(&fd, sockopt::RcvBufForce, &RECEIVE_BUFFER_BYTES).is_err() {
            setsockopt(&fd, sockopt::RcvBuf, &RECEIVE_BUFFER_BYTES)?;
        }
        bind(fd.as_raw_fd(), &NetlinkAddr::new(0, groups))?;
        let port = getsockname::<NetlinkAddr>(fd.as_raw_fd())?.pid();
        Ok(Netlink { fd, port, sequence: AtomicU32::new(1), request_lock: Mutex::default(), buffer: Mutex::default() })
    }

    /// Returns the port number that the kernel has assigned to this socket.
    pub fn port(&self) -> u32 {
        self.port
    }

    /// Ignores the events caused by requests of the socket `port`. The kernel drops them without waking a reader.
    ///
    /// # Errors
    /// Fails if the kernel rejects the socket filter.
    pub fn ignore_port(&self, port: u32) -> io::Result<()> {
        const LOAD: u16 = (libc::BPF_LD | libc::BPF_W | libc::BPF_ABS) as u16;
        const JUMP_IF_EQUAL: u16 = (libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K) as u16;
        const RETURN: u16 = (libc::BPF_RET | libc::BPF_K) as u16;
        // A filter loads numbers in network byte order, but netlink headers are in native byte order.
        let filter = [
            SockFilter::new(LOAD, 0, 0, PORT_OFFSET),
            SockFilter::new(JUMP_IF_EQUAL, 0, 1, port.to_be()),
            SockFilter::new(RETURN, 0, 0, 0),
            SockFilter::new(RETURN, 0, 0, u32::MAX),
        ];
        SockRef::from(&self.fd).attach_filter(&filter)
    }

    /// Returns an unused sequence number.
    pub fn next_sequence(&self) -> u32 {
        self.sequence.fetch_add(1, Ordering::Relaxed)
    }

    /// Marks all sequence numbers up to and including `last` as used.
    pub fn reserve_sequences(&self, last: u32) {
        self.sequence.fetch_max(last + 1, Ordering::Relaxed);
    }

    /// Sends a request without waiting for the response.
    pub fn send(&self, request: &[u8]) -> io::Result<()> {
        let sent = match send(self.fd.as_raw_fd(), request, MsgFlags::empty()) {
            // A transaction must fit into the send buffer, and the gate of a node with hundreds of interfaces does not.
            Err(Errno::EMSGSIZE) => {
                setsockopt(&self.fd, sockopt::SndBufForce, &request.len())?;
                send(self.fd.as_raw_fd(), request, MsgFlags::empty())?
            }
            result => result?,
        };
        if sent != request.len() {
            return Err(io::Error::other("the kernel accepted only part of a netlink request"));
        }
        Ok(())
    }

    /// Returns the messages of the next datagram, or none if nothing has arrived. `ENOBUFS` means that events were
    /// lost.
    pub fn receive(&self) -> io::Result<Vec<NetlinkMessage>> {
        let mut buffer = self.buffer.lock().unwrap_or_else(PoisonError::into_inner);
        buffer.resize(64 << 10, 0);
        match recv(self.fd.as_raw_fd(), &mut buffer, MsgFlags::MSG_TRUNC) {
            // A truncated message is lost, like one that overflowed the socket's buffer.
            Ok(length) if length > buffer.len() => Err(Errno::ENOBUFS.into()),
            Ok(length) => Ok(split_messages(&buffer[..length])),
            Err(Errno::EAGAIN) => Ok(Vec::new()),
            Err(error) => Err(error.into()),
        }
    }

    fn wait_until_readable(&self, deadline: Instant) -> io::Result<()> {
        let remaining = deadline.saturating_duration_since(Instant::now());
        let mut fds = [PollFd::new(self.fd.as_fd(), PollFlags::POLLIN)];
        match poll(&mut fds, PollTimeout::try_from(remaining).unwrap_or(PollTimeout::MAX)) {
            Ok(0) => Err(io::Error::new(io::ErrorKind::TimedOut, "the kernel did not answer a netlink request")),
            Ok(_) | Err(Errno::EINTR) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Sends the messages numbered `first..=last`, of which at least the last requests an acknowledgement. The kernel
    /// reports a refusal in any case, and responds in order. Returns the first refusal, if there is one.
    pub fn commit(&self, request: &[u8], first: u32, last: u32) -> Result<(), NetlinkRefusal> {
        self.exchange(request, first, last, |_| {})
    }

    /// Requests a single object, and returns the response.
    pub(crate) fn query(
        &self,
        kind: u16,
        header: &[u8],
        body: impl FnOnce(&mut MessageBuilder),
    ) -> io::Result<NetlinkMessage> {
        let (sequence, mut builder, mut response) = (self.next_sequence(), MessageBuilder::default(), None);
        builder.message(kind, REQUEST | ACK, sequence, header, body);
        self.exchange(builder.bytes(), sequence, sequence, |message| response = Some(message))
            .map_err(|refusal| refusal.error)?;
        response.ok_or_else(|| io::Error::other("the kernel acknowledged a netlink query without a response"))
    }

    fn exchange(
        &self,
        request: &[u8],
        first: u32,
        last: u32,
        mut on_response: impl FnMut(NetlinkMessage),
    ) -> Result<(), NetlinkRefusal> {
        let _guard = self.request_lock.lock().unwrap_or_else(PoisonError::into_inner);
        self.send(request).map_err(|error| NetlinkRefusal { sequence: first, error })?;

        let deadline = Instant::now() + RESPONSE_TIMEOUT;
        let (mut refused, mut is_complete) = (None, false);
        while !is_complete {
            let messages = self.receive().map_err(|error| NetlinkRefusal { sequence: first, error })?;
            if messages.is_empty() {
                if refused.is_some() {
                    // The kernel does not always acknowledge every message of a refused batch, so stop waiting.
                    break;
                }
                self.wait_until_readable(deadline).map_err(|error| NetlinkRefusal { sequence: first, error })?;
            }

            for message in messages.into_iter().filter(|message| (first..=last).contains(&message.sequence)) {
                let Some(code) = message.error() else {
                    on_response(message);
                    continue;
                };
                is_complete |= message.sequence == last;
                if code != 0 && refused.is_none() {
                    let error = io::Error::from_raw_os_error(-code);
                    refused = Some(NetlinkRefusal { sequence: message.sequence, error });
                }
            }
        }
        refused.map_or(Ok(()), Err)
    }

    /// Dumps a long list without storing it, and calls `on_entry` with the body of each entry. Entries that change
    /// during the dump may be missed. After `limit` entries the dump is abandoned, and the socket must not be used again.
    pub fn stream_dump(
        &self,
        kind: u16,
        header: &[u8],
        mut limit: usize,
        mut on_entry: impl FnMut(&[u8]),
    ) -> io::Result<()> {
        let _guard = self.request_lock.lock().unwrap_or_else(PoisonError::into_inner);
        let (sequence, mut builder) = (self.next_sequence(), MessageBuilder::default());
        builder.message(kind, REQUEST | DUMP, sequence, header, |_| {});
        self.send(builder.bytes())?;

        loop {
            let messages = self.receive()?;
            if messages.is_empty() {
                self.wait_until_readable(Instant::now() + RESPONSE_TIMEOUT)?;
            }
            for message in messages.iter().filter(|message| message.sequence == sequence) {
                match message.error() {
                    Some(0) => return Ok(()),
                    Some(code) => return Err(io::Error::from_raw_os_error(-code)),
                    None if limit == 0 => return Ok(()),
                    None => on_entry(&message.body),
                }
                limit -= 1;
            }
        }
    }

    /// Dumps a list, and starts again if the list changed during the dump.
    pub fn dump(
        &self,
        kind: u16,
        header: &[u8],
        body: impl Fn(&mut MessageBuilder),
    ) -> io::Result<Vec<NetlinkMessage>> {
        let _guard = self.request_lock.lock().unwrap_or_else(PoisonError::into_inner);
        let deadline = Instant::now() + RESPONSE_TIMEOUT;
        'again: loop {
            if Instant::now() >= deadline {
                return Err(io::Error::new(io::ErrorKind::TimedOut, "the list kept changing while it was being read"));
            }
            let sequence = self.next_sequence();
            let mut builder = MessageBuilder::default();
            builder.message(kind, REQUEST | DUMP, sequence, header, &body);
            self.send(builder.bytes())?;

            let (mut list, mut interrupted) = (Vec::new(), false);
            loop {
                let messages = self.receive()?;
                if messages.is_empty() {
                    self.wait_until_readable(deadline)?;
                }
                for message in messages.into_iter().filter(|message| message.sequence == sequence) {
                    interrupted |= message.flags & DUMP_INTERRUPTED != 0;
                    match message.error() {
                        Some(code) if code != 0 => return Err(io::Error::from_raw_os_error(-code)),
                        _ if message.kind == DONE && interrupted => continue 'again,
                        _ if message.kind == DONE => return Ok(list),
                        _ => list.push(message),
                    }
                }
            }
        }
    }
}

impl AsFd for Netlink {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }
}
impl AsRawFd for Netlink {
    fn as_raw_fd(&self) -> std::os::fd::RawFd {
        self.fd.as_raw_fd()
    }
}

/// A message that the kernel refused.
#[derive(Debug)]
pub struct NetlinkRefusal {
    /// The message's sequence number.
    pub sequence: u32,
    /// The kernel's error.
    pub error: io::Error,
}

/// Splits a datagram into its messages. A truncated message is dropped.
pub fn split_messages(mut bytes: &[u8]) -> Vec<NetlinkMessage> {
    let mut messages = Vec::new();
    while let (Some(length), Some(kind), Some(flags), Some(sequence), Some(port)) =
        (u32_at(bytes, 0), u16_at(bytes, 4), u16_at(bytes, 6), u32_at(bytes, 8), u32_at(bytes, 12))
    {
        let length = length as usize;
        let Some(body) = bytes.get(HEADER_LEN..length) else { break };
        messages.push(NetlinkMessage { kind, sequence, port, body: body.to_vec(), flags });
        bytes = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
    }
    messages
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn built_message_parses_back() {
        let mut builder = MessageBuilder::default();
        builder.message(7, REQUEST, 9, &[1, 2, 3, 4], |message| {
            message.text(1, "lo");
            message.nest(2, |inner| inner.number(3, 0x0102_0304));
        });
        let messages = split_messages(builder.bytes());
        assert_eq!(messages.len(), 1);
        assert_eq!((messages[0].kind, messages[0].sequence), (7, 9));
        let attributes: Vec<_> = messages[0].attributes(4).collect();
        assert_eq!(parse_string_attribute(attributes[0].1), "lo");
        assert_eq!(AttributeIter(attributes[1].1).next(), Some((3, &[1u8, 2, 3, 4][..])));
    }

    /// Harm: an address that is missing from an aborted list counts as stopped.
    #[test]
    fn a_list_that_ends_with_an_error_is_not_complete() {
        let mut builder = MessageBuilder::default();
        builder.message(DONE, 0, 1, &(-libc::EMSGSIZE).to_ne_bytes(), |_| {});
        builder.message(DONE, 0, 2, &0_i32.to_ne_bytes(), |_| {});
        let errors: Vec<_> = split_messages(builder.bytes()).iter().map(NetlinkMessage::error).collect();
        assert_eq!(errors, [Some(-libc::EMSGSIZE), Some(0)]);
    }

    #[test]
    fn truncated_messages_are_dropped_not_read_past() {
        let mut builder = MessageBuilder::default();
        builder.message(7, 0, 1, &[0; 4], |message| message.number(1, 5));
        for length in 0..builder.bytes().len() {
            assert!(split_messages(&builder.bytes()[..length]).is_empty());
        }
        assert_eq!(AttributeIter(&[200, 0, 1, 0, 5]).count(), 0);
        assert_eq!(AttributeIter(&[0, 0, 1, 0]).count(), 0);
    }
}
