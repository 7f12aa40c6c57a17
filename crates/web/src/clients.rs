//! Limits the number of HTTP connections. At the limit, the connection that has been idle longest is closed to admit a
//! new one.

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// The maximum number of concurrent connections. Each needs about 25 KB, and the systemd unit allows 256 MB.
pub(super) const CLIENTS_MAX: u32 = 4096;
/// The number of file descriptors reserved for connections to the daemon, directors and other clusters.
const RESERVED_FDS: u64 = 64;
/// How long a connection may be idle before it can be closed, so that a new client has time to send its request.
const IDLE_GRACE: Duration = Duration::from_millis(250);

/// The set of open HTTP connections.
pub(super) struct Clients {
    slots: Arc<Semaphore>,
    /// The signal that closes each idle connection, keyed by the time at which it became idle and by its number.
    idle: Mutex<BTreeMap<(Instant, u64), Arc<Notify>>>,
    next_number: AtomicU64,
}

/// An open HTTP connection, which occupies a slot until it is dropped.
pub(super) struct Client {
    clients: Arc<Clients>,
    number: u64,
    idle_since: Mutex<Instant>,
    close: Arc<Notify>,
    _slot: OwnedSemaphorePermit,
}

impl Clients {
    /// Raises the soft limit of open files, which is 1024 by default, and allows as many connections as it permits.
    pub(super) fn new() -> std::io::Result<Arc<Clients>> {
        let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
        let limit = soft.max(hard.min(2 * u64::from(CLIENTS_MAX)));
        setrlimit(Resource::RLIMIT_NOFILE, limit, hard)?;

        let slots = limit.saturating_sub(RESERVED_FDS).clamp(1, CLIENTS_MAX.into());
        let slots = Arc::new(Semaphore::new(slots as usize));
        Ok(Arc::new(Clients { slots, idle: Mutex::default(), next_number: AtomicU64::new(0) }))
    }

    /// Waits for a slot for a connection that was just accepted.
    pub(super) async fn admit(self: &Arc<Self>) -> Client {
        let slot = loop {
            if self.slots.available_permits() == 0
                && let Some(oldest) =
                    lock(&self.idle).first_entry().filter(|oldest| oldest.key().0.elapsed() >= IDLE_GRACE)
            {
                oldest.remove().notify_one();
            }
            if let Ok(Ok(slot)) = tokio::time::timeout(IDLE_GRACE / 10, self.slots.clone().acquire_owned()).await {
                break slot;
            }
        };

        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        let idle_since = Mutex::new(Instant::now());
        let client = Client { clients: self.clone(), number, idle_since, close: Arc::default(), _slot: slot };
        client.set_idle();
        client
    }
}

impl Client {
    /// Protects the connection from eviction while its request is being handled.
    pub(super) fn set_busy(&self) {
        lock(&self.clients.idle).remove(&(*lock(&self.idle_since), self.number));
    }

    /// Allows the connection to be closed in favour of a new one.
    pub(super) fn set_idle(&self) {
        let now = Instant::now();
        *lock(&self.idle_since) = now;
        lock(&self.clients.idle).insert((now, self.number), self.close.clone());
    }

    /// Returns when the connection must be closed.
    pub(super) async fn evicted(&self) {
        self.close.notified().await;
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.set_busy();
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
