//! Inhibitor locks of systemd-logind, which block suspend or shutdown.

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

/// The pause before a failed request is repeated. The bus or logind may start later than the daemon.
const RETRY_AFTER: Duration = Duration::from_secs(30);

/// An inhibitor lock of systemd-logind. It ends when this value is dropped, or when the process exits.
#[derive(Debug)]
pub struct Inhibitor {
    socket: PathBuf,
    /// The operations that the lock blocks.
    scope: &'static str,
    /// The task that acquires and holds the lock, if the lock is wanted.
    lock_task: JoinSet<()>,
}

impl Inhibitor {
    /// Returns the lock of a node that runs resources (R-LEASE-9).
    ///
    /// The timers of the address gate and of the watchdog stop during suspend. A node that resumed would therefore use its
    /// addresses and disks for the rest of its lease, although another node has taken them over. By default, closing a lid
    /// ignores locks on `sleep`.
    pub fn for_suspend() -> Inhibitor {
        Inhibitor { socket: SYSTEM_BUS.into(), scope: "sleep:handle-lid-switch", lock_task: JoinSet::new() }
    }

    /// Returns the lock that blocks a reboot or a power-off.
    pub fn for_shutdown() -> Inhibitor {
        Inhibitor { scope: "shutdown", ..Inhibitor::for_suspend() }
    }

    /// Releases the lock and, if there is a reason, acquires it again in the background. Must be called within a Tokio runtime.
    pub fn set_reason(&mut self, reason: Option<String>) {
        self.lock_task = reason.map(|reason| hold_lock(self.socket.clone(), self.scope, reason)).into_iter().collect();
    }
}

async fn hold_lock(socket: PathBuf, scope: &'static str, reason: String) {
    let mut is_reported = false;
    let _lock = loop {
        let response = tokio::time::timeout(BUS_TIMEOUT, request_lock(&socket, scope, &reason)).await;
        match response.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(lock) => break lock,
            // A host without a system bus has no logind.
            Err(error) if error.kind() == io::ErrorKind::NotFound || is_reported => {}
            Err(error) => {
                tracing::info!("systemd-logind has not granted an inhibitor lock on {scope}: {error}");
                is_reported = true;
            }
        }
        tokio::time::sleep(RETRY_AFTER).await;
    };
    std::future::pending().await
}

/// Requests the inhibitor lock, and returns the file descriptor that holds it. The lock stays valid after the bus
/// connection is closed.
async fn request_lock(socket: &Path, scope: &str, reason: &str) -> io::Result<OwnedFd> {
    let bus = open_connection(socket).await?;
    let response = bus
        .call_method(
            Some(LOGIND_BUS_NAME),
            MANAGER_PATH,
            Some(MANAGER_INTERFACE),
            "Inhibit",
            &(scope, "Hearth", reason, "block"),
        )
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
        let mut inhibitor = Inhibitor { socket, ..Inhibitor::for_suspend() };

        inhibitor.set_reason(Some("resources".into()));
        let (call, kept) = tokio::time::timeout(BUS_TIMEOUT, granted.recv()).await.unwrap().unwrap();
        assert_eq!(call, "Inhibit sleep:handle-lid-switch block");
        // The mock ends when the client has received the response and has disconnected.
        assert!(tokio::time::timeout(BUS_TIMEOUT, granted.recv()).await.unwrap().is_none());
        kept.set_nonblocking(true).unwrap();
        let still_open = io::Read::read(&mut &kept, &mut [0]).unwrap_err();
        assert_eq!(still_open.kind(), io::ErrorKind::WouldBlock);

        inhibitor.set_reason(None);
        let mut kept = tokio::net::UnixStream::from_std(kept).unwrap();
        assert_eq!(tokio::time::timeout(BUS_TIMEOUT, kept.read(&mut [0])).await.unwrap().unwrap(), 0);
    }
}
