//! Limits the number of HTTP connections. At the limit, the connection that has been idle longest makes way for a new one.

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// Connections at once. Each needs about 25 KB, and the unit allows 256 MB.
pub(super) const CLIENTS_MAX: u32 = 4096;
/// File descriptors kept for the daemon, directors and other clusters.
const RESERVED: u64 = 64;
/// How long a connection may be idle before it can be closed, so that a new client has time to send its request.
const GRACE: Duration = Duration::from_millis(250);

/// All connections.
pub(super) struct Clients {
    slots: Arc<Semaphore>,
    /// The signal that closes each idle connection, by the time since when it is idle and its number.
    idle: Mutex<BTreeMap<(Instant, u64), Arc<Notify>>>,
    next_number: AtomicU64,
}

/// One connection.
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
        let slots = limit.saturating_sub(RESERVED).clamp(1, CLIENTS_MAX.into());
        let slots = Arc::new(Semaphore::new(slots as usize));
        Ok(Arc::new(Clients { slots, idle: Mutex::default(), next_number: AtomicU64::new(0) }))
    }

    /// Waits for a slot for a connection that was just accepted.
    pub(super) async fn admit(self: &Arc<Self>) -> Client {
        let slot = loop {
            if self.slots.available_permits() == 0
                && let Some(oldest) = lock(&self.idle).first_entry().filter(|oldest| oldest.key().0.elapsed() >= GRACE)
            {
                oldest.remove().notify_one();
            }
            if let Ok(Ok(slot)) = tokio::time::timeout(GRACE / 10, self.slots.clone().acquire_owned()).await {
                break slot;
            }
        };
        let (number, idle_since) = (self.next_number.fetch_add(1, Ordering::Relaxed), Mutex::new(Instant::now()));
        let client = Client { clients: self.clone(), number, idle_since, close: Arc::default(), _slot: slot };
        client.set_idle();
        client
    }
}

impl Client {
    /// Protects the connection while its request is being answered.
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
