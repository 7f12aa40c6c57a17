//! Controls one guest: switches its power, runs commands in it, collects its events, and injects faults.

use super::event::{EventKind, GUEST_NAMES, GuestEvent, GuestIndex};
use super::network::VirtualNetwork;
use super::qemu::{self, GuestConfig};
use crate::sys;
use anyhow::{Context, bail};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::process::Child;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The timeout for a response from QEMU itself. It is long because QEMU runs at a low priority, and the host may be
/// busy.
const QMP_TIMEOUT: Duration = Duration::from_secs(60);

/// A request from a guest's fence agent to the power switch.
pub struct PowerRequest {
    /// The guest that sent the request.
    pub guest: GuestIndex,
    /// The power cycle of that guest in which the request was sent.
    pub power_cycle: u32,
    /// The request id, which the response repeats.
    pub id: String,
    /// The fence action, such as `off`, `on`, `reboot`, `status` or `monitor`.
    pub action: String,
    /// The socket to which the response is written.
    pub response_stream: UnixStream,
}

/// A QEMU guest, which may be powered on or off.
pub struct VirtualMachine {
    guest: GuestIndex,
    config: GuestConfig,
    network: Arc<VirtualNetwork>,
    events: Sender<GuestEvent>,
    power_requests: Sender<PowerRequest>,
    process: Mutex<Option<QemuProcess>>,
    power_cycles: AtomicU64,
}

/// The QEMU process of a guest that is powered on.
struct QemuProcess {
    child: Child,
    power_cycle: u32,
    powered_off: Arc<AtomicBool>,
    qmp: UnixStream,
    qmp_responses: Receiver<Value>,
    command_port: Arc<Mutex<UnixStream>>,
    pending_commands: Arc<PendingCommands>,
}

/// The commands that have not been answered yet.
#[derive(Default)]
struct PendingCommands {
    next_id: AtomicU64,
    responders: Mutex<BTreeMap<String, Sender<(i64, String)>>>,
}

impl VirtualMachine {
    /// Creates a guest that is powered off.
    pub fn new(
        guest: GuestIndex,
        config: GuestConfig,
        network: Arc<VirtualNetwork>,
        events: Sender<GuestEvent>,
        power_requests: Sender<PowerRequest>,
    ) -> Self {
        Self {
            guest,
            config,
            network,
            events,
            power_requests,
            process: Mutex::new(None),
            power_cycles: AtomicU64::new(0),
        }
    }

    /// Powers the guest on, unless it is already on.
    ///
    /// # Errors
    /// When QEMU cannot be started or does not respond.
    pub fn power_on(&self) -> anyhow::Result<()> {
        let mut running = self.lock_process();
        if running.is_some() {
            return Ok(());
        }

        let power_cycle = self.power_cycles.fetch_add(1, Ordering::SeqCst) as u32;
        let (child, sockets) = qemu::start_qemu(self.guest, &self.config).context("QEMU cannot be started")?;
        let powered_off = Arc::new(AtomicBool::new(false));
        let (sender, qmp_responses) = channel();
        let pending = Arc::new(PendingCommands::default());

        // Store the process first, so that it is killed even if a later step fails.
        let process = running.insert(QemuProcess {
            child,
            power_cycle,
            powered_off: powered_off.clone(),
            qmp: sockets.qmp.try_clone()?,
            qmp_responses,
            command_port: Arc::new(Mutex::new(sockets.commands.try_clone()?)),
            pending_commands: pending.clone(),
        });

        self.network.connect_guest(self.guest, sockets.cards, sockets.serial, powered_off)?;
        self.spawn_event_reader(power_cycle, sockets.init_events, parse_init_event);
        self.spawn_event_reader(power_cycle, sockets.writer_events, parse_writer_event);
        self.spawn_event_reader(power_cycle, sockets.held_resource_samples, |line| Some(EventKind::Holds(line.into())));
        self.spawn_qmp_reader(power_cycle, sockets.qmp, sender);
        self.spawn_power_reader(power_cycle, sockets.power_requests)?;
        std::thread::spawn(move || dispatch_responses(sockets.commands, &pending));

        process.send_qmp(&json!({ "execute": "qmp_capabilities" })).map(drop)
    }

    /// Cuts the power by killing QEMU with SIGKILL. Returns when the process has exited.
    pub fn power_off(&self) {
        let mut running = self.lock_process();
        let Some(mut process) = running.take() else { return };
        process.powered_off.store(true, Ordering::SeqCst);
        // QEMU may already have exited.
        let _ = process.child.kill();
        let _ = process.child.wait();
        let _ = self.events.send(GuestEvent {
            at: Instant::now(),
            guest: self.guest,
            power_cycle: process.power_cycle,
            kind: EventKind::PoweredOff,
        });
    }

    /// Returns true if the guest is powered on.
    pub fn has_power(&self) -> bool {
        self.lock_process().is_some()
    }

    /// Runs a line of shell in the guest, and returns its exit code and stdout.
    ///
    /// # Errors
    /// When the guest is off, or does not respond within `timeout`.
    pub fn run_command(&self, line: &str, timeout: Duration) -> anyhow::Result<(i64, String)> {
        let (response, command_port, id, pending) = {
            let running = self.lock_process();
            let running = running.as_ref().context("the guest is powered off")?;
            let id =
                format!("{}-{}", running.power_cycle, running.pending_commands.next_id.fetch_add(1, Ordering::SeqCst));
            let (sender, response) = channel();
            running
                .pending_commands
                .responders
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .insert(id.clone(), sender);
            (response, running.command_port.clone(), id, running.pending_commands.clone())
        };

        writeln!(command_port.lock().unwrap_or_else(PoisonError::into_inner), "{id} {line}")?;
        let result = response.recv_timeout(timeout);
        pending.responders.lock().unwrap_or_else(PoisonError::into_inner).remove(&id);
        result.with_context(|| format!("{} did not respond within {timeout:?}: {line}", GUEST_NAMES[self.guest]))
    }

    /// Starts a line of shell in the guest without waiting for it, because the command may crash the guest.
    ///
    /// # Errors
    /// When the guest is off.
    pub fn spawn_command(&self, line: &str) -> anyhow::Result<()> {
        let running = self.lock_process();
        let running = running.as_ref().context("the guest is powered off")?;
        let mut command_port = running.command_port.lock().unwrap_or_else(PoisonError::into_inner);
        writeln!(command_port, "none {line}").context("cannot send a command to the guest")
    }

    /// Pauses or resumes the guest in the hypervisor. The guest's clocks stop while it is paused.
    ///
    /// # Errors
    /// When QEMU rejects the command.
    pub fn set_paused(&self, paused: bool) -> anyhow::Result<()> {
        self.send_qmp(&json!({ "execute": if paused { "stop" } else { "cont" } })).map(drop)
    }

    /// Plugs or unplugs the cable of the guest's first network card, which changes its carrier.
    ///
    /// # Errors
    /// When QEMU rejects the command.
    pub fn set_carrier(&self, up: bool) -> anyhow::Result<()> {
        self.set_card_carrier(0, up)
    }

    /// Plugs or unplugs the cable of the given network card.
    ///
    /// # Errors
    /// When QEMU rejects the command.
    pub fn set_card_carrier(&self, card: usize, up: bool) -> anyhow::Result<()> {
        let arguments = json!({ "name": format!("net{card}"), "up": up });
        self.send_qmp(&json!({ "execute": "set_link", "arguments": arguments })).map(drop)
    }

    /// Stops the thread that emulates the guest's CPU, until the returned guard is dropped. Emulated devices keep
    /// running. The guard must be dropped on the calling thread.
    ///
    /// # Errors
    /// When the thread cannot be stopped without also blocking the rest of QEMU.
    pub fn freeze_processor(&self) -> anyhow::Result<FrozenCpu> {
        let cpus = self.send_qmp(&json!({ "execute": "query-cpus-fast" }))?;
        let thread = cpus[0]["thread-id"].as_i64().and_then(|thread| i32::try_from(thread).ok());
        let thread = thread.context("QEMU does not name the thread of its processor")?;

        for _ in 0..20 {
            sys::stop_thread(thread).context("the processor's thread cannot be stopped")?;
            let frozen = FrozenCpu(thread);

            let running = self.lock_process();
            let running = running.as_ref().context("the guest is powered off")?;
            // If the thread was stopped while it held QEMU's global lock, the devices are frozen as well, so try again.
            if running.qmp_with_timeout(&json!({ "execute": "query-status" }), Duration::from_millis(300)).is_ok() {
                return Ok(frozen);
            }
            drop(frozen);
            // Consume the late response to the query.
            running.qmp_responses.recv_timeout(QMP_TIMEOUT).context("QEMU did not resume")?;
        }
        bail!("the processor always holds QEMU's lock when it is stopped")
    }

    fn send_qmp(&self, command: &Value) -> anyhow::Result<Value> {
        self.lock_process().as_ref().context("the guest is powered off")?.send_qmp(command)
    }

    fn lock_process(&self) -> MutexGuard<'_, Option<QemuProcess>> {
        self.process.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts a thread that converts the lines from a port to events, until the guest is powered off.
    fn spawn_event_reader(&self, power_cycle: u32, stream: UnixStream, parse: fn(&str) -> Option<EventKind>) {
        let (guest, events) = (self.guest, self.events.clone());
        std::thread::spawn(move || {
            for line in BufReader::new(stream).lines().map_while(Result::ok) {
                if let Some(kind) = parse(&line) {
                    let _ = events.send(GuestEvent { at: Instant::now(), guest, power_cycle, kind });
                }
            }
        });
    }

    fn spawn_qmp_reader(&self, power_cycle: u32, stream: UnixStream, qmp_responses: Sender<Value>) {
        let (guest, events) = (self.guest, self.events.clone());
        std::thread::spawn(move || {
            for line in BufReader::new(stream).lines().map_while(Result::ok) {
                let at = Instant::now();
                let Ok(message) = serde_json::from_str::<Value>(&line) else { continue };
                let kind = match message["event"].as_str() {
                    Some("RESET") => EventKind::Reset,
                    Some("WATCHDOG") => EventKind::WatchdogFired,
                    Some(_) => continue,
                    None => {
                        if message.get("return").is_some() || message.get("error").is_some() {
                            let _ = qmp_responses.send(message);
                        }
                        continue;
                    }
                };
                let _ = events.send(GuestEvent { at, guest, power_cycle, kind });
            }
            let _ = events.send(GuestEvent { at: Instant::now(), guest, power_cycle, kind: EventKind::PoweredOff });
        });
    }

    fn spawn_power_reader(&self, power_cycle: u32, stream: UnixStream) -> std::io::Result<()> {
        let (guest, power_requests, writer) = (self.guest, self.power_requests.clone(), stream.try_clone()?);
        std::thread::spawn(move || {
            for line in BufReader::new(stream).lines().map_while(Result::ok) {
                if let Some((id, action)) = line.split_once(' ')
                    && let Ok(response_stream) = writer.try_clone()
                {
                    let _ = power_requests.send(PowerRequest {
                        guest,
                        power_cycle,
                        id: id.into(),
                        action: action.into(),
                        response_stream,
                    });
                }
            }
        });
        Ok(())
    }
}

impl Drop for VirtualMachine {
    fn drop(&mut self) {
        self.power_off();
    }
}

/// A guard that keeps a guest's CPU thread stopped until it is dropped.
#[must_use]
pub struct FrozenCpu(i32);

impl Drop for FrozenCpu {
    fn drop(&mut self) {
        // If the thread has exited in the meantime, there is nothing to release.
        let _ = sys::release_thread(self.0);
    }
}

impl QemuProcess {
    fn send_qmp(&self, command: &Value) -> anyhow::Result<Value> {
        self.qmp_with_timeout(command, QMP_TIMEOUT)
    }

    fn qmp_with_timeout(&self, command: &Value, timeout: Duration) -> anyhow::Result<Value> {
        writeln!(&self.qmp, "{command}")?;
        let mut message =
            self.qmp_responses.recv_timeout(timeout).with_context(|| format!("QEMU did not respond to {command}"))?;
        if message.get("error").is_some() {
            bail!("QEMU rejected {command}: {}", message["error"]);
        }
        Ok(message["return"].take())
    }
}

fn parse_init_event(line: &str) -> Option<EventKind> {
    match line.split(' ').next()? {
        "up" => Some(EventKind::Booted),
        "mounted" => Some(EventKind::Mounted),
        "unmounted" => Some(EventKind::Unmounted),
        _ => None,
    }
}

fn parse_writer_event(line: &str) -> Option<EventKind> {
    match line.split_once(' ')? {
        ("open", number) => number.parse().ok().map(EventKind::Opened),
        ("wrote", number) => number.parse().ok().map(EventKind::Wrote),
        ("trouble", message) => Some(EventKind::WriteFailed(message.into())),
        _ => None,
    }
}

/// Delivers the responses of the guest's init process to the callers that are waiting for them.
fn dispatch_responses(stream: UnixStream, pending: &PendingCommands) {
    for line in BufReader::new(stream).lines().map_while(Result::ok) {
        let Ok(response) = serde_json::from_str::<Value>(&line) else { continue };
        let id = response["id"].as_str().unwrap_or_default();
        let responder = pending.responders.lock().unwrap_or_else(PoisonError::into_inner).remove(id);
        if let Some(responder) = responder {
            let output = response["said"].as_str().unwrap_or_default().to_owned();
            let _ = responder.send((response["code"].as_i64().unwrap_or(-1), output));
        }
    }
}
