//! What the page shows, kept current: one connection to the daemon however many look.

use super::daemon::{Connection, Daemon, PATIENCE};
use super::fleet::Fleet;
use super::page::{self, View};
use hearth_control::Request;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::sync::{Notify, watch};

/// Until the daemon is asked again that did not answer; also the age of delays and losses on the page.
const AGAIN: Duration = Duration::from_secs(1);
const REFRESH: Duration = Duration::from_secs(5);

/// The changing part of the page, kept current while a browser is watching.
#[derive(Clone)]
pub(crate) struct Pages {
    sender: watch::Sender<Arc<str>>,
    subscribed: Arc<Notify>,
}

impl Pages {
    /// Starts the task that follows the daemon and the other clusters.
    pub(crate) fn follow(socket: PathBuf, daemon: Daemon, fleet: Fleet) -> Pages {
        let pages = Pages { sender: watch::Sender::new("".into()), subscribed: Arc::default() };
        let this = pages.clone();
        tokio::spawn(async move {
            loop {
                this.subscribed.notified().await;
                tokio::select! {
                    biased;
                    () = this.sender.closed() => {}
                    _ = this.publish(&socket, &daemon, fleet.clone()) => {}
                }
            }
        });
        pages
    }

    /// Returns the later versions of the page.
    pub(crate) fn subscribe(&self) -> watch::Receiver<Arc<str>> {
        let receiver = self.sender.subscribe();
        self.subscribed.notify_one();
        receiver
    }

    /// Publishes the page whenever it looks different.
    async fn publish(&self, socket: &Path, daemon: &Daemon, mut fleet: Fleet) -> ! {
        let (mut changes, mut shown_at) = (None, None);
        loop {
            if changes.is_none() {
                let subscribe = async {
                    let mut connection = Connection::open(socket).await.ok()?;
                    connection.request(&Request::Watch).await.ok().map(|_| connection)
                };
                changes = tokio::time::timeout(PATIENCE, subscribe).await.ok().flatten();
            }
            let view = current(daemon, &fleet).await;
            let is_same = |wall_ms| rendered(&View { wall_ms, ..view.clone() }) == *self.sender.borrow();
            if !shown_at.is_some_and(is_same) {
                shown_at = Some(view.wall_ms);
                self.sender.send_replace(rendered(&view));
            }
            let Some(connection) = &mut changes else {
                tokio::time::sleep(AGAIN).await;
                continue;
            };
            tokio::select! {
                reply = connection.reply() => if reply.is_err() {
                    changes = None;
                },
                () = fleet.changed() => {}
                // Delays and losses change without an event.
                () = tokio::time::sleep(REFRESH) => {}
            }
        }
    }
}

/// All of it as it is now: whoever loads the page without following it sees nothing old.
pub(crate) async fn current(daemon: &Daemon, fleet: &Fleet) -> View {
    let status = daemon.status().await.map(Arc::unwrap_or_clone);
    let events = if status.is_ok() { daemon.events().await.unwrap_or_default() } else { Arc::default() };
    View { status, events: Arc::unwrap_or_clone(events), fleet: fleet.members(), wall_ms: now() }
}

/// The changing part of the page.
pub(crate) fn rendered(view: &View) -> Arc<str> {
    page::main(view).into_string().into()
}

fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}
