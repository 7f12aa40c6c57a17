//! Captures the output of a child without ever waiting for end of file.

use super::TailBuffer;
use nix::fcntl::{FcntlArg, OFlag, fcntl, open};
use nix::sys::stat::Mode;
use nix::unistd::{pipe2, read};
use std::io::ErrorKind;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use tokio::net::unix::pipe::Receiver;

/// The program that drains the pipe for processes that keep writing to it.
const DRAIN_PROGRAM: &str = "/bin/cat";

/// Captures one output stream of a child through a pipe.
///
/// A service that a start script leaves running may write to the pipe for years. A process that outlives this daemon
/// then drains the pipe, so that nothing fills up and no write fails or blocks (R-LEAVE-2). The write end is also
/// opened for reading, so that a write does not raise SIGPIPE even if that process is killed.
pub(super) struct OutputCapture {
    reader: Receiver,
    /// The write end of the pipe, which is kept open until the child has exited. Otherwise a child that closes its
    /// output would make the pipe permanently ready.
    writer: OwnedFd,
    tail: TailBuffer,
}

impl OutputCapture {
    /// Returns the capture and the descriptor to pass to the child.
    pub(super) fn open(capacity: usize) -> std::io::Result<(OutputCapture, OwnedFd)> {
        let (read, _write) = pipe2(OFlag::O_CLOEXEC)?;
        let path = format!("/proc/self/fd/{}", read.as_raw_fd());
        let writer = open(path.as_str(), OFlag::O_RDWR | OFlag::O_CLOEXEC, Mode::empty())?;
        let child_end = writer.try_clone()?;
        Ok((
            OutputCapture { reader: Receiver::from_owned_fd(read)?, writer, tail: TailBuffer::new(capacity) },
            child_end,
        ))
    }

    pub(super) async fn readable(&self) -> std::io::Result<()> {
        self.reader.readable().await
    }

    /// Reads the available output, at most one buffer.
    pub(super) fn read_available(&mut self, output: &mut TailBuffer) {
        let mut buffer = [0_u8; 8192];
        loop {
            match self.reader.try_read(&mut buffer) {
                Ok(count) => {
                    self.tail.push(&buffer[..count]);
                    return output.push(&buffer[..count]);
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(_) => return,
            }
        }
    }

    /// Reads the remaining output of the child, and hands the pipe to a draining process if it still has writers.
    /// Returns the end of this pipe's output.
    pub(super) fn finish(mut self, output: &mut TailBuffer) -> String {
        drop(self.writer);
        if let Ok(reader) = self.reader.into_nonblocking_fd() {
            // A pipe holds 64 KiB, so any more was written by another process after the child ended.
            let mut buffer = [0_u8; 8192];
            let is_eof = (0..8).find_map(|_| match read(&reader, &mut buffer) {
                Ok(0) => Some(true),
                Ok(count) => {
                    self.tail.push(&buffer[..count]);
                    output.push(&buffer[..count]);
                    None
                }
                Err(_) => Some(false),
            });
            if is_eof != Some(true) {
                spawn_drain(reader);
            }
        }
        self.tail.text()
    }
}

/// Starts a process that discards a pipe's contents until all writers are gone, even if this daemon exits.
fn spawn_drain(reader: OwnedFd) {
    let started = fcntl(&reader, FcntlArg::F_SETFL(OFlag::empty())).map_err(std::io::Error::from).and_then(|_| {
        let mut command = Command::new(DRAIN_PROGRAM);
        command.env_clear().current_dir("/").stdin(reader).stdout(Stdio::null()).stderr(Stdio::null());
        // Nothing waits for this process; the reaper collects it like an orphan.
        command.process_group(0).spawn()
    });
    if let Err(error) = started {
        tracing::warn!(
            "a process that a script left running writes to a pipe with no reader: cannot start {DRAIN_PROGRAM}: {error}"
        );
    }
}
