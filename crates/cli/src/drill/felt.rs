//! What a client of an address feels: it knocks again and again, and the longest silence counts.

use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Between two knocks, and how long one is waited for: silences are exact to the sum of both.
const PERIOD: Duration = Duration::from_millis(5);
const PATIENCE: Duration = Duration::from_millis(30);

/// Knocks until it is dropped.
#[derive(Debug)]
pub(super) struct Client {
    answers: Arc<Mutex<Vec<Instant>>>,
    is_open: Arc<AtomicBool>,
    ends: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Client {
    pub(super) fn start(address: IpAddr, port: u16) -> Client {
        let answers = Arc::new(Mutex::new(Vec::new()));
        let (is_open, ends) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicBool::new(false)));
        let (heard, serves, over) = (answers.clone(), is_open.clone(), ends.clone());
        let thread = std::thread::spawn(move || {
            while !over.load(Ordering::Relaxed) {
                let is_there = match TcpStream::connect_timeout(&SocketAddr::new(address, port), PATIENCE) {
                    Ok(_) => {
                        serves.store(true, Ordering::Relaxed);
                        true
                    }
                    // Where nothing has ever listened, a refusal tells of the address. Else the service is down.
                    Err(error) => error.kind() == ErrorKind::ConnectionRefused && !serves.load(Ordering::Relaxed),
                };
                if is_there {
                    heard.lock().unwrap_or_else(PoisonError::into_inner).push(Instant::now());
                }
                std::thread::sleep(PERIOD);
            }
        });
        Client { answers, is_open, ends, thread: Some(thread) }
    }

    /// Whether a service has answered, not the address alone.
    pub(super) fn is_served(&self) -> bool {
        self.is_open.load(Ordering::Relaxed)
    }

    /// Whether it was answered since then.
    pub(super) fn is_answered_since(&self, moment: Instant) -> bool {
        self.answers.lock().unwrap_or_else(PoisonError::into_inner).last().is_some_and(|last| *last > moment)
    }

    /// The longest silence that ended after `from`, up to now.
    pub(super) fn longest_silence(&self, from: Instant) -> Duration {
        let answers = self.answers.lock().unwrap_or_else(PoisonError::into_inner);
        let first = answers.partition_point(|answer| *answer < from);
        let moments = answers[first.saturating_sub(1)..].iter().copied().chain([Instant::now()]);
        let moments: Vec<Instant> = moments.collect();
        moments.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.ends.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // It only counts: one that panicked has nothing more to say.
            let _ = thread.join();
        }
    }
}
