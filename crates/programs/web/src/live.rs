//! Keeps the page up to date. All browsers share one subscription to the daemon's changes.

use crate::daemon::{DAEMON_TIMEOUT, DaemonClient, DaemonConnection};
use crate::fleet::RemoteClusters;
use crate::page::{self, PageData};
use hearth_api::Request;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::sync::{Notify, watch};

/// The delay before an unresponsive daemon is queried again.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The maximum age of the round-trip times and loss rates on the page.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

/// Publishes the dynamic part of the page while at least one browser is subscribed.
#[derive(Clone)]
pub(crate) struct PagePublisher {
    sender: watch::Sender<Arc<str>>,
    subscribed: Arc<Notify>,
}

impl PagePublisher {
    /// Starts the task that follows the daemon and the other clusters.
    pub(crate) fn start(socket: PathBuf, daemon: DaemonClient, fleet: RemoteClusters) -> PagePublisher {
        let publisher = PagePublisher { sender: watch::Sender::new("".into()), subscribed: Arc::default() };
        let task_publisher = publisher.clone();
        tokio::spawn(async move {
            loop {
                task_publisher.subscribed.notified().await;
                tokio::select! {
                    biased;
                    () = task_publisher.sender.closed() => {}
                    _ = task_publisher.publish_changes(&socket, &daemon, fleet.clone()) => {}
                }
            }
        });
        publisher
    }

    /// Returns a receiver for future versions of the page.
    pub(crate) fn subscribe(&self) -> watch::Receiver<Arc<str>> {
        let receiver = self.sender.subscribe();
        self.subscribed.notify_one();
        receiver
    }

    /// Publishes the page whenever its content changes.
    async fn publish_changes(&self, socket: &Path, daemon: &DaemonClient, mut fleet: RemoteClusters) -> ! {
        let (mut subscription, mut published_at) = (None, None);
        loop {
            if subscription.is_none() {
                let subscribe = async {
                    let mut connection = DaemonConnection::open(socket).await.ok()?;
                    connection.request(&Request::Watch).await.ok().map(|_| connection)
                };
                subscription = tokio::time::timeout(DAEMON_TIMEOUT, subscribe).await.ok().flatten();
            }

            let view = current_view(daemon, &fleet).await;
            // Compare a rendering that uses the previous timestamp. Otherwise the page would seem to have changed
            // whenever time has passed.
            let is_unchanged = |wall_ms| render_main(&PageData { wall_ms, ..view.clone() }) == *self.sender.borrow();
            if !published_at.is_some_and(is_unchanged) {
                published_at = Some(view.wall_ms);
                self.sender.send_replace(render_main(&view));
            }

            let Some(connection) = &mut subscription else {
                tokio::time::sleep(RETRY_DELAY).await;
                continue;
            };
            tokio::select! {
                reply = connection.read_reply() => if reply.is_err() {
                    subscription = None;
                },
                () = fleet.changed() => {}
                // Round-trip times and loss rates change without an event.
                () = tokio::time::sleep(REFRESH_INTERVAL) => {}
            }
        }
    }
}

/// Queries the current contents of the page, so that a client without live updates never sees stale data.
pub(crate) async fn current_view(daemon: &DaemonClient, fleet: &RemoteClusters) -> PageData {
    let status = daemon.status().await.map(Arc::unwrap_or_clone);
    let events = if status.is_ok() { daemon.events().await.unwrap_or_default() } else { Arc::default() };
    PageData { status, events: Arc::unwrap_or_clone(events), fleet: fleet.members(), wall_ms: wall_time_ms() }
}

/// Renders the dynamic part of the page.
pub(crate) fn render_main(view: &PageData) -> Arc<str> {
    page::main_content(view).into_string().into()
}

fn wall_time_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}
