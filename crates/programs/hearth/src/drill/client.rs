//! Measures the interruption that a client sees: connects to an address repeatedly, and finds the longest gap between
//! responses.

use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// The interval between connection attempts. A gap is accurate to this interval plus [`CONNECT_TIMEOUT`].
const PROBE_INTERVAL: Duration = Duration::from_millis(5);
const CONNECT_TIMEOUT: Duration = Duration::from_millis(30);

/// A client that probes a TCP port from a background thread until it is dropped.
#[derive(Debug)]
pub(super) struct ProbeClient {
    response_times: Arc<Mutex<Vec<Instant>>>,
    /// True once a connection to the port has succeeded.
    is_port_open: Arc<AtomicBool>,
    should_stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl ProbeClient {
    pub(super) fn start(address: IpAddr, port: u16) -> ProbeClient {
        let response_times = Arc::new(Mutex::new(Vec::new()));
        let (is_port_open, should_stop) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicBool::new(false)));
        let (thread_response_times, thread_is_open, thread_should_stop) =
            (response_times.clone(), is_port_open.clone(), should_stop.clone());

        let thread = std::thread::spawn(move || {
            while !thread_should_stop.load(Ordering::Relaxed) {
                let has_responded = match TcpStream::connect_timeout(&SocketAddr::new(address, port), CONNECT_TIMEOUT) {
                    Ok(_) => {
                        thread_is_open.store(true, Ordering::Relaxed);
                        true
                    }
                    // If the port has never been open, a refusal shows that the address is up. Otherwise, it means that
                    // the service is down.
                    Err(error) => {
                        error.kind() == ErrorKind::ConnectionRefused && !thread_is_open.load(Ordering::Relaxed)
                    }
                };
                if has_responded {
                    thread_response_times.lock().unwrap_or_else(PoisonError::into_inner).push(Instant::now());
                }
                std::thread::sleep(PROBE_INTERVAL);
            }
        });

        ProbeClient { response_times, is_port_open, should_stop, thread: Some(thread) }
    }

    /// Returns true if a service has accepted a connection, as opposed to the address only refusing it.
    pub(super) fn has_reached_service(&self) -> bool {
        self.is_port_open.load(Ordering::Relaxed)
    }

    /// Returns true if a response has arrived after `since`.
    pub(super) fn has_response_since(&self, since: Instant) -> bool {
        self.response_times.lock().unwrap_or_else(PoisonError::into_inner).last().is_some_and(|last| *last > since)
    }

    /// Returns the longest gap between responses that ended after `from`, including a gap that is still going on.
    pub(super) fn longest_gap(&self, from: Instant) -> Duration {
        let response_times = self.response_times.lock().unwrap_or_else(PoisonError::into_inner);
        let first = response_times.partition_point(|time| *time < from);
        let times = response_times[first.saturating_sub(1)..].iter().copied().chain([Instant::now()]);
        let times: Vec<Instant> = times.collect();
        times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
    }
}

impl Drop for ProbeClient {
    fn drop(&mut self) {
        self.should_stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // The thread only measures, so a panic in it can be ignored.
            let _ = thread.join();
        }
    }
}
