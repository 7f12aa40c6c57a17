//! A marker file from which `hearth web` learns that the daemon was stopped on request, so that monitoring raises no
//! alert.
//!
//! The file is in the run directory, which a reboot empties, so a daemon that does not start again after a reboot
//! counts as down.

use std::path::Path;

const MARKER_FILE: &str = "stopped";

/// Records that a shutdown was requested. If that fails, the only effect is an alert.
pub(crate) fn set(run_dir: &Path) {
    let _ = std::fs::write(run_dir.join(MARKER_FILE), "");
}

/// Removes the marker. A daemon calls this before it reads its configuration, so that a failed start counts as down.
pub fn clear(run_dir: &Path) {
    let _ = std::fs::remove_file(run_dir.join(MARKER_FILE));
}

/// Returns true if the daemon with this control socket has completed a requested shutdown, which removes the socket.
pub fn is_stopped(socket: &Path) -> bool {
    socket.with_file_name(MARKER_FILE).exists() && !socket.exists()
}
