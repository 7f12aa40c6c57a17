//! What the page shows, kept current: one connection to the daemon however many look.

use super::daemon::{Connection, events, status};
use super::fleet::{Fleet, Member};
use super::page;
use hearth_control::{Reply, Request, Status, TimelineEvent};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::sync::watch;

/// Events that failovers are read from.
const EVENTS: usize = 1000;
/// Until the daemon is asked again that did not answer; also the age of delays and losses on the page.
const AGAIN: Duration = Duration::from_secs(1);
const REFRESH: Duration = Duration::from_secs(5);

/// All that is on the page.
#[derive(Clone, Debug)]
pub(crate) struct View {
    /// The status, or why there is none.
    pub(crate) status: Result<Status, String>,
    /// Oldest first.
    pub(crate) events: Vec<TimelineEvent>,
    /// Other clusters, worst first.
    pub(crate) fleet: Vec<Member>,
    /// When, milliseconds since 1970.
    pub(crate) wall_ms: u64,
}

/// The changing part of the page, and its later versions.
pub(crate) type Pages = watch::Receiver<Arc<str>>;

/// All of it as it is now: whoever loads the page without following it sees nothing old.
pub(crate) async fn current(socket: &Path, fleet: &Fleet) -> View {
    let status = status(socket).await;
    let events = if status.is_ok() { events(socket, EVENTS).await.unwrap_or_default() } else { Vec::new() };
    View { status, events, fleet: fleet.members(), wall_ms: now() }
}

/// Begins to follow the daemon and the other clusters.
pub(crate) fn follow(socket: PathBuf, fleet: Fleet) -> Pages {
    let view =
        View { status: Err("hearthd was not asked yet".into()), events: Vec::new(), fleet: Vec::new(), wall_ms: now() };
    let (sender, pages) = watch::channel(rendered(&view));
    tokio::spawn(keep(socket, fleet, view, sender));
    pages
}

async fn keep(socket: PathBuf, mut fleet: Fleet, mut view: View, pages: watch::Sender<Arc<str>>) {
    loop {
        let followed = async {
            let mut connection = Connection::open(&socket, &Request::Watch).await?;
            loop {
                tokio::select! {
                    reply = connection.reply() => match reply? {
                        Reply::Status { status } => view.status = Ok(*status),
                        _ => return Err("hearthd answered another question than was asked".to_owned()),
                    },
                    () = fleet.changed() => {}
                    // Delays and losses change without an event. Nobody looks: nobody is asked.
                    () = tokio::time::sleep(REFRESH) => {
                        if pages.receiver_count() == 1 {
                            continue;
                        }
                        view.status = Ok(status(&socket).await?);
                    }
                }
                view.events = events(&socket, EVENTS).await?;
                show(&mut view, &fleet, &pages);
            }
        };
        let ended: Result<(), String> = followed.await;
        view.status = Err(ended.err().unwrap_or_default());
        show(&mut view, &fleet, &pages);
        tokio::time::sleep(AGAIN).await;
    }
}

/// Whoever looks is told only what looks different.
fn show(view: &mut View, fleet: &Fleet, pages: &watch::Sender<Arc<str>>) {
    view.fleet = fleet.members();
    let before = view.wall_ms;
    let same = rendered(view) == *pages.borrow();
    if !same {
        view.wall_ms = now();
        pages.send_replace(rendered(view));
    } else {
        view.wall_ms = before;
    }
}

/// The changing part of the page.
pub(crate) fn rendered(view: &View) -> Arc<str> {
    page::main(view).into_string().into()
}

fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}
