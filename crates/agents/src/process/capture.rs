//! The output of a child, read without ever waiting for its end.

use super::Tail;
use nix::fcntl::{FcntlArg, OFlag, fcntl, open};
use nix::sys::stat::Mode;
use nix::unistd::{pipe2, read};
use std::io::ErrorKind;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use tokio::net::unix::pipe::Receiver;

/// What reads on for whoever goes on writing.
const READER: &str = "/bin/cat";

/// Read end of a pipe whose writers are readers too.
///
/// A service that a start script leaves running may write to the pipe for years. It is then read to nowhere by a process that
/// outlives this daemon: nothing fills up, and no write fails or waits (R-LEAVE-2). The writing side is opened for reading as
/// well, so that a write does not raise SIGPIPE even if somebody ends that process.
pub(super) struct Capture {
    reader: Receiver,
    /// Open until the child has ended: a child that closes its output must not make a pipe that is always ready.
    writer: OwnedFd,
    kept: Tail,
}

impl Capture {
    /// The capture and the end that the child gets.
    pub(super) fn open(keep: usize) -> std::io::Result<(Capture, OwnedFd)> {
        let (read, _write) = pipe2(OFlag::O_CLOEXEC)?;
        let path = format!("/proc/self/fd/{}", read.as_raw_fd());
        let writer = open(path.as_str(), OFlag::O_RDWR | OFlag::O_CLOEXEC, Mode::empty())?;
        let child_end = writer.try_clone()?;
        Ok((Capture { reader: Receiver::from_owned_fd(read)?, writer, kept: Tail::new(keep) }, child_end))
    }

    pub(super) async fn readable(&self) -> std::io::Result<()> {
        self.reader.readable().await
    }

    /// Takes what is there, at most one buffer.
    pub(super) fn read_some(&mut self, said: &mut Tail) {
        let mut buffer = [0_u8; 8192];
        loop {
            match self.reader.try_read(&mut buffer) {
                Ok(count) => {
                    self.kept.push(&buffer[..count]);
                    return said.push(&buffer[..count]);
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(_) => return,
            }
        }
    }

    /// Takes the rest that was written before the child ended, and leaves whoever still writes to a reader of his own.
    /// Returns the end of all that was said here.
    pub(super) fn finish(mut self, said: &mut Tail) -> String {
        drop(self.writer);
        if let Ok(reader) = self.reader.into_nonblocking_fd() {
            // A pipe holds 64 KiB: more than that was written after the end, by somebody else.
            let mut buffer = [0_u8; 8192];
            let ended = (0..8).find_map(|_| match read(&reader, &mut buffer) {
                Ok(0) => Some(true),
                Ok(count) => {
                    self.kept.push(&buffer[..count]);
                    said.push(&buffer[..count]);
                    None
                }
                Err(_) => Some(false),
            });
            if ended != Some(true) {
                read_on(reader);
            }
        }
        self.kept.text()
    }
}

/// Reads a pipe to nowhere until nobody writes any more, whatever becomes of this process.
fn read_on(reader: OwnedFd) {
    let started = fcntl(&reader, FcntlArg::F_SETFL(OFlag::empty())).map_err(std::io::Error::from).and_then(|_| {
        let mut command = Command::new(READER);
        command.env_clear().current_dir("/").stdin(reader).stdout(Stdio::null()).stderr(Stdio::null());
        // Nobody waits for it: it is reaped as an orphan.
        command.process_group(0).spawn()
    });
    if let Err(error) = started {
        tracing::warn!(
            "a process that a script left running writes to a pipe with no reader: cannot start {READER}: {error}"
        );
    }
}
