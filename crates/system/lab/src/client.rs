//! A client that sends requests to the service continuously, and measures the gaps between the responses.

use crate::clock::wall_clock_offset;
use crate::{namespaces::Namespaces, now};
use nix::poll::{PollFd, PollFlags, ppoll};
use nix::sys::socket::{ControlMessageOwned, MsgFlags, recvmsg, setsockopt, sockopt::ReceiveTimestampns};
use nix::sys::time::TimeSpec;
use std::collections::BTreeMap;
use std::io::IoSliceMut;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::os::fd::{AsFd, AsRawFd};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;

/// A response that the client received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientResponse {
    /// The time at which the request was sent.
    pub sent_at: u64,
    /// The time at which the response arrived.
    pub received_at: u64,
    /// The name of the host that responded.
    pub host: String,
}

/// The availability of the service during an interval, as a client measured it.
#[derive(Clone, Debug, Default)]
pub struct ClientStats {
    /// The longest time between two responses, in nanoseconds. Without an outage, this is about the request period.
    pub longest_gap: u64,
    /// The time at which the longest gap began.
    pub gap_start: u64,
    /// The number of requests that were sent.
    pub requests: usize,
    /// The number of requests that were never answered.
    pub lost_requests: usize,
    /// The most consecutive requests that were never answered. A late response, as on a busy machine, does not add to it.
    pub longest_loss: usize,
    /// The number of responses from each host.
    pub responses_by_host: BTreeMap<String, usize>,
    /// The host that sent the last response.
    pub last_host: Option<String>,
}

/// A UDP client that sends requests from a background thread until it is dropped.
pub struct Client {
    shared: Arc<ClientState>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct ClientState {
    stop: AtomicBool,
    log: Mutex<RequestLog>,
}

#[derive(Default)]
struct RequestLog {
    request_times: Vec<u64>,
    responses: Vec<ClientResponse>,
}

impl Client {
    /// Starts sending a request to the UDP service at `service` every `period` nanoseconds, from the network namespace
    /// of `host`.
    ///
    /// # Errors
    /// Fails if the socket cannot be created.
    pub fn start(host: &Namespaces, service: impl Into<SocketAddr>, period: u64) -> anyhow::Result<Self> {
        let service = service.into();
        let local_address: SocketAddr = match service {
            SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
            SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
        };
        let socket = host.in_network(|| Ok(UdpSocket::bind(local_address)?))?;
        socket.set_nonblocking(true)?;
        setsockopt(&socket, ReceiveTimestampns, &true)?;

        let shared = Arc::new(ClientState::default());
        let thread_shared = shared.clone();
        let run = move || run_client(&socket, service, period, &thread_shared);
        let thread = Some(std::thread::Builder::new().name("client".into()).spawn(run)?);
        Ok(Self { shared, thread })
    }

    /// Returns the statistics for the interval from `from` to `to`. A gap can begin with the last response before
    /// `from`, and a gap that is still open at `to` is counted up to `to`.
    pub fn stats(&self, from: u64, to: u64) -> ClientStats {
        let log = self.shared.log.lock().unwrap_or_else(PoisonError::into_inner);
        let mut stats = ClientStats::default();
        let mut previous_at = from;
        let mut answered = std::collections::BTreeSet::new();

        for response in &log.responses {
            if response.sent_at >= from && response.sent_at <= to {
                answered.insert(response.sent_at);
            }
            if response.received_at < from {
                previous_at = response.received_at;
                continue;
            }
            if response.received_at > to {
                continue;
            }

            if response.received_at.saturating_sub(previous_at) > stats.longest_gap {
                (stats.longest_gap, stats.gap_start) = (response.received_at - previous_at, previous_at);
            }
            previous_at = previous_at.max(response.received_at);
            *stats.responses_by_host.entry(response.host.clone()).or_default() += 1;
            stats.last_host = Some(response.host.clone());
        }

        if to.saturating_sub(previous_at) > stats.longest_gap {
            (stats.longest_gap, stats.gap_start) = (to - previous_at, previous_at);
        }

        let requests = log.request_times.iter().filter(|at| **at >= from && **at <= to);
        let mut loss = 0;
        for is_lost in requests.map(|at| !answered.contains(at)) {
            loss = if is_lost { loss + 1 } else { 0 };
            stats.requests += 1;
            stats.lost_requests += usize::from(is_lost);
            stats.longest_loss = stats.longest_loss.max(loss);
        }
        stats
    }

    /// Returns the host that sent the latest response, or `None` if no response has arrived since `since`.
    pub fn last_responder(&self, since: u64) -> Option<String> {
        let log = self.shared.log.lock().unwrap_or_else(PoisonError::into_inner);
        log.responses.last().filter(|response| response.received_at >= since).map(|response| response.host.clone())
    }

    /// Returns all responses that arrived at or after `from`.
    pub fn responses_since(&self, from: u64) -> Vec<ClientResponse> {
        let log = self.shared.log.lock().unwrap_or_else(PoisonError::into_inner);
        log.responses.iter().filter(|response| response.received_at >= from).cloned().collect()
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // A thread that panicked has nothing left to clean up.
            let _ = thread.join();
        }
    }
}

fn run_client(socket: &UdpSocket, service: SocketAddr, period: u64, shared: &ClientState) {
    let mut due = now();
    while !shared.stop.load(Ordering::Relaxed) {
        let at = now();
        if at >= due {
            // Sending fails while the network is down. The request then counts as sent and is never answered.
            let _ = socket.send_to(&at.to_be_bytes(), service);
            shared.log.lock().unwrap_or_else(PoisonError::into_inner).request_times.push(at);
            due = if at - due > period { at + period } else { due + period };
        }

        let remaining = due.saturating_sub(now());
        let mut poll_fds = [PollFd::new(socket.as_fd(), PollFlags::POLLIN)];
        let timeout = TimeSpec::new((remaining / 1_000_000_000) as i64, (remaining % 1_000_000_000) as i64);
        if remaining > 0 {
            let _ = ppoll(&mut poll_fds, Some(timeout), None);
        }

        while let Some(response) = receive_response(socket) {
            shared.log.lock().unwrap_or_else(PoisonError::into_inner).responses.push(response);
        }
    }
}

fn receive_response(socket: &UdpSocket) -> Option<ClientResponse> {
    let mut buffer = [0; 256];
    let mut control_buffer = nix::cmsg_space!(TimeSpec);
    let mut buffers = [IoSliceMut::new(&mut buffer)];
    let message =
        recvmsg::<()>(socket.as_raw_fd(), &mut buffers, Some(&mut control_buffer), MsgFlags::MSG_DONTWAIT).ok()?;

    let timestamp = message.cmsgs().ok()?.find_map(|control| match control {
        ControlMessageOwned::ScmTimestampns(time) => Some(time),
        _ => None,
    });
    let length = message.bytes;
    let received_at = timestamp.map_or_else(now, |time| {
        let wall = i128::from(time.tv_sec()) * 1_000_000_000 + i128::from(time.tv_nsec());
        u64::try_from(wall + wall_clock_offset()).unwrap_or_else(|_| now())
    });

    let (request, host) = buffer[..length].split_first_chunk::<8>()?;
    let host = String::from_utf8_lossy(host).into_owned();
    Some(ClientResponse { sent_at: u64::from_be_bytes(*request), received_at, host })
}
