//! Floods a host with packets that it must reject: forged, truncated and replayed copies of its own traffic.

use crate::frames::{PAYLOAD_OFFSET, is_udp, update_headers};
use crate::lab::{Lab, Net};
use crate::now;
use crate::observer::packet_socket;
use anyhow::bail;
use socket2::Socket;
use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

/// The numbers of packets that a flood has sent.
#[derive(Clone, Copy, Debug, Default)]
pub struct FloodStats {
    /// The number of packets with altered bytes.
    pub forged: u64,
    /// The number of packets that were cut off at a random length.
    pub truncated: u64,
    /// The number of packets that were sent again unchanged.
    pub replayed: u64,
    /// The duration of the flood, in nanoseconds.
    pub duration: u64,
}

impl FloodStats {
    /// Returns the total number of packets.
    pub fn packets(&self) -> u64 {
        self.forged + self.truncated + self.replayed
    }
}

/// A flood that runs in a background thread until it has sent all its packets or is dropped.
pub struct Flood {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<FloodStats>>,
}

impl Flood {
    /// Captures the packets that `host` receives on `net` for up to two seconds, and then sends it variations of them.
    ///
    /// The flood has `rate` packets for each second of `duration`. On a busy machine, sending them takes longer.
    ///
    /// # Errors
    /// Fails if no packet was captured.
    pub fn start(lab: &Lab, host: &str, net: Net, rate: u64, duration: Duration) -> anyhow::Result<Self> {
        let (port, mac) = (lab.switch_port(host, net)?, lab.mac_address(host, net)?);
        let socket = lab.switch().in_network(|| packet_socket(&port))?;

        let mut templates: Vec<Vec<u8>> = Vec::new();
        crate::wait_until(Duration::from_secs(2), Duration::from_millis(5), || {
            let mut buffer = [0; 2048];
            let mut source = &socket;
            while let Ok(length) = source.read(&mut buffer) {
                let frame = &buffer[..length];
                if frame[..6] == mac && is_udp(frame) {
                    templates.push(frame.to_vec());
                }
            }
            (templates.len() >= 32).then_some(())
        });
        if templates.is_empty() {
            bail!("nothing passes on {port} that could be replayed");
        }

        let stop = Arc::new(AtomicBool::new(false));
        let thread_stop = stop.clone();
        let run = move || send_flood(&socket, &templates, rate, duration, &thread_stop);
        let thread = Some(std::thread::Builder::new().name("flood".into()).spawn(run)?);
        Ok(Self { stop, thread })
    }

    /// Waits until all packets are sent, and returns their numbers.
    pub fn wait_until_sent(mut self) -> FloodStats {
        let thread = self.thread.take();
        thread.and_then(|thread| thread.join().ok()).unwrap_or_default()
    }
}

impl Drop for Flood {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // A thread that panicked has nothing left to clean up.
            let _ = thread.join();
        }
    }
}

fn send_flood(socket: &Socket, templates: &[Vec<u8>], rate: u64, duration: Duration, stop: &AtomicBool) -> FloodStats {
    let (start, total) = (now(), rate * duration.as_millis() as u64 / 1000);
    let mut stats = FloodStats::default();
    let mut random = start | 1;

    while !stop.load(Ordering::Relaxed) && stats.packets() < total {
        let due_count = total.min((now() - start) * rate / 1_000_000_000);
        while stats.packets() < due_count {
            // xorshift is enough: the packets must be varied, but need not be unpredictable.
            random ^= random << 13;
            random ^= random >> 7;
            random ^= random << 17;

            let mut frame = templates[(random % templates.len() as u64) as usize].clone();
            let payload_len = frame.len() - PAYLOAD_OFFSET;
            match random >> 32 & 3 {
                0 | 3 => {
                    for _ in 0..1 + (random >> 40 & 7) {
                        random = random.rotate_left(11).wrapping_mul(0x9e37_79b9_7f4a_7c15);
                        frame[PAYLOAD_OFFSET + (random >> 8) as usize % payload_len] ^= 1 + (random & 0x7f) as u8;
                    }
                    stats.forged += 1;
                }
                1 => {
                    frame.truncate(PAYLOAD_OFFSET + (random >> 40) as usize % payload_len);
                    stats.truncated += 1;
                }
                _ => stats.replayed += 1,
            }

            update_headers(&mut frame);
            // A full queue drops packets, as a real network does.
            let _ = socket.send(&frame);
        }
        std::thread::sleep(Duration::from_millis(1));
    }

    stats.duration = now() - start;
    stats
}
