//! The thread that acquires, re-reads and releases the disk lock of `tiebreaker disk`.
//!
//! A disk may hang for minutes, so nothing waits for this thread. It reports what it reads, and the controller
//! evaluates the age of each report. There is one thread for the whole life of the daemon, and it never has two
//! accesses in progress: a delayed write must not overwrite a later one.

use crate::messages::LoopSender;
use crate::os::clock;
use crate::os::shared_disk::SharedDisk;
use hearth_controller::{Input, TiebreakerCommand, TiebreakerResponse};
use hearth_slots::{DiskError, DiskLock, LockOutcome};
use hearth_types::{DiskLockRequest, NodeName};
use std::io;
use std::path::PathBuf;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};

/// The main thread's handle for the tiebreaker thread.
pub(crate) struct TiebreakerThread {
    to_loop: LoopSender,
    local: NodeName,
    commands: Option<Sender<Option<TiebreakerCommand>>>,
}

impl TiebreakerThread {
    pub(crate) fn new(to_loop: LoopSender, local: NodeName) -> TiebreakerThread {
        TiebreakerThread { to_loop, local, commands: None }
    }

    /// Sets the command that the thread repeats from now on. `None` makes it idle.
    pub(crate) fn set_command(&mut self, command: Option<TiebreakerCommand>) {
        if let (None, Some(command)) = (&self.commands, &command) {
            match spawn_worker(self.local.clone(), command.clone(), self.to_loop.clone()) {
                Ok(commands) => self.commands = Some(commands),
                Err(error) => {
                    let error = format!("cannot start a thread for it ({error})");
                    return self.to_loop.send_input(Input::TiebreakerRead(Err(error)));
                }
            }
        }

        if let Some(commands) = &self.commands {
            // Fails only if the thread has panicked. This node then never gets the disk lock.
            let _ = commands.send(command);
        }
    }
}

fn spawn_worker(
    local: NodeName,
    first: TiebreakerCommand,
    to_loop: LoopSender,
) -> io::Result<Sender<Option<TiebreakerCommand>>> {
    let (commands, command_rx) = mpsc::channel();
    std::thread::Builder::new().name("tiebreaker".into()).stack_size(crate::os::sys::STACK_SIZE).spawn(move || {
        run_lock_worker(LockWorker::new(local, &first), &command_rx, &to_loop);
    })?;
    Ok(commands)
}

fn run_lock_worker(mut worker: LockWorker, commands: &Receiver<Option<TiebreakerCommand>>, to_loop: &LoopSender) {
    let (mut command, mut attempt_at): (Option<TiebreakerCommand>, Instant) = (None, Instant::now());
    loop {
        let wait = match command {
            Some(_) => attempt_at.saturating_duration_since(Instant::now()),
            // The thread is idle until the next command.
            None => Duration::from_secs(3600),
        };

        match commands.recv_timeout(wait) {
            Ok(newer) => (command, attempt_at) = (newer, Instant::now()),
            Err(RecvTimeoutError::Disconnected) => return,
            Err(RecvTimeoutError::Timeout) => {
                let Some(command) = &command else { continue };
                to_loop.send_input(Input::TiebreakerRead(worker.attempt_command(command)));
                attempt_at = Instant::now() + command.interval;
            }
        }
    }
}

/// The state of the tiebreaker thread.
struct LockWorker {
    local: NodeName,
    peer: NodeName,
    path: PathBuf,
    disk: Option<SharedDisk>,
    lock: DiskLock,
}

impl LockWorker {
    fn new(local: NodeName, command: &TiebreakerCommand) -> LockWorker {
        let lock = DiskLock::new(local.clone(), command.peer.clone());
        LockWorker { local, peer: command.peer.clone(), path: PathBuf::from(&command.device), disk: None, lock }
    }

    /// Makes one attempt to acquire, read or release the disk lock. Blocks for as long as the disk takes.
    fn attempt_command(&mut self, command: &TiebreakerCommand) -> Result<TiebreakerResponse, String> {
        if command.peer != self.peer {
            // The peer was replaced. A node that reads the wrong slot could take a lock that its peer holds.
            *self = LockWorker::new(self.local.clone(), command);
        }

        let outcome = self.execute(&command.desired_state).map_err(|error| error.to_string());
        if outcome.is_err() {
            // Reopen the device, because a storage path that recovers appears as a new device.
            self.disk = None;
        }
        outcome.map(|LockOutcome { read_began_at, holder, .. }| TiebreakerResponse {
            request_number: command.request_number,
            read_began_at,
            holder,
        })
    }

    fn execute(&mut self, request: &DiskLockRequest) -> Result<LockOutcome, DiskError> {
        let disk = super::open_once(&mut self.disk, &self.path)?;
        loop {
            if let Some(outcome) = self.lock.step(disk, request, clock::wall_now_ms(), clock::now)? {
                return Ok(outcome);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hearth_types::DiskLockHolder;

    /// Harm: after its peer was replaced, a node still reads the former peer's slot, and both nodes hold the lock.
    #[test]
    #[ignore = "needs root: ./run test"]
    fn a_node_competes_with_its_new_peer() {
        // Avoid /tmp, which may be a tmpfs: some kernels do not support direct I/O there.
        let file = tempfile::NamedTempFile::new_in(env!("CARGO_MANIFEST_DIR")).unwrap();
        file.as_file().set_len(1 << 20).unwrap();
        super::super::initialise_disk(file.path(), &["a", "b", "c"].map(NodeName::new), false).unwrap();
        let command = |other: &str, desired_state| TiebreakerCommand {
            request_number: 1,
            device: file.path().display().to_string(),
            peer: NodeName::new(other),
            desired_state,
            interval: Duration::ZERO,
        };
        let hold = || DiskLockRequest::Hold { epoch: 1, peer_is_off: false };

        let mut a = LockWorker::new(NodeName::new("a"), &command("b", DiskLockRequest::Idle));
        a.attempt_command(&command("b", DiskLockRequest::Idle)).unwrap();
        let mut c = LockWorker::new(NodeName::new("c"), &command("a", hold()));
        assert_eq!(c.attempt_command(&command("a", hold())).unwrap().holder, DiskLockHolder::Local);
        assert_eq!(a.attempt_command(&command("c", hold())).unwrap().holder, DiskLockHolder::Peer);
    }
}
