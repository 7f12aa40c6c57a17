//! Heartbeats over a shared disk. A disk may hang for minutes, so a thread of its own waits for it; here is only the end of a
//! socket, which is read and written like that of a network and holds nobody up.

use super::{Arrival, Failure, Links, Source};
use crate::clock;
use crate::shared_disk::{SharedDisk, number, wall_ms};
use hearth_slots::Courier;
use hearth_types::{NodeName, Timestamp};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixDatagram;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// Looks within a keepalive, and the bounds of the time between two.
const LOOKS: u32 = 4;
const SOONEST: Duration = Duration::from_millis(10);
const LATEST: Duration = Duration::from_millis(250);
/// A packet hangs for so many looks: one may be late.
const STAY: u32 = 3;
/// Without a good look for so many keepalives the disk says nothing of the others: less than half of the least deadtime.
const SILENCE: u64 = 3;
/// A disk that failed is opened again after this.
const RETRY: Duration = Duration::from_secs(1);
/// Longer than any packet with what stands before it.
const LETTER: usize = 2048;

/// What a letter from the thread begins with.
const PACKET: u8 = 0;
const TROUBLE: u8 = 1;
const WELL: u8 = 2;

/// What both ends know.
struct Shared {
    keepalive: AtomicU64,
    /// When the last good look began, in nanoseconds; first, when it was opened.
    looked_at: AtomicU64,
    over: AtomicBool,
}

impl Shared {
    fn every(&self) -> Duration {
        (Duration::from_nanos(self.keepalive.load(Ordering::Relaxed)) / LOOKS).clamp(SOONEST, LATEST)
    }
}

/// The core loop's end.
pub(super) struct Board {
    device: Arc<str>,
    socket: UnixDatagram,
    shared: Arc<Shared>,
    /// What the thread said is wrong.
    trouble: Option<String>,
}

impl Drop for Board {
    fn drop(&mut self) {
        self.shared.over.store(true, Ordering::Relaxed);
    }
}

impl Board {
    /// Begins to look; whether the disk can be used turns out then.
    pub(super) fn open(device: &str, local: &NodeName, keepalive: Duration) -> Result<Board, String> {
        let failed = |error: io::Error| format!("{device} cannot be used: {error}");
        let (socket, other) = UnixDatagram::pair().map_err(failed)?;
        socket.set_nonblocking(true).and_then(|()| other.set_nonblocking(true)).map_err(failed)?;
        let shared = Arc::new(Shared {
            keepalive: AtomicU64::new(keepalive.as_nanos() as u64),
            looked_at: AtomicU64::new(clock::now().0),
            over: AtomicBool::new(false),
        });
        let courier = Courier::new(local.clone(), number().map_err(failed)?);
        let looker =
            Looker { path: device.into(), disk: None, courier, socket: other, shared: shared.clone(), ill: false };
        let thread = std::thread::Builder::new().name("disk-link".into()).stack_size(crate::sys::STACK);
        thread.spawn(move || looker.run()).map_err(failed)?;
        Ok(Board { device: device.into(), socket, shared, trouble: None })
    }

    pub(super) fn set_keepalive(&self, keepalive: Duration) {
        self.shared.keepalive.store(keepalive.as_nanos() as u64, Ordering::Relaxed);
    }

    pub(super) fn socket(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }

    /// Why nothing comes from there, whatever the others say; none: it is looked at.
    pub(super) fn trouble(&self, now: Timestamp) -> Option<String> {
        let looked_at = Timestamp(self.shared.looked_at.load(Ordering::Relaxed));
        let patience = Duration::from_nanos(self.shared.keepalive.load(Ordering::Relaxed) * SILENCE);
        let hangs = now.since(looked_at) > patience;
        self.trouble.clone().or_else(|| hangs.then(|| format!("{} is not responding", self.device)))
    }

    pub(super) fn send(&mut self, now: Timestamp, packet: &[u8], topic: Option<u64>) -> Result<(), Failure> {
        let mut letter = Vec::with_capacity(packet.len() + 9);
        letter.push(u8::from(topic.is_some()));
        letter.extend_from_slice(&topic.unwrap_or_default().to_be_bytes());
        letter.extend_from_slice(packet);
        match self.socket.send(&letter) {
            Ok(_) => {}
            // The thread waits for its disk. A newer heartbeat says more, and the channel repeats the rest.
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
            Err(error) => return Err(Failure::Closed(format!("{}: {error}", self.device))),
        }
        self.trouble(now).map_or(Ok(()), |trouble| Err(Failure::Passing(trouble)))
    }

    pub(super) fn receive(
        &mut self,
        now: Timestamp,
        links: Links,
        limit: usize,
        take: &mut dyn FnMut(Arrival<'_>),
    ) -> Result<bool, Failure> {
        let mut letter = [0; LETTER];
        for _ in 0..limit {
            let length = match self.socket.recv(&mut letter) {
                Ok(length) => length,
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {
                    return Ok(false);
                }
                Err(error) => return Err(Failure::Closed(format!("{}: {error}", self.device))),
            };
            let Some((kind, bytes)) = letter[..length].split_first() else { continue };
            match *kind {
                PACKET => {
                    take(Arrival { bytes, links, source: Source::Device(self.device.clone()), received_at: now });
                }
                TROUBLE => {
                    let trouble = format!("{}: {}", self.device, String::from_utf8_lossy(bytes));
                    self.trouble = Some(trouble.clone());
                    return Err(Failure::Passing(trouble));
                }
                _ => self.trouble = None,
            }
        }
        Ok(true)
    }
}

/// The thread that waits for the disk.
struct Looker {
    path: PathBuf,
    disk: Option<SharedDisk>,
    courier: Courier,
    socket: UnixDatagram,
    shared: Arc<Shared>,
    /// The last thing that was said is a trouble.
    ill: bool,
}

impl Looker {
    fn run(mut self) {
        let mut look_at = clock::now();
        while !self.shared.over.load(Ordering::Relaxed) {
            let every = self.shared.every();
            self.courier.keep_for(every * STAY);
            let now = clock::now();
            let write_at = self.courier.due(now).filter(|_| !self.ill);
            self.wait(write_at.map_or(look_at, |at| at.min(look_at)).since(now));
            self.collect();
            let done = self.act(&mut look_at, every);
            if let Err(why) = &done {
                // A path that came back is a new one.
                self.disk = None;
                look_at = clock::now() + RETRY;
                if !self.ill {
                    self.tell(TROUBLE, why.as_bytes());
                }
            } else if self.ill && self.disk.is_some() {
                self.tell(WELL, &[]);
            }
            self.ill = done.is_err() || (self.ill && self.disk.is_none());
        }
    }

    fn wait(&self, span: Duration) {
        let millis = u16::try_from(span.as_micros().div_ceil(1000)).unwrap_or(u16::MAX);
        // Interrupted or not: what is due is looked at behind it.
        let _ = poll(&mut [PollFd::new(self.socket.as_fd(), PollFlags::POLLIN)], PollTimeout::from(millis));
    }

    fn collect(&mut self) {
        let mut letter = [0; LETTER];
        while let Ok(length) = self.socket.recv(&mut letter) {
            let Some((head, packet)) = letter[..length].split_first_chunk::<9>() else { continue };
            let topic = u64::from_be_bytes([head[1], head[2], head[3], head[4], head[5], head[6], head[7], head[8]]);
            self.courier.push((head[0] != 0).then_some(topic), packet.to_vec());
        }
    }

    /// Writes what is new, and looks when that is due.
    fn act(&mut self, look_at: &mut Timestamp, every: Duration) -> Result<(), String> {
        let now = clock::now();
        let looks = now >= *look_at;
        if self.disk.is_none() && !looks {
            return Ok(());
        }
        let disk = match &mut self.disk {
            Some(disk) => disk,
            none => none.insert(SharedDisk::open(&self.path)?),
        };
        if self.courier.due(now).is_some_and(|due| due <= now) {
            self.courier.write(disk, now, wall_ms())?;
        }
        if looks {
            let began_at = clock::now();
            *look_at = began_at + every;
            for packet in self.courier.look(disk)? {
                self.tell(PACKET, &packet);
            }
            self.shared.looked_at.store(began_at.0, Ordering::Relaxed);
        }
        Ok(())
    }

    /// What finds no room is lost, as on a network.
    fn tell(&self, kind: u8, bytes: &[u8]) {
        let letter = [&[kind], bytes].concat();
        let _ = self.socket.send(&letter);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Harm: heartbeats on the networks stop because a disk does not answer, and a healthy machine is given up.
    #[test]
    fn r_wire_7_a_disk_that_hangs_holds_nobody_up_and_accuses_nobody() {
        let (socket, _never_read) = UnixDatagram::pair().unwrap();
        socket.set_nonblocking(true).unwrap();
        let (now, keepalive) = (clock::now(), Duration::from_millis(100));
        let shared = Arc::new(Shared {
            keepalive: AtomicU64::new(keepalive.as_nanos() as u64),
            looked_at: AtomicU64::new(now.0),
            over: AtomicBool::new(false),
        });
        let mut board = Board { device: "/dev/shared".into(), socket, shared, trouble: None };
        for _ in 0..5000 {
            assert!(board.send(now, &[1; 300], None).is_ok());
        }
        let later = now + keepalive * 4;
        assert_eq!(board.trouble(later).as_deref(), Some("/dev/shared is not responding"));
        assert!(matches!(board.send(later, &[1; 300], None), Err(Failure::Passing(_))));
    }
}
