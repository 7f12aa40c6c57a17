//! Limits the number of HTTP connections. At the limit, the connection that has been idle longest is closed to admit a
//! new one.

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// The maximum number of concurrent connections. Each needs about 25 KB, and the systemd unit allows 256 MB.
pub(super) const MAX_HTTP_CLIENTS: u32 = 4096;
/// The number of file descriptors reserved for connections to the daemon, directors and other clusters.
const RESERVED_FDS: u64 = 64;
/// How long a connection may be idle before it can be closed, so that a new client has time to send its request.
const IDLE_GRACE: Duration = Duration::from_millis(250);

/// The set of open HTTP connections.
pub(super) struct ConnectionLimiter {
    slots: Arc<Semaphore>,
    /// The signals that close the idle connections. The key is the time at which a connection became idle, and its id.
    idle_connections: Mutex<BTreeMap<(Instant, u64), Arc<Notify>>>,
    next_connection_id: AtomicU64,
}

/// An open HTTP connection, which occupies a slot until it is dropped.
pub(super) struct ClientConnection {
    clients: Arc<ConnectionLimiter>,
    connection_id: u64,
    idle_since: Mutex<Instant>,
    close_signal: Arc<Notify>,
    _slot: OwnedSemaphorePermit,
}

impl ConnectionLimiter {
    /// Raises the soft limit of open files, which is 1024 by default, and allows as many connections as it permits.
    pub(super) fn new() -> std::io::Result<Arc<ConnectionLimiter>> {
        let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
        let limit = soft.max(hard.min(2 * u64::from(MAX_HTTP_CLIENTS)));
        setrlimit(Resource::RLIMIT_NOFILE, limit, hard)?;

        let slots = limit.saturating_sub(RESERVED_FDS).clamp(1, MAX_HTTP_CLIENTS.into());
        let slots = Arc::new(Semaphore::new(slots as usize));
        Ok(Arc::new(ConnectionLimiter {
            slots,
            idle_connections: Mutex::default(),
            next_connection_id: AtomicU64::new(0),
        }))
    }

    /// Waits for a slot for a connection that was just accepted.
    pub(super) async fn admit_connection(self: &Arc<Self>) -> ClientConnection {
        let slot = loop {
            if self.slots.available_permits() == 0
                && let Some(oldest) =
                    lock(&self.idle_connections).first_entry().filter(|oldest| oldest.key().0.elapsed() >= IDLE_GRACE)
            {
                oldest.remove().notify_one();
            }
            if let Ok(Ok(slot)) = tokio::time::timeout(IDLE_GRACE / 10, self.slots.clone().acquire_owned()).await {
                break slot;
            }
        };

        let connection_id = self.next_connection_id.fetch_add(1, Ordering::Relaxed);
        let idle_since = Mutex::new(Instant::now());
        let client = ClientConnection {
            clients: self.clone(),
            connection_id,
            idle_since,
            close_signal: Arc::default(),
            _slot: slot,
        };
        client.set_idle();
        client
    }
}

impl ClientConnection {
    /// Protects the connection from eviction while its request is being handled.
    pub(super) fn set_busy(&self) {
        lock(&self.clients.idle_connections).remove(&(*lock(&self.idle_since), self.connection_id));
    }

    /// Allows the connection to be closed in favour of a new one.
    pub(super) fn set_idle(&self) {
        let now = Instant::now();
        *lock(&self.idle_since) = now;
        lock(&self.clients.idle_connections).insert((now, self.connection_id), self.close_signal.clone());
    }

    /// Returns when the connection must be closed.
    pub(super) async fn wait_for_eviction(&self) {
        self.close_signal.notified().await;
    }
}

impl Drop for ClientConnection {
    fn drop(&mut self) {
        self.set_busy();
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
