//! Marks: what lets leased addresses answer for a while (R-LEASE-8).

use super::absent;
use crate::{packet, rules};
use socket2::{MsgHdr, SockAddr, Socket};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, IoSlice};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// The loopback interface has this number in every network namespace.
const LOOPBACK: u32 = 1;

/// What came of a tick.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ticked {
    /// It answers for that long from the mark.
    For(Duration),
    /// Nothing: the right ends too soon for the shortest mark.
    Short,
    /// Nothing: the mark came too long after the clock was read. It can be tried again.
    Late,
}

/// Sends the marks while which addresses may answer. Clones share the socket; any thread may tick.
///
/// One socket for all marks: the kernel takes some 10 ms to close each packet socket, and a killed daemon is replaced
/// only when all of its sockets are closed.
#[derive(Clone, Debug)]
pub struct Ticker {
    marker: Arc<Mutex<Marker>>,
    exit: SockAddr,
    lease_ns: Arc<AtomicU64>,
}

#[derive(Debug)]
struct Marker {
    socket: Socket,
    /// Of the last tick. The first one is drawn: a mark of a daemon before, however late, is none of ours.
    number: u32,
    /// Its packet, which ends with the number.
    frame: Vec<u8>,
}

impl Marker {
    fn begin_tick(&mut self) {
        self.number = self.number.wrapping_add(1);
        if let Some(end) = self.frame.last_chunk_mut() {
            *end = self.number.to_ne_bytes();
        }
    }

    /// Sends it. A rule drops what it takes, and the kernel says so.
    fn is_taken(&self, mark: u32, exit: &SockAddr) -> io::Result<bool> {
        let (frame, control) = ([IoSlice::new(&self.frame)], marking(mark));
        match self.socket.sendmsg(&MsgHdr::new().with_addr(exit).with_buffers(&frame).with_control(&control), 0) {
            Err(error) if error.raw_os_error() == Some(libc::ENOBUFS) => Ok(true),
            Err(error) => Err(error),
            Ok(_) => Ok(false),
        }
    }
}

/// Bytes of a `struct cmsghdr`: its length, its level and its type.
const CONTROL: usize = size_of::<usize>() + 8;

/// The control message that gives one packet a mark (SO_MARK), which saves a system call.
fn marking(mark: u32) -> [u8; CONTROL + 4] {
    let mut message = [0; CONTROL + 4];
    let (length, rest) = message.split_at_mut(size_of::<usize>());
    length.copy_from_slice(&(CONTROL + 4).to_ne_bytes());
    rest.copy_from_slice(
        [libc::SOL_SOCKET.to_ne_bytes(), libc::SO_MARK.to_ne_bytes(), mark.to_ne_bytes()].as_flattened(),
    );
    message
}

impl Ticker {
    pub(super) fn new(lease: Duration) -> io::Result<Ticker> {
        let number = RandomState::new().hash_one(LOOPBACK) as u32;
        let marker = Marker { socket: packet::sender()?, number, frame: packet::tick(number) };
        let ticker = Ticker {
            marker: Arc::new(Mutex::new(marker)),
            exit: packet::exit(LOOPBACK, packet::IPV4),
            lease_ns: Arc::default(),
        };
        ticker.store(lease);
        Ok(ticker)
    }

    pub(super) fn store(&self, lease: Duration) {
        self.lease_ns.store(lease.as_nanos() as u64, Ordering::SeqCst);
    }

    /// Lets addresses answer for the longest mark that ends within what is `left` of the right to them. The tick is armed
    /// first, `left` is asked behind that, and the kernel takes the mark only while the tick is armed: a machine that
    /// stands still on the way, for however long, opens nothing that outlasts the right. An error means that nothing was renewed,
    /// for example because the table is gone.
    pub fn tick(&self, left: &dyn Fn() -> Duration) -> io::Result<Ticked> {
        let lease = Duration::from_nanos(self.lease_ns.load(Ordering::SeqCst));
        let mut marker = self.marker.lock().unwrap_or_else(PoisonError::into_inner);
        marker.begin_tick();
        if !marker.is_taken(rules::mark(lease, rules::ARM), &self.exit)? {
            return Err(absent());
        }
        let left = left().saturating_sub(rules::armed_for(lease));
        let Some((step, span)) = rules::holds(lease).rev().find(|(_, span)| *span <= left) else {
            return Ok(Ticked::Short);
        };
        let taken = marker.is_taken(rules::mark(lease, step), &self.exit)?;
        Ok(if taken { Ticked::For(span) } else { Ticked::Late })
    }
}
