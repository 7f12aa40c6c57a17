//! Acts as a client of a virtual IP for `hearth drill`: connects to a TCP port repeatedly, and records when it responds.

use crate::os::sys::STACK_SIZE;
use hearth_api::{ProbeReport, ResponsePeriod};
use hearth_net::Address;
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpStream};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

const PROBE_INTERVAL: Duration = Duration::from_millis(5);
const CONNECT_TIMEOUT: Duration = Duration::from_millis(30);
/// The shortest gap between two responses that ends a period, in milliseconds.
const RESOLUTION_MS: u64 = (PROBE_INTERVAL.as_millis() + CONNECT_TIMEOUT.as_millis()) as u64;
/// How long a probe continues without being read. It outlasts a restart of the daemon through which a drill reads it.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of periods that are kept. A report must stay small enough for a serial line.
const MAX_PERIODS: usize = 32;

/// A background thread that probes a TCP port until nobody has read its report for 10 s.
#[derive(Debug)]
pub struct PortProbe {
    started_at: Instant,
    /// The periods so far. `elapsed_ms` is the time of the latest read. The thread holds a reference while it is running.
    report: Arc<Mutex<ProbeReport>>,
}

impl PortProbe {
    /// Starts probing `target`.
    ///
    /// # Errors
    /// Fails if the thread cannot be started.
    pub fn start(target: SocketAddr) -> io::Result<PortProbe> {
        let (started_at, report) = (Instant::now(), Arc::<Mutex<ProbeReport>>::default());
        let shared = report.clone();
        let thread = std::thread::Builder::new().name("drill".into()).stack_size(STACK_SIZE);
        thread.spawn(move || probe_until_idle(target, started_at, &shared))?;
        Ok(PortProbe { started_at, report })
    }

    /// Returns the latest periods of responses, and keeps the probe running.
    pub fn read_report(&self) -> ProbeReport {
        let mut report = self.report.lock().unwrap_or_else(PoisonError::into_inner);
        report.elapsed_ms = self.started_at.elapsed().as_millis() as u64;
        report.clone()
    }

    /// Returns false once the probe has ended.
    pub fn is_running(&self) -> bool {
        Arc::strong_count(&self.report) > 1
    }
}

fn probe_until_idle(target: SocketAddr, started_at: Instant, report: &Mutex<ProbeReport>) {
    // In doubt, the address counts as local, because only a response from another node can make a drill pass.
    let has_address = || Address::read_all().map_or(true, |all| all.iter().any(|address| address.ip == target.ip()));
    loop {
        let (at_ms, had_address) = (started_at.elapsed().as_millis() as u64, has_address());
        let result = TcpStream::connect_timeout(&target, CONNECT_TIMEOUT).map(drop).map_err(|error| error.kind());
        // The address may have arrived or left during the attempt.
        let (is_accepted, is_local) = (result.is_ok(), had_address || has_address());

        let mut report = report.lock().unwrap_or_else(PoisonError::into_inner);
        if at_ms > report.elapsed_ms + IDLE_TIMEOUT.as_millis() as u64 {
            return;
        }
        if matches!(result, Ok(()) | Err(ErrorKind::ConnectionRefused)) {
            let response = ResponsePeriod { first_ms: at_ms, last_ms: at_ms, is_accepted, is_local };
            record_response(&mut report.periods, response);
        }
        drop(report);
        std::thread::sleep(PROBE_INTERVAL);
    }
}

/// Extends the latest period with `response`, or begins a new one.
fn record_response(periods: &mut Vec<ResponsePeriod>, response: ResponsePeriod) {
    let is_continued = |last: &&mut ResponsePeriod| {
        (last.is_accepted, last.is_local) == (response.is_accepted, response.is_local)
            && response.first_ms < last.last_ms + RESOLUTION_MS
    };
    match periods.last_mut().filter(is_continued) {
        Some(last) => last.last_ms = response.last_ms,
        None => periods.push(response),
    }
    periods.drain(..periods.len().saturating_sub(MAX_PERIODS));
}
