//! Opens the named virtio console ports through which a guest communicates with the harness.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// How long to wait for a port that is missing because its driver is still loading, or busy because its previous user
/// is still exiting.
const PORT_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the device path of a port.
///
/// # Errors
/// When the port does not appear in time.
pub fn find_device(name: &str) -> io::Result<PathBuf> {
    let deadline = Instant::now() + PORT_TIMEOUT;
    loop {
        for entry in fs::read_dir("/sys/class/virtio-ports").into_iter().flatten().flatten() {
            if fs::read_to_string(entry.path().join("name")).is_ok_and(|text| text.trim() == name) {
                return Ok(PathBuf::from("/dev").join(entry.file_name()));
            }
        }
        if Instant::now() >= deadline {
            return Err(io::Error::new(io::ErrorKind::NotFound, format!("this machine has no port {name}")));
        }
        sleep_ms(20);
    }
}

/// Opens a port for reading and writing. Only one process can have a port open at a time.
///
/// # Errors
/// When the port does not appear or become free in time.
pub fn open(name: &str) -> io::Result<File> {
    let (path, deadline) = (find_device(name)?, Instant::now() + PORT_TIMEOUT);
    loop {
        match OpenOptions::new().read(true).write(true).custom_flags(libc::O_CLOEXEC).open(&path) {
            Err(error) if error.raw_os_error() == Some(libc::EBUSY) && Instant::now() < deadline => sleep_ms(20),
            other => return other,
        }
    }
}

/// Sleeps for `ms` milliseconds. Used for polling conditions that produce no notification.
pub fn sleep_ms(ms: u16) {
    // An interruption merely shortens the wait.
    let _ = nix::poll::poll(&mut [], nix::poll::PollTimeout::from(ms));
}
