//! Finds out which hosts answer for an address, by probing each host separately.
//!
//! The observer sends its probes directly on each switch port and bypasses the bridge, so it also reaches a host that
//! is cut off from all others. A probe consists of an ARP request (for IPv6, a neighbour solicitation) and a UDP
//! request, both sent to the host's MAC address. A response to either counts. Response times are the kernel's receive
//! timestamps.

use crate::clock::wall_clock_offset;
use crate::frames::{Endpoints, arp_request, parse_response, udp_frame};
use crate::frames6::{self, Endpoints6};
use crate::lab::{Lab, Net, OBSERVER_IPV4, OBSERVER_IPV6, OBSERVER_MAC};
use crate::probe_response::ProbeResponse;
use crate::{now, sys};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{ControlMessageOwned, MsgFlags, recvmsg, setsockopt, sockopt::ReceiveTimestampns};
use socket2::{Domain, Protocol, SockFilter, Socket, Type};
use std::collections::BTreeMap;
use std::io::IoSliceMut;
use std::net::IpAddr;
use std::os::fd::{AsFd, AsRawFd};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;

/// A period in which one host answered for the address without interruption.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnershipPeriod {
    /// The name of the host.
    pub host: String,
    /// The time of the first response.
    pub from: u64,
    /// The time of the last response.
    pub to: u64,
}

/// The hosts that answered for the address during an interval.
#[derive(Clone, Debug)]
pub struct Ownership {
    /// The periods of all hosts, sorted by start time.
    pub periods: Vec<OwnershipPeriod>,
    /// The time for which two hosts answered at once, in nanoseconds.
    pub overlap: u64,
    /// The time between two probes of a host, in nanoseconds. A shorter overlap can be missed.
    pub probe_interval: u64,
}

impl Ownership {
    /// Returns the successive owners, without consecutive duplicates.
    pub fn owner_sequence(&self) -> Vec<&str> {
        let mut names: Vec<&str> = self.periods.iter().map(|period| period.host.as_str()).collect();
        names.dedup();
        names
    }
}

/// A background thread that probes every host for one address until this value is dropped.
pub struct Observer {
    shared: Arc<ObserverState>,
    address: IpAddr,
    udp_port: u16,
    probe_interval: u64,
    thread: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct ObserverState {
    stop: AtomicBool,
    ports: Mutex<Vec<ProbedPort>>,
    times: Mutex<ProbeTimes>,
}

#[derive(Default)]
struct ProbeTimes {
    probes: Vec<u64>,
    responses: BTreeMap<String, Vec<u64>>,
}

struct ProbedPort {
    host: String,
    socket: Socket,
    frames: [Vec<u8>; 2],
}

impl Observer {
    /// Starts probing all hosts that are on for `address` and its UDP service, every `probe_interval` nanoseconds.
    ///
    /// # Errors
    /// Fails if a packet socket cannot be opened.
    pub fn start(lab: &Lab, address: impl Into<IpAddr>, udp_port: u16, probe_interval: u64) -> anyhow::Result<Self> {
        let address = address.into();
        let shared = Arc::new(ObserverState::default());
        let mut observer = Self { shared, address, udp_port, probe_interval, thread: None };
        for name in lab.host_names() {
            if lab.is_powered_on(&name) {
                observer.attach_host(lab, &name)?;
            }
        }

        let shared = observer.shared.clone();
        let probe_loop = move || run_probes(&shared, address, probe_interval);
        observer.thread = Some(std::thread::Builder::new().name("observer".into()).spawn(probe_loop)?);
        Ok(observer)
    }

    /// Starts probing a host that has a new interface on the service network, after a power cycle or a replaced
    /// interface.
    ///
    /// # Errors
    /// Fails if the host or its switch port does not exist.
    pub fn attach_host(&self, lab: &Lab, host: &str) -> anyhow::Result<()> {
        let name = lab.switch_port(host, Net::Service)?;
        let socket = lab.switch().in_network(|| packet_socket(&name))?;
        socket.attach_filter(&observer_mac_filter())?;
        setsockopt(&socket, ReceiveTimestampns, &true)?;

        let destination_mac = lab.mac_address(host, Net::Service)?;
        let (source_mac, payload) = (OBSERVER_MAC, b"who are you? ");
        let frames = match self.address {
            IpAddr::V4(destination) => {
                let endpoints = Endpoints { source_mac, source: OBSERVER_IPV4, destination_mac, destination };
                [arp_request(&endpoints), udp_frame(&endpoints, 7, self.udp_port, payload)]
            }
            IpAddr::V6(destination) => {
                let endpoints = Endpoints6 { source_mac, source: OBSERVER_IPV6, destination_mac, destination };
                [frames6::solicitation(&endpoints), frames6::udp_frame(&endpoints, 7, self.udp_port, payload)]
            }
        };

        let mut ports = self.shared.ports.lock().unwrap_or_else(PoisonError::into_inner);
        ports.retain(|port| port.host != host);
        ports.push(ProbedPort { host: host.to_owned(), socket, frames });
        Ok(())
    }

    /// Returns which hosts answered between `from` and `to`, and for how long two answered at once.
    pub fn ownership(&self, from: u64, to: u64) -> Ownership {
        let times = self.shared.times.lock().unwrap_or_else(PoisonError::into_inner);
        let probes = times_within(&times.probes, from, to);
        let mut periods = Vec::new();
        for (host, responses) in &times.responses {
            let others = times.responses.iter().filter(|(name, _)| *name != host).flat_map(|(_, responses)| responses);
            let mut others: Vec<u64> = others.filter(|at| (from..=to).contains(*at)).copied().collect();
            others.sort_unstable();
            periods.extend(ownership_periods(host, probes, times_within(responses, from, to), &others));
        }

        periods.sort_by_key(|period| period.from);
        let overlap = total_overlap(&periods, self.probe_interval);
        Ownership { periods, overlap, probe_interval: self.probe_interval }
    }

    /// Returns the hosts that have answered within the last 25 ms.
    pub fn responding_hosts(&self) -> Vec<String> {
        let since = now().saturating_sub(25_000_000);
        let times = self.shared.times.lock().unwrap_or_else(PoisonError::into_inner);
        let recent = times.responses.iter().filter(|(_, responses)| responses.last().is_some_and(|at| *at >= since));
        recent.map(|(host, _)| host.clone()).collect()
    }
}

impl Drop for Observer {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // A thread that panicked has nothing left to clean up.
            let _ = thread.join();
        }
    }
}

/// Opens a packet socket on one interface of the calling thread's network namespace.
pub(crate) fn packet_socket(interface: &str) -> anyhow::Result<Socket> {
    let index = nix::net::if_::if_nametoindex(interface)?;
    // Use protocol 0 until the socket is bound. Otherwise it would briefly receive from every interface.
    let socket = Socket::new(Domain::PACKET, Type::RAW, Some(Protocol::from(0)))?;
    socket.bind(&sys::link_address(index))?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

/// Returns a BPF filter that accepts only frames for the observer's MAC address, so that a flood on the port is not
/// copied to the socket.
fn observer_mac_filter() -> [SockFilter; 6] {
    let mac = OBSERVER_MAC;
    let high = u32::from_be_bytes([mac[0], mac[1], mac[2], mac[3]]);
    let low = u32::from(u16::from_be_bytes([mac[4], mac[5]]));
    [
        SockFilter::new(0x20, 0, 0, 0),
        SockFilter::new(0x15, 0, 3, high),
        SockFilter::new(0x28, 0, 0, 4),
        SockFilter::new(0x15, 0, 1, low),
        SockFilter::new(0x06, 0, 0, 0xffff),
        SockFilter::new(0x06, 0, 0, 0),
    ]
}

fn run_probes(shared: &ObserverState, address: IpAddr, probe_interval: u64) {
    let mut due = now();
    while !shared.stop.load(Ordering::Relaxed) {
        let ports = shared.ports.lock().unwrap_or_else(PoisonError::into_inner);
        let at = now();
        if at >= due {
            for port in ports.iter() {
                for frame in &port.frames {
                    // Sending fails if the cable is pulled or the host is off. The probe then counts as unanswered.
                    let _ = port.socket.send(frame);
                }
            }
            shared.times.lock().unwrap_or_else(PoisonError::into_inner).probes.push(at);
            due = at.max(due + probe_interval - probe_interval.min(at - due));
            due = if due <= at { at + probe_interval } else { due };
        }

        let mut poll_fds: Vec<PollFd> =
            ports.iter().map(|port| PollFd::new(port.socket.as_fd(), PollFlags::POLLIN)).collect();
        // Wait for at most one probe interval, so that the lock is released regularly and new ports can be attached.
        let timeout_ms = (due.saturating_sub(now()) / 1_000_000) as u16;
        let _ = poll(&mut poll_fds, PollTimeout::from(timeout_ms.min(10)));

        for port in ports.iter() {
            while let Some(at) = receive_response(port, address) {
                let mut times = shared.times.lock().unwrap_or_else(PoisonError::into_inner);
                times.responses.entry(port.host.clone()).or_default().push(at);
            }
        }

        drop(ports);
        let remaining = due.saturating_sub(now());
        std::thread::sleep(std::time::Duration::from_nanos(remaining.min(1_000_000)));
    }
}

/// Returns the receive time of the next queued response for `address`, and skips all other frames.
fn receive_response(port: &ProbedPort, address: IpAddr) -> Option<u64> {
    loop {
        let mut buffer = [0; 256];
        let mut control_buffer = nix::cmsg_space!(nix::sys::time::TimeSpec);
        let mut buffers = [IoSliceMut::new(&mut buffer)];
        let message =
            recvmsg::<()>(port.socket.as_raw_fd(), &mut buffers, Some(&mut control_buffer), MsgFlags::MSG_DONTWAIT);
        let message = match message {
            Ok(message) => message,
            // A pulled cable is reported once, and frames may still be queued after that error.
            Err(nix::errno::Errno::ENETDOWN) => continue,
            Err(_) => return None,
        };

        let timestamp = message.cmsgs().ok()?.find_map(|control| match control {
            ControlMessageOwned::ScmTimestampns(time) => Some(time),
            _ => None,
        });
        let length = message.bytes;
        let at = timestamp.map_or_else(now, |time| {
            let wall = i128::from(time.tv_sec()) * 1_000_000_000 + i128::from(time.tv_nsec());
            u64::try_from(wall + wall_clock_offset()).unwrap_or_else(|_| now())
        });

        match parse_response(&buffer[..length]) {
            Some(ProbeResponse::Neighbour(owner) | ProbeResponse::Udp(owner)) if owner == address => return Some(at),
            _ => {}
        }
    }
}

fn times_within(sorted: &[u64], from: u64, to: u64) -> &[u64] {
    let start = sorted.partition_point(|at| *at < from);
    let end = sorted.partition_point(|at| *at <= to);
    sorted.get(start..end).unwrap_or(&[])
}

/// Groups the responses of one host into periods of ownership.
///
/// A period ends when more than two consecutive probes are unanswered. A pause in the probing does not end it. If
/// another host answered meanwhile, the period ends at the first unanswered probe: all hosts are probed at the same
/// time, so this host did not have the address then. That case matters because a failed start can give an address back
/// within two probes.
fn ownership_periods(host: &str, probes: &[u64], responses: &[u64], other_responses: &[u64]) -> Vec<OwnershipPeriod> {
    let mut periods: Vec<OwnershipPeriod> = Vec::new();
    for at in responses {
        match periods.last_mut() {
            Some(period) if is_same_period(period.to, *at, probes, other_responses) => period.to = *at,
            _ => periods.push(OwnershipPeriod { host: host.to_owned(), from: *at, to: *at }),
        }
    }
    periods
}

/// Returns true if two consecutive responses of a host belong to the same period.
fn is_same_period(before: u64, after: u64, probes: &[u64], other_responses: &[u64]) -> bool {
    let probe_count = times_within(probes, before + 1, after).len();
    let other_host_responded = !times_within(other_responses, before, after).is_empty();
    let max_probes = if other_host_responded { 1 } else { 3 };
    probe_count <= max_probes
}

/// Returns the total time for which periods of different hosts overlap. Each overlap counts as at least one probe
/// interval.
fn total_overlap(periods: &[OwnershipPeriod], probe_interval: u64) -> u64 {
    let mut sum = 0;
    for (index, first) in periods.iter().enumerate() {
        for second in &periods[index + 1..] {
            let (from, to) = (first.from.max(second.from), first.to.min(second.to));
            if first.host != second.host && from <= to {
                sum += (to - from).max(probe_interval);
            }
        }
    }
    sum
}

#[cfg(test)]
mod tests {
    use super::*;

    fn period(host: &str, from: u64, to: u64) -> OwnershipPeriod {
        OwnershipPeriod { host: host.into(), from, to }
    }

    #[test]
    fn handover_is_no_overlap_but_a_single_response_counts_as_one_interval() {
        assert_eq!(total_overlap(&[period("a", 0, 100), period("b", 101, 200)], 4), 0);
        assert_eq!(total_overlap(&[period("a", 0, 100), period("b", 50, 50)], 4), 4);
        assert_eq!(total_overlap(&[period("a", 0, 100), period("b", 40, 200)], 4), 60);
    }

    #[test]
    fn period_ends_after_three_unanswered_probes_but_not_while_the_observer_pauses() {
        let probes = [0, 4, 8, 12, 16, 20, 120, 124];
        assert_eq!(ownership_periods("a", &probes, &[1, 5, 21, 121], &[]), [period("a", 1, 5), period("a", 21, 121)]);
    }

    #[test]
    fn address_returned_between_two_probes_is_no_overlap() {
        let probes = [0, 4, 8, 12, 16, 20];
        let (b, a) = ([1, 5, 13, 17], [9]);
        let mut periods = ownership_periods("b", &probes, &b, &a);
        periods.extend(ownership_periods("a", &probes, &a, &b));
        assert_eq!(periods, [period("b", 1, 5), period("b", 13, 17), period("a", 9, 9)]);
        assert_eq!(total_overlap(&periods, 4), 0);
    }

    #[test]
    fn two_hosts_that_answer_the_same_probe_overlap() {
        let probes = [0, 4, 8, 12];
        let (b, a) = ([1, 5, 9, 13], [6]);
        let mut periods = ownership_periods("b", &probes, &b, &a);
        periods.extend(ownership_periods("a", &probes, &a, &b));
        assert_eq!(total_overlap(&periods, 4), 4);
    }
}
