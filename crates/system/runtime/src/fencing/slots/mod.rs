//! The thread that polls this node's slot on a shared disk (`stonith disk`) and writes poison pills into the slots of
//! other nodes. The thread for the disk lock (`tiebreaker disk`) is in a submodule.
//!
//! A disk may hang for minutes, so nothing waits for this thread. It reports what it reads, and the controller
//! evaluates the age of each report. A command that the disk does not complete in time is answered without the thread.

mod tiebreaker;

pub(crate) use tiebreaker::TiebreakerThread;

use crate::messages::LoopSender;
use crate::os::clock;
use crate::os::random::random_id;
use crate::os::shared_disk::SharedDisk;
use anyhow::{anyhow, bail};
use hearth_config::{SLOT_IO_TIMEOUT, SLOT_READ_INTERVAL};
use hearth_controller::{Input, SlotCommand, SlotRead};
use hearth_slots::{DiskError, DiskFencer, MailboxPoll, RandomId, ResetSettings, WatchdogKind};
use hearth_types::{FenceId, FenceTask, NodeName, Timestamp};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// A command from the controller to write a poison pill into a slot, or to check whether a pill would work.
pub(crate) struct PillRequest {
    pub(crate) id: FenceId,
    pub(crate) target: NodeName,
    pub(crate) task: FenceTask,
    pub(crate) timeout: Duration,
    pub(crate) last_seen_at: Option<Timestamp>,
}

/// A poison pill request that has not finished. The slot thread and the timeout task both try to set its flag, and only
/// the first reports the result.
struct PendingPillRequest {
    pill: PillRequest,
    started_at: Instant,
    is_reported: Arc<AtomicBool>,
    /// The time by which the thread must respond. It is extended if the wait takes longer than the requested timeout.
    deadline: Arc<Mutex<Instant>>,
}

impl PendingPillRequest {
    fn deadline(&self) -> Instant {
        *self.deadline.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn extend_deadline(&self, deadline: Instant) {
        let mut current = self.deadline.lock().unwrap_or_else(PoisonError::into_inner);
        *current = deadline.max(*current);
    }
}

enum SlotJob {
    Configure(SlotCommand),
    PillRequest(PendingPillRequest),
}

/// The main thread's handle for the slot thread, which runs while a disk is configured.
pub(crate) struct SlotThread {
    to_loop: LoopSender,
    local: NodeName,
    running: Option<(String, Sender<SlotJob>, Arc<AtomicBool>)>,
}

impl SlotThread {
    pub(crate) fn new(to_loop: LoopSender, local: NodeName) -> SlotThread {
        SlotThread { to_loop, local, running: None }
    }

    /// Sets the disk and the reset settings that this node publishes in its slot. A different disk gets a new thread,
    /// because the old thread may hang forever.
    pub(crate) fn configure(&mut self, command: Option<SlotCommand>) {
        let is_same_device =
            |command: &SlotCommand| self.running.as_ref().is_some_and(|(device, ..)| *device == command.device);
        if !command.as_ref().is_some_and(is_same_device)
            && let Some((_, _, should_stop)) = self.running.take()
        {
            should_stop.store(true, Ordering::Relaxed);
        }

        let Some(command) = command else { return };
        if self.running.is_none() {
            match spawn_worker(&command.device, self.local.clone(), self.to_loop.clone()) {
                Ok((jobs, should_stop)) => self.running = Some((command.device.clone(), jobs, should_stop)),
                Err(error) => {
                    let error = format!("cannot start a thread for it ({error})");
                    return self.to_loop.send_input(Input::SlotRead(Err(error)));
                }
            }
        }

        if let Some((_, jobs, _)) = &self.running {
            // Fails only if the thread has panicked. The slot is then no longer read, which ends the lease.
            let _ = jobs.send(SlotJob::Configure(command));
        }
    }

    /// Executes a pill request. A result is always reported, even if the disk hangs. Must be called inside the tokio
    /// runtime.
    pub(crate) fn send_pill(&self, request: PillRequest) {
        let (is_reported, started_at) = (Arc::new(AtomicBool::new(false)), Instant::now());
        let deadline = Arc::new(Mutex::new(started_at + request.timeout));
        let (id, to_loop) = (request.id, self.to_loop.clone());
        let (is_answered, shared_deadline) = (is_reported.clone(), deadline.clone());

        if let Some((_, jobs, _)) = &self.running {
            let _ = jobs.send(SlotJob::PillRequest(PendingPillRequest {
                pill: request,
                started_at,
                is_reported,
                deadline,
            }));
        }

        tokio::spawn(async move {
            // The thread reports the result in time, with its reason, unless it hangs.
            loop {
                let deadline = *shared_deadline.lock().unwrap_or_else(PoisonError::into_inner) + SLOT_IO_TIMEOUT / 2;
                let remaining = deadline.saturating_duration_since(Instant::now());
                if remaining.is_zero() {
                    break;
                }
                tokio::time::sleep(remaining).await;
            }

            if !is_answered.swap(true, Ordering::Relaxed) {
                let result = Err("the disk is not responding".to_owned());
                to_loop.send_input(Input::FenceFinished { id, result, duration: started_at.elapsed() });
            }
        });
    }
}

fn spawn_worker(device: &str, local: NodeName, to_loop: LoopSender) -> io::Result<(Sender<SlotJob>, Arc<AtomicBool>)> {
    let (jobs, job_rx) = mpsc::channel();
    let should_stop = Arc::new(AtomicBool::new(false));
    let (path, stop_flag) = (PathBuf::from(device), should_stop.clone());
    let boot = boot_id()?;

    std::thread::Builder::new().name("shared-disk".into()).stack_size(crate::os::sys::STACK_SIZE).spawn(move || {
        let fencer = DiskFencer::new(local, boot);
        let worker = SlotWorker {
            path,
            disk: None,
            fencer,
            command: None,
            pending: BTreeMap::new(),
            to_loop,
            should_stop: stop_flag,
        };
        worker.run(&job_rx);
    })?;
    Ok((jobs, should_stop))
}

/// Returns the kernel's id for this boot.
fn boot_id() -> io::Result<RandomId> {
    let text = std::fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
    let digits: Vec<u8> =
        text.chars().filter_map(|character| character.to_digit(16)).map(|digit| digit as u8).collect();
    let mut id = [0; 16];
    for (byte, [high, low]) in id.iter_mut().zip(digits.as_chunks().0) {
        *byte = high << 4 | low;
    }
    Ok(id)
}

/// The state of the slot thread.
struct SlotWorker {
    path: PathBuf,
    disk: Option<SharedDisk>,
    fencer: DiskFencer,
    command: Option<SlotCommand>,
    pending: BTreeMap<FenceId, PendingPillRequest>,
    to_loop: LoopSender,
    /// Set when this thread's disk is no longer in use.
    should_stop: Arc<AtomicBool>,
}

impl SlotWorker {
    fn run(mut self, jobs: &Receiver<SlotJob>) {
        let mut poll_at = Instant::now();
        while !self.should_stop.load(Ordering::Relaxed) {
            match jobs.recv_timeout(poll_at.saturating_duration_since(Instant::now())) {
                Ok(SlotJob::Configure(command)) => {
                    // Publish a newly armed watchdog at once. Until then, a pill for this node proves nothing.
                    poll_at = Instant::now();
                    self.command = Some(command);
                }
                Ok(SlotJob::PillRequest(pending)) => self.start_pill(pending),
                Err(RecvTimeoutError::Timeout) => {
                    poll_at = Instant::now() + SLOT_READ_INTERVAL;
                    self.poll_slot();
                }
                Err(RecvTimeoutError::Disconnected) => return,
            }
            self.report_finished();
        }
    }

    fn poll_slot(&mut self) {
        let Some(command) = self.command.clone() else { return };
        let settings = ResetSettings {
            poll_timeout: command.timeout,
            watchdog: match command.watchdog {
                None => WatchdogKind::None,
                Some((_, false)) => WatchdogKind::Software,
                Some((_, true)) => WatchdogKind::Hardware,
            },
            reset_timeout: command.watchdog.map_or(Duration::ZERO, |(timeout, _)| timeout),
        };

        let result = open_once(&mut self.disk, &self.path)
            .and_then(|disk| self.fencer.poll(disk, &settings, clock::wall_now_ms(), clock::now));
        if result.is_err() {
            // Reopen the device, because a storage path that recovers appears as a new device.
            self.disk = None;
        }

        if self.should_stop.load(Ordering::Relaxed) {
            return;
        }
        let read = result.map(|MailboxPoll { began_at, pill: pill_sender }| SlotRead {
            began_at,
            timeout: settings.poll_timeout,
            pill_sender,
        });
        self.to_loop.send_input(Input::SlotRead(read.map_err(|error| error.to_string())));
    }

    fn start_pill(&mut self, pending: PendingPillRequest) {
        let (id, target, last_seen_at) = (pending.pill.id, pending.pill.target.clone(), pending.pill.last_seen_at);
        let is_fence = matches!(pending.pill.task, FenceTask::Off | FenceTask::Reboot);
        self.pending.insert(id, pending);
        if !is_fence {
            return;
        }

        if let Err(error) = self.write_pill(id, &target, last_seen_at) {
            self.report_result(id, Err(format!("{error:#}")));
        }
    }

    fn write_pill(&mut self, id: FenceId, target: &NodeName, last_seen_at: Option<Timestamp>) -> anyhow::Result<()> {
        let disk = open_once(&mut self.disk, &self.path)?;
        Ok(self.fencer.fence(disk, (id, target), (random_id()?, clock::wall_now_ms()), last_seen_at, clock::now)?)
    }

    /// Reports the requests that have finished or timed out.
    fn report_finished(&mut self) {
        for (id, proof) in self.fencer.take_finished_fences() {
            self.report_result(id, Ok(proof));
        }

        let now = clock::now();
        for id in self.pending.keys().copied().collect::<Vec<_>>() {
            let Some(pending) = self.pending.get(&id) else { continue };
            if let Some(at) = self.fencer.proven_at(id) {
                // Extend the deadline until the target's watchdog must have expired. Giving up earlier would mean
                // writing a new poison pill and waiting from the start again.
                pending.extend_deadline(Instant::now() + at.since(now) + SLOT_IO_TIMEOUT);
            }

            let (pill, is_late) = (&pending.pill, Instant::now() >= pending.deadline());
            let checked =
                (pill.task == FenceTask::Check).then(|| self.fencer.check_target(&pill.target, pill.last_seen_at, now));
            match checked {
                // Wait for a peer that has only just begun to poll its slot.
                Some(Err(_)) if !is_late => {}
                Some(result) => self.report_result(id, result.map_err(|error| error.to_string())),
                None if is_late => {
                    let reason = self.fencer.abandon_fence(id).unwrap_or_else(|| "the operation timed out".to_owned());
                    self.report_result(id, Err(reason));
                }
                None => {}
            }
        }
    }

    fn report_result(&mut self, id: FenceId, result: Result<String, String>) {
        let Some(pending) = self.pending.remove(&id) else { return };
        if !pending.is_reported.swap(true, Ordering::Relaxed) {
            let duration = pending.started_at.elapsed();
            self.to_loop.send_input(Input::FenceFinished { id, result, duration });
        }
    }
}

/// Returns the disk, which is opened first unless it is open.
fn open_once<'a>(disk: &'a mut Option<SharedDisk>, path: &Path) -> Result<&'a mut SharedDisk, DiskError> {
    match disk {
        Some(disk) => Ok(disk),
        none => Ok(none.insert(SharedDisk::open(path)?)),
    }
}

/// Initialises a disk with a slot for each of `owners`. Refuses a disk that contains data, unless `force` is set.
///
/// # Errors
/// Fails with a message for the operator if the disk is unusable, too small or not empty.
pub fn initialise_disk(path: &Path, owners: &[NodeName], force: bool) -> anyhow::Result<()> {
    let mut disk = SharedDisk::open(path)?;
    let slots = hearth_slots::MAX_SLOTS;
    let mut area = vec![0; hearth_slots::required_disk_size(slots) as usize];
    hearth_slots::BlockDevice::read(&mut disk, 0, &mut area)
        .map_err(|reason| anyhow!("{reason}; {} KiB are needed", hearth_slots::required_disk_size(slots) / 1024))?;

    if !force && area.iter().any(|byte| *byte != 0) {
        match hearth_slots::DiskHeader::decode(&area) {
            Ok(_) => bail!("it already contains Hearth slots; `hearth disk show` lists them"),
            Err(_) => bail!("its first bytes contain other data"),
        }
    }

    let mut id = [0; 16];
    let result = File::open("/dev/urandom").and_then(|mut random| random.read_exact(&mut id));
    result?;
    Ok(hearth_slots::init_disk(&mut disk, id, slots, owners)?)
}

/// Assigns a slot to one more node.
///
/// # Errors
/// Fails with a message for the operator if the slot cannot be added.
pub fn add_node_slot(path: &Path, owner: &NodeName) -> Result<(), DiskError> {
    hearth_slots::add_slot(&mut SharedDisk::open(path)?, owner)
}

/// Returns one line for the disk, followed by one line for each slot that has an owner.
///
/// # Errors
/// Fails with a message for the operator if the disk cannot be read or has no slots.
pub fn describe_disk(path: &Path) -> Result<Vec<String>, DiskError> {
    let mut disk = SharedDisk::open(path)?;
    let contents = hearth_slots::read_disk(&mut disk)?;
    let mut lines =
        vec![format!("{} slots, disk {}", contents.header.slot_count, format_hex(&contents.header.disk_id))];
    let now = clock::wall_now_ms();

    for (number, slot) in contents.slots.iter().enumerate() {
        let status = match &slot.status {
            Ok(status) => status,
            Err(damage) => {
                lines.push(format!("slot {number}: {damage}"));
                continue;
            }
        };
        let Some(owner) = &status.owner else { continue };

        let last_read = match status.boot_id {
            boot if boot == [0; 16] => "has never read its slot".to_owned(),
            _ => format!(
                "read its slot {:.1} s ago (if the clocks agree), tolerates {:?} without a read, {}",
                now.saturating_sub(status.wall_ms) as f64 / 1000.0,
                status.settings.poll_timeout,
                status.describe_watchdog()
            ),
        };

        let mailbox = match &slot.pill {
            Ok(pill) if pill.number == 0 => String::new(),
            Ok(pill) if pill.number == status.ignored_pill => "; an old poison pill".to_owned(),
            Ok(pill) => {
                let sender = pill.sender.as_ref().map_or("somebody", NodeName::as_str);
                format!("; POISON PILL from {sender}, {:.1} s old", now.saturating_sub(pill.wall_ms) as f64 / 1000.0)
            }
            Err(damage) => format!("; its mailbox: {damage}"),
        };

        let lock = match &slot.lock {
            Ok(lock) if lock.wall_ms == 0 => String::new(),
            Ok(lock) => {
                let age = now.saturating_sub(lock.wall_ms) as f64 / 1000.0;
                let vote =
                    lock.proposal.as_ref().map_or("for nobody".to_owned(), |proposal| format!("for {}", proposal.node));
                format!("; wrote its disk lock claim {age:.1} s ago: term {}, {vote}", lock.term)
            }
            Err(damage) => format!("; its disk lock claim: {damage}"),
        };

        let heartbeats = match &slot.packets {
            Ok(heartbeats) => {
                format!("; sent heartbeats {:.1} s ago", now.saturating_sub(heartbeats.wall_ms) as f64 / 1000.0)
            }
            // The area is being written right now, or has never been written.
            Err(_) => String::new(),
        };

        lines.push(format!("slot {number}: {owner} {last_read}{mailbox}{lock}{heartbeats}"));
    }
    Ok(lines)
}

fn format_hex(id: &RandomId) -> String {
    id.iter().map(|byte| format!("{byte:02x}")).collect()
}
