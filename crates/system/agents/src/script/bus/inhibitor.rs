//! Keeps systemd-logind from suspending a node that runs resources (R-LEASE-9).
//!
//! The timers of the address gate and of the watchdog stop during suspend. A node that resumed would therefore use its
//! addresses and disks for the rest of its lease, although another node has taken them over.

use super::{BUS_TIMEOUT, open_connection};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::task::JoinSet;

const SYSTEM_BUS: &str = "/run/dbus/system_bus_socket";
const LOGIND_BUS_NAME: &str = "org.freedesktop.login1";
const MANAGER_PATH: &str = "/org/freedesktop/login1";
const MANAGER_INTERFACE: &str = "org.freedesktop.login1.Manager";

/// The arguments of `Inhibit`. By default, closing a lid ignores locks on `sleep`, so it needs a lock of its own.
const INHIBIT_ARGUMENTS: (&str, &str, &str, &str) =
    ("sleep:handle-lid-switch", "Hearth", "This node is running cluster resources", "block");

/// The pause before a failed request is repeated. The bus or logind may start later than the daemon.
const RETRY_AFTER: Duration = Duration::from_secs(30);

/// An inhibitor lock of systemd-logind. It ends when this value is dropped, or when the process exits.
#[derive(Debug)]
pub struct SuspendInhibitor {
    socket: PathBuf,
    /// The task that acquires and holds the lock, if the lock is wanted.
    lock_task: JoinSet<()>,
}

impl Default for SuspendInhibitor {
    fn default() -> SuspendInhibitor {
        SuspendInhibitor { socket: SYSTEM_BUS.into(), lock_task: JoinSet::new() }
    }
}

impl SuspendInhibitor {
    /// Acquires or releases the lock in the background. Must be called within a Tokio runtime.
    pub fn set_inhibited(&mut self, is_inhibited: bool) {
        if !is_inhibited {
            self.lock_task = JoinSet::new();
        } else if self.lock_task.is_empty() {
            self.lock_task.spawn(hold_lock(self.socket.clone()));
        }
    }
}

async fn hold_lock(socket: PathBuf) {
    let mut is_reported = false;
    let _lock = loop {
        let response = tokio::time::timeout(BUS_TIMEOUT, request_lock(&socket)).await;
        match response.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(lock) => break lock,
            // A host without a system bus has no logind that could suspend it.
            Err(error) if error.kind() == io::ErrorKind::NotFound || is_reported => {}
            Err(error) => {
                tracing::info!("systemd-logind does not block suspend while this node runs resources: {error}");
                is_reported = true;
            }
        }
        tokio::time::sleep(RETRY_AFTER).await;
    };
    std::future::pending().await
}

/// Requests the inhibitor lock, and returns the file descriptor that holds it. The lock stays valid after the bus
/// connection is closed.
async fn request_lock(socket: &Path) -> io::Result<OwnedFd> {
    let bus = open_connection(socket).await?;
    let response = bus
        .call_method(Some(LOGIND_BUS_NAME), MANAGER_PATH, Some(MANAGER_INTERFACE), "Inhibit", &INHIBIT_ARGUMENTS)
        .await;
    let lock: zbus::OwnedFd = response.and_then(|response| response.body().deserialize()).map_err(io::Error::other)?;
    // The copy is closed on exec, so no service keeps the lock after the daemon has released it.
    lock.as_fd().try_clone_to_owned()
}

#[cfg(test)]
mod tests {
    use super::super::mock::{self, MockAction};
    use super::*;
    use tokio::io::AsyncReadExt;
    use zbus::Message;

    #[tokio::test]
    async fn r_lease_9_suspend_is_blocked_until_the_lock_is_released() {
        let directory = tempfile::tempdir().unwrap();
        let (locks, mut granted) = tokio::sync::mpsc::unbounded_channel();
        let socket = mock::spawn_bus(directory.path(), move |call| {
            let body = call.body();
            let (scope, _, _, mode): (&str, &str, &str, &str) = body.deserialize().unwrap();
            let (kept, lock) = std::os::unix::net::UnixStream::pair().unwrap();
            locks.send((format!("{} {scope} {mode}", call.header().member().unwrap()), kept)).unwrap();
            let lock = zbus::OwnedFd::from(OwnedFd::from(lock));
            vec![MockAction::Send(Message::method_return(&call.header()).build(&lock).unwrap())]
        });
        let mut inhibitor = SuspendInhibitor { socket, lock_task: JoinSet::new() };

        inhibitor.set_inhibited(true);
        let (call, kept) = tokio::time::timeout(BUS_TIMEOUT, granted.recv()).await.unwrap().unwrap();
        assert_eq!(call, "Inhibit sleep:handle-lid-switch block");
        // The mock ends when the client has received the response and has disconnected.
        assert!(tokio::time::timeout(BUS_TIMEOUT, granted.recv()).await.unwrap().is_none());
        kept.set_nonblocking(true).unwrap();
        let still_open = io::Read::read(&mut &kept, &mut [0]).unwrap_err();
        assert_eq!(still_open.kind(), io::ErrorKind::WouldBlock);

        inhibitor.set_inhibited(false);
        let mut kept = tokio::net::UnixStream::from_std(kept).unwrap();
        assert_eq!(tokio::time::timeout(BUS_TIMEOUT, kept.read(&mut [0])).await.unwrap().unwrap(), 0);
    }
}
