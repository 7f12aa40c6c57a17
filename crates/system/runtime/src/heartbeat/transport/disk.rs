//! Heartbeats over a shared disk. A disk may hang for minutes, so a separate thread does the I/O. The core loop has
//! only one end of a socket pair, which it uses like a network socket and which never blocks.

use super::{LinkSet, PacketSource, PortFailure, ReceivedPacket};
use crate::os::clock;
use crate::os::random::random_id;
use crate::os::shared_disk::SharedDisk;
use anyhow::anyhow;
use hearth_slots::{DiskError, DiskTransport};
use hearth_types::{NodeName, Timestamp};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixDatagram;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// The number of polls in each keepalive interval.
const POLLS_PER_KEEPALIVE: u32 = 4;
/// The bounds of the time between two polls.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(10);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The number of poll intervals for which a packet stays on the disk, because a poll may be late.
const RETENTION_POLLS: u32 = 3;
/// The number of keepalive intervals without a successful poll after which the disk counts as hung. Missing heartbeats
/// on a hung disk do not show that a peer is dead. This time is less than half of the minimum deadtime.
const HUNG_AFTER_KEEPALIVES: u64 = 3;
/// The delay before a failed disk is reopened.
const REOPEN_INTERVAL: Duration = Duration::from_secs(1);
/// The buffer size for the socket pair. It exceeds any packet with its header.
const MAX_MESSAGE_BYTES: usize = 2048;

/// The first byte of a message from the thread.
const MESSAGE_PACKET: u8 = 0;
const MESSAGE_FAILED: u8 = 1;
const MESSAGE_RECOVERED: u8 = 2;

/// The state that the core loop and the disk thread share.
struct DiskLinkState {
    keepalive: AtomicU64,
    /// The start of the last successful poll, in nanoseconds. Initially the time at which the link was opened.
    polled_at: AtomicU64,
    should_stop: AtomicBool,
}

impl DiskLinkState {
    fn poll_interval(&self) -> Duration {
        (Duration::from_nanos(self.keepalive.load(Ordering::Relaxed)) / POLLS_PER_KEEPALIVE)
            .clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL)
    }
}

/// The core loop's end of a heartbeat path over a shared disk.
pub(super) struct DiskLink {
    device: Arc<str>,
    socket: UnixDatagram,
    shared: Arc<DiskLinkState>,
    /// The error that the thread last reported.
    error: Option<String>,
}

impl Drop for DiskLink {
    fn drop(&mut self) {
        self.shared.should_stop.store(true, Ordering::Relaxed);
    }
}

impl DiskLink {
    /// Starts the thread. Whether the disk is usable is reported later.
    pub(super) fn open(device: &str, local: &NodeName, keepalive: Duration) -> anyhow::Result<DiskLink> {
        let describe = |error: io::Error| anyhow!(error).context(format!("{device} cannot be used"));
        let (socket, worker_socket) = UnixDatagram::pair().map_err(describe)?;
        socket.set_nonblocking(true).and_then(|()| worker_socket.set_nonblocking(true)).map_err(describe)?;

        let shared = Arc::new(DiskLinkState {
            keepalive: AtomicU64::new(keepalive.as_nanos() as u64),
            polled_at: AtomicU64::new(clock::now().0),
            should_stop: AtomicBool::new(false),
        });

        let transport = DiskTransport::new(local.clone(), random_id().map_err(describe)?);
        let worker = DiskWorker {
            path: device.into(),
            disk: None,
            transport,
            socket: worker_socket,
            shared: shared.clone(),
            has_failed: false,
        };
        let thread = std::thread::Builder::new().name("disk-link".into()).stack_size(crate::os::sys::STACK_SIZE);
        thread.spawn(move || worker.run()).map_err(describe)?;

        Ok(DiskLink { device: device.into(), socket, shared, error: None })
    }

    pub(super) fn set_keepalive(&self, keepalive: Duration) {
        self.shared.keepalive.store(keepalive.as_nanos() as u64, Ordering::Relaxed);
    }

    pub(super) fn socket(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }

    /// Returns the local reason why nothing can be received from the disk, or `None` if the disk is being polled
    /// successfully.
    pub(super) fn error(&self, now: Timestamp) -> Option<String> {
        let polled_at = Timestamp(self.shared.polled_at.load(Ordering::Relaxed));
        let timeout = Duration::from_nanos(self.shared.keepalive.load(Ordering::Relaxed) * HUNG_AFTER_KEEPALIVES);
        let is_hung = now.since(polled_at) > timeout;
        self.error.clone().or_else(|| is_hung.then(|| format!("{} is not responding", self.device)))
    }

    pub(super) fn send(&mut self, now: Timestamp, packet: &[u8], topic: Option<u64>) -> Result<(), PortFailure> {
        let mut message = Vec::with_capacity(packet.len() + 9);
        message.push(u8::from(topic.is_some()));
        message.extend_from_slice(&topic.unwrap_or_default().to_be_bytes());
        message.extend_from_slice(packet);

        match self.socket.send(&message) {
            Ok(_) => {}
            // The thread is blocked on the disk. A newer heartbeat supersedes a lost one, and the channel retransmits
            // other packets.
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
            Err(error) => return Err(PortFailure::Closed(format!("{}: {error}", self.device))),
        }
        self.error(now).map_or(Ok(()), |error| Err(PortFailure::Transient(error)))
    }

    pub(super) fn receive(
        &mut self,
        now: Timestamp,
        links: LinkSet,
        limit: usize,
        on_packet: &mut dyn FnMut(ReceivedPacket<'_>),
    ) -> Result<bool, PortFailure> {
        let mut message = [0; MAX_MESSAGE_BYTES];
        for _ in 0..limit {
            let length = match self.socket.recv(&mut message) {
                Ok(length) => length,
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {
                    return Ok(false);
                }
                Err(error) => return Err(PortFailure::Closed(format!("{}: {error}", self.device))),
            };

            let Some((kind, bytes)) = message[..length].split_first() else { continue };
            match *kind {
                MESSAGE_PACKET => {
                    on_packet(ReceivedPacket {
                        bytes,
                        links,
                        source: PacketSource::Device(self.device.clone()),
                        received_at: now,
                    });
                }
                MESSAGE_FAILED => {
                    let error = format!("{}: {}", self.device, String::from_utf8_lossy(bytes));
                    self.error = Some(error.clone());
                    return Err(PortFailure::Transient(error));
                }
                _ => self.error = None,
            }
        }
        Ok(true)
    }
}

/// The state of the thread that does the disk I/O.
struct DiskWorker {
    path: PathBuf,
    disk: Option<SharedDisk>,
    transport: DiskTransport,
    socket: UnixDatagram,
    shared: Arc<DiskLinkState>,
    /// True if the last state that was reported is an error.
    has_failed: bool,
}

impl DiskWorker {
    fn run(mut self) {
        let mut poll_at = clock::now();
        while !self.shared.should_stop.load(Ordering::Relaxed) {
            let interval = self.shared.poll_interval();
            self.transport.set_retention(interval * RETENTION_POLLS);
            let now = clock::now();
            let write_at = self.transport.next_write_at(now).filter(|_| !self.has_failed);
            self.wait_for_outgoing(write_at.map_or(poll_at, |at| at.min(poll_at)).since(now));
            self.queue_outgoing();

            let result = self.write_and_poll(&mut poll_at, interval);
            if let Err(reason) = &result {
                // Reopen the device, because a storage path that recovers appears as a new device.
                self.disk = None;
                poll_at = clock::now() + REOPEN_INTERVAL;
                if !self.has_failed {
                    self.notify_core_loop(MESSAGE_FAILED, reason.to_string().as_bytes());
                }
            } else if self.has_failed && self.disk.is_some() {
                self.notify_core_loop(MESSAGE_RECOVERED, &[]);
            }
            self.has_failed = result.is_err() || (self.has_failed && self.disk.is_none());
        }
    }

    fn wait_for_outgoing(&self, timeout: Duration) {
        let millis = u16::try_from(timeout.as_micros().div_ceil(1000)).unwrap_or(u16::MAX);
        // An interruption is harmless, because the caller checks what is due afterwards.
        let _ = poll(&mut [PollFd::new(self.socket.as_fd(), PollFlags::POLLIN)], PollTimeout::from(millis));
    }

    fn queue_outgoing(&mut self) {
        let mut message = [0; MAX_MESSAGE_BYTES];
        while let Ok(length) = self.socket.recv(&mut message) {
            let Some((header, packet)) = message[..length].split_first_chunk::<9>() else { continue };
            let topic = u64::from_be_bytes([
                header[1], header[2], header[3], header[4], header[5], header[6], header[7], header[8],
            ]);
            self.transport.push((header[0] != 0).then_some(topic), packet.to_vec());
        }
    }

    /// Writes new packets, and polls the disk if that is due.
    fn write_and_poll(&mut self, poll_at: &mut Timestamp, interval: Duration) -> Result<(), DiskError> {
        let now = clock::now();
        let is_poll_due = now >= *poll_at;
        if self.disk.is_none() && !is_poll_due {
            return Ok(());
        }

        let disk = match &mut self.disk {
            Some(disk) => disk,
            none => none.insert(SharedDisk::open(&self.path)?),
        };
        if self.transport.next_write_at(now).is_some_and(|due| due <= now) {
            self.transport.write(disk, now, clock::wall_now_ms())?;
        }

        if is_poll_due {
            let began_at = clock::now();
            *poll_at = began_at + interval;
            for packet in self.transport.poll(disk)? {
                self.notify_core_loop(MESSAGE_PACKET, &packet);
            }
            self.shared.polled_at.store(began_at.0, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Sends a message to the core loop. If the socket buffer is full, the message is lost, as on a network.
    fn notify_core_loop(&self, kind: u8, bytes: &[u8]) {
        let message = [&[kind], bytes].concat();
        let _ = self.socket.send(&message);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: heartbeats on the networks stop because a disk is not responding, and a healthy node is declared dead.
    #[test]
    fn r_wire_7_a_hung_disk_never_blocks_and_is_reported_as_a_local_error() {
        let (socket, _never_read) = UnixDatagram::pair().unwrap();
        socket.set_nonblocking(true).unwrap();
        let (now, keepalive) = (clock::now(), Duration::from_millis(100));
        let shared = Arc::new(DiskLinkState {
            keepalive: AtomicU64::new(keepalive.as_nanos() as u64),
            polled_at: AtomicU64::new(now.0),
            should_stop: AtomicBool::new(false),
        });
        let mut link = DiskLink { device: "/dev/shared".into(), socket, shared, error: None };

        for _ in 0..5000 {
            assert!(link.send(now, &[1; 300], None).is_ok());
        }

        let later = now + keepalive * 4;
        assert_eq!(link.error(later).as_deref(), Some("/dev/shared is not responding"));
        assert!(matches!(link.send(later, &[1; 300], None), Err(PortFailure::Transient(_))));
    }
}
