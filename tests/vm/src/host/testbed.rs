//! The testbed: the guests with their network, disks and power switches, and the events observed on them.

use super::checker::DiskChecker;
use super::cpio::CpioArchive;
use super::event::{EventKind, GUEST_NAMES, GuestEvent, GuestIndex};
use super::image::{GuestImage, capture_stdout, run_checked};
use super::machine::{PowerRequest, VirtualMachine};
use super::network::VirtualNetwork;
use super::qemu::GuestConfig;
use super::setup::ClusterSetup;
use anyhow::{Context, bail};
use serde_json::Value;
use std::fs::File;
use std::io::Write;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// The timeout for the cluster to form, which covers two or three boots in software emulation on a busy host.
const FORMATION_TIMEOUT: Duration = Duration::from_secs(120);
/// The timeout of a command in a running guest.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(15);
const SHARED_DISK_MB: u64 = 48;
const LOCAL_DISK_MB: u64 = 32;
const PILL_DISK_MB: u64 = 1;

/// The behaviour of a power switch when a fence agent requests a reboot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RebootBehavior {
    /// The guest boots again at once.
    Restarts,
    /// The guest stays off until the scenario powers it on.
    StaysOff,
}

/// A running cluster of guests. Dropping it powers them off.
pub struct Testbed {
    /// The guests, in the order of their names.
    pub machines: Vec<Arc<VirtualMachine>>,
    /// The network and the serial line between the guests.
    pub network: Arc<VirtualNetwork>,
    /// The checker for the shared file system.
    pub checker: DiskChecker,
    /// One checker for each guest, for scenarios in which every guest writes its own file.
    pub guest_checkers: Vec<DiskChecker>,
    events: Receiver<GuestEvent>,
    history: Vec<GuestEvent>,
    switches_broken: Arc<AtomicBool>,
    power_requests: Option<Sender<PowerRequest>>,
    dir: TempDir,
    started_at: Instant,
}

impl Testbed {
    /// Creates the disks and initrds, and powers all guests on. The guests use `images` in rotation.
    ///
    /// # Errors
    /// When a file cannot be created, or QEMU cannot be started.
    pub fn new(images: &[&GuestImage], setup: &ClusterSetup) -> anyhow::Result<Self> {
        let dir = create_temp_dir()?;
        let shared = create_ext4_disk(&dir, "shared", SHARED_DISK_MB)?;
        // The disk is blank, and the first guest initialises it.
        let slots = create_blank_disk(&dir, "slots", PILL_DISK_MB)?;

        let mut guests = Vec::new();
        for (guest, name) in GUEST_NAMES.into_iter().enumerate().take(setup.guest_count()) {
            let image = images[guest % images.len()];
            let initrd = dir.path().join(format!("{name}.initrd"));
            let mut file = File::create(&initrd)?;
            file.write_all(&image.base_initrd.clone().into_bytes())?;
            let mut config_files: CpioArchive = CpioArchive::default();
            setup.write_files(guest, &mut config_files);
            file.write_all(&config_files.into_bytes())?;

            guests.push(GuestConfig {
                arch: image.platform.arch,
                kernel: image.kernel.clone(),
                initrd,
                shared_disk: shared.clone(),
                local_disk: create_ext4_disk(&dir, name, LOCAL_DISK_MB)?,
                pill_disk: slots.clone(),
                log_dir: dir.path().to_owned(),
                debian: None,
            });
        }
        Self::start(dir, guests, VirtualNetwork::default(), RebootBehavior::Restarts)
    }

    /// Connects the guests, whose files are in `dir`, and powers them on.
    ///
    /// # Errors
    /// When QEMU cannot be started.
    pub fn start(
        dir: TempDir,
        guests: Vec<GuestConfig>,
        network: VirtualNetwork,
        reboot: RebootBehavior,
    ) -> anyhow::Result<Self> {
        let network = Arc::new(network);
        let (sender, events) = channel();
        let (power_requests, request_receiver) = channel();
        let mut machines = Vec::new();
        for (guest, config) in guests.into_iter().enumerate() {
            machines.push(Arc::new(VirtualMachine::new(
                guest,
                config,
                network.clone(),
                sender.clone(),
                power_requests.clone(),
            )));
        }

        let switches_broken = Arc::new(AtomicBool::new(false));
        let weak_machines: Vec<_> = machines.iter().map(Arc::downgrade).collect();
        let (is_broken, event_sender) = (switches_broken.clone(), sender);
        std::thread::spawn(move || {
            for request in request_receiver {
                let peer = weak_machines.iter().enumerate().find(|(guest, _)| *guest != request.guest);
                let Some(peer) = peer.and_then(|(_, machine)| machine.upgrade()) else { return };
                handle_power_request(&request, &peer, reboot, &is_broken, &event_sender);
            }
        });

        let testbed = Self {
            guest_checkers: machines.iter().map(|_| DiskChecker::default()).collect(),
            machines,
            network,
            checker: DiskChecker::default(),
            events,
            history: Vec::new(),
            switches_broken,
            power_requests: Some(power_requests),
            dir,
            started_at: Instant::now(),
        };

        for machine in &testbed.machines {
            machine.power_on()?;
        }
        Ok(testbed)
    }

    /// Breaks or repairs the power switches. A broken switch passes its monitor action, but rejects all power actions.
    pub fn set_switches_broken(&self, broken: bool) {
        self.switches_broken.store(broken, Ordering::SeqCst);
    }

    /// Processes events until `condition` returns a value, and returns that value.
    ///
    /// # Errors
    /// When `timeout` expires first. The message includes `description`.
    pub fn wait_until<T>(
        &mut self,
        description: &str,
        timeout: Duration,
        mut condition: impl FnMut(&DiskChecker, &[GuestEvent]) -> Option<T>,
    ) -> anyhow::Result<T> {
        let deadline = Instant::now() + timeout;
        loop {
            if let Some(found) = condition(&self.checker, &self.history) {
                return Ok(found);
            }
            match self.events.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
                Ok(event) => self.record_event(event),
                Err(RecvTimeoutError::Timeout) => bail!("timed out after {timeout:?} waiting until {description}"),
                Err(RecvTimeoutError::Disconnected) => bail!("all event sources have closed"),
            }
        }
    }

    /// Processes events for the whole of `duration`.
    ///
    /// # Errors
    /// When all event sources have closed.
    pub fn observe_for(&mut self, duration: Duration) -> anyhow::Result<()> {
        let deadline = Instant::now() + duration;
        loop {
            match self.events.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
                Ok(event) => self.record_event(event),
                Err(RecvTimeoutError::Timeout) => return Ok(()),
                Err(RecvTimeoutError::Disconnected) => bail!("all event sources have closed"),
            }
        }
    }

    /// Returns all events so far, except those for written lines.
    pub fn history(&self) -> &[GuestEvent] {
        &self.history
    }

    /// Polls the status of a guest's daemon until `condition` returns a value, and returns that value.
    ///
    /// # Errors
    /// When `timeout` expires first. The message includes the daemon's last response.
    pub fn wait_for_status<T>(
        &mut self,
        guest: GuestIndex,
        description: &str,
        timeout: Duration,
        mut condition: impl FnMut(&Value) -> Option<T>,
    ) -> anyhow::Result<T> {
        let deadline = Instant::now() + timeout;
        loop {
            let last_response = match self.machines[guest].run_command("hearth status --json", COMMAND_TIMEOUT) {
                Ok((_, text)) => {
                    if let Some(found) = serde_json::from_str(&text).ok().as_ref().and_then(&mut condition) {
                        return Ok(found);
                    }
                    text
                }
                Err(error) => error.to_string(),
            };

            if Instant::now() >= deadline {
                bail!(
                    "{} did not report within {timeout:?} that {description}; last response: {last_response}",
                    GUEST_NAMES[guest]
                );
            }
            self.observe_for(Duration::from_millis(250))?;
        }
    }

    /// Returns the texts of the timeline events on a guest that contain `event`. Retries for about five seconds, and
    /// then returns an empty list.
    ///
    /// # Errors
    /// When the guest does not respond.
    pub fn timeline_texts(&mut self, guest: GuestIndex, event: &str) -> anyhow::Result<Vec<String>> {
        for _ in 0..20 {
            let (_, text) = self.machines[guest].run_command("hearth timeline --json", COMMAND_TIMEOUT)?;
            let lines = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
            let texts: Vec<String> =
                lines.filter(|line| line.to_string().contains(event)).map(|line| line["text"].to_string()).collect();
            if !texts.is_empty() {
                return Ok(texts);
            }
            self.observe_for(Duration::from_millis(250))?;
        }
        Ok(Vec::new())
    }

    /// Waits until all guests are members, can fence and have armed their watchdog as far as the setup requires, and
    /// all groups are running.
    ///
    /// # Errors
    /// When the cluster does not reach that state in time.
    pub fn wait_until_formed(&mut self, setup: &ClusterSetup) -> anyhow::Result<()> {
        for guest in 0..setup.guest_count() {
            self.wait_for_status(guest, "all nodes are healthy members", FORMATION_TIMEOUT, |status| {
                let nodes = status["nodes"].as_array()?;
                let groups = status["groups"].as_array()?;
                let all_members = nodes.len() == setup.guest_count()
                    && nodes.iter().all(|node| node["online"] == true && node["unclean"] == false);
                let fencing_ready = !setup.has_fencing() || status["fencing"]["may_fence"] == true;
                let watchdogs_ready = !setup.arms_watchdog() || nodes.iter().all(|node| node["watchdog"].is_string());
                let all_started = groups.iter().all(|group| group["state"] == "started");
                let is_formed = all_members && fencing_ready && watchdogs_ready && all_started;
                is_formed.then_some(())
            })?;
        }
        Ok(())
    }

    /// Waits until the cluster has formed and one guest is writing to the shared disk. Returns that guest.
    ///
    /// # Errors
    /// When either does not happen in time.
    pub fn wait_until_serving(&mut self, setup: &ClusterSetup) -> anyhow::Result<GuestIndex> {
        self.wait_until_formed(setup)?;
        let from = Instant::now();
        self.wait_until("a node writes", COMMAND_TIMEOUT, |checker, _| {
            checker.owner().filter(|guest| checker.has_written(*guest, from))
        })
    }

    /// Powers all guests off, and checks that the shared file system is intact and has every acknowledged line. Returns
    /// the number of lines.
    ///
    /// # Errors
    /// When the file system is damaged, or its file does not match the acknowledged lines.
    pub fn shut_down_and_check(&mut self) -> anyhow::Result<usize> {
        for machine in &self.machines {
            machine.power_off();
        }
        self.observe_for(Duration::from_millis(100))?;

        let shared = self.dir.path().join("shared");
        // Replay the journal first. After that, nothing may need repair.
        let replayed = Command::new("e2fsck").arg("-p").arg(&shared).output()?;
        if !matches!(replayed.status.code(), Some(0 | 1)) {
            bail!("the file system is damaged: {}", String::from_utf8_lossy(&replayed.stdout));
        }
        capture_stdout(Command::new("e2fsck").arg("-fn").arg(&shared)).context("the file system is damaged")?;
        let file = capture_stdout(Command::new("debugfs").args(["-R", "cat /log"]).arg(&shared))?;
        self.checker.check_file(&file)
    }

    /// Returns the events after `since`, one per line, followed by the last 40 lines of each guest's console and daemon
    /// log.
    pub fn diagnostic_report(&self, since: Instant) -> String {
        let mut report = String::new();
        for event in self.history.iter().filter(|event| event.at >= since && !matches!(event.kind, EventKind::Holds(_)))
        {
            let at = event.at.duration_since(self.started_at).as_secs_f64();
            report += &format!("{at:9.3} s  {} {}\n", GUEST_NAMES[event.guest], event.kind);
        }

        for name in GUEST_NAMES {
            for kind in ["console", "hearthd"] {
                let path = self.dir.path().join(format!("{name}.{kind}"));
                let text = std::fs::read(path).unwrap_or_default();
                let text = String::from_utf8_lossy(&text);
                let lines: Vec<&str> = text.lines().collect();
                report += &format!("--- {kind} of {name}\n{}\n", lines[lines.len().saturating_sub(40)..].join("\n"));
            }
        }
        report
    }

    fn record_event(&mut self, event: GuestEvent) {
        self.checker.record_event(&event);
        self.guest_checkers[event.guest].record_event(&event);
        // Write events go only to the checkers. At a hundred per second, they would bury all other events in the
        // history.
        if !matches!(event.kind, EventKind::Wrote(_)) {
            self.history.push(event);
        }
    }
}

impl Drop for Testbed {
    fn drop(&mut self) {
        self.power_requests = None;
        for machine in &self.machines {
            machine.power_off();
        }
    }
}

/// Carries out a fence agent's request on the peer, records it as an event, and sends the response.
fn handle_power_request(
    request: &PowerRequest,
    peer: &VirtualMachine,
    reboot: RebootBehavior,
    broken: &AtomicBool,
    event_sender: &Sender<GuestEvent>,
) {
    let response = match request.action.as_str() {
        "monitor" | "list" => "ok",
        _ if broken.load(Ordering::SeqCst) => "the switch is broken",
        "off" => {
            peer.power_off();
            "ok"
        }
        "on" | "reboot" => {
            if request.action == "reboot" {
                peer.power_off();
            }
            if reboot == RebootBehavior::StaysOff || peer.power_on().is_ok() { "ok" } else { "cannot power on" }
        }
        "status" if peer.has_power() => "ok",
        "status" => "off",
        _ => "unknown action",
    };

    let kind = EventKind::PowerRequest(request.action.clone(), response.to_owned());
    let _ = event_sender.send(GuestEvent {
        at: Instant::now(),
        guest: request.guest,
        power_cycle: request.power_cycle,
        kind,
    });
    // The requesting guest may have lost power itself.
    let _ = writeln!(&request.response_stream, "{} {response}", request.id);
}

/// Creates a temporary directory that is also removed when the harness is interrupted.
pub fn create_temp_dir() -> anyhow::Result<TempDir> {
    let dir = tempfile::Builder::new().prefix("hearth-vm-").tempdir()?;
    super::remove_on_signal(dir.path());
    Ok(dir)
}

/// Creates a sparse disk image of `mb` MiB that contains only zeros.
pub fn create_blank_disk(dir: &TempDir, name: &str, mb: u64) -> anyhow::Result<PathBuf> {
    let path = dir.path().join(name);
    File::create(&path)?.set_len(mb << 20)?;
    Ok(path)
}

/// Creates a sparse disk image with an empty ext4 file system.
pub fn create_ext4_disk(dir: &TempDir, name: &str, mb: u64) -> anyhow::Result<PathBuf> {
    let path = create_blank_disk(dir, name, mb)?;
    run_checked(Command::new("mkfs.ext4").args(["-q", "-F"]).arg(&path))?;
    Ok(path)
}
