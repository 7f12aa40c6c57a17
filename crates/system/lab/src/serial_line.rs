//! A serial line between two hosts: two pseudo terminals, and a thread that relays bytes at the line's speed.
//!
//! A pseudo terminal has no speed limit and would transfer the cluster state instantly. Here every byte takes the time
//! of ten bits, so that a cluster is as slow as on a real line.

use crate::lab::Lab;
use crate::now;
use anyhow::Context;
use nix::errno::Errno;
use nix::fcntl::OFlag;
use nix::poll::{PollFd, PollFlags, ppoll};
use nix::pty::{PtyMaster, grantpt, posix_openpt, ptsname_r, unlockpt};
use nix::sys::termios::{SetArg, cfmakeraw, tcgetattr, tcsetattr};
use nix::sys::time::TimeSpec;
use std::fs::{File, OpenOptions};
use std::os::fd::AsFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

/// The maximum number of bytes in transit. They are delivered together when the last one has arrived.
const CHUNK_SIZE: usize = 16;
/// The number of bits that one byte takes on the line: a start bit, eight data bits and a stop bit.
const BITS_PER_BYTE: u64 = 10;
/// The longest time, in nanoseconds, between two checks of the stop flag.
const POLL_INTERVAL: u64 = 10_000_000;

/// A serial line between two hosts, which is removed when this value is dropped.
pub struct SerialLine {
    state: Arc<LineState>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct LineState {
    stop: AtomicBool,
    is_unplugged: AtomicBool,
}

/// One host's end of the line.
struct Terminal {
    master: PtyMaster,
    // Keeping the device open prevents a hang-up on the master side when a daemon exits.
    _device: File,
}

/// The bytes that are in transit in one direction, and their arrival time.
#[derive(Default)]
struct InFlightBytes {
    bytes: Vec<u8>,
    arrives_at: u64,
}

impl SerialLine {
    /// The path at which each host sees its end of the line.
    pub const DEVICE: &'static str = "/mnt/line";

    /// Connects two hosts with a line of `baud` bits per second.
    ///
    /// # Errors
    /// Fails if no pseudo terminal is available, or if a host already has a line.
    pub fn connect(lab: &Lab, hosts: [&str; 2], baud: u32) -> anyhow::Result<Self> {
        let [near, far] = hosts.map(|name| open_terminal(&lab.host_dir(name).join("line")));
        let (near, far) = (near?, far?);
        let state = Arc::new(LineState::default());
        let shared = state.clone();
        let run = move || relay_bytes(&[near, far], &shared, baud);
        let thread = Some(std::thread::Builder::new().name("line".into()).spawn(run)?);
        Ok(Self { state, thread })
    }

    /// Unplugs the serial line, so that all bytes sent from now on are lost. Returns the time just before the fault.
    pub fn unplug(&self) -> u64 {
        let at = now();
        self.state.is_unplugged.store(true, Ordering::Relaxed);
        at
    }
}

impl Drop for SerialLine {
    fn drop(&mut self) {
        self.state.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // A thread that panicked has nothing left to clean up.
            let _ = thread.join();
        }
    }
}

fn open_terminal(link: &Path) -> anyhow::Result<Terminal> {
    let master = posix_openpt(OFlag::O_RDWR | OFlag::O_NOCTTY | OFlag::O_NONBLOCK | OFlag::O_CLOEXEC)
        .context("no pseudo terminal for a serial line")?;
    grantpt(&master)?;
    unlockpt(&master)?;
    let name = ptsname_r(&master)?;
    let device = OpenOptions::new().read(true).write(true).custom_flags(nix::libc::O_NOCTTY).open(&name)?;

    // By default, a terminal echoes its input.
    let mut settings = tcgetattr(&device)?;
    cfmakeraw(&mut settings);
    tcsetattr(&device, SetArg::TCSANOW, &settings)?;

    std::os::unix::fs::symlink(name, link).context("the machine has a line already")?;
    Ok(Terminal { master, _device: device })
}

fn relay_bytes(terminals: &[Terminal; 2], state: &LineState, baud: u32) {
    let mut directions = [InFlightBytes::default(), InFlightBytes::default()];
    while !state.stop.load(Ordering::Relaxed) {
        for (index, in_flight) in directions.iter_mut().enumerate() {
            relay_chunk(&terminals[index].master, &terminals[1 - index].master, in_flight, state, baud);
        }

        let mut poll_fds = Vec::new();
        let mut timeout = POLL_INTERVAL;
        for (terminal, in_flight) in terminals.iter().zip(&directions) {
            if in_flight.bytes.is_empty() {
                poll_fds.push(PollFd::new(terminal.master.as_fd(), PollFlags::POLLIN));
            } else {
                timeout = timeout.min(in_flight.arrives_at.saturating_sub(now()));
            }
        }
        let _ = ppoll(&mut poll_fds, Some(TimeSpec::new(0, timeout as i64)), None);
    }
}

/// Delivers the chunk in transit if it is due, and then reads the next chunk.
fn relay_chunk(from: &PtyMaster, to: &PtyMaster, in_flight: &mut InFlightBytes, state: &LineState, baud: u32) {
    let at = now();
    if !in_flight.bytes.is_empty() && at >= in_flight.arrives_at {
        if !state.is_unplugged.load(Ordering::Relaxed) {
            // As on a real line, bytes are lost if the receiver does not read them.
            let _ = nix::unistd::write(to, &in_flight.bytes);
        }
        in_flight.bytes.clear();
    }

    if in_flight.bytes.is_empty() {
        let mut buffer = [0; CHUNK_SIZE];
        match nix::unistd::read(from, &mut buffer) {
            Ok(count) if count > 0 => {
                in_flight.bytes.extend(&buffer[..count]);
                let transmit_time = count as u64 * BITS_PER_BYTE * 1_000_000_000 / u64::from(baud);
                // Back-to-back chunks are timed from the previous arrival, so that a late wake-up of this thread does
                // not slow the line.
                let is_back_to_back = at.saturating_sub(in_flight.arrives_at) < POLL_INTERVAL;
                in_flight.arrives_at =
                    if is_back_to_back { in_flight.arrives_at + transmit_time } else { at + transmit_time };
            }
            Ok(_) | Err(Errno::EAGAIN | Errno::EIO | Errno::EINTR) => {}
            Err(error) => eprintln!("a serial line of the lab: {error}"),
        }
    }
}
